// The row behind an index entry: the member of its HOT chain that a snapshot shows.
#include "extension/fusion/index/index_am.h"
#include "extension/fusion/engine/serializable.h"
#include "extension/fusion/standby/upserts.h"
#include "extension/fusion/table/table_am.h"

extern "C" {
#include "access/genam.h"
#include "miscadmin.h"
#include "utils/snapmgr.h"
}

#include "pgcommon/boundary.h"
#include "pgcommon/compat_snapshot.h"

namespace pgquorum::fusion::server {
namespace {

struct RowFetch : IndexFetch {
  bool begun;
  RowAddress awaited;  // see FetchCurrent
};

IndexFetchTableData* BeginFetch(Relation table) {
  auto* fetch = static_cast<RowFetch*>(palloc0(sizeof(RowFetch)));
  fetch->base.rel = table;
  return &fetch->base;
}

void ResetFetch(IndexFetchTableData* fetch) {
  reinterpret_cast<IndexFetch*>(fetch)->visible_at = 0;
}

void EndFetch(IndexFetchTableData* fetch) {
  pfree(fetch);
}

// Puts a member of Engine::hot into Engine::scratch, and returns its address.
RowAddress TakeMember(Engine& engine, RowAddress root, std::size_t member) {
  pg::Boundary([&] { engine.scratch.assign(engine.hot.version(member)); });
  return RowAddress::Of(root.block(), engine.hot.slot(member));
}

// The newest member that the view shows, or the chain's size.
Result<std::size_t> FindShown(Engine& engine, const View& view) {
  for (std::size_t member = engine.hot.size(); member-- > 0;) {
    const Result<bool> shows = Shows(engine, view, engine.hot.header(member));
    if (!shows.ok() || shows.value()) {
      return shows.ok() ? Result<std::size_t>(member) : shows.status();
    }
  }
  return engine.hot.size();
}

// What is, not what a snapshot sees: for exclusion constraints and the first look of ON CONFLICT.
// PostgreSQL would wait for the transaction that decides by its id, which ours need not have: so
// the wait is here, where nothing is latched.
//
// Under an exclusion constraint, only PostgreSQL knows whether the row conflicts and whether to
// wait. So it gets the undecided row, with the id of a transaction that has ended. If it waits for
// that, it begins a new scan with the row still in its slot, and that scan waits in earnest.
bool FetchCurrent(RowFetch& fetch, ItemPointer tid, SnapshotData* snapshot, TupleTableSlot* slot) {
  if (!std::exchange(fetch.begun, true) && !TTS_EMPTY(slot)) {
    fetch.awaited = AddressOf(&slot->tts_tid);
  }
  const bool excludes =
      fetch.scan != nullptr && fetch.scan->indexRelation->rd_index->indisexclusion;
  Relation table = fetch.base.rel;
  Engine& engine = Use();
  const RowAddress root = AddressOf(tid);
  if (KnownConflict(table) != nullptr) {
    ForgetArbitration();
    if (!ReadScratch(engine, table, root)) {
      elog(ERROR, "a conflicting row of a fusion table is gone");
    }
    StoreScratch(engine, table, root, slot);
    return true;
  }
  for (;;) {
    CHECK_FOR_INTERRUPTS();
    ReadHotChain(engine, table, root);
    const ChainState found = pg::Boundary([&] { return StateOfChain(engine, engine.hot); });
    const bool undecided =
        found.state == VersionState::kNotYet || found.state == VersionState::kRemoving;
    if (!undecided && found.state != VersionState::kLive) {
      return false;
    }
    const RowAddress at = TakeMember(engine, root, found.member);
    if (!undecided || (excludes && at != fetch.awaited)) {
      snapshot->xmin = undecided ? FrozenTransactionId : InvalidTransactionId;
      StoreScratch(engine, table, at, slot);
      *tid = slot->tts_tid;
      return fetch.scan == nullptr || EntryIsStillThere(fetch.scan);
    }
    AwaitEnd(found.other, Patience::kWait);
  }
}

// PostgreSQL's own map is empty, so an index-only scan asks for every row. It only wants to know
// whether there is one, and never looks into the slot.
bool IsKnownVisible(IndexFetch& fetch, ItemPointer tid, SnapshotData* snapshot) {
  if (fetch.scan == nullptr || !fetch.scan->xs_want_itup ||
      snapshot->snapshot_type != SNAPSHOT_MVCC || MarksReads(fetch.base.rel, snapshot)) {
    return false;
  }
  fetch.numbered_late = fetch.numbered_late || compat::SnapshotNumber(snapshot) == 0;
  if (fetch.numbered_late) {
    return false;
  }
  // An answer holds for all entries that the scan had copied by then.
  Storage& storage = Attached()->storage;
  const uint32_t block = AddressOf(tid).block();
  if (fetch.visible_block == block && fetch.visible_at == storage.pages().fetches()) {
    return true;
  }
  const Scn scn = SeenBy(snapshot).scn;
  VisibilityMap map(storage, SegmentOf(fetch.base.rel));
  const bool visible = pg::Boundary([&] { return map.IsAllVisible(block, scn); });
  fetch.visible_block = block;
  fetch.visible_at = visible ? storage.pages().fetches() : 0;
  return visible;
}

// Of several members that a snapshot of another kind than MVCC shows, the newest alone is given.
bool FetchTuple(IndexFetchTableData* fetch, ItemPointer tid, SnapshotData* snapshot,
                TupleTableSlot* slot, bool* call_again, bool* all_dead) {
  *call_again = false;
  if (all_dead != nullptr) {
    *all_dead = false;
  }
  if (snapshot->snapshot_type == SNAPSHOT_DIRTY) {
    snapshot->xmin = InvalidTransactionId;
    snapshot->xmax = InvalidTransactionId;
    snapshot->speculativeToken = 0;
    return FetchCurrent(*reinterpret_cast<RowFetch*>(fetch), tid, snapshot, slot);
  }
  if (IsKnownVisible(*reinterpret_cast<IndexFetch*>(fetch), tid, snapshot)) {
    return true;
  }
  Relation table = fetch->rel;
  const View view = ViewOf(snapshot);
  Engine& engine = Use();
  const RowAddress root = AddressOf(tid);
  ReadHotChain(engine, table, root);
  const std::size_t shown = pg::Boundary([&] { return FindShown(engine, view); });
  const bool marks = MarksReads(table, snapshot);
  if (shown < engine.hot.size()) {
    const RowAddress found = TakeMember(engine, root, shown);
    if (marks) {
      ReadMarked(table, snapshot, view, found, true);
    }
    StoreScratch(engine, table, found, slot);
    *tid = slot->tts_tid;
    return true;
  }
  for (std::size_t member = 0; marks && member < engine.hot.size(); ++member) {
    ReadMarked(table, snapshot, view, TakeMember(engine, root, member), false);
  }
  if (all_dead != nullptr) {
    *all_dead = pg::Boundary([&] { return IsDeadChain(engine, engine.hot); });
    // PostgreSQL withholds this on a standby, but our horizon is that of all instances.
    if (IndexScanDesc scan = reinterpret_cast<IndexFetch*>(fetch)->scan) {
      scan->kill_prior_tuple = *all_dead;
    }
  }
  return false;
}

TransactionId DeleteTuples(Relation /*table*/, TM_IndexDeleteOp* /*operation*/) {
  elog(ERROR, "fusion tables do not support index tuple deletion checks");
  pg_unreachable();
}

}  // namespace

Result<ChainState> StateOfChain(Engine& engine, const HotChainCopy& chain) {
  for (std::size_t member = chain.size(); member-- > 0;) {
    const VersionHeader header = chain.header(member);
    // Made and removed by one (sub)transaction: whatever becomes of that, nobody else sees it.
    if (header.remover == header.creator && !OnlyLocked(header)) {
      continue;
    }
    TxWord other;
    const Result<VersionState> state = engine.visibility.StateOf(header, other);
    if (!state.ok() || state.value() != VersionState::kNever) {
      return state.ok() ? Result<ChainState>({state.value(), other, member}) : state.status();
    }
  }
  return ChainState();
}

Result<bool> IsDeadChain(Engine& engine, const HotChainCopy& chain) {
  const Scn horizon = engine.transactions.Horizon();
  Result<bool> dead = true;
  for (std::size_t member = chain.size(); member-- > 0 && dead.ok() && dead.value();) {
    dead = engine.visibility.IsDead(chain.header(member), horizon);
  }
  return dead;
}

void FillIndexFetches(TableAmRoutine& routine) {
  routine.index_fetch_begin = BeginFetch;
  routine.index_fetch_reset = ResetFetch;
  routine.index_fetch_end = EndFetch;
  routine.index_fetch_tuple = FetchTuple;
  routine.index_delete_tuples = DeleteTuples;
}

}  // namespace pgquorum::fusion::server
