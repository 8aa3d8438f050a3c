#include "extension/sharding/session/function_reach.h"

#include "extension/sharding/catalog.h"
#include "extension/sharding/session/function_words.h"
#include "extension/sharding/stable_functions.h"

extern "C" {
#include "access/genam.h"
#include "access/htup_details.h"
#include "catalog/dependency.h"
#include "catalog/pg_cast.h"
#include "catalog/pg_constraint.h"
#include "catalog/pg_depend.h"
#include "catalog/pg_language.h"
#include "catalog/pg_operator.h"
#include "catalog/pg_proc.h"
#include "commands/proclang.h"
#include "commands/extension.h"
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

bool IsUsersFunction(const FormData_pg_proc& function) {
  return IsUsersObject(function.oid, function.pronamespace) &&
         getExtensionOfObject(ProcedureRelationId, function.oid) !=
             get_extension_oid("pgquorum", false);
}

// Whether the object calls its function where a text does not name that.
bool CallsImplicitly(const FormData_pg_depend& use) {
  switch (use.classid) {
    case OperatorRelationId:
      return get_opcode(use.objid) == use.refobjid;  // and not an estimator
    case ProcedureRelationId:
      return SearchSysCacheExists1(AGGFNOID, ObjectIdGetDatum(use.objid));
    default:
      return use.classid == CastRelationId || use.classid == ConstraintRelationId;
  }
}

template <typename F>
void ForEachImplicitCall(F visit) {
  ScanKeyData key;
  ScanKeyInit(&key, Anum_pg_depend_refclassid, BTEqualStrategyNumber, F_OIDEQ,
              ObjectIdGetDatum(ProcedureRelationId));
  Relation uses = table_open(DependRelationId, AccessShareLock);
  SysScanDesc scan = systable_beginscan(uses, DependReferenceIndexId, true, nullptr, 1, &key);
  while (HeapTuple row = systable_getnext(scan)) {
    if (const auto* use = reinterpret_cast<Form_pg_depend>(GETSTRUCT(row)); CallsImplicitly(*use)) {
      visit(use->refobjid);
    }
  }
  systable_endscan(scan);
  table_close(uses, AccessShareLock);
}

// Names are looked up in all schemas, because the search path of a call is not known.
class ReachSearch {
 public:
  FunctionReach Run(Oid function) {
    AddFunctionById(function);
    if (has_text_ && !IsComplete()) {
      AddImplicitCalls();
    }
    return reach_;
  }

 private:
  void AddUnknown() { reach_ = FunctionReach::kDistributedTables; }
  bool IsComplete() const { return reach_ == FunctionReach::kDistributedTables; }

  void AddFunctionById(Oid function) {
    HeapTuple row = SearchSysCache1(PROCOID, ObjectIdGetDatum(function));
    if (row == nullptr) {
      return AddUnknown();
    }
    AddFunction(row);
    ReleaseSysCache(row);
  }

  void AddFunction(HeapTuple row) {
    const auto* function = reinterpret_cast<Form_pg_proc>(GETSTRUCT(row));
    if (IsQueryingBuiltin(function->oid)) {
      return AddUnknown();
    }
    if (list_member_oid(visited_, function->oid) || !IsUsersFunction(*function)) {
      return;
    }
    check_stack_depth();
    visited_ = lappend_oid(visited_, function->oid);
    if (function->pronargdefaults > 0) {
      AddPrinted(pg_get_function_arguments, function->oid);
    }
    if (function->provolatile == PROVOLATILE_VOLATILE) {
      return;  // it takes snapshots of its own
    }
    if (!heap_attisnull(row, Anum_pg_proc_prosqlbody, nullptr)) {
      AddPrinted(pg_get_function_sqlbody, function->oid);
    } else if (function->prolang == SQLlanguageId ||
               function->prolang == get_language_oid("plpgsql", true)) {
      AddText(FunctionText(row, Anum_pg_proc_prosrc));
    } else if (MayQueryAsStable(row)) {
      AddUnknown();
    }
  }

  void AddPrinted(PGFunction print, Oid function) {
    AddText(TextDatumGetCString(DirectFunctionCall1(print, ObjectIdGetDatum(function))));
  }

  // Any text may use any operator, cast, aggregate or domain.
  void AddImplicitCalls() {
    ForEachImplicitCall([this](Oid function) { AddFunctionById(function); });
  }

  void AddText(const char* text) {
    has_text_ = true;
    bool has_query = false;
    for (const Word* word : Each<Word>(WordsOf(text))) {
      if (word->name == nullptr || IsComplete()) {
        return AddUnknown();
      }
      AddName(word->name, has_query);
    }
  }

  // A call needs no parentheses: row.function is one.
  void AddName(const char* name, bool& has_query) {
    has_query = has_query || strcmp(name, "from") == 0 || strcmp(name, "table") == 0;
    if (strcmp(name, "execute") == 0) {
      return AddUnknown();
    }
    AddNamed(PROCNAMEARGSNSP, name, &ReachSearch::AddFunction);
    if (has_query) {
      AddNamed(RELNAMENSP, name, &ReachSearch::AddRelation);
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
  bool has_text_ = false;
  FunctionReach reach_ = FunctionReach::kNoTable;
};

}  // namespace

bool ImplicitCallsMayQuery() {
  bool may = false;
  ForEachImplicitCall([&may](Oid id) {
    if (HeapTuple row = SearchSysCache1(PROCOID, ObjectIdGetDatum(id))) {
      const auto* function = reinterpret_cast<Form_pg_proc>(GETSTRUCT(row));
      may = may || ((function->provolatile == PROVOLATILE_VOLATILE || MayQueryAsStable(row)) &&
                    IsUsersFunction(*function));
      ReleaseSysCache(row);
    }
  });
  return may;
}

FunctionReach ReachOfFunction(Oid function) {
  if (g_name_changes == 0) {
    ++g_name_changes;
    for (const int cache : {PROCOID, RELNAMENSP, OPEROID, CASTSOURCETARGET, CONSTROID}) {
      CacheRegisterSyscacheCallback(
          cache, [](Datum, int, uint32) { ++g_name_changes; }, 0);
    }
  }
  KnownReach& known = g_known_reaches[function % g_known_reaches.size()];
  if (const uint64 changes = g_name_changes;
      known.function != function || known.changes != changes) {
    MemoryContext scratch = NewContext(CurrentMemoryContext);
    InContext(scratch, [&] { known = {function, ReachSearch().Run(function), changes}; });
    MemoryContextDelete(scratch);
  }
  return known.reach;
}

}  // namespace pgquorum::sharding
