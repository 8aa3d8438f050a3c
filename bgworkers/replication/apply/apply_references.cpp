#include "bgworkers/replication/apply/apply_references.h"

#include <string>
#include <vector>

#include "bgworkers/replication/apply/apply_row.h"
#include "bgworkers/replication/apply/displaced_rows.h"
#include "bgworkers/replication/apply/foreign_keys.h"
#include "bgworkers/replication/metadata/table_rules.h"
#include "bgworkers/replication/stream_status.h"
#include "pgcommon/boundary.h"

extern "C" {
#include "access/htup_details.h"
#include "access/table.h"
#include "access/xact.h"
#include "catalog/pg_type.h"
#include "commands/trigger.h"
#include "executor/spi.h"
#include "utils/builtins.h"
#include "utils/json.h"
#include "utils/reltrigger.h"
#include "utils/snapmgr.h"
}

namespace pgquorum::replication::server {

namespace {

// Beyond it, what is there is looked at before the transaction ends; should it not hold yet, the
// transaction is applied row by row.
constexpr std::size_t kMaxPending = 10'000;

struct Pending {
  Oid table;
  bool is_gone;
  std::string row;
};
// Outlives every error.
std::vector<Pending>& Queue() {
  static auto* const queue = new std::vector<Pending>;
  return *queue;
}

// The server's own triggers for foreign keys say on which side of one the table is.
bool HasSide(Relation relation, int side) {
  const TriggerDesc* triggers = relation->trigdesc;
  for (int i = 0; triggers != nullptr && i < triggers->numtriggers; ++i) {
    if (RI_FKey_trigger_type(triggers->triggers[i].tgfoid) == side) {
      return true;
    }
  }
  return false;
}

void Check(Oid table, bool is_gone, const char* row) {
  NoteProgress();
  PushActiveSnapshot(GetTransactionSnapshot());
  if (SPI_connect() != SPI_OK_CONNECT) {
    elog(ERROR, "SPI_connect failed");
  }
  Oid types[] = {OIDOID, TEXTOID};
  Datum values[] = {ObjectIdGetDatum(table), CStringGetTextDatum(row)};
  SPI_execute_with_args(is_gone ? "SELECT pgquorum_internal.check_children($1, $2::json)"
                                : "SELECT pgquorum_internal.check_parents($1, $2::json)",
                        2, types, values, nullptr, false, 0);
  SPI_finish();
  PopActiveSnapshot();
}

struct Orphan {
  Oid table;
  ItemPointerData place;
  char* reason;
};

// The query tells where rows are that refer to nothing, and by which constraint.
void DisplaceAll(const ApplyContext& context, const char* query, int count, Oid* types,
                 Datum* values) {
  MemoryContext memory = CurrentMemoryContext;
  PushActiveSnapshot(GetTransactionSnapshot());
  if (SPI_connect() != SPI_OK_CONNECT) {
    elog(ERROR, "SPI_connect failed");
  }
  SPI_execute_with_args(query, count, types, values, nullptr, false, 0);
  uint64_t rows = SPI_processed;
  auto* orphans = static_cast<Orphan*>(MemoryContextAllocHuge(memory, sizeof(Orphan) * (rows + 1)));
  for (uint64_t i = 0; i < rows; ++i) {
    HeapTuple tuple = SPI_tuptable->vals[i];
    TupleDesc descriptor = SPI_tuptable->tupdesc;
    bool is_null = false;
    orphans[i].table = DatumGetObjectId(SPI_getbinval(tuple, descriptor, 1, &is_null));
    orphans[i].place = *reinterpret_cast<ItemPointer>(
        DatumGetPointer(SPI_getbinval(tuple, descriptor, 2, &is_null)));
    orphans[i].reason = MemoryContextStrdup(memory, SPI_getvalue(tuple, descriptor, 3));
  }
  SPI_finish();
  for (uint64_t i = 0; i < rows; ++i) {
    Relation relation = table_open(orphans[i].table, RowExclusiveLock);
    if (FindRules(relation) == nullptr) {
      ereport(ERROR,
              (errcode(ERRCODE_FOREIGN_KEY_VIOLATION),
               errmsg("rows of non-replicated table \"%s\" reference a row that would be removed",
                      RelationGetRelationName(relation)),
               errdetail_internal("%s", orphans[i].reason)));
    }
    Displace(context, relation, &orphans[i].place, orphans[i].reason);
    table_close(relation, NoLock);
  }
  PopActiveSnapshot();
}

}  // namespace

ReferenceChecks ChecksOf(Relation relation, Oid table, TupleTableSlot* before,
                         TupleTableSlot* after) {
  ReferenceChecks checks;
  checks.table = table;
  if (after != nullptr && HasSide(relation, RI_TRIGGER_FK) &&
      !ConfirmParents(relation, before, after)) {
    checks.written = KeyColumnsAsJson(relation, after);
  }
  if (before != nullptr && HasSide(relation, RI_TRIGGER_PK) &&
      !KeepsReferencedValues(relation, before, after)) {
    checks.gone = KeyColumnsAsJson(relation, before);
  }
  return checks;
}

bool RefersToOthers(Relation relation) {
  return HasSide(relation, RI_TRIGGER_FK);
}

void QueueReferences(const ReferenceChecks& checks) {
  pg::Boundary([&] {
    if (checks.written != nullptr) {
      Queue().push_back({checks.table, false, checks.written});
    }
    if (checks.gone != nullptr) {
      Queue().push_back({checks.table, true, checks.gone});
    }
  });
}

void CheckReferencesLater(const ReferenceChecks& checks) {
  QueueReferences(checks);
  if (Queue().size() > kMaxPending) {
    CheckReferencesNow();
  }
}

void CheckReferencesNow() {
  for (std::size_t i = 0; i < Queue().size(); ++i) {
    Check(Queue()[i].table, Queue()[i].is_gone, Queue()[i].row.c_str());
  }
  Queue().clear();
}

void SettleReferences(const ApplyContext& context) {
  // Rows that leave may be referred to themselves, also by what was written just now.
  for (std::size_t i = 0; i < Queue().size(); ++i) {
    if (Queue()[i].is_gone) {
      Oid types[] = {OIDOID, TEXTOID};
      Datum values[] = {ObjectIdGetDatum(Queue()[i].table),
                        CStringGetTextDatum(Queue()[i].row.c_str())};
      DisplaceAll(context, "SELECT * FROM pgquorum_internal.orphans_of($1, $2::json)", 2, types,
                  values);
    }
  }
  for (std::size_t i = 0; i < Queue().size(); ++i) {
    if (!Queue()[i].is_gone) {
      Check(Queue()[i].table, false, Queue()[i].row.c_str());
    }
  }
  Queue().clear();
}

void DisplaceOrphans(const ApplyContext& context) {
  DisplaceAll(context, "SELECT * FROM pgquorum_internal.all_orphans()", 0, nullptr, nullptr);
  SettleReferences(context);
}

void ForgetReferences() {
  Queue().clear();
}

}  // namespace pgquorum::replication::server
