// pgquorum restore: from a repository or a backup file to a data directory, and to a new cluster.
#include <unistd.h>

#include "cli/backup/file_chain.h"
#include "cli/backup/origin_configuration.h"
#include "cli/backup/outside_configuration.h"
#include "cli/backup/progress_line.h"
#include "cli/backup/recovery.h"
#include "cli/backup/restored_server.h"
#include "cli/backup/scratch.h"
#include "cli/backup/sharded_restore.h"
#include "cli/backup/verbs.h"
#include "cli/setup/setup_options.h"
#include "cli/setup/undo_log.h"

namespace pgquorum::cli {
namespace {

std::optional<InitOptions> FirstNodeOf(const Arguments& arguments) {
  if (!arguments["cluster"].given) {
    return std::nullopt;
  }
  InitOptions options;
  options.data = Absolute(arguments["data"].text);
  options.cluster = arguments["cluster"].text;
  options.node_id = arguments["node_id"].text;
  options.listen = arguments["listen"].text;
  options.raft = arguments["raft"].text;
  options.bindir = arguments["bindir"].text;
  options.state_directory = arguments["state_directory"].text;
  options.socket_directory = arguments["socket_directory"].text;
  options.settings = arguments["set"].list;
  return options;
}

Status CreateEmptyDirectory(const fs::path& path, UndoLog& undo) {
  const bool existed = Exists(path);
  if (existed && !IsEmptyDirectory(path)) {
    return WrongState(path.string() + " is not empty");
  }
  undo.Add([path, existed] {
    RemoveQuietly(path, false);
    const AsRoot root;
    if (!existed) {
      rmdir(path.c_str());
    }
    return Status::Ok();
  });
  const uid_t owner = geteuid();
  const gid_t group = getegid();
  const AsRoot root;
  return EnsurePrivateDirectory(path, owner, group);
}

class Restorer {
 public:
  Restorer(const Arguments& arguments, Installation installation, Secrets secrets)
      : arguments_(arguments),
        installation_(std::move(installation)),
        secrets_(std::move(secrets)) {
    place_.data = Absolute(arguments["data"].text);
    place_.tablespaces =
        arguments["tablespaces"].given ? Absolute(arguments["tablespaces"].text) : fs::path();
    place_.fusion_storage =
        Absolute(arguments["fusion_storage"].given ? arguments["fusion_storage"].text
                                                   : place_.data.string() + ".fusion");
    place_.create_tablespaces = arguments["create_tablespaces"].flag;
    place_.workers = static_cast<uint32_t>(arguments["workers"].number);
  }

  Result<Json> FromRepository(backup::Target target, const fs::path& scratch) {
    target.base = arguments_["backup"].text;
    const Result<PgBackRest> repository = PgBackRest::Open(
        arguments_["repository"].text, arguments_["stanza"].text, secrets_, scratch);
    Result<Recovery> recovery = repository.ok()
                                    ? Recovery::Plan(installation_, repository.value(), target)
                                    : repository.status();
    if (!recovery.ok()) {
      return recovery.status();
    }
    const backup::RecoveryPlan& plan = recovery.value().plan();
    encrypted_ = repository.value().encrypted();
    with_fusion_ = static_cast<bool>(plan.fusion_cut);
    if (!with_fusion_ && arguments_["fusion_storage"].given) {
      return InvalidArgument("backup " + plan.backup.label + " has no fusion tables")
          .WithHint("Leave out --fusion-storage.");
    }
    const Status status = Write(scratch, [&](AuxiliaryServer& server) {
      return recovery.value().Run(place_, server, sink_);
    });
    return status.ok() ? Result<Json>(Json{{"stanza", repository.value().stanza()},
                                           {"backup", plan.backup.label},
                                           {"recovered_to", plan.description},
                                           {"stop_lsn", failover::ToString(plan.stop.lsn)}})
                       : status;
  }

