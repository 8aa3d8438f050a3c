#include "bgworkers/replication/metadata/counter_columns.h"

#include <charconv>
#include <string>

#include "multimaster/crdt/tally.h"

extern "C" {
#include "access/htup_details.h"
#include "access/tableam.h"
#include "access/xact.h"
#include "catalog/namespace.h"
#include "catalog/pg_type.h"
#include "miscadmin.h"
#include "nodes/primnodes.h"
#include "storage/lmgr.h"
#include "utils/lsyscache.h"
#include "utils/memutils.h"
#include "utils/snapmgr.h"
}

#include "bgworkers/replication/apply/execution.h"
#include "bgworkers/replication/metadata/row_facts.h"
#include "pgcommon/boundary.h"

namespace pgquorum::replication::server {

namespace {

// Digits before the point of a numeric without a precision.
constexpr int kMostNumericDigits = 131'072;

// Zero: it is another constraint.
AttrNumber DeclaredCounter(const char* expression) {
  if (!std::string_view(expression).starts_with("{FUNCEXPR")) {
    return InvalidAttrNumber;
  }
  const auto* call = static_cast<FuncExpr*>(stringToNode(expression));
  bool declares = get_func_namespace(call->funcid) == get_namespace_oid("crdt", true) &&
                  strcmp(get_func_name(call->funcid), "is_counter") == 0 &&
                  IsA(linitial(call->args), Var);
  return declares ? linitial_node(Var, call->args)->varattno : AttrNumber{InvalidAttrNumber};
}

template <typename Integer>
bool IsInteger(const std::string& text) {
  Integer number = 0;
  return std::from_chars(text.data(), text.data() + text.size(), number).ec == std::errc();
}

// Precision less scale, as numeric.c packs them.
int DigitsBeforePoint(int32 modifier) {
  int32 packed = modifier - static_cast<int32>(VARHDRSZ);
  return packed < 0 ? kMostNumericDigits : (packed >> 16) - (((packed & 0x7ff) ^ 1024) - 1024);
}

bool FitsType(Form_pg_attribute column, const std::string& text) {
  switch (column->atttypid) {
    case INT2OID:
      return IsInteger<int16_t>(text);
    case INT4OID:
      return IsInteger<int32_t>(text);
    case INT8OID:
      return IsInteger<int64_t>(text);
    default:
      crdt::Amount amount = crdt::Decimal::Parse(text);
      return amount && amount->IsBelow(DigitsBeforePoint(column->atttypmod));
  }
}

// Class 42, so that the row becomes a dead letter and the stream goes on.
void RefuseOtherCounters(Relation relation) {
  ereport(ERROR, (errcode(ERRCODE_INVALID_TABLE_DEFINITION),
                  errmsg("table \"%s\" has other counter columns at the site that wrote the row",
                         RelationGetRelationName(relation)),
                  errhint("Give it the same crdt.is_counter() constraints at every site.")));
}

// `row` was found with the dirty snapshot `seen`. False: look again.
bool TryToLock(Relation relation, SnapshotData& seen, TupleTableSlot* row) {
  TransactionId busy = TransactionIdIsValid(seen.xmin) ? seen.xmin : seen.xmax;
  if (seen.speculativeToken != 0) {
    SpeculativeInsertionWait(seen.xmin, seen.speculativeToken);
    return false;
  }
  if (TransactionIdIsValid(busy)) {
    XactLockTableWait(busy, nullptr, nullptr, XLTW_None);
    return false;
  }
  TM_FailureData failure;
  ItemPointerData place = row->tts_tid;
  return TransactionIdIsCurrentTransactionId(WriterOf(row)) ||
         table_tuple_lock(relation, &place, &seen, row, GetCurrentCommandId(false),
                          LockTupleNoKeyExclusive, LockWaitBlock, 0, &failure) == TM_Ok;
}

}  // namespace

Bitmapset* CounterColumns(Relation relation) {
  const TupleConstr* constraints = RelationGetDescr(relation)->constr;
  Bitmapset* counters = nullptr;
  for (int i = 0; constraints != nullptr && i < constraints->num_check; ++i) {
    if (AttrNumber column = DeclaredCounter(constraints->check[i].ccbin); column > 0) {
      MemoryContext before = MemoryContextSwitchTo(TopMemoryContext);
      counters = bms_add_member(counters, column);
      MemoryContextSwitchTo(before);
    }
  }
  return counters;
}

bool LockExistingRow(Relation relation, HeapTuple inserted) {
  Key key = KeyOf(relation);
  const Datum* values = KeyValuesOf(relation, key, inserted);
  if (values == nullptr) {
    return false;  // the insert fails later
  }
  bool found = false;
  TupleTableSlot* row = table_slot_create(relation, nullptr);
  SnapshotData seen;
  InitDirtySnapshot(seen);
  do {
    CHECK_FOR_INTERRUPTS();
    found = FindByKey(relation, key, values, &seen, RowExclusiveLock, row);
  } while (found && !TryToLock(relation, seen, row));
  ExecDropSingleTupleTableSlot(row);
  return found;
}

Image TalliesToSend(TupleDesc descriptor, const MergingValues& values) {
  Image tallies;
  std::size_t sent = 0;
  for (std::size_t i = 0; i < values.size(); ++i) {
    if (crdt::IsTally(values[i])) {
      tallies.resize(sent);
      tallies.push_back(Value::Of(values[i]));
    }
    sent += Travels(TupleDescAttr(descriptor, static_cast<int>(i))) ? 1 : 0;
  }
  return tallies;
}

void TakeTallies(const TableRules& rules, Relation relation, const RelationRecord& remote,
                 const RowRecord& row, SiteId site, TableRow& incoming) {
  const Image& tallies = row.known.tallies;
  if (tallies.empty() && (rules.counters == nullptr || row.operation != Operation::kUpdate)) {
    pg::Boundary([&] { incoming.merging = Started(incoming, site); });
    return;
  }
  int missing = bms_num_members(rules.counters);
  for (std::size_t i = 0; i < tallies.size() && i < remote.columns.size(); ++i) {
    if (tallies[i].kind != Value::Kind::kData) {
      continue;
    }
    AttrNumber column = LocalColumn(remote, i, relation);
    if (!rules.Counts(column)) {
      RefuseOtherCounters(relation);
    }
    --missing;
    pg::Boundary([&] {
      incoming.merging[static_cast<std::size_t>(column - 1)] = tallies[i].data;
      return crdt::Tally::Decode(tallies[i].data).status();
    });
  }
  if (missing != 0) {
    RefuseOtherCounters(relation);
  }
}

bool CountersFit(const TableRules& rules, TupleDesc descriptor, const Image& image) {
  return pg::Boundary([&]() -> Result<bool> {
    bool fit = true;
    for (int column = -1; (column = bms_next_member(rules.counters, column)) >= 0;) {
      const Value& value = image[static_cast<std::size_t>(column - 1)];
      fit = fit && (value.kind != Value::Kind::kData ||
                    FitsType(TupleDescAttr(descriptor, column - 1), value.data));
    }
    return fit;
  });
}

}  // namespace pgquorum::replication::server
