#include "extension/sharding/plan/user_code.h"

#include "extension/sharding/session/function_reach.h"
#include "extension/sharding/session/function_words.h"
#include "extension/sharding/stable_functions.h"

extern "C" {
#include "access/htup_details.h"
#include "catalog/pg_proc.h"
#include "common/keywords.h"
#include "optimizer/optimizer.h"
#include "utils/catcache.h"
#include "utils/fmgroids.h"
#include "utils/syscache.h"
}

#include <algorithm>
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
bool NamedFunctionsOnlyCompute(const char* name) {
  CatCList* rows = SearchSysCacheList1(PROCNAMEARGSNSP, CStringGetDatum(name));
  bool compute = true;
  for (int i = 0; compute && i < rows->n_members; ++i) {
    const auto* function = reinterpret_cast<Form_pg_proc>(GETSTRUCT(&rows->members[i]->tuple));
    compute = function->oid < FirstGenbkiObjectId
                  ? !HasEffects(function->oid) && !IsQueryingBuiltin(function->oid)
                  : function->prorettype == TRIGGEROID ||
                        (function->provolatile == PROVOLATILE_IMMUTABLE &&
                         function->pronargdefaults == 0);
  }
  ReleaseSysCacheList(rows);
  return compute;
}

// Every command of SQL needs a keyword that this refuses. INSERT, UPDATE and DELETE are values of
// TG_OP.
bool IsWordOfExpression(const char* name) {
  constexpr char kKeywords[] =
      " after all and any array as at before begin by case cast collate current_date"
      " current_role current_time current_timestamp current_user day declare default delete"
      " distinct double else end false hour if in insert localtime localtimestamp minute month"
      " name no not null of on or replace second session_user text then to true type update user"
      " value when with year zone ";
  const int keyword = ScanKeywordLookup(name, &ScanKeywords);
  return keyword < 0 || ScanKeywordCategories[keyword] == COL_NAME_KEYWORD ||
         ScanKeywordCategories[keyword] == TYPE_FUNC_NAME_KEYWORD ||
         strstr(kKeywords, psprintf(" %s ", name)) != nullptr;
}

using Phrases = std::initializer_list<std::string_view>;

bool ComesAfter(const char* text, const Word& word, Phrases phrases) {
  return std::ranges::any_of(phrases, [&](std::string_view phrase) {
    return word.place - text >= std::ssize(phrase) &&
           pg_strncasecmp(word.place - phrase.size(), phrase.data(), phrase.size()) == 0;
  });
}

bool ComesBefore(const Word& word, Phrases phrases) {
  const char* rest = word.place + strlen(word.name);
  rest += strspn(rest, " \t");  // a line's end could be that of a comment
  return std::ranges::any_of(phrases, [rest](std::string_view phrase) {
    return pg_strncasecmp(rest, phrase.data(), phrase.size()) == 0;
  });
}

bool WordOnlyComputes(const char* text, const Word& word) {
  const std::string_view name = word.name;
  // An assignment to the whole row, or another result, could replace any column.
  if (name == "new" || name == "old") {
    return ComesBefore(word, {".", ";", ")", "is ", "then"});
  }
  if (ComesAfter(text, word, {"new.", "old."})) {
    return true;
  }
  if (name == "return") {
    return ComesBefore(word, {"new;", "old;", "null;"});
  }
  if (name == "raise") {
    return ComesBefore(word, {"exception", "'"});
  }
  return name == "from" ? ComesAfter(text, word, {" is distinct ", " is not distinct "})
                        : IsWordOfExpression(word.name);
}

bool TextOnlyComputes(const char* text, const List* column_names) {
  for (const Word* word : Each<Word>(WordsOf(text))) {
    if (word->name == nullptr || !WordOnlyComputes(text, *word) ||
        list_member(column_names, makeString(word->name)) ||
        !NamedFunctionsOnlyCompute(word->name)) {
      return false;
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
  const char* source = FunctionText(row, Anum_pg_proc_prosrc);
  ReleaseSysCache(row);
  return strcmp(get_language_name(language, false), "plpgsql") == 0 &&
         TextOnlyComputes(source, column_names) && !ImplicitCallsMayQuery();
}

}  // namespace pgquorum::sharding
