// The part of compat.h about table and index access methods.
#pragma once

#include "pgcommon/compat_executor.h"

extern "C" {
#include "access/nbtree.h"
#include "commands/progress.h"
#include "commands/vacuum.h"
#include "nodes/tidbitmap.h"
#include "storage/lmgr.h"
#include "utils/tuplesort.h"
}

namespace pgquorum::compat {

inline ItemPointer LowestTid(TableScanDesc scan) {
#if PG_VERSION_NUM >= 180000
  return &scan->st.tidrange.rs_mintid;
#else
  return &scan->rs_mintid;
#endif
}

inline ItemPointer HighestTid(TableScanDesc scan) {
#if PG_VERSION_NUM >= 180000
  return &scan->st.tidrange.rs_maxtid;
#else
  return &scan->rs_maxtid;
#endif
}

// The block that scan_analyze_next_block is to read, from its arguments; invalid after the last.
#if PG_VERSION_NUM >= 170000
inline BlockNumber NextAnalyzedBlock(ReadStream* stream) {
  BufferAccessStrategy strategy = nullptr;
  return read_stream_next_block(stream, &strategy);
}
#else
inline BlockNumber NextAnalyzedBlock(BlockNumber block, BufferAccessStrategy) {
  return block;
}
#endif

// For a scan that samples by itself: ANALYZE extrapolates from the blocks that it has offered.
inline void CountAllBlocksAsAnalyzed([[maybe_unused]] auto... sample) {
#if PG_VERSION_NUM >= 170000
  while (NextAnalyzedBlock(sample...) != InvalidBlockNumber) {
  }
#endif
}

struct BitmapPage {
  BlockNumber blockno;
  int ntuples;  // negative: all rows of the page
  const OffsetNumber* offsets;
};

// `NextRow` must return false before the first page of a scan or a rescan.
template <bool (*LoadPage)(TableScanDesc, const BitmapPage*),
          bool (*NextRow)(TableScanDesc, TupleTableSlot*)>
void SetBitmapScan(TableAmRoutine& routine) {
#if PG_VERSION_NUM >= 180000
  routine.scan_bitmap_next_tuple = [](TableScanDesc scan, TupleTableSlot* slot, bool* recheck,
                                      uint64* lossy_pages, uint64* exact_pages) {
    while (!NextRow(scan, slot)) {
      TBMIterateResult next;
      if (!tbm_iterate(&scan->st.rs_tbmiterator, &next)) {
        return false;
      }
      OffsetNumber offsets[TBM_MAX_TUPLES_PER_PAGE];
      const int count = next.lossy ? -1 : tbm_extract_page_tuple(&next, offsets, lengthof(offsets));
      const BitmapPage page = {next.blockno, count, offsets};
      *recheck = next.recheck;
      ++*(next.lossy ? lossy_pages : exact_pages);
      LoadPage(scan, &page);
    }
    return true;
  };
#else
  routine.scan_bitmap_next_block = [](TableScanDesc scan, TBMIterateResult* next) {
    const BitmapPage page = {next->blockno, next->ntuples, next->offsets};
    return LoadPage(scan, &page);
  };
  routine.scan_bitmap_next_tuple = [](TableScanDesc scan, TBMIterateResult*, TupleTableSlot* slot) {
    return NextRow(scan, slot);
  };
#endif
}

// Keeps the executor from reading the table's own file ahead.
inline void DisablePrefetch([[maybe_unused]] BitmapHeapScanState* scan) {
#if PG_VERSION_NUM < 180000
  scan->prefetch_maximum = 0;
#endif
}

inline void DeclareBtreeStrategies([[maybe_unused]] IndexAmRoutine* routine) {
#if PG_VERSION_NUM >= 180000
  routine->amconsistentequality = true;
  routine->amconsistentordering = true;
  routine->amtranslatestrategy = bttranslatestrategy;
  routine->amtranslatecmptype = bttranslatecmptype;
#endif
}

inline void CountIndexSearch(IndexScanDesc scan) {
  pgstat_count_index_scan(scan->indexRelation);
#if PG_VERSION_NUM >= 180000
  if (scan->instrument != nullptr) {
    ++scan->instrument->nsearches;
  }
#endif
}

inline void CountUpdate(Relation table, bool hot, [[maybe_unused]] bool new_page) {
#if PG_VERSION_NUM >= 160000
  pgstat_count_heap_update(table, hot, new_page);
#else
  pgstat_count_heap_update(table, hot);
#endif
}

inline bool TryLockTuple(Relation table, ItemPointer tid, LOCKMODE mode) {
#if PG_VERSION_NUM >= 180000
  return ConditionalLockTuple(table, tid, mode, false);
#else
  return ConditionalLockTuple(table, tid, mode);
#endif
}

inline bool NextSortedDatum(Tuplesortstate* sort, Datum* value, bool* null) {
#if PG_VERSION_NUM >= 160000
  return tuplesort_getdatum(sort, true, true, value, null, nullptr);
#else
  return tuplesort_getdatum(sort, true, value, null, nullptr);
#endif
}

inline void VacuumDelayPoint() {
#if PG_VERSION_NUM >= 180000
  vacuum_delay_point(false);
#else
  vacuum_delay_point();
#endif
}

// For a relation without a visibility map.
inline void UpdateRelationStatistics(Relation relation, BlockNumber pages, double rows,
                                     bool has_index, TransactionId frozen,
                                     MultiXactId oldest_multi) {
#if PG_VERSION_NUM >= 180000
  vac_update_relstats(relation, pages, rows, 0, 0, has_index, frozen, oldest_multi, nullptr,
                      nullptr, false);
#else
  vac_update_relstats(relation, pages, rows, 0, has_index, frozen, oldest_multi, nullptr, nullptr,
                      false);
#endif
}

// In pg_stat_progress_vacuum.
inline void ReportDeadRows(int64 count, int64 room) {
#if PG_VERSION_NUM >= 170000
  constexpr int64 kBytes = sizeof(ItemPointerData);
  pgstat_progress_update_param(PROGRESS_VACUUM_MAX_DEAD_TUPLE_BYTES, room * kBytes);
  pgstat_progress_update_param(PROGRESS_VACUUM_DEAD_TUPLE_BYTES, count * kBytes);
  pgstat_progress_update_param(PROGRESS_VACUUM_NUM_DEAD_ITEM_IDS, count);
#else
  pgstat_progress_update_param(PROGRESS_VACUUM_MAX_DEAD_TUPLES, room);
  pgstat_progress_update_param(PROGRESS_VACUUM_NUM_DEAD_TUPLES, count);
#endif
}

// How a foreign key learns that this transaction wrote the row.
inline void DeriveOwnershipFromXmin([[maybe_unused]] TupleTableSlotOps& operations) {
#if PG_VERSION_NUM >= 170000
  operations.is_current_xact_tuple = [](TupleTableSlot* row) {
    bool is_null = false;
    return TransactionIdIsCurrentTransactionId(
        DatumGetTransactionId(slot_getsysattr(row, MinTransactionIdAttributeNumber, &is_null)));
  };
#endif
}

}  // namespace pgquorum::compat
