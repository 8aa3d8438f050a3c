// One cluster of the pair simulator: the shipped state, coordinator and agents over a plain model
// of PostgreSQL. Its Raft log is one copy that takes entries while a majority is up; ../sim/ covers
// what happens inside a cluster.
#pragma once

#include <array>
#include <cstddef>
#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "base/random.h"
#include "cluster/failover/agent.h"
#include "cluster/failover/coordinator.h"

namespace pgquorum::failover::pair_sim {

inline constexpr std::size_t kNodes = 3;

// Its LSN is its place in the WAL, counted from 1.
struct WalRecord {
  Timeline timeline;
  uint64_t uid = 0;
  bool operator==(const WalRecord&) const = default;
};
using Wal = std::vector<WalRecord>;

struct Server {
  NodeId id;
  Wal wal = {{Timeline(1), 0}};
  LocalFacts facts;
  bool served = false;  // its gate has been open since its start
  TimeNs down_until = 0;
  TimeNs stalled_until = 0;    // it receives no WAL, and cannot be repaired
  std::optional<Agent> agent;  // none while it is down
  PeerViews peers;
  NodeReport report;

  void Boot(Random& random);
  void Append(Timeline timeline, Random& random);
  void Extend(const Wal& source, std::size_t end);
  // Does it have the WAL that ends with `prefix`'s last record?
  bool Holds(const Wal& prefix) const;
  // Carries out an action that needs no other server.
  void Execute(const Action& action, Random& random);
};

struct Site {
  ClusterState state;
  std::array<Server, kNodes> servers;
  Server* leader = nullptr;
  RaftView raft;
  std::optional<Coordinator> coordinator;
  std::vector<Command> proposed;

  Server& At(NodeId node) {
    return servers.at((IsPartnerNode(node) ? MirrorId(node) : node).value() - 1);
  }
  Status Apply(const Command& command) {
    return state.Apply(state.applied_index() + 1, command).status;
  }
  // With `primary`, as its standby cluster.
  void Create(const std::string& name, Site* primary);
  void Elect(TimeNs now, Random& random);
  void ShareReports(TimeNs now);
  // Precondition: there is a leader.
  CoordinatorInputs Inputs(TimeNs now) const {
    return {state, leader->peers, raft, now, now / 1000};
  }
  Server* Writer();
  // How many of the primary's records its quorum has.
  std::size_t Confirmed(const Server& primary) const;
};

}  // namespace pgquorum::failover::pair_sim
