// system.way_out: what to do while there is no primary.
#include "cluster/policy/way_out.h"

#include "bgworkers/consensus/registry.h"
#include "bgworkers/consensus/wall_clock.h"
#include "cluster/failover/coordinator_views.h"

namespace pgquorum::consensus {
namespace {

void WayOutRows(const FunctionCall& /*call*/, const NodeState& state, shared::RowWriter& rows) {
  std::string_view waiting_for;  // only the Raft leader has a word on it
  for (const auto& [id, member] : state.cluster.members()) {
    waiting_for = waiting_for.empty() ? state.Gossip(id, kWaitingTopic) : waiting_for;
  }
  const auto in =
      failover::WithoutRaft(state.cluster, state.peers, state.Now(), UnixMicroseconds());
  int number = 0;
  for (const WayOutStep& step : FindWayOut(in, state.HasQuorum(), waiting_for)) {
    rows.Number(++number);
    rows.Text(step.problem);
    rows.Text(step.action);
    rows.TextOrNull(step.command);
    rows.EndRow();
  }
}

const RegisteredView kWayOutView("way_out", WayOutRows);

}  // namespace
}  // namespace pgquorum::consensus
