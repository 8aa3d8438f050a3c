#include "bgworkers/consensus/member_conninfo.h"
#include "pgcommon/archive_mailbox.h"

extern "C" {
#include "access/xlog.h"
#include "storage/latch.h"
}

#include <algorithm>
#include <utility>

#include "bgworkers/consensus/archive_keeper.h"
#include "bgworkers/consensus/backup_leader.h"
#include "bgworkers/consensus/postgres/postgres_archive.h"
#include "bgworkers/consensus/postgres/postgres_guard.h"
#include "bgworkers/consensus/wall_clock.h"
#include "backup/archive/quorum_replay.h"
#include "backup/records.h"
#include "cluster/failover/feature_level.h"
#include "sqlstates.h"

namespace pgquorum::consensus {
namespace {

constexpr failover::TimeNs kArchiveSlotInterval = 1000 * failover::kMs;
constexpr failover::TimeNs kProposeAgainAfter = 1000 * failover::kMs;
// A primary that archives moves the record to its timeline at once.
constexpr failover::TimeNs kPrimaryFollowsWithin = 5000 * failover::kMs;
// Of a shutdown: within the minute that pg_ctl waits.
constexpr failover::TimeNs kArchiveDrainTimeout = 30'000 * failover::kMs;
constexpr failover::TimeNs kDrainQuorumTimeout = 5000 * failover::kMs;

bool IsSettledHistory(const failover::ClusterState& cluster, const failover::History& history) {
  const failover::Appointment& appointment = cluster.appointment();
  return cluster.IsPrimaryCluster() && appointment.settled && !cluster.recruiting() &&
         history.timeline == appointment.timeline && !history.ancestors.empty();
}

}  // namespace

// A record that a failover cuts off may reach back into a segment that the quorum has whole. So a
// segment is safe only when the end of a record at or after its own end is.
Lsn ArchiveKeeper::Confirmed(const Inputs& in) {
  const failover::ClusterState& cluster = in.state.cluster;
  const failover::History& history = in.pg.history;
  // The other cluster sends only what its quorum has.
  if (leads_standby_ && history.timeline == cluster.appointment().timeline &&
      !history.ancestors.empty()) {
    const Lsn replayed = in.pg.replay.end;
    return std::clamp(StandbyArchiveLimit(in.state).value_or(replayed), Lsn(1),
                      std::max(replayed, Lsn(1)));
  }
  if (!IsSettledHistory(cluster, history) || (!in.pg.in_recovery && !in.primary)) {
    return {};
  }
  const Lsn fork = history.ancestors.back().end;
  if (in.pg.in_recovery) {
    return std::max(fork,
                    archive::QuorumReplay(cluster.appointment(), cluster.rule(), in.state.peers));
  }
  const Lsn confirmed =
      std::max(fork, surviving_.Look(history, in.pg.insert, QuorumFlush(in.pg.flush)).lsn);
  // An idle server leaves the last records of an open transaction unflushed for many seconds.
  if (archive::SegmentStart(in.pg.flush, in.pg.control.wal_segment_size) > confirmed &&
      in.pg.insert > in.pg.flush) {
    RequestWalFlush(in.pg.insert);
  }
  return confirmed;
}

archive::Facts ArchiveKeeper::GatherFacts(const Inputs& in) {
  const failover::ClusterState& cluster = in.state.cluster;
  archive::Facts facts;
  facts.now = in.now;
  facts.unix_us = UnixMicroseconds();
  facts.segment_size = in.pg.control.wal_segment_size;
  facts.max_hold = static_cast<uint64_t>(cluster.settings().backup_max_wal_hold);
  facts.stall_timeout = cluster.settings().backup_stall_timeout;
  facts.history = in.pg.history;
  facts.confirmed = Confirmed(in);
  facts.primary = (in.primary || leads_standby_) && facts.confirmed;
  facts.records =
      facts.primary &&
      failover::CheckMembersSupport(failover::PutRecord(), cluster, in.state.peers).ok();
  facts.always = ArchiveModeInForce() == ArchiveMode::kAlways;
  facts.unmarked = ArchiveModeInForce() == ArchiveMode::kOff || (leads_standby_ && !facts.always);
  facts.paused = facts.primary && !leads_standby_ && !in.gate_open;
  facts.progress = archive::ReadProgress(cluster.records());
  for (const auto& [id, member] : cluster.members()) {
    if (facts.records && member.data() && id != in.state.self) {
      facts.peers.push_back({id, member.info.name, in.state.FreshReport(id)});
    }
  }
  return facts;
}

void ArchiveKeeper::HoldWal(const Inputs& in, Lsn from) {
  const Status held = HoldWalForArchive(from);
  const bool starting = held.sqlstate() == sqlstate::kCannotConnectNow;
  slot_error_ = held.ok() || starting ? "" : held.message();
  slot_due_ = held.ok() && resting_ ? failover::kNever : in.now + kArchiveSlotInterval;
}

bool ArchiveKeeper::Survey(const archive::Facts& facts, const std::string& offered) {
  if (!policy_.NeedsSurvey(facts)) {
    return true;
  }
  const Result<archive::Listing> listing = ListWalDirectory();
  survey_error_ = listing.ok() ? "" : listing.status().message();
  if (!listing.ok()) {
    return false;
  }
  for (const std::string& file : policy_.Survey(facts, listing.value())) {
    if (file != offered) {
      MarkArchived(file);
    }
  }
  return true;
}

void ArchiveKeeper::Answer(const Inputs& in, const archive::Task& task, uint64_t request,
                           int32_t procno) {
  if (task.kind == archive::TaskKind::kWait) {
    return;
  }
  shared::ArchiveTask answer = {};
  answer.request = request;
  answer.kind = task.kind;
  answer.file.Set(task.file);
  if (const failover::Member* source = in.state.cluster.FindMember(task.source)) {
    answer.source.Set(source->info.name);
    answer.conninfo.Set(MemberConninfo(in.state.cluster, *source, archive::kFetchApplication));
  }
  if (const auto repository = backup::ReadRepository(in.state.cluster.records());
      repository && (in.primary || leads_standby_)) {
    answer.repository_config.Set(repository->ConfigPath(in.state_directory));
    answer.second_config.Set(repository->SecondConfigPath(in.state_directory));
    answer.stanza.Set(repository->stanza);
  }
  mailbox_->task.Publish(answer);
  SetLatch(&ProcGlobal->allProcs[procno].procLatch);
}

std::optional<failover::PutRecord> ArchiveKeeper::Record(const Inputs& in,
                                                         const archive::Facts& facts) {
  const std::optional<archive::Progress> next = policy_.Update(facts);
  if (!next || proposing_ || in.now < propose_due_) {
    return std::nullopt;
  }
  if (facts.progress && next->gap_serial != facts.progress->gap_serial) {
    ereport(WARNING, (errmsg("pgquorum: the WAL archive has a gap from %s to %s",
                             failover::ToString(next->gaps.back().start).c_str(),
                             failover::ToString(next->gaps.back().end).c_str()),
                      errhint("See system.wal_archive_gaps, and take a new base backup.")));
  }
  proposing_ = true;
  const failover::Record* stored =
      in.state.cluster.records().Find(archive::kRecordSpace, archive::kProgressKey);
  return failover::PutRecord{archive::kRecordSpace, archive::kProgressKey, archive::Encode(*next),
                             stored == nullptr ? 0 : stored->version,
                             in.state.cluster.appointment().epoch};
}

void ArchiveKeeper::Proposed(const Status& outcome, failover::TimeNs now) {
  proposing_ = false;
  if (!outcome.ok()) {
    propose_due_ = now + kProposeAgainAfter;
    ereport(LOG, (errmsg("pgquorum: could not record the progress of the WAL archive: %s",
                         outcome.message().c_str())));
  }
}

std::string ArchiveKeeper::FindProblem(const Inputs& in, const archive::Facts& facts) {
  if (followed_at_ == 0 || !facts.confirmed || !facts.progress ||
      facts.progress->history.timeline == facts.history.timeline) {
    followed_at_ = in.now;
  }
  for (const std::string& problem :
       {survey_error_, slot_error_, worker_error_, policy_.problem()}) {
    if (!problem.empty()) {
      return problem;
    }
  }
  if (in.pg.in_recovery && !facts.always && !facts.unmarked &&
      in.now - followed_at_ >= kPrimaryFollowsWithin) {
    return "archive_mode is enabled here, but not on the primary";
  }
  if (facts.primary && facts.progress && !facts.progress->gaps.empty() &&
      facts.progress->gaps.back().serial >
          archive::ReadAcknowledgedGap(in.state.cluster.records())) {
    return "it has a gap; take a base backup, then call system.acknowledge_archive_gaps()";
  }
  return "";
}

// Whether there is nowhere to archive to.
bool ArchiveKeeper::Rest(const Inputs& in) {
  const bool off = ArchiveModeInForce() == ArchiveMode::kOff;
  const bool has_repository = backup::ReadRepository(in.state.cluster.records()).has_value();
  const bool rests = off && !has_repository;
  const bool leads_standby =
      has_repository && !in.state.cluster.IsPrimaryCluster() && LeadsBackups(in.state);
  if (resting_ != rests || leads_standby_ != leads_standby) {
    resting_ = rests;
    leads_standby_ = leads_standby;
    slot_due_ = 0;
    policy_ = {};
    warning_.clear();
  }
  const bool needs_worker =
      leads_standby ? ArchiveModeInForce() != ArchiveMode::kAlways : off && !rests && in.primary;
  worker_error_ = worker_.Keep(needs_worker, in.now).message();
  if (rests && in.now >= slot_due_) {
    HoldWal(in, Lsn());
  }
  return rests;
}

void ArchiveKeeper::Serve(const Inputs& in, const archive::Facts& facts,
                          const shared::ArchiveRequest& request, const std::string& offered) {
  if (std::exchange(seen_request_, std::max(seen_request_, request.id)) < request.id &&
      request.finished != archive::TaskKind::kWait) {
    policy_.Finish({request.finished, std::string(request.file.view())}, offered, request.outcome,
                   std::string(request.error.view()), facts);
  }
  shared::ArchiveTask answered = {};
  mailbox_->task.Read(answered);
  if (!offered.empty() && answered.request != request.id) {
    Answer(in, policy_.Next(facts, offered), request.id, request.procno);
  }
}

bool ArchiveKeeper::Drain(failover::TimeNs now) {
  const Lsn last = archived_ ? LastImportantRecord() : Lsn();
  if (!last || last < archived_) {
    return false;
  }
  drain_began_ = drain_began_ == 0 ? now : drain_began_;
  if (advances_ && last >= drain_end_) {
    drain_end_ = EndSegment();
  }
  if (advances_ &&
      now - drain_began_ < (confirmed_ > last ? kArchiveDrainTimeout : kDrainQuorumTimeout)) {
    return true;
  }
  ereport(
      WARNING,
      (errmsg("pgquorum: shutting down with WAL from %s on that is not archived",
              failover::ToString(archived_).c_str()),
       errhint("The next primary archives it. To stop a whole cluster, stop its primary first.")));
  return false;
}

std::optional<failover::PutRecord> ArchiveKeeper::Step(const Inputs& in) {
  archived_ = Lsn();
  if (Rest(in)) {
    return std::nullopt;
  }
  if (in.pg.control.wal_segment_size == 0 || !in.pg.history.end ||
      (mailbox_ == nullptr && !Guarded("could not attach to the archiver", [this] {
                                 mailbox_ = shared::AttachArchiveMailbox();
                               }).ok())) {
    return std::nullopt;
  }
  const archive::Facts facts = GatherFacts(in);
  if (facts.records && facts.progress && in.primary) {
    archived_ = facts.progress->position();
    confirmed_ = facts.confirmed;
    advances_ = !facts.paused && policy_.problem().empty();
  }
  if (facts.progress && in.now >= slot_due_) {
    HoldWal(in, archive::HoldFrom(facts.progress->position(), facts.history.end, facts.max_hold,
                                  facts.segment_size));
  }
  const std::string problem = FindProblem(in, facts);
  if (std::string warning = problem.empty() ? "" : archive::kWarningPrefix + problem;
      warning != warning_) {
    warning_ = std::move(warning);
    if (!warning_.empty()) {
      ereport(WARNING, (errmsg("pgquorum: %s", warning_.c_str())));
    }
  }
  // On a standby the archiver runs only with archive_mode = always.
  shared::ArchiveRequest request = {};
  mailbox_->request.Read(request);
  std::string offered(request.offered.view());
  if (offered == shared::kAnyFile) {
    offered = facts.records && facts.progress
                  ? archive::SegmentFileName(facts.history, facts.progress->position(),
                                             facts.segment_size)
                  : "";
  }
  if (!facts.confirmed || !(facts.primary || facts.always) || !Survey(facts, offered)) {
    return std::nullopt;
  }
  Serve(in, facts, request, offered);
  return Record(in, facts);
}

}  // namespace pgquorum::consensus
