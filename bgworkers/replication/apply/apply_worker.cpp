// The worker that takes one peer's transactions and applies them: one for each peer and database.
//
// Exactly once: the position behind each transaction is committed with it (replication origin), and
// the stream is asked for from there. An error ends the transaction and the session; the next
// session starts at the same place. A transaction that fails for what is in it is then applied row
// by row, and the rows that fail become dead letters. So is one that keeps failing for any other
// reason.
#include "bgworkers/replication/apply/apply_worker.h"

#include <algorithm>
#include <string>
#include <utility>

#include "base/storage/errors.h"

#include "pgcommon/pg.h"

extern "C" {
#include "access/xact.h"
#include "access/xlog.h"
#include "libpq/pqformat.h"
#include "miscadmin.h"
#include "pgstat.h"
#include "postmaster/interrupt.h"
#include "replication/origin.h"
#include "replication/walreceiver.h"
#include "storage/ipc.h"
#include "storage/latch.h"
#include "utils/guc.h"
#include "utils/memutils.h"
#include "utils/timestamp.h"
#include "utils/wait_event.h"
}

#include "bgworkers/replication/apply/apply_batch.h"
#include "bgworkers/replication/apply/apply_copy.h"
#include "bgworkers/replication/apply/apply_gang.h"
#include "bgworkers/replication/apply/apply_log.h"
#include "bgworkers/replication/apply/apply_lost.h"
#include "bgworkers/replication/apply/apply_retry.h"
#include "bgworkers/replication/apply/apply_state.h"
#include "bgworkers/replication/apply/apply_transaction.h"
#include "bgworkers/replication/database_worker.h"
#include "bgworkers/replication/remote/peer_link.h"
#include "bgworkers/replication/apply/received.h"
#include "bgworkers/replication/send/standbys.h"
#include "pgcommon/stopwatch.h"
#include "bgworkers/replication/stream_status.h"
#include "pgcommon/compat.h"
#include "pgcommon/guard.h"

