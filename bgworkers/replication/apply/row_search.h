// Finds the rows of a table without a key that have given values: through any index that helps,
// else by a scan. A transaction that has searched as much as a few scans cost maps the whole table
// instead, in about 20 bytes a row, so that a bulk change takes linear time.
#pragma once

#include "bgworkers/replication/metadata/row_images.h"
#include "pgcommon/pg.h"

extern "C" {
#include "access/genam.h"
#include "access/relscan.h"
}

namespace pgquorum::replication::server {

struct LeafSearches;

// By the active snapshot. A map lacks what other transactions have committed since it was made.
// Plain memory: errors jump over it.
class RowSearch {
 public:
  // `wanted`: the values, or null if only their digest is known. Each match is put into `found`.
  RowSearch(Relation leaf, const keyless::Digest& digest, TupleTableSlot* wanted,
            TupleTableSlot* found);
  bool Next();
  void End();

 private:
  void BeginIndexScan();
  bool NextCandidate();
  bool NextMapped();

  Relation leaf_;
  keyless::Digest digest_;
  TupleTableSlot* wanted_;
  TupleTableSlot* found_;
  RowPrinter printer_;
  LeafSearches* searches_;
  IndexScanDesc index_scan_ = nullptr;
  TableScanDesc table_scan_ = nullptr;
  uint32_t* link_ = nullptr;  // to the next candidate in the map
};

// After this transaction has written a row.
void NoteWrittenRow(Relation leaf, TupleTableSlot* row);
// Maps that are made from now on have every row.
void ForgetRowMaps();

}  // namespace pgquorum::replication::server
