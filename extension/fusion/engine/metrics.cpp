#include "extension/fusion/engine/metrics.h"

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
          .checkpoints = number(storage.checkpoints.load())};
}

}  // namespace

void PublishMetrics(Engine& engine) {
  static uint64_t due_ns = 0;
  const uint64_t now_ns = shmem::BootTimeNs();
  if (now_ns < due_ns) {
    return;
  }
  shared::FusionStats measured;
  measured.open = 0;
  due_ns = now_ns + kMetricsIntervalNs;
  if (Memory()->state.load(std::memory_order_acquire) == OpenState::kOpen) {
    measured = MeasureEngine(engine);
    due_ns += static_cast<uint64_t>(measured.cache.limit_entries) * kMetricsIntervalPerFrameNs;
  }
  shmem::AttachStats()->fusion.Publish(measured);
}

}  // namespace pgquorum::fusion::server
