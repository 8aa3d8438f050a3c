#include <utility>

#include "extension/fusion/engine/segments.h"

#include "extension/fusion/engine/publications.h"

extern "C" {
#include "access/htup_details.h"
#include "access/xact.h"
#include "catalog/partition.h"
#include "catalog/pg_class.h"
#include "catalog/pg_inherits.h"
#include "catalog/pg_publication.h"
#include "commands/defrem.h"
#include "nodes/parsenodes.h"
#include "utils/fmgrprotos.h"
#include "utils/inval.h"
#include "utils/lsyscache.h"
#include "utils/memutils.h"
#include "utils/regproc.h"
#include "utils/syscache.h"
}

namespace pgquorum::fusion::server {
namespace {

// In TopMemoryContext. What a failed statement leaves is checked with the next one, to no effect.
List* g_maybe_published = NIL;

// Materialized views and the transient table of a rewrite are never published.
bool IsPublishableWith(Oid table, Oid method) {
  HeapTuple row = SearchSysCache1(RELOID, ObjectIdGetDatum(table));
  if (!HeapTupleIsValid(row)) {
    return false;
  }
  const auto* form = reinterpret_cast<Form_pg_class>(GETSTRUCT(row));
  const bool found =
      form->relam == method && form->relkind == RELKIND_RELATION && !OidIsValid(form->relrewrite);
  ReleaseSysCache(row);
  return found;
}

[[noreturn]] void RaisePublished(Oid table, const char* publication) {
  const char* name = DatumGetCString(DirectFunctionCall1(regclassout, ObjectIdGetDatum(table)));
  ereport(ERROR,
          (errcode(ERRCODE_FEATURE_NOT_SUPPORTED),
           errmsg("fusion table %s cannot be in publication \"%s\"", name, publication),
           errdetail("Changes of fusion tables are not in WAL, so subscribers would not get them."),
           errhint("Use access method heap for the table, or a publication that leaves it out.")));
  pg_unreachable();
}

// Of two transactions that each see no fault, the later one must see what the earlier one did.
void SerializeWithOtherSide(LOCKMODE mode) {
  CommandCounterIncrement();
  if (Memory() != nullptr) {
    LockSegments(mode);
    AcceptInvalidationMessages();
  }
}

void CheckPublication(const char* name, Oid method) {
  SerializeWithOtherSide(ExclusiveLock);
  const Publication* publication = GetPublicationByName(name, false);
  List* tables =
      publication->alltables
          ? GetAllTablesPublicationRelations(false)
          : list_concat(GetPublicationRelations(publication->oid, PUBLICATION_PART_LEAF),
                        GetAllSchemaPublicationRelations(publication->oid, PUBLICATION_PART_LEAF));
  ListCell* cell;
  foreach (cell, tables) {
    if (IsPublishableWith(lfirst_oid(cell), method)) {
      RaisePublished(lfirst_oid(cell), name);
    }
  }
}

void CheckUnpublished(Oid table) {
  SerializeWithOtherSide(ShareLock);
  List* publications = GetAllTablesPublications();
  List* ancestors = get_rel_relispartition(table) ? get_partition_ancestors(table) : NIL;
  ListCell* cell;
  foreach (cell, lappend_oid(ancestors, table)) {
    publications = list_concat(publications, GetRelationPublications(lfirst_oid(cell)));
    publications =
        list_concat(publications, GetSchemaPublications(get_rel_namespace(lfirst_oid(cell))));
  }
  if (publications != NIL) {
    RaisePublished(table, get_publication_name(linitial_oid(publications), false));
  }
}

void CheckWithPartitions(Oid table, Oid method) {
  List* tables = get_rel_relkind(table) == RELKIND_PARTITIONED_TABLE
                     ? find_all_inheritors(table, NoLock, nullptr)
                     : lappend_oid(NIL, table);
  ListCell* cell;
  foreach (cell, tables) {
    if (IsPublishableWith(lfirst_oid(cell), method)) {
      CheckUnpublished(lfirst_oid(cell));
    }
  }
}

// The publication to which the statement adds tables, or null.
const char* GrownPublication(Node* statement) {
  if (IsA(statement, CreatePublicationStmt)) {
    return castNode(CreatePublicationStmt, statement)->pubname;
  }
  if (IsA(statement, AlterPublicationStmt)) {
    const auto* alter = castNode(AlterPublicationStmt, statement);
    return alter->pubobjects != NIL && alter->action != AP_DropObjects ? alter->pubname : nullptr;
  }
  return nullptr;
}

}  // namespace

void NoteMaybePublished(Oid table) {
  MemoryContext before = MemoryContextSwitchTo(TopMemoryContext);
  g_maybe_published = lappend_oid(g_maybe_published, table);
  MemoryContextSwitchTo(before);
}

void RefusePublishedFusionTables(Node* statement) {
  const char* publication = GrownPublication(statement);
  if (publication == nullptr && g_maybe_published == NIL) {
    return;
  }
  List* tables = list_copy(g_maybe_published);
  list_free(std::exchange(g_maybe_published, nullptr));
  const Oid method = get_table_am_oid("fusion", true);
  if (!OidIsValid(method)) {
    return;
  }
  CommandCounterIncrement();
  if (publication != nullptr) {
    CheckPublication(publication, method);
  }
  ListCell* cell;
  foreach (cell, tables) {
    CheckWithPartitions(lfirst_oid(cell), method);
  }
}

}  // namespace pgquorum::fusion::server
