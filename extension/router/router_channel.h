// The connection of a router's session, beside its clients' traffic.
#pragma once

#include <string_view>

#include "router/session_control.h"
#include "pgcommon/boundary.h"

namespace pgquorum::router::server {

// `body` begins with a Topic.
void SendToRouter(std::string_view body);

template <typename T>
void Report(Topic topic, const T& value) {
  pg::Boundary([&] { SendToRouter(ControlBody(topic, value)); });
}

// The body of the CopyData that must come next. Like the next, it is valid until another is read.
std::string_view ReadCommand();

// For a session that runs no SQL: a message that begins with a Topic, or empty if none has come.
// No value if the connection has ended.
std::optional<std::string_view> PollRequest();
// Sends what is buffered, and waits for a request or the latch. Exits in a smart shutdown.
void WaitForRouter(long timeout_ms);

// Waits for the latch alone, and obeys interrupts.
void Pause(long timeout_ms);

}  // namespace pgquorum::router::server
