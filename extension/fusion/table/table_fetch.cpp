// Single rows by their address.
#include "extension/fusion/engine/serializable.h"
#include "extension/fusion/table/table_am.h"

extern "C" {
#include "executor/tuptable.h"
#include "miscadmin.h"
}

#include "pgcommon/boundary.h"

namespace pgquorum::fusion::server {
namespace {

bool FetchRow(Relation rel, ItemPointer tid, SnapshotData* snapshot, TupleTableSlot* slot) {
  View view = ViewOf(snapshot);
  Engine& engine = Use();
  RowAddress at = AddressOf(tid);
  if (!SegmentSpace::HoldsRows(at.block()) || !ReadScratch(engine, rel, at)) {
    return false;
  }
  bool shows = pg::Boundary([&] { return Shows(engine, view, HeaderOfVersion(engine.scratch)); });
  if (MarksReads(rel, snapshot)) {
    ReadMarked(rel, snapshot, view, at, shows);
  }
  if (shows) {
    StoreScratch(engine, rel, at, slot);
  }
  return shows;
}

// Puts into the slot the live version that this transaction has made of the one in Engine::scratch.
//
// A queued foreign key check skips a version that has been replaced. PostgreSQL queues another
// for an update that keeps the key only if the old version's xmin is the current transaction id,
// which a fusion transaction need not have. So the first check gets the row's last version.
bool StoreOwnSuccessor(Engine& engine, Relation rel, RowAddress at, TupleTableSlot* slot) {
  const View self = {SNAPSHOT_SELF, {}};
  for (;;) {
    CHECK_FOR_INTERRUPTS();
    const VersionHeader version = HeaderOfVersion(engine.scratch);
    const TxWord changer = pg::Boundary([&] { return engine.visibility.ChangerOf(version); });
    if (!engine.own.Has(changer) || version.next == at || !ReadScratch(engine, rel, version.next)) {
      return false;
    }
    at = version.next;
    if (pg::Boundary([&] { return Shows(engine, self, HeaderOfVersion(engine.scratch)); })) {
      StoreScratch(engine, rel, at, slot);
      return true;
    }
  }
}

bool SatisfiesSnapshot(Relation rel, TupleTableSlot* slot, SnapshotData* snapshot) {
  View view = ViewOf(snapshot);
  Engine& engine = Use();
  RowAddress at = AddressOf(&slot->tts_tid);
  if (!ReadScratch(engine, rel, at)) {
    return false;
  }
  bool shows = pg::Boundary([&] { return Shows(engine, view, HeaderOfVersion(engine.scratch)); });
  if (!shows && snapshot->snapshot_type == SNAPSHOT_SELF) {
    return StoreOwnSuccessor(engine, rel, at, slot);
  }
  if (!shows && view.type == SNAPSHOT_MVCC) {
    // ON CONFLICT DO NOTHING: a row of the same command is no change by somebody else.
    if (IsStandbyTransaction()) {
      return engine.own.Has(CreatorOf(HeaderOfVersion(engine.scratch)));
    }
    ShowOwnCreation(engine, rel, at, slot);
  }
  return shows;
}

}  // namespace

void FillFetches(TableAmRoutine& routine) {
  routine.tuple_fetch_row_version = FetchRow;
  routine.tuple_satisfies_snapshot = SatisfiesSnapshot;
}

}  // namespace pgquorum::fusion::server
