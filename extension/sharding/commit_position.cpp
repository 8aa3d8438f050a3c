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
    std::array<char, 64> message = {};
    const int length =
        snprintf(message.data(), message.size(), "%s%c%" PRIu64, kPositionParameter, 0, position);
    pq_putmessage('S', message.data(), static_cast<Size>(length) + 1);
  }
}

bool HasCommit(TimeLineID timeline, XLogRecPtr lsn) {
  const TimeLineID own = GetWALInsertionTimeLine();
  if (timeline == own) {
    return lsn <= GetFlushRecPtr(nullptr);
  }
  List* history = readTimeLineHistory(own);
  return tliInHistory(timeline, history) && lsn <= tliSwitchPoint(timeline, history, nullptr);
}

// The timeline is stored first and read last: with a later one, an earlier position still holds.
void NoteCommit(int group, const Link& link) {
  GroupSlot& slot = SlotOfGroup(group);
  if (const char* position = link.timeline() != 0 ? link.Parameter(kPositionParameter) : nullptr) {
    RaiseTo(slot.commit_timeline, link.timeline());
    RaiseTo(slot.commit_lsn, strtou64(position, nullptr, 10));
  }
  slot.written_us = GetCurrentTimestamp();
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
