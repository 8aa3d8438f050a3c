// What the agent asks for, carried out. Each action is idempotent; the agent repeats it until the
// facts show its effect.
#include "pgcommon/pg.h"

extern "C" {
#include "access/xlog.h"
#include "miscadmin.h"
}

#include <algorithm>
#include <csignal>
#include <utility>

#include "base/bytes.h"
#include "bgworkers/consensus/local_server.h"
#include "bgworkers/consensus/postgres/postgres_archive.h"
#include "backup/archive/handover.h"
#include "backup/records.h"
#include "bgworkers/consensus/postgres/postgres_guard.h"
#include "cluster/failover/accepted_loss.h"
#include "cluster/failover/key_records.h"
#include "cluster/failover/partner_status.h"
#include "cluster/identity/repair_failure.h"
#include "cluster/identity/start_guard.h"
#include "pgcommon/fusion_register.h"
#include "pgcommon/shmem.h"
#include "pgcommon/standby_limits.h"

namespace pgquorum::consensus {

using failover::ClusterState;
using failover::Epoch;
using failover::NodeId;
using failover::TimeNs;

namespace {

// How soon a standby whose upstream is gone, or refuses it, tries again.
constexpr uint32_t kRetrieveRetryMs = 100;
// Each attempt at a new copy costs the primary a checkpoint.
constexpr uint64_t kRecloneAgainAfterS = 30;
// How long after its start a node puts off a new base backup for the WAL archive.
constexpr uint64_t kHandoverTimeoutS = 600;
// Between attempts the node runs, votes, and reports why the last one failed.
constexpr uint64_t kTransientRetryAfterS = 3;
// A checkpoint that has begun is asked for again only in case it has failed.
constexpr TimeNs kCheckpointAgainAfter = 20'000 * failover::kMs;

}  // namespace

void LocalServer::Execute(const failover::Action& action, const ClusterState& cluster) {
  Status status = std::visit([&](const auto& a) { return Do(a, cluster); }, action);
  std::string text = failover::ToString(action);
  if (status.ok()) {
    ereport(DEBUG1, (errmsg_internal("pgquorum: %s", text.c_str())));
    return;
  }
  facts_.detail = status.message();
  ereport(LOG, (errmsg("pgquorum: %s failed: %s", text.c_str(), status.ToString().c_str())));
}

Status LocalServer::ApplySettings() {
  ++settings_.sync_generation;
  Status applied = settings_file_.Apply(settings_);
  if (applied.ok() && gatherer_.startup_pid() != 0) {
    // A takeover waits for these two, and the postmaster is busy with the clients that look for it.
    SignalStartupProcess(gatherer_.startup_pid(), SIGHUP);
    kill(MyProcPid, SIGHUP);
  }
  return applied;
}

Status LocalServer::Do(const failover::CloseGate& a, const ClusterState&) {
  shmem::CloseGate(a.retryable);
  return Status::Ok();
}

Status LocalServer::Do(const failover::OpenGate& a, const ClusterState& cluster) {
  gate_ = a;
  return PutGate(cluster.rule());
}

// The gate as the rule and the lease stand now. A gate of one epoch never takes the rule of
// another.
Status LocalServer::PutGate(const failover::Rule& rule) {
  if (rule.epoch != gate_.epoch) {
    return Status::Error("55000",
                         "the active synchronous standby configuration belongs to another epoch");
  }
  shmem::GateOpening opening{};
  opening.epoch_generation = rule.epoch.generation;
  opening.epoch_number = rule.epoch.number;
  opening.rule_version = rule.version;
  opening.lease_deadline_ns = static_cast<uint64_t>(std::max<TimeNs>(0, lease_deadline_));
  opening.required_acks = rule.n;
  shmem::OpenGate(opening);
  return Status::Ok();
}

Status LocalServer::Do(const failover::Admit& a, const ClusterState&) {
  shmem::SetAdmit(a.who == failover::Admission::kClients ? shared::Admit::kClients
                                                         : shared::Admit::kAdministrators);
  return Status::Ok();
}

Status LocalServer::Do(const failover::ClearUpstream&, const ClusterState&) {
  backlog_.StopReceiver();
  wanted_upstream_ = NodeId();
  wanted_upstream_timeline_ = failover::Timeline();
  settings_.primary_conninfo.clear();
  settings_.primary_slot_name.clear();
  settings_.lift_replay_delay = true;
  settings_.skip_zero_fill = false;
  // Nothing comes by itself without an upstream: no polling, and no log line for each look.
  settings_.wal_retrieve_retry_interval_ms = 0;
  return ApplySettings();
}

Status LocalServer::Do(const failover::ReplayArchive& a, const ClusterState& cluster) {
  const std::optional<backup::Repository> repository =
      backup::BackupState(cluster.records()).repository;
  settings_.restore_command.clear();
  if (a.history.timeline && repository) {
    ereport(LOG, (errmsg("pgquorum: catching up from the WAL archive")));
    settings_.restore_command = BuildRestoreCommand(
        a.history, facts_.history.end, gatherer_.last().control.wal_segment_size,
        repository->ConfigPath(paths_.state_directory), repository->stanza);
    facts_.replays_archive = true;
  }
  Status applied = ApplySettings();
  WakeReplay();
  return applied;
}

Status LocalServer::Do(const failover::StopReceiver&, const ClusterState&) {
  // The startup process ends the receiver when it reads the empty upstream; while replay is paused
  // or waits for a conflicting query it does not, so the receiver is told as well.
  EndReceiver(gatherer_.last().receiver);
  backlog_.StopReceiver();
  WakeReplay();
  return Status::Ok();
}

Status LocalServer::Do(const failover::SettleReplay&, const ClusterState&) {
  // Readers are cancelled only when replay turns out to wait for them (RefreshReplay): a session
  // that merely reads, or waits for the outcome of this very switchover, is in nobody's way.
  if (settle_asked_ == 0) {
    settle_asked_ = static_cast<TimeNs>(shmem::BootTimeNs());
  }
  if (gatherer_.last().replay.paused) {
    // To lift a pause for insufficient limits ends the server.
    const Result<ControlFact> control = ReadControlFile();
    if (control.ok() && parameters::AnyBelow(pg::LimitsInForce(), control.value().limits)) {
      return RestartOrderly("replay needs the primary's higher limits");
    }
  }
  Status lifted = LiftReplayPause();
  WakeReplay();
  return lifted;
}

Status LocalServer::Do(const failover::WritePledge& a, const ClusterState&) {
  ByteWriter out;
  out.U64(a.epoch.number);
  out.U64(a.epoch.generation);
  Status written = pledge_file_.Write(out.data());
  if (written.ok()) {
    facts_.pledge_epoch = a.epoch;
  }
  return written;
}

Result<Upstream> LocalServer::UpstreamTo(NodeId node, const std::string& application_name,
                                         const ClusterState& cluster) const {
  const failover::Member* member = cluster.FindMember(node);
  const failover::PartnerNode* remote = cluster.FindPartnerNode(node);
  if (member == nullptr && remote == nullptr) {
    return Status::Error("55000", "the upstream server is not a member of the cluster");
  }
  Upstream upstream;
  upstream.host = remote != nullptr ? remote->addresses.listen_host : member->info.listen_host;
  upstream.port = remote != nullptr ? remote->addresses.listen_port : member->info.listen_port;
  // Its entry may not have followed a move yet. And on a wrong port it may hold the only copy of a
  // commit.
  if (const auto peer = peers_.find(node);
      peer != peers_.end() && peer->second.report && peer->second.report->readiness.port != 0) {
    upstream.host = peer->second.report->addresses.listen_host;
    upstream.port = peer->second.report->readiness.port;
  }
  upstream.application_name = application_name;
  upstream.tls = tls_;
  upstream.pki_directory = paths_.state_directory + "/pki";
  if (remote != nullptr) {
    upstream.application_name = cluster.name() + "/" + identity_.node_name;
    upstream.pinned_member = PartnerAlias(node, remote->name);
  } else if (!failover::RecordedKeys(cluster, node).empty()) {
    upstream.pinned_member = member->info.name;
  }
  return upstream;
}

Status LocalServer::Do(const failover::SetUpstream& a, const ClusterState& cluster) {
  Result<Upstream> upstream = UpstreamTo(a.node, a.name, cluster);
  if (!upstream.ok()) {
    return upstream.status();
  }
  // A cascading standby may not have got as far in the history as its primary.
  const NodeId origin = a.timeline ? cluster.appointment().node : a.node;
  if (Status status = DiscardAbandonedTarget(origin, a.timeline); !status.ok()) {
    return status;
  }
  wanted_upstream_ = a.node;
  wanted_upstream_timeline_ = a.timeline;
  settings_.primary_conninfo = BuildPrimaryConninfo(upstream.value());
  settings_.primary_slot_name =
      SlotName(IsPartnerNode(a.node)
                   ? PartnerAlias(MirrorId(NodeId(identity_.raft_node_id)), identity_.node_name)
                   : identity_.node_name);
  settings_.lift_replay_delay = false;
  settings_.wal_retrieve_retry_interval_ms = kRetrieveRetryMs;
  backlog_.Follow(gatherer_.last(), settings_, paths_.data_directory);
  SuspendZeroFill(cluster.appointment());
  Status applied = ApplySettings();
  WakeReplay();
  return applied;
}

Status LocalServer::Do(const failover::SetSyncList& a, const ClusterState&) {
  if (list_.epoch == a.epoch && list_.version == a.version && list_.generation != 0) {
    return ReloadConfiguration();  // asked again: somebody has not read it yet
  }
  Result<std::string> text = BuildSynchronousStandbyNames(a.g, a.names);
  if (!text.ok()) {
    return text.status();
  }
  shmem::AcceptLists({text.value(), list_text_});
  list_text_ = text.value();
  settings_.synchronous_standby_names = list_text_;
  Status applied = ApplySettings();
  list_ = ListChange{a.epoch, a.version, settings_.sync_generation, a.g, a.names};
  return applied;
}

Status LocalServer::Do(const failover::Promote& a, const ClusterState& cluster) {
  if (promotion_.state() == Promotion::State::kRunning) {
    return Status::Ok();
  }
  if (Status allowed = promotion_check_ ? promotion_check_(cluster) : Status::Ok(); !allowed.ok()) {
    return allowed;
  }
  if (Status status = DiscardAbandonedTarget(NodeId(), failover::Timeline()); !status.ok()) {
    return status;
  }
  // Durable before the promotion: what began this timeline was an order, not somebody's hand.
  identity::Timelines next = timelines_;
  next.Order(a.timeline.value());
  if (Status recorded = identity::Save(TimelinesFile(), next); !recorded.ok()) {
    return recorded;
  }
  TakeTimelines(next);
  failover_slots_.Restore(cluster);
  return BeginPromotion(a.timeline);
}

Status LocalServer::Do(const failover::MarkReadable& a, const ClusterState&) {
  identity::Timelines next = timelines_;
  next.readable = a.timeline.value();
  Status recorded = identity::Save(TimelinesFile(), next);
  if (recorded.ok()) {
    TakeTimelines(next);
  }
  if (recorded.ok() && a.timeline) {
    ereport(LOG,
            (errmsg("pgquorum: this node serves reads as a standby until a majority is back")));
  }
  return recorded;
}

Status LocalServer::Do(const failover::WriteMarker& a, const ClusterState&) {
  // The promotion has removed it.
  if (Status written = boot::WriteStandbySignal(paths_.data_directory); !written.ok()) {
    ereport(WARNING, (errmsg("pgquorum: %s", written.message().c_str())));
  }
  Result<failover::Position> marker = consensus::WriteMarker(failover::ToString(a.epoch));
  if (!marker.ok()) {
    return marker.status();
  }
  if (marker.value().timeline != a.timeline) {
    return Status::Error("55000", "the marker was written on another timeline");
  }
  facts_.marker = marker.value();
  return Status::Ok();
}

Status LocalServer::Do(const failover::NudgeStandbys&, const ClusterState&) {
  return consensus::WriteMarker("nudge").status();
}

Status LocalServer::Do(const failover::Checkpoint& a, const ClusterState&) {
  // The agent repeats itself each second. Every request would be one more checkpoint.
  const auto now = static_cast<TimeNs>(shmem::BootTimeNs());
  const bool repeated = a.tag == checkpoint_tag_asked_;
  if (repeated && GetRedoRecPtr() >= checkpoint_from_.value() &&
      now - checkpoint_asked_at_ < kCheckpointAgainAfter) {
    return Status::Ok();
  }
  // Not for the first one after a promotion: the fusion worker has the old primary to recover.
  shared::RosterRegister* fusion = shmem::FusionRegister();
  if (fusion != nullptr && !repeated && gatherer_.last().checkpointed_timeline) {
    ++fusion->checkpoint_wanted;
  }
  checkpoint_tag_asked_ = a.tag;
  checkpoint_asked_at_ = now;
  checkpoint_from_ = repeated ? checkpoint_from_ : gatherer_.last().insert;
  gatherer_.Invalidate();
  return RequestCheckpointNow();
}

// The postmaster restarts itself in place, as a standby, when it finds the order on its way out.
Status LocalServer::Restart(const std::string& reason, StopMode mode) {
  if (step_down_) {
    // The administrator stops the server: it must end, not come back as a standby.
    return Status::Ok();
  }
  identity::DemoteOrder order;
  order.postmaster_pid = static_cast<uint64_t>(PostmasterPid);
  order.boot_id = facts_.boot.value();
  order.reason = reason;
  Status saved = identity::Save(paths_.state_directory + "/" + identity::kDemoteFile, order);
  if (!saved.ok()) {
    return saved;
  }
  ereport(LOG, (errmsg("pgquorum: restarting as a standby: %s", reason.c_str())));
  stop_began_ = static_cast<TimeNs>(shmem::BootTimeNs());
  if (mode == StopMode::kImmediate) {
    // The target of a switchover waits for the end of its stream, and the postmaster would come to
    // the senders after all the sessions.
    for (const WalSenderFact& sender : gatherer_.last().senders) {
      kill(sender.pid, SIGTERM);
    }
  }
  return StopServer(mode);
}

Status LocalServer::RestartOrderly(const std::string& reason) {
  return Restart(reason, StopMode::kFast);
}

Status LocalServer::CloseForGood() {
  return Restart("this node was shut out by a forced quorum");
}

Status LocalServer::Do(const failover::DemoteRestart&, const ClusterState&) {
  shmem::CloseGate();
  // The sessions that a smart shutdown waits for could do nothing any more.
  return step_down_ ? StopServer(StopMode::kFast)
                    : Restart("this node is not the primary any more");
}

Status LocalServer::Repair(identity::Intent::Kind kind, NodeId source, Epoch epoch,
                           const ClusterState& cluster) {
  // A base backup that fails on a file of the source has copied much by then.
  const bool costly =
      kind == identity::Intent::Kind::kReclone && repair_error_.find("denied") != std::string::npos;
  if (boot::IsTransientFailure(repair_error_) &&
      facts_.uptime_s < (costly ? kRecloneAgainAfterS : kTransientRetryAfterS)) {
    return Status::Ok();
  }
  // The postmaster does not carry out what failed that often. Now and then it is tried anew: what
  // was in the way may be gone.
  bool given_up = kind == identity::Intent::Kind::kReclone &&
                  facts_.repair_attempts >= identity::kMaxRecloneAttempts;
  if (given_up && facts_.uptime_s < kRecloneAgainAfterS) {
    return Status::Ok();
  }
  Result<Upstream> upstream =
      UpstreamTo(source, "pgquorum repair of " + identity_.node_name, cluster);
  if (!upstream.ok()) {
    return upstream.status();
  }
  identity::Intent intent;
  intent.kind = kind;
  intent.source_node = cluster.NameOf(source);
  intent.source_conninfo = BuildPrimaryConninfo(upstream.value());
  intent.epoch_generation = epoch.generation;
  intent.epoch_number = epoch.number;
  intent.reason = facts_.detail;
  intent.keep_wal = failover::MustKeepWal(cluster, facts_.history.timeline, source);
  intent.attempts = given_up ? identity::kMaxRecloneAttempts - 1 : facts_.repair_attempts;
  intent.last_error = repair_error_;  // for want of room the next copy is made otherwise
  Status saved = identity::Save(paths_.state_directory + "/" + identity::kIntentFile, intent);
  if (!saved.ok()) {
    return saved;
  }
  facts_.repair_running = true;
  return Restart(kind == identity::Intent::Kind::kRewind ? "rewinding"
                                                         : "taking a new base backup");
}

Status LocalServer::Do(const failover::Rewind& a, const ClusterState& cluster) {
  return Repair(identity::Intent::Kind::kRewind, a.source, a.epoch, cluster);
}

Status LocalServer::Do(const failover::Reclone& a, const ClusterState& cluster) {
  // The primary copies such segments from this node, which it can while this server runs.
  if (cluster.IsPrimaryCluster() && facts_.uptime_s < kHandoverTimeoutS &&
      ArchiveModeInForce() != ArchiveMode::kOff &&
      archive::HasOnlyCopy(cluster, peers_, failover::NodeId(identity_.raft_node_id),
                           facts_.wal_floor)) {
    facts_.detail = "it first hands over WAL that is not archived yet";
    return Status::Ok();
  }
  return Repair(identity::Intent::Kind::kReclone, a.source, a.epoch, cluster);
}

Status LocalServer::Do(const failover::RejectDataDirectory&, const ClusterState&) {
  constexpr char kReason[] = "this node went back in time, as after a revert to a snapshot";
  ereport(LOG, (errmsg("pgquorum: this data directory is not accepted for quorum: %s", kReason)));
  Status rejected = mark_.Reject(kReason);
  if (rejected.ok()) {
    facts_.restored = true;
    shmem::Attach()->boot.restored = 1;
  }
  return rejected;
}

Status LocalServer::Do(const failover::AcceptDataDirectory&, const ClusterState&) {
  // Durable first: after another start nothing else would tell.
  Status accepted = mark_.Accept();
  if (accepted.ok()) {
    facts_.restored = false;
    shmem::Attach()->boot.restored = 0;
    // The counterpart of what was said at the start (extension/boot).
    ereport(LOG, (errmsg("pgquorum: restored data directory accepted for quorum")));
  }
  return accepted;
}

}  // namespace pgquorum::consensus
