#include "extension/sharding/table/removed_keys.h"

#include "extension/sharding/coordinator.h"
#include "extension/sharding/table/access_method.h"
#include "extension/sharding/table/foreign_keys.h"
#include "extension/sharding/table/heap_writes.h"
#include "extension/sharding/table/pruning.h"
#include "extension/sharding/table/rows.h"
#include "extension/sharding/table/table_requests.h"
#include "extension/sharding/table/write_history.h"

extern "C" {
#include "catalog/pg_constraint.h"
#include "catalog/pg_inherits.h"
#include "catalog/pg_trigger.h"
#include "executor/spi.h"
#include "utils/array.h"
#include "utils/fmgroids.h"
#include "utils/snapmgr.h"
#include "utils/syscache.h"
}

#include <algorithm>
#include <array>

namespace pgquorum::sharding {
namespace {

constexpr int kFewestRemovedKeys = 3;  // that repay planning a query
constexpr int kMostRemovedKeys = 256;

// The latest batch of a trigger.
struct RemovedKeys {
  Oid owner = InvalidOid;
  int trigger_depth = 0;
  int64 searched = 0;                                 // up to this position among the kept rows
  std::array<int64, kMostRemovedKeys> old_rows = {};  // positions
  int count = 0;
  SubTransactionId settled_in = InvalidSubTransactionId;
  CommandId settled_by = InvalidCommandId;
};

List* g_removed_keys = NIL;

bool HasNoAction(const Trigger& trigger) {
  return trigger.tgfoid == F_RI_FKEY_NOACTION_DEL || trigger.tgfoid == F_RI_FKEY_NOACTION_UPD;
}

bool ChangesChildren(const Trigger& trigger) {
  return !HasNoAction(trigger) && trigger.tgfoid != F_RI_FKEY_RESTRICT_DEL &&
         trigger.tgfoid != F_RI_FKEY_RESTRICT_UPD;
}

bool FollowsDeletedRow(const Trigger& trigger) {
  return TRIGGER_TYPE_MATCHES(trigger.tgtype, TRIGGER_TYPE_ROW, TRIGGER_TYPE_AFTER,
                              TRIGGER_TYPE_DELETE);
}

// Whether the action has rules or BEFORE triggers to run in the child.
bool RunsUserCode(const Trigger& trigger) {
  const List* tables = find_all_inheritors(trigger.tgconstrrelid, RowExclusiveLock, nullptr);
  bool runs = false;
  for (int i = 0; i < list_length(tables); ++i) {
    Relation table = table_open(list_nth_oid(tables, i), NoLock);
    const TriggerDesc has = table->trigdesc != nullptr ? *table->trigdesc : TriggerDesc();
    runs = runs || table->rd_rules != nullptr ||
           (trigger.tgfoid == F_RI_FKEY_CASCADE_DEL
                ? has.trig_delete_before_row || has.trig_delete_before_statement
                : has.trig_update_before_row || has.trig_update_before_statement);
    table_close(table, NoLock);
  }
  return runs;
}

// Whether no other trigger of the deleted rows can tell that later rows have lost their children.
bool MayActEarly(Relation parent, const Trigger& own) {
  bool may = own.tgfoid == F_RI_FKEY_CASCADE_DEL || own.tgfoid == F_RI_FKEY_SETNULL_DEL;
  for (int i = 0; may && i < parent->trigdesc->numtriggers; ++i) {
    const Trigger& other = parent->trigdesc->triggers[i];
    if (FollowsDeletedRow(other)) {
      may = RI_FKey_trigger_type(other.tgfoid) == RI_TRIGGER_PK &&
            !(ChangesChildren(other) && RunsUserCode(other)) &&
            (other.tgoid == own.tgoid ||
             PartitionRootOf(other.tgconstrrelid) != PartitionRootOf(own.tgconstrrelid) ||
             (other.tgfoid == F_RI_FKEY_CASCADE_DEL && own.tgfoid == F_RI_FKEY_CASCADE_DEL));
    }
  }
  return may;
}

// Of its AFTER DELETE row triggers, as declared for the partitioned table. InvalidOid for a trigger
// without one.
List* ConstraintsOnDelete(Relation table) {
  List* constraints = NIL;
  for (int i = 0; table->trigdesc != nullptr && i < table->trigdesc->numtriggers; ++i) {
    if (const Trigger& trigger = table->trigdesc->triggers[i]; FollowsDeletedRow(trigger)) {
      Oid declared = trigger.tgconstraint;
      while (const Oid above = ConstraintOf(declared).conparentid) {
        declared = above;
      }
      constraints = lappend_oid(constraints, declared);
    }
  }
  return constraints;
}

// Whether the same DELETE can have reached a table with further triggers.
bool RelativesHaveOtherTriggers(Relation table) {
  if (!table->rd_rel->relispartition) {
    return table->rd_rel->relhassubclass || has_superclass(table->rd_id);
  }
  const Oid root = PartitionRootOf(table->rd_id);
  const List* own = ConstraintsOnDelete(table);
  const List* relatives = find_all_inheritors(root, NoLock, nullptr);
  bool have = get_rel_relispartition(root);  // it is being detached
  for (int i = 0; !have && i < list_length(relatives); ++i) {
    LOCKTAG tag;
    SET_LOCKTAG_RELATION(tag, MyDatabaseId, list_nth_oid(relatives, i));
    if (compat::HoldsLock(tag, RowExclusiveLock)) {
      Relation relative = table_open(list_nth_oid(relatives, i), NoLock);
      have = list_difference_oid(ConstraintsOnDelete(relative), own) != NIL;
      table_close(relative, NoLock);
    }
  }
  return have;
}

class ChildQuery {
 public:
  explicit ChildQuery(const TriggerData& call)
      : trigger_(*call.tg_trigger),
        parent_(call.tg_relation),
        child_(table_open(trigger_.tgconstrrelid,
                          ChangesChildren(trigger_) ? RowExclusiveLock : RowShareLock)),
        columns_(CreateTupleDescCopy(parent_->rd_att)),
        codec_(columns_),
        key_(FindForeignKey(child_, trigger_)) {}

