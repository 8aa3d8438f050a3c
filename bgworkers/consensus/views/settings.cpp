// system.cluster_settings: the cluster settings as this node has applied them.
#include "bgworkers/consensus/registry.h"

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

const RegisteredView kSettingsView("settings", SettingRows);

}  // namespace
}  // namespace pgquorum::consensus
