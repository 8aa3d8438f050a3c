// A copy of a storage that several instances use, as it is at one moment.
//
// Every instance keeps its redo while the pages are copied. The redo up to a cut is then repeated
// on the copy.
#pragma once

#include <map>
#include <optional>
#include <vector>

#include "cachefusion/service/cluster_cut.h"
#include "cachefusion/service/thread_replay.h"
#include "cachefusion/storage/backup.h"

namespace pgquorum::fusion {

class ClusterBackup final : public OnlineBackup {
 public:
  struct Instance {
    Storage& storage;
    StorageFiles files;
    FileSystem& segment_files;  // shows what other hosts have written
    ServiceClient& client;
    Waits& waits;
  };

  // `directory` is empty. The backup fails with 40001 if the roster's members change.
  ClusterBackup(const Instance& instance, Roster roster, const std::string& directory,
                BackupCounters& counters);

  Result<bool> Begin(uint64_t storage_id) override;
  Result<bool> Step() override;
  Result<bool> Cut(const std::function<void()>& note) override;
  Status Finish(const StorageIdentity& identity) override;
  // Otherwise the holds expire.
  void Release() override;
  // After Cut(), without the caller's part.
  const ClusterCut& cut() const { return cut_; }

 private:
  Status Hold();

  Instance instance_;
  CutTaker members_;
  std::string directory_;
  BackupCounters& counters_;
  SegmentCopy pages_;
  SegmentStore copy_;
  std::map<InstanceId, ControlState> checkpoints_;
  ClusterCut cut_;
  std::optional<ThreadReplay> replay_;
  uint64_t held_at_us_ = 0;
};

}  // namespace pgquorum::fusion

#include "base/pure.h"
