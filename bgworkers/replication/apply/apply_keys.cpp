#include "bgworkers/replication/apply/apply_keys.h"

#include <functional>
#include <string>

#include "pgcommon/pg.h"

extern "C" {
#include "access/table.h"
#include "access/xact.h"
#include "catalog/namespace.h"
#include "nodes/makefuncs.h"
#include "storage/lmgr.h"
#include "utils/lsyscache.h"
#include "utils/memutils.h"
#include "utils/rel.h"
#include "utils/snapmgr.h"
}

#include "pgcommon/boundary.h"

namespace pgquorum::replication::server {

namespace {

uint64_t HashOf(const std::string& text) {
  return std::hash<std::string>()(text);
}

uint64_t NumberOfTable(const std::string& schema, const std::string& name) {
  return HashOf(schema) * 31 + HashOf(name);
}

void Mix(uint64_t& number, const Value& value) {
  number = number * 0x9E3779B97F4A7C15 + HashOf(value.data);
}

// Its columns in the order of those that they refer to.
void SortByTarget(ForeignKeyCacheInfo& key) {
  for (int i = 1; i < key.nkeys; ++i) {
    for (int j = i; j > 0 && key.confkey[j - 1] > key.confkey[j]; --j) {
      std::swap(key.confkey[j - 1], key.confkey[j]);
      std::swap(key.conkey[j - 1], key.conkey[j]);
    }
  }
}

void Add(const RelationRecord& table, ForeignKeyCacheInfo& key,
         std::vector<Reference>& references) {
  SortByTarget(key);
  const char* names[INDEX_MAX_KEYS];
  for (int i = 0; i < key.nkeys; ++i) {
    names[i] = get_attname(key.conrelid, key.conkey[i], false);
  }
  const char* name = get_rel_name(key.confrelid);
  const char* schema = get_namespace_name(get_rel_namespace(key.confrelid));
  if (name == nullptr || schema == nullptr) {
    return;
  }
  pg::Boundary([&] {
    Reference reference{NumberOfTable(schema, name), {}};
    for (int i = 0; i < key.nkeys; ++i) {
      for (std::size_t column = 0; column < table.columns.size(); ++column) {
        if (table.columns[column].name == names[i]) {
          reference.columns.push_back(column);
        }
      }
    }
    references.push_back(std::move(reference));
  });
}

// Whoever changes the table is not waited for: what is missed here is found out when it is applied.
void Find(const RelationRecord& table, std::vector<Reference>& references) {
  RangeVar* name = makeRangeVar(pstrdup(table.schema.c_str()), pstrdup(table.name.c_str()), -1);
  Oid id = RangeVarGetRelid(name, NoLock, true);
  if (!OidIsValid(id) || !ConditionalLockRelationOid(id, AccessShareLock)) {
    return;
  }
  Relation relation = try_table_open(id, NoLock);
  if (relation == nullptr) {
    return;
  }
  auto* keys = static_cast<List*>(copyObjectImpl(RelationGetFKeyList(relation)));
  table_close(relation, NoLock);
  ListCell* cell = nullptr;
  foreach (cell, keys) {
    Add(table, *lfirst_node(ForeignKeyCacheInfo, cell), references);
  }
}

}  // namespace

void FindReferences(const RelationRecord& table, std::vector<Reference>& references) {
  references.clear();
  if (IsTransactionState()) {
    Find(table, references);
    return;
  }
  MemoryContext before = CurrentMemoryContext;
  StartTransactionCommand();
  Find(table, references);
  CommitTransactionCommand();
  MemoryContextSwitchTo(before);
}

uint64_t NumberOf(const RelationRecord& table, const RowRecord& row) {
  uint64_t number = NumberOfTable(table.schema, table.name);
  for (std::size_t i = 0; i < table.columns.size() && i < row.image.size(); ++i) {
    if (table.columns[i].key) {
      Mix(number, row.image[i]);
    }
  }
  return number;
}

uint64_t NumberOf(const Reference& reference, const RowRecord& row) {
  uint64_t number = reference.table;
  for (std::size_t column : reference.columns) {
    if (column >= row.image.size() || row.image[column].kind != Value::Kind::kData) {
      return 0;
    }
    Mix(number, row.image[column]);
  }
  return number;
}

}  // namespace pgquorum::replication::server
