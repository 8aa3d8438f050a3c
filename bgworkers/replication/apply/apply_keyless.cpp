#include "bgworkers/replication/apply/apply_keyless.h"

extern "C" {
#include "utils/snapmgr.h"
}

#include "bgworkers/replication/apply/apply_log.h"
#include "bgworkers/replication/apply/copied_transactions.h"
#include "bgworkers/replication/apply/execution.h"
#include "bgworkers/replication/apply/keyless_table.h"
#include "bgworkers/replication/apply/row_search.h"
#include "bgworkers/replication/metadata/table_rules.h"
#include "pgcommon/boundary.h"

namespace pgquorum::replication::server {

namespace {

// Outlives errors.
struct KeylessWork {
  KeylessTable table;
  keyless::Repair repair;
  // The last transaction that had to lock a table. If it comes again, it does so before it holds a
  // row of that table for which a user may be waiting.
  Stamp locker;
  Oid locked = InvalidOid;
};

RowOutcome InsertAsItCame(Relation leaf, Oid table, const RelationRecord& remote,
                          const RowRecord& row) {
  PushActiveSnapshot(GetTransactionSnapshot());
  Execution run = BeginExecution(leaf);
  FillSlot(remote, row.image, leaf, run.remote);
  RowOutcome outcome{false, ChecksOf(leaf, table, nullptr, run.remote)};
  Execute(TableAction::kInsert, run);
  NoteWrittenRow(leaf, run.remote);
  EndExecution(run);
  PopActiveSnapshot();
  return outcome;
}

// Printed again, because this site may have other columns by now, or print a value otherwise.
keyless::Digest AddReceived(KeylessTable& table, Relation leaf, const RelationRecord& remote,
                            const Image& values) {
  PushActiveSnapshot(GetTransactionSnapshot());
  Execution run = BeginExecution(leaf);
  FillSlot(remote, values, leaf, run.remote);
  const RowImage image = ImageOf(leaf, run.remote);
  EndExecution(run);
  PopActiveSnapshot();
  table.Add(image);
  return image.digest;
}

// Two deletes of one row are no conflict.
bool LogRival(const ApplyContext& context, const RelationRecord& remote, const RowRecord& row,
              const keyless::Change& rival) {
  const bool deletes = row.operation == Operation::kDelete;
  if (deletes && !rival.after) {
    return false;
  }
  StampVerdict verdict;
  verdict.outcome = context.stamp > rival.stamp ? Outcome::kApplied : Outcome::kSkipped;
  verdict.conflict = deletes       ? ConflictKind::kDeleteUpdated
                     : rival.after ? ConflictKind::kUpdateUpdate
                                   : ConflictKind::kUpdateDeleted;
  const StampedRow known = rival.after ? StampedRow{true, rival.stamp, Stamp()}
                                       : StampedRow{false, Stamp(), rival.stamp};
  PushActiveSnapshot(GetTransactionSnapshot());
  LogConflict(context, remote, row, known, verdict, Strategy::kLastWriterWins, nullptr);
  PopActiveSnapshot();
  return true;
}

}  // namespace

RowOutcome ApplyKeylessRow(const ApplyContext& context, Relation leaf, const RelationRecord& remote,
                           const RowRecord& row) {
  static auto* const work = new KeylessWork;
  if (context.discord == Discord::kYield) {  // settling has displaced it, if it can be
    ereport(ERROR, (errcode(ERRCODE_FOREIGN_KEY_VIOLATION), errmsg("%s", context.reason)));
  }
  const Oid id = RulesOf(leaf).root;
  // A copy passes only rows that no entry names. A dead letter is what a copy has left out.
  if (!context.copied && CameByCopy(id, context.stamp) && !context.retried) {
    return {};
  }
  // The lock on the table keeps others from replaying, and so the mark where it is.
  const bool is_late = !context.copied && MarkOf(id, HistoryMark::kReplayed) >= context.stamp;
  if (row.operation == Operation::kInsert && !is_late) {
    return InsertAsItCame(leaf, id, remote, row);
  }
  KeylessTable& table = work->table;
  table.Reset(id, context);
  keyless::Change change{context.stamp, row.known.base == context.stamp, {}, {}};
  if (row.operation != Operation::kInsert) {
    const bool deletes = row.operation == Operation::kDelete;
    change.before = AddReceived(table, leaf, remote, deletes ? row.image : row.known.before);
  }
  if (row.operation != Operation::kDelete) {
    change.after = AddReceived(table, leaf, remote, row.image);
  }
  if (work->locker == context.stamp && work->locked == id) {
    table.LockOutWriters();
  }
  if (is_late) {
    table.ReadEntries(context.stamp);
  }
  if (!keyless::NeedsReplay(table.facts(), context.stamp) && table.ApplyDirectly(change)) {
    return {false, table.checks()};
  }
  work->locker = context.stamp;
  work->locked = id;
  table.LockOutWriters();
  table.ReadEntries(context.stamp);
  table.ReadRows();
  pg::Boundary([&] { work->repair = keyless::Replay(table.facts(), change); });
  table.WriteRows(work->repair, row.operation == Operation::kUpdate);
  table.WriteEntries(work->repair);
  return {work->repair.rival && LogRival(context, remote, row, *work->repair.rival),
          table.checks()};
}

}  // namespace pgquorum::replication::server
