// Which objects a utility statement concerns, as far as multi-master replication cares.
#pragma once

#include "pgcommon/pg.h"

extern "C" {
#include "nodes/pg_list.h"
#include "storage/lockdefs.h"
}

namespace pgquorum::replication::server::schema_changes {

struct Scope {
  bool shared = false;  // it names an object that all sites have
  bool local = false;   // or one of this site alone
  bool drops = false;
  // Replicated tables, never partitions. The first that it names:
  Oid table = InvalidOid;
  List* exclusive = NIL;  // those that it locks against readers
  List* blocked = NIL;    // and against writers only
  // It may lock the tables at the other end of their foreign keys.
  bool locks_references = false;
  // Pairs of catalog and object. It changes the tables that depend on these.
  List* objects = NIL;
  Oid attached = InvalidOid;  // a replicated table that becomes a partition
};

// Locks no relation that the statement changes. May raise what the statement itself would.
// It is neither shared nor local if the statement will fail, or find nothing to do.
Scope ScopeOf(Node* statement);
// The name that CREATE SCHEMA or ALTER SCHEMA gives a schema; null for other statements.
const char* NewSchemaName(Node* statement);

// Whether this database, which has the extension, is a site of a group.
bool IsInGroup();
// The same in any database, before a schema change. If not, it enters no group until the
// transaction has ended: the statement runs without our event triggers.
bool IsInGroupFor(Node* statement);
// False until ALTER EXTENSION UPDATE from release 0.1.0.
bool HasMigrationFunctions();
bool IsReplicatedSchema(const char* name);

}  // namespace pgquorum::replication::server::schema_changes
