// What identifies a row of a table without a key: the texts of all values that are sent, in the
// order of their columns' names. That needs no equality operator, and is the same at every site.
//
// Plain structures and PostgreSQL's memory only: every function here may raise an error.
#pragma once

#include "multimaster/keyless/history.h"

#include "pgcommon/exact_text.h"
#include "pgcommon/pg.h"

extern "C" {
#include "executor/tuptable.h"
#include "utils/rel.h"
}

namespace pgquorum::replication::server {

struct RowTexts {
  int count;
  char** values;  // null for SQL null
};
keyless::Digest DigestOf(const RowTexts& texts);
// As text[].
Datum ArrayOf(const RowTexts& texts);
RowTexts TextsIn(Datum array);

struct RowImage {
  keyless::Digest digest = {};
  Datum texts = 0;  // text[]; zero: there is no row, or only its digest is known
};
RowImage ImageOf(Relation relation, TupleTableSlot* row);
RowImage ImageOf(Relation relation, HeapTuple row);

// The numbers of the columns of an image.
List* ImageColumns(Relation relation);

// For many rows of one table. It sets the session's output settings until End().
class RowPrinter {
 public:
  explicit RowPrinter(Relation relation);
  RowTexts Print(const Datum* values, const bool* nulls);
  keyless::Digest DigestOfRow(TupleTableSlot* row);
  void End() const;

 private:
  List* columns_;
  pg::ExactOutput* outputs_;
  MemoryContext row_memory_ = nullptr;
  int settings_level_ = 0;
};

// The table and its partitions, locked. A child by inheritance is replicated by itself.
List* PartsOf(Oid table, LOCKMODE lock);
// The table if it has storage, else its leaf partitions. Takes that lock on all parts.
List* LeavesOf(Oid table, LOCKMODE lock);

}  // namespace pgquorum::replication::server
