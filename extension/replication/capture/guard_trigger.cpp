// The trigger of a replicated table, for statements of users (what is applied from other sites runs
// with session_replication_role = replica and does not fire it).
#include "pgcommon/pg.h"

extern "C" {
#include "access/htup_details.h"
#include "access/xact.h"
#include "commands/trigger.h"
#include "executor/executor.h"
#include "miscadmin.h"
#include "pgstat.h"
#include "storage/latch.h"
#include "utils/datum.h"
#include "utils/guc.h"
#include "utils/rel.h"
#include "utils/snapmgr.h"
#include "utils/timestamp.h"
#include "utils/wait_event.h"
}

#include "extension/replication/capture/guard_trigger.h"

#include "bgworkers/replication/apply/referential_actions.h"
#include "bgworkers/replication/metadata/catalogue.h"
#include "extension/replication/capture/displaced_rivals.h"
#include "extension/replication/capture/eager_rows.h"
#include "extension/replication/capture/guard_kept.h"
#include "extension/replication/capture/guard_keyless.h"
#include "extension/replication/capture/guard_truncate.h"
#include "bgworkers/replication/metadata/marked_rows.h"
#include "extension/replication/capture/quorum_write.h"
#include "bgworkers/replication/metadata/row_facts.h"
#include "bgworkers/replication/metadata/unshown_sums.h"
#include "bgworkers/replication/remote/site_branches.h"
#include "bgworkers/replication/send/output_plugin.h"
#include "bgworkers/replication/settings.h"
#include "bgworkers/replication/signed_message.h"
#include "bgworkers/replication/metadata/table_rules.h"

