// The Scope of ALTER TABLE, and of the statements that have subcommands like it.
#pragma once

#include "extension/replication/ddl_scope.h"

extern "C" {
#include "nodes/parsenodes.h"
}

namespace pgquorum::replication::server::schema_changes {

void AddAlterTable(Scope& scope, const AlterTableStmt* alter);
// `element` is a new column, a new constraint or a LIKE clause.
void AddReferences(Scope& scope, Node* element);

}  // namespace pgquorum::replication::server::schema_changes
