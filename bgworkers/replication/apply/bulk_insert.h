// The fast path of an initial copy: many rows at a time into a table that most likely lacks them.
#pragma once

#include "multimaster/change/record.h"

#include "pgcommon/pg.h"

extern "C" {
#include "nodes/pg_list.h"
}

struct pg_result;

namespace pgquorum::replication::server {

// Rows `first` to `end - 1` of a result. Its last fields are the columns of `remote`.
struct CopiedRows {
  const RelationRecord* remote;
  const pg_result* result;
  int first;
  int end;
  bool may_defer_indexes;  // see deferred_indexes.h
};

// Inserts the rows as the table's owner, without triggers and foreign key checks. Returns the
// numbers of those that need ApplyRow(): their key or a unique value is taken, or has row metadata.
// `expect_rows`: look each key up first, which is slower but leaves no dead rows.
List* InsertInBulk(Oid table, const CopiedRows& rows, bool expect_rows);

}  // namespace pgquorum::replication::server
