#include "extension/replication/capture/guard_kept.h"

#include <algorithm>
#include <string>

#include "multimaster/change/record.h"
#include "multimaster/conflict/kept.h"

extern "C" {
#include "access/htup_details.h"
#include "access/xact.h"
#include "executor/executor.h"
#include "nodes/lockoptions.h"
#include "utils/builtins.h"
#include "utils/guc.h"
#include "utils/snapmgr.h"
}

#include "bgworkers/replication/metadata/counter_columns.h"
#include "bgworkers/replication/metadata/kept_rows.h"
#include "bgworkers/replication/metadata/knowledge.h"
#include "bgworkers/replication/metadata/unshown_sums.h"
#include "bgworkers/replication/settings.h"
#include "pgcommon/folds.h"
#include "pgcommon/boundary.h"
#include "pgcommon/exact_text.h"
#include "bgworkers/replication/signed_message.h"

namespace pgquorum::replication::server {

namespace {

// Outlives errors; one statement's row at a time.
struct GuardWork {
  RowState state;
  Kept kept;
  TableRow before;
  TableRow row;
  MergingValues known;  // of `before`; both last from the deletion of an old key to the insert
  Image summed;
  Change change;
  RowNote note;
  std::string bytes;
  crdt::FoldTable folds;
};

// The values that the statement has computed name the site that they were computed at.
void CheckWriter(Relation relation, const TableRules& rules) {
  static HotNumber setting("pgquorum.crdt_site_id");
  if (rules.merging != nullptr && *setting != rules.own_site) {
    ereport(ERROR,
            (errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
             errmsg("this session writes replicated values as site %d, but this is site %u of the "
                    "group of table \"%s\"",
                    *setting, rules.own_site, RelationGetRelationName(relation)),
             errhint("Reconnect: the database has its site id from the group. If that does not "
                     "help, somebody has set pgquorum.crdt_site_id for the role or the session.")));
  }
  if (rules.counters != nullptr && rules.own_site == 0) {
    ereport(ERROR, (errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
                    errmsg("table \"%s\" has a counter column that was declared at this site only",
                           RelationGetRelationName(relation)),
                    errhint("Drop the constraint, and add it to the replicated table with "
                            "pgquorum.replicate_ddl on.")));
  }
}

void RefuseNull(Relation relation, const TableRules& rules, HeapTuple old, HeapTuple row) {
  int column = -1;
  while ((column = bms_next_member(rules.merging, column)) >= 0) {
    if (heap_attisnull(row, column, RelationGetDescr(relation)) &&
        !heap_attisnull(old, column, RelationGetDescr(relation))) {
      ereport(ERROR,
              (errcode(ERRCODE_NULL_VALUE_NOT_ALLOWED),
               errmsg("replicated column \"%s\" of table \"%s\" cannot be set to null",
                      NameStr(TupleDescAttr(RelationGetDescr(relation), column - 1)->attname),
                      RelationGetRelationName(relation)),
               errdetail("A null has no CRDT state, so the next merge would restore the value from "
                         "other sites."),
               errhint("Use crdt.reset() for a counter, crdt.set(…, NULL) for a register.")));
    }
  }
}

// What two sites have of a column is compared, and what they began with.
bool ComparesTexts(const TableRules& rules) {
  return rules.column_level || rules.strategy == Strategy::kCustom;
}

void TakeTuple(const TableRules& rules, Relation relation, HeapTuple tuple, TableRow& out) {
  TupleDesc descriptor = RelationGetDescr(relation);
  auto count = static_cast<Size>(descriptor->natts);
  auto* values = static_cast<Datum*>(palloc(sizeof(Datum) * count));
  auto* nulls = static_cast<bool*>(palloc(count));
  heap_deform_tuple(tuple, descriptor, values, nulls);
  bool texts = ComparesTexts(rules);
  bool settings = texts && rules.text_needs_settings;
  int level = settings ? pg::BeginPlainOutput() : 0;
  TakeRow(rules, descriptor, values, nulls, texts, out);
  if (settings) {
    pg::EndPlainOutput(level);
  }
}

// INSERT … ON CONFLICT fires for a row that is there.
bool IsThere(Relation relation, const Key& key, HeapTuple wanted) {
  TupleTableSlot* search = MakeSingleTupleTableSlot(RelationGetDescr(relation), &TTSOpsHeapTuple);
  TupleTableSlot* found = table_slot_create(relation, nullptr);
  ExecStoreHeapTuple(wanted, search, false);
  slot_getallattrs(search);  // the search looks at the values only
  PushActiveSnapshot(GetLatestSnapshot());
  bool live = LockByKey(relation, key, LockTupleKeyShare, search, found);
  PopActiveSnapshot();
  ExecDropSingleTupleTableSlot(search);
  ExecDropSingleTupleTableSlot(found);
  return live;
}

Stamp Mine(const TableRules& rules) {
  return PendingStamp({SiteId(rules.own_site), 1});
}

// What the decoder cannot see in the row.
Knowledge KnowledgeOf(const Change& change, const TableRules& rules) {
  Knowledge known;
  Stamp mine = Mine(rules);
  if (change.base && change.base->origin && change.base->origin != mine.origin) {
    known.base = change.base;
  }
  known.life = change.merging.life;
  known.seen = change.version.seen;
  bool all_mine = true;
  for (const Mark& mark : change.version.marks) {
    known.marks.push_back(std::max(mark.stamp, kBeforeAll));  // a new column has none
    all_mine = all_mine && known.marks.back() == mine;
  }
  if (all_mine) {
    known.marks.clear();
  }
  if (change.operation == Operation::kUpdate && change.version.birth.origin) {
    known.birth = change.version.birth;
  }
  return known;
}

struct GuardFacts {
  const TableRules* rules;
  Operation operation;
  bool kept;
  bool before;  // there is a row
  TupleDesc columns;
  bool moves = false;  // the insert of a key update, which takes the counters' tallies along
  bool overrules = false;
  bool corrects = false;
  // Where something may be forgotten here: all that these sites wrote up to there is known.
  std::optional<Stamp> stable = {};
  const List* writers = NIL;
};

// Whether counters go on from `work.before`. Other sites cannot tell their tallies from the row
// then.
bool GoesOnCounting(const GuardFacts& facts) {
  return facts.moves || (facts.rules->counters != nullptr && facts.operation == Operation::kUpdate);
}

Result<MergingValues> MergingOf(GuardWork& work, const GuardFacts& facts) {
  if (facts.before && facts.rules->counters != nullptr) {
    work.known = work.state.merging.values;
  }
  SiteId site(facts.rules->own_site);
  return GoesOnCounting(facts) ? Counted(work.known, work.before, work.row, site, facts.corrects)
                               : Result<MergingValues>(Started(work.row, site));
}

Result<bool> Decided(GuardWork& work, const GuardFacts& facts) {
  const TableRules& rules = *facts.rules;
  const TableRow* before = facts.before ? &work.before : nullptr;
  TablePolicy policy = PolicyShowing(rules, facts.columns->natts, before);
  Surroundings around{policy, Stamp(), work.folds, StableLine()};
  const Kept* kept = facts.kept ? &work.kept : nullptr;
  Result<RowState> state = Load(kept, before, around);
  if (!state.ok()) {
    return state.status();
  }
  work.state = std::move(state).value();
  Result<MergingValues> merging = MergingOf(work, facts);
  if (!merging.ok()) {
    return merging.status();
  }
  if (ComparesTexts(rules) && facts.before &&
      Present(work.state, policy, Stamp()).image != work.before.image) {
    // A CHECK has refused the merge of columns; what the statement saw is one write as a whole.
    policy.check = [](const Image&) { return false; };
  }
  for (int i = 0; policy.shape().by_causality && i < list_length(facts.writers); ++i) {
    Origin writer{SiteId(static_cast<uint16_t>(list_nth_int(facts.writers, i))), 1};
    work.state.seen.Raise(writer, facts.stable->hlc.value());
  }
  Stamp mine = Mine(rules);
  work.change = Write(facts.operation, "", work.state, work.row.image, std::move(merging).value(),
                      DotOf(mine), mine, around);
  if (!policy.shape().bases) {
    work.change.version.before.reset();
  }
  if (facts.overrules) {
    std::ranges::fill(work.change.version.marks, Mark{mine, DotOf(mine)});
  }
  work.note.known = KnowledgeOf(work.change, rules);
  work.note.known.base = std::max(work.note.known.base, facts.stable);
  if (GoesOnCounting(facts)) {
    work.note.known.tallies = TalliesToSend(facts.columns, work.change.merging.values);
  }
  EncodeNote(work.note, work.bytes);
  return !work.note.known.empty();
}

// The bytes to keep are in `work.bytes` afterwards, if any.
Result<bool> StateToKeep(GuardWork& work, const GuardFacts& facts) {
  const Kept* kept = facts.kept ? &work.kept : nullptr;
  const TableRow* before = facts.before ? &work.before : nullptr;
  TablePolicy policy = PolicyShowing(*facts.rules, facts.columns->natts, before);
  RowShape shape = policy.shape();
  if (!facts.moves && !MustKeep(facts.operation, kept, before, Mine(*facts.rules).origin, shape)) {
    return false;
  }
  Surroundings around{policy, Stamp(), work.folds, StableLine()};
  Supersede(work.state, work.change, shape);
  Status joined = Join(work.state, StateOf(work.change, shape), shape, work.folds);
  if (!joined.ok()) {
    return joined;
  }
  const TableRow* row = facts.operation == Operation::kDelete ? nullptr : &work.row;
  Result<std::optional<std::string>> bytes = ToKeep(kept, work.state, row, around);
  if (!bytes.ok()) {
    return bytes.status();
  }
  bool needed = bytes.value().has_value();
  work.bytes = std::move(bytes).value().value_or("");
  return needed;
}

// The update may have made room for counts that the row did not show.
HeapTuple ShowSumsIfValid(GuardWork& work, Relation relation, HeapTuple after) {
  pg::Boundary([&] { work.summed = WithSums(work.row.image, work.change.merging.values); });
  HeapTuple summed =
      work.summed != work.row.image ? WithCounters(relation, after, work.summed) : nullptr;
  if (summed == nullptr) {
    return after;
  }
  pg::Boundary([&] { work.change.version.image = work.row.image = work.summed; });
  return summed;
}

// Writes the note and the metadata. Returns the row to write.
HeapTuple RecordWrite(GuardWork& work, const GuardFacts& facts, Relation relation, bytea* key,
                      const KeptRow& kept, HeapTuple after) {
  bool note = pg::Boundary([&] { return Decided(work, facts); });
  if (GoesOnCounting(facts)) {
    after = ShowSumsIfValid(work, relation, after);
  }
  Stamp seen = HighestStamp(work.state);
  if (!IsPending(seen)) {
    WaitForClock(static_cast<TimestampTz>(seen.hlc.value()));
  }
  if (note) {
    LogSignedMessage(kMessagePrefix, work.bytes.data(), work.bytes.size());
  }
  if (pg::Boundary([&] { return StateToKeep(work, facts); })) {
    PutKept(kept, facts.rules->root, key,
            facts.operation == Operation::kDelete ? InvalidTransactionId : work.row.writer,
            work.bytes, false);
  }
  return after;
}

Operation OperationOf(const TriggerData* data) {
  return TRIGGER_FIRED_BY_INSERT(data->tg_event)   ? Operation::kInsert
         : TRIGGER_FIRED_BY_DELETE(data->tg_event) ? Operation::kDelete
                                                   : Operation::kUpdate;
}

}  // namespace

void LogNote(const RowNote& note) {
  static std::string bytes;
  pg::Boundary([&] { EncodeNote(note, bytes); });
  LogSignedMessage(kMessagePrefix, bytes.data(), bytes.size());
}

void LogBase(Oid relation, const bytea* key, bool insert, const std::optional<Stamp>& base) {
  static RowNote note;  // an error leaves this frame by a jump
  if (base) {
    note.relation = relation;
    note.key = KeyHash(key);
    note.insert = insert;
    note.known.base = base;
    LogNote(note);
  }
}

HeapTuple GuardKept(const TriggerData* data, const TableRules& rules, bytea* key) {
  static GuardWork* const work = new GuardWork;
  Relation relation = data->tg_relation;
  GuardFacts facts = {&rules, OperationOf(data), false, false, RelationGetDescr(relation)};
  bool removal = facts.operation == Operation::kDelete;
  bool insert = facts.operation == Operation::kInsert;
  facts.moves = insert && data->tg_newtuple != nullptr && rules.counters != nullptr;
  if (!removal) {
    CheckWriter(relation, rules);
  }
  HeapTuple after = facts.operation == Operation::kUpdate ? data->tg_newtuple : data->tg_trigtuple;
  if (insert && rules.counters != nullptr && LockExistingRow(relation, after)) {
    return after;  // there will be no insert
  }
  KeptRow kept = insert ? LockKept(rules.root, key) : FindKept(rules.root, key);
  const bool by_causality = !IsByStamp(rules.strategy);
  if (insert && !kept.found && by_causality) {
    LogBase(RelationGetRelid(relation), key, true, StableBase());
  }
  if (insert && ((!kept.found && !facts.moves) || IsThere(relation, KeyOf(relation), after))) {
    return after;  // the row will say it all, or there will be none
  }
  crdt_types::TakeFolds(work->folds);
  Stamp mine = Mine(rules);
  TransactionId writer = GetCurrentTransactionId();
  work->note.relation = RelationGetRelid(relation);
  work->note.key = KeyHash(key);
  work->note.insert = insert;
  facts.kept = kept.found;
  facts.before = !insert;
  if (kept.found) {
    TakeKept(kept, rules.own_site, mine, work->kept);
  }
  // A deletion, the marks of columns or the row's time.
  bool forgotten = by_causality && (insert || rules.column_level);
  if (!insert) {
    HeapTuple before = data->tg_trigtuple;
    if (!removal) {
      RefuseNull(relation, rules, before, after);
    }
    work->before.writer = HeapTupleHeaderGetRawXmin(before->t_data);
    RowStamp written = StampOf(work->before.writer);
    work->before.is_old = IsOfAnotherAge(before, written);
    forgotten = forgotten || work->before.is_old;
    work->before.stamp = StampHere(written, rules.own_site, mine);
    TakeTuple(rules, relation, before, work->before);
    facts.corrects = rules.counters != nullptr && IsOverruling();
    facts.overrules = rules.column_level && IsOverruling();
  }
  if (forgotten) {
    facts.stable = StableBase();
    facts.writers = facts.stable ? FactsOfGroup().writers : NIL;
  }
  work->row.writer = writer;
  work->row.stamp = mine;
  TakeTuple(rules, relation, after, work->row);
  return RecordWrite(*work, facts, relation, key, kept, after);
}

}  // namespace pgquorum::replication::server
