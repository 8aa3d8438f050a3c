#include "bgworkers/consensus/postgres/postgres_buffers.h"

#include <algorithm>
#include <new>
#include <optional>
#include <utility>

#include "base/crc32c.h"
#include "bgworkers/consensus/postgres/postgres_guard.h"
#include "pgcommon/compat_buffers.h"
#include "pgcommon/prewarm_batch.h"
#include "pgcommon/worker.h"

extern "C" {
#include "catalog/pg_database.h"
#include "storage/dsm.h"
#include "utils/memutils.h"
}

namespace pgquorum::consensus {
namespace {

// Odd, so that it does not fall into step with runs of blocks.
uint32_t SampleStride() {
  constexpr uint32_t kSamples = 1024;
  return (BufferCount() / kSamples) | 1U;
}

BufferDesc& DescriptorOf(uint32_t buffer) {
  return *GetBufferDescriptor(buffer);
}

// Until the cache is full, nothing has had to prove itself against the clock sweep.
uint32_t MinHotUsage() {
  return have_free_buffer() ? 1 : 2;
}

bool IsSpareBuffer(uint32_t state) {
  return BUF_STATE_GET_USAGECOUNT(state) <= 1;
}

// Standbys have no unlogged relations, and every login reads the shared catalogs.
std::optional<caches::Block> HotBlockIn(uint32_t buffer, uint32_t min_usage) {
  constexpr uint32_t kFlags = BM_VALID | BM_PERMANENT;
  const uint32_t state = pg_atomic_read_u32(&DescriptorOf(buffer).state);
  caches::Block block = compat::BlockOf(DescriptorOf(buffer).tag);
  block.usage = static_cast<uint8_t>(BUF_STATE_GET_USAGECOUNT(state));
  const bool hot = (state & kFlags) == kFlags && block.usage >= min_usage &&
                   (block.fork == MAIN_FORKNUM || block.fork == VISIBILITYMAP_FORKNUM) &&
                   block.database != InvalidOid && block.database != Template0DbOid &&
                   block.database != Template1DbOid;
  return hot ? std::optional(block) : std::nullopt;
}

}  // namespace

uint32_t BufferCount() {
  return static_cast<uint32_t>(NBuffers);
}

caches::Slice ListHotBlocks(uint32_t first_buffer) {
  const uint32_t first = std::min(first_buffer, BufferCount());
  const uint32_t end = std::min(first + caches::kSliceBuffers, BufferCount());
  const uint32_t min_usage = MinHotUsage();
  caches::Slice slice = {end < BufferCount() ? end : 0, {}};
  for (uint32_t buffer = first; buffer < end; ++buffer) {
    if (const std::optional<caches::Block> block = HotBlockIn(buffer, min_usage)) {
      slice.blocks.push_back(*block);
    }
  }
  return slice;
}

uint32_t HotBlocksFingerprint() {
  const uint32_t min_usage = MinHotUsage();
  caches::Slice sample;
  for (uint32_t buffer = 0; buffer < BufferCount(); buffer += SampleStride()) {
    if (const std::optional<caches::Block> block = HotBlockIn(buffer, min_usage)) {
      sample.blocks.emplace_back(*block).usage = 0;
    }
  }
  return Crc32c(Encode(sample));
}

uint32_t EstimateSpareBuffers() {
  uint32_t spare = 0;
  for (uint32_t buffer = 0; buffer < BufferCount(); buffer += SampleStride()) {
    if (IsSpareBuffer(pg_atomic_read_u32(&DescriptorOf(buffer).state))) {
      spare += std::min(SampleStride(), BufferCount() - buffer);
    }
  }
  return spare;
}

caches::Residence KeepBlock(const caches::Block& block) {
  BufferTag tag = compat::TagOf(block);
  const uint32_t hash = BufTableHashCode(&tag);
  LWLock* partition = BufMappingPartitionLock(hash);
  if (!LWLockConditionalAcquire(partition, LW_SHARED)) {
    return caches::Residence::kMissing;
  }
  const int buffer = BufTableLookup(&tag, hash);
  LWLockRelease(partition);
  if (buffer < 0) {
    return caches::Residence::kMissing;
  }
  pg_atomic_uint32& word = DescriptorOf(static_cast<uint32_t>(buffer)).state;
  uint32_t state = pg_atomic_read_u32(&word);
  if ((state & (BM_LOCKED | BM_VALID)) == BM_VALID && BUF_STATE_GET_USAGECOUNT(state) == 0) {
    pg_atomic_compare_exchange_u32(&word, &state, state + BUF_USAGECOUNT_ONE);
  }
  return IsSpareBuffer(state) ? caches::Residence::kSpare : caches::Residence::kInUse;
}

shared::PrewarmBatch& BlockLoader::batch() const {
  return *static_cast<shared::PrewarmBatch*>(dsm_segment_address(segment_));
}

Status BlockLoader::Start(const std::vector<caches::Block>& blocks) {
  loaded_ = 0;
  Status created = Guarded("could not share the list of blocks", [&] {
    segment_ = dsm_create(sizeof(shared::PrewarmBatch) + std::span(blocks).size_bytes(), 0);
    dsm_pin_mapping(segment_);
  });
  if (!created.ok()) {
    return created;
  }
  new (&batch()) shared::PrewarmBatch{static_cast<uint32_t>(blocks.size())};
  std::ranges::copy(blocks, batch().blocks().begin());
  for (const caches::Block& block : blocks) {
    databases_.insert(block.database);
  }
  return Continue();
}

Status BlockLoader::Continue() {
  if (worker_.Runs()) {
    return Status::Ok();
  }
  if (databases_.empty()) {
    Stop();
    return Status::Ok();
  }
  batch().database = databases_.extract(databases_.begin()).value();
  BackgroundWorker worker = pg::Helper("pgquorum", "pgquorum_prewarm_main", "pgquorum prewarm");
  worker.bgw_start_time = BgWorkerStart_ConsistentState;
  worker.bgw_main_arg = UInt32GetDatum(dsm_segment_handle(segment_));
  Status started = worker_.Start(worker);
  if (!started.ok()) {
    Stop();
  }
  return started;
}

void BlockLoader::Stop() {
  worker_.Forget();
  if (running()) {
    batch().cancelled = true;
    loaded_ = batch().loaded;
    dsm_detach(std::exchange(segment_, nullptr));
  }
  databases_.clear();
}

}  // namespace pgquorum::consensus
