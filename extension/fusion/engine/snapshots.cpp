#include "extension/fusion/engine/snapshots.h"

#include <utility>

#include "extension/fusion/engine/ended_count.h"
#include "extension/fusion/engine/horizon.h"
#include "extension/fusion/engine/serializable.h"
#include "extension/fusion/instance/catalog_changes.h"

extern "C" {
#include "access/parallel.h"
#include "access/xact.h"
#include "miscadmin.h"
#include "storage/latch.h"
#include "utils/snapmgr.h"
#include "utils/wait_event.h"
}

#include "pgcommon/compat.h"
#include "pgcommon/compat_snapshot.h"
#include "pgcommon/guc.h"

namespace pgquorum::fusion::server {
namespace {

bool g_imported_snapshot = false;  // of this transaction

void NumberPlainly(Engine& engine, SnapshotData* snapshot, bool must) {
  Scn moment;
  if (FindMoment(engine, snapshot, must, moment)) {
    engine.transactions.TakeSnapshot(moment);
    compat::SetSnapshotNumber(snapshot, moment.value());
  }
}

// The commit number of the snapshot that a REPEATABLE READ transaction keeps. It is taken once; who
// comes later with a snapshot without a number has one that is younger (a check of a foreign key).
void NumberTransactionSnapshot(Engine& engine, SnapshotData* snapshot) {
  if (!IsolationUsesXactSnapshot() || !FirstSnapshotSet) {
    return;
  }
  SnapshotData* first = GetTransactionSnapshot();
  if (compat::SnapshotNumber(first) != 0) {
    return;
  }
  NumberPlainly(engine, first, false);
  // Copies that were made before it had its number.
  for (SnapshotData* copy : {snapshot, ActiveSnapshotSet() ? GetActiveSnapshot() : snapshot}) {
    if (compat::SnapshotNumber(copy) == 0 && EndedIn(copy) == EndedIn(first)) {
      compat::SetSnapshotNumber(copy, compat::SnapshotNumber(first));
    }
  }
}

// A parallel worker gets its leader's number with the query's snapshot, but not with the
// transaction's, which volatile functions read with.
void InheritTransactionNumber(const SnapshotData* snapshot) {
  if (IsParallelWorker() && IsolationUsesXactSnapshot() && FirstSnapshotSet &&
      compat::SnapshotNumber(GetTransactionSnapshot()) == 0) {
    compat::SetSnapshotNumber(GetTransactionSnapshot(), compat::SnapshotNumber(snapshot));
  }
}

// `must`: otherwise it may be that there is no such number, which matters to a reader of fusion
// tables only.
void NumberSerially(Engine& engine, SnapshotData* snapshot, bool must) {
  SnapshotData* first = FirstSnapshotSet ? GetTransactionSnapshot() : snapshot;
  if (compat::SnapshotNumber(first) == 0) {
    if (!SerialNumberOf(engine, first, must)) {
      return;
    }
    // The first statement has a copy that was made before this.
    if (snapshot->xmin == first->xmin && snapshot->xmax == first->xmax &&
        snapshot->xcnt == first->xcnt) {
      compat::SetSnapshotNumber(snapshot, compat::SnapshotNumber(first));
      return;
    }
  }
  SerialNumberOf(engine, snapshot, must);
}

void Number(Engine& engine, SnapshotData* snapshot, bool must) {
  if (compat::SnapshotNumber(snapshot) != 0) {
    InheritTransactionNumber(snapshot);
    return;
  }
  FenceInCatalogStatement();
  Announce(engine);
  if (IsolationIsSerializable()) {
    NumberSerially(engine, snapshot, must);
    return;
  }
  NumberTransactionSnapshot(engine, snapshot);
  if (compat::SnapshotNumber(snapshot) == 0) {
    NumberPlainly(engine, snapshot, must);
  }
}

Scn NumberOf(Engine& engine, SnapshotData* snapshot, bool must) {
  Number(engine, snapshot, must);
  const Scn number(compat::SnapshotNumber(snapshot));
  if (!compat::kServerMaintainsSnapshotNumber && !snapshot->copied) {
    compat::SetSnapshotNumber(snapshot, 0);  // or every later snapshot would inherit it
  }
  return number;
}

// The first snapshot that a parallel worker runs a plan with is its leader's.
void InheritLeaderNumber(SnapshotData* snapshot) {
  static bool inherited = false;
  if (!compat::kServerMaintainsSnapshotNumber && IsParallelWorker() &&
      !std::exchange(inherited, true)) {
    compat::SetSnapshotNumber(snapshot, strtou64(guc::fusion_leader_snapshot, nullptr, 10));
  }
}

}  // namespace

Snapshot SeenBy(SnapshotData* snapshot) {
  Engine& engine = Use();
  if (compat::HasOldSnapshotThreshold()) {
    ereport(ERROR, (errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
                    errmsg("fusion tables cannot be read while old_snapshot_threshold is set"),
                    errhint("Set old_snapshot_threshold to -1 and restart the server.")));
  }
  if (g_imported_snapshot) {
    ereport(ERROR, (errcode(ERRCODE_FEATURE_NOT_SUPPORTED),
                    errmsg("fusion tables cannot be read with an imported snapshot"),
                    errhint("Run pg_dump without --jobs.")));
  }
  return {NumberOf(engine, snapshot, true), snapshot->curcid};
}

void Announce(Engine& engine) {
  KeepHorizonIfNoSnapshot();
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
      compat::HasOldSnapshotThreshold()) {
    return;
  }
  InheritLeaderNumber(snapshot);
  Engine* engine = UseIfOpen();
  // Otherwise its first reader of a fusion table numbers it, after Use() has waited.
  if (engine != nullptr && !(IsInstance() && CatalogCommitIsUndecided())) {
    NumberOf(*engine, snapshot, false);
  }
}

int OfferNumberToWorkers(const SnapshotData* snapshot) {
  const int level = NewGUCNestLevel();
  set_config_option("pgquorum.fusion_leader_snapshot",
                    psprintf(UINT64_FORMAT, compat::SnapshotNumber(snapshot)), PGC_SUSET,
                    PGC_S_SESSION, GUC_ACTION_SAVE, true, 0, false);
  return level;
}

void NumberParallelScan(SnapshotData* restored) {
  if (!compat::kServerMaintainsSnapshotNumber) {
    compat::SetSnapshotNumber(restored, SeenBy(GetActiveSnapshot()).scn.value());
  }
}

void NoteImportedSnapshot() {
  g_imported_snapshot = true;
}

void ForgetImportedSnapshot() {
  g_imported_snapshot = false;
}

}  // namespace pgquorum::fusion::server
