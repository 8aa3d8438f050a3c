// A standby that replays CREATE TABLESPACE without having the directory ends, at every start.
#pragma once

#include "pgcommon/pg.h"

extern "C" {
#include "nodes/parsenodes.h"
}

namespace pgquorum::member::tablespace_guard {

// Before the statement, on a member: has the other data nodes look at the directory
// (bgworkers/consensus/tasks/tablespace_check.cpp). Raises 55000 if one cannot use it, and warns of
// those that could not be asked.
void Check(const CreateTableSpaceStmt& statement);

}  // namespace pgquorum::member::tablespace_guard
