#include "extension/replication/capture/displaced_rivals.h"

#include <string>

extern "C" {
#include "access/heapam.h"
#include "access/table.h"
#include "access/tableam.h"
#include "access/xact.h"
#include "executor/spi.h"
#include "miscadmin.h"
#include "storage/bufmgr.h"
#include "storage/lmgr.h"
#include "storage/sinval.h"
#include "utils/builtins.h"
#include "utils/fmgroids.h"
#include "utils/memutils.h"
#include "utils/snapmgr.h"
#include "utils/timestamp.h"
}

#include "bgworkers/replication/apply/adjusted_rows.h"
#include "bgworkers/replication/apply/apply_log.h"
#include "bgworkers/replication/apply/composed_rows.h"
#include "bgworkers/replication/apply/contested_rows.h"
#include "bgworkers/replication/apply/displaced_rows.h"
#include "bgworkers/replication/apply/referential_actions.h"
#include "bgworkers/replication/apply/restricted_references.h"
#include "bgworkers/replication/apply/subtransaction.h"
#include "extension/replication/capture/guard_trigger.h"
#include "bgworkers/replication/metadata/kept_rows.h"
#include "bgworkers/replication/remote/site_branches.h"
#include "pgcommon/ask.h"
#include "pgcommon/boundary.h"
#include "pgcommon/compat.h"
#include "pgcommon/exact_text.h"

