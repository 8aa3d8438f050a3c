#include "bgworkers/replication/apply/apply_kept.h"

#include <string>
#include <vector>

#include "multimaster/conflict/by_stamp.h"
#include "multimaster/conflict/kept.h"
#include "multimaster/errors.h"

extern "C" {
#include "access/table.h"
#include "access/xact.h"
#include "nodes/lockoptions.h"
#include "utils/builtins.h"
#include "utils/lsyscache.h"
#include "utils/snapmgr.h"
}

#include "bgworkers/replication/apply/apply_log.h"
#include "bgworkers/replication/apply/conflict_function.h"
#include "bgworkers/replication/apply/displaced_rows.h"
#include "bgworkers/replication/apply/execution.h"
#include "bgworkers/replication/metadata/counter_columns.h"
#include "bgworkers/replication/metadata/marked_rows.h"
#include "bgworkers/replication/apply/missing_rows.h"
#include "bgworkers/replication/metadata/kept_rows.h"
#include "bgworkers/replication/metadata/knowledge.h"
#include "pgcommon/folds.h"
#include "pgcommon/boundary.h"

namespace pgquorum::replication::server {

namespace {

// Outlives errors; one row at a time.
struct ApplyWork {
  Kept kept;
  TableRow here;
  TableRow incoming;  // the row as it came, by this site's columns
  TableRow before;    // what its writer had overwritten
  TableRow result;
  RowState local;
  RowState knowledge;  // of another site, in place of a change
  Stamp tombstone;     // of tables whose deletions are remembered by themselves; else zero
  Change change;
  Decision decision;
  bool displaced;  // what became of it
  Status failure;  // of the conflict function
  std::string bytes;
  crdt::FoldTable folds;
};

struct ApplyFacts {
  const ApplyContext* context;
  const TableRules* rules;
  Relation relation;
  const Key* key;
  const RelationRecord* remote;  // null: knowledge came, not a change
  const RowRecord* row;
  Marks marks;  // that came, of a table with column-level merging
  int columns;
  bool kept;
  bool live;
  bool whole;  // columns of several writes do not fit together: the newest as a whole
  Solitude alone = {};
  bool only_reads = false;
};

// The key is what both have; the function has no say in it.
std::optional<Image> AskFunction(ApplyWork& work, const ApplyFacts& facts,
                                 const CustomInput& input) {
  const Image& known = input.b != nullptr ? *input.b : *input.a;
  if (!work.failure.ok()) {
    return known;  // its transaction has failed: nothing runs in it any more
  }
  Result<std::optional<Image>> answer = AskConflictFunction(facts.relation, *facts.rules, input);
  if (!answer.ok()) {
    work.failure = answer.status();
    return known;
  }
  std::optional<Image> image = std::move(answer).value();
  for (int i = 0; image && i < facts.key->count; ++i) {
    auto place = static_cast<std::size_t>(facts.key->columns[i] - 1);
    (*image)[place] = known[place];
  }
  return image;
}

TablePolicy PolicyOf(ApplyWork& work, const ApplyFacts& facts) {
  TablePolicy policy = PolicyOf(*facts.rules, facts.columns);
  policy.custom = [&](const CustomInput& input) { return AskFunction(work, facts, input); };
  if (facts.whole) {
    policy.check = [](const Image&) { return false; };
  }
  return policy;
}

Change ChangeOf(ApplyWork& work, const ApplyFacts& facts, const RowShape& shape) {
  const Stamp& stamp = facts.context->stamp;
  const Knowledge& known = facts.row->known;
  Change change;
  change.operation = facts.row->operation;
  Version& version = change.version;
  version.stamp = stamp;
  version.dot = DotOf(stamp);
  version.deleted = change.operation == Operation::kDelete;
  if (shape.by_causality) {
    version.seen = known.seen;
    // A writer knows what its site wrote before.
    version.seen.Raise(stamp.origin, stamp.hlc.value() - 1);
    if (known.base && known.base->origin == stamp.origin) {  // its stable line (StableBase)
      KnowUpTo(known.base->hlc, work.local, version);
    }
  }
  if (shape.bases && !known.before.empty()) {
    version.before = work.before.image;
  }
  if (!version.deleted) {
    version.image = work.incoming.image;
    if (shape.births) {
      bool inserted = change.operation == Operation::kInsert;
      version.birth = inserted ? stamp : known.birth ? known.birth : kBeforeAll;
    }
    change.merging = {known.life, work.incoming.merging};
    for (const Stamp& mark : facts.marks) {
      version.marks.push_back({mark, DotOf(mark)});
    }
  }
  return change;
}

// Takes a change in, or what another site knows.
Result<Decision> Joined(ApplyWork& work, const ApplyFacts& facts, const Surroundings& around) {
  RowShape shape = around.policy.shape();
  // A copy brings the tombstone also of a row that the same transaction has inserted again.
  bool undone = facts.remote != nullptr && facts.context->copied &&
                facts.row->operation == Operation::kDelete && work.local.newest &&
                work.local.newest->stamp == facts.context->stamp;
  if (facts.remote == nullptr || undone) {
    work.change = Change();
    work.change.version.deleted = true;  // there is no image that came
    return Learn(work.local, undone ? work.local : work.knowledge, around);
  }
  work.change = ChangeOf(work, facts, shape);
  Supersede(work.local, work.change, shape);
  if (!shape.by_causality) {
    work.change.base =
        KnownToWriter(HighestStamp(work.local), facts.row->known.base, facts.context->stamp);
  }
  return Decide(work.local, work.change, around);
}

void AddTombstone(RowState& state, const Stamp& stamp) {
  bool known = (state.newest && stamp <= state.newest->stamp) ||
               (state.deleted && stamp <= state.deleted->stamp);
  if (stamp && !known) {
    Version& deletion = state.deleted.emplace();
    deletion.stamp = stamp;
    deletion.dot = DotOf(stamp);
    deletion.deleted = true;
  }
}

Status Decided(ApplyWork& work, const ApplyFacts& facts) {
  work.failure = Status::Ok();
  TablePolicy policy = PolicyOf(work, facts);
  Surroundings around{policy, Stamp(), work.folds, StableLine()};
  Result<RowState> local =
      Load(facts.kept ? &work.kept : nullptr, facts.live ? &work.here : nullptr, around);
  if (!local.ok()) {
    return local.status();
  }
  work.local = std::move(local).value();
  AddTombstone(work.local, work.tombstone);
  Result<Decision> decision = Joined(work, facts, around);
  if (!decision.ok()) {
    return decision.status();
  }
  work.decision = std::move(decision).value();
  if (work.decision.row.live && work.decision.row.image.size() < policy.columns) {
    return Status::Error(kErrMalformedState,
                         "row metadata of a replicated row has no column values");
  }
  return work.failure;
}

Result<bool> StateToKeep(ApplyWork& work, const ApplyFacts& facts, bool shown) {
  TablePolicy policy = PolicyOf(work, facts);
  Surroundings around{policy, Stamp(), work.folds, StableLine()};
  Result<std::optional<std::string>> bytes =
      ToKeep(facts.kept ? &work.kept : nullptr, work.decision.after, shown ? &work.result : nullptr,
             around);
  if (!bytes.ok()) {
    return bytes.status();
  }
  bool needed = bytes.value().has_value();
  work.bytes = std::move(bytes).value().value_or("");
  return needed;
}

Datum MergedDatum(const std::string& bytes) {
  return PointerGetDatum(cstring_to_text_with_len(bytes.data(), static_cast<int>(bytes.size())));
}

// The presented row: columns of the one that came, of the one that is here, or of another version.
void FillResult(const ApplyWork& work, const TableRules& rules, Relation relation, bool live,
                Execution& run) {
  TupleDesc descriptor = RelationGetDescr(relation);
  const Decision& decision = work.decision;
  bool removal = work.change.version.deleted;
  for (int i = 0; i < descriptor->natts; ++i) {
    auto place = static_cast<std::size_t>(i);
    Datum& value = run.remote->tts_values[i];
    bool& is_null = run.remote->tts_isnull[i];
    if (rules.Merges(static_cast<AttrNumber>(i + 1))) {
      const std::vector<std::string>& merged = decision.after.merging.values;
      is_null = place >= merged.size() || merged[place].empty();
      value = is_null ? 0 : MergedDatum(merged[place]);
      continue;
    }
    const Value& wanted = decision.row.image[place];
    if (TupleDescAttr(descriptor, i)->attisdropped) {
      is_null = true;
      continue;
    }
    if (!removal && wanted == work.change.version.image[place]) {
      continue;
    }
    if (live && wanted == work.here.image[place]) {
      value = run.local->tts_values[i];
      is_null = run.local->tts_isnull[i];
      continue;
    }
    is_null = wanted.kind != Value::Kind::kData;
    value = is_null ? 0 : FromText(relation, static_cast<AttrNumber>(i + 1), wanted.data.c_str());
  }
}

void Find(const Key& key, Relation relation, Oid root, bytea* bytes, Execution& run, KeptRow& kept,
          bool& live) {
  live = LockByKey(relation, key, LockTupleExclusive, run.remote, run.local);
  kept = FindKept(root, bytes);
  if (!live && kept.found) {
    // Whoever inserts the row meanwhile has to know what is kept, or wait.
    kept = LockKept(root, bytes);
    live = LockByKey(relation, key, LockTupleExclusive, run.remote, run.local);
  }
}

bool LosesCounts(const Decision& decision) {
  return decision.row.check_failed && HasCounters(decision.after.merging.values);
}

// A conflict in which nothing was lost is no news: counters that count at several sites.
bool IsLoss(const ApplyWork& work, bool live) {
  const Version& theirs = work.change.version;
  return work.decision.conflict != ConflictKind::kNone &&
         (!live || theirs.deleted || LosesCounts(work.decision) ||
          !SameButForCounters(work.here.image, theirs.image, work.incoming.merging));
}

// Merging columns merge as a matter of course: the plain ones say what became of the change.
Outcome OutcomeOf(const ApplyWork& work, Strategy strategy, bool live) {
  const Presented& row = work.decision.row;
  if (strategy == Strategy::kMultiValue && !row.others.empty()) {
    return Outcome::kKeptBoth;
  }
  if (work.change.version.deleted || !row.live) {
    return work.change.version.deleted == !row.live ? Outcome::kApplied : Outcome::kSkipped;
  }
  if (LosesCounts(work.decision)) {
    return row.stamp == work.change.version.stamp ? Outcome::kApplied : Outcome::kSkipped;
  }
  if (SameButForCounters(row.image, work.change.version.image, work.incoming.merging)) {
    return Outcome::kApplied;
  }
  bool stays = live && SameButForCounters(row.image, work.here.image, work.incoming.merging);
  return stays ? Outcome::kSkipped : Outcome::kMerged;
}

void LogIt(const ApplyFacts& facts, const ApplyWork& work, TupleTableSlot* local) {
  StampedRow known;
  known.live = facts.live;
  (known.live ? known.written : known.deleted) = HighestStamp(work.local);
  StampVerdict verdict;
  verdict.conflict = work.decision.conflict;
  verdict.outcome = OutcomeOf(work, facts.rules->strategy, facts.live);
  LogConflict(*facts.context, *facts.remote, *facts.row, known, verdict,
              facts.rules->Of(verdict.conflict), facts.live ? local : nullptr);
}

// `run.remote` is the row to write afterwards, when there is to be one.
void DecideRow(ApplyWork& work, ApplyFacts& facts, Relation relation, Execution& run) {
  pg::Boundary([&] { return Decided(work, facts); });
  if (!work.decision.row.live) {
    return;
  }
  const TableRules& rules = *facts.rules;
  const Image& image = work.decision.row.image;
  bool summed = rules.counters != nullptr && image != work.change.version.image;
  bool fits = !summed || CountersFit(rules, RelationGetDescr(relation), image);
  if (fits) {
    FillResult(work, rules, relation, facts.live, run);
  }
  if (!fits || ((rules.column_level || summed) && !SatisfiesChecks(run, run.remote))) {
    facts.whole = true;
    pg::Boundary([&] { return Decided(work, facts); });
    if (facts.remote != nullptr) {
      FillSlot(*facts.remote, facts.row->image, relation, run.remote);
    }
    FillResult(work, rules, relation, facts.live, run);
  }
}

// What is here and what is kept of it, for whoever is about to write.
void TakeHere(ApplyWork& work, ApplyFacts& facts, bytea* bytes, Execution& run, KeptRow& kept) {
  const TableRules& rules = *facts.rules;
  crdt_types::TakeFolds(work.folds);
  if (facts.only_reads) {
    facts.live = FindByKey(facts.relation, *facts.key, run.remote->tts_values, GetActiveSnapshot(),
                           AccessShareLock, run.local);
    kept = FindKept(rules.root, bytes, GetActiveSnapshot());
  } else {
    facts.alone = LookAround();
    Find(*facts.key, facts.relation, rules.root, bytes, run, kept, facts.live);
  }
  facts.kept = kept.found;
  uint16_t own_site = facts.context->own_site;
  const Stamp& stamp = facts.context->stamp;
  RowStamp deleted = {};
  bool tombstone = !rules.keeps_state && FindTombstone(rules.root, bytes, &deleted);
  work.tombstone = tombstone ? StampHere(deleted, own_site, stamp) : Stamp();
  if (kept.found) {
    TakeKept(kept, own_site, stamp, work.kept);
  }
  if (facts.live) {
    TakeStoredRow(rules, run.local, own_site, stamp, work.here);
  }
}

// Why the row cannot be in the table; null: it can. Others may have made room for it.
const char* WhyNot(const ApplyWork& work, const ApplyFacts& facts, const bytea* bytes,
                   Execution& run) {
  const ApplyContext& context = *facts.context;
  if (context.discord == Discord::kRaise || !CanBeDisplaced(facts.relation)) {
    return nullptr;
  }
  return context.discord == Discord::kYield
             ? context.reason
             : MakeRoom(context, facts.relation, work.decision.row.stamp, bytes,
                        facts.live ? &run.local->tts_tid : nullptr, run);
}

// Whether system.displaced_rows may name the row. When a user has inserted one anew, that is found
// out by whoever tries it again.
bool MayBeNoted(const ApplyFacts& facts) {
  const ApplyContext& context = *facts.context;
  bool tried_again = facts.remote == nullptr && !context.copied;
  bool may_return = !facts.live || !facts.rules->keeps_state || context.discord != Discord::kRaise;
  return tried_again || (facts.kept && may_return);
}

// What the row does not say. `writer`: who has written it, zero when it is not in the table.
void Remember(ApplyWork& work, const ApplyFacts& facts, bytea* bytes, const KeptRow& kept,
              TransactionId writer, const char* reason) {
  Oid root = facts.rules->root;
  const Decision& decision = work.decision;
  if (!facts.rules->keeps_state && reason == nullptr) {
    if (kept.found) {
      DropKept(kept);
    }
    const std::optional<Version>& deleted = decision.after.deleted;
    if (!decision.row.live && deleted && deleted->stamp == facts.context->stamp) {
      PutTombstone(root, bytes, facts.context->own_site, facts.context->stamp);
    }
  } else if (pg::Boundary(
                 [&] { return StateToKeep(work, facts, writer != InvalidTransactionId); })) {
    PutKept(kept, root, bytes, writer, work.bytes, false);
  }
  if (reason == nullptr && MayBeNoted(facts) && CanBeDisplaced(facts.relation)) {
    ForgetDisplaced(root, bytes);
  }
}

// Writes the row that is to be shown, and what it does not say.
ReferenceChecks CarryOut(ApplyWork& work, const ApplyFacts& facts, bytea* bytes,
                         const KeptRow& kept, Execution& run) {
  Showing showing = HowToShow(work.decision, facts.live ? &work.here : nullptr,
                              facts.context->stamp, facts.rules->keeps_state);
  if (showing == Showing::kLater && facts.live && kept.writer == work.here.writer &&
      work.decision.after.newest == work.local.newest) {
    return {};  // an older change leaves an adjusted row (adjusted_rows.h) as it is
  }
  bool same = facts.live && work.decision.row.live && showing == Showing::kNothing;
  const char* reason = showing == Showing::kWrite   ? WhyNot(work, facts, bytes, run)
                       : showing == Showing::kLater ? kReturnsSoon
                                                    : nullptr;
  bool writes = showing == Showing::kWrite && reason == nullptr;
  work.displaced = reason != nullptr;
  TransactionId writer = same     ? work.here.writer
                         : writes ? GetCurrentTransactionId()
                                  : InvalidTransactionId;
  pg::Boundary([&] {
    work.result = {writer, same ? work.here.stamp : facts.context->stamp, work.decision.row.image,
                   AsInRow(work.decision.after.merging.values), same && work.here.is_old};
  });
  Remember(work, facts, bytes, kept, writer, reason);
  if (reason != nullptr) {
    NoteDisplaced(facts.rules->root, bytes, work.decision.row.stamp, reason, run.remote);
  }
  bool takes = facts.live && !same;
  ReferenceChecks checks = ChecksOf(facts.relation, facts.rules->root, takes ? run.local : nullptr,
                                    writes ? run.remote : nullptr);
  Execute(writes  ? (takes ? TableAction::kUpdate : TableAction::kInsert)
          : takes ? TableAction::kDelete
                  : TableAction::kNone,
          run);
  if (!facts.live && !kept.found && reason == nullptr && !StillAlone(facts.alone)) {
    CheckNobodyElse(*facts.context, facts.relation, *facts.key, bytes, writes, run);
  }
  return checks;
}

ApplyWork& Work() {
  static auto* const work = new ApplyWork;
  return *work;
}

}  // namespace

RowOutcome ApplyKeptRow(const ApplyContext& context, const TableRules& rules, const Key& key,
                        Relation relation, const RelationRecord& remote, const RowRecord& row) {
  ApplyWork& work = Work();
  TupleDesc descriptor = RelationGetDescr(relation);
  PushActiveSnapshot(GetTransactionSnapshot());
  Execution run = BeginExecution(relation);
  if (!row.known.before.empty()) {
    FillSlot(remote, row.known.before, relation, run.remote);
    TakeRow(rules, descriptor, run.remote->tts_values, run.remote->tts_isnull, true, work.before);
  }
  FillSlot(remote, row.image, relation, run.remote);
  bytea* bytes = KeyBytes(relation, key, run.remote->tts_values);
  Arrival in{context, remote, row, rules, relation, key, bytes};
  Marks marks = rules.column_level ? MarksThatCame(in) : Marks();
  ApplyFacts facts = {&context,          &rules, relation, &key, &remote, &row, marks,
                      descriptor->natts, false,  false,    false};
  KeptRow kept = {};
  TakeHere(work, facts, bytes, run, kept);
  TakeRow(rules, descriptor, run.remote->tts_values, run.remote->tts_isnull, true, work.incoming);
  TakeTallies(rules, relation, remote, row, context.stamp.origin.site, work.incoming);
  DecideRow(work, facts, relation, run);
  bool conflict = IsLoss(work, facts.live) && !context.copied;
  if (conflict) {
    LogIt(facts, work, run.local);
  }
  ReferenceChecks checks = CarryOut(work, facts, bytes, kept, run);
  EndExecution(run);
  PopActiveSnapshot();
  return {conflict, checks};
}

namespace {

// Joins Work().knowledge with what is known here of a row, and shows it.
ReferenceChecks TakeIn(const ApplyContext& context, Oid table, bytea* bytes, bool others_places) {
  ApplyWork& work = Work();
  PushActiveSnapshot(GetTransactionSnapshot());
  Relation relation = OpenLeaf(table_open(table, RowExclusiveLock), bytes, RowExclusiveLock);
  if (relation == nullptr) {
    ereport(ERROR, (errcode(ERRCODE_CHECK_VIOLATION),
                    errmsg("no partition of table \"%s\" found for a row of another site",
                           get_rel_name(table)),
                    errhint("Create the partition that the other sites have.")));
  }
  Execution run = BeginExecution(relation);
  Key key = KeyOf(relation);
  FillKey(relation, key, bytes, run.remote);
  const TableRules* rules = &RulesOf(relation);
  if (others_places) {
    TakePlaces(relation, work.knowledge);
  }
  ApplyFacts facts = {&context, rules,   relation, &key,
                      nullptr,  nullptr, Marks(),  RelationGetDescr(relation)->natts,
                      false,    false,   false};
  KeptRow kept = {};
  TakeHere(work, facts, bytes, run, kept);
  DecideRow(work, facts, relation, run);
  ReferenceChecks checks = CarryOut(work, facts, bytes, kept, run);
  EndExecution(run);
  PopActiveSnapshot();
  table_close(relation, NoLock);
  CommandCounterIncrement();
  return checks;
}

}  // namespace

void ApplyKnowledge(const ApplyContext& context, Oid table, const char* data, std::size_t size) {
  TakeIn(context, table, TakeKnowledge(data, size, Work().knowledge), true);
}

ComposedRow ComposeRow(uint16_t own_site, Relation relation, bytea* bytes, Execution& run) {
  ApplyWork& work = Work();
  pg::Boundary([&] { work.knowledge = RowState(); });
  const ApplyContext context{own_site, PendingStamp({SiteId(own_site), 1})};
  const Key key = KeyOf(relation);
  FillKey(relation, key, bytes, run.remote);
  ApplyFacts facts = {&context, &RulesOf(relation),
                      relation, &key,
                      nullptr,  nullptr,
                      Marks(),  RelationGetDescr(relation)->natts,
                      false,    false,
                      false};
  facts.only_reads = true;
  KeptRow kept = {};
  TakeHere(work, facts, bytes, run, kept);
  DecideRow(work, facts, relation, run);
  if (work.decision.row.live) {
    ComputeGenerated(run, run.remote);
  }
  return {work.decision.row.live, facts.live, work.decision.row.stamp};
}

ShownAgain ShowAgain(const ApplyContext& context, Oid table, bytea* key) {
  pg::Boundary([] { Work().knowledge = RowState(); });
  ReferenceChecks checks = TakeIn(context, table, key, false);
  return {!Work().displaced, checks};
}

}  // namespace pgquorum::replication::server
