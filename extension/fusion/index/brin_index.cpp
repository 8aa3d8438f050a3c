// BRIN indexes: a GistTree whose leaves hold a summary for each block range with rows. An insertion
// makes or widens its range's summary at once, so no range is ever unsummarized.
//
// A key is a BlockRange, followed on a leaf by PostgreSQL's summary tuple. A downlink has the
// lowest range below it. Each summary names its own range, so pages_per_range may change at any
// time.
#include <algorithm>
#include <numeric>
#include <set>

#include "extension/fusion/index/index_store.h"

#include "extension/fusion/engine/serializable.h"
#include "extension/fusion/table/table_am.h"

extern "C" {
#include "access/brin.h"
#include "access/brin_tuple.h"
#include "access/table.h"
#include "storage/predicate.h"
#include "utils/fmgroids.h"
#include "utils/index_selfuncs.h"
#include "utils/lsyscache.h"
}

#include "extension/fusion/engine/owned.h"
#include "pgcommon/compat_access.h"

namespace pgquorum::fusion::server {
namespace {

// The first block in the high half, the number of blocks in the low one.
using BlockRange = uint64_t;

BlockRange RangeAround(const ItemPointerData* tid, BlockNumber length) {
  const BlockNumber block = ItemPointerGetBlockNumber(tid);
  return BlockRange{block - block % length} << 32 | length;
}

BlockRange RangeIn(std::string_view key) {
  return *reinterpret_cast<const BlockRange*>(key.data());
}

BlockNumber PagesPerRange(Relation index) {
  const auto* parameters = reinterpret_cast<const BrinOptions*>(index->rd_options);
  return parameters != nullptr ? parameters->pagesPerRange : BRIN_DEFAULT_PAGES_PER_RANGE;
}

class BrinIndex final : public IndexStore, GistOperators {
 public:
  BrinIndex(Engine& engine, BrinDesc* desc, MemoryContext scratch)
      : engine_(engine),
        desc_(desc),
        index_(desc->bd_index),
        scratch_(scratch),
        tree_(engine.storage, SegmentOf(index_), engine.transactions) {}

  void BeginBuild() override {
    pg::Boundary([&] { return tree_.Create(); });
  }

  void AddToBuild(const IndexedRow& row) override {
    const BlockRange range = RangeAround(row.tid, PagesPerRange(index_));
    if (range != built_range_) {
      FinishBuild();
    }
    TakeRow(row);
    MemoryContext before = MemoryContextSwitchTo(scratch_);
    if (std::exchange(built_range_, range) != range) {
      built_ = brin_new_memtuple(desc_);
    }
    AddRowTo(built_);
    MemoryContextSwitchTo(before);
  }

  void FinishBuild() override {
    if (built_ != nullptr) {
      Store(Encode(built_range_, std::exchange(built_, nullptr)));
      MemoryContextReset(scratch_);
    }
  }

  void Insert(const IndexedRow& row, bool new_keys) override {
    TakeRow(row);
    const BlockRange range = RangeAround(row.tid, PagesPerRange(index_));
    Store({reinterpret_cast<const char*>(&range), sizeof(range)});
    if (new_keys) {
      AskReadersOfLeaf(index_, InvalidBlockNumber);
    }
  }

  Result<IndexVacuum> RemoveRows(const DeadRows& /*dead*/) override {
    return tree_.RemoveRows([](auto, auto&) { return Status::Ok(); });  // counts the summaries
  }

  Result<IndexReport> Check(const EntryVisitor& /*visit*/) override {
    return tree_.Check([&](const IndexEntry& entry) {
      checked_ranges_.insert(RangeIn(entry.key));
      checked_lengths_.insert(static_cast<BlockNumber>(RangeIn(entry.key)));
      return Status::Ok();
    });
  }

  bool Covers(const IndexedRow& row, bool /*visited*/) override {
    return std::any_of(checked_lengths_.begin(), checked_lengths_.end(), [&](BlockNumber length) {
      return checked_ranges_.contains(RangeAround(row.tid, length));
    });
  }

  // Returns the number of pages.
  int64 Search(std::span<ScanKeyData> keys, BlockNumber table_blocks, TIDBitmap* bitmap) {
    int64 pages = 0;
    const auto add_range = [&](std::string_view stored) {
      CHECK_FOR_INTERRUPTS();
      BrinMemTuple* summary = Decode(stored);
      if (!std::all_of(keys.begin(), keys.end(), [&](const ScanKeyData& key) {
            return MayMatch(summary, key.sk_attno, keys);
          })) {
        return;
      }
      const uint64_t first = RangeIn(stored) >> 32;
      const uint64_t end =
          std::min<uint64_t>(first + static_cast<BlockNumber>(RangeIn(stored)), table_blocks);
      for (uint64_t block = first; block < end; ++block, ++pages) {
        tbm_add_page(bitmap, static_cast<BlockNumber>(block));
      }
    };
    pg::Boundary([&] {
      return tree_.Visit({}, [&](const IndexEntry& entry) {
        return pg::Try([&] { WithScratch(scratch_, [&] { add_range(entry.key); }); });
      });
    });
    return pages;
  }

