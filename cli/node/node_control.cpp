// pgquorum node start | stop: pg_ctl with the node's places filled in.
#include <algorithm>
#include <optional>
#include <vector>

#include <unistd.h>

#include "cli/common/await.h"
#include "cli/grammar/commands.h"
#include "cli/common/console.h"
#include "cli/common/server.h"
#include "cli/config/faulty_lines.h"
#include "cli/node/node_rejoin.h"
#include "cli/setup/address_checks.h"
#include "cli/setup/setup_checks.h"
#include "cli/upgrade/rollback.h"
#include "cluster/identity/member.h"
#include "base/storage/files.h"
#include "cluster/identity/identity.h"
#include "cluster/identity/start_guard.h"
#include "raftlog/storage/state_directory.h"

namespace pgquorum::cli {
namespace {

// Where the server's output goes when its own logging does not take it: it must be outside of the
// data directory, which a re-clone replaces.
fs::path LogFile(const ServerDirectory& directory) {
  const auto marker = identity::Load<identity::Marker>(directory.data / identity::kMarkerFile);
  const fs::path state = marker.ok()
                             ? fs::path(marker.value().state_directory)
                             : fs::path(identity::StateDirectory("", directory.data.string()));
  return Exists(state) ? state / "server.log" : fs::path(directory.data.string() + ".log");
}

std::string LastLines(const fs::path& file, std::size_t count) {
  const Result<std::string> text = identity::ReadFile(file, std::size_t{64} << 20);
  if (!text.ok()) {
    return "";
  }
  std::size_t at = text.value().size();
  for (std::size_t i = 0; i <= count && at != std::string::npos && at > 0; ++i) {
    at = text.value().rfind('\n', at - 1);
  }
  return text.value().substr(at == std::string::npos || at == 0 ? 0 : at + 1);
}

struct Node {
  Installation installation;
  ServerDirectory directory;
};

// Opens the data directory and becomes its owner.
Result<Node> OpenNode(const NodeOptions& options) {
  const Result<Installation> installation = FindInstallation(options.bindir);
  if (!installation.ok()) {
    return installation.status();
  }
  const Result<ServerDirectory> directory = OpenAsOwner(Absolute(options.data));
  if (!directory.ok()) {
    return directory.status();
  }
  // Debian keeps major versions side by side, and has one pgquorum on the PATH.
  const fs::path sibling = installation.value().bindir.parent_path().parent_path() /
                           std::to_string(MajorVersionOf(directory.value().data)) / "bin";
  const bool fits = options.bindir.empty() && Exists(sibling / "postgres");
  return Node{fits ? Installation{sibling} : installation.value(), directory.value()};
}

// A server killed in the middle of a rewind leaves another node's configuration, or none, and a
// directory that no server opens. With its own configuration it loads pgquorum, which goes on with
// the repair.
Status PutConfigurationBack(const Node& node, const std::string& state_setting) {
  const std::string data = node.directory.data.string();
  const std::string setting = state_setting.empty() ? "" : Absolute(state_setting).string();
  const std::optional<std::string> state = boot::FindUnfinishedRepair(data, setting);
  if (!state) {
    return Status::Ok();
  }
  Say("the last repair of " + data + " is unfinished: putting this node's configuration back");
  return boot::RestoreNodeFiles(data, *state);
}

// Release 0.1.0 wrote no start guard, and the library cannot add one unless it is loaded.
Status AddStartGuard(const fs::path& data) {
  const fs::path file = data / identity::kNodeConfigFile;
  const Result<std::string> text = identity::ReadFile(file);
  const bool guarded = text.ok() && text.value().find(boot::kStartGuardLine) != std::string::npos;
  return guarded || !Exists(data / identity::kMarkerFile)
             ? Status::Ok()
             : identity::WriteFileDurably(file, boot::BootConfiguration());
}

// The causes of a failed start that the server does not put into plain words.
Status DiagnoseStart(const Node& node) {
  const fs::path& data = node.directory.data;
  if (IsRetired(data)) {
    return WrongState(data.string() + " was retired by a major upgrade, or by its rollback")
        .WithHint(
            "Start the node's other data directory, or see pgquorum cluster upgrade --rollback.");
  }
  if (const pid_t stranger = StrangerInLockFile(data); stranger != 0) {
    const std::string file = (data / "postmaster.pid").string();
    return WrongState(file + " names process " + std::to_string(stranger) +
                      ", which is not this directory's server")
        .WithDetail("PostgreSQL does not start while a process of its account has that number.")
        .WithHint("If no other machine or container uses the directory, remove that file.");
  }
  if (Status lines = CheckNoFatalLines(node.directory); !lines.ok()) {
    return lines;
  }
  const Status version =
      CheckVersion(node.installation, std::to_string(MajorVersionOf(data)), data.string());
  return version.ok() ? CheckInstallation(node.installation) : version;
}

// The server starts all the same, but no other member reaches it.
void WarnOfIsolation(const fs::path& data) {
  const Result<LocalNode> own = ReadLocalNode(data);
  if (!own.ok()) {
    return;
  }
  WarnOfLoopback(own.value().identity);
  if (const std::string taken = TakenRaftPort(own.value().identity); !taken.empty()) {
    Warn(taken + "; the node takes part in the cluster once that is free");
  }
  const identity::NodeIdentity& node = own.value().identity;
  const fs::path raft = fs::path(own.value().state) / identity::kRaftDirectory;
  if (!Exists(raft / "identity")) {
    return;  // opening would make one
  }
  const Status opened =
      raft::StateDirectory::Open(PosixFileSystem(), raft.string(),
                                 {node.cluster_id, raft::NodeId(node.raft_node_id)}, false)
          .status();
  if (!opened.ok()) {
    const bool copy = opened.message().find("is a copy") != std::string::npos;
    Warn(opened.message() + ", so the node cannot take part in the cluster. " + opened.hint() +
         (copy ? " If the whole cluster has moved, use pgquorum node relocate." : ""));
  }
}

// Such a server starts, for the administrator who repairs it.
void WarnIfClosed(const Node& node, const std::string& state_setting) {
  const fs::path& data = node.directory.data;
  const Result<ControlData> control = ReadControlData(node.installation, data);
  if (!control.ok()) {
    return;
  }
  const boot::Membership membership =
      boot::FindMembership(data, state_setting.empty() ? "" : Absolute(state_setting).string(),
                           control.value().system_identifier);
  const std::optional<std::string> why = membership.kind == boot::Membership::Kind::kMember
                                             ? boot::WhyShutOut(membership.marker.state_directory)
                                             : std::nullopt;
  if (why || membership.kind == boot::Membership::Kind::kClosed) {
    Warn("the node is closed, and serves no clients: " + why.value_or(membership.reason));
  }
}

Command PgCtl(const Node& node, const std::string& verb, int timeout_s) {
  Command command;
  command.argv = {node.installation.Program("pg_ctl"), verb, "-D",
                  node.directory.config.string(),      "-w", "-t",
                  std::to_string(timeout_s),           "-s"};
  return command;
}

}  // namespace

Status NodeStart(const StartOptions& options) {
  const Result<Node> node = OpenNode(options);
  if (!node.ok()) {
    return node.status();
  }
  if (const auto running = FindRunningServer(node.value().directory.data)) {
    return WrongState("the server of " + node.value().directory.data.string() +
                      " runs already (process " + std::to_string(running->pid) + ")");
  }
  if (Status s = PutConfigurationBack(node.value(), options.state_directory); !s.ok()) {
    return s;
  }
  if (Status s = AddStartGuard(node.value().directory.data); !s.ok()) {
    return s;
  }
  WarnOfIsolation(node.value().directory.data);
  const fs::path log =
      options.log.empty() ? LogFile(node.value().directory) : Absolute(options.log);
  Command command = PgCtl(node.value(), "start", options.timeout_s);
  command.argv.insert(command.argv.end(), {"-l", log.string()});
  // The server inherits the output descriptors: captured ones would never reach their end.
  command.show_output = true;
  Status started = RunOrFail(command, "start the server").status();
  // From PostgreSQL 18 on, pg_ctl takes a standby's failure to start for a reached recovery target.
  // A server that restarts in place has no pid file for a moment.
  const fs::path& data = node.value().directory.data;
  if (started.ok() && MajorVersionOf(data) >= 18 &&
      !AwaitUntil(After(std::chrono::seconds(2)), std::chrono::milliseconds(20),
                  [&] { return FindRunningServer(data).has_value(); })) {
    started = SystemError("could not start the server");
  }
  if (!started.ok()) {
    if (Status cause = DiagnoseStart(node.value()); !cause.ok()) {
      return cause;
    }
    return Status::Error(started.sqlstate(), started.message())
        .WithDetail("The last lines of " + log.string() + ":\n" + LastLines(log, 8));
  }
  if (const Result<FaultyLines> lines = FindFaultyLines(node.value().directory); lines.ok()) {
    std::ranges::for_each(lines.value().ignored, Warn);
    std::ranges::for_each(lines.value().overridden, Warn);
  }
  WarnIfClosed(node.value(), options.state_directory);
  const auto running = FindRunningServer(node.value().directory.data);
  Say("server started" + (running ? ", process " + std::to_string(running->pid) : "") +
      ", log in " + log.string());
  return Status::Ok();
}

Status NodeStop(const StopOptions& options) {
  if (options.mode != "fast" && options.mode != "immediate" && options.mode != "smart") {
    return InvalidArgument("\"" + options.mode + "\" is not a valid shutdown mode")
        .WithHint("--mode is smart, fast or immediate.");
  }
  const Result<Node> node = OpenNode(options);
  if (!node.ok()) {
    return node.status();
  }
  if (!FindRunningServer(node.value().directory.data)) {
    return WrongState("no server runs in " + node.value().directory.data.string());
  }
  if (options.dry_run) {
    return Status::Ok();
  }
  Command command = PgCtl(node.value(), "stop", options.timeout_s);
  command.argv.insert(command.argv.end(), {"-m", options.mode});
  // A server that is killed meanwhile leaves its pid file behind.
  if (Status s = RunOrFail(command, "stop the server").status();
      !s.ok() && FindRunningServer(node.value().directory.data)) {
    return s;
  }
  Say("server stopped");
  return Status::Ok();
}

}  // namespace pgquorum::cli
