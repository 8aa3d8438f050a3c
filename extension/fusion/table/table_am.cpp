#include "extension/fusion/table/table_am.h"

extern "C" {
#include "nodes/nodeFuncs.h"
}

#include "pgcommon/compat_access.h"

#include "pgcommon/pg.h"

namespace pgquorum::fusion::server {

const TableAmRoutine* FusionTableRoutine() {
  static TableAmRoutine routine = [] {
    TableAmRoutine made = {};
    made.type = T_TableAmRoutine;
    FillScans(made);
    FillFetches(made);
    FillSizes(made);
    FillWrites(made);
    FillLocks(made);
    FillDdl(made);
    FillIndexed(made);
    FillIndexFetches(made);
    FillUpkeep(made);
    FillLarge(made);
    return made;
  }();
  return &routine;
}

bool StopReadingAhead(PlanState* state, void* context) {
  if (state == nullptr) {
    return false;
  }
  if (IsA(state, BitmapHeapScanState)) {
    auto* scan = castNode(BitmapHeapScanState, state);
    if (IsFusionTable(scan->ss.ss_currentRelation)) {
      compat::DisablePrefetch(scan);
    }
  }
  return planstate_tree_walker(state, compat::Walker(StopReadingAhead), context);
}

}  // namespace pgquorum::fusion::server

PGQUORUM_FUNCTION(pgquorum_fusion_table_handler) {
  (void)fcinfo;
  PG_RETURN_POINTER(pgquorum::fusion::server::FusionTableRoutine());
}
