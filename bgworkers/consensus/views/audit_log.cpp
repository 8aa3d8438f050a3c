// system.audit_log
#include "bgworkers/consensus/audit.h"
#include "bgworkers/consensus/registry.h"

namespace pgquorum::consensus {
namespace {

void WriteAuditEvent(const failover::AuditEvent& event, shared::RowWriter& rows) {
  rows.NumberOrNull(event.index);
  rows.Time(event.time_us);
  for (const std::string* text :
       {&event.user, &event.client, &event.node, &event.action, &event.change.object,
        &event.change.old_value, &event.change.new_value, &event.arguments}) {
    rows.TextOrNull(*text);
  }
  rows.EndRow();
}

void AuditLogRows(const FunctionCall& /*call*/, const NodeState& state, shared::RowWriter& rows) {
  const audit::PlainParameters plain = PlainParametersOfServer();
  for (failover::AuditEvent event : state.cluster.audit_log()) {
    audit::HideSecrets(event, plain);  // an older release has kept some
    WriteAuditEvent(event, rows);
  }
  for (const failover::HistoryEntry& entry : state.cluster.history()) {
    if (entry.outcome == failover::RequestOutcome::kDone && entry.from != entry.to) {
      failover::AuditEvent event;
      event.time_us = entry.finished_us;
      event.action = "promote";
      event.arguments = failover::ToString(entry.reason);
      event.change = {"primary", state.cluster.NameOf(entry.from), state.cluster.NameOf(entry.to)};
      WriteAuditEvent(event, rows);
    }
  }
}

const RegisteredView kAuditLogView("audit_log", AuditLogRows);

}  // namespace
}  // namespace pgquorum::consensus
