// Displaced rows on their way back.
#include <string>
#include <vector>

#include "multimaster/clock/hlc.h"

#include "pgcommon/pg.h"

extern "C" {
#include "access/xact.h"
#include "executor/spi.h"
#include "replication/origin.h"
#include "utils/builtins.h"
#include "utils/memutils.h"
#include "utils/snapmgr.h"
#include "utils/timestamp.h"
}

#include "bgworkers/replication/apply/apply_copy.h"
#include "bgworkers/replication/apply/apply_gang.h"
#include "bgworkers/replication/apply/apply_kept.h"
#include "bgworkers/replication/apply/apply_references.h"
#include "bgworkers/replication/apply/apply_state.h"
#include "bgworkers/replication/apply/displaced_rows.h"
#include "bgworkers/replication/apply/missing_rows.h"
#include "bgworkers/replication/spi_work.h"
#include "pgcommon/stopwatch.h"
#include "pgcommon/boundary.h"
#include "pgcommon/guard.h"

namespace pgquorum::replication::server {

namespace {

constexpr int kTryMs = 2'000;
constexpr uint64_t kMostAtATime = 1'000;

struct Waiting {
  Oid table;
  std::string key;
  Stamp stamp;
};
// Outlives errors.
std::vector<Waiting>& Rows() {
  static auto* const rows = new std::vector<Waiting>;
  return *rows;
}

// The last round through all of them. As long as nobody else has taken a transaction id since it
// began, nothing can have got out of the way of those that stayed.
struct Round {
  Solitude alone;     // since it began, but for what this worker has written in it
  bool again = true;  // something has moved
};
Round g_round;

void CountTransaction() {
  bool counts = g_round.alone.next != 0 && TransactionIdIsValid(GetTopTransactionIdIfAny());
  g_round.alone.next += counts ? 1 : 0;
}

// Another transaction was in the way, not a row.
bool MaySucceed(const std::string& sqlstate) {
  return sqlstate.compare(0, 2, "40") == 0 || sqlstate == "23505";
}

Datum Cell(uint64_t row, int column) {
  bool is_null = false;
  return SPI_getbinval(SPI_tuptable->vals[row], SPI_tuptable->tupdesc, column, &is_null);
}

// The newest first: what becomes of a row depends on newer ones. One worker is enough: that of the
// peer with the lowest number.
void ReadRows(uint64_t after) {
  BeginWork();
  if (after == 0) {
    g_round = {LookAround(), false};
  }
  SPI_execute(psprintf("SELECT relation, key, site_id, written_at"
                       " FROM pgquorum_internal.displaced_row WHERE %u ="
                       " (SELECT min(site_id) FROM pgquorum_internal.replication_site)"
                       " ORDER BY written_at DESC, site_id DESC, key OFFSET " UINT64_FORMAT,
                       g->site, after),
              true, kMostAtATime);
  Rows().clear();
  for (uint64_t i = 0; i < SPI_processed; ++i) {
    const bytea* key = DatumGetByteaPP(Cell(i, 2));
    auto site = static_cast<uint16_t>(DatumGetInt32(Cell(i, 3)));
    auto time = static_cast<uint64_t>(DatumGetTimestampTz(Cell(i, 4)));
    Oid table = DatumGetObjectId(Cell(i, 1));
    pg::Boundary([&] {
      Origin origin = site == 0 ? Origin() : Origin{SiteId(site), 1};
      Rows().push_back(
          {table, std::string(VARDATA_ANY(key), VARSIZE_ANY_EXHDR(key)), {Hlc(time), origin}});
    });
  }
  EndWork();
}

void TryOne(const Waiting& one) {
  AwaitGang();
  uint16_t site = one.stamp.origin ? one.stamp.origin.site.value() : g->own_site;
  RepOriginId origin = OriginOf(site);
  replorigin_session_origin = origin;
  replorigin_session_origin_timestamp = static_cast<TimestampTz>(one.stamp.hlc.value());
  replorigin_session_origin_lsn = InvalidXLogRecPtr;  // no position is moved
  StartTransactionCommand();
  ApplyContext context{g->own_site, one.stamp};
  context.discord = Discord::kSettle;
  bytea* key = cstring_to_text_with_len(one.key.data(), static_cast<int>(one.key.size()));
  ShownAgain shown = ShowAgain(context, one.table, key);
  QueueReferences(shown.checks);
  SettleReferences(context);
  CountTransaction();
  CommitTransactionCommand();
  g_round.again = g_round.again || shown.settled;
  g->local_end = XactLastCommitEnd;
}

}  // namespace

void ReturnDisplaced() {
  static Stopwatch since_try;
  static uint64_t passed = 0;
  if (g->in_transaction || !since_try.HasRun(kTryMs) ||
      (passed == 0 && !g_round.again && StillAlone(g_round.alone))) {
    return;
  }
  since_try.Start();
  MemoryContext memory = CurrentMemoryContext;
  replorigin_session_origin = InvalidRepOriginId;
  ReadRows(passed);
  for (const Waiting& one : Rows()) {
    static Status status;
    status = pg::Try([&] { TryOne(one); });
    replorigin_session_origin = InvalidRepOriginId;
    if (!status.ok()) {  // it stays where it is
      CountTransaction();
      g_round.again = g_round.again || MaySucceed(status.sqlstate());
      AbortOutOfAnyTransaction();
      ForgetReferences();
    }
  }
  MemoryContextSwitchTo(memory);
  passed = Rows().size() < kMostAtATime ? 0 : passed + kMostAtATime;
}

}  // namespace pgquorum::replication::server