  Result<Json> FromFiles(std::vector<BackupFile>& chain, const fs::path& scratch) {
    encrypted_ = !secrets_.passphrase.empty();  // a plain file is refused with one
    Status status = Write(scratch, [&](AuxiliaryServer& server) {
      const Result<bool> mixed = UnpackChain(installation_, chain, secrets_, place_.data, sink_);
      RemoveQuietly(place_.data / kOutsideConfiguration, true);  // of some earlier backup
      const Status local = mixed.ok() ? LocalizeConfiguration(place_.data) : mixed.status();
      return local.ok() ? ReplayOwnWal(place_, server, mixed.value()) : local;
    });
    for (BackupFile& file : chain) {
      status =
          status.ok() && arguments_["dry_run"].flag ? file.Unpack(secrets_, {}, sink_) : status;
    }
    return status.ok() ? Result<Json>(Json{{"backup", arguments_["input"].list.back()},
                                           {"recovered_to", "the end of the backup"}})
                       : status;
  }

 private:
  Status Write(const fs::path& scratch, const std::function<Status(AuxiliaryServer&)>& recover) {
    if (arguments_["dry_run"].flag) {
      return Status::Ok();
    }
    UndoLog undo;
    Status status = CreateEmptyDirectory(place_.data, undo);
    if (status.ok() && !place_.tablespaces.empty()) {
      status = CreateEmptyDirectory(place_.tablespaces, undo);
    }
    status =
        status.ok() && with_fusion_ ? CreateEmptyDirectory(place_.fusion_storage, undo) : status;
    AuxiliaryServer server(installation_, place_.data, scratch);
    status = status.ok() ? recover(server) : status;
    line_.Clear();
    if (!status.ok()) {
      server.Kill();
      return undo.Finish(status);
    }
    // The recovered data stays, whatever fails from here on.
    IgnoreInterrupts();
    status = MakeOrdinaryServer(server, place_);
    if (!status.ok()) {
      Warn(place_.data.string() +
           " has the recovered data, but may still act as its origin: check its configuration and "
           "subscriptions before you start it");
    } else if (const Status usable = CheckRestoredConfiguration(installation_, place_.data);
               !usable.ok()) {
      Warn("correct the restored configuration before you start the server: " + usable.detail());
    }
    if (status.ok() && encrypted_) {
      Warn(
          "the backup was encrypted: system.configure_backup() will encrypt too, and needs the "
          "file passphrase in the folder backup of each node's state directory");
      status = NoteEncryptedBackups(place_.data);
    }
    return status;
  }

