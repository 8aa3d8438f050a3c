#include "bgworkers/replication/apply/index_values.h"

#include <algorithm>

extern "C" {
#include "access/genam.h"
#include "access/nbtree.h"
#include "access/table.h"
#include "access/tableam.h"
#include "catalog/index.h"
#include "catalog/pg_inherits.h"
#include "nodes/nodeFuncs.h"
#include "utils/datum.h"
#include "utils/lsyscache.h"
#include "utils/snapmgr.h"
}

#include "pgcommon/compat.h"

namespace pgquorum::replication::server {

namespace {

// Null if the index does not hold the row, or lets others have the same.
IndexValue* UniqueValueIn(Relation index, Execution& run, TupleTableSlot* row) {
  IndexInfo* info = BuildIndexInfo(index);
  ExprContext* context = GetPerTupleExprContext(run.state);
  context->ecxt_scantuple = row;
  if (!ExecQual(ExecPrepareQual(info->ii_Predicate, run.state), context)) {
    return nullptr;
  }
  Datum values[INDEX_MAX_KEYS];
  bool nulls[INDEX_MAX_KEYS];
  FormIndexDatum(info, row, run.state, values, nulls);
  IndexValue* value = MakeIndexValue(index);
  for (int i = 0, expression = 0; i < value->count; ++i) {
    if (nulls[i] && !index->rd_index->indnullsnotdistinct) {
      return nullptr;
    }
    const AttrNumber number = index->rd_index->indkey.values[i];
    IndexColumn& column = value->columns[i];
    column.value = values[i];
    column.is_null = nulls[i];
    column.stored_type =
        number != 0 ? TupleDescAttr(row->tts_tupleDescriptor, number - 1)->atttypid
                    : exprType(static_cast<Node*>(list_nth(info->ii_Expressions, expression++)));
  }
  return CopyIndexValue(*value);  // it outlives the slot's contents
}

int CompareHeldValues(const ListCell* a, const ListCell* b) {
  return CompareIndexValues(*static_cast<HeldValue*>(lfirst(a))->value,
                            *static_cast<HeldValue*>(lfirst(b))->value);
}

void FillScanKey(const IndexColumn& column, AttrNumber number, ScanKey key) {
  if (column.is_null) {
    ScanKeyEntryInitialize(key, SK_ISNULL | SK_SEARCHNULL, number, InvalidStrategy, InvalidOid,
                           InvalidOid, InvalidOid, 0);
    return;
  }
  const Oid equal = get_opfamily_member(column.family, column.indexed_type, column.compared_type,
                                        BTEqualStrategyNumber);
  ScanKeyEntryInitialize(key, 0, number, BTEqualStrategyNumber, column.compared_type,
                         column.collation, get_opcode(equal), column.value);
}

}  // namespace

IndexValue* MakeIndexValue(Relation index) {
  auto* value = static_cast<IndexValue*>(palloc(sizeof(IndexValue)));
  const int count = index->rd_index->indnkeyatts;
  *value = {RelationGetRelid(index), count,
            static_cast<IndexColumn*>(palloc0(sizeof(IndexColumn) * static_cast<Size>(count)))};
  for (int i = 0; i < count; ++i) {
    IndexColumn& column = value->columns[i];
    column.compared_type = column.indexed_type = index->rd_opcintype[i];
    column.family = index->rd_opfamily[i];
    column.collation = index->rd_indcollation[i];
  }
  return value;
}

IndexValue* CopyIndexValue(const IndexValue& value) {
  auto* copy = static_cast<IndexValue*>(palloc(sizeof(IndexValue)));
  *copy = {value.index, value.count,
           static_cast<IndexColumn*>(palloc(sizeof(IndexColumn) * static_cast<Size>(value.count)))};
  for (int i = 0; i < value.count; ++i) {
    IndexColumn& column = copy->columns[i] = value.columns[i];
    if (!column.is_null) {
      column.value =
          datumCopy(column.value, get_typbyval(column.stored_type), get_typlen(column.stored_type));
    }
  }
  return copy;
}

List* UniqueValuesOf(Execution& run, TupleTableSlot* row) {
  List* values = NIL;
  List* indexes = RelationGetIndexList(run.target->ri_RelationDesc);
  ListCell* cell = nullptr;
  foreach (cell, indexes) {
    Relation index = index_open(lfirst_oid(cell), AccessShareLock);
    const bool enforced = index->rd_index->indisunique && index->rd_index->indisvalid;
    if (IndexValue* value = enforced ? UniqueValueIn(index, run, row) : nullptr) {
      values = lappend(values, value);
    }
    index_close(index, NoLock);
  }
  return values;
}

List* ValueInLeaves(const IndexValue& value) {
  List* values = NIL;
  ListCell* cell = nullptr;
  foreach (cell, find_all_inheritors(value.index, NoLock, nullptr)) {
    if (get_rel_relkind(lfirst_oid(cell)) == RELKIND_INDEX) {
      auto* in_leaf = static_cast<IndexValue*>(palloc(sizeof(IndexValue)));
      *in_leaf = {lfirst_oid(cell), value.count, value.columns};
      values = lappend(values, in_leaf);
    }
  }
  return values;
}

int CompareIndexValues(const IndexValue& held, const IndexValue& wanted) {
  int order = held.index == wanted.index ? 0 : held.index < wanted.index ? -1 : 1;
  for (int i = 0; order == 0 && i < held.count; ++i) {
    const IndexColumn& a = held.columns[i];
    const IndexColumn& b = wanted.columns[i];
    if (a.is_null || b.is_null) {
      order = int{a.is_null} - int{b.is_null};
    } else {
      const Oid compare =
          get_opfamily_proc(a.family, a.indexed_type, b.compared_type, BTORDER_PROC);
      order = DatumGetInt32(OidFunctionCall2Coll(compare, a.collation, a.value, b.value));
    }
  }
  return order;
}

List* AddHeldValues(List* held, List* values, std::size_t row, MemoryContext memory) {
  MemoryContext caller = MemoryContextSwitchTo(memory);
  ListCell* cell = nullptr;
  foreach (cell, values) {
    auto* one = static_cast<HeldValue*>(palloc(sizeof(HeldValue)));
    *one = {CopyIndexValue(*static_cast<IndexValue*>(lfirst(cell))), row};
    held = lappend(held, one);
  }
  MemoryContextSwitchTo(caller);
  return held;
}

void SortHeldValues(List* held) {
  list_sort(held, CompareHeldValues);
}

const HeldValue& HeldValueAt(const List* held, int place) {
  return *static_cast<const HeldValue*>(list_nth(held, place));
}

HeldRange FindHeldValue(const List* held, const IndexValue& wanted) {
  if (held == NIL) {
    return {0, 0};
  }
  auto order = [&](const ListCell& cell) {
    return CompareIndexValues(*static_cast<HeldValue*>(cell.ptr_value)->value, wanted);
  };
  const ListCell* cells = held->elements;
  const ListCell* end = cells + held->length;
  const ListCell* first =
      std::partition_point(cells, end, [&](const ListCell& cell) { return order(cell) < 0; });
  end = std::find_if(first, end, [&](const ListCell& cell) { return order(cell) != 0; });
  return {static_cast<int>(first - cells), static_cast<int>(end - cells)};
}

void ValueHolder::Close() const {
  if (row != nullptr) {
    ExecDropSingleTupleTableSlot(row);
  }
  table_close(leaf, NoLock);
}

ValueHolder FindValueHolder(const IndexValue& value) {
  Relation leaf = table_open(IndexGetRelation(value.index, false), AccessShareLock);
  Relation index = index_open(value.index, AccessShareLock);
  ScanKeyData keys[INDEX_MAX_KEYS];
  for (int i = 0; i < value.count; ++i) {
    FillScanKey(value.columns[i], static_cast<AttrNumber>(i + 1), &keys[i]);
  }
  TupleTableSlot* row = table_slot_create(leaf, nullptr);
  IndexScanDesc scan = compat::BeginIndexScan(leaf, index, GetActiveSnapshot(), value.count);
  index_rescan(scan, keys, value.count, nullptr, 0);
  if (!index_getnext_slot(scan, ForwardScanDirection, row)) {
    ExecDropSingleTupleTableSlot(row);
    row = nullptr;
  }
  index_endscan(scan);
  index_close(index, NoLock);
  return {leaf, row};
}

bool IsValueShown(const IndexValue& value) {
  ListCell* cell = nullptr;
  foreach (cell, ValueInLeaves(value)) {
    const ValueHolder holder = FindValueHolder(*static_cast<IndexValue*>(lfirst(cell)));
    holder.Close();
    if (holder.row != nullptr) {
      return true;
    }
  }
  return false;
}

}  // namespace pgquorum::replication::server
