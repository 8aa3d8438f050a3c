#include "extension/settings/cluster_settings.h"

#include "cluster/failover/setting_change.h"
#include "cluster/failover/setting_names.h"
#include "cluster/failover/setting_table.h"
#include "cluster/policy/parameter_policy.h"
#include "extension/api/worker_call.h"

extern "C" {
#include "access/xact.h"
#include "miscadmin.h"
#include "nodes/makefuncs.h"
#include "nodes/parsenodes.h"
#include "pgstat.h"
#include "replication/syncrep.h"
#include "tcop/tcopprot.h"
#include "utils/acl.h"
#include "utils/formatting.h"
#include "utils/guc.h"
}

#include <algorithm>
#include <array>
#include <csignal>
#include <initializer_list>
#include <utility>

#include "extension/member/commit_gate.h"
#include "pgcommon/boundary.h"
#include "pgcommon/compat.h"
#include "pgcommon/row_codec.h"
#include "pgcommon/send_buffer.h"
#include "pgcommon/shmem.h"
#include "sqlstates.h"

namespace pgquorum::settings::cluster_settings {
namespace {

constexpr const char* kSendBufferSize = "pgquorum.wal_sender_buffer_size";

using NamedTexts = std::initializer_list<std::pair<const char*, const char*>>;

shared::RequestArguments CommandRequest(const char* command, NamedTexts arguments) {
  shared::RequestArguments request = api::Begin(shared::Verb::kCommand);
  request.function.Set(command);
  pg::Boundary([&] {
    shared::RowWriter rows;
    for (const auto& [name, value] : arguments) {
      rows.Text(name);
      // One byte too many, for the worker to refuse.
      rows.Text({value, strnlen(value, failover::kMaxSettingBytes + 1)});
      rows.EndRow();
    }
    request.values_size =
        static_cast<uint32_t>(rows.bytes().copy(request.values, sizeof(request.values)));
  });
  return request;
}

// An empty `value` restores the default.
void StoreSetting(const char* name, const char* value, bool secret) {
  const shared::RequestArguments request =
      CommandRequest("alter_system", {{"name", name}, {secret ? "secret" : "value", value}});
  std::array<char, sizeof(shared::RequestAnswer::text)> warnings = {};
  pg::ErrorText error = {};
  if (!shmem::Call(request, warnings.data(), warnings.size(), &error)) {
    pg::Raise(error);
  }
  char* rest = nullptr;
  for (const char* line = strtok_r(warnings.data(), "\n", &rest); line != nullptr;
       line = strtok_r(nullptr, "\n", &rest)) {
    ereport(WARNING, (errmsg_internal("%s", line)));
  }
}

// Null for RESET and DEFAULT.
const char* NewValue(AlterSystemStmt* statement) {
  VariableSetStmt* set = statement->setstmt;
  return set->kind == VAR_SET_VALUE ? ExtractSetVariableArgs(set) : nullptr;
}

bool MayAlterLocally(const AlterSystemStmt* statement) {
  return pg_parameter_aclcheck(statement->setstmt->name, GetUserId(), ACL_ALTER_SYSTEM) ==
         ACLCHECK_OK;
}

void RequireAlterSystem(const AlterSystemStmt* statement, bool allowed, const char* who,
                        bool top_level) {
  if (compat::IsSwitchedOff("allow_alter_system")) {
    ereport(ERROR, (errcode(ERRCODE_FEATURE_NOT_SUPPORTED),
                    errmsg("ALTER SYSTEM is not allowed in this environment"),
                    errhint("Set allow_alter_system in this node's postgresql.conf.")));
  }
  if (!allowed) {
    ereport(ERROR, (errcode(ERRCODE_INSUFFICIENT_PRIVILEGE),
                    errmsg("permission denied to set parameter \"%s\"", statement->setstmt->name),
                    errdetail("Only %s may change it.", who)));
  }
  PreventInTransactionBlock(top_level, "ALTER SYSTEM");
}

void RequireAdministrator(const AlterSystemStmt* statement, bool top_level) {
  RequireAlterSystem(statement, commit_gate::IsAdministrator() || MayAlterLocally(statement),
                     "members of pgquorum_admin", top_level);
}

// A line of this node's own would override the cluster's value.
void RemoveLocalLine(const AlterSystemStmt* statement) {
  if (MayAlterLocally(statement)) {
    auto* reset = static_cast<AlterSystemStmt*>(copyObjectImpl(statement));
    reset->setstmt->kind = VAR_RESET;
    AlterSystemSetConfigFile(reset);
  }
}

// By PostgreSQL's own parser. Null for the empty list.
const SyncRepConfigData* ParseStandbyNames(const char* value) {
  char* text = pstrdup(value);
  void* parsed = nullptr;
  GUC_check_errdetail_string = nullptr;
  GUC_check_errmsg_string = nullptr;
  if (!check_synchronous_standby_names(&text, &parsed, PGC_S_TEST)) {
    const char* why = GUC_check_errdetail_string != nullptr ? GUC_check_errdetail_string
                                                            : GUC_check_errmsg_string;
    ereport(ERROR,
            (errcode(ERRCODE_INVALID_PARAMETER_VALUE),
             errmsg("invalid value for parameter \"synchronous_standby_names\": \"%s\"", value),
             why == nullptr ? 0 : errdetail_internal("%s", why)));
  }
  if (parsed == nullptr) {
    return nullptr;
  }
  const auto size = static_cast<Size>(static_cast<SyncRepConfigData*>(parsed)->config_size);
  void* copy = memcpy(palloc(size), parsed, size);
  compat::FreeSettingExtra(parsed);
  return static_cast<SyncRepConfigData*>(copy);
}

// Separated by commas; empty if "*" is among them.
const char* StandbyNames(const SyncRepConfigData& list) {
  const char* names = "";
  const char* name = list.member_names;
  for (int i = 0; i < list.nmembers; ++i, name += strlen(name) + 1) {
    if (strcmp(name, "*") == 0) {
      return "";
    }
    if (strchr(name, ',') != nullptr) {
      ereport(ERROR,
              (errcode(ERRCODE_INVALID_PARAMETER_VALUE), errmsg("invalid node name \"%s\"", name)));
    }
    names = psprintf("%s%s%s", names, i == 0 ? "" : ",", name);
  }
  if (list.num_sync > list.nmembers) {
    ereport(ERROR, (errcode(ERRCODE_INVALID_PARAMETER_VALUE),
                    errmsg("synchronous_standby_names asks for %d standbys, but names only %d",
                           list.num_sync, list.nmembers)));
  }
  return names;
}

void WarnOfSmallerBuffer(const char* value) {
  int wanted_kb = 0;
  parse_int(value, &wanted_kb, GUC_UNIT_KB, nullptr);
  const int bytes = wanted_kb == 0 ? 0 : send_buffer::Attainable(wanted_kb * 1024);
  if (bytes < wanted_kb * 1024) {
    ereport(WARNING,
            (errmsg("the kernel of this node does not allow a send buffer of %s", value),
             bytes == 0
                 ? errdetail(
                       "It goes on tuning the size, which gives a larger buffer than a fixed one.")
                 : errdetail("WAL senders get %d kB.", bytes / 1024),
             errhint("Set net.core.wmem_max to %d on each node, and call pg_reload_conf() there.",
                     wanted_kb * 512)));
  }
}

}  // namespace

void AlterSetting(AlterSystemStmt* statement, const char* name, bool top_level) {
  const failover::SettingInfo* info = failover::Settings::Find(name);
  const bool secret = info != nullptr && info->secret;
  if (secret && debug_query_string != nullptr) {
    pgstat_report_activity(
        STATE_RUNNING, pnstrdup(debug_query_string, failover::LoggableLength(debug_query_string)));
  }
  if (info != nullptr && info->superuser) {
    RequireAlterSystem(statement, superuser(), "superusers", top_level);
  } else {
    RequireAlterSystem(statement, commit_gate::IsAdministrator(), "members of pgquorum_admin",
                       top_level);
  }
  const char* value = NewValue(statement);
  // For the worker, an empty value is the default.
  if (value != nullptr && *value == '\0' &&
      (info == nullptr || info->type != failover::SettingType::kString)) {
    ereport(ERROR, (errcode(ERRCODE_INVALID_PARAMETER_VALUE),
                    errmsg("invalid value for parameter \"%s\": \"\"", statement->setstmt->name),
                    errhint("ALTER SYSTEM RESET restores the default.")));
  }
  StoreSetting(name, value == nullptr ? "" : value, secret);
}

void AlterPreferredStandbys(AlterSystemStmt* statement, bool top_level) {
  constexpr const char* kPreferred = "pgquorum.preferred_standbys";
  RequireAdministrator(statement, top_level);
  const char* value = NewValue(statement);
  if (value == nullptr) {
    RemoveLocalLine(statement);
    if (shmem::Attach()->boot.mode == shared::Mode::kMember) {
      StoreSetting(kPreferred, "", false);
    }
    return;
  }
  const SyncRepConfigData* list = ParseStandbyNames(value);
  if (list == nullptr) {
    ereport(ERROR, (errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
                    errmsg("parameter \"synchronous_standby_names\" cannot be empty in a cluster"),
                    errhint("RESET it to prefer no standby, or set replication_mode to async.")));
  }
  if (static_cast<std::size_t>(list->num_sync) >= shared::kMaxMembers) {
    ereport(ERROR, (errcode(ERRCODE_INVALID_PARAMETER_VALUE),
                    errmsg("a cluster has fewer than %d standbys", list->num_sync)));
  }
  StoreSetting(kPreferred, StandbyNames(*list), false);
  // Only the forms with a number end in a parenthesis.
  const std::string_view text = value;
  if (text[text.find_last_not_of(" \t\n\r\f\v")] == ')') {
    StoreSetting("pgquorum.synchronous_acks", psprintf("%d", list->num_sync), false);
  }
}

void AlterRegion(AlterSystemStmt* statement, const char* region, bool top_level) {
  RequireAlterSystem(statement, commit_gate::IsAdministrator(), "members of pgquorum_admin",
                     top_level);
  const char* nodes = NewValue(statement);
  char answer = '\0';
  pg::ErrorText error = {};
  if (!shmem::Call(CommandRequest("set_region",
                                  {{"name", region}, {"nodes", nodes == nullptr ? "" : nodes}}),
                   &answer, sizeof(answer), &error)) {
    pg::Raise(error);
  }
}

bool IsSharedParameter(const char* name) {
  constexpr std::array kShared = {"wal_compression", kSendBufferSize,
                                  "pgquorum.wal_stream_compression", "pgquorum.distributed_query",
                                  "pgquorum.distributed_query_threshold"};
  return std::ranges::any_of(kShared,
                             [name](const char* one) { return pg_strcasecmp(name, one) == 0; });
}

bool AlterSharedParameter(AlterSystemStmt* statement, bool top_level) {
  RequireAdministrator(statement, top_level);
  const char* name = asc_tolower(statement->setstmt->name, strlen(statement->setstmt->name));
  const char* value = NewValue(statement);
  if (value != nullptr) {
    (void)set_config_option(name, value, PGC_POSTMASTER, PGC_S_FILE, GUC_ACTION_SET,
                            /*changeVal=*/false, ERROR, false);
    pg::Boundary([&] { return parameters::CheckText(value); });
  }
  const shared::RequestArguments request =
      value == nullptr ? CommandRequest("reset_parameter", {{"name", name}})
                       : CommandRequest("set_parameter", {{"name", name}, {"value", value}});
  char answer = '\0';
  pg::ErrorText error = {};
  if (!shmem::Call(request, &answer, sizeof(answer), &error)) {
    // This node is closed, or a member runs release 0.1.0.
    if (strcmp(error.sqlstate, sqlstate::kObjectNotInPrerequisiteState) != 0) {
      pg::Raise(error);
    }
    ereport(WARNING, (errmsg("parameter \"%s\" is changed on this node only", name),
                      errdetail_internal("%s", error.detail)));
    return false;
  }
  RemoveLocalLine(statement);
  kill(PostmasterPid, SIGHUP);
  if (value != nullptr && strcmp(name, kSendBufferSize) == 0) {
    WarnOfSmallerBuffer(value);
  }
  return true;
}

void AuditLocalChange(AlterSystemStmt* statement) {
  constexpr uint32_t kAuditTimeoutMs = 1000;
  const char* name = statement->setstmt->name;
  const char* before = "";
  const char* after = "";
  if (name != nullptr) {
    // Nobody knows whether the value of a placeholder is a secret.
    const bool hidden =
        (GetConfigOptionFlags(name, true) & (GUC_SUPERUSER_ONLY | GUC_CUSTOM_PLACEHOLDER)) != 0;
    before = hidden ? failover::kHiddenValue : GetConfigOptionByName(name, nullptr, true);
    after = NewValue(statement);
    after = hidden && after != nullptr ? failover::kHiddenValue : after;
  }
  shared::RequestArguments request =
      CommandRequest("alter_system_on_node", {{"name", name == nullptr ? "ALL" : name},
                                              {"old", before == nullptr ? "" : before},
                                              {"new", after == nullptr ? "" : after}});
  request.timeout_ms = kAuditTimeoutMs;
  char answer = '\0';
  pg::ErrorText ignored = {};
  (void)shmem::Call(request, &answer, sizeof(answer), &ignored);
}

}  // namespace pgquorum::settings::cluster_settings
