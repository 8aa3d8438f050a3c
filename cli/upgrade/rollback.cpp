#include "cli/upgrade/rollback.h"

#include <cstdio>

#include "cli/common/await.h"
#include "cli/common/console.h"
#include "cli/grammar/commands.h"
#include "cluster/identity/peers.h"
#include "cli/common/member_status.h"

namespace pgquorum::cli {
namespace {

constexpr int kSwitchTimeoutSeconds = 600;
// A server takes connections before its worker answers the other members.
constexpr std::chrono::seconds kPeerStartTime(30);
constexpr char kLiveControlFile[] = "global/pg_control";
constexpr char kRetiredControlFile[] = "global/pg_control.old";

Status RenameControlFile(const fs::path& data, const char* from, const char* to) {
  if (!Exists(data / from)) {
    return Status::Ok();
  }
  return std::rename((data / from).c_str(), (data / to).c_str()) == 0
             ? identity::SyncDirectory(data / "global")
             : SystemErrorErrno("could not rename " + (data / from).string());
}

bool AnswersForOldCluster(const LocalNode& node, const identity::Peer& peer) {
  auto status = AskMemberStatus(node.state, peer.raft);
  if (!status.ok()) {
    Say("waiting for " + peer.name + " to answer");
    AwaitUntil(After(kPeerStartTime), std::chrono::milliseconds(200), [&] {
      status = AskMemberStatus(node.state, peer.raft);
      return status.ok();
    });
  }
  const auto id = status.ok() ? status.value().GetNumber("cluster_id") : status.status();
  return id.ok() && id.value() == node.identity.cluster_id;
}

// The other nodes could keep the new cluster going beside the old primary.
Status CheckOthersAreBack(const LocalNode& node, const UpgradeRecord& record) {
  const Result<LocalNode> successor = ReadLocalNode(record.new_data);
  for (const std::string& state :
       {node.state, successor.ok() ? successor.value().state : node.state}) {
    const auto peers = identity::LoadIfThere<identity::Peers>(state + "/" + identity::kPeersFile);
    if (!peers.ok()) {
      return peers.status();
    }
    const identity::Peers known = peers.value().value_or(identity::Peers());
    for (const identity::Peer& peer : known.members) {
      if (peer.name != node.identity.node_name && !AnswersForOldCluster(node, peer)) {
        return WrongState(peer.name + " does not answer as a member of the old cluster")
            .WithDetail("The old and the new cluster must not both accept writes.")
            .WithHint(
                "Roll back the other nodes first. Add --force if that node is off and stays off.");
      }
    }
  }
  return Status::Ok();
}

}  // namespace

Status Retire(const fs::path& data) {
  return RenameControlFile(data, kLiveControlFile, kRetiredControlFile);
}

bool IsRetired(const fs::path& data) {
  return Exists(data / kRetiredControlFile) && !Exists(data / kLiveControlFile);
}

Status StartWith(const std::string& bindir, const std::string& data) {
  return FindRunningServer(data) ? Status::Ok()
                                 : NodeStart({{data, bindir, ""}, "", kSwitchTimeoutSeconds});
}

Status StopIfRunning(const std::string& bindir, const std::string& data) {
  return FindRunningServer(data) ? NodeStop({{data, bindir, ""}, "fast", kSwitchTimeoutSeconds})
                                 : Status::Ok();
}

Status RunWhenStarted(const std::string& data, const std::string& statement) {
  ConnectionTarget target;
  target.data = data;
  Status status;
  AwaitUntil(After(std::chrono::minutes(1)), std::chrono::milliseconds(100), [&] {
    Result<Connection> connection = ConnectTo(target, Statements::kOursInBytes);
    status = connection.ok() ? connection.value().Query(statement).status() : connection.status();
    return status.ok();
  });
  return status;
}

Status ReturnToOldVersion(const LocalNode& node, const UpgradeRecord& record) {
  Status status = StopIfRunning(record.new_bindir, record.new_data);
  status = status.ok() ? Retire(record.new_data) : status;
  if (status.ok() && IsRetired(node.data)) {
    status = RenameControlFile(node.data, kRetiredControlFile, kLiveControlFile);
  }
  // One without an address was left by a killed pg_upgrade.
  if (const auto running = FindRunningServer(node.data);
      status.ok() && running && running->listen_host.empty()) {
    status = StopIfRunning(record.old_bindir, node.data);
  }
  status = status.ok() ? StartWith(record.old_bindir, node.data) : status;
  if (status.ok() && record.paused_failover) {
    status = RunWhenStarted(node.data, "SELECT system.resume_failover()");
  }
  return status.ok() ? identity::RemoveFileDurably(node.state + "/" + UpgradeRecord::kFile)
                     : status;
}

Result<Output> RollBackUpgrade(const Arguments& arguments) {
  const std::string data = Absolute(arguments["data"].text);
  const Status opened = OpenAsOwner(data).status();
  const Result<LocalNode> node = opened.ok() ? ReadLocalNode(data) : opened;
  const auto found =
      node.ok()
          ? identity::LoadIfThere<UpgradeRecord>(node.value().state + "/" + UpgradeRecord::kFile)
          : node.status();
  if (!found.ok() || !found.value()) {
    const std::string by_hand =
        std::string("Without a sound file \"") + UpgradeRecord::kFile +
        "\" in its state directory, go back by hand: docs/runbooks/damaged-file.md.";
    return found.ok() ? WrongState(data + " has not been upgraded")
                            .WithHint("--data names the old version's data directory. " + by_hand)
           : node.ok() ? Status(found.status()).WithHint(by_hand)
                       : found.status();
  }
  const UpgradeRecord& record = *found.value();
  if (record.shares_files) {
    return WrongState(data + " shares its files with the new version, which has changed them")
        .WithHint("Return through the old standbys: docs/runbooks/major-upgrade.md.");
  }
  if (IsRetired(data) && !arguments["force"].flag && !IsRetired(record.new_data) &&
      !Exists(fs::path(record.new_data) / kLiveControlFile)) {
    return WrongState("the new data directory is no longer at " + record.new_data)
        .WithDetail("The old and the new server could both start.")
        .WithHint("Move it back, or add --force if it is deleted.");
  }
  const bool dry_run = arguments["dry_run"].flag;
  if (!dry_run && !arguments["confirm_data_loss"].flag) {
    return InvalidArgument("an upgrade is rolled back only with --confirm-data-loss")
        .WithDetail("The old cluster lacks every commit since the upgrade.");
  }
  Status status = record.primary && !arguments["force"].flag
                      ? CheckOthersAreBack(node.value(), record)
                      : Status::Ok();
  status = status.ok() && !dry_run ? ReturnToOldVersion(node.value(), record) : status;
  if (!status.ok()) {
    return status;
  }
  return Message(node.value().identity.node_name + (dry_run ? " would run" : " runs") +
                     " PostgreSQL " + std::to_string(MajorVersionOf(data)) + " again; " +
                     record.new_data + " is kept",
                 {{"dry_run", dry_run}});
}

}  // namespace pgquorum::cli
