#include "extension/fusion/engine/transaction.h"

#include <algorithm>

#include "cachefusion/tx/cluster_commit.h"
#include "extension/fusion/engine/mixed.h"
#include "extension/fusion/engine/segments.h"
#include "extension/fusion/engine/serializable.h"
#include "extension/fusion/engine/snapshots.h"
#include "extension/fusion/instance/catalog_changes.h"
#include "extension/fusion/instance/remote_waits.h"
#include "extension/fusion/standby/standby_writes.h"
#include "extension/fusion/standby/upserts.h"

extern "C" {
#include "access/parallel.h"
#include "access/transam.h"
#include "access/xact.h"
#include "access/xlog.h"
#include "miscadmin.h"
#include "replication/logicalworker.h"
#include "replication/message.h"
#include "storage/lmgr.h"
#include "storage/lock.h"
#include "utils/resowner.h"
#include "utils/snapmgr.h"
}

#include "extension/fusion/engine/speculation.h"
#include "extension/fusion/instance/advisory_locks.h"
#include "pgcommon/boundary.h"
#include "pgcommon/compat.h"
#include "pgcommon/compat_replication.h"

namespace pgquorum::fusion::server {
namespace {

// Beside the two classes of PostgreSQL's advisory locks, so pg_locks and the deadlock detector know
// them.
constexpr uint16_t kTransactionClass = 17;

LOCKTAG TagOf(TxWord word) {
  LOCKTAG tag;
  SET_LOCKTAG_ADVISORY(tag, InvalidOid, static_cast<uint32_t>(word.bits() >> 32),
                       static_cast<uint32_t>(word.bits()), kTransactionClass);
  return tag;
}

// Errors leave a number behind that nothing refers to.
void BeginWord(Engine& engine, int level, ResourceOwner owner) {
  OwnState& mine = engine.mine;
  TxWord word = engine.transactions.Begin();
  LOCKTAG tag = TagOf(word);
  // It is held until the subtransaction has ended; others wait for it.
  ResourceOwner before = CurrentResourceOwner;
  CurrentResourceOwner = owner;
  LockAcquire(&tag, ExclusiveLock, false, false);
  CurrentResourceOwner = before;
  BeginSerialWord(engine, word);
  pg::Boundary([&]() -> Status {
    Status noted = mine.levels.empty()
                       ? Status::Ok()
                       : engine.transactions.NoteParent(word, mine.levels.back().word);
    if (noted.ok()) {
      engine.own.Add(word);
      mine.words.push_back(word);
      mine.levels.push_back({level, word});
    }
    return noted;
  });
}

void UnlockWord(TxWord word) {
  LOCKTAG tag = TagOf(word);
  ResourceOwner before = CurrentResourceOwner;
  CurrentResourceOwner = CurTransactionResourceOwner;
  LockRelease(&tag, ExclusiveLock, false);
  CurrentResourceOwner = before;
}

// A committed subtransaction hands its word to a parent that has none. Otherwise it gives up its
// lock, or a loop of savepoints would fill the lock table: waiters go on to the parent's.
void MergeIntoParent(std::vector<OwnState::Level>& levels) {
  OwnState::Level& child = levels.back();
  if (levels[levels.size() - 2].level < child.level - 1) {
    --child.level;
    return;
  }
  UnlockWord(child.word);
  levels.pop_back();
}

void RefuseToWrite() {
  // The leader may: CREATE TABLE AS fills its table from what the workers find.
  if (IsParallelWorker()) {
    ereport(ERROR, (errcode(ERRCODE_INVALID_TRANSACTION_STATE),
                    errmsg("cannot change fusion tables in a parallel worker")));
  }
}

// Something that must not fail has: half a transaction would be visible, or nobody could tell its
// outcome. The server starts again and the recovery decides.
[[noreturn]] void Panic(const char* what, const pg::ErrorText& error) {
  ereport(PANIC, (errmsg("%s: %s", what, error.message), errdetail_internal("%s", error.detail)));
  pg_unreachable();
}

std::span<const TxWord> Children(const OwnState& mine) {
  return std::span<const TxWord>(mine.words).subspan(1);
}

Status PrepareWords(Engine& engine, uint64_t external) {
  if (engine.mine.words.empty()) {
    // Segments that the catalogs will name: on disk before the catalogs say so.
    return engine.transactions.PrepareNothing();
  }
  Status prepared =
      engine.transactions.Prepare(engine.mine.words[0], Children(engine.mine), external);
  engine.mine.prepared = prepared.ok();
  return prepared;
}

// Between PostgreSQL's commit and the publication, a serializable reader must wait
// (serializable.h).
std::atomic<SerialTransaction>& SerialCommit() {
  return Slots()[static_cast<std::size_t>(compat::MyProcNumber())].serial_commit;
}

Status CommitWords(Engine& engine, bool flush, EndedCount ended) {
  TxWord top = engine.mine.words[0];
  const SerialPart serial = {
      SerialCommit().load(),
      XidFromFullTransactionId(compat::TransactionVariables().latestCompletedXid)};
  if (IsInstance()) {
    // Until a prepared entry is durably deciding, other instances take it for active.
    const bool prepared = engine.mine.prepared;
    return ClusterCommit(engine.transactions)
        .Commit(top, prepared ? std::span<const TxWord>() : Children(engine.mine),
                flush || prepared, serial);
  }
  if (!engine.mine.prepared) {
    Status decided = engine.transactions.Decide(top, Children(engine.mine), flush);
    if (!decided.ok()) {
      return decided;
    }
  }
  return engine.transactions.Publish(top, serial, ended);
}

// Aborts the words of the innermost `count` levels, with their committed subtransactions, and
// forgets them. Nothing may be raised here. A word that could not be marked would hold its rows for
// ever, so the storage is then used no more.
void AbortLevels(Engine& engine, std::size_t count) {
  constexpr int kTries = 100;  // every frame may be in use for a moment
  if (count == 0) {
    return;
  }
  std::vector<OwnState::Level>& levels = engine.mine.levels;
  std::vector<TxWord>& words = engine.mine.words;
  TxWord oldest = levels[levels.size() - count].word;
  auto first = std::find(words.rbegin(), words.rend(), oldest).base() - 1;
  std::span<const TxWord> aborted(first, words.end());
  pg::ErrorText error = {};
  auto abort = [&]() -> Status {
    Status status = Status::Ok();
    for (int i = 0; i < kTries; ++i) {
      status = engine.transactions.Abort(aborted);
      if (status.ok()) {
        break;
      }
    }
    return status;
  };
  WaitWithoutLimit(true);
  const bool marked = pg::Attempt(abort, error);
  WaitWithoutLimit(false);
  if (!marked) {
    engine.storage.shared().redo.broken.store(1);
    ereport(LOG, (errmsg("could not abort a fusion transaction: %s", error.message)));
  }
  engine.own.RemoveFrom(oldest);
  words.erase(first, words.end());
  levels.resize(levels.size() - count);
}

void Finish(Engine& engine) {
  ShowTransaction({});
  engine.mine.words.clear();
  engine.mine.levels.clear();
  engine.mine.truncations.clear();
  engine.mine.large_value_tables.clear();
  engine.own.Clear();
  engine.mine.prepared = false;
  SerialCommit().store(0);
  engine.transactions.Finished();
  engine.transactions.EndSnapshots();
  engine.mine.snapshots = false;
}

bool AwaitLocalEnd(Engine& engine, TxWord word, Patience patience) {
  // A subtransaction without its lock has been rolled back, or has become part of its parent.
  while (!word.none()) {
    LOCKTAG tag = TagOf(word);
    if (LockAcquire(&tag, ShareLock, false, patience == Patience::kNone) == LOCKACQUIRE_NOT_AVAIL) {
      return false;
    }
    LockRelease(&tag, ShareLock, false);
    word = pg::Boundary([&] { return engine.transactions.ParentOf(word); });
  }
  return true;
}

void Publish(Engine& engine) {
  // The commit gate, which raises the setting for ordinary roles, is the primary's.
  bool flush = synchronous_commit > SYNCHRONOUS_COMMIT_OFF || IsStandbyTransaction();
  // Other instances' commits have no such count.
  EndedCount ended = IsInstance() ? 0 : EndedAtCommit();
  pg::ErrorText error = {};
  if (!pg::Attempt([&]() -> Status { return CommitWords(engine, flush, ended); }, error)) {
    Panic("could not finish the commit of a fusion transaction", error);
  }
  if (IsStandbyTransaction()) {
    // A conflict with recovery that came too late would report a committed transaction as failed.
    QueryCancelPending = false;
  }
}

bool Concerned(const Engine* engine) {
  return engine != nullptr && (engine->mine.snapshots || HasChanges());
}

}  // namespace

Writer CurrentWriter(uint32_t command) {
  Engine& engine = Use();
  std::vector<OwnState::Level>& levels = engine.mine.levels;
  int level = GetCurrentTransactionNestLevel();
  if (levels.empty() || levels.back().level != level) {
    RefuseToWrite();
    if (levels.empty()) {
      BeginWord(engine, 1, TopTransactionResourceOwner);
      ShowTransaction(levels.back().word);
    }
    if (level > 1) {
      BeginWord(engine, level, CurTransactionResourceOwner);
    }
  }
  return {levels.back().word, command};
}

Writer BeginSpeculation(uint32_t command) {
  CurrentWriter(command);
  Engine& engine = Use();
  BeginWord(engine, GetCurrentTransactionNestLevel(), CurTransactionResourceOwner);
  engine.mine.levels.pop_back();  // nothing else is written under it
  return {engine.mine.words.back(), command};
}

void EndSpeculation(TxWord word, bool succeeded) {
  Engine& engine = Use();
  // An abort would take later words along, which a function in an index may have begun.
  if (!succeeded && word == engine.mine.words.back()) {
    pg::Boundary([&] { engine.mine.levels.push_back({GetCurrentTransactionNestLevel(), word}); });
    HOLD_INTERRUPTS();
    AbortLevels(engine, 1);
    RESUME_INTERRUPTS();
  }
  UnlockWord(word);
}

bool AwaitEnd(TxWord word, Patience patience) {
  Engine& engine = Use();
  BeginRowWait(engine, word);
  const bool ended = word.instance() == engine.transactions.instance()
                         ? AwaitLocalEnd(engine, word, patience)
                         : AwaitRemoteEnd(engine, word, patience == Patience::kWait);
  EndRowWait();
  if (!ended) {
    return false;
  }
  if (engine.storage.broken()) {
    // Its owner may have ended without being able to say how.
    ereport(ERROR, (errcode(MAKE_SQLSTATE('R', 'X', '3', '0', '2')),
                    errmsg("fusion storage is broken by an earlier error"),
                    errhint("Restart the server.")));
  }
  return true;
}

bool HasChanges() {
  const Engine* engine = Attached();
  return engine != nullptr && (!engine->mine.words.empty() || !engine->mine.segments.empty() ||
                               !engine->mine.databases.empty());
}

void BeforePrepare() {
  RefuseToPrepareAdvisoryLocks();
  if (HasChanges()) {
    ereport(ERROR, (errcode(ERRCODE_FEATURE_NOT_SUPPORTED),
                    errmsg("cannot PREPARE a transaction that has changed fusion tables"),
                    IsLogicalWorker() ? errhint("Convert the subscribed fusion tables with ALTER "
                                                "TABLE ... SET ACCESS METHOD heap.")
                                      : errhint("End such a transaction with COMMIT.")));
  }
}

void BeforeCommit() {
  if (Attached() == nullptr) {
    return;
  }
  Engine& engine = *Attached();
  if (!engine.mine.words.empty() && !IsInstance()) {
    PrepareEndedAtCommit();
  }
  FullTransactionId external = GetTopFullTransactionIdIfAny();
  if (!FullTransactionIdIsValid(external)) {
    if (!engine.mine.words.empty() && !IsStandbyTransaction()) {
      // The rows may depend on WAL that others have not flushed, such as the record that reserved
      // a sequence value. Redo can reach the disk at any time, so this goes for lazy commits too.
      AwaitAllWalAtQuorum();
    }
    return;
  }
  NoteReplacedIndexes();
  if (!HasChanges()) {
    if (engine.mine.snapshots) {
      pg::Boundary([&] { return engine.transactions.FlushLazyCommits(); });
    }
    return;
  }
  if (IsolationIsSerializable() && !engine.mine.words.empty()) {
    SerialCommit().store(XidFromFullTransactionId(external));
  }
  // The recovery asks for the outcome by this number. It must not be given out again after a crash
  // that loses the commit record: a record that carries it is durable first.
  const XLogRecPtr marker = compat::LogMessage("pgquorum", "", 0, false);
  XLogFlush(marker);
  AwaitQuorum(marker);
  pg::Boundary(
      [&]() -> Status { return PrepareWords(engine, U64FromFullTransactionId(external)); });
  // What is published after the commit record must not outlive it.
  ForceSyncCommit();
}

void AfterCommit() {
  ExitIfOrphaned();
  ForgetImportedSnapshot();
  EndMixed();
  Engine* engine = Attached();
  WaitWithoutLimit(true);
  NoteCatalogCommit();
  if (engine != nullptr && !engine->mine.words.empty()) {
    Publish(*engine);
  }
  AwaitCatalogReplay();
  WaitWithoutLimit(false);
  if (Concerned(engine)) {
    EndSegments(*engine, true);
    Finish(*engine);
  }
  EndCatalogChange();
  EndStandbyTransaction();
}

void AfterAbort() {
  ForgetImportedSnapshot();
  EndMixed();
  EndRowWait();
  ForgetArbitration();
  if (Engine* engine = Attached()) {
    AbortLevels(*engine, engine->mine.levels.size());
    EndSegments(*engine, false);
    Finish(*engine);
  }
  EndCatalogChange();
  EndStandbyTransaction();
}

void EndSubtransaction(bool committed) {
  int level = GetCurrentTransactionNestLevel();
  EndMixedOfSubtransaction(level, committed);
  if (!committed) {
    EndRowWait();
    ForgetArbitration();
    ForgetFences();
  }
  Engine* engine = Attached();
  if (engine == nullptr || !HasChanges()) {
    return;
  }
  std::vector<OwnState::Level>& levels = engine->mine.levels;
  if (!levels.empty() && levels.back().level == level) {
    if (committed) {
      MergeIntoParent(levels);
    } else {
      AbortLevels(*engine, 1);
    }
  }
  EndSegmentsOfSubtransaction(*engine, level, committed);
}

}  // namespace pgquorum::fusion::server
