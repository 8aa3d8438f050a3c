// What this transaction has done to relations, found by its locks. So the cost does not depend on
// how many tables the database has.
#include "extension/replication/ddl/branch_rows.h"

extern "C" {
#include "access/genam.h"
#include "access/htup_details.h"
#include "catalog/pg_class.h"
#include "catalog/pg_type.h"
#include "funcapi.h"
#include "pgstat.h"
#include "storage/lock.h"
#include "utils/array.h"
#include "utils/builtins.h"
#include "utils/fmgroids.h"
#include "utils/snapmgr.h"
}

#include "extension/replication/ddl/result_rows.h"
#include "bgworkers/replication/metadata/row_facts.h"
#include "bgworkers/replication/metadata/table_rules.h"
#include "pgcommon/compat_locks.h"

namespace pgquorum::replication::server {

namespace {

constexpr LOCKMASK kWritingLocks = LOCKBIT_ON(RowExclusiveLock) | LOCKBIT_ON(AccessExclusiveLock);

// Dropped ones too. GetLockStatusData() would copy the locks of all sessions, and stop them
// meanwhile.
List* LockedRelations(LOCKMASK modes) {
  List* relations = NIL;
  auto consider = [&](const LOCKTAG& tag) {
    if (tag.locktag_type != LOCKTAG_RELATION || tag.locktag_field1 != MyDatabaseId) {
      return;
    }
    for (LOCKMODE mode = AccessShareLock; mode <= AccessExclusiveLock; ++mode) {
      if ((modes & LOCKBIT_ON(mode)) != 0 && compat::HoldsLock(tag, mode)) {
        relations = lappend_oid(relations, tag.locktag_field2);
      }
    }
  };
  for (const Oid relation : compat::FastPathRelations()) {
    LOCKTAG tag;
    SET_LOCKTAG_RELATION(tag, MyDatabaseId, relation);
    consider(tag);
  }
  compat::ForEachOwnLock(consider);
  list_sort(relations, list_oid_cmp);
  list_deduplicate_oid(relations);
  return relations;
}

template <typename F>
void ForEachLockedTable(LOCKMASK modes, F visit) {
  ListCell* cell = nullptr;
  foreach (cell, LockedRelations(modes)) {
    const char kind = get_rel_relkind(lfirst_oid(cell));
    if (kind == RELKIND_RELATION || kind == RELKIND_PARTITIONED_TABLE) {
      Relation table = table_open(lfirst_oid(cell), NoLock);
      visit(table);
      table_close(table, NoLock);
    }
  }
}

// The replicated table that rows of this one are sent as; invalid if they stay here.
Oid SentAs(Relation part) {
  const TableRules* rules = RelationIsPermanent(part) ? FindRules(part) : nullptr;
  return rules == nullptr ? InvalidOid : rules->root;
}

// By this transaction alone. pg_stat_get_xact_tuples_inserted() includes earlier ones of the
// session whose statistics are not yet flushed.
int64 RowsWritten(Relation part) {
  if (part->pgstat_info == nullptr) {
    part->pgstat_enabled = true;
    pgstat_assoc_relation(part);
  }
  int64 rows = 0;
  for (auto* level = part->pgstat_info->trans; level != nullptr; level = level->upper) {
    rows += level->tuples_inserted + level->tuples_updated + level->tuples_deleted;
  }
  return rows;
}

Datum OidArrayOf(List* oids) {
  auto* values = static_cast<Datum*>(palloc(sizeof(Datum) * static_cast<Size>(list_length(oids))));
  for (int i = 0; i < list_length(oids); ++i) {
    values[i] = ObjectIdGetDatum(list_nth_oid(oids, i));
  }
  return PointerGetDatum(
      construct_array(values, list_length(oids), OIDOID, sizeof(Oid), true, TYPALIGN_INT));
}

// As the active snapshot shows it; all zero if it does not.
FormData_pg_class ClassRowOf(Oid relation) {
  ScanKeyData key;
  ScanKeyInit(&key, Anum_pg_class_oid, BTEqualStrategyNumber, F_OIDEQ, ObjectIdGetDatum(relation));
  Relation catalog = table_open(RelationRelationId, AccessShareLock);
  SysScanDesc scan =
      systable_beginscan(catalog, ClassOidIndexId, true, GetActiveSnapshot(), 1, &key);
  FormData_pg_class form = {};
  if (HeapTuple row = systable_getnext(scan)) {
    memcpy(&form, GETSTRUCT(row), CLASS_TUPLE_SIZE);
  }
  systable_endscan(scan);
  table_close(catalog, AccessShareLock);
  return form;
}

}  // namespace

}  // namespace pgquorum::replication::server

