#include "backup/archive/wal_file.h"

#include <charconv>
#include <cstdio>
#include <optional>

#include "base/pure.h"

namespace pgquorum::archive {
namespace {

constexpr std::size_t kFieldDigits = 8;

// Takes eight hexadecimal digits from the front of `text`.
std::optional<uint32_t> TakeField(std::string_view& text) {
  const std::string_view digits = text.substr(0, kFieldDigits);
  if (digits.size() < kFieldDigits ||
      digits.find_first_not_of("0123456789ABCDEF") != std::string_view::npos) {
    return std::nullopt;
  }
  uint32_t value = 0;
  std::from_chars(digits.data(), digits.data() + digits.size(), value, 16);
  text.remove_prefix(kFieldDigits);
  return value;
}

std::string Field(uint64_t value) {
  char digits[kFieldDigits + 1];
  std::snprintf(digits, sizeof(digits), "%08X", static_cast<uint32_t>(value));
  return digits;
}

}  // namespace

WalFile ParseWalFile(std::string_view name, uint64_t segment_size) {
  const std::optional<uint32_t> id = TakeField(name);
  if (!id) {
    return {};
  }
  const Timeline timeline(*id);
  if (name == ".history") {
    return {WalFile::Kind::kHistory, timeline, Lsn()};
  }
  const std::optional<uint32_t> high = TakeField(name);
  const std::optional<uint32_t> low = TakeField(name);
  if (!high || !low || *low * segment_size > UINT32_MAX) {
    return {};
  }
  const Lsn start((uint64_t{*high} << 32) + *low * segment_size);
  if (name.empty() || name == ".partial") {
    return {name.empty() ? WalFile::Kind::kSegment : WalFile::Kind::kPartial, timeline, start};
  }
  const bool dotted = name.starts_with('.');
  name.remove_prefix(1);
  const std::optional<uint32_t> offset = TakeField(name);
  if (!dotted || !offset || *offset >= segment_size || name != ".backup") {
    return {};
  }
  return {WalFile::Kind::kBackupLabel, timeline, start + *offset};
}

std::string HistoryFileName(Timeline timeline) {
  return Field(timeline.value()) + ".history";
}

std::string SegmentFileName(const History& history, Lsn lsn, uint64_t segment_size) {
  const Lsn end = SegmentStart(lsn, segment_size) + segment_size;
  Timeline timeline = history.timeline;
  for (const failover::TimelineSwitch& ancestor : history.ancestors) {
    if (ancestor.end >= end) {
      timeline = ancestor.timeline;
      break;
    }
  }
  return Field(timeline.value()) + Field(lsn.value() >> 32) +
         Field((lsn.value() & UINT32_MAX) / segment_size);
}

}  // namespace pgquorum::archive
