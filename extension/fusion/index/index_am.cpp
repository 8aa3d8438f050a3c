#include "extension/fusion/index/index_am.h"

#include "extension/fusion/table/table_am.h"

extern "C" {
#include "access/genam.h"
#include "access/nbtree.h"
#include "access/reloptions.h"
#include "utils/index_selfuncs.h"
}

#include "pgcommon/boundary.h"
#include "pgcommon/compat_access.h"

namespace pgquorum::fusion::server {

void RefuseUnloggedIndex(Relation) {
  ereport(ERROR,
          (errcode(ERRCODE_FEATURE_NOT_SUPPORTED), errmsg("fusion indexes cannot be unlogged"),
           errhint("Use the access method heap for unlogged tables.")));
}

IndexAmRoutine* MakeFusionIndexRoutine() {
  IndexAmRoutine* routine = makeNode(IndexAmRoutine);
  // Operator classes are btree's own: see index_ddl.cpp.
  routine->amstrategies = BTMaxStrategyNumber;
  routine->amsupport = BTNProcs;
  routine->amoptsprocnum = BTOPTIONS_PROC;
  routine->amcanorder = true;
  routine->amcanbackward = true;
  routine->amcanunique = true;
  routine->ampredlocks = true;
  routine->amcanmulticol = true;
  routine->amoptionalkey = true;
  routine->amsearcharray = true;
  routine->amsearchnulls = true;
  routine->amclusterable = true;
  routine->amcaninclude = true;
  routine->amkeytype = InvalidOid;
  routine->ambuild = BuildFusionIndex;
  routine->ambuildempty = RefuseUnloggedIndex;
  routine->aminsert = InsertIntoIndex;
  routine->amcostestimate = btcostestimate;
  routine->amoptions = ParseIndexParameters<btoptions>;
  routine->ambuildphasename = btbuildphasename;  // a build has the same phases
  routine->amvalidate = btvalidate;
  compat::DeclareBtreeStrategies(routine);
  FillIndexScans(*routine);
  FillIndexUpkeep(*routine);
  return routine;
}

bool IsFusionIndex(Relation rel) {
  return rel->rd_rel->relkind == RELKIND_INDEX && rel->rd_indam != nullptr &&
         rel->rd_indam->ambuildempty == RefuseUnloggedIndex;
}

void FindComparisons(Relation index) {
  for (int i = 1; i <= IndexRelationGetNumberOfKeyAttributes(index); ++i) {
    index_getprocinfo(index, static_cast<AttrNumber>(i), BTORDER_PROC);
  }
}

OpenIndex::OpenIndex(Engine& engine, Relation index)
    : order(engine, index),
      marks(index),
      tree(engine.storage, SegmentOf(index), order, engine.transactions) {
  tree.Observe(&marks);
  tree.SetFillFactor(FillFactorOf(index));
}

IndexShape ShapeOf(Relation index) {
  Engine& engine = Use();
  return pg::Boundary([&] { return IndexSegment(engine.storage, SegmentOf(index)).Shape(); });
}

}  // namespace pgquorum::fusion::server

PGQUORUM_FUNCTION(pgquorum_fusion_index_handler) {
  (void)fcinfo;
  PG_RETURN_POINTER(pgquorum::fusion::server::MakeFusionIndexRoutine());
}
