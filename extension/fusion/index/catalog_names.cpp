#include "extension/fusion/index/catalog_names.h"

#include <string_view>

#include "extension/fusion/index/index_methods.h"

extern "C" {
#include "catalog/pg_class.h"
#include "catalog/pg_type.h"
#include "nodes/makefuncs.h"
#include "nodes/nodeFuncs.h"
#include "parser/parsetree.h"
#include "utils/builtins.h"
#include "utils/fmgroids.h"
}

#include "pgcommon/compat.h"
#include "pgcommon/internal_function.h"

namespace pgquorum::fusion::server {
namespace {

constexpr std::array<pg::Replacement, 4> kDefinitionFunctions = {
    {{F_PG_GET_INDEXDEF_OID, "pg_get_indexdef"},
     {F_PG_GET_INDEXDEF_OID_INT4_BOOL, "pg_get_indexdef"},
     {F_PG_GET_CONSTRAINTDEF_OID, "pg_get_constraintdef"},
     {F_PG_GET_CONSTRAINTDEF_OID_BOOL, "pg_get_constraintdef"}}};

struct QueryLevel {
  Query* query;
  const QueryLevel* outer;
};

// Also through subqueries and views.
bool IsMethodColumn(const void* node, const QueryLevel* level) {
  if (!IsA(node, Var)) {
    return false;
  }
  const auto* column = static_cast<const Var*>(node);
  for (Index up = column->varlevelsup; up > 0 && level != nullptr; --up) {
    level = level->outer;
  }
  if (level == nullptr) {
    return false;
  }
  const RangeTblEntry* source = rt_fetch(column->varno, level->query->rtable);
  if (source->rtekind != RTE_SUBQUERY) {
    return source->relid == RelationRelationId && column->varattno == Anum_pg_class_relam;
  }
  const TargetEntry* target = get_tle_by_resno(source->subquery->targetList, column->varattno);
  const QueryLevel inner = {source->subquery, level};
  return target != nullptr && IsMethodColumn(target->expr, &inner);
}

void TranslateOperands(OpExpr* comparison, const QueryLevel* level) {
  ListCell* cell = nullptr;
  foreach (cell, comparison->args) {
    if (IsA(strip_implicit_coercions(static_cast<Node*>(lfirst(cell))), Const)) {
      return;
    }
  }
  foreach (cell, comparison->args) {
    const Oid function = IsMethodColumn(lfirst(cell), level)
                             ? pg::FindInternalFunction("builtin_index_method", 1)
                             : InvalidOid;
    if (OidIsValid(function)) {
      lfirst(cell) = makeFuncExpr(function, OIDOID, lappend(NIL, lfirst(cell)), InvalidOid,
                                  InvalidOid, COERCE_EXPLICIT_CALL);
    }
  }
}

bool TranslateMethods(Node* node, void* level) {
  if (node == nullptr) {
    return false;
  }
  if (IsA(node, Query)) {
    QueryLevel inner = {castNode(Query, node), static_cast<QueryLevel*>(level)};
    return query_tree_walker(inner.query, compat::Walker(TranslateMethods), &inner, 0);
  }
  pg::CallInternalFunction(node, kDefinitionFunctions);
  if (IsA(node, OpExpr) && (castNode(OpExpr, node)->opfuncid == F_OIDEQ ||
                            castNode(OpExpr, node)->opfuncid == F_OIDNE)) {
    TranslateOperands(castNode(OpExpr, node), static_cast<QueryLevel*>(level));
  }
  return expression_tree_walker(node, compat::Walker(TranslateMethods), level);
}

// The method follows the first USING outside quotes.
Datum DefinitionWithBuiltinMethod(FunctionCallInfo fcinfo, PGFunction builtin) {
  constexpr std::string_view kUsing = " USING ";
  const Datum definition = builtin(fcinfo);
  if (fcinfo->isnull) {
    return definition;
  }
  const char* start = TextDatumGetCString(definition);
  char quote = 0;
  for (const char* at = start; *at != 0; ++at) {
    if (*at == quote) {
      quote = 0;
    } else if (quote == 0 && (*at == '"' || *at == '\'')) {
      quote = *at;
    } else if (quote == 0 && strncmp(at, kUsing.data(), kUsing.size()) == 0) {
      const char* name = at + kUsing.size();
      const std::size_t length = strcspn(name, " ");
      const IndexMethod* method = FindFusionMethod(pnstrdup(name, length));
      return method == nullptr
                 ? definition
                 : CStringGetTextDatum(psprintf("%.*s%s%s", static_cast<int>(name - start), start,
                                                method->builtin_name, name + length));
    }
  }
  return definition;
}

}  // namespace

void ShowBuiltinIndexMethods(Query* query) {
  TranslateMethods(reinterpret_cast<Node*>(query), nullptr);
}

}  // namespace pgquorum::fusion::server

namespace server = pgquorum::fusion::server;

PGQUORUM_FUNCTION(pgquorum_builtin_index_method) {
  const server::IndexMethod* method = server::FindFusionMethod(PG_GETARG_OID(0));
  PG_RETURN_OID(method != nullptr ? method->builtin : PG_GETARG_OID(0));
}

PGQUORUM_FUNCTION(pgquorum_get_indexdef) {
  return server::DefinitionWithBuiltinMethod(
      fcinfo, PG_NARGS() == 1 ? pg_get_indexdef : pg_get_indexdef_ext);
}

PGQUORUM_FUNCTION(pgquorum_get_constraintdef) {
  return server::DefinitionWithBuiltinMethod(
      fcinfo, PG_NARGS() == 1 ? pg_get_constraintdef : pg_get_constraintdef_ext);
}
