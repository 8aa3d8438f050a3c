// Splits a query level into a fragment and the query that merges its rows. The merging query reads
// the fragment as its range table entry 1.
#pragma once

#include "extension/sharding/plan/locus.h"

namespace pgquorum::sharding {

struct Split {
  Query* fragment = nullptr;  // null: there is no such split
  Query* merge = nullptr;     // without a range table
};

// The fragment is the query itself, but for outputs that the coordinator can compute afterwards.
Split WholeQuery(Query* query, const Shipment& shipment);
// The rows that a chunk can contribute to LIMIT and OFFSET.
Node* LimitOfChunk(const Query* query);

// `from` has the query's FROM and the conditions that ship; `local` lists the others. Leaves as
// much as it can to the fragment.
Split SplitQuery(Query* query, const Query* from, List* local, const Colocation& colocation,
                 const Locus& locus);

// SELECT FROM the same tables, without conditions.
Query* FromClauseOf(const Query* query);
Node* AllOf(List* conditions);

}  // namespace pgquorum::sharding
