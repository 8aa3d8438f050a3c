#include "extension/fusion/standby/standby_plans.h"

extern "C" {
#include "catalog/pg_type.h"
#include "nodes/makefuncs.h"
#include "nodes/nodeFuncs.h"
#include "parser/parse_coerce.h"
}

#include "pgcommon/internal_function.h"
#include "pgcommon/compat.h"

namespace pgquorum::fusion::server {
namespace {

// The argument is of type internal, so SQL cannot call the function. Null without it.
Node* CallOf(const char* name, Oid result, uint32_t argument) {
  const Oid function = hooks::FindInternalFunction(name, 1);
  Const* constant =
      makeConst(INTERNALOID, -1, InvalidOid, sizeof(Datum), UInt32GetDatum(argument), false, true);
  return OidIsValid(function)
             ? reinterpret_cast<Node*>(makeFuncExpr(function, result, list_make1(constant),
                                                    InvalidOid, InvalidOid, COERCE_EXPLICIT_CALL))
             : nullptr;
}

// The executor evaluates these checks for each row just before it looks for a conflict.
void AddArbitration(Query* query) {
  static uint32_t statements = 0;
  const uint32_t tag = ++statements * 2 + (query->onConflict->action == ONCONFLICT_UPDATE ? 1 : 0);
  WithCheckOption* check = makeNode(WithCheckOption);
  check->kind = WCO_RLS_INSERT_CHECK;
  check->relname = psprintf("%u", tag);
  check->qual = CallOf("fusion_arbitrate", BOOLOID, tag);
  if (check->qual != nullptr) {
    query->withCheckOptions = lappend(query->withCheckOptions, check);
  }
}

Node* RewriteWrites(Node* node, void* context) {
  if (node == nullptr) {
    return nullptr;
  }
  if (IsA(node, NextValueExpr)) {
    const NextValueExpr* next = castNode(NextValueExpr, node);
    Node* value = CallOf("fusion_next_identity", INT8OID, next->seqid);
    return value == nullptr ? node
                            : coerce_to_target_type(nullptr, value, INT8OID, next->typeId, -1,
                                                    COERCION_ASSIGNMENT, COERCE_IMPLICIT_CAST, -1);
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
  return query->commandType == CMD_SELECT && !query->hasModifyingCTE
             ? query
             : castNode(Query, RewriteWrites(reinterpret_cast<Node*>(query), nullptr));
}

}  // namespace pgquorum::fusion::server
