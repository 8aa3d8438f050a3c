// What a query planned on a standby instance does without a transaction id.
#pragma once

#include "pgcommon/pg.h"

extern "C" {
#include "access/htup.h"
#include "nodes/parsenodes.h"
}

namespace pgquorum::fusion::server {

// Sequences (sequences.cpp) and ON CONFLICT (upserts.h) call functions of ours, which behave as
// PostgreSQL's if the plan outlives a promotion.
Query* RewriteForStandby(Query* query);
// For other transactions: currval() and lastval() still know what the session drew on the standby.
void RewriteAfterPromotion(Query* query);
bool HasDrawnValues();
void EndTransactionOfSequences();
// For DISCARD, and when a pooled session changes its client.
void ForgetDrawnValues();
// An SQL function that the planner would inline behind those rewrites.
bool MustNotBeInlined(HeapTuple function);

}  // namespace pgquorum::fusion::server
