#include "bgworkers/replication/apply/foreign_keys.h"

#include <algorithm>
#include <array>

extern "C" {
#include "access/genam.h"
#include "access/htup_details.h"
#include "access/relation.h"
#include "access/tableam.h"
#include "access/xact.h"
#include "catalog/index.h"
#include "catalog/pg_constraint.h"
#include "catalog/pg_inherits.h"
#include "catalog/pg_trigger.h"
#include "commands/trigger.h"
#include "parser/parse_coerce.h"
#include "storage/lmgr.h"
#include "storage/sinval.h"
#include "utils/builtins.h"
#include "utils/lsyscache.h"
#include "utils/memutils.h"
#include "utils/rel.h"
#include "utils/snapmgr.h"
#include "utils/syscache.h"
}

#include "bgworkers/replication/metadata/table_rules.h"
#include "pgcommon/compat.h"

namespace pgquorum::replication::server {

namespace {

using KeyColumns = std::array<AttrNumber, INDEX_MAX_KEYS>;

// A foreign key as the catalog has it.
struct KeyDefinition {
  int count = 0;
  KeyColumns referencing{};
  KeyColumns referenced{};
  std::array<Oid, INDEX_MAX_KEYS> operators{};  // referenced = referencing
  Oid parent = InvalidOid;
  Oid index = InvalidOid;
};

// How to find the row that a foreign key references.
struct ParentProbe {
  KeyDefinition definition;
  int count;           // 0 until a row needs the parent: a migration may have it locked
  KeyColumns columns;  // of the referencing table, in the order of the index
  ScanKeyData* keys;
  // The parent and its index, or its leaf partitions and theirs. Empty if a value would need a
  // cast.
  List* tables;
  List* indexes;
  int last_found;  // rows that follow each other often reference one partition
};

// Holds until any catalog changes.
struct TableKeys {
  Oid table;
  uint64_t invalidations;
  MemoryContext memory;
  List* probes;
  Bitmapset* referencing;
  Bitmapset* referenced;
};

KeyDefinition ReadDefinition(Oid constraint) {
  HeapTuple row = SearchSysCache1(CONSTROID, ObjectIdGetDatum(constraint));
  if (row == nullptr) {
    elog(ERROR, "cache lookup failed for constraint %u", constraint);
  }
  KeyDefinition key;
  DeconstructFkConstraintRow(row, &key.count, key.referencing.data(), key.referenced.data(),
                             key.operators.data(), nullptr, nullptr, nullptr, nullptr);
  key.parent = reinterpret_cast<Form_pg_constraint>(GETSTRUCT(row))->confrelid;
  key.index = reinterpret_cast<Form_pg_constraint>(GETSTRUCT(row))->conindid;
  ReleaseSysCache(row);
  return key;
}

// False if the index cannot be searched with the referencing values as they are.
bool MakeScanKeys(Relation child, const KeyDefinition& key, Relation index, ParentProbe& probe) {
  bool searchable = true;
  for (int i = 0; i < key.count; ++i) {
    const auto* end = key.referenced.begin() + key.count;
    const auto* found = std::find(key.referenced.begin(), end, index->rd_index->indkey.values[i]);
    const auto place = static_cast<Size>(found == end ? 0 : found - key.referenced.begin());
    const AttrNumber column = key.referencing[place];
    Oid indexed = InvalidOid;
    Oid searched = InvalidOid;
    op_input_types(key.operators[place], &indexed, &searched);
    searchable = searchable && found != end && indexed == index->rd_opcintype[i] &&
                 get_op_opfamily_strategy(key.operators[place], index->rd_opfamily[i]) ==
                     BTEqualStrategyNumber &&
                 IsBinaryCoercible(TupleDescAttr(child->rd_att, column - 1)->atttypid, searched);
    probe.columns[static_cast<Size>(i)] = column;
    ScanKeyEntryInitialize(&probe.keys[i], 0, static_cast<AttrNumber>(i + 1), BTEqualStrategyNumber,
                           searched, index->rd_indcollation[i], get_opcode(key.operators[place]),
                           0);
  }
  return searchable;
}

ParentProbe* MakeProbe(Relation child, const KeyDefinition& key) {
  auto* probe = static_cast<ParentProbe*>(palloc0(sizeof(ParentProbe)));
  probe->definition = key;
  probe->count = key.count;
  probe->keys = static_cast<ScanKey>(palloc(sizeof(ScanKeyData) * static_cast<Size>(key.count)));
  LockRelationOid(key.parent, RowShareLock);
  Relation index = index_open(key.index, AccessShareLock);
  const bool searchable = MakeScanKeys(child, key, index, *probe);
  index_close(index, NoLock);
  ListCell* cell = nullptr;
  foreach (cell, searchable ? find_all_inheritors(key.index, NoLock, nullptr) : NIL) {
    const Oid table = IndexGetRelation(lfirst_oid(cell), true);
    if (get_rel_relkind(table) == RELKIND_RELATION) {
      probe->tables = lappend_oid(probe->tables, table);
      probe->indexes = lappend_oid(probe->indexes, lfirst_oid(cell));
    }
  }
  return probe;
}

// PostgreSQL's own triggers name each foreign key once, with the column numbers of this partition.
void ReadKeys(Relation relation, TableKeys& keys) {
  const TriggerDesc* triggers = CopyTriggerDesc(relation->trigdesc);
  for (int i = 0; triggers != nullptr && i < triggers->numtriggers; ++i) {
    const Trigger& trigger = triggers->triggers[i];
    const int side = RI_FKey_trigger_type(trigger.tgfoid);
    if (side == RI_TRIGGER_NONE || !TRIGGER_FOR_UPDATE(trigger.tgtype)) {
      continue;
    }
    const KeyDefinition key = ReadDefinition(trigger.tgconstraint);
    for (Size n = 0; n < static_cast<Size>(key.count); ++n) {
      if (side == RI_TRIGGER_FK) {
        keys.referencing = bms_add_member(keys.referencing, key.referencing[n]);
      } else {
        keys.referenced = bms_add_member(keys.referenced, key.referenced[n]);
      }
    }
    if (side == RI_TRIGGER_FK) {
      auto* probe = static_cast<ParentProbe*>(palloc0(sizeof(ParentProbe)));
      probe->definition = key;
      keys.probes = lappend(keys.probes, probe);
    }
  }
}

const TableKeys& KeysOfTable(Relation relation) {
  static std::array<TableKeys, 61> cache;
  const Oid id = RelationGetRelid(relation);
  TableKeys& keys = cache[id % cache.size()];
  if (keys.table == id && keys.invalidations == SharedInvalidMessageCounter) {
    return keys;
  }
  if (keys.memory == nullptr) {
    keys.memory =
        AllocSetContextCreate(TopMemoryContext, "pgquorum foreign keys", ALLOCSET_SMALL_SIZES);
  }
  MemoryContextReset(keys.memory);
  keys = {InvalidOid, SharedInvalidMessageCounter, keys.memory, NIL, nullptr, nullptr};
  MemoryContext caller = MemoryContextSwitchTo(keys.memory);
  ReadKeys(relation, keys);
  MemoryContextSwitchTo(caller);
  keys.table = id;
  return keys;
}

// A generated column is computed only when the row is written.
bool IsUnchanged(TupleTableSlot* before, TupleTableSlot* after, int column) {
  if (before == nullptr || after == nullptr ||
      !Travels(TupleDescAttr(after->tts_tupleDescriptor, column - 1))) {
    return false;
  }
  slot_getsomeattrs(before, column);
  slot_getsomeattrs(after, column);
  return SameValue(before, after, static_cast<Size>(column - 1));
}

// As SELECT … FOR KEY SHARE.
bool LockParent(Oid table, Oid index_id, const ParentProbe& probe) {
  Relation parent = relation_open(table, NoLock);
  Relation index = index_open(index_id, NoLock);
  TupleTableSlot* row = table_slot_create(parent, nullptr);
  IndexScanDesc scan = compat::BeginIndexScan(parent, index, GetActiveSnapshot(), probe.count);
  index_rescan(scan, probe.keys, probe.count, nullptr, 0);
  const bool found = index_getnext_slot(scan, ForwardScanDirection, row);
  ItemPointerData place = row->tts_tid;
  index_endscan(scan);
  TM_FailureData failure;
  const bool locked =
      found && table_tuple_lock(parent, &place, GetActiveSnapshot(), row, GetCurrentCommandId(true),
                                LockTupleKeyShare, LockWaitBlock,
                                TUPLE_LOCK_FLAG_LOCK_UPDATE_IN_PROGRESS, &failure) == TM_Ok;
  ExecDropSingleTupleTableSlot(row);
  index_close(index, NoLock);
  relation_close(parent, NoLock);
  return locked;
}

bool NeedsParent(const KeyDefinition& key, TupleTableSlot* before, TupleTableSlot* after) {
  bool unchanged = true;
  for (Size i = 0; i < static_cast<Size>(key.count); ++i) {
    if (slot_attisnull(after, key.referencing[i])) {
      return false;
    }
    unchanged = unchanged && IsUnchanged(before, after, key.referencing[i]);
  }
  return !unchanged;
}

bool ConfirmParent(Relation child, const TableKeys& keys, ParentProbe& probe,
                   TupleTableSlot* after) {
  if (probe.count == 0) {
    MemoryContext caller = MemoryContextSwitchTo(keys.memory);
    probe = *MakeProbe(child, probe.definition);
    MemoryContextSwitchTo(caller);
  }
  for (int i = 0; i < probe.count; ++i) {
    bool is_null = false;
    probe.keys[i].sk_argument = slot_getattr(after, probe.columns[static_cast<Size>(i)], &is_null);
  }
  const int tables = list_length(probe.tables);
  for (int i = 0; i < tables; ++i) {
    const int place = (probe.last_found + i) % tables;
    LockRelationOid(list_nth_oid(probe.tables, place), RowShareLock);
    LockRelationOid(list_nth_oid(probe.indexes, place), AccessShareLock);
    if (keys.invalidations != SharedInvalidMessageCounter) {
      return false;  // the partition may be gone
    }
    if (LockParent(list_nth_oid(probe.tables, place), list_nth_oid(probe.indexes, place), probe)) {
      probe.last_found = place;
      return true;
    }
  }
  return false;
}

}  // namespace

bool ConfirmParents(Relation relation, TupleTableSlot* before, TupleTableSlot* after) {
  const TableKeys& keys = KeysOfTable(relation);
  ListCell* cell = nullptr;
  foreach (cell, keys.probes) {
    ParentProbe& probe = *static_cast<ParentProbe*>(lfirst(cell));
    if (NeedsParent(probe.definition, before, after) &&
        !ConfirmParent(relation, keys, probe, after)) {
      return false;
    }
  }
  return true;
}

bool KeepsReferencedValues(Relation relation, TupleTableSlot* before, TupleTableSlot* after) {
  const Bitmapset* columns = KeysOfTable(relation).referenced;
  for (int n = bms_next_member(columns, -1); n >= 0; n = bms_next_member(columns, n)) {
    if (!IsUnchanged(before, after, n)) {
      return false;
    }
  }
  return true;
}

char* KeyColumnsAsJson(Relation relation, TupleTableSlot* row) {
  const TableKeys& keys = KeysOfTable(relation);
  TupleDesc columns = RelationGetDescr(relation);
  slot_getallattrs(row);
  auto* nulls = static_cast<bool*>(palloc(static_cast<Size>(columns->natts)));
  for (int i = 0; i < columns->natts; ++i) {
    nulls[i] = row->tts_isnull[i] ||
               !(bms_is_member(i + 1, keys.referencing) || bms_is_member(i + 1, keys.referenced));
  }
  Datum record =
      heap_copy_tuple_as_datum(heap_form_tuple(columns, row->tts_values, nulls), columns);
  return TextDatumGetCString(DirectFunctionCall1(row_to_json, record));
}

}  // namespace pgquorum::replication::server
