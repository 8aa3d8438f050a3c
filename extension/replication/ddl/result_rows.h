// Rows of a set-returning function.
#pragma once

#include <algorithm>
#include <initializer_list>

#include "pgcommon/pg.h"

extern "C" {
#include "funcapi.h"
}

namespace pgquorum::replication::server {

// After InitMaterializedSRF(). Up to four fields, none of them null.
inline void ReturnRow(FunctionCallInfo fcinfo, std::initializer_list<Datum> fields) {
  constexpr int kMostFields = 4;
  Datum values[kMostFields] = {};
  bool nulls[kMostFields] = {};
  std::ranges::copy(fields, values);
  auto* result = reinterpret_cast<ReturnSetInfo*>(fcinfo->resultinfo);
  tuplestore_putvalues(result->setResult, result->setDesc, values, nulls);
}

}  // namespace pgquorum::replication::server
