// system.cluster_parameters: the cluster's values beside what each data node reports.
#include <cstring>

#include "bgworkers/consensus/registry.h"
#include "cluster/policy/parameter_policy.h"

namespace pgquorum::consensus {
namespace {

void ParameterRows(const FunctionCall& /*call*/, const NodeState& state, shared::RowWriter& rows) {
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
      record == records.end()
          ? rows.Null()
          : rows.Text(record->second.value.substr(std::strlen(parameters::kValuePrefix)));
      if (parameter != nullptr) {
        rows.TextOrNull(parameter->configured);
        rows.Text(parameter->setting);
        rows.Bool(parameter->pending_restart);
        rows.TextOrNull(parameter->problem);
      }
      rows.EndRow();
    }
  }
}

const RegisteredView kParametersView("parameters", ParameterRows);

}  // namespace
}  // namespace pgquorum::consensus
