#include "extension/sharding/hooks/rule_actions.h"

#include "extension/sharding/nodes.h"
#include "extension/sharding/hooks/handlers.h"
#include "pgcommon/guard.h"
#include "pgcommon/sharding_snapshot.h"

namespace pgquorum::sharding {
namespace {

const SnapshotData* g_explain_snapshot = nullptr;

// The action that sets the command tag has the statement's kind.
bool HasRuleFor(Oid relation, const PlannedStmt& plan) {
  Relation table = relation < FirstNormalObjectId ? nullptr : RelationIdGetRelation(relation);
  if (table == nullptr) {
    return false;
  }
  bool has = false;
  for (int i = 0; !has && table->rd_rules != nullptr && i < table->rd_rules->numLocks; ++i) {
    const CmdType event = table->rd_rules->rules[i]->event;
    has = plan.canSetTag ? event == plan.commandType : event != CMD_SELECT;
  }
  RelationClose(table);
  return has;
}

// Each action's range table has the statement's target.
bool MayBeRuleAction(const PlannedStmt& plan) {
  const bool is_plain_read = plan.canSetTag && plan.commandType == CMD_SELECT;
  for (const RangeTblEntry* entry : Each<RangeTblEntry>(is_plain_read ? NIL : plan.rtable)) {
    if (HasRuleFor(entry->relid, plan)) {
      return true;
    }
  }
  return false;
}

// Covers EXPLAIN's snapshot, and gives the query a new copy. False if it is not EXPLAIN's query.
bool CoverExplainedAction(const ModuleHooks& module, QueryDesc* query) {
  if (g_explain_snapshot == nullptr || query->instrument_options == 0) {
    return false;
  }
  PopActiveSnapshot();  // the query has registered it
  if (!ActiveSnapshotSet() || GetActiveSnapshot() != g_explain_snapshot) {
    PushActiveSnapshot(query->snapshot);
    return false;
  }
  module.before_rule_action();
  PushCopiedSnapshot(GetActiveSnapshot());
  UpdateActiveSnapshotCommandId();
  SetNote(GetActiveSnapshot(), NoteOf(g_explain_snapshot));
  UnregisterSnapshot(std::exchange(query->snapshot, RegisterSnapshot(GetActiveSnapshot())));
  return true;
}

}  // namespace

void StartCoveringRules(hooks::StartQuery next, QueryDesc* query, int flags) {
  const bool shares = (flags & EXEC_FLAG_EXPLAIN_ONLY) == 0 && !IsolationUsesXactSnapshot() &&
                      MayBeRuleAction(*query->plannedstmt) && ActiveSnapshotSet() &&
                      GetActiveSnapshot() == query->snapshot;
  const ModuleHooks* module = shares ? CoordinatorModule() : nullptr;
  if (module == nullptr) {
    return next(query, flags);
  }
  MemoryContext memory = NewContext(CurrentMemoryContext);
  InContext(memory, [&] {
    if (!CoverExplainedAction(*module, query)) {
      module->before_rule_action();
    }
  });
  next(query, flags);
  MemoryContextSetParent(memory, query->estate->es_query_cxt);
}

void RunExplain(hooks::RunUtility next, pg::UtilityCall call) {
  const SnapshotData* outer =
      std::exchange(g_explain_snapshot, ActiveSnapshotSet() ? GetActiveSnapshot() : nullptr);
  pg::Finally([&] { next(call); }, [outer] { g_explain_snapshot = outer; });
}

}  // namespace pgquorum::sharding
