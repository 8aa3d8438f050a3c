#include "cli/upgrade/old_node.h"

#include "cli/setup/join_source.h"
#include "cli/common/databases.h"
#include "cli/common/nodes.h"
#include "cli/setup/setup_checks.h"
#include "cli/setup/setup_directories.h"
#include "cluster/failover/orders.h"
#include "cluster/upgrade/inheritance.h"

namespace pgquorum::cli {
namespace {

constexpr char kOldSettings[] = R"(
  SELECT name, setting FROM pg_catalog.pg_settings
  UNION ALL SELECT 'bindir', setting FROM pg_catalog.pg_config WHERE name = 'BINDIR'
  UNION ALL SELECT 'superuser', pg_catalog.pg_get_userbyid(10))";

struct UpgradeObstacle {
  const char* query;  // has a row if the obstacle is there
  const char* detail;
  const char* hint;
};

constexpr UpgradeObstacle kUpgradeObstacles[] = {
    {"SELECT FROM pg_catalog.pg_extension WHERE extname = 'pgquorum' AND extversion <> "
     "system.version()",
     "Its extension pgquorum is not up to date.", "Run ALTER EXTENSION pgquorum UPDATE there."},
    {"SELECT FROM pgquorum_internal.replication_group",
     "It is a multi-master site, and pg_upgrade discards its commit times and positions.",
     "Add a site of the new version instead: docs/runbooks/major-upgrade.md."},
    {"SELECT FROM pgquorum_internal.shard_group WHERE NOT active",
     "A shard group is being removed.",
     "Wait for that, or call system.remove_shard_group() with force => true."},
};

Status CheckDatabaseUpgrade(const std::string& name, Connection& connection) {
  for (const UpgradeObstacle& obstacle : kUpgradeObstacles) {
    const Result<Rows> rows = connection.Query(obstacle.query);
    if (!rows.ok() || !rows.value().values.empty()) {
      return rows.ok() ? WrongState("database \"" + name + "\" cannot be upgraded")
                             .WithDetail(obstacle.detail)
                             .WithHint(obstacle.hint)
                       : rows.status();
    }
  }
  return Status::Ok();
}

// These name a place that belongs to one database system.
Status CheckOwnPlaces(const OldNode& old, const SetupPlan& plan) {
  for (const std::string name : {"archive_command", "pgquorum.fusion_storage"}) {
    const std::string now = old.Setting(name);
    const bool given = std::ranges::any_of(
        plan.config.settings, [&](const auto& setting) { return setting.first == name; });
    if (!now.empty() && now != "(disabled)" && !given) {
      return InvalidArgument("the upgraded cluster needs its own " + name)
          .WithDetail("It is a new database system, whose files must not mix with the old one's.")
          .WithHint("Give --set " + name + "=VALUE on every node.");
    }
  }
  return Status::Ok();
}

}  // namespace

Result<OldNode> OldNode::Open(const std::string& data) {
  const Result<ServerDirectory> directory = OpenAsOwner(Absolute(data));
  const Result<LocalNode> node = directory.ok() ? ReadLocalNode(data) : directory.status();
  ConnectionTarget target;
  target.data = data;
  Result<Connection> connection =
      node.ok() ? ConnectTo(target, Statements::kOursInBytes) : node.status();
  const Result<Rows> rows =
      connection.ok() ? connection.value().Query(kOldSettings) : connection.status();
  if (!rows.ok()) {
    return rows.status();
  }
  OldNode old{node.value(), directory.value(), std::move(connection).value(), {}};
  for (const auto& row : rows.value().values) {
    old.settings[row[0].value_or("")] = row[1].value_or("");
  }
  return old;
}

std::string OldNode::Setting(const std::string& name) const {
  const auto found = settings.find(name);
  return found == settings.end() ? "" : found->second;
}

std::map<std::string, std::string> OldNode::Tablespaces() const {
  std::map<std::string, std::string> locations;
  std::error_code error;
  for (const auto& link : fs::directory_iterator(directory.data / "pg_tblspc", error)) {
    if (link.is_symlink(error)) {
      locations[link.path().filename()] = fs::read_symlink(link, error);
    }
  }
  return locations;
}

