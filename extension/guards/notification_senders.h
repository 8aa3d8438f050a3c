// The queue of notifications has room only for a process id. So a routed sender first sends a
// notification with its own id, and every listener removes that again. An idle listener passes no
// hook before it delivers, so it must be ready before the first router comes.
#pragma once

#include <string_view>

namespace pgquorum::guards {

// The payload of such a notification is this, followed by the sender's id.
std::string_view SenderPrefix();

// For a session that listens: from now on, its notifications get the ids of routed senders.
void TranslateSenders();

}  // namespace pgquorum::guards
