// The part of compat.h about the state of the executor nodes ModifyTable and Append.
#pragma once

#include "pgcommon/compat.h"

extern "C" {
#include "executor/execPartition.h"
#include "executor/executor.h"
}

namespace pgquorum::compat {

// The columns of the target that the leading outputs of an UPDATE's source go to.
inline List* UpdatedColumns(const ModifyTableState* update, const ResultRelInfo* target) {
#if PG_VERSION_NUM >= 180000
  const List* lists = update->mt_updateColnosLists;
#else
  const List* lists = castNode(ModifyTable, update->ps.plan)->updateColnosLists;
#endif
  return static_cast<List*>(list_nth(lists, static_cast<int>(target - update->resultRelInfo)));
}

// What a MERGE may do to the target's row in `context`.
inline List* MergeActionsFor(ResultRelInfo* target, [[maybe_unused]] ExprContext* context) {
#if PG_VERSION_NUM >= 170000
  return target->ri_MergeActions[ExecQual(target->ri_MergeJoinCondition, context)
                                     ? MERGE_WHEN_MATCHED
                                     : MERGE_WHEN_NOT_MATCHED_BY_SOURCE];
#else
  return target->ri_matchedMergeAction;
#endif
}

inline TupleConversionMap* RootToChildMap(ResultRelInfo* partition,
                                          [[maybe_unused]] EState* state) {
#if PG_VERSION_NUM >= 160000
  return ExecGetRootToChildMap(partition, state);
#else
  return partition->ri_RootToPartitionMap;
#endif
}

// Of an Append, with the present values of its parameters.
inline Bitmapset* MatchingBranches(PartitionPruneState* pruning) {
#if PG_VERSION_NUM >= 180000
  return ExecFindMatchingSubPlans(pruning, false, nullptr);
#else
  return ExecFindMatchingSubPlans(pruning, false);
#endif
}

}  // namespace pgquorum::compat
