// What is kept beside rows (core/conflict/kept.h): the table that holds it, and rows of tables in
// the form in which the cores take them.
//
// C++ values here live in static memory of their users: every function may raise an error.
#pragma once

#include <string>
#include <vector>

#include "multimaster/conflict/kept.h"

#include "pgcommon/pg.h"

extern "C" {
#include "access/genam.h"
#include "executor/tuptable.h"
#include "storage/itemptr.h"
#include "utils/rel.h"
}

#include "bgworkers/replication/metadata/catalogue.h"
#include "bgworkers/replication/metadata/row_facts.h"
#include "bgworkers/replication/metadata/table_rules.h"

namespace pgquorum::replication::server {

// One row of pgquorum_internal.row_state; `state` is of the current memory context.
struct KeptRow {
  bool found;
  ItemPointerData place;
  TransactionId writer;  // of the row that it is about, zero: of none
  TransactionId author;  // who wrote it down
  bytea* state;
};

// Without a snapshot, as everybody sees it now.
KeptRow FindKept(Oid relation, bytea* key, Snapshot snapshot = nullptr);
// The same, locked until the end of the transaction: where there is no row that could be.
KeptRow LockKept(Oid relation, bytea* key);
// `settled`: there is nothing in it any more that could be forgotten.
void PutKept(const KeptRow& old, Oid relation, bytea* key, TransactionId writer,
             const std::string& state, bool settled);
void DropKept(const KeptRow& old);

// All that is kept beside the rows of a table. `key` and `kept` are of the current memory context.
struct KeptScan {
  CatalogueScan states;
  MemoryContext memory;  // what the scan keeps between rows is there
};
KeptScan BeginKeptScan(Oid relation, Snapshot snapshot);
bool NextKept(const KeptScan& scan, bytea** key, KeptRow* kept);
void EndKeptScan(const KeptScan& scan);

// For the cores. `own_transaction`: the stamp of what this transaction has written.
void TakeKept(const KeptRow& kept, uint16_t own_site, const Stamp& own_transaction, Kept& out);

// The parts of a row that the cores want. With `texts`, plain columns as text; without, nulls.
// Counters are always there as text.
void TakeRow(const TableRules& rules, TupleDesc descriptor, const Datum* values, const bool* nulls,
             bool texts, TableRow& out);
// The same, with texts, for a row of the table, and who has written it.
void TakeStoredRow(const TableRules& rules, TupleTableSlot* row, uint16_t own_site,
                   const Stamp& own_transaction, TableRow& out);

}  // namespace pgquorum::replication::server
