// PostgreSQL's lists, trees and memory contexts for C++. Nothing here has a destructor.
#pragma once

#include "pgcommon/pg.h"

extern "C" {
#include "access/table.h"
#include "access/xact.h"
#include "catalog/pg_type.h"
#include "nodes/makefuncs.h"
#include "nodes/nodeFuncs.h"
#include "utils/builtins.h"
#include "utils/lsyscache.h"
#include "utils/memutils.h"
#include "utils/rel.h"
#include "utils/resowner.h"
}

#include <new>
#include <utility>

#include "pgcommon/compat.h"
#include "pgcommon/new_array.h"

namespace pgquorum::sharding {

// for (TargetEntry* entry : Each<TargetEntry>(list)). The list must not change meanwhile.
template <typename T = Node>
class Each {
 public:
  explicit Each(const List* list) : list_(list) {}

  Each begin() const { return *this; }
  int end() const { return list_length(list_); }
  bool operator!=(int end) const { return index_ != end; }
  void operator++() { ++index_; }
  T* operator*() const { return static_cast<T*>(list_nth(list_, index_)); }

 private:
  const List* list_;
  int index_ = 0;
};

inline Node* AsNode(void* node) {
  return static_cast<Node*>(node);
}
inline Expr* AsExpr(void* node) {
  return static_cast<Expr*>(node);
}
template <typename T>
T* Copy(const T* node) {
  return static_cast<T*>(copyObjectImpl(node));
}

template <typename T>
T* New() {
  static_assert(std::is_trivially_destructible_v<T>);
  return new (palloc(sizeof(T))) T();
}
using pg::NewArray;

inline MemoryContext NewContext(MemoryContext parent) {
  constexpr Size kFirstBlock = 8192;
  return AllocSetContextCreate(parent, "pgquorum sharding", 0, kFirstBlock, kFirstBlock * 1024);
}

// An error needs no switch back: the abort resets both variables.
template <typename F>
void InContext(MemoryContext context, F body) {
  MemoryContext caller = MemoryContextSwitchTo(context);
  body();
  MemoryContextSwitchTo(caller);
}
// The locks, files and snapshots that `body` takes outlive statements and subtransactions.
template <typename F>
void ForTransaction(F body) {
  ResourceOwner caller = std::exchange(CurrentResourceOwner, TopTransactionResourceOwner);
  body();
  CurrentResourceOwner = caller;
}

inline bool IsParameter(Node* node, ParamKind kind) {
  return IsA(node, Param) && castNode(Param, node)->paramkind == kind;
}

// In the functions below, `depth` counts the queries that were entered on the way to a node.

// Whether `test(child, depth)` holds for a direct child.
template <typename Test>
bool AnyChild(Node* node, int depth, Test test) {
  std::pair state(&test, depth + (IsA(node, Query) ? 1 : 0));
  bool (*visit)(Node*, void*) = [](Node* child, void* argument) {
    const auto& [call, child_depth] = *static_cast<decltype(state)*>(argument);
    return child != nullptr && (*call)(child, child_depth);
  };
  return IsA(node, Query) ? query_tree_walker(castNode(Query, node), compat::Walker(visit), &state,
                                              QTW_IGNORE_JOINALIASES)
                          : expression_tree_walker(node, compat::Walker(visit), &state);
}

// Whether it holds for the node or any below it. A query's own columns have the depth 0 if the
// query is given with -1.
template <typename Test>
bool AnyInTree(void* node, int depth, const Test& test) {
  return node != nullptr &&
         (test(AsNode(node), depth) || AnyChild(AsNode(node), depth, [&](Node* child, int below) {
            return AnyInTree(child, below, test);
          }));
}

template <typename Visit>
void ForEachRangeEntry(Query* query, const Visit& visit) {
  AnyInTree(query, -1, [&](Node* node, int) {
    for (RangeTblEntry* entry :
         Each<RangeTblEntry>(IsA(node, Query) ? castNode(Query, node)->rtable : NIL)) {
      visit(entry);
    }
    return false;
  });
}

// A copy in which `replace(node, depth)` stands for each node for which it is not null.
template <typename Replace>
Node* Substitute(void* tree, int depth, const Replace& replace) {
  Node* node = AsNode(tree);
  if (node == nullptr) {
    return nullptr;
  }
  if (Node* replacement = replace(node, depth)) {
    return replacement;
  }
  std::pair state(&replace, depth + (IsA(node, Query) ? 1 : 0));
  Node* (*visit)(Node*, void*) = [](Node* child, void* argument) {
    const auto& [call, child_depth] = *static_cast<decltype(state)*>(argument);
    return Substitute(child, child_depth, *call);
  };
  return IsA(node, Query) ? AsNode(query_tree_mutator(castNode(Query, node), compat::Walker(visit),
                                                      &state, QTW_IGNORE_JOINALIASES))
                          : expression_tree_mutator(node, compat::Walker(visit), &state);
}

[[noreturn]] inline void Unsupported(const char* message, const char* hint) {
  ereport(ERROR, (errcode(ERRCODE_FEATURE_NOT_SUPPORTED), errmsg_internal("%s", message),
                  errhint("%s", hint)));
  pg_unreachable();
}

}  // namespace pgquorum::sharding
