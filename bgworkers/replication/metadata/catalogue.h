// Tables of pgquorum_internal that are read for every row or commit, without SQL. Everything here
// may raise.
#pragma once

#include "pgcommon/pg.h"

extern "C" {
#include "access/genam.h"
#include "access/transam.h"
#include "datatype/timestamp.h"
#include "executor/tuptable.h"
#include "nodes/lockoptions.h"
#include "utils/rel.h"
}

namespace pgquorum::replication::server {

enum class Catalogue : uint8_t { kTombstone, kRowState, kReplicatedTable, kGroup, kRowHistory };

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

// A tombstone or a row's state, in the current memory context.
inline constexpr int kMostEntryColumns = 5;
struct Entry {
  HeapTuple tuple;  // null: there is none
  Datum values[kMostEntryColumns];
};
Entry CopyEntry(Relation table, HeapTuple tuple);
// `snapshot` null: as everybody sees it now.
Entry FindEntry(Catalogue catalogue, Oid relation, const bytea* key, Snapshot snapshot = nullptr);
// Until the transaction ends. False: somebody has changed or removed it since, or has it and was
// not waited for.
bool LockEntry(Catalogue catalogue, ItemPointerData place, LockWaitPolicy waiting);
// Inserts an entry for a row of `relation`, or puts it in the place of the one at `old`. The only
// way into tombstones and row states, as FindEntry() counts on it.
void PutEntry(Catalogue catalogue, Oid relation, const ItemPointerData* old, Datum* values);

// What writers need to know of the group.
struct GroupFacts {
  int write_quorum = 1;  // sites that a commit waits for, this one included, by default
  uint16_t own_site = 0;
  // Every site has applied all that is not newer; 0: not found out yet.
  TimestampTz stable_line = 0;
  List* writers = NIL;  // numbers of the sites that there have been until then
  bool takes_writes = true;
  // Sites that this one is a physical copy of, the oldest first: what was written here without an
  // origin, by a transaction before `end`, is theirs.
  struct Forebear {
    uint16_t site;
    FullTransactionId end;
  };
  int forebear_count = 0;
  Forebear* forebears = nullptr;
};
// Valid until the next call.
const GroupFacts& FactsOfGroup();

}  // namespace pgquorum::replication::server
