// A query of a transaction that has changed fusion tables gets no parallel plan: a worker does not
// know the transaction's words (handlers.cpp sees to plans that were made before). And the planner
// learns the sizes of fusion indexes. Conditions on xmin of a fusion table are refused.
#include "extension/fusion/index/index_am.h"
#include "extension/fusion/table/table_am.h"
#include "pgcommon/pg.h"

extern "C" {
#include "access/sysattr.h"
#include "catalog/heap.h"
#include "nodes/pathnodes.h"
#include "optimizer/optimizer.h"
#include "utils/relcache.h"
}

#include "extension/fusion/statements/relation_info.h"

namespace pgquorum::hooks {

namespace {

// Optimistic locking and incremental exports compare xmin, which is the same in all fusion rows.
// They would lose updates without an error.
void RefuseConditionsOnXmin(PlannerInfo* root, Index relid, Relation rel) {
  // Conditions name a partition by its topmost parent.
  while (root->append_rel_array != nullptr && root->append_rel_array[relid] != nullptr &&
         OidIsValid(root->append_rel_array[relid]->parent_reloid)) {
    relid = root->append_rel_array[relid]->parent_relid;
  }
  Bitmapset* columns = nullptr;
  pull_varattnos(reinterpret_cast<Node*>(root->parse->jointree), relid, &columns);
  for (int column : {MinTransactionIdAttributeNumber, MinCommandIdAttributeNumber,
                     MaxCommandIdAttributeNumber}) {
    if (bms_is_member(column - FirstLowInvalidHeapAttributeNumber, columns)) {
      ereport(ERROR,
              (errcode(ERRCODE_FEATURE_NOT_SUPPORTED),
               errmsg("cannot use system column \"%s\" of fusion table \"%s\" in a condition",
                      NameStr(SystemAttributeDefinition(static_cast<AttrNumber>(column))->attname),
                      RelationGetRelationName(rel)),
               errdetail("The column has the same value in all rows of a fusion table."),
               errhint("Use a version column that every update increments.")));
    }
  }
  bms_free(columns);
}

}  // namespace

void DescribeFusionTable(PlannerInfo* root, Oid relation, RelOptInfo* info) {
  Relation rel = RelationIdGetRelation(relation);
  if (!RelationIsValid(rel)) {
    return;
  }
  if (fusion::server::IsFusionTable(rel)) {
    if (fusion::server::HasChanges()) {
      root->glob->parallelModeOK = false;
    }
    RefuseConditionsOnXmin(root, info->relid, rel);
    fusion::server::DescribeIndexes(root->parse, info);
  }
  RelationClose(rel);
}

}  // namespace pgquorum::hooks
