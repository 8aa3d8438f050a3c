// A backend's questions to a router. The router's control session puts the answer into a mailbox.
#pragma once

#include "extension/router/router_channel.h"
#include "pgcommon/port.h"

namespace pgquorum::router::server {

uint64_t NewTicket();
// Answer::value, valid until the next question. Raises the answer's error, or one of its own if the
// router stays silent.
std::string_view AwaitAnswer();

// A pooled backend asks its own router. `subject` makes what the topic needs.
template <typename MakeSubject>
std::string_view AskOwnRouter(Topic topic, MakeSubject subject) {
  const uint64_t ticket = NewTicket();
  pg::Boundary([&] {
    SendToRouter(ControlBody(topic, Question<decltype(subject())>{ticket, subject()}));
  });
  pq_flush();
  return AwaitAnswer();
}

// Any backend asks the router of that control session, which is a PGPROC number.
void AskForSignal(uint32_t control_process, ClientSignal signal);

// In a control session.
void PassSignals();
void DeliverAnswer(std::string_view answer);

}  // namespace pgquorum::router::server
