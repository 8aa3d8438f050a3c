#include "bgworkers/replication/apply/apply_retry.h"

#include <string>
#include <string_view>
#include <utility>

#include "multimaster/change/dead_letter.h"
#include "multimaster/change/record.h"

#include "bgworkers/replication/apply/apply_gang.h"
#include "bgworkers/replication/apply/apply_log.h"
#include "bgworkers/replication/apply/apply_references.h"
#include "bgworkers/replication/apply/apply_row.h"
#include "bgworkers/replication/apply/apply_state.h"
#include "bgworkers/replication/apply/displaced_rows.h"
#include "bgworkers/replication/spi_work.h"
#include "pgcommon/stopwatch.h"
#include "pgcommon/boundary.h"
#include "pgcommon/guard.h"

extern "C" {
#include "access/xact.h"
#include "catalog/pg_type.h"
#include "executor/spi.h"
#include "miscadmin.h"
#include "replication/origin.h"
#include "utils/builtins.h"
#include "utils/memutils.h"
#include "utils/snapmgr.h"
#include "utils/timestamp.h"
}

namespace pgquorum::replication::server {

namespace {

constexpr int kLookMs = 1'000;
// Letters that wait for other rows are tried by themselves, so many at a time.
constexpr int kTryMs = 2'000;
constexpr int kMaxTries = 100;

// A letter as the row that it was. Static: errors jump over frames.
struct Letter {
  int64_t id = 0;
  TimestampTz time = 0;
  bool requested = false;
  RelationRecord relation;
  RowRecord row;
};
Letter g_letter;

// The two records that LogDeadLetter() has written.
Status TakeChange(std::string_view bytes) {
  Result<DeadLetterChange> change = DecodeDeadLetter(bytes);
  if (!change.ok()) {
    return change.status();
  }
  g_letter.relation = std::move(change.value().relation);
  g_letter.row = std::move(change.value().row);
  return Status::Ok();
}

Datum Field(int column, bool* is_null) {
  return SPI_getbinval(SPI_tuptable->vals[0], SPI_tuptable->tupdesc, column, is_null);
}

// The next letter after `after`; false: there is none. `all`: not only those that somebody asked
// for.
bool ReadLetter(int64_t after, bool all) {
  BeginWork();
  SPI_execute(
      psprintf("SELECT id, remote_time, retry_requested, change"
               " FROM pgquorum_internal.dead_letter"
               " WHERE (retry_requested OR %s AND pgquorum_internal.waits_for_others(sqlstate))"
               " AND remote_site_id = %u AND id > " INT64_FORMAT " ORDER BY id LIMIT 1",
               all ? "true" : "false", g->site, after),
      true, 1);
  bool found = SPI_processed == 1;
  if (found) {
    bool is_null = false;
    g_letter.id = DatumGetInt64(Field(1, &is_null));
    g_letter.time = DatumGetTimestampTz(Field(2, &is_null));
    g_letter.requested = DatumGetBool(Field(3, &is_null));
    const bytea* change = DatumGetByteaPP(Field(4, &is_null));
    pg::Boundary([&] { return TakeChange({VARDATA_ANY(change), VARSIZE_ANY_EXHDR(change)}); });
  }
  EndWork();
  return found;
}

// The position stays where it is: the transaction of the letter was passed long ago.
void ApplyLetter(Discord discord, const char* reason) {
  AwaitGang();
  replorigin_session_origin = g->origin;
  replorigin_session_origin_timestamp = g_letter.time;
  replorigin_session_origin_lsn = InvalidXLogRecPtr;
  StartTransactionCommand();
  ApplyContext context{
      g->own_site, {Hlc(static_cast<uint64_t>(g_letter.time)), {SiteId(g->site), 1}},
      false,       true,
      discord,     reason};
  DropEarlierLetters(context, g_letter.relation, g_letter.row, g_letter.id);
  RowOutcome outcome = ApplyRow(context, g_letter.relation, g_letter.row);
  QueueReferences(outcome.checks);
  SettleReferences(context);
  g->activity.conflicts += outcome.conflict ? 1 : 0;
  PushActiveSnapshot(GetTransactionSnapshot());
  if (SPI_connect() != SPI_OK_CONNECT) {
    elog(ERROR, "SPI_connect failed");
  }
  SPI_execute(
      psprintf("DELETE FROM pgquorum_internal.dead_letter WHERE id = " INT64_FORMAT, g_letter.id),
      false, 0);
  EndWork();
  g->local_end = XactLastCommitEnd;
}

void NoteFailure(const char* sqlstate, const char* message, const char* detail) {
  BeginWork();
  Oid types[] = {INT8OID, TEXTOID, TEXTOID, TEXTOID};
  Datum values[] = {Int64GetDatum(g_letter.id), CStringGetTextDatum(sqlstate),
                    CStringGetTextDatum(message), CStringGetTextDatum(detail)};
  SPI_execute_with_args(
      "UPDATE pgquorum_internal.dead_letter SET retry_requested = false,"
      " attempts = attempts + 1, failed_at = clock_timestamp(), sqlstate = $2,"
      " message = $3, detail = nullif($4, '') WHERE id = $1",
      4, types, values, nullptr, false, 0);
  EndWork();
}

}  // namespace

void RetryDeadLetters() {
  static Stopwatch since_look;
  static Stopwatch since_try;
  static int64_t resume = 0;
  static Status status;
  if (g->in_transaction || !since_look.Lap(kLookMs)) {
    return;
  }
  MemoryContext memory = CurrentMemoryContext;
  replorigin_session_origin = InvalidRepOriginId;
  bool all = since_try.Lap(kTryMs);
  int tries = 0;
  int64_t after = all ? resume : 0;
  for (; tries < kMaxTries && ReadLetter(after, all); after = g_letter.id) {
    ++tries;
    status = pg::Try([] { ApplyLetter(Discord::kSettle, nullptr); });
    if (status.sqlstate() == "23503") {
      AbortOutOfAnyTransaction();
      ForgetReferences();
      static std::string reason;
      reason = status.message();
      status = pg::Try([] { ApplyLetter(Discord::kYield, reason.c_str()); });
    }
    replorigin_session_origin = InvalidRepOriginId;
    if (!status.ok()) {
      AbortOutOfAnyTransaction();
      ForgetReferences();
      MemoryContextSwitchTo(memory);
      if (g_letter.requested) {
        NoteFailure(status.sqlstate().c_str(), status.message().c_str(), status.detail().c_str());
      }
    }
  }
  resume = tries < kMaxTries ? 0 : after;
  ReturnDisplaced();
  MemoryContextSwitchTo(memory);
}

}  // namespace pgquorum::replication::server
