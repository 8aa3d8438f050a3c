#include "extension/fusion/index/index_store.h"

#include <algorithm>
#include <cstring>

extern "C" {
#include "access/genam.h"
#include "access/nbtree.h"
#include "miscadmin.h"
#include "utils/fmgroids.h"
}

#include "pgcommon/guard.h"

namespace pgquorum::fusion::server {
namespace {

// What is searched for travels as a view of the search, less the last byte: no tuple's length is
// odd.
constexpr std::size_t kSearchBytes = sizeof(ServerKeyOrder::Search) - 1;
static_assert(kSearchBytes % 2 != 0);

bool IsSearch(std::string_view key) {
  return key.size() == kSearchBytes;
}

// Comparisons of numbers: what they do cannot fail.
bool CannotRaise(Oid function) {
  constexpr Oid kPlain[] = {F_BTINT2CMP,  F_BTINT4CMP,  F_BTINT8CMP,  F_BTINT24CMP, F_BTINT42CMP,
                            F_BTINT28CMP, F_BTINT82CMP, F_BTINT48CMP, F_BTINT84CMP, F_BTOIDCMP};
  return std::find(std::begin(kPlain), std::end(kPlain), function) != std::end(kPlain);
}

}  // namespace

ServerKeyOrder::ServerKeyOrder(Engine& engine, Relation index)
    : engine_(engine),
      desc_(RelationGetDescr(index)),
      column_count_(IndexRelationGetNumberOfKeyAttributes(index)) {
  for (int i = 0; i < column_count_; ++i) {
    FmgrInfo* compare = index_getprocinfo(index, static_cast<AttrNumber>(i + 1), BTORDER_PROC);
    int16 option = index->rd_indoption[i];
    columns_[i] = {compare, index->rd_indcollation[i], (option & INDOPTION_DESC) != 0,
                   (option & INDOPTION_NULLS_FIRST) != 0};
    plain_ = plain_ && CannotRaise(compare->fn_oid);
  }
}

template <typename F>
bool ServerKeyOrder::Guard(F body) {
  Status status = CallOperatorClass(engine_, body);
  if (!status.ok()) {
    Fail(std::move(status));
    return false;
  }
  return true;
}

int ServerKeyOrder::CompareColumn(const Column& column, FmgrInfo* compare, Datum a, bool a_null,
                                  Datum b, bool b_null) {
  if (a_null || b_null) {
    int compared = a_null == b_null ? 0 : a_null ? 1 : -1;
    return column.nulls_first ? -compared : compared;
  }
  int32 compared = DatumGetInt32(FunctionCall2Coll(compare, column.collation, a, b));
  int sign = compared < 0 ? -1 : compared > 0 ? 1 : 0;
  return column.descending ? -sign : sign;
}

int ServerKeyOrder::ColumnsOf(IndexTuple key) const {
  int left = key->t_tid.ip_posid;
  return left == 0 ? column_count_ : std::min(left, column_count_);
}

ServerKeyOrder::Operand ServerKeyOrder::OperandOf(IndexTuple stored, int column) const {
  bool null = false;
  const Datum value = index_getattr(stored, column + 1, desc_, &null);
  return {columns_[column].compare, value, null};
}

int ServerKeyOrder::CompareWithOperand(IndexTuple stored, int column,
                                       const Operand& operand) const {
  const Operand own = OperandOf(stored, column);
  return CompareColumn(columns_[column], operand.compare, own.value, own.null, operand.value,
                       operand.null);
}

int ServerKeyOrder::CompareWithKeys(const Search& search, IndexTuple stored) const {
  int there = ColumnsOf(stored);
  for (int i = 0; i < search.count; ++i) {
    if (i == there) {
      return 1;
    }
    int compared = -CompareWithOperand(stored, i, search.keys[i]);
    if (compared != 0) {
      return compared;
    }
  }
  return 0;
}

int ServerKeyOrder::CompareTuples(IndexTuple search, IndexTuple stored) const {
  int count = ColumnsOf(search);
  int there = ColumnsOf(stored);
  for (int i = 0; i < count; ++i) {
    if (i == there) {
      return 1;
    }
    bool a_null = false;
    bool b_null = false;
    Datum a = index_getattr(search, i + 1, desc_, &a_null);
    Datum b = index_getattr(stored, i + 1, desc_, &b_null);
    int compared = CompareColumn(columns_[i], columns_[i].compare, a, a_null, b, b_null);
    if (compared != 0) {
      return compared;
    }
  }
  return 0;
}

int ServerKeyOrder::Compare(std::string_view search, std::string_view stored) {
  IndexTuple tuple = TupleOf(stored);
  int compared = 0;
  if (IsSearch(search)) {
    const auto& wanted = *reinterpret_cast<const Search*>(search.data());
    if (wanted.plain) {
      compared = CompareWithKeys(wanted, tuple);
    } else {
      Guard([&] { compared = CompareWithKeys(wanted, tuple); });
    }
  } else if (plain_) {
    compared = CompareTuples(TupleOf(search), tuple);
  } else {
    Guard([&] { compared = CompareTuples(TupleOf(search), tuple); });
  }
  return compared;
}

std::string ServerKeyOrder::Separator(std::string_view left, std::string_view right) {
  IndexTuple a = TupleOf(left);
  IndexTuple b = TupleOf(right);
  IndexTuple cut = nullptr;
  // The columns up to the first that differs, without the included ones.
  bool done = Guard([&] {
    int keep = 1;
    for (; keep < column_count_; ++keep) {
      bool a_null = false;
      bool b_null = false;
      Datum a_value = index_getattr(a, keep, desc_, &a_null);
      Datum b_value = index_getattr(b, keep, desc_, &b_null);
      const Column& column = columns_[keep - 1];
      if (CompareColumn(column, column.compare, a_value, a_null, b_value, b_null) != 0) {
        break;
      }
    }
    if (keep < desc_->natts) {
      cut = index_truncate_tuple(desc_, b, keep);
      cut->t_tid.ip_posid = static_cast<OffsetNumber>(keep);
    }
  });
  if (!done || cut == nullptr || IndexTupleSize(cut) > right.size()) {
    return std::string(right);
  }
  std::string key(KeyOf(cut));
  pfree(cut);
  return key;
}

std::string_view ServerKeyOrder::SearchFor(Search& search) {
  search.plain = std::all_of(search.keys, search.keys + search.count,
                             [](const Operand& key) { return CannotRaise(key.compare->fn_oid); });
  return {reinterpret_cast<const char*>(&search), kSearchBytes};
}

IndexTuple FormKey(Relation index, Datum* values, bool* nulls) {
  IndexTuple tuple = index_form_tuple(RelationGetDescr(index), values, nulls);
  memset(&tuple->t_tid, 0, sizeof(tuple->t_tid));
  return tuple;
}

}  // namespace pgquorum::fusion::server
