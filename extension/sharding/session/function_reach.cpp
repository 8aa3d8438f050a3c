#include "extension/sharding/session/function_reach.h"

#include "extension/sharding/catalog.h"

extern "C" {
#include "access/htup_details.h"
#include "catalog/pg_language.h"
#include "catalog/pg_proc.h"
#include "parser/scansup.h"
#include "utils/catcache.h"
#include "utils/inval.h"
#include "utils/syscache.h"
}

#include <algorithm>
#include <array>

namespace pgquorum::sharding {
namespace {

struct KnownReach {
  Oid function;
  FunctionReach reach;
  uint64 changes;
};

std::array<KnownReach, 256> g_known_reaches;  // direct-mapped
uint64 g_name_changes = 0;

bool IsUsersObject(Oid object, Oid schema) {
  const char* name = object < FirstNormalObjectId ? nullptr : get_namespace_name(schema);
  return name != nullptr && strcmp(name, "pgquorum_internal") != 0 && strcmp(name, "system") != 0;
}

bool IsNamePart(char letter) {
  return IS_HIGHBIT_SET(letter) != 0 || isalnum(letter) != 0 || letter == '_';
}

// Names are looked up in all schemas, because the search path of a call is not known.
class ReachSearch {
 public:
  void AddFunction(HeapTuple row) {
    const auto* function = reinterpret_cast<Form_pg_proc>(GETSTRUCT(row));
    if (function->provolatile == PROVOLATILE_VOLATILE || function->prolang == ClanguageId ||
        function->prolang == INTERNALlanguageId || list_member_oid(visited_, function->oid) ||
        !IsUsersObject(function->oid, function->pronamespace)) {
      return;
    }
    check_stack_depth();
    visited_ = lappend_oid(visited_, function->oid);
    bool is_null = false;
    AddText(TextDatumGetCString(
        heap_attisnull(row, Anum_pg_proc_prosqlbody, nullptr)
            ? SysCacheGetAttr(PROCOID, row, Anum_pg_proc_prosrc, &is_null)
            : DirectFunctionCall1(pg_get_function_sqlbody, ObjectIdGetDatum(function->oid))));
  }
  FunctionReach reach() const { return reach_; }

 private:
  // Strings count too: in most languages, the queries are in them.
  void AddText(const char* text) {
    bool has_query = false;
    for (const char* at = text; *at != '\0' && reach_ != FunctionReach::kDistributedTables;) {
      const char* begin = at++;
      const char* end = *begin == '"' ? strchr(at, '"') : nullptr;
      char* name = nullptr;
      if (end != nullptr) {
        name = pnstrdup(at, static_cast<Size>(end++ - at));
        truncate_identifier(name, static_cast<int>(strlen(name)), false);
      } else if (IsNamePart(*begin)) {
        while (IsNamePart(*at)) {
          ++at;
        }
        end = at;
        name = downcase_truncate_identifier(begin, static_cast<int>(end - begin), false);
      } else {
        continue;
      }
      has_query = has_query || strcmp(name, "from") == 0 || strcmp(name, "table") == 0;
      if (strcmp(name, "execute") == 0) {
        reach_ = FunctionReach::kDistributedTables;
      } else if (end[strspn(end, " \t\r\n")] == '(') {
        AddNamed(PROCNAMEARGSNSP, name, &ReachSearch::AddFunction);
      } else if (has_query) {
        AddNamed(RELNAMENSP, name, &ReachSearch::AddRelation);
      }
    }
  }

  void AddNamed(int cache, const char* name, void (ReachSearch::*add)(HeapTuple)) {
    CatCList* rows = SearchSysCacheList1(cache, CStringGetDatum(name));
    for (int i = 0; i < rows->n_members; ++i) {
      (this->*add)(&rows->members[i]->tuple);
    }
    ReleaseSysCacheList(rows);
  }

  void AddRelation(HeapTuple row) {
    const auto* relation = reinterpret_cast<Form_pg_class>(GETSTRUCT(row));
    if (IsUsersObject(relation->oid, relation->relnamespace)) {
      const bool leads_on =
          relation->relkind == RELKIND_VIEW || relation->relhassubclass || relation->relrowsecurity;
      reach_ =
          std::max(reach_, leads_on || FindTable(relation->oid) ? FunctionReach::kDistributedTables
                                                                : FunctionReach::kOrdinaryTables);
    }
  }

  List* visited_ = NIL;
  FunctionReach reach_ = FunctionReach::kNoTable;
};

}  // namespace

FunctionReach ReachOfFunction(Oid function) {
  if (g_name_changes == 0) {
    ++g_name_changes;
    for (const int cache : {PROCOID, RELNAMENSP}) {
      CacheRegisterSyscacheCallback(
          cache, [](Datum, int, uint32) { ++g_name_changes; }, 0);
    }
  }
  KnownReach& known = g_known_reaches[function % g_known_reaches.size()];
  if (const uint64 changes = g_name_changes;
      known.function != function || known.changes != changes) {
    ReachSearch search;
    if (HeapTuple row = SearchSysCache1(PROCOID, ObjectIdGetDatum(function))) {
      MemoryContext scratch = NewContext(CurrentMemoryContext);
      InContext(scratch, [&] { search.AddFunction(row); });
      MemoryContextDelete(scratch);
      ReleaseSysCache(row);
    }
    known = {function, search.reach(), changes};
  }
  return known.reach;
}

}  // namespace pgquorum::sharding
