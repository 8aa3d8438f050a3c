// A copy of a storage that several instances use, as it is at one moment.
//
// Every instance keeps its redo while the pages are copied. For the cut each is asked twice where
// its redo ends, before and after the moment is noted; if no end has moved, the ends are of that
// moment. The instances pause in between only so that this succeeds. The redo is then repeated on
// the copy, which becomes a standalone server's storage with the transaction tables of all
// instances.
#pragma once

#include <map>
#include <optional>
#include <vector>

#include "cachefusion/service/backup_hold.h"
#include "cachefusion/service/roster.h"
#include "cachefusion/service/service_client.h"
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
  // The holds expire.
  void Release() override {}

 private:
  // In the order of the roster.
  Result<std::vector<ThreadState>> AskAll(BackupStep step);
  Result<bool> NoSegmentIsBeingRemoved();
  Status NoteCheckpoints();

  Instance instance_;
  Roster roster_;
  std::string directory_;
  BackupCounters& counters_;
  SegmentCopy pages_;
  SegmentStore copy_;
  std::map<InstanceId, ControlState> controls_;
  std::optional<ThreadReplay> replay_;
  uint64_t held_at_us_ = 0;
};

}  // namespace pgquorum::fusion

#include "base/pure.h"
