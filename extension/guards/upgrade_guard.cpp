#include "extension/guards/upgrade_guard.h"

#include "pgcommon/pg.h"

extern "C" {
#include "access/genam.h"
#include "access/htup_details.h"
#include "access/table.h"
#include "catalog/pg_class.h"
#include "commands/dbcommands.h"
#include "commands/defrem.h"
#include "miscadmin.h"
#include "utils/builtins.h"
#include "utils/lsyscache.h"
}

#include <string_view>

#include "pgcommon/ask.h"
#include "pgcommon/internal_table.h"

namespace pgquorum::guards {
namespace {

bool g_database_upgradable = false;

[[noreturn]] void RaiseNotUpgradable(const FormData_pg_class& table) {
  ereport(ERROR, (errcode(ERRCODE_FEATURE_NOT_SUPPORTED),
                  errmsg("pg_upgrade cannot upgrade fusion tables"),
                  errdetail("Database \"%s\" has fusion table %s.", get_database_name(MyDatabaseId),
                            quote_qualified_identifier(get_namespace_name(table.relnamespace),
                                                       NameStr(table.relname))),
                  errhint("Convert each one with ALTER TABLE ... SET ACCESS METHOD heap before the "
                          "upgrade and back after it, or use pg_dump.")));
  pg_unreachable();
}

void RefuseFusionTables() {
  const Oid method = get_table_am_oid("fusion", true);
  if (!OidIsValid(method)) {
    return;
  }
  Relation catalog = table_open(RelationRelationId, AccessShareLock);
  SysScanDesc scan = systable_beginscan(catalog, InvalidOid, false, nullptr, 0, nullptr);
  while (HeapTuple row = systable_getnext(scan)) {
    const auto* form = reinterpret_cast<Form_pg_class>(GETSTRUCT(row));
    if (form->relam == method) {
      RaiseNotUpgradable(*form);
    }
  }
  systable_endscan(scan);
  table_close(catalog, AccessShareLock);
}

void RefuseSite() {
  if (pg::IsInstalled() && pg::HasInternalRow("replication_group")) {
    ereport(ERROR,
            (errcode(ERRCODE_FEATURE_NOT_SUPPORTED),
             errmsg("pg_upgrade cannot upgrade a multi-master site"),
             errdetail("It discards the site's commit timestamps and replication positions."),
             errhint("Join a site of the new version instead, or call "
                     "system.leave_replication_group() first.")));
  }
}

}  // namespace

void RefuseUpgrade() {
  if (!g_database_upgradable) {
    RefuseSite();
    RefuseFusionTables();
    g_database_upgradable = true;
  }
}

void RefuseLiveUpgradeCheck(const char* query) {
  // pg_upgrade sets no application_name. This is how its list of a database's relations begins.
  constexpr std::string_view kRelationList = "WITH regular_heap (reloid, indtable, toastheap) AS";
  // The pg_upgrade of 18 sends this first, in the same message, to servers of any version.
  constexpr std::string_view kPreamble = "SELECT pg_catalog.set_config('search_path', '', false);;";
  if (query == nullptr) {
    return;
  }
  if (strncmp(query, kPreamble.data(), kPreamble.size()) == 0) {
    query += kPreamble.size();
  }
  if (strncmp(query, kRelationList.data(), kRelationList.size()) == 0) {
    RefuseFusionTables();
  }
}

}  // namespace pgquorum::guards