  void Run(RemovedKeys& batch, int64 old_row) {
    batch.count = 0;
    batch.settled_in = InvalidSubTransactionId;
    if (key_ != nullptr) {
      ReadKeys(batch, old_row);
    }
    if (list_length(keys_) >= kFewestRemovedKeys && Settle()) {
      batch.settled_in = GetCurrentSubTransactionId();
      batch.settled_by = GetCurrentCommandId(false);
    }
    table_close(child_, NoLock);
  }

  // For a parent that is an ordinary table.
  void Run(const List* writes) {
    // Its pages do not tell of the statement's other writes, whose triggers may come first.
    acts_early_ = static_cast<HeapWrite*>(linitial(writes))->command >= Preloaded().unmixed_since &&
                  list_length(writes) >= kFewestRemovedKeys && ActsEarly() &&
                  !RelativesHaveOtherTriggers(parent_);
    for (int next = 0; key_ != nullptr && next < list_length(writes);) {
      List* removals = keys_ = NIL;
      for (; next < list_length(writes) && list_length(keys_) < kMostRemovedKeys; ++next) {
        if (auto* write = static_cast<HeapWrite*>(list_nth(writes, next));
            write->new_row == nullptr || !AgreeIn(key_->nkeys, write->old_row, write->new_row)) {
          removals = lappend(removals, write);
          keys_ = lappend(keys_, write->old_row);
        }
      }
      const bool settled = list_length(keys_) >= kFewestRemovedKeys && Settle();
      for (HeapWrite* write : Each<HeapWrite>(removals)) {
        write->settled = settled;
      }
    }
    table_close(child_, NoLock);
  }

