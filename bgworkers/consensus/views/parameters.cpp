// system.cluster_parameters: the cluster's values beside what each data node reports.
#include "pgcommon/pg.h"

extern "C" {
#include "utils/guc.h"
}

#include <cstring>

#include "bgworkers/consensus/audit.h"
#include "bgworkers/consensus/registry.h"
#include "cluster/policy/config_drift.h"
#include "cluster/policy/parameter_policy.h"

namespace pgquorum::consensus {
namespace {

// The second flag is also that of a name which no loaded library defines.
bool IsConfidential(const std::string& name, const std::string& value) {
  return drift::MayHoldSecret(name, value) ||
         (GetConfigOptionFlags(name.c_str(), true) & (GUC_SUPERUSER_ONLY | GUC_NO_SHOW_ALL)) != 0;
}

void ParameterRows(const FunctionCall& call, const NodeState& state, shared::RowWriter& rows) {
  const bool shows_all = call.Bool("for_administrator").value_or(false);
  const audit::PlainParameters plain = PlainParametersOfServer();
  const auto shown = [&](const std::string& name, const std::string& value) {
    return shows_all || value.empty() || plain.contains(name) || !IsConfidential(name, value)
               ? value
               : failover::kHiddenValue;
  };
  const auto& records = state.cluster.records().InSpace(parameters::kParameterSpace);
  for (const auto& [id, member] : state.cluster.members()) {
    if (!member.data()) {
      continue;
    }
    std::map<std::string, const failover::ParameterState*> known;  // null: not reported
    for (const auto& [name, record] : records) {
      known[name] = nullptr;
    }
    if (const failover::NodeReport* report = state.FreshReport(id)) {
      for (const failover::ParameterState& parameter : report->parameters.states) {
        known[parameter.name] = &parameter;
      }
    }
    for (const auto& [name, parameter] : known) {
      rows.Text(member.info.name);
      rows.Text(name);
      const auto record = records.find(name);
      if (record == records.end()) {
        rows.Null();
      } else {
        rows.Text(shown(name, record->second.value.substr(std::strlen(parameters::kValuePrefix))));
      }
      if (parameter != nullptr) {
        rows.TextOrNull(shown(name, parameter->configured));
        rows.Text(shown(name, parameter->setting));
        rows.Bool(parameter->pending_restart);
        rows.TextOrNull(shown(name, parameter->problem));
      }
      rows.EndRow();
    }
  }
}

const RegisteredView kParametersView("parameters", ParameterRows);

}  // namespace
}  // namespace pgquorum::consensus
