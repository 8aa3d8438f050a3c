// SQL functions over what is kept beside rows: versions that nobody has decided about, and what can
// be forgotten.
#include <string>
#include <vector>

#include "multimaster/conflict/kept_format.h"
#include "multimaster/conflict/present.h"

#include "pgcommon/pg.h"

extern "C" {
#include "access/genam.h"
#include "access/htup_details.h"
#include "access/table.h"
#include "access/tableam.h"
#include "catalog/namespace.h"
#include "catalog/pg_class.h"
#include "executor/tuptable.h"
#include "funcapi.h"
#include "miscadmin.h"
#include "nodes/lockoptions.h"
#include "utils/acl.h"
#include "utils/builtins.h"
#include "utils/fmgroids.h"
#include "utils/json.h"
#include "utils/lsyscache.h"
#include "utils/rls.h"
#include "utils/snapmgr.h"
#include "utils/timestamp.h"
}

#include "bgworkers/replication/apply/execution.h"
#include "bgworkers/replication/metadata/knowledge.h"
#include "bgworkers/replication/table_owner.h"
#include "pgcommon/boundary.h"
#include "pgcommon/exact_text.h"

namespace pgquorum::replication::server {

namespace {

constexpr int kVersionColumns = 6;

// Outlives errors.
KnownRow& Work() {
  static auto* const work = new KnownRow;
  return *work;
}

// {"id": "1"}, as system.repair_row() takes it.
char* KeyJson(Relation relation, const Key& key, const Datum* values) {
  StringInfoData out;
  initStringInfo(&out);
  for (int i = 0; i < key.count; ++i) {
    Form_pg_attribute column = TupleDescAttr(RelationGetDescr(relation), key.columns[i] - 1);
    Oid function = InvalidOid;
    bool is_varlena = false;
    getTypeOutputInfo(column->atttypid, &function, &is_varlena);
    appendStringInfoString(&out, i == 0 ? "{" : ", ");
    escape_json(&out, NameStr(column->attname));
    appendStringInfoString(&out, ": ");
    escape_json(&out, OidOutputFunctionCall(function, values[key.columns[i] - 1]));
  }
  appendStringInfoChar(&out, '}');
  return out.data;
}

// The plain columns of a version; replicated ones are those of the row, as they merge.
Datum VersionJson(Relation relation, const TableRules& rules, const Version& version,
                  TupleTableSlot* row) {
  TupleDesc descriptor = RelationGetDescr(relation);
  auto count = static_cast<Size>(descriptor->natts);
  auto* values = static_cast<Datum*>(palloc0(sizeof(Datum) * count));
  auto* nulls = static_cast<bool*>(palloc(count));
  for (int i = 0; i < descriptor->natts; ++i) {
    auto column = static_cast<AttrNumber>(i + 1);
    if (row != nullptr && (rules.Merges(column) || rules.Counts(column))) {
      values[i] = row->tts_values[i];
      nulls[i] = row->tts_isnull[i];
      continue;
    }
    auto place = static_cast<std::size_t>(i);
    const Value* value = place < version.image.size() ? &version.image[place] : nullptr;
    nulls[i] = value == nullptr || value->kind != Value::Kind::kData;
    if (!nulls[i]) {
      values[i] = FromText(relation, column, value->data.c_str());
    }
  }
  HeapTuple tuple = heap_form_tuple(descriptor, values, nulls);
  return DirectFunctionCall1(row_to_json, heap_copy_tuple_as_datum(tuple, descriptor));
}

void PutVersions(ReturnSetInfo* result, Relation relation, const TableRules& rules, bytea* key,
                 TupleTableSlot* row) {
  static Presented shown;
  KnownRow& work = Work();
  pg::Boundary([&] {
    TablePolicy policy =
        PolicyShowing(rules, RelationGetDescr(relation)->natts, work.row_or_null());
    shown = Present(work.state, policy, Stamp());
  });
  if (shown.others.empty()) {
    return;
  }
  Key columns = KeyOf(relation);
  auto* key_values = static_cast<Datum*>(
      palloc0(sizeof(Datum) * static_cast<Size>(RelationGetDescr(relation)->natts)));
  KeyValues(relation, columns, key, key_values);
  const char* key_json = KeyJson(relation, columns, key_values);
  for (const Version& version : work.state.versions) {
    bool is_shown = rules.strategy != Strategy::kCustom && version.stamp == shown.stamp;
    Datum values[kVersionColumns] = {
        DirectFunctionCall1(jsonb_in, CStringGetDatum(key_json)),
        Int32GetDatum(version.stamp.origin.site.value()),
        TimestampTzGetDatum(static_cast<TimestampTz>(version.stamp.hlc.value())),
        BoolGetDatum(is_shown),
        BoolGetDatum(version.deleted),
        version.deleted ? Datum(0) : VersionJson(relation, rules, version, row)};
    bool nulls[kVersionColumns] = {false, false, false, false, false, version.deleted};
    tuplestore_putvalues(result->setResult, result->setDesc, values, nulls);
  }
}

// Most of what is kept has one version: that is seen without a look at the table.
bool MayHaveSeveral(const KeptRow& kept, const TableRules& rules) {
  KnownRow& work = Work();
  TakeKept(kept, rules.own_site, Stamp(), work.kept);
  return pg::Boundary([&]() -> Result<bool> {
    std::optional<RowState> state = DecodeKept(work.kept, nullptr);
    return state && state->versions.size() > 1;
  });
}

void PutVersionsOf(ReturnSetInfo* result, Relation table, const KeptRow& kept, bytea* key,
                   Snapshot snapshot) {
  if (!MayHaveSeveral(kept, RulesOf(table))) {
    return;
  }
  Relation leaf = nullptr;
  TupleTableSlot* row = nullptr;
  bool live = FindRow(table, key, snapshot, &leaf, &row);
  if (!live) {
    leaf = OpenLeaf(table_open(RelationGetRelid(table), AccessShareLock), key, AccessShareLock);
  }
  if (leaf != nullptr) {
    const TableRules& rules = RulesOf(leaf);
    LoadKnowledge(leaf, rules, {rules.own_site, {}}, kept, row, Work());
    PutVersions(result, leaf, rules, key, row);
    table_close(leaf, NoLock);
  }
  if (row != nullptr) {
    ExecDropSingleTupleTableSlot(row);
  }
}

// What the caller may read by a query he may read here.
void CheckReader(Relation table) {
  Oid id = RelationGetRelid(table);
  if (pg_class_aclcheck(id, GetUserId(), ACL_SELECT) != ACLCHECK_OK) {
    aclcheck_error(ACLCHECK_NO_PRIV, OBJECT_TABLE, RelationGetRelationName(table));
  }
  if (check_enable_rls(id, InvalidOid, true) == RLS_ENABLED) {
    ereport(ERROR, (errcode(ERRCODE_INSUFFICIENT_PRIVILEGE),
                    errmsg("permission denied to view row versions of table \"%s\"",
                           RelationGetRelationName(table)),
                    errdetail("Row-level security applies to you on this table.")));
  }
}

// Nobody waits for this, and this waits for nobody: a row that is being written is left for later.
bool LockForShrinking(Relation leaf, TupleTableSlot* row, const KeptRow& kept) {
  if (row == nullptr) {
    return LockEntry(Catalogue::kRowState, kept.place, LockWaitSkip);
  }
  TM_FailureData failure;
  ItemPointerData place = row->tts_tid;
  return table_tuple_lock(leaf, &place, GetLatestSnapshot(), row, GetCurrentCommandId(false),
                          LockTupleExclusive, LockWaitSkip, 0, &failure) == TM_Ok;
}

enum class Left : int { kAll, kNothing, kSome };

// `relation`: where the row is, or the table when there is none.
Left Shrunk(Relation relation, const KeptRow& kept, TupleTableSlot* row, Hlc forgettable,
            std::string& left) {
  KnownRow& work = Work();
  const TableRules& rules = RulesOf(relation);
  LoadKnowledge(relation, rules, {rules.own_site, {}}, kept, row, work);
  return pg::Boundary([&]() -> Result<Left> {
    TablePolicy policy =
        PolicyShowing(rules, RelationGetDescr(relation)->natts, work.row_or_null());
    Result<std::optional<std::string>> shrunk = Shrink(work.kept, work.row_or_null(), forgettable,
                                                       {policy, Stamp(), work.folds, StableLine()});
    if (!shrunk.ok()) {
      return shrunk.status();
    }
    if (!shrunk.value()) {
      return Left::kAll;
    }
    left = *std::move(shrunk).value();
    return left.empty() ? Left::kNothing : Left::kSome;
  });
}

bool ShrinkState(Relation table, bytea* key, Hlc forgettable) {
  static std::string bytes;
  Oid id = RelationGetRelid(table);
  Relation leaf = nullptr;
  TupleTableSlot* row = nullptr;
  Snapshot snapshot = RegisterSnapshot(GetLatestSnapshot());
  KeptRow kept = FindKept(id, key);
  FindRow(table, key, snapshot, &leaf, &row);
  UnregisterSnapshot(snapshot);
  Left left = Left::kAll;
  if (kept.found && LockForShrinking(leaf, row, kept)) {
    kept = FindKept(id, key);  // it may have been written before the lock was had
    if (kept.found) {
      left = Shrunk(leaf == nullptr ? table : leaf, kept, row, forgettable, bytes);
    }
  }
  if (left == Left::kNothing) {
    DropKept(kept);
  } else if (left == Left::kSome) {
    PutKept(kept, id, key, row == nullptr ? InvalidTransactionId : Work().row.writer, bytes, true);
  }
  if (row != nullptr) {
    ExecDropSingleTupleTableSlot(row);
    table_close(leaf, NoLock);
  }
  return left != Left::kAll;
}

// A row that has no value of its own in any column: defaults that came with the column.
void TakeFresh(Relation table, TableRow& fresh, std::vector<bool>& gone) {
  TupleDesc descriptor = RelationGetDescr(table);
  auto count = static_cast<Size>(descriptor->natts);
  auto* values = static_cast<Datum*>(palloc(sizeof(Datum) * count));
  auto* nulls = static_cast<bool*>(palloc(count));
  for (int i = 0; i < descriptor->natts; ++i) {
    values[i] = getmissingattr(descriptor, i + 1, &nulls[i]);
  }
  int level = pg::BeginPlainOutput();
  TakeRow(RulesOf(table), descriptor, values, nulls, true, fresh);
  pg::EndPlainOutput(level);
  pg::Boundary([&] {
    gone.assign(count, false);
    for (std::size_t i = 0; i < count; ++i) {
      gone[i] = TupleDescAttr(descriptor, static_cast<int>(i))->attisdropped;
    }
  });
}

void ReshapeOne(Relation table, const KeptRow& kept, bytea* key, Snapshot snapshot,
                const TableRow& fresh, const std::vector<bool>& gone) {
  static std::string bytes;
  KnownRow& work = Work();
  uint16_t own_site = RulesOf(table).own_site;
  TakeKept(kept, own_site, PendingStamp({SiteId(own_site), 1}), work.kept);
  Relation leaf = nullptr;
  TupleTableSlot* row = nullptr;
  work.live = FindRow(table, key, snapshot, &leaf, &row);
  if (work.live) {
    slot_getallattrs(row);
    work.row.writer = WriterOf(row);
    int level = pg::BeginPlainOutput();
    TakeRow(RulesOf(leaf), RelationGetDescr(leaf), row->tts_values, row->tts_isnull, true,
            work.row);
    pg::EndPlainOutput(level);
    ExecDropSingleTupleTableSlot(row);
    table_close(leaf, NoLock);
  }
  pg::Boundary([&]() -> Status {
    Result<std::string> reshaped = Reshape(work.kept, work.row_or_null(), fresh.image, gone);
    if (!reshaped.ok()) {
      return reshaped.status();
    }
    bytes = std::move(reshaped).value();
    return Status::Ok();
  });
  PutKept(kept, RelationGetRelid(table), key, kept.writer, bytes, false);
}

void ReshapeAll(Relation table) {
  static auto* const fresh = new TableRow;
  static auto* const gone = new std::vector<bool>;
  TakeFresh(table, *fresh, *gone);
  Snapshot snapshot = RegisterSnapshot(GetLatestSnapshot());
  KeptScan scan = BeginKeptScan(RelationGetRelid(table), snapshot);
  MemoryContext memory =
      AllocSetContextCreate(CurrentMemoryContext, "pgquorum states", ALLOCSET_DEFAULT_SIZES);
  MemoryContext before = MemoryContextSwitchTo(memory);
  bytea* key = nullptr;
  KeptRow kept = {};
  while (NextKept(scan, &key, &kept)) {
    CHECK_FOR_INTERRUPTS();
    ReshapeOne(table, kept, key, snapshot, *fresh, *gone);
    MemoryContextReset(memory);
  }
  MemoryContextSwitchTo(before);
  EndKeptScan(scan);
  UnregisterSnapshot(snapshot);
}

}  // namespace

}  // namespace pgquorum::replication::server

