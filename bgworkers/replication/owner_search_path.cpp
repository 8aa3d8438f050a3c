#include "bgworkers/replication/owner_search_path.h"

#include <array>
#include <string_view>

extern "C" {
#include "access/genam.h"
#include "access/htup_details.h"
#include "access/table.h"
#include "access/transam.h"
#include "catalog/namespace.h"
#include "catalog/pg_authid.h"
#include "catalog/pg_database.h"
#include "catalog/pg_db_role_setting.h"
#include "catalog/pg_index.h"
#include "catalog/pg_namespace.h"
#include "catalog/pg_type.h"
#include "miscadmin.h"
#include "storage/sinval.h"
#include "utils/acl.h"
#include "utils/array.h"
#include "utils/builtins.h"
#include "utils/fmgroids.h"
#include "utils/lsyscache.h"
#include "utils/memutils.h"
#include "utils/rel.h"
#include "utils/syscache.h"
#include "utils/varlena.h"
}

#include "bgworkers/replication/settings.h"
#include "pgcommon/compat_executor.h"

namespace pgquorum::replication::server {

namespace {

// Asked for every applied row. It holds until a catalog or the setting changes.
struct CachedSearchPath {
  Oid table;
  uint64_t invalidations;
  const char* setting;
  MemoryContext memory;
  OwnerSearchPath value;
};
std::array<CachedSearchPath, 61> g_search_paths;
const CachedSearchPath* g_last_search_path = nullptr;

List* SchemasIn(const char* path) {
  List* names = NIL;
  return SplitIdentifierString(pstrdup(path), ',', &names) ? names : NIL;
}

// Of ALTER ROLE or ALTER DATABASE … SET; null if there is none.
const char* DefaultPathOf(Oid database, Oid role) {
  constexpr std::string_view kPrefix = "search_path=";
  Relation settings = table_open(DbRoleSettingRelationId, AccessShareLock);
  std::array<ScanKeyData, 2> keys{};
  ScanKeyInit(keys.data(), Anum_pg_db_role_setting_setdatabase, BTEqualStrategyNumber, F_OIDEQ,
              ObjectIdGetDatum(database));
  ScanKeyInit(&keys[1], Anum_pg_db_role_setting_setrole, BTEqualStrategyNumber, F_OIDEQ,
              ObjectIdGetDatum(role));
  SysScanDesc scan = systable_beginscan(settings, DbRoleSettingDatidRolidIndexId, true, nullptr,
                                        keys.size(), keys.data());
  const char* path = nullptr;
  bool is_null = true;
  Datum list = 0;
  if (HeapTuple row = systable_getnext(scan)) {
    list = heap_getattr(row, Anum_pg_db_role_setting_setconfig, settings->rd_att, &is_null);
  }
  if (!is_null) {
    ArrayIterator items = array_create_iterator(DatumGetArrayTypeP(list), 0, nullptr);
    for (Datum item = 0; array_iterate(items, &item, &is_null);) {
      const char* entry = is_null ? "" : TextDatumGetCString(item);
      path = std::string_view(entry).starts_with(kPrefix) ? entry + kPrefix.size() : path;
    }
  }
  systable_endscan(scan);
  table_close(settings, AccessShareLock);
  return path;
}

// In the order of precedence at login.
List* DefaultSchemasOf(Oid owner) {
  for (Oid role : {owner, InvalidOid}) {
    for (Oid database : {MyDatabaseId, InvalidOid}) {
      if (const char* path = DefaultPathOf(database, role)) {
        return SchemasIn(path);
      }
    }
  }
  return NIL;
}

bool CanBecome(Oid role, Oid owner) {
  if (role == ROLE_PG_DATABASE_OWNER) {
    HeapTuple row = SearchSysCache1(DATABASEOID, ObjectIdGetDatum(MyDatabaseId));
    role = reinterpret_cast<Form_pg_database>(GETSTRUCT(row))->datdba;
    ReleaseSysCache(row);
  }
  return role != ACL_ID_PUBLIC && is_member_of_role(role, owner);
}

// Whether everyone who can create objects in the schema could act as `owner` anyway.
bool IsTrustedBy(Oid owner, Oid schema) {
  HeapTuple row = SearchSysCache1(NAMESPACEOID, ObjectIdGetDatum(schema));
  if (row == nullptr) {
    return false;
  }
  bool trusted = CanBecome(reinterpret_cast<Form_pg_namespace>(GETSTRUCT(row))->nspowner, owner);
  bool is_null = false;
  Datum privileges = SysCacheGetAttr(NAMESPACEOID, row, Anum_pg_namespace_nspacl, &is_null);
  Acl* acl = is_null ? nullptr : DatumGetAclP(privileges);
  for (int i = 0; trusted && acl != nullptr && i < ACL_NUM(acl); ++i) {
    const AclItem& item = ACL_DAT(acl)[i];
    trusted = (ACLITEM_GET_PRIVS(item) & ACL_CREATE) == 0 || CanBecome(item.ai_grantee, owner);
  }
  ReleaseSysCache(row);
  return trusted;
}

bool IndexHasExpressions(Oid index) {
  HeapTuple row = SearchSysCache1(INDEXRELID, ObjectIdGetDatum(index));
  if (row == nullptr) {
    return false;
  }
  bool has = !heap_attisnull(row, Anum_pg_index_indexprs, nullptr) ||
             !heap_attisnull(row, Anum_pg_index_indpred, nullptr);
  ReleaseSysCache(row);
  return has;
}

bool HasExpressions(Relation table) {
  TupleDesc columns = RelationGetDescr(table);
  const TupleConstr* constraints = columns->constr;
  bool has =
      table->rd_rel->relkind != RELKIND_RELATION ||
      compat::HasVirtualColumns(RelationGetDescr(table)) ||
      (constraints != nullptr && (constraints->num_check > 0 || constraints->has_generated_stored));
  for (int i = 0; i < columns->natts; ++i) {  // domains and casts
    has = has || TupleDescAttr(columns, i)->atttypid >= FirstNormalObjectId;
  }
  ListCell* cell = nullptr;
  foreach (cell, RelationGetIndexList(table)) {
    has = has || IndexHasExpressions(lfirst_oid(cell));
  }
  return has;
}

List* OidsOfSchemas(List* names, Oid owner) {
  List* schemas = NIL;
  ListCell* cell = nullptr;
  foreach (cell, names) {
    const auto* name = static_cast<const char*>(lfirst(cell));
    Oid schema = get_namespace_oid(
        strcmp(name, "$user") == 0 ? GetUserNameFromId(owner, false) : name, true);
    if (OidIsValid(schema) && schema != PG_CATALOG_NAMESPACE && !isAnyTempNamespace(schema)) {
      schemas = list_append_unique_oid(schemas, schema);
    }
  }
  return schemas;
}

OwnerSearchPath BuildSearchPath(Relation table, const char* setting) {
  const Oid owner = table->rd_rel->relowner;
  List* approved = OidsOfSchemas(SchemasIn(setting), owner);
  List* schemas = OidsOfSchemas(DefaultSchemasOf(owner), owner);
  schemas = list_append_unique_oid(schemas, RelationGetNamespace(table));
  schemas = list_concat_unique_oid(schemas, approved);
  schemas = list_concat_unique_oid(schemas, OidsOfSchemas(SchemasIn("\"$user\", public"), owner));
  OwnerSearchPath result = {"pg_catalog", nullptr, HasExpressions(table)};
  ListCell* cell = nullptr;
  foreach (cell, schemas) {
    const Oid schema = lfirst_oid(cell);
    const char* name = get_namespace_name(schema);
    if (name != nullptr && (list_member_oid(approved, schema) || IsTrustedBy(owner, schema))) {
      result.path = psprintf("%s, %s", result.path, quote_identifier(name));
    } else if (result.omitted == nullptr) {
      result.omitted = name;
    }
  }
  result.path = psprintf("%s, pg_temp", result.path);
  return result;
}

}  // namespace

const OwnerSearchPath& SearchPathOf(Relation table) {
  static HotText setting("pgquorum.replication_search_path");
  const Oid id = RelationGetRelid(table);
  const uint64_t invalidations = SharedInvalidMessageCounter;
  CachedSearchPath& cached = g_search_paths[id % g_search_paths.size()];
  if (cached.table != id || cached.invalidations != invalidations ||
      strcmp(cached.setting, *setting) != 0) {
    if (cached.memory == nullptr) {
      cached.memory =
          AllocSetContextCreate(TopMemoryContext, "pgquorum search path", ALLOCSET_SMALL_SIZES);
    }
    cached.table = InvalidOid;
    MemoryContextReset(cached.memory);
    MemoryContext caller = MemoryContextSwitchTo(cached.memory);
    cached = {id, invalidations, pstrdup(*setting), cached.memory,
              BuildSearchPath(table, *setting)};
    MemoryContextSwitchTo(caller);
  }
  g_last_search_path = &cached;
  return cached.value;
}

const char* ExplainLastSearchPath() {
  const CachedSearchPath* last = g_last_search_path;
  if (last == nullptr || last->table == InvalidOid || last->value.omitted == nullptr) {
    return nullptr;
  }
  return psprintf(
      "Schema \"%s\" is not on the search path, because roles other than the table's owner can "
      "create objects in it. Give the function a search_path of its own, or list the schema in "
      "pgquorum.replication_search_path.",
      last->value.omitted);
}

}  // namespace pgquorum::replication::server
