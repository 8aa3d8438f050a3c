#include "bgworkers/replication/apply/late_actions.h"

#include <set>
#include <string>
#include <vector>

#include "bgworkers/replication/apply/apply_state.h"

extern "C" {
#include "access/xact.h"
#include "executor/spi.h"
#include "utils/builtins.h"
#include "utils/pg_lsn.h"
#include "utils/timestamp.h"
}

#include "bgworkers/replication/apply/adjusted_rows.h"
#include "bgworkers/replication/apply/apply_gang.h"
#include "bgworkers/replication/apply/contested_rows.h"
#include "bgworkers/replication/apply/displaced_rows.h"
#include "bgworkers/replication/apply/late_action_row.h"
#include "bgworkers/replication/metadata/catalogue.h"
#include "bgworkers/replication/spi_work.h"
#include "bgworkers/replication/stream_status.h"
#include "pgcommon/boundary.h"
#include "pgcommon/guard.h"

namespace pgquorum::replication::server {

namespace {

// The stream stands still meanwhile.
constexpr int64_t kActionSliceMs = 250;

// One pass through the rows. Outlives errors.
struct ActionPass {
  struct Row {
    Oid table;
    std::string key;
  };
  bool running = false;
  std::vector<Row> rows;  // that are left
  // Entries of pgquorum_internal.changed_parent.
  std::vector<int64_t> of_row;
  std::set<int64_t> waiting;
  std::set<int64_t> failed;
  bool complete = true;  // else nobody knows which entries the rows need
};

void BeginPass(ActionPass& pass) {
  pass = {};
  bool runs = false;
  BeginOwnWork();
  if (CatalogMayHaveRows("changed_parent") && FactsOfGroup().takes_writes) {
    SPI_execute(psprintf("SELECT WHERE pgquorum_internal.begin_late_actions(%u)", g->site), false,
                0);
    runs = SPI_processed > 0;
  }
  if (runs) {
    SPI_execute(
        "SELECT relation, key FROM pgquorum_internal.displaced_row UNION SELECT a.relation, key"
        " FROM pgquorum_internal.adjusted_row a JOIN pgquorum_internal.changed_parent USING "
        "(reference)",
        false, 0);
  }
  for (uint64_t i = 0; runs && i < SPI_processed; ++i) {
    Datum fields[2];
    bool nulls[2];
    heap_deform_tuple(SPI_tuptable->vals[i], SPI_tuptable->tupdesc, fields, nulls);
    const bytea* key = DatumGetByteaPP(fields[1]);
    pg::Boundary([&] {
      pass.rows.push_back(
          {DatumGetObjectId(fields[0]), {VARDATA_ANY(key), VARSIZE_ANY_EXHDR(key)}});
    });
  }
  EndWork();
  pass.running = runs;
}

void VisitLastRow(ActionPass& pass) {
  static Status status;
  const ActionPass::Row& row = pass.rows.back();
  auto key = [&] {
    return cstring_to_text_with_len(row.key.data(), static_cast<int>(row.key.size()));
  };
  pass.of_row.clear();
  status = pg::Try([&] {
    SetCurrentStatementStartTimestamp();  // a default may call now()
    BeginOwnWork();
    GiveWayToMigrations();
    const bool wrote = TakeLateActions(row.table, key(), pass.of_row);
    EndWork();
    if (wrote) {
      pass.of_row.clear();
    }
  });
  replorigin_session_origin = InvalidRepOriginId;
  const bool passes = status.sqlstate().starts_with("40") || status.sqlstate() == "55P03";
  const bool lasts = !status.ok() && !passes && !pass.of_row.empty();
  pass.complete = pass.complete && !passes;
  pg::Boundary(
      [&] { (lasts ? pass.failed : pass.waiting).insert(pass.of_row.begin(), pass.of_row.end()); });
  if (!status.ok()) {
    AbortOutOfAnyTransaction();
    ForgetReferences();
  }
  if (lasts) {
    BeginOwnWork();
    ExplainDisplaced(row.table, key(),
                     psprintf("its referential action fails: %s", status.message().c_str()));
    EndWork();
  }
  pass.rows.pop_back();
}

const char* ArrayLiteralOf(const std::set<int64_t>& numbers) {
  StringInfo text = makeStringInfo();
  for (const int64_t number : numbers) {
    appendStringInfo(text, "%s" INT64_FORMAT, text->len == 0 ? "" : ",", number);
  }
  return psprintf("'{%s}'", text->data);
}

void EndPass(ActionPass& pass) {
  pass.running = false;
  BeginOwnWork();
  SPI_execute(
      psprintf("SELECT pgquorum_internal.end_late_actions(%s, %s)",
               pass.complete ? ArrayLiteralOf(pass.waiting) : "NULL", ArrayLiteralOf(pass.failed)),
      false, 0);
  EndWork();
}

}  // namespace

void ConfirmPeerIsApplied() {
  static XLogRecPtr peer_end = InvalidXLogRecPtr;
  static TimestampTz asked_at = 0;
  if (!g->link.is_open()) {
    peer_end = InvalidXLogRecPtr;  // it may fail over
    return;
  }
  BeginOwnWork();
  if (peer_end == InvalidXLogRecPtr && CatalogMayHaveRows("changed_parent")) {
    asked_at = GetCurrentTimestamp();
    SPI_execute(psprintf("SELECT pgquorum_internal.awaited_position(%u)", g->site), false, 1);
    bool is_null = false;
    peer_end =
        DatumGetLSN(SPI_getbinval(SPI_tuptable->vals[0], SPI_tuptable->tupdesc, 1, &is_null));
  }
  if (peer_end != InvalidXLogRecPtr && g->applied >= peer_end) {
    peer_end = InvalidXLogRecPtr;
    SPI_execute(psprintf("SELECT pgquorum_internal.confirm_applied(%u, '%s')", g->site,
                         timestamptz_to_str(asked_at)),
                false, 0);
  }
  EndWork();
}

void RunLateActions() {
  static auto* const pass = new ActionPass;
  const Stopwatch slice = Stopwatch::Started();
  if (!pass->running) {
    BeginPass(*pass);
  }
  while (pass->running && !pass->rows.empty() && !slice.HasRun(kActionSliceMs)) {
    AwaitGang();
    NoteProgress();
    VisitLastRow(*pass);
  }
  if (pass->running && pass->rows.empty()) {
    EndPass(*pass);
  }
}

}  // namespace pgquorum::replication::server
