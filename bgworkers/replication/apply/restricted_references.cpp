#include "bgworkers/replication/apply/restricted_references.h"

#include "bgworkers/replication/apply/apply_state.h"

extern "C" {
#include "catalog/pg_type.h"
#include "executor/spi.h"
#include "utils/fmgroids.h"
}

#include "bgworkers/replication/apply/adjusted_rows.h"
#include "bgworkers/replication/spi_work.h"

namespace pgquorum::replication::server {

namespace {

// A peer drops an entry if its row returns for a moment, and may lose it in a failover.
constexpr int64_t kShareAgainMs = 30'000;

}  // namespace

void RestrictReference(Oid table, bytea* key, int64_t value) {
  Oid types[] = {OIDOID, BYTEAOID, INT8OID};
  Datum values[] = {ObjectIdGetDatum(table), PointerGetDatum(key), Int64GetDatum(value)};
  RunOnCatalog(
      "INSERT INTO pgquorum_internal.restricted_reference VALUES ($1, $2, $3)"
      " ON CONFLICT DO NOTHING",
      lengthof(types), types, values);
}

bool IsRestricted(Oid table, const bytea* key, int64_t value) {
  ScanKeyData keys[3];
  ScanKeyInit(&keys[0], 1, BTEqualStrategyNumber, F_OIDEQ, ObjectIdGetDatum(table));
  ScanKeyInit(&keys[1], 2, BTEqualStrategyNumber, F_BYTEAEQ, PointerGetDatum(key));
  ScanKeyInit(&keys[2], 3, BTEqualStrategyNumber, F_INT8EQ, Int64GetDatum(value));
  bool found = false;
  ForEachEntry("restricted_reference", "restricted_reference_pkey", lengthof(keys), keys,
               [&](Relation, HeapTuple) { found = true; });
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
