#include "extension/fusion/statements/fusion_utility.h"

#include "extension/fusion/engine/database_copy.h"
#include "extension/fusion/engine/mixed.h"
#include "extension/fusion/engine/publications.h"
#include "extension/fusion/engine/statements.h"
#include "extension/fusion/engine/storage_parameters.h"
#include "extension/fusion/engine/snapshots.h"
#include "extension/fusion/index/index_am.h"
#include "extension/fusion/instance/catalog_changes.h"
#include "extension/fusion/standby/copy.h"
#include "extension/fusion/standby/lock_statement.h"
#include "extension/fusion/standby/notifications.h"
#include "extension/fusion/standby/standby_plans.h"
#include "extension/fusion/standby/standby_writes.h"
#include "extension/fusion/statements/exclusive_locks.h"

extern "C" {
#include "access/xact.h"
#include "nodes/parsenodes.h"
#include "utils/snapmgr.h"
#include "utils/syscache.h"
}

#include "pgcommon/guard.h"

namespace pgquorum::fusion::server::fusion_utility {

namespace {

bool ImportsSnapshot(Node* node) {
  if (!IsA(node, VariableSetStmt)) {
    return false;
  }
  auto* set = castNode(VariableSetStmt, node);
  return set->kind == VAR_SET_MULTI && strcmp(set->name, "TRANSACTION SNAPSHOT") == 0;
}

void RebuildIndexes(hooks::RunUtility next, const pg::UtilityCall& c) {
  auto run = [&] { next(c); };
  WithBuiltinMethodNames([](void* p) { (*static_cast<decltype(run)*>(p))(); }, &run);
}

void RefreshView(hooks::RunUtility next, const pg::UtilityCall& c) {
  bool before = SetRefreshing(true);
  PG_TRY();
  { next(c); }
  PG_FINALLY();
  { SetRefreshing(before); }
  PG_END_TRY();
}

void RunStatement(hooks::RunUtility next, pg::UtilityCall call) {
  Node* node = call.statement->utilityStmt;
  if (IsA(node, CreatedbStmt)) {
    NoteTemplate(castNode(CreatedbStmt, node));
  } else if (IsA(node, RuleStmt)) {
    RefuseConversionToView(castNode(RuleStmt, node));
  }
  call.statement = PassingAsHeap(SayBtree(call.statement));
  ShowIndexesAsBtree(node);
  if (RebuildsIndexes(node)) {
    RebuildIndexes(next, call);
  } else if (RefreshesBesideReaders(node)) {
    RefreshView(next, call);
  } else {
    next(call);
  }
  RefusePublishedFusionTables(node);
  WarnOfIgnoredParameters(node);
  if (IsA(node, CopyStmt)) {
    // Nobody counts where there is no completion.
    NoteCopiedRows(castNode(CopyStmt, node),
                   call.completion != nullptr ? call.completion->nprocessed : 1);
  }
}

// What PostgreSQL refuses during recovery, and an instance does in its own way.
bool RunInPlaceOfServer(const pg::UtilityCall& call) {
  Node* node = call.statement->utilityStmt;
  if (IsA(node, NotifyStmt)) {
    const NotifyStmt* notify = castNode(NotifyStmt, node);
    NotifyOnStandby(notify->conditionname, notify->payload != nullptr ? notify->payload : "");
    return true;
  }
  if (IsA(node, LockStmt) && castNode(LockStmt, node)->mode > RowExclusiveLock) {
    RequireTransactionBlock(call.context == PROCESS_UTILITY_TOPLEVEL, "LOCK TABLE");
    LockOnStandby(castNode(LockStmt, node));
    return true;
  }
  return false;
}

// With the flag off, PostgreSQL would skip its checks of what a standby cannot do.
void RunOnStandby(hooks::RunUtility next, pg::UtilityCall call) {
  if (UserMayWrite() && !IsInParallelMode() && RunInPlaceOfServer(call)) {
    return;
  }
  const bool before = XactReadOnly;
  XactReadOnly = !MayRunUtilityOnStandby(call.statement->utilityStmt);
  const bool changed = XactReadOnly != before;
  const auto run = [&] {
    if (!XactReadOnly && CopyDrawsFromSequence(call.statement->utilityStmt)) {
      call.next = RunCopyWithSequences;
    }
    RunStatement(next, call);
  };
  pg::Finally(run, [&] { XactReadOnly = changed ? before : XactReadOnly; });
}

}  // namespace

void Before(const pg::UtilityCall& call) {
  if (IsA(call.statement->utilityStmt, ListenStmt) && Memory() != nullptr) {
    RegisterListener();
  }
  if (ImportsSnapshot(call.statement->utilityStmt)) {
    NoteImportedSnapshot();
  } else if (ActiveSnapshotSet()) {
    NoteSnapshot(GetActiveSnapshot());
  }
}

void Run(hooks::RunUtility next, pg::UtilityCall call) {
  Node* node = call.statement->utilityStmt;
  if (IsA(node, TransactionStmt)) {
    next(call);
  } else if (WritesOnStandby()) {
    RunOnStandby(next, call);
  } else if (MayChangeCatalogs(node)) {
    if (IsA(node, LockStmt)) {
      RequireTransactionBlock(call.context == PROCESS_UTILITY_TOPLEVEL, "LOCK TABLE");
    }
    TakeExclusiveLocks(node);
    EnterCatalogStatement(node);
    pg::Finally([&] { RunStatement(next, call); }, [] { LeaveCatalogStatement(); });
    FenceLockedTables(!IsA(node, LockStmt) || !castNode(LockStmt, node)->nowait);
  } else {
    RunStatement(next, call);
  }
}

}  // namespace pgquorum::fusion::server::fusion_utility
