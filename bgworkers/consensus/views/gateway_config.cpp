// The rows of GET /config (monitoring/http/documents.h), which anybody may read.
#include <cstring>

#include "bgworkers/consensus/registry.h"
#include "cluster/failover/setting_names.h"
#include "cluster/failover/setting_table.h"
#include "cluster/policy/parameter_policy.h"
#include "pgcommon/compat.h"

namespace pgquorum::consensus {
namespace {

void AddConfigRow(shared::RowWriter& rows, const char* section, const std::string& name,
                  const std::string& value) {
  rows.Text(section);
  rows.Text(name);
  rows.Text(value);
  rows.EndRow();
}

void AddPatroniKeys(const failover::ClusterState& cluster, shared::RowWriter& rows) {
  constexpr failover::TimeNs kSecond = 1000 * failover::kMs;
  const failover::Settings& settings = cluster.settings();
  const bool strict = settings.replication_mode == failover::Settings::ReplicationMode::kQuorum;
  AddConfigRow(rows, "", "ttl", std::to_string((settings.lease_duration + kSecond - 1) / kSecond));
  AddConfigRow(rows, "", "maximum_lag_on_failover", std::to_string(settings.max_failover_lag));
  AddConfigRow(rows, "", "synchronous_mode", settings.async() ? "false" : R"("quorum")");
  AddConfigRow(rows, "", "synchronous_mode_strict", strict ? "true" : "false");
  if (!settings.automatic_failover) {
    AddConfigRow(rows, "", "pause", "true");
  }
}

// Any text may hold a password. So may an extension's parameter, whose type only the nodes that
// load it know.
bool IsPublicParameter(const std::string& name) {
  const config_generic* parameter =
      name.find('.') == std::string::npos ? compat::FindSetting(name.c_str()) : nullptr;
  return parameter != nullptr && parameter->vartype != PGC_STRING;
}

void GatewayConfigRows(const FunctionCall& /*call*/, const NodeState& state,
                       shared::RowWriter& rows) {
  if (!state.current) {
    return;
  }
  const failover::ClusterState& cluster = state.cluster;
  AddPatroniKeys(cluster, rows);
  for (const auto& [name, record] : cluster.records().InSpace(parameters::kParameterSpace)) {
    // The version shows that a hidden value has changed; a hash would let it be guessed.
    AddConfigRow(
        rows, "parameter", name,
        IsPublicParameter(name)
            ? record.value.substr(std::strlen(parameters::kValuePrefix))
            : failover::kHiddenValue + (" (version " + std::to_string(record.version) + ")"));
  }
  // Only changed ones, so that the document is the same in a release with more settings, and after
  // system.resume_failover(), which stores a default.
  for (const failover::SettingText& setting : cluster.settings().List()) {
    if (cluster.setting_values().contains(setting.name) && setting.value != setting.default_value) {
      AddConfigRow(rows, "setting", setting.name.substr(failover::kSettingPrefix.size()),
                   failover::Settings::Find(setting.name)->superuser
                       ? failover::kHiddenValue
                       : setting.value + setting.unit);
    }
  }
}

const RegisteredView kGatewayConfigView("gateway_config", GatewayConfigRows);

}  // namespace
}  // namespace pgquorum::consensus
