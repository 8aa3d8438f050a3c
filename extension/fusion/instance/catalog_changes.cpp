#include "extension/fusion/engine/engine.h"

#include "extension/fusion/instance/catalog_changes.h"

#include <unistd.h>

#include "cachefusion/service/catalog_protocol.h"
#include "extension/fusion/engine/open_storage.h"
#include "extension/fusion/engine/transaction.h"
#include "extension/fusion/index/index_am.h"
#include "extension/fusion/instance/remote_waits.h"
#include "extension/fusion/table/table_am.h"

extern "C" {
#include "access/xact.h"
#include "access/xlog.h"
#include "access/xlog_internal.h"
#include "catalog/index.h"
#include "catalog/namespace.h"
#include "commands/defrem.h"
#include "miscadmin.h"
#include "replication/syncrep.h"
#include "storage/lmgr.h"
#include "storage/lock.h"
#include "storage/pmsignal.h"
#include "storage/standby.h"
#include "tcop/utility.h"
#include "utils/acl.h"
#include "utils/memutils.h"
#include "utils/relcache.h"
}

#include "pgcommon/boundary.h"
#include "pgcommon/compat.h"
#include "pgcommon/quorum_flush.h"
#include "pgcommon/sync_rep_lane.h"

namespace pgquorum::fusion::server {
namespace {

// Of this process's transaction.
struct CatalogChange {
  int statements = 0;  // that are running; one of them may span transactions
  int flags_before = 0;
  bool changed = false;
  List* fenced = NIL;  // in TopTransactionContext
  bool announced = false;
};
CatalogChange g_change;

CatalogProtocol Catalog() {
  return CatalogProtocol(Client());
}

bool OnPrimary() {
  return IsInstance() && !TransactionStartedDuringRecovery();
}

// As a lock wait, it ends by a cancel request or lock_timeout alone.
template <typename F>
void AwaitInstances(F done) {
  const uint64_t since = ServerWaits().NowUs();
  while (!done()) {
    CheckLockWait(since);
    pg::Boundary([&] {
      const uint64_t until = ServerWaits().NowUs() + kLockWaitSliceUs;
      return Client().AwaitProgress([&] { return done() || ServerWaits().NowUs() > until; });
    });
  }
}

List* LockedRelations(LOCKMODE weakest) {
  const LockData* all = GetLockStatusData();
  List* relations = NIL;
  for (const LockInstanceData& lock : std::span(all->locks, static_cast<Size>(all->nelements))) {
    const LOCKTAG& tag = lock.locktag;
    if (lock.pid == MyProcPid && tag.locktag_type == LOCKTAG_RELATION &&
        tag.locktag_field1 == MyDatabaseId && lock.holdMask >= LOCKBIT_ON(weakest)) {
      relations = lappend_oid(relations, tag.locktag_field2);
    }
  }
  pfree(all->locks);
  return relations;
}

void Fence(LOCKMODE weakest) {
  List* tables = NIL;
  ListCell* cell = nullptr;
  foreach (cell, LockedRelations(weakest)) {
    if (!list_member_oid(g_change.fenced, lfirst_oid(cell)) && NeedsFence(lfirst_oid(cell))) {
      tables = lappend_oid(tables, lfirst_oid(cell));
    }
  }
  if (tables == NIL) {
    return;
  }
  OwnCatalogs();
  LogAccessExclusiveLockPrepare();
  foreach (cell, tables) {
    LogAccessExclusiveLock(MyDatabaseId, lfirst_oid(cell));
  }
  const XLogRecPtr lsn = XactLastRecEnd;
  XLogFlush(lsn);
  Catalog().AskForReplay(lsn);
  // The writers of a dead instance hold no lock, but may still commit.
  AwaitInstances([lsn] { return Catalog().IsReplayed(lsn) && !Member().unresolved.load(); });
  MemoryContext before = MemoryContextSwitchTo(TopTransactionContext);
  g_change.fenced = list_concat(g_change.fenced, tables);
  MemoryContextSwitchTo(before);
}

// Of an option that is given twice, the last one counts.
bool HasOption(List* options, const char* name) {
  bool on = false;
  ListCell* cell = nullptr;
  foreach (cell, options) {
    if (strcmp(lfirst_node(DefElem, cell)->defname, name) == 0) {
      on = defGetBoolean(lfirst_node(DefElem, cell));
    }
  }
  return on;
}

bool IsVacuumFull(Node* statement) {
  return IsA(statement, VacuumStmt) && HasOption(castNode(VacuumStmt, statement)->options, "full");
}

bool HasSegmentChanges() {
  const Engine* engine = Attached();
  return engine != nullptr && (!engine->mine.segments.empty() || !engine->mine.databases.empty());
}

}  // namespace

// A table that this transaction has dropped has no entry any more, but its lock is logged anyway.
bool NeedsFence(Oid relation) {
  Relation rel = RelationIdGetRelation(relation);
  if (!RelationIsValid(rel)) {
    return false;
  }
  const bool needs = rel->rd_createSubid == InvalidSubTransactionId &&
                     rel->rd_rel->relpersistence == RELPERSISTENCE_PERMANENT &&
                     (IsFusionTable(rel) || (rel->rd_rel->relkind == RELKIND_PARTITIONED_TABLE &&
                                             Member().roster.standbys_join.load()));
  RelationClose(rel);
  return needs;
}

bool MayChangeCatalogs(Node* statement) {
  return OnPrimary() &&
         (GetCommandLogLevel(statement) == LOGSTMT_DDL || IsA(statement, ReindexStmt) ||
          IsA(statement, TruncateStmt) || IsA(statement, LockStmt) || IsVacuumFull(statement));
}

void FenceBeforeReindex(Node* statement) {
  const ReindexStmt* reindex =
      IsA(statement, ReindexStmt) ? castNode(ReindexStmt, statement) : nullptr;
  if (reindex == nullptr || reindex->relation == nullptr ||
      HasOption(reindex->params, "concurrently")) {
    return;
  }
  const Oid named = RangeVarGetRelid(reindex->relation, NoLock, true);
  const Oid table = reindex->kind == REINDEX_OBJECT_INDEX ? IndexGetRelation(named, true) : named;
  if (OidIsValid(table) && NeedsFence(table) && compat::OwnsRelation(table)) {
    LockRelationOid(table, ShareLock);
    FenceLockedTables();
  }
}

void EnterCatalogStatement() {
  if (g_change.statements++ == 0) {
    constexpr int kTemporary = XACT_FLAGS_ACCESSEDTEMPNAMESPACE;
    g_change.flags_before = MyXactFlags & kTemporary;
    MyXactFlags &= ~kTemporary;
  }
}

void LeaveCatalogStatement() {
  if (--g_change.statements == 0) {
    // No other instance waits for temporary objects.
    g_change.changed |= (MyXactFlags & XACT_FLAGS_ACCESSEDTEMPNAMESPACE) == 0;
    MyXactFlags |= g_change.flags_before;
  }
}

void AwaitTakeover() {
  pg::Boundary([] { return Client().AwaitProgress([] { return Catalog().owned(); }); });
}

void OwnCatalogs() {
  if (!IsInstance()) {
    return;
  }
  if (TransactionStartedDuringRecovery()) {
    ereport(ERROR, (errcode(ERRCODE_READ_ONLY_SQL_TRANSACTION),
                    errmsg("only the primary can do this with fusion tables"),
                    errhint("%s", PrimaryHint())));
  }
  Use();
  AwaitTakeover();
  Catalog().BeginChange();
}

void FenceLockedTables() {
  if (OnPrimary() && !IsInParallelMode()) {
    Fence(ShareLock);
  }
}

void FenceInCatalogStatement() {
  if (g_change.statements > 0) {
    FenceLockedTables();
  }
}

bool AnnounceCatalogChange() {
  if (!OnPrimary() || !TransactionIdIsValid(GetTopTransactionIdIfAny()) ||
      !(g_change.changed || g_change.statements > 0 || g_change.fenced != NIL ||
        HasSegmentChanges())) {
    return false;
  }
  // Statements that run beside writers, such as each step of CREATE INDEX CONCURRENTLY, wait for
  // the writers of this server only. The others must not go on with what they knew before.
  Fence(ShareUpdateExclusiveLock);
  if (!Catalog().owned() || Member().service.stopped.load()) {
    return false;
  }
  Catalog().BeginChange();
  const uint64_t ticket = Catalog().Announce();
  g_change.announced = true;
  AwaitInstances([ticket] { return Catalog().IsHeard(ticket); });
  return true;
}

void ExitIfOrphaned() {
  if (IsInstance() && !PostmasterIsAlive()) {
    _exit(1);
  }
}

void NoteCatalogCommit() {
  if (!g_change.announced || (g_change.fenced == NIL && !HasSegmentChanges())) {
    return;
  }
  Engine& engine = *Attached();
  pg::ErrorText error = {};
  const auto note = [&] {
    const LatchHold hold(engine.latches, kRegistryLatch, LatchMode::kExclusive);
    return NoteCatalogPosition(XactLastCommitEnd);
  };
  if (!pg::Attempt(note, error)) {
    engine.storage.shared().redo.broken.store(1);
    pg::Report(LOG, error);
  }
}

void AwaitCatalogReplay() {
  if (!g_change.announced) {
    return;
  }
  const XLogRecPtr lsn = XactLastCommitEnd;
  Catalog().Decide(lsn);
  // It ends without the replay only when this instance stops, and then no segment can be removed.
  pg::ErrorText error = {};
  const auto await = [lsn] {
    return Client().AwaitProgress([lsn] { return Catalog().IsReplayed(lsn); });
  };
  pg::Attempt(await, error);
}

void EndCatalogChange() {
  g_change = {g_change.statements};
  if (IsInstance()) {
    Catalog().EndChange();
  }
}

// The standbys release what it has logged.
void ForgetFences() {
  g_change.changed |= g_change.fenced != NIL;
  g_change.fenced = NIL;
}

bool CatalogCommitIsUndecided() {
  return Catalog().IsUndecided();
}

// The caller has locked its tables, so a commit that is announced later does not concern them.
void AwaitCatalogOutcomes() {
  pg::Boundary([] { return Catalog().AwaitOutcomes(); });
}

// The insert position lies beyond the last record after a full page.
XLogRecPtr FlushAllWal() {
  XLogRecPtr end = GetXLogInsertRecPtr();
  if (end % static_cast<uint64_t>(wal_segment_size) == SizeOfXLogLongPHD) {
    end -= SizeOfXLogLongPHD;
  } else if (end % XLOG_BLCKSZ == SizeOfXLogShortPHD) {
    end -= SizeOfXLogShortPHD;
  }
  XLogFlush(end);
  return end;
}

void AwaitQuorum(XLogRecPtr lsn) {
  static XLogRecPtr safe = InvalidXLogRecPtr;
  if (!IsInstance() || lsn <= safe || synchronous_commit < SYNCHRONOUS_COMMIT_REMOTE_FLUSH) {
    return;
  }
  // SyncRepWaitForLSN() returns from a cancel as from a success, so that takes effect afterwards.
  sigset_t cancel;
  sigset_t before;
  sigemptyset(&cancel);
  sigaddset(&cancel, SIGINT);
  sigprocmask(SIG_BLOCK, &cancel, &before);
  const bool cancelled = QueryCancelPending != 0;
  QueryCancelPending = false;
  HOLD_INTERRUPTS();
  SyncRepWaitForLSN(lsn, false);
  RESUME_INTERRUPTS();
  QueryCancelPending = cancelled;
  sigprocmask(SIG_SETMASK, &before, nullptr);
  ExitIfOrphaned();
  CHECK_FOR_INTERRUPTS();
  safe = lsn;
}

void AwaitAllWalAtQuorum() {
  static XLogRecPtr safe = InvalidXLogRecPtr;
  const XLogRecPtr end = FlushAllWal();
  if (!IsInstance() || end <= safe) {
    return;
  }
  if (pg::QuorumFlushLsn(end) == end) {
    safe = end;
  } else {
    pg::InSyncRepLane(end, AwaitQuorum);
  }
}

}  // namespace pgquorum::fusion::server
