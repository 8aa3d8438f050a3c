#include "extension/router/login_defaults.h"

#include "pgcommon/port.h"

extern "C" {
#include "access/genam.h"
#include "access/htup_details.h"
#include "access/table.h"
#include "access/xact.h"
#include "catalog/pg_db_role_setting.h"
#include "miscadmin.h"
#include "utils/array.h"
#include "utils/builtins.h"
#include "utils/fmgroids.h"
#include "utils/guc.h"
#include "utils/rel.h"
}

#include <map>

#include "extension/router/custom_settings.h"
#include "extension/router/router_channel.h"
#include "extension/router/session_settings.h"
#include "pgcommon/compat.h"

namespace pgquorum::router::server {
namespace {

struct ServerValue {
  std::string text;
  GucSource source = PGC_S_DEFAULT;
};
std::map<std::string, ServerValue> g_server_values;

void AppendDefaults(Relation catalog, Oid role, Oid database, GucSource source,
                    std::vector<RoleDefault>& defaults) {
  ScanKeyData keys[2];
  ScanKeyInit(&keys[0], Anum_pg_db_role_setting_setdatabase, BTEqualStrategyNumber, F_OIDEQ,
              ObjectIdGetDatum(database));
  ScanKeyInit(&keys[1], Anum_pg_db_role_setting_setrole, BTEqualStrategyNumber, F_OIDEQ,
              ObjectIdGetDatum(role));
  SysScanDesc scan =
      systable_beginscan(catalog, DbRoleSettingDatidRolidIndexId, true, nullptr, 2, keys);
  HeapTuple row = systable_getnext(scan);
  bool null = true;
  const Datum list = row == nullptr ? 0
                                    : heap_getattr(row, Anum_pg_db_role_setting_setconfig,
                                                   RelationGetDescr(catalog), &null);
  if (!null) {
    ArrayIterator each = array_create_iterator(DatumGetArrayTypeP(list), 0, nullptr);
    for (Datum assignment = 0; array_iterate(each, &assignment, &null) && !null;) {
      defaults.push_back({source, TextDatumGetCString(assignment)});
    }
  }
  systable_endscan(scan);
}

// As a reload does for a line that has left the file.
void UndoDefaults() {
  int count = 0;
  config_generic** all = compat::AllSettings(&count);
  for (int i = 0; i < count; ++i) {
    config_generic& setting = *all[i];
    if (setting.context != PGC_USERSET || setting.reset_source < PGC_S_GLOBAL ||
        setting.reset_source > PGC_S_DATABASE_USER) {
      continue;
    }
    // The lowest source that keeps it in the server's list of changed settings.
    setting.source =
        setting.source == setting.reset_source ? PGC_S_DYNAMIC_DEFAULT : setting.source;
    setting.reset_source = PGC_S_DEFAULT;
    const ServerValue& value = g_server_values[setting.name];
    set_config_option(setting.name, value.text.c_str(), PGC_SUSET,
                      std::max(value.source, PGC_S_DYNAMIC_DEFAULT), GUC_ACTION_SET, true, DEBUG1,
                      false);
  }
}

// With the role's rights: a member's key must not gain a superuser's. What only a superuser may set
// stays as the catalog has it.
void ApplyDefault(const RoleDefault& given) {
  char* name = nullptr;
  char* value = nullptr;
  ParseLongOption(given.assignment.c_str(), &name, &value);
  const auto source =
      static_cast<GucSource>(std::clamp<int32_t>(given.source, PGC_S_GLOBAL, PGC_S_DATABASE_USER));
  set_config_option(name, value, PGC_USERSET, source, GUC_ACTION_SET, true, DEBUG1, false);
}

bool ChangesNoResult(const config_generic& setting) {
  return setting.group == LOGGING_WHEN || setting.group == LOGGING_WHAT ||
         setting.group == STATS_MONITORING || setting.group == STATS_CUMULATIVE ||
         setting.group == LOCK_MANAGEMENT || setting.group == RESOURCES_DISK;
}

// The client must not go on under, say, another session_replication_role than it began with.
void RequireSamePrivilegedDefaults(const std::vector<RoleDefault>& some,
                                   const std::vector<RoleDefault>& others) {
  for (const RoleDefault& given : some) {
    const config_generic* setting =
        compat::FindSetting(given.assignment.substr(0, given.assignment.find('=')).c_str());
    if (setting != nullptr && setting->context != PGC_USERSET && !ChangesNoResult(*setting) &&
        std::ranges::find(others, given) == others.end()) {
      ereport(FATAL,
              (errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
               errmsg("the default of \"%s\" has changed since this session began", setting->name),
               errdetail("A router cannot restore a setting that only a superuser may change."),
               errhint("Connect again.")));
    }
  }
}

}  // namespace

std::vector<RoleDefault> ReadDefaults(Oid role, Oid database) {
  std::vector<RoleDefault> defaults;
  Relation catalog = table_open(DbRoleSettingRelationId, AccessShareLock);
  AppendDefaults(catalog, role, database, PGC_S_DATABASE_USER, defaults);
  AppendDefaults(catalog, role, InvalidOid, PGC_S_USER, defaults);
  AppendDefaults(catalog, InvalidOid, database, PGC_S_DATABASE, defaults);
  AppendDefaults(catalog, InvalidOid, InvalidOid, PGC_S_GLOBAL, defaults);
  table_close(catalog, AccessShareLock);
  return defaults;
}

void NoteServerSettings() {
  int count = 0;
  config_generic** all = compat::AllSettings(&count);
  for (int i = 0; i < count; ++i) {
    if (all[i]->context == PGC_USERSET) {
      ServerValue& value = g_server_values[all[i]->name];
      AppendValue(value.text, all[i]);
      value.source = all[i]->source;
    }
  }
}

void AdoptClientDefaults() {
  Report(Topic::kDefaults, true);
  pq_flush();
  MemoryContext caller = CurrentMemoryContext;
  ExitOnAnyError = true;
  const RoleDefaults wanted = Decode<RoleDefaults>(ReadCommand()).value_or(RoleDefaults());
  StartTransactionCommand();
  const std::vector<RoleDefault> stored = ReadDefaults(GetAuthenticatedUserId(), MyDatabaseId);
  if (wanted && *wanted != stored) {
    RequireSamePrivilegedDefaults(*wanted, stored);
    RequireSamePrivilegedDefaults(stored, *wanted);
    UndoDefaults();
    std::ranges::for_each(*wanted, ApplyDefault);
    RestoreCustomSettings("");
  }
  CommitTransactionCommand();
  ReportChangedGUCOptions();
  ExitOnAnyError = false;
  MemoryContextSwitchTo(caller);
  g_server_values.clear();
}

}  // namespace pgquorum::router::server
