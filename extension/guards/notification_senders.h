// The queue of notifications has room only for a process id. So a routed sender first sends a
// notification with its own id, and every listener removes that again. An idle listener passes no
// hook before it delivers, so it must be ready before the first router comes.
#pragma once

#include <cstdint>

namespace pgquorum::guards {

// The next notifications on the channel are from that client, or that session of another instance.
void NameSender(const char* channel, uint32_t id);

// For a session that listens: from now on, its notifications get the ids of routed senders.
void TranslateSenders();

}  // namespace pgquorum::guards
