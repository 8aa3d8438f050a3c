// Decides what a row with metadata (metadata/kept_rows.h) is to be, from what is known of it here
// and what has come. It writes nothing: apply_kept.h does.
#pragma once

#include <string>

#include "multimaster/conflict/kept.h"

#include "bgworkers/replication/apply/missing_rows.h"
#include "bgworkers/replication/metadata/kept_rows.h"
#include "bgworkers/replication/metadata/marked_rows.h"
#include "pgcommon/pg.h"

namespace pgquorum::replication::server {

// Outlives errors; one row at a time.
struct ApplyWork {
  Kept kept;
  TableRow here;
  TableRow incoming;  // the row as it came, by this site's columns
  TableRow before;    // what its writer had overwritten
  TableRow result;
  RowState local;
  RowState knowledge;  // of another site, in place of a change
  Stamp tombstone;     // of tables whose deletions are remembered by themselves; else zero
  Change change;
  Decision decision;
  bool displaced;  // what became of it
  Status failure;  // of the conflict function
  std::string bytes;
  crdt::FoldTable folds;
};

struct ApplyFacts {
  const ApplyContext* context;
  const TableRules* rules;
  Relation relation;
  const Key* key;
  const RelationRecord* remote;  // null: knowledge came, not a change
  const RowRecord* row;
  Marks marks;  // that came, of a table with column-level merging
  int columns;
  bool kept;
  bool live;
  bool whole;  // columns of several writes do not fit together: the newest as a whole
  Solitude alone = {};
  bool only_reads = false;
};

ApplyWork& KeptWork();

// Reads the row and its metadata, and locks them unless `facts.only_reads`. Raises.
void TakeHere(ApplyWork& work, ApplyFacts& facts, bytea* bytes, Execution& run, KeptRow& kept);
// Then fills `work.decision`, and `run.remote` if the row is live. Raises.
void DecideRow(ApplyWork& work, ApplyFacts& facts, Relation relation, Execution& run);
// Whether the metadata has to be written; it is in `work.bytes` then. `shown`: beside
// `work.result`.
Result<bool> StateToKeep(ApplyWork& work, const ApplyFacts& facts, bool shown);

}  // namespace pgquorum::replication::server
