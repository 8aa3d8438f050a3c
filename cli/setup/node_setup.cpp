#include "cli/setup/node_setup.h"

#include <random>
#include <system_error>

#include "cli/config/config_file.h"
#include "cli/common/console.h"
#include "cli/setup/setup_database.h"
#include "cli/setup/setup_directories.h"
#include "cluster/identity/member.h"

namespace pgquorum::cli {
namespace {

// The first node's id in Raft; joining nodes get theirs from the Raft entry that adds them.
constexpr uint64_t kFirstRaftNode = 1;

uint64_t RandomId() {
  std::random_device device;
  uint64_t id = 0;
  while (id == 0) {
    id = (uint64_t{device()} << 32) | device();
  }
  return id;
}

Result<identity::Endpoint> ParseAddress(const std::string& text, const char* option) {
  Result<identity::Endpoint> endpoint = identity::Endpoint::Parse(text);
  if (!endpoint.ok()) {
    return InvalidArgument(std::string(option) + " \"" + text + "\" is not a valid HOST:PORT")
        .WithDetail(endpoint.status().message())
        .WithHint("Examples: 10.0.0.11:5432, db1.example.com:5432, [2001:db8::11]:5432.");
  }
  const std::string& host = endpoint.value().host;
  if (host == "0.0.0.0" || host == "::" || host == "*") {
    return InvalidArgument(std::string(option) + " needs an address that the other nodes can reach")
        .WithDetail("\"" + host + "\" is a wildcard address, which other nodes cannot connect to.");
  }
  return endpoint;
}

bool IsWithin(const fs::path& path, const fs::path& directory) {
  std::error_code error;
  return (fs::weakly_canonical(path, error).string() + "/")
      .starts_with(fs::weakly_canonical(directory, error).string() + "/");
}

Status PlanDirectories(const SetupOptions& options, SetupPlan& plan) {
  plan.data = Absolute(options.data);
  plan.state = options.state_directory.empty()
                   ? fs::path(identity::StateDirectory("", plan.data.string()))
                   : Absolute(options.state_directory);
  plan.wal = options.wal_directory.empty() ? fs::path() : Absolute(options.wal_directory);
  if (IsWithin(plan.state, plan.data)) {
    return InvalidArgument("the state directory must be outside of the data directory")
        .WithDetail("A base backup would copy it to other nodes and a rewind would overwrite it.");
  }
  if (IsWithin(plan.data, plan.state)) {
    return InvalidArgument("the data directory must be outside of the state directory");
  }
  for (const fs::path& other : {plan.data, plan.state}) {
    if (!plan.wal.empty() && (IsWithin(plan.wal, other) || IsWithin(other, plan.wal))) {
      return InvalidArgument("--waldir must be apart from " + other.string());
    }
  }
  plan.adopting = !IsUnusedDataDirectory(plan.data);
  return Status::Ok();
}

Status PlanOwnLines(const SetupOptions& options, NodePlan& config) {
  for (const std::string& setting : options.settings) {
    const std::size_t equals = setting.find('=');
    std::string name = Lower(setting.substr(0, equals));
    name.erase(name.find_last_not_of(' ') + 1);
    if (equals == std::string::npos || !IsParameterName(name) ||
        setting.find('\n') != std::string::npos) {
      return InvalidArgument("--set \"" + OneLine(setting) + "\" is not NAME=VALUE");
    }
    if (name == "data_directory" || name == "config_file") {
      return InvalidArgument("--set cannot change " + name).WithHint("It follows from --data.");
    }
    config.settings.emplace_back(name, setting.substr(equals + 1));
  }
  for (const std::string& line : options.hba_lines) {
    if (std::string error = HbaLineError(line); !error.empty()) {
      return InvalidArgument("--hba \"" + OneLine(line) + "\" is not a line of pg_hba.conf")
          .WithDetail(std::move(error))
          .WithHint("Example: host all all 10.0.0.0/24 scram-sha-256");
    }
  }
  config.hba_lines = options.hba_lines;
  return Status::Ok();
}

}  // namespace

Result<SetupPlan> PlanSetup(const SetupOptions& options) {
  if (!identity::IsNodeName(options.node_id)) {
    return InvalidArgument("\"" + options.node_id + "\" is not a valid node id")
        .WithHint(
            "A node id is a letter followed by up to 30 letters, digits, underscores or hyphens, "
            "like pg-node-1.");
  }
  SetupPlan plan;
  plan.node.node_name = options.node_id;
  const Result<identity::Endpoint> listen_at = ParseAddress(options.listen, "--listen");
  const Result<identity::Endpoint> raft_at = ParseAddress(options.raft, "--raft");
  if (!listen_at.ok() || !raft_at.ok()) {
    return listen_at.ok() ? raft_at.status() : listen_at.status();
  }
  if (listen_at.value() == raft_at.value()) {
    return InvalidArgument("--listen and --raft must differ: two servers cannot share one port");
  }
  plan.node.listen = plan.config.listen = listen_at.value();
  plan.node.raft = raft_at.value();
  Status status = PlanDirectories(options, plan);
  if (status.ok()) {
    status = PlanOwnLines(options, plan.config);
  }
  const Result<Installation> installation = status.ok() ? FindInstallation(options.bindir) : status;
  const Result<Account> account =
      installation.ok() ? ServerAccount(plan.data) : installation.status();
  if (!account.ok()) {
    return account.status();
  }
  plan.installation = installation.value();
  plan.account = account.value();
  plan.config.state = plan.state;
  plan.config.socket_directory = options.socket_directory;
  return plan;
}

Result<SetupPlan> PlanFirstNode(const SetupOptions& options, const std::string& cluster) {
  if (!identity::IsClusterName(cluster)) {
    return InvalidArgument("\"" + cluster + "\" is not a valid cluster name")
        .WithHint(
            "A cluster name is a lower case letter followed by up to 30 lower case letters, "
            "digits, underscores or hyphens.");
  }
  Result<SetupPlan> plan = PlanSetup(options);
  if (plan.ok()) {
    plan.value().node.cluster_name = cluster;
    plan.value().node.cluster_id = RandomId();
    plan.value().node.raft_node_id = kFirstRaftNode;
  }
  return plan;
}

Status CreateServer(SetupPlan& plan, const std::vector<std::string>& more, UndoLog& undo) {
  Say("creating data directory " + plan.data.string());
  Command command;
  command.argv = {
      plan.installation.Program("initdb"), "--data-checksums", "--encoding=UTF8",
      // The account's own name over the socket, passwords over the network: never "trust".
      "--auth-local=peer", "--auth-host=scram-sha-256", "--no-instructions"};
  command.argv.insert(command.argv.end(), more.begin(), more.end());
  Status status = FillDataDirectory(plan, command, "create data directory " + plan.data.string());
  const Result<ControlData> control =
      status.ok() ? ReadControlData(plan.installation, plan.data) : status;
  const Result<ServerDirectory> directory =
      control.ok() ? FindServerDirectory(plan.data) : control.status();
  if (!directory.ok()) {
    return directory.status();
  }
  plan.node.system_identifier = control.value().system_identifier;
  plan.config.checksums = control.value().checksums;
  const Result<FileEdits> edits = PlanConfiguration(directory.value(), plan.config);
  status = edits.ok() ? WriteConfiguration(edits.value(), undo) : edits.status();
  return status.ok() ? PrepareDatabase({plan.installation, directory.value(), {}}) : status;
}

Status WriteConfiguration(const FileEdits& edits, UndoLog& undo) {
  for (const auto& [file, text] : edits) {
    if (Status s = undo.Write(file, text); !s.ok()) {
      return s;
    }
  }
  return Status::Ok();
}

Status MakeMember(const SetupPlan& plan, UndoLog& undo) {
  identity::Marker marker;
  marker.cluster_id = plan.node.cluster_id;
  marker.raft_node_id = plan.node.raft_node_id;
  marker.state_directory = plan.state.string();
  Status status = identity::Save(plan.state / identity::kIdentityFile, plan.node);
  if (status.ok()) {
    status = undo.Write(plan.data / identity::kMarkerFile, marker.Format());
  }
  // Replaces the primary's, which a base backup brings along.
  if (status.ok()) {
    status = undo.Write(plan.data / identity::kNodeConfigFile, boot::BootConfiguration());
  }
  return status.ok() ? boot::SaveNodeFiles(plan.data, plan.state) : status;
}

}  // namespace pgquorum::cli
