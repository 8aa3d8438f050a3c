#include "extension/fusion/engine/engine.h"

#include "extension/fusion/instance/catalog_changes.h"

#include <unistd.h>

#include <map>
#include <optional>
#include <vector>

#include "cachefusion/service/catalog_protocol.h"
#include "extension/fusion/engine/open_storage.h"
#include "extension/fusion/engine/transaction.h"
#include "extension/fusion/index/index_am.h"
#include "extension/fusion/instance/lock_records.h"
#include "extension/fusion/instance/lock_table.h"
#include "extension/fusion/instance/locked_relations.h"
#include "extension/fusion/instance/remote_waits.h"
#include "extension/fusion/instance/table_locks.h"
#include "extension/fusion/table/table_am.h"

extern "C" {
#include "access/xact.h"
#include "access/xlog.h"
#include "access/xlog_internal.h"
#include "commands/defrem.h"
#include "miscadmin.h"
#include "replication/syncrep.h"
#include "storage/lmgr.h"
#include "storage/lock.h"
#include "storage/pmsignal.h"
#include "storage/standby.h"
#include "tcop/utility.h"
#include "utils/inval.h"
#include "utils/lsyscache.h"
#include "utils/resowner.h"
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
  std::map<Oid, LOCKMODE> fenced = {};
  bool fenced_writers = false;  // of a table with NeedsFence()
  bool announced = false;
};
CatalogChange g_change;

// Of a statement with CONCURRENTLY. After each of its commits, PostgreSQL waits for the table's
// users on this server only.
struct ConcurrentStep {
  LOCKMODE awaits = AccessExclusiveLock;  // the transactions that conflict with this mode
  std::vector<Oid> tables;
  std::optional<pg::ErrorText> failure;  // of the wait, which cannot raise it
};
ConcurrentStep g_step;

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

void AwaitUsersAfterStep(ResourceReleasePhase phase, bool commit, bool top_level,
                         void* /*argument*/) {
  if (phase != RESOURCE_RELEASE_AFTER_LOCKS || !top_level) {
    return;
  }
  for (const Oid table : std::exchange(g_step.tables, {})) {
    const auto await = [table] { return AwaitLockersElsewhere(table, g_step.awaits).status(); };
    if (pg::ErrorText error = {}; commit && !g_step.failure && !pg::Attempt(await, error)) {
      g_step.failure = error;
    }
  }
}

void RaiseFailureOfStep() {
  if (g_step.failure) {
    CHECK_FOR_INTERRUPTS();
    pg::Raise(*g_step.failure);
  }
}

// The instances that need no lock from the WAL.
Reached ReachWithoutReplay(Oid table, LOCKMODE mode, bool wait) {
  if (mode != ShareUpdateExclusiveLock) {
    return LockAtInstances(table, mode, wait);
  }
  // This mode conflicts only with those that are taken at the primary too.
  if (g_change.statements > 0) {
    if (static bool watching = false; !std::exchange(watching, true)) {
      RegisterResourceReleaseCallback(AwaitUsersAfterStep, nullptr);
    }
    g_step.tables.push_back(table);
  }
  return pg::Boundary([table] { return AwaitLockersElsewhere(table, NoLock); });
}

void Fence(LOCKMODE weakest, bool wait = true) {
  RaiseFailureOfStep();
  bool needs_replay = false;
  const std::span relations = LockedRelations(weakest);
  for (const LockedRelation& relation : relations) {
    if ((relation.needs_fence || HasOtherInstances()) &&
        g_change.fenced[relation.id] < relation.mode) {
      OwnCatalogs();
      const Reached reached = ReachWithoutReplay(relation.id, relation.mode, wait);
      LogLockExcept(relation.id, reached.boots());
      g_change.fenced[relation.id] = relation.mode;
      needs_replay |= relation.needs_fence || !reached.all;
    }
    g_change.fenced_writers |= relation.needs_fence;
  }
  pfree(relations.data());
  if (needs_replay) {
    AwaitReplayEverywhere(XactLastRecEnd);
  }
}

bool HasLockedExclusively() {
  return (MyXactFlags & XACT_FLAGS_ACQUIREDACCESSEXCLUSIVELOCK) != 0;
}

// Keeps PromiseToLogLocks(), also while this instance is alone or closed.
void FenceExclusiveLocks() {
  Fence(AccessExclusiveLock);
  for (const LockedRelation& relation : LockedRelations(AccessExclusiveLock)) {
    const auto fenced = g_change.fenced.find(relation.id);
    if (fenced == g_change.fenced.end() || fenced->second < AccessExclusiveLock) {
      LogLockExcept(relation.id, {});
    }
  }
}

// The lock of an aborted transaction lasts on the standbys until they replay the abort.
void AwaitAbortsUnless(bool wait) {
  if (!wait && HasOtherInstances()) {
    AwaitReplayEverywhere(FlushAllWal());
  }
}

bool IsVacuumFull(Node* statement) {
  return IsA(statement, VacuumStmt) && HasOption(castNode(VacuumStmt, statement)->options, "full");
}

bool HasSegmentChanges() {
  const Engine* engine = Attached();
  return engine != nullptr && (!engine->mine.segments.empty() || !engine->mine.databases.empty());
}

}  // namespace

