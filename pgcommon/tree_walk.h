// Searching a query or an expression, with its subqueries.
#pragma once

#include "pgcommon/compat.h"

extern "C" {
#include "nodes/nodeFuncs.h"
}

namespace pgquorum::pg {

// Whether `test` holds for some node but a Query. It sees a node before the node's children, and
// may change it or raise.
template <typename Test>
bool AnyNode(Node* node, Test test) {
  if (node == nullptr) {
    return false;
  }
  bool (*descend)(Node*, void*) = [](Node* child, void* context) {
    return AnyNode(child, *static_cast<Test*>(context));
  };
  return IsA(node, Query)
             ? query_tree_walker(castNode(Query, node), compat::Walker(descend), &test, 0)
             : test(node) || expression_tree_walker(node, compat::Walker(descend), &test);
}

}  // namespace pgquorum::pg