Result<failover::ClusterState> OldNode::ExportState() {
  const std::string file = node.state + "/" + upgrade::kExportedFile;
  const Status asked = AskMember(connection, "SELECT pgquorum_internal.export_state()").status();
  const Result<std::string> bytes =
      asked.ok() ? identity::ReadFile(file, upgrade::kMaxSnapshotBytes) : asked;
  const Status removed = bytes.ok() ? identity::RemoveFileDurably(file) : bytes.status();
  return removed.ok() ? failover::ClusterState::Restore(bytes.value()) : removed;
}

Status CheckKeepsPrimary(const OldNode& old, const failover::ClusterState& cluster) {
  if (cluster.appointment().node.value() != old.node.identity.raft_node_id) {
    return WrongState(old.node.identity.node_name + " is not the primary")
        .WithHint("Upgrade " + cluster.NameOf(cluster.appointment().node) +
                  " first. It prints the options for the other nodes.");
  }
  const auto scheduled = FindOrder(cluster, failover::Order::Kind::kSwitchover);
  if (!cluster.appointment().settled || cluster.recruiting() ||
      cluster.PendingRequest() != nullptr || (scheduled && scheduled->open())) {
    return WrongState("a change of primary is under way or scheduled")
        .WithHint("Wait for it, or cancel it.");
  }
  return Status::Ok();
}

std::vector<fs::path> TablespaceFilesOf(const OldNode& old, int version) {
  std::vector<fs::path> found;
  std::error_code error;
  for (const auto& [oid, location] : old.Tablespaces()) {
    for (const auto& entry : fs::directory_iterator(location, error)) {
      const std::string name = entry.path().filename();
      if (name == kStagedTablespace || name.starts_with("PG_" + std::to_string(version) + "_")) {
        found.push_back(entry);
      }
    }
  }
  return found;
}

Status CheckNodeUpgrade(const OldNode& old, const SetupPlan& plan, int version) {
  if (version < MajorVersionOf(old.directory.data)) {
    return InvalidArgument(plan.installation.Program("postgres") +
                           " is older than the cluster's PostgreSQL " +
                           old.Setting("server_version"))
        .WithHint("Give the directory of the new version's programs with --bindir.");
  }
  if (plan.adopting) {
    return WrongState("data directory " + plan.data.string() + " is not empty")
        .WithHint("--new-data names a directory that is missing or empty.");
  }
  if (const std::vector<fs::path> used = TablespaceFilesOf(old, version); !used.empty()) {
    return WrongState("tablespace directory " + used.front().string() + " exists")
        .WithHint("Remove it if it is left of an upgrade that was rolled back.");
  }
  Status status = CheckDirectories(plan);
  status = status.ok() ? CheckInstallation(plan.installation) : status;
  return status.ok() ? CheckOwnPlaces(old, plan) : status;
}

Status CheckClusterUpgrade(OldNode& old, const failover::ClusterState& cluster) {
  if (cluster.paired()) {
    return WrongState("a cluster with a partner cannot be upgraded")
        .WithHint("End the pair first, and set the standby cluster up again afterwards.");
  }
  const Result<Rows> databases = old.connection.Query(R"(
    SELECT datname, (SELECT pg_catalog.string_agg(slot_name, ', ') FROM pg_catalog.pg_replication_slots
                     WHERE database = datname) AS slots,
           (SELECT pg_catalog.string_agg(subname, ', ') FROM pg_catalog.pg_subscription
            WHERE subdbid = d.oid) AS subscriptions
    FROM pg_catalog.pg_database d WHERE datallowconn)");
  Status status =
      databases.ok() ? ForEachDatabase(old.node.data, CheckDatabaseUpgrade) : databases.status();
  for (std::size_t i = 0; status.ok() && i < databases.value().values.size(); ++i) {
    if (MajorVersionOf(old.directory.data) >= 17) {
      continue;
    }
    if (const std::string slots = databases.value().Text(i, "slots"); !slots.empty()) {
      Warn("pg_upgrade does not keep these logical slots: " + slots);
    }
    if (const std::string names = databases.value().Text(i, "subscriptions"); !names.empty()) {
      Warn("pg_upgrade disables these subscriptions, and forgets their tables and positions: " +
           names + "; see docs/runbooks/major-upgrade.md");
    }
  }
  return status;
}

}  // namespace pgquorum::cli
