// system.dr_status.
#include "bgworkers/consensus/pair_health.h"
#include "bgworkers/consensus/wall_clock.h"

namespace pgquorum::consensus {
namespace {

void PairRows(const FunctionCall& /*call*/, const NodeState& state, shared::RowWriter& rows) {
  const failover::ClusterState& cluster = state.cluster;
  if (!cluster.paired()) {
    return;
  }
  const PairHealth health = JudgePair(state);
  const failover::PartnerStatus* partner = PartnerLeader(state.peers, state.Now());
  rows.Text(cluster.name());
  rows.Text(ToString(cluster.pair().role));
  rows.Number(cluster.pair().term);
  rows.Text(cluster.partner().name);
  rows.TextOrNull(partner != nullptr ? ToString(partner->pair.role) : "");
  rows.TextOrNull(PairWriter(state));
  rows.Bool(cluster.pair().switching);
  rows.TextOrNull(health.lag ? std::to_string(*health.lag / failover::kMs) : "");
  rows.TextOrNull(health.lag_bytes ? std::to_string(*health.lag_bytes) : "");
  rows.Time(health.silence ? UnixMicroseconds() - *health.silence / 1000 : 0);
  rows.TextOrNull(cluster.pair().failure);
  rows.TextOrNull(health.problem);
  rows.EndRow();
}

const RegisteredView kPairView("dr_status", PairRows);

}  // namespace
}  // namespace pgquorum::consensus
