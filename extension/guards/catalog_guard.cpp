#include "extension/guards/catalog_guard.h"

extern "C" {
#include "access/htup_details.h"
#include "access/transam.h"
#include "catalog/dependency.h"
#include "catalog/namespace.h"
#include "catalog/pg_authid_d.h"
#include "catalog/pg_class.h"
#include "catalog/pg_namespace.h"
#include "commands/extension.h"
#include "miscadmin.h"
#include "replication/logicalworker.h"
#include "tcop/tcopprot.h"
#include "utils/acl.h"
#include "utils/builtins.h"
#include "utils/catcache.h"
#include "utils/fmgroids.h"
#include "utils/inval.h"
#include "utils/lsyscache.h"
#include "utils/rls.h"
#include "utils/syscache.h"
}

#include <array>
#include <cstdlib>
#include <cstring>
#include <string_view>
#include <utility>

#include "extension/hooks/builtin_table.h"

namespace pgquorum::guards::catalog_guard {
namespace {

constexpr AclMode kChanges = ACL_INSERT | ACL_UPDATE | ACL_DELETE;

bool g_memberships_changed = false;
bool g_guards_sequences = false;
bool g_guards_samples = false;

enum class Schema : uint8_t { kOther, kSystem, kInternal, kToast };

// By its name alone.
Schema SchemaOf(Oid relation) {
  const Oid schema = relation < FirstNormalObjectId ? InvalidOid : get_rel_namespace(relation);
  HeapTuple tuple =
      OidIsValid(schema) ? SearchSysCache1(NAMESPACEOID, ObjectIdGetDatum(schema)) : nullptr;
  if (tuple == nullptr) {
    return Schema::kOther;
  }
  const std::string_view name =
      NameStr(reinterpret_cast<Form_pg_namespace>(GETSTRUCT(tuple))->nspname);
  const Schema found = name == "pgquorum_internal" ? Schema::kInternal
                       : name == "system"          ? Schema::kSystem
                       : name == "pg_toast"        ? Schema::kToast
                                                   : Schema::kOther;
  ReleaseSysCache(tuple);
  return found;
}

// Every query and each drawn value comes here, so the answer is kept. Only a superuser can move a
// relation to one of our schemas.
bool IsUsersRelation(Oid relation) {
  static std::array<Oid, 256> known = {};
  Oid& place = known[relation % known.size()];
  if (likely(place == relation)) {
    return true;
  }
  const bool is_users = SchemaOf(relation) == Schema::kOther;
  // An OID that is free now may become one of ours.
  if (is_users && SearchSysCacheExists1(RELOID, ObjectIdGetDatum(relation))) {
    place = relation;
  }
  return is_users;
}

bool IsExtensionMember(Oid catalog, Oid object) {
  const Oid extension = getExtensionOfObject(catalog, object);
  return OidIsValid(extension) && extension == get_extension_oid("pgquorum", true);
}

// The views of publications are in pgquorum_internal, but no members. A TOAST table is named after
// the OID of its table.
bool IsOurs(Oid relation) {
  if (SchemaOf(relation) == Schema::kToast) {
    const char* name = get_rel_name(relation);
    const char* number = name == nullptr ? nullptr : strrchr(name, '_');
    relation = number == nullptr ? InvalidOid : static_cast<Oid>(strtoul(number + 1, nullptr, 10));
  }
  const Schema schema = SchemaOf(relation);
  return schema == Schema::kInternal
             ? IsExtensionMember(NamespaceRelationId, get_rel_namespace(relation))
             : schema == Schema::kSystem && IsExtensionMember(RelationRelationId, relation);
}

// Those of `wanted` that the relation's own access list gives.
AclMode GrantedPrivileges(Oid relation, Oid user, AclMode wanted) {
  HeapTuple tuple = SearchSysCache1(RELOID, ObjectIdGetDatum(relation));
  if (tuple == nullptr) {
    return ACL_NO_RIGHTS;
  }
  const Oid owner = reinterpret_cast<Form_pg_class>(GETSTRUCT(tuple))->relowner;
  bool is_null = false;
  const Datum list = SysCacheGetAttr(RELOID, tuple, Anum_pg_class_relacl, &is_null);
  const AclMode granted = aclmask(is_null ? acldefault(OBJECT_TABLE, owner) : DatumGetAclP(list),
                                  user, owner, wanted, ACLMASK_ALL);
  ReleaseSysCache(tuple);
  return granted;
}

// The policies of a table that has row-level security decide what a reader sees. Before the update
// to 0.3.0, pg_dump reads folded_site, which has no secret.
bool IsReadableByAllData(Oid relation, Oid user) {
  const Oid monitor = get_role_oid("pgquorum_monitor", true);
  return (OidIsValid(monitor) && GrantedPrivileges(relation, monitor, ACL_SELECT) != 0) ||
         check_enable_rls(relation, user, true) == RLS_ENABLED ||
         strcmp(get_rel_name(relation), "folded_site") == 0;
}

// Whether the user has one of these privileges on one of our relations only by a predefined role.
bool IsWithheld(Oid relation, Oid user, AclMode required) {
  if (IsUsersRelation(relation) || superuser_arg(user)) {
    return false;
  }
  const AclMode implied = (has_privs_of_role(user, ROLE_PG_READ_ALL_DATA) ? ACL_SELECT : 0) |
                          (has_privs_of_role(user, ROLE_PG_WRITE_ALL_DATA) ? kChanges : 0);
  const AclMode doubtful = required & implied;
  const AclMode lacking =
      doubtful == 0 ? doubtful : doubtful & ~GrantedPrivileges(relation, user, doubtful);
  return lacking != 0 && IsOurs(relation) &&
         (lacking != ACL_SELECT || !IsReadableByAllData(relation, user));
}

Datum ChangeSequence(PGFunction next, FunctionCallInfo fcinfo) {
  CheckAccess(PG_GETARG_OID(0), GetUserId(), ACL_UPDATE);
  return next(fcinfo);
}

// By this function pg_stats chooses the columns whose samples it shows.
Datum HasColumnPrivilege(PGFunction next, FunctionCallInfo fcinfo) {
  const Datum has = next(fcinfo);
  const bool withheld = !fcinfo->isnull && DatumGetBool(has) &&
                        IsWithheld(PG_GETARG_OID(0), GetUserId(), ACL_SELECT) &&
                        pg_strcasecmp(text_to_cstring(PG_GETARG_TEXT_PP(2)), "select") == 0;
  return withheld ? BoolGetDatum(false) : has;
}

bool MayBeInEffect(Oid role) {
  CatCList* members = SearchSysCacheList1(AUTHMEMROLEMEM, ObjectIdGetDatum(role));
  const bool has_member = members->n_members > 0;
  ReleaseSysCacheList(members);
  return has_member || GetUserId() == role;
}

void WrapFunctionsIfNeeded() {
  g_memberships_changed = false;
  if (MayBeInEffect(ROLE_PG_WRITE_ALL_DATA) && !std::exchange(g_guards_sequences, true)) {
    hooks::AroundBuiltin<hooks::Layer::kCatalogGuard, F_NEXTVAL, ChangeSequence>();
    hooks::AroundBuiltin<hooks::Layer::kCatalogGuard, F_SETVAL_REGCLASS_INT8, ChangeSequence>();
    hooks::AroundBuiltin<hooks::Layer::kCatalogGuard, F_SETVAL_REGCLASS_INT8_BOOL,
                         ChangeSequence>();
  }
  if (MayBeInEffect(ROLE_PG_READ_ALL_DATA) && !std::exchange(g_guards_samples, true)) {
    hooks::AroundBuiltin<hooks::Layer::kCatalogGuard, F_HAS_COLUMN_PRIVILEGE_OID_INT2_TEXT,
                         HasColumnPrivilege>();
  }
}

}  // namespace

void CheckAccess(Oid relation, Oid user, AclMode required) {
  if (required != 0 && IsWithheld(relation, user, required)) {
    ereport(ERROR,
            (errcode(ERRCODE_INSUFFICIENT_PRIVILEGE),
             errmsg("permission denied for relation %s", get_rel_name(relation)),
             errdetail("pg_read_all_data and pg_write_all_data do not cover pgquorum's catalog."),
             errhint("Use the views and functions of schema \"system\".")));
  }
}

void CheckSchemaLookup(Oid schema) {
  if (IsLogicalWorker() && schema == get_namespace_oid("pgquorum_internal", true) && !superuser() &&
      has_privs_of_role(GetUserId(), ROLE_PG_WRITE_ALL_DATA) &&
      IsExtensionMember(NamespaceRelationId, schema)) {
    ereport(ERROR, (errcode(ERRCODE_INSUFFICIENT_PRIVILEGE),
                    errmsg("permission denied for schema pgquorum_internal"),
                    errdetail("pg_write_all_data does not cover pgquorum's catalog."),
                    errhint("Leave its tables out of the publication.")));
  }
}

void WatchMemberships() {
  CacheRegisterSyscacheCallback(
      AUTHMEMROLEMEM, [](Datum, int, uint32) { g_memberships_changed = true; }, 0);
  WrapFunctionsIfNeeded();
}

void FollowMemberships() {
  if (unlikely(g_memberships_changed)) {
    WrapFunctionsIfNeeded();
  }
}

void BeforeFunction(Oid function) {
  const bool changes_sequence = function == F_NEXTVAL || function == F_SETVAL_REGCLASS_INT8 ||
                                function == F_SETVAL_REGCLASS_INT8_BOOL;
  if (!changes_sequence && function != F_HAS_COLUMN_PRIVILEGE_OID_INT2_TEXT) {
    return;
  }
  const bool was_guarded = g_guards_sequences;
  if (g_memberships_changed || GetUserId() == ROLE_PG_WRITE_ALL_DATA ||
      GetUserId() == ROLE_PG_READ_ALL_DATA) {
    WrapFunctionsIfNeeded();
  }
  // A call by the fast path has no statement, and has looked the function up already.
  if (changes_sequence && g_guards_sequences != was_guarded && debug_query_string == nullptr &&
      MyBackendType == B_BACKEND) {
    ereport(ERROR, (errcode(ERRCODE_T_R_SERIALIZATION_FAILURE),
                    errmsg("the members of pg_write_all_data have changed"),
                    errhint("Call the function again.")));
  }
}

}  // namespace pgquorum::guards::catalog_guard
