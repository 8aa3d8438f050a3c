// Hands the outcome of an upsert that was sent ahead (plan/upsert_node.h) to the access method.
#pragma once

#include "extension/sharding/protocol.h"

#include <optional>

namespace pgquorum::sharding {

struct UpsertedRow {
  enum class Outcome : uint8_t { kUnknown, kInserted, kConflicts };

  ResultRelInfo* target = nullptr;
  TupleTableSlot* row = nullptr;
  int lock = kNoRowLock;  // for the row that it conflicts with
  Outcome outcome = Outcome::kUnknown;
  ItemPointerData kept = {};  // the new row, or the one that it conflicts with
};

// The executor's next insert is that of this row, which the group has already. Until then, the
// target has no indexes to search, and no checks to repeat.
void ExpectInsert(const UpsertedRow& row);
// The row's tid, if one is expected.
std::optional<ItemPointerData> TakeExpectedInsert(Oid relation);
// At the end of the transaction.
void ForgetExpectedUpsert();

}  // namespace pgquorum::sharding
