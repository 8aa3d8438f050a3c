#include "extension/fusion/engine/metrics.h"

#include <utility>

#include "extension/fusion/engine/settings.h"
#include "pgcommon/shmem.h"
#include "pgcommon/stats_memory.h"

namespace pgquorum::fusion::server {
namespace {

constexpr uint64_t kMetricsIntervalNs = 1'000'000'000;
// Counting looks at every frame, so a large cache is counted less often.
constexpr uint64_t kMetricsIntervalPerFrameNs = 10'000;

shared::FusionStats MeasureEngine(Engine& engine) {
  const auto number = [](uint64_t value) { return static_cast<int64_t>(value); };
  const Cache::Usage usage = engine.storage.pages().Count();
  const CacheShared& cache = engine.storage.pages().shared();
  const StorageShared& storage = engine.storage.shared();
  const uint64_t checkpoint = storage.checkpoint.load();
  const uint64_t redo_end = std::max(checkpoint, storage.redo.insert.load());
  return {.open = 1,
          .cache = {number(usage.used * kPageBytes), number(usage.frames * kPageBytes), usage.used,
                    usage.frames},
          .redo = {number(redo_end - checkpoint), number(MaxRedoBytes())},
          .dirty_pages = usage.dirty,
          .hits = number(cache.hits.load()),
          .misses = number(cache.misses.load()),
          .evictions = number(cache.evictions.load()),
          .pages_written = number(cache.written.load()),
          .redo_records = number(storage.redo.records.load()),
          .redo_flushes = number(storage.redo.flushes.load()),
          .checkpoints = number(storage.checkpoints.load()),
          .freeze_age = number(Memory()->freeze_age.load())};
}

void MeasureInstance(shared::FusionStats& stats) {
  const Result<Roster> roster = AppliedRoster();
  if (!roster.ok()) {
    return;
  }
  stats.instances = stats.evicted = stats.recovering = 0;
  for (const RosterEntry& entry : roster.value().entries) {
    ++(entry.state == LifeState::kMember ? stats.instances
       : entry.live()                    ? stats.evicted
                                         : stats.recovering);
  }
  const auto read = [](const std::atomic<uint64_t>& value) { return static_cast<int64_t>(value); };
  const ServiceCounters& counters = Member().service.counters;
  const GrantCounters& shared = counters.grants[static_cast<std::size_t>(GrantKind::kShared)];
  const GrantCounters& exclusive = counters.grants[static_cast<std::size_t>(GrantKind::kExclusive)];
  stats.pages_received = read(shared.count) + read(exclusive.count);
  stats.transfer_us = read(shared.total_us) + read(exclusive.total_us);
  static int64_t pages_before = 0;
  static int64_t us_before = 0;
  const int64_t pages = stats.pages_received - std::exchange(pages_before, stats.pages_received);
  const int64_t us = stats.transfer_us - std::exchange(us_before, stats.transfer_us);
  stats.recent_transfer_us = pages > 0 ? us / pages : 0;
  stats.pages_sent = read(counters.pages_sent);
  stats.past_images = read(counters.past_images);
  stats.remastered = read(counters.remastered);
  stats.deadlocks = read(counters.deadlocks);
  stats.global_locks = read(counters.global_locks);
  stats.lock_waits = read(counters.lock_waits);
  stats.recovery_overdue = counters.recovery_overdue.load() ? 1 : 0;
  stats.messages_sent = read(counters.messages_sent);
  stats.unacknowledged = read(counters.unacknowledged);
  stats.queued_calls = read(Member().call_counters.queued);
  stats.refused_calls = read(Member().call_counters.refused);
  stats.notification_losses = read(Member().call_counters.notification_losses);
}

}  // namespace

void PublishMetrics(Engine* engine) {
  static uint64_t due_ns = 0;
  const uint64_t now_ns = shmem::BootTimeNs();
  if (now_ns < due_ns) {
    return;
  }
  shared::FusionStats measured;
  measured.open = MayUseHere() ? 0 : -1;
  due_ns = now_ns + kMetricsIntervalNs;
  if (Memory()->state.load(std::memory_order_acquire) == OpenState::kOpen) {
    measured = MeasureEngine(*engine);
    due_ns += static_cast<uint64_t>(measured.cache.limit_entries) * kMetricsIntervalPerFrameNs;
  }
  if (IsInstance()) {
    MeasureInstance(measured);
  }
  shmem::AttachStats()->fusion.Publish(measured);
}

}  // namespace pgquorum::fusion::server
