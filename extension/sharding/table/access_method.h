// The table access method "distributed". The table's own file stays empty.
#pragma once

#include "extension/sharding/nodes.h"

extern "C" {
#include "access/tableam.h"
}

namespace pgquorum::sharding {

const TableAmRoutine* DistributedRoutine();
inline bool IsDistributed(Relation relation) {
  return relation->rd_tableam == DistributedRoutine();
}

double EstimatedRows(Oid relation);

}  // namespace pgquorum::sharding
