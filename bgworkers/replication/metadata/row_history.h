// pgquorum_internal.row_history: the recent updates and deletes of tables without a key
// (multimaster/keyless/history.h). Plain structures only; every function may raise.
#pragma once

#include "multimaster/keyless/history.h"

#include "bgworkers/replication/metadata/row_images.h"
#include "pgcommon/pg.h"

extern "C" {
#include "access/htup.h"
#include "utils/snapshot.h"
}

namespace pgquorum::replication::server {

struct HistoryEntry {
  keyless::Entry entry;
  // The texts of a removal's two rows (RowImage).
  Datum before = 0;
  Datum after = 0;
};

// False while the database has the SQL objects of release 0.2.0 or older.
bool HasRowHistory();

// Pending stamps stand for this transaction's.
void PutHistory(Oid table, const HistoryEntry& stored);
void DropHistory(uint64_t place);
// A list of HistoryEntry. `value` null: all of the table.
List* ReadHistory(Oid table, const keyless::Digest* value, Snapshot snapshot = nullptr);
// From the values of a row of the catalog, here or at another site, which `writer` has written.
// False: it is a mark.
bool ParseHistory(const Datum* values, const bool* nulls, const Stamp& writer, HistoryEntry& out);
inline constexpr int kHistoryColumns = 14;

enum class HistoryMark : uint8_t {
  kReplayed,  // newer changes need no replay if their row is there
  kSettled,   // every site has applied all changes of the table up to it
};
// Zero: there is none.
Stamp MarkOf(Oid table, HistoryMark mark);
// The caller has locked the table against writers.
void RaiseMark(Oid table, HistoryMark mark, const Stamp& stamp);

// Zero for a time that is older than replication.
Stamp StampFrom(int64_t time, int site);

}  // namespace pgquorum::replication::server