 private:
  TupleTableSlot* Decode(std::string_view row) {
    TupleTableSlot* slot = MakeSingleTupleTableSlot(columns_, &TTSOpsVirtual);
    codec_.Read(row, slot);
    return slot;
  }

  bool ActsEarly() {
    if (!acts_early_) {
      acts_early_ = MayActEarly(parent_, trigger_);
    }
    return *acts_early_;
  }

  bool AgreeIn(int key_columns, TupleTableSlot* one, TupleTableSlot* other) const {
    return std::all_of(key_->confkey, key_->confkey + key_columns,
                       [&](int column) { return HasSameValue(one, other, column); });
  }

  // From the change of `old_row` on, those of its kind and statement.
  void ReadKeys(RemovedKeys& batch, int64 old_row) {
    StringInfo buffer = makeStringInfo();
    std::optional<RowVersion> first;
    batch.searched = Max(batch.searched, old_row);
    for (int64 next = batch.searched;
         next < EndOfKeptRows() && batch.count < kMostRemovedKeys &&
         (!first ||
          MemoryContextMemAllocated(CurrentMemoryContext, false) < Size{16} * kBatchBytes);
         batch.searched = next) {
      CHECK_FOR_INTERRUPTS();
      const RowVersion change = ReadKeptRow(next, buffer);
      first = !first && change.replaces == old_row ? change : first;
      if (!first || !OidIsValid(change.written_to)) {
        continue;
      }
      const bool own = change.written_to == parent_->rd_id;
      if (change.written_by != first->written_by ||
          change.subtransaction != first->subtransaction) {
        if (own) {
          return;
        }
        continue;
      }
      if (!own || change.replaces == kNoKeptRow || change.is_deletion() != first->is_deletion()) {
        if (ActsEarly()) {
          return;  // the triggers of this write come first
        }
        continue;
      }
      int64 position = change.replaces;
      TupleTableSlot* successor = change.is_deletion() ? nullptr : Decode(change.row);
      TupleTableSlot* old = Decode(ReadKeptRow(position, buffer).row);
      if (successor == nullptr || !AgreeIn(key_->nkeys, old, successor)) {
        batch.old_rows[static_cast<Size>(batch.count++)] = change.replaces;
        keys_ = lappend(keys_, old);
      }
    }
  }

  const char* ChildColumn(int number) const {
    return quote_identifier(NameStr(TupleDescAttr(child_->rd_att, number - 1)->attname));
  }

  // The groups take no array of a user's type, and there is no array of arrays.
  const char* Alternatives(int place, const ArrayBuildState& keys) {
    const int number = key_->conkey[place];
    StringInfo text = makeStringInfo();
    for (int i = 0; i < keys.nelems; ++i) {
      if (!keys.dnulls[i]) {
        types_[parameters_] = keys.element_type;
        values_[parameters_++] = keys.dvalues[i];
        appendStringInfoString(text, text->len == 0 ? "" : " OR ");
        generate_operator_clause(text, psprintf("$%d", parameters_), keys.element_type,
                                 key_->conpfeqop[place], psprintf("c.%s", ChildColumn(number)),
                                 TupleDescAttr(child_->rd_att, number - 1)->atttypid);
      }
    }
    return text->len == 0 ? "false" : psprintf("(%s)", text->data);
  }

  // That the key's column has the value of one of these rows.
  const char* OneOf(int place, const List* rows) {
    const int index = key_->confkey[place] - 1;
    const Oid type = getBaseType(TupleDescAttr(columns_, index)->atttypid);
    ArrayBuildState* array = initArrayResult(type, CurrentMemoryContext, false);
    TupleTableSlot* last = nullptr;
    for (TupleTableSlot* row : Each<TupleTableSlot>(rows)) {
      if (last == nullptr || !HasSameValue(last, row, index + 1)) {
        accumArrayResult(array, row->tts_values[index], row->tts_isnull[index], type,
                         CurrentMemoryContext);
      }
      last = row;
    }
    if (EqualityOf(child_, parent_, *key_, place) != KeyEquality::kBuiltIn) {
      return Alternatives(place, *array);
    }
    const bool one = array->nelems == 1 && !array->dnulls[0];
    types_[parameters_] = one ? type : get_array_type(type);
    values_[parameters_++] = one ? array->dvalues[0] : makeArrayResult(array, CurrentMemoryContext);
    return psprintf("c.%s OPERATOR(pg_catalog.=) %s($%d)", ChildColumn(key_->conkey[place]),
                    one ? "" : "ANY ", parameters_);
  }

