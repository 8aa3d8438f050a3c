#include "cli/upgrade/shard_groups.h"

#include "cli/common/console.h"
#include "cli/common/databases.h"
#include "cli/upgrade/rollback.h"

namespace pgquorum::cli {
namespace {

// Those in this cluster are upgraded with it.
constexpr char kGroupsToUpgrade[] = R"(
  SELECT string_agg(name, ', ' ORDER BY name) AS names
  FROM system.node_status, pgquorum_internal.shard_group g,
       CAST(pgquorum_internal.ask_group_alone(g, 'SELECT pgquorum_internal.shard_facts()') AS jsonb) facts
  WHERE active AND NOT starts_with(facts ->> 'database', cluster_id || '/')
    AND NOT (facts @> '{"is_copy": true}' AND starts_with(facts ->> 'format', 'PostgreSQL ' || $1 || ',')))";

}  // namespace

Status CheckShardGroupsUpgraded(const std::string& data, int version, bool dry_run) {
  return ForEachCoordinator(data, [&](const std::string& name, Connection& connection) {
    const Result<Rows> rows = connection.Query(kGroupsToUpgrade, {std::to_string(version)});
    const std::string names = rows.ok() ? rows.value().Text(0, "names") : "";
    if (names.empty()) {
      return rows.status();
    }
    const std::string text =
        "database \"" + name + "\" has shard groups that are not upgraded: " + names;
    if (dry_run) {
      Warn(text + "; they come first");
      return Status::Ok();
    }
    return WrongState(text).WithHint(
        "Upgrade their clusters first: docs/runbooks/major-upgrade.md.");
  });
}

void AdoptUpgradedGroups(const std::string& data) {
  const Status status =
      ForEachCoordinator(data, [&](const std::string& name, Connection& connection) {
        Status adopted = RunWhenStarted(data, "SELECT pgquorum_internal.coordinator_state()");
        adopted = adopted.ok() ? connection.Query("SELECT system.adopt_shard_groups()").status()
                               : adopted;
        if (!adopted.ok()) {
          Warn("call system.adopt_shard_groups() in database \"" + name +
               "\"; it has failed: " + adopted.message());
        }
        return Status::Ok();
      });
  if (!status.ok()) {
    Warn("call system.adopt_shard_groups() in each database that has shard groups: " +
         status.message());
  }
}

}  // namespace pgquorum::cli
