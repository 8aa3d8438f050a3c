#include "bgworkers/replication/apply/apply_row.h"

#include <algorithm>

#include "multimaster/conflict/by_stamp.h"
#include "multimaster/errors.h"

extern "C" {
#include "access/table.h"
#include "access/tableam.h"
#include "access/xact.h"
#include "catalog/namespace.h"
#include "commands/trigger.h"
#include "executor/executor.h"
#include "nodes/makefuncs.h"
#include "storage/lmgr.h"
#include "storage/sinval.h"
#include "utils/builtins.h"
#include "utils/lsyscache.h"
#include "utils/memutils.h"
#include "utils/rel.h"
#include "utils/snapmgr.h"
}

#include "bgworkers/replication/apply/apply_kept.h"
#include "bgworkers/replication/apply/apply_keyless.h"
#include "bgworkers/replication/apply/apply_log.h"
#include "bgworkers/replication/apply/changed_parents.h"
#include "bgworkers/replication/apply/displaced_rows.h"
#include "bgworkers/replication/apply/execution.h"
#include "bgworkers/replication/apply/large_values.h"
#include "bgworkers/replication/metadata/kept_rows.h"
#include "bgworkers/replication/metadata/marked_rows.h"
#include "bgworkers/replication/apply/missing_rows.h"
#include "bgworkers/replication/metadata/row_facts.h"
#include "bgworkers/replication/metadata/table_rules.h"
#include "bgworkers/replication/stream_status.h"
#include "pgcommon/boundary.h"

