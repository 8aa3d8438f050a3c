// The coordinator's tables, chunks and groups (sql/sharding/catalog.sql), cached like the catalogs.
#pragma once

#include "extension/sharding/protocol.h"
#include "sharding/group_set.h"

#include <optional>

namespace pgquorum::sharding {

struct Table {
  Oid relation = InvalidOid;
  int id = 0;      // names its chunks; a rewrite gives it a new one
  int key = 0;     // column number; 0 for a reference table
  int chunks = 0;  // 0 for a reference table

  bool is_reference() const { return key == 0; }
  char* ChunkName() const { return sharding::ChunkName(id, is_reference()); }
};

struct GroupAddress {
  const char* name;
  const char* key;  // that the group has stored with its coordinator's id
  const char* conninfo;
  // Of its members, for when the hosts of `conninfo` are not the primary.
  const char* hosts;
  const char* ports;

  // Changes when open connections lead to the wrong place.
  Size Fingerprint() const {
    return std::hash<std::string_view>()(key) ^ std::hash<std::string_view>()(conninfo);
  }
};

// False if this database has no distributed table. Costs next to nothing.
bool HasTables();
std::optional<Table> FindTable(Oid relation);
// InvalidOid if there is none.
Oid RelationOfTable(int id);
List* DistributedRelations();
// The partitioned tables whose partitions are distributed. FindTable() knows only the partitions.
List* PartitionedRelations();

GroupSet ActiveGroups();
// With those that are being removed.
GroupSet KnownGroups();
// Copied into the current memory context.
GroupAddress AddressOf(int group);
// That the group must have, as text; null if none is known. Not cached.
const char* KnownWatermark(const GroupAddress& address);
// Valid until the transaction ends if it has locked the chunk (locks.h).
int GroupOfChunk(int chunk);

// Of a table in pgquorum_internal; InvalidOid if the extension does not have it.
Oid InternalTable(const char* name);
// Makes every session read the tables again.
void InvalidateCatalog();

// Maps keys to chunks. Equal values of one hash operator family, such as all integers, agree.
class KeyHash {
 public:
  KeyHash() = default;
  KeyHash(Oid type, int chunks);
  int ChunkOf(Datum key, bool is_null) const;

 private:
  FmgrInfo* hash_ = nullptr;
  int chunks_ = 0;
};
// InvalidOid for a type that cannot be a key.
Oid HashFamily(Oid type);

}  // namespace pgquorum::sharding
