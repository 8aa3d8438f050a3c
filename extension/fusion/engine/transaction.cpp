#include "extension/fusion/engine/transaction.h"

#include <algorithm>

#include "extension/fusion/engine/mixed.h"
#include "extension/fusion/engine/segments.h"
#include "extension/fusion/engine/serializable.h"

extern "C" {
#include "access/parallel.h"
#include "access/transam.h"
#include "access/xact.h"
#include "access/xlog.h"
#include "access/xlog_internal.h"
#include "replication/logicalworker.h"
#include "replication/message.h"
#include "storage/latch.h"
#include "storage/lmgr.h"
#include "storage/lock.h"
#include "utils/resowner.h"
#include "utils/snapmgr.h"
#include "utils/wait_event.h"
}

#include "pgcommon/boundary.h"
#include "pgcommon/compat.h"

namespace pgquorum::fusion::server {
namespace {

// Beside the two classes of PostgreSQL's advisory locks, so pg_locks and the deadlock detector know
// them.
constexpr uint16_t kTransactionClass = 17;

bool g_imported_snapshot = false;  // of this transaction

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

// A committed subtransaction hands its word to a parent that has none. Otherwise it gives up its
// lock, or a loop of savepoints would fill the lock table: waiters go on to the parent's.
void MergeIntoParent(std::vector<OwnState::Level>& levels) {
  OwnState::Level& child = levels.back();
  if (levels[levels.size() - 2].level < child.level - 1) {
    --child.level;
    return;
  }
  LOCKTAG tag = TagOf(child.word);
  ResourceOwner before = CurrentResourceOwner;
  CurrentResourceOwner = CurTransactionResourceOwner;
  LockRelease(&tag, ExclusiveLock, false);
  CurrentResourceOwner = before;
  levels.pop_back();
}

void RefuseToWrite() {
  // The leader may: CREATE TABLE AS fills its table from what the workers find.
  if (IsParallelWorker()) {
    ereport(ERROR, (errcode(ERRCODE_INVALID_TRANSACTION_STATE),
                    errmsg("cannot change fusion tables in a parallel worker")));
  }
}

void NumberPlainly(Engine& engine, SnapshotData* snapshot, bool must) {
  Scn moment;
  if (FindMoment(engine, snapshot, must, moment)) {
    engine.transactions.TakeSnapshot(moment);
    snapshot->lsn = moment.value();
  }
}

// The commit number of the snapshot that a REPEATABLE READ transaction keeps. It is taken once; who
// comes later with a snapshot without a number has one that is younger (a check of a foreign key).
void NumberTransactionSnapshot(Engine& engine, SnapshotData* snapshot) {
  if (!IsolationUsesXactSnapshot() || !FirstSnapshotSet) {
    return;
  }
  SnapshotData* first = GetTransactionSnapshot();
  if (first->lsn != InvalidXLogRecPtr) {
    return;
  }
  NumberPlainly(engine, first, false);
  // Copies that were made before it had its number.
  for (SnapshotData* copy : {snapshot, ActiveSnapshotSet() ? GetActiveSnapshot() : snapshot}) {
    if (copy->lsn == InvalidXLogRecPtr && EndedIn(copy) == EndedIn(first)) {
      copy->lsn = first->lsn;
    }
  }
}

// A parallel worker gets its leader's number with the query's snapshot, but not with the
// transaction's, which volatile functions read with.
void InheritTransactionNumber(const SnapshotData* snapshot) {
  if (IsParallelWorker() && IsolationUsesXactSnapshot() && FirstSnapshotSet &&
      GetTransactionSnapshot()->lsn == InvalidXLogRecPtr) {
    GetTransactionSnapshot()->lsn = snapshot->lsn;
  }
}

// `must`: otherwise it may be that there is no such number, which matters to a reader of fusion
// tables only.
void NumberSerially(Engine& engine, SnapshotData* snapshot, bool must) {
  SnapshotData* first = FirstSnapshotSet ? GetTransactionSnapshot() : snapshot;
  if (first->lsn == InvalidXLogRecPtr) {
    if (!SerialNumberOf(engine, first, must)) {
      return;
    }
    // The first statement has a copy that was made before this.
    if (snapshot->xmin == first->xmin && snapshot->xmax == first->xmax &&
        snapshot->xcnt == first->xcnt) {
      snapshot->lsn = first->lsn;
      return;
    }
  }
  SerialNumberOf(engine, snapshot, must);
}

// SnapshotData::lsn belongs to old_snapshot_threshold; without that, nobody uses it, it is copied
// with the snapshot, and every new snapshot begins with none.
void Number(Engine& engine, SnapshotData* snapshot, bool must) {
  if (snapshot->lsn != InvalidXLogRecPtr) {
    InheritTransactionNumber(snapshot);
    return;
  }
  Announce(engine);
  if (IsolationIsSerializable()) {
    NumberSerially(engine, snapshot, must);
    return;
  }
  NumberTransactionSnapshot(engine, snapshot);
  if (snapshot->lsn == InvalidXLogRecPtr) {
    NumberPlainly(engine, snapshot, must);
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

// The end of the last WAL record. The insert position lies beyond it after a full page.
XLogRecPtr EndOfWal() {
  XLogRecPtr next = GetXLogInsertRecPtr();
  if (next % static_cast<uint64_t>(wal_segment_size) == SizeOfXLogLongPHD) {
    return next - SizeOfXLogLongPHD;
  }
  return next % XLOG_BLCKSZ == SizeOfXLogShortPHD ? next - SizeOfXLogShortPHD : next;
}

// Between PostgreSQL's commit and the publication, a serializable reader must wait
// (serializable.h).
std::atomic<SerialTransaction>& SerialCommit() {
  return Slots()[static_cast<std::size_t>(compat::MyProcNumber())].serial_commit;
}

Status CommitWords(Engine& engine, bool flush, EndedCount ended) {
  TxWord top = engine.mine.words[0];
  if (!engine.mine.prepared) {
    Status decided = engine.transactions.Decide(top, Children(engine.mine), flush);
    if (!decided.ok()) {
      return decided;
    }
  }
  return engine.transactions.Publish(
      top,
      {SerialCommit().load(), XidFromFullTransactionId(ShmemVariableCache->latestCompletedXid)},
      ended);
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
  if (!pg::Attempt(abort, error)) {
    engine.storage.shared().redo.broken.store(1);
    ereport(LOG, (errmsg("could not abort a fusion transaction: %s", error.message)));
  }
  engine.own.RemoveFrom(oldest);
  words.erase(first, words.end());
  levels.resize(levels.size() - count);
}

void Finish(Engine& engine) {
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
    }
    if (level > 1) {
      BeginWord(engine, level, CurTransactionResourceOwner);
    }
  }
  return {levels.back().word, command};
}

Snapshot SeenBy(SnapshotData* snapshot) {
  Engine& engine = Use();
  if (old_snapshot_threshold >= 0) {
    ereport(ERROR, (errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
                    errmsg("fusion tables cannot be read while old_snapshot_threshold is set"),
                    errhint("Set old_snapshot_threshold to -1 and restart the server.")));
  }
  if (g_imported_snapshot) {
    ereport(ERROR, (errcode(ERRCODE_FEATURE_NOT_SUPPORTED),
                    errmsg("fusion tables cannot be read with an imported snapshot"),
                    errhint("Run pg_dump without --jobs.")));
  }
  Number(engine, snapshot, true);
  return {Scn(snapshot->lsn), snapshot->curcid};
}

void Announce(Engine& engine) {
  if (!engine.mine.snapshots) {
    engine.mine.snapshots = true;
    // Low enough for every snapshot of this transaction, also those without a number yet.
    Scn latest(engine.storage.shared().scn.load());
    engine.transactions.TakeSnapshot(engine.history.NumberOf(latest, OldestEndedHere()).scn);
  }
}

bool FindMoment(Engine& engine, SnapshotData* snapshot, bool must, Scn& moment) {
  Scn latest(engine.storage.shared().scn.load());
  CommitHistory::Number number = engine.history.NumberOf(latest, EndedIn(snapshot));
  if (number.forgotten && must) {
    ereport(ERROR,
            (errcode(ERRCODE_T_R_SERIALIZATION_FAILURE),
             errmsg("snapshot is too old to read fusion tables"),
             errdetail("Too many transactions committed before the snapshot was first used."),
             errhint("The transaction might succeed if retried.")));
  }
  moment = number.scn;
  return !number.forgotten;
}

bool AwaitEnd(TxWord word, Patience patience) {
  Engine& engine = Use();
  // A subtransaction without its lock has been rolled back, or has become part of its parent.
  while (!word.none()) {
    LOCKTAG tag = TagOf(word);
    if (LockAcquire(&tag, ShareLock, false, patience == Patience::kNone) == LOCKACQUIRE_NOT_AVAIL) {
      return false;
    }
    LockRelease(&tag, ShareLock, false);
    word = pg::Boundary([&] { return engine.transactions.ParentOf(word); });
  }
  if (engine.storage.broken()) {
    // Its owner may have ended without being able to say how.
    ereport(ERROR, (errcode(MAKE_SQLSTATE('R', 'X', '3', '0', '2')),
                    errmsg("fusion storage is broken by an earlier error"),
                    errhint("Restart the server.")));
  }
  return true;
}

void SettleSnapshot(SnapshotData* snapshot) {
  SeenBy(snapshot);
  std::span<TxSlot> slots = Slots();
  for (uint32_t process = 0; process < slots.size(); ++process) {
    // In this order: who is in a transaction again has finished the one before. A commit takes one
    // flush of the redo and wakes nobody, so it is looked at again and again.
    while (!compat::CountsAsInTransaction(process) &&
           slots[process].oldest_transaction.load() != 0) {
      CHECK_FOR_INTERRUPTS();
      WaitLatch(MyLatch, WL_LATCH_SET | WL_TIMEOUT | WL_EXIT_ON_PM_DEATH, 1, PG_WAIT_EXTENSION);
      ResetLatch(MyLatch);
    }
  }
  Engine& engine = Use();
  engine.mine.settled = Scn(engine.storage.shared().scn.load());
}

void NoteSnapshot(SnapshotData* snapshot) {
  if (snapshot == nullptr || snapshot->snapshot_type != SNAPSHOT_MVCC ||
      old_snapshot_threshold >= 0) {
    return;
  }
  Engine* engine = UseIfOpen();
  if (engine != nullptr) {
    Number(*engine, snapshot, false);
  }
}

void NoteImportedSnapshot() {
  g_imported_snapshot = true;
}

bool HasChanges() {
  const Engine* engine = Attached();
  return engine != nullptr && (!engine->mine.words.empty() || !engine->mine.segments.empty() ||
                               !engine->mine.databases.empty());
}

void BeforePrepare() {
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
  if (!engine.mine.words.empty()) {
    PrepareEndedAtCommit();
  }
  FullTransactionId external = GetTopFullTransactionIdIfAny();
  if (!FullTransactionIdIsValid(external)) {
    if (!engine.mine.words.empty()) {
      // The rows may depend on WAL that others have not flushed, such as the record that reserved
      // a sequence value. Redo can reach the disk at any time, so this goes for lazy commits too.
      XLogFlush(EndOfWal());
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
  XLogFlush(LogLogicalMessage("pgquorum", "", 0, false));
  pg::Boundary(
      [&]() -> Status { return PrepareWords(engine, U64FromFullTransactionId(external)); });
  // What is published after the commit record must not outlive it.
  ForceSyncCommit();
}

void AfterCommit() {
  g_imported_snapshot = false;
  EndMixed();
  Engine* engine = Attached();
  if (!Concerned(engine)) {
    return;
  }
  if (!engine->mine.words.empty()) {
    bool flush = synchronous_commit > SYNCHRONOUS_COMMIT_OFF;
    EndedCount ended = EndedAtCommit();
    pg::ErrorText error = {};
    if (!pg::Attempt([&]() -> Status { return CommitWords(*engine, flush, ended); }, error)) {
      Panic("could not finish the commit of a fusion transaction", error);
    }
  }
  EndSegments(*engine, true);
  Finish(*engine);
}

void AfterAbort() {
  g_imported_snapshot = false;
  EndMixed();
  Engine* engine = Attached();
  if (engine == nullptr) {
    return;
  }
  AbortLevels(*engine, engine->mine.levels.size());
  EndSegments(*engine, false);
  Finish(*engine);
}

void EndSubtransaction(bool committed) {
  int level = GetCurrentTransactionNestLevel();
  EndMixedOfSubtransaction(level, committed);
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
