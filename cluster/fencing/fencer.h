// The Raft leader's part of fencing: it takes the primary's role from a node that must not have it,
// and powers fenced nodes off. All that must last is in the fence records, so the next leader goes
// on where this one stopped. Every member records what it has seen of a revoked primary.
#pragma once

#include <cstdint>
#include <map>
#include <string>
#include <vector>

#include "cluster/failover/fence_records.h"
#include "cluster/fencing/fence_agent.h"
#include "cluster/fencing/fence_check.h"

namespace pgquorum::fencing {

struct FencerInputs {
  ClusterView view;
  uint64_t term = 0;  // of Raft, if this node is its leader; otherwise 0
  int64_t wall_us = 0;
  std::map<failover::NodeId, AgentResult> results;  // of the calls that ended since the last step
};

struct FencerOutput {
  struct Proposal {
    failover::Command command;
    failover::Change change = {};  // for the audit log, if it has an object
  };
  std::vector<Proposal> proposals;
  std::map<failover::NodeId, AgentAction> calls;  // to start now
  failover::NodeId hand_over;                     // who shall lead Raft instead
  bool busy = false;                              // step again soon, even without a new entry
};

class Fencer {
 public:
  explicit Fencer(failover::NodeId self) : self_(self) {}

  FencerOutput Step(const FencerInputs& in);

  // False: a call for this node that still runs must be killed.
  bool Awaits(failover::NodeId node) const { return attempts_.contains(node); }

 private:
  enum class Phase : uint8_t {
    kLook,  // without the right to cut the power: is it off already?
    kOff,
    kStatus,
    kSilence,
    kEnded
  };
  struct Attempt {
    uint64_t claim = 0;  // version of the record that allowed it
    Phase phase = Phase::kOff;
    failover::TimeNs off_since = 0;
    std::string error;  // kEnded: empty if the node is off
  };
  using In = FencerInputs;
  using Out = FencerOutput;

  void RecordDeparture(const In& in, Out& out);
  bool ReviseFence(const In& in, failover::NodeId node, Out& out);
  void RemoveBarredPrimary(const In& in, Out& out);
  void HandOver(const In& in, Out& out);
  void PowerOff(const In& in, failover::NodeId node, Out& out);
  static void Advance(const In& in, failover::NodeId node, Attempt& attempt, Out& out);
  void Conclude(const In& in, failover::NodeId node, failover::Fence fence, Out& out);
  void RemoveUnusedRecords(const In& in, Out& out);
  void Propose(const In& in, Out& out, Out::Proposal proposal);
  // True at most once a second for each name.
  bool Due(const In& in, const std::string& name);

  failover::NodeId self_;
  uint64_t term_ = 0;
  std::map<failover::NodeId, Attempt> attempts_;
  std::map<std::string, failover::TimeNs> paused_until_;
};

}  // namespace pgquorum::fencing

#include "base/pure.h"
