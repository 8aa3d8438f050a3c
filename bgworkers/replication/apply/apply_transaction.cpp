// A transaction of another site, record by record, into the tables here. See rules 3 and 7 of the
// README.
#include "bgworkers/replication/apply/apply_transaction.h"

#include <string>
#include <utility>

#include "base/large_buffer.h"
#include "multimaster/change/large_record.h"
#include "multimaster/change/record.h"

#include "bgworkers/replication/apply/apply_state.h"

extern "C" {
#include "access/xact.h"
#include "commands/trigger.h"
#include "replication/origin.h"
#include "utils/memutils.h"
#include "utils/timestamp.h"
}

#include "bgworkers/replication/apply/apply_log.h"
#include "bgworkers/replication/apply/apply_references.h"
#include "bgworkers/replication/apply/apply_row.h"
#include "bgworkers/replication/apply/apply_turns.h"
#include "extension/replication/ddl/waits.h"
#include "bgworkers/replication/apply/large_values.h"
#include "bgworkers/replication/apply/subtransaction.h"
#include "bgworkers/replication/metadata/row_facts.h"
#include "bgworkers/replication/owner_search_path.h"
#include "bgworkers/replication/settings.h"
#include "pgcommon/boundary.h"
#include "pgcommon/guard.h"
#include "pgcommon/origin_commit.h"

