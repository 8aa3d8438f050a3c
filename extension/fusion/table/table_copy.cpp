// VACUUM FULL and CLUSTER: a table's versions go into a new segment.
//
// Snapshots that are older than the statement may look at the table afterwards. So each version
// that somebody may still see is written like a new row, with its large values, but keeps who made,
// removed and locks it. Versions that were replaced lead to their successors again at the end.
#include <algorithm>
#include <string_view>

#include "cachefusion/index/key_order.h"

#include "cachefusion/table/stamping.h"
#include "extension/fusion/table/table_am.h"
#include "extension/fusion/instance/catalog_changes.h"

extern "C" {
#include "access/genam.h"
#include "access/htup_details.h"
#include "access/multixact.h"
#include "access/xact.h"
#include "commands/progress.h"
#include "miscadmin.h"
#include "utils/backend_progress.h"
#include "utils/memutils.h"
#include "utils/snapmgr.h"
}

#include "pgcommon/boundary.h"
#include "pgcommon/compat.h"

namespace pgquorum::fusion::server {
namespace {

// Two addresses that belong together. In PostgreSQL's memory.
struct Pair {
  RowAddress a;
  RowAddress b;
};
struct Pairs {
  Pair* all;
  std::size_t count;
  std::size_t room;
};

void Add(Pairs& pairs, RowAddress a, RowAddress b) {
  if (pairs.count == pairs.room) {
    pairs.room = std::max<std::size_t>(pairs.room * 2, 1024);
    Size bytes = pairs.room * sizeof(Pair);
    pairs.all = static_cast<Pair*>(pairs.all == nullptr
                                       ? MemoryContextAllocHuge(CurrentMemoryContext, bytes)
                                       : repalloc_huge(pairs.all, bytes));
  }
  pairs.all[pairs.count++] = {a, b};
}

bool Before(const Pair& left, const Pair& right) {
  return CompareRows(left.a, right.a) < 0;
}

struct Copying {
  Relation from;
  Relation to;
  Writer writer;
  MemoryContext row;  // emptied after each
  Pairs places;       // of versions that may have replaced another: before, and now
  Pairs links;        // of versions that were replaced: where they are now, and the next was before
  double copied;
  double removed;
  double recent;  // of those copied: removed, but somebody may still see them
};

// What a row is made of may have changed since it was written: dropped columns lose their values,
// and added ones have theirs in the row from now on.
HeapTuple Reformed(const Copying& copying, HeapTuple tuple) {
  TupleDesc desc = RelationGetDescr(copying.from);
  auto* values = static_cast<Datum*>(palloc(static_cast<Size>(desc->natts) * sizeof(Datum)));
  auto* nulls = static_cast<bool*>(palloc(static_cast<Size>(desc->natts) * sizeof(bool)));
  heap_deform_tuple(tuple, desc, values, nulls);
  for (int i = 0; i < desc->natts; ++i) {
    nulls[i] = nulls[i] || TupleDescAttr(desc, i)->attisdropped;
  }
  return heap_form_tuple(RelationGetDescr(copying.to), values, nulls);
}

// Whether another version may lead to this one: whoever replaced that is not older than the
// horizon.
bool MayBeNext(Engine& engine, const VersionHeader& version) {
  TxWord creator = pg::Boundary([&]() -> Result<TxWord> {
    Result<Visibility::Stamps> stamps = engine.visibility.StampsOf(version);
    return stamps.ok() ? Result<TxWord>(stamps.value().creator) : stamps.status();
  });
  return !creator.stamped() || creator.scn() > engine.transactions.Horizon();
}

// `stored`: the version as it lies on its page.
void CopyVersion(Copying& copying, RowAddress at, std::string_view stored) {
  Engine& engine = Use();
  Standing standing = pg::Boundary([&] {
    return StandingOf(engine, View{SNAPSHOT_ANY, {}}, stored);
  });
  if (standing == Standing::kNone) {
    ++copying.removed;
    return;
  }
  ++copying.copied;
  copying.recent += standing == Standing::kDead ? 1 : 0;
  const VersionHeader version = HeaderOfVersion(stored);
  MemoryContext caller = MemoryContextSwitchTo(copying.row);
  std::size_t length = stored.size();
  auto* bytes = static_cast<char*>(palloc(length));
  memcpy(bytes, stored.data(), length);
  HeapTupleData tuple;
  MakeTuple(copying.from, bytes, length, at, &tuple);
  RowBytes row = BytesOf(copying.to, Reformed(copying, &tuple), copying.writer.word, nullptr);
  uint64_t segment = SegmentOf(copying.to);
  // A freeze that has begun does not know the new segment.
  const VersionHeader stamped = pg::Boundary([&] { return Stamped(version, engine.visibility); });
  auto made = pg::Boundary([&]() -> Result<RowAddress> {
    Result<TableStore*> table = engine.Table(segment);
    return table.ok() ? table.value()->InsertCopy(AsNewRow(row), stamped, copying.writer)
                      : table.status();
  });
  MemoryContextSwitchTo(caller);
  MemoryContextReset(copying.row);
  if (version.next != at && stamped.remover != 0) {
    Add(copying.links, made, version.next);
  }
  if (MayBeNext(engine, version)) {
    Add(copying.places, at, made);
  }
  const int counters[] = {PROGRESS_CLUSTER_HEAP_TUPLES_SCANNED,
                          PROGRESS_CLUSTER_HEAP_TUPLES_WRITTEN};
  const int64 counts[] = {static_cast<int64>(copying.copied), static_cast<int64>(copying.copied)};
  pgstat_progress_update_multi_param(2, counters, counts);
}

void CopyInOrder(Copying& copying, Relation index) {
  const int about[] = {PROGRESS_CLUSTER_PHASE, PROGRESS_CLUSTER_INDEX_RELID};
  const int64 values[] = {PROGRESS_CLUSTER_PHASE_INDEX_SCAN_HEAP, RelationGetRelid(index)};
  pgstat_progress_update_multi_param(2, about, values);
  IndexScanDesc scan = compat::BeginIndexScan(copying.from, index, SnapshotAny, 0);
  index_rescan(scan, nullptr, 0, nullptr, 0);
  while (ItemPointer tid = index_getnext_tid(scan, ForwardScanDirection)) {
    CHECK_FOR_INTERRUPTS();
    RowAddress at = AddressOf(tid);
    Engine& engine = Use();
    ReadHotChain(engine, copying.from, at);
    for (std::size_t i = 0; i < engine.hot.size(); ++i) {
      CopyVersion(copying, RowAddress::Of(at.block(), engine.hot.slot(i)), engine.hot.version(i));
    }
  }
  index_endscan(scan);
}

void CopyAsTheyLie(Copying& copying) {
  auto blocks = static_cast<uint32_t>(TableBytes(copying.from) / kPageBytes);
  const int about[] = {PROGRESS_CLUSTER_PHASE, PROGRESS_CLUSTER_TOTAL_HEAP_BLKS};
  const int64 values[] = {PROGRESS_CLUSTER_PHASE_SEQ_SCAN_HEAP, blocks};
  pgstat_progress_update_multi_param(2, about, values);
  auto* page = static_cast<char*>(palloc(kPageBytes));
  uint64_t segment = SegmentOf(copying.from);
  Engine& engine = Use();
  ScanFrames frames = {};
  ScanFrames* scan = engine.storage.pages().WouldFlood(blocks) ? &frames : nullptr;
  ForwardScan forward = {blocks, 0, 0};
  for (uint32_t block = 0; block < blocks; ++block) {
    CHECK_FOR_INTERRUPTS();
    bool there =
        SegmentSpace::HoldsRows(block) && pg::Boundary([&]() -> Result<bool> {
          Result<TableStore*> table = engine.Table(segment);
          return table.ok() ? table.value()->ReadPage(block, page, scan, &forward) : table.status();
        });
    SlotNumber slots = there ? SlotCount(page) : SlotNumber{0};
    for (SlotNumber slot = 1; slot <= slots; ++slot) {
      std::string_view version = VersionAt(page, slot);
      if (!version.empty()) {
        CopyVersion(copying, RowAddress::Of(block, slot), version);
      }
    }
    pgstat_progress_update_param(PROGRESS_CLUSTER_HEAP_BLKS_SCANNED, block + 1);
  }
  pfree(page);
}

void LinkVersions(Copying& copying) {
  Pair* end = copying.places.all + copying.places.count;
  std::sort(copying.places.all, end, Before);
  uint64_t segment = SegmentOf(copying.to);
  for (std::size_t i = 0; i < copying.links.count; ++i) {
    CHECK_FOR_INTERRUPTS();
    const Pair& link = copying.links.all[i];
    const Pair* next = std::lower_bound(copying.places.all, end, Pair{link.b, {}}, Before);
    if (next == end || next->a != link.b) {
      continue;  // it was rolled back, or is gone: the row has been removed since
    }
    Engine& engine = Use();
    pg::Boundary([&]() -> Status {
      Result<TableStore*> table = engine.Table(segment);
      return table.ok() ? table.value()->Link(link.a, next->b) : table.status();
    });
  }
}

}  // namespace

void CopyForCluster(Relation from, Relation to, Relation index, bool, TransactionId,
                    TransactionId* freeze, MultiXactId* multi, double* copied, double* removed,
                    double* recent) {
  FenceLockedTables();
  Copying copying = {};
  copying.from = from;
  copying.to = to;
  copying.writer = CurrentWriter(GetCurrentCommandId(true));
  copying.row =
      AllocSetContextCreate(CurrentMemoryContext, "fusion row copy", ALLOCSET_DEFAULT_SIZES);
  if (index != nullptr) {
    CopyInOrder(copying, index);
  } else {
    CopyAsTheyLie(copying);
  }
  LinkVersions(copying);
  MemoryContextDelete(copying.row);
  // Rows carry no transaction ids of PostgreSQL: nothing has to be frozen.
  *freeze = InvalidTransactionId;
  *multi = InvalidMultiXactId;
  *copied = copying.copied;
  *removed = copying.removed;
  *recent = copying.recent;
}

}  // namespace pgquorum::fusion::server
