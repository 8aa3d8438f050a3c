#include "extension/sharding/plan/user_code.h"

#include "extension/sharding/session/function_reach.h"

extern "C" {
#include "access/htup_details.h"
#include "catalog/pg_proc.h"
#include "optimizer/optimizer.h"
#include "parser/scansup.h"
#include "utils/catcache.h"
#include "utils/fmgroids.h"
#include "utils/syscache.h"
}

#include <algorithm>
#include <array>
#include <string_view>

namespace pgquorum::sharding {
namespace {

bool IsDraw(Oid function, void* /*context*/) {
  return function == F_NEXTVAL ||
         (function < FirstGenbkiObjectId && strcmp(get_func_name(function), "random") == 0);
}

bool HasEffects(Oid function) {
  return func_volatile(function) == PROVOLATILE_VOLATILE && function != F_GEN_RANDOM_UUID &&
         function != F_CLOCK_TIMESTAMP;
}

// In any schema. Inside a trigger, even a stable function gets a new snapshot.
bool NamesObservingFunction(const char* word) {
  CatCList* rows = SearchSysCacheList1(PROCNAMEARGSNSP, CStringGetDatum(word));
  bool observes = false;
  for (int i = 0; i < rows->n_members; ++i) {
    const auto* function = reinterpret_cast<Form_pg_proc>(GETSTRUCT(&rows->members[i]->tuple));
    observes = observes || (function->oid < FirstGenbkiObjectId
                                ? HasEffects(function->oid) || strstr(word, "_to_xml") != nullptr
                                : function->provolatile != PROVOLATILE_IMMUTABLE &&
                                      function->prorettype != TRIGGEROID);
  }
  ReleaseSysCacheList(rows);
  return observes;
}

// `rest` is the text after the word.
bool DoesMoreThanCompute(std::string_view before, std::string_view word, const char* rest) {
  static constexpr auto kCommands = std::to_array<std::string_view>(
      {"alias",   "alter",    "call", "copy", "create", "do",      "drop",
       "execute", "into",     "lock", "move", "notify", "reset",   "set",
       "table",   "truncate", "info", "log",  "notice", "warning", "debug"});
  const char next = rest[strspn(rest, " \t\r\n")];
  return std::ranges::find(kCommands, word) != kCommands.end() ||
         (word == "from" && before != "distinct") ||
         // These could replace any column.
         ((word == "new" || word == "old") && (next == ':' || next == '=')) ||
         (before == "return" && word != "new" && word != "old" && word != "null");
}

// Strings and comments count too, which errs on the safe side.
bool TextOnlyComputes(const char* text, const List* column_names) {
  const auto in_word = [](char c) { return IS_HIGHBIT_SET(c) != 0 || isalnum(c) != 0 || c == '_'; };
  const char* before = "";
  for (const char* at = text; *at != '\0';) {
    const char* begin = at++;
    if (*begin == '"' || in_word(*begin)) {
      while (in_word(*at) || *at == '$') {
        ++at;
      }
      const auto size = static_cast<int>(at - begin);
      char* word = *begin == '"' ? pnstrdup(begin + 1, static_cast<Size>(size - 1))
                                 : downcase_truncate_identifier(begin, size, false);
      if ((*begin == '"' && (*at++ != '"' || size > NAMEDATALEN)) ||
          DoesMoreThanCompute(before, word, at) || list_member(column_names, makeString(word)) ||
          NamesObservingFunction(word)) {
        return false;
      }
      before = word;
    }
  }
  return true;
}

}  // namespace

bool MaySeeWrites(void* tree) {
  return AnyInTree(tree, 0, [](Node* node, int) {
    return check_functions_in_node(
        node,
        [](Oid function, void*) { return HasEffects(function) && !IsDraw(function, nullptr); },
        nullptr);
  });
}

bool DrawsValues(void* tree) {
  return AnyInTree(tree, 0, [](Node* node, int) {
    return IsA(node, NextValueExpr) || check_functions_in_node(node, IsDraw, nullptr);
  });
}

bool OnlyComputes(const Trigger& trigger, const List* column_names) {
  if (trigger.tgqual != nullptr &&
      contain_volatile_functions(AsNode(stringToNode(trigger.tgqual)))) {
    return false;
  }
  if (trigger.tgfoid < FirstGenbkiObjectId) {
    return trigger.tgnargs == 0 || !list_member(column_names, makeString(trigger.tgargs[0]));
  }
  HeapTuple row = SearchSysCache1(PROCOID, ObjectIdGetDatum(trigger.tgfoid));
  const Oid language = reinterpret_cast<Form_pg_proc>(GETSTRUCT(row))->prolang;
  bool is_null = false;
  const char* source =
      TextDatumGetCString(SysCacheGetAttr(PROCOID, row, Anum_pg_proc_prosrc, &is_null));
  ReleaseSysCache(row);
  return strcmp(get_language_name(language, false), "plpgsql") == 0 &&
         TextOnlyComputes(source, column_names) && !ImplicitCallsMayQuery();
}

}  // namespace pgquorum::sharding
