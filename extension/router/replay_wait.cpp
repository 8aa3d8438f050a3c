#include "extension/router/replay_wait.h"

#include "pgcommon/router_memory.h"

extern "C" {
#include "access/hash_xlog.h"
#include "access/nbtxlog.h"
#include "access/xact.h"
#include "access/xlogrecovery.h"
#include "miscadmin.h"
#include "replication/walreceiver.h"
#include "storage/pmsignal.h"
#include "storage/standby.h"
#include "tcop/pquery.h"
#include "utils/timestamp.h"
#include "utils/wait_event.h"
}

#include <algorithm>
#include <utility>

#include "pgcommon/compat.h"
#include "pgcommon/compat_replay.h"
#include "pgcommon/compat_session.h"
#include "pgcommon/wal_files.h"

namespace pgquorum::router::server {
namespace {

constexpr long kLongestReplayPauseUs = 10'000;
constexpr int kPausesPerSecond = 100;
constexpr int kPausesPerMinute = 60 * kPausesPerSecond;
// A router needs this long to take away the transactions that can move.
constexpr int kLeastReplayDelayMs = 2000;

// The WAL that has arrived behind a record.
class ReplayBacklog {
 public:
  explicit ReplayBacklog(XLogRecPtr start) : start_(start), last_record_(start) {}

  // Only replay restarts a receiver that has ended, and a failover has to replay the backlog.
  bool MayGrow() {
    const XLogRecPtr end = GetWalRcvFlushRecPtr(nullptr, nullptr);
    return WalRcvStreaming() && end < start_ + (static_cast<uint64_t>(max_wal_size_mb) << 20) &&
           (std::exchange(end_, end) == end || !HasRemoteApplyCommit());
  }

 private:
  bool HasRemoteApplyCommit() {
    TimeLineID timeline = 0;
    GetCurrentReplayRecPtr(&timeline);
    const failover::TimelineSwitch history[] = {{failover::Timeline(timeline), {}}};
    pg::WalFiles files(history);
    XLogReaderState* reader = files.reader();
    XLogBeginRead(reader, last_record_);
    for (char* error = nullptr;
         reader->EndRecPtr < end_ && XLogReadRecord(reader, &error) != nullptr;) {
      last_record_ = reader->ReadRecPtr;
      if (AwaitsReplay(reader)) {
        return true;
      }
    }
    return false;
  }

  static bool AwaitsReplay(XLogReaderState* record) {
    const int kind = XLogRecGetInfo(record) & XLOG_XACT_OPMASK;
    xl_xact_parsed_commit commit = {};
    if (XLogRecGetRmid(record) == RM_XACT_ID &&
        (kind == XLOG_XACT_COMMIT || kind == XLOG_XACT_COMMIT_PREPARED)) {
      ParseCommitRecord(XLogRecGetInfo(record),
                        reinterpret_cast<xl_xact_commit*>(XLogRecGetData(record)), &commit);
    }
    return XactCompletionApplyFeedback(commit.xinfo);
  }

