// Reads a row as it was written, also if it is displaced or adjusted.
#pragma once

#include "bgworkers/replication/apply/execution.h"
#include "bgworkers/replication/metadata/catalogue.h"
#include "pgcommon/exact_text.h"
#include "pgcommon/pg.h"

extern "C" {
#include "utils/snapmgr.h"
}

namespace pgquorum::replication::server {

// What all that the active snapshot knows of a row says it is, without a lock or a write. Raises.
struct ComposedRow {
  bool live;      // then `run.remote` has it
  bool in_table;  // then `run.local` has what the table shows
  Stamp stamp;
};
ComposedRow ComposeRow(uint16_t own_site, Relation relation, bytea* bytes, Execution& run);

// Calls `work(run, row)` with what the latest snapshot knows of the row, as the table's owner.
template <typename F>
void WithComposedRow(Relation leaf, bytea* key, F work) {
  const uint16_t own_site = FactsOfGroup().own_site;
  const int level = pg::BeginPlainOutput();
  PushActiveSnapshot(GetLatestSnapshot());
  Execution run = BeginExecutionWithoutTriggers(leaf);
  work(run, ComposeRow(own_site, leaf, key, run));
  EndExecution(run);
  PopActiveSnapshot();
  pg::EndPlainOutput(level);
}

}  // namespace pgquorum::replication::server
