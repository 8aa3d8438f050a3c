#include "extension/member/monitor_guard.h"

extern "C" {
#include "access/transam.h"
#include "catalog/pg_class.h"
#include "catalog/pg_largeobject_d.h"
#include "catalog/pg_statistic_d.h"
#include "catalog/pg_statistic_ext_data_d.h"
#include "nodes/parsenodes.h"
#include "utils/lsyscache.h"
}

#include <algorithm>
#include <array>
#include <string_view>

#include "extension/member/admission.h"

namespace pgquorum::member::monitor_guard {
namespace {

// The tables behind a view have entries of their own.
bool HoldsUserData(const RangeTblEntry& entry) {
  if (entry.rtekind != RTE_RELATION || entry.relkind == RELKIND_VIEW) {
    return false;
  }
  return entry.relid >= FirstNormalObjectId || entry.relid == LargeObjectRelationId ||
         entry.relid == StatisticRelationId || entry.relid == StatisticExtDataRelationId;
}

// Whether it reads nothing, or only by queries.
bool ReadsOnlyByQueries(const Node* statement) {
  switch (nodeTag(statement)) {
    case T_CallStmt:
    case T_ClosePortalStmt:
    case T_DeallocateStmt:
    case T_DeclareCursorStmt:
    case T_DiscardStmt:
    case T_DoStmt:
    case T_ExecuteStmt:
    case T_ExplainStmt:
    case T_PrepareStmt:
    case T_VariableSetStmt:
    case T_VariableShowStmt:
    case T_FetchStmt:
      return true;
    case T_CopyStmt:
      return reinterpret_cast<const CopyStmt*>(statement)->relation == nullptr;
    default:
      return false;
  }
}

}  // namespace

void CheckQuery(const PlannedStmt* plan) {
  if (!admission::OnlyMonitors()) {
    return;
  }
  // A parallel worker would not check the queries of the functions that it runs.
  if (plan->parallelModeNeeded) {
    admission::RefuseUserData();
    return;
  }
  for (int i = 0; i < list_length(plan->rtable); ++i) {
    if (HoldsUserData(*list_nth_node(RangeTblEntry, plan->rtable, i))) {
      admission::RefuseUserData();
      return;
    }
  }
}

void CheckUtility(const Node* statement) {
  if (!ReadsOnlyByQueries(statement) && admission::OnlyMonitors()) {
    admission::RefuseUserData();
  }
}

void CheckFunction(Oid function) {
  // They read without a query. By name, as not every version has each.
  static constexpr auto kReaders =
      std::to_array<std::string_view>({"lo_export", "lo_get", "lo_open", "loread",
                                       "pg_get_sequence_data", "pg_sequence_last_value"});
  const char* name = function < FirstNormalObjectId && admission::OnlyMonitors()
                         ? get_func_name(function)
                         : nullptr;
  if (name != nullptr && std::ranges::find(kReaders, name) != kReaders.end()) {
    admission::RefuseUserData();
  }
}

}  // namespace pgquorum::member::monitor_guard
