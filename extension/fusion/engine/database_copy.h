// CREATE DATABASE copies the template's fusion tables and indexes, as PostgreSQL copies its files.
//
// Include after extension/fusion/engine/engine.h.
#pragma once

#include "pgcommon/pg.h"

extern "C" {
#include "nodes/parsenodes.h"
}

namespace pgquorum::fusion::server {

// Before the statement runs: the object access hook is not told the template.
void NoteTemplate(const CreatedbStmt* statement);

// Object access: `database` has its row in pg_database and no files yet. The template is locked and
// has no sessions. The copies are removed if the transaction aborts. Raises.
void CopyTemplate(Oid database);

}  // namespace pgquorum::fusion::server
