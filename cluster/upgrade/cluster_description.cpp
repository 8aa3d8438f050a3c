#include "cluster/upgrade/cluster_description.h"

#include <algorithm>

#include "base/quoting.h"
#include "cluster/failover/regions.h"
#include "cluster/failover/routing_records.h"
#include "cluster/policy/parameter_policy.h"
#include "monitoring/alerts/catalog.h"

#include "base/pure.h"

namespace pgquorum::upgrade {
namespace {

constexpr std::string_view kRestoredSpaces[] = {parameters::kParameterSpace, alerts::kRuleSpace,
                                                failover::kWorkloadPolicySpace};
constexpr const char* kNamedSpaces[] = {alerts::kChannelSpace, failover::kRegionSpace};

// The beginnings of names. A setting that is not listed is left out.
constexpr std::string_view kRestoredSettings[] = {"allow_unconfirmed_reads",
                                                  "append_batch_size",
                                                  "appointment_timeout",
                                                  "async_gather_time",
                                                  "backup_",
                                                  "clock_drift_margin",
                                                  "dead_voter_timeout",
                                                  "demote_timeout",
                                                  "disk_timeout",
                                                  "election_timeout",
                                                  "failover_",
                                                  "failure_timeout",
                                                  "feedback_timeout",
                                                  "health_check_",
                                                  "heartbeat_interval",
                                                  "lb_",
                                                  "lease_duration",
                                                  "load_balance_mode",
                                                  "log_replication_events",
                                                  "max_failover_",
                                                  "max_join_lag",
                                                  "max_switchover_lag",
                                                  "olap_cost_threshold",
                                                  "prewarm_interval",
                                                  "query_routing",
                                                  "read_from_followers",
                                                  "retention_logs",
                                                  "rewind_attempts",
                                                  "router_",
                                                  "rpo_",
                                                  "rto_",
                                                  "scheduled_switchover_window",
                                                  "snapshot_",
                                                  "switchover_tail_timeout",
                                                  "switchover_timeout",
                                                  "test_frequency_days"};

bool IsRestoredSetting(std::string_view name) {
  name.remove_prefix(name.find('.') + 1);
  return name != "backup_port" &&
         std::ranges::any_of(kRestoredSettings,
                             [name](std::string_view one) { return name.starts_with(one); });
}

}  // namespace

backup::ClusterDescription Describe(const failover::ClusterState& cluster) {
  backup::ClusterDescription description;
  for (const auto& [name, value] : cluster.setting_values()) {
    description.settings[name] = failover::Settings::Shown(name, value);
  }
  for (const std::string_view space : kRestoredSpaces) {
    for (const auto& [key, record] : cluster.records().InSpace(std::string(space))) {
      description.records[std::string(space)][key] = record.value;
    }
  }
  for (const char* space : kNamedSpaces) {
    for (const auto& [key, record] : cluster.records().InSpace(space)) {
      description.records[space][key] = "";
    }
  }
  return description;
}

RestoredConfiguration ForRestoredCluster(const backup::ClusterDescription& description,
                                         const std::string& first_node) {
  RestoredConfiguration restored;
  const auto apply = [&former = restored.former](const failover::Command& command) {
    return former.Apply(former.applied_index() + 1, command).status.ok();
  };
  apply(failover::CreateCluster{
      "former", 1, 1, 1, {first_node, "localhost", 1, "localhost", 2}, failover::Timeline(1)});
  for (const auto& [name, value] : description.settings) {
    if (!IsRestoredSetting(name) || !apply(failover::SetSetting{name, value})) {
      restored.left_out.push_back(name + " = " + QuoteSetting(value));
    }
  }
  for (const auto& [space, values] : description.records) {
    for (const auto& [key, value] : values) {
      if (std::ranges::count(kRestoredSpaces, space) == 0 ||
          !apply(failover::PutRecord{space, key, value, std::nullopt, std::nullopt})) {
        restored.left_out.push_back((space + " ").append(key));
      }
    }
  }
  return restored;
}

}  // namespace pgquorum::upgrade
