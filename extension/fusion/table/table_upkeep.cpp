// VACUUM of a fusion table: rows that nobody can see any more go, after the entries that lead to
// them.
#include <algorithm>

#include "cachefusion/index/key_order.h"
#include "cachefusion/table/vacuum_scan.h"

#include "extension/fusion/table/table_am.h"

extern "C" {
#include "access/genam.h"
#include "access/multixact.h"
#include "commands/progress.h"
#include "commands/vacuum.h"
#include "miscadmin.h"
#include "pgstat.h"
#include "postmaster/autovacuum.h"
#include "storage/procarray.h"
#include "utils/backend_progress.h"
#include "utils/rel.h"
}

#include "pgcommon/boundary.h"
#include "pgcommon/compat.h"
#include "pgcommon/compat_access.h"

namespace pgquorum::fusion::server {
namespace {

// Cutting a file takes a checkpoint, which autovacuum should seldom cause.
constexpr uint32_t kLeastCutBlocks = 128;
constexpr uint32_t kLeastAutomaticCutBlocks = 4096;

// Rows that nobody sees and that indexes may still lead to. In PostgreSQL's memory, ascending.
struct DeadList {
  RowAddress* rows;
  std::size_t count;
  std::size_t room;
};

bool Before(const RowAddress& a, const RowAddress& b) {
  return CompareRows(a, b) < 0;
}

bool IsInList(ItemPointer tid, void* list) {
  const auto& dead = *static_cast<const DeadList*>(list);
  return std::binary_search(dead.rows, dead.rows + dead.count, AddressOf(tid), Before);
}

// Into Engine::chains.
Status FindChains(Engine& engine, uint64_t segment, uint32_t block) {
  engine.chains.clear();
  Result<TableStore*> table = engine.Table(segment);
  return table.ok() ? table.value()->ChainsToFree(block, engine.transactions.Horizon(),
                                                  engine.visibility, engine.chains)
                    : table.status();
}

// The page's dead slots are added to the list, which has room for them.
PageCounts CollectPage(Engine& engine, uint64_t segment, uint32_t block, DeadList& list) {
  pg::Boundary([&] { return FindChains(engine, segment, block); });
  for (const ChainLink& chain : engine.chains) {
    FreeChain(segment, chain);
  }
  return pg::Boundary([&]() -> Result<PageCounts> {
    Result<TableStore*> table = engine.Table(segment);
    if (!table.ok()) {
      return table.status();
    }
    std::vector<RowAddress> dead;
    Result<PageCounts> counts = table.value()->CollectDead(block, engine.transactions.Horizon(),
                                                           engine.visibility, engine.chains, dead);
    for (RowAddress at : dead) {
      list.rows[list.count++] = at;
    }
    if (!counts.ok() || !dead.empty()) {
      return counts;
    }
    const Status marked = table.value()->all_visible().Mark(block, engine.visibility).status();
    return marked.ok() ? counts : marked;
  });
}

// The rows of a page that go: those of the list from `first` on; behind the last.
std::size_t OnePage(const DeadList& list, std::size_t first, std::vector<SlotNumber>& slots) {
  uint32_t block = list.rows[first].block();
  for (; first < list.count && list.rows[first].block() == block; ++first) {
    slots.push_back(list.rows[first].slot);
  }
  return first;
}

// Takes the rows of the list's first page out of it; the next page's first.
Result<std::size_t> RemovePage(Engine& engine, uint64_t segment, const DeadList& list,
                               std::size_t first) {
  Result<TableStore*> table = engine.Table(segment);
  if (!table.ok()) {
    return table.status();
  }
  std::vector<SlotNumber> slots;
  std::size_t next = OnePage(list, first, slots);
  const uint32_t block = list.rows[first].block();
  Status removed = table.value()->RemoveDead(block, slots);
  if (removed.ok()) {
    removed = table.value()->all_visible().Mark(block, engine.visibility).status();
  }
  return removed.ok() ? Result<std::size_t>(next) : removed;
}

// For pg_stat_progress_vacuum, which calls every table a heap.
void Report(int what, int64 value) {
  pgstat_progress_update_param(what, value);
}

void BeginReport(Relation rel, uint32_t blocks, const DeadList& list) {
  pgstat_progress_start_command(PROGRESS_COMMAND_VACUUM, RelationGetRelid(rel));
  Report(PROGRESS_VACUUM_PHASE, PROGRESS_VACUUM_PHASE_SCAN_HEAP);
  Report(PROGRESS_VACUUM_TOTAL_HEAP_BLKS, blocks);
  compat::ReportDeadRows(static_cast<int64>(list.count), static_cast<int64>(list.room));
}

// Waits as vacuum_cost_delay says. A page costs what one of PostgreSQL's does that is in memory.
void Pace(int cost) {
  if (VacuumCostActive) {
    VacuumCostBalance += cost;
  }
  compat::VacuumDelayPoint();
}

struct Indexes {
  int count;
  Relation* opened;
  IndexBulkDeleteResult** stats;
  int turns;  // times that entries were taken out of them
};

// One turn: entries first, so that no entry ever leads to a slot that is used again.
void RemoveListed(Relation rel, DeadList& list, Indexes& indexes, BufferAccessStrategy strategy) {
  Engine& engine = Use();
  uint64_t segment = SegmentOf(rel);
  compat::ReportDeadRows(static_cast<int64>(list.count), static_cast<int64>(list.room));
  if (indexes.count > 0) {
    Report(PROGRESS_VACUUM_PHASE, PROGRESS_VACUUM_PHASE_VACUUM_INDEX);
  }
  for (int i = 0; i < indexes.count; ++i) {
    IndexVacuumInfo info = {};
    info.index = indexes.opened[i];
    info.estimated_count = true;
    info.message_level = DEBUG2;
    info.num_heap_tuples = rel->rd_rel->reltuples;
    info.strategy = strategy;
    indexes.stats[i] = index_bulk_delete(&info, indexes.stats[i], IsInList, &list);
  }
  if (indexes.count > 0) {
    Report(PROGRESS_VACUUM_NUM_INDEX_VACUUMS, ++indexes.turns);
  }
  Report(PROGRESS_VACUUM_PHASE, PROGRESS_VACUUM_PHASE_VACUUM_HEAP);
  for (std::size_t first = 0; first < list.count;) {
    Pace(VacuumCostPageDirty);
    Report(PROGRESS_VACUUM_HEAP_BLKS_VACUUMED, list.rows[first].block());
    first = pg::Boundary([&] { return RemovePage(engine, segment, list, first); });
  }
  list.count = 0;
  compat::ReportDeadRows(static_cast<int64>(list.count), static_cast<int64>(list.room));
  Report(PROGRESS_VACUUM_PHASE, PROGRESS_VACUUM_PHASE_SCAN_HEAP);
}

void NoteIndexes(const Indexes& indexes) {
  for (int i = 0; i < indexes.count; ++i) {
    IndexBulkDeleteResult* stats = indexes.stats[i];
    if (stats != nullptr) {
      compat::UpdateRelationStatistics(indexes.opened[i], stats->num_pages, stats->num_index_tuples,
                                       false, InvalidTransactionId, InvalidMultiXactId);
    }
  }
}

// Gives the empty blocks at the end back; returns how many blocks are left.
uint32_t Truncate(Engine& engine, uint64_t segment) {
  Report(PROGRESS_VACUUM_PHASE, PROGRESS_VACUUM_PHASE_TRUNCATE);
  while (pg::Boundary([&] { return SegmentSpace(engine.storage, segment).Shrink(); })) {
    Pace(VacuumCostPageDirty);
  }
  const uint32_t least =
      MyBackendType == B_AUTOVAC_WORKER ? kLeastAutomaticCutBlocks : kLeastCutBlocks;
  return pg::Boundary([&]() -> Result<uint32_t> {
    SegmentSpace space(engine.storage, segment);
    Status cut = space.CutFiles(least, engine.transactions.OldestUnresolved());
    return cut.ok() ? space.Blocks() : cut;
  });
}

// A node of release 0.2.0 would change a page and leave its mark.
Status EnableMapIfSafe(Storage& storage) {
  if (storage.shared().visibility_map.load()) {
    return Status::Ok();
  }
  if (IsInstance() && !Member().roster.all_know_visibility_map.load()) {
    const Result<std::map<InstanceId, ControlState>> controls = ReadControls(Files());
    if (!controls.ok() || !HasVisibilityMap(controls.value())) {
      return controls.status();
    }
  }
  return storage.EnableVisibilityMap();
}

// For the snapshots and the plans from now on.
Status PublishMarks(Engine& engine, uint64_t segment, uint32_t blocks) {
  engine.transactions.AdvanceClock();
  uint32_t count = 0;
  for (uint64_t map = 1; map < blocks; map += kMapEntries + 1) {
    const Result<MarkedPages> marked =
        VisibilityMap(engine.storage, segment).Read(static_cast<uint32_t>(map));
    if (!marked.ok()) {
      return marked.status();
    }
    count += static_cast<uint32_t>(marked.value().entries.count());
  }
  return SegmentSpace(engine.storage, segment).NoteAllVisibleBlocks(count);
}

void Vacuum(Relation rel, VacuumParams* params, BufferAccessStrategy strategy) {
  Engine& engine = Use();
  uint64_t segment = SegmentOf(rel);
  auto blocks = pg::Boundary([&]() -> Result<uint32_t> {
    Result<TableStore*> table = engine.Table(segment);
    return table.ok() ? table.value()->space().Blocks() : table.status();
  });
  Indexes indexes = {};
  vac_open_indexes(rel, RowExclusiveLock, &indexes.count, &indexes.opened);
  indexes.stats = static_cast<IndexBulkDeleteResult**>(
      palloc0(sizeof(IndexBulkDeleteResult*) * static_cast<Size>(indexes.count + 1)));
  // Without their indexes' entries going first, dead slots must stay.
  bool removes = indexes.count == 0 || params->index_cleanup != VACOPTVALUE_DISABLED;
  DeadList list = {};
  list.room = std::max<std::size_t>(
      std::size_t{static_cast<uint32_t>(maintenance_work_mem)} * 1024 / sizeof(RowAddress) / 4,
      kMaxSlots);
  list.rows = static_cast<RowAddress*>(
      MemoryContextAllocHuge(CurrentMemoryContext, list.room * sizeof(RowAddress)));
  BeginReport(rel, blocks, list);
  pg::Boundary([&] { return EnableMapIfSafe(engine.storage); });
  PageCounts counts;
  VacuumScan scan(engine.storage, segment, blocks,
                  (params->options & VACOPT_DISABLE_PAGE_SKIPPING) == 0);
  while (pg::Boundary([&] { return scan.Next(); })) {
    Report(PROGRESS_VACUUM_HEAP_BLKS_SCANNED, scan.block());
    Pace(VacuumCostPageHit);
    std::size_t before = list.count;
    const PageCounts page = CollectPage(engine, segment, scan.block(), list);
    counts.kept += page.kept;
    counts.removed += page.removed;
    if (!removes) {
      list.count = before;
      continue;
    }
    if (list.room - list.count < kMaxSlots || (indexes.count == 0 && list.count > 0)) {
      RemoveListed(rel, list, indexes, strategy);
    }
  }
  counts.kept += scan.skipped_rows();
  Report(PROGRESS_VACUUM_HEAP_BLKS_SCANNED, blocks);
  if (list.count > 0) {
    RemoveListed(rel, list, indexes, strategy);
  }
  pfree(list.rows);
  if (params->truncate != VACOPTVALUE_DISABLED) {
    blocks = Truncate(engine, segment);
  }
  Report(PROGRESS_VACUUM_PHASE, PROGRESS_VACUUM_PHASE_FINAL_CLEANUP);
  pg::Boundary([&] { return PublishMarks(engine, segment, blocks); });
  NoteIndexes(indexes);
  vac_close_indexes(indexes.count, indexes.opened, NoLock);
  // Rows hold no transaction ids, but a rewrite sets relfrozenxid all the same. Unless it advances,
  // it holds back the database's, up to the stop before wraparound.
  bool ages = TransactionIdIsValid(rel->rd_rel->relfrozenxid);
  compat::UpdateRelationStatistics(
      rel, SegmentSpace::ShownIn(blocks), static_cast<double>(counts.kept), indexes.count > 0,
      ages ? GetOldestNonRemovableTransactionId(rel) : InvalidTransactionId,
      ages ? GetOldestMultiXactId() : InvalidMultiXactId);
  compat::ReportVacuum(rel, static_cast<PgStat_Counter>(counts.kept));
  pgstat_progress_end_command();
  ereport((params->options & VACOPT_VERBOSE) != 0 ? INFO : DEBUG2,
          (errmsg("vacuumed fusion table \"%s\": %llu versions removed, %llu kept, %u pages",
                  RelationGetRelationName(rel), static_cast<unsigned long long>(counts.removed),
                  static_cast<unsigned long long>(counts.kept), blocks)));
}

}  // namespace

void FillUpkeep(TableAmRoutine& routine) {
  routine.relation_vacuum = Vacuum;
}

}  // namespace pgquorum::fusion::server