  bool GroupsCanFilter() const {
    return GroupsCanCompare(child_, parent_, *key_) &&
           std::all_of(key_->conkey, key_->conkey + key_->nkeys, [&](int column) {
             return TupleDescAttr(child_->rd_att, column - 1)->attcollation < FirstNormalObjectId;
           });
  }

  // Keys that differ only in the last column share a branch. Conditions on single columns choose
  // chunks, and rows too if the branches stay at the coordinator.
  const char* Condition(int distribution_key) {
    parameters_ = 0;
    types_ = NewArray<Oid>(2 * list_length(keys_) * key_->nkeys);
    values_ = NewArray<Datum>(2 * list_length(keys_) * key_->nkeys);
    StringInfo text = makeStringInfo();
    int branches = 0;
    for (List* left = keys_; left != NIL; ++branches) {
      auto* first = static_cast<TupleTableSlot*>(linitial(left));
      List* alike = NIL;
      for (TupleTableSlot* row : Each<TupleTableSlot>(std::exchange(left, NIL))) {
        List*& kind = AgreeIn(key_->nkeys - 1, first, row) ? alike : left;
        kind = lappend(kind, row);
      }
      for (int i = 0; i < key_->nkeys; ++i) {
        appendStringInfo(text, "%s%s",
                         i > 0          ? " AND "
                         : branches > 0 ? " OR "
                                        : "",
                         OneOf(i, alike));
      }
    }
    const char* condition = text->data;
    const bool stays_here = branches > 1 && !GroupsCanFilter();
    for (int i = 0; branches > 1 && i < key_->nkeys; ++i) {
      if (key_->conkey[i] == distribution_key || stays_here) {
        condition = psprintf("%s AND (%s)", OneOf(i, keys_), condition);
      }
    }
    return condition;
  }

  const char* NullAssignments() const {
    HeapTuple row = SearchSysCache1(CONSTROID, ObjectIdGetDatum(key_->conoid));
    ForeignKeyCacheInfo all = {};
    std::array<AttrNumber, INDEX_MAX_KEYS> named = {};
    int count = 0;
    DeconstructFkConstraintRow(row, &all.nkeys, all.conkey, all.confkey, nullptr, nullptr, nullptr,
                               &count, named.data());
    ReleaseSysCache(row);
    const AttrNumber* columns = count > 0 ? named.data() : all.conkey;
    StringInfo text = makeStringInfo();
    for (int i = 0; i < (count > 0 ? count : all.nkeys); ++i) {
      appendStringInfo(text, "%s%s = NULL", i == 0 ? "" : ", ", ChildColumn(columns[i]));
    }
    return text->data;
  }

  // They run also for an action that finds no row.
  bool HasStatementCode() const {
    const TriggerDesc has = child_->trigdesc != nullptr ? *child_->trigdesc : TriggerDesc();
    return child_->rd_rules != nullptr || has.trig_update_before_statement ||
           has.trig_update_after_statement || has.trig_delete_before_statement ||
           has.trig_delete_after_statement;
  }

