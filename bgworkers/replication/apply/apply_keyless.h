// One change of a table without a key (multimaster/keyless/history.h).
#pragma once

#include "multimaster/change/record.h"

#include "bgworkers/replication/apply/apply_row.h"
#include "pgcommon/pg.h"

extern "C" {
#include "utils/rel.h"
}

namespace pgquorum::replication::server {

// `leaf`: the table, or the partition that `row.image` belongs to. Does nothing if a copy has
// brought the change.
RowOutcome ApplyKeylessRow(const ApplyContext& context, Relation leaf, const RelationRecord& remote,
                           const RowRecord& row);

}  // namespace pgquorum::replication::server
