// system.failover_slots: the slots of pgquorum.failover_slots, as the Raft log records them.
#include "cluster/policy/failover_slots.h"

#include "bgworkers/consensus/registry.h"

namespace pgquorum::consensus {
namespace {

void FailoverSlotRows(const FunctionCall& /*call*/, const NodeState& state,
                      shared::RowWriter& rows) {
  const slots::SlotStates recorded = slots::RecordedSlots(state.cluster.records());
  for (const std::string& name : slots::ParseSlotNames(state.cluster.settings().failover_slots)) {
    const auto slot = recorded.find(name);
    rows.Text(name);
    rows.Bool(slot != recorded.end());
    if (slot != recorded.end()) {
      rows.Number(slot->second.database);
      rows.Text(slot->second.plugin);
      rows.Text(failover::ToString(slot->second.restart));
      rows.Text(failover::ToString(slot->second.confirmed));
    }
    rows.EndRow();
  }
}

const RegisteredView kFailoverSlotsView("failover_slots", FailoverSlotRows);

}  // namespace
}  // namespace pgquorum::consensus