namespace pgquorum::replication::server {

namespace {

// ---- deleting a displaced row ------------------------------------------------------------------

// Decoders and migrations learn of a deletion from the heap. So the row is put there for a moment,
// without index entries, and in a way that neither takes for an insert.
void StoreUnseen(Relation leaf, Execution& run) {
  HeapTuple tuple = ExecCopySlotHeapTuple(run.remote);
  heap_insert(leaf, tuple, GetCurrentCommandId(true), HEAP_INSERT_NO_LOGICAL, nullptr);
  CommandCounterIncrement();
  Buffer buffer = ReadBuffer(leaf, ItemPointerGetBlockNumber(&tuple->t_self));
  LockBuffer(buffer, BUFFER_LOCK_EXCLUSIVE);
  Page page = BufferGetPage(buffer);
  ItemId item = PageGetItemId(page, ItemPointerGetOffsetNumber(&tuple->t_self));
  reinterpret_cast<HeapTupleHeader>(PageGetItem(page, item))->t_infomask |= HEAP_UPDATED;
  MarkBufferDirtyHint(buffer, true);
  UnlockReleaseBuffer(buffer);
  table_tuple_fetch_row_version(leaf, &tuple->t_self, SnapshotAny, run.local);
}

// `function`: one of sql/replication/referential_actions.sql that takes a table and a key.
bool HoldsForRow(const char* function, Oid table, bytea* key) {
  const char* bytes = DatumGetCString(DirectFunctionCall1(byteaout, PointerGetDatum(key)));
  return strcmp(pg::AskAsSuperuser(psprintf("SELECT pgquorum_internal.%s(%u, %s)", function, table,
                                            quote_literal_cstr(bytes))),
                "t") == 0;
}

// ---- rivals ------------------------------------------------------------------------------------

struct DisplacedVersion {
  bytea* key;
  Stamp stamp;
};

// The displaced rows of a table or partition, by their unique values.
struct LeafRivals {
  Oid leaf;
  DisplacedVersion* rows;
  List* held;
};

bool BelongsTo(Relation leaf, const bytea* key) {
  Execution run = BeginExecutionWithoutTriggers(leaf);
  FillKey(leaf, KeyOf(leaf), key, run.remote);
  const bool fits = ExecPartitionCheck(run.target, run.remote, run.state, false);
  EndExecution(run);
  return fits;
}

// Into the current memory context.
void ReadRivals(Relation leaf, LeafRivals& rivals) {
  const bool may_have = list_length(RelationGetIndexList(leaf)) > 1 && FindRules(leaf) != nullptr &&
                        KeyOf(leaf).count > 0;
  List* listed = may_have ? DisplacedRowsOf(RulesOf(leaf).root, nullptr) : NIL;
  if (listed == NIL) {
    return;
  }
  MemoryContext memory = CurrentMemoryContext;
  MemoryContext row_memory = AllocSetContextCreate(memory, "pgquorum row", ALLOCSET_DEFAULT_SIZES);
  const auto count = static_cast<std::size_t>(list_length(listed));
  rivals.rows = static_cast<DisplacedVersion*>(palloc(sizeof(DisplacedVersion) * count));
  MemoryContextSwitchTo(row_memory);
  for (std::size_t i = 0; i < count; ++i) {
    CHECK_FOR_INTERRUPTS();
    MemoryContextReset(row_memory);
    bytea* key = static_cast<ListedRow*>(list_nth(listed, static_cast<int>(i)))->key;
    TryReadingRow([&] {
      if (leaf->rd_rel->relispartition && !BelongsTo(leaf, key)) {
        return;
      }
      WithComposedRow(leaf, key, [&](Execution& run, const ComposedRow& row) {
        rivals.rows[i] = {key, RankOf(row.stamp)};
        if (row.live && !row.in_table) {
          rivals.held = AddHeldValues(rivals.held, UniqueValuesOf(run, run.remote), i, memory);
        }
      });
    });
  }
  SortHeldValues(rivals.held);
  MemoryContextSwitchTo(memory);
  MemoryContextDelete(row_memory);
}

// Read once for each statement.
const LeafRivals& RivalsIn(Relation leaf) {
  struct Moment {
    LocalTransactionId transaction;
    TimestampTz statement;
    uint64_t invalidations;
    bool operator==(const Moment&) const = default;
  };
  static Moment read_at = {};
  static List* leaves = NIL;
  static MemoryContext memory =
      AllocSetContextCreate(TopMemoryContext, "pgquorum rivals", ALLOCSET_SMALL_SIZES);
  const Moment now = {compat::MyLocalTransactionId(), GetCurrentStatementStartTimestamp(),
                      SharedInvalidMessageCounter};
  if (read_at != now) {
    read_at = now;
    leaves = NIL;
    MemoryContextReset(memory);
  }
  ListCell* cell = nullptr;
  foreach (cell, leaves) {
    if (static_cast<LeafRivals*>(lfirst(cell))->leaf == RelationGetRelid(leaf)) {
      return *static_cast<LeafRivals*>(lfirst(cell));
    }
  }
  MemoryContext caller = MemoryContextSwitchTo(memory);
  auto* rivals = static_cast<LeafRivals*>(palloc0(sizeof(LeafRivals)));
  rivals->leaf = RelationGetRelid(leaf);
  ReadRivals(leaf, *rivals);
  leaves = lappend(leaves, rivals);
  MemoryContextSwitchTo(caller);
  return *rivals;
}

void DeleteRivals(Relation leaf, HeapTuple row, bool warns) {
  const LeafRivals& rivals = RivalsIn(leaf);
  if (rivals.held == NIL) {
    return;
  }
  Execution run = BeginExecutionWithoutTriggers(leaf);
  ExecForceStoreHeapTuple(row, run.local, false);
  List* values = UniqueValuesOf(run, run.local);
  EndExecution(run);
  ListCell* cell = nullptr;
  foreach (cell, values) {
    const HeldRange held = FindHeldValue(rivals.held, *static_cast<IndexValue*>(lfirst(cell)));
    for (int i = held.first; i < held.end; ++i) {
      const DisplacedVersion& rival = rivals.rows[HeldValueAt(rivals.held, i).row];
      const bool settled =
          CanAdjustRows() && HoldsForRow("is_settled_rival", RulesOf(leaf).root, rival.key);
      if (settled && DeleteDisplacedRow(leaf, rival.key, rival.stamp) && warns) {
        ereport(WARNING,
                (errmsg("deleted a displaced row of table \"%s\"", RelationGetRelationName(leaf)),
                 errdetail("It has a unique value of a row that this migration updates, and would "
                           "return without the update."),
                 errhint("system.replication_conflicts at this site shows its values.")));
      }
    }
  }
}

// ---- cleared references ------------------------------------------------------------------------

bool LacksParent(Execution& run, int64_t hash) {
  List* references = ReferencesOf(run, run.remote);
  ListCell* cell = nullptr;
  foreach (cell, references) {
    const auto& reference = *static_cast<RowReference*>(lfirst(cell));
    if (IsCleared(reference, run.remote, run.local) &&
        HashOfReference(reference, run.remote) == hash && !IsValueShown(*reference.value)) {
      return true;
    }
  }
  return false;
}

// Updates the row to what it shows. Unless the parent is known to be `deleted`, it may still be on
// its way here, and the row is left until every site has applied what is as old.
void WriteAsShown(const ListedRow& listed, int64_t hash, bool deleted) {
  if (!FindKept(listed.table, listed.key).found) {
    return;  // a migration has written or dropped it
  }
  WithRowInTable(listed.table, listed.key, [&](Relation leaf, TupleTableSlot* found) {
    ItemPointerData place = found->tts_tid;
    TM_FailureData failure;
    if (table_tuple_lock(leaf, &place, GetActiveSnapshot(), found, GetCurrentCommandId(true),
                         LockTupleNoKeyExclusive, LockWaitBlock, TUPLE_LOCK_FLAG_FIND_LAST_VERSION,
                         &failure) != TM_Ok) {
      return;
    }
    WithComposedRow(leaf, listed.key, [&](Execution& run, const ComposedRow& row) {
      const auto time = static_cast<TimestampTz>(row.stamp.hlc.value());
      if (row.live && row.in_table && (deleted || time <= FactsOfGroup().stable_line) &&
          LacksParent(run, hash)) {
        // A migration finds the tables that it has written by their counters.
        leaf->pgstat_enabled = leaf->pgstat_enabled || HasChangedSchema();
        ClearReferences(run.local, NIL, run.remote);
        CaptureChange(leaf, run.local, run.remote);
        Execute(TableAction::kUpdate, run);
      }
    });
  });
  CommandCounterIncrement();
}

// A displaced row has not been deleted: one that replaces it gets its children.
void KeepReferencesCleared(Relation relation, TupleTableSlot* slot) {
  if (!HasTriggerOf(relation, kClearingFunctions) || !CatalogMayHaveRows("adjusted_row") ||
      FindRules(relation) == nullptr) {
    return;
  }
  for (const int64_t* hash = HashesOfParent(relation, slot, kClearingFunctions); *hash != 0;
       ++hash) {
    List* children = RowsThatCleared(*hash);
    if (children == NIL || KeyOf(relation).count == 0) {
      continue;
    }
    const Oid table = RulesOf(relation).root;
    bytea* key = KeyBytes(relation, KeyOf(relation), ExecCopySlotHeapTuple(slot));
    RowStamp deletion = {};
    const bool deleted = FindTombstone(table, key, &deletion) || FindKept(table, key).found;
    ListCell* cell = nullptr;
    foreach (cell, DisplacedRowsOf(table, key) == NIL ? children : NIL) {
      WriteAsShown(*static_cast<ListedRow*>(lfirst(cell)), *hash, deleted);
    }
  }
}

}  // namespace

TriggerData ChangeAsTriggerData(Relation leaf, TupleTableSlot* before, TupleTableSlot* after) {
  TriggerData data = {};
  data.type = T_TriggerData;
  data.tg_event = TRIGGER_EVENT_ROW | TRIGGER_EVENT_BEFORE |
                  (after == nullptr ? TRIGGER_EVENT_DELETE : TRIGGER_EVENT_UPDATE);
  data.tg_relation = leaf;
  data.tg_trigslot = before;
  data.tg_trigtuple = ExecCopySlotHeapTuple(before);
  data.tg_newslot = after;
  data.tg_newtuple = after == nullptr ? nullptr : ExecCopySlotHeapTuple(after);
  return data;
}

void CaptureChange(Relation leaf, TupleTableSlot* before, TupleTableSlot* after, bool by_user) {
  TriggerData data = ChangeAsTriggerData(leaf, before, after);
  if (HeapTuple row = GuardRow(&data, by_user); after != nullptr && row != data.tg_newtuple) {
    ExecForceStoreHeapTuple(row, after, false);
  }
}

bool DeleteDisplacedRow(Relation leaf, bytea* key, const Stamp& stamp, bool by_user) {
  static std::string state;
  const Oid table = RulesOf(leaf).root;
  const KeptRow kept = LockKept(table, key);
  bool deleted = false;
  WithComposedRow(leaf, key, [&](Execution& run, const ComposedRow& row) {
    deleted = kept.found && row.live && !row.in_table && RankOf(row.stamp) == stamp;
    if (!deleted) {
      return;
    }
    LogDeletedDisplacedRow(leaf, stamp, run.remote);
    StoreUnseen(leaf, run);
    if (RulesOf(leaf).keeps_state) {  // the capture trigger deletes the row that this describes
      pg::Boundary([&] { state.assign(VARDATA(kept.state), VARSIZE(kept.state) - VARHDRSZ); });
      PutKept(kept, table, key, GetCurrentTransactionId(), state, false);
    } else {
      DropKept(kept);
    }
    CaptureChange(leaf, run.local, nullptr, by_user);
    simple_heap_delete(leaf, &run.local->tts_tid);
    ForgetDisplaced(table, key);
    CommandCounterIncrement();
  });
  return deleted;
}

void SettleConflictsOfRow(const TriggerData& data) {
  const bool deletes = TRIGGER_FIRED_BY_DELETE(data.tg_event);
  if (TRIGGER_FIRED_BY_INSERT(data.tg_event)) {
    KeepReferencesCleared(data.tg_relation, data.tg_trigslot);
  } else if (deletes || HasChangedSchema()) {
    DeleteRivals(data.tg_relation, data.tg_trigtuple, !deletes);
  } else {
    NoteOwnUpdate(data.tg_relation, data.tg_trigslot, data.tg_newslot);
  }
}

}  // namespace pgquorum::replication::server