using namespace pgquorum::replication::server;  // lint: allow(using) C entry points

// system.row_versions(regclass)
PGQUORUM_FUNCTION(pgquorum_row_versions) {
  InitMaterializedSRF(fcinfo, 0);
  auto* result = reinterpret_cast<ReturnSetInfo*>(fcinfo->resultinfo);
  Relation table = table_open(PG_GETARG_OID(0), AccessShareLock);
  CheckReader(table);
  const TableRules* rules = FindRules(table);
  if (rules != nullptr && rules->keeps_state) {
    Snapshot snapshot = RegisterSnapshot(GetLatestSnapshot());
    KeptScan scan = BeginKeptScan(RelationGetRelid(table), snapshot);
    bytea* key = nullptr;
    KeptRow kept = {};
    MemoryContext memory =
        AllocSetContextCreate(CurrentMemoryContext, "pgquorum versions", ALLOCSET_DEFAULT_SIZES);
    MemoryContext before = MemoryContextSwitchTo(memory);
    // Domains and casts run here. A superuser's table lends the caller nothing.
    const SavedUser saved =
        superuser_arg(table->rd_rel->relowner) ? SwitchToRole(GetUserId()) : SwitchToOwner(table);
    while (NextKept(scan, &key, &kept)) {
      CHECK_FOR_INTERRUPTS();
      PutVersionsOf(result, table, kept, key, snapshot);
      MemoryContextReset(memory);
    }
    RestoreUser(saved);
    MemoryContextSwitchTo(before);
    EndKeptScan(scan);
    UnregisterSnapshot(snapshot);
  }
  table_close(table, NoLock);
  return Datum(0);
}

// After the columns of a table have changed, while nobody else has it.
PGQUORUM_FUNCTION(pgquorum_reshape_states) {
  Relation table = table_open(PG_GETARG_OID(0), AccessShareLock);
  ReshapeAll(table);
  table_close(table, NoLock);
  return Datum(0);
}

// Whether nothing is kept of the row any more that could be forgotten.
PGQUORUM_FUNCTION(pgquorum_shrink_state) {
  Relation table = try_table_open(PG_GETARG_OID(0), AccessShareLock);
  if (table == nullptr || FindRules(table) == nullptr) {
    PG_RETURN_BOOL(false);  // dropped, or taken out of the group just now
  }
  auto forgettable = static_cast<uint64_t>(PG_GETARG_TIMESTAMPTZ(2));
  bool gone = ShrinkState(table, PG_GETARG_BYTEA_P(1), pgquorum::replication::Hlc(forgettable));
  table_close(table, NoLock);
  PG_RETURN_BOOL(gone);
}
