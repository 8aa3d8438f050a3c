#include "extension/settings/setting_names.h"

#include "cluster/failover/settings.h"
#include "cluster/identity/identity.h"

extern "C" {
#include "miscadmin.h"
#include "tcop/tcopprot.h"
#include "utils/builtins.h"
#include "utils/formatting.h"
#include "utils/guc.h"
#include "utils/varlena.h"
}

#include <unistd.h>

#include <algorithm>
#include <array>
#include <span>
#include <utility>

#include "extension/settings/configuration_keys.h"
#include "extension/settings/mirrors.h"
#include "pgcommon/boundary.h"
#include "pgcommon/compat.h"
#include "pgcommon/extension_presence.h"

namespace pgquorum::settings::setting_names {
namespace {

using failover::kSettingPrefix;
using failover::SettingName;
using NameKind = SettingName::Kind;

constexpr char kShortNamesFlag[] = "pgquorum.has_short_names";

bool g_in_cluster = false;   // a member, or a closed node
bool g_short_names = false;  // they have their mirrors

bool HasPrefix(const char* name) {
  return pg_strncasecmp(name, kSettingPrefix.data(), kSettingPrefix.size()) == 0;
}

const char* WithoutPrefix(const char* name) {
  return HasPrefix(name) ? name + kSettingPrefix.size() : name;
}

std::span<config_generic*> AllParameters() {
  int count = 0;
  config_generic** parameters = compat::AllSettings(&count);
  return {parameters, static_cast<std::size_t>(count)};
}

void EnableShortNames() {
  if (!std::exchange(g_short_names, true)) {
    mirrors::DefineForNode();
  }
}

// Parameters cannot be undefined, so a session keeps the short names after DROP EXTENSION. Its
// parallel workers learn of that through a hidden parameter, which the server copies to them.
void DefineShortNamesFlag() {
  static bool flag = false;
  DefineCustomBoolVariable(
      kShortNamesFlag, "The session has the short names of settings.", nullptr, &flag, false,
      PGC_BACKEND, GUC_NO_SHOW_ALL | GUC_NOT_IN_SAMPLE | GUC_DISALLOW_IN_FILE, nullptr,
      [](bool on, void* /*extra*/) {
        if (on) {
          EnableShortNames();
        }
      },
      nullptr);
}

// The VariableSetStmts that its clause stands for; NIL if it stands for itself. As two statements,
// parallel_workers leaves scopes, rollback and RESET of both parameters to PostgreSQL.
List* ExpandClause(Node* statement) {
  VariableSetStmt* set = SetClauseOf(statement);
  const auto renamed = [set](const SettingName& name) {
    auto* copy = static_cast<VariableSetStmt*>(copyObjectImpl(set));
    copy->name = pstrdup(name.text.data());
    return copy;
  };
  const SettingName* name = FindOwnName(set->name);
  if (name != nullptr && name->name == kParallelWorkers) {
    // A dump restores a role's or database's values one by one, under their full names.
    const bool dumped = IsA(statement, AlterRoleSetStmt) || IsA(statement, AlterDatabaseSetStmt);
    return dumped && HasPrefix(set->name) ? NIL : lappend(lappend(NIL, set), renamed(*name));
  }
  if (name != nullptr && name->kind == NameKind::kSameAs) {
    set = renamed(*name);
    name = failover::FindSettingName(name->text);
    return name->kind == NameKind::kKeyOf ? ExpandKey(*name, set) : lappend(NIL, set);
  }
  return name != nullptr && name->kind == NameKind::kKeyOf ? ExpandKey(*name, set) : NIL;
}

// For a name whose parameter counts in another unit. A value that has its own unit stays.
void ScaleValue(VariableSetStmt& set, double scale) {
  double number = 0;
  if (scale != 1 && set.kind == VAR_SET_VALUE &&
      parse_real(ExtractSetVariableArgs(&set), &number, 0, nullptr)) {
    linitial_node(A_Const, set.args)->val.sval = *makeString(psprintf("%.0f", number * scale));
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
  // Of two names that are equally near, the short one comes first.
  for (const SettingName& known : failover::SettingNames()) {
    if (g_short_names && known.kind != NameKind::kNodeSetting) {
      consider(known.name.data());
    }
  }
  for (const config_generic* parameter : AllParameters()) {
    if ((parameter->flags & GUC_NO_SHOW_ALL) == 0) {
      consider(parameter->name);
    }
  }
  return best;
}

const char* HintForUnknown(const char* name) {
  const Target target = Resolve(name);
  if (target.cluster_setting != nullptr) {
    return "It is a cluster setting, and this server is not a working member of a cluster.";
  }
  if (target.fixed != nullptr && target.fixed->kind == NameKind::kPlanned) {
    return "pgquorum does not support this setting yet.";
  }
  if (target.fixed != nullptr) {
    return target.fixed->text.data();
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
  if (open != close && (g_short_names || HasPrefix(open + 1))) {
    const char* hint = HintForUnknown(pnstrdup(open + 1, static_cast<Size>(close - open - 1)));
    error.hint = hint == nullptr ? nullptr : pstrdup(hint);
  }
}

bool IsInForce(const SettingName& name, VariableSetStmt* set) {
  const char* present = name.kind == NameKind::kAlwaysOn ? "on" : name.in_force;
  if (present == nullptr) {
    return false;
  }
  const char* value = ExtractSetVariableArgs(set);
  if (bool on = false; parse_bool(value, &on)) {
    value = on ? "on" : "off";
  }
  return pg_strcasecmp(value, present) == 0;
}

}  // namespace

const SettingName* FindOwnName(const char* name) {
  const std::string_view typed = WithoutPrefix(name);
  std::array<char, NAMEDATALEN> lower;
  if (typed.size() > lower.size()) {
    return nullptr;
  }
  std::ranges::transform(typed, lower.begin(), pg_ascii_tolower);
  const SettingName* found = failover::FindSettingName({lower.data(), typed.size()});
  if (found == nullptr || g_in_cluster || HasPrefix(name)) {
    return found;
  }
  // Anybody may use a dotted name, and here it would set nothing.
  if (typed.find('.') != std::string_view::npos && !found->IsOfNode()) {
    return nullptr;
  }
  FollowExtension();
  return g_short_names ? found : nullptr;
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

void DefineMirrors(bool member) {
  failover::Settings::All();  // AmendReport() must find the table built
  g_in_cluster = access(psprintf("%s/%s", DataDir, identity::kMarkerFile), F_OK) == 0;
  const auto is_configured = [](const config_generic* parameter) {
    return parameter->source != PGC_S_DEFAULT && HasPrefix(parameter->name);
  };
  if (g_in_cluster || std::ranges::any_of(AllParameters(), is_configured)) {
    EnableShortNames();
  } else {
    DefineShortNamesFlag();
  }
  if (member) {
    mirrors::DefineForCluster();
  }
}

bool FollowsExtension() {
  return !g_short_names;
}

void FollowExtension() {
  if (!g_short_names && pg::LookForExtension() == pg::Presence::kPresent) {
    // Of this source it outlasts the transaction; this action is allowed in parallel mode.
    set_config_option(kShortNamesFlag, "on", PGC_BACKEND, PGC_S_OVERRIDE, GUC_ACTION_SAVE, true, 0,
                      false);
  }
}

bool IsClusterKey(const char* name) {
  if (!g_short_names || strchr(name, '.') == nullptr) {
    return false;
  }
  const SettingName* own = failover::FindSettingName(name);
  return own != nullptr ? !own->IsOfNode()
                        : std::string_view(name).starts_with(failover::kRegionKeyPrefix);
}

Target Resolve(const char* name) {
  const SettingName* own = FindOwnName(name);
  // Another extension's, whether it is loaded or not.
  if ((own == nullptr && strchr(WithoutPrefix(name), '.') != nullptr) ||
      mirrors::RealParameter(name) != nullptr) {
    return {.parameter = name};
  }
  if (own == nullptr) {
    // PostgreSQL has a few former names, such as sort_mem.
    return {.parameter = GetConfigOption(name, true, false) != nullptr ? name : nullptr};
  }
  own = own->kind == NameKind::kSameAs ? failover::FindSettingName(own->text) : own;
  const char* prefixed = psprintf("%s%s", kSettingPrefix.data(), own->name.data());
  if (own->IsOfNode()) {
    return {.parameter = own->names_parameter ? prefixed : own->text.data()};
  }
  return own->kind >= NameKind::kAlwaysOn ? Target{.fixed = own}
                                          : Target{.cluster_setting = prefixed};
}

void CheckFixed(const SettingName& name, VariableSetStmt* set) {
  const bool unchanged = set->kind != VAR_SET_VALUE || IsInForce(name, set);
  pg::Boundary([&] { return failover::CheckFixedName(name, unchanged); });
}

List* Expand(PlannedStmt* statement) {
  VariableSetStmt* set = SetClauseOf(statement->utilityStmt);
  const List* clauses =
      set == nullptr || set->name == nullptr ? NIL : ExpandClause(statement->utilityStmt);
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
  // The usual SET pays for one search in our table.
  const SettingName* own = FindOwnName(set->name);
  if (own == nullptr) {
    return statement;
  }
  const Target target = Resolve(set->name);
  if (target.parameter != nullptr && target.parameter != set->name) {
    auto* copy = static_cast<PlannedStmt*>(copyObjectImpl(statement));
    ScaleValue(*SetClauseOf(copy->utilityStmt), own->scale);
    SetClauseOf(copy->utilityStmt)->name = pstrdup(target.parameter);
    return copy;
  }
  if (IsA(statement->utilityStmt, AlterSystemStmt)) {
    return statement;
  }
  if (target.fixed != nullptr) {
    CheckFixed(*target.fixed, set);
  } else if (target.cluster_setting != nullptr) {
    ereport(ERROR, (errcode(ERRCODE_CANT_CHANGE_RUNTIME_PARAM),
                    errmsg("parameter \"%s\" cannot be changed for a session", set->name),
                    errhint("It has one value for the whole cluster. Use ALTER SYSTEM.")));
  }
  return statement;
}

void AmendReport(ErrorData* report) {
  // Unknown: another session may just have created the extension.
  const bool in_use = g_short_names || pg::KnownPresence() != pg::Presence::kAbsent;
  if (debug_query_string != nullptr &&
      (in_use || strcasestr(debug_query_string, kSettingPrefix.data()) != nullptr) &&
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

}  // namespace pgquorum::settings::setting_names
