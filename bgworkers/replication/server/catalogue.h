// Tables of pgquorum_internal that are read for every row or commit, without SQL. Everything here
// may raise.
#pragma once

#include "extension/pg/pg.h"

extern "C" {
#include "access/genam.h"
#include "executor/tuptable.h"
#include "utils/rel.h"
}

namespace pgquorum::replication::server {

enum class Catalogue : uint8_t { kTombstone, kRowState, kReplicatedTable, kGroup };

Relation OpenCatalogue(Catalogue catalogue, LOCKMODE lock);

// Over a catalogue whose primary key is a table's oid, and then perhaps the key of one of its rows.
// Its locks stay until the transaction ends: the next row needs them again.
struct CatalogueScan {
  Relation table;
  Relation index;
  IndexScanDesc scan;
  TupleTableSlot* slot;
  Snapshot latest;  // taken for this scan

  // Valid until the next call; null at the end.
  HeapTuple Next() const;
  void End() const;
};
// `key` null: all entries of `relation`. `snapshot` null: as everybody sees it now.
CatalogueScan ScanCatalogue(Catalogue catalogue, Oid relation, const bytea* key,
                            Snapshot snapshot = nullptr);

// Sites that a commit waits for, this one included, unless its session says otherwise.
int WriteQuorumOfGroup();

}  // namespace pgquorum::replication::server