  bool Settle() {
    const bool partitioned = child_->rd_rel->relkind == RELKIND_PARTITIONED_TABLE;
    const std::optional<Table> table =
        partitioned ? DistributionOfParent(child_->rd_id) : FindTable(child_->rd_id);
    // With an ordinary child, only NO ACTION asks a group: for another parent with the key.
    if ((!table && !HasNoAction(trigger_)) || !HasKnownEquality(child_, parent_, *key_)) {
      return false;
    }
    const char* name =
        psprintf("%s%s c", partitioned ? "" : "ONLY ",
                 quote_qualified_identifier(get_namespace_name(RelationGetNamespace(child_)),
                                            RelationGetRelationName(child_)));
    const char* condition = Condition(table.value_or(Table()).key);
    if (ActsEarly()) {
      Execute(trigger_.tgfoid == F_RI_FKEY_CASCADE_DEL
                  ? psprintf("DELETE FROM %s WHERE %s", name, condition)
                  : psprintf("UPDATE %s SET %s WHERE %s", name, NullAssignments(), condition));
      return true;
    }
    return !(ChangesChildren(trigger_) && HasStatementCode()) &&
           Execute(psprintf("SELECT 1 FROM %s WHERE %s LIMIT 1", name, condition)) == 0;
  }

  // With the snapshots of PostgreSQL's trigger. AFTER triggers join those of the parent's
  // statement.
  uint64 Execute(const char* sql) const {
    FlushInserts();  // once the parents are gone, no other transaction can add a child
    CommandCounterIncrement();
    uint64 rows = 0;
    AsForeignKeyOf(child_, [&] {
      SPIPlanPtr plan = SPI_prepare(sql, parameters_, types_);
      Snapshot latest =
          IsolationUsesXactSnapshot() ? RegisterSnapshot(GetLatestSnapshot()) : nullptr;
      const int outcome = SPI_execute_snapshot(
          plan, values_, nullptr, latest, latest == nullptr ? nullptr : GetTransactionSnapshot(),
          false, false, 0);
      if (outcome < 0) {
        elog(ERROR, "could not look for a key's children: %s", SPI_result_code_string(outcome));
      }
      UnregisterSnapshot(latest);
      rows = SPI_processed;
    });
    CommandCounterIncrement();
    return rows;
  }

  const Trigger& trigger_;
  Relation parent_;
  Relation child_;
  TupleDesc columns_;
  RowCodec codec_;
  const ForeignKeyCacheInfo* key_;
  List* keys_ = NIL;  // the parent's old rows
  std::optional<bool> acts_early_;
  Oid* types_ = nullptr;
  Datum* values_ = nullptr;
  int parameters_ = 0;
};

// With NO ACTION, such a child's own check is enough.
bool MayHaveNewChildren(const Trigger& trigger, CommandId since) {
  const List* tables =
      HasNoAction(trigger) ? NIL : find_all_inheritors(trigger.tgconstrrelid, NoLock, nullptr);
  bool may = false;
  for (int i = 0; i < list_length(tables); ++i) {
    may = may || HasNewVersionsSince(list_nth_oid(tables, i), since);
  }
  return may;
}

}  // namespace

bool SettleRemovedKey(const TriggerData* call) {
  if (!IsDistributed(call->tg_relation)) {
    const CommandId settled_by = SettleHeapWrite(
        *call, [](const TriggerData& first, const List* writes) { ChildQuery(first).Run(writes); });
    return settled_by != InvalidCommandId && !MayHaveNewChildren(*call->tg_trigger, settled_by);
  }
  RemovedKeys& batch = LatestBatch<RemovedKeys>(g_removed_keys, call->tg_trigger->tgoid);
  const int64 old_row = PositionOf(call->tg_trigslot->tts_tid);
  const auto in_batch = [&] {
    return std::count(batch.old_rows.begin(), batch.old_rows.begin() + batch.count, old_row) > 0;
  };
  if (!in_batch()) {
    MemoryContext scratch = NewContext(CurrentMemoryContext);
    InContext(scratch, [&] { ChildQuery(*call).Run(batch, old_row); });
    MemoryContextDelete(scratch);
  }
  return in_batch() && SubTransactionIsActive(batch.settled_in) &&
         !MayHaveNewChildren(*call->tg_trigger, batch.settled_by);
}

void ForgetRemovedKeys() {
  g_removed_keys = NIL;
}

}  // namespace pgquorum::sharding
