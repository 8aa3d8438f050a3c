// The promotion, and what keeps it and the standbys' way to the new timeline short
// (docs/design/0021-failover.md).
#include "pgcommon/pg.h"

#include <algorithm>
#include <csignal>

#include "bgworkers/consensus/local_server.h"
#include "bgworkers/consensus/postgres/postgres_wal.h"
#include "pgcommon/shmem.h"

namespace pgquorum::consensus {

Status LocalServer::BeginPromotion(failover::Timeline timeline) {
  const PostgresFacts& pg = gatherer_.last();
  // A sender may still be reading the part of a record that was received.
  const Lsn used = std::max(pg.replay.end, pg.receiver.flushed);
  if (const uint32_t size = pg.control.wal_segment_size; size != 0 && facts_.replay_settled) {
    const Result<int> spares =
        HandOverSpareSegments(paths_.data_directory, used.value() / size, timeline, size);
    if (!spares.ok()) {  // the promotion sees to the rest
      ereport(LOG, (errmsg("pgquorum: %s", spares.status().message().c_str())));
    }
  }
  promotion_ = Promotion();
  Status begun = promotion_.Begin(facts_.history.timeline, timeline);
  if (begun.ok()) {
    // The postmaster would pass it on only after it has reloaded its certificates.
    SignalStartupProcess(gatherer_.startup_pid(), SIGUSR2);
  }
  return begun;
}

void LocalServer::RefreshPromotion(const PostgresFacts& pg) {
  if (promotion_.state() != Promotion::State::kRunning) {
    return;
  }
  WriteOutNewSegment(paths_.data_directory, gatherer_.startup_pid());
  switch (promotion_.Poll()) {
    case Promotion::State::kDone:
      gatherer_.Invalidate();
      // Primary with the next look, which reads the new history.
      facts_.pg = failover::PgState::kPromoting;
      break;
    case Promotion::State::kFailed:
      ereport(LOG,
              (errmsg("pgquorum: promotion failed: %s", promotion_.error().message().c_str())));
      facts_.detail = promotion_.error().message();
      // Out of recovery on a timeline that no entry assigned: a writer that must not be.
      if (!pg.in_recovery) {
        shmem::CloseGate();
        Status stopped = Restart("promoted on a timeline that was not assigned");
        if (!stopped.ok()) {
          ereport(LOG, (errmsg("pgquorum: could not stop: %s", stopped.message().c_str())));
        }
      }
      break;
    default:
      break;
  }
}

// Until this standby has the first segment of a new timeline nobody can write, and to fill that
// file with zeros takes as long as the promotion. Without room a write into a hole would be fatal.
void LocalServer::SuspendZeroFill(const failover::Appointment& appointment) {
  settings_.skip_zero_fill = wanted_upstream_timeline_ && !appointment.settled &&
                             facts_.wal_writable &&
                             (settings_.skip_zero_fill || IsUnset("wal_init_zero"));
}

void LocalServer::ResumeZeroFill(failover::TimeNs now) {
  // Not at once: the reload would be in the way of the first commits.
  constexpr failover::TimeNs kAfterFirstWal = 1000 * failover::kMs;
  if (!settings_.skip_zero_fill || facts_.receive_timeline != wanted_upstream_timeline_) {
    zero_fill_due_ = 0;
  } else if (zero_fill_due_ == 0) {
    zero_fill_due_ = now + kAfterFirstWal;
  } else if (now >= zero_fill_due_) {
    zero_fill_due_ = 0;
    settings_.skip_zero_fill = false;
    if (!ApplySettings().ok()) {
      settings_.skip_zero_fill = true;
    }
  }
}

}  // namespace pgquorum::consensus
