#include "extension/fusion/engine/serializable.h"

#include <algorithm>

#include "extension/fusion/engine/snapshots.h"
#include "extension/fusion/instance/catalog_changes.h"

extern "C" {
#include "access/transam.h"
#include "storage/lmgr.h"
#include "storage/predicate.h"
#include "storage/procarray.h"
#include "utils/snapmgr.h"
}

#include "pgcommon/boundary.h"
#include "pgcommon/compat_snapshot.h"
#include "pgcommon/guard.h"

namespace pgquorum::fusion::server {
namespace {

struct {
  Oid table;
  RowAddress at;
} g_same_keys;

// Whether a top-level transaction was not over when the snapshot was taken.
bool OpenIn(const SnapshotData* snapshot, TransactionId id) {
  if (TransactionIdPrecedes(id, snapshot->xmin)) {
    return false;
  }
  return TransactionIdFollowsOrEquals(id, snapshot->xmax) ||
         std::find(snapshot->xip, snapshot->xip + snapshot->xcnt, id) !=
             snapshot->xip + snapshot->xcnt;
}

// The transaction of PostgreSQL's behind a change, 0: none that counts.
Result<TransactionId> Behind(Engine& engine, const VersionHeader& version, const Snapshot& seen) {
  Result<Unseen> unseen = engine.visibility.UnseenChange(version, seen);
  if (!unseen.ok()) {
    return unseen.status();
  }
  // Only the primary has serializable transactions.
  if (unseen.value().word.none() ||
      (!unseen.value().scn && unseen.value().word.instance() != engine.transactions.instance())) {
    return InvalidTransactionId;
  }
  std::optional<SerialTransaction> found = unseen.value().scn.value() == 0
                                               ? engine.serial.BehindWord(unseen.value().word)
                                               : engine.serial.BehindCommit(unseen.value().scn);
  return found ? Result<TransactionId>(*found)
               : Status::Error(kErrSerialization,
                               "could not serialize access due to read/write dependencies among "
                               "transactions")
                     .WithDetail(
                         "The transaction that changed a row after this one began can no longer be "
                         "identified.")
                     .WithHint("The transaction might succeed if retried.");
}

}  // namespace

void BeginSerialWord(Engine& engine, TxWord word) {
  if (!IsolationIsSerializable()) {
    return;
  }
  engine.serial.Begin(word, GetTopTransactionId());
}

bool SerialNumberOf(Engine& engine, SnapshotData* snapshot, bool must) {
  // The serializable commits of the last primary are in every snapshot of this one.
  if (IsInstance() && !Member().service.catalog.owned.load()) {
    if (!must) {
      return false;
    }
    AwaitTakeover();
  }
  // Whose commit the snapshot knows, but not yet the storage: its end is at hand.
  for (TxSlot& slot : Slots()) {
    TransactionId ending = slot.serial_commit.load();
    if (TransactionIdIsValid(ending) && !OpenIn(snapshot, ending) &&
        !TransactionIdIsCurrentTransactionId(ending)) {
      XactLockTableWait(ending, nullptr, nullptr, XLTW_None);
    }
  }
  Scn moment;
  if (!FindMoment(engine, snapshot, must, moment)) {
    return false;
  }
  HighestEnded ended = snapshot->xmax;
  TransactionIdRetreat(ended);
  return pg::Boundary([&]() -> Result<bool> {
    Result<Scn> number = engine.serial.NumberOf(
        engine.storage.shared().scn, ended,
        [&](SerialTransaction id) { return OpenIn(snapshot, id); }, moment);
    if (!number.ok()) {
      return must ? Result<bool>(number.status()) : Result<bool>(false);
    }
    engine.transactions.TakeSnapshot(number.value());
    compat::SetSnapshotNumber(snapshot, number.value().value());
    return true;
  });
}

void ReleaseSerialCommits(Engine& engine) {
  if (engine.serial.Held() == 0) {
    return;
  }
  TransactionId oldest = GetOldestNonRemovableTransactionId(nullptr);
  pg::Boundary([&] {
    engine.serial.Release([&](SerialTransaction id) { return TransactionIdPrecedes(id, oldest); });
  });
}

bool MarksReads(Relation rel, SnapshotData* snapshot) {
  return IsolationIsSerializable() && snapshot != nullptr &&
         CheckForSerializableConflictOutNeeded(rel, snapshot);
}

void MarkTable(Relation rel, SnapshotData* snapshot) {
  if (IsolationIsSerializable() && snapshot != nullptr) {
    PredicateLockRelation(rel, snapshot);
  }
}

void MarkRow(Relation rel, SnapshotData* snapshot, RowAddress at) {
  ItemPointerData tid;
  SetTid(&tid, at);
  PredicateLockTID(rel, &tid, snapshot, InvalidTransactionId);
}

void TellUnseen(Relation rel, SnapshotData* snapshot, const View& view, const char* page,
                const OffsetNumber* slots, int count) {
  Engine& engine = Use();
  TransactionId changers[kMaxSlots];
  int found = pg::Boundary([&]() -> Result<int> {
    int n = 0;
    for (SlotNumber slot = 1; slot <= SlotCount(page); ++slot) {
      std::string_view version = VersionAt(page, slot);
      if (version.empty() ||
          (slots != nullptr && !std::binary_search(slots, slots + count, OffsetNumber{slot}))) {
        continue;
      }
      Result<TransactionId> id = Behind(engine, HeaderOfVersion(version), view.snapshot);
      if (!id.ok()) {
        return id.status();
      }
      if (TransactionIdIsValid(id.value()) && (n == 0 || changers[n - 1] != id.value())) {
        changers[n++] = id.value();
      }
    }
    return n;
  });
  for (int i = 0; i < found; ++i) {
    CheckForSerializableConflictOut(rel, changers[i], snapshot);
  }
}

void ReadMarked(Relation rel, SnapshotData* snapshot, const View& view, RowAddress at, bool shown) {
  Engine& engine = Use();
  if (shown && !engine.own.Has(CreatorOf(HeaderOfVersion(engine.scratch)))) {
    MarkRow(rel, snapshot, at);
    if (!ReadScratch(engine, rel, at)) {
      elog(ERROR, "a visible row of a fusion table is missing");
    }
  }
  VersionHeader version = HeaderOfVersion(engine.scratch);
  TransactionId id = pg::Boundary([&] { return Behind(engine, version, view.snapshot); });
  if (TransactionIdIsValid(id)) {
    CheckForSerializableConflictOut(rel, id, snapshot);
  }
}

void AskReaders(Relation rel, const RowAddress* at) {
  if (!IsolationIsSerializable()) {
    return;
  }
  if (at == nullptr) {
    CheckForSerializableConflictIn(rel, nullptr, InvalidBlockNumber);
    return;
  }
  ItemPointerData tid;
  SetTid(&tid, *at);
  CheckForSerializableConflictIn(rel, &tid, ItemPointerGetBlockNumber(&tid));  // as it was marked
}

void AskReadersOfLeaf(Relation index, uint32_t leaf) {
  if (IsolationIsSerializable()) {
    CheckForSerializableConflictIn(index, nullptr, leaf);
  }
}

void NoteSameKeys(Relation rel, RowAddress at) {
  g_same_keys = {RelationGetRelid(rel), at};
}

bool HasSameKeys(Relation rel, ItemPointer at) {
  return g_same_keys.table == RelationGetRelid(rel) && g_same_keys.at == AddressOf(at);
}

}  // namespace pgquorum::fusion::server