  const Arguments& arguments_;
  Installation installation_;
  Secrets secrets_;
  RecoveryPlace place_;
  bool with_fusion_ = false;
  bool encrypted_ = false;
  ProgressLine line_;
  ProgressSink sink_ = [this](const std::string& phase, uint32_t percent) {
    line_.Show(phase, percent);
  };
};

Result<Json> RestoreData(const Arguments& arguments, const Secrets& secrets) {
  const Result<backup::Target> target = backup::ParseTarget(arguments["to"].text);
  const Result<Installation> installation =
      target.ok() ? FindInstallation(arguments["bindir"].text) : target.status();
  if (!installation.ok()) {
    return installation.status();
  }
  Restorer restorer(arguments, installation.value(), secrets);
  // Before the account changes.
  std::vector<BackupFile> chain;
  for (const std::string& path : arguments["input"].list) {
    const Status supported =
        chain.empty() ? Status::Ok() : CheckIncrementalSupport(installation.value());
    Result<BackupFile> file = supported.ok() ? BackupFile::Open(path) : supported;
    if (!file.ok()) {
      return file.status();
    }
    chain.push_back(std::move(file).value());
  }
  std::error_code error;
  const Status usable = CheckDestination(arguments);
  const Result<Scratch> scratch =
      usable.ok() ? Scratch::Create(fs::temp_directory_path(error)) : usable;
  if (!scratch.ok()) {
    return scratch.status();
  }
  CatchInterrupts();
  return arguments["input"].given ? restorer.FromFiles(chain, scratch.value().path())
                                  : restorer.FromRepository(target.value(), scratch.value().path());
}

Result<Output> Restore(const Arguments& arguments) {
  if (arguments["input"].given == arguments["repository"].given) {
    return InvalidArgument("a restore needs either --repository or --input");
  }
  if (arguments["cluster"].given &&
      !(arguments["node_id"].given && arguments["listen"].given && arguments["raft"].given)) {
    return InvalidArgument("--cluster needs --node-id, --listen and --raft");
  }
  const Result<Secrets> secrets = Secrets::OfOption(arguments["secrets"].text);
  if (!secrets.ok()) {
    return secrets.status();
  }
  return arguments["shard_groups"].given ? RestoreShardedSystem(arguments, secrets.value())
                                         : RestoreCluster(arguments, secrets.value());
}

}  // namespace

Status CheckDestination(const Arguments& arguments) {
  const fs::path data = Absolute(arguments["data"].text);
  std::optional<InitOptions> first_node = FirstNodeOf(arguments);
  if (Exists(data) && !IsEmptyDirectory(data)) {
    return WrongState("data directory " + data.string() + " is not empty")
        .WithHint("A restore overwrites nothing. On a mount point, name a directory below it.");
  }
  if (!first_node) {
    const Result<Account> account = ServerAccount(data);
    return account.ok() ? BorrowAccount(account.value()) : account.status();
  }
  first_node->dry_run = true;
  const bool quiet = IsQuiet();
  SetQuiet(true);
  Status status = NodeInit(*first_node);
  SetQuiet(quiet);
  return status;
}

Result<Output> RestoreCluster(const Arguments& arguments, const Secrets& secrets) {
  const std::string data = Absolute(arguments["data"].text);
  const std::optional<InitOptions> first_node = FirstNodeOf(arguments);
  Result<Json> facts = RestoreData(arguments, secrets);
  if (!facts.ok()) {
    return facts.status();
  }
  const bool dry_run = arguments["dry_run"].flag;
  if (const Status founded = first_node && !dry_run ? NodeInit(*first_node) : Status::Ok();
      !founded.ok()) {
    Warn(data + " is restored, but no member yet; go on with pgquorum node init");
    return founded;
  }
  if (!first_node && !dry_run) {
    Warn("the server has its origin's port; on the origin's machine, start it with another");
  }
  Json& json = facts.value();
  json["data"] = data;
  json["dry_run"] = dry_run;
  return Message(std::string(dry_run ? "would restore " : "restored ") +
                     json["backup"].get<std::string>() + " into " + data + ", up to " +
                     json["recovered_to"].get<std::string>() +
                     (first_node || dry_run ? "" : "; pgquorum node init makes it a new cluster"),
                 json);
}

Verb RestoreVerb() {
  std::vector<Parameter> parameters = RepositoryParameters();
  parameters.insert(
      parameters.end(),
      {ListParameter("--input",
                     "A backup file, in place of a repository; repeat it for incremental ones"),
       TextParameter("--data,--target", "Data directory to create; missing or empty").Required(),
       TextParameter(
           "--to",
           "latest, time:TIME, lsn:LSN, xid:XID, before-xid:XID, name:POINT or backup:LABEL")
           .Default("latest")
           .Needs("--repository"),
       TextParameter("--backup",
                     "Label of the backup to start from (default: the newest that serves)")
           .Needs("--repository"),
       TextParameter("--tablespaces",
                     "Directory for the tablespaces (default: their original paths)")
           .Needs("--repository"),
       FlagParameter("--create-tablespaces",
                     "Let the WAL create tablespaces at their original paths")
           .Needs("--repository"),
       TextParameter("--fusion-storage",
                     "Directory for the fusion tables (default: data directory + .fusion)")
           .Needs("--repository"),
       NumberParameter("--workers", "Processes that copy files", 1, 64)
           .Default("4")
           .Needs("--repository"),
       TextParameter("--bindir", "Directory of the server's programs"),
       TextParameter("--cluster", "Make it the first node of a new cluster of this name"),
       TextParameter("--node-id", "Name of that node").Needs("--cluster"),
       TextParameter("--listen", "HOST:PORT where others reach its server").Needs("--cluster"),
       TextParameter("--raft", "HOST:PORT where other nodes reach its worker").Needs("--cluster"),
       TextParameter("--state-directory", "As for node init").Needs("--cluster"),
       TextParameter("--socket-directory", "As for node init").Needs("--cluster"),
       ListParameter("--set", "NAME=VALUE for postgresql.conf; may be repeated").Needs("--cluster"),
       TextParameter("--shard-groups",
                     "Directory for this coordinator's shard groups: restore all to a common "
                     "point, and start them")
           .Needs("--cluster"),
       DryRunParameter()});
  return LocalVerb("restore", "Restore a backup, to a point in time, as a new server or cluster",
                   std::move(parameters), Restore);
}

}  // namespace pgquorum::cli
