// What a worker needs to run its share as the leader would: plan, parameters, snapshot, user and
// settings.
//
// Include after extension/fusion/engine/engine.h.
#pragma once

extern "C" {
#include "executor/execdesc.h"
#include "lib/stringinfo.h"
}

namespace pgquorum::fusion::server {

// The request's first bytes. All members run one architecture, as streaming replication demands.
struct ShareHeader {
  uint32_t share;
  uint32_t shares;
  Oid database;
  Oid session_user;
  Oid user;
  int security_context;
  uint64_t scn;
  TimestampTz transaction_start;
  TimestampTz statement_start;
};

// Of the plan below a Gather node; its header has share 0.
StringInfo MakeShareRequest(Plan* plan, EState* state, uint32_t shares);

// In a worker with a transaction. Takes on the leader's settings and user, and starts the executor.
// Raises, also if a table is locked: a wait here would be one that no deadlock detector sees.
QueryDesc* StartShare(StringInfo request);

// Makes the plan's parallel-aware scans read those of the `shares` that are in the set.
void RestrictScans(PlanState* plan, uint32_t shares, uint32_t set);

}  // namespace pgquorum::fusion::server
