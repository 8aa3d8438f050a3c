// pgquorum node relocate: one node's part in the move of a whole cluster, which is stopped.
#include <algorithm>
#include <set>
#include <string>
#include <vector>

#include "cli/common/console.h"
#include "cli/common/member_status.h"
#include "cli/node/node_address.h"
#include "cluster/identity/peers.h"
#include "raftlog/storage/state_directory.h"

namespace pgquorum::cli {
namespace {

struct RelocateOptions {
  std::string data;
  std::string bindir;
  std::vector<std::string> members;  // NAME=LISTEN,RAFT
  bool confirmed = false;
};

Status ReadMember(const std::string& text, identity::Peers& peers) {
  const std::size_t equals = text.find('=');
  const std::size_t comma = text.find(',', equals);
  if (comma == std::string::npos) {
    return InvalidArgument("--member \"" + OneLine(text) + "\" is not NAME=LISTEN,RAFT")
        .WithHint("For example: --member node1=10.0.1.1:5432,10.0.1.1:7432");
  }
  const auto peer = std::ranges::find(peers.members, text.substr(0, equals), &identity::Peer::name);
  if (peer == peers.members.end()) {
    return InvalidArgument("there is no member \"" + OneLine(text.substr(0, equals)) + "\"");
  }
  const Status listen =
      ReadAddress(text.substr(equals + 1, comma - equals - 1), "--member", peer->listen);
  return listen.ok() ? ReadAddress(text.substr(comma + 1), "--member", peer->raft) : listen;
}

Result<identity::Peers> NewAddresses(identity::Peers peers, const RelocateOptions& options) {
  for (const std::string& text : options.members) {
    if (Status read = ReadMember(text, peers); !read.ok()) {
      return read;
    }
  }
  std::set<std::string> taken;
  for (const identity::Peer& peer : peers.members) {
    for (const identity::Endpoint& address : {peer.listen, peer.raft}) {
      if (!address.host.empty() && !taken.insert(address.Format()).second) {
        return InvalidArgument(address.Format() + " would be the address of two servers");
      }
    }
  }
  return peers;
}

// Copies of running nodes are of different moments, so together they may lack a commit or a vote.
Status CheckCleanStop(const StoppedMember& member, const RelocateOptions& options) {
  const Result<Installation> installation = FindInstallation(options.bindir);
  const Result<ControlData> control =
      installation.ok() ? ReadControlData(installation.value(), member.directory.data)
                        : installation.status();
  if (!control.ok() || control.value().state.starts_with("shut down")) {
    return control.status();
  }
  return WrongState("the server of " + member.directory.data.string() + " was not stopped cleanly")
      .WithDetail("Its state is \"" + control.value().state + "\".")
      .WithHint(
          "Start the original, stop it with pgquorum node stop, and copy it again. If it is "
          "gone, see docs/runbooks/lost-majority.md.");
}

Status CheckNobodyRuns(const identity::Peers& peers) {
  const std::set<uint64_t> answering = WhoAnswers(0, peers.members);
  for (const identity::Peer& peer : peers.members) {
    if (answering.contains(peer.raft_node_id)) {
      return WrongState("something answers at " + peer.raft.Format() + ", the address of node \"" +
                        peer.name + "\"")
          .WithHint(
              "Stop all nodes, old and new, until each is relocated. To move one node of a running "
              "cluster, use pgquorum node set-address or node move-state.");
    }
  }
  return Status::Ok();
}

// Each step can be repeated.
Status Store(const StoppedMember& member, const identity::Peers& peers) {
  identity::NodeIdentity node = member.node;
  for (const identity::Peer& peer : peers.members) {
    if (peer.raft_node_id == node.raft_node_id) {
      node.listen = peer.listen.host.empty() ? node.listen : peer.listen;
      node.raft = peer.raft;
    }
  }
  Status status = raft::StateDirectory::Open(
                      PosixFileSystem(), member.state / identity::kRaftDirectory,
                      {node.cluster_id, raft::NodeId(node.raft_node_id)}, /*adopt_moved=*/true)
                      .status();
  status = status.ok() ? identity::Save(member.state / identity::kPeersFile, peers) : status;
  return status.ok() ? StoreAddresses(member, node, node.listen != member.node.listen) : status;
}

Status Relocate(const RelocateOptions& options) {
  if (!options.confirmed) {
    return InvalidArgument("a node is relocated only with --confirm-originals-gone")
        .WithDetail("If the original nodes start again, there are two clusters with one identity.")
        .WithHint("Make sure that they cannot: docs/runbooks/move-a-cluster.md.");
  }
  const Result<StoppedMember> opened = OpenStoppedMember(options.data);
  if (!opened.ok()) {
    return opened.status();
  }
  const StoppedMember& member = opened.value();
  Result<identity::Peers> before =
      identity::Load<identity::Peers>(member.state / identity::kPeersFile);
  const Result<identity::Peers> after =
      before.ok() ? NewAddresses(before.value(), options) : before;
  Status status = after.ok() ? CheckCleanStop(member, options) : after.status();
  status = status.ok() ? CheckNobodyRuns(before.value()) : status;
  status = status.ok() ? Store(member, after.value()) : status;
  if (status.ok()) {
    Conclude(member.node.node_name + " is relocated; start it when all nodes are");
  }
  return status;
}

}  // namespace

void AddRelocateVerb(CLI::App* node, Action& action) {
  auto* options = Make<RelocateOptions>();
  CLI::App* verb = node->add_subcommand(
      "relocate", "Accept new disks or addresses of a whole cluster that is stopped");
  verb->add_option("--data", options->data, "Data directory")->required()->envname("PGDATA");
  verb->add_option("--member", options->members,
                   "NAME=LISTEN,RAFT: a member's new addresses, each as HOST:PORT");
  verb->add_option("--bindir", options->bindir, "Directory of the server's programs");
  verb->add_flag("--confirm-originals-gone", options->confirmed,
                 "The original nodes will never start again");
  verb->callback([=, &action] { action = [=] { return Finish(Relocate(*options)); }; });
}

}  // namespace pgquorum::cli
