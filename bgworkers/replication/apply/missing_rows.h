// Two workers may find nothing of a row at the same time, when one is about to insert it and the
// other to note its deletion: there is no row that they could lock. So each looks again once its
// own write can be seen, and at least one of them learns of the other.
#pragma once

#include "pgcommon/pg.h"

extern "C" {
#include "utils/rel.h"
}

#include "bgworkers/replication/apply/apply_row.h"
#include "bgworkers/replication/apply/execution.h"
#include "bgworkers/replication/metadata/row_facts.h"

namespace pgquorum::replication::server {

// Most rows that come are new, and nobody else writes: that is cheaper to find out.
struct Solitude {
  uint64_t next = 0;  // transaction id; zero: somebody was writing
};
// Before it is looked up what is known of a row.
Solitude LookAround();
// Whether nobody else had a transaction that writes, nor has begun one since.
bool StillAlone(const Solitude& alone);

// After `run.remote` was `written` where there was no row, or else at most a deletion noted.
// Raises 40001 when the decision was made without knowing what another has written: the
// transaction is then applied again.
void CheckNobodyElse(const ApplyContext& context, Relation relation, const Key& key, bytea* bytes,
                     bool written, Execution& run);

}  // namespace pgquorum::replication::server
