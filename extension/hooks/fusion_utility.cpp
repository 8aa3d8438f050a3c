#include "extension/hooks/fusion_utility.h"

#include "extension/fusion/engine/database_copy.h"
#include "extension/fusion/engine/mixed.h"
#include "extension/fusion/engine/publications.h"
#include "extension/fusion/engine/statements.h"
#include "extension/fusion/engine/storage_parameters.h"
#include "extension/fusion/engine/transaction.h"
#include "extension/fusion/index/index_am.h"

extern "C" {
#include "nodes/parsenodes.h"
#include "utils/snapmgr.h"
#include "utils/syscache.h"
}

namespace pgquorum::hooks::fusion_utility {

namespace {

bool ImportsSnapshot(Node* node) {
  if (!IsA(node, VariableSetStmt)) {
    return false;
  }
  auto* set = castNode(VariableSetStmt, node);
  return set->kind == VAR_SET_MULTI && strcmp(set->name, "TRANSACTION SNAPSHOT") == 0;
}

// The row stays in the cache until the end: who reads it anew gets another copy.
void RebuildIndexes(const UtilityCall& c) {
  HeapTuple method = fusion::server::NameBtree();
  PG_TRY();
  { c.Run(); }
  PG_FINALLY();
  { fusion::server::NameFusionBtree(method); }
  PG_END_TRY();
  if (method != nullptr) {
    ReleaseSysCache(method);
  }
}

void RefreshView(const UtilityCall& c) {
  bool before = fusion::server::SetRefreshing(true);
  PG_TRY();
  { c.Run(); }
  PG_FINALLY();
  { fusion::server::SetRefreshing(before); }
  PG_END_TRY();
}

}  // namespace

void Before(const UtilityCall& call) {
  if (ImportsSnapshot(call.statement->utilityStmt)) {
    fusion::server::NoteImportedSnapshot();
  } else if (ActiveSnapshotSet()) {
    fusion::server::NoteSnapshot(GetActiveSnapshot());
  }
}

void Run(UtilityCall call) {
  Node* node = call.statement->utilityStmt;
  if (IsA(node, TransactionStmt)) {
    call.Run();
    return;
  }
  if (IsA(node, CreatedbStmt)) {
    fusion::server::NoteTemplate(castNode(CreatedbStmt, node));
  } else if (IsA(node, RuleStmt)) {
    fusion::server::RefuseConversionToView(castNode(RuleStmt, node));
  }
  call.statement = fusion::server::PassingAsHeap(fusion::server::SayBtree(call.statement));
  fusion::server::ShowIndexesAsBtree(node);
  if (fusion::server::RebuildsIndexes(node)) {
    RebuildIndexes(call);
  } else if (fusion::server::RefreshesBesideReaders(node)) {
    RefreshView(call);
  } else {
    call.Run();
  }
  fusion::server::RefusePublishedFusionTables(node);
  fusion::server::WarnOfIgnoredParameters(node);
  if (IsA(node, CopyStmt)) {
    // Nobody counts where there is no completion.
    fusion::server::NoteCopiedRows(castNode(CopyStmt, node),
                                   call.completion != nullptr ? call.completion->nprocessed : 1);
  }
}

}  // namespace pgquorum::hooks::fusion_utility