namespace pgquorum::replication::server {

namespace {

constexpr long kReportMs = 1'000;
constexpr int kAttempts = 3;
constexpr std::size_t kMaxPostponed = 10'000;

}  // namespace

namespace {

// The text is the same every time, so that the server's log has it once.
void CheckClocks(TimestampTz time) {
  auto limit = static_cast<int>(NumberSetting("pgquorum.replication_clock_limit"));
  if (!TimestampDifferenceExceeds(GetCurrentTimestamp(), time, limit)) {
    return;
  }
  SetState(kClockAhead);
  ereport(ERROR,
          (errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
           errmsg("commit timestamps of site %u are too far ahead of this site's clock", g->site),
           errdetail(
               "A transaction has commit timestamp %s; pgquorum.replication_clock_limit is %d ms.",
               timestamptz_to_str(time), limit),
           errhint("Synchronize the clocks. The transaction is applied once this site's clock is "
                   "near its timestamp.")));
}

}  // namespace

void AwaitClock(TimestampTz time) {
  const char* before = g->state;
  if (strcmp(before, kParked) == 0 || strcmp(before, kClockAhead) == 0) {
    before = g->link.is_open() ? "streaming" : "connecting";
  }
  while (!ClockIsPast(time)) {
    CheckClocks(time);
    if (TimestampDifferenceExceeds(GetCurrentTimestamp(), time, kReportMs)) {
      SetState(kParked);
    }
    long ms = TimestampDifferenceMilliseconds(GetCurrentTimestamp(), time) + 1;
    PauseApplying(Min(ms, kReportMs));
  }
  if (strcmp(g->state, kParked) == 0) {
    SetState(before);
  }
}

namespace {

void TakeBegin() {
  const BeginRecord& begin = g->begin;
  auto time = static_cast<TimestampTz>(begin.stamp.hlc.value());
  g->rows = 0;
  g->skipping = begin.commit_lsn < g->applied;
  if (g->skipping) {
    g->in_transaction = true;
    return;
  }
  AwaitClock(time);
  ReportWhenDue();
  // Until its turn the process does not hold the origin, which an abort would try to advance.
  replorigin_session_origin = g->number != 0 ? DoNotReplicateId : g->origin;
  replorigin_session_origin_timestamp = time;
  StartTransactionCommand();
  g->in_transaction = true;
  g->mode = g->retries.ModeOf(begin.commit_lsn);
  if (g->mode != ApplyMode::kWhole) {
    AwaitSchemaChange();
  }
  if (g->mode == ApplyMode::kLastAttempt) {  // a deferred trigger's error belongs to no row
    ConstraintsSetStmt all_immediate = {T_ConstraintsSetStmt, NIL, false};
    AfterTriggerSetState(&all_immediate);
  }
}

}  // namespace

bool IsTheRowsFault(const std::string& sqlstate) {
  std::string kind = sqlstate.substr(0, 2);
  // RX: a replicated value that does not merge with what is here.
  if (kind == "22" || kind == "23" || kind == "42" || kind == "0A" || kind == "RX") {
    return true;
  }
  // Errors of triggers and functions on the table, which must not hold up other tables.
  for (const char* of_code : {"09", "21", "27", "2D", "2F", "38", "39", "3F", "44", "54", "P0"}) {
    if (kind == of_code) {
      return true;
    }
  }
  return false;
}

namespace {

void ApplyOne(const ApplyContext& context, const RelationRecord& relation, const RowRecord& row) {
  RowOutcome outcome = ApplyRow(context, relation, row);
  g->activity.conflicts += outcome.conflict ? 1 : 0;
  CheckReferencesLater(outcome.checks);
}

// In a subtransaction. The status is made of plain words before the next call that may raise.
template <typename F>
Status InSubtransaction(F work) {
  Status status = TryInSubtransaction(work);
  if (!status.ok()) {
    ForgetReferences();
  }
  return status;
}

Status Attempt(const ApplyContext& context, const RelationRecord& relation, const RowRecord& row) {
  return InSubtransaction([&] {
    DropEarlierLetters(context, relation, row, 0);
    ApplyOne(context, relation, row);
    if (context.discord == Discord::kRaise) {
      CheckReferencesNow();
    } else {
      SettleReferences(context);
    }
  });
}

bool IsDiscord(const std::string& sqlstate) {
  return sqlstate == "23503" || sqlstate == "23505";
}

// Rows that do not go together: which of them leaves its table is the same at every site.
void Settle(const ApplyContext& context, const RelationRecord& relation, const RowRecord& row,
            Status& status) {
  static std::string reason;
  ApplyContext settling = context;
  settling.discord = Discord::kSettle;
  status = Attempt(settling, relation, row);
  for (int attempt = 1; attempt < kAttempts && status.sqlstate() == "23505"; ++attempt) {
    status = Attempt(settling, relation, row);  // somebody took the room that was made
  }
  if (status.sqlstate() == "23503") {
    reason = status.message();
    settling.discord = Discord::kYield;
    settling.reason = reason.c_str();
    status = Attempt(settling, relation, row);
  }
}

// An object may be undefined only because its schema is not searched.
const char* DetailOf(const Status& status) {
  const std::string& code = status.sqlstate();
  const bool undefined = code == "42883" || code == "42P01" || code == "42704";
  const char* explanation = undefined ? ExplainLastSearchPath() : nullptr;
  return explanation != nullptr ? explanation : status.detail().c_str();
}

void ApplyCarefully(const ApplyContext& context, const RelationRecord& relation,
                    const RowRecord& row, bool last) {
  static Status status;  // outlives every jump
  // A row that somebody inserted meanwhile is seen by the next attempt.
  for (int attempt = 0; attempt < kAttempts; ++attempt) {
    status = Attempt(context, relation, row);
    if (status.ok()) {
      return;
    }
    // What stands in its way may go with a later row of the transaction.
    if (IsDiscord(status.sqlstate()) && !last && g->postponed.size() < kMaxPostponed) {
      pg::Boundary([&] { g->postponed.push_back(row); });
      return;
    }
  }
  if (IsDiscord(status.sqlstate())) {
    Settle(context, relation, row, status);
    if (status.ok()) {
      return;
    }
  }
  if (!IsTheRowsFault(status.sqlstate()) && g->mode != ApplyMode::kLastAttempt) {
    static pg::ErrorText error;
    pg::FillErrorText(error, status);
    pg::Raise(error);
  }
  LogDeadLetter(context, relation, row,
                {status.sqlstate().c_str(), status.message().c_str(), DetailOf(status)});
}

}  // namespace

const RelationRecord& TableOf(const RowRecord& row) {
  auto found = g->relations.find(row.relation);
  if (!g->in_transaction || found == g->relations.end()) {
    ereport(ERROR, (errcode(ERRCODE_PROTOCOL_VIOLATION),
                    errmsg("unexpected row message from site %u", g->site)));
  }
  return found->second;
}

namespace {

void WriteRow(RowRecord& row, bool last) {
  const RelationRecord& table = TableOf(row);
  ApplyContext context{g->own_site, g->begin.stamp};
  MemoryContext before = MemoryContextSwitchTo(TopTransactionContext);
  MemoryContext memory =
      AllocSetContextCreate(TopTransactionContext, "pgquorum row", ALLOCSET_DEFAULT_SIZES);
  MemoryContextSwitchTo(memory);
  if (g->mode != ApplyMode::kWhole) {
    ApplyCarefully(context, table, row, last);
  } else {
    context.disposable = HasLargeValue(row) ? &row : nullptr;
    ApplyOne(context, table, row);
  }
  MemoryContextSwitchTo(before);
  MemoryContextDelete(memory);
}

// A later statement on the same row counts.
void ForgetPostponed(const RowRecord& row) {
  std::erase_if(g->postponed, [&](const RowRecord& earlier) {
    if (earlier.relation != row.relation) {
      return false;
    }
    const std::vector<RelationRecord::Column>& columns = g->relations.at(row.relation).columns;
    bool same = g->relations.at(row.relation).HasKey();
    for (std::size_t i = 0; same && i < columns.size(); ++i) {
      same = !columns[i].key || earlier.image[i] == row.image[i];
    }
    return same;
  });
}

void TakeRow(RowRecord& row) {
  ++g->rows;
  if (!g->skipping) {
    if (!g->postponed.empty()) {
      pg::Boundary([&] { ForgetPostponed(row); });
    }
    g->writing = true;
    WriteRow(row, false);
    g->writing = false;
  }
}

// Rows that reference each other hold only as a set. If one of them cannot be settled, none is.
void SettlePostponed() {
  static Status status;
  ApplyContext context{g->own_site, g->begin.stamp};
  context.discord = Discord::kSettle;
  MemoryContext memory =
      AllocSetContextCreate(TopTransactionContext, "pgquorum row", ALLOCSET_DEFAULT_SIZES);
  MemoryContext before = MemoryContextSwitchTo(memory);
  int64_t conflicts = 0;
  status = InSubtransaction([&] {
    for (const RowRecord& row : g->postponed) {
      DropEarlierLetters(context, TableOf(row), row, 0);
      const RowOutcome outcome = ApplyRow(context, TableOf(row), row);
      conflicts += outcome.conflict ? 1 : 0;
      QueueReferences(outcome.checks);
      MemoryContextReset(memory);
    }
    SettleReferences(context);
  });
  MemoryContextSwitchTo(before);
  MemoryContextDelete(memory);
  if (status.ok()) {
    g->activity.conflicts += conflicts;
    g->postponed.clear();
  }
}

// All rows are there.
void FinishRows() {
  CheckReferencesNow();
  if (!g->postponed.empty()) {
    SettlePostponed();
  }
  while (!g->postponed.empty()) {
    std::size_t count = g->postponed.size();
    static std::vector<RowRecord> again;
    pg::Boundary([&] {
      again = std::move(g->postponed);
      g->postponed.clear();
    });
    bool last = g->postponed_before == count;  // nothing has changed since the last round
    g->postponed_before = count;
    for (RowRecord& row : again) {
      WriteRow(row, last);
    }
  }
  g->postponed_before = 0;
}

void TakeCommit(const CommitRecord& commit) {
  if (g->headless && commit.end_lsn > g->applied) {
    ereport(ERROR, (errcode(ERRCODE_DATA_CORRUPTED),
                    errmsg("the beginning of a transaction of site %u is missing", g->site)));
  }
  if (!g->headless && commit.rows != g->rows) {
    ereport(ERROR, (errcode(ERRCODE_PROTOCOL_VIOLATION),
                    errmsg("a transaction of site %u has %u rows, but %u were received", g->site,
                           commit.rows, g->rows)));
  }
  if (!g->skipping) {
    g->writing = true;
    FinishRows();
    if (g->number != 0) {
      TakeTurn(g->number, commit.end_lsn);
    }
    pg::CommitWithPosition(g->origin, commit.end_lsn);
    g->writing = false;
    g->local_end = Max(g->local_end, XactLastCommitEnd);  // one without changes has none
    if (g->number != 0) {
      PassTurn(g->number, g->local_end);
    }
    ++g->activity.transactions;
    g->activity.rows += g->rows;
    g->activity_changed = true;
    if (!g->last_error.empty()) {
      g->last_error.clear();
      g->state = g->link.is_open() ? "streaming" : "connecting";
    }
  }
  g->in_transaction = g->headless = false;
  g->applied = Max(g->applied, commit.end_lsn);
}

// What outlasts the record is kept.
bool DecodeInto(std::string_view bytes, pg::ErrorText& error) {
  // A large row fills its batch, so it comes last.
  const bool large = bytes.size() >= kLargeBufferBytes &&
                     bytes.data() + bytes.size() == g->records.data() + g->records.size();
  Result<Record> decoded = large ? DecodeLastRecord(g->records, bytes.size()) : DecodeRecord(bytes);
  if (!decoded.ok()) {
    pg::FillErrorText(error, decoded.status());
    return false;
  }
  g->record = std::move(decoded).value();
  if (auto* relation = std::get_if<RelationRecord>(&g->record)) {
    g->relations[relation->id] = *relation;
  } else if (auto* begin = std::get_if<BeginRecord>(&g->record)) {
    g->begin = *begin;
  }
  return true;
}

}  // namespace

void ReadRecord(std::string_view record) {
  static pg::ErrorText error;
  bool read = false;
  pg::Boundary([&] { read = DecodeInto(record, error); });
  if (!read) {
    pg::Raise(error);
  }
}

void TakeRecord(std::string_view record) {
  ReadRecord(record);
  if (std::holds_alternative<BeginRecord>(g->record)) {
    TakeBegin();
  } else if (auto* row = std::get_if<RowRecord>(&g->record)) {
    TakeRow(*row);
  } else if (auto* commit = std::get_if<CommitRecord>(&g->record)) {
    TakeCommit(*commit);
  }
}

bool NoteApplyFailure(const Status& status) {
  static const Stopwatch clock = Stopwatch::Started();
  return std::exchange(g->writing, false) &&
         g->retries.NoteFailure({g->begin.commit_lsn, status.sqlstate(), status.message(),
                                 IsTheRowsFault(status.sqlstate())},
                                clock.ElapsedUs() / 1'000);
}

void GiveUpTransaction() {
  AbortOutOfAnyTransaction();
  g->in_transaction = g->headless = false;
  replorigin_session_origin_timestamp = 0;
  g->postponed.clear();
  g->postponed_before = 0;
  ForgetReferences();
  if (g->number != 0) {
    LeavePosition();
  }
}

}  // namespace pgquorum::replication::server