// pgquorum_internal.locked_relations(VARIADIC modes text[])
PGQUORUM_FUNCTION(pgquorum_locked_relations) {
  using namespace pgquorum::replication::server;
  Datum* names = nullptr;
  int count = 0;
  deconstruct_array(PG_GETARG_ARRAYTYPE_P(0), TEXTOID, -1, false, TYPALIGN_INT, &names, nullptr,
                    &count);
  LOCKMASK modes = 0;
  for (int i = 0; i < count; ++i) {
    const char* name = TextDatumGetCString(names[i]);
    for (LOCKMODE mode = AccessShareLock; mode <= AccessExclusiveLock; ++mode) {
      modes |= strcmp(name, GetLockmodeName(DEFAULT_LOCKMETHOD, mode)) == 0 ? LOCKBIT_ON(mode) : 0;
    }
  }
  return OidArrayOf(LockedRelations(modes));
}

// pgquorum_internal.written_tables(): those with a capture trigger that this transaction has locked
// for writing, whatever its snapshot shows of them.
PGQUORUM_FUNCTION(pgquorum_written_tables) {
  using namespace pgquorum::replication::server;
  List* tables = NIL;
  ForEachLockedTable(kWritingLocks, [&](Relation part) {
    if (const Oid table = SentAs(part)) {
      tables = lappend_oid(tables, table);
    }
  });
  return OidArrayOf(tables);
}

// pgquorum_internal.part_states(OUT relation oid, OUT part oid, OUT file oid, OUT writes bigint)
PGQUORUM_FUNCTION(pgquorum_part_states) {
  using namespace pgquorum::replication::server;
  InitMaterializedSRF(fcinfo, 0);
  ForEachLockedTable(kWritingLocks, [&](Relation part) {
    const Oid table = part->rd_rel->relkind == RELKIND_RELATION ? SentAs(part) : InvalidOid;
    if (!OidIsValid(table)) {
      return;
    }
    const Oid file = HasNewFile(part) ? part->rd_rel->relfilenode : InvalidOid;
    const int64 writes = RowsWritten(part);
    if ((OidIsValid(file) || writes > 0) && IsRegistered(table)) {
      ReturnRow(fcinfo, {ObjectIdGetDatum(table), ObjectIdGetDatum(RelationGetRelid(part)),
                         ObjectIdGetDatum(file), Int64GetDatum(writes)});
    }
  });
  PG_RETURN_NULL();
}

// pgquorum_internal.arrived_tables(since bigint, OUT relation oid, OUT schema oid,
// OUT former_schema oid, OUT was_partition boolean)
PGQUORUM_FUNCTION(pgquorum_arrived_tables) {
  using namespace pgquorum::replication::server;
  InitMaterializedSRF(fcinfo, 0);
  PushCopiedSnapshot(GetLatestSnapshot());
  GetActiveSnapshot()->curcid = static_cast<CommandId>(PG_GETARG_INT64(0));
  ForEachLockedTable(LOCKBIT_ON(AccessExclusiveLock), [&](Relation table) {
    const Oid id = RelationGetRelid(table);
    if (table->rd_rel->relispartition || (FindRules(table) != nullptr && IsRegistered(id))) {
      return;
    }
    const FormData_pg_class was = ClassRowOf(id);
    if (was.relispartition || was.relnamespace != RelationGetNamespace(table)) {
      ReturnRow(fcinfo, {ObjectIdGetDatum(id), ObjectIdGetDatum(RelationGetNamespace(table)),
                         ObjectIdGetDatum(was.relnamespace), BoolGetDatum(was.relispartition)});
    }
  });
  PopActiveSnapshot();
  PG_RETURN_NULL();
}
