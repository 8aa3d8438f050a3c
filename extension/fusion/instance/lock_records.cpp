#include "extension/fusion/engine/memory.h"

#include "extension/fusion/instance/lock_records.h"

#include <algorithm>
#include <array>
#include <map>

#include "extension/fusion/instance/lock_table.h"

extern "C" {
#include "access/transam.h"
#include "access/xact.h"
#include "access/xlog_internal.h"
#include "access/xloginsert.h"
#include "catalog/pg_control.h"
#include "catalog/storage_xlog.h"
#include "miscadmin.h"
#include "storage/standby.h"
}

#include "pgcommon/shmem.h"

namespace pgquorum::fusion::server {
namespace {

// Without a lock, it is the promise. PostgreSQL's replay does not look beyond the locks.
struct OwnLockRecord {
  int count = 0;
  xl_standby_lock lock = {};
  std::array<uint64_t, kMaxInstances> boots = {};

  // At least one boot id is logged, so the size tells it from PostgreSQL's records.
  static uint16_t Size(std::size_t ids) {
    return static_cast<uint16_t>(offsetof(OwnLockRecord, boots) +
                                 std::max<std::size_t>(ids, 1) * sizeof(uint64_t));
  }
};
static_assert(offsetof(OwnLockRecord, lock) == offsetof(xl_standby_locks, locks));

// In the startup process.
bool g_primary_logs_again = false;
std::map<TransactionId, xl_standby_lock> g_last_skipped_lock;

void InsertLockRecord(OwnLockRecord record, std::span<const uint64_t> boots) {
  std::ranges::copy(boots, record.boots.begin());
  XLogBeginInsert();
  XLogRegisterData(reinterpret_cast<char*>(&record), OwnLockRecord::Size(boots.size()));
  XLogInsert(RM_STANDBY_ID, XLOG_STANDBY_LOCK);
}

void FilterLockRecord(xl_standby_locks& record, std::size_t size) {
  if (record.nlocks <= 1 && size >= OwnLockRecord::Size(1)) {
    OwnLockRecord own;
    memcpy(static_cast<void*>(&own), &record, std::min(size, sizeof(own)));
    g_primary_logs_again |= own.count == 0;
    if (IsInstance() && std::ranges::count(own.boots, shmem::Attach()->boot.boot_id) != 0) {
      record.nlocks = 0;
    }
    return;
  }
  // A joiner has the locks from before its restart point only by PostgreSQL's records.
  if (!g_primary_logs_again || !IsInstance() || Memory()->state.load() != OpenState::kOpen) {
    return;
  }
  const std::span locks(&record.locks[0], static_cast<std::size_t>(record.nlocks));
  record.nlocks = 0;
  for (const xl_standby_lock lock : locks) {
    g_last_skipped_lock[lock.xid] = lock;
  }
}

// Readers see a truncation before its commit, and VACUUM has given its lock up by then. The lock is
// replayed as a record, so that the other handlers see it.
void LockBeforeTruncation(const XLogReaderState* truncation) {
  const auto skipped = g_last_skipped_lock.find(XLogRecGetXid(truncation));
  if (skipped == g_last_skipped_lock.end()) {
    return;
  }
  OwnLockRecord own = {1, skipped->second};
  DecodedXLogRecord decoded = *truncation->record;
  decoded.header.xl_rmid = RM_STANDBY_ID;
  decoded.header.xl_info = XLOG_STANDBY_LOCK;
  decoded.main_data = reinterpret_cast<char*>(&own);
  decoded.main_data_len = OwnLockRecord::Size(1);
  XLogReaderState reader = *truncation;
  reader.record = &decoded;
  GetRmgr(RM_STANDBY_ID).rm_redo(&reader);
}

void ForgetEndedLocks(TransactionId oldest_running) {
  std::erase_if(g_last_skipped_lock, [oldest_running](const auto& entry) {
    return TransactionIdPrecedes(entry.first, oldest_running);
  });
}

}  // namespace

void PromiseToLogLocks() {
  InsertLockRecord({}, {});
}

void LogLockExcept(Oid relation, std::span<const uint64_t> boots) {
  InsertLockRecord({1, {GetCurrentTransactionId(), LockDatabaseOf(relation), relation}}, boots);
  MyXactFlags |= XACT_FLAGS_ACQUIREDACCESSEXCLUSIVELOCK;
}

void FilterReplayedLocks(XLogReaderState* record) {
  const auto is = [record](RmgrId manager, int kind) {
    return XLogRecGetRmid(record) == manager && (XLogRecGetInfo(record) & ~XLR_INFO_MASK) == kind;
  };
  char* data = XLogRecGetData(record);
  if (is(RM_STANDBY_ID, XLOG_STANDBY_LOCK)) {
    FilterLockRecord(*reinterpret_cast<xl_standby_locks*>(data), XLogRecGetDataLen(record));
  } else if (is(RM_STANDBY_ID, XLOG_RUNNING_XACTS)) {
    ForgetEndedLocks(reinterpret_cast<xl_running_xacts*>(data)->oldestRunningXid);
  } else if (is(RM_SMGR_ID, XLOG_SMGR_TRUNCATE)) {
    LockBeforeTruncation(record);
  } else if (is(RM_XLOG_ID, XLOG_CHECKPOINT_SHUTDOWN) || is(RM_XLOG_ID, XLOG_END_OF_RECOVERY)) {
    g_primary_logs_again = false;  // the next primary may run release 0.2.0
  }
}

}  // namespace pgquorum::fusion::server