// pgquorum_internal.keep_reference_cleared(relation oid, key bytea, reference bigint)
PGQUORUM_FUNCTION(pgquorum_keep_reference_cleared) {
  using namespace pgquorum::replication::server;
  WriteAsShown({PG_GETARG_OID(0), PG_GETARG_BYTEA_P(1)}, PG_GETARG_INT64(2), true);
  PG_RETURN_VOID();
}

// pgquorum_internal.delete_cascaded_rows(before timestamptz)
PGQUORUM_FUNCTION(pgquorum_delete_cascaded_rows) {
  using namespace pgquorum::replication::server;
  const auto before = static_cast<uint64_t>(PG_GETARG_TIMESTAMPTZ(0));
  if (SPI_connect() != SPI_OK_CONNECT) {
    elog(ERROR, "SPI_connect failed");
  }
  PushActiveSnapshot(GetLatestSnapshot());
  const int level = pgquorum::pg::BeginPlainOutput();
  const RowContest& contest = ReadContest(FactsOfGroup().own_site, 0);
  // A parent among the rows that were not read would look deleted.
  for (Size i = 0; !contest.has_more && !contest.skipped && i < contest.rows.size(); ++i) {
    const auto& contender = contest.contenders[i];
    if (contest.rows[i].deleted_with_parent && contender.stamp.hlc.value() < before) {
      bytea* key = KeyOfContender(contender);
      Relation leaf =
          OpenLeaf(table_open(contest.rows[i].table, RowExclusiveLock), key, RowExclusiveLock);
      if (IsReplicated(leaf) && HoldsForRow("is_displaced_everywhere", RulesOf(leaf).root, key)) {
        DeleteDisplacedRow(leaf, key, contender.stamp);
      }
      table_close(leaf, NoLock);
    }
  }
  pgquorum::pg::EndPlainOutput(level);
  PopActiveSnapshot();
  SPI_finish();
  PG_RETURN_VOID();
}