 private:
  // Large values cannot be read under a latch.
  void TakeRow(const IndexedRow& row) {
    for (int i = 0; i < desc_->bd_tupdesc->natts; ++i) {
      nulls_[i] = row.nulls[i];
      const bool toastable = !nulls_[i] && get_typlen(index_->rd_opcintype[i]) == -1;
      values_[i] = toastable ? PointerGetDatum(PG_DETOAST_DATUM(row.values[i])) : row.values[i];
    }
  }

  // Returns whether the summary has changed.
  bool AddRowTo(BrinMemTuple* summary) {
    const bool was_empty = std::exchange(summary->bt_empty_range, false);
    bool changed = was_empty;
    // Some operator classes assert the access method when they read pages_per_range.
    const Oid own = std::exchange(index_->rd_rel->relam, BRIN_AM_OID);
    const auto add = [&] {
      for (int i = 0; i < desc_->bd_tupdesc->natts; ++i) {
        changed = AddValue(summary->bt_columns[i], was_empty) || changed;
      }
    };
    pg::Finally(add, [&] { index_->rd_rel->relam = own; });
    return changed;
  }

  bool AddValue(BrinValues& column, bool was_empty) {
    const int i = column.bv_attno - 1;
    const bool had_nulls = !was_empty && (column.bv_allnulls || column.bv_hasnulls);
    if (nulls_[i] && desc_->bd_info[i]->oi_regular_nulls) {
      column.bv_hasnulls = true;
      return !had_nulls;
    }
    const Datum changed =
        FunctionCall4Coll(index_getprocinfo(index_, column.bv_attno, BRIN_PROCNUM_ADDVALUE),
                          index_->rd_indcollation[i], PointerGetDatum(desc_),
                          PointerGetDatum(&column), values_[i], BoolGetDatum(nulls_[i]));
    column.bv_hasnulls = column.bv_hasnulls || had_nulls;
    return DatumGetBool(changed);
  }

  // Whether a row of the range may pass all keys on this column.
  bool MayMatch(BrinMemTuple* summary, AttrNumber number, std::span<ScanKeyData> keys) {
    const BrinValues& column = summary->bt_columns[number - 1];
    const bool knows_nulls = desc_->bd_info[number - 1]->oi_regular_nulls;
    auto** compared = static_cast<ScanKeyData**>(palloc(keys.size() * sizeof(void*)));
    int count = 0;
    bool possible = true;
    for (ScanKeyData& key : keys) {
      if (key.sk_attno != number) {
        continue;
      }
      if ((key.sk_flags & SK_SEARCHNULL) != 0) {
        possible = possible && (!knows_nulls || column.bv_allnulls || column.bv_hasnulls);
      } else if ((key.sk_flags & SK_SEARCHNOTNULL) != 0) {
        possible = possible && (!knows_nulls || !column.bv_allnulls);
      } else {
        possible = possible && !column.bv_allnulls && (key.sk_flags & SK_ISNULL) == 0;
        compared[count++] = &key;
      }
    }
    FmgrInfo* consistent = index_getprocinfo(index_, number, BRIN_PROCNUM_CONSISTENT);
    if (possible && count > 0 && consistent->fn_nargs >= 4) {
      return DatumGetBool(FunctionCall4Coll(consistent, compared[0]->sk_collation,
                                            PointerGetDatum(desc_), PointerGetDatum(&column),
                                            PointerGetDatum(compared), Int32GetDatum(count)));
    }
    return possible && std::all_of(compared, compared + count, [&](ScanKeyData* key) {
             return DatumGetBool(FunctionCall3Coll(consistent, key->sk_collation,
                                                   PointerGetDatum(desc_), PointerGetDatum(&column),
                                                   PointerGetDatum(key)));
           });
  }

  std::string_view Encode(BlockRange range, BrinMemTuple* summary) {
    Size size = 0;
    const BrinTuple* tuple =
        brin_form_tuple(desc_, static_cast<BlockNumber>(range >> 32), summary, &size);
    auto* bytes = static_cast<char*>(palloc(sizeof(range) + size));
    memcpy(bytes, &range, sizeof(range));
    memcpy(bytes + sizeof(range), tuple, size);
    return {bytes, sizeof(range) + size};
  }

  BrinMemTuple* Decode(std::string_view key) {
    return brin_deform_tuple(
        desc_, reinterpret_cast<BrinTuple*>(const_cast<char*>(key.data()) + sizeof(BlockRange)),
        nullptr);
  }

  // A whole summary of a build, or a bare range for the row that was taken.
  void Store(std::string_view key) {
    pg::Boundary([&] { return tree_.Insert(*this, key, {}); });
  }

  bool Summarizes() const override { return true; }

