#include "cli/backup/sharded_restore.h"

#include <algorithm>

#include <unistd.h>

#include "base/quoting.h"
#include "base/utc_time.h"
#include "cli/backup/common_point.h"
#include "cli/backup/scratch.h"
#include "cli/common/databases.h"
#include "cli/upgrade/rollback.h"
#include "cluster/identity/identity.h"

namespace pgquorum::cli {
namespace {

Result<CommonPoint> ChooseCommonPoint(const Arguments& arguments, const Secrets& secrets) {
  const Result<backup::Target> target = backup::ParseTarget(arguments["to"].text);
  const Result<Installation> installation =
      target.ok() ? FindInstallation(arguments["bindir"].text) : target.status();
  const Status usable = installation.ok() ? CheckDestination(arguments) : installation.status();
  std::error_code error;
  const Result<Scratch> scratch =
      usable.ok() ? Scratch::Create(fs::temp_directory_path(error)) : usable;
  const std::string& location = arguments["repository"].text;
  const Result<PgBackRest> repository =
      scratch.ok()
          ? PgBackRest::Open(location, arguments["stanza"].text, secrets, scratch.value().path())
          : scratch.status();
  if (!repository.ok()) {
    return repository.status();
  }
  CatchInterrupts();
  return FindCommonPoint(installation.value(), repository.value(), location, secrets,
                         target.value());
}

// The options of each cluster's own restore, the coordinator's first.
Result<std::vector<Arguments>> OptionsOfClusters(const Arguments& typed, const fs::path& directory,
                                                 const CommonPoint& point) {
  Result<identity::Endpoint> listen = identity::Endpoint::Parse(typed["listen"].text);
  Result<identity::Endpoint> raft =
      listen.ok() ? identity::Endpoint::Parse(typed["raft"].text) : listen;
  if (!raft.ok()) {
    return raft.status();
  }
  uint16_t port = std::max(listen.value().port, raft.value().port);
  if (port + 2 * (point.clusters.size() - 1) > UINT16_MAX) {
    return InvalidArgument("too few ports follow those of --listen and --raft")
        .WithHint("Each cluster of shard groups takes two.");
  }
  std::vector<Arguments> all;
  for (const CommonPoint::Cluster& cluster : point.clusters) {
    const std::size_t number = all.size();
    auto& values = all.emplace_back(typed).values;
    values["stanza"].text = cluster.stanza;
    values["to"].text = "lsn:" + failover::ToString(cluster.lsn);
    if (number == 0) {
      continue;
    }
    listen.value().port = ++port;
    raft.value().port = ++port;
    values["listen"].text = listen.value().Format();
    values["raft"].text = raft.value().Format();
    values["cluster"].text += "-" + std::to_string(number);
    values["data"].text = directory / cluster.stanza;
    values["tablespaces"].text = values["data"].text + ".tablespaces";
    values["state_directory"] = values["fusion_storage"] = {};
  }
  return all;
}

// Notes the address of each shard group in this cluster by its key.
Status StartRestoredCluster(const Arguments& cluster, Json& addresses) {
  const std::string data = Absolute(cluster["data"].text);
  const Result<identity::Endpoint> listen = identity::Endpoint::Parse(cluster["listen"].text);
  Status status = listen.ok() ? StartWith(cluster["bindir"].text, data) : listen.status();
  status = status.ok() ? RunWhenStarted(data, "SELECT pgquorum_internal.shard_timeline()") : status;
  if (!status.ok()) {
    return status;
  }
  return ForEachDatabase(data, [&](const std::string& /*name*/, Connection& connection) {
    const Result<Rows> keys = connection.Query("SELECT key FROM pgquorum_internal.shard_binding");
    if (keys.ok() && !keys.value().values.empty()) {
      addresses[keys.value().Text(0, "key")] = "host=" + QuoteConninfo(listen.value().host) +
                                               " port=" + std::to_string(listen.value().port);
    }
    return keys.status();
  });
}

Status StartRestoredSystem(const std::vector<Arguments>& clusters) {
  Json addresses = Json::object();
  Status status;
  for (auto cluster = clusters.rbegin(); status.ok() && cluster != clusters.rend(); ++cluster) {
    status = StartRestoredCluster(*cluster, addresses);
  }
  const auto adopt = [&](const std::string& /*name*/, Connection& connection) {
    return connection
        .Query("SELECT pgquorum_internal.adopt_restored_groups($1)", {addresses.dump()})
        .status();
  };
  return status.ok() ? ForEachCoordinator(Absolute(clusters.front()["data"].text), adopt) : status;
}

Result<Json> RestoreEach(std::vector<Arguments> clusters, const Secrets& secrets, bool dry_run) {
  Json all = Json::array();
  for (Arguments& cluster : clusters) {
    cluster.values["dry_run"].flag = dry_run;
    Result<Output> restored = RestoreCluster(cluster, secrets);
    if (!restored.ok()) {
      if (!dry_run && !all.empty()) {
        Warn("the clusters that are restored stay; remove them before you repeat the command");
      }
      return restored.status();
    }
    restored.value().json["listen"] = cluster["listen"].text;
    all.push_back(restored.value().json);
  }
  return all;
}

// As the server's account, which needs to make state directories in it.
Status CreateGroupDirectory(const fs::path& directory) {
  const uid_t owner = geteuid();
  const gid_t group = getegid();
  const AsRoot root;
  return Exists(directory) ? Status::Ok() : EnsurePrivateDirectory(directory, owner, group);
}

}  // namespace

Result<Output> RestoreShardedSystem(const Arguments& arguments, const Secrets& secrets) {
  if (!arguments["repository"].given || arguments["backup"].given) {
    return InvalidArgument("--shard-groups needs --repository, and does not go with --backup")
        .WithDetail("Backups of several clusters agree only at a restore point.");
  }
  const fs::path directory = Absolute(arguments["shard_groups"].text);
  const Result<CommonPoint> point = ChooseCommonPoint(arguments, secrets);
  const Result<std::vector<Arguments>> clusters =
      point.ok() ? OptionsOfClusters(arguments, directory, point.value()) : point.status();
  // All are checked before the first is written.
  Result<Json> done =
      clusters.ok() ? RestoreEach(clusters.value(), secrets, true) : clusters.status();
  const bool dry_run = arguments["dry_run"].flag;
  if (done.ok() && !dry_run) {
    const Status created = CreateGroupDirectory(directory);
    done = created.ok() ? RestoreEach(clusters.value(), secrets, false) : created;
  }
  if (!done.ok()) {
    return done.status();
  }
  std::string places;
  for (const Json& cluster : done.value()) {
    places += "\n  " + cluster["stanza"].get<std::string>() + " into " +
              cluster["data"].get<std::string>() + ", at " + cluster["listen"].get<std::string>();
  }
  if (const Status started = dry_run ? Status::Ok() : StartRestoredSystem(clusters.value());
      !started.ok()) {
    Warn(
        "all clusters are restored, but the coordinator has not adopted the groups; go on as in "
        "docs/runbooks/shard-groups.md" +
        places);
    return started;
  }
  return Message(
      std::string(dry_run ? "would restore" : "restored and started") +
          " the system at restore point \"" + point.value().name + "\" of " +
          UtcTime(point.value().time_us).Text() + " UTC" + places,
      {{"restore_point", point.value().name}, {"clusters", done.value()}, {"dry_run", dry_run}});
}

}  // namespace pgquorum::cli
