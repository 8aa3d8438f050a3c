// The encoding is a version, the list of scalars, and a list for each link and each component;
// lists and their numbers stand behind a count. It travels with every status report, so a number
// takes as few bytes as it needs (LEB128 of the value plus one).
#include "cluster/stats/node_stats.h"

#include <algorithm>
#include <initializer_list>

#include "base/bytes.h"

#include "base/pure.h"

namespace pgquorum::stats {
namespace {

constexpr uint8_t kStatsVersion = 1;
constexpr uint8_t kMoreBit = 0x80;
constexpr int kMaxShift = 56;
constexpr int64_t kMaxNumber = int64_t{1} << 60;

// Only append.
constexpr auto kScalars = std::to_array<int64_t NodeStats::*>({
    &NodeStats::cpu_permille,
    &NodeStats::memory_used_bytes,
    &NodeStats::memory_limit_bytes,
    &NodeStats::disk_used_bytes,
    &NodeStats::disk_total_bytes,
    &NodeStats::disk_read_bytes_per_s,
    &NodeStats::disk_written_bytes_per_s,
    &NodeStats::network_received_bytes_per_s,
    &NodeStats::network_sent_bytes_per_s,
    &NodeStats::queries_per_min,
    &NodeStats::query_p50_us,
    &NodeStats::query_p95_us,
    &NodeStats::query_p99_us,
    &NodeStats::connections,
    &NodeStats::max_connections,
    &NodeStats::wal_bytes_per_s,
    &NodeStats::replay_bytes_per_s,
    &NodeStats::receive_lag_ms,
});

void PutNumber(ByteWriter& out, int64_t number) {
  auto rest = static_cast<uint64_t>(std::clamp(number, kUnknown, kMaxNumber) + 1);
  for (; rest >= kMoreBit; rest >>= 7) {
    out.U8(static_cast<uint8_t>(rest | kMoreBit));
  }
  out.U8(static_cast<uint8_t>(rest));
}

int64_t GetNumber(ByteReader& in) {
  uint64_t value = 0;
  for (int shift = 0; shift <= kMaxShift; shift += 7) {
    const uint8_t byte = in.U8();
    value |= uint64_t{byte} % kMoreBit << shift;
    if (byte < kMoreBit) {
      return std::min(static_cast<int64_t>(value) - 1, kMaxNumber);
    }
  }
  in.Fail();
  return kUnknown;
}

void PutList(ByteWriter& out, std::initializer_list<int64_t> numbers) {
  out.U8(static_cast<uint8_t>(numbers.size()));
  for (const int64_t number : numbers) {
    PutNumber(out, number);
  }
}

template <std::size_t N>
std::array<int64_t, N> GetList(ByteReader& in) {
  std::array<int64_t, N> numbers{};
  numbers.fill(kUnknown);
  const std::size_t length = in.U8();
  for (std::size_t i = 0; i < length; ++i) {
    const int64_t number = GetNumber(in);
    if (i < N) {
      numbers[i] = number;
    }
  }
  return numbers;
}

}  // namespace

std::string Encode(const NodeStats& stats) {
  ByteWriter out;
  out.U8(kStatsVersion);
  out.U8(static_cast<uint8_t>(kScalars.size()));
  for (const auto scalar : kScalars) {
    PutNumber(out, stats.*scalar);
  }
  out.U8(static_cast<uint8_t>(stats.link_count));
  for (const Link& link : stats.links()) {
    PutList(out,
            {link.peer, link.connected ? 1 : 0, link.rtt_us, link.mean_rtt_us, link.max_rtt_us});
  }
  out.U8(static_cast<uint8_t>(kComponents.size()));
  for (const Usage& usage : stats.memory.components) {
    PutList(out, {usage.bytes, usage.limit_bytes, usage.entries, usage.limit_entries});
  }
  return std::move(out).Take();
}

std::optional<NodeStats> DecodeNodeStats(std::string_view bytes) {
  ByteReader in(bytes);
  if (in.U8() != kStatsVersion) {
    return std::nullopt;
  }
  NodeStats stats;
  const auto scalars = GetList<kScalars.size()>(in);
  for (std::size_t i = 0; i < kScalars.size(); ++i) {
    stats.*kScalars[i] = scalars[i];
  }
  for (std::size_t i = 0, count = in.U8(); i < count; ++i) {
    const auto [peer, connected, rtt, mean, max] = GetList<5>(in);
    if (i < kMaxLinks) {
      stats.link_slots[stats.link_count++] = {peer, connected == 1, rtt, mean, max};
    }
  }
  for (std::size_t i = 0, count = in.U8(); i < count; ++i) {
    const auto [used, limit, entries, limit_entries] = GetList<4>(in);
    if (i < kComponents.size()) {
      stats.memory.components[i] = {used, limit, entries, limit_entries};
    }
  }
  return in.ok() ? std::optional(stats) : std::nullopt;
}

double FullestBoundPercent(const NodeStats& stats) {
  double fullest = kUnknown;
  for (std::size_t i = 0; i < kComponents.size(); ++i) {
    if (!kComponents[i].may_be_full) {
      fullest = std::max(fullest, stats.memory.components[i].percent());
    }
  }
  return fullest;
}

}  // namespace pgquorum::stats
