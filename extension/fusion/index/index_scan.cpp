// Scans of an index. What the scan keys mean is decided by scan_keys.h and scan_bounds.h.
#include <algorithm>

#include "cachefusion/index/index_scan.h"

#include "extension/fusion/index/gist_index.h"
#include "extension/fusion/index/index_am.h"
#include "extension/fusion/index/inverted_index.h"
#include "extension/fusion/index/scan_keys.h"
#include "extension/fusion/table/table_am.h"
#include "extension/fusion/standby/upserts.h"

extern "C" {
#include "access/relscan.h"
#include "miscadmin.h"
#include "nodes/tidbitmap.h"
#include "pgstat.h"
#include "utils/memutils.h"
}

#include "extension/fusion/engine/owned.h"
#include "pgcommon/boundary.h"
#include "pgcommon/compat_access.h"

namespace pgquorum::fusion::server {
namespace {

struct Walk {
  Walk(Engine& engine, Relation index) : opened(engine, index), scan(opened.tree) {}
  OpenIndex opened;
  IndexScan scan;
};

// Entries that fail in a row before a scan skips: a search costs as much as several steps.
constexpr int kStepsBeforeSkip = 32;

// In PostgreSQL's memory.
struct IndexWalk {
  MemoryContext context;     // owns `walk`
  MemoryContext key_memory;  // owns `keys`
  Walk* walk;
  KeyBounds keys;
  bool placed;  // the scan stands somewhere
  bool mark_placed;
  ServerKeyOrder::Search search;  // where the scan goes next
};

class TupleEntry final : public BoundedEntry {
 public:
  TupleEntry(const ServerKeyOrder& order, IndexTuple tuple) : order_(order), tuple_(tuple) {}
  int Compare(const Bound& bound, int value) override {
    return order_.CompareWithOperand(tuple_, bound.column,
                                     static_cast<const KeyBound&>(bound).operand(value));
  }

