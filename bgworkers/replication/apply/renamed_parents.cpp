#include "bgworkers/replication/apply/renamed_parents.h"

#include <utility>

#include "bgworkers/replication/apply/apply_state.h"

extern "C" {
#include "access/table.h"
#include "access/xact.h"
#include "catalog/pg_type.h"
#include "executor/spi.h"
#include "utils/datum.h"
#include "utils/lsyscache.h"
#include "utils/snapmgr.h"
#include "utils/timestamp.h"
}

#include "bgworkers/replication/apply/adjusted_rows.h"
#include "bgworkers/replication/apply/composed_rows.h"
#include "bgworkers/replication/apply/displaced_rows.h"
#include "bgworkers/replication/apply/referential_actions.h"
#include "bgworkers/replication/metadata/kept_rows.h"
#include "bgworkers/replication/spi_work.h"
#include "pgcommon/exact_text.h"
#include "pgcommon/guard.h"

namespace pgquorum::replication::server {

namespace {

constexpr int kMaxFollowedRows = 1'000;

enum RenameField : uint8_t { kRelation = 1, kKey, kReference, kWrittenAt, kParentKey };

Datum RenameFieldOf(const SPITupleTable* renames, uint64_t row, RenameField field) {
  bool is_null = false;
  return SPI_getbinval(renames->vals[row], renames->tupdesc, field, &is_null);
}

// Puts the values that the parent has now into `run.remote`.
bool TakeParentsValues(const RowReference& reference, const bytea* parent_key, Execution& run) {
  const ForeignKeyRule& rule = reference.rule;
  Relation table = table_open(rule.parent, AccessShareLock);
  Relation leaf = nullptr;
  TupleTableSlot* parent = nullptr;
  const bool found = FindRow(table, parent_key, GetActiveSnapshot(), &leaf, &parent);
  for (int i = 0; found && i < rule.count; ++i) {
    const AttrNumber from =
        get_attnum(RelationGetRelid(leaf), get_attname(rule.parent, rule.referenced[i], false));
    const AttrNumber to = rule.referencing[i];
    bool& is_null = run.remote->tts_isnull[to - 1];
    const Datum value = slot_getattr(parent, from, &is_null);
    const Oid type = TupleDescAttr(RelationGetDescr(leaf), from - 1)->atttypid;
    run.remote->tts_values[to - 1] =
        is_null ? 0 : FromText(run.target->ri_RelationDesc, to, pg::ExactText(type, value));
  }
  if (found) {
    ValueHolder{leaf, parent}.Close();
  }
  table_close(table, NoLock);
  return found;
}

// Returns whether `run.remote` has changed.
bool FollowReferences(const SPITupleTable* renames, const Stamp& written, Execution& run) {
  bool changed = false;
  List* references = ReferencesOf(run, run.remote);
  ListCell* cell = nullptr;
  foreach (cell, references) {
    const auto& reference = *static_cast<RowReference*>(lfirst(cell));
    if (reference.rule.on_update != FKCONSTR_ACTION_CASCADE || IsValueShown(*reference.value)) {
      continue;
    }
    const int64_t hash = HashOfReference(reference, run.remote);
    for (uint64_t i = 0; i < renames->numvals; ++i) {
      if (DatumGetInt64(RenameFieldOf(renames, i, kReference)) == hash &&
          DatumGetUInt64(RenameFieldOf(renames, i, kWrittenAt)) == written.hlc.value()) {
        const bytea* parent_key = DatumGetByteaP(RenameFieldOf(renames, i, kParentKey));
        changed = TakeParentsValues(reference, parent_key, run) || changed;
      }
    }
  }
  return changed;
}

// `renames`: all entries of one row.
void FollowRow(const SPITupleTable* renames) {
  const Oid table = DatumGetObjectId(RenameFieldOf(renames, 0, kRelation));
  bytea* key = DatumGetByteaP(RenameFieldOf(renames, 0, kKey));
  Relation leaf = OpenLeaf(table_open(table, RowExclusiveLock), key, RowExclusiveLock);
  if (leaf == nullptr) {
    return;
  }
  const KeptRow kept = LockKept(table, key);
  PushActiveSnapshot(GetLatestSnapshot());
  Execution run = BeginExecution(leaf);
  const ComposedRow row = ComposeRow(g->own_site, leaf, key, run);
  const bool follows =
      kept.found && row.live && !RulesOf(leaf).keeps_state && IsReplicated(leaf) &&
      FollowReferences(renames, row.stamp, run) &&
      datum_image_eq(PointerGetDatum(KeyBytes(leaf, KeyOf(leaf), run.remote->tts_values)),
                     PointerGetDatum(key), false, -1);
  if (follows) {
    QueueReferences(ChecksOf(leaf, table, nullptr, run.remote));
    Execute(row.in_table ? TableAction::kUpdate : TableAction::kInsert, run);
    DropKept(kept);
    ForgetDisplaced(table, key);
  }
  EndExecution(run);
  PopActiveSnapshot();
  table_close(leaf, NoLock);
  CommandCounterIncrement();
  CheckReferencesNow();
}

// Takes the entries of one row that were made before `before`. `follows`: else it only drops them.
bool TakeNextRow(TimestampTz before, bool follows) {
  BeginOwnWork();
  bool found = CatalogMayHaveRows("renamed_parent") && FactsOfGroup().takes_writes;
  if (found) {
    Oid types[] = {INT4OID, TIMESTAMPTZOID};
    Datum values[] = {Int32GetDatum(g->site), TimestampTzGetDatum(before)};
    SPI_execute_with_args(
        "DELETE FROM pgquorum_internal.renamed_parent WHERE (relation, key) = ("
        "SELECT relation, key FROM pgquorum_internal.renamed_parent"
        " WHERE site_id = $1 AND noted_at < $2 ORDER BY relation, key LIMIT 1)"
        " RETURNING relation, key, reference, written_at, parent_key",
        lengthof(types), types, values, nullptr, false, 0);
    found = SPI_processed > 0;
  }
  if (found && follows) {
    FollowRow(SPI_tuptable);
  }
  EndWork();
  return found;
}

}  // namespace

void NoteRenamedParent(Oid table, bytea* key, const Stamp& written, int64_t reference,
                       const bytea* parent_key, const Stamp& renamed) {
  Oid types[] = {OIDOID, BYTEAOID, INT8OID, TIMESTAMPTZOID, BYTEAOID, INT4OID};
  Datum values[] = {ObjectIdGetDatum(table),
                    PointerGetDatum(key),
                    Int64GetDatum(reference),
                    TimestampTzGetDatum(static_cast<TimestampTz>(written.hlc.value())),
                    PointerGetDatum(parent_key),
                    Int32GetDatum(renamed.origin.site.value())};
  RunOnCatalog(
      "INSERT INTO pgquorum_internal.renamed_parent VALUES ($1, $2, $3, $4, $5, $6)"
      " ON CONFLICT (relation, key, reference) DO UPDATE SET written_at = $4, parent_key = $5,"
      " site_id = $6, noted_at = DEFAULT",
      lengthof(types), types, values);
}

// The peer's backlog may hold a later write of the row, which this one must not replace. So it
// waits until the stream is idle, or has passed the time of the entry.
void FollowRenamedParents() {
  static XLogRecPtr applied = InvalidXLogRecPtr;
  static Status status;
  const bool idle = std::exchange(applied, g->applied) == g->applied && g->received <= g->applied;
  if (!g->link.is_open()) {
    applied = InvalidXLogRecPtr;
    return;
  }
  const TimestampTz before =
      idle ? GetCurrentTimestamp() : static_cast<TimestampTz>(g->begin.stamp.hlc.value());
  MemoryContext memory = CurrentMemoryContext;
  bool found = true;
  for (int rows = 0; found && rows < kMaxFollowedRows; ++rows) {
    status = pg::Try([&] { found = TakeNextRow(before, true); });
    if (!status.ok()) {  // the row stays as it is; after a concurrent write it is tried again
      AbortOutOfAnyTransaction();
      ForgetReferences();
      MemoryContextSwitchTo(memory);
      found = !status.sqlstate().starts_with("40") && TakeNextRow(before, false);
    }
  }
  MemoryContextSwitchTo(memory);
}

}  // namespace pgquorum::replication::server
