// The roster of fusion instances (cachefusion/service/roster.h) as a compare-and-set register
// between the fusion service, which decides, and the consensus worker, which replicates.
#pragma once

#include <atomic>
#include <cstdint>
#include <string_view>

#include "pgcommon/seqlock.h"

namespace pgquorum::shared {

// The rendezvous variable; null on a server without fusion storage.
inline constexpr char kRosterRegisterName[] = "pgquorum fusion roster";

struct RosterValue {
  uint64_t version;  // of the record; in a proposal, the one that it replaces
  uint32_t size;
  char bytes[1024];

  std::string_view view() const { return {bytes, size}; }
  static RosterValue Of(uint64_t version, std::string_view bytes) {
    RosterValue value = {version, 0, {}};
    value.size = static_cast<uint32_t>(bytes.copy(value.bytes, sizeof(value.bytes)));
    return value;
  }
};

struct RosterRegister {
  SeqLocked<RosterValue> applied;   // by the consensus worker, once it is current
  SeqLocked<RosterValue> proposal;  // by the service; tried once
  std::atomic<bool> standbys_join;  // ha_mode is rac
  std::atomic<bool> has_fence_command;
  // Before a switchover, so that the others have next to nothing to replay: asked for by the
  // consensus worker, and done when the two are equal.
  std::atomic<uint64_t> checkpoint_wanted;
  std::atomic<uint64_t> checkpoint_done;
  int wake_fd;  // an eventfd of the postmaster that wakes the service
};

}  // namespace pgquorum::shared

#include "base/pure.h"
