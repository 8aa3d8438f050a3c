#include "extension/fusion/standby/standby_plans.h"

extern "C" {
#include "catalog/pg_type.h"
#include "nodes/makefuncs.h"
#include "nodes/nodeFuncs.h"
}

#include "extension/member/standby_sequences.h"
#include "pgcommon/compat.h"

namespace pgquorum::fusion::server {
namespace {

// The executor evaluates these checks for each row just before it looks for a conflict.
void AddArbitration(Query* query) {
  static uint32_t statements = 0;
  const uint32_t tag = ++statements * 2 + (query->onConflict->action == ONCONFLICT_UPDATE ? 1 : 0);
  WithCheckOption* check = makeNode(WithCheckOption);
  check->kind = WCO_RLS_INSERT_CHECK;
  check->relname = psprintf("%u", tag);
  check->qual = member::standby_sequences::InternalCall("fusion_arbitrate", BOOLOID, tag);
  if (check->qual != nullptr) {
    query->withCheckOptions = lappend(query->withCheckOptions, check);
  }
}

Node* RewriteWrites(Node* node, void* context) {
  if (node == nullptr) {
    return nullptr;
  }
  if (IsA(node, Query)) {
    Query* query =
        query_tree_mutator(castNode(Query, node), compat::Walker(RewriteWrites), context, 0);
    if (query->onConflict != nullptr) {
      AddArbitration(query);
    }
    return reinterpret_cast<Node*>(query);
  }
  return expression_tree_mutator(node, compat::Walker(RewriteWrites), context);
}

}  // namespace

Query* RewriteForStandby(Query* query) {
  query = member::standby_sequences::RewriteIdentities(query);
  return query->commandType == CMD_SELECT && !query->hasModifyingCTE
             ? query
             : castNode(Query, RewriteWrites(reinterpret_cast<Node*>(query), nullptr));
}

}  // namespace pgquorum::fusion::server
