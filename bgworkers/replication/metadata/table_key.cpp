#include "bgworkers/replication/metadata/table_key.h"

#include <cstring>
#include <utility>

extern "C" {
#include "access/htup_details.h"
#include "access/nbtree.h"
#include "access/relation.h"
#include "catalog/partition.h"
#include "catalog/pg_am.h"
#include "catalog/pg_index.h"
#include "catalog/pg_opclass.h"
#include "utils/builtins.h"
#include "utils/inval.h"
#include "utils/lsyscache.h"
#include "utils/rel.h"
#include "utils/syscache.h"
}

#include "pgcommon/compat.h"

namespace pgquorum::replication::server {

namespace {

struct KeyCandidate {
  Oid index = InvalidOid;
  int count = 0;
  const char* names[INDEX_MAX_KEYS] = {};

  bool Precedes(const KeyCandidate& other) const {
    if (!OidIsValid(other.index) || count != other.count) {
      return !OidIsValid(other.index) || count < other.count;
    }
    int order = 0;
    for (int i = 0; order == 0 && i < count; ++i) {
      order = strcmp(names[i], other.names[i]);
    }
    return order < 0;
  }
};

// Row metadata is found by a key's bytes.
bool HasCanonicalBytes(Oid operator_class, Oid collation) {
  HeapTuple row = SearchSysCache1(CLAOID, ObjectIdGetDatum(operator_class));
  if (row == nullptr) {
    elog(ERROR, "cache lookup failed for operator class %u", operator_class);
  }
  const FormData_pg_opclass form = *reinterpret_cast<Form_pg_opclass>(GETSTRUCT(row));
  ReleaseSysCache(row);
  const bool canonical = form.opcdefault && (strcmp(NameStr(form.opcname), "numeric_ops") == 0 ||
                                             strcmp(NameStr(form.opcname), "citext_ops") == 0);
  return form.opcmethod == BTREE_AM_OID &&
         (canonical || OidIsValid(get_opfamily_proc(form.opcfamily, form.opcintype, form.opcintype,
                                                    BTEQUALIMAGE_PROC))) &&
         (!OidIsValid(collation) || get_collation_isdeterministic(collation));
}

bool CanBeKeyColumn(Oid table, const char* name) {
  HeapTuple row = SearchSysCacheAttName(table, name);
  if (row == nullptr) {
    return false;
  }
  const auto* column = reinterpret_cast<Form_pg_attribute>(GETSTRUCT(row));
  const bool fits = column->attnotnull && column->attgenerated == '\0';
  ReleaseSysCache(row);
  return fits;
}

const Oid* OidsOfIndex(HeapTuple index, AttrNumber column) {
  bool is_null = false;
  return reinterpret_cast<oidvector*>(
             DatumGetPointer(SysCacheGetAttr(INDEXRELID, index, column, &is_null)))
      ->values;
}

// `whole`: the table, or the partitioned one at its top. Without an index if it cannot be the key.
KeyCandidate CandidateOf(Relation relation, Oid whole, Oid index) {
  HeapTuple row = SearchSysCache1(INDEXRELID, ObjectIdGetDatum(index));
  if (row == nullptr) {
    return {};
  }
  const auto* form = reinterpret_cast<Form_pg_index>(GETSTRUCT(row));
  KeyCandidate candidate{index, form->indnkeyatts};
  bool fits = form->indisunique && form->indimmediate && form->indisvalid &&
              heap_attisnull(row, Anum_pg_index_indpred, nullptr);
  for (int i = 0; fits && i < candidate.count; ++i) {
    const int place = form->indkey.values[i] - 1;  // of an expression: -1
    candidate.names[i] = place < 0 ? "" : NameStr(TupleDescAttr(relation->rd_att, place)->attname);
    fits = CanBeKeyColumn(whole, candidate.names[i]) &&
           HasCanonicalBytes(OidsOfIndex(row, Anum_pg_index_indclass)[i],
                             OidsOfIndex(row, Anum_pg_index_indcollation)[i]);
  }
  ReleaseSysCache(row);
  return fits ? candidate : KeyCandidate();
}

bool IsPartOfWholeIndex(Oid index, int levels) {
  List* above = get_partition_ancestors(index);
  return list_length(above) == levels && get_index_isvalid(llast_oid(above));
}

Oid ChooseUniqueIndex(Relation relation) {
  const Oid table = RelationGetRelid(relation);
  List* above = relation->rd_rel->relispartition ? get_partition_ancestors(table) : NIL;
  List* indexes = RelationGetIndexList(relation);
  KeyCandidate best;
  ListCell* cell = nullptr;
  foreach (cell, indexes) {
    const KeyCandidate one =
        CandidateOf(relation, above == NIL ? table : llast_oid(above), lfirst_oid(cell));
    if (OidIsValid(one.index) && one.Precedes(best) &&
        (above == NIL || IsPartOfWholeIndex(one.index, list_length(above)))) {
      best = one;
    }
  }
  list_free(indexes);
  list_free(above);
  return best.index;
}

Oid KeyIndexOfTable(Oid id) {
  Oid index = InvalidOid;
  if (Relation table = try_relation_open(id, AccessShareLock)) {
    index = KeyIndexOf(table);
    relation_close(table, AccessShareLock);
  }
  return index;
}

// Of any relation: a partition's key depends on the tables above it.
uint64_t g_relation_changes = 1;

}  // namespace

Oid KeyIndexOf(Relation relation) {
  if (const Oid primary = compat::PrimaryKeyIndex(relation); OidIsValid(primary)) {
    return primary;
  }
  static bool listening = false;
  if (!std::exchange(listening, true)) {
    CacheRegisterRelcacheCallback([](Datum, Oid) { ++g_relation_changes; }, 0);
  }
  static struct {
    Oid table;
    uint64_t changes;
    Oid index;
  } chosen[127];
  const Oid table = RelationGetRelid(relation);
  auto& last = chosen[table % lengthof(chosen)];
  if (const uint64_t changes = g_relation_changes; last.table != table || last.changes != changes) {
    last = {table, changes, ChooseUniqueIndex(relation)};
  }
  return last.index;
}

}  // namespace pgquorum::replication::server

