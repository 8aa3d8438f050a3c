#include "bgworkers/replication/apply/changed_parents.h"

extern "C" {
#include "catalog/pg_type.h"
#include "utils/timestamp.h"
}

#include "bgworkers/replication/apply/adjusted_rows.h"
#include "bgworkers/replication/apply/composed_rows.h"
#include "bgworkers/replication/apply/referential_actions.h"
#include "bgworkers/replication/apply/restricted_references.h"
#include "bgworkers/replication/metadata/table_rules.h"

namespace pgquorum::replication::server {

namespace {

// Calls `visit(run)` with the image in `run.remote`.
template <typename F>
void WithReceivedRow(Relation leaf, const RelationRecord& remote, const Image& image, F visit) {
  PushActiveSnapshot(GetTransactionSnapshot());
  Execution run = BeginExecution(leaf);
  FillSlot(remote, image, leaf, run.remote);
  visit(run);
  EndExecution(run);
  PopActiveSnapshot();
}

ParentFate FateOf(const ApplyContext& context, Relation leaf, Operation operation) {
  if (operation != Operation::kDelete) {
    return ParentFate::kUpdated;
  }
  return context.copied && RulesOf(leaf).key_updates ? ParentFate::kGone : ParentFate::kDeleted;
}

void NoteAppliedChange(const ApplyContext& context, Relation leaf, Operation operation,
                       const bytea* key, const int64_t* references) {
  NoteChangedParent(context.stamp, FateOf(context, leaf, operation), RulesOf(leaf).root, key, key,
                    references);
}

}  // namespace

Operation OriginalOperation(const RowRecord& row) {
  return row.operation == Operation::kDelete && row.known.birth ? Operation::kUpdate
                                                                : row.operation;
}

void NoteChangedParent(const Stamp& stamp, ParentFate fate, Oid table, const bytea* key,
                       const bytea* new_key, const int64_t* references) {
  for (const int64_t* reference = references; *reference != 0 && CanAdjustRows(); ++reference) {
    Oid types[] = {INT8OID, OIDOID, BYTEAOID, BYTEAOID, BOOLOID, BOOLOID, INT4OID, INT8OID};
    Datum values[] = {Int64GetDatum(*reference),
                      ObjectIdGetDatum(table),
                      PointerGetDatum(key),
                      PointerGetDatum(new_key),
                      BoolGetDatum(fate == ParentFate::kUpdated),
                      BoolGetDatum(fate == ParentFate::kDeleted),
                      Int32GetDatum(stamp.origin.site.value()),
                      UInt64GetDatum(stamp.hlc.value())};
    RunOnCatalog("SELECT pgquorum_internal.note_changed_parent($1, $2, $3, $4, $5, $6, $7, $8)",
                 lengthof(types), types, values);
  }
}

void NoteKeyUpdate(const ApplyContext& context, Relation leaf, const RelationRecord& remote,
                   const RowRecord& row) {
  if (row.operation != Operation::kInsert || row.known.before.empty()) {
    return;
  }
  WithReceivedRow(leaf, remote, row.known.before, [&](Execution& run) {
    const bytea* old_key = KeyBytes(leaf, KeyOf(leaf), run.remote->tts_values);
    ComputeGenerated(run, run.remote);
    ExecCopySlot(run.local, run.remote);
    FillSlot(remote, row.image, leaf, run.remote);
    const bytea* key = KeyBytes(leaf, KeyOf(leaf), run.remote->tts_values);
    ComputeGenerated(run, run.remote);
    NoteUpdatedValues(leaf, VacatedHashes(leaf, run.local, run.remote));
    NoteChangedParent(context.stamp, ParentFate::kUpdated, RulesOf(leaf).root, old_key, key,
                      HashesOfParent(leaf, run.local, kActionFunctions));
  });
}

void NoteDisplacedParent(const ApplyContext& context, Relation leaf, const RelationRecord& remote,
                         const RowRecord& row) {
  if (row.operation == Operation::kInsert || !HasTriggerOf(leaf, kActionFunctions) ||
      !CatalogMayHaveRows("displaced_row")) {
    return;
  }
  bytea* key = nullptr;
  WithReceivedRow(leaf, remote, row.image, [&](Execution& run) {
    key = KeyBytes(leaf, KeyOf(leaf), run.remote->tts_values);
  });
  if (DisplacedRowsOf(RulesOf(leaf).root, key) == NIL) {
    return;
  }
  WithComposedRow(leaf, key, [&](Execution& run, const ComposedRow& parent) {
    if (parent.live) {
      NoteAppliedChange(context, leaf, OriginalOperation(row), key,
                        HashesOfParent(leaf, run.remote, kActionFunctions));
    }
  });
}

void NoteShownParent(const ApplyContext& context, Relation leaf, Operation operation,
                     const ReferenceChecks& checks) {
  if (checks.vacated != nullptr && FateOf(context, leaf, operation) != ParentFate::kDeleted) {
    NoteUpdatedValues(leaf, checks.vacated);
  }
  // Without a violation, only a row that is displaced or adjusted already can be concerned.
  if (checks.vacated != nullptr &&
      (context.discord != Discord::kRaise || CatalogMayHaveRows("displaced_row") ||
       CatalogMayHaveRows("changed_parent"))) {
    NoteAppliedChange(context, leaf, operation, checks.key, checks.vacated);
  }
}

}  // namespace pgquorum::replication::server
