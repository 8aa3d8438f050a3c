#include "bgworkers/replication/apply/displaced_rows.h"

#include <string>
#include <string_view>

#include "multimaster/conflict/constraints.h"
#include "multimaster/conflict/kept_format.h"

extern "C" {
#include "access/table.h"
#include "access/tableam.h"
#include "access/xact.h"
#include "catalog/pg_type.h"
#include "commands/trigger.h"
#include "nodes/lockoptions.h"
#include "utils/builtins.h"
#include "utils/json.h"
#include "utils/lsyscache.h"
#include "utils/reltrigger.h"
#include "utils/snapmgr.h"
#include "utils/timestamp.h"
}

#include "bgworkers/replication/apply/adjusted_rows.h"
#include "bgworkers/replication/apply/apply_references.h"
#include "bgworkers/replication/apply/referential_actions.h"
#include "bgworkers/replication/apply/restricted_references.h"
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
  ComputeGenerated(run, run.remote);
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

// Loads what is known of the row into Work(), and returns the stamp of the write that is shown.
Stamp LoadStamp(Relation relation, const Viewer& viewer, const KeptRow& kept, TupleTableSlot* row) {
  const TableRules& rules = RulesOf(relation);
  LoadKnowledge(relation, rules, viewer, kept, row, Work());
  return pg::Boundary([&]() -> Result<Stamp> {
    KnownRow& work = Work();
    TablePolicy policy =
        PolicyShowing(rules, RelationGetDescr(relation)->natts, work.row_or_null());
    return Present(work.state, policy, Stamp()).stamp;
  });
}

// Locks the row at `place` and loads what is known of it into Work().
Local LoadLocal(const ApplyContext& context, Relation relation, ItemPointer place,
                TupleTableSlot* row) {
  LockToDisplace(relation, place, row);
  slot_getallattrs(row);
  const TableRules& rules = RulesOf(relation);
  Local local = {};
  local.key = KeyBytes(relation, KeyOf(relation), row->tts_values);
  local.kept = FindKept(rules.root, local.key);
  local.stamp = LoadStamp(relation, {context.own_site, context.stamp}, local.kept, row);
  return local;
}

// Keeps all that LoadLocal() has found, for the version that `writer` writes; invalid: for no row.
void KeepLoaded(Oid table, const Local& local, TransactionId writer) {
  static std::string bytes;
  pg::Boundary([&] { bytes = EncodeKept(Work().state, nullptr); });
  PutKept(local.kept, table, local.key, writer, bytes, false);
}

// Null if the foreign key's action lets the row stay without its parent.
const char* WhyDisplaced(const RowReference& reference) {
  if (reference.action == OnMissing::kSetNull ||
      (reference.action == OnMissing::kSetDefault && IsValueShown(*reference.default_value))) {
    return nullptr;
  }
  return psprintf("foreign key constraint \"%s\": the referenced row of table \"%s\" is missing",
                  get_constraint_name(reference.rule.constraint),
                  get_rel_name(reference.rule.parent));
}

}  // namespace

void RaiseChangedMeanwhile(Oid table) {
  ereport(ERROR, (errcode(ERRCODE_T_R_SERIALIZATION_FAILURE),
                  errmsg("a row of table \"%s\" was changed concurrently while being displaced",
                         get_rel_name(table))));
  pg_unreachable();
}

void LockToDisplace(Relation relation, ItemPointer place, TupleTableSlot* row) {
  TM_FailureData failure;
  if (table_tuple_lock(relation, place, GetLatestSnapshot(), row, GetCurrentCommandId(false),
                       LockTupleExclusive, LockWaitBlock, 0, &failure) != TM_Ok) {
    RaiseChangedMeanwhile(RelationGetRelid(relation));
  }
}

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
  Execution run = BeginExecution(relation);
  Local local = LoadLocal(context, relation, place, run.local);
  Oid table = RulesOf(relation).root;
  QueueReferences(ChecksOf(relation, table, run.local, nullptr));
  KeepLoaded(table, local, InvalidTransactionId);
  NoteDisplaced(table, local.key, local.stamp, reason, run.local);
  Execute(TableAction::kDelete, run);
  EndExecution(run);
  CommandCounterIncrement();
}

void DisplaceVersion(const ApplyContext& context, Oid table, bytea* key, TransactionId writer) {
  WithRowInTable(table, key, [&](Relation leaf, TupleTableSlot* row) {
    if (WriterOf(row) != writer) {
      RaiseChangedMeanwhile(table);
    }
    Displace(context, leaf, &row->tts_tid, "unique index: another row has the value");
  });
}

