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
  std::atomic<bool> all_know_visibility_map;  // every data member has reported such a release
  // Before a switchover, so that the others have next to nothing to replay: asked for by the
  // consensus worker, and done when the two are equal.
  std::atomic<uint64_t> checkpoint_wanted;
  std::atomic<uint64_t> checkpoint_done;
  // The shipping of redo into the WAL (extension/fusion/instance/redo_shipper.h).
  std::atomic<bool> has_repository;  // by the consensus worker, before the first roster
  std::atomic<uint64_t> chain;       // ClusterCut::chain; 0: this server has shipped nothing
  std::atomic<bool> shipper_runs;
  std::atomic<uint64_t> cut_record_end;  // in the WAL
  std::atomic<uint64_t> shipped_at_ns;   // CLOCK_BOOTTIME before which all commits are in a cut
  std::atomic<uint64_t> cut_wanted_ns;   // a session waits for that to pass this
  int wake_fd;                           // an eventfd of the postmaster that wakes the service
};

}  // namespace pgquorum::shared

#include "base/pure.h"
