// What the router's sessions and distributed tables both know of coordinating standbys
// (docs/design/0062).
#pragma once

#include "pgcommon/sharding_memory.h"
#include "pgcommon/sharding_names.h"

extern "C" {
#include "access/htup_details.h"
#include "access/transam.h"
#include "catalog/namespace.h"
#include "catalog/pg_class.h"
#include "commands/defrem.h"
#include "nodes/plannodes.h"
#include "utils/syscache.h"
}

namespace pgquorum::sharding {

// By the cluster's settings. With Cache Fusion, standbys serve its tables instead.
inline bool StandbysCoordinate() {
  return Shared().standbys_coordinate;
}

enum class Storage { kNone, kOrdinary, kDistributed };

// kNone: a view, a partitioned table or a catalog.
inline Storage StorageOf(Oid relation) {
  HeapTuple tuple = relation < FirstNormalObjectId
                        ? nullptr
                        : SearchSysCache1(RELOID, ObjectIdGetDatum(relation));
  if (tuple == nullptr) {
    return Storage::kNone;
  }
  const char kind = reinterpret_cast<Form_pg_class>(GETSTRUCT(tuple))->relkind;
  const Oid method = reinterpret_cast<Form_pg_class>(GETSTRUCT(tuple))->relam;
  ReleaseSysCache(tuple);
  if (kind == RELKIND_VIEW || kind == RELKIND_PARTITIONED_TABLE) {
    return Storage::kNone;
  }
  return OidIsValid(method) && method == get_am_oid(kAccessMethod, true) ? Storage::kDistributed
                                                                         : Storage::kOrdinary;
}

inline bool Uses(const PlannedStmt* plan, Storage storage) {
  for (int i = 0; i < list_length(plan->rtable); ++i) {
    if (StorageOf(list_nth_node(RangeTblEntry, plan->rtable, i)->relid) == storage) {
      return true;
    }
  }
  return false;
}

inline bool CopiesOrdinaryTable(const Node* statement) {
  const RangeVar* name =
      IsA(statement, CopyStmt) ? reinterpret_cast<const CopyStmt*>(statement)->relation : nullptr;
  return name != nullptr && StorageOf(RangeVarGetRelid(name, NoLock, true)) == Storage::kOrdinary;
}

}  // namespace pgquorum::sharding
