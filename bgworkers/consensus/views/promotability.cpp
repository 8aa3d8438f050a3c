// system.promotability: for each member, why it could not become the primary now.
#include "bgworkers/consensus/registry.h"
#include "cluster/policy/health_policy.h"

namespace pgquorum::consensus {
namespace {

void PromotabilityRows(const FunctionCall& /*call*/, const NodeState& state,
                       shared::RowWriter& rows) {
  const failover::PeerView* primary = state.FindPeer(state.cluster.appointment().node);
  for (const auto& [id, member] : state.cluster.members()) {
    const std::string reason = WhyNotPromotable(
        {state.cluster, id, state.FindPeer(id), primary, state.Now(), &state.peers});
    rows.Text(member.info.name);
    rows.Bool(reason.empty());
    rows.TextOrNull(reason);
    rows.Number(member.info.priority);
    rows.EndRow();
  }
}

const RegisteredView kPromotabilityView("promotability", PromotabilityRows);

}  // namespace
}  // namespace pgquorum::consensus
