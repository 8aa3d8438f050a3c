#include "extension/fusion/index/scan_keys.h"

#include <algorithm>

extern "C" {
#include "access/nbtree.h"
#include "utils/array.h"
#include "utils/lsyscache.h"
}

namespace pgquorum::fusion::server {
namespace {

static_assert(INDEX_MAX_KEYS <= kMaxKeyColumns);

class KeyTranslator {
 public:
  explicit KeyTranslator(Relation index) : index_(index) {}

  // False if no entry can match.
  bool Add(ScanKeyData& key) {
    if ((key.sk_flags & SK_ROW_HEADER) != 0) {
      return AddRow(reinterpret_cast<ScanKeyData*>(DatumGetPointer(key.sk_argument)));
    }
    if ((key.sk_flags & SK_SEARCHNULL) != 0) {
      NewBound(key.sk_attno - 1, nullptr);
    } else if ((key.sk_flags & SK_SEARCHNOTNULL) != 0) {
      ExcludeNull(key.sk_attno - 1, nullptr);
    } else if ((key.sk_flags & SK_ISNULL) != 0) {
      return false;
    } else if ((key.sk_flags & SK_SEARCHARRAY) != 0) {
      return AddArray(key);
    } else {
      AddComparison(key, nullptr);
    }
    return true;
  }

  // Within a column, those that probably begin latest come first.
  std::span<const Bound* const> Sorted() const {
    const auto count = static_cast<std::size_t>(list_length(bounds_));
    auto** sorted = static_cast<const Bound**>(palloc(count * sizeof(void*)));
    for (int i = 0; i < list_length(bounds_); ++i) {
      sorted[i] = static_cast<KeyBound*>(list_nth(bounds_, i));
    }
    std::ranges::sort(sorted, sorted + count, {}, [](const Bound* bound) {
      return std::tuple(bound->column, bound->kind != Bound::Kind::kOneOf,
                        static_cast<const KeyBound*>(bound)->arguments == nullptr);
    });
    return {sorted, count};
  }

 private:
  bool Has(int column, int option) const { return (index_->rd_indoption[column] & option) != 0; }

  // An invalid type stands for the column's own.
  FmgrInfo* Comparison(int column, Oid left, Oid right) const {
    const Oid own = index_->rd_opcintype[column];
    left = OidIsValid(left) ? left : own;
    right = OidIsValid(right) ? right : own;
    if (left == own && right == own) {
      return index_getprocinfo(index_, static_cast<AttrNumber>(column + 1), BTORDER_PROC);
    }
    const Oid function = get_opfamily_proc(index_->rd_opfamily[column], left, right, BTORDER_PROC);
    if (!OidIsValid(function)) {
      elog(ERROR, "missing support function %d(%u,%u) for column %d of index \"%s\"", BTORDER_PROC,
           left, right, column + 1, RelationGetRelationName(index_));
    }
    auto* compare = static_cast<FmgrInfo*>(palloc(sizeof(FmgrInfo)));
    fmgr_info(function, compare);
    return compare;
  }

  KeyBound& NewBound(int column, const Bound* if_tied, Oid type = InvalidOid) {
    auto* bound = new (palloc(sizeof(KeyBound))) KeyBound;
    bound->column = column;
    bound->if_tied = if_tied;
    bound->compare = Comparison(column, InvalidOid, type);
    bounds_ = lappend(bounds_, bound);
    return *bound;
  }

  Bound::Kind NullSide(int column) const {
    return Has(column, INDOPTION_NULLS_FIRST) ? Bound::Kind::kLower : Bound::Kind::kUpper;
  }

  void ExcludeNull(int column, const Bound* if_tied) {
    KeyBound& bound = NewBound(column, if_tied);
    bound.kind = NullSide(column);
    bound.inclusive = false;
  }

  KeyBound& AddComparison(const ScanKeyData& key, const Bound* if_tied) {
    KeyBound& bound = NewBound(key.sk_attno - 1, if_tied, key.sk_subtype);
    bound.arguments = &key.sk_argument;
    if (key.sk_strategy != BTEqualStrategyNumber) {
      const bool greater = key.sk_strategy > BTEqualStrategyNumber;
      bound.kind =
          greater != Has(bound.column, INDOPTION_DESC) ? Bound::Kind::kLower : Bound::Kind::kUpper;
      bound.inclusive =
          key.sk_strategy != BTLessStrategyNumber && key.sk_strategy != BTGreaterStrategyNumber;
      if (bound.kind != NullSide(bound.column)) {
        ExcludeNull(bound.column, if_tied);
      }
    }
    return bound;
  }

  bool AddRow(const ScanKeyData* member) {
    KeyBound* last = nullptr;
    for (; (member->sk_flags & SK_ISNULL) == 0; ++member) {
      last = &AddComparison(*member, last);
      if ((member->sk_flags & SK_ROW_END) != 0) {
        return true;
      }
      // A tie is decided by the next column, and never in favor of the row by a null.
      last->inclusive = (member[1].sk_flags & SK_ISNULL) == 0;
    }
    return last != nullptr;
  }

  // Those that are not null, in the order of the index.
  std::span<Datum> SortedElements(const ScanKeyData& key) const {
    ArrayType* array = DatumGetArrayTypeP(key.sk_argument);
    int16 length = 0;
    bool by_value = false;
    char alignment = 0;
    get_typlenbyvalalign(ARR_ELEMTYPE(array), &length, &by_value, &alignment);
    Datum* elements = nullptr;
    bool* nulls = nullptr;
    int all = 0;
    deconstruct_array(array, ARR_ELEMTYPE(array), length, by_value, alignment, &elements, &nulls,
                      &all);
    std::size_t count = 0;
    for (int i = 0; i < all; ++i) {
      if (!nulls[i]) {
        elements[count++] = elements[i];
      }
    }
    const int column = key.sk_attno - 1;
    FmgrInfo* compare = Comparison(column, key.sk_subtype, key.sk_subtype);
    const auto before = [&](Datum a, Datum b) {
      const int order =
          DatumGetInt32(FunctionCall2Coll(compare, index_->rd_indcollation[column], a, b));
      return Has(column, INDOPTION_DESC) ? order > 0 : order < 0;
    };
    // Heapsort stays within the array whatever a user's comparison answers.
    if (!std::is_sorted(elements, elements + count, before)) {
      std::make_heap(elements, elements + count, before);
      std::sort_heap(elements, elements + count, before);
    }
    return {elements, count};
  }

  bool AddArray(const ScanKeyData& key) {
    const std::span<Datum> elements = SortedElements(key);
    if (elements.empty()) {
      return false;
    }
    KeyBound& bound = AddComparison(key, nullptr);
    bound.arguments = bound.kind == Bound::Kind::kUpper ? &elements.back() : elements.data();
    bound.values = bound.kind == Bound::Kind::kOneOf ? static_cast<int>(elements.size()) : 1;
    return true;
  }

  Relation index_;
  List* bounds_ = NIL;
};

}  // namespace

KeyBounds TranslateScanKeys(Relation index, std::span<ScanKeyData> keys) {
  KeyTranslator translator(index);
  const bool satisfiable =
      std::ranges::all_of(keys, [&](ScanKeyData& key) { return translator.Add(key); });
  return {translator.Sorted(), satisfiable};
}

}  // namespace pgquorum::fusion::server
