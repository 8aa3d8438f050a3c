#include "cluster/policy/cache_policy.h"

#include <algorithm>
#include <functional>
#include <map>
#include <utility>

#include "base/bytes.h"

#include "base/pure.h"

namespace pgquorum::caches {
namespace {

constexpr std::size_t kTableCountsBytes = 40;
constexpr std::size_t kBlockBytes = 18;
// Far above any real count, and low enough to be added without overflow.
constexpr int64_t kMaxRowCount = int64_t{1} << 60;

template <typename T, typename Weight>
void KeepHeaviest(std::vector<T>& items, std::size_t count, Weight weight) {
  if (items.size() > count) {
    std::ranges::nth_element(items, items.begin() + static_cast<std::ptrdiff_t>(count),
                             std::ranges::greater(), weight);
    items.resize(count);
  }
}

CountsStamp ReadStamp(ByteReader& in) {
  return {in.U32(), in.I64(), in.U32()};
}

int64_t ReadRowCount(ByteReader& in) {
  return std::clamp<int64_t>(in.I64(), 0, kMaxRowCount);
}

}  // namespace

void KeepBusiestTables(std::vector<TableCounts>& tables) {
  KeepHeaviest(tables, kMaxTables, [](const TableCounts& counts) {
    return std::max({counts.dead, counts.inserted, counts.changed});
  });
}

failover::TimeNs CountsInterval(std::size_t entries) {
  constexpr failover::TimeNs kShortest = 1000 * failover::kMs;
  constexpr failover::TimeNs kPerEntry = failover::kMs / 5;
  return std::max(kShortest, static_cast<failover::TimeNs>(entries) * kPerEntry);
}

void PrewarmRound::Add(const Block& block, Residence residence) {
  ++warmth_.hot_blocks;
  if (residence != Residence::kMissing) {
    ++warmth_.cached_blocks;
  } else if (missing_.size() < kMaxLoads) {
    missing_.push_back(block);
  }
  if (residence == Residence::kSpare && room_ > 0) {
    --room_;
  }
}

std::vector<Block> PrewarmRound::TakeLoads() {
  KeepHeaviest(missing_, room_, &Block::usage);
  std::map<uint32_t, std::size_t> loads;
  for (const Block& block : missing_) {
    ++loads[block.database];
  }
  std::erase_if(missing_,
                [&](const Block& block) { return loads[block.database] < kMinLoadsPerDatabase; });
  return std::exchange(missing_, {});
}

uint32_t RoundsPerChange(uint32_t buffers) {
  return 3 + buffers / static_cast<uint32_t>(PrewarmRound::kMaxLoads);
}

std::string Encode(const CountsStamp& stamp) {
  ByteWriter out;
  out.U32(stamp.timeline);
  out.I64(stamp.taken_us);
  out.U32(stamp.tables);
  return std::move(out).Take();
}

std::string Encode(const RowCounts& counts) {
  ByteWriter out;
  out.Raw(Encode(counts.stamp));
  out.U32(static_cast<uint32_t>(counts.tables.size()));
  for (const TableCounts& table : counts.tables) {
    out.U32(table.database);
    out.U32(table.table);
    for (const int64_t count : {table.live, table.dead, table.inserted, table.changed}) {
      out.I64(count);
    }
  }
  return std::move(out).Take();
}

std::string Encode(const Slice& slice) {
  ByteWriter out;
  out.U32(slice.next);
  out.U32(static_cast<uint32_t>(slice.blocks.size()));
  for (const Block& block : slice.blocks) {
    out.U32(block.database);
    out.U32(block.tablespace);
    out.U32(block.file);
    out.U8(block.fork);
    out.U32(block.number);
    out.U8(block.usage);
  }
  return std::move(out).Take();
}

std::string Encode(const Warmth& warmth) {
  ByteWriter out;
  out.U32(warmth.hot_blocks);
  out.U32(warmth.cached_blocks);
  return std::move(out).Take();
}

std::string SliceRequest(uint32_t first_buffer) {
  ByteWriter out;
  out.Raw(kHotBlocksTopic);
  out.U32(first_buffer);
  return std::move(out).Take();
}

CountsStamp DecodeStamp(std::string_view bytes) {
  ByteReader in(bytes);
  const CountsStamp stamp = ReadStamp(in);
  return in.Finished() ? stamp : CountsStamp();
}

std::optional<RowCounts> DecodeRowCounts(std::string_view bytes) {
  ByteReader in(bytes);
  RowCounts counts = {ReadStamp(in), {}};
  counts.tables.resize(in.Count(kMaxTables, kTableCountsBytes));
  for (TableCounts& table : counts.tables) {
    table = {in.U32(),         in.U32(),         ReadRowCount(in),
             ReadRowCount(in), ReadRowCount(in), ReadRowCount(in)};
  }
  return in.Finished() ? std::optional(std::move(counts)) : std::nullopt;
}

std::optional<Slice> DecodeSlice(std::string_view bytes) {
  ByteReader in(bytes);
  Slice slice = {in.U32(), {}};
  slice.blocks.resize(in.Count(kSliceBuffers, kBlockBytes));
  for (Block& block : slice.blocks) {
    block = {in.U32(), in.U32(), in.U32(), in.U8(), in.U32(), in.U8()};
  }
  return in.Finished() ? std::optional(std::move(slice)) : std::nullopt;
}

std::optional<Warmth> DecodeWarmth(std::string_view bytes) {
  ByteReader in(bytes);
  const Warmth warmth = {in.U32(), in.U32()};
  return in.Finished() ? std::optional(warmth) : std::nullopt;
}

std::optional<uint32_t> DecodeSliceRequest(std::string_view bytes) {
  constexpr std::string_view kTopic = kHotBlocksTopic;
  ByteReader in(bytes);
  const bool is_ours = in.Raw(kTopic.size()) == kTopic;
  const uint32_t first_buffer = in.U32();
  return is_ours && in.Finished() ? std::optional(first_buffer) : std::nullopt;
}

}  // namespace pgquorum::caches
