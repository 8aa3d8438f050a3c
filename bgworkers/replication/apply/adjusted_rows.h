// Rows that are in their tables, but not as they were written: a foreign key's action has cleared a
// reference, or they have returned in a transaction with another row's commit timestamp. Their row
// metadata has the write itself, and pgquorum_internal.adjusted_row lists them.
#pragma once

#include "pgcommon/pg.h"

extern "C" {
#include "access/genam.h"
#include "access/table.h"
#include "nodes/pg_list.h"
#include "utils/snapmgr.h"
}

namespace pgquorum::replication::server {

// False until the extension has been updated from release 0.2.0.
bool CanAdjustRows();

// `reference`: HashOfReference() of the one that is cleared, or zero.
void NoteAdjusted(Oid table, bytea* key, int64_t reference);
void ForgetAdjusted(Oid table, bytea* key);

// Lists of ListedRow, as everybody sees them now.
struct ListedRow {
  Oid table;
  bytea* key;
};
List* RowsThatCleared(int64_t reference);
// `key` null: all of the table.
List* DisplacedRowsOf(Oid table, const bytea* key);

// A table or index of pgquorum_internal; invalid if there is none.
Oid CatalogNamed(const char* name);

// Calls `visit(catalog, tuple)` for what everybody sees of it now.
template <typename F>
void ForEachEntry(const char* catalog, const char* index, int count, ScanKey keys, F visit) {
  Relation entries = table_open(CatalogNamed(catalog), AccessShareLock);
  Snapshot snapshot = RegisterSnapshot(GetLatestSnapshot());
  SysScanDesc scan = systable_beginscan(entries, CatalogNamed(index), true, snapshot, count, keys);
  while (HeapTuple tuple = systable_getnext(scan)) {
    visit(entries, tuple);
  }
  systable_endscan(scan);
  UnregisterSnapshot(snapshot);
  table_close(entries, AccessShareLock);
}

// Whether a table of pgquorum_internal exists and has pages. Cheap enough for every statement.
bool CatalogMayHaveRows(const char* name);

// A statement on pgquorum's own tables, whoever the current user is.
void RunOnCatalog(const char* statement, int count, Oid* types, Datum* values);

}  // namespace pgquorum::replication::server
