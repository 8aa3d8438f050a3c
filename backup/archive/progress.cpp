#include "backup/archive/progress.h"

#include <algorithm>
#include <charconv>
#include <utility>

#include "base/bytes.h"

#include "base/pure.h"

namespace pgquorum::archive {
namespace {

constexpr uint8_t kProgressVersion = 1;
constexpr std::size_t kMaxFileNameBytes = 64;

// Where `next` leaves `old`; zero if they have no timeline in common.
Lsn ForkOf(const History& old, const History& next) {
  if (const Lsn end = next.EndOf(old.timeline)) {
    return end;
  }
  for (auto ancestor = old.ancestors.rbegin(); ancestor != old.ancestors.rend(); ++ancestor) {
    if (const Lsn end = next.EndOf(ancestor->timeline)) {
      return std::min(end, ancestor->end);
    }
  }
  return {};
}

Gap ReadGap(ByteReader& in) {
  Gap gap;
  gap.start = Lsn(in.U64());
  gap.end = Lsn(in.U64());
  gap.reason = static_cast<Gap::Reason>(in.U8());
  gap.serial = in.U64();
  gap.recorded_us = in.I64();
  return gap;
}

}  // namespace

void Progress::Follow(const History& next, uint64_t segment_size) {
  if (history.timeline != next.timeline) {
    history.end = std::min(history.end, SegmentStart(ForkOf(history, next), segment_size));
  }
  const auto kept = static_cast<std::ptrdiff_t>(std::min(next.ancestors.size(), kMaxAncestors));
  history.ancestors.assign(next.ancestors.end() - kept, next.ancestors.end());
  history.timeline = next.timeline;
  // The other cluster of a pair may be on a lower id, which this one has archived as skipped.
  if (history_files > next.timeline && !next.ancestors.empty()) {
    history_files = next.ancestors.back().timeline;
  }
  origin.lsn = std::min(origin.lsn, position());
  std::erase_if(gaps, [this](const Gap& gap) { return gap.start >= position(); });
  if (!gaps.empty()) {
    gaps.back().end = std::min(gaps.back().end, position());
  }
}

void Progress::SkipTo(Lsn end, Gap::Reason reason, int64_t unix_us) {
  Gap gap{position(), end, reason, ++gap_serial, unix_us};
  if (!gaps.empty() && gaps.back().end == gap.start) {
    gap.start = gaps.back().start;
    gaps.pop_back();
  }
  gaps.push_back(gap);
  // The two oldest become one, which overstates the loss but hides none.
  if (gaps.size() > kMaxGaps) {
    gaps[1].start = gaps[0].start;
    gaps.erase(gaps.begin());
  }
  history.end = end;
}

std::string Encode(const Progress& progress) {
  ByteWriter out;
  out.U8(kProgressVersion);
  out.U32(progress.origin.timeline.value());
  out.U64(progress.origin.lsn.value());
  out.U32(static_cast<uint32_t>(progress.history.ancestors.size()));
  for (const failover::TimelineSwitch& ancestor : progress.history.ancestors) {
    out.U32(ancestor.timeline.value());
    out.U64(ancestor.end.value());
  }
  out.U32(progress.history.timeline.value());
  out.U64(progress.history.end.value());
  out.U32(progress.history_files.value());
  out.Bytes(progress.last_file);
  out.I64(progress.last_archived_us);
  out.Bytes(progress.problem);
  out.U32(static_cast<uint32_t>(progress.gaps.size()));
  for (const Gap& gap : progress.gaps) {
    out.U64(gap.start.value());
    out.U64(gap.end.value());
    out.U8(static_cast<uint8_t>(gap.reason));
    out.U64(gap.serial);
    out.I64(gap.recorded_us);
  }
  out.U64(progress.gap_serial);
  out.U64(progress.fetch_until.value());
  return std::move(out).Take();
}

std::optional<Progress> DecodeProgress(std::string_view bytes) {
  ByteReader in(bytes);
  if (in.U8() != kProgressVersion) {
    return std::nullopt;
  }
  Progress progress;
  progress.origin.timeline = Timeline(in.U32());
  progress.origin.lsn = Lsn(in.U64());
  progress.history.ancestors.resize(in.Count(Progress::kMaxAncestors, 1));
  for (failover::TimelineSwitch& ancestor : progress.history.ancestors) {
    ancestor.timeline = Timeline(in.U32());
    ancestor.end = Lsn(in.U64());
  }
  progress.history.timeline = Timeline(in.U32());
  progress.history.end = Lsn(in.U64());
  progress.history_files = Timeline(in.U32());
  progress.last_file = in.Bytes(kMaxFileNameBytes);
  progress.last_archived_us = in.I64();
  progress.problem = in.Bytes(Progress::kMaxProblemBytes);
  progress.gaps.resize(in.Count(Progress::kMaxGaps, 1));
  for (Gap& gap : progress.gaps) {
    gap = ReadGap(in);
  }
  progress.gap_serial = in.U64();
  progress.fetch_until = Lsn(in.U64());
  // A later release may append fields.
  return in.ok() ? std::optional(std::move(progress)) : std::nullopt;
}

std::optional<Progress> ReadProgress(const failover::RecordStore& records) {
  const failover::Record* record = records.Find(kRecordSpace, kProgressKey);
  return record == nullptr ? std::nullopt : DecodeProgress(record->value);
}

uint64_t ReadAcknowledgedGap(const failover::RecordStore& records) {
  uint64_t serial = 0;
  if (const failover::Record* record = records.Find(kRecordSpace, kAcknowledgedKey)) {
    std::from_chars(record->value.data(), record->value.data() + record->value.size(), serial);
  }
  return serial;
}

Lsn HoldFrom(Lsn position, Lsn end, uint64_t max_hold, uint64_t segment_size) {
  const Lsn current = SegmentStart(end, segment_size);
  const uint64_t limit = std::max(max_hold / segment_size, uint64_t{1}) * segment_size;
  if (position >= current) {
    return current;
  }
  return max_hold != 0 && current - position > limit ? current - limit : position;
}

}  // namespace pgquorum::archive
