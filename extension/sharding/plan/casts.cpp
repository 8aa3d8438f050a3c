#include "extension/sharding/plan/casts.h"

extern "C" {
#include "catalog/dependency.h"
#include "catalog/pg_cast.h"
#include "parser/parse_coerce.h"
}

namespace pgquorum::sharding {
namespace {

Oid BaseTypeOf(void* expression) {
  return getBaseType(exprType(AsNode(expression)));
}

bool IsCast(const FuncExpr* call) {
  return call->funcformat == COERCE_EXPLICIT_CAST || call->funcformat == COERCE_IMPLICIT_CAST;
}

// The types of a cast can differ from those of its function: bool to varchar calls text(bool).
bool DiffersFromCall(const FuncExpr* call) {
  if (!IsCast(call) || list_length(call->args) != 1) {
    return false;
  }
  Oid* types = nullptr;
  int count = 0;
  return get_func_signature(call->funcid, &types, &count) != call->funcresulttype ||
         *types != BaseTypeOf(linitial(call->args));
}

// A group that has an extension's type has its casts too.
bool IsUserCast(Oid source, Oid target) {
  const Oid cast = get_cast_oid(source, target, /*missing_ok=*/true);
  return cast >= FirstNormalObjectId && (Max(source, target) < FirstNormalObjectId ||
                                         !OidIsValid(getExtensionOfObject(CastRelationId, cast)));
}

// The planner merges consecutive ones, so the cast between the two types may be of another kind.
bool IsSharedRelabeling(const RelabelType* cast) {
  const Oid source = BaseTypeOf(cast->arg);
  Oid function = InvalidOid;
  return get_typtype(cast->resulttype) == TYPTYPE_PSEUDO ||
         (find_coercion_pathway(cast->resulttype, source, COERCION_EXPLICIT, &function) ==
              COERCION_PATH_RELABELTYPE &&
          !IsUserCast(source, cast->resulttype));
}

// An explicit cast to or from a string needs no entry in the catalog.
bool IsSharedConversion(const CoerceViaIO* cast) {
  const Oid source = BaseTypeOf(cast->arg);
  const bool has_string = TypeCategory(source) == TYPCATEGORY_STRING ||
                          TypeCategory(cast->resulttype) == TYPCATEGORY_STRING;
  return (has_string && cast->coerceformat == COERCE_EXPLICIT_CAST) ||
         !IsUserCast(source, cast->resulttype);
}

}  // namespace

void SpellOutCasts(Node* tree) {
  AnyInTree(tree, 0, [](Node* node, int) {
    // These stand for the subject of a CASE and a subquery's column, and are not printed.
    if (Node* bare = strip_implicit_coercions(node);
        IsA(bare, CaseTestExpr) || IsParameter(bare, PARAM_SUBLINK)) {
      return false;
    }
    if (IsA(node, FuncExpr)) {
      FuncExpr* call = castNode(FuncExpr, node);
      call->funcformat = DiffersFromCall(call) ? COERCE_EXPLICIT_CAST : COERCE_EXPLICIT_CALL;
    } else if (IsA(node, CoerceViaIO)) {
      castNode(CoerceViaIO, node)->coerceformat = COERCE_EXPLICIT_CAST;
    } else if (IsA(node, RelabelType)) {
      castNode(RelabelType, node)->relabelformat = COERCE_EXPLICIT_CAST;
    }
    return false;
  });
}

bool NeedsUserCast(Node* node) {
  switch (nodeTag(node)) {
    case T_RelabelType:
      return !IsSharedRelabeling(castNode(RelabelType, node));
    case T_CoerceViaIO:
      return !IsSharedConversion(castNode(CoerceViaIO, node));
    case T_FuncExpr:
      return IsCast(castNode(FuncExpr, node)) &&
             IsUserCast(BaseTypeOf(linitial(castNode(FuncExpr, node)->args)), exprType(node));
    default:
      return false;
  }
}

}  // namespace pgquorum::sharding
