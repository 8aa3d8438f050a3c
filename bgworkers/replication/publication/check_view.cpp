// Whether a decoder can evaluate what a publication's view says: it sees the row and the server's
// catalogue, and nothing else.
#include "pgcommon/pg.h"

extern "C" {
#include "access/relation.h"
#include "access/transam.h"
#include "nodes/nodeFuncs.h"
#include "optimizer/optimizer.h"
#include "rewrite/rewriteHandler.h"
#include "utils/builtins.h"
#include "utils/rel.h"
}

#include "pgcommon/compat.h"

namespace pgquorum::replication::publication {

namespace {

// Functions of users may read tables or change with them.
bool IsForeign(Oid function, void* allowed) {
  return function >= FirstNormalObjectId && function != *static_cast<const Oid*>(allowed);
}

bool CallsForeign(Node* node, void* allowed) {
  if (node == nullptr) {
    return false;
  }
  auto* walker = compat::Walker(CallsForeign);
  return check_functions_in_node(node, IsForeign, allowed) ||
         expression_tree_walker(node, walker, allowed);
}

void Check(Node* expression, const char* what, Oid* allowed) {
  if (contain_mutable_functions(expression) || CallsForeign(expression, allowed)) {
    ereport(
        ERROR,
        (errcode(ERRCODE_FEATURE_NOT_SUPPORTED),
         errmsg("%s cannot be evaluated for a publication", what),
         errdetail(
             "Rows are decoded from WAL, where only built-in immutable functions can be called.")));
  }
}

}  // namespace

}  // namespace pgquorum::replication::publication

// Of a view; the second argument is a function that may be called all the same.
PGQUORUM_FUNCTION(pgquorum_check_published_view) {
  using namespace pgquorum::replication::publication;
  Relation view = relation_open(PG_GETARG_OID(0), AccessShareLock);
  Oid allowed = PG_GETARG_OID(1);
  const Query* query = get_view_query(view);
  if (query->hasSubLinks || query->hasAggs || query->hasWindowFuncs || query->hasTargetSRFs ||
      query->setOperations != nullptr || query->groupClause != NIL ||
      query->limitCount != nullptr) {
    ereport(ERROR,
            (errcode(ERRCODE_FEATURE_NOT_SUPPORTED),
             errmsg("publication expressions can use only the current row"),
             errdetail("There can be no subqueries, aggregates or functions that return sets.")));
  }
  ListCell* cell = nullptr;
  foreach (cell, query->targetList) {
    auto* target = static_cast<TargetEntry*>(lfirst(cell));
    Check(reinterpret_cast<Node*>(target->expr),
          psprintf("the transformation of column \"%s\"", target->resname), &allowed);
  }
  Check(query->jointree->quals, "the row filter", &allowed);
  relation_close(view, AccessShareLock);
  PG_RETURN_VOID();
}
