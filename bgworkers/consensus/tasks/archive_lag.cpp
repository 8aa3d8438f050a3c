// The primary measures how far the WAL archive is behind its commits, and tells the others.
#include "pgcommon/pg.h"

extern "C" {
#include "access/xlog.h"
}

#include "base/bytes.h"
#include "bgworkers/consensus/order_support.h"
#include "bgworkers/consensus/recovery_objectives.h"
#include "bgworkers/consensus/wall_clock.h"
#include "backup/archive/lag_tracker.h"
#include "backup/archive/progress.h"
#include "pgcommon/fusion_register.h"
#include "pgcommon/shmem.h"

namespace pgquorum::consensus {
namespace {

class ArchiveLagTask : public Task {
 public:
  failover::TimeNs Step(const NodeState& state, TaskHost& host) override {
    const failover::TimeNs now = state.Now();
    const auto progress = archive::ReadProgress(state.cluster.records());
    ByteWriter said;
    if (progress && state.current && OwnReport(state).pg == failover::PgState::kPrimary) {
      said.U32(static_cast<uint32_t>((Measure(state, *progress, now) + kInterval - 1) / kInterval));
    } else {
      tracker_.reset();
      if (const auto lag = ReportedArchiveLag(state)) {
        complete_at_ = now - *lag;
      }
    }
    host.Gossip(kArchiveLagTopic, std::move(said).Take());
    return now + kInterval;
  }

 private:
  static constexpr failover::TimeNs kInterval = 1000 * failover::kMs;

  failover::TimeNs Measure(const NodeState& state, const archive::Progress& progress,
                           failover::TimeNs now) {
    if (!tracker_) {
      tracker_.emplace(static_cast<uint64_t>(wal_segment_size));
      sampled_at_ = now;
      // Any WAL of earlier primaries may hold commits, and so may that from before this worker.
      if (const auto& ancestors = OwnReport(state).history.ancestors; !ancestors.empty()) {
        const int64_t age_us =
            progress.last_archived_us == 0 ? 0 : UnixMicroseconds() - progress.last_archived_us;
        tracker_->Committed(
            std::max(ancestors.back().end,
                     failover::Lsn(shmem::Attach()->counters.last_commit_lsn.load())),
            complete_at_.value_or(now - std::max<int64_t>(age_us, 0) * 1000));
      }
    }
    // With fusion tables a commit can be recovered only with the cut that follows it.
    const shared::RosterRegister* fusion = shmem::FusionRegister();
    const bool cuts = fusion != nullptr && fusion->has_repository;
    const failover::TimeNs covered =
        cuts ? std::max(sampled_at_, static_cast<failover::TimeNs>(fusion->shipped_at_ns.load()))
             : now;
    tracker_->Committed(failover::Lsn(cuts ? fusion->cut_record_end.load()
                                           : shmem::Attach()->counters.last_commit_lsn.load()),
                        std::exchange(sampled_at_, covered));
    tracker_->Archived(progress.position());
    return std::max(tracker_->Lag(now), now - covered);
  }

  std::optional<archive::LagTracker> tracker_;
  failover::TimeNs sampled_at_ = 0;
  std::optional<failover::TimeNs>
      complete_at_;  // the archive has the commits before it, a primary said
};

const RegisteredTask<ArchiveLagTask> kArchiveLagTask;

}  // namespace
}  // namespace pgquorum::consensus
