// Reading tables: sequential scans in both directions, bitmaps, samples.
//
// A scan copies a page, decides once which of its versions it shows, and hands them out from the
// copy: no pin and no latch is held between two calls.
#include <algorithm>
#include <numeric>

#include "cachefusion/grd/ring.h"
#include "extension/fusion/engine/serializable.h"
#include "extension/fusion/engine/snapshots.h"
#include "extension/fusion/table/table_am.h"

extern "C" {
#include "access/htup_details.h"
#include "access/relscan.h"
#include "access/tsmapi.h"
#include "executor/tuptable.h"
#include "miscadmin.h"
#include "nodes/execnodes.h"
#include "nodes/tidbitmap.h"
#include "pgstat.h"
#include "utils/snapmgr.h"
}

#include "extension/fusion/table/bitmap_rows.h"
#include "pgcommon/boundary.h"
#include "pgcommon/compat.h"
#include "pgcommon/compat_access.h"

namespace pgquorum::fusion::server {
namespace {

// In PostgreSQL's memory; nothing in it has a destructor.
struct TableScan {
  TableScanDescData base;  // first: PostgreSQL knows this part
  uint64_t segment;
  View view;
  uint32_t blocks;  // when the scan began: later ones hold nothing that it shows
  uint32_t first;   // 0, but for a range of addresses
  bool begun;
  uint32_t block;
  bool rows;  // `page` holds such: others are left as they were
  int count;  // of `shown`
  int at;     // in `shown`
  SlotNumber shown[kMaxSlots];
  HeapTupleData tuple;
  char* page;   // kPageBytes
  bool floods;  // the table is larger than what a scan may take of the cache
  ScanFrames frames;
  ForwardScan forward;
  AscendingRun run;  // of a bitmap
  // In a parallel scan: which blocks are this process's.
  ParallelBlockTableScanWorkerData mine;
  uint32_t shares;  // not 0: see SetScanShares()
  uint32_t share_set;
};

// Scans that may look at every row. Serializable transactions mark the whole table for them.
constexpr uint32 kWholeTable = SO_TYPE_SEQSCAN | SO_TYPE_SAMPLESCAN | SO_TYPE_TIDRANGESCAN;

TableScan* Scan(TableScanDesc scan) {
  return reinterpret_cast<TableScan*>(scan);
}

uint32_t BlocksOf(Engine& engine, uint64_t segment) {
  return pg::Boundary([&]() -> Result<uint32_t> {
    Result<TableStore*> table = engine.Table(segment);
    return table.ok() ? table.value()->space().Blocks() : table.status();
  });
}

// `choose` puts the slots that are to be judged into scan.shown, and returns how many.
template <typename F>
Result<int> LoadPage(Engine& engine, TableScan& scan, F choose) {
  Result<TableStore*> table = engine.Table(scan.segment);
  if (!table.ok()) {
    return table.status();
  }
  Result<bool> there =
      table.value()->ReadPage(scan.block, scan.page, scan.floods ? &scan.frames : nullptr,
                              scan.forward.end != 0 ? &scan.forward : nullptr);
  if (!there.ok()) {
    return there.status();
  }
  scan.rows = there.value();
  int count = 0;
  for (int i = 0, chosen = scan.rows ? choose() : 0; i < chosen; ++i) {
    SlotNumber slot = scan.shown[i];
    std::string_view version = VersionAt(scan.page, slot);
    if (version.empty()) {
      continue;
    }
    Result<bool> shows = Shows(engine, scan.view, HeaderOfVersion(version));
    if (!shows.ok()) {
      return shows.status();
    }
    if (shows.value()) {
      scan.shown[count++] = slot;
    }
  }
  return count;
}

template <typename F>
void Load(TableScan& scan, F choose) {
  CHECK_FOR_INTERRUPTS();
  Engine& engine = Use();
  scan.count = 0;
  if (scan.shares != 0 &&
      (scan.share_set >> scan.block / kBlocksPerBucketRun % scan.shares & 1) == 0) {
    return;
  }
  scan.count = pg::Boundary([&] { return LoadPage(engine, scan, choose); });
  SnapshotData* snapshot = scan.base.rs_snapshot;
  if ((scan.base.rs_flags & kWholeTable) != 0 && scan.rows &&
      MarksReads(scan.base.rs_rd, snapshot)) {
    TellUnseen(scan.base.rs_rd, snapshot, scan.view, scan.page, nullptr, 0);
  }
}

void Load(TableScan& scan) {
  Load(scan, [&] {
    std::iota(scan.shown, scan.shown + SlotCount(scan.page), SlotNumber{1});
    return int{SlotCount(scan.page)};
  });
}

void StoreOnly(TableScan& scan, TupleTableSlot* slot) {
  Relation rel = scan.base.rs_rd;
  SlotNumber number = scan.shown[scan.at];
  std::string_view version = VersionAt(scan.page, number);
  MakeTuple(rel, scan.page + (version.data() - scan.page), version.size(),
            RowAddress::Of(scan.block, number), &scan.tuple);
  ExecStoreHeapTuple(&scan.tuple, slot, false);
  slot->tts_tableOid = RelationGetRelid(rel);
}

void StoreShown(TableScan& scan, TupleTableSlot* slot) {
  StoreOnly(scan, slot);
  pgstat_count_heap_getnext(scan.base.rs_rd);
}

ParallelBlockTableScanDesc Shared(const TableScan& scan) {
  return reinterpret_cast<ParallelBlockTableScanDesc>(scan.base.rs_parallel);
}

void Restart(TableScan& scan) {
  Engine& engine = Use();
  scan.blocks =
      Shared(scan) != nullptr ? Shared(scan)->phs_nblocks : BlocksOf(engine, scan.segment);
  scan.first = 0;
  scan.floods = (scan.base.rs_flags & (SO_ALLOW_STRAT | SO_TYPE_ANALYZE)) != 0 &&
                engine.storage.pages().WouldFlood(scan.blocks / std::max(scan.shares, 1U));
  scan.begun = false;
  scan.count = 0;
  scan.forward = {};
}

TableScanDesc Begin(Relation rel, SnapshotData* snapshot, int nkeys, ScanKeyData*,
                    ParallelTableScanDesc parallel, uint32 flags) {
  if (nkeys != 0) {
    elog(ERROR, "fusion tables do not support scan keys");
  }
  auto* scan = static_cast<TableScan*>(palloc0(sizeof(TableScan)));
  scan->base.rs_rd = rel;
  scan->base.rs_snapshot = snapshot;
  scan->base.rs_flags = flags;
  scan->base.rs_parallel = parallel;
  scan->page = static_cast<char*>(palloc(kPageBytes));
  scan->segment = SegmentOf(rel);
  if (parallel != nullptr && (flags & SO_TEMP_SNAPSHOT) != 0) {
    NumberParallelScan(snapshot);
  }
  // ANALYZE has no snapshot: it asks for each version's state.
  scan->view = snapshot == nullptr ? View{SNAPSHOT_ANY, {}} : ViewOf(snapshot);
  if ((flags & kWholeTable) != 0) {
    MarkTable(rel, snapshot);
  }
  if ((flags & SO_TYPE_ANALYZE) != 0) {
    WarnOfPartialSample(rel);
  }
  Restart(*scan);
  RelationIncrementReferenceCount(rel);
  if ((flags & kWholeTable) != 0) {
    pgstat_count_heap_scan(rel);
  }
  return &scan->base;
}

void End(TableScanDesc desc) {
  TableScan* scan = Scan(desc);
  RelationDecrementReferenceCount(desc->rs_rd);
  if ((desc->rs_flags & SO_TEMP_SNAPSHOT) != 0) {
    UnregisterSnapshot(desc->rs_snapshot);
  }
  pfree(scan->page);
  pfree(scan);
}

void Rescan(TableScanDesc desc, ScanKeyData*, bool, bool, bool, bool) {
  Restart(*Scan(desc));
  pgstat_count_heap_scan(desc->rs_rd);
}

// To the next page that no other process of a parallel scan has; they go forward only.
bool TurnShared(TableScan& scan) {
  Relation rel = scan.base.rs_rd;
  if (!scan.begun) {
    scan.begun = true;
    table_block_parallelscan_startblock_init(rel, &scan.mine, Shared(scan));
  }
  scan.block = table_block_parallelscan_nextpage(rel, &scan.mine, Shared(scan));
  if (scan.block == InvalidBlockNumber) {
    return false;
  }
  scan.forward.end = scan.block + 1 + scan.mine.phsw_chunk_remaining;  // the next ones are ours too
  Load(scan);
  return true;
}

// To the next page in the direction; false when there is none.
bool Turn(TableScan& scan, bool forward) {
  if (Shared(scan) != nullptr) {
    return TurnShared(scan);
  }
  scan.forward.end = forward ? scan.blocks : 0;
  if (!scan.begun) {
    scan.begun = true;
    scan.block = forward ? scan.first : scan.blocks;
    if (forward) {
      if (scan.blocks == 0) {
        return false;
      }
      Load(scan);
      return true;
    }
  }
  if (forward ? scan.block + 1 >= scan.blocks : scan.block == scan.first) {
    return false;
  }
  scan.block = forward ? scan.block + 1 : scan.block - 1;
  Load(scan);
  return true;
}

bool GetNext(TableScanDesc desc, ScanDirection direction, TupleTableSlot* slot) {
  TableScan& scan = *Scan(desc);
  bool forward = !ScanDirectionIsBackward(direction);
  if (!scan.begun) {
    scan.count = 0;
    scan.at = 0;
  }
  scan.at += forward ? 1 : -1;
  while (!scan.begun || scan.at < 0 || scan.at >= scan.count) {
    if (!Turn(scan, forward)) {
      // As for heap tables: behind the end, the next call begins anew from its side.
      scan.begun = false;
      ExecClearTuple(slot);
      return false;
    }
    scan.at = forward ? 0 : scan.count - 1;
  }
  StoreShown(scan, slot);
  return true;
}

// Rows with addresses from `least` to `greatest`. The scan has just begun.
void SetTidRange(TableScanDesc desc, ItemPointer least, ItemPointer greatest) {
  TableScan& scan = *Scan(desc);
  *compat::LowestTid(desc) = *least;
  *compat::HighestTid(desc) = *greatest;
  uint32_t shown = SegmentSpace::ShownIn(scan.blocks);
  uint32_t from = ItemPointerGetBlockNumberNoCheck(least);
  uint32_t to = ItemPointerGetBlockNumberNoCheck(greatest);
  if (from >= shown || from > to) {
    scan.blocks = 0;
    return;
  }
  scan.first = SegmentSpace::BlockOf(from);
  scan.blocks = to < shown ? SegmentSpace::BlockOf(to) + 1 : scan.blocks;
}

bool GetNextInRange(TableScanDesc desc, ScanDirection direction, TupleTableSlot* slot) {
  while (GetNext(desc, direction, slot)) {
    if (ItemPointerCompare(&slot->tts_tid, compat::LowestTid(desc)) >= 0 &&
        ItemPointerCompare(&slot->tts_tid, compat::HighestTid(desc)) <= 0) {
      return true;
    }
  }
  return false;
}

// ---- samples: ANALYZE and TABLESAMPLE -----------------------------------------------------------

bool AnalyzeNextBlock(TableScanDesc desc, auto... sample) {
  const BlockNumber block = compat::NextAnalyzedBlock(sample...);
  if (block == InvalidBlockNumber) {
    return false;
  }
  TableScan& scan = *Scan(desc);
  scan.block = SegmentSpace::BlockOf(block);
  scan.at = -1;
  Load(scan);
  return true;
}

// What a version counts as for statistics.
VersionState StateForAnalyze(Engine& engine, std::string_view version) {
  return pg::Boundary([&]() -> Result<VersionState> {
    TxWord other;
    return engine.visibility.StateOf(HeaderOfVersion(version), other);
  });
}

bool AnalyzeNextTuple(TableScanDesc desc, TransactionId, double* live, double* dead,
                      TupleTableSlot* slot) {
  TableScan& scan = *Scan(desc);
  Engine& engine = Use();
  while (++scan.at < scan.count) {
    VersionState state = StateForAnalyze(engine, VersionAt(scan.page, scan.shown[scan.at]));
    if (state == VersionState::kLive || state == VersionState::kRemoving) {
      *live += 1;
      StoreShown(scan, slot);
      return true;
    }
    // What an open transaction inserted will be counted when it has ended.
    *dead += state == VersionState::kNotYet ? 0 : 1;
  }
  ExecClearTuple(slot);
  return false;
}

bool SampleNextBlock(TableScanDesc desc, SampleScanState* state) {
  TableScan& scan = *Scan(desc);
  const TsmRoutine* method = state->tsmroutine;
  uint32_t blocks = SegmentSpace::ShownIn(scan.blocks);
  uint32_t next = scan.begun ? SegmentSpace::ShownOf(scan.block) + 1 : 0;
  if (method->NextSampleBlock != nullptr) {
    next = method->NextSampleBlock(state, blocks);
  }
  scan.begun = next < blocks;
  if (!scan.begun) {
    return false;
  }
  scan.block = SegmentSpace::BlockOf(next);
  Load(scan);
  return true;
}

bool SampleNextTuple(TableScanDesc desc, SampleScanState* state, TupleTableSlot* slot) {
  TableScan& scan = *Scan(desc);
  SlotNumber last = scan.count == 0 ? SlotNumber{0} : scan.shown[scan.count - 1];
  for (;;) {
    OffsetNumber wanted =
        state->tsmroutine->NextSampleTuple(state, SegmentSpace::ShownOf(scan.block), last);
    if (!OffsetNumberIsValid(wanted)) {
      ExecClearTuple(slot);
      return false;
    }
    for (scan.at = 0; scan.at < scan.count; ++scan.at) {
      if (scan.shown[scan.at] == wanted) {
        StoreShown(scan, slot);
        return true;
      }
    }
  }
}

// ---- bitmaps ------------------------------------------------------------------------------------

// Those rows of a page that the bitmap names and the snapshot shows. Returns as MembersOf().
int LoadWanted(TableScan& scan, const compat::BitmapPage& wanted, OffsetNumber* slots) {
  if (wanted.ntuples < 0) {
    Load(scan);
    return 0;
  }
  int count = 0;
  Load(scan, [&] {
    count = MembersOf(scan.page, wanted, slots);
    std::copy_n(slots, count, scan.shown);
    return count;
  });
  return count;
}

// A bitmap says which rows of a page to look at, or that it has forgotten which (lossy): then all.
bool BitmapNextBlock(TableScanDesc desc, const compat::BitmapPage* wanted) {
  TableScan& scan = *Scan(desc);
  scan.block = SegmentSpace::BlockOf(wanted->blockno);
  scan.at = -1;
  scan.count = 0;
  // Rows behind the end that the scan began with are younger than its snapshot. A serializable
  // reader must meet them: their writers may have come before it marked the index.
  const bool marks = MarksReads(desc->rs_rd, desc->rs_snapshot);
  if (scan.block >= scan.blocks && !marks) {
    return false;
  }
  const uint32_t ahead = scan.run.StepTo(scan.block);
  scan.forward.end = ahead > 1 ? std::min(scan.blocks, scan.block + ahead) : 0;
  OffsetNumber slots[kMaxSlots];
  LoadWanted(scan, *wanted, slots);
  if (scan.rows && marks) {
    for (int i = 0; i < scan.count; ++i) {
      MarkRow(desc->rs_rd, desc->rs_snapshot, RowAddress::Of(scan.block, scan.shown[i]));
    }
    const int count = LoadWanted(scan, *wanted, slots);
    TellUnseen(desc->rs_rd, desc->rs_snapshot, scan.view, scan.page,
               wanted->ntuples < 0 ? nullptr : slots, count);
  }
  return scan.count > 0;
}

bool BitmapNextTuple(TableScanDesc desc, TupleTableSlot* slot) {
  TableScan& scan = *Scan(desc);
  if (++scan.at >= scan.count) {
    ExecClearTuple(slot);
    return false;
  }
  StoreOnly(scan, slot);
  pgstat_count_heap_fetch(desc->rs_rd);
  return true;
}

// ---- single rows --------------------------------------------------------------------------------

bool TidIsValid(TableScanDesc desc, ItemPointer tid) {
  uint32_t blocks = Scan(desc)->blocks;
  return ItemPointerIsValid(tid) && ItemPointerGetBlockNumber(tid) < blocks &&
         AddressOf(tid).block() < blocks;
}

// The newest version of the row that the scan's snapshot shows; its address stays when there is
// none.
void GetLatestTid(TableScanDesc desc, ItemPointer tid) {
  TableScan& scan = *Scan(desc);
  Engine& engine = Use();
  RowAddress at = AddressOf(tid);
  bool more = ReadScratch(engine, desc->rs_rd, at);
  while (more) {
    CHECK_FOR_INTERRUPTS();
    VersionHeader version = HeaderOfVersion(engine.scratch);
    if (pg::Boundary([&] { return Shows(engine, scan.view, version); })) {
      SetTid(tid, at);
    }
    more =
        version.next != at && ReadScratch(engine, desc->rs_rd, version.next) && pg::Boundary([&] {
          return engine.visibility.Follows(version, HeaderOfVersion(engine.scratch));
        });
    at = version.next;
  }
}

const TupleTableSlotOps* SlotCallbacks(Relation) {
  return &TTSOpsHeapTuple;
}

// PostgreSQL deals out the blocks. Its count leaves out those without rows; ours does not.
Size InitializeParallel(Relation rel, ParallelTableScanDesc parallel) {
  Size size = table_block_parallelscan_initialize(rel, parallel);
  auto* shared = reinterpret_cast<ParallelBlockTableScanDesc>(parallel);
  shared->phs_nblocks = BlocksOf(Use(), SegmentOf(rel));
  shared->base.phs_syncscan = false;
  return size;
}

}  // namespace

void SetScanShares(TableScanDesc desc, uint32_t count, uint32_t set) {
  Scan(desc)->shares = count;
  Scan(desc)->share_set = set;
  Restart(*Scan(desc));
}

void FillScans(TableAmRoutine& routine) {
  routine.slot_callbacks = SlotCallbacks;
  routine.scan_begin = Begin;
  routine.scan_end = End;
  routine.scan_rescan = Rescan;
  routine.scan_getnextslot = GetNext;
  routine.parallelscan_estimate = table_block_parallelscan_estimate;
  routine.parallelscan_initialize = InitializeParallel;
  routine.parallelscan_reinitialize = table_block_parallelscan_reinitialize;
  routine.scan_set_tidrange = SetTidRange;
  routine.scan_getnextslot_tidrange = GetNextInRange;
  routine.scan_analyze_next_block = AnalyzeNextBlock;
  routine.scan_analyze_next_tuple = AnalyzeNextTuple;
  compat::SetBitmapScan<BitmapNextBlock, BitmapNextTuple>(routine);
  routine.scan_sample_next_block = SampleNextBlock;
  routine.scan_sample_next_tuple = SampleNextTuple;
  routine.tuple_tid_valid = TidIsValid;
  routine.tuple_get_latest_tid = GetLatestTid;
}

}  // namespace pgquorum::fusion::server
