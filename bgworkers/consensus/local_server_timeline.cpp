// A standby whose startup process looks for WAL of a timeline that nobody continues.
#include "pgcommon/pg.h"

#include <algorithm>

#include "bgworkers/consensus/local_server.h"
#include "bgworkers/consensus/postgres/postgres_timeline.h"
#include "pgcommon/shmem.h"

namespace pgquorum::consensus {

constexpr char kAbandonedTarget[] = "recovery targets an abandoned timeline";

// The startup process keeps the newest timeline that it has heard of as its target, and leaves it
// only for a child of it. When the primary that began it died before it was settled, the next one's
// timeline is none: "new timeline 6 is not a child", and the sender says "requested timeline 5 is
// not in this server's history", for ever. Without WAL of that timeline nothing is lost, and a new
// start chooses its target anew, once the right history file is here.
void LocalServer::RestartLostReplay(const PostgresFacts& pg) {
  const failover::Timeline wanted = wanted_upstream_timeline_;
  const failover::Timeline asked = pg.receiver.start_timeline;
  if (!pg.in_recovery || stop_began_ != 0 || pg.receiver.streaming || !facts_.upstream || !wanted ||
      !asked || asked == wanted || pg.newest_known != wanted) {
    return;
  }
  Result<std::vector<failover::TimelineSwitch>> ancestors =
      ReadTimelineHistory(paths_.data_directory, wanted);
  if (!ancestors.ok() ||
      std::any_of(ancestors.value().begin(), ancestors.value().end(),
                  [asked](const auto& ancestor) { return ancestor.timeline == asked; })) {
    return;
  }
  Status begun = Restart(kAbandonedTarget);
  if (!begun.ok()) {
    ereport(LOG, (errmsg("pgquorum: could not restart: %s", begun.message().c_str())));
  }
}

// A start replays all WAL since its last checkpoint before the histories are compared, in vain if a
// rewind follows. One record at the point where a primary has left this timeline tells as much.
void LocalServer::ReadAhead(const PostgresFacts& pg) {
  const failover::Timeline own = pg.history.timeline;
  // After a repair only replay decides: it may end at a hole before that record.
  const bool repaired = shmem::Attach()->boot.intent_outcome != shared::IntentOutcome::kNone;
  if (!pg.in_recovery || facts_.boot_end || repaired || !own || pg.newest_known != own) {
    facts_.read_ahead = failover::History();
    return;
  }
  for (const auto& [id, peer] : peers_) {
    const bool later = peer.report && peer.report->pg == failover::PgState::kPrimary &&
                       peer.report->history.timeline > own;
    const Lsn fork = later ? peer.report->history.EndOf(own) : Lsn();
    if (fork <= read_ahead_at_) {
      continue;
    }
    read_ahead_at_ = fork;
    if (const Result<bool> follows = WalRecordFollows(pg.history, fork);
        follows.ok() && follows.value()) {
      facts_.read_ahead = {pg.history.ancestors, own, fork + 1};
    }
  }
}

// Before this standby is promoted (no `source`), or follows the history of `source` into `next`.
// PostgreSQL can do neither while it aims at another timeline, and only a start chooses anew
// (docs/design/0026-timelines-at-boot.md). An error means that the action must not go on.
Status LocalServer::DiscardAbandonedTarget(failover::NodeId source, failover::Timeline next) {
  shared::Boot& boot = shmem::Attach()->boot;
  if (boot.target_discarded == 0) {
    // A server that is not consistent yet may need the timeline to become so.
    if (!facts_.replay_settled || !gatherer_.last().hot_standby_active) {
      return Status::Ok();
    }
    const Result<failover::Timeline> target =
        UnreachedTimeline(paths_.data_directory, {facts_.history.timeline, facts_.history.end});
    if (!target.ok() || !target.value()) {
      return target.status();
    }
    const auto peer = peers_.find(source);
    if (target.value() == next || (peer != peers_.end() && peer->second.report &&
                                   peer->second.report->history.EndOf(target.value()))) {
      return Status::Ok();
    }
    boot.target_discarded = 1;
  }
  Status status = RemoveHistoriesAbove(paths_.data_directory, facts_.history.timeline);
  if (status.ok()) {
    status = Restart(kAbandonedTarget);
  }
  return status.ok() ? Status::Error("55000", kAbandonedTarget) : status;
}

}  // namespace pgquorum::consensus
