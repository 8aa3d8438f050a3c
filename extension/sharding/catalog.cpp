#include "extension/sharding/catalog.h"

#include "extension/sharding/codec.h"
#include "extension/sharding/catalog_scan.h"
#include "pgcommon/ask.h"

extern "C" {
#include "catalog/namespace.h"
#include "catalog/pg_collation.h"
#include "utils/inval.h"
#include "utils/timestamp.h"
#include "utils/typcache.h"
}

#include <array>

namespace pgquorum::sharding {
namespace {

struct Catalog {
  List* tables = NIL;
  List* partitioned = NIL;
  std::array<int, kMaxChunks> chunk_groups = {};
  std::array<GroupAddress, kMaxGroups> addresses = {};
  GroupSet known;
  GroupSet active;
};

Catalog g_catalog;
MemoryContext g_catalog_memory = nullptr;
Oid g_watched = InvalidOid;  // the relation whose invalidation stands for all of them
uint64 g_invalidations = 1;
uint64 g_loaded_at = 0;

void LoadCatalog() {
  g_catalog = {};
  g_watched = InternalTable("shard_table");
  ForEachRow("shard_table", [](const Datum* row) {
    auto* table = New<Table>();
    *table = {DatumGetObjectId(row[0]), DatumGetInt32(row[1]), DatumGetInt32(row[2]),
              DatumGetInt32(row[3])};
    g_catalog.tables = lappend(g_catalog.tables, table);
  });
  ForEachRow("shard_partitioned", [](const Datum* row) {
    g_catalog.partitioned = lappend_oid(g_catalog.partitioned, DatumGetObjectId(row[0]));
  });
  ForEachRow("shard_chunk", [](const Datum* row) {
    g_catalog.chunk_groups[DatumGetUInt32(row[0])] = DatumGetInt32(row[1]);
  });
  ForEachRow("shard_group", [](const Datum* row) {
    const auto text_at = [row](int column) { return TextDatumGetCString(row[column]); };
    g_catalog.addresses[DatumGetUInt32(row[0])] = {text_at(2), text_at(3), text_at(4), text_at(5),
                                                   text_at(6)};
    g_catalog.known.Add(DatumGetInt32(row[0]));
    if (DatumGetBool(row[1])) {
      g_catalog.active.Add(DatumGetInt32(row[0]));
    }
  });
}

const Catalog& Current() {
  if (g_catalog_memory == nullptr) {
    g_catalog_memory = NewContext(CacheMemoryContext);
    CacheRegisterRelcacheCallback(
        [](Datum, Oid relation) {
          g_invalidations +=
              relation == g_watched || !OidIsValid(relation) || !OidIsValid(g_watched) ? 1 : 0;
        },
        0);
  }
  while (g_loaded_at != g_invalidations) {
    const uint64 seen = g_invalidations;
    MemoryContextReset(g_catalog_memory);
    InContext(g_catalog_memory, LoadCatalog);
    g_loaded_at = seen;
  }
  return g_catalog;
}

}  // namespace

Oid InternalTable(const char* name) {
  return pg::IsInstalled() ? get_relname_relid(name, get_namespace_oid("pgquorum_internal", true))
                           : InvalidOid;
}

void InvalidateCatalog() {
  CacheInvalidateRelcacheByRelid(InternalTable("shard_table"));
}

bool HasTables() {
  return Current().tables != NIL;
}

std::optional<Table> FindTable(Oid relation) {
  for (const Table* table : Each<Table>(Current().tables)) {
    if (table->relation == relation) {
      return *table;
    }
  }
  return std::nullopt;
}

Oid RelationOfTable(int id) {
  for (const Table* table : Each<Table>(Current().tables)) {
    if (table->id == id) {
      return table->relation;
    }
  }
  return InvalidOid;
}

List* DistributedRelations() {
  List* relations = NIL;
  for (const Table* table : Each<Table>(Current().tables)) {
    relations = lappend_oid(relations, table->relation);
  }
  return relations;
}

List* PartitionedRelations() {
  return list_copy(Current().partitioned);
}

GroupSet ActiveGroups() {
  return Current().active;
}

GroupSet KnownGroups() {
  return Current().known;
}

GroupAddress AddressOf(int group) {
  if (!KnownGroups().Has(group)) {
    ereport(ERROR, (errcode(ERRCODE_T_R_SERIALIZATION_FAILURE),
                    errmsg("a shard group of this transaction was removed")));
  }
  const GroupAddress& cached = g_catalog.addresses[static_cast<Size>(group)];
  return {pstrdup(cached.name), pstrdup(cached.key), pstrdup(cached.conninfo),
          pstrdup(cached.hosts), pstrdup(cached.ports)};
}

const char* KnownWatermark(const GroupAddress& address) {
  const char* watermark = nullptr;
  ForEachRow("shard_contact", [&](const Datum* row) {
    const TimestampTz time = DatumGetTimestampTz(row[1]);
    if (strcmp(TextDatumGetCString(row[0]), address.key) == 0 && !TIMESTAMP_NOT_FINITE(time)) {
      watermark = pstrdup(timestamptz_to_str(time));
    }
  });
  return watermark;
}

int GroupOfChunk(int chunk) {
  return Current().chunk_groups[static_cast<Size>(chunk)];
}

KeyHash::KeyHash(Oid type, int chunks)
    : hash_(&lookup_type_cache(type, TYPECACHE_HASH_PROC_FINFO)->hash_proc_finfo),
      chunks_(chunks) {}

// All deterministic collations hash text alike. Without the mixing, a chunk's keys would share the
// low bits by which a hash join chooses its buckets. Stored rows depend on this function.
int KeyHash::ChunkOf(Datum key, bool is_null) const {
  const uint64 hash = is_null ? 0 : DatumGetUInt32(FunctionCall1Coll(hash_, C_COLLATION_OID, key));
  constexpr uint64 kGoldenRatio = 0x9E3779B97F4A7C15;
  return static_cast<int>((hash * kGoldenRatio >> 32) % static_cast<uint64>(chunks_));
}

Oid HashFamily(Oid type) {
  type = getBaseType(type);
  const bool scalar =
      StorageType(type) == type && get_typtype(type) == TYPTYPE_BASE && !type_is_array(type);
  return scalar ? lookup_type_cache(type, TYPECACHE_HASH_OPFAMILY)->hash_opf : InvalidOid;
}

}  // namespace pgquorum::sharding
