#include "extension/settings/setting_names.h"

#include "cluster/failover/setting_table.h"
#include "cluster/failover/settings.h"
#include "pgcommon/settings_memory.h"

extern "C" {
#include "miscadmin.h"
#include "storage/proc.h"
#include "tcop/tcopprot.h"
#include "utils/builtins.h"
#include "utils/formatting.h"
#include "utils/guc.h"
#include "utils/memutils.h"
#include "utils/varlena.h"
}

#include <array>
#include <utility>

#include "extension/settings/configuration_keys.h"
#include "pgcommon/boundary.h"
#include "pgcommon/compat.h"
#include "pgcommon/guc.h"

namespace pgquorum::hooks::setting_names {
namespace {

using failover::DocumentedName;
using failover::kSettingPrefix;

// The one documented name that sets two parameters: ours, and the one in its DocumentedName.
constexpr char kParallelWorkers[] = "parallel_workers";

// ---- mirrors ---------------------------------------------------------------------------------

constexpr std::size_t kMaxMirrors = 384;

struct Mirror {
  const char* name;
  const config_generic* parameter;  // that it shows; null: what the consensus worker publishes
  char* unused;                     // the server wants a variable
};
std::array<Mirror, kMaxMirrors> g_mirrors;
std::size_t g_mirror_count = 0;

const char* WithoutPrefix(const char* name) {
  const bool prefixed = pg_strncasecmp(name, kSettingPrefix.data(), kSettingPrefix.size()) == 0;
  return prefixed ? name + kSettingPrefix.size() : name;
}

const char* WithPrefix(const char* name) {
  return psprintf("%s%s", kSettingPrefix.data(), WithoutPrefix(name));
}

// Empty until the worker has published.
const char* PublishedValue(const char* name) {
  static shared::ShownSettings values;
  static uint64_t sequence = 0;
  const auto& published = shmem::SettingsMemory().shown;
  if (const uint64_t now = published.sequence(); now != sequence && published.Read(values)) {
    sequence = now;
  }
  for (const char* entry = values.data(); *entry != '\0';) {
    const char* value = entry + strlen(entry) + 1;
    if (strcmp(entry, name) == 0) {
      return value;
    }
    entry = value + strlen(value) + 1;
  }
  return "";
}

// Must not raise: pg_settings calls it for every role, although it lists no mirror.
const char* ShowMirror(const Mirror& mirror) {
  if (const ConfigurationKey* key = FindConfigurationKey(mirror.name)) {
    return ShowKey(*key);
  }
  if (mirror.parameter == nullptr) {
    return MyProc == nullptr ? "" : PublishedValue(WithoutPrefix(mirror.name));
  }
  if (strcmp(mirror.name, kParallelWorkers) == 0 && guc::parallel_workers > 0) {
    return psprintf("%d", guc::parallel_workers);
  }
  const DocumentedName* documented = failover::FindDocumentedName(mirror.name);
  if (documented != nullptr && documented->scale != 1) {
    return psprintf(
        "%.15g",
        strtod(GetConfigOption(mirror.parameter->name, false, false), nullptr) / documented->scale);
  }
  return (mirror.parameter->flags & GUC_SUPERUSER_ONLY) != 0
             ? GetConfigOption(mirror.parameter->name, false, false)
             : GetConfigOptionByName(mirror.parameter->name, nullptr, false);
}

// A show hook has no argument, so each mirror needs a function of its own.
template <std::size_t... kIndexes>
constexpr std::array<GucShowHook, kMaxMirrors> ShowHooks(std::index_sequence<kIndexes...> /*all*/) {
  return {[] { return ShowMirror(g_mirrors[kIndexes]); }...};
}

bool IsMirror(const config_generic& setting) {
  return setting.context == PGC_INTERNAL && setting.group == CUSTOM_OPTIONS &&
         (setting.flags & GUC_NO_SHOW_ALL) != 0;
}

void DefineMirror(std::string_view name, const config_generic* parameter, bool restricted) {
  static constexpr auto kHooks = ShowHooks(std::make_index_sequence<kMaxMirrors>());
  const char* kept = MemoryContextStrdup(TopMemoryContext, pnstrdup(name.data(), name.size()));
  if (compat::FindSetting(kept) != nullptr) {
    return;
  }
  PGQUORUM_CHECK(g_mirror_count < kMaxMirrors);
  Mirror& mirror = g_mirrors[g_mirror_count] = {kept, parameter, nullptr};
  const int flags = GUC_NO_SHOW_ALL | GUC_NO_RESET_ALL | GUC_NOT_IN_SAMPLE | GUC_DISALLOW_IN_FILE |
                    (restricted ? GUC_SUPERUSER_ONLY : 0);
  DefineCustomStringVariable(kept, "Shows a setting of pgquorum.", nullptr, &mirror.unused, "",
                             PGC_INTERNAL, flags, nullptr, nullptr, kHooks[g_mirror_count++]);
}

void DefineClusterMirrors(std::string_view prefixed_name, bool restricted) {
  DefineMirror(prefixed_name, nullptr, restricted);
  DefineMirror(prefixed_name.substr(kSettingPrefix.size()), nullptr, restricted);
}

// ---- names -----------------------------------------------------------------------------------

// Null for mirrors and placeholders too.
const char* RealParameter(const char* name) {
  int count = 0;
  config_generic** settings = compat::AllSettings(&count);
  for (int i = 0; i < count; ++i) {
    if (pg_strcasecmp(settings[i]->name, name) == 0) {
      const bool real =
          !IsMirror(*settings[i]) && (settings[i]->flags & GUC_CUSTOM_PLACEHOLDER) == 0;
      return real ? settings[i]->name : nullptr;
    }
  }
  return nullptr;
}

VariableSetStmt* SetClauseOf(Node* node) {
  switch (nodeTag(node)) {
    case T_VariableSetStmt:
      return castNode(VariableSetStmt, node);
    case T_AlterSystemStmt:
      return castNode(AlterSystemStmt, node)->setstmt;
    case T_AlterRoleSetStmt:
      return castNode(AlterRoleSetStmt, node)->setstmt;
    case T_AlterDatabaseSetStmt:
      return castNode(AlterDatabaseSetStmt, node)->setstmt;
    default:
      return nullptr;
  }
}

// The VariableSetStmts that `set` stands for; NIL if it stands for itself. As two statements,
// parallel_workers leaves scopes, rollback and RESET of both parameters to PostgreSQL.
List* ExpandClause(VariableSetStmt* set) {
  const char* name = WithoutPrefix(set->name);
  if (pg_strcasecmp(name, kParallelWorkers) == 0) {
    auto* second = static_cast<VariableSetStmt*>(copyObjectImpl(set));
    second->name = pstrdup(failover::FindDocumentedName(kParallelWorkers)->text.data());
    return lappend(lappend(NIL, set), second);
  }
  const ConfigurationKey* key = FindConfigurationKey(name);
  return key == nullptr ? NIL : ExpandKey(*key, set);
}

// For a name whose parameter counts in another unit. A value that has its own unit stays.
void ScaleValue(VariableSetStmt& set) {
  const DocumentedName* documented =
      failover::FindDocumentedName(WithoutPrefix(asc_tolower(set.name, strlen(set.name))));
  double number = 0;
  if (documented != nullptr && documented->scale != 1 && set.kind == VAR_SET_VALUE &&
      parse_real(ExtractSetVariableArgs(&set), &number, 0, nullptr)) {
    linitial_node(A_Const, set.args)->val.sval =
        *makeString(psprintf("%.0f", number * documented->scale));
  }
}

// The known name that is at most a few edits away, or null.
const char* SimilarName(const char* name) {
  const char* typed = WithoutPrefix(asc_tolower(name, strnlen(name, NAMEDATALEN * 2)));
  const int length = static_cast<int>(strlen(typed));
  const char* best = nullptr;
  int limit = Min(3, length / 4);
  const auto consider = [&](const char* candidate) {
    const char* bare = WithoutPrefix(asc_tolower(candidate, strlen(candidate)));
    const int distance = varstr_levenshtein_less_equal(
        typed, length, bare, static_cast<int>(strlen(bare)), 1, 1, 1, Max(limit, 0), true);
    if (distance <= limit) {
      best = candidate;
      limit = distance - 1;
    }
  };
  int count = 0;
  config_generic** settings = compat::AllSettings(&count);
  for (int i = 0; i < count; ++i) {
    if (IsMirror(*settings[i])) {
      consider(WithoutPrefix(settings[i]->name));
    }
  }
  // Of two names that are equally near, the documented one has come first.
  for (int i = 0; i < count; ++i) {
    if ((settings[i]->flags & GUC_NO_SHOW_ALL) == 0) {
      consider(settings[i]->name);
    }
  }
  for (const DocumentedName& documented : failover::DocumentedNames()) {
    consider(documented.name.data());
  }
  return best;
}

const char* HintForUnknown(const char* name) {
  const Target target = Resolve(name);
  if (target.cluster_setting != nullptr) {
    return "It is a cluster setting, and this server is not a working member of a cluster.";
  }
  if (target.documented != nullptr) {
    return target.documented->kind == DocumentedName::Kind::kPlanned
               ? "pgquorum does not support this setting yet."
               : target.documented->text.data();
  }
  const char* similar = SimilarName(name);
  return similar == nullptr ? nullptr : psprintf("Perhaps you meant \"%s\".", similar);
}

void SuggestName(ErrorData& error) {
  const std::string_view format = error.message_id == nullptr ? "" : error.message_id;
  if (error.elevel != ERROR || error.hint != nullptr ||
      (format != "unrecognized configuration parameter \"%s\"" &&
       format != "invalid configuration parameter name \"%s\"")) {
    return;
  }
  // A translation may have other quotes.
  const char* open = strchr(error.message, '"');
  const char* close = strrchr(error.message, '"');
  if (open != close) {
    const char* hint = HintForUnknown(pnstrdup(open + 1, static_cast<Size>(close - open - 1)));
    error.hint = hint == nullptr ? nullptr : pstrdup(hint);
  }
}

}  // namespace

void DefineMirrors(bool member) {
  // Also on other servers: AmendReport() must find the table built.
  const auto& settings = failover::Settings::All();
  if (member) {
    for (const failover::SettingInfo* setting : settings) {
      DefineClusterMirrors(setting->name, setting->superuser);
      for (const std::string_view alias : setting->aliases) {
        DefineClusterMirrors(alias, setting->superuser);
      }
    }
    DefineClusterMirrors(WithPrefix(failover::kMinQuorumSize.data()), false);
  }
  for (const DocumentedName& name : failover::DocumentedNames()) {
    if (name.kind == DocumentedName::Kind::kParameter) {
      const config_generic* parameter = compat::FindSetting(name.text.data());
      DefineMirror(name.name, parameter, (parameter->flags & GUC_SUPERUSER_ONLY) != 0);
    } else if (member && (name.kind == DocumentedName::Kind::kAlwaysOn ||
                          name.kind == DocumentedName::Kind::kShown)) {
      DefineMirror(name.name, nullptr, name.restricted);
    }
  }
  for (const ConfigurationKey& key : ConfigurationKeys()) {
    DefineMirror(key.name, nullptr, false);
  }
}

Target Resolve(const char* name) {
  const char* lower = asc_tolower(name, strlen(name));
  const char* bare = WithoutPrefix(lower);
  // Another extension's, whether it is loaded or not.
  if ((strchr(bare, '.') != nullptr && failover::FindDocumentedName(bare) == nullptr) ||
      RealParameter(name) != nullptr) {
    return {.parameter = name};
  }
  const char* prefixed = WithPrefix(bare);
  if (bare == failover::kMinQuorumSize || failover::Settings::Find(prefixed) != nullptr) {
    return {.cluster_setting = prefixed};
  }
  if (const char* ours = RealParameter(prefixed)) {
    return {.parameter = ours};
  }
  const DocumentedName* documented = failover::FindDocumentedName(bare);
  if (documented == nullptr) {
    // PostgreSQL has a few former names, such as sort_mem.
    return {.parameter =
                bare == lower && GetConfigOption(name, true, false) != nullptr ? name : nullptr};
  }
  return documented->kind == DocumentedName::Kind::kParameter
             ? Target{.parameter = documented->text.data()}
             : Target{.documented = documented};
}

bool IsInForce(const DocumentedName& name, VariableSetStmt* set) {
  const char* present = name.kind == DocumentedName::Kind::kAlwaysOn ? "on" : name.in_force;
  if (present == nullptr) {
    return false;
  }
  const char* value = ExtractSetVariableArgs(set);
  if (bool on = false; parse_bool(value, &on)) {
    value = on ? "on" : "off";
  }
  return pg_strcasecmp(value, present) == 0;
}

void CheckDocumented(const DocumentedName& name, VariableSetStmt* set) {
  const bool unchanged = set->kind != VAR_SET_VALUE || IsInForce(name, set);
  pg::Boundary([&] { return failover::CheckDocumentedName(name, unchanged); });
}

List* Expand(PlannedStmt* statement) {
  VariableSetStmt* set = SetClauseOf(statement->utilityStmt);
  const List* clauses = set == nullptr || set->name == nullptr ? NIL : ExpandClause(set);
  List* statements = NIL;
  for (int i = 0; i < list_length(clauses); ++i) {
    auto* copy = static_cast<PlannedStmt*>(copyObjectImpl(statement));
    *SetClauseOf(copy->utilityStmt) = *list_nth_node(VariableSetStmt, clauses, i);
    statements = lappend(statements, copy);
  }
  return statements;
}

PlannedStmt* Translate(PlannedStmt* statement) {
  VariableSetStmt* set = SetClauseOf(statement->utilityStmt);
  if (set == nullptr || set->name == nullptr || set->kind == VAR_SET_MULTI) {
    return statement;
  }
  // The usual SET pays for one search in the server's table.
  const int flags = GetConfigOptionFlags(set->name, true);
  if ((flags & GUC_NO_SHOW_ALL) == 0 && GetConfigOption(set->name, true, false) != nullptr) {
    return statement;
  }
  const Target target = Resolve(set->name);
  if (target.parameter != nullptr && target.parameter != set->name) {
    auto* copy = static_cast<PlannedStmt*>(copyObjectImpl(statement));
    ScaleValue(*SetClauseOf(copy->utilityStmt));
    SetClauseOf(copy->utilityStmt)->name = pstrdup(target.parameter);
    return copy;
  }
  if (IsA(statement->utilityStmt, AlterSystemStmt)) {
    return statement;
  }
  if (target.documented != nullptr) {
    CheckDocumented(*target.documented, set);
  } else if (target.cluster_setting != nullptr) {
    ereport(ERROR, (errcode(ERRCODE_CANT_CHANGE_RUNTIME_PARAM),
                    errmsg("parameter \"%s\" cannot be changed for a session", set->name),
                    errhint("It has one value for the whole cluster. Use ALTER SYSTEM.")));
  }
  return statement;
}

void AmendReport(ErrorData* report) {
  if (debug_query_string != nullptr &&
      debug_query_string[failover::LoggableLength(debug_query_string)] != '\0') {
    report->hide_stmt = true;
    for (char* text : {report->message, report->context, report->internalquery}) {
      if (text != nullptr) {
        text[failover::LoggableLength(text)] = '\0';
      }
    }
  }
  SuggestName(*report);
}

}  // namespace pgquorum::hooks::setting_names
