#include "extension/sharding/plan/extension_calls.h"

#include "extension/sharding/codec.h"
#include "extension/sharding/plan/group_objects.h"

extern "C" {
#include "catalog/namespace.h"
#include "catalog/pg_language.h"
#include "catalog/pg_operator.h"
#include "catalog/pg_proc.h"
#include "utils/syscache.h"
}

#include <array>

namespace pgquorum::sharding {
namespace {

// A body in SQL could depend on the search path, and a group checks no user's privilege.
bool IsSelfContained(Oid function) {
  HeapTuple row = SearchSysCache1(PROCOID, ObjectIdGetDatum(function));
  if (row == nullptr) {
    return false;
  }
  const auto* form = reinterpret_cast<Form_pg_proc>(GETSTRUCT(row));
  const bool contained = form->provolatile == PROVOLATILE_IMMUTABLE &&
                         (form->prolang == ClanguageId || form->prolang == INTERNALlanguageId) &&
                         heap_attisnull(row, Anum_pg_proc_proacl, nullptr);
  ReleaseSysCache(row);
  return contained;
}

bool IsEncoded(Node* operand) {
  return (IsA(operand, Var) || IsA(operand, Param)) && HasExtensionType(operand);
}

Node* Decoded(Node* leaf) {
  constexpr std::array<Oid, 2> kArguments = {BYTEAOID, ANYELEMENTOID};
  const Oid function =
      GetSysCacheOid3(PROCNAMEARGSNSP, Anum_pg_proc_oid, CStringGetDatum("stored_value"),
                      PointerGetDatum(buildoidvector(kArguments.data(), kArguments.size())),
                      ObjectIdGetDatum(get_namespace_oid("pgquorum_internal", false)));
  const Oid type = getBaseType(exprType(leaf));
  const Oid collation = get_typcollation(type);
  return AsNode(makeFuncExpr(function, type, list_make2(leaf, makeNullConst(type, -1, collation)),
                             collation, collation, COERCE_EXPLICIT_CALL));
}

}  // namespace

bool HasExtensionType(Node* expression) {
  if (exprType(expression) < FirstNormalObjectId) {
    return false;
  }
  const Oid type = getBaseType(exprType(expression));
  return get_typtype(type) == TYPTYPE_BASE && !type_is_array(type) &&
         StorageType(type) == BYTEAOID && exprCollation(expression) == get_typcollation(type) &&
         GroupsHaveObject(TypeRelationId, type);
}

bool IsExtensionCall(Node* node) {
  if (IsA(node, OpExpr)) {
    const Oid id = castNode(OpExpr, node)->opno;
    return GroupsHaveObject(OperatorRelationId, id) && IsSelfContained(get_opcode(id));
  }
  return IsA(node, FuncExpr) &&
         GroupsHaveObject(ProcedureRelationId, castNode(FuncExpr, node)->funcid) &&
         IsSelfContained(castNode(FuncExpr, node)->funcid);
}

List* OperandsOf(Node* node) {
  switch (nodeTag(node)) {
    case T_OpExpr:
      return castNode(OpExpr, node)->args;
    case T_FuncExpr:
      return castNode(FuncExpr, node)->args;
    case T_RelabelType:
      return list_make1(castNode(RelabelType, node)->arg);
    default:
      return NIL;
  }
}

bool UsesExtension(Node* node, int /*depth*/) {
  bool uses = IsExtensionCall(node);
  for (Node* operand : Each(OperandsOf(node))) {
    uses = uses || HasExtensionType(operand);
  }
  return uses;
}

Node* DecodeOperands(Node* tree) {
  tree = Copy(tree);  // so that no leaf stands in two places
  List* operands = NIL;
  return Substitute(tree, 0, [&](Node* node, int) {
    operands = list_concat(operands, OperandsOf(node));
    return IsEncoded(node) && list_member_ptr(operands, node) ? Decoded(node) : nullptr;
  });
}

}  // namespace pgquorum::sharding
