#include "pgcommon/pg.h"

extern "C" {
#include "miscadmin.h"
#include "postmaster/postmaster.h"
#include "replication/walreceiver.h"
#include "storage/proc.h"
#include "utils/timestamp.h"
}

#include <algorithm>
#include <utility>

#include "base/bytes.h"
#include "bgworkers/consensus/local_server.h"
#include "bgworkers/consensus/file_repairs.h"
#include "bgworkers/consensus/postgres/postgres_guard.h"
#include "bgworkers/consensus/readiness.h"
#include "cluster/policy/health_policy.h"
#include "base/storage/files.h"
#include "cluster/identity/repair_failure.h"
#include "pgcommon/fusion_register.h"
#include "pgcommon/router_memory.h"
#include "pgcommon/shmem.h"

namespace pgquorum::consensus {

using failover::ClusterState;
using failover::Epoch;
using failover::NodeId;
using failover::PgState;
using failover::TimeNs;

namespace {

// How long replay may take to its end before the queries that could hold it up are cancelled.
constexpr TimeNs kReplayPatience = 100 * failover::kMs;
// While replay is seen to wait for queries: how often they are cancelled, and when terminated.
constexpr TimeNs kCancelInterval = 10 * failover::kMs;
constexpr TimeNs kTerminateAfter = 400 * failover::kMs;

// A generation above every one that a process of this boot has seen: a restarted worker must not
// take an old list for its own.
uint64_t HighestSeenGeneration() {
  shared::Root* root = shmem::Attach();
  uint64_t highest = 0;
  for (uint32_t i = 0; root != nullptr && i < root->process_slots; ++i) {
    highest = std::max(highest, root->processes()[i].sync_generation.load());
  }
  return highest;
}

}  // namespace

LocalServer::LocalServer(Paths paths, const identity::NodeIdentity& identity, bool tls,
                         const failover::PeerViews& peers)
    : paths_(std::move(paths)),
      identity_(identity),
      tls_(tls),
      peers_(peers),
      settings_file_(paths_.data_directory),
      pledge_file_(paths_.state_directory + "/pledge", identity.cluster_id),
      mark_(paths_.state_directory + "/" + identity::kMarkFile) {
  settings_.sync_generation = HighestSeenGeneration();
}

Status LocalServer::Open() {
  facts_.witness = identity_.witness;
  const shared::Boot& boot = shmem::Attach()->boot;
  facts_.boot = failover::BootId(boot.boot_id);
  facts_.readiness.port = static_cast<uint16_t>(PostPortNumber);
  if (facts_.witness) {
    return Status::Ok();
  }
  // A worker that was restarted alone finds a server at work: a standby is told its upstream anew
  // by the agent, but a primary's list stays as it is, for emptying it would release every waiter.
  settings_.synchronous_standby_names = SettingInForce("synchronous_standby_names");
  list_text_ = settings_.synchronous_standby_names;
  settings_.lift_replay_delay = true;
  // The start has kept it, and only a current cluster state may change it.
  facts_.apply_delay_ms = settings_.apply_delay_ms = ApplyDelayInForceMs();
  config_fallback_.Remove();
  Status applied = ApplySettings();
  if (!applied.ok()) {
    return applied;
  }
  facts_.restored = boot.restored != 0;
  facts_.repair_attempts = boot.intent_outcome == shared::IntentOutcome::kFailed
                               ? std::max(1U, boot.intent_attempts)
                               : 0;
  if (boot.mode == shared::Mode::kClosed) {
    facts_.quarantine = std::string(boot.closed_reason.view());
  }
  if (boot.intent_outcome == shared::IntentOutcome::kFailed) {
    Result<identity::Intent> failed =
        identity::Load<identity::Intent>(paths_.state_directory + "/" + identity::kIntentFile);
    facts_.repair_failed = true;
    repair_error_ = failed.ok() ? failed.value().last_error : "";
    if (boot::IsTransientFailure(repair_error_)) {
      facts_.repair_attempts = 0;  // no reason for a full copy
    }
  }
  // A repair that failed at this start, and left the directory as it was, is over: from now on this
  // node may acknowledge, and a later start must not give up what it has acknowledged. Where it is
  // still needed, it is ordered again.
  Status status = identity::RemoveFileDurably(paths_.state_directory + "/" + identity::kIntentFile);
  if (status.ok() && boot.mode == shared::Mode::kMember) {
    status = ReadStateFiles();
  }
  if (!status.ok()) {
    facts_.quarantine = status.message();
  }
  return status;
}

void LocalServer::TakeTimelines(const identity::Timelines& durable) {
  timelines_ = durable;
  facts_.foreign_timeline = failover::Timeline(durable.foreign);
  facts_.ordered_timeline = failover::Timeline(durable.ordered);
  facts_.readable_timeline = failover::Timeline(durable.readable);
  shared::Gate& gate = shmem::Attach()->gate;
  gate.ordered_timeline = durable.ordered;
  gate.wal_vouched = durable.foreign == 0 ? 1 : 0;
}

Status LocalServer::ReadStateFiles() {
  if (Status marked = mark_.Open(); !marked.ok()) {
    return marked;
  }
  if (mark_.restored() == identity::kDamagedMark) {
    NoteFileRepair(paths_.state_directory + "/" + identity::kMarkFile,
                   "it was damaged, so the node catches up before it counts again");
  }
  Result<identity::Timelines> timelines = identity::Load<identity::Timelines>(TimelinesFile());
  if (!timelines.ok()) {
    return timelines.status();
  }
  TakeTimelines(timelines.value());
  Result<std::optional<std::string>> pledge = pledge_file_.Read();
  if (!pledge.ok() || !pledge.value()) {
    return pledge.status();
  }
  ByteReader in(*pledge.value());
  facts_.pledge_epoch.number = in.U64();
  facts_.pledge_epoch.generation = in.U64();
  return in.ok() ? Status::Ok()
                 : Status::Error("XX001", "the pledge file contains no valid pledge");
}

const failover::LocalFacts& LocalServer::Refresh(TimeNs now) {
  if (facts_.witness) {
    // Of its server, which holds nothing of the cluster, no more than this is anybody's business:
    // its timelines and positions mean nothing to the others.
    facts_.uptime_s = static_cast<uint64_t>((GetCurrentTimestamp() - PgStartTime) / USECS_PER_SEC);
    return facts_;
  }
  if (checkpoint_tag_asked_ != facts_.checkpoint_tag) {
    gatherer_.InvalidateControl();
  }
  // Disks of one size fill up together: the room here may decide on a failover.
  if (std::ranges::any_of(peers_, [](const auto& peer) {
        return peer.second.connected && peer.second.report && !peer.second.report->wal_writable;
      })) {
    gatherer_.InvalidateDisk();
  }
  const PostgresFacts& pg = gatherer_.Gather();
  RefreshRole(pg);
  RefreshReplay(pg);
  RefreshDelay(now);
  ResolveConflicts(now);
  RefreshMark(pg, now);
  RestartLostReplay(pg);
  ReadAhead(pg);
  ResumeZeroFill(now);
  RefreshStreaming(pg);
  RefreshPromotion(pg);
  RefreshList(pg);
  RefreshHealth(pg, now);
  facts_.warning = LacksStandbys(pg, list_.g) ? kCommitsWait : warning_;
  if (!repair_error_.empty()) {
    facts_.detail = repair_error_;
  }
  return facts_;
}

void LocalServer::RefreshRole(const PostgresFacts& pg) {
  if (stop_began_ != 0) {
    facts_.pg = PgState::kStopping;
  } else if (!pg.in_recovery) {
    facts_.pg = PgState::kPrimary;
  } else if (promotion_.state() == Promotion::State::kRunning || pg.promote_triggered) {
    facts_.pg = PgState::kPromoting;
  } else {
    // After a rewind or a base backup a server may be consistent only with WAL that it does not
    // have yet: at the end of its own it is a standby that needs an upstream, not one that still
    // starts.
    reached_local_end_ = reached_local_end_ || facts_.replay_settled;
    facts_.pg =
        pg.hot_standby_active || reached_local_end_ ? PgState::kStandby : PgState::kStarting;
  }
  // A promotion before the consistent point ends the server.
  const bool unready = facts_.pg == PgState::kStandby && !pg.hot_standby_active;
  facts_.readiness.obstacle = unready && obstacle_.empty()
                                  ? "its recovery has not reached a state that can serve queries"
                                  : obstacle_;
  if (facts_.readiness.obstacle.empty()) {
    facts_.readiness.obstacle = failover_slots_.obstacle();
  }
  if (cannot_fork_) {
    facts_.readiness.obstacle =
        "it cannot start a process for a new connection; check its limits of processes and memory";
  }
  if (step_down_) {
    facts_.readiness.obstacle = "it is being shut down";
  }
  facts_.history = pg.history;
  facts_.newest_timeline = pg.newest_known;
  facts_.wal_floor = pg.wal_floor;
  facts_.checkpointed = pg.control.checkpoint_timeline;
  const shared::RosterRegister* fusion = shmem::FusionRegister();
  if (!pg.in_recovery && checkpoint_tag_asked_ != facts_.checkpoint_tag &&
      (fusion == nullptr || fusion->checkpoint_done == fusion->checkpoint_wanted) &&
      pg.control.checkpoint_redo >= checkpoint_from_) {
    facts_.checkpoint_tag = checkpoint_tag_asked_;
  }
  const shared::Gate& gate = shmem::Attach()->gate;
  facts_.gate_open = shmem::GateIsOpen();
  facts_.admission = gate.admit.load() == static_cast<uint32_t>(shared::Admit::kClients)
                         ? failover::Admission::kClients
                         : failover::Admission::kAdministrators;
  facts_.commits_in_flight = static_cast<uint32_t>(std::max<int64_t>(0, shmem::Waiters()));
}

// The startup process is who starts and ends receivers: a change of upstream holds when it has read
// it.
bool LocalServer::StartupProcessFollows() const {
  if (gatherer_.startup_pid() == 0) {
    return true;
  }
  shared::Root* root = shmem::Attach();
  for (uint32_t i = 0; i < root->process_slots; ++i) {
    const shared::ProcessSlot& slot = root->processes()[i];
    if (slot.pid.load() == gatherer_.startup_pid()) {
      return slot.sync_generation.load() >= settings_.sync_generation;
    }
  }
  return false;
}

void LocalServer::RefreshReplay(const PostgresFacts& pg) {
  Status in_force_status = settings_file_.CheckInForce();
  bool in_force = in_force_status.ok() && (!pg.in_recovery || StartupProcessFollows());
  if (!in_force) {
    facts_.detail = in_force_status.ok() ? "the startup process has not read its configuration yet"
                                         : in_force_status.message();
  }
  if (!in_force_status.ok() && pg.in_recovery) {
    config_fallback_.UseIfBroken();
  }
  if (in_force) {
    facts_.upstream = wanted_upstream_;
    facts_.upstream_timeline = wanted_upstream_timeline_;
    facts_.replays_archive = !settings_.restore_command.empty();
  }
  facts_.receiver_running = pg.receiver.running;
  facts_.receiver_streaming = pg.receiver.streaming && pg.receiver.connected;
  facts_.readiness.receiver_connecting = pg.receiver.running && !pg.receiver.connected;
  facts_.readiness.replay_paused = pg.replay.paused;
  if (const uint32_t client = shmem::RouterMemory().replay_held_by; client != 0) {
    facts_.detail = consensus::kReplayHeld + std::to_string(client);
  } else if (facts_.detail.starts_with(consensus::kReplayHeld)) {
    facts_.detail.clear();
  }
  if (pg.receiver.flushed_moved) {
    facts_.receive_timeline = pg.receiver.timeline;
    facts_.receive_lsn = pg.receiver.flushed;
  }
  facts_.receive_age_ms =
      pg.receiver.wal_age_ms < 0 ? 0 : static_cast<uint32_t>(pg.receiver.wal_age_ms);
  facts_.replay_lag_ms = static_cast<uint32_t>(std::min<int64_t>(pg.replay.lag_ms, UINT32_MAX));
  backlog_.ReportReceiver(pg, gatherer_.startup_pid(), facts_);
  facts_.replay_settled = false;
  const bool detached = pg.in_recovery && in_force && !facts_.upstream && !facts_.replays_archive &&
                        !backlog_.receiving();
  if (detached) {
    RefreshReplayEnd(pg);
  } else {
    replay_end_.Reset();
  }
  // Whether the directory was restored shows only at the first end of replay.
  backlog_.Measure(pg,
                   detached && !facts_.receiver_running && !facts_.replay_settled &&
                       facts_.apply_delay_ms == 0 && pg.hot_standby_active &&
                       shmem::Attach()->boot.mark_compared != 0,
                   facts_);
}

void LocalServer::RefreshReplayEnd(const PostgresFacts& pg) {
  const auto now = static_cast<TimeNs>(shmem::BootTimeNs());
  if (replay_end_.Poll(pg, gatherer_.startup_pid())) {
    settle_asked_ = 0;
    facts_.replay_settled = true;
    failover::Position position = replay_end_.position();
    facts_.history.end = position.lsn;
    // After a crash the receiver may have run before this worker. A later end only asks for more.
    if (!facts_.boot_end) {
      facts_.boot_end = position.lsn;
    }
  } else {
    facts_.detail = replay_end_.obstacle();
    if (settle_asked_ != 0 && now - settle_asked_ > kReplayPatience &&
        ReplayAwaitsQuery(gatherer_.startup_pid())) {
      settle_asked_ = now;
      Result<int> cancelled = CancelReplayConflicts();
      if (cancelled.ok() && cancelled.value() > 0) {
        ereport(LOG, (errmsg("pgquorum: cancelled %d queries that replay waited for",
                             cancelled.value())));
      }
    }
  }
}

// A standby that was told to follow nobody is needed for a change of the primary. While it waits
// for a query it does not even read that it was told so.
void LocalServer::ResolveConflicts(TimeNs now) {
  const int32_t startup = gatherer_.startup_pid();
  if (wanted_upstream_ || facts_.apply_delay_ms != 0 || !ReplayAwaitsQuery(startup)) {
    conflict_since_ = 0;
    return;
  }
  const bool first = conflict_since_ == 0;
  if (first) {
    conflict_since_ = now;
  } else if (now < cancel_due_) {
    return;
  }
  cancel_due_ = now + kCancelInterval;
  const Result<int> cancelled = CancelReplayConflicts(now - conflict_since_ >= kTerminateAfter);
  if (first && cancelled.ok() && cancelled.value() > 0) {
    ereport(LOG,
            (errmsg("pgquorum: cancelled %d queries that replay waited for", cancelled.value())));
  }
  InterruptConflictWait(startup);
}

// Does the directory hold what this node is known to have had? Asked once a boot, before anything
// was received; what is decided stays until the directory is replaced or accepted. Then, and only
// then, the mark moves on.
void LocalServer::RefreshMark(const PostgresFacts& pg, TimeNs now) {
  shared::Boot& boot = shmem::Attach()->boot;
  if (boot.mode != shared::Mode::kMember) {
    return;
  }
  if (boot.mark_compared == 0) {
    if (!facts_.replay_settled) {
      return;
    }
    boot.mark_compared = 1;
    const std::string why = facts_.restored ? "" : WhyWalIsShort(facts_.history, mark_.position());
    if (!why.empty()) {
      boot.restored = 1;
      facts_.restored = true;
      ereport(LOG, (errmsg("pgquorum: this data directory is not accepted for quorum: %s",
                           why.c_str())));
    }
  }
  // The next boot believes that the cluster began the mark's timeline.
  const bool by_hand = !pg.in_recovery && pg.history.timeline.value() != timelines_.ordered;
  if (!facts_.restored && !by_hand) {
    mark_.Note(surviving_.Look(facts_.history, pg.insert, pg.flush), now);
  }
  if (Status failed = mark_.TakeError(); !failed.ok()) {
    ereport(LOG, (errmsg("pgquorum: durable LSN watermark: %s", failed.message().c_str())));
  }
}

void LocalServer::RefreshStreaming(const PostgresFacts& pg) {
  StreamLook look;
  look.now = static_cast<TimeNs>(pg.gathered_at_ns);
  look.upstream_set = pg.in_recovery && facts_.upstream && !backlog_.receiving();
  look.segment_size = pg.control.wal_segment_size;
  look.upstream_floor = upstream_floor_;
  look.asked_from = pg.receiver.start;
  look.flushed = pg.receiver.flushed_moved ? pg.receiver.flushed : Lsn();
  look.replayed = pg.replay.end;
  look.receiver_pid = pg.receiver.pid;
  look.answered = pg.receiver.answered;
  look.replay_awaits_wal = !pg.replay.paused && ReplayAwaitsWal(gatherer_.startup_pid());
  const failover::StreamError before = facts_.stream_error;
  facts_.stream_error = stream_judge_.Look(look);
  if (facts_.stream_error == before) {
    return;
  }
  if (facts_.stream_error == failover::StreamError::kWalRecycled) {
    ereport(LOG, (errmsg("pgquorum: the upstream has removed WAL that this standby needs")));
  } else if (facts_.stream_error == failover::StreamError::kDiverged) {
    ereport(LOG, (errmsg("pgquorum: WAL from the upstream server diverges from the local WAL")));
  }
}

void LocalServer::RefreshList(const PostgresFacts& pg) {
  if (!list_.epoch) {
    return;
  }
  if (!list_.in_force || (list_.of_standby && !pg.in_recovery)) {
    // The fallback reaches none of the processes that commits depend on.
    bool mine = settings_file_.CheckInForce().ok() && !config_fallback_.in_use();
    // On a standby nobody waits for the list yet: what this process has read is what counts. Once
    // it is promoted everybody must have read it, the senders that were there before included.
    if (list_.of_standby) {
      facts_.list_epoch = Epoch();
    }
    list_.of_standby = pg.in_recovery;
    list_.in_force =
        mine && (pg.in_recovery || shmem::SyncGenerationInForce(list_.generation, list_.g == 0));
    if (list_.in_force) {
      // Read now: what was released under the list of before may be above what was gathered.
      list_.confirm_after = pg.in_recovery ? Lsn() : InsertedEnd();
      shmem::AcceptLists({list_text_});
    }
  }
  if (list_.in_force && !list_.confirmed && !pg.in_recovery) {
    if (!list_.confirm_after) {
      list_.confirm_after = InsertedEnd();
    }
    uint32_t flushed = 0;
    for (const WalSenderFact& sender : pg.senders) {
      bool named = std::find(list_.names.begin(), list_.names.end(), sender.application_name) !=
                   list_.names.end();
      flushed += named && sender.flush >= list_.confirm_after ? 1 : 0;
    }
    list_.confirmed = flushed >= list_.g;
  }
  if (list_.in_force) {
    facts_.list_epoch = list_.epoch;
    facts_.list_version = list_.version;
    facts_.list_confirmed = list_.confirmed;
  }
}

void LocalServer::UpdateGate(TimeNs lease_deadline, const ClusterState& cluster) {
  lease_deadline_ = lease_deadline;
  if (!shmem::GateIsOpen()) {
    // Commits that a switchover lets finish need the lease for their answer.
    if (facts_.pg == PgState::kPrimary && cluster.rule().epoch == gate_.epoch) {
      shmem::RenewLease(static_cast<uint64_t>(std::max<TimeNs>(0, lease_deadline)));
    }
    return;
  }
  if (!PutGate(cluster.rule()).ok()) {
    // A later epoch is in the log than the one this gate was opened for.
    shmem::CloseGate();
  }
}

}  // namespace pgquorum::consensus
