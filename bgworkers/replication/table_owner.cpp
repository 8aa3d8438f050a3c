#include "bgworkers/replication/table_owner.h"

extern "C" {
#include "access/htup_details.h"
#include "catalog/namespace.h"
#include "catalog/pg_authid.h"
#include "catalog/pg_inherits.h"
#include "commands/trigger.h"
#include "miscadmin.h"
#include "storage/sinval.h"
#include "utils/acl.h"
#include "utils/guc.h"
#include "utils/rel.h"
#include "utils/syscache.h"
}

#include "bgworkers/replication/owner_search_path.h"

namespace pgquorum::replication::server {

namespace {

constexpr char kSafeSearchPath[] = "pg_catalog, pg_temp";

SavedUser Switch(Oid role, int flags) {
  SavedUser saved = {};
  GetUserIdAndSecContext(&saved.user, &saved.security_context);
  flags |= superuser_arg(role) ? SECURITY_LOCAL_USERID_CHANGE : SECURITY_RESTRICTED_OPERATION;
  SetUserIdAndSecContext(role, saved.security_context | flags);
  saved.guc_level = NewGUCNestLevel();
  return saved;
}

// Until RestoreUser().
void SetSearchPath(const char* path) {
  if (strcmp(namespace_search_path, path) != 0) {
    set_config_option("search_path", path, PGC_USERSET, PGC_S_SESSION, GUC_ACTION_SAVE, true, 0,
                      false);
  }
}

// Partitions are not locked: only a member of both roles can attach one or change its owner.
bool FindOtherOwner(Relation table) {
  ListCell* cell = nullptr;
  foreach (cell, find_all_inheritors(RelationGetRelid(table), NoLock, nullptr)) {
    HeapTuple row = SearchSysCache1(RELOID, ObjectIdGetDatum(lfirst_oid(cell)));
    if (!HeapTupleIsValid(row)) {
      continue;
    }
    Oid owner = reinterpret_cast<Form_pg_class>(GETSTRUCT(row))->relowner;
    ReleaseSysCache(row);
    if (!has_privs_of_role(owner, table->rd_rel->relowner)) {
      return true;
    }
  }
  return false;
}

}  // namespace

SavedUser SwitchToRole(Oid role) {
  return Switch(role, 0);
}

SavedUser SwitchToOwner(Relation table) {
  SavedUser saved = SwitchToOwnerKeepingPath(table);
  UseSearchPathOf(table);
  return saved;
}

SavedUser SwitchToOwnerKeepingPath(Relation table) {
  return Switch(table->rd_rel->relowner, SECURITY_NOFORCE_RLS);
}

void UseSearchPathOf(Relation table) {
  SetSearchPath(SearchPathOf(table).path);
}

SavedUser SwitchToSuperuser() {
  SavedUser saved = Switch(BOOTSTRAP_SUPERUSERID, 0);
  SetSearchPath(kSafeSearchPath);
  return saved;
}

void RestoreUser(const SavedUser& saved) {
  AtEOXact_GUC(false, saved.guc_level);
  SetUserIdAndSecContext(saved.user, saved.security_context);
}

void StopDeferringTriggers(Relation table) {
  if (!superuser_arg(table->rd_rel->relowner)) {
    ConstraintsSetStmt all_immediate = {T_ConstraintsSetStmt, NIL, false};
    AfterTriggerSetState(&all_immediate);
  }
}

bool HasMixedOwners(Relation table) {
  if (table->rd_rel->relkind != RELKIND_PARTITIONED_TABLE) {
    return false;
  }
  // Asked for every applied row. An answer holds until any catalog changes.
  static struct {
    Oid table;
    uint64_t invalidations;
    bool mixed;
  } cache[31];
  auto& entry = cache[RelationGetRelid(table) % lengthof(cache)];
  const uint64_t invalidations = SharedInvalidMessageCounter;
  if (entry.table != RelationGetRelid(table) || entry.invalidations != invalidations) {
    entry = {RelationGetRelid(table), invalidations, FindOtherOwner(table)};
  }
  return entry.mixed;
}

}  // namespace pgquorum::replication::server

// pgquorum_internal.is_restricted_site()
PGQUORUM_FUNCTION(pgquorum_is_restricted_site) {
  const Oid user = GetSessionUserId();
  PG_RETURN_BOOL(!superuser_arg(user) &&
                 is_member_of_role(user, get_role_oid("pgquorum_site", false)));
}
