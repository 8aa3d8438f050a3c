// The part of compat.h about query trees.
#pragma once

#include "pgcommon/compat_executor.h"

extern "C" {
#include "optimizer/optimizer.h"
#include "parser/parsetree.h"
#include "utils/lsyscache.h"
}

namespace pgquorum::compat {

// A column compares equal to this wherever it stands, above or below an outer join.
inline Node* WithoutOuterJoinMarks(Node* node) {
#if PG_VERSION_NUM >= 160000
  if (node != nullptr && IsA(node, Var) && castNode(Var, node)->varnullingrels != nullptr) {
    node = static_cast<Node*>(copyObjectImpl(node));
    castNode(Var, node)->varnullingrels = nullptr;
  }
#endif
  return node;
}

// Whether grouped expressions are columns of a range table entry.
inline bool HasGroupEntry([[maybe_unused]] const Query* query) {
#if PG_VERSION_NUM >= 180000
  return query->hasGroupRTE;
#else
  return false;
#endif
}

// Spells them out. Not for grouping sets, and after the same for all subqueries.
inline void RemoveGroupEntry([[maybe_unused]] Query* query) {
#if PG_VERSION_NUM >= 180000
  query->targetList = castNode(
      List, flatten_group_exprs(nullptr, query, reinterpret_cast<Node*>(query->targetList)));
  query->havingQual = flatten_group_exprs(nullptr, query, query->havingQual);
  // The rewriter may have appended entries, which keep their numbers.
  for (int index = 1; index <= list_length(query->rtable); ++index) {
    if (RangeTblEntry* entry = rt_fetch(index, query->rtable); entry->rtekind == RTE_GROUP) {
      entry->rtekind = RTE_RESULT;
      entry->groupexprs = NIL;
      entry->eref->colnames = NIL;
    }
  }
  query->hasGroupRTE = false;
#endif
}

inline bool IsVirtualColumn([[maybe_unused]] const RangeTblEntry* entry,
                            [[maybe_unused]] AttrNumber column) {
#if PG_VERSION_NUM >= 180000
  return entry->rtekind == RTE_RELATION && column > 0 &&
         get_attgenerated(entry->relid, column) == ATTRIBUTE_GENERATED_VIRTUAL;
#else
  return false;
#endif
}

inline constexpr bool kHasVirtualColumns = PG_VERSION_NUM >= 180000;

// Appends a copy of an entry of `from` to the range table of `to`, with its permission checks.
inline RangeTblEntry* CopyRangeEntry([[maybe_unused]] const Query* from, RangeTblEntry* entry,
                                     Query* to) {
  auto* copy = static_cast<RangeTblEntry*>(copyObjectImpl(entry));
#if PG_VERSION_NUM >= 160000
  if (entry->perminfoindex != 0) {
    to->rteperminfos = lappend(to->rteperminfos, copyObjectImpl(PermissionsOf(from, entry)));
    copy->perminfoindex = static_cast<Index>(list_length(to->rteperminfos));
  }
#endif
  to->rtable = lappend(to->rtable, copy);
  return copy;
}

inline void ClearRangeTable(Query* query) {
  query->rtable = NIL;
#if PG_VERSION_NUM >= 160000
  query->rteperminfos = NIL;
#endif
#if PG_VERSION_NUM >= 180000
  query->hasGroupRTE = false;
#endif
}

}  // namespace pgquorum::compat
