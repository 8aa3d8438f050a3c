#include "extension/router/router_questions.h"

#include "pgcommon/port.h"
#include "pgcommon/router_memory.h"

extern "C" {
#include "miscadmin.h"
#include "storage/dsm.h"
#include "storage/proc.h"
}

#include "pgcommon/compat.h"
#include "pgcommon/shmem.h"

namespace pgquorum::router::server {
namespace {

constexpr uint64_t kAnswerTimeoutNs = 15'000'000'000;
// In place of a ticket, whose highest bit is set.
constexpr uint64_t kDelivering = 1;
constexpr uint64_t kDelivered = 2;

// In the current memory context.
std::string_view EmptyMailbox(shared::RouterMailbox& mailbox) {
  auto* copy = static_cast<char*>(palloc(mailbox.size));
  if (mailbox.size <= sizeof mailbox.bytes) {
    memcpy(copy, mailbox.bytes, mailbox.size);
  } else {
    dsm_segment* segment = dsm_attach(mailbox.segment);
    memcpy(copy, dsm_segment_address(segment), mailbox.size);
    dsm_unpin_segment(mailbox.segment);
    dsm_detach(segment);
  }
  mailbox.ticket = 0;
  return {copy, mailbox.size};
}

}  // namespace

// The answer to a question that was given up may be there, or on its way.
uint64_t NewTicket() {
  shared::RouterMailbox& mailbox = shmem::OwnRouterSlot().mailbox;
  const uint64_t ticket = uint64_t{++shmem::RouterMemory().tickets | 1U << 31} << 32 |
                          static_cast<uint32_t>(compat::MyProcNumber());
  mailbox.signal = 0;
  for (;;) {
    uint64_t state = mailbox.ticket;
    if (state == kDelivered) {
      EmptyMailbox(mailbox);
    } else if (state == kDelivering) {
      Pause(1);
    } else if (mailbox.ticket.compare_exchange_strong(state, ticket)) {
      return ticket;
    }
  }
}

std::string_view AwaitAnswer() {
  shared::RouterMailbox& mailbox = shmem::OwnRouterSlot().mailbox;
  const uint64_t deadline_ns = shmem::BootTimeNs() + kAnswerTimeoutNs;
  while (mailbox.ticket != kDelivered) {
    if (shmem::BootTimeNs() > deadline_ns) {
      mailbox.signal = 0;
      ereport(ERROR,
              (errcode(ERRCODE_CONNECTION_FAILURE), errmsg("the client's router does not answer"),
               errhint("See system.router_stats on the router's node.")));
    }
    Pause(100);
  }
  static Answer answer;
  const std::string_view bytes = EmptyMailbox(mailbox);
  pg::Boundary([bytes] {
    answer = Decode<Answer>(bytes).value_or(
        Answer{0, Status::Error("08P01", "invalid answer of a router")});
    return answer.error;
  });
  return answer.value;
}

void AskForSignal(uint32_t control_process, ClientSignal signal) {
  NewTicket();
  shmem::OwnRouterSlot().mailbox.signal =
      uint64_t{control_process} << 33 | uint64_t{signal.id} << 1 | (signal.terminate ? 1 : 0);
  SetLatch(&GetPGProcByNumber(control_process)->procLatch);
  AwaitAnswer();
}

void PassSignals() {
  for (shared::RouterSlot& slot : shmem::RouterSlots()) {
    uint64_t posted = slot.mailbox.signal;
    const Question<ClientSignal> question{slot.mailbox.ticket,
                                          {static_cast<uint32_t>(posted >> 1), (posted & 1) != 0}};
    if (posted != 0 && posted >> 33 == static_cast<uint64_t>(compat::MyProcNumber()) &&
        slot.mailbox.signal.compare_exchange_strong(posted, 0)) {
      Report(Topic::kSignal, question);
    }
  }
}

void DeliverAnswer(std::string_view answer) {
  uint64_t ticket = Decode<uint64_t>(answer).value_or(0);
  const auto process = static_cast<uint32_t>(ticket);
  if (ticket <= kDelivered || process >= shmem::RouterSlots().size()) {
    return;
  }
  shared::RouterMailbox& mailbox = shmem::RouterSlots()[process].mailbox;
  dsm_segment* segment =
      answer.size() > sizeof mailbox.bytes ? dsm_create(answer.size(), 0) : nullptr;
  if (mailbox.ticket.compare_exchange_strong(ticket, kDelivering)) {
    mailbox.size = static_cast<uint32_t>(answer.size());
    memcpy(segment == nullptr ? mailbox.bytes : dsm_segment_address(segment), answer.data(),
           answer.size());
    if (segment != nullptr) {
      dsm_pin_segment(segment);
      mailbox.segment = dsm_segment_handle(segment);
    }
    mailbox.ticket = kDelivered;
    SetLatch(&GetPGProcByNumber(process)->procLatch);
  }
  if (segment != nullptr) {
    dsm_detach(segment);
  }
}

}  // namespace pgquorum::router::server
