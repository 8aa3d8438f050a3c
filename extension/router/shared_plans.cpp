#include "extension/router/shared_plans.h"

#include "pgcommon/compat_session.h"

extern "C" {
#include "access/transam.h"
#include "miscadmin.h"
#include "parser/parse_coerce.h"
#include "pgtime.h"
#include "plpgsql.h"
#include "utils/lsyscache.h"
#include "utils/plancache.h"
#include "utils/builtins.h"
#include "utils/syscache.h"
#include "catalog/pg_proc.h"
}

#include <algorithm>
#include <array>
#include <map>
#include <tuple>
#include <utility>

#include "extension/router/session_settings.h"
#include "pgcommon/entry.h"
#include "pgcommon/tree_walk.h"

namespace pgquorum::router::server {
namespace {

// What a setting can get into. Each includes those before it.
enum class Reach : uint8_t { kNothing, kDeclaredTypes, kPlans, kFunctions };

constexpr std::array kPassingSettings = {
    "application_name", "client_min_messages",   "idle_in_transaction_session_timeout",
    "lock_timeout",     "statement_timeout",     "synchronous_commit",
    "transaction",      "transaction_isolation", "transaction_read_only"};
// The plan cache watches these itself.
constexpr std::array kNamingSettings = {"role", "search_path", "session_authorization"};

Reach g_changed_reach = Reach::kNothing;  // by the present client
bool g_has_foreign_plans = false;
bool g_planned_otherwise = false;  // than the next client might
bool g_called_immutable = false;
bool g_read_clock = false;
std::tuple<const pg_tz*, int, int> g_literal_settings;
// Whether each declares a variable of a user's type. PL/pgSQL never frees these.
std::map<PLpgSQL_function*, bool> g_compiled;
void (*g_next_setup)(PLpgSQL_execstate*, PLpgSQL_function*) = nullptr;

std::tuple<const pg_tz*, int, int> LiteralSettings() {
  return {session_timezone, DateOrder, IntervalStyle};
}

bool HasClockWord(std::string_view sql) {
  constexpr std::array<std::string_view, 4> kWords = {"now", "today", "tomorrow", "yesterday"};
  std::size_t at = sql.find_first_of("'$");
  while (at < sql.size()) {
    const std::size_t start = at;
    while (at < sql.size() &&
           (isalpha(static_cast<unsigned char>(sql[at])) != 0 || sql[at] == '_')) {
      ++at;
    }
    const auto is_it = [&](std::string_view word) {
      return at - start == word.size() &&
             pg_strncasecmp(&sql[start], word.data(), word.size()) == 0;
    };
    if (at < sql.size() && sql[at] != '(' && std::ranges::any_of(kWords, is_it)) {
      return true;
    }
    ++at;
  }
  return false;
}

// A date or time, or a value that may have one inside.
bool MayBeTemporal(Oid type) {
  const Oid element = get_element_type(type);
  type = getBaseType(OidIsValid(element) ? element : type);
  const TYPCATEGORY category = TypeCategory(type);
  return category == TYPCATEGORY_DATETIME || category == TYPCATEGORY_RANGE ||
         category == TYPCATEGORY_COMPOSITE || category == TYPCATEGORY_ARRAY ||
         (type >= FirstNormalObjectId && category != TYPCATEGORY_ENUM &&
          category != TYPCATEGORY_STRING);
}

// A wrong yes costs only a new plan. The constants of a utility statement cannot be walked.
bool HasClockLiteral(Query* query, std::string_view sql) {
  return HasClockWord(sql) && (query->commandType == CMD_UTILITY ||
                               pg::AnyNode(reinterpret_cast<Node*>(query), [](Node* node) {
                                 return IsA(node, Const) &&
                                        MayBeTemporal(castNode(Const, node)->consttype);
                               }));
}

Reach ReachOf(const char* name, bool local) {
  const auto is_it = [name](const char* listed) { return pg_strcasecmp(name, listed) == 0; };
  if (std::ranges::any_of(kPassingSettings, is_it)) {
    return Reach::kNothing;
  }
  if (std::ranges::any_of(kNamingSettings, is_it)) {
    return Reach::kDeclaredTypes;
  }
  if (strchr(name, '.') == nullptr || pg_strncasecmp(name, "plpgsql.", 8) == 0) {
    return Reach::kFunctions;
  }
  // Many applications name their tenant like this in each transaction; see NoteSettingRead().
  return local ? Reach::kNothing : Reach::kPlans;
}

void Invalidate(Reach reach) {
  if (reach == Reach::kNothing) {
    return;
  }
  if (reach >= Reach::kPlans) {
    ResetPlanCache();
  }
  std::erase_if(g_compiled, [reach](const auto& entry) {
    const bool outdated = entry.second || reach == Reach::kFunctions;
    if (outdated) {
      compat::CompiledVersionOf(*entry.first) = InvalidTransactionId;
    }
    return outdated;
  });
  g_has_foreign_plans = g_has_foreign_plans && reach != Reach::kFunctions;
}

bool HasUserType(const PLpgSQL_datum* variable) {
  return (variable->dtype == PLPGSQL_DTYPE_VAR &&
          reinterpret_cast<const PLpgSQL_var*>(variable)->datatype->typoid >=
              FirstNormalObjectId) ||
         (variable->dtype == PLPGSQL_DTYPE_REC &&
          reinterpret_cast<const PLpgSQL_rec*>(variable)->rectypeid >= FirstNormalObjectId);
}

// %TYPE leaves no trace of its table.
bool CopiesType(Oid function) {
  HeapTuple row = SearchSysCache1(PROCOID, ObjectIdGetDatum(function));
  if (row == nullptr) {
    return false;
  }
  bool null = false;
  const bool copies =
      strcasestr(TextDatumGetCString(SysCacheGetAttr(PROCOID, row, Anum_pg_proc_prosrc, &null)),
                 "%type") != nullptr;
  ReleaseSysCache(row);
  return copies;
}

void OnFunctionSetup(PLpgSQL_execstate* state, PLpgSQL_function* function) {
  pg::Entry([function] {
    if (OidIsValid(function->fn_oid) && !g_compiled.contains(function)) {
      const bool names_types =
          std::any_of(function->datums, function->datums + function->ndatums, HasUserType) ||
          CopiesType(function->fn_oid);
      g_compiled[function] = names_types;
    }
  });
  if (g_next_setup != nullptr) {
    g_next_setup(state, function);
  }
}

// Of the settings that `some` has, and `others` has not with that value.
Reach ReachOfDifference(std::string_view some, std::string_view others) {
  Reach reach = Reach::kNothing;
  ForEachSetting(some, [&](const char* name, const char* value) {
    bool same = false;
    ForEachSetting(others, [&](const char* other_name, const char* other_value) {
      same = same || (strcmp(name, other_name) == 0 && strcmp(value, other_value) == 0);
    });
    reach = same ? reach : std::max(reach, ReachOf(name, false));
  });
  return reach;
}

}  // namespace

// There is room for one plugin, which may be another library's.
void WatchCompiledFunctions() {
  static PLpgSQL_plugin own = {};
  auto*& plugin = *reinterpret_cast<PLpgSQL_plugin**>(find_rendezvous_variable("PLpgSQL_plugin"));
  plugin = plugin != nullptr ? plugin : &own;
  g_next_setup = std::exchange(plugin->func_setup, OnFunctionSetup);
}

void NoteSettingOfPlans(const char* name, bool local) {
  const Reach reach = name == nullptr ? Reach::kFunctions : ReachOf(name, local);
  if (reach > g_changed_reach && g_has_foreign_plans) {
    Invalidate(reach);
  }
  g_changed_reach = std::max(g_changed_reach, reach);
}

void NoteAnalysis(Query* query, std::string_view sql) {
  g_read_clock = HasClockLiteral(query, sql);
  g_planned_otherwise =
      g_planned_otherwise || g_read_clock || LiteralSettings() != g_literal_settings;
}

bool AnalysisReadClock() {
  return g_read_clock;
}

void NoteImmutableCall() {
  g_called_immutable = true;
}

void NoteSettingRead() {
  const bool in_function = error_context_stack != nullptr;
  g_planned_otherwise = g_planned_otherwise || (g_called_immutable && in_function);
}

void HandOverPlans(std::string_view previous, std::string_view next) {
  g_called_immutable = false;
  g_has_foreign_plans =
      std::get<0>(std::exchange(g_literal_settings, LiteralSettings())) != nullptr;
  Reach reach =
      std::max(std::exchange(g_changed_reach, Reach::kNothing),
               std::exchange(g_planned_otherwise, false) ? Reach::kPlans : Reach::kNothing);
  if (previous != next) {
    reach = std::max({reach, ReachOfDifference(previous, next), ReachOfDifference(next, previous)});
  }
  Invalidate(reach);
}

}  // namespace pgquorum::router::server