namespace pgquorum::replication::server {

namespace {

constexpr long kWaitForClockMs = 10'000;

}  // namespace

// A commit here must be newer than everything that it has seen. That is so unless the clock was set
// back: then the statement waits for it.
void WaitForClock(TimestampTz seen) {
  TimestampTz now = GetCurrentTimestamp();
  if (seen > TimestampTzPlusMilliseconds(now, kWaitForClockMs)) {
    ereport(ERROR,
            (errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
             errmsg("the clock of this site is behind a row that it would overwrite"),
             errdetail("The row was written at %s.", timestamptz_to_str(seen)),
             errhint("Correct the system clock. Writes to this row are rejected until then.")));
  }
  for (; now <= seen; now = GetCurrentTimestamp()) {
    long ms = TimestampDifferenceMilliseconds(now, seen) + 1;
    WaitLatch(MyLatch, WL_LATCH_SET | WL_TIMEOUT | WL_EXIT_ON_PM_DEATH, ms, PG_WAIT_EXTENSION);
    ResetLatch(MyLatch);
    CHECK_FOR_INTERRUPTS();
  }
  NoteSeen(seen);
}

bool LeavesItsPartition(const TriggerData* data) {
  if (!data->tg_relation->rd_rel->relispartition) {
    return false;
  }
  EState* state = CreateExecutorState();
  auto* partition = makeNode(ResultRelInfo);
  InitResultRelInfo(partition, data->tg_relation, 0, nullptr, 0);
  const bool stays = ExecPartitionCheck(partition, data->tg_newslot, state, false);
  FreeExecutorState(state);
  return !stays;
}

bool IsOverruling() {
  static HotBool setting("pgquorum.overrule_conflicts");
  return *setting;
}

std::optional<Stamp> StableBase() {
  const GroupFacts& group = FactsOfGroup();
  Stamp line{Hlc(static_cast<uint64_t>(group.stable_line)), {SiteId(group.own_site), 1}};
  return group.stable_line > 0 ? std::optional(line) : std::nullopt;
}

bool IsOfAnotherAge(HeapTuple row, const RowStamp& stamp) {
  bool frozen = HeapTupleHeaderXminFrozen(row->t_data);
  return !stamp.own_transaction && stamp.time <= (frozen ? FactsOfGroup().stable_line : 0);
}

namespace {

// The receiving sites know what this one wrote itself. What it overwrites of others it has to say,
// so that they can tell a conflict from an ordinary change. `row`: null for an insert.
std::optional<Stamp> Overwrite(const RowStamp& stamp, const TableRules& rules, HeapTuple row) {
  // Where the last writer wins, an insert need not have known an old deletion.
  bool forgotten = row != nullptr
                       ? IsOfAnotherAge(row, stamp)
                       : !stamp.own_transaction && stamp.time == 0 && rules.LeavesConflicts();
  bool known = stamp.own_transaction || stamp.time == 0;
  if (!known) {
    WaitForClock(stamp.time);
  }
  std::optional<Stamp> base;
  if (rules.LeavesConflicts() && IsOverruling()) {
    base = PendingStamp({SiteId(rules.own_site), 1});  // stands for everything that is older
  } else if (forgotten) {
    base = StableBase();
  } else if (!known && stamp.site != 0) {
    base = StampHere(stamp, stamp.site, Stamp());
  }
  return base;
}

void RefuseKeyUpdate(Relation relation) {
  ereport(ERROR,
          (errcode(ERRCODE_FEATURE_NOT_SUPPORTED),
           errmsg("the key of a row of replicated table \"%s\" cannot be changed",
                  RelationGetRelationName(relation)),
           errhint("Delete the row and insert another, or add the table with key_updates.")));
}

// The others would not be told values that are stored out of line.
void RefuseIdentity(Relation relation) {
  ereport(ERROR, (errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
                  errmsg("replicated table \"%s\" does not have replica identity FULL",
                         RelationGetRelationName(relation)),
                  errhint("ALTER TABLE … REPLICA IDENTITY FULL;")));
}

// The row that an update last took out of its partition. Its deletion is none of the user's.
struct MovingRow {
  FullTransactionId transaction;
  CommandId command;
  Oid partition;
  ItemPointerData place;
};
MovingRow g_moving;

void BeginMove(const TriggerData& data, const TableRules& rules) {
  if (rules.counters != nullptr && !HasChangedSchema()) {
    ereport(ERROR, (errcode(ERRCODE_FEATURE_NOT_SUPPORTED),
                    errmsg("a row with a counter cannot leave partition \"%s\"",
                           RelationGetRelationName(data.tg_relation)),
                    errdetail("If two sites moved it, its count would double."),
                    errhint("Delete the row and insert another, at one site.")));
  }
  g_moving = {GetCurrentFullTransactionId(), GetActiveSnapshot()->curcid,
              RelationGetRelid(data.tg_relation), data.tg_trigslot->tts_tid};
}

bool IsMoving(const TriggerData& data) {
  return TRIGGER_FIRED_BY_DELETE(data.tg_event) &&
         g_moving.partition == RelationGetRelid(data.tg_relation) &&
         FullTransactionIdEquals(g_moving.transaction, GetCurrentFullTransactionIdIfAny()) &&
         g_moving.command == GetActiveSnapshot()->curcid &&
         ItemPointerEquals(&g_moving.place, &data.tg_trigslot->tts_tid);
}

// For other sites the row is deleted, and another is inserted.
HeapTuple GuardKeyUpdate(const TriggerData& data, bool by_user) {
  const TableRules* rules = FindRules(data.tg_relation);
  if (rules != nullptr && !rules->key_updates) {
    RefuseKeyUpdate(data.tg_relation);
  }
  if (rules != nullptr && LeavesItsPartition(&data)) {
    BeginMove(data, *rules);
    return data.tg_newtuple;
  }
  constexpr TriggerEvent kWhen = TRIGGER_EVENT_ROW | TRIGGER_EVENT_BEFORE;
  TriggerData part = data;
  part.tg_event = TRIGGER_EVENT_DELETE | kWhen;
  GuardRow(&part, by_user);
  part.tg_event = TRIGGER_EVENT_INSERT | kWhen;
  part.tg_trigtuple = data.tg_newtuple;
  return GuardRow(&part, by_user);
}

bytea* KeyOfRow(const TriggerData* data) {
  return KeyBytes(data->tg_relation, KeyOf(data->tg_relation), data->tg_trigtuple);
}

bool ChangesKey(const TriggerData* data) {
  Key key = KeyOf(data->tg_relation);
  for (int i = 0; i < key.count; ++i) {
    slot_getsomeattrs(data->tg_trigslot, key.columns[i]);
    slot_getsomeattrs(data->tg_newslot, key.columns[i]);
    if (!SameValue(data->tg_trigslot, data->tg_newslot, static_cast<Size>(key.columns[i] - 1))) {
      // 1.0 and 1.00 are one key.
      bytea* after = KeyBytes(data->tg_relation, key, data->tg_newtuple);
      return !datum_image_eq(PointerGetDatum(KeyOfRow(data)), PointerGetDatum(after), false, -1);
    }
  }
  return false;
}

// After a schema change, rows go through the transaction's branches, with or without a key. CRDT
// values still need their checks.
bool NeedsNoCapture(Relation relation) {
  const TableRules* rules = HasChangedSchema() ? FindRules(relation) : nullptr;
  return rules != nullptr && (rules->merging == nullptr || KeyOf(relation).count == 0);
}

}  // namespace

HeapTuple GuardRow(TriggerData* data, bool by_user) {
  Relation relation = data->tg_relation;
  Oid id = RelationGetRelid(relation);
  if (relation->rd_rel->relreplident != REPLICA_IDENTITY_FULL) {
    RefuseIdentity(relation);
  }
  HeapTuple row = TRIGGER_FIRED_BY_UPDATE(data->tg_event) ? data->tg_newtuple : data->tg_trigtuple;
  if (NeedsNoCapture(relation)) {
    NoteReplicatedWrite();
    if (!TRIGGER_FIRED_BY_INSERT(data->tg_event)) {
      WaitForClock(StampOf(HeapTupleHeaderGetRawXmin(data->tg_trigtuple->t_data)).time);
    }
    return row;
  }
  if (!TRIGGER_FIRED_BY_INSERT(data->tg_event) && !HasChangedSchema()) {
    RequireChangeable(relation);
  }
  if (TRIGGER_FIRED_BY_UPDATE(data->tg_event) && ChangesKey(data)) {
    return GuardKeyUpdate(*data, by_user);
  }
  const TableRules* rules = FindRules(relation);
  if (rules == nullptr) {
    return row;  // disabled while the statement runs
  }
  if (by_user) {
    NoteEagerRow(data, *rules, NoteReplicatedWrite());
  }
  if (KeyOf(relation).count == 0) {
    GuardKeylessRow(data);
    return row;
  }
  if (rules->keeps_state) {
    bytea* bytes = KeyOfRow(data);
    bool marked = rules->allows_marks && TRIGGER_FIRED_BY_UPDATE(data->tg_event);
    if (!marked || !GuardMarkedUpdate(data, *rules, bytes)) {
      row = GuardKept(data, *rules, bytes);
    }
    return row;
  }
  if (TRIGGER_FIRED_BY_INSERT(data->tg_event)) {
    bytea* bytes = KeyOfRow(data);
    RowStamp stamp = {};
    FindTombstone(rules->root, bytes, &stamp);
    LogBase(id, bytes, true, Overwrite(stamp, *rules, nullptr));
    return row;
  }
  RowStamp stamp = StampOf(HeapTupleHeaderGetRawXmin(data->tg_trigtuple->t_data));
  if (std::optional<Stamp> base = Overwrite(stamp, *rules, data->tg_trigtuple)) {
    LogBase(id, KeyOfRow(data), false, base);
  }
  if (TRIGGER_FIRED_BY_DELETE(data->tg_event)) {
    PutTombstone(rules->root, KeyOfRow(data));
  }
  return row;
}

}  // namespace pgquorum::replication::server