 private:
  const ServerKeyOrder& order_;
  IndexTuple tuple_;
};

IndexWalk& WalkOf(IndexScanDesc scan) {
  return *static_cast<IndexWalk*>(scan->opaque);
}

IndexScanDesc BeginScan(Relation index, int key_count, int order_count) {
  if (order_count != 0) {
    elog(ERROR, "fusion indexes do not order by operators");
  }
  Engine& engine = Use();
  FindComparisons(index);
  IndexScanDesc scan = RelationGetIndexScan(index, key_count, order_count);
  scan->xs_itupdesc = RelationGetDescr(index);
  auto* walk = static_cast<IndexWalk*>(palloc0(sizeof(IndexWalk)));
  walk->context =
      AllocSetContextCreate(CurrentMemoryContext, "fusion index scan", ALLOCSET_SMALL_SIZES);
  walk->walk = NewIn<Walk>(walk->context, engine, index);
  walk->key_memory = AllocSetContextCreate(walk->context, "scan keys", ALLOCSET_SMALL_SIZES);
  walk->keys = {};
  scan->opaque = walk;
  return scan;
}

void Leave(IndexWalk& walk) {
  Use();
  pg::Boundary([&] { return walk.walk->scan.TellGone(); });
  walk.placed = false;
}

void RescanIndex(IndexScanDesc scan, ScanKeyData* keys, int count, ScanKeyData*, int) {
  IndexWalk& walk = WalkOf(scan);
  Leave(walk);
  walk.mark_placed = false;
  if (keys != nullptr && count > 0) {
    memmove(scan->keyData, keys, static_cast<Size>(count) * sizeof(ScanKeyData));
  }
  MemoryContextReset(walk.key_memory);
  MemoryContext before = MemoryContextSwitchTo(walk.key_memory);
  walk.keys = TranslateScanKeys(scan->indexRelation,
                                {scan->keyData, static_cast<Size>(scan->numberOfKeys)});
  MemoryContextSwitchTo(before);
}

void EndScan(IndexScanDesc scan) {
  IndexWalk& walk = WalkOf(scan);
  Leave(walk);
  MemoryContextDelete(walk.context);
  pfree(&walk);
  scan->opaque = nullptr;
}

KeyPosition PositionOf(IndexWalk& walk, const ScanTarget& target, IndexTuple entry, bool forward) {
  if (target.columns == 0) {
    return forward ? KeyPosition::Lowest() : KeyPosition::Highest();
  }
  walk.search.count = target.columns;
  for (int i = 0; i < target.columns; ++i) {
    const ScanTarget::Value& value = target.values[i];
    walk.search.keys[i] = i < target.kept
                              ? walk.walk->opened.order.OperandOf(entry, i)
                              : static_cast<const KeyBound*>(value.bound)->operand(value.number);
  }
  std::string_view key = ServerKeyOrder::SearchFor(walk.search);
  return target.inclusive == forward ? KeyPosition::Before(key) : KeyPosition::After(key);
}

// To the next entry that the keys let through.
bool Step(IndexScanDesc scan, bool forward) {
  IndexWalk& walk = WalkOf(scan);
  const ScanBounds bounds(walk.keys.bounds, forward);
  ScanTarget target;
  for (int failed = 1;; ++failed) {
    CHECK_FOR_INTERRUPTS();
    bool found =
        pg::Boundary([&] { return forward ? walk.walk->scan.Next() : walk.walk->scan.Previous(); });
    if (!found) {
      return false;
    }
    IndexEntry entry = walk.walk->scan.entry();
    IndexTuple tuple = TupleOf(entry.key);
    TupleEntry compared(walk.walk->opened.order, tuple);
    const EntryVerdict verdict = bounds.Judge(compared, target);
    if (verdict == EntryVerdict::kMatches) {
      SetTid(&scan->xs_heaptid, entry.at);
      return true;
    }
    if (verdict == EntryVerdict::kEnd) {
      return false;
    }
    if (verdict == EntryVerdict::kSkipToValue ||
        (verdict == EntryVerdict::kSkip && failed >= kStepsBeforeSkip)) {
      const KeyPosition next = PositionOf(walk, target, tuple, forward);
      pg::Boundary([&] { return walk.walk->scan.Skip(next, forward); });
      failed = 0;
    }
  }
}

bool First(IndexScanDesc scan, bool forward) {
  IndexWalk& walk = WalkOf(scan);
  compat::CountIndexSearch(scan);
  if (!walk.keys.satisfiable) {
    return false;
  }
  ScanTarget target;
  ScanBounds(walk.keys.bounds, forward).Start(target);
  KeyPosition start = PositionOf(walk, target, nullptr, forward);
  Announce(Use());
  walk.walk->opened.marks.ReadFor(scan->xs_snapshot);
  pg::Boundary([&]() -> Status {
    IndexScan& pages = walk.walk->scan;
    Status told = pages.TellGone();
    return !told.ok() ? told : forward ? pages.SeekForward(start) : pages.SeekBackward(start);
  });
  walk.placed = true;
  return Step(scan, forward);
}

// Whether the executor must compare the row with the keys: without a snapshot it may be another one
// by now (cachefusion/index/README.md).
bool NeedsRecheck(IndexScanDesc scan) {
  if (scan->xs_snapshot == nullptr) {
    return true;
  }
  switch (scan->xs_snapshot->snapshot_type) {
    case SNAPSHOT_MVCC:
    case SNAPSHOT_NON_VACUUMABLE:
      return false;
    case SNAPSHOT_DIRTY:  // who fetches the row asks the index
      return scan->xs_heapfetch == nullptr;
    default:
      return true;
  }
}

bool NextEntry(IndexScanDesc scan, ScanDirection direction) {
  IndexWalk& walk = WalkOf(scan);
  bool forward = !ScanDirectionIsBackward(direction);
  Use();
  if (walk.placed && scan->kill_prior_tuple) {
    pg::Boundary([&] { walk.walk->scan.NoteGone(); });
  }
  walk.placed = walk.placed ? Step(scan, forward) : First(scan, forward);
  return walk.placed;
}

bool GetTuple(IndexScanDesc scan, ScanDirection direction) {
  if (PrepareRowFetch(scan)) {
    return true;
  }
  scan->xs_recheck = NeedsRecheck(scan);
  bool found = NextEntry(scan, direction);
  if (found && scan->xs_want_itup) {
    // In the scan's copy of the page, which stays until the next call.
    scan->xs_itup = TupleOf(WalkOf(scan).walk->scan.entry().key);
  }
  return found;
}

int64 GetBitmap(IndexScanDesc scan, TIDBitmap* bitmap) {
  int64 found = 0;
  while (NextEntry(scan, ForwardScanDirection)) {
    tbm_add_tuples(bitmap, &scan->xs_heaptid, 1, false);
    ++found;
  }
  return found;
}

// Every entry holds all columns.
bool CanReturn(Relation, int) {
  return true;
}

void Mark(IndexScanDesc scan) {
  IndexWalk& walk = WalkOf(scan);
  walk.mark_placed = walk.placed;
  if (walk.placed) {
    pg::Boundary([&] { walk.walk->scan.Mark(); });
  }
}

void RestoreMark(IndexScanDesc scan) {
  IndexWalk& walk = WalkOf(scan);
  Leave(walk);
  if (walk.mark_placed) {
    pg::Boundary([&] { walk.walk->scan.Restore(); });
    walk.placed = true;
  }
}

}  // namespace

bool PrepareRowFetch(IndexScanDesc scan) {
  if (const ItemPointerData* conflict = KnownConflict(scan->heapRelation);
      conflict != nullptr && scan->xs_snapshot->snapshot_type == SNAPSHOT_DIRTY) {
    scan->xs_heaptid = *conflict;
    scan->xs_recheck = false;
    return true;
  }
  if (scan->xs_heapfetch != nullptr) {
    reinterpret_cast<IndexFetch*>(scan->xs_heapfetch)->scan = scan;
  }
  return false;
}

bool EntryIsStillThere(IndexScanDesc scan) {
  Use();
  if (Oid method = MethodOf(scan->indexRelation)->builtin; method != BTREE_AM_OID) {
    return method == HASH_AM_OID ? HashEntryIsStillThere(scan) : GistEntryIsStillThere(scan);
  }
  return pg::Boundary([&] { return WalkOf(scan).walk->scan.IsStillThere(); });
}

void FillIndexScans(IndexAmRoutine& routine) {
  routine.ambeginscan = BeginScan;
  routine.amrescan = RescanIndex;
  routine.amgettuple = GetTuple;
  routine.amgetbitmap = GetBitmap;
  routine.amcanreturn = CanReturn;
  routine.amendscan = EndScan;
  routine.ammarkpos = Mark;
  routine.amrestrpos = RestoreMark;
}

}  // namespace pgquorum::fusion::server
