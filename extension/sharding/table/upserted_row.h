// Hands the outcome of an upsert that was sent ahead (plan/upsert_node.h) to the access method.
#pragma once

#include "extension/sharding/nodes.h"

namespace pgquorum::sharding {

struct UpsertedRow {
  enum class Outcome : uint8_t { kUnknown, kInserted, kConflicts };

  TupleTableSlot* row = nullptr;
  Outcome outcome = Outcome::kUnknown;
  ItemPointerData kept = {};  // the new row, or the one that it conflicts with
};

// The executor's next speculative insert is that of this row.
void ExpectUpsert(const UpsertedRow& row);
// Its outcome is unknown if none is expected.
UpsertedRow TakeExpectedUpsert(Oid relation);
// At the end of the transaction.
void ForgetExpectedUpsert();

}  // namespace pgquorum::sharding
