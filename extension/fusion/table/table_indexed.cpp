// The rows of a table for the build of an index.
#include "extension/fusion/index/index_am.h"
#include "extension/fusion/instance/catalog_changes.h"
#include "extension/fusion/instance/remote_waits.h"
#include "extension/fusion/table/table_am.h"

extern "C" {
#include "access/genam.h"
#include "catalog/index.h"
#include "commands/progress.h"
#include "executor/executor.h"
#include "miscadmin.h"
#include "pgstat.h"
#include "utils/backend_progress.h"
#include "utils/snapmgr.h"
#include "utils/tuplesort.h"
}

#include "pgcommon/boundary.h"
#include "pgcommon/compat_access.h"

namespace pgquorum::fusion::server {
namespace {

// The rows of a table in the order of their addresses, with what an index would hold of them.
struct Rows {
  Relation table;
  IndexInfo* info;
  View view;
  bool progress;
  Scn settled{};  // not 0: see StandingAtValidation()
};

// The last step of a concurrent build takes the versions that were committed up to `settled`, also
// those deleted since the snapshot: a slightly younger snapshot, for which PostgreSQL does not
// wait, may still see them.
Result<Standing> StandingAtValidation(Engine& engine, const Rows& rows, std::string_view version) {
  const VersionHeader header = HeaderOfVersion(version);
  Result<Outcome> created = engine.transactions.Lookup(CreatorOf(header));
  if (!created.ok()) {
    return created.status();
  }
  if (created.value().state != TxState::kCommitted || created.value().scn > rows.settled) {
    return Standing::kNone;
  }
  Result<bool> dead = engine.visibility.IsDead(header, rows.view.snapshot.scn);
  return dead.ok() ? Result<Standing>(dead.value() ? Standing::kNone : Standing::kAlive)
                   : dead.status();
}

struct Indexed {
  SlotNumber slot = 0;  // 0: none
  Standing standing = Standing::kNone;
  bool older = false;  // snapshots may see an older member, whose key may be another
};

// The member of a HOT chain whose values go into the index: the newest that counts.
Result<Indexed> ChooseMember(Engine& engine, const Rows& rows, const char* page, SlotNumber root) {
  Indexed chosen;
  const HotChain chain(page, root);
  for (SlotNumber slot : chain.members()) {
    std::string_view version = VersionAt(page, slot);
    Result<Standing> standing = rows.settled == Scn() ? StandingOf(engine, rows.view, version)
                                                      : StandingAtValidation(engine, rows, version);
    if (!standing.ok()) {
      return standing.status();
    }
    if (standing.value() != Standing::kNone) {
      chosen = {slot, standing.value(), chosen.slot != 0};
    }
  }
  return chosen;
}

// `chosen` is indexed by slot.
Status ChooseMembers(Engine& engine, const Rows& rows, const char* page,
                     std::span<Indexed> chosen) {
  for (SlotNumber root = 1; root < chosen.size(); ++root) {
    Result<Indexed> member = ChooseMember(engine, rows, page, root);
    if (!member.ok()) {
      return member.status();
    }
    chosen[root] = member.value();
  }
  return Status::Ok();
}

// Calls visit(tid, values, nulls, alive) for rows that pass the index's predicate; how many rows
// are alive.
template <typename F>
double VisitRows(const Rows& rows, F visit) {
  Engine& engine = Use();
  uint64_t segment = SegmentOf(rows.table);
  EState* estate = CreateExecutorState();
  ExprContext* context = GetPerTupleExprContext(estate);
  TupleTableSlot* slot = table_slot_create(rows.table, nullptr);
  context->ecxt_scantuple = slot;
  ExprState* predicate = ExecPrepareQual(rows.info->ii_Predicate, estate);
  auto* page = static_cast<char*>(palloc(kPageBytes));
  auto blocks = static_cast<uint32_t>(TableBytes(rows.table) / kPageBytes);
  if (rows.progress) {
    pgstat_progress_update_param(PROGRESS_SCAN_BLOCKS_TOTAL, blocks);
  }
  ScanFrames frames = {};
  ScanFrames* scan = engine.storage.pages().WouldFlood(blocks) ? &frames : nullptr;
  ForwardScan forward = {blocks, 0, 0};
  double alive = 0;
  for (uint32_t block = 0; block < blocks; ++block) {
    CHECK_FOR_INTERRUPTS();
    bool there =
        SegmentSpace::HoldsRows(block) && pg::Boundary([&]() -> Result<bool> {
          Result<TableStore*> table = engine.Table(segment);
          return table.ok() ? table.value()->ReadPage(block, page, scan, &forward) : table.status();
        });
    SlotNumber slots = there ? SlotCount(page) : SlotNumber{0};
    // All before the first tuple is made, which overwrites the marks of its version.
    Indexed chosen[kMaxSlots + 1];
    pg::Boundary([&] { return ChooseMembers(engine, rows, page, {chosen, slots + 1U}); });
    for (SlotNumber number = 1; number <= slots; ++number) {
      const Standing standing = chosen[number].standing;
      if (standing == Standing::kNone) {
        continue;
      }
      // PostgreSQL then keeps older snapshots away from the index.
      rows.info->ii_BrokenHotChain |= chosen[number].older && rows.view.type != SNAPSHOT_MVCC;
      std::string_view version = VersionAt(page, chosen[number].slot);
      alive += standing == Standing::kAlive ? 1 : 0;
      HeapTupleData tuple;
      MakeTuple(rows.table, page + (version.data() - page), version.size(),
                RowAddress::Of(block, number), &tuple);
      MemoryContextReset(context->ecxt_per_tuple_memory);
      ExecStoreHeapTuple(&tuple, slot, false);
      if (predicate != nullptr && !ExecQual(predicate, context)) {
        continue;
      }
      Datum values[INDEX_MAX_KEYS];
      bool nulls[INDEX_MAX_KEYS];
      FormIndexDatum(rows.info, slot, estate, values, nulls);
      visit(&tuple.t_self, values, nulls, standing == Standing::kAlive);
    }
    if (rows.progress) {
      pgstat_progress_update_param(PROGRESS_SCAN_BLOCKS_DONE, block + 1);
    }
  }
  pfree(page);
  ExecDropSingleTupleTableSlot(slot);
  FreeExecutorState(estate);
  // They point into the executor state that has gone.
  rows.info->ii_ExpressionsState = NIL;
  rows.info->ii_PredicateState = nullptr;
  return alive;
}

double BuildIndex(Relation table, Relation index, IndexInfo* info, bool, bool, bool progress,
                  BlockNumber, BlockNumber, IndexBuildCallback callback, void* state,
                  TableScanDesc) {
  if (!IsFusionIndex(index)) {
    RefuseIndexMethod(RelationGetRelationName(index));
  }
  FenceLockedTables();
  // CONCURRENTLY, while others write: what a snapshot sees now, the rest comes by ValidateIndex.
  SnapshotData* snapshot =
      info->ii_Concurrent ? RegisterSnapshot(GetTransactionSnapshot()) : nullptr;
  View view = {SNAPSHOT_ANY, {}};
  if (snapshot != nullptr) {
    // Whoever did not know the index may have changed its key without a new entry.
    SettleSnapshot(snapshot);
    view = ViewOf(snapshot);
    view.snapshot.scn = Use().mine.settled;
  }
  double alive = VisitRows({table, info, view, progress},
                           [&](ItemPointer tid, Datum* values, bool* nulls, bool is_alive) {
                             callback(index, tid, values, nulls, is_alive, state);
                           });
  if (snapshot != nullptr) {
    UnregisterSnapshot(snapshot);
  }
  return alive;
}

// Puts in the rows that the index lacks; state->tuplesort has the addresses that were in it after
// SettleSnapshot() (BulkDelete).
void ValidateIndex(Relation table, Relation index, IndexInfo* info, SnapshotData* snapshot,
                   ValidateIndexState* state) {
  int64 in_index = -1;
  bool more = true;
  auto next = [&] {
    Datum value;
    bool null;
    more = compat::NextSortedDatum(state->tuplesort, &value, &null);
    in_index = more ? DatumGetInt64(value) : -1;
  };
  next();
  state->htups +=
      VisitRows({table, info, ViewOf(snapshot), true, Use().mine.settled},
                [&](ItemPointer tid, Datum* values, bool* nulls, bool) {
                  int64 row = itemptr_encode(tid);
                  while (more && in_index < row) {
                    next();
                  }
                  if (more && in_index == row) {
                    return;
                  }
                  index_insert(index, values, nulls, tid, table,
                               info->ii_Unique ? UNIQUE_CHECK_YES : UNIQUE_CHECK_NO, false, info);
                  state->tups_inserted += 1;
                });
  // The next transaction calls the index valid. It changes nothing of fusion, so its commit does
  // not wait for our redo: a crash could keep the word and lose the entries.
  Engine& engine = Use();
  pg::Boundary([&] { return engine.storage.FlushRedo(engine.storage.redo().end()); });
  // The index lacks rows that older snapshots see; PostgreSQL waits for this server's only.
  AwaitRemoteSnapshots(SeenBy(snapshot).scn);
}

}  // namespace

Result<Standing> StandingOf(Engine& engine, const View& view, std::string_view version) {
  VersionHeader header = HeaderOfVersion(version);
  if (view.type == SNAPSHOT_MVCC) {
    Result<bool> shows = engine.visibility.IsVisible(header, view.snapshot);
    return shows.ok() ? Result<Standing>(shows.value() ? Standing::kAlive : Standing::kNone)
                      : shows.status();
  }
  if (header.remover == header.creator && header.remover_command == header.creator_command &&
      !OnlyLocked(header)) {
    return Standing::kNone;  // taken back by ON CONFLICT
  }
  TxWord other;
  Result<VersionState> state = engine.visibility.StateOf(header, other);
  if (!state.ok()) {
    return state.status();
  }
  if (state.value() == VersionState::kNever) {
    return Standing::kNone;
  }
  if (state.value() != VersionState::kRemoved) {
    return Standing::kAlive;
  }
  Result<bool> dead = engine.visibility.IsDead(header, engine.transactions.Horizon());
  return dead.ok() ? Result<Standing>(dead.value() ? Standing::kNone : Standing::kDead)
                   : dead.status();
}

void FillIndexed(TableAmRoutine& routine) {
  routine.index_build_range_scan = BuildIndex;
  routine.index_validate_scan = ValidateIndex;
}

}  // namespace pgquorum::fusion::server
