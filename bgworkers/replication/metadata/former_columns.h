// Names that columns had before the newest change of a table's definition: rows that were written
// before it may still come (sql/replication/replicated_ddl.sql).
#pragma once

#include "pgcommon/pg.h"

extern "C" {
#include "access/attnum.h"
#include "utils/rel.h"
}

namespace pgquorum::replication::server {

// The column that was called `name`. False: none was. Zero: it is dropped, and its value is gone.
bool FormerColumn(Relation relation, const char* name, AttrNumber* number);

}  // namespace pgquorum::replication::server
