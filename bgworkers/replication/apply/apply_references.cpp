#include "bgworkers/replication/apply/apply_references.h"

#include <string>
#include <vector>

#include "bgworkers/replication/apply/apply_row.h"
#include "bgworkers/replication/apply/displaced_keyless.h"
#include "bgworkers/replication/apply/displaced_rows.h"
#include "bgworkers/replication/apply/foreign_keys.h"
#include "bgworkers/replication/apply/referential_actions.h"
#include "bgworkers/replication/apply/row_memory.h"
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
#include "utils/memutils.h"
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
  std::string key;  // of one that was written; empty without one
};
// Outlives every error.
std::vector<Pending>& Queue() {
  static auto* const queue = new std::vector<Pending>;
  return *queue;
}

bytea* AsBytea(const std::string& bytes) {
  return cstring_to_text_with_len(bytes.data(), static_cast<int>(bytes.size()));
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

void MendRow(const ApplyContext& context, Relation relation, ItemPointerData place) {
  InRowMemory([&] {
    const ReferenceChecks left = MendOrphan(context, relation, &place);
    if (left.written != nullptr) {
      Check(left.table, false, left.written);
    }
  });
}

struct Orphan {
  Oid table;
  ItemPointerData place;
  char* reason;
};

// The function tells where rows are that refer to nothing, once for each of their foreign keys.
void MendAll(const ApplyContext& context, const char* function, int count, Oid* types,
             Datum* values) {
  MemoryContext memory = CurrentMemoryContext;
  PushActiveSnapshot(GetTransactionSnapshot());
  if (SPI_connect() != SPI_OK_CONNECT) {
    elog(ERROR, "SPI_connect failed");
  }
  const char* query = psprintf("SELECT DISTINCT ON (child, place) * FROM %s", function);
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
    if (KeyOf(relation).count == 0) {
      InRowMemory(
          [&] { DisplaceKeyless(context, relation, &orphans[i].place, orphans[i].reason); });
    } else {
      MendRow(context, relation, orphans[i].place);
    }
    table_close(relation, NoLock);
  }
  PopActiveSnapshot();
}

// Adds to the queue, so `pending` is read first.
void SettleOne(const ApplyContext& context, const Pending& pending) {
  if (pending.is_gone || (pending.key.empty() && CanDisplaceKeyless(pending.table))) {
    Oid types[] = {OIDOID, TEXTOID};
    Datum values[] = {ObjectIdGetDatum(pending.table), CStringGetTextDatum(pending.row.c_str())};
    MendAll(context,
            pending.is_gone ? "pgquorum_internal.orphans_of($1, $2::json)"
                            : "pgquorum_internal.orphans_like($1, $2::json)",
            2, types, values);
  } else if (pending.key.empty()) {
    Check(pending.table, false, pending.row.c_str());
  } else {
    WithRowInTable(pending.table, AsBytea(pending.key), [&](Relation leaf, TupleTableSlot* row) {
      if (!ConfirmParents(leaf, nullptr, row)) {
        MendRow(context, leaf, row->tts_tid);
      }
    });
  }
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
  const bool vacates = checks.gone != nullptr && HasTriggerOf(relation, kActionFunctions);
  if ((checks.written != nullptr || vacates) && KeyOf(relation).count > 0) {
    TupleTableSlot* row = after != nullptr ? after : before;
    slot_getallattrs(row);
    checks.key = KeyBytes(relation, KeyOf(relation), row->tts_values);
    checks.vacated = vacates ? VacatedHashes(relation, before, after) : nullptr;
  }
  return checks;
}

bool RefersToOthers(Relation relation) {
  return HasSide(relation, RI_TRIGGER_FK);
}

void QueueReferences(const ReferenceChecks& checks) {
  if (checks.written == nullptr && checks.gone == nullptr) {
    return;
  }
  pg::Boundary([&] {
    const std::string key = checks.key == nullptr
                                ? ""
                                : std::string(VARDATA(checks.key), VARSIZE(checks.key) - VARHDRSZ);
    if (checks.written != nullptr) {
      Queue().push_back({checks.table, false, checks.written, key});
    }
    if (checks.gone != nullptr) {
      Queue().push_back({checks.table, true, checks.gone, {}});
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
  ForgetReferences();
}

void SettleReferences(const ApplyContext& context) {
  // Rows that leave may be referred to themselves, also by what was written just now.
  for (std::size_t i = 0; i < Queue().size(); ++i) {
    SettleOne(context, Queue()[i]);
  }
  ForgetReferences();
}

void DisplaceOrphans(const ApplyContext& context) {
  MendAll(context, "pgquorum_internal.all_orphans()", 0, nullptr, nullptr);
  SettleReferences(context);
}

void ForgetReferences() {
  Queue().clear();
}

}  // namespace pgquorum::replication::server