PGQUORUM_FUNCTION(pgquorum_replication_guard) {
  using namespace pgquorum::replication::server;
  if (!CALLED_AS_TRIGGER(fcinfo)) {
    ereport(ERROR, (errcode(ERRCODE_E_R_I_E_TRIGGER_PROTOCOL_VIOLATED),
                    errmsg("replication_guard() must be called as a trigger")));
  }
  auto* data = reinterpret_cast<TriggerData*>(fcinfo->context);
  if (TRIGGER_FIRED_BY_TRUNCATE(data->tg_event)) {
    GuardTruncate(data->tg_relation);
    return PointerGetDatum(nullptr);
  }
  if (!IsMoving(*data)) {
    SettleConflictsOfRow(*data);
  } else if (HasTriggerOf(data->tg_relation, kActionFunctions)) {
    pgquorum::replication::LogSignedMessage(kMovePrefix, "", 0);
  }
  if (HasChangedSchema() && TRIGGER_FIRED_BY_UPDATE(data->tg_event)) {
    RequireSumsShown(data->tg_relation, data->tg_trigslot);
  }
  HeapTuple row = GuardRow(data);
  // A migration finds the tables that it has written by their counters, whatever track_counts is.
  if (HasChangedSchema()) {
    data->tg_relation->pgstat_enabled = true;
  }
  return PointerGetDatum(row);
}