  Result<Choice> Choose(const char* page, std::string_view key) override {
    const BlockRange wanted = RangeIn(key);
    const bool leaf = SpecialOf(page).level == 0;
    // The greatest range that is not above the wanted one, or else the least.
    unsigned best = 0;
    std::pair<bool, uint64_t> nearest = {true, UINT64_MAX};
    for (unsigned i = EntryCount(page); i > 0 && nearest.second != 0; --i) {
      const BlockRange range = RangeIn(EntryOn(page, i).key);
      const std::pair distance(range > wanted, std::max(range, wanted) - std::min(range, wanted));
      best = distance < nearest ? i : best;
      nearest = std::min(nearest, distance);
    }
    if (!leaf || key.size() > sizeof(BlockRange)) {
      return Choice{leaf ? 0 : best, {}};
    }
    const unsigned entry = nearest.second == 0 ? best : 0;
    std::string_view widened;
    const Status called = CallOperatorClass(engine_, [&] {
      BrinMemTuple* summary =
          entry != 0 ? Decode(EntryOn(page, entry).key) : brin_new_memtuple(desc_);
      if (AddRowTo(summary)) {
        widened = Encode(wanted, summary);
      }
    });
    return called.ok() ? Result<Choice>({entry, std::string(widened)}) : called;
  }

  Result<Halves> Split(std::span<const std::string_view> keys, bool /*leaf*/) override {
    std::vector<std::size_t> sorted(keys.size());
    std::iota(sorted.begin(), sorted.end(), 0);
    std::sort(sorted.begin(), sorted.end(),
              [&](std::size_t a, std::size_t b) { return RangeIn(keys[a]) < RangeIn(keys[b]); });
    const auto half = [&](auto begin, auto end) {
      return Half{{begin, end}, std::string(keys[*begin].substr(0, sizeof(BlockRange)))};
    };
    const auto middle = sorted.begin() + std::ssize(sorted) / 2;
    return Halves{half(sorted.begin(), middle), half(middle, sorted.end())};
  }

  Engine& engine_;
  BrinDesc* desc_;
  Relation index_;
  MemoryContext scratch_;
  GistTree tree_;
  Datum values_[INDEX_MAX_KEYS] = {};
  bool nulls_[INDEX_MAX_KEYS] = {};
  BlockRange built_range_ = 0;
  BrinMemTuple* built_ = nullptr;
  std::set<BlockRange> checked_ranges_;
  std::set<BlockNumber> checked_lengths_;
};

BrinIndex* NewBrinIndex(Relation index) {
  BrinDesc* desc = brin_build_desc(index);
  MemoryContext scratch = NewIndexContext();
  return NewIn<BrinIndex>(CurrentMemoryContext, Use(), desc, scratch);
}

int64 GetBrinBitmap(IndexScanDesc scan, TIDBitmap* bitmap) {
  constexpr int64 kRowsPerPage = 10;  // what PostgreSQL reports too
  Relation index = scan->indexRelation;
  Announce(Use());
  compat::CountIndexSearch(scan);
  PredicateLockRelation(index, scan->xs_snapshot);
  Relation table = table_open(index->rd_index->indrelid, AccessShareLock);
  const BlockNumber blocks =
      SegmentSpace::ShownIn(static_cast<uint32_t>(TableBytes(table) / kPageBytes));
  table_close(table, AccessShareLock);
  int64 pages = 0;
  MemoryContext context = NewIndexContext();
  WithScratch(context, [&] {
    pages = NewBrinIndex(index)->Search({scan->keyData, static_cast<Size>(scan->numberOfKeys)},
                                        blocks, bitmap);
  });
  MemoryContextDelete(context);
  return pages * kRowsPerPage;
}

// PostgreSQL reads no meta page of a hypothetical index, and assumes ranges of the default length.
// So the table's size is scaled to give the true number of ranges.
void EstimateBrinCost(PlannerInfo* root, IndexPath* path, double loops, Cost* startup, Cost* total,
                      Selectivity* selectivity, double* correlation, double* pages) {
  IndexOptInfo index = *path->indexinfo;
  RelOptInfo table = *index.rel;
  Relation opened = index_open(index.indexoid, NoLock);
  table.pages = static_cast<BlockNumber>(std::min<uint64_t>(
      uint64_t{table.pages} * BRIN_DEFAULT_PAGES_PER_RANGE / PagesPerRange(opened),
      MaxBlockNumber));
  index_close(opened, NoLock);
  index.hypothetical = true;
  index.rel = &table;
  IndexPath copy = *path;
  copy.indexinfo = &index;
  brincostestimate(root, &copy, loops, startup, total, selectivity, correlation, pages);
}

IndexAmRoutine* MakeBrinRoutine() {
  IndexAmRoutine* routine = MakeStoreRoutine(F_BRINHANDLER);
  routine->amcostestimate = EstimateBrinCost;
  routine->ambeginscan = RelationGetIndexScan;
  routine->amrescan = [](IndexScanDesc scan, ScanKeyData* keys, int, ScanKeyData*, int) {
    TakeScanKeys(scan, keys);
  };
  routine->amgetbitmap = GetBrinBitmap;
  routine->amendscan = [](IndexScanDesc) {};
  return routine;
}

}  // namespace

IndexStore* OpenBrin(Relation index) {
  return NewBrinIndex(index);
}

}  // namespace pgquorum::fusion::server

PGQUORUM_FUNCTION(pgquorum_fusion_brin_handler) {
  (void)fcinfo;
  PG_RETURN_POINTER(pgquorum::fusion::server::MakeBrinRoutine());
}
