// system.failover_history: changes of the primary, newest first.
#include <array>
#include <cinttypes>
#include <cstdio>

#include "bgworkers/consensus/registry.h"

namespace pgquorum::consensus {
namespace {

const char* KindName(const failover::HistoryEntry& entry) {
  if (entry.reason == failover::Reason::kSwitchover) {
    return "switchover";
  }
  if (entry.reason == failover::Reason::kForced || entry.reason == failover::Reason::kForceQuorum) {
    return "forced failover";
  }
  if (entry.from == entry.to) {
    return "resume";
  }
  return entry.from ? "failover" : "bootstrap";
}

const char* OutcomeName(failover::RequestOutcome outcome) {
  if (outcome == failover::RequestOutcome::kPending) {
    return "running";
  }
  return outcome == failover::RequestOutcome::kDone ? "succeeded" : "abandoned";
}

std::string GenerationText(uint64_t generation) {
  std::array<char, 17> text{};
  (void)snprintf(text.data(), text.size(), "%016" PRIx64, generation);
  return generation == 0 ? "" : text.data();
}

void HistoryRows(const FunctionCall& /*call*/, const NodeState& state, shared::RowWriter& rows) {
  const auto& history = state.cluster.history();
  for (auto entry = history.rbegin(); entry != history.rend(); ++entry) {
    rows.Number(entry->epoch.number);
    rows.TextOrNull(GenerationText(entry->epoch.generation));
    rows.Text(KindName(*entry));
    rows.Text(OutcomeName(entry->outcome));
    rows.TextOrNull(entry->from ? state.cluster.NameOf(entry->from) : "");
    rows.TextOrNull(entry->to ? state.cluster.NameOf(entry->to) : "");
    rows.NumberOrNull(entry->timeline.value());
    rows.Time(entry->outage_began_us);
    rows.Time(entry->started_us);
    rows.Time(entry->appointed_us);
    rows.Time(entry->finished_us);
    rows.Text(entry->detail.empty() ? failover::ToString(entry->reason) : entry->detail);
    rows.EndRow();
  }
}

const RegisteredView kHistoryView("history", HistoryRows);

}  // namespace
}  // namespace pgquorum::consensus
