// Building result rows of set-returning functions from the plain structures of shared memory.
//
// Nothing here owns memory: PostgreSQL's calls may raise at any point.
#pragma once

#include "pgcommon/pg.h"

extern "C" {
#include "catalog/pg_type.h"
#include "funcapi.h"
#include "utils/builtins.h"
#include "utils/pg_lsn.h"
#include "utils/timestamp.h"
}

#include <algorithm>
#include <string_view>

namespace pgquorum::api {

// One row under construction; columns are added from left to right. What is unknown becomes NULL.
//
// The SQL objects may be of an older or a newer version than the library: they are the primary's,
// and while a cluster is upgraded its nodes run both. So columns are only ever added behind the
// others: what the function does not declare is left out, and what this library does not know is
// NULL.
class Row {
 public:
  void Null() { Add(InvalidOid, 0); }
  void Bool(bool value) { Add(BOOLOID, BoolGetDatum(value)); }
  void Int(int32_t value) { Add(INT4OID, Int32GetDatum(value)); }
  void Long(uint64_t value) { Add(INT8OID, Int64GetDatum(static_cast<int64_t>(value))); }
  // NULL for the empty text.
  void Text(std::string_view value) {
    if (value.empty()) {
      Null();
    } else {
      Add(TEXTOID,
          PointerGetDatum(cstring_to_text_with_len(value.data(), static_cast<int>(value.size()))));
    }
  }
  // NULL for zero: "none".
  void LongOrNull(uint64_t value) { value == 0 ? Null() : Long(value); }
  void Lsn(uint64_t value) { value == 0 ? Null() : Add(PG_LSNOID, LSNGetDatum(value)); }
  void Time(int64_t value_us) {
    value_us == 0 ? Null() : Add(TIMESTAMPTZOID, TimestampTzGetDatum(value_us));
  }
  // 16 hexadecimal digits; NULL for zero.
  void Id(uint64_t value);
  // NULL for a negative value: "unknown".
  void SignedOrNull(int64_t value) {
    if (value < 0) {
      Null();
    } else {
      Add(INT8OID, Int64GetDatum(value));
    }
  }

  void PutInto(ReturnSetInfo* result) {
    const int declared = result->setDesc->natts;
    for (int i = 0; i < std::min(count_, declared); ++i) {
      const Oid type = TupleDescAttr(result->setDesc, i)->atttypid;
      if (!nulls_[i] && types_[i] != type) {
        elog(ERROR, "column %d is of type %u, the function declares %u", i + 1, types_[i], type);
      }
    }
    while (count_ < declared) {
      Null();
    }
    tuplestore_putvalues(result->setResult, result->setDesc, values_, nulls_);
    count_ = 0;
  }

 private:
  static constexpr int kMaxColumns = 48;

  // No type: NULL.
  void Add(Oid type, Datum value) {
    if (count_ == kMaxColumns) {
      elog(ERROR, "too many columns");
    }
    types_[count_] = type;
    values_[count_] = value;
    nulls_[count_++] = !OidIsValid(type);
  }

  Oid types_[kMaxColumns];
  Datum values_[kMaxColumns];
  bool nulls_[kMaxColumns];
  int count_ = 0;
};

// Prepares the result of a set-returning function.
inline ReturnSetInfo* BeginRows(FunctionCallInfo fcinfo) {
  InitMaterializedSRF(fcinfo, 0);
  return reinterpret_cast<ReturnSetInfo*>(fcinfo->resultinfo);
}

}  // namespace pgquorum::api
