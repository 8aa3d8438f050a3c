#include "extension/settings/managed_settings.h"

#include "cluster/policy/parameter_policy.h"
#include "extension/settings/setting_names.h"
#include "pgcommon/pg.h"

extern "C" {
#include "access/xlog.h"
#include "nodes/parsenodes.h"
#include "utils/builtins.h"
#include "utils/formatting.h"
#include "utils/guc.h"
#include "utils/varlena.h"
}

#include "extension/settings/cluster_settings.h"
#include "extension/settings/mirrors.h"
#include "extension/settings/raft_settings.h"
#include "pgcommon/misplaced_name.h"
#include "pgcommon/shmem.h"

namespace pgquorum::managed_settings {

namespace {

// Written by the worker, or in the way of what it writes.
constexpr const char* kManaged[] = {
    "hot_standby",
    "idle_replication_slot_timeout",
    "pgquorum.sync_generation",
    "primary_conninfo",
    "primary_slot_name",
    "promote_trigger_file",
    "recovery_end_command",
    "recovery_min_apply_delay",
    "recovery_target",
    "recovery_target_action",
    "recovery_target_inclusive",
    "recovery_target_lsn",
    "recovery_target_name",
    "recovery_target_time",
    "recovery_target_timeline",
    "recovery_target_xid",
    "restore_command",
    "sync_replication_slots",
    "synchronized_standby_slots",
    "wal_consistency_checking",
    "wal_retrieve_retry_interval",
};

// An acknowledged commit is on disk, here and there, and a standby can be made and rewound.
constexpr const char* kMustBeOn[] = {"fsync", "full_page_writes"};

bool IsOneOf(const char* name, const char* const* begin, const char* const* end) {
  for (; begin != end; ++begin) {
    if (pg_strcasecmp(name, *begin) == 0) {
      return true;
    }
  }
  return false;
}

template <std::size_t N>
bool IsOneOf(const char* name, const char* const (&names)[N]) {
  return IsOneOf(name, names, names + N);
}

void RefuseManaged(const char* name) {
  if (IsOneOf(name, kManaged)) {
    ereport(ERROR, (errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
                    errmsg("parameter \"%s\" is managed by the cluster", name),
                    errdetail("pgquorum sets it on each member from what the cluster decided.")));
  }
}

void RefuseDanger(const char* name, const char* value) {
  bool on = true;
  int seconds = 1;
  int milliseconds = 0;
  const char* why = nullptr;
  const char* hint = nullptr;
  if (IsOneOf(name, kMustBeOn) && parse_bool(value, &on) && !on) {
    why = "Without it an acknowledged commit may be lost.";
  } else if (pg_strcasecmp(name, "wal_level") == 0 && pg_strcasecmp(value, "minimal") == 0) {
    why = "Standbys need more.";
  } else if (pg_strcasecmp(name, "wal_log_hints") == 0 && parse_bool(value, &on) && !on &&
             !DataChecksumsEnabled()) {
    why = "Without data checksums, pg_rewind needs it.";
  } else if (pg_strcasecmp(name, "wal_receiver_status_interval") == 0 &&
             parse_int(value, &seconds, GUC_UNIT_S, nullptr) && seconds == 0) {
    why = "A standby would never acknowledge a commit.";
  } else if (parse_int(value, &milliseconds, GUC_UNIT_MS, nullptr) &&
             parameters::IsStreamTimeoutTooShort(asc_tolower(name, strlen(name)), milliseconds)) {
    why = "Standbys would lose their connection again and again.";
    hint = "Use 0 or at least 1s. A value without a unit is in milliseconds.";
  } else if (pg_strcasecmp(name, "shared_preload_libraries") == 0 && !ListsPgquorum(value)) {
    why = "A member does not work without the library pgquorum.";
    hint = "List the libraries without quotes around the list: pgquorum, pg_stat_statements.";
  }
  if (why != nullptr) {
    ereport(ERROR, (errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
                    errmsg("parameter \"%s\" may not be set to \"%s\" on a member of a cluster",
                           name, value),
                    errdetail_internal("%s", why), hint == nullptr ? 0 : errhint("%s", hint)));
  }
}

bool OnMember() {
  const shared::Root* root = shmem::Attach();
  return root != nullptr && root->boot.mode != shared::Mode::kStandalone;
}

// For a parameter of the server, on a member. True: the cluster has carried the statement out.
bool HandleParameter(AlterSystemStmt* statement, bool top_level) {
  VariableSetStmt* set = statement->setstmt;
  if (pg_strcasecmp(set->name, "synchronous_standby_names") == 0) {
    settings::cluster_settings::AlterPreferredStandbys(statement, top_level);
    return true;
  }
  if (settings::cluster_settings::IsSharedParameter(set->name)) {
    return settings::cluster_settings::AlterSharedParameter(statement, top_level);
  }
  const char* value = set->kind == VAR_SET_VALUE ? ExtractSetVariableArgs(set) : nullptr;
  if (value != nullptr) {
    if (settings::mirrors::RealParameter(set->name) == nullptr) {
      pg::RefuseMisplacedName(set->name);
    }
    RefuseManaged(set->name);
    RefuseDanger(set->name, value);
  }
  hooks::CheckRaftSettingsWith(set->name, value);
  return false;
}

}  // namespace

bool ListsPgquorum(const char* libraries) {
  List* paths = NIL;
  bool found = false;
  if (SplitDirectoriesString(pstrdup(libraries), ',', &paths)) {
    for (int i = 0; i < list_length(paths) && !found; ++i) {
      std::string_view name = static_cast<const char*>(list_nth(paths, i));
      name.remove_prefix(name.rfind('/') + 1);
      found = name == "pgquorum" || name == "pgquorum.so";
    }
  }
  return found;
}

bool Handle(Node* statement, bool top_level) {
  if (!IsA(statement, AlterSystemStmt)) {
    return false;
  }
  auto* alter = castNode(AlterSystemStmt, statement);
  const char* name = alter->setstmt->name;
  if (name == nullptr) {
    return false;
  }
  if (OnMember() && std::string_view(name).starts_with(failover::kRegionKeyPrefix)) {
    settings::cluster_settings::AlterRegion(alter, name + failover::kRegionKeyPrefix.size(),
                                            top_level);
    return true;
  }
  // PostgreSQL 17 would store it as a custom parameter, which sets nothing.
  if (!OnMember() && alter->setstmt->kind == VAR_SET_VALUE &&
      settings::setting_names::IsClusterKey(name)) {
    ereport(ERROR, (errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
                    errmsg("parameter \"%s\" is a setting of a cluster", name),
                    errdetail("This server is not a member of a cluster."),
                    errhint("Make it one with pgquorum node init.")));
  }
  const settings::setting_names::Target target = settings::setting_names::Resolve(name);
  if (target.parameter != nullptr) {
    return OnMember() && HandleParameter(alter, top_level);
  }
  if (target.cluster_setting != nullptr) {
    settings::cluster_settings::AlterSetting(alter, target.cluster_setting, top_level);
  } else if (target.fixed != nullptr) {
    settings::setting_names::CheckFixed(*target.fixed, alter->setstmt);
  } else if (OnMember()) {
    ereport(ERROR, (errcode(ERRCODE_UNDEFINED_OBJECT),
                    errmsg("unrecognized configuration parameter \"%s\"", name)));
  } else {
    return false;
  }
  return true;
}

void AfterStatement(Node* statement) {
  if (!IsA(statement, AlterSystemStmt) || !OnMember()) {
    return;
  }
  auto* alter = castNode(AlterSystemStmt, statement);
  settings::cluster_settings::AuditLocalChange(alter);
  if (alter->setstmt->kind == VAR_RESET_ALL) {
    ereport(NOTICE, (errmsg("only the settings of this node were reset"),
                     errhint("Reset those of the cluster by name. They have the source \"cluster\" "
                             "in system.settings.")));
  }
}

}  // namespace pgquorum::managed_settings
