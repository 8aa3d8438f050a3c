// system.topology, system.node_tags and system.expected_nodes.
#include "cluster/failover/regions.h"
#include "cluster/failover/topology.h"

#include "bgworkers/consensus/registry.h"
#include "bgworkers/consensus/wall_clock.h"
#include "cluster/failover/commit_quorum.h"
#include "cluster/failover/expected_nodes.h"
#include "cluster/failover/node_records.h"
#include "cluster/identity/identity.h"

namespace pgquorum::consensus {
namespace {

const char* PlaceInQuorum(const failover::ClusterState& cluster, const failover::Member& member) {
  const failover::Rule& rule = cluster.rule();
  if (member.id == rule.primary) {
    return "primary";
  }
  if (rule.IsVoter(member.id)) {
    return rule.IsSync(member.id) ? "synchronous" : "potential";
  }
  return MaySucceedPrimary(cluster, member.id) ||
                 (member.info.voting && (IsReserve(cluster, member.id) ||
                                         (member.data() && IsDrained(cluster, member.id))))
             ? "reserve"
             : "none";
}

void TopologyRows(const FunctionCall& /*call*/, const NodeState& state, shared::RowWriter& rows) {
  const failover::ClusterState& cluster = state.cluster;
  for (const auto& [id, member] : cluster.members()) {
    const failover::NodeReport* report = state.FreshReport(id);
    const bool streams = report != nullptr && ReceivesWal(cluster, *report);
    const uint32_t delay_ms = ApplyDelayMs(cluster, id);
    rows.Text(member.info.name);
    rows.Text(ToString(RoleOf(member.info)));
    rows.TextOrNull(streams ? cluster.NameOf(report->upstream) : "");
    rows.TextOrNull(TagOf(cluster, id, failover::kReplicateFromTag));
    rows.TextOrNull(delay_ms != 0 ? std::to_string(delay_ms) + " ms" : "");
    rows.Text(PlaceInQuorum(cluster, member));
    rows.Bool(IsPreferred(cluster, id));
    rows.EndRow();
  }
}

void NodeTagRows(const FunctionCall& /*call*/, const NodeState& state, shared::RowWriter& rows) {
  for (const auto& [id, member] : state.cluster.members()) {
    for (const auto& [tag, value] : TagsOf(state.cluster, id)) {
      rows.Text(member.info.name);
      rows.Text(tag);
      rows.Text(value);
      rows.EndRow();
    }
  }
}

void ExpectedNodeRows(const FunctionCall& /*call*/, const NodeState& state,
                      shared::RowWriter& rows) {
  for (const failover::ExpectedNode& node : ExpectedNodes(state.cluster)) {
    rows.Text(node.name);
    rows.Text(identity::Endpoint{node.host, node.port}.Format());
    rows.Text(ToString(node.role));
    rows.Time(node.expires_us);
    rows.Bool(node.Expired(UnixMicroseconds()));
    rows.EndRow();
  }
}

const RegisteredView kTopologyView("topology", TopologyRows);
const RegisteredView kNodeTagsView("node_tags", NodeTagRows);
const RegisteredView kExpectedNodesView("expected_nodes", ExpectedNodeRows);

}  // namespace
}  // namespace pgquorum::consensus