namespace pgquorum::replication::server {

namespace {

constexpr uint32_t kRememberedNames = 61;

// Partitions are addressed through the table that they are parts of, whatever they are elsewhere.
Relation PartitionFor(const RelationRecord& remote, const RowRecord& row, Relation root) {
  MemoryContext values =  // the partition gets its own copy of them
      AllocSetContextCreate(CurrentMemoryContext, "pgquorum routing", ALLOCSET_DEFAULT_SIZES);
  MemoryContext caller = MemoryContextSwitchTo(values);
  PushActiveSnapshot(GetTransactionSnapshot());
  Execution run = BeginExecution(root);
  FillSlot(remote, row.image, root, run.remote);
  Relation leaf = OpenPartition(root, run);
  PopActiveSnapshot();
  MemoryContextSwitchTo(caller);
  MemoryContextDelete(values);
  return leaf;
}

// A name means what it did as long as no catalogue has changed (namespace.c, RangeVarGetRelid).
Relation OpenByName(const RelationRecord& remote) {
  static struct {
    NameData schema;
    NameData name;
    Oid table;
    uint64_t invalidations;
  } found[kRememberedNames];
  auto& last = found[remote.id % kRememberedNames];
  if (last.invalidations == SharedInvalidMessageCounter && remote.name == NameStr(last.name) &&
      remote.schema == NameStr(last.schema)) {
    LockRelationOid(last.table, RowExclusiveLock);
    if (last.invalidations == SharedInvalidMessageCounter) {
      return table_open(last.table, NoLock);
    }
  }
  const uint64_t invalidations = SharedInvalidMessageCounter;
  RangeVar* name = makeRangeVar(pstrdup(remote.schema.c_str()), pstrdup(remote.name.c_str()), -1);
  Relation relation = table_openrv(name, RowExclusiveLock);
  last = {{}, relation->rd_rel->relname, RelationGetRelid(relation), invalidations};
  namestrcpy(&last.schema, name->schemaname);
  return relation;
}

Relation OpenTarget(const RelationRecord& remote, const RowRecord& row) {
  Relation relation = OpenByName(remote);
  if (FindRules(relation) == nullptr ||
      (!IsReplicated(relation) && !IsRegistered(RelationGetRelid(relation)))) {
    ereport(ERROR, (errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
                    errmsg("table \"%s.%s\" is not replicated at this site yet",
                           remote.schema.c_str(), remote.name.c_str()),
                    errhint("Run system.add_replicated_table() for it again.")));
  }
  return relation->rd_rel->relkind == RELKIND_PARTITIONED_TABLE
             ? PartitionFor(remote, row, relation)
             : relation;
}

// A row may have been written before its table had this key.
void RequireKeyValues(const RelationRecord& remote, const RowRecord& row, Relation relation,
                      const Key& key) {
  int count = 0;
  for (std::size_t i = 0;
       count < key.count && i < std::min(row.image.size(), remote.columns.size()); ++i) {
    if (row.image[i].kind != Value::Kind::kNull && key.Has(LocalColumn(remote, i, relation))) {
      ++count;
    }
  }
  if (count < key.count) {
    ereport(ERROR, (errcode(ERRCODE_NOT_NULL_VIOLATION),
                    errmsg("a received row of table \"%s\" has no value for a column of its key",
                           RelationGetRelationName(relation))));
  }
}

// Or the change would meet another row than at its own site. A key's column may have been renamed
// since a dead letter was made.
void RequireSameKey(const RelationRecord& remote, Relation relation, const Key& key) {
  int count = 0;
  bool same = true;
  for (std::size_t i = 0; same && i < remote.columns.size(); ++i) {
    if (remote.columns[i].key) {
      ++count;
      same = key.Has(LocalColumn(remote, i, relation));
    }
  }
  if (!same || count != key.count) {
    ereport(ERROR, (errcode(ERRCODE_INVALID_TABLE_DEFINITION),
                    errmsg("replicated table \"%s\" has another key at this site",
                           RelationGetRelationName(relation)),
                    errhint("Give it the same unique indexes and NOT NULL columns at every site, "
                            "and retry the dead letters.")));
  }
}

// A site that joins takes the newest, where others have been left different.
const Strategies& StrategiesFor(const ApplyContext& context, const TableRules& rules) {
  static constexpr Strategies kNewest;
  return context.copied ? kNewest : rules;
}

TableAction ActionInOwnTransaction(Operation operation, bool live) {
  if (operation == Operation::kDelete) {
    return live ? TableAction::kDelete : TableAction::kNone;
  }
  return live ? TableAction::kUpdate : TableAction::kInsert;
}

ReferenceChecks CarryOut(TableAction action, const Arrival& in, Execution& run) {
  bool writes = action == TableAction::kInsert || action == TableAction::kUpdate;
  bool takes = action == TableAction::kDelete || action == TableAction::kUpdate;
  ReferenceChecks checks = ChecksOf(in.relation, in.rules.root, takes ? run.local : nullptr,
                                    writes ? run.remote : nullptr);
  if (in.context.disposable != nullptr) {
    ShedCopies(*in.context.disposable, run.remote);
  }
  Execute(action, run);
  return checks;
}

bool IsDisplaced(const Arrival& in) {
  return CanBeDisplaced(in.relation) && FindKept(in.rules.root, in.bytes).found;
}

// Nearly every update replaces the version that its writer had seen. Nothing but that version
// decides it, since a newer deletion would have removed the row. So the row needs no lock, which
// costs a record of the log: the write itself finds out if somebody came between. Nothing: this is
// no such update.
std::optional<RowOutcome> ApplyUnopposed(const Arrival& in, Execution& run) {
  const ApplyContext& context = in.context;
  if (in.row.operation != Operation::kUpdate || run.fires_triggers() ||
      context.disposable != nullptr ||
      !FindByKey(in.relation, in.key, run.remote->tts_values, GetActiveSnapshot(), RowExclusiveLock,
                 run.local)) {
    return std::nullopt;
  }
  Stamp written = StampHere(StampOf(WriterOf(run.local)), context.own_site, context.stamp);
  if (!written ||
      !Follows({true, written, Stamp()}, {in.row.operation, context.stamp, in.row.known.base}) ||
      IsDisplaced(in) || !UpdateIfUnchanged(run)) {
    return std::nullopt;
  }
  return RowOutcome{false, ChecksOf(in.relation, in.rules.root, run.local, run.remote)};
}

// Nothing: the row is a displaced one, of which more is known than two stamps.
std::optional<RowOutcome> ApplyLocked(const Arrival& in, Execution& run) {
  const auto& [context, remote, row, rules, relation, key, bytes] = in;
  bool live = LockByKey(relation, key, LockTupleExclusive, run.remote, run.local);
  if (IsDisplaced(in)) {  // only now: whoever had the row may have displaced it
    return std::nullopt;
  }
  const Strategies& strategies = StrategiesFor(context, rules);
  Solitude alone = live ? Solitude() : LookAround();
  RowStamp written = live ? StampOf(WriterOf(run.local)) : RowStamp{};
  RowStamp deleted = {};
  bool tombstone = FindTombstone(rules.root, bytes, &deleted);
  StampedRow local{live, StampHere(written, context.own_site, context.stamp), Stamp()};
  local.deleted = tombstone ? StampHere(deleted, context.own_site, context.stamp) : Stamp();
  if (context.retried) {  // the transaction goes on
    written.own_transaction = live && local.written == context.stamp;
    deleted.own_transaction = tombstone && local.deleted == context.stamp;
  }
  if (context.copied && (live ? local.written : local.deleted) == context.stamp) {
    // A row and a deletion of one stamp: the transaction has inserted it again.
    if (live) {
      return RowOutcome{};
    }
    deleted.own_transaction = true;
  }
  StampVerdict verdict;
  if (live ? written.own_transaction : tombstone && deleted.own_transaction) {
    // The transaction has won this row before: what it writes now replaces that.
    verdict.action = ActionInOwnTransaction(row.operation, live);
    verdict.keep_tombstone = row.operation == Operation::kDelete;
    verdict.outcome = Outcome::kApplied;
  } else {
    StampedChange change{row.operation, context.stamp, row.known.base};
    verdict = pg::Boundary([&] { return DecideByStamp(local, change, strategies); });
    if (context.copied && verdict.action != TableAction::kNone) {
      LogOverwritten(context, relation, live ? local.written : local.deleted,
                     live ? run.local : nullptr,
                     verdict.action == TableAction::kDelete ? nullptr : run.remote);
    }
  }
  if (verdict.conflict != ConflictKind::kNone && !context.copied) {
    LogConflict(context, remote, row, local, verdict, strategies.Of(verdict.conflict),
                live ? run.local : nullptr);
  }
  if (verdict.outcome == Outcome::kDeadLetter) {
    LogDeadLetter(context, remote, row,
                  {kErrConflict.data(), "the change conflicts with a concurrent write",
                   "The conflict strategy is \"error\", so the local row is left unchanged."});
  }
  if (verdict.keep_tombstone) {
    PutTombstone(rules.root, bytes, context.own_site, context.stamp);
  }
  ReferenceChecks checks = CarryOut(verdict.action, in, run);
  if (!live && !StillAlone(alone)) {
    CheckNobodyElse(context, relation, key, bytes, verdict.action == TableAction::kInsert, run);
  }
  return RowOutcome{verdict.conflict != ConflictKind::kNone, checks};
}

// Whether it is worth trying to do without the row's whole state.
bool MayDoWithStamps(const ApplyContext& context, const TableRules& rules, Relation relation,
                     Operation operation) {
  if (rules.keeps_state) {
    return rules.allows_marks && context.discord == Discord::kRaise &&
           operation != Operation::kDelete;
  }
  return context.discord == Discord::kRaise || !CanBeDisplaced(relation);
}

std::optional<RowOutcome> ApplyByStamps(const Arrival& in, Execution& run) {
  if (in.rules.keeps_state) {
    return ApplyMarkedRow(in, run);
  }
  std::optional<RowOutcome> outcome = ApplyUnopposed(in, run);
  return outcome ? outcome : ApplyLocked(in, run);
}

}  // namespace

RowOutcome ApplyRow(const ApplyContext& context, const RelationRecord& remote,
                    const RowRecord& row) {
  NoteProgress();
  Relation relation = OpenTarget(remote, row);
  Key key = KeyOf(relation);
  const TableRules& rules = RulesOf(relation);
  if (row.operation != Operation::kInsert && !context.copied) {
    RequireSameKey(remote, relation, key);
  }
  RequireKeyValues(remote, row, relation, key);
  NoteKeyUpdate(context, relation, remote, row);
  std::optional<RowOutcome> outcome;
  if (key.count == 0) {
    outcome = ApplyKeylessRow(context, relation, remote, row);
  } else if (MayDoWithStamps(context, rules, relation, row.operation)) {
    PushActiveSnapshot(GetTransactionSnapshot());
    Execution run = BeginExecution(relation);
    FillSlot(remote, row.image, relation, run.remote);
    bytea* bytes = KeyBytes(relation, key, run.remote->tts_values);
    outcome = ApplyByStamps({context, remote, row, rules, relation, key, bytes}, run);
    EndExecution(run);
    PopActiveSnapshot();
  }
  if (!outcome) {
    NoteDisplacedParent(context, relation, remote, row);
    outcome = ApplyKeptRow(context, rules, key, relation, remote, row);
  }
  NoteShownParent(context, relation, OriginalOperation(row), outcome->checks);
  table_close(relation, NoLock);
  CommandCounterIncrement();
  return *outcome;
}

}  // namespace pgquorum::replication::server
