// pgquorum cluster join: makes this machine a node of an existing cluster.
#include "cli/setup/cluster_join.h"

#include <iostream>

#include "cli/setup/admission.h"
#include "cli/setup/adoption.h"
#include "cli/backup/repository_clone.h"
#include "cli/common/console.h"
#include "cli/setup/join_source.h"
#include "cli/setup/node_setup.h"
#include "cli/setup/setup_checks.h"
#include "cli/setup/setup_directories.h"
#include "transport/token.h"

namespace pgquorum::cli {
namespace {

// With neither, the data is a base backup of the primary.
struct DataOrigin {
  std::optional<ExistingServer> adopted;
  std::optional<RepositoryClone> repository;
};

Result<identity::Peer> FindSource(const Admission& admission) {
  for (const identity::Peer& member : admission.members) {
    if (member.raft_node_id == admission.primary) {
      return member;
    }
  }
  return WrongState("the cluster has no primary to copy the data from")
      .WithHint("Try again when `pgquorum cluster status` shows a primary.");
}

void RaiseLimits(ReplayLimits& limits, const ReplayLimits& others) {
  for (const auto& [name, value] : others) {
    limits[name] = std::max(limits[name], value);
  }
}

Status Configure(SetupPlan& plan, const ExistingServer& server, const SourceFacts& source,
                 UndoLog& undo) {
  if (server.control.system_identifier != plan.node.system_identifier) {
    return SystemError("the copied data is not of this cluster")
        .WithDetail("The cluster's system identifier is " +
                    std::to_string(plan.node.system_identifier) + ", that of the copy " +
                    std::to_string(server.control.system_identifier) + ".");
  }
  plan.config.checksums = server.control.checksums;
  plan.config.primary_limits = server.control.limits;
  RaiseLimits(plan.config.primary_limits, source.limits);
  const Result<FileEdits> edits = PlanConfiguration(server.directory, plan.config);
  const Status written = edits.ok() ? WriteConfiguration(edits.value(), undo) : edits.status();
  return written.ok() ? CheckConfiguration(plan.installation, server.directory) : written;
}

Status SetUpStandby(SetupPlan& plan, const identity::Peer& primary, const DataOrigin& origin,
                    UndoLog& undo) {
  const Result<SourceFacts> source = AskSource(plan, primary);
  if (!source.ok() || origin.adopted) {
    return source.ok() ? Configure(plan, *origin.adopted, source.value(), undo) : source.status();
  }
  Status copied = origin.repository ? origin.repository->Run(plan) : CopyData(plan, primary);
  copied = copied.ok() && origin.repository ? RefreshSettings(plan, primary) : copied;
  const Result<ControlData> control =
      copied.ok() ? ReadControlData(plan.installation, plan.data) : copied;
  const Result<ServerDirectory> directory =
      control.ok() ? InstallConfiguration(plan.data, source.value(), undo) : control.status();
  if (!directory.ok()) {
    return directory.status();
  }
  plan.config.carried = true;
  return Configure(plan, {directory.value(), control.value()}, source.value(), undo);
}

Result<Admission> Ask(const JoinOptions& options, const std::string& token, const SetupPlan& plan) {
  const identity::Endpoint& contact = plan.node.join_addresses.front();
  Say("asking " + contact.Format() + " to admit node " + plan.node.node_name);
  const Result<int> version = plan.installation.MajorVersion();
  Result<Admission> admission = version.ok()
                                    ? AskToJoin(plan.state, token, contact, plan.node,
                                                version.value(), options.observer, options.insecure)
                                    : version.status();
  if (admission.status().sqlstate() == kConnectionFailure && PostgresAnswersAt(contact)) {
    return InvalidArgument("--cluster-address " + contact.Format() +
                           " is a PostgreSQL port, not a Raft port")
        .WithHint("Give the member's --raft address. The token has not been used.");
  }
  // A disk can fill up between the admission and its first file.
  if (admission.status().sqlstate() == "42710" && admission.status().hint().empty()) {
    return Status(admission.status())
        .WithHint(
            "If a failed join has left that member, run on another one: pgquorum cluster "
            "remove NAME --data DIR");
  }
  return admission;
}

Status Join(const JoinOptions& options, const std::string& token, const DataOrigin& origin,
            SetupPlan& plan, UndoLog& undo) {
  const Status created = CreateDirectories(plan, undo);
  const Result<Admission> admission = created.ok() ? Ask(options, token, plan) : created;
  if (!admission.ok()) {
    return admission.status();
  }
  plan.node.cluster_name = admission.value().cluster_name;
  plan.node.cluster_id = admission.value().cluster_id;
  plan.node.raft_node_id = admission.value().raft_node_id;
  plan.node.system_identifier = admission.value().system_identifier;
  identity::Peers peers;
  peers.cluster_id = plan.node.cluster_id;
  peers.members = admission.value().members;
  Status status = identity::Save(plan.state / identity::kPeersFile, peers);
  if (status.ok() && plan.node.witness) {
    // A witness copies nothing: its server is its own and empty. It is there to carry the worker,
    // and answers what the views of any node answer. Segments of WAL that nobody will write need
    // not be large.
    status = CreateServer(plan, {"--wal-segsize=1"}, undo);
  } else if (status.ok()) {
    const Result<identity::Peer> primary = FindSource(admission.value());
    status = primary.ok() ? SetUpStandby(plan, primary.value(), origin, undo) : primary.status();
  }
  return status.ok() ? MakeMember(plan, undo) : status;
}

// Everything that can be checked without the cluster.
Result<DataOrigin> Check(const JoinOptions& options, SetupPlan& plan) {
  if (plan.adopting && !options.adopt) {
    return WrongState("data directory " + plan.data.string() + " is not empty")
        .WithHint(
            "A joining node begins with an empty one. Move the directory away first, or give "
            "--adopt if it is a standby of the cluster's primary.");
  }
  if (!plan.adopting && options.adopt) {
    return InvalidArgument("there is no standby to adopt in " + plan.data.string())
        .WithHint("Leave out --adopt to copy the data from the primary.");
  }
  // Before the account changes.
  const Result<Secrets> secrets = Secrets::OfOption(options.secrets);
  Status status = secrets.ok() ? CheckStopped(plan.data) : secrets.status();
  if (status.ok()) {
    status = CheckMachine(plan);
  }
  DataOrigin origin;
  if (status.ok() && !options.repository.empty()) {
    origin.repository = RepositoryClone{options.repository, options.stanza, secrets.value()};
    status = origin.repository->Check(plan.installation);
  }
  if (!status.ok() || !plan.adopting) {
    return status.ok() ? Result<DataOrigin>(origin) : status;
  }
  const Result<ExistingServer> standby = OpenExistingServer(plan.installation, plan.data);
  status = standby.ok() ? CheckIsStandby(standby.value()) : standby.status();
  if (!status.ok()) {
    return status;
  }
  // The cluster refuses a standby of another system, and the token stays valid.
  plan.node.system_identifier = standby.value().control.system_identifier;
  origin.adopted = standby.value();
  return origin;
}

}  // namespace

Result<std::string> ReadToken(const std::string& option) {
  std::string token = option;
  if (option == "-") {
    std::getline(std::cin, token);
  }
  const std::size_t begin = token.find_first_not_of(" \t\r\n");
  const std::size_t end = token.find_last_not_of(" \t\r\n");
  if (begin == std::string::npos) {
    return InvalidArgument("the join token is empty")
        .WithHint("Get one on a member with: pgquorum cluster token --data DIR");
  }
  token = token.substr(begin, end - begin + 1);
  const Status valid = transport::JoinToken::Parse(token).status();
  return valid.ok() ? Result<std::string>(token) : valid;
}

Result<identity::Endpoint> ParseClusterAddress(const std::string& option) {
  const Result<identity::Endpoint> contact = identity::Endpoint::Parse(option);
  return contact.ok()
             ? contact
             : InvalidArgument("--cluster-address \"" + option + "\" is not a valid HOST:PORT");
}

Status SetUpCopy(SetupPlan& plan, const identity::Peer& primary, UndoLog& undo) {
  return SetUpStandby(plan, primary, {}, undo);
}

Status ClusterJoin(const JoinOptions& options) {
  const Result<std::string> token = ReadToken(options.token);
  if (!token.ok()) {
    return token.status();
  }
  const Result<identity::Endpoint> contact = ParseClusterAddress(options.cluster_address);
  Result<SetupPlan> planned = contact.ok() ? PlanSetup(options) : contact.status();
  if (!planned.ok()) {
    return planned.status();
  }
  SetupPlan& plan = planned.value();
  plan.tablespaces = options.tablespaces;
  plan.node.join_addresses = {contact.value()};
  plan.node.witness = plan.config.witness = options.witness;
  const Result<DataOrigin> origin = Check(options, plan);
  if (!origin.ok()) {
    return origin.status();
  }
  UndoLog undo;
  Status joined = undo.Finish(Join(options, token.value(), origin.value(), plan, undo));
  if (!joined.ok() && plan.node.raft_node_id != 0) {
    std::string hint = joined.hint().empty() ? "" : joined.hint() + " ";
    return std::move(joined).WithHint(
        hint +
        "The cluster has admitted the node already. Before the next try run on a member: "
        "pgquorum cluster remove " +
        options.node_id + " --data DIR");
  }
  if (!joined.ok()) {
    return joined;
  }
  Say("node " + options.node_id + " is " +
      (options.witness    ? "a witness"
       : options.observer ? "an observer"
                          : "a member") +
      " of cluster " + plan.node.cluster_name +
      (options.caller_starts
           ? ""
           : "; start it with: pgquorum node start --data " + plan.data.string()));
  return Status::Ok();
}

}  // namespace pgquorum::cli
