// Scans of a GIN index. Each condition becomes terms, each term a posting list. The rarest terms
// without which a condition cannot hold propose rows, and the other lists are probed for those.
#include <algorithm>
#include <span>

#include "cachefusion/index/posting_cursor.h"

#include "extension/fusion/index/inverted_index.h"
#include "extension/fusion/table/table_am.h"

extern "C" {
#include "utils/fmgroids.h"
#include "utils/index_selfuncs.h"
}

#include "extension/fusion/engine/owned.h"
#include "pgcommon/new_array.h"

namespace pgquorum::fusion::server {
namespace {

struct GinWalk {
  MemoryContext context;  // owns the rest
  MemoryContext search_memory;
  MemoryContext scratch;
  InvertedIndex* index;
};

struct GinCondition {
  GinScanKeyData key;
  bool* partial;
  PostingCursor** terms;
  // A matching row is in one of these. None: the condition only filters.
  std::span<PostingCursor*> required;
};

uint64_t RowFrom(PostingCursor& cursor, uint64_t row) {
  if (!cursor.Seek(row)) {
    CHECK_FOR_INTERRUPTS();
    pg::Boundary([&] { return cursor.Load(row); });
  }
  return cursor.row();
}

PostingCursor* OpenExactTerm(const GinWalk& walk, const InvertedKey& key) {
  walk.index->MarkKey(key);
  const std::string_view bytes = walk.index->order().Encode(key);
  return NewIn<PostingCursor>(CurrentMemoryContext, walk.index->tree(), bytes);
}

// `compare` works like an operator class's comparePartial.
template <typename F>
PostingCursor* OpenRangeTerm(const GinWalk& walk, const InvertedKey& first, F compare) {
  walk.index->MarkLeaves();
  const InvertedOrder& order = walk.index->order();
  const auto filter = [&order, column = first.column,
                       compare](std::string_view stored) -> Result<KeyMatch> {
    int compared = 0;
    const Status called = pg::Try([&] {
      CHECK_FOR_INTERRUPTS();
      const InvertedKey key = order.Decode(stored);
      compared = key.column == column ? compare(key) : 1;
    });
    if (!called.ok()) {
      return called;
    }
    if (compared == 0) {
      return KeyMatch::kYes;
    }
    return compared < 0 ? KeyMatch::kNo : KeyMatch::kEnd;
  };
  const std::string_view bytes = order.Encode(first);
  const std::size_t max_rows = static_cast<std::size_t>(work_mem) * 1024 / sizeof(uint64_t);
  return NewIn<PostingCursor>(CurrentMemoryContext, walk.index->tree(), bytes, filter, max_rows);
}

PostingCursor* OpenWholeColumn(const GinWalk& walk, OffsetNumber column, bool with_nulls) {
  return OpenRangeTerm(walk, {column, GIN_CAT_EMPTY_QUERY, 0}, [=](const InvertedKey& key) {
    return with_nulls || key.category != GIN_CAT_NULL_ITEM ? 0 : 1;
  });
}

PostingCursor* OpenTerm(const GinWalk& walk, const GinCondition& condition, uint32 term) {
  const GinScanKeyData& key = condition.key;
  const InvertedKey first = {key.attnum, key.queryCategories[term], key.queryValues[term]};
  GinState& state = walk.index->state();
  if (condition.partial == nullptr || !condition.partial[term] ||
      !state.canPartialMatch[key.attnum - 1]) {
    return OpenExactTerm(walk, first);
  }
  return OpenRangeTerm(walk, first, [&state, &key, term](const InvertedKey& stored) {
    if (stored.category != GIN_CAT_NORM_KEY) {
      return 1;
    }
    const char* extra = key.extra_data != nullptr ? key.extra_data[term] : nullptr;
    return DatumGetInt32(FunctionCall4Coll(&state.comparePartialFn[key.attnum - 1], key.collation,
                                           key.queryValues[term], stored.value,
                                           UInt16GetDatum(key.strategy), PointerGetDatum(extra)));
  });
}

// False: no row can match.
bool ExtractTerms(GinState& state, const ScanKeyData& given, GinCondition& condition) {
  if ((given.sk_flags & SK_ISNULL) != 0) {
    return false;
  }
  GinScanKeyData& key = condition.key;
  key.attnum = static_cast<OffsetNumber>(given.sk_attno);
  key.strategy = given.sk_strategy;
  key.query = given.sk_argument;
  ginInitConsistentFunction(&state, &key);
  int32 count = 0;
  bool* nulls = nullptr;
  key.queryValues = reinterpret_cast<Datum*>(DatumGetPointer(
      FunctionCall7Coll(&state.extractQueryFn[key.attnum - 1], key.collation, key.query,
                        PointerGetDatum(&count), UInt16GetDatum(key.strategy),
                        PointerGetDatum(&condition.partial), PointerGetDatum(&key.extra_data),
                        PointerGetDatum(&nulls), PointerGetDatum(&key.searchMode))));
  if (key.searchMode != GIN_SEARCH_MODE_DEFAULT &&
      key.searchMode != GIN_SEARCH_MODE_INCLUDE_EMPTY) {
    key.searchMode = GIN_SEARCH_MODE_ALL;
  }
  key.nentries = key.queryValues != nullptr && count > 0 ? static_cast<uint32>(count) : 0;
  key.nuserentries = key.nentries;
  key.entryRes = pg::NewArray<GinTernaryValue>(key.nentries + 1);
  key.queryCategories = pg::NewArray<GinNullCategory>(key.nentries);
  for (uint32 i = 0; nulls != nullptr && i < key.nentries; ++i) {
    key.queryCategories[i] = nulls[i] ? GIN_CAT_NULL_KEY : GIN_CAT_NORM_KEY;
  }
  return key.nentries > 0 || key.searchMode != GIN_SEARCH_MODE_DEFAULT;
}

// Puts the fewest of the rarest terms into `required` whose absence rules a row out.
std::size_t ChooseRequiredTerms(GinCondition& condition, PostingCursor** required) {
  GinScanKeyData& key = condition.key;
  auto* rarest = pg::NewArray<uint32>(key.nentries);
  for (uint32 i = 0; i < key.nentries; ++i) {
    rarest[i] = i;
    RowFrom(*condition.terms[i], 0);
  }
  std::sort(rarest, rarest + key.nentries, [&](uint32 a, uint32 b) {
    return condition.terms[a]->density() < condition.terms[b]->density();
  });
  uint32 enough = key.nentries;
  for (uint32 too_few = 0; too_few + 1 < enough;) {
    const uint32 absent = (too_few + enough) / 2;
    for (uint32 i = 0; i < key.nentries; ++i) {
      key.entryRes[rarest[i]] = i < absent ? GIN_FALSE : GIN_MAYBE;
    }
    (key.triConsistentFn(&key) == GIN_FALSE ? enough : too_few) = absent;
  }
  std::transform(rarest, rarest + enough, required,
                 [&](uint32 term) { return condition.terms[term]; });
  return enough;
}

void OpenCondition(const GinWalk& walk, GinCondition& condition,
                   std::span<const GinCondition> all) {
  const GinScanKeyData& key = condition.key;
  condition.terms = pg::NewArray<PostingCursor*>(key.nentries);
  for (uint32 i = 0; i < key.nentries; ++i) {
    condition.terms[i] = OpenTerm(walk, condition, i);
  }
  auto** required = pg::NewArray<PostingCursor*>(key.nentries + 1);
  std::size_t count = 0;
  const auto excludes_nulls = [&](const GinCondition& other) {
    return other.key.attnum == key.attnum &&
           (other.key.searchMode != GIN_SEARCH_MODE_ALL || !other.required.empty());
  };
  if (key.searchMode != GIN_SEARCH_MODE_ALL) {
    count = ChooseRequiredTerms(condition, required);
  } else if (std::none_of(all.begin(), all.end(), excludes_nulls)) {
    required[count++] = OpenWholeColumn(walk, key.attnum, false);
  }
  if (key.searchMode == GIN_SEARCH_MODE_INCLUDE_EMPTY) {
    required[count++] = OpenExactTerm(walk, {key.attnum, GIN_CAT_EMPTY_ITEM, 0});
  }
  condition.required = {required, count};
}

// The first row from `row` on that every condition proposes.
uint64_t NextCandidate(std::span<GinCondition> conditions, uint64_t row) {
  for (std::size_t i = 0, agreed = 0; agreed < conditions.size() && row != kNoMoreRows;) {
    uint64_t proposed = conditions[i].required.empty() ? row : kNoMoreRows;
    for (PostingCursor* term : conditions[i].required) {
      proposed = std::min(proposed, RowFrom(*term, row));
    }
    agreed = proposed == row ? agreed + 1 : 1;
    row = proposed;
    i = i + 1 < conditions.size() ? i + 1 : 0;
  }
  return row;
}

// Reads no further page for a row that the lists at hand rule out.
bool ConditionHolds(GinCondition& condition, uint64_t row, bool& recheck) {
  GinScanKeyData& key = condition.key;
  bool unknown = false;
  for (uint32 i = 0; i < key.nentries; ++i) {
    if (condition.terms[i]->Seek(row)) {
      key.entryRes[i] = condition.terms[i]->row() == row ? GIN_TRUE : GIN_FALSE;
    } else {
      key.entryRes[i] = GIN_MAYBE;
      unknown = true;
    }
  }
  if (unknown && key.triConsistentFn(&key) == GIN_FALSE) {
    return false;
  }
  for (uint32 i = 0; unknown && i < key.nentries; ++i) {
    key.entryRes[i] = RowFrom(*condition.terms[i], row) == row ? GIN_TRUE : GIN_FALSE;
  }
  const bool holds = key.boolConsistentFn(&key);
  recheck = recheck || key.recheckCurItem;
  return holds;
}

int64 SearchGin(const GinWalk& walk, std::span<const ScanKeyData> keys, TIDBitmap* bitmap) {
  const std::span conditions(pg::NewArray<GinCondition>(keys.size()), keys.size());
  for (std::size_t i = 0; i < keys.size(); ++i) {
    if (!ExtractTerms(walk.index->state(), keys[i], conditions[i])) {
      return 0;
    }
  }
  for (GinCondition& condition : conditions) {
    OpenCondition(walk, condition, conditions);
  }
  // A partial index may be scanned for its predicate alone.
  PostingCursor* everything = keys.empty() ? OpenWholeColumn(walk, 1, true) : nullptr;
  int64 found = 0;
  for (uint64_t row = 0;; ++row) {
    CHECK_FOR_INTERRUPTS();
    bool matches = false;
    bool recheck = false;
    WithScratch(walk.scratch, [&] {
      row = everything != nullptr ? RowFrom(*everything, row) : NextCandidate(conditions, row);
      matches = row != kNoMoreRows;
      for (GinCondition& condition : conditions) {
        matches = matches && ConditionHolds(condition, row, recheck);
      }
    });
    if (row == kNoMoreRows) {
      return found;
    }
    if (matches) {
      ItemPointerData tid;
      SetTid(&tid, UnpackRow(row));
      tbm_add_tuples(bitmap, &tid, 1, recheck);
      ++found;
    }
  }
}

IndexScanDesc BeginGinScan(Relation index, int key_count, int order_count) {
  IndexScanDesc scan = RelationGetIndexScan(index, key_count, order_count);
  MemoryContext before = MemoryContextSwitchTo(NewIndexContext());
  scan->opaque = new (palloc(sizeof(GinWalk))) GinWalk{
      CurrentMemoryContext, NewIndexContext(), NewIndexContext(), InvertedIndex::Open(index)};
  MemoryContextSwitchTo(before);
  return scan;
}

int64 GetGinBitmap(IndexScanDesc scan, TIDBitmap* bitmap) {
  const auto& walk = *static_cast<GinWalk*>(scan->opaque);
  walk.index->BeginSearch(scan);
  int64 found = 0;
  WithScratch(walk.search_memory, [&] {
    found = SearchGin(walk, {scan->keyData, static_cast<Size>(scan->numberOfKeys)}, bitmap);
  });
  return found;
}

// PostgreSQL reads no meta page of a hypothetical index.
void EstimateGinCost(PlannerInfo* root, IndexPath* path, double loops, Cost* startup, Cost* total,
                     Selectivity* selectivity, double* correlation, double* pages) {
  IndexOptInfo index = *path->indexinfo;
  index.hypothetical = true;
  IndexPath copy = *path;
  copy.indexinfo = &index;
  gincostestimate(root, &copy, loops, startup, total, selectivity, correlation, pages);
}

IndexAmRoutine* MakeGinRoutine() {
  IndexAmRoutine* routine = MakeStoreRoutine(F_GINHANDLER);
  routine->amoptions = ParseIndexParameters<ginoptions>;
  routine->amcostestimate = EstimateGinCost;
  routine->ambeginscan = BeginGinScan;
  routine->amrescan = [](IndexScanDesc scan, ScanKeyData* keys, int, ScanKeyData*, int) {
    TakeScanKeys(scan, keys);
  };
  routine->amgetbitmap = GetGinBitmap;
  routine->amendscan = [](IndexScanDesc scan) {
    MemoryContextDelete(static_cast<GinWalk*>(scan->opaque)->context);
  };
  return routine;
}

}  // namespace
}  // namespace pgquorum::fusion::server

PGQUORUM_FUNCTION(pgquorum_fusion_gin_handler) {
  (void)fcinfo;
  PG_RETURN_POINTER(pgquorum::fusion::server::MakeGinRoutine());
}
