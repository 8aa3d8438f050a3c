// The owner of PqCommMethods: filters for what a session sends to its client. Replication commands
// pass no hook, but all that they send goes through here.
#pragma once

#include <cstddef>

namespace pgquorum::hooks {

// In the order in which a message passes them. Those that may refuse come before the router, which
// reports on what is really sent. Commit markers count that, and compression hides the content from
// whatever follows.
enum class MessageFilter {
  kSubscriber,
  kTimeline,
  kPartner,
  kPublication,  // needs the process id that the next one replaces
  kNotifications,
  kRouter,
  kCommitMarker,
  kCompression
};

using PutMessage = int (*)(char type, const char* data, std::size_t size);

// For the rest of this session. `put` calls PassMessage(), or raises.
void FilterMessages(MessageFilter filter, PutMessage put);

// Sends a message through the filters after `from`.
int PassMessage(MessageFilter from, char type, const char* data, std::size_t size);

}  // namespace pgquorum::hooks
