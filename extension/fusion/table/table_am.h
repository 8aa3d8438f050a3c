// The table access method `fusion`: which functions PostgreSQL calls, a file for each kind.
//
// Include after extension/fusion/engine/engine.h.
#pragma once

#include "extension/fusion/engine/engine.h"
#include "extension/fusion/engine/snapshots.h"
#include "extension/fusion/engine/transaction.h"

extern "C" {
#include "access/relscan.h"
#include "access/tableam.h"
#include "nodes/execnodes.h"
#include "utils/rel.h"
}

#include "pgcommon/compat_storage.h"

namespace pgquorum::fusion::server {

const TableAmRoutine* FusionTableRoutine();

inline bool IsFusionTable(Relation rel) {
  return rel->rd_tableam == FusionTableRoutine();
}
inline uint64_t SegmentOf(Relation rel) {
  const auto [tablespace, database, number] = compat::LocatorOf(rel);
  return SegmentOf(database, number);
}

// ---- rows (table_rows.cpp) ----------------------------------------------------------------------
// Which versions a snapshot of any kind shows.
struct View {
  SnapshotType type;
  Snapshot snapshot;  // SNAPSHOT_MVCC
};
View ViewOf(SnapshotData* snapshot);
Result<bool> Shows(Engine& engine, const View& view, const VersionHeader& version);
// The executor's tuple of a version that lies in writable memory; the version's own words go.
void MakeTuple(Relation rel, char* version, std::size_t length, RowAddress at, HeapTuple tuple);
// Copies the version in Engine::scratch into the slot.
void StoreScratch(Engine& engine, Relation rel, RowAddress at, TupleTableSlot* slot);
// The same, for callers that ask by a row's xmin whether this transaction has made it: if it has,
// the slot's xmin says so.
void ShowOwnCreation(Engine& engine, Relation rel, RowAddress at, TupleTableSlot* slot);
// Reads into Engine::scratch; false: there is no version. Raises.
bool ReadScratch(Engine& engine, Relation rel, RowAddress at);
// Reads into Engine::hot. Raises.
void ReadHotChain(Engine& engine, Relation rel, RowAddress root);

// What the engine stores of a row: compressed where it is long, and with what does not fit on a
// page in chains, which are written here. In the current memory context.
struct RowBytes {
  char* data;
  std::size_t size;
  ChainLink* chains;  // null: none
  std::size_t chain_count;
};
// `creator` writes the row; `before`: the version that it replaces, with which it shares the chains
// of values that are the same. Raises.
RowBytes BytesOf(Relation rel, HeapTuple tuple, TxWord creator, const RowAddress* before);
inline NewRow AsNewRow(const RowBytes& row) {
  return NewRow(std::string_view(row.data, row.size), {row.chains, row.chain_count});
}
// The row has been stored, or has not: then the chains that were written for it go. Raises.
void Release(Relation rel, RowBytes& row, bool stored);

// Parts of these (table_large.cpp).
RowBytes CopyStored(HeapTuple tuple);
RowBytes LongBytesOf(Relation rel, HeapTuple tuple, TxWord creator, const RowAddress* before);
void FreeChain(uint64_t segment, const ChainLink& chain);

// PostgreSQL and its users count the blocks with rows alone.
inline RowAddress AddressOf(const ItemPointerData* tid) {
  return RowAddress::Of(SegmentSpace::BlockOf(ItemPointerGetBlockNumberNoCheck(tid)),
                        tid->ip_posid);
}
inline void SetTid(ItemPointer tid, RowAddress at) {
  RowAddress shown = RowAddress::Of(SegmentSpace::ShownOf(at.block()), at.slot);
  tid->ip_blkid.bi_hi = shown.block_high;
  tid->ip_blkid.bi_lo = shown.block_low;
  tid->ip_posid = shown.slot;
}

uint64_t TableBytes(Relation rel);
// At the start of ANALYZE, if it cannot sample the whole table (table_size.cpp).
void WarnOfPartialSample(Relation rel);
void CopyForCluster(Relation from, Relation to, Relation index, bool use_sort, TransactionId oldest,
                    TransactionId* freeze, MultiXactId* multi, double* copied, double* removed,
                    double* recent);  // table_copy.cpp
// The row behind an index entry. Who looks without a snapshot asks the index afterwards whether the
// entry is there still: between the looks at both, VACUUM may have put another row in that place.
struct IndexFetch {
  IndexFetchTableData base;
  IndexScanDescData* scan;  // null: there is nothing to ask
  bool numbered_late;       // the snapshot got its number after the scan had begun
  // The last block that was found all-visible, and Cache::fetches() then; 0: none.
  uint32_t visible_block;
  uint64_t visible_at;
};
// What the row behind an index entry is now, for a check of uniqueness. Own changes count as
// committed.
struct ChainState {
  VersionState state = VersionState::kNever;
  TxWord other = {};       // who decides, if that is open
  std::size_t member = 0;  // the version that says so
};
Result<ChainState> StateOfChain(Engine& engine, const HotChainCopy& chain);
// No snapshot will see any of its versions.
Result<bool> IsDeadChain(Engine& engine, const HotChainCopy& chain);

// What a version means for indexes and copies of its table. Older snapshots may use them as well,
// so versions that are removed but not for everybody are in there. With a snapshot: what it sees.
enum class Standing : uint8_t { kNone, kDead, kAlive };
Result<Standing> StandingOf(Engine& engine, const View& view, std::string_view version);
// A sequential scan shows only the rows in a set of the table's `count` shares. These are runs of
// blocks in turn, whose pages have one master each.
void SetScanShares(TableScanDesc desc, uint32_t count, uint32_t set);

// Bitmap scans would read ahead in a file of the server's own, which is empty: it cannot be done
// behind the end of its first segment, so they do not read ahead.
bool StopReadingAhead(PlanState* state, void* context);

// ---- what fills the routine ---------------------------------------------------------------------
void FillScans(TableAmRoutine& routine);         // table_scan.cpp
void FillFetches(TableAmRoutine& routine);       // table_fetch.cpp
void FillSizes(TableAmRoutine& routine);         // table_size.cpp
void FillWrites(TableAmRoutine& routine);        // table_write.cpp
void FillLocks(TableAmRoutine& routine);         // table_lock.cpp
void FillDdl(TableAmRoutine& routine);           // table_ddl.cpp
void FillIndexed(TableAmRoutine& routine);       // table_indexed.cpp
void FillIndexFetches(TableAmRoutine& routine);  // table_index_fetch.cpp
void FillUpkeep(TableAmRoutine& routine);        // table_upkeep.cpp
void FillLarge(TableAmRoutine& routine);         // table_large.cpp

}  // namespace pgquorum::fusion::server
