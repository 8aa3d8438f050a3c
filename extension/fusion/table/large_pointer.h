// The value id in the TOAST pointer of a large value, as the executor gets it.
//
// A stored pointer names its chain by the first block. The executor's copy can outlive the
// segment: a PL/pgSQL variable keeps it across TRUNCATE or a rewrite, after which that block may
// begin another value. So each segment shifts its ids by an offset of its own, and a stale id
// names no block of the new segment.
//
// Include after extension/fusion/engine/engine.h.
#pragma once

#include "extension/fusion/engine/engine.h"

extern "C" {
#include "utils/rel.h"
}

namespace pgquorum::fusion::server {

// For a pointer that is handed to the executor.
Oid ValueIdOf(Relation rel, uint32_t head);
// Raises if the pointer is from an earlier segment of the table.
uint32_t HeadOfValue(Relation rel, Oid value_id);

// The table is emptied in place, which only the transaction that created its segment can do.
void InvalidateLargeValues(Relation rel);
// Before a table changes to another access method, which would take a stale pointer for its own
// and could crash on it. Raises if a running function may hold one.
void RefuseWhileLargeValuesAreHeld(Oid table);

}  // namespace pgquorum::fusion::server
