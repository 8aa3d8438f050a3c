// One moment in the redo of all instances and in the primary's WAL.
//
// Each instance is asked twice where its redo ends, before and after the moment is noted; if no end
// has moved, the ends are of that moment. The instances pause in between only so that this
// succeeds.
#pragma once

#include <functional>
#include <map>
#include <optional>
#include <vector>

#include "cachefusion/service/backup_hold.h"
#include "cachefusion/service/life_files.h"
#include "cachefusion/service/service_client.h"

namespace pgquorum::fusion {

using ThreadEnds = std::map<Incarnation, RedoAddress>;

struct ClusterCut {
  uint64_t lsn = 0;  // the WAL before it belongs to the cut
  int64_t unix_us = 0;
  uint64_t chain = 0;  // the LSN of the cut since which all redo was shipped
  Incarnation last;    // of the roster
  ThreadEnds ends;     // of the members
  ThreadEnds ended;    // of the lives that have ended since the cut that was shipped before
  std::map<InstanceId, ControlState> controls;
  bool visibility_map = false;  // as in ControlState, of any instance
};

// Everything fails with 40001 unless the roster is the present one, and has nothing but members.
class CutTaker {
 public:
  CutTaker(Storage& storage, StorageFiles files, ServiceClient& client, Roster roster)
      : storage_(storage), files_(std::move(files)), client_(client), roster_(std::move(roster)) {}

  const Roster& roster() const { return roster_; }
  // In the order of the roster.
  Result<std::vector<ThreadState>> AskAll(BackupStep step);
  Result<bool> NoSegmentIsBeingRemoved();
  // `note` runs at the moment of the cut. Nothing: not now, try again.
  Result<std::optional<ClusterCut>> Take(const std::function<void(ClusterCut&)>& note);

 private:
  Storage& storage_;
  StorageFiles files_;
  ServiceClient& client_;
  Roster roster_;
};

// Makes pages that are as of `cut` a standalone server's storage, with the transaction tables of
// all instances.
Status SealCopy(const StorageFiles& copy, ClusterCut cut, const StorageIdentity& identity);

}  // namespace pgquorum::fusion

#include "base/pure.h"
