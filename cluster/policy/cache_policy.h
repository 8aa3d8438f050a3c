// What standbys fetch of the primary's memory, and how much of it: autovacuum's row counts and the
// list of hot blocks (docs/design/0037-failover-slots.md).
#pragma once

#include <compare>
#include <cstddef>
#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "cluster/failover/ids.h"

namespace pgquorum::caches {

// Each is a gossip topic, and the start of the request for what it offers. A member is asked only
// for what it gossips, so an older one never is. A changed format needs a new name.
inline constexpr char kRowCountsTopic[] = "row_counts";  // a CountsStamp
inline constexpr char kHotBlocksTopic[] = "hot_blocks";  // changes with the primary's cache
// Only gossip: a standby's Warmth.
inline constexpr char kWarmthTopic[] = "warmth";

struct TableCounts {
  uint32_t database = 0;  // 0: a shared catalog
  uint32_t table = 0;
  int64_t live = 0;
  int64_t dead = 0;
  int64_t inserted = 0;  // since the last vacuum
  int64_t changed = 0;   // since the last analyze
  bool operator==(const TableCounts&) const = default;
};

// The greater one is the newer. Zero: there are no counts.
struct CountsStamp {
  uint32_t timeline = 0;  // of the primary that took them
  int64_t taken_us = 0;
  uint32_t tables = 0;
  auto operator<=>(const CountsStamp&) const = default;  // NOLINT(modernize-use-nullptr)
};

struct RowCounts {
  CountsStamp stamp;
  std::vector<TableCounts> tables;
};

inline constexpr std::size_t kMaxTables = 100'000;  // they fit into one message
// A scan cannot be interrupted, and the worker's loop waits for it.
inline constexpr std::size_t kMaxScannedEntries = 200'000;

// Leaves the kMaxTables that have the most work pending.
void KeepBusiestTables(std::vector<TableCounts>& tables);
// The pause after a scan of so many statistics entries, which keeps its share of CPU time constant.
failover::TimeNs CountsInterval(std::size_t entries);

struct Block {
  uint32_t database = 0;
  uint32_t tablespace = 0;
  uint32_t file = 0;
  uint8_t fork = 0;
  uint32_t number = 0;
  uint8_t usage = 0;                               // the primary's usage count
  auto operator<=>(const Block&) const = default;  // NOLINT(modernize-use-nullptr)
};

inline constexpr uint32_t kSliceBuffers = 16'384;

// The hot blocks in kSliceBuffers of the primary's buffers.
struct Slice {
  uint32_t next = 0;  // the first buffer of the next slice; 0: this is the last
  std::vector<Block> blocks;
};

struct Warmth {
  uint32_t hot_blocks = 0;
  uint32_t cached_blocks = 0;
};

// Where a standby has a block. A spare buffer is free, or was used at most once since the clock
// sweep passed it.
enum class Residence : uint8_t { kMissing, kSpare, kInUse };

// One pass over the primary's list, which decides what the standby loads.
class PrewarmRound {
 public:
  static constexpr std::size_t kMaxLoads = 262'144;
  static constexpr std::size_t kMinLoadsPerDatabase = 128;  // fewer are not worth a process

  explicit PrewarmRound(uint32_t spare_buffers) : room_(spare_buffers) {}

  void Add(const Block& block, Residence residence);
  // The hottest missing blocks that fit into the spare buffers which hold no hot block. Once.
  std::vector<Block> TakeLoads();
  const Warmth& warmth() const { return warmth_; }

 private:
  std::size_t room_;
  Warmth warmth_;
  std::vector<Block> missing_;
};

// How many rounds may follow one change of the primary's cache. A load can evict a hot block, so
// one is not enough; without a limit an idle cluster might never come to rest.
uint32_t RoundsPerChange(uint32_t buffers);

std::string Encode(const CountsStamp& stamp);
std::string Encode(const RowCounts& counts);
std::string Encode(const Slice& slice);
std::string Encode(const Warmth& warmth);
std::string SliceRequest(uint32_t first_buffer);

// Malformed input gives nullopt, or the zero stamp.
CountsStamp DecodeStamp(std::string_view bytes);
std::optional<RowCounts> DecodeRowCounts(std::string_view bytes);
std::optional<Slice> DecodeSlice(std::string_view bytes);
std::optional<Warmth> DecodeWarmth(std::string_view bytes);
std::optional<uint32_t> DecodeSliceRequest(std::string_view bytes);

}  // namespace pgquorum::caches

#include "base/pure.h"
