#include "bgworkers/replication/apply/displaced_rows.h"

#include <string>
#include <string_view>

#include "multimaster/conflict/constraints.h"
#include "multimaster/conflict/kept_format.h"

extern "C" {
#include "access/tableam.h"
#include "access/xact.h"
#include "catalog/pg_type.h"
#include "commands/trigger.h"
#include "executor/nodeModifyTable.h"
#include "executor/spi.h"
#include "nodes/lockoptions.h"
#include "utils/builtins.h"
#include "utils/json.h"
#include "utils/reltrigger.h"
#include "utils/snapmgr.h"
#include "utils/timestamp.h"
}

#include "bgworkers/replication/apply/apply_references.h"
#include "bgworkers/replication/metadata/kept_rows.h"
#include "bgworkers/replication/metadata/knowledge.h"
#include "bgworkers/replication/metadata/table_rules.h"
#include "bgworkers/replication/table_owner.h"
#include "pgcommon/boundary.h"
#include "pgcommon/compat.h"

namespace pgquorum::replication::server {

namespace {

// A row here that has a unique value of another.
struct Rival {
  ItemPointerData place;
  const char* index;
};

// One row at a time; outlives errors.
KnownRow& Work() {
  static auto* const work = new KnownRow;
  return *work;
}

std::string_view BytesOf(const bytea* bytes) {
  return {VARDATA_ANY(bytes), VARSIZE_ANY_EXHDR(bytes)};
}

// Each index by itself: the row that is overwritten may hold a value as well.
int FindRivals(Execution& run, ItemPointer own, Rival** rivals) {
  const TupleConstr* constraints = RelationGetDescr(run.target->ri_RelationDesc)->constr;
  if (constraints != nullptr && constraints->has_generated_stored) {
    ExecComputeStoredGenerated(run.target, run.state, run.remote, CMD_INSERT);
  }
  ExecOpenIndices(run.target, true);
  int indexes = run.target->ri_NumIndices;
  *rivals = static_cast<Rival*>(palloc(sizeof(Rival) * static_cast<Size>(indexes + 1)));
  int count = 0;
  for (int i = 0; i < indexes; ++i) {
    Relation index = run.target->ri_IndexRelationDescs[i];
    ItemPointerData place;
    if (!index->rd_index->indisunique || !index->rd_index->indisready ||
        compat::HasNoConflict(run.target, run.remote, run.state, &place,
                              list_make1_oid(RelationGetRelid(index)))) {
      continue;
    }
    bool known = own != nullptr && ItemPointerEquals(own, &place);
    for (int j = 0; j < count; ++j) {
      known = known || ItemPointerEquals(&(*rivals)[j].place, &place);
    }
    if (!known) {
      (*rivals)[count++] = {place, pstrdup(RelationGetRelationName(index))};
    }
  }
  ExecCloseIndices(run.target);
  return count;
}

struct Local {
  KeptRow kept;
  bytea* key;
  Stamp stamp;  // of the write that is shown
};

// Locks the row at `place` and loads what is known of it into Work().
Local LoadLocal(const ApplyContext& context, Relation relation, ItemPointer place,
                TupleTableSlot* row) {
  TM_FailureData failure;
  if (table_tuple_lock(relation, place, GetLatestSnapshot(), row, GetCurrentCommandId(false),
                       LockTupleExclusive, LockWaitBlock, 0, &failure) != TM_Ok) {
    ereport(ERROR, (errcode(ERRCODE_T_R_SERIALIZATION_FAILURE),
                    errmsg("a row of table \"%s\" was changed concurrently while being displaced",
                           RelationGetRelationName(relation))));
  }
  slot_getallattrs(row);
  const TableRules& rules = RulesOf(relation);
  Local local = {};
  local.key = KeyBytes(relation, KeyOf(relation), row->tts_values);
  local.kept = FindKept(rules.root, local.key);
  LoadKnowledge(relation, rules, {context.own_site, context.stamp}, local.kept, row, Work());
  pg::Boundary([&] {
    KnownRow& work = Work();
    TablePolicy policy =
        PolicyShowing(rules, RelationGetDescr(relation)->natts, work.row_or_null());
    local.stamp = Present(work.state, policy, Stamp()).stamp;
  });
  return local;
}

void RunStatement(const char* statement, int count, Oid* types, Datum* values) {
  SavedUser caller = SwitchToSuperuser();
  if (SPI_connect() != SPI_OK_CONNECT) {
    elog(ERROR, "SPI_connect failed");
  }
  SPI_execute_with_args(statement, count, types, values, nullptr, false, 0);
  SPI_finish();
  RestoreUser(caller);
}

}  // namespace

bool CanBeDisplaced(Relation relation) {
  List* indexes = RelationGetIndexList(relation);
  bool several = list_length(indexes) > 1;
  list_free(indexes);
  return several || RefersToOthers(relation);
}

const char* MakeRoom(const ApplyContext& context, Relation relation, const Stamp& stamp,
                     const bytea* key, ItemPointer own, Execution& run) {
  Rival* rivals = nullptr;
  int count = FindRivals(run, own, &rivals);
  for (int i = 0; i < count; ++i) {
    TupleTableSlot* row = table_slot_create(relation, nullptr);
    Local theirs = LoadLocal(context, relation, &rivals[i].place, row);
    ExecDropSingleTupleTableSlot(row);
    if (!Outranks(stamp, BytesOf(key), theirs.stamp, BytesOf(theirs.key))) {
      return psprintf("unique index \"%s\": a later row has the value", rivals[i].index);
    }
  }
  for (int i = 0; i < count; ++i) {
    Displace(context, relation, &rivals[i].place,
             psprintf("unique index \"%s\": a later row has the value", rivals[i].index));
  }
  return nullptr;
}

void Displace(const ApplyContext& context, Relation relation, ItemPointer place,
              const char* reason) {
  static std::string bytes;
  if (KeyOf(relation).count == 0) {
    ereport(ERROR, (errcode(ERRCODE_FOREIGN_KEY_VIOLATION),
                    errmsg("rows of insert-only table \"%s\" reference a row that would be removed",
                           RelationGetRelationName(relation)),
                    errdetail_internal("%s", reason)));
  }
  Execution run = BeginExecution(relation);
  Local local = LoadLocal(context, relation, place, run.local);
  Oid table = RulesOf(relation).root;
  pg::Boundary([&] { bytes = EncodeKept(Work().state, nullptr); });
  QueueReferences(ChecksOf(relation, table, run.local, nullptr));
  PutKept(local.kept, table, local.key, InvalidTransactionId, bytes, false);
  NoteDisplaced(table, local.key, local.stamp, reason, run.local);
  Execute(TableAction::kDelete, run);
  EndExecution(run);
  CommandCounterIncrement();
}

void NoteDisplaced(Oid table, bytea* key, const Stamp& stamp, const char* reason,
                   TupleTableSlot* row) {
  Oid types[] = {OIDOID, BYTEAOID, INT4OID, TIMESTAMPTZOID, TEXTOID, JSONOID};
  Datum values[] = {ObjectIdGetDatum(table),
                    PointerGetDatum(key),
                    Int32GetDatum(stamp.origin.site.value()),
                    TimestampTzGetDatum(static_cast<TimestampTz>(stamp.hlc.value())),
                    CStringGetTextDatum(reason),
                    DirectFunctionCall1(row_to_json, ExecFetchSlotHeapTupleDatum(row))};
  RunStatement(
      "INSERT INTO pgquorum_internal.displaced_row AS d"
      " (relation, key, site_id, written_at, reason, row_value) VALUES ($1, $2, $3, $4, $5, $6)"
      " ON CONFLICT (relation, key) DO UPDATE SET site_id = EXCLUDED.site_id,"
      " written_at = EXCLUDED.written_at, reason = EXCLUDED.reason, row_value = EXCLUDED.row_value"
      " WHERE (d.site_id, d.written_at, d.reason, d.row_value::text) IS DISTINCT FROM"
      " (EXCLUDED.site_id, EXCLUDED.written_at, EXCLUDED.reason, EXCLUDED.row_value::text)",
      lengthof(types), types, values);
}

void ForgetDisplaced(Oid table, bytea* key) {
  Oid types[] = {OIDOID, BYTEAOID};
  Datum values[] = {ObjectIdGetDatum(table), PointerGetDatum(key)};
  RunStatement("DELETE FROM pgquorum_internal.displaced_row WHERE relation = $1 AND key = $2",
               lengthof(types), types, values);
}

}  // namespace pgquorum::replication::server