namespace pgquorum::replication::server {

Worker* g = nullptr;

namespace {

constexpr long kReportMs = 1'000;
constexpr long kReconnectMs = 1'000;
constexpr long kAcknowledgeMs = 5;  // while there is more to apply
// A stream that fails within this time is not called streaming again until it has lasted as long.
constexpr long kProbationMs = 1'500;

Stopwatch g_stream_age;
bool g_on_probation = false;

void Report(bool now) {
  if (!g->activity_changed || g->in_transaction || g->until != 0 || g->applier ||
      (!now && !g->since_reported.HasRun(kReportMs))) {
    return;
  }
  g->since_reported.Start();
  g->activity_changed = false;
  g->activity.state = g->state;
  g->activity.last_error = g->last_error.empty() ? nullptr : g->last_error.c_str();
  if (!ReportActivity(g->activity)) {
    ereport(LOG, (errmsg("pgquorum: site %u has left, its worker ends", g->site)));
    proc_exit(0);
  }
}

}  // namespace

void SetState(const char* state) {
  if (strcmp(g->state, state) != 0) {
    g->state = state;
    g->activity_changed = true;
    Report(true);
  }
}

namespace {

void Pause(long ms) {
  WaitLatch(MyLatch, WL_LATCH_SET | WL_TIMEOUT | WL_EXIT_ON_PM_DEATH, ms, PG_WAIT_EXTENSION);
  ResetLatch(MyLatch);
  CHECK_FOR_INTERRUPTS();
}

// ---- what the peer is told ---------------------------------------------------------------------

// What was acknowledged does not come again, so it must survive a failover inside of this site.
// Neither commits nor the stream wait for the standbys: a position is remembered, and may be told
// once they have the log up to there.
XLogRecPtr WhatSurvives() {
  static XLogRecPtr applied = 0;
  static XLogRecPtr end = 0;  // of the log, when that was applied
  XLogRecPtr surviving = SurvivingEnd();
  if (surviving >= g->local_end) {
    end = 0;
    return g->applied;
  }
  XLogRecPtr survives = g->told;
  if (end == 0 || surviving >= end) {
    survives = end == 0 ? survives : Max(survives, applied);
    applied = g->applied;
    end = g->local_end;
  }
  return survives;
}

// Applying stands still for each flush. Far behind, nobody notices a tenth more.
int PauseBetweenFlushesMs() {
  auto committed = static_cast<TimestampTz>(g->begin.stamp.hlc.value());
  long behind_ms = TimestampDifferenceMilliseconds(committed, GetCurrentTimestamp());
  return static_cast<int>(std::clamp(behind_ms / 10, kAcknowledgeMs, kReportMs / 10));
}

// One flush for all that was applied since the last: nothing is acknowledged before it is durable.
void Acknowledge(bool more) {
  static Stopwatch since_flush;
  bool due = g->since_told.HasRun(kReportMs);
  if (!due && (g->applied == g->told || (more && !since_flush.HasRun(PauseBetweenFlushesMs())))) {
    return;
  }
  since_flush.Start();
  if (g->local_end != 0) {
    XLogFlush(g->local_end);
  }
  if (!g->link.is_open()) {
    return;
  }
  XLogRecPtr applied = WhatSurvives();
  if (!due && applied == g->told) {
    return;
  }
  // A batch that ends inside of a transaction brings others, and does not say where they end.
  g->received = Max(g->received, g->applied);
  StringInfoData out;
  initStringInfo(&out);
  pq_sendbyte(&out, 'r');
  pq_sendint64(&out, g->received);
  pq_sendint64(&out, Max(g->durable, applied));
  pq_sendint64(&out, applied);
  pq_sendint64(&out, std::min(g->local_end, SurvivingEnd()));
  bool sent = g->link.PutCopyData(out);
  pfree(out.data);
  if (!sent) {
    ereport(ERROR, (errcode(ERRCODE_CONNECTION_FAILURE),
                    errmsg("could not acknowledge to site %u", g->site)));
  }
  g->told = applied;
  g->since_told.Start();
}

}  // namespace

void ReportWhenDue() {
  Report(false);
  if (g->link.is_open() && g->since_told.HasRun(kReportMs)) {
    Acknowledge(true);  // a batch of slow transactions is no stall
  }
}

void PauseApplying(long ms) {
  Pause(ms);
  Acknowledge(false);
}

namespace {

// ---- a session ---------------------------------------------------------------------------------

void TakeWhatCame() {
  while (MayReceive()) {
    int length = g->link.GetCopyData(&g->message);
    if (length == 0) {
      return;
    }
    if (length < 0) {
      ereport(ERROR,
              (errcode(ERRCODE_CONNECTION_FAILURE), errmsg("the stream of site %u ended", g->site),
               errdetail_internal("%s", pchomp(PQresultErrorMessage(g->link.result())))));
    }
    g->since_heard.Start();
    TakeMessage(length);
    PQfreemem(g->message);
    g->message = nullptr;
    CHECK_FOR_INTERRUPTS();
  }
}

// Only after looking at what has come while something was applied, however long that took.
void CheckPeerIsHeard() {
  if (wal_receiver_timeout > 0 && MayReceive() && g->since_heard.HasRun(wal_receiver_timeout)) {
    ereport(ERROR, (errcode(ERRCODE_CONNECTION_FAILURE),
                    errmsg("no message from site %u within wal_receiver_timeout", g->site)));
  }
}

// Parallel apply workers make progress only when they commit.
void NoteStreamStatus() {
  static XLogRecPtr applied = 0;
  if (std::exchange(applied, g->applied) != g->applied || !GangIsBusy()) {
    NoteProgress();
  }
  if (!g->link.is_open()) {
    return;
  }
  const char* decoder = g->link.Parameter(kDecoderStallParameter);
  if (MayReceive() && g->since_heard.HasRun(kStallMs)) {
    NoteStall("no message comes from that site");
  } else if (decoder != nullptr && decoder[0] != '\0') {
    NoteStall(psprintf("at that site, %s", decoder));
  } else {
    ClearStall();
  }
}

// `more`: something is left to apply, so only looks.
void AwaitPeer(bool more) {
  if (!more && !MayReceive()) {
    Pause(kAcknowledgeMs);
  }
  CHECK_FOR_INTERRUPTS();
  bool soon = GangIsBusy() || g->told != g->applied;  // standbys lack something
  if (MayReceive() && !g->link.AwaitInput(more ? 0 : soon ? kAcknowledgeMs : kReportMs)) {
    ereport(ERROR, (errcode(ERRCODE_CONNECTION_FAILURE),
                    errmsg("the connection to site %u was lost", g->site)));
  }
}

// The manager restarts this worker for a copy, but misses one that is asked for within a second of
// the last.
void EndIfCopyIsWanted() {
  static Stopwatch since_look;
  if (g->until == 0 && since_look.Lap(kReportMs) && FullCopyIsPending()) {
    proc_exit(0);
  }
}

[[noreturn]] void Stream(MemoryContext memory) {
  g_stream_age.Start();
  while (true) {
    MemoryContextSwitchTo(memory);  // the end of a transaction leaves another
    TakeWhatCame();
    CheckPeerIsHeard();
    NoteStreamStatus();
    bool more = ApplyReceived();
    if (ConfigReloadPending) {
      ConfigReloadPending = false;
      ProcessConfigFile(PGC_SIGHUP);
      EndIfGangChanges();
    }
    if (HasGang()) {
      NoteGangsProgress();
    }
    Acknowledge(more || GangIsBusy());
    KeepUpReceived();
    if (!g->in_transaction) {
      MemoryContextReset(memory);
      if (g_on_probation && g_stream_age.HasRun(kProbationMs)) {
        g_on_probation = false;
        g->last_error.clear();
      }
      if (g->last_error.empty()) {
        SetState("streaming");
      }
      Report(false);
      RetryDeadLetters();
      EndIfCopyIsWanted();
    }
    if (g->until != 0) {
      WatchKeeper(more || GangIsBusy());
    }
    AwaitPeer(more);
  }
}

void Session() {
  static MemoryContext memory =
      AllocSetContextCreate(TopMemoryContext, "pgquorum session", ALLOCSET_DEFAULT_SIZES);
  MemoryContextReset(memory);
  MemoryContextSwitchTo(memory);
  if (g->until != 0) {
    ConnectToKeeper();
    Stream(memory);
  }
  Connect();
  ClearStall();
  while (CopyIsPending()) {  // now that the slot there holds what is written from here on
    g->link.Close();
    CopyTables();
    MemoryContextSwitchTo(memory);
    Connect();
  }
  const bool retries = strcmp(g->state, "retrying") == 0;  // told until it has succeeded
  g_on_probation = g_on_probation && !retries;
  if (!retries && !g_on_probation) {
    g->last_error.clear();
  }
  Stream(memory);
}

bool SaysWhatIsWrong(const char* state) {
  return strcmp(state, kSlotLost) == 0 || strcmp(state, kClockAhead) == 0 ||
         strcmp(state, kDiverged) == 0;
}

// After an error: nothing of the transaction and of the session is left but what it said.
// Returns whether the transaction is now applied in another way.
bool CleanUp(const Status& status) {
  bool in_transaction = g->in_transaction && !g->skipping;
  GiveUpStream();
  if (status.sqlstate() == kErrDamaged && !g->writing) {
    DistrustReceived();
  }
  if (g->message != nullptr) {
    PQfreemem(g->message);
    g->message = nullptr;
  }
  g->link.Close();
  std::string().swap(g->parts);
  g->relations.clear();
  g->activity.repeats += in_transaction ? 1 : 0;
  g->last_error = status.ToString();
  g->activity_changed = true;
  if (!SaysWhatIsWrong(g->state)) {
    g->state = in_transaction ? "retrying" : "connecting";
  }
  return NoteApplyFailure(status);
}

[[noreturn]] void Loop() {
  static Status status;
  static std::string logged;
  while (true) {
    g_stream_age = {};
    status = pg::Try([] { Session(); });
    g_on_probation = !g_stream_age.HasRun(kProbationMs);
    const bool at_once = CleanUp(status);
    if (g->last_error != logged) {  // not the same line every second
      logged = g->last_error;
      ereport(LOG, (errmsg("pgquorum: replication from site %u: %s", g->site, logged.c_str())));
    }
    do {
      status = pg::Try([] {
        Report(true);
        RetryDeadLetters();
        ApplyWithoutPeer();  // what has come does not need the site that sent it
      });
    } while (!status.ok() && CleanUp(status));
    MemoryContextSwitchTo(TopMemoryContext);
    if (!at_once || !status.ok()) {
      Pause(kReconnectMs);
    }
  }
}

}  // namespace

void BeginApplying(uint16_t site) {
  g = new Worker;
  g->site = site;
  g->activity.site = site;
  BeginDatabaseWorker();
  SetConfigOption("session_replication_role", "replica", PGC_SUSET, PGC_S_OVERRIDE);
  // A commit is acknowledged after a flush; one flush serves many.
  SetConfigOption("synchronous_commit", "off", PGC_USERSET, PGC_S_OVERRIDE);
}

void RunApplyWorker(uint16_t site) {
  BeginApplying(site);
  ReadConfiguration();
  if (g->until == 0) {
    BeginStreamStage(StreamStage::kApply, site);
  }
  Report(true);  // replaces the state of the worker before
  StartGang();
  Loop();
}

}  // namespace pgquorum::replication::server