// pgquorum_internal.key_index(target regclass)
PGQUORUM_FUNCTION(pgquorum_key_index) {
  const Oid index = pgquorum::replication::server::KeyIndexOfTable(PG_GETARG_OID(0));
  fcinfo->isnull = !OidIsValid(index);
  PG_RETURN_OID(index);
}

// pgquorum_internal.has_canonical_bytes(classes oidvector, collations oidvector)
PGQUORUM_FUNCTION(pgquorum_has_canonical_bytes) {
  const auto* classes = reinterpret_cast<oidvector*>(PG_GETARG_POINTER(0));
  const auto* collations = reinterpret_cast<oidvector*>(PG_GETARG_POINTER(1));
  bool all = classes->dim1 == collations->dim1;
  for (int i = 0; all && i < classes->dim1; ++i) {
    all =
        pgquorum::replication::server::HasCanonicalBytes(classes->values[i], collations->values[i]);
  }
  PG_RETURN_BOOL(all);
}

// pgquorum_internal.key_attnums(target oid): indkey of that index as text; empty without a key.
PGQUORUM_FUNCTION(pgquorum_key_attnums) {
  const Oid index = pgquorum::replication::server::KeyIndexOfTable(PG_GETARG_OID(0));
  const char* numbers = "";
  if (HeapTuple row = SearchSysCache1(INDEXRELID, ObjectIdGetDatum(index))) {
    const auto* form = reinterpret_cast<Form_pg_index>(GETSTRUCT(row));
    numbers = DatumGetCString(DirectFunctionCall1(int2vectorout, PointerGetDatum(&form->indkey)));
    ReleaseSysCache(row);
  }
  PG_RETURN_TEXT_P(cstring_to_text(numbers));
}
