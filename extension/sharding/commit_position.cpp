#include "extension/sharding/commit_position.h"

#include "pgcommon/port.h"
#include "pgcommon/quorum_flush.h"

extern "C" {
#include "access/timeline.h"
#include "access/xlog.h"
#include "utils/timestamp.h"
}

#include <array>
#include <cinttypes>

namespace pgquorum::sharding {
namespace {

// Of a ParameterStatus message, which goes with the answer and which libpq keeps.
constexpr char kPositionParameter[] = "pgquorum.commit_position";

bool g_reports_positions = false;

constexpr int kTimelineShift = 32;

// Each start of a member begins a timeline, but a reverted machine uses its number again. So the
// time of the start is in the lower bits.
uint64 OwnTimelineTag() {
  return uint64{GetWALInsertionTimeLine()} << kTimelineShift | static_cast<uint32>(PgStartTime);
}

void RaiseTo(std::atomic<uint64_t>& highest, uint64_t value) {
  uint64_t seen = highest;
  while (seen < value && !highest.compare_exchange_weak(seen, value)) {
  }
}

}  // namespace

void ReportCommitPositions() {
  g_reports_positions = MyProcPort != nullptr;
}

void ReportCommitPosition() {
  if (!g_reports_positions || !TransactionIdIsValid(GetTopTransactionIdIfAny())) {
    return;
  }
  // A failover may lose what the quorum has not confirmed.
  const XLogRecPtr position = ProcLastRecPtr + 1;
  if (pg::QuorumFlushLsn(GetFlushRecPtr(nullptr)) >= position) {
    std::array<char, 80> message = {};
    const int length = snprintf(message.data(), message.size(), "%s%c%" PRIu64 " %" PRIu64,
                                kPositionParameter, 0, OwnTimelineTag(), position);
    pq_putmessage('S', message.data(), static_cast<Size>(length) + 1);
  }
}

bool HasCommit(uint64 timeline_tag, XLogRecPtr lsn) {
  const auto timeline = static_cast<TimeLineID>(timeline_tag >> kTimelineShift);
  const TimeLineID own = GetWALInsertionTimeLine();
  if (timeline == own) {
    return timeline_tag == OwnTimelineTag() && lsn <= GetFlushRecPtr(nullptr);
  }
  List* history = readTimeLineHistory(own);
  return tliInHistory(timeline, history) && lsn <= tliSwitchPoint(timeline, history, nullptr);
}

// The timeline is stored first and read last: with a later one, an earlier position still holds.
void DemandCommit(int group, const GroupCommit& commit) {
  GroupSlot& slot = SlotOfGroup(group);
  RaiseTo(slot.commit_timeline, commit.timeline);
  RaiseTo(slot.commit_lsn, commit.lsn);
  // It changes even if the clock has stepped back: the resolver forgets a time that has not.
  for (int64_t seen = slot.written_us;
       !slot.written_us.compare_exchange_weak(seen, Max(seen + 1, commit.time_us));) {
  }
}

void NoteCommit(int group, const Link& link, uint64 version) {
  GroupCommit commit = {.time_us = GetCurrentTimestamp()};
  if (const char* position = link.timeline() != 0 ? link.Parameter(kPositionParameter) : nullptr) {
    char* lsn = nullptr;
    commit.timeline = strtou64(position, &lsn, 10);
    commit.lsn = strtou64(lsn, nullptr, 10);
  }
  if (!OnStandby()) {
    return DemandCommit(group, commit);
  }
  GroupSlot& slot = SlotOfGroup(group);
  SpinLockAcquire(&slot.standby_mutex);
  if (std::exchange(slot.standby_version, version) != version ||
      commit.lsn > slot.standby_commit.lsn) {
    slot.standby_commit = commit;
  }
  SpinLockRelease(&slot.standby_mutex);
}

const char* StandbyCommit(int group, uint64 version) {
  GroupSlot& slot = SlotOfGroup(group);
  SpinLockAcquire(&slot.standby_mutex);
  const GroupCommit commit = slot.standby_commit;
  const bool current = slot.standby_version == version;
  SpinLockRelease(&slot.standby_mutex);
  if (!current) {
    return nullptr;
  }
  return psprintf("%" PRIu64 " %" PRIu64 " %" PRId64, commit.timeline, commit.lsn,
                  GetCurrentTimestamp() - commit.time_us);
}

const char* UnrecordedCommit(int group) {
  const GroupSlot& slot = SlotOfGroup(group);
  const TimestampTz written = slot.written_us;
  const XLogRecPtr lsn = slot.commit_lsn;
  const uint64 timeline = slot.commit_timeline;
  if (written == 0 || lsn == 0 || timeline == 0) {
    return nullptr;
  }
  return psprintf(R"({"timeline": %)" PRIu64 R"(, "lsn": "%X/%X", "time": "%s"})", timeline,
                  static_cast<uint32>(lsn >> 32), static_cast<uint32>(lsn),
                  timestamptz_to_str(written));
}

}  // namespace pgquorum::sharding
