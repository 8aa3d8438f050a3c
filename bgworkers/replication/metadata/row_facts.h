// What a site knows of a replicated row without a column of its own in the table: its key as bytes,
// who wrote it when (from the commit timestamp of the transaction that did), and its tombstone.
//
// Plain structures and PostgreSQL's memory only: every function here may raise an error.
#pragma once

#include "multimaster/clock/hlc.h"

#include "pgcommon/pg.h"

extern "C" {
#include "access/htup.h"
#include "access/xlogdefs.h"
#include "datatype/timestamp.h"
#include "executor/tuptable.h"
#include "nodes/lockoptions.h"
#include "pg_config_manual.h"
#include "utils/rel.h"
#include "utils/snapshot.h"
}

namespace pgquorum::replication::server {

// Stamp of a row that a joining site has copied and whose own stamp nobody knows any more.
inline constexpr TimestampTz kBeforeReplication = 1;
// Prefix of the messages in which the guard tells the decoder what a statement overwrote.
inline constexpr char kMessagePrefix[] = "pgquorum";

struct Key {
  Oid index;
  int count;
  AttrNumber columns[INDEX_MAX_KEYS];

  bool Has(AttrNumber column) const;
};

struct RowStamp {
  bool own_transaction;  // written by the transaction that asks
  TimestampTz time;      // zero: unknown, before anything was replicated
  uint16_t site;         // zero: this one
};

bool IsReplicated(Relation relation);
// In the catalogue. With its guard disabled, this site sends nothing of it and takes what comes.
bool IsRegistered(Oid relation);
// See table_key.h. That of a table without a key has no index and no columns.
Key KeyOf(Relation relation);
// At the places of their columns. Null if one of them is.
Datum* KeyValuesOf(Relation relation, const Key& key, HeapTuple tuple);
bytea* KeyBytes(Relation relation, const Key& key, const Datum* values);
bytea* KeyBytes(Relation relation, const Key& key, HeapTuple tuple);
// The reverse: puts the key's values at the places of their columns. Raises for bytes that are no
// key of the table.
void KeyValues(Relation relation, const Key& key, const bytea* bytes, Datum* values);
// Whether the snapshot shows a row with the key among `values`, which are in the places of their
// columns. `lock` is for the index, and stays; the row gets none.
bool FindByKey(Relation leaf, const Key& key, const Datum* values, Snapshot snapshot, LOCKMODE lock,
               TupleTableSlot* row);
// Locks the row with the key of `wanted`, after waiting for whoever is writing it. The executor's
// RelationFindReplTupleByIndex() does that for a primary key only.
bool LockByKey(Relation leaf, const Key& key, LockTupleMode mode, TupleTableSlot* wanted,
               TupleTableSlot* row);
// Whether the table, or one of its partitions, has the row, as the snapshot shows it. `leaf` is
// where it is, opened with a lock for reading that stays; `row` is made for it.
bool FindRow(Relation table, const bytea* key, Snapshot snapshot, Relation* leaf,
             TupleTableSlot** row);

// Tells a note that a row was meant from one that no row came of.
uint64_t KeyHash(const bytea* key);

RowStamp StampOf(TransactionId writer);
// Of a row that was read from a table.
TransactionId WriterOf(TupleTableSlot* row);
// As the cores want it; `own_transaction` for what this transaction has written. Zero: unknown.
Stamp StampHere(const RowStamp& stamp, uint16_t own_site, const Stamp& own_transaction);

// Whether there is one; fills `stamp`.
bool FindTombstone(Oid relation, bytea* key, RowStamp* stamp);
// Writes it, stamped with this transaction. `stamp`: that of one which applies, zero for a user's,
// which is newer than all. Raises 40001 when a newer one has come meanwhile.
void PutTombstone(Oid relation, bytea* key, uint16_t own_site = 0, const Stamp& stamp = Stamp());

// The replication origin under which changes of `site` are applied in this database.
void OriginName(uint16_t site, char* out, std::size_t size);

// Where the local clock is at or behind `time`, a commit would be older than what it has seen.
bool ClockIsPast(TimestampTz time);

}  // namespace pgquorum::replication::server
