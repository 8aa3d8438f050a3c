#include "extension/settings/stale_entries.h"

#include "extension/settings/mirrors.h"
#include "extension/settings/setting_names.h"

extern "C" {
#include "access/genam.h"
#include "access/htup_details.h"
#include "access/table.h"
#include "catalog/pg_db_role_setting.h"
#include "commands/dbcommands.h"
#include "utils/acl.h"
#include "utils/array.h"
#include "utils/builtins.h"
#include "utils/fmgroids.h"
#include "utils/formatting.h"
#include "utils/guc.h"
#include "utils/rel.h"
}

#include <array>
#include <string_view>
#include <utility>

#include "pgcommon/compat.h"
#include "pgcommon/guard.h"

namespace pgquorum::settings::stale_entries {
namespace {

ProcessUtility_hook_type g_next = nullptr;

bool IsInAutoFile(const char* name) {
  ConfigVariable* head = nullptr;
  ConfigVariable* tail = nullptr;
  ParseConfigFile(PG_AUTOCONF_FILENAME, false, nullptr, 0, 0, DEBUG2, &head, &tail);
  for (const ConfigVariable* line = head; line != nullptr; line = line->next) {
    if (line->name != nullptr && pg_strcasecmp(line->name, name) == 0) {
      return true;
    }
  }
  return false;
}

bool IsInCatalog(const char* name, const char* database, const RoleSpec* role) {
  std::array<ScanKeyData, 2> keys;
  ScanKeyInit(
      keys.data(), Anum_pg_db_role_setting_setdatabase, BTEqualStrategyNumber, F_OIDEQ,
      ObjectIdGetDatum(database == nullptr ? InvalidOid : get_database_oid(database, false)));
  ScanKeyInit(&keys[1], Anum_pg_db_role_setting_setrole, BTEqualStrategyNumber, F_OIDEQ,
              ObjectIdGetDatum(role == nullptr ? InvalidOid : get_rolespec_oid(role, false)));
  Relation catalog = table_open(DbRoleSettingRelationId, AccessShareLock);
  SysScanDesc scan = systable_beginscan(catalog, DbRoleSettingDatidRolidIndexId, true, nullptr,
                                        keys.size(), keys.data());
  HeapTuple row = systable_getnext(scan);
  bool null = row == nullptr;
  const Datum entries =
      null ? 0 : heap_getattr(row, Anum_pg_db_role_setting_setconfig, catalog->rd_att, &null);
  bool found = false;
  if (!null) {
    const char* start = psprintf("%s=", name);
    ArrayIterator each = array_create_iterator(DatumGetArrayTypeP(entries), 0, nullptr);
    for (Datum entry = 0; !found && array_iterate(each, &entry, &null);) {
      found = !null && std::string_view(TextDatumGetCString(entry)).starts_with(start);
    }
  }
  systable_endscan(scan);
  table_close(catalog, AccessShareLock);
  return found;
}

// The server refuses to reset a mirror, so the name is a placeholder meanwhile.
void Reset(PlannedStmt* statement, const char* query, bool read_only_tree,
           ProcessUtilityContext context, ParamListInfo params, QueryEnvironment* environment,
           DestReceiver* dest, QueryCompletion* completion) {
  const char* name = setting_names::SetClauseOf(statement->utilityStmt)->name;
  config_generic* record = mirrors::RecordOf(asc_tolower(name, strlen(name)));
  const char* own_name = std::exchange(record->name, name);  // entries are compared by case
  const int flags = std::exchange(record->flags, GUC_CUSTOM_PLACEHOLDER | GUC_NO_SHOW_ALL);
  const GucContext own_context = std::exchange(record->context, PGC_SIGHUP);
  pg::Finally(
      [&] {
        g_next(statement, query, read_only_tree, context, params, environment, dest, completion);
      },
      [&] {
        record->name = own_name;
        record->flags = flags;
        record->context = own_context;
      });
  if (IsA(statement->utilityStmt, AlterSystemStmt)) {
    ereport(NOTICE,
            (errmsg("removed \"%s\" from %s, where it had no effect", name, PG_AUTOCONF_FILENAME),
             errdetail("The setting keeps its value.")));
  }
}

}  // namespace

bool IsResetBy(Node* statement) {
  const VariableSetStmt* set = setting_names::SetClauseOf(statement);
  if (set == nullptr || IsA(statement, VariableSetStmt) ||
      (set->kind != VAR_RESET && set->kind != VAR_SET_DEFAULT) ||
      setting_names::FindOwnName(set->name) == nullptr ||
      mirrors::RealParameter(set->name) != nullptr) {
    return false;
  }
  if (IsA(statement, AlterRoleSetStmt)) {
    const auto* alter = castNode(AlterRoleSetStmt, statement);
    return IsInCatalog(set->name, alter->database, alter->role);
  }
  return IsA(statement, AlterSystemStmt)
             ? IsInAutoFile(set->name)
             : IsInCatalog(set->name, castNode(AlterDatabaseSetStmt, statement)->dbname, nullptr);
}

void AllowReset(pg::UtilityCall& call) {
  g_next = std::exchange(call.next, Reset);
}

bool IsAllowed(const pg::UtilityCall& call) {
  return call.next == Reset;
}

}  // namespace pgquorum::settings::stale_entries
