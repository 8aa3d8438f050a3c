// Scans of a hash index: the entries with the first key's hash code. The executor rechecks all
// keys.
#include "cachefusion/index/index_scan.h"

#include "extension/fusion/index/inverted_index.h"
#include "extension/fusion/table/table_am.h"

extern "C" {
#include "access/hash.h"
#include "utils/fmgroids.h"
}

#include "extension/fusion/engine/owned.h"

namespace pgquorum::fusion::server {
namespace {

struct HashWalk {
  MemoryContext context;  // owns the rest
  MemoryContext key_memory;
  InvertedIndex* index;
  IndexScan* entries;
  std::string_view key;  // empty: the scan stands nowhere
};

HashWalk& HashWalkOf(IndexScanDesc scan) {
  return *static_cast<HashWalk*>(scan->opaque);
}

IndexScanDesc BeginHashScan(Relation index, int key_count, int order_count) {
  IndexScanDesc scan = RelationGetIndexScan(index, key_count, order_count);
  MemoryContext context = NewIndexContext();
  MemoryContext before = MemoryContextSwitchTo(context);
  InvertedIndex* opened = InvertedIndex::Open(index);
  scan->opaque = new (palloc(sizeof(HashWalk)))
      HashWalk{context, NewIndexContext(), opened, NewIn<IndexScan>(context, opened->tree()), {}};
  MemoryContextSwitchTo(before);
  return scan;
}

void LeaveHashCode(HashWalk& walk) {
  Use();
  pg::Boundary([&] { return walk.entries->TellGone(); });
  walk.key = {};
  MemoryContextReset(walk.key_memory);
}

bool SeekHashCode(IndexScanDesc scan, bool forward) {
  if (scan->numberOfKeys == 0) {
    elog(ERROR, "a scan of a hash index needs a key");
  }
  HashWalk& walk = HashWalkOf(scan);
  walk.index->BeginSearch(scan);
  const ScanKeyData& key = scan->keyData[0];
  if ((key.sk_flags & SK_ISNULL) != 0) {
    return false;
  }
  Relation index = scan->indexRelation;
  MemoryContext before = MemoryContextSwitchTo(walk.key_memory);
  const uint32 code = OidIsValid(key.sk_subtype) && key.sk_subtype != index->rd_opcintype[0]
                          ? _hash_datum2hashkey_type(index, key.sk_argument, key.sk_subtype)
                          : _hash_datum2hashkey(index, key.sk_argument);
  const InvertedKey wanted = {1, GIN_CAT_NORM_KEY, UInt32GetDatum(code)};
  walk.index->MarkKey(wanted);
  walk.key = walk.index->order().Encode(wanted);
  MemoryContextSwitchTo(before);
  pg::Boundary([&] {
    return forward ? walk.entries->SeekForward(KeyPosition::Before(walk.key))
                   : walk.entries->SeekBackward(KeyPosition::After(walk.key));
  });
  return true;
}

bool NextHashEntry(IndexScanDesc scan, bool forward) {
  CHECK_FOR_INTERRUPTS();
  HashWalk& walk = HashWalkOf(scan);
  Use();
  if (!walk.key.empty() && scan->kill_prior_tuple) {
    pg::Boundary([&] { walk.entries->NoteGone(); });
  }
  if (walk.key.empty() && !SeekHashCode(scan, forward)) {
    return false;
  }
  if (!pg::Boundary([&] { return forward ? walk.entries->Next() : walk.entries->Previous(); }) ||
      walk.entries->entry().key != walk.key) {
    LeaveHashCode(walk);
    return false;
  }
  SetTid(&scan->xs_heaptid, walk.entries->entry().at);
  scan->xs_recheck = true;
  return true;
}

IndexAmRoutine* MakeHashRoutine() {
  IndexAmRoutine* routine = MakeStoreRoutine(F_HASHHANDLER);
  routine->ambeginscan = BeginHashScan;
  routine->amrescan = [](IndexScanDesc scan, ScanKeyData* keys, int, ScanKeyData*, int) {
    LeaveHashCode(HashWalkOf(scan));
    TakeScanKeys(scan, keys);
  };
  routine->amgettuple = [](IndexScanDesc scan, ScanDirection direction) {
    return PrepareRowFetch(scan) || NextHashEntry(scan, !ScanDirectionIsBackward(direction));
  };
  routine->amgetbitmap = [](IndexScanDesc scan, TIDBitmap* bitmap) {
    int64 found = 0;
    for (; NextHashEntry(scan, true); ++found) {
      tbm_add_tuples(bitmap, &scan->xs_heaptid, 1, true);
    }
    return found;
  };
  routine->amendscan = [](IndexScanDesc scan) {
    LeaveHashCode(HashWalkOf(scan));
    MemoryContextDelete(HashWalkOf(scan).context);
  };
  return routine;
}

}  // namespace

bool HashEntryIsStillThere(IndexScanDesc scan) {
  return pg::Boundary([&] { return HashWalkOf(scan).entries->IsStillThere(); });
}

}  // namespace pgquorum::fusion::server

PGQUORUM_FUNCTION(pgquorum_fusion_hash_handler) {
  (void)fcinfo;
  PG_RETURN_POINTER(pgquorum::fusion::server::MakeHashRoutine());
}
