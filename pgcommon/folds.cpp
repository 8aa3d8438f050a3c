#include "pgcommon/folds.h"

extern "C" {
#include "access/genam.h"
#include "access/htup_details.h"
#include "access/table.h"
#include "catalog/namespace.h"
#include "utils/inval.h"
#include "utils/lsyscache.h"
#include "utils/rel.h"
}

#include "pgcommon/boundary.h"

namespace pgquorum::crdt_types {

namespace {

// A row of pgquorum_internal.folded_site; its generation is its place.
struct FoldedSite {
  uint16_t site;
  uint16_t incarnation;
  bool in_use;
};

Oid g_table = InvalidOid;  // that was read; none: it has to be read

void Forget(Datum, Oid relation) {
  if (!OidIsValid(relation) || relation == g_table) {
    g_table = InvalidOid;
  }
}

int NumberIn(HeapTuple tuple, int column, TupleDesc columns) {
  bool is_null = false;
  return DatumGetInt32(heap_getattr(tuple, column, columns, &is_null));
}

// As many as there are, in the order of their generations. Sites that ever left are few.
FoldedSite* ReadSites(Relation table, int* count) {
  int room = 16;
  auto* sites = static_cast<FoldedSite*>(palloc0(sizeof(FoldedSite) * 16));
  SysScanDesc scan = systable_beginscan(table, InvalidOid, false, nullptr, 0, nullptr);
  TupleDesc columns = RelationGetDescr(table);
  for (HeapTuple tuple = systable_getnext(scan); HeapTupleIsValid(tuple);
       tuple = systable_getnext(scan)) {
    int generation = NumberIn(tuple, 1, columns);
    if (generation > room) {
      sites = static_cast<FoldedSite*>(
          repalloc(sites, sizeof(FoldedSite) * 2 * static_cast<Size>(generation)));
      memset(sites + room, 0, sizeof(FoldedSite) * static_cast<Size>(2 * generation - room));
      room = 2 * generation;
    }
    bool is_null = false;
    sites[generation - 1] = {static_cast<uint16_t>(NumberIn(tuple, 2, columns)),
                             static_cast<uint16_t>(NumberIn(tuple, 3, columns)),
                             DatumGetBool(heap_getattr(tuple, 4, columns, &is_null))};
    *count = Max(*count, generation);
  }
  systable_endscan(scan);
  return sites;
}

}  // namespace

const AgreedFolds& Folds() {
  static AgreedFolds* const folds = new AgreedFolds;
  static bool listening = false;
  if (!listening) {
    CacheRegisterRelcacheCallback(Forget, 0);
    listening = true;
  }
  AcceptInvalidationMessages();
  if (OidIsValid(g_table)) {
    return *folds;
  }
  Oid id = get_relname_relid("folded_site", get_namespace_oid("pgquorum_internal", false));
  Relation table = table_open(id, AccessShareLock);
  int count = 0;
  const FoldedSite* sites = ReadSites(table, &count);
  table_close(table, AccessShareLock);
  pg::Boundary([&] {
    *folds = AgreedFolds();
    for (int i = 0; i < count; ++i) {
      replication::Origin origin{replication::SiteId(sites[i].site), sites[i].incarnation};
      folds->known.Append(origin);
      if (sites[i].in_use) {
        folds->in_use.Append(origin);
      }
    }
  });
  g_table = id;
  return *folds;
}

void TakeFolds(crdt::FoldTable& known) {
  const crdt::FoldTable& agreed = Folds().known;
  if (agreed.generation() != known.generation()) {
    pg::Boundary([&] { known = agreed; });
  }
}

}  // namespace pgquorum::crdt_types
