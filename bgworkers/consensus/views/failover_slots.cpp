// system.failover_slots: the slots of pgquorum.failover_slots, as the Raft log records them.
#include "cluster/policy/failover_slots.h"

#include "bgworkers/consensus/registry.h"

namespace pgquorum::consensus {
namespace {

void FailoverSlotRows(const FunctionCall& /*call*/, const NodeState& state,
                      shared::RowWriter& rows) {
  const slots::SlotStates recorded = slots::RecordedSlots(state.cluster.records());
  const slots::PhysicalSlots physical = slots::RecordedPhysicalSlots(state.cluster.records());
  for (const std::string& name : slots::ParseSlotNames(state.cluster.settings().failover_slots)) {
    const auto slot = recorded.find(name);
    rows.Text(name);
    rows.Bool(slot != recorded.end() || physical.contains(name));
    if (slot != recorded.end()) {
      rows.Number(slot->second.database);
      rows.Text(slot->second.plugin);
      rows.Text(failover::ToString(slot->second.restart));
      rows.Text(failover::ToString(slot->second.confirmed));
    } else if (physical.contains(name) && physical.at(name)) {
      rows.Null();
      rows.Null();
      rows.Text(failover::ToString(physical.at(name)));
    }
    rows.EndRow();
  }
}

const RegisteredView kFailoverSlotsView("failover_slots", FailoverSlotRows);

}  // namespace
}  // namespace pgquorum::consensus
