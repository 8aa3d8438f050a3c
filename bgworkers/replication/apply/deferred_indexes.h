// While a site joins, a transaction that at least doubles a table leaves out its non-unique indexes
// and builds them by sorting before it commits. Others never see an incomplete index: the
// transaction holds the table against writers, and those indexes against everyone.
#pragma once

#include "pgcommon/pg.h"

extern "C" {
#include "nodes/execnodes.h"
}

namespace pgquorum::replication::server {

// Call after ExecOpenIndices(), before rows are inserted. Never waits for a lock.
void DeferIndexesIfWorthwhile(ResultRelInfo* target);

// Call before the commit, and before anything that may read a table through its indexes.
void BuildDeferredIndexes();

// Call when a transaction begins: its predecessor may have failed.
void ForgetDeferredIndexes();

}  // namespace pgquorum::replication::server
