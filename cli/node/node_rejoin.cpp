#include "cli/node/node_rejoin.h"

#include <cstdlib>
#include <system_error>

#include "cli/grammar/commands.h"
#include "cli/common/nodes.h"
#include "cli/common/server.h"

namespace pgquorum::cli {
namespace {

constexpr char kReplacedSuffix[] = ".replaced";
constexpr int kTokenLifetimeSeconds = 600;

// The node must have left this very cluster, and a member must be there to admit it.
Result<std::string> FindContact(Connection& connection, const identity::NodeIdentity& node) {
  const Result<Rows> cluster = AskMember(connection, "SELECT cluster_id FROM system.node_status");
  const auto members = cluster.ok() ? ListNodes(connection) : cluster.status();
  if (!members.ok()) {
    return members.status();
  }
  if (std::strtoull(cluster.value().Text(0, "cluster_id").c_str(), nullptr, 16) !=
      node.cluster_id) {
    return InvalidArgument("this machine's " + node.node_name + " belongs to another cluster");
  }
  if (node.witness) {
    return WrongState("a witness has no data to copy")
        .WithHint("Remove its directories, and run pgquorum cluster join --witness.");
  }
  for (const NodeInfo& member : members.value()) {
    if (member.role == "primary" && member.Serves()) {
      return member.raft_address;
    }
  }
  return WrongState("the cluster has no primary to copy the data from");
}

Status Rename(const std::string& from, const std::string& to) {
  std::error_code error;
  fs::rename(from, to, error);
  return error ? SystemError("could not rename " + from + ": " + error.message())
                     .WithHint("Empty the directories by hand, and run pgquorum cluster join.")
               : Status::Ok();
}

// Puts the directories back if the join fails, which leaves nothing in their place.
Status JoinInPlace(const JoinOptions& options) {
  std::vector<std::string> moved;
  Status status;
  for (const std::string& directory : {options.data, options.state_directory}) {
    status = status.ok() ? Rename(directory, directory + kReplacedSuffix) : status;
    if (status.ok()) {
      moved.push_back(directory);
    }
  }
  status = status.ok() ? ClusterJoin(options) : status;
  for (const std::string& directory : status.ok() ? std::vector<std::string>() : moved) {
    if (const Status back = Rename(directory + kReplacedSuffix, directory); !back.ok()) {
      Warn(back.message());
    }
  }
  return status;
}

}  // namespace

Result<LocalNode> ReadLocalNode(const std::string& data) {
  const auto marker = identity::Load<identity::Marker>(Absolute(data) / identity::kMarkerFile);
  const auto node = marker.ok()
                        ? identity::Load<identity::NodeIdentity>(marker.value().state_directory +
                                                                 "/" + identity::kIdentityFile)
                        : marker.status();
  if (!node.ok()) {
    return node.status();
  }
  return LocalNode{Absolute(data), marker.value().state_directory, node.value()};
}

Result<Output> RejoinNode(const Arguments& arguments, Connection& member, const LocalNode& node) {
  const std::string& name = node.identity.node_name;
  const Result<std::string> contact = FindContact(member, node.identity);
  if (!contact.ok()) {
    return contact.status();
  }
  for (const std::string& directory : {node.data, node.state}) {
    if (Exists(directory + kReplacedSuffix)) {
      return WrongState(directory + kReplacedSuffix + " exists").WithHint("Move it away first.");
    }
  }
  if (arguments["dry_run"].flag) {
    return Message(name + " is no member any more, and would join anew as a follower",
                   {{"dry_run", true}});
  }
  const Result<std::string> token = CreateToken({arguments.target, kTokenLifetimeSeconds});
  Status status = token.ok() ? OpenAsOwner(node.data).status() : token.status();
  if (status.ok() && FindRunningServer(node.data)) {
    StopOptions stop;
    stop.data = node.data;
    status = NodeStop(stop);
  }
  if (!status.ok()) {
    return status;
  }
  JoinOptions join;
  join.data = node.data;
  join.state_directory = node.state;
  join.node_id = name;
  join.listen = node.identity.listen.Format();
  join.raft = node.identity.raft.Format();
  join.cluster_address = contact.value();
  join.token = token.value();
  StartOptions start;
  start.data = node.data;
  status = JoinInPlace(join);
  status = status.ok() ? NodeStart(start) : status;
  if (!status.ok()) {
    return status;
  }
  return Message(name + " has joined anew; its former data is in " + node.data + kReplacedSuffix,
                 {{"dry_run", false}});
}

}  // namespace pgquorum::cli