  XLogRecPtr start_;
  XLogRecPtr last_record_;
  XLogRecPtr end_ = InvalidXLogRecPtr;
};

// On a standby, only replay holds the locks of tables that others wait for. The waiter may be the
// read itself; PostgreSQL resolves that deadlock.
bool SessionNeedsReplay() {
  const auto awaits_table = [](const PGPROC& process) {
    return process.wait_event_info == (PG_WAIT_LOCK | LOCKTAG_RELATION);
  };
  return shmem::RouterMemory().login_needs_replay ||
         std::any_of(ProcGlobal->allProcs, ProcGlobal->allProcs + MaxBackends, awaits_table);
}

// The id of its client; 0 if there is none.
template <typename Test>
uint32_t FindRoutedRead(Test test) {
  const std::span slots = shmem::RouterSlots();
  for (std::size_t i = 0; i < slots.size(); ++i) {
    const PGPROC& process = *GetPGProcByNumber(i);
    if (slots[i].holds_replay && shmem::IsTaken(slots[i]) && compat::IsInTransaction(process) &&
        test(process)) {
      return slots[i].client;
    }
  }
  return 0;
}

uint32_t RoutedHolderOf(const xl_standby_lock& lock) {
  LOCKTAG tag;
  SET_LOCKTAG_RELATION(tag, lock.dbOid, lock.relOid);
  int count = 0;
  const VirtualTransactionId* holders = GetLockConflicts(&tag, AccessExclusiveLock, &count);
  return count == 0 ? 0 : FindRoutedRead([&](const PGPROC& process) {
    VirtualTransactionId reader;
    GET_VXID_FROM_PGPROC(reader, process);
    return std::any_of(holders, holders + count, [reader](VirtualTransactionId holder) {
      return VirtualTransactionIdEquals(holder, reader);
    });
  });
}

// Of its first block.
bool TakesCleanupLock(XLogReaderState* record) {
  const int kind = XLogRecGetInfo(record) & ~XLR_INFO_MASK;
  switch (XLogRecGetRmid(record)) {
    case RM_HEAP2_ID:
      return compat::PrunesUnderCleanupLock(record);
    case RM_BTREE_ID:
      return kind == XLOG_BTREE_VACUUM;
    case RM_HASH_ID:
      return kind == XLOG_HASH_DELETE || kind == XLOG_HASH_MOVE_PAGE_CONTENTS ||
             kind == XLOG_HASH_SQUEEZE_PAGE || kind == XLOG_HASH_VACUUM_ONE_PAGE ||
             kind == XLOG_HASH_SPLIT_ALLOCATE_PAGE;
    default:
      return false;
  }
}

// Nothing says who holds a pin, so any routed read may.
uint32_t RoutedHolderOfPin(XLogReaderState* record) {
  BufferTag tag =
      compat::TagOfBlock(*XLogRecGetBlock(record, XLogRecHasBlockRef(record, 0) ? 0 : 1));
  const uint32 hash = BufTableHashCode(&tag);
  LWLockAcquire(BufMappingPartitionLock(hash), LW_SHARED);
  const int buffer = BufTableLookup(&tag, hash);
  LWLockRelease(BufMappingPartitionLock(hash));
  const bool pinned =
      buffer >= 0 && BUF_STATE_GET_REFCOUNT(pg_atomic_read_u32(
                         &GetBufferDescriptor(static_cast<uint32>(buffer))->state)) != 0;
  return pinned ? FindRoutedRead([](const PGPROC&) { return true; }) : 0;
}

void PublishHolder(uint32_t client) {
  TimestampTz received_at = 0;
  bool streamed = false;
  GetXLogReceiptTime(&received_at, &streamed);
  shmem::RouterMemory().replay_held_since = received_at;
  shmem::RouterMemory().replay_held_by = client;
}

// When the client asked for the snapshot of the present query; 0 if that was judged already.
TimestampTz SnapshotRequestTime() {
  if (IsolationUsesXactSnapshot()) {
    return shmem::OwnRouterSlot().pinned ? GetCurrentTransactionStartTimestamp() : 0;
  }
  const bool of_function =
      ActivePortal == nullptr || (ActivePortal->visible && ActivePortal->name[0] == '<');
  return of_function ? 0 : ActivePortal->creation_time;
}

// Outside the lock's queue, where it would block other reads. The wait event is PostgreSQL's own,
// so a failover ends this wait as it ends those.
template <typename FindClient>
void HoldReplayWhile(const XLogReaderState* record, uint32 wait_event, FindClient find_client) {
  ReplayBacklog backlog(record->ReadRecPtr);
  shmem::RouterMemory().login_needs_replay.store(false, std::memory_order_relaxed);
  uint32_t client = 0;
  int pauses = 0;
  for (long pause_us = 50; (client = find_client()) != 0 && PostmasterIsAlive();
       pause_us = std::min(2 * pause_us, kLongestReplayPauseUs)) {
    if (pause_us == kLongestReplayPauseUs) {
      if (SessionNeedsReplay() || !backlog.MayGrow()) {
        break;
      }
      PublishHolder(client);
    }
    if (++pauses % kPausesPerMinute == kPausesPerSecond) {
      ereport(LOG,
              (errmsg("pgquorum: replay waits for the transaction of routed client %u", client),
               errhint("pg_terminate_backend(%u) ends it.", client)));
    }
    pgstat_report_wait_start(wait_event);
    pg_usleep(pause_us);  // lint: allow(sleep) the end of a read sets no latch
  }
  pgstat_report_wait_end();
  shmem::RouterMemory().replay_held_by.store(0, std::memory_order_relaxed);
}

}  // namespace

void AwaitRoutedReads(XLogReaderState* record) {
  if (!IsUnderPostmaster || !shmem::RouterMemory().has_had_clients) {
    return;
  }
  if (TakesCleanupLock(record)) {
    HoldReplayWhile(record, compat::kBufferPinWaitClass,
                    [record] { return RoutedHolderOfPin(record); });
  } else if (XLogRecGetRmid(record) == RM_STANDBY_ID &&
             (XLogRecGetInfo(record) & ~XLR_INFO_MASK) == XLOG_STANDBY_LOCK) {
    const auto* wanted = reinterpret_cast<const xl_standby_locks*>(XLogRecGetData(record));
    HoldReplayWhile(record, PG_WAIT_LOCK | LOCKTAG_RELATION, [wanted] {
      uint32_t client = 0;
      for (int i = 0; i < wanted->nlocks && client == 0; ++i) {
        client = RoutedHolderOf(wanted->locks[i]);
      }
      return client;
    });
  }
}

void RefuseStaleRead() {
  const uint32_t holder = shmem::RouterMemory().replay_held_by;
  if (holder != 0 && max_standby_streaming_delay >= 0 &&
      TimestampDifferenceExceeds(shmem::RouterMemory().replay_held_since, SnapshotRequestTime(),
                                 std::max(max_standby_streaming_delay, kLeastReplayDelayMs))) {
    ereport(ERROR, (errcode(ERRCODE_T_R_SERIALIZATION_FAILURE),
                    errmsg("this standby's data is older than max_standby_streaming_delay"),
                    errdetail("Replay waits for the transaction of routed client %u.", holder),
                    errhint("Retry the transaction; if the session is pinned, reconnect first.")));
  }
}

}  // namespace pgquorum::router::server
