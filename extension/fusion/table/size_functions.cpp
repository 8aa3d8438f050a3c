// The sizes of fusion tables and indexes, alone and added to what PostgreSQL's functions count
// (extension/fusion/statements/relation_sizes.h).
#include "extension/fusion/index/index_am.h"
#include "extension/fusion/table/table_am.h"

extern "C" {
#include "access/relation.h"
#include "access/xlog.h"
#include "utils/builtins.h"
}

namespace pgquorum::fusion::server {
namespace {

enum class Parts : uint8_t { kNone, kRelation, kIndexes, kBoth };

bool IsFusion(Relation rel) {
  return IsFusionTable(rel) || IsFusionIndex(rel);
}

// An index whose concurrent build is under way, or has failed, may have no first page.
uint64_t BytesOfRelation(Relation rel) {
  if (IsFusionTable(rel)) {
    return TableBytes(rel);
  }
  return IsFusionIndex(rel) && rel->rd_index->indisready ? IndexBytes(rel) : 0;
}

uint64_t BytesOfIndexes(Relation table) {
  uint64_t bytes = 0;
  List* indexes = RelationGetIndexList(table);
  ListCell* cell;
  foreach (cell, indexes) {
    if (Relation index = try_relation_open(lfirst_oid(cell), AccessShareLock)) {
      bytes += BytesOfRelation(index);
      relation_close(index, AccessShareLock);
    }
  }
  list_free(indexes);
  return bytes;
}

bool StorageIsUsable() {
  if (Memory() == nullptr || !MayUseHere()) {
    return false;
  }
  const OpenState state = Memory()->state.load(std::memory_order_acquire);
  return state == OpenState::kOpen || state == OpenState::kStarting;
}

// Without the storage the size is unknown. An error would fail queries over all tables.
Datum AddFusionBytes(FunctionCallInfo fcinfo, PGFunction builtin, Parts parts) {
  Relation rel = try_relation_open(PG_GETARG_OID(0), AccessShareLock);
  if (rel == nullptr) {
    PG_RETURN_NULL();
  }
  auto bytes = static_cast<uint64_t>(DatumGetInt64(builtin(fcinfo)));
  if (IsFusion(rel) && !StorageIsUsable()) {
    fcinfo->isnull = true;
  } else if (IsFusion(rel)) {
    bytes += parts == Parts::kRelation || parts == Parts::kBoth ? BytesOfRelation(rel) : 0;
    bytes += parts == Parts::kIndexes || parts == Parts::kBoth ? BytesOfIndexes(rel) : 0;
  }
  relation_close(rel, AccessShareLock);
  PG_RETURN_INT64(static_cast<int64>(bytes));
}

}  // namespace
}  // namespace pgquorum::fusion::server

namespace server = pgquorum::fusion::server;

// NULL for a relation that has no pages in the fusion storage.
PGQUORUM_FUNCTION(pgquorum_fusion_table_size) {
  Relation rel = try_relation_open(PG_GETARG_OID(0), AccessShareLock);
  if (rel == nullptr) {
    PG_RETURN_NULL();
  }
  fcinfo->isnull = !server::IsFusion(rel);
  const uint64_t bytes = server::BytesOfRelation(rel);
  relation_close(rel, AccessShareLock);
  PG_RETURN_INT64(static_cast<int64>(bytes));
}

PGQUORUM_FUNCTION(pgquorum_relation_size) {
  const bool main_fork = strcmp(text_to_cstring(PG_GETARG_TEXT_PP(1)), "main") == 0;
  return server::AddFusionBytes(fcinfo, pg_relation_size,
                                main_fork ? server::Parts::kRelation : server::Parts::kNone);
}

PGQUORUM_FUNCTION(pgquorum_table_size) {
  return server::AddFusionBytes(fcinfo, pg_table_size, server::Parts::kRelation);
}

PGQUORUM_FUNCTION(pgquorum_indexes_size) {
  return server::AddFusionBytes(fcinfo, pg_indexes_size, server::Parts::kIndexes);
}

PGQUORUM_FUNCTION(pgquorum_total_relation_size) {
  return server::AddFusionBytes(fcinfo, pg_total_relation_size, server::Parts::kBoth);
}
