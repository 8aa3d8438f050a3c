#include "bgworkers/replication/metadata/table_rules.h"

#include <algorithm>

#include "multimaster/conflict/marks.h"
#include "multimaster/crdt/registry.h"

extern "C" {
#include "access/htup_details.h"
#include "catalog/namespace.h"
#include "catalog/partition.h"
#include "commands/trigger.h"
#include "catalog/pg_type.h"
#include "utils/builtins.h"
#include "utils/datum.h"
#include "utils/inval.h"
#include "utils/memutils.h"
#include "utils/reltrigger.h"
#include "utils/syscache.h"
}

#include "bgworkers/replication/metadata/counter_columns.h"
#include "bgworkers/replication/metadata/key_values.h"
#include "bgworkers/replication/metadata/row_facts.h"
#include "pgcommon/boundary.h"
#include "pgcommon/compat.h"

#include "pgcommon/guard_trigger.h"

namespace pgquorum::replication::server {

namespace {

// The tables that this process has to do with at a time are few.
constexpr int kRemembered = 64;
struct Remembered {
  Oid relation;
  TableRules rules;
};
Remembered g_remembered[kRemembered];

void ForgetRules(Datum, Oid relation) {
  for (Remembered& one : g_remembered) {
    if (!OidIsValid(relation) || one.relation == relation) {
      one.relation = InvalidOid;
    }
  }
}

const Trigger* GuardOf(Relation relation) {
  const TriggerDesc* triggers = relation->trigdesc;
  for (int i = 0; triggers != nullptr && i < triggers->numtriggers; ++i) {
    const Trigger& trigger = triggers->triggers[i];
    if (strcmp(trigger.tgname, kGuardTrigger) == 0) {
      return &trigger;
    }
  }
  return nullptr;
}

void TakeArgument(TableRules& rules, const char* argument) {
  if (strncmp(argument, "site=", 5) == 0) {
    rules.own_site = static_cast<uint16_t>(pg_strtoint32(argument + 5));
  } else if (strncmp(argument, "primary=", 8) == 0) {
    rules.primary_site = static_cast<uint16_t>(pg_strtoint32(argument + 8));
  } else if (strncmp(argument, "function=", 9) == 0) {
    rules.conflict_function = MemoryContextStrdup(TopMemoryContext, argument + 9);
  } else if (strcmp(argument, "column_level") == 0) {
    rules.column_level = true;
  } else if (strcmp(argument, "key_updates") == 0) {
    rules.key_updates = true;
  } else if (strcmp(argument, "deletions=win") == 0) {
    rules.deletions = DeletionRule::kWin;
  } else if (strcmp(argument, "deletions=lose") == 0) {
    rules.deletions = DeletionRule::kLose;
  } else if (strncmp(argument, "deletions=", 10) == 0 && StrategyNamed(argument + 10)) {
    rules.deletions_by = StrategyNamed(argument + 10);
  } else if (strncmp(argument, "inserts=", 8) == 0 && StrategyNamed(argument + 8)) {
    rules.inserts_by = StrategyNamed(argument + 8);
  } else if (strncmp(argument, "strategy=", 9) == 0 && StrategyNamed(argument + 9)) {
    rules.strategy = *StrategyNamed(argument + 9);
  } else {
    ereport(ERROR, (errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
                    errmsg("unrecognized capture trigger argument \"%s\"", argument),
                    errhint("Only system.add_replicated_table() makes this trigger.")));
  }
}

// A partition has the guard of the table above it.
Oid RootOf(Relation relation, const Trigger* guard) {
  Oid root = RelationGetRelid(relation);
  if (!guard->tgisclone) {
    return root;
  }
  List* ancestors = get_partition_ancestors(root);
  ListCell* cell = nullptr;
  foreach (cell, ancestors) {
    if (!OidIsValid(get_trigger_oid(lfirst_oid(cell), kGuardTrigger, true))) {
      break;
    }
    root = lfirst_oid(cell);
  }
  list_free(ancestors);
  return root;
}

// Of the usual types, those whose output no setting changes.
bool HasOneText(Oid type) {
  constexpr Oid kTypes[] = {BOOLOID,   INT2OID,    INT4OID, INT8OID, NUMERICOID, TEXTOID,
                            BPCHAROID, VARCHAROID, UUIDOID, JSONOID, JSONBOID};
  return std::find(std::begin(kTypes), std::end(kTypes), type) != std::end(kTypes);
}

TableRules Read(Relation relation, const Trigger* guard) {
  TableRules rules = {};
  rules.root = RootOf(relation, guard);
  for (int i = 0; i < guard->tgnargs; ++i) {
    TakeArgument(rules, guard->tgargs[i]);
  }
  TupleDesc descriptor = RelationGetDescr(relation);
  for (int i = 0; i < descriptor->natts; ++i) {
    Form_pg_attribute column = TupleDescAttr(descriptor, i);
    if (!column->attisdropped && IsMergingType(column->atttypid)) {
      MemoryContext before = MemoryContextSwitchTo(TopMemoryContext);
      rules.merging = bms_add_member(rules.merging, column->attnum);
      MemoryContextSwitchTo(before);
    } else if (Travels(column) && !HasOneText(column->atttypid)) {
      rules.text_needs_settings = true;
    }
  }
  rules.counters = CounterColumns(relation);
  rules.keeps_state = !IsByStamp(rules.strategy) || rules.column_level || rules.HasMergingValues();
  pg::Boundary([&] { rules.allows_marks = AllowsMarksForm(PolicyOf(rules, 1).shape()); });
  return rules;
}

}  // namespace

bool TableRules::LeavesConflicts() const {
  auto leaves = [](std::optional<Strategy> one) {
    return one == Strategy::kError || one == Strategy::kSkip;
  };
  return leaves(strategy) || leaves(inserts_by) || leaves(deletions_by);
}

bool Travels(Form_pg_attribute column) {
  return !column->attisdropped && column->attgenerated == '\0';
}

bool SameValue(TupleTableSlot* a, TupleTableSlot* b, std::size_t i) {
  Form_pg_attribute column = TupleDescAttr(a->tts_tupleDescriptor, static_cast<int>(i));
  if (!Travels(column) || a->tts_isnull[i] || b->tts_isnull[i]) {
    return !Travels(column) || a->tts_isnull[i] == b->tts_isnull[i];
  }
  // The first does not fetch what is stored out of line, and was not touched.
  return datumIsEqual(AsStored(column, a->tts_values[i]), AsStored(column, b->tts_values[i]),
                      column->attbyval, column->attlen) ||
         datum_image_eq(a->tts_values[i], b->tts_values[i], column->attbyval, column->attlen);
}

bool IsMergingType(Oid type) {
  HeapTuple tuple = SearchSysCache1(TYPEOID, ObjectIdGetDatum(type));
  if (!HeapTupleIsValid(tuple)) {
    return false;
  }
  auto* form = reinterpret_cast<Form_pg_type>(GETSTRUCT(tuple));
  bool merging = form->typtype == TYPTYPE_BASE &&
                 form->typnamespace == get_namespace_oid("crdt", true) &&
                 crdt::TypeNamed(NameStr(form->typname)).has_value();
  ReleaseSysCache(tuple);
  return merging;
}

bool IsReplicated(Relation relation) {
  const Trigger* guard = GuardOf(relation);
  return guard != nullptr && guard->tgenabled != TRIGGER_DISABLED;
}

const TableRules* FindRules(Relation relation) {
  static bool listening = false;
  if (!listening) {
    CacheRegisterRelcacheCallback(ForgetRules, 0);
    listening = true;
  }
  const Trigger* guard = GuardOf(relation);
  if (guard == nullptr) {
    return nullptr;
  }
  Oid id = RelationGetRelid(relation);
  Remembered& place = g_remembered[id % kRemembered];
  if (place.relation != id) {
    place.relation = InvalidOid;
    bms_free(place.rules.merging);
    place.rules.merging = nullptr;
    bms_free(place.rules.counters);
    place.rules.counters = nullptr;
    if (place.rules.conflict_function != nullptr) {
      pfree(place.rules.conflict_function);
      place.rules.conflict_function = nullptr;
    }
    place.rules = Read(relation, guard);
    place.relation = id;
  }
  return &place.rules;
}

const TableRules& RulesOf(Relation relation) {
  const TableRules* rules = FindRules(relation);
  if (rules == nullptr) {
    ereport(ERROR, (errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
                    errmsg("table \"%s\" is not replicated", RelationGetRelationName(relation))));
  }
  return *rules;
}

TablePolicy PolicyOf(const TableRules& rules, int columns) {
  TablePolicy policy;
  static_cast<Strategies&>(policy) = rules;
  policy.primary = SiteId(rules.primary_site);
  policy.column_level = rules.column_level;
  policy.deletions = rules.deletions;
  policy.columns = static_cast<std::size_t>(columns);
  policy.merging_columns = rules.HasMergingValues() ? static_cast<std::size_t>(columns) : 0;
  return policy;
}

}  // namespace pgquorum::replication::server
