#include "bgworkers/replication/apply/apply_kept.h"

#include "multimaster/conflict/by_stamp.h"
#include "multimaster/conflict/kept.h"

extern "C" {
#include "access/table.h"
#include "access/xact.h"
#include "utils/lsyscache.h"
#include "utils/snapmgr.h"
}

#include "bgworkers/replication/apply/apply_log.h"
#include "bgworkers/replication/apply/changed_parents.h"
#include "bgworkers/replication/apply/displaced_rows.h"
#include "bgworkers/replication/apply/execution.h"
#include "bgworkers/replication/apply/kept_decision.h"
#include "bgworkers/replication/metadata/counter_columns.h"
#include "bgworkers/replication/metadata/marked_rows.h"
#include "bgworkers/replication/apply/missing_rows.h"
#include "bgworkers/replication/metadata/kept_rows.h"
#include "bgworkers/replication/metadata/knowledge.h"
#include "pgcommon/boundary.h"

namespace pgquorum::replication::server {

namespace {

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

// Counters and other merging columns lose nothing to a copy.
void LogIfOverwritten(const ApplyFacts& facts, const ApplyWork& work, const bytea* bytes,
                      Execution& run) {
  const Presented& row = work.decision.row;
  const bool stays = facts.live && row.live ? SameButForCounters(work.here.image, row.image,
                                                                 work.decision.after.merging.values)
                                            : facts.live == row.live;
  const bool displaced =
      !facts.live && work.local.newest && work.local.newest->stamp == HighestStamp(work.local);
  if (displaced && HighestStamp(work.decision.after) != HighestStamp(work.local)) {
    LogOverwrittenDisplaced(*facts.context, facts.relation, bytes, HighestStamp(work.local),
                            row.live ? run.remote : nullptr);
  } else if (!stays && !displaced) {
    LogOverwritten(*facts.context, facts.relation, HighestStamp(work.local),
                   facts.live ? run.local : nullptr, row.live ? run.remote : nullptr);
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
  return tried_again || (facts.kept && may_return && CanBeDisplaced(facts.relation));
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
  if (reason == nullptr && MayBeNoted(facts)) {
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
  const char* waits =
      facts.context->discord == Discord::kYield ? facts.context->reason : kReturnsSoon;
  const char* reason = showing == Showing::kWrite   ? WhyNot(work, facts, bytes, run)
                       : showing == Showing::kLater ? waits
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

}  // namespace

RowOutcome ApplyKeptRow(const ApplyContext& context, const TableRules& rules, const Key& key,
                        Relation relation, const RelationRecord& remote, const RowRecord& row) {
  ApplyWork& work = KeptWork();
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
  } else if (context.copied) {
    LogIfOverwritten(facts, work, bytes, run);
  }
  ReferenceChecks checks = CarryOut(work, facts, bytes, kept, run);
  EndExecution(run);
  PopActiveSnapshot();
  return {conflict, checks};
}

namespace {

// Joins KeptWork().knowledge with what is known here of a row, and shows it.
ReferenceChecks TakeIn(const ApplyContext& context, Oid table, bytea* bytes, bool others_places) {
  ApplyWork& work = KeptWork();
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
  if (others_places && context.copied) {
    LogIfOverwritten(facts, work, bytes, run);
  }
  ReferenceChecks checks = CarryOut(work, facts, bytes, kept, run);
  EndExecution(run);
  PopActiveSnapshot();
  if (context.copied) {
    NoteShownParent(context, relation,
                    work.decision.row.live ? Operation::kUpdate : Operation::kDelete, checks);
  }
  table_close(relation, NoLock);
  CommandCounterIncrement();
  return checks;
}

}  // namespace

void ApplyKnowledge(const ApplyContext& context, Oid table, const char* data, std::size_t size) {
  TakeIn(context, table, TakeKnowledge(data, size, KeptWork().knowledge), true);
}

ShownAgain ShowAgain(const ApplyContext& context, Oid table, bytea* key) {
  pg::Boundary([] { KeptWork().knowledge = RowState(); });
  ReferenceChecks checks = TakeIn(context, table, key, false);
  return {!KeptWork().displaced, checks};
}

}  // namespace pgquorum::replication::server
