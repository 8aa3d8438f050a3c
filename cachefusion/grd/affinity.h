// Counts who uses which bucket and says when it should move: to its main user, or from an
// overloaded master to one of several users.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <vector>

#include "cachefusion/grd/ring.h"
#include "cachefusion/types.h"

namespace pgquorum::fusion {

struct AffinityOptions {
  double decay = 0.95;             // by which counters shrink each interval
  double remote_accesses = 100.0;  // a bucket moves above as many accesses of one other instance
  double lead = 2.0;               // and when they are as many times those of its master
  double imbalance = 0.2;          // above its share by so much a master is overloaded; 0: never
  uint64_t capacity = 1;           // shares are in proportion to it; 0: no part in balancing
  bool follow_users = true;        // or else only overload moves a bucket
};

struct BucketMove {
  Bucket bucket;
  InstanceId to;
};

struct MasterLoad {
  uint64_t requests = 0;  // that it has got, ever
  uint64_t capacity = 0;  // 0: not known yet, or it takes no part in balancing

  bool operator==(const MasterLoad&) const = default;
};

// Only of buckets that this instance masters.
class Affinity {
 public:
  explicit Affinity(const AffinityOptions& options) : options_(options) {}

  void Set(const AffinityOptions& options) { options_ = options; }
  void Count(Bucket bucket, InstanceId user);
  MasterLoad load() const { return {requests_, options_.capacity}; }
  void Hear(InstanceId master, MasterLoad load);
  // To be called once an interval: decays, and returns what should move, the most used first.
  std::vector<BucketMove> Interval(InstanceId self);
  // The bucket has gone, or the membership has changed.
  void Forget(Bucket bucket) { counts_.erase(bucket); }
  void Reset() {
    counts_.clear();
    masters_.clear();
  }
  double CountOf(Bucket bucket, InstanceId user) const;
  std::size_t buckets() const { return counts_.size(); }

 private:
  struct Use {
    std::map<InstanceId, double> users;
    double recent = 0;  // requests in this interval
  };
  struct Master {
    MasterLoad load;
    uint64_t requests_before = 0;  // this interval

    double recent() const { return static_cast<double>(load.requests - requests_before); }
  };

  bool WouldStay(Bucket bucket, InstanceId master) const;
  std::optional<BucketMove> Rebalance() const;

  AffinityOptions options_;
  std::map<Bucket, Use> counts_;
  std::map<InstanceId, Master> masters_;
  uint64_t requests_ = 0;
};

}  // namespace pgquorum::fusion

#include "base/pure.h"
