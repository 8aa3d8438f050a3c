#include "bgworkers/replication/apply/restricted_references.h"

#include "bgworkers/replication/apply/apply_state.h"

extern "C" {
#include "access/htup_details.h"
#include "catalog/pg_type.h"
#include "executor/spi.h"
#include "utils/fmgroids.h"
}

#include "bgworkers/replication/apply/adjusted_rows.h"
#include "bgworkers/replication/apply/foreign_keys.h"
#include "bgworkers/replication/metadata/table_rules.h"
#include "bgworkers/replication/spi_work.h"

namespace pgquorum::replication::server {

namespace {

// A peer drops an entry if its row returns for a moment, and may lose it in a failover.
constexpr int64_t kShareAgainMs = 30'000;
constexpr int64_t kEveryValue = 0;  // no hash

}  // namespace

void NoteUpdatedValues(Relation parent, const int64_t* references) {
  if (!HasTriggerOf(parent, kClearingFunctions) || !CanAdjustRows()) {
    return;
  }
  for (const int64_t* reference = references; *reference != 0; ++reference) {
    Oid type = INT8OID;
    Datum value = Int64GetDatum(*reference);
    RunOnCatalog("INSERT INTO pgquorum_internal.updated_value VALUES ($1)", 1, &type, &value);
  }
}

void NoteOwnUpdate(Relation parent, TupleTableSlot* before, TupleTableSlot* after) {
  if (!HasTriggerOf(parent, kClearingFunctions) || FindRules(parent) == nullptr ||
      KeepsReferencedValues(parent, before, after)) {
    return;
  }
  Execution run = BeginExecutionWithoutTriggers(parent);
  ExecCopySlot(run.remote, after);
  ComputeGenerated(run, run.remote);
  NoteUpdatedValues(parent, VacatedHashes(parent, before, run.remote));
  EndExecution(run);
}

bool WasUpdated(int64_t reference) {
  ScanKeyData key;
  ScanKeyInit(&key, 1, BTEqualStrategyNumber, F_INT8EQ, Int64GetDatum(reference));
  bool found = false;
  ForEachEntry("updated_value", "updated_value_reference", 1, &key,
               [&](Relation, HeapTuple) { found = true; });
  return found;
}

void RestrictReference(Oid table, bytea* key, int64_t value) {
  if (IsRestricted(table, key, value)) {
    return;
  }
  Oid types[] = {OIDOID, BYTEAOID, INT8OID};
  Datum values[] = {ObjectIdGetDatum(table), PointerGetDatum(key), Int64GetDatum(value)};
  RunOnCatalog(
      "INSERT INTO pgquorum_internal.restricted_reference VALUES ($1, $2, $3)"
      " ON CONFLICT DO NOTHING",
      lengthof(types), types, values);
}

bool IsRestricted(Oid table, const bytea* key, int64_t value) {
  ScanKeyData keys[2];
  ScanKeyInit(&keys[0], 1, BTEqualStrategyNumber, F_OIDEQ, ObjectIdGetDatum(table));
  ScanKeyInit(&keys[1], 2, BTEqualStrategyNumber, F_BYTEAEQ, PointerGetDatum(key));
  bool found = false;
  ForEachEntry("restricted_reference", "restricted_reference_pkey", lengthof(keys), keys,
               [&](Relation entries, HeapTuple entry) {
                 bool is_null = false;
                 const int64_t restricted =
                     DatumGetInt64(heap_getattr(entry, 3, RelationGetDescr(entries), &is_null));
                 found = found || restricted == value || restricted == kEveryValue;
               });
  return found;
}

void ShareRestrictions() {
  static Stopwatch since_all;
  if (!g->link.is_open()) {
    since_all = {};
    return;
  }
  BeginOwnWork();
  if (CatalogMayHaveRows("restricted_reference")) {
    SPI_execute(psprintf("SELECT pgquorum_internal.share_restrictions(%u, %s)", g->site,
                         since_all.Lap(kShareAgainMs) ? "true" : "false"),
                false, 0);
  }
  EndWork();
}

}  // namespace pgquorum::replication::server
