// What a publication sends of one table: made from the table's view, as of the position in the log
// that is being decoded. PostgreSQL's memory only; every function may raise an error.
#pragma once

#include "pgcommon/pg.h"

extern "C" {
#include "access/htup.h"
#include "access/tupconvert.h"
#include "executor/executor.h"
#include "utils/relcache.h"
}

namespace pgquorum::replication::publication {

struct PublishedColumn {
  const char* name;
  Oid type;
  int32 modifier;
  bool key;
  ExprState* value;
  Oid text_output;
  Oid binary_output;
};

struct PublishedTable {
  Oid relation;  // whose rows these are: the table, or a partition of it. First, as it is the key
  bool current;  // false: something of it has changed since
  bool announced;
  MemoryContext context;
  Oid view;  // invalid: the publication has nothing of this table
  Oid table;
  const char* schema;
  const char* name;
  const char* operations;  // letters of insert, update, delete, truncate
  TupleDesc descriptor;    // the table's
  TupleConversionMap* from_partition;
  EState* execution;
  ExprState* filter;  // null: all rows
  int column_count;
  PublishedColumn* columns;
  TupleTableSlot* old_row;
  TupleTableSlot* new_row;
};

// The view of a table: what system.create_publication() makes.
inline constexpr char kViewName[] = "published_%u_%u";  // publication, table

// As pgquorum_internal.publication_id(), at the position that is being decoded.
Oid PublicationId(const char* name);

// Fills all but `relation`, `context` and `announced`.
void Prepare(PublishedTable& published, Oid publication, Relation relation);

bool Sends(const PublishedTable& published, char operation);

// `row` as one of the table, with what it does not hold itself taken from `old` (may be null).
void Fill(const PublishedTable& published, HeapTuple row, TupleTableSlot* old, TupleTableSlot* out);

// Whether the publication has this row.
bool Matches(const PublishedTable& published, TupleTableSlot* row);

}  // namespace pgquorum::replication::publication
