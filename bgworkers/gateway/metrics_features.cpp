// The metrics of alerts, multi-master and fusion tables.
#include "bgworkers/gateway/metrics_page.h"
#include "pgcommon/sharding_barrier.h"
#include "pgcommon/sharding_memory.h"
#include "pgcommon/shmem.h"

namespace pgquorum::gateway {
namespace {

using shared::PeerSiteStats;
using shared::SiteStats;

template <typename Stats>
struct FieldMetric {
  const char* name;  // a counter's ends with _total
  int64_t Stats::*field;
  const char* help;
  double units = 1;  // of the field in one of the metric

  void Begin(MetricsPage& page) const {
    if (std::string_view(name).ends_with("_total")) {
      page.Counter(name, help);
    } else {
      page.Gauge(name, help);
    }
  }
  double Of(const Stats& stats) const { return static_cast<double>(stats.*field) / units; }
};

constexpr auto kSiteMetrics = std::to_array<FieldMetric<SiteStats>>({
    {"multimaster_ops_total", &SiteStats::row_changes,
     "Row changes of other sites applied in each `database`."},
    {"multimaster_conflicts_detected_total", &SiteStats::conflicts_detected,
     "Conflicts detected in each `database`."},
    {"multimaster_conflicts_resolved_total", &SiteStats::conflicts_resolved,
     "Conflicts after which all sites have the same row."},
    {"multimaster_quorum_writes_total", &SiteStats::quorum_writes,
     "Commits that enough other sites applied in time."},
    {"multimaster_quorum_writes_missed_total", &SiteStats::quorum_writes_missed,
     "Commits whose wait for other sites failed."},
    {"multimaster_write_delay_seconds", &SiteStats::write_delay_ms,
     "How long each commit waits because other sites are too slow.", 1e3},
});

constexpr auto kPeerSiteMetrics = std::to_array<FieldMetric<PeerSiteStats>>({
    {"multimaster_peer_receiving", &PeerSiteStats::receiving,
     "1 for each `site` whose changes are being applied here."},
    {"multimaster_peer_sending", &PeerSiteStats::sending,
     "1 for each `site` that this one's changes are being sent to."},
    {"multimaster_peer_parked", &PeerSiteStats::parked,
     "1 for each `site` for which changes are no longer kept."},
    {"multimaster_peer_transactions_total", &PeerSiteStats::transactions,
     "Transactions of each `site` applied here."},
    {"multimaster_peer_dead_letters", &PeerSiteStats::dead_letters,
     "Rows of each `site` that could not be applied."},
    {"multimaster_peer_unacknowledged_bytes", &PeerSiteStats::unacknowledged_bytes,
     "WAL whose changes each `site` has not confirmed."},
    {"multimaster_peer_sent_bytes_total", &PeerSiteStats::sent_bytes,
     "Changes sent to each `site`."},
    {"multimaster_peer_lag_seconds", &PeerSiteStats::lag_us,
     "From a commit here until each `site` has applied it.", 1e6},
    {"multimaster_peer_clock_skew_seconds", &PeerSiteStats::clock_skew_ms,
     "Difference between the clock of each `site` and this one's.", 1e3},
});

using shared::FusionStats;
constexpr auto kFusionMetrics = std::to_array<FieldMetric<FusionStats>>({
    {"fusion_storage_open", &FusionStats::open, "1 if the storage of fusion tables is usable."},
    {"fusion_cache_hits_total", &FusionStats::hits, "Pages found in the fusion cache."},
    {"fusion_cache_misses_total", &FusionStats::misses, "Pages read from the fusion storage."},
    {"fusion_cache_evictions_total", &FusionStats::evictions,
     "Pages that had to leave the fusion cache."},
    {"fusion_cache_dirty_pages", &FusionStats::dirty_pages, "Changed pages not written yet."},
    {"fusion_pages_written_total", &FusionStats::pages_written,
     "Pages written to the fusion storage."},
    {"fusion_redo_records_total", &FusionStats::redo_records, "Redo records of fusion tables."},
    {"fusion_redo_flushes_total", &FusionStats::redo_flushes, "Flushes of that redo."},
    {"fusion_checkpoints_total", &FusionStats::checkpoints, "Checkpoints of the fusion storage."},
    {"fusion_freeze_age", &FusionStats::freeze_age,
     "Entries of the transaction tables that a freeze could give back."},
    {"cache_fusion_instances", &FusionStats::instances, "Instances that share the fusion storage."},
    {"cache_fusion_evicted_instances", &FusionStats::evicted,
     "Instances that are evicted and not fenced yet. Commits wait for them."},
    {"cache_fusion_recovering_instances", &FusionStats::recovering,
     "Dead instances whose work is being recovered."},
    {"cache_fusion_transfers_total", &FusionStats::pages_received,
     "Pages received from other instances."},
    {"cache_fusion_transfer_seconds_total", &FusionStats::transfer_us,
     "Time spent waiting for those pages.", 1e6},
    {"cache_fusion_latency_ms", &FusionStats::recent_transfer_us,
     "Mean wait for such a page in about the last second; 0 without any.", 1e3},
    {"cache_fusion_pages_sent_total", &FusionStats::pages_sent, "Pages sent to other instances."},
    {"cache_fusion_past_images", &FusionStats::past_images,
     "Old versions of pages kept until another instance writes them."},
    {"cache_fusion_remasters_total", &FusionStats::remastered,
     "Buckets of the directory handed to the instance that uses them most."},
    {"cache_fusion_global_locks", &FusionStats::global_locks,
     "Advisory locks that sessions hold or await across instances."},
    {"cache_fusion_lock_waits", &FusionStats::lock_waits,
     "Sessions that wait for a row, table or advisory lock of another instance."},
    {"cache_fusion_recovery_overdue", &FusionStats::recovery_overdue,
     "1 while the recovery of a dead instance has exceeded pgquorum.fusion_recovery_timeout."},
    {"cache_fusion_deadlocks_total", &FusionStats::deadlocks,
     "Deadlocks between instances that ended a transaction here."},
    {"cache_fusion_messages_total", &FusionStats::messages_sent,
     "Messages sent on the interconnect."},
    {"cache_fusion_unacknowledged_messages", &FusionStats::unacknowledged,
     "Messages that other instances have not acknowledged yet."},
    {"cache_fusion_queued_calls", &FusionStats::queued_calls,
     "Calls of standbys for sequences and notifications that wait at this primary."},
    {"cache_fusion_refused_calls_total", &FusionStats::refused_calls,
     "Calls of standbys that found this primary's queue full, or no free worker."},
    {"cache_fusion_notification_losses_total", &FusionStats::notification_losses,
     "Times that listeners were disconnected because a standby's notifications may be lost."},
});

void AddAlerts(const shared::AlertCounters& alerts, MetricsPage& page) {
  page.Gauge("alert_rules", alerts.rules.load(), "Alerts defined with `system.create_alert`.");
  page.Gauge("alerts", "Their instances, by `state`: pending or firing.");
  page.Add(alerts.pending.load(), {{"state", "pending"}});
  page.Add(alerts.firing.load(), {{"state", "firing"}});
  page.Counter("alert_notifications_total",
               "This node's attempts to notify, by `outcome`: sent, failed or dropped.");
  page.Add(alerts.sent.load(), {{"outcome", "sent"}});
  page.Add(alerts.failed.load(), {{"outcome", "failed"}});
  page.Add(alerts.dropped.load(), {{"outcome", "dropped"}});
}

void AddMultimaster(const shared::StatsMemory& memory, MetricsPage& page) {
  std::vector<SiteStats> sites;
  SiteStats read{};
  for (const shared::SiteSlot& slot : memory.sites) {
    if (slot.stats.Read(read) && !read.database.empty()) {
      sites.push_back(read);
    }
  }
  page.Gauge("multimaster_stats_age_seconds",
             "Age of the multi-master metrics of each `database`.");
  for (const SiteStats& site : sites) {
    page.Add(FromMicro((static_cast<int64_t>(shmem::BootTimeNs()) - site.collected_ns) / 1000),
             {{"database", site.database.view()}});
  }
  for (const FieldMetric<SiteStats>& metric : kSiteMetrics) {
    metric.Begin(page);
    for (const SiteStats& site : sites) {
      page.Add(metric.Of(site), {{"database", site.database.view()}});
    }
  }
  for (const FieldMetric<PeerSiteStats>& metric : kPeerSiteMetrics) {
    metric.Begin(page);
    for (const SiteStats& site : sites) {
      for (const PeerSiteStats& peer : std::span(site.peers).first(site.peer_count)) {
        page.Add(metric.Of(peer),
                 {{"database", site.database.view()}, {"site", std::to_string(peer.site_id)}});
      }
    }
  }
}

void AddSharding(MetricsPage& page) {
  using Slot = sharding::CoordinatorSlot;
  const sharding::SharedMemory& all = sharding::Shared();
  page.Gauge("sharding_unavailable_groups", all.Sum(&Slot::unavailable_groups),
             "Shard groups whose primary the coordinator cannot use.");
  page.Gauge("sharding_undecided_transactions", all.Sum(&Slot::undecidable_branches),
             "Prepared branches that wait for `system.resolve_transaction`.");
  page.Gauge("sharding_decisions", all.Sum(&Slot::decisions),
             "Commit decisions that some group may still need.");
  page.Gauge("sharding_open_moves", all.Sum(&Slot::open_moves),
             "Moves that are pending or running.");
  page.Gauge("sharding_failed_moves", all.Sum(&Slot::failed_moves),
             "Moves of the latest rebalancing that have failed.");
  page.Gauge("sharding_pending_changes", all.Sum(&Slot::pending_changes),
             "Row changes that the running move has yet to copy.");
  page.Counter("sharding_two_phase_commits_total", all.Sum(&Slot::two_phase_commits),
               "Commits with several writing servers.");
  page.Counter("sharding_resolved_branches_total", all.Sum(&Slot::resolved_branches),
               "Prepared branches that the resolver found without a session.");
  page.Counter("sharding_deadlocks_total", all.Sum(&Slot::deadlocks),
               "Deadlocks across shard groups.");
  const sharding::BarrierCounters& barrier = sharding::SharedBarrierCounters();
  page.Counter("sharding_barrier_waits_total", barrier.waits.load(),
               "Commits at this shard group that waited for a common snapshot or restore point.");
  page.Counter("sharding_barrier_wait_seconds_total", static_cast<double>(barrier.waited_us) / 1e6,
               "Time that commits at this shard group spent at its barrier.");
}

}  // namespace

void AddFeatureMetrics(MetricsPage& page) {
  const shared::StatsMemory& memory = *shmem::AttachStats();
  AddAlerts(memory.alerts, page);
  AddMultimaster(memory, page);
  AddSharding(page);
  FusionStats fusion;
  memory.fusion.Read(fusion);
  for (const FieldMetric<FusionStats>& metric : kFusionMetrics) {
    metric.Begin(page);
    page.Add(metric.Of(fusion));
  }
}

}  // namespace pgquorum::gateway
