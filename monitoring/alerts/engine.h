// One node's part in alerting (docs/design/0042-alerts.md): what it sees in, Raft entries and jobs
// out.
//
// With a quorum the alerts are records, and the sender named in a record moves them on. Without
// one, a single node of those that see each other keeps new alerts locally, and hands them over to
// the records when the quorum is back.
#pragma once

#include <cstddef>
#include <cstdint>
#include <functional>
#include <map>
#include <set>
#include <string>
#include <vector>

#include "base/random.h"
#include "monitoring/alerts/catalog.h"
#include "monitoring/alerts/dispatcher.h"
#include "monitoring/alerts/lifecycle.h"
#include "monitoring/alerts/sender.h"

namespace pgquorum::alerts {

class Engine {
 public:
  static constexpr std::size_t kMaxHistory = 256;  // alerts that are over and delivered
  static constexpr std::size_t kMaxWrites = 16;    // under way at a time
  static constexpr TimeNs kUnfitTime = 500 * kMs;  // before a sender is replaced

  struct Inputs {
    const failover::RecordStore& records;
    NodeId self;
    std::string self_name;
    TimeNs now = 0;
    int64_t unix_us = 0;
    bool is_leader = false;
    bool has_leader = false;  // and `records` have caught up with one
    bool hears_majority = false;
    bool able = false;  // to run jobs
    Beacons peers = {};
    std::function<Observation(bool has_quorum)> observe = {};
  };

  struct Outputs {
    std::vector<failover::PutRecord> writes;  // each is answered by Written()
    std::vector<Job> jobs;                    // each is answered by Finished()
    bool local_changed = false;               // save local() before the jobs start
  };

  // `local` is what the node's last life has saved.
  Engine(uint64_t seed, Alerts local);

  Outputs Step(const Inputs& in);
  void Written() { --writing_; }
  void Finished(uint32_t claim, JobResult result, TimeNs now);
  // Queues an alert in the state kNotice or kTest, and returns its id.
  Result<uint64_t> Post(Alert notice);

  const Catalog& catalog() const { return catalog_; }
  const Alerts& local() const { return local_; }
  const Alert* Find(uint64_t id) const;
  const Beacon& beacon() const { return beacon_; }
  const Dispatcher& dispatcher() const { return dispatcher_; }
  // The node that raises alerts now, as far as this one knows; zero during an election.
  NodeId sender() const { return sender_; }
  bool quorum_lost() const { return watch_.lost(); }
  std::size_t overflow() const { return lifecycle_.overflow(); }
  // An answer is awaited: step again soon.
  bool busy() const { return writing_ > 0 || dispatcher_.busy(); }

 private:
  // Moves the alerts of `committed` on. A changed alert is returned as it should be, one to be
  // removed as nullopt.
  using Changes = std::vector<std::pair<uint64_t, std::optional<Alert>>>;
  Changes Advance(const Inputs& in, const Alerts& committed, bool dispatch, bool evaluate);

  void StepWithLeader(const Inputs& in, const Beacons& nodes, Outputs& out);
  void StepWithoutLeader(const Inputs& in);
  void HandOver(const Inputs& in, Outputs& out);
  std::set<AlertKey> FiringElsewhere(const Inputs& in) const;
  Beacon MakeBeacon(const Inputs& in) const;

  Random random_;
  Catalog catalog_;
  Alerts local_;
  bool local_changed_ = false;
  QuorumWatch watch_;
  Lifecycle lifecycle_;
  Dispatcher dispatcher_;
  Beacon beacon_;
  NodeId sender_;
  Timer sender_unfit_;
  std::size_t writing_ = 0;
  std::map<NodeId, uint32_t> spells_;  // of the peers, when this node last had a quorum
};

}  // namespace pgquorum::alerts

#include "base/pure.h"
