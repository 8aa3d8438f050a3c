#include "pgcommon/pg.h"

extern "C" {
#include "utils/timestamp.h"
}

#include <algorithm>
#include <filesystem>
#include <utility>

#include "base/storage/files.h"
#include "bgworkers/consensus/certificates.h"
#include "bgworkers/consensus/node/server_maintenance.h"
#include "bgworkers/consensus/readiness.h"
#include "bgworkers/consensus/wall_clock.h"
#include "cluster/failover/partner_status.h"

namespace pgquorum::consensus {

using failover::kMs;
using failover::NodeId;
using failover::TimeNs;

namespace {

constexpr TimeNs kInspectionInterval = 1000 * kMs;
// A member that stays away for more WAL than this comes back by a new base backup.
constexpr uint64_t kMaxRetainedBytes = uint64_t{16} << 30;

// The node's certificate is KeyKeeper's business.
transport::CertificateInfo ReadOwnCertificate() {
  const std::string path = SettingInForce("ssl_cert_file");
  if (SettingInForce("ssl") != "on" || path.ends_with("/pki/node.crt")) {
    return {};
  }
  const Result<std::string> text = identity::ReadFile(path);
  const Result<transport::CertificateInfo> info =
      text.ok() ? transport::Inspect(text.value()) : text.status();
  return info.ok() ? info.value() : transport::CertificateInfo();
}

// A node that cannot write its pledge takes no part in a failover.
std::string StateDiskObstacle(const std::string& state_directory) {
  constexpr std::uintmax_t kNeededBytes = 16384;
  std::error_code error;
  const bool full = std::filesystem::space(state_directory, error).available < kNeededBytes;
  return !error && full ? "the disk of its state directory is full" : "";
}

}  // namespace

// Configuration, parameters and slots: what would get in the way of a change of the primary.
void ServerMaintenance::InspectServer(TimeNs now) {
  const std::string stuck =
      raft_progress_.Look(failover::WithoutRaft(node_.cluster(), node_.peers(), now));
  if (node_.identity().witness) {
    server_.SetWarning(stuck.empty() ? keys_.warning() : stuck);
    return;
  }
  if (server_.postgres().hot_standby_active || !server_.postgres().in_recovery) {
    parameters_.EndTrial(now);
  }
  if (node_.current()) {
    parameters_.Apply(node_.cluster(), server_.facts().boot);
  }
  if (now < inspection_due_ && !parameters_.Reloaded()) {
    return;
  }
  inspection_due_ = now + kInspectionInterval;
  const ConfigFiles files = ReadConfigFiles();
  parameters_.Refresh(files);
  server_.config_fallback().Note(files);
  std::string obstacle =
      FindObstacle(files, server_.postgres(), node_.identity().listen, node_.options().tls);
  obstacle = obstacle.empty() ? keys_.CertificateObstacle() : obstacle;
  obstacle = obstacle.empty() ? StateDiskObstacle(node_.options().state_directory) : obstacle;
  server_.SetObstacle(obstacle.empty() ? stuck : obstacle);
  server_.SetWarning(FindWarning());
  if (node_.current() && !server_.stopping() &&
      parameters_.FollowPrimary(node_.cluster(), node_.peers(), server_.postgres(), now)) {
    restarter_.ObeyRestart("pgquorum, to adopt the primary's higher limits");
  }
}

std::string ServerMaintenance::FindWarning() {
  // The server reads its certificate at a reload: a renewed file alone changes nothing for clients.
  if (served_as_of_ != PgReloadTime) {
    served_as_of_ = PgReloadTime;
    served_ = ReadOwnCertificate();
  }
  std::string warning = keys_.warning();
  if (warning.empty()) {
    warning = ServedCertificateWarning(served_, UnixMicroseconds() / 1'000'000);
  }
  if (warning.empty()) {
    warning = FindStaleSlot(server_.postgres());
  }
  return warning.empty() ? archive_.warning() : warning;
}

void ServerMaintenance::KeepFailoverSlots(TimeNs now) {
  SlotKeeper& keeper = server_.failover_slots();
  if (const auto write =
          node_.current() ? keeper.Step(node_.cluster(), node_.peers(), now) : std::nullopt) {
    proposer_.ProposeOnce(
        *write, [] { return true; },
        [&keeper](const Result<failover::ApplyResult>& done) { keeper.Written(done.status()); });
  }
}

void ServerMaintenance::KeepArchive(TimeNs now, failover::AgentState state, TimeNs lease_deadline) {
  if (!node_.current() || !node_.cluster().created() || node_.identity().witness) {
    return;
  }
  const bool primary =
      state == failover::AgentState::kPrimary || state == failover::AgentState::kDraining;
  const std::optional<failover::PutRecord> entry =
      archive_.Step({.state = node_.State(),
                     .pg = server_.postgres(),
                     .now = now,
                     .primary = primary,
                     .gate_open = shmem::GateIsOpen() && now < lease_deadline,
                     .state_directory = node_.options().state_directory});
  if (entry) {
    proposer_.ProposeOnce(
        *entry, [] { return true; },
        [this](const Result<failover::ApplyResult>& applied) {
          archive_.Proposed(applied.status(), static_cast<failover::TimeNs>(shmem::BootTimeNs()));
        });
  }
}

void ServerMaintenance::ReconcileSlots() {
  // An old state would drop the slots of nodes that came later.
  if (!node_.cluster().created() || !node_.current()) {
    return;
  }
  SlotPlan plan;
  plan.self = node_.identity().node_name;
  plan.own_end = server_.facts().history.end;
  plan.retain_bytes_max = kMaxRetainedBytes;
  const auto keep_for = [&](NodeId id, const std::string& name) {
    auto peer = node_.peers().find(id);
    bool known = peer != node_.peers().end() && peer->second.report;
    plan.members[name] =
        known ? std::max(peer->second.report->receive_lsn, peer->second.report->replay_lsn)
              : failover::Lsn();
  };
  for (const auto& [id, member] : node_.cluster().members()) {
    if (member.data()) {
      keep_for(id, member.info.name);
    }
  }
  for (const auto& [id, node] : node_.cluster().partner().nodes) {
    if (node.data) {
      keep_for(id, PartnerAlias(id, node.name));
    }
  }
  server_.ReconcileSlots(std::move(plan), node_.cluster());
}

}  // namespace pgquorum::consensus
