// pgquorum cluster upgrade: takes this machine's node to another major version of PostgreSQL
// (docs/design/0054).
#include "base/storage/checked_file.h"
#include "cli/backup/origin_configuration.h"
#include "cli/setup/cluster_join.h"
#include "cli/grammar/commands.h"
#include "cli/setup/join_source.h"
#include "cli/common/nodes.h"
#include "cli/setup/setup_directories.h"
#include "cli/upgrade/carried_settings.h"
#include "cli/upgrade/pg_upgrade.h"
#include "cli/upgrade/rollback.h"
#include "cli/upgrade/shard_groups.h"
#include "backup/records.h"
#include "cluster/identity/member.h"
#include "cluster/upgrade/inheritance.h"
#include "transport/pki.h"

namespace pgquorum::cli {
namespace {

constexpr int kUpgradeTokenSeconds = 7 * 86400;

SetupOptions SuccessorOptions(const OldNode& old, const Arguments& arguments) {
  SetupOptions options;
  options.data = arguments["new_data"].text;
  options.bindir = arguments["bindir"].text;
  options.state_directory = arguments["state_directory"].text;
  options.wal_directory = arguments["waldir"].text;
  options.settings = arguments["set"].list;
  options.node_id = old.node.identity.node_name;
  options.listen = old.node.identity.listen.Format();
  options.raft = old.node.identity.raft.Format();
  options.socket_directory = old.Setting("unix_socket_directories");
  return options;
}

class NodeUpgrade {
 public:
  NodeUpgrade(const Arguments& arguments, OldNode& old, SetupPlan plan, SourceFiles files,
              int version)
      : arguments_(arguments),
        old_(old),
        plan_(std::move(plan)),
        files_(std::move(files)),
        version_(version),
        record_{old.Setting("bindir"), plan_.installation.bindir, plan_.data} {
    plan_.config.checksums = old.Setting("data_checksums") == "on";
    plan_.config.witness = old.node.identity.witness;
    undo_.Add([this] {
      for (const fs::path& directory : TablespaceFilesOf(old_, version_)) {
        RemoveQuietly(directory, true);
      }
      return Status::Ok();
    });
  }

  Result<Output> OfPrimary();
  Result<Output> OfOtherNode();

 private:
  bool dry_run() const { return arguments_["dry_run"].flag; }
  Status SaveRecord() const {
    return identity::Save(old_.node.state + "/" + UpgradeRecord::kFile, record_);
  }
  Status BeginChanges();
  Status CreatePki() const;
  Status CallPgUpgrade(bool check) const;
  Status Prepare(const failover::ClusterState& cluster);
  Status Convert(const failover::ClusterState& cluster);
  Result<Output> Open(const failover::ClusterState& cluster) const;
  Output Done(const std::string& more = "", Json keys = Json::object()) const;

