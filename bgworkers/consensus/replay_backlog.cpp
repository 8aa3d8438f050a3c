#include "bgworkers/consensus/replay_backlog.h"

#include "pgcommon/pg.h"

#include <algorithm>
#include <utility>

namespace pgquorum::consensus {
namespace {

using failover::kMs;
using failover::TimeNs;

// A standby that ends its replay within this stays a candidate.
constexpr TimeNs kReplayPatience = 1000 * kMs;

uint32_t Milliseconds(TimeNs time) {
  return static_cast<uint32_t>(std::min<TimeNs>(time / kMs, UINT32_MAX));
}

}  // namespace

void ReplayBacklog::Measure(const PostgresFacts& pg, bool stopped, failover::LocalFacts& facts) {
  if (!stopped) {
    stopped_since_ = 0;
    scan_ = WalEndScan();
    end_.reset();
  } else if (stopped_since_ == 0) {
    stopped_since_ = pg.gathered_at_ns;
  } else if (pg.gathered_at_ns - stopped_since_ >= kReplayPatience && !end_) {
    end_ = scan_.Poll(pg.history);
  }
  facts.unreplayed = end_;
  if (end_ && !facts.boot_end) {
    facts.boot_end = end_->end;  // only the worker has restarted
  }
}

void ReplayBacklog::Follow(const PostgresFacts& pg, const PostgresSettings& settings,
                           const std::string& data_directory) {
  const std::optional<failover::History> end = std::exchange(end_, std::nullopt);
  if (!end) {
    return;
  }
  ereport(LOG, (errmsg("pgquorum: replay is at %s of %s; this worker receives WAL until it has "
                       "caught up",
                       failover::ToString(pg.history.end).c_str(),
                       failover::ToString(end->end).c_str())));
  flushed_ = {end->timeline, end->end};
  backlog_end_ = end->end;
  flushed_at_ = receiving_since_ = pg.gathered_at_ns;
  receiver_ = std::make_unique<BacklogReceiver>(
      BacklogReceiver::Options{settings.primary_conninfo, settings.primary_slot_name,
                               data_directory, pg.control.wal_segment_size, flushed_});
}

void ReplayBacklog::StopReceiver() {
  if (receiver_) {
    receiver_->Stop();
  }
}

void ReplayBacklog::ReportReceiver(const PostgresFacts& pg, int32_t startup_pid,
                                   failover::LocalFacts& facts) {
  if (receiver_) {
    const BacklogReceiver::Progress progress = receiver_->progress();
    if (progress.flushed > flushed_) {
      flushed_ = progress.flushed;
      flushed_at_ = pg.gathered_at_ns;
    }
    if (std::exchange(error_, progress.error) != progress.error) {
      facts.detail = error_.empty() ? "" : "could not receive WAL: " + error_;
      if (!error_.empty()) {
        ereport(LOG, (errmsg("pgquorum: %s", facts.detail.c_str())));
      }
    }
    receiver_->NoteReplayed(pg.replay.end);
    // PostgreSQL also starts a receiver before that: for a changed upstream, and at the end of an
    // older timeline.
    const bool caught_up = pg.replay.end >= backlog_end_ &&
                           pg.replay.timeline >= flushed_.timeline &&
                           (pg.receiver.running || ReplayAwaitsWal(startup_pid));
    if (caught_up || !pg.in_recovery) {
      receiver_->Stop();
    }
    if (!progress.running) {
      receiver_.reset();
    }
    facts.receiver_running = true;
    facts.receiver_streaming = progress.streaming;
    facts.readiness.receiver_connecting = !progress.streaming;
    facts.receive_age_ms = Milliseconds(pg.gathered_at_ns - flushed_at_);
    // No more is known of when the record that is being replayed arrived.
    facts.replay_lag_ms =
        std::max(facts.replay_lag_ms, Milliseconds(pg.gathered_at_ns - receiving_since_));
  }
  if (flushed_ > failover::Position{facts.receive_timeline, facts.receive_lsn}) {
    facts.receive_timeline = flushed_.timeline;
    facts.receive_lsn = flushed_.lsn;
  }
}

}  // namespace pgquorum::consensus
