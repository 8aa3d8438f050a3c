// What the users of simulated instances do, and the promises that they check. A step's error is a
// broken promise too, unless its life was killed.
#pragma once

#include <array>
#include <deque>
#include <set>

#include "cachefusion/service/sim/life.h"

namespace pgquorum::fusion::instances_sim {

using Process = Life::Process;

// A counter on each page of a segment: no acknowledged increment is lost, and no read is stale.
// After a removal of the segment all counters begin anew.
class Counters {
 public:
  Counters(Cluster& cluster, uint64_t segment, uint32_t pages)
      : cluster_(cluster), segment_(segment), acknowledged_(pages) {}

  Status Step(Process& process);
  Status ReadAll(Process& process);
  // Drives idle pages out of the process's cache, without a word to its service.
  Status Evict(Process& process);
  // On the primary, like DROP TABLE. The next one finishes a removal that was interrupted.
  Status Remove(Process& process);

 private:
  static constexpr uint32_t kHotPages = 6;
  static constexpr int kGenerationShift = 32;

  // Calls `use` unless the segment is being removed.
  Status Locked(const std::function<Status()>& use);
  uint64_t Checked(const PageGuard& guard, uint64_t acknowledged);
  Status Read(Process& process, uint32_t block);
  Status Increment(Process& process, uint32_t block);

  Cluster& cluster_;
  uint64_t segment_;
  std::vector<std::atomic<uint64_t>> acknowledged_;
  std::set<std::pair<uint32_t, uint64_t>> values_;
  std::atomic<uint64_t> generation_ = 1;  // the high bits of each counter
  std::atomic<int> users_ = 0;
  std::atomic<bool> removing_ = false;
  std::atomic<uint64_t> remover_ = 0;  // its life
};

// A commit that was acknowledged, or seen, is seen by every later snapshot, under one number. A
// snapshot never changes its mind.
class Commits {
 public:
  explicit Commits(Cluster& cluster) : cluster_(cluster) {}

  Status Commit(Process& process);
  Status Read(Process& process);

 private:
  struct Transaction {
    TxWord word;
    std::atomic<bool> known = false;
    std::atomic<uint64_t> scn = 0;
  };

  Cluster& cluster_;
  std::deque<Transaction> begun_;
};

// A standby has replayed every catalog change that was acknowledged, and sees the rows of every one
// that it has replayed.
class CatalogChanges {
 public:
  explicit CatalogChanges(Cluster& cluster) : cluster_(cluster) {}

  Status Change(Process& process);
  Status Read(Process& process);

 private:
  Cluster& cluster_;
  std::atomic<uint64_t> last_id_ = 0;
  std::atomic<uint64_t> acknowledged_lsn_ = 0;
};

// A global lock excludes, also when waits for it are given up.
class Locks {
 public:
  explicit Locks(Cluster& cluster) : cluster_(cluster) {}

  Status Step(Process& process);

 private:
  Cluster& cluster_;
  std::atomic<int> holders_ = 0;
  std::atomic<char> written_ = 0;  // each byte of the last value block
};

}  // namespace pgquorum::fusion::instances_sim
