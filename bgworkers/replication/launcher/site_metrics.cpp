#include "bgworkers/replication/launcher/site_metrics.h"

#include "pgcommon/stats_memory.h"

extern "C" {
#include "access/xact.h"
#include "executor/spi.h"
#include "postmaster/bgworker.h"
#include "replication/slot.h"
#include "utils/memutils.h"
}

#include <algorithm>
#include <ctime>

#include "bgworkers/replication/settings.h"
#include "bgworkers/replication/spi_work.h"
#include "pgcommon/stopwatch.h"
#include "pgcommon/guard.h"

namespace pgquorum::replication::server {
namespace {

constexpr int64_t kShortestMetricsPauseMs = 2'000;
constexpr int64_t kLongestMetricsPauseMs = 60'000;
constexpr int64_t kMetricsPausePerCpuTime = 400;

int64_t ClockNs(clockid_t clock) {
  timespec now{};
  clock_gettime(clock, &now);
  return now.tv_sec * 1'000'000'000 + now.tv_nsec;
}

int64_t MetricCell(uint64_t row, const char* column) {
  bool is_null = false;
  const Datum value = SPI_getbinval(SPI_tuptable->vals[row], SPI_tuptable->tupdesc,
                                    SPI_fnumber(SPI_tuptable->tupdesc, column), &is_null);
  return is_null ? stats::kUnknown : DatumGetInt64(value);
}

void ReadSiteMetrics(shared::SiteStats& site) {
  SPI_execute("SELECT * FROM pgquorum_internal.site_metrics()", true,
              static_cast<long>(site.peers.size()));
  if (SPI_processed == 0) {
    return;
  }
  site.database.Set(MyBgworkerEntry->bgw_extra);
  site.collected_ns = ClockNs(CLOCK_BOOTTIME);
  site.row_changes = MetricCell(0, "row_changes");
  site.conflicts_detected = MetricCell(0, "conflicts_detected");
  site.conflicts_resolved = MetricCell(0, "conflicts_resolved");
  site.quorum_writes = MetricCell(0, "quorum_writes");
  site.quorum_writes_missed = MetricCell(0, "quorum_writes_missed");
  site.write_delay_ms = MetricCell(0, "write_delay_ms");
  for (uint64_t i = 0; i < SPI_processed && MetricCell(i, "site_id") >= 0; ++i) {
    site.peers[site.peer_count++] = {MetricCell(i, "site_id"),
                                     MetricCell(i, "receiving"),
                                     MetricCell(i, "sending"),
                                     MetricCell(i, "parked"),
                                     MetricCell(i, "transactions"),
                                     MetricCell(i, "dead_letters"),
                                     MetricCell(i, "unacknowledged_bytes"),
                                     MetricCell(i, "sent_bytes"),
                                     MetricCell(i, "lag_us"),
                                     MetricCell(i, "clock_skew_ms")};
  }
  site.spool = {MetricCell(0, "spooled_bytes"), NumberSetting("pgquorum.replication_spool_size")
                                                    << 20};
  site.conflicts = {.entries = MetricCell(0, "conflicts_kept"),
                    .limit_entries = NumberSetting("pgquorum.replication_conflicts_kept")};
  site.positions = {.entries = static_cast<int64_t>(site.peer_count),
                    .limit_entries = max_replication_slots};
}

// The extension may be missing, or of an older version.
void CollectSiteMetrics(shared::SiteStats& site) {
  if (BeginWorkOnExtension() &&
      Holds("pg_catalog.to_regprocedure('pgquorum_internal.site_metrics()') IS NOT NULL")) {
    ReadSiteMetrics(site);
  }
  EndWork();
}

// Null if the server has more site databases than there are slots.
shared::SiteSlot* OwnSiteSlot() {
  const uint64_t own = shared::ListHash(MyBgworkerEntry->bgw_extra);
  for (shared::SiteSlot& slot : shmem::AttachStats()->sites) {
    uint64_t owner = 0;
    if (slot.owner.compare_exchange_strong(owner, own) || owner == own) {
      return &slot;
    }
  }
  return nullptr;
}

}  // namespace

void PublishSiteMetrics() {
  static Stopwatch since_done;
  static int64_t pause_ms = kShortestMetricsPauseMs;
  static Status status;
  shared::SiteSlot* slot = OwnSiteSlot();
  if (slot == nullptr || !since_done.Lap(pause_ms)) {
    return;
  }
  const int64_t cpu_before_ns = ClockNs(CLOCK_PROCESS_CPUTIME_ID);
  const bool failed_before = !status.ok();
  shared::SiteStats site{};
  status = pg::Try([&] { CollectSiteMetrics(site); });
  if (status.ok()) {
    slot->stats.Publish(site);
  } else {
    AbortOutOfAnyTransaction();
    MemoryContextSwitchTo(TopMemoryContext);
    if (!failed_before && status.sqlstate() != "55P03") {
      ereport(LOG, (errmsg("pgquorum: could not collect the replication metrics: %s",
                           status.message().c_str())));
    }
  }
  const int64_t cpu_ns = ClockNs(CLOCK_PROCESS_CPUTIME_ID) - cpu_before_ns;
  pause_ms = std::clamp(cpu_ns * kMetricsPausePerCpuTime / 1'000'000, kShortestMetricsPauseMs,
                        kLongestMetricsPauseMs);
}

}  // namespace pgquorum::replication::server
