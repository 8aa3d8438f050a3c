// What a query planned on a standby instance does without a transaction id.
#pragma once

#include "pgcommon/pg.h"

extern "C" {
#include "nodes/parsenodes.h"
}

namespace pgquorum::fusion::server {

// Identity columns and ON CONFLICT (upserts.h) call functions of ours, which behave
// as PostgreSQL's if the plan outlives a promotion.
Query* RewriteForStandby(Query* query);
// In the postmaster.
void WrapSequencesOfInstance();
// For DISCARD, and when a pooled session changes its client.
void ForgetDrawnValues();

}  // namespace pgquorum::fusion::server
