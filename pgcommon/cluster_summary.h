// The cluster in one row, as one node sees it: system.cluster_status, /cluster and /metrics.
#pragma once

#include <algorithm>
#include <array>
#include <cstdint>
#include <span>

#include "pgcommon/stats_memory.h"

namespace pgquorum::shared {

inline const char* NameOf(MemberRole role) {
  constexpr std::array kNames = {"", "primary", "standby", "witness", "observer"};
  return kNames[static_cast<uint32_t>(role)];
}

inline const char* NameOf(MemberStatus status) {
  constexpr std::array kNames = {"unknown", "healthy", "degraded", "failed", "fenced", "drained"};
  return kNames[static_cast<uint32_t>(status)];
}

inline std::span<const MemberView> MembersOf(const NodeView& view) {
  return {view.members, std::min<std::size_t>(view.member_count, kMaxMembers)};
}

struct ClusterSummary {
  const char* state = "down";  // or healthy, or degraded
  bool has_quorum = false;
  int32_t total_nodes = 0;
  int32_t healthy_nodes = 0;
  int32_t failed_nodes = 0;       // down, or not heard from
  int32_t active_recoveries = 0;  // a failover, and nodes that are being repaired or recover
  int32_t quorum_members = 0;     // Raft voters that answer
  int32_t quorum_required = 1;
};

// What a worker that no longer runs has published counts for nothing but the members' numbers.
inline ClusterSummary Summarize(const NodeView& view, bool worker_alive) {
  ClusterSummary summary;
  int32_t voters = 0;
  bool primary_serves = false;
  for (std::size_t i = 0; i < MembersOf(view).size(); ++i) {
    const MemberView& member = view.members[i];
    const MemberStatus status = worker_alive ? member.status : MemberStatus::kUnknown;
    const bool failed = status == MemberStatus::kFailed || status == MemberStatus::kUnknown;
    ++summary.total_nodes;
    voters += member.raft_voter;
    summary.healthy_nodes += status == MemberStatus::kHealthy ? 1 : 0;
    summary.failed_nodes += failed ? 1 : 0;
    summary.active_recoveries += worker_alive && shmem::ReadMemberStats(view, i).recovering ? 1 : 0;
    summary.quorum_members += !failed && member.connected != 0 ? member.raft_voter : 0;
    primary_serves |=
        member.raft_node_id == view.primary_id && !failed && status != MemberStatus::kFenced;
  }
  const bool failing_over =
      view.phase == EpochPhase::kRevoked || view.phase == EpochPhase::kAppointed;
  summary.active_recoveries += worker_alive && failing_over ? 1 : 0;
  summary.quorum_required = voters / 2 + 1;
  summary.has_quorum = worker_alive && view.has_quorum != 0;
  if (summary.has_quorum && primary_serves) {
    summary.state = summary.healthy_nodes == summary.total_nodes ? "healthy" : "degraded";
  }
  return summary;
}

}  // namespace pgquorum::shared
