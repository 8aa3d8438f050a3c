#include "bgworkers/replication/apply/late_action_row.h"

#include "multimaster/conflict/late_action.h"

extern "C" {
#include "access/tableam.h"
#include "access/xact.h"
#include "catalog/pg_constraint.h"
#include "executor/spi.h"
#include "rewrite/rewriteHandler.h"
#include "utils/builtins.h"
#include "utils/guc.h"
#include "utils/lsyscache.h"
#include "utils/timestamp.h"
}

#include "bgworkers/replication/apply/adjusted_rows.h"
#include "bgworkers/replication/apply/apply_kept.h"
#include "bgworkers/replication/apply/apply_state.h"
#include "bgworkers/replication/apply/changed_parents.h"
#include "bgworkers/replication/apply/composed_rows.h"
#include "bgworkers/replication/apply/displaced_keyless.h"
#include "bgworkers/replication/apply/displaced_rows.h"
#include "bgworkers/replication/apply/referential_actions.h"
#include "bgworkers/replication/apply/restricted_references.h"
#include "bgworkers/replication/apply/subtransaction.h"
#include "extension/replication/capture/displaced_rivals.h"
#include "extension/replication/capture/guard_kept.h"
#include "extension/replication/capture/guard_keyless.h"
#include "bgworkers/replication/metadata/row_history.h"
#include "bgworkers/replication/spi_work.h"
#include "pgcommon/boundary.h"

