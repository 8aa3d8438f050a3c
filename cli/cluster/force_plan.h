// What `cluster force-quorum` decides before it writes anything: pure, so that each refusal is
// tested without a cluster (docs/design/0011-forced-quorum.md).
#pragma once

#include <cstdint>
#include <set>
#include <string>
#include <vector>

#include "base/status.h"
#include "cluster/identity/force_order.h"
#include "raftlog/core.h"

namespace pgquorum::cli {

// The order for `self`, whose log takes it. `names` survive, everybody else is shut out: the
// members that this node knows, and those that its log names in addition. Errors: 22023 (the own
// node is not named), 42704 (no member), 55000 (nobody would be shut out).
Result<identity::ForceOrder> PlanForce(uint64_t self, const identity::Peers& members,
                                       const raft::Configuration& present,
                                       const std::vector<std::string>& names);

// 55000 when those that `answer`, with this node, are a majority: then nothing needs to be forced.
Status RefuseWithMajority(uint64_t self, const raft::Configuration& present,
                          const identity::Peers& members, const std::set<uint64_t>& answer);

// Where the log of another survivor ends.
struct SurvivorLog {
  std::string name;
  raft::LogPosition last;
  bool votes = true;
};
using SurvivorLogs = std::vector<SurvivorLog>;

// 55000 when a survivor other than the order's node has not said where its log ends. Were it the
// longer one, it could never take this node's log for its own: entries that it has applied would
// have to go. The new quorum would wait for it in vain.
Status RefuseUnheard(const identity::ForceOrder& order, const SurvivorLogs& heard);

// 55000 when a survivor's log is the longer one by Raft's order: the order belongs there. One
// without a vote cannot take it, and is not to be named.
Status RefuseBehind(const raft::LogPosition& own, const SurvivorLogs& survivors);

// 55000 when nobody but this node survives and its data directory is `half_repaired`, which never
// serves: it could decide, and never write again.
Status RefuseWithoutCopy(const identity::ForceOrder& order, bool half_repaired);

}  // namespace pgquorum::cli

#include "base/pure.h"
