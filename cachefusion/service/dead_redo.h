// The redo threads of fenced instances, read into memory by the coordinator of a recovery.
#pragma once

#include <deque>
#include <map>
#include <optional>
#include <string>
#include <unordered_map>
#include <utility>
#include <vector>

#include "cachefusion/message.h"
#include "cachefusion/service/life_files.h"
#include "cachefusion/storage/repair.h"

namespace pgquorum::fusion {

class DeadRedo {
 public:
  DeadRedo(Storage& storage, const StorageFiles& files) : storage_(storage), files_(files) {}

  void Clear();
  void BeginScan(InstanceId instance, Incarnation thread) { scans_.push_back({instance, thread}); }
  // Those that scans have repaired since the last call.
  RepairedFiles TakeRepairs() { return std::exchange(repaired_, {}); }
  bool scanning() const { return !scans_.empty(); }

  struct Scanned {
    Incarnation thread;
    std::vector<PageMark> marks;
  };
  // Reads a bounded part, and returns a thread that is finished: its control file then counts all
  // its transactions. After an error that thread is begun anew.
  Result<std::optional<Scanned>> ContinueScan();

  struct Replayed {
    std::string bytes;
    Psn psn;
    Psn on_disk;
  };
  // Brings the page up to date from the newest of the disk and `bases`, which may be empty.
  Result<Replayed> Replay(PageId page, const std::vector<std::string_view>& bases);

 private:
  struct Change {
    Psn psn_before;
    Psn psn_after;
    std::string delta;
  };
  using Changes = std::unordered_map<PageId, std::vector<Change>>;
  struct Scan {
    InstanceId instance;
    Incarnation thread;
    std::optional<ControlState> control = {};
    std::optional<RedoReader> reader = {};
    std::vector<uint64_t> removing = {};
    Changes changes = {};
  };

  Status Open(Scan& scan);
  // False at the end of the thread.
  Result<bool> ReadSome(Scan& scan);
  Result<Scanned> Finish(Scan& scan);
  bool IsBeingRemoved(uint64_t segment);

  Storage& storage_;
  const StorageFiles& files_;
  std::deque<Scan> scans_;
  Changes changes_;
  // From the double-write areas: pages whose last write may be torn, or not durable.
  std::map<PageId, std::string> last_written_;
  RepairedFiles repaired_;
};

}  // namespace pgquorum::fusion

#include "base/pure.h"
