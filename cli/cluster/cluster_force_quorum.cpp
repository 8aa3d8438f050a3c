// pgquorum cluster force-quorum: writes the order to go on without most of the voters. The server
// is stopped; its next start carries the order out (bgworkers/consensus/node_force.cpp).
#include <pwd.h>
#include <unistd.h>

#include <cstdio>
#include <cstdlib>
#include <ctime>
#include <memory>
#include <random>
#include <set>

#include "base/storage/file.h"
#include "transport/client.h"
#include "cli/grammar/commands.h"
#include "cli/common/console.h"
#include "cli/cluster/force_plan.h"
#include "cli/common/rows_json.h"
#include "cli/common/server.h"
#include "cluster/identity/member.h"
#include "cluster/identity/move_order.h"
#include "cluster/identity/text_record.h"
#include "raftlog/codec.h"
#include "raftlog/force.h"
#include "raftlog/storage/log_store.h"
#include "cli/common/member_status.h"

namespace pgquorum::cli {
namespace {

// As the worker opens it (bgworkers/consensus/node.cpp).
constexpr uint64_t kSegmentBytes = uint64_t{1} << 20;

// A member whose server is stopped, as its files tell.
struct StoppedNode {
  fs::path state;
  identity::NodeIdentity identity;
  identity::Peers members;
  raft::RecoveredState log;
  raft::Configuration present;
  raft::LogPosition last;
};

std::string Requester() {
  const char* sudo = std::getenv("SUDO_USER");
  const passwd* entry = getpwuid(getuid());
  if (sudo != nullptr && *sudo != '\0') {
    return sudo;
  }
  return entry != nullptr ? entry->pw_name : std::to_string(getuid());
}

Status RefuseMarks(const fs::path& data, const fs::path& state) {
  if (const auto running = FindRunningServer(data)) {
    return WrongState("the server of " + data.string() + " runs (process " +
                      std::to_string(running->pid) + ")")
        .WithDetail("A quorum is forced during server startup, so the server must be stopped.")
        .WithHint("Stop it first: pgquorum node stop --data " + data.string());
  }
  if (Exists(state / identity::kMovingFile)) {
    return WrongState("the state directory of this node is being moved")
        .WithHint("Finish that first with pgquorum node move-state.");
  }
  if (std::optional<std::string> why = boot::WhyShutOut(state.string())) {
    return WrongState("this node is no longer a member of the cluster").WithDetail(*why);
  }
  const fs::path waiting = state / identity::kForceOrderFile;
  if (Exists(waiting)) {
    return WrongState("a request to force a quorum is already pending")
        .WithDetail("It is the file " + waiting.string() + ".")
        .WithHint("Start the server to carry it out, or remove the file to cancel it.");
  }
  return Status::Ok();
}

// Holds the log's lock only while it reads. A copy of the directory is taken for the node's own if
// it is all that is left: the administrator has confirmed the loss, and no other member answers.
Status ReadLog(StoppedNode& node, bool loss_confirmed) {
  const fs::path directory = node.state / identity::kRaftDirectory;
  if (!Exists(directory)) {
    return WrongState("this node has no Raft log: it was never started");
  }
  FileSystem& files = PosixFileSystem();
  const uint64_t cluster = node.identity.cluster_id;
  const raft::DirectoryIdentity own{cluster, raft::NodeId(node.identity.raft_node_id)};
  auto opened = raft::StateDirectory::Open(files, directory.string(), own, false);
  if (!opened.ok() && loss_confirmed && WhoAnswers(0, node.members.members).empty()) {
    opened = raft::StateDirectory::Open(files, directory.string(), own, /*adopt_moved=*/true);
  }
  if (!opened.ok()) {
    return opened.status();
  }
  auto snapshots = raft::SnapshotStore::Open(files, directory.string(), cluster);
  if (!snapshots.ok()) {
    return snapshots.status();
  }
  raft::LogStoreOptions options;
  options.segment_bytes = kSegmentBytes;
  auto log = raft::LogStore::Open(*opened.value(), *snapshots.value(), options);
  if (!log.ok()) {
    return log.status();
  }
  node.log = log.value()->recovered();
  node.present = node.log.snapshot.configuration;
  if (!node.log.config_entries.empty()) {
    Result<raft::ConfigEntry> latest = raft::DecodeConfigEntry(node.log.config_entries.back().data);
    if (!latest.ok()) {
      return latest.status();
    }
    node.present = latest.value().configuration;
  }
  node.last = {
      node.log.term_starts.empty() ? node.log.snapshot.term : node.log.term_starts.back().term,
      node.log.last};
  return Status::Ok();
}

// Becomes the owner of the data directory.
Result<StoppedNode> OpenStopped(const ForceQuorumOptions& options) {
  const fs::path data = Absolute(options.data);
  const Result<Account> account = ServerAccount(data);
  if (!account.ok()) {
    return account.status();
  }
  if (Status s = BecomeAccount(account.value()); !s.ok()) {
    return s;
  }
  const auto marker = identity::Load<identity::Marker>(data / identity::kMarkerFile);
  if (!marker.ok()) {
    return WrongState(data.string() + " is not a member of a cluster")
        .WithDetail(marker.status().message());
  }
  StoppedNode node;
  node.state = marker.value().state_directory;
  if (Status s = RefuseMarks(data, node.state); !s.ok()) {
    return s;
  }
  auto identity = identity::Load<identity::NodeIdentity>(node.state / identity::kIdentityFile);
  auto members = identity::Load<identity::Peers>(node.state / identity::kPeersFile);
  for (const Status& status : {identity.status(), members.status()}) {
    if (!status.ok()) {
      return status;
    }
  }
  node.identity = std::move(identity).value();
  node.members = std::move(members).value();
  if (Status s = ReadLog(node, !options.dry_run); !s.ok()) {
    return s;
  }
  return node;
}

// Where the logs of the other survivors end; who does not answer is not asked again.
SurvivorLogs AskSurvivors(const StoppedNode& node, const identity::ForceOrder& order,
                          const std::set<uint64_t>& answer) {
  SurvivorLogs positions;
  for (const identity::Peer& survivor : order.survivors) {
    if (!answer.contains(survivor.raft_node_id)) {
      continue;
    }
    const Result<identity::TextRecord> record = AskMemberStatus(node.state, survivor.raft);
    if (!record.ok()) {
      Say("survivor " + survivor.name +
          " did not report the length of its Raft log: " + OneLine(record.status().message()));
      continue;
    }
    const Result<uint64_t> term = record.value().GetNumber("last_term");
    const Result<uint64_t> index = record.value().GetNumber("last_index");
    if (term.ok() && index.ok()) {
      positions.push_back({survivor.name,
                           {raft::Term(term.value()), raft::Index(index.value())},
                           node.present.IsVoter(raft::NodeId(survivor.raft_node_id))});
    }
  }
  return positions;
}

// Would the start carry it out?
Status TryOut(const StoppedNode& node, const identity::ForceOrder& order) {
  raft::ForcedMembership forced;
  forced.context = order.Format();
  for (const identity::Peer& survivor : order.survivors) {
    forced.configuration.voters.emplace_back(survivor.raft_node_id);
  }
  return raft::ForceMembership(node.log, raft::NodeId(node.identity.raft_node_id), forced).status();
}

uint64_t RandomGeneration() {
  std::random_device device;
  uint64_t generation = 0;
  while (generation == 0) {
    generation = (uint64_t{device()} << 32) | device();
  }
  return generation;
}

Json Names(const std::vector<identity::Peer>& peers) {
  Json names = Json::array();
  for (const identity::Peer& peer : peers) {
    names.push_back(peer.name);
  }
  return names;
}

void PrintOrder(const ForceQuorumOptions& options, const identity::ForceOrder& order,
                const fs::path& file) {
  if (options.json) {
    Json document = Json::object();
    document["survivors"] = Names(order.survivors);
    document["shut_out"] = Names(order.lost);
    document["requested_by"] = order.requested_by;
    document["order"] = options.dry_run ? Json() : Json(file.string());
    std::printf("%s\n", document.dump(2).c_str());
    return;
  }
  if (options.dry_run) {
    std::printf("the cluster would go on with %s, and shut out %s for good\n",
                identity::NamesOf(order.survivors).c_str(), identity::NamesOf(order.lost).c_str());
    return;
  }
  std::printf("ordered: the cluster goes on with %s; shut out for good: %s\n",
              identity::NamesOf(order.survivors).c_str(), identity::NamesOf(order.lost).c_str());
  Say("carry it out with: pgquorum node start --data " + Absolute(options.data).string() +
      "; take it back by removing " + file.string());
}

}  // namespace

Status ClusterForceQuorum(const ForceQuorumOptions& options) {
  if (!options.confirm_data_loss && !options.dry_run) {
    return InvalidArgument("a quorum is forced only with --confirm-data-loss")
        .WithDetail(
            "Acknowledged commits that exist only on the excluded nodes are lost. If one of those "
            "nodes still serves clients, the data diverges.")
        .WithHint("Make sure that they are off and stay off: docs/runbooks/lost-majority.md.");
  }
  const std::string requester = Requester();
  const Result<StoppedNode> opened = OpenStopped(options);
  if (!opened.ok()) {
    return opened.status();
  }
  const StoppedNode& node = opened.value();
  const uint64_t self = node.identity.raft_node_id;
  Result<identity::ForceOrder> order = PlanForce(self, node.members, node.present, options.nodes);
  if (!order.ok()) {
    return order.status();
  }
  const std::string data = Absolute(options.data).string();
  if (Status s = RefuseWithoutCopy(order.value(), boot::FindUnfinishedRepair(data, "").has_value());
      !s.ok()) {
    return s;
  }
  order.value().generation = RandomGeneration();
  order.value().requested_by = requester;
  order.value().ordered_us = static_cast<int64_t>(std::time(nullptr)) * 1'000'000;
  if (Status s = TryOut(node, order.value()); !s.ok()) {
    return s;
  }
  const std::set<uint64_t> answer = WhoAnswers(self, node.members.members);
  if (Status s = RefuseWithMajority(self, node.present, node.members, answer); !s.ok()) {
    return s;
  }
  const SurvivorLogs heard = AskSurvivors(node, order.value(), answer);
  if (Status s = RefuseUnheard(order.value(), heard); !s.ok()) {
    return s;
  }
  if (Status s = RefuseBehind(node.last, heard); !s.ok()) {
    return s;
  }
  const fs::path file = node.state / identity::kForceOrderFile;
  if (Status s = options.dry_run ? Status::Ok() : identity::Save(file, order.value()); !s.ok()) {
    return s;
  }
  PrintOrder(options, order.value(), file);
  return Status::Ok();
}

}  // namespace pgquorum::cli
