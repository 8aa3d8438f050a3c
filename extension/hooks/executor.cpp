// Dispatchers of ExecutorStart_hook, ExecutorRun_hook and ExecutorFinish_hook.
//
// Order at the start: admission, router, fence, the wait for other sites, the snapshot's fusion
// commit number, the hook that was there before, bitmap scans of and ON CONFLICT on fusion tables.
// Before the finish, which runs AFTER triggers: whether rows of fusion tables and others may meet
// in a transaction. Distributed tables take their snapshots after the start, and send their queued
// inserts after the finish.
#include "extension/fusion/index/index_am.h"
#include "extension/fusion/engine/memory.h"
#include "extension/fusion/engine/mixed.h"
#include "extension/fusion/table/table_am.h"
#include "extension/fusion/engine/snapshots.h"
#include "extension/fusion/engine/transaction.h"
#include "extension/fusion/engine/settings.h"
#include "extension/fusion/standby/standby_writes.h"
#include "extension/fusion/standby/upserts.h"
#include "pgcommon/pg.h"

extern "C" {
#include "access/xact.h"
#include "executor/executor.h"
#include "nodes/plannodes.h"
#include "utils/guc.h"
}

#include "extension/member/admission.h"
#include "extension/member/commit_gate.h"
#include "extension/hooks/hooks.h"
#include "extension/member/query_latency.h"
#include "extension/replication/read_level.h"
#include "extension/fusion/statements/upgrade_guard.h"
#include "extension/sharding/preload/bridge.h"
#include "extension/router/pooled_session.h"
#include "pgcommon/compat_snapshot.h"
#include "pgcommon/guard.h"

namespace pgquorum::hooks {

namespace {

ExecutorStart_hook_type g_next = nullptr;
ExecutorFinish_hook_type g_next_finish = nullptr;
ExecutorRun_hook_type g_next_run = nullptr;
// Without storage for them no statement has to do with fusion tables, and none pays for them.
bool g_fusion = false;

bool Writes(const QueryDesc* query) {
  return query->operation != CMD_SELECT || query->plannedstmt->hasModifyingCTE ||
         query->plannedstmt->rowMarks != NIL;
}

bool Inserts(const QueryDesc* query) {
  return query->operation == CMD_INSERT || query->plannedstmt->hasModifyingCTE;
}

void StartExecutor(QueryDesc* query, int flags) {
  (g_next != nullptr ? g_next : standard_ExecutorStart)(query, flags);
}

void StartOnStandby(QueryDesc* query, int flags) {
  const bool before = XactReadOnly;
  XactReadOnly = !fusion::server::MayRunOnStandby(query->plannedstmt);
  pg::Finally([&] { StartExecutor(query, flags); }, [&] { XactReadOnly = before; });
  fusion::server::NoteStandbyStatement(query);
}

void OnStart(QueryDesc* query, int flags) {
  admission::CheckStatement();
  RefuseLiveUpgradeCheck(query->sourceText);
  const bool runs = (flags & EXEC_FLAG_EXPLAIN_ONLY) == 0;
  router::server::BeforeQuery(query, runs && Writes(query));
  const bool on_standby = runs && Writes(query) && fusion::server::WritesOnStandby();
  if (runs && Writes(query) && !on_standby) {
    commit_gate::RefuseWrites();
  }
  if (runs) {
    read_level::BeforeQuery(query);
  }
  if (g_fusion) {
    if (runs) {
      fusion::server::NoteSnapshot(query->snapshot);
    }
    fusion::server::ShowComparedIndexes(query->plannedstmt);
  }
  on_standby ? StartOnStandby(query, flags) : StartExecutor(query, flags);
  if (runs && ShardingModule() != nullptr) {
    ShardingModule()->after_start(query);
  }
  if (runs && g_fusion && fusion::server::Memory() != nullptr) {
    fusion::server::StopReadingAhead(query->planstate, nullptr);
    if (Inserts(query)) {
      fusion::server::PrepareConflictChecks(query);
    }
  }
}

void OnFinish(QueryDesc* query) {
  if (g_fusion) {
    fusion::server::NoteWrittenRows(query);
  }
  if (g_next_finish != nullptr) {
    g_next_finish(query);
  } else {
    standard_ExecutorFinish(query);
  }
  if (ShardingModule() != nullptr && Writes(query)) {
    ShardingModule()->after_run();
  }
}

// An instance numbers no snapshot while it joins, or a catalog change is committing. Each parallel
// worker would then take a number of its own.
bool LacksCommitNumber(const QueryDesc* query) {
  return fusion::server::IsInstance() && compat::SnapshotNumber(query->snapshot) == 0 &&
         fusion::server::MayUseHere() &&
         fusion::server::Memory()->state.load() <= fusion::server::OpenState::kOpen;
}

// A parallel worker does not know which changes are this transaction's own. A query that is
// executed again is run without workers: which of the two says so depends on the minor version.
// From PostgreSQL 18 on there is no `once`.
void OnRun(QueryDesc* query, ScanDirection direction, uint64 count, auto... once) {
  int settings_level = 0;
  if (g_fusion && query->plannedstmt->parallelModeNeeded) {
    if (fusion::server::HasChanges() || LacksCommitNumber(query)) {
      ((once = false), ...);
      query->already_executed = true;
    } else if (!compat::kServerMaintainsSnapshotNumber) {
      settings_level = fusion::server::OfferNumberToWorkers(query->snapshot);
    }
  }
  (g_next_run != nullptr ? g_next_run : standard_ExecutorRun)(query, direction, count, once...);
  if (settings_level != 0) {
    AtEOXact_GUC(true, settings_level);
  }
  query_latency::NoteWork();
}

}  // namespace

void InstallExecutor() {
  g_next = ExecutorStart_hook;
  ExecutorStart_hook = OnStart;
  g_next_run = ExecutorRun_hook;
  ExecutorRun_hook = OnRun;
  g_fusion = fusion::server::Configured();
  g_next_finish = ExecutorFinish_hook;
  ExecutorFinish_hook = OnFinish;
}

}  // namespace pgquorum::hooks
