// What the fusion worker does for an instance beside writing: it resolves the transactions of dead
// instances, opens the storage for this one, and on the primary takes the catalogs over.
#pragma once

#include "extension/fusion/engine/engine.h"

namespace pgquorum::fusion::server {

class InstanceDuties {
 public:
  explicit InstanceDuties(Engine& engine) : engine_(engine) {}

  // Does what can be done now; an error is tried again. True: it waits for something that will not
  // wake the worker.
  Result<bool> Step();
  // Before a checkpoint: gives the owners of this instance's past images a moment to write them.
  void ReleasePastImages();

 private:
  Status Resolve(const Roster& roster, bool primary);
  // Each is false while it is not finished.
  Result<bool> Open(const Roster& roster, bool primary);
  Result<bool> TakeOver(const Roster& roster);
  Status RenewVote();

  Engine& engine_;
  Roster cleaned_;  // retired redo was removed for this one
  uint64_t takeover_lsn_ = 0;
  uint64_t next_vote_us_ = 0;
  uint64_t storage_seen_us_ = 0;
};

}  // namespace pgquorum::fusion::server
