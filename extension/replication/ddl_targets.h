// Adds the objects that a statement names to its Scope. An object that does not exist adds nothing.
#pragma once

#include "extension/replication/ddl_scope.h"

extern "C" {
#include "nodes/parsenodes.h"
}

namespace pgquorum::replication::server::schema_changes {

void AddSchema(Scope& scope, Oid schema);
// An object in no schema. It is shared once the group has replicated a schema.
void AddDatabase(Scope& scope);
// Tells the user if it stays local although other schemas are replicated.
void AddNewSchema(Scope& scope, const char* name);
void AddExtensionIn(Scope& scope, Oid schema);
void AddNewRelation(Scope& scope, const RangeVar* name);
void AddNewObject(Scope& scope, List* name);
// `lock` is what the statement takes on the relation or, for an index, on its table.
void AddRelation(Scope& scope, const RangeVar* name, LOCKMODE lock);
// A table that the statement locks although it is about another object.
void AddLock(Scope& scope, const RangeVar* name, LOCKMODE lock);
// The tables that depend on a relation.
void AddDependents(Scope& scope, const RangeVar* name);
// `object` as in DROP or COMMENT; a type may also be a list of names. With a `lock` that blocks
// writers, the statement changes the tables that depend on the object.
void AddObject(Scope& scope, ObjectType type, Node* object, LOCKMODE lock);

// The replicated table that a table, partition or index belongs to, if any.
Oid ReplicatedRoot(Oid relation);
// Raises if dropping the schema would drop the extension.
void RefuseDropOfOwnSchema(const char* name);
// Whether the end of this session drops the type. `name` may be null.
bool IsTemporaryType(const TypeName* name);
// Whether the sites take turns at the values of a sequence.
bool IsSpreadSequence(const RangeVar* name);
// The tables that inherit from one, at any remove, unless the name has ONLY. No partitions.
List* Inheritors(const RangeVar* name);
// What a DROP names. If that includes replicated tables, views or sequences: without temporary
// ones.
List* NamesBesideTemporary(const DropStmt* drop);
// Where the server allows an option twice, the last one counts.
DefElem* LastOption(List* options, const char* name);

// Both raise 0A000.
[[noreturn]] void Refuse(const char* message, const char* hint);
[[noreturn]] void RefuseUnclassed();

}  // namespace pgquorum::replication::server::schema_changes
