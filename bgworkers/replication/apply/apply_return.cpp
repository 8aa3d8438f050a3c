// Displaced rows on their way back.
#include <string>
#include <string_view>
#include <vector>

#include "multimaster/clock/hlc.h"

#include "pgcommon/pg.h"

extern "C" {
#include "access/xact.h"
#include "executor/spi.h"
#include "replication/origin.h"
#include "utils/builtins.h"
#include "utils/memutils.h"
#include "utils/snapmgr.h"
#include "utils/timestamp.h"
}

#include "bgworkers/replication/apply/adjusted_rows.h"
#include "bgworkers/replication/apply/apply_copy.h"
#include "bgworkers/replication/apply/apply_gang.h"
#include "bgworkers/replication/apply/apply_kept.h"
#include "bgworkers/replication/apply/apply_references.h"
#include "bgworkers/replication/apply/apply_state.h"
#include "bgworkers/replication/apply/contested_rows.h"
#include "bgworkers/replication/apply/displaced_keyless.h"
#include "bgworkers/replication/apply/displaced_rows.h"
#include "bgworkers/replication/apply/late_actions.h"
#include "bgworkers/replication/apply/missing_rows.h"
#include "bgworkers/replication/apply/outdated_sites.h"
#include "bgworkers/replication/apply/restricted_references.h"
#include "bgworkers/replication/apply/row_memory.h"
#include "bgworkers/replication/apply/subtransaction.h"
#include "bgworkers/replication/spi_work.h"
#include "bgworkers/replication/stream_status.h"
#include "pgcommon/stopwatch.h"
#include "pgcommon/boundary.h"
#include "pgcommon/guard.h"

