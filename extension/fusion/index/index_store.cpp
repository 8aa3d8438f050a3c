#include "extension/fusion/index/index_store.h"

#include "extension/fusion/engine/segments.h"
#include "extension/fusion/engine/serializable.h"
#include "extension/fusion/index/gist_index.h"
#include "extension/fusion/index/inverted_index.h"
#include "extension/fusion/table/table_am.h"
#include "pgcommon/compat_index.h"

namespace pgquorum::fusion::server {
namespace {

struct StoreWriter {
  IndexStore* store;
  MemoryContext scratch;
  double rows;
};

IndexBuildResult* BuildStore(Relation table, Relation index, IndexInfo* info) {
  RequireFusionTable(table, index);
  ClearIndexSegment(SegmentOf(index), RelationGetRelid(index));
  auto* result = static_cast<IndexBuildResult*>(palloc0(sizeof(IndexBuildResult)));
  const auto add = [](Relation, ItemPointer tid, Datum* values, bool* nulls, bool, void* state) {
    auto& writer = *static_cast<StoreWriter*>(state);
    WithScratch(writer.scratch, [&] { writer.store->AddToBuild({values, nulls, tid}); });
    writer.rows += 1;
  };
  MemoryContext context = NewIndexContext();
  WithScratch(context, [&] {
    StoreWriter writer = {OpenStore(index), NewIndexContext(), 0};
    writer.store->BeginBuild();
    result->heap_tuples =
        table_index_build_scan(table, index, info, false, true, add, &writer, nullptr);
    writer.store->FinishBuild();
    result->index_tuples = writer.rows;
  });
  MemoryContextDelete(context);
  return result;
}

bool InsertIntoStore(Relation index, Datum* values, bool* nulls, ItemPointer tid, Relation table,
                     IndexUniqueCheck /*check*/, bool /*unchanged*/, IndexInfo* info) {
  Announce(Use());
  if (info->ii_AmCache == nullptr) {
    MemoryContext before = MemoryContextSwitchTo(info->ii_Context);
    info->ii_AmCache =
        new (palloc(sizeof(StoreWriter))) StoreWriter{OpenStore(index), NewIndexContext(), 0};
    MemoryContextSwitchTo(before);
  }
  const auto& writer = *static_cast<StoreWriter*>(info->ii_AmCache);
  WithScratch(writer.scratch, [&] {
    writer.store->Insert({values, nulls, tid}, !HasSameKeys(table, tid));
  });
  return false;
}

}  // namespace

IndexStore* OpenStore(Relation index) {
  switch (MethodOf(index)->builtin) {
    case GIN_AM_OID:
    case HASH_AM_OID:
      return InvertedIndex::Open(index);
    case GIST_AM_OID:
      return OpenGist(index);
    case BRIN_AM_OID:
      return OpenBrin(index);
    default:
      return nullptr;
  }
}

IndexAmRoutine* MakeStoreRoutine(Oid handler) {
  IndexAmRoutine* routine = GetIndexAmRoutine(handler);
  routine->ampredlocks = true;
  routine->amparallelvacuumoptions = 0;
  routine->ambuild = BuildStore;
  routine->ambuildempty = RefuseUnloggedIndex;
  routine->aminsert = InsertIntoStore;
  FillIndexUpkeep(*routine);
  compat::DisableBufferFeatures(routine);
  return routine;
}

MemoryContext NewIndexContext() {
  return AllocSetContextCreate(CurrentMemoryContext, "fusion index", ALLOCSET_DEFAULT_SIZES);
}

void TakeScanKeys(IndexScanDesc scan, const ScanKeyData* keys) {
  if (keys != nullptr && scan->numberOfKeys > 0) {
    memmove(scan->keyData, keys, static_cast<Size>(scan->numberOfKeys) * sizeof(ScanKeyData));
  }
}

}  // namespace pgquorum::fusion::server