  const Arguments& arguments_;
  OldNode& old_;
  SetupPlan plan_;
  SourceFiles files_;
  int version_;
  UpgradeRecord record_;
  ServerDirectory target_;
  UndoLog undo_;
};

Output NodeUpgrade::Done(const std::string& more, Json keys) const {
  keys["dry_run"] = dry_run();
  keys["version"] = version_;
  return Message(plan_.node.node_name + (dry_run() ? " can be upgraded to" : " runs") +
                     " PostgreSQL " + std::to_string(version_) + more,
                 keys);
}

Status NodeUpgrade::BeginChanges() {
  undo_.Add([this] { return ReturnToOldVersion(old_.node, record_); });
  return SaveRecord();
}

// With the old authority, which clients may trust.
Status NodeUpgrade::CreatePki() const {
  const fs::path pki = fs::path(old_.node.state) / identity::kPkiDirectory;
  const Result<std::string> certificate = identity::ReadFile(pki / transport::kCaCertificateFile);
  const Result<std::string> key =
      certificate.ok() ? identity::ReadFile(pki / transport::kCaKeyFile) : certificate;
  return key.ok() ? transport::CreateClusterPki(
                        plan_.state / identity::kPkiDirectory,
                        transport::Authority{certificate.value(), key.value()},
                        plan_.node.cluster_id, plan_.node.node_name, plan_.node.listen.host)
                  : key.status();
}

Status NodeUpgrade::CallPgUpgrade(bool check) const {
  std::vector<std::string> options = {"--jobs=" +
                                      std::to_string(std::max(arguments_["jobs"].number, 1))};
  if (const Arguments::Value& transfer = arguments_["transfer"];
      transfer.given && transfer.text != "copy") {
    options.push_back("--" + transfer.text);
  }
  if (check) {
    options.emplace_back("--check");
  }
  return RunPgUpgrade(old_, plan_, target_, options);
}

// While the old cluster serves.
Status NodeUpgrade::Prepare(const failover::ClusterState& cluster) {
  Status status = CheckClusterUpgrade(old_, cluster);
  status = status.ok() ? CheckShardGroupsUpgraded(old_.node.data, version_, dry_run()) : status;
  status = status.ok() ? CreateDirectories(plan_, undo_) : status;
  status = status.ok() ? CreatePki() : status;
  status = status.ok() ? WriteFile(plan_.state / upgrade::kInheritedFile,
                                   identity::WithChecksum(cluster.Snapshot()))
                       : status;
  status = status.ok() ? CreateUpgradeTarget(old_, plan_, version_) : status;
  const Result<ServerDirectory> target =
      status.ok() ? CarrySettings(old_, files_, plan_, undo_) : status;
  if (!target.ok()) {
    return target.status();
  }
  target_ = target.value();
  return CallPgUpgrade(true);
}

// The old cluster gets no other primary, and pg_upgrade accepts only a server that stopped as one.
Status NodeUpgrade::Convert(const failover::ClusterState& cluster) {
  record_.primary = true;
  record_.paused_failover = cluster.settings().automatic_failover;
  Status status = BeginChanges();
  status = status.ok() ? old_.connection.Query("CHECKPOINT").status() : status;
  status = status.ok() ? old_.connection.Query("SELECT system.pause_failover()").status() : status;
  const Result<failover::ClusterState> paused = status.ok() ? old_.ExportState() : status;
  status = paused.ok() ? CheckKeepsPrimary(old_, paused.value()) : paused.status();
  status = status.ok() ? StopIfRunning(record_.old_bindir, old_.node.data) : status;
  status = status.ok() ? CallPgUpgrade(false) : status;
  status = status.ok() ? Retire(old_.node.data) : status;
  if (status.ok() && FindRunningServer(old_.node.data)) {
    return WrongState("the old server was started during the upgrade")
        .WithHint("Keep its service manager from restarting it.");
  }
  const Result<ControlData> control =
      status.ok() ? ReadControlData(plan_.installation, plan_.data) : status;
  if (!control.ok()) {
    return control.status();
  }
  plan_.node.system_identifier = control.value().system_identifier;
  record_.shares_files = arguments_["transfer"].text == "link";
  const auto repository = backup::ReadRepository(cluster.records());
  status = repository && repository->encrypted ? NoteEncryptedBackups(plan_.data) : Status::Ok();
  status = status.ok() ? MakeMember(plan_, undo_) : status;
  return status.ok() ? SaveRecord() : status;
}

// From here on clients may write, so a failure undoes nothing.
Result<Output> NodeUpgrade::Open(const failover::ClusterState& cluster) const {
  Status status = StartWith(record_.new_bindir, plan_.data);
  status = status.ok() ? RunWhenStarted(plan_.data, "SELECT pgquorum_internal.await_inheritance()")
                       : status;
  TokenOptions wanted{{}, kUpgradeTokenSeconds, static_cast<int>(cluster.members().size()) - 1};
  wanted.target.data = plan_.data;
  const Result<std::string> token = !status.ok()      ? status
                                    : wanted.uses > 0 ? CreateToken(wanted)
                                                      : std::string();
  if (!token.ok()) {
    return Status(token.status())
        .WithHint("The data is upgraded. Start " + plan_.data.string() +
                  " and run pgquorum cluster token, or use --rollback.");
  }
  AdoptUpgradedGroups(plan_.data);
  if (const auto repository = backup::ReadRepository(cluster.records())) {
    Warn("the new cluster has no backups yet; call system.configure_backup() for " +
         repository->location + (repository->encrypted ? ", with encrypt => true" : ""));
    if (!repository->second_location.empty()) {
      Warn("then call system.configure_second_repository() for " + repository->second_location +
           (repository->second_encrypted ? ", with encrypt => true" : ""));
    }
  }
  if (wanted.uses == 0) {
    return Done();
  }
  const std::string address = plan_.node.raft.Format();
  return Done("; run the command on each other node, with --cluster-address " + address +
                  " --token " + token.value(),
              {{"cluster_address", address}, {"token", token.value()}});
}

Result<Output> NodeUpgrade::OfPrimary() {
  Result<failover::ClusterState> cluster = old_.ExportState();
  Status status = cluster.ok() ? CheckKeepsPrimary(old_, cluster.value()) : cluster.status();
  status = status.ok() ? AdaptClusterParameters(cluster.value(), plan_) : status;
  status = status.ok() ? Prepare(cluster.value()) : status;
  if (status.ok() && dry_run()) {
    undo_.Undo();
    return Done();
  }
  status = undo_.Finish(status.ok() ? Convert(cluster.value()) : status);
  return status.ok() ? Open(cluster.value()) : status;
}

Result<Output> NodeUpgrade::OfOtherNode() {
  const Result<NodeInfo> self = FindNode(old_.connection, plan_.node.node_name);
  const Result<std::string> token = self.ok() ? ReadToken(arguments_["token"].text) : self.status();
  Status status = token.ok() ? ParseClusterAddress(arguments_["cluster_address"].text).status()
                             : token.status();
  if (status.ok() && self.value().role == "primary") {
    status = WrongState(plan_.node.node_name + " is the old cluster's primary")
                 .WithDetail("A copy of another node would lack its commits.");
  }
  if (!status.ok() || dry_run()) {
    return status.ok() ? Result<Output>(Done()) : status;
  }
  JoinOptions join;
  static_cast<SetupOptions&>(join) = SuccessorOptions(old_, arguments_);
  join.token = token.value();
  join.cluster_address = arguments_["cluster_address"].text;
  join.insecure = old_.Setting("pgquorum.tls") == "off";
  join.witness = plan_.config.witness;
  join.observer = !join.witness && !self.value().voter;
  join.tablespaces = old_.Tablespaces();
  join.caller_starts = true;
  status = BeginChanges();
  status = status.ok() ? StopIfRunning(record_.old_bindir, old_.node.data) : status;
  status = status.ok() ? Retire(old_.node.data) : status;
  status = status.ok() ? ClusterJoin(join) : status;
  status = status.ok() ? CarrySettings(old_, files_, plan_, undo_).status() : status;
  status = undo_.Finish(
      status.ok() ? WriteFile(plan_.data / identity::kNodeConfigFile, boot::BootConfiguration())
                  : status);
  status = status.ok() ? StartWith(record_.new_bindir, plan_.data) : status;
  return status.ok() ? Result<Output>(Done()) : status;
}

Status RefuseOptions(const Arguments& arguments, const std::string& with,
                     std::initializer_list<const char*> keys) {
  for (std::string key : keys) {
    if (arguments[with].given && arguments[key].given) {
      std::ranges::replace(key, '_', '-');
      return InvalidArgument("--" + key.append(" has no meaning with --").append(with));
    }
  }
  return Status::Ok();
}

Result<Output> UpgradeCluster(const Arguments& arguments) {
  Status status = RefuseOptions(
      arguments, "rollback",
      {"new_data", "bindir", "state_directory", "waldir", "set", "transfer", "jobs", "token"});
  status = status.ok() ? RefuseOptions(arguments, "token", {"transfer", "jobs"}) : status;
  if (status.ok() && arguments["rollback"].flag) {
    return RollBackUpgrade(arguments);
  }
  if (status.ok() && !arguments["new_data"].given) {
    return InvalidArgument("--new-data is required");
  }
  Result<OldNode> old = status.ok() ? OldNode::Open(Absolute(arguments["data"].text)) : status;
  const Result<SetupPlan> plan = old.ok() ? PlanFirstNode(SuccessorOptions(old.value(), arguments),
                                                          old.value().node.identity.cluster_name)
                                          : old.status();
  const Result<int> version = plan.ok() ? plan.value().installation.MajorVersion() : plan.status();
  status = version.ok() ? CheckNodeUpgrade(old.value(), plan.value(), version.value())
                        : version.status();
  const std::optional<SourceFiles> files =
      status.ok() ? FetchFiles(old.value().connection) : std::nullopt;
  if (!files) {
    return status.ok()
               ? WrongState("could not read this node's configuration files")
                     .WithHint("Upgrade pgquorum first, and run ALTER EXTENSION pgquorum UPDATE.")
               : status;
  }
  NodeUpgrade node(arguments, old.value(), plan.value(), *files, version.value());
  return arguments["token"].given ? node.OfOtherNode() : node.OfPrimary();
}

}  // namespace

Verb UpgradeVerb() {
  return LocalVerb(
      "cluster upgrade", "Take this machine's node to a new major version of PostgreSQL",
      {TextParameter("--data", "Data directory of the old version").Required(),
       TextParameter("--new-data", "Data directory to create"),
       TextParameter("--bindir", "Programs of the new version (default: beside this one)"),
       TextParameter("--state-directory", "New state directory (default: NEW-DATA.pgquorum)"),
       TextParameter("--waldir", "New directory for WAL"),
       ListParameter("--set", "NAME=VALUE: a setting that differs in the new version"),
       TextParameter("--transfer", "How pg_upgrade takes the primary's files (default: copy)")
           .OneOf({"copy", "clone", "link"}),
       NumberParameter("--jobs", "Processes of pg_upgrade", 1, 256),
       TextParameter("--token", "On the other nodes: what the primary has printed; - reads it"),
       TextParameter("--cluster-address", "Raft address of the upgraded primary").Needs("--token"),
       FlagParameter("--dry-run,--check", "Check while the cluster serves, and change nothing"),
       FlagParameter("--rollback", "Return to the old version; the old primary last"),
       FlagParameter("--confirm-data-loss", "Give up the commits since the upgrade")
           .Needs("--rollback"),
       FlagParameter("--force", "Also if another node does not answer, or the new data is gone")
           .Needs("--rollback")},
      UpgradeCluster);
}

}  // namespace pgquorum::cli
