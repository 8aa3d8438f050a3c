// The data nodes that system.repair_block() compares.
#include "bgworkers/consensus/member_conninfo.h"
#include "bgworkers/consensus/registry.h"
#include "cluster/failover/topology.h"

namespace pgquorum::consensus {
namespace {

void BlockSourceRows(const FunctionCall& /*call*/, const NodeState& state,
                     shared::RowWriter& rows) {
  for (const auto& [id, member] : state.cluster.members()) {
    if (!member.data()) {
      continue;
    }
    const bool current = state.FreshReport(id) != nullptr && ApplyDelayMs(state.cluster, id) == 0;
    rows.Text(member.info.name);
    rows.Bool(id == state.self);
    rows.TextOrNull(current ? MemberConninfo(state.cluster, member, "pgquorum block repair") : "");
    rows.EndRow();
  }
}

const RegisteredView kBlockSourcesView("block_sources", BlockSourceRows);

}  // namespace
}  // namespace pgquorum::consensus
