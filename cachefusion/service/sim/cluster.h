// What surrounds the simulated instances: the storage, a roster in place of the consensus, and a
// WAL that loses nothing.
#pragma once

#include <map>
#include <mutex>
#include <string>

#include "base/sim/coverage.h"
#include "base/storage/memory_file.h"
#include "cachefusion/service/roster.h"
#include "cachefusion/service/sim/scheduler.h"
#include "cachefusion/storage/recovery.h"
#include "cachefusion/tx/word.h"

namespace pgquorum::fusion::instances_sim {

enum class Point {
  kPageRecovered,
  kBucketMoved,
  kPowerLost,
  kCommitSeen,
  kSegmentRemoved,
  kLockGranted,
  kLockValueRead,
  kCatalogChangeSeen,
  kPreparedCommitted,
  kPreparedAborted,
  kGrantRetained,
  kControlDamaged,
  kOutageAwaited,
  kCount,
};
const char* Name(Point point);
using Coverage = pgquorum::sim::Coverage<Point>;

inline constexpr uint64_t kStorageId = 1;
inline constexpr const char* kDirectory = "shared";
inline constexpr uint64_t kPatienceUs = 100'000'000;

class Life;

struct CatalogCommit {
  uint64_t id = 0;
  TxWord rows;
};

struct Cluster {
  Cluster(Scheduler& its_scheduler, uint64_t seed, Coverage& its_coverage)
      : scheduler(its_scheduler), random_(seed), coverage_(its_coverage) {
    PGQUORUM_CHECK(fs.MakeDirectory(kDirectory).ok() &&
                   CreateStorage(fs, kDirectory, {kStorageId}, InstanceId(1)).ok());
  }

  uint64_t Below(uint64_t bound) {
    const std::lock_guard lock(own_mutex_);
    return random_.Below(bound);
  }
  void Hit(Point point, uint64_t times = 1) {
    const std::lock_guard lock(own_mutex_);
    coverage_.Hit(point, times);
  }
  void Require(bool promise, std::string_view otherwise) {
    if (!promise) {
      const std::lock_guard lock(own_mutex_);
      violation_ = violation_.empty() ? otherwise : violation_;
    }
  }
  // The first.
  std::string violation() {
    const std::lock_guard lock(own_mutex_);
    return violation_;
  }

  Scheduler& scheduler;
  MemoryFileSystem fs;
  std::atomic<uint64_t> wal_end = 1;

  // For the rest, and the state of lives and workloads. No process yields while it holds it.
  std::mutex mutex;
  Roster roster;
  std::map<InstanceId, Life*> running;
  std::map<uint64_t, CatalogCommit> wal;

 private:
  std::mutex own_mutex_;
  Random random_;
  Coverage& coverage_;
  std::string violation_;
};

}  // namespace pgquorum::fusion::instances_sim
