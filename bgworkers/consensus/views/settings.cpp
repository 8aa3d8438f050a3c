// system.cluster_settings and system.settings: the cluster settings as this node has applied them.
#include "bgworkers/consensus/registry.h"
#include "bgworkers/consensus/setting_values.h"
#include "cluster/failover/setting_names.h"

namespace pgquorum::consensus {
namespace {

void SettingRows(const FunctionCall& /*call*/, const NodeState& state, shared::RowWriter& rows) {
  for (const failover::SettingText& setting : state.cluster.settings().List()) {
    rows.Text(setting.name);
    rows.Text(setting.value);
    rows.TextOrNull(setting.unit);
    rows.Text(setting.default_value);
    rows.Text(setting.allowed);
    rows.EndRow();
  }
}

void SettingInEffectRows(const FunctionCall& /*call*/, const NodeState& state,
                         shared::RowWriter& rows) {
  for (const SettingInEffect& setting : SettingsInEffect(state.cluster)) {
    const failover::SettingInfo& info = *setting.info;
    std::string aliases;
    for (const std::string_view alias : info.aliases) {
      aliases.append(aliases.empty() ? "" : ",")
          .append(alias.substr(failover::kSettingPrefix.size()));
    }
    rows.Text(setting.name);
    rows.Text(setting.value);
    rows.TextOrNull(setting.unit);
    rows.Text(setting.source);
    rows.TextOrNull(setting.default_value);
    rows.Text(setting.allowed);
    rows.Text("{" + aliases + "}");
    rows.Text(info.description);
    rows.EndRow();
  }
}

const RegisteredView kSettingsView("settings", SettingRows);
const RegisteredView kSettingsInEffectView("settings_in_effect", SettingInEffectRows);

}  // namespace
}  // namespace pgquorum::consensus
