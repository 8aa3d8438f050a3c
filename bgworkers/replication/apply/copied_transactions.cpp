#include "bgworkers/replication/apply/copied_transactions.h"

extern "C" {
#include "access/xact.h"
#include "catalog/pg_class.h"
#include "executor/spi.h"
#include "miscadmin.h"
#include "storage/lock.h"
#include "storage/proc.h"
#include "utils/snapmgr.h"
}

#include "pgcommon/compat.h"

namespace pgquorum::replication::server {

namespace {

// A lock on the table as an object, not as a relation: users' statements do not take it.
LOCKTAG CopyLockOf(Oid table) {
  LOCKTAG tag;
  SET_LOCKTAG_OBJECT(tag, MyDatabaseId, RelationRelationId, table, 0);
  return tag;
}

// Returns the number of rows. The table, time and site are $1 to $3.
uint64_t RunForTransaction(const char* statement, Oid table, TimestampTz time, uint16_t site) {
  Oid types[] = {OIDOID, INT8OID, INT4OID};
  Datum values[] = {ObjectIdGetDatum(table), Int64GetDatum(time), Int32GetDatum(site)};
  PushActiveSnapshot(GetTransactionSnapshot());
  if (SPI_connect() != SPI_OK_CONNECT) {
    elog(ERROR, "SPI_connect failed");
  }
  SPI_execute_with_args(statement, lengthof(types), types, values, nullptr, false, 0);
  uint64_t rows = SPI_processed;
  SPI_finish();
  PopActiveSnapshot();
  return rows;
}

}  // namespace

// The answer holds while the lock does, which a subtransaction's rollback may end.
bool CameByCopy(Oid table, const Stamp& stamp) {
  static struct {
    Oid table;
    LocalTransactionId transaction;
    bool copied;
  } answers[31];
  auto& answer = answers[table % lengthof(answers)];
  LOCKTAG tag = CopyLockOf(table);
  if (LockAcquire(&tag, RowExclusiveLock, false, false) == LOCKACQUIRE_OK ||
      answer.table != table || answer.transaction != compat::MyLocalTransactionId()) {
    uint64_t rows = RunForTransaction(
        "SELECT FROM pgquorum_internal.copied_transaction"
        " WHERE relation = $1 AND commit_time = $2 AND site_id = $3",
        table, static_cast<TimestampTz>(stamp.hlc.value()), stamp.origin.site.value());
    answer = {table, compat::MyLocalTransactionId(), rows > 0};
  }
  return answer.copied;
}

void BeginKeylessCopy(Oid table) {
  LOCKTAG tag = CopyLockOf(table);
  LockAcquire(&tag, ExclusiveLock, true, false);
}

void EndKeylessCopy(Oid table) {
  LOCKTAG tag = CopyLockOf(table);
  if (compat::HoldsLock(tag, ExclusiveLock)) {
    LockRelease(&tag, ExclusiveLock, true);
  }
}

void RecordCopiedTransaction(Oid table, TimestampTz time, uint16_t site) {
  RunForTransaction(
      "INSERT INTO pgquorum_internal.copied_transaction VALUES ($1, $2, $3) ON CONFLICT DO NOTHING",
      table, time, site);
}

}  // namespace pgquorum::replication::server