bool MayChangeCatalogs(Node* statement) {
  return OnPrimary() &&
         (GetCommandLogLevel(statement) == LOGSTMT_DDL || IsA(statement, ReindexStmt) ||
          IsA(statement, TruncateStmt) || IsA(statement, LockStmt) || IsVacuumFull(statement));
}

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

bool HasOtherInstances() {
  return Catalog().owned() && Memory()->state.load() == OpenState::kOpen &&
         Member().service.catalog.commits_everywhere.load() != UINT64_MAX;
}

bool TakeoverIsPending() {
  return Memory()->state.load() <= OpenState::kOpen && !Catalog().owned();
}

bool IsJustPromoted() {
  return Memory()->state.load() == OpenState::kOpen && TakeoverIsPending();
}

uint64_t CatalogReign() {
  return Catalog().reign();
}

void AwaitReplayEverywhere(XLogRecPtr lsn) {
  XLogFlush(lsn);
  Catalog().AskForReplay(lsn);
  // The writers of a dead instance hold no lock, but may still commit.
  AwaitInstances([lsn] { return Catalog().IsReplayed(lsn) && !Member().unresolved.load(); });
}

bool LockEverywhere(Oid relation, LOCKMODE mode, bool wait) {
  const LOCKTAG tag = RelationTag(LockDatabaseOf(relation), relation);
  if (HeldMode(relation, AccessExclusiveLock) >= mode) {
    return false;
  }
  // A standby's nextval() may need the primary, so a sequence is locked here last.
  const bool here_last = get_rel_relkind(relation) == RELKIND_SEQUENCE;
  const auto lock_here = [&](LOCKMODE here) {
    if (!LockUnlogged(tag, here, false, wait)) {
      RaiseLockNotAvailable(relation);
    }
  };
  MyXactFlags |= mode == AccessExclusiveLock ? XACT_FLAGS_ACQUIREDACCESSEXCLUSIVELOCK : 0;
  lock_here(here_last ? ShareUpdateExclusiveLock : mode);
  if (mode != AccessExclusiveLock) {
    AcceptInvalidationMessages();
    if (!NeedsFence(relation)) {
      return true;
    }
  }
  OwnCatalogs();
  AwaitAbortsUnless(wait);
  LockAtInstances(relation, mode, wait, here_last ? AtHome::kNothing : AtHome::kLock);
  if (here_last) {
    lock_here(mode);
  }
  AcceptInvalidationMessages();
  return true;
}

// An announcement does that, also in release 0.2.0. So does a takeover that is still to come.
void VoidSequenceRanges() {
  if (!OnPrimary() || !StandbysMayJoin() || Memory()->state.load() > OpenState::kOpen) {
    return;
  }
  AwaitTakeover();
  const uint64_t ticket = Catalog().Announce();
  Catalog().Decide(InvalidXLogRecPtr);
  AwaitInstances([ticket] { return Catalog().IsHeard(ticket); });
}

void EnterCatalogStatement(Node* statement) {
  if (g_change.statements++ == 0) {
    g_step.awaits = IsA(statement, IndexStmt) ? ShareLock : AccessExclusiveLock;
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

void FenceLockedTables(bool wait) {
  if (OnPrimary() && !IsInParallelMode()) {
    AwaitAbortsUnless(wait);
    Fence(ShareLock, wait);
  }
}

void FenceBeforePrepare() {
  if (!OnPrimary() || !(g_change.changed || HasLockedExclusively())) {
    return;
  }
  bool has_proxies = false;
  for (const LockedRelation& relation : LockedRelations(ShareLock)) {
    if (relation.needs_fence || HasOtherInstances()) {
      OwnCatalogs();
      LockAtInstances(relation.id, AccessExclusiveLock, true);
      has_proxies = true;
    }
    LogLockExcept(relation.id, {});
  }
  if (has_proxies) {
    AwaitReplayEverywhere(XactLastRecEnd);
  }
}

void FenceInCatalogStatement() {
  if (g_change.statements > 0) {
    FenceLockedTables();
  }
}

bool AnnounceCatalogChange() {
  RaiseFailureOfStep();
  if (HasLockedExclusively() && OnPrimary()) {
    FenceExclusiveLocks();
  }
  if (!OnPrimary() || !TransactionIdIsValid(GetTopTransactionIdIfAny()) ||
      !(g_change.changed || g_change.statements > 0 || !g_change.fenced.empty() ||
        HasSegmentChanges())) {
    return false;
  }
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
  if (!g_change.announced || (!g_change.fenced_writers && !HasSegmentChanges())) {
    return;
  }
  Engine& engine = *Attached();
  pg::ErrorText error = {};
  const auto note = [&] {
    const LatchHold hold(engine.latches, kRegistryLatch, LatchMode::kExclusive);
    return engine.storage.Retry([] { return NoteCatalogPosition(XactLastCommitEnd); });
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
  g_step.failure.reset();
  ForgetDroppedRelations();
  if (IsInstance()) {
    Catalog().EndChange();
  }
}

// The standbys release what it has logged.
void ForgetFences() {
  g_change.changed |= !g_change.fenced.empty();
  g_change.fenced.clear();
  g_change.fenced_writers = false;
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