namespace pgquorum::replication::server {

namespace {

constexpr int64_t kRetryAfterErrorMs = 2'000;
// The stream stands still while rows are read. It then gets this many times as long.
constexpr int64_t kPauseFactor = 10;
constexpr uint64_t kMostAtATime = 1'000;

// Outlives errors.
struct ReturnPlan {
  const RowContest* contest = nullptr;
  std::vector<ReturnStep> steps;
  std::vector<std::size_t> given_up;
  std::vector<DisplacedKeyless> keyless;
};
ReturnPlan& Planned() {
  static auto* const plan = new ReturnPlan;
  return *plan;
}

// The last round through all of them. As long as nobody else has taken a transaction id since it
// began, nothing can have got out of the way of those that stayed.
struct Round {
  Solitude alone;     // since it began, but for what this worker has written in it
  bool again = true;  // something has moved
};
Round g_round;

void CountTransaction() {
  bool counts = g_round.alone.next != 0 && TransactionIdIsValid(GetTopTransactionIdIfAny());
  g_round.alone.next += counts ? 1 : 0;
}

// Another transaction was in the way, not a row.
bool MaySucceed(const std::string& sqlstate) {
  return sqlstate.compare(0, 2, "40") == 0 || sqlstate == "23505" || sqlstate == "55P03";
}

// Nothing references such a row, so it has no say in which others are shown.
void PlanKeylessReturns(ReturnPlan& plan) {
  List* rows = AllDisplacedKeyless();
  for (int i = 0; i < list_length(rows) && plan.keyless.size() < kMostAtATime; ++i) {
    const auto& row = *static_cast<DisplacedKeyless*>(list_nth(rows, i));
    bool returns = false;
    InRowMemory([&] { TryReadingRow([&] { returns = CanReturn(row); }); });
    if (returns) {
      pg::Boundary([&] { plan.keyless.push_back(row); });
    }
  }
}

// One worker is enough: that of the peer with the lowest number. Returns the next offset.
uint64_t MakePlan(uint64_t offset) {
  ReturnPlan& plan = Planned();
  plan.steps.clear();
  plan.given_up.clear();
  plan.keyless.clear();
  BeginWork();
  if (!Holds(psprintf("%u = (SELECT min(site_id) FROM pgquorum_internal.replication_site)",
                      g->site))) {
    EndWork();
    return 0;
  }
  if (offset == 0) {
    g_round = {LookAround(), false};
  }
  PushActiveSnapshot(GetLatestSnapshot());  // it shows all that has ended before the look
  plan.contest = &ReadContest(g->own_site, offset);
  PlanKeylessReturns(plan);
  PopActiveSnapshot();
  pg::Boundary([&] { plan.steps = PlanReturns(plan.contest->contenders, &plan.given_up); });
  for (std::size_t row : plan.given_up) {
    ExplainDisplaced(
        plan.contest->rows[row].table, KeyOfContender(plan.contest->contenders[row]),
        psprintf(
            "search limit: %d sets of referenced rows were tried, and each violates a unique index",
            kMostFamilies));
  }
  if (CatalogMayHaveRows("adjusted_row")) {  // a migration drops row metadata, as does leaving
    SPI_execute(
        "DELETE FROM pgquorum_internal.adjusted_row WHERE ctid IN ("
        "SELECT ctid FROM pgquorum_internal.adjusted_row a WHERE NOT EXISTS ("
        "SELECT FROM pgquorum_internal.row_state s"
        " WHERE s.relation = a.relation AND s.key = a.key) FOR UPDATE SKIP LOCKED)",
        false, 0);
  }
  EndWork();
  return plan.contest->has_more ? offset + kMaxContested : 0;
}

// As its own transaction would. The row keeps its stamp beside it if `transaction` has another.
void WriteRowAgain(const ApplyContext& transaction, const Contender& contender,
                   const ContestedRow& row) {
  const ApplyContext context{g->own_site, contender.stamp};
  bytea* key = KeyOfContender(contender);
  QueueReferences(ShowAgain(context, row.table, key).checks);
  ForgetAdjusted(row.table, key);
  if (!row.deleted) {
    ConfirmStamp(context, row.table, key, contender.stamp != transaction.stamp);
  }
}

void BeginReturn(const Stamp& stamp) {
  AwaitGang();
  RepOriginId origin = OriginOf(stamp.origin ? stamp.origin.site.value() : g->own_site);
  replorigin_session_origin = origin;
  replorigin_session_origin_timestamp = static_cast<TimestampTz>(stamp.hlc.value());
  replorigin_session_origin_lsn = InvalidXLogRecPtr;  // no position is moved
  StartTransactionCommand();
}

void CommitReturn() {
  CountTransaction();
  CommitTransactionCommand();
  g_round.again = true;
  g->local_end = XactLastCommitEnd;
}

// The plan was made without locks. Whatever has changed since then raises an error.
void TakeStep(const ReturnStep& step) {
  const RowContest& contest = *Planned().contest;
  const Stamp& stamp = contest.contenders[(step.write.empty() ? step.leave : step.write)[0]].stamp;
  BeginReturn(stamp);
  const ApplyContext context{
      .own_site = g->own_site, .stamp = stamp, .planned = !step.write.empty()};
  for (std::size_t row : step.leave) {
    if (step.write.empty() && contest.rows[row].wrongly_cleared) {
      // Its foreign key then displaces it, with the values as they were written.
      WriteRowAgain(context, contest.contenders[row], contest.rows[row]);
    } else {
      DisplaceVersion(context, contest.rows[row].table, KeyOfContender(contest.contenders[row]),
                      contest.rows[row].writer);
    }
  }
  for (std::size_t row : step.write) {
    NoteProgress();
    WriteRowAgain(context, contest.contenders[row], contest.rows[row]);
  }
  SettleReferences(context);
  for (std::size_t row : step.write) {
    RequireInTable(contest.rows[row].table, KeyOfContender(contest.contenders[row]),
                   !contest.rows[row].deleted);
  }
  CommitReturn();
}

// After an error all rows stay where they are.
template <typename F>
const Status& TryInRound(F work) {
  static Status status;
  static std::string logged;
  MemoryContext memory = CurrentMemoryContext;
  status = pg::Try(work);
  replorigin_session_origin = InvalidRepOriginId;
  if (!status.ok()) {
    CountTransaction();
    g_round.again = g_round.again || MaySucceed(status.sqlstate());
    AbortOutOfAnyTransaction();
    ForgetReferences();
    if (!MaySucceed(status.sqlstate()) && status.sqlstate() != logged) {
      logged = status.sqlstate();
      ereport(LOG,
              (errmsg("pgquorum: displaced rows could not return: %s", status.message().c_str())));
    }
  }
  MemoryContextSwitchTo(memory);
  return status;
}

// Returns whether the row is back. If it cannot be for another cause than other rows, the view says
// so.
template <typename F>
bool TryReturn(Oid table, std::string_view key, F work) {
  const Status& status = TryInRound(work);
  if (!status.ok() && !MaySucceed(status.sqlstate())) {
    TryInRound([&] {
      BeginOwnWork();
      ExplainDisplaced(table, cstring_to_text_with_len(key.data(), static_cast<int>(key.size())),
                       psprintf("it cannot return: %s", status.message().c_str()));
      EndWork();
    });
  }
  return status.ok();
}

}  // namespace

void ReturnDisplaced() {
  static Stopwatch since_try;
  static int64_t pause_ms = 0;
  static uint64_t passed = 0;
  if (g->in_transaction) {
    return;
  }
  for (auto* task : {WatchPeerRelease, ConfirmPeerIsApplied, RunLateActions, ShareRestrictions}) {
    TryInRound(task);
  }
  if (!since_try.HasRun(pause_ms) || (passed == 0 && !g_round.again && StillAlone(g_round.alone))) {
    return;
  }
  since_try.Start();
  replorigin_session_origin = InvalidRepOriginId;
  if (!TryInRound([] { passed = MakePlan(passed); }).ok()) {
    pause_ms = kRetryAfterErrorMs;
    return;
  }
  pause_ms = kPauseFactor * since_try.ElapsedUs() / 1'000;
  uint64_t taken = 0;
  for (const ReturnStep& step : Planned().steps) {
    const RowContest& contest = *Planned().contest;
    const std::size_t first = (step.write.empty() ? step.leave : step.write)[0];
    if (TryReturn(contest.rows[first].table, contest.contenders[first].key,
                  [&] { TakeStep(step); }) &&
        ++taken == kMostAtATime) {
      break;
    }
  }
  for (const DisplacedKeyless& row : Planned().keyless) {
    TryReturn(row.table, {reinterpret_cast<const char*>(row.id.data()), row.id.size()}, [&] {
      BeginReturn(RankOf(row.written));
      ReturnKeyless(row);
      CommitReturn();
    });
  }
}

}  // namespace pgquorum::replication::server
