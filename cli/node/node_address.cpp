#include "cli/node/node_address.h"

#include <algorithm>
#include <cstdio>
#include <sstream>
#include <string>
#include <utility>

#include "cli/config/config_text.h"
#include "cli/config/configuration.h"
#include "cli/common/member_status.h"
#include "cli/common/server.h"
#include "cli/node/state_lock.h"
#include "cli/setup/address_checks.h"
#include "base/storage/files.h"
#include "cluster/identity/identity.h"
#include "cluster/identity/peers.h"
#include "transport/reissue.h"

namespace pgquorum::cli {
namespace {

using identity::Endpoint;
using identity::NodeIdentity;

struct AddressOptions {
  std::string data;
  std::string listen;  // empty: as it is
  std::string raft;
};

bool IsWildcardHost(const std::string& host) {
  return host == "*" || host == "0.0.0.0" || host == "::";
}

Status CheckUnused(const NodeIdentity& node, const fs::path& state) {
  if (node.listen == node.raft) {
    return InvalidArgument("--listen and --raft must differ: two servers cannot share one port");
  }
  const Result<identity::Peers> peers =
      identity::Load<identity::Peers>(state / identity::kPeersFile);
  if (!peers.ok()) {
    return WrongState("the node does not know the other members yet")
        .WithDetail(peers.status().message())
        .WithHint("Start it once at its present address.");
  }
  for (const identity::Peer& peer : peers.value().members) {
    for (const Endpoint& address : {node.listen, node.raft}) {
      if (peer.raft_node_id != node.raft_node_id &&
          (peer.listen == address || peer.raft == address)) {
        return InvalidArgument(address.Format() + " is an address of node \"" + peer.name + "\"");
      }
    }
  }
  return Status::Ok();
}

std::string WithoutHost(std::string list, const std::string& gone) {
  std::replace(list.begin(), list.end(), ',', ' ');
  std::istringstream hosts(list);
  std::string result;
  for (std::string host; hosts >> host;) {
    if (host != gone) {
      result += (result.empty() ? "" : ",") + host;
    }
  }
  return result;
}

// `lines` go to the end of pgquorum's block.
Status ReplaceListenSettings(const fs::path& file, const std::string& lines) {
  Result<std::string> read = identity::ReadFile(file);
  if (!read.ok()) {
    return read.status();
  }
  std::string text = std::move(read).value();
  RemoveSetting(text, "port");
  RemoveSetting(text, "listen_addresses");
  if (!text.empty() && text.back() != '\n') {
    text += '\n';
  }
  text.insert(std::min(text.find(kBlockEnd), text.size()), lines);
  return WriteFile(file, text);
}

Status ConfigureListener(const ServerDirectory& directory, const Endpoint& from,
                         const Endpoint& to) {
  const Result<Configuration> configuration = Configuration::Load(directory);
  if (!configuration.ok()) {
    return configuration.status();
  }
  const std::string others =
      WithoutHost(configuration.value().Value("listen_addresses").value_or(""), from.host);
  const std::string lines =
      "listen_addresses = " + QuoteSetting(AddListenAddress(others, to.host)) +
      "\nport = " + QuoteSetting(std::to_string(to.port)) + "\n";
  const Status written = ReplaceListenSettings(directory.config / "postgresql.conf", lines);
  const fs::path automatic = directory.data / "postgresql.auto.conf";
  return written.ok() && Exists(automatic) ? ReplaceListenSettings(automatic, "") : written;
}

// Only clients with sslmode=verify-full need it, so a failure is not an error.
void CertifyHost(const fs::path& state, const NodeIdentity& node) {
  const Status issued =
      transport::ReissueForHost(state / identity::kPkiDirectory, node.cluster_id, node.listen.host);
  if (!issued.ok()) {
    Warn("the node's certificate does not name " + node.listen.host + ": " + issued.message());
  }
}

// At another machine, the directories may be a clone of a node that still runs.
Status RefuseRunningOriginal(const StoppedMember& member) {
  constexpr int kAnswerTimeoutMs = 500;
  const Result<identity::TextRecord> status =
      AskMemberStatus(member.state, member.node.raft, kAnswerTimeoutMs);
  const Result<uint64_t> id =
      status.ok() ? status.value().GetNumber("raft_node_id") : status.status();
  if (!id.ok() || id.value() != member.node.raft_node_id) {
    return Status::Ok();
  }
  return WrongState("node \"" + member.node.node_name + "\" still answers at " +
                    member.node.raft.Format())
      .WithDetail("These directories are a copy of it.")
      .WithHint(
          "Stop the original for good, or make the copy an ordinary server with pgquorum node "
          "detach.");
}

Status SetAddress(const AddressOptions& options) {
  if (options.listen.empty() && options.raft.empty()) {
    return InvalidArgument("give --listen, --raft or both");
  }
  const Result<StoppedMember> member = OpenStoppedMember(options.data);
  if (!member.ok()) {
    return member.status();
  }
  NodeIdentity node = member.value().node;
  Status status = ReadAddress(options.listen, "--listen", node.listen);
  status = status.ok() ? ReadAddress(options.raft, "--raft", node.raft) : status;
  status = status.ok() ? CheckUnused(node, member.value().state) : status;
  status = status.ok() ? RefuseRunningOriginal(member.value()) : status;
  status = status.ok() ? StoreAddresses(member.value(), node, !options.listen.empty()) : status;
  if (status.ok()) {
    Conclude(node.node_name + " listens on " + node.listen.Format() + ", Raft on " +
             node.raft.Format() + "; the cluster learns it at the next start");
  }
  return status;
}

}  // namespace

Status ReadAddress(const std::string& text, const char* option, Endpoint& address) {
  if (text.empty()) {
    return Status::Ok();
  }
  const Result<Endpoint> parsed = Endpoint::Parse(text);
  if (!parsed.ok() || IsWildcardHost(parsed.value().host)) {
    return InvalidArgument(std::string(option) + " \"" + OneLine(text) +
                           "\" is not a HOST:PORT that other nodes can reach");
  }
  address = parsed.value();
  return Status::Ok();
}

Result<StoppedMember> OpenStoppedMember(const std::string& data_directory) {
  const fs::path data = Absolute(data_directory);
  const Result<ServerDirectory> directory = OpenAsOwner(data);
  if (!directory.ok()) {
    return directory.status();
  }
  if (FindRunningServer(data)) {
    return WrongState("the server of " + data.string() + " is running")
        .WithHint("Stop it first: pgquorum node stop --data " + data.string());
  }
  const Result<identity::Marker> marker =
      identity::Load<identity::Marker>(data / identity::kMarkerFile);
  if (!marker.ok()) {
    return WrongState(data.string() + " is not a member of a cluster")
        .WithDetail(marker.status().message());
  }
  const fs::path state = marker.value().state_directory;
  const Result<NodeIdentity> node = identity::Load<NodeIdentity>(state / identity::kIdentityFile);
  if (!node.ok()) {
    return node.status();
  }
  auto lock = LockStateDirectory(state);
  if (!lock.ok()) {
    return lock.status();
  }
  return StoppedMember{directory.value(), state, node.value(), std::move(lock).value()};
}

// The identity is written last, so that an interrupted call can be repeated.
Status StoreAddresses(const StoppedMember& member, const NodeIdentity& node, bool configure) {
  Status status = configure ? ConfigureListener(member.directory, member.node.listen, node.listen)
                            : Status::Ok();
  if (status.ok() && node.listen.host != member.node.listen.host) {
    CertifyHost(member.state, node);
  }
  status = status.ok() ? identity::Save(member.state / identity::kIdentityFile, node) : status;
  if (status.ok()) {
    WarnOfLoopback(node);
  }
  return status;
}

void AddSetAddressVerb(CLI::App* node, Action& action) {
  auto* options = Make<AddressOptions>();
  CLI::App* verb = node->add_subcommand("set-address", "Change the addresses of a stopped node");
  verb->add_option("--data", options->data, "Data directory")->required()->envname("PGDATA");
  verb->add_option("--listen", options->listen, "HOST:PORT where others reach the server");
  verb->add_option("--raft", options->raft, "HOST:PORT where other nodes reach the cluster worker");
  verb->callback([=, &action] { action = [=] { return Finish(SetAddress(*options)); }; });
}

}  // namespace pgquorum::cli
