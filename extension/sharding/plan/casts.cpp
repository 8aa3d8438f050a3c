#include "extension/sharding/plan/casts.h"

extern "C" {
#include "parser/parse_coerce.h"
}

namespace pgquorum::sharding {
namespace {

Oid BaseTypeOf(void* expression) {
  return getBaseType(exprType(AsNode(expression)));
}

bool IsUserCast(Oid source, Oid target) {
  return Max(source, target) < FirstNormalObjectId &&
         get_cast_oid(source, target, /*missing_ok=*/true) >= FirstNormalObjectId;
}

}  // namespace

bool IsBuiltInCast(const FuncExpr* call) {
  if (list_length(call->args) != 1 ||
      (call->funcformat != COERCE_EXPLICIT_CAST && call->funcformat != COERCE_IMPLICIT_CAST)) {
    return false;
  }
  const Oid cast =
      get_cast_oid(BaseTypeOf(linitial(call->args)), call->funcresulttype, /*missing_ok=*/true);
  return OidIsValid(cast) && cast < FirstNormalObjectId;
}

bool NeedsUserCast(Node* node) {
  if (IsA(node, RelabelType)) {
    return IsUserCast(BaseTypeOf(castNode(RelabelType, node)->arg), exprType(node));
  }
  if (!IsA(node, CoerceViaIO)) {
    return false;
  }
  // Strings convert through their text without any cast.
  const Oid source = BaseTypeOf(castNode(CoerceViaIO, node)->arg);
  return TypeCategory(source) != TYPCATEGORY_STRING &&
         TypeCategory(exprType(node)) != TYPCATEGORY_STRING && IsUserCast(source, exprType(node));
}

}  // namespace pgquorum::sharding