ReferenceChecks MendOrphan(const ApplyContext& context, Relation relation, ItemPointer place) {
  Execution run = BeginExecution(relation);
  const Local local = LoadLocal(context, relation, place, run.local);
  const Oid table = RulesOf(relation).root;
  PushActiveSnapshot(GetLatestSnapshot());
  const char* reason = nullptr;
  List* missing = NIL;
  List* references = ReferencesOf(run, run.local);
  ListCell* cell = nullptr;
  foreach (cell, references) {
    auto* reference = static_cast<RowReference*>(lfirst(cell));
    if (!IsValueShown(*reference->value)) {
      if (reference->restricted && !context.planned) {
        RestrictReference(table, local.key, reference->shared_hash);
        reference->action = OnMissing::kDisplace;
      }
      missing = lappend(missing, reference);
      reason = reason != nullptr ? reason : WhyDisplaced(*reference);
    }
  }
  ReferenceChecks checks;
  if (reason == nullptr && missing != NIL) {
    KeepLoaded(table, local, GetCurrentTransactionId());
    foreach (cell, missing) {
      NoteAdjusted(table, local.key,
                   HashOfReference(*static_cast<RowReference*>(lfirst(cell)), run.local));
    }
    ClearReferences(run.local, missing, run.remote);
    Execute(TableAction::kUpdate, run);
  }
  if (reason == nullptr) {  // locks the parents that were found
    checks = ChecksOf(relation, table, nullptr, missing != NIL ? run.remote : run.local);
  }
  EndExecution(run);
  if (reason != nullptr) {
    Displace(context, relation, place, reason);
  }
  PopActiveSnapshot();
  CommandCounterIncrement();
  return checks;
}

void ConfirmStamp(const ApplyContext& context, Oid table, bytea* key, bool keeps) {
  bool confirmed = false;
  WithRowInTable(table, key, [&](Relation leaf, TupleTableSlot* row) {
    ItemPointerData place = row->tts_tid;
    const Local local = LoadLocal(context, leaf, &place, row);
    confirmed = RankOf(local.stamp) == context.stamp;
    if (keeps) {
      KeepLoaded(table, local, WriterOf(row));
      NoteAdjusted(table, key, 0);
    }
  });
  if (!confirmed) {
    RaiseChangedMeanwhile(table);
  }
}

void RequireInTable(Oid table, bytea* key, bool expected) {
  if (WithRowInTable(table, key, [](Relation, TupleTableSlot*) {}) != expected) {
    RaiseChangedMeanwhile(table);
  }
}

Stamp RankOf(const Stamp& stamp) {
  return stamp.hlc <= kBeforeAll.hlc ? kBeforeAll : stamp;
}

Stamp StampOfShownRow(uint16_t own_site, Relation leaf, bytea* key, TupleTableSlot* row) {
  const KeptRow kept = FindKept(RulesOf(leaf).root, key, GetActiveSnapshot());
  return RankOf(LoadStamp(leaf, {own_site, PendingStamp({SiteId(own_site), 1})}, kept, row));
}

void NoteDisplaced(Oid table, bytea* key, const Stamp& stamp, const char* reason,
                   TupleTableSlot* row) {
  Oid types[] = {OIDOID, BYTEAOID, INT4OID, TIMESTAMPTZOID, TEXTOID, JSONOID, BOOLOID};
  Datum values[] = {ObjectIdGetDatum(table),
                    PointerGetDatum(key),
                    Int32GetDatum(stamp.origin.site.value()),
                    TimestampTzGetDatum(static_cast<TimestampTz>(stamp.hlc.value())),
                    CStringGetTextDatum(reason),
                    DirectFunctionCall1(row_to_json, ExecFetchSlotHeapTupleDatum(row)),
                    BoolGetDatum(strcmp(reason, kReturnsSoon) == 0)};
  RunOnCatalog(
      "INSERT INTO pgquorum_internal.displaced_row AS d"
      " (relation, key, site_id, written_at, reason, row_value) VALUES ($1, $2, $3, $4, $5, $6)"
      " ON CONFLICT (relation, key) DO UPDATE SET site_id = EXCLUDED.site_id,"
      " written_at = EXCLUDED.written_at, row_value = EXCLUDED.row_value,"
      " reason = CASE WHEN $7 THEN d.reason ELSE EXCLUDED.reason END"
      " WHERE (d.site_id, d.written_at, d.reason, d.row_value::text) IS DISTINCT FROM"
      " (EXCLUDED.site_id, EXCLUDED.written_at, EXCLUDED.reason, EXCLUDED.row_value::text)",
      lengthof(types), types, values);
}

void ExplainDisplaced(Oid table, bytea* key, const char* reason) {
  Oid types[] = {OIDOID, BYTEAOID, TEXTOID};
  Datum values[] = {ObjectIdGetDatum(table), PointerGetDatum(key), CStringGetTextDatum(reason)};
  RunOnCatalog(
      "UPDATE pgquorum_internal.displaced_row SET reason = $3"
      " WHERE relation = $1 AND key = $2 AND reason <> $3",
      lengthof(types), types, values);
}

void ForgetDisplaced(Oid table, bytea* key) {
  Oid types[] = {OIDOID, BYTEAOID};
  Datum values[] = {ObjectIdGetDatum(table), PointerGetDatum(key)};
  RunOnCatalog("DELETE FROM pgquorum_internal.displaced_row WHERE relation = $1 AND key = $2",
               lengthof(types), types, values);
}

}  // namespace pgquorum::replication::server
