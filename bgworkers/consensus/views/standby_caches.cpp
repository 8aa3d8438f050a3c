// system.standby_caches, from what tasks/row_counts.cpp and tasks/prewarm.cpp gossip.
#include "bgworkers/consensus/registry.h"
#include "cluster/policy/cache_policy.h"

namespace pgquorum::consensus {
namespace {

void StandbyCacheRows(const FunctionCall& /*call*/, const NodeState& state,
                      shared::RowWriter& rows) {
  const auto stamp_of = [&](failover::NodeId node) {
    return caches::DecodeStamp(state.Gossip(node, caches::kRowCountsTopic));
  };
  const failover::NodeId primary = state.cluster.appointment().node;
  for (const auto& [id, member] : state.cluster.members()) {
    if (!member.data() || id == primary) {
      continue;
    }
    const caches::CountsStamp stamp = stamp_of(id);
    const auto warmth = caches::DecodeWarmth(state.Gossip(id, caches::kWarmthTopic));
    rows.Text(member.info.name);
    rows.Number(stamp.tables);
    rows.Time(stamp.taken_us);
    rows.Bool(stamp != caches::CountsStamp() && stamp == stamp_of(primary));
    if (warmth) {
      rows.Number(warmth->hot_blocks);
      rows.Number(warmth->cached_blocks);
    } else {
      rows.Null();
      rows.Null();
    }
    rows.EndRow();
  }
}

const RegisteredView kStandbyCachesView("standby_caches", StandbyCacheRows);

}  // namespace
}  // namespace pgquorum::consensus
