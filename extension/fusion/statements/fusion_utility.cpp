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

namespace pgquorum::hooks::fusion_utility {

namespace {

bool ImportsSnapshot(Node* node) {
  if (!IsA(node, VariableSetStmt)) {
    return false;
  }
  auto* set = castNode(VariableSetStmt, node);
  return set->kind == VAR_SET_MULTI && strcmp(set->name, "TRANSACTION SNAPSHOT") == 0;
}

void RebuildIndexes(RunUtility next, const UtilityCall& c) {
  auto run = [&] { next(c); };
  fusion::server::WithBuiltinMethodNames([](void* p) { (*static_cast<decltype(run)*>(p))(); },
                                         &run);
}

void RefreshView(RunUtility next, const UtilityCall& c) {
  bool before = fusion::server::SetRefreshing(true);
  PG_TRY();
  { next(c); }
  PG_FINALLY();
  { fusion::server::SetRefreshing(before); }
  PG_END_TRY();
}

void RunStatement(RunUtility next, UtilityCall call) {
  Node* node = call.statement->utilityStmt;
  if (IsA(node, CreatedbStmt)) {
    fusion::server::NoteTemplate(castNode(CreatedbStmt, node));
  } else if (IsA(node, RuleStmt)) {
    fusion::server::RefuseConversionToView(castNode(RuleStmt, node));
  }
  call.statement = fusion::server::PassingAsHeap(fusion::server::SayBtree(call.statement));
  fusion::server::ShowIndexesAsBtree(node);
  if (fusion::server::RebuildsIndexes(node)) {
    RebuildIndexes(next, call);
  } else if (fusion::server::RefreshesBesideReaders(node)) {
    RefreshView(next, call);
  } else {
    next(call);
  }
  fusion::server::RefusePublishedFusionTables(node);
  fusion::server::WarnOfIgnoredParameters(node);
  if (IsA(node, CopyStmt)) {
    // Nobody counts where there is no completion.
    fusion::server::NoteCopiedRows(castNode(CopyStmt, node),
                                   call.completion != nullptr ? call.completion->nprocessed : 1);
  }
}

// What PostgreSQL refuses during recovery, and an instance does in its own way.
bool RunInPlaceOfServer(const UtilityCall& call) {
  Node* node = call.statement->utilityStmt;
  if (IsA(node, NotifyStmt)) {
    const NotifyStmt* notify = castNode(NotifyStmt, node);
    fusion::server::NotifyOnStandby(notify->conditionname,
                                    notify->payload != nullptr ? notify->payload : "");
    return true;
  }
  if (IsA(node, LockStmt) && castNode(LockStmt, node)->mode > RowExclusiveLock) {
    RequireTransactionBlock(call.context == PROCESS_UTILITY_TOPLEVEL, "LOCK TABLE");
    fusion::server::LockOnStandby(castNode(LockStmt, node));
    return true;
  }
  return false;
}

// With the flag off, PostgreSQL would skip its checks of what a standby cannot do.
void RunOnStandby(RunUtility next, UtilityCall call) {
  if (fusion::server::UserMayWrite() && !IsInParallelMode() && RunInPlaceOfServer(call)) {
    return;
  }
  const bool before = XactReadOnly;
  XactReadOnly = !fusion::server::MayRunUtilityOnStandby(call.statement->utilityStmt);
  const bool changed = XactReadOnly != before;
  const auto run = [&] {
    if (!XactReadOnly && fusion::server::CopyDrawsFromSequence(call.statement->utilityStmt)) {
      call.next = fusion::server::RunCopyWithSequences;
    }
    RunStatement(next, call);
  };
  pg::Finally(run, [&] { XactReadOnly = changed ? before : XactReadOnly; });
}

}  // namespace

void Before(const UtilityCall& call) {
  if (IsA(call.statement->utilityStmt, ListenStmt) && fusion::server::Memory() != nullptr) {
    fusion::server::RegisterListener();
  }
  if (ImportsSnapshot(call.statement->utilityStmt)) {
    fusion::server::NoteImportedSnapshot();
  } else if (ActiveSnapshotSet()) {
    fusion::server::NoteSnapshot(GetActiveSnapshot());
  }
}

void Run(RunUtility next, UtilityCall call) {
  Node* node = call.statement->utilityStmt;
  if (IsA(node, TransactionStmt)) {
    next(call);
  } else if (fusion::server::WritesOnStandby()) {
    RunOnStandby(next, call);
  } else if (fusion::server::MayChangeCatalogs(node)) {
    if (IsA(node, LockStmt)) {
      RequireTransactionBlock(call.context == PROCESS_UTILITY_TOPLEVEL, "LOCK TABLE");
    }
    fusion::server::TakeExclusiveLocks(node);
    fusion::server::EnterCatalogStatement(node);
    pg::Finally([&] { RunStatement(next, call); }, [] { fusion::server::LeaveCatalogStatement(); });
    fusion::server::FenceLockedTables(!IsA(node, LockStmt) || !castNode(LockStmt, node)->nowait);
  } else {
    RunStatement(next, call);
  }
}

}  // namespace pgquorum::hooks::fusion_utility
