#include "bgworkers/replication/apply/referential_actions.h"

#include <algorithm>
#include <iterator>

extern "C" {
#include "access/genam.h"
#include "access/htup_details.h"
#include "access/table.h"
#include "catalog/pg_constraint.h"
#include "catalog/pg_trigger.h"
#include "commands/trigger.h"
#include "common/hashfn.h"
#include "nodes/makefuncs.h"
#include "optimizer/optimizer.h"
#include "parser/parse_coerce.h"
#include "rewrite/rewriteHandler.h"
#include "utils/lsyscache.h"
#include "utils/syscache.h"
#include "utils/typcache.h"
}

#include "bgworkers/replication/apply/outdated_sites.h"
#include "bgworkers/replication/apply/restricted_references.h"
#include "bgworkers/replication/metadata/table_rules.h"
#include "pgcommon/exact_text.h"

namespace pgquorum::replication::server {

namespace {

ForeignKeyRule ReadRule(Oid constraint) {
  HeapTuple tuple = SearchSysCache1(CONSTROID, ObjectIdGetDatum(constraint));
  if (tuple == nullptr) {
    elog(ERROR, "cache lookup failed for constraint %u", constraint);
  }
  const auto* form = reinterpret_cast<Form_pg_constraint>(GETSTRUCT(tuple));
  ForeignKeyRule rule = {};
  rule.constraint = constraint;
  rule.parent = form->confrelid;
  rule.index = form->conindid;
  rule.on_delete = form->confdeltype;
  rule.on_update = form->confupdtype;
  rule.match_full = form->confmatchtype == FKCONSTR_MATCH_FULL;
  DeconstructFkConstraintRow(tuple, &rule.count, rule.referencing, rule.referenced, rule.operators,
                             nullptr, nullptr, &rule.set_count, rule.set_columns);
  ReleaseSysCache(tuple);
  if (rule.set_count == 0) {
    rule.set_count = rule.count;
    std::ranges::copy(rule.referencing, rule.set_columns);
  }
  return rule;
}

struct TableForeignKeys {
  List* rules;           // in which the table references another
  Bitmapset* entangled;  // columns that are referenced, or are in two of those
};

// PostgreSQL's update triggers name each foreign key once. Their order differs between sites.
TableForeignKeys ForeignKeysOf(Relation relation) {
  TableForeignKeys keys = {};
  Bitmapset* referencing = nullptr;
  const TriggerDesc* triggers = CopyTriggerDesc(relation->trigdesc);
  for (int i = 0; triggers != nullptr && i < triggers->numtriggers; ++i) {
    const int side = RI_FKey_trigger_type(triggers->triggers[i].tgfoid);
    if (side == RI_TRIGGER_NONE || !TRIGGER_FOR_UPDATE(triggers->triggers[i].tgtype)) {
      continue;
    }
    auto* rule = static_cast<ForeignKeyRule*>(palloc(sizeof(ForeignKeyRule)));
    *rule = ReadRule(triggers->triggers[i].tgconstraint);
    for (int n = 0; n < rule->count; ++n) {
      const int column = side == RI_TRIGGER_PK ? rule->referenced[n] : rule->referencing[n];
      Bitmapset*& columns = side == RI_TRIGGER_PK || bms_is_member(column, referencing)
                                ? keys.entangled
                                : referencing;
      columns = bms_add_member(columns, column);
    }
    keys.rules = side == RI_TRIGGER_FK ? lappend(keys.rules, rule) : keys.rules;
  }
  list_sort(keys.rules, [](const ListCell* a, const ListCell* b) {
    return strcmp(get_constraint_name(static_cast<ForeignKeyRule*>(lfirst(a))->constraint),
                  get_constraint_name(static_cast<ForeignKeyRule*>(lfirst(b))->constraint));
  });
  return keys;
}

// As PostgreSQL does before it compares with the referenced column.
void CastToComparedType(IndexColumn& column) {
  const Oid type = column.stored_type;
  if (IsBinaryCoercible(type, column.compared_type)) {
    return;
  }
  Const* value = makeConst(type, -1, get_typcollation(type), get_typlen(type), column.value, false,
                           get_typbyval(type));
  Node* cast =
      coerce_to_target_type(nullptr, reinterpret_cast<Node*>(value), type, column.compared_type, -1,
                            COERCION_IMPLICIT, COERCE_IMPLICIT_CAST, -1);
  if (cast == nullptr) {
    elog(ERROR, "no implicit cast from type %u to type %u", type, column.compared_type);
  }
  value = castNode(
      Const, evaluate_expr(reinterpret_cast<Expr*>(cast), column.compared_type, -1, InvalidOid));
  column.value = value->constvalue;
  column.is_null = value->constisnull;
  column.stored_type = column.compared_type;
}

// Null if the row references nothing. The parent is locked.
IndexValue* ReferencedValue(const ForeignKeyRule& rule, TupleTableSlot* row) {
  Relation index = index_open(rule.index, AccessShareLock);
  IndexValue* value = MakeIndexValue(index);
  bool is_null = false;
  for (int i = 0; i < value->count && !is_null; ++i) {
    const AttrNumber* end = rule.referenced + rule.count - 1;
    const auto place =
        std::find(+rule.referenced, end, index->rd_index->indkey.values[i]) - rule.referenced;
    IndexColumn& column = value->columns[i];
    column.value = slot_getattr(row, rule.referencing[place], &is_null);
    column.stored_type =
        TupleDescAttr(row->tts_tupleDescriptor, rule.referencing[place] - 1)->atttypid;
    op_input_types(rule.operators[place], &column.indexed_type, &column.compared_type);
    if (!is_null) {
      CastToComparedType(column);
    }
  }
  index_close(index, NoLock);
  return is_null ? nullptr : CopyIndexValue(*value);
}

bool IsSetAction(char action) {
  return action == FKCONSTR_ACTION_SETNULL || action == FKCONSTR_ACTION_SETDEFAULT;
}

// Not every site can tell whether a missing value was deleted or updated, so this is ON DELETE.
// False: the action sets no columns, or not to constants that they can hold.
bool ReadSetValues(Relation relation, RowReference& reference) {
  ForeignKeyRule& rule = reference.rule;
  const char action = rule.on_delete;
  if (!IsSetAction(action) || (rule.match_full && rule.set_count < rule.count)) {
    return false;
  }
  for (int i = 0; i < rule.set_count; ++i) {
    Form_pg_attribute column = TupleDescAttr(RelationGetDescr(relation), rule.set_columns[i] - 1);
    Node* given = action == FKCONSTR_ACTION_SETDEFAULT
                      ? build_column_default(relation, column->attnum)
                      : nullptr;
    const Expr* value =
        given != nullptr ? expression_planner(reinterpret_cast<Expr*>(given)) : nullptr;
    if ((value != nullptr && !IsA(value, Const)) || DomainHasConstraints(column->atttypid)) {
      return false;
    }
    const auto* constant = reinterpret_cast<const Const*>(value);
    reference.set_nulls[i] = constant == nullptr || constant->constisnull;
    reference.set_values[i] = constant == nullptr ? 0 : constant->constvalue;
    if (reference.set_nulls[i] && column->attnotnull) {
      return false;
    }
  }
  return true;
}

// Then the action cannot make two rows rivals.
bool HasOnlyValuesOf(List* values, List* written) {
  ListCell* cell = nullptr;
  foreach (cell, values) {
    bool found = false;
    for (int i = 0; !found && i < list_length(written); ++i) {
      found = CompareIndexValues(*static_cast<IndexValue*>(list_nth(written, i)),
                                 *static_cast<IndexValue*>(lfirst(cell))) == 0;
    }
    if (!found) {
      return false;
    }
  }
  return true;
}

// Sets the action of the last of `cleared` if the row is valid after all of them.
bool TryAction(Execution& run, TupleTableSlot* row, List* cleared, const Bitmapset* entangled) {
  auto& reference = *static_cast<RowReference*>(llast(cleared));
  for (int i = 0; i < reference.rule.set_count; ++i) {
    if (bms_is_member(reference.rule.set_columns[i], entangled)) {
      return false;
    }
  }
  TupleTableSlot* trial = MakeSingleTupleTableSlot(row->tts_tupleDescriptor, &TTSOpsVirtual);
  ClearReferences(row, cleared, trial);
  const bool valid = SatisfiesChecks(run, trial) &&
                     HasOnlyValuesOf(UniqueValuesOf(run, trial), UniqueValuesOf(run, row));
  if (valid) {
    reference.default_value = ReferencedValue(reference.rule, trial);
    reference.action =
        reference.default_value == nullptr ? OnMissing::kSetNull : OnMissing::kSetDefault;
  }
  ExecDropSingleTupleTableSlot(trial);
  return valid;
}

// It outlasts renaming. Without a `root`, it is the same at every site.
int64_t HashOfValues(Oid root, const ForeignKeyRule& rule, const AttrNumber* columns,
                     TupleTableSlot* row) {
  StringInfo text = makeStringInfo();
  const int level = pg::BeginPlainOutput();
  for (int i = 0; i < rule.count; ++i) {
    bool is_null = false;
    const Datum value = slot_getattr(row, columns[i], &is_null);
    const Oid type = TupleDescAttr(row->tts_tupleDescriptor, columns[i] - 1)->atttypid;
    appendStringInfo(text, "%d=%s,",
                     OidIsValid(root)
                         ? get_attnum(root, get_attname(rule.parent, rule.referenced[i], false))
                         : 0,
                     is_null ? "" : pg::ExactText(type, value));
  }
  pg::EndPlainOutput(level);
  const auto* bytes = reinterpret_cast<const unsigned char*>(text->data);
  return static_cast<int64_t>(hash_bytes_extended(bytes, text->len, root) | 1);
}

bool IsRuledOut(Relation relation, TupleTableSlot* row, const RowReference& reference) {
  if (reference.rule.on_update == reference.rule.on_delete) {
    return false;
  }
  if (!AllSitesAreCurrent()) {
    return CanAdjustRows();  // an outdated site does not tell a key update from a delete
  }
  if (reference.action == OnMissing::kDisplace) {
    return false;
  }
  slot_getallattrs(row);
  return WasUpdated(HashOfReference(reference, row)) ||
         IsRestricted(RulesOf(relation).root, KeyBytes(relation, KeyOf(relation), row->tts_values),
                      reference.shared_hash);
}

}  // namespace

List* ReferencesOf(Execution& run, TupleTableSlot* row) {
  Relation relation = run.target->ri_RelationDesc;
  const TableForeignKeys keys = ForeignKeysOf(relation);
  List* references = NIL;
  List* cleared = NIL;
  ListCell* cell = nullptr;
  foreach (cell, keys.rules) {
    auto* reference = static_cast<RowReference*>(palloc0(sizeof(RowReference)));
    const ForeignKeyRule& rule = reference->rule = *static_cast<ForeignKeyRule*>(lfirst(cell));
    Relation parent = table_open(rule.parent, AccessShareLock);
    const bool is_key = KeyOf(parent).index == rule.index;
    const TableRules* rules = FindRules(parent);
    const bool can_change = !is_key || rules == nullptr || rules->key_updates;
    reference->parent_root = rules != nullptr ? rules->root : rule.parent;
    table_close(parent, NoLock);
    reference->value = ReferencedValue(rule, row);
    if (reference->value == nullptr) {
      continue;
    }
    const bool follows = IsSetAction(rule.on_update) || rule.on_update == FKCONSTR_ACTION_CASCADE;
    reference->deleted_with_parent =
        rule.on_delete == FKCONSTR_ACTION_CASCADE && is_key && !(can_change && follows);
    reference->shared_hash = HashOfValues(InvalidOid, rule, rule.referencing, row);
    reference->action = OnMissing::kDisplace;
    references = lappend(references, reference);
    if (KeyOf(relation).count == 0 || !ReadSetValues(relation, *reference)) {
      continue;
    }
    if (AllSitesAreCurrent()) {
      cleared = lappend(cleared, reference);
      cleared = TryAction(run, row, cleared, keys.entangled) ? cleared : list_delete_last(cleared);
    }
    reference->restricted = can_change && IsRuledOut(relation, row, *reference);
  }
  return references;
}

void ClearReferences(TupleTableSlot* row, List* references, TupleTableSlot* out) {
  const int count = row->tts_tupleDescriptor->natts;
  slot_getallattrs(row);
  ExecClearTuple(out);
  std::copy_n(row->tts_values, count, out->tts_values);
  std::copy_n(row->tts_isnull, count, out->tts_isnull);
  ListCell* cell = nullptr;
  foreach (cell, references) {
    const auto& reference = *static_cast<RowReference*>(lfirst(cell));
    for (int i = 0; i < reference.rule.set_count; ++i) {
      out->tts_values[reference.rule.set_columns[i] - 1] = reference.set_values[i];
      out->tts_isnull[reference.rule.set_columns[i] - 1] = reference.set_nulls[i];
    }
  }
  ExecStoreVirtualTuple(out);
}

bool IsCleared(const RowReference& reference, TupleTableSlot* written, TupleTableSlot* shown) {
  slot_getallattrs(written);
  slot_getallattrs(shown);
  const ForeignKeyRule& rule = reference.rule;
  return std::any_of(rule.set_columns, rule.set_columns + rule.set_count, [&](AttrNumber column) {
    return !SameValue(written, shown, static_cast<Size>(column - 1));
  });
}

int64_t HashOfReference(const RowReference& reference, TupleTableSlot* row) {
  return HashOfValues(reference.parent_root, reference.rule, reference.rule.referencing, row);
}

bool HasTriggerOf(Relation relation, std::span<const Oid> functions) {
  const TriggerDesc* triggers = relation->trigdesc;
  return triggers != nullptr &&
         std::any_of(triggers->triggers, triggers->triggers + triggers->numtriggers,
                     [&](const Trigger& one) { return std::ranges::count(functions, one.tgfoid); });
}

int64_t* HashesOfParent(Relation relation, TupleTableSlot* row, std::span<const Oid> functions) {
  const TriggerDesc* triggers = CopyTriggerDesc(relation->trigdesc);
  const int count = triggers != nullptr ? triggers->numtriggers : 0;
  auto* hashes = static_cast<int64_t*>(palloc0(sizeof(int64_t) * static_cast<Size>(count + 1)));
  for (int i = 0, found = 0; i < count; ++i) {
    if (std::ranges::find(functions, triggers->triggers[i].tgfoid) != functions.end()) {
      const ForeignKeyRule rule = ReadRule(triggers->triggers[i].tgconstraint);
      const int64_t hash = HashOfValues(RulesOf(relation).root, rule, rule.referenced, row);
      if (std::find(hashes, hashes + found, hash) == hashes + found) {
        hashes[found++] = hash;
      }
    }
  }
  return hashes;
}

int64_t* VacatedHashes(Relation relation, TupleTableSlot* before, TupleTableSlot* after) {
  int64_t* hashes = HashesOfParent(relation, before, kActionFunctions);
  if (after == nullptr) {
    return hashes;
  }
  int64_t* end = std::ranges::find(hashes, std::unreachable_sentinel, 0);
  for (const int64_t* kept = HashesOfParent(relation, after, kActionFunctions); *kept != 0;
       ++kept) {
    end = std::remove(hashes, end, *kept);
  }
  *end = 0;
  return hashes;
}

}  // namespace pgquorum::replication::server
