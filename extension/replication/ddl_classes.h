// The decision, for every command tag, ALTER TABLE subtype and object type of PostgreSQL, whether
// it is replicated. One that a new server version adds does not compile until it has a class.
#pragma once

#include "pgcommon/pg.h"

#include <cstdint>

extern "C" {
#include "nodes/parsenodes.h"
#include "tcop/cmdtag.h"
}

namespace pgquorum::replication::server::schema_changes {

enum class DdlClass : uint8_t {
  kLocal,    // never leaves the site
  kSchemas,  // replicated for the objects of replicated schemas
  kTables,   // also for a replicated table in another schema, if it changes what rows that can hold
  kRefused,  // if it would change a replicated object
};

DdlClass ClassOf(CommandTag tag);
DdlClass ClassOf(AlterTableType subtype);

// What decides whether an object is replicated.
enum class ObjectHome : uint8_t {
  kRelation,  // it is one
  kPartOfRelation,
  kPartOfDomain,
  kSchema,  // it is in one, or is one
  kCast,    // its types
  kDatabase,
  kSite,     // it is never replicated
  kUnnamed,  // no statement names it
};

ObjectHome HomeOf(ObjectType type);

}  // namespace pgquorum::replication::server::schema_changes
