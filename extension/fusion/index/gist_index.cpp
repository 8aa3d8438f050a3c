#include "extension/fusion/index/gist_index.h"

#include <algorithm>

#include "extension/fusion/engine/owned.h"
#include "extension/fusion/engine/serializable.h"
#include "extension/fusion/table/table_am.h"

namespace pgquorum::fusion::server {
namespace {

// Operator classes ask a key's page whether it is a leaf.
char* StandInPage(bool leaf) {
  static std::array<PGAlignedBlock, 2> pages;
  static bool formatted = false;
  if (!std::exchange(formatted, true)) {
    gistinitpage(pages[0].data, 0);
    gistinitpage(pages[1].data, F_LEAF);
  }
  return pages[leaf ? 1 : 0].data;
}

class GistIndex final : public IndexStore, GistOperators {
 public:
  GistIndex(Engine& engine, Relation index, GISTSTATE* state)
      : engine_(engine),
        index_(index),
        state_(state),
        tree_(engine.storage, SegmentOf(index), engine.transactions) {}

  void BeginBuild() override {
    pg::Boundary([&] { return tree_.Create(); });
  }
  void AddToBuild(const IndexedRow& row) override { Add(row, FillFactorOf(index_)); }
  void Insert(const IndexedRow& row, bool new_keys) override {
    Add(row, 100);
    if (new_keys) {
      AskReadersOfLeaf(index_, InvalidBlockNumber);
    }
  }
  Result<IndexVacuum> RemoveRows(const DeadRows& dead) override { return tree_.RemoveRows(dead); }
  Result<IndexReport> Check(const EntryVisitor& visit) override { return tree_.Check(visit); }
  bool Covers(const IndexedRow& /*row*/, bool visited) override { return visited; }

 private:
  void Add(const IndexedRow& row, unsigned fill_factor) {
    IndexTuple key = gistFormTuple(state_, index_, row.values, row.nulls, true);
    pg::Boundary([&] { return tree_.Insert(*this, KeyOf(key), AddressOf(row.tid), fill_factor); });
  }

  // The downlink with the least penalty, where an earlier column outweighs all later ones.
  unsigned CheapestDownlink(const char* page, IndexTuple key) {
    const int columns = IndexRelationGetNumberOfKeyAttributes(index_);
    GISTENTRY added[INDEX_MAX_KEYS];
    bool nulls[INDEX_MAX_KEYS];
    gistDeCompressAtt(state_, index_, key, nullptr, 0, added, nulls);
    float least[INDEX_MAX_KEYS] = {};
    unsigned cheapest = 0;
    for (unsigned i = 1, count = EntryCount(page); i <= count; ++i) {
      IndexTuple downlink = TupleOf(EntryOn(page, i).key);
      bool better = cheapest == 0;
      for (int column = 0; column < columns; ++column) {
        GISTENTRY entry;
        const bool null = !ReadGistColumn(index_, state_, downlink, column, false, &entry);
        const float penalty =
            gistpenalty(state_, column, &entry, null, &added[column], nulls[column]);
        better = better || penalty < least[column];
        if (better) {
          least[column] = penalty;
          cheapest = i;
        } else if (penalty > least[column]) {
          break;
        }
      }
      if (better && *std::max_element(least, least + columns) == 0) {
        break;
      }
    }
    return cheapest;
  }

  Result<Choice> Choose(const char* page, std::string_view key) override {
    unsigned entry = 0;
    IndexTuple widened = nullptr;
    const Status called = CallOperatorClass(engine_, [&] {
      entry = CheapestDownlink(page, TupleOf(key));
      widened = gistgetadjusted(index_, TupleOf(EntryOn(page, entry).key), TupleOf(key), state_);
    });
    if (!called.ok()) {
      return called;
    }
    return Choice{entry, std::string(widened != nullptr ? KeyOf(widened) : "")};
  }

  static Half MakeHalf(const OffsetNumber* numbers, int count, IndexTuple key) {
    Half half = {{}, std::string(KeyOf(key))};
    for (int i = 0; i < count; ++i) {
      half.members.push_back(numbers[i] - 1U);
    }
    return half;
  }

  Result<Halves> Split(std::span<const std::string_view> keys, bool leaf) override {
    std::vector<IndexTuple> tuples(keys.size());
    GistSplitVector split = {};
    std::fill_n(split.spl_lisnull, INDEX_MAX_KEYS, true);
    std::fill_n(split.spl_risnull, INDEX_MAX_KEYS, true);
    std::transform(keys.begin(), keys.end(), tuples.begin(),
                   [](std::string_view key) { return TupleOf(key); });
    IndexTuple left = nullptr;
    IndexTuple right = nullptr;
    const Status called = CallOperatorClass(engine_, [&] {
      gistSplitByKey(index_, StandInPage(leaf), tuples.data(), static_cast<int>(tuples.size()),
                     state_, &split, 0);
      left = gistFormTuple(state_, index_, split.spl_lattr, split.spl_lisnull, false);
      right = gistFormTuple(state_, index_, split.spl_rattr, split.spl_risnull, false);
    });
    if (!called.ok()) {
      return called;
    }
    const GIST_SPLITVEC& sides = split.splitVector;
    return Halves{MakeHalf(sides.spl_left, sides.spl_nleft, left),
                  MakeHalf(sides.spl_right, sides.spl_nright, right)};
  }

  Engine& engine_;
  Relation index_;
  GISTSTATE* state_;
  GistTree tree_;
};

}  // namespace

IndexStore* OpenGist(Relation index) {
  GISTSTATE* state = initGISTstate(index);
  return NewIn<GistIndex>(CurrentMemoryContext, Use(), index, state);
}

bool ReadGistColumn(Relation index, GISTSTATE* state, IndexTuple tuple, int column, bool leaf,
                    GISTENTRY* entry) {
  bool null = false;
  const Datum stored = index_getattr(tuple, column + 1, state->leafTupdesc, &null);
  gistdentryinit(state, column, entry, stored, index, StandInPage(leaf), FirstOffsetNumber, false,
                 null);
  return !null;
}

}  // namespace pgquorum::fusion::server
