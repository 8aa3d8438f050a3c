// Sites that have left for good, whose parts of replicated values are folded into one: as the sites
// of the group have agreed (sql/replication/replication_folding.sql).
#pragma once

#include "multimaster/crdt/types.h"

#include "pgcommon/pg.h"

namespace pgquorum::crdt_types {

struct AgreedFolds {
  crdt::FoldTable known;   // what merges need: values of other sites may have folded them
  crdt::FoldTable in_use;  // the first of them: every site knows them, so that values may be folded
};

// Reads the catalogue where that has changed. Raises; valid until the next call.
const AgreedFolds& Folds();
// Makes a copy of `known` complete. Raises.
void TakeFolds(crdt::FoldTable& known);

}  // namespace pgquorum::crdt_types
