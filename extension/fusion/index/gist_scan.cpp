// Scans of a GiST index. PostgreSQL's own functions begin, restart and end them, since those touch
// no page. They prepare the keys and a queue that gives the nearest item first, and rows before
// pages.
#include "extension/fusion/index/gist_index.h"
#include "extension/fusion/table/table_am.h"

extern "C" {
#include "access/gistscan.h"
#include "storage/predicate.h"
#include "utils/fmgroids.h"
}

#include "extension/fusion/engine/owned.h"
#include "pgcommon/compat_access.h"

namespace pgquorum::fusion::server {
namespace {

struct GistWalk {
  GISTScanOpaqueData base;
  GistTree* tree;
  // In a scan without an order: the row that was returned last, and its leaf.
  RowAddress row;
  GistLink leaf;
};

GistWalk& GistWalkOf(IndexScanDesc scan) {
  return *static_cast<GistWalk*>(scan->opaque);
}

IndexScanDesc BeginGistScan(Relation index, int key_count, int order_count) {
  Engine& engine = Use();
  IndexScanDesc scan = gistbeginscan(index, key_count, order_count);
  scan->opaque = repalloc(scan->opaque, sizeof(GistWalk));
  GistWalk& walk = GistWalkOf(scan);
  const uint64_t segment = SegmentOf(index);
  walk.tree =
      NewIn<GistTree>(walk.base.giststate->scanCxt, engine.storage, segment, engine.transactions);
  return scan;
}

// The key's consistent or distance function.
Datum AskOperatorClass(ScanKeyData& key, GISTENTRY* entry, bool* recheck) {
  return FunctionCall5Coll(&key.sk_func, key.sk_collation, PointerGetDatum(entry), key.sk_argument,
                           UInt16GetDatum(key.sk_strategy), ObjectIdGetDatum(key.sk_subtype),
                           PointerGetDatum(recheck));
}

bool IsConsistent(IndexScanDesc scan, IndexTuple tuple, bool leaf, bool& recheck) {
  for (ScanKeyData& key : std::span(scan->keyData, static_cast<Size>(scan->numberOfKeys))) {
    GISTENTRY entry;
    bool holds = ReadGistColumn(scan->indexRelation, GistWalkOf(scan).base.giststate, tuple,
                                key.sk_attno - 1, leaf, &entry);
    if ((key.sk_flags & SK_SEARCHNULL) != 0) {
      holds = !holds || !leaf;  // a downlink does not say whether there are nulls below it
    } else if (holds && (key.sk_flags & SK_SEARCHNOTNULL) == 0) {
      bool lossy = true;
      holds = DatumGetBool(AskOperatorClass(key, &entry, &lossy));
      recheck = recheck || lossy;
    }
    if (!holds) {
      return false;
    }
  }
  return true;
}

// Returns whether some distance is only a lower bound.
bool MeasureDistances(IndexScanDesc scan, IndexTuple tuple, bool leaf, GISTSearchItem& item) {
  bool recheck = false;
  for (int i = 0; i < scan->numberOfOrderBys; ++i) {
    ScanKeyData& key = scan->orderByData[i];
    GISTENTRY entry;
    item.distances[i].isnull = (key.sk_flags & SK_ISNULL) != 0 ||
                               !ReadGistColumn(scan->indexRelation, GistWalkOf(scan).base.giststate,
                                               tuple, key.sk_attno - 1, leaf, &entry);
    if (!item.distances[i].isnull) {
      bool lossy = false;
      item.distances[i].value = DatumGetFloat8(AskOperatorClass(key, &entry, &lossy));
      recheck = recheck || lossy;
    }
  }
  return recheck;
}

GISTSearchItem* NewQueueItem(IndexScanDesc scan, GistLink link) {
  auto* item = static_cast<GISTSearchItem*>(
      MemoryContextAllocZero(GistWalkOf(scan).base.queueCxt,
                             SizeOfGISTSearchItem(static_cast<Size>(scan->numberOfOrderBys))));
  item->blkno = link.block;
  item->data.parentlsn = link.generation;
  return item;
}

// Queues the matching entries of a page. With a bitmap, rows go there and are counted; without an
// order, they go to pageData.
int64 QueueEntries(IndexScanDesc scan, const char* page, TIDBitmap* bitmap) {
  GISTScanOpaqueData& base = GistWalkOf(scan).base;
  const bool leaf = SpecialOf(page).level == 0;
  base.nPageData = base.curPageData = 0;
  int64 found = 0;
  for (unsigned i = 1, count = EntryCount(page); i <= count; ++i) {
    const IndexEntry entry = EntryOn(page, i);
    IndexTuple tuple = TupleOf(entry.key);
    GISTSearchHeapItem row = {};
    if (!IsConsistent(scan, tuple, leaf, row.recheck)) {
      continue;
    }
    if (leaf) {
      SetTid(&row.heapPtr, entry.at);
    }
    if (leaf && bitmap != nullptr) {
      tbm_add_tuples(bitmap, &row.heapPtr, 1, row.recheck);
      ++found;
      continue;
    }
    if (leaf && scan->xs_want_itup) {
      MemoryContext before = MemoryContextSwitchTo(base.queueCxt);
      row.recontup = gistFetchTuple(base.giststate, scan->indexRelation, tuple);
      MemoryContextSwitchTo(before);
    }
    if (leaf && scan->numberOfOrderBys == 0) {
      base.pageData[base.nPageData++] = row;
      continue;
    }
    GISTSearchItem* item =
        NewQueueItem(scan, leaf ? GistLink{InvalidBlockNumber, 0} : DownlinkOn(page, i));
    row.recheckDistances = MeasureDistances(scan, tuple, leaf, *item);
    if (leaf) {
      item->data.heap = row;
    }
    pairingheap_add(base.queue, &item->phNode);
  }
  return found;
}

int64 ExpandPage(IndexScanDesc scan, GISTSearchItem* item, TIDBitmap* bitmap) {
  CHECK_FOR_INTERRUPTS();
  Use();
  GistWalk& walk = GistWalkOf(scan);
  const GistLink link = {item->blkno, static_cast<uint32_t>(item->data.parentlsn)};
  const char* page = pg::Boundary([&] { return walk.tree->Read(link.block); });
  walk.leaf = {link.block, GenerationOf(page)};
  if (const std::optional<GistLink> rest = SplitOff(page, link)) {
    item->blkno = rest->block;
    pairingheap_add(walk.base.queue, &item->phNode);
  } else {
    pfree(item);
  }
  int64 found = 0;
  WithScratch(walk.base.giststate->tempCxt, [&] { found = QueueEntries(scan, page, bitmap); });
  return found;
}

// Null at the end.
GISTSearchItem* NextQueueItem(IndexScanDesc scan) {
  GISTScanOpaqueData& base = GistWalkOf(scan).base;
  if (base.qual_ok && std::exchange(base.firstCall, false)) {
    Announce(Use());
    compat::CountIndexSearch(scan);
    PredicateLockRelation(scan->indexRelation, scan->xs_snapshot);
    return NewQueueItem(scan, {});
  }
  return pairingheap_is_empty(base.queue)
             ? nullptr
             : reinterpret_cast<GISTSearchItem*>(pairingheap_remove_first(base.queue));
}

void ReturnGistRow(IndexScanDesc scan, const GISTSearchHeapItem& row) {
  GistWalkOf(scan).row = AddressOf(&row.heapPtr);
  scan->xs_heaptid = row.heapPtr;
  // Without a snapshot, the slot may hold another row by now.
  scan->xs_recheck = row.recheck || !IsMVCCSnapshot(scan->xs_snapshot);
  scan->xs_hitup = row.recontup;
}

bool GetGistTuple(IndexScanDesc scan, ScanDirection direction) {
  if (direction != ForwardScanDirection) {
    elog(ERROR, "a GiST index cannot be scanned backward");
  }
  if (PrepareRowFetch(scan)) {
    return true;
  }
  if (scan->xs_hitup != nullptr) {
    pfree(std::exchange(scan->xs_hitup, nullptr));
  }
  GISTScanOpaqueData& base = GistWalkOf(scan).base;
  while (base.firstCall || base.curPageData == base.nPageData) {
    GISTSearchItem* item = NextQueueItem(scan);
    if (item == nullptr) {
      return false;
    }
    if (GISTSearchItemIsHeap(*item)) {
      ReturnGistRow(scan, item->data.heap);
      index_store_float8_orderby_distances(scan, base.orderByTypes, item->distances,
                                           item->data.heap.recheckDistances);
      pfree(item);
      return true;
    }
    ExpandPage(scan, item, nullptr);
  }
  ReturnGistRow(scan, base.pageData[base.curPageData++]);
  return true;
}

IndexAmRoutine* MakeGistRoutine() {
  IndexAmRoutine* routine = MakeStoreRoutine(F_GISTHANDLER);
  routine->amoptions = ParseIndexParameters<gistoptions>;
  routine->ambeginscan = BeginGistScan;
  routine->amgettuple = GetGistTuple;
  routine->amgetbitmap = [](IndexScanDesc scan, TIDBitmap* bitmap) {
    int64 found = 0;
    while (GISTSearchItem* item = NextQueueItem(scan)) {
      found += ExpandPage(scan, item, bitmap);
    }
    return found;
  };
  return routine;
}

}  // namespace

bool GistEntryIsStillThere(IndexScanDesc scan) {
  const GistWalk& walk = GistWalkOf(scan);
  bool there = false;
  pg::Boundary([&] {
    return walk.tree->Visit(walk.leaf, [&](const IndexEntry& entry) {
      there = there || entry.at == walk.row;
      return Status::Ok();
    });
  });
  return there;
}

}  // namespace pgquorum::fusion::server

PGQUORUM_FUNCTION(pgquorum_fusion_gist_handler) {
  (void)fcinfo;
  PG_RETURN_POINTER(pgquorum::fusion::server::MakeGistRoutine());
}