namespace pgquorum::replication::server {

namespace {

// What one foreign key does to the row.
struct KeyAction {
  const ForeignKeyRule* rule;
  LateAction action;
  bool on_delete;
  const char* new_values[INDEX_MAX_KEYS];  // the parent's, as text
};

struct LateRow {
  Oid table;
  bytea* key;
  Relation leaf = nullptr;  // null without a key
  Stamp written = {};
  List* lost = NIL;  // of LostValue
  const int64_t* referenced_as = nullptr;
  List* actions = NIL;  // of KeyAction
  bool deletes = false;
  bool due = true;
};

struct LostValue {
  const RowReference* reference;
  int64_t hash;
};

// ---- deciding ----------------------------------------------------------------------------------

ForeignKeyAction ActionNamed(char action) {
  return action == FKCONSTR_ACTION_CASCADE      ? ForeignKeyAction::kCascade
         : action == FKCONSTR_ACTION_SETNULL    ? ForeignKeyAction::kSetNull
         : action == FKCONSTR_ACTION_SETDEFAULT ? ForeignKeyAction::kSetDefault
                                                : ForeignKeyAction::kNone;
}

bool IsThisSitesRow(Execution& run, const Stamp& written) {
  Relation leaf = run.target->ri_RelationDesc;
  bool own = written.origin.site.value() == g->own_site;
  if (own || KeyOf(leaf).count > 0) {
    // Where columns merge, the last writer need not have written the reference, and equal updates
    // of it at several sites do no harm.
    return own || RulesOf(leaf).column_level;
  }
  // A row that a replay has put back bears the stamp of the change that came late.
  const RowImage image = ImageOf(leaf, run.remote);
  ListCell* cell = nullptr;
  foreach (cell, ReadHistory(RulesOf(leaf).root, &image.digest)) {
    const keyless::Entry& entry = static_cast<HistoryEntry*>(lfirst(cell))->entry;
    own = own || (entry.arrivals > 0 && entry.arrived.origin.site.value() == g->own_site &&
                  !entry.removal);
  }
  return own;
}

void FindLostValues(Execution& run, const Stamp& written, LateRow& row) {
  Relation leaf = run.target->ri_RelationDesc;
  if (!IsReplicated(leaf) || !IsThisSitesRow(run, written)) {
    return;
  }
  row.written = RankOf(written);
  row.referenced_as = HashesOfParent(leaf, run.remote, kActionFunctions);
  ListCell* cell = nullptr;
  foreach (cell, ReferencesOf(run, run.remote)) {
    const auto* reference = static_cast<RowReference*>(lfirst(cell));
    if (!IsValueShown(*reference->value)) {
      auto* lost = static_cast<LostValue*>(palloc(sizeof(LostValue)));
      *lost = {reference, HashOfReference(*reference, run.remote)};
      row.lost = lappend(row.lost, lost);
    }
  }
}

void ReadLateRow(LateRow& row) {
  Relation table = table_open(row.table, RowExclusiveLock);
  if (KeyOf(table).count == 0) {
    table_close(table, NoLock);
    OpenKeyless open = OpenDisplacedKeyless(row.table, row.key, AccessShareLock);
    FindLostValues(open.run, open.written, row);
    open.Close();
    return;
  }
  row.leaf = OpenLeaf(table, row.key, RowExclusiveLock);
  if (row.leaf != nullptr) {
    WithComposedRow(row.leaf, row.key, [&](Execution& run, const ComposedRow& composed) {
      if (composed.live) {
        FindLostValues(run, composed.stamp, row);
      }
    });
  }
}

void ReadFormerParent(const LostValue& lost, bytea* key, LostReference& facts, KeyAction& action) {
  const ForeignKeyRule& rule = lost.reference->rule;
  Relation leaf =
      OpenLeaf(table_open(lost.reference->parent_root, AccessShareLock), key, AccessShareLock);
  if (leaf == nullptr) {
    return;
  }
  WithComposedRow(leaf, key, [&](Execution& run, const ComposedRow& parent) {
    facts.parent_lives = parent.live;
    if (!parent.live) {
      return;
    }
    for (const int64_t* hash = HashesOfParent(leaf, run.remote, kActionFunctions); *hash != 0;
         ++hash) {
      facts.parent_has_value = facts.parent_has_value || *hash == lost.hash;
    }
    for (int i = 0; i < rule.count; ++i) {
      const AttrNumber column =
          get_attnum(RelationGetRelid(leaf), get_attname(rule.parent, rule.referenced[i], false));
      bool is_null = false;
      const Datum value = slot_getattr(run.remote, column, &is_null);
      action.new_values[i] =
          is_null ? nullptr
                  : pg::ExactText(TupleDescAttr(leaf->rd_att, column - 1)->atttypid, value);
    }
  });
  table_close(leaf, NoLock);
}

// Returns whether there is one.
bool AddKeyAction(const LostValue& lost, LateRow& row) {
  SPI_execute(
      psprintf("SELECT parent_key, deleted, pgquorum_internal.is_due(c), updated"
               " FROM pgquorum_internal.changed_parent c WHERE reference = '" INT64_FORMAT "'",
               lost.hash),
      false, 1);
  if (SPI_processed == 0) {
    return false;
  }
  Datum fields[4];
  bool nulls[4];
  heap_deform_tuple(SPI_tuptable->vals[0], SPI_tuptable->tupdesc, fields, nulls);
  const ForeignKeyRule& rule = lost.reference->rule;
  LostReference facts{ActionNamed(rule.on_delete), ActionNamed(rule.on_update),
                      lost.reference->action != OnMissing::kDisplace && !lost.reference->restricted,
                      DatumGetBool(fields[3]), DatumGetBool(fields[1])};
  auto* action = static_cast<KeyAction*>(palloc0(sizeof(KeyAction)));
  ReadFormerParent(lost, DatumGetByteaP(fields[0]), facts, *action);
  if (row.leaf != nullptr && MustRestrict(facts)) {
    RestrictReference(row.table, row.key, lost.reference->shared_hash);
  }
  action->rule = &rule;
  action->on_delete = IsOnDelete(facts);
  action->action = DecideLateAction(facts);
  if (action->action == LateAction::kNone) {
    return false;
  }
  row.actions = lappend(row.actions, action);
  row.deletes = row.deletes || action->action == LateAction::kDelete;
  row.due = row.due && DatumGetBool(fields[2]);
  return true;
}

// A dead letter may be a later write of the row, or the second half of its parent's key update.
void RequireNoDeadLetters(Oid table) {
  if (Holds(psprintf("EXISTS (SELECT FROM pgquorum_internal.dead_letter WHERE "
                     "pg_catalog.to_regclass(table_name) = %u)",
                     table))) {
    ereport(ERROR, (errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
                    errmsg("table \"%s\" has dead letters", get_rel_name(table))));
  }
}

// ---- writing -----------------------------------------------------------------------------------

// The decoder skips changes that have an origin, also in a transaction that has none.
template <typename F>
void WithoutSending(F write) {
  replorigin_session_origin = g->origin;
  replorigin_session_origin_lsn = InvalidXLogRecPtr;  // an abort moves no position
  write();
  replorigin_session_origin = InvalidRepOriginId;
}

void AssignColumn(Execution& run, AttrNumber column, LateAction action, const char* new_value) {
  Relation leaf = run.target->ri_RelationDesc;
  const Oid type = TupleDescAttr(leaf->rd_att, column - 1)->atttypid;
  Datum& value = run.remote->tts_values[column - 1];
  bool& is_null = run.remote->tts_isnull[column - 1];
  Node* given = action == LateAction::kSetDefault ? build_column_default(leaf, column) : nullptr;
  is_null = action != LateAction::kTakeNewValue || new_value == nullptr;
  if (given != nullptr) {
    value = ExecEvalExpr(ExecPrepareExpr(reinterpret_cast<Expr*>(given), run.state),
                         GetPerTupleExprContext(run.state), &is_null);
  } else if (!is_null) {
    value = FromText(leaf, column, new_value);
  } else if (getBaseType(type) != type) {
    domain_check(0, true, type, nullptr, nullptr);
  }
}

// Makes `run.remote` what `run.local` is after the actions.
void AssignColumns(const LateRow& row, Execution& run) {
  ClearReferences(run.local, NIL, run.remote);
  UseSearchPathOf(run.target->ri_RelationDesc);
  ListCell* cell = nullptr;
  foreach (cell, row.actions) {
    const auto& [rule, action, on_delete, new_values] = *static_cast<KeyAction*>(lfirst(cell));
    for (int i = 0; i < (on_delete ? rule->set_count : rule->count); ++i) {
      AssignColumn(run, on_delete ? rule->set_columns[i] : rule->referencing[i], action,
                   new_values[i]);
    }
  }
  if (run.target->ri_RelationDesc->rd_rel->relispartition) {
    ExecPartitionCheck(run.target, run.remote, run.state, true);
  }
}

void WriteKeylessRow(const LateRow& row) {
  OpenKeyless open = OpenDisplacedKeyless(row.table, row.key, RowExclusiveLock);
  WithoutSending([&] { Execute(TableAction::kInsert, open.run); });
  ItemPointerData place = open.run.remote->tts_tid;
  EndExecution(open.run);
  ForgetDisplaced(row.table, row.key);
  Execution& run = open.run = BeginExecution(open.leaf);
  LockToDisplace(open.leaf, &place, run.local);
  if (row.deletes) {
    LogDeletedDisplacedRow(open.leaf, row.written, run.local);
  } else {
    AssignColumns(row, run);
    QueueReferences(ChecksOf(open.leaf, row.table, nullptr, run.remote));
  }
  GuardDisplacedKeyless(
      ChangeAsTriggerData(open.leaf, run.local, row.deletes ? nullptr : run.remote), row.written);
  Execute(row.deletes ? TableAction::kDelete : TableAction::kUpdate, run);
  open.Close();
  CheckReferencesNow();
}

// In a subtransaction, because row metadata tells versions apart by their transaction ids.
void PutBackAsWritten(const LateRow& row) {
  static Status status;
  const ApplyContext context{g->own_site, row.written};
  status = TryInSubtransaction([&] {
    ShowAgain(context, row.table, row.key);
    ConfirmStamp(context, row.table, row.key, RulesOf(row.leaf).keeps_state);
    ForgetAdjusted(row.table, row.key);
  });
  pg::Boundary([] { return status; });
}

// Returns its new key. The row may be displaced again: its parent may wait for it in a cycle.
const bytea* UpdateKeyedRow(const LateRow& row) {
  const bytea* new_key = nullptr;
  WithoutSending([&] { PutBackAsWritten(row); });
  // This worker may be older than the database's setting.
  set_config_option("pgquorum.crdt_site_id", psprintf("%u", g->own_site), PGC_SUSET, PGC_S_SESSION,
                    GUC_ACTION_LOCAL, true, 0, false);
  WithRowInTable(row.table, row.key, [&](Relation leaf, TupleTableSlot* found) {
    Execution run = BeginExecution(leaf);
    LockToDisplace(leaf, &found->tts_tid, run.local);
    AssignColumns(row, run);
    new_key = KeyBytes(leaf, KeyOf(leaf), ExecCopySlotHeapTuple(run.remote));
    CaptureChange(leaf, run.local, run.remote, false);
    QueueReferences(ChecksOf(leaf, row.table, run.local, nullptr));
    QueueReferences(ChecksOf(leaf, row.table, nullptr, run.remote));
    Execute(TableAction::kUpdate, run);
    EndExecution(run);
  });
  CommandCounterIncrement();
  WithoutSending([] { SettleReferences({g->own_site, PendingStamp({SiteId(g->own_site), 1})}); });
  return new_key;
}

void WriteLateRow(const LateRow& row) {
  RequireNoDeadLetters(row.table);
  ListCell* cell = nullptr;
  foreach (cell, row.lost) {
    RequireNoDeadLetters(static_cast<LostValue*>(lfirst(cell))->reference->parent_root);
  }
  if (row.leaf == nullptr) {
    WriteKeylessRow(row);
    return;
  }
  WaitForClock(static_cast<TimestampTz>(row.written.hlc.value()));
  if (row.deletes && !DeleteDisplacedRow(row.leaf, row.key, row.written, false)) {
    RaiseChangedMeanwhile(row.table);
  }
  const Stamp now{Hlc(static_cast<uint64_t>(GetCurrentTimestamp())), {SiteId(g->own_site), 1}};
  NoteChangedParent(now, row.deletes ? ParentFate::kDeleted : ParentFate::kUpdated, row.table,
                    row.key, row.deletes ? row.key : UpdateKeyedRow(row), row.referenced_as);
}

}  // namespace

bool TakeLateActions(Oid table, bytea* key, std::vector<int64_t>& needed) {
  LateRow row{table, key};
  ReadLateRow(row);
  ListCell* cell = nullptr;
  foreach (cell, row.lost) {
    const auto& lost = *static_cast<LostValue*>(lfirst(cell));
    if (AddKeyAction(lost, row)) {
      pg::Boundary([&] { needed.push_back(lost.hash); });
    }
  }
  const bool writes = row.actions != NIL && row.due;
  if (writes) {
    WriteLateRow(row);
  }
  if (row.leaf != nullptr) {
    table_close(row.leaf, NoLock);
  }
  return writes;
}

}  // namespace pgquorum::replication::server
