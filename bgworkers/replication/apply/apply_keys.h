// Which rows a change writes, and which ones it refers to, as numbers: what transactions are
// compared by before several of them are applied at the same time (core/stream/apply_scheduler.h).
// Two rows with one number wait for each other, nothing worse.
#pragma once

#include <cstddef>
#include <cstdint>
#include <vector>

#include "multimaster/change/record.h"

namespace pgquorum::replication::server {

// A foreign key of a table: where its values are in the table's rows.
struct Reference {
  uint64_t table = 0;                // the other one
  std::vector<std::size_t> columns;  // in the order of its key
};

// As they are here now; none when the table cannot be looked at at once. Those that do not name the
// other table's key are there as well, and meet nothing. Outside of a transaction, or in one.
void FindReferences(const RelationRecord& table, std::vector<Reference>& references);

uint64_t NumberOf(const RelationRecord& table, const RowRecord& row);
// Of the row that `row` refers to; 0: none.
uint64_t NumberOf(const Reference& reference, const RowRecord& row);

}  // namespace pgquorum::replication::server
