// The members' slots, and the apply delay.
#include "pgcommon/pg.h"

#include "bgworkers/consensus/local_server.h"
#include "cluster/failover/partner_status.h"

namespace pgquorum::consensus {

using failover::ClusterState;

void LocalServer::ReconcileSlots(SlotPlan plan, const ClusterState& cluster) {
  if (facts_.witness) {
    return;
  }
  const PostgresFacts& pg = gatherer_.last();
  Status retained = rewind_retention_.Update(pg.control.checkpoint_redo, pg.history.end);
  if (!retained.ok() && retained.sqlstate() != "57P03") {
    ereport(LOG, (errmsg("pgquorum: retaining WAL for a rewind: %s", retained.message().c_str())));
  }
  for (const auto& [id, peer] : peers_) {
    if (peer.report && peer.report->upstream &&
        peer.report->upstream.value() != identity_.raft_node_id) {
      const failover::PartnerNode* remote = cluster.FindPartnerNode(id);
      plan.streaming_elsewhere.insert(remote != nullptr ? PartnerAlias(id, remote->name)
                                                        : cluster.NameOf(id));
    }
  }
  Status status = consensus::ReconcileSlots(plan);
  if (!status.ok() && status.sqlstate() != "57P03") {
    ereport(LOG, (errmsg("pgquorum: replication slots: %s", status.message().c_str())));
  }
}

Status LocalServer::Do(const failover::SetApplyDelay& a, const ClusterState& /*cluster*/) {
  settings_.apply_delay_ms = a.ms;
  Status applied = ApplySettings();
  if (applied.ok()) {
    facts_.apply_delay_ms = a.ms;
    ereport(LOG, (errmsg("pgquorum: the apply delay is now %u ms", a.ms)));
  }
  WakeReplay();
  return applied;
}

void LocalServer::RefreshDelay(failover::TimeNs now) {
  // Between two waits, replay works for a moment.
  constexpr failover::TimeNs kBetweenWaits = 2000 * failover::kMs;
  if (facts_.apply_delay_ms != 0 && ReplayAwaitsDelay(gatherer_.startup_pid())) {
    delayed_until_ = now + kBetweenWaits;
  }
  facts_.readiness.replay_delayed = now < delayed_until_;
}

}  // namespace pgquorum::consensus
