#include "extension/settings/earlier_libraries.h"

extern "C" {
#include "nodes/extensible.h"
}

namespace pgquorum::settings::earlier_libraries {
namespace {

constexpr char kDisarmer[] = "pgquorum_disarmer";

// No hook lies between the last library and the server. But the server begins by copying a
// read-only tree, and this node's copy method then replaces the statement that is copied next.
struct Disarmer {
  ExtensibleNode node;
  PlannedStmt* statement;
};

// SET SESSION CHARACTERISTICS with none: it needs no privilege, and runs on a standby.
Node* EmptyStatement() {
  auto* set = makeNode(VariableSetStmt);
  set->kind = VAR_SET_MULTI;
  set->name = pstrdup("SESSION CHARACTERISTICS");
  return reinterpret_cast<Node*>(set);
}

void CopyDisarmer(ExtensibleNode* to, const ExtensibleNode* from) {
  PlannedStmt* statement = reinterpret_cast<const Disarmer*>(from)->statement;
  statement->utilityStmt = EmptyStatement();
  reinterpret_cast<Disarmer*>(to)->statement = statement;
}

Disarmer* MakeDisarmer(PlannedStmt* statement) {
  static const ExtensibleNodeMethods kMethods = {
      kDisarmer,
      sizeof(Disarmer),
      CopyDisarmer,
      [](const ExtensibleNode*, const ExtensibleNode*) { return true; },
      [](StringInfo, const ExtensibleNode*) {},
      [](ExtensibleNode*) {}};
  if (GetExtensibleNodeMethods(kDisarmer, true) == nullptr) {
    RegisterExtensibleNodeMethods(&kMethods);
  }
  auto* disarmer = static_cast<Disarmer*>(palloc(sizeof(Disarmer)));
  *disarmer = {{T_ExtensibleNode, kDisarmer}, statement};
  return disarmer;
}

}  // namespace

void Show(const pg::UtilityCall& call) {
  if (call.next == standard_ProcessUtility) {
    return;
  }
  pg::UtilityCall shown = call;
  shown.statement = static_cast<PlannedStmt*>(copyObjectImpl(call.statement));
  // Harmless even if a library fails to pass read_only_tree on. Audits take the statement's text.
  VariableSetStmt* set = castNode(AlterSystemStmt, shown.statement->utilityStmt)->setstmt;
  set->kind = VAR_RESET;
  set->args = NIL;
  // A utility statement does not use this field, and it is copied before utilityStmt.
  shown.statement->invalItems = lappend(NIL, MakeDisarmer(shown.statement));
  shown.read_only_tree = true;
  shown.Run();
}

}  // namespace pgquorum::settings::earlier_libraries
