#include "bgworkers/replication/apply/apply_gang.h"

#include <deque>
#include <map>
#include <memory>
#include <set>
#include <string>
#include <vector>

#include "multimaster/change/batch.h"
#include "multimaster/stream/apply_scheduler.h"

#include "bgworkers/replication/apply/apply_state.h"

extern "C" {
#include "miscadmin.h"
#include "postmaster/bgworker.h"
#include "replication/origin.h"
#include "storage/dsm.h"
#include "storage/ipc.h"
#include "storage/latch.h"
#include "storage/proc.h"
#include "storage/shm_mq.h"
#include "utils/guc.h"
#include "utils/memutils.h"
#include "utils/timestamp.h"
}

#include "bgworkers/replication/apply/apply_keys.h"
#include "bgworkers/replication/apply/apply_member.h"
#include "bgworkers/replication/apply/apply_transaction.h"
#include "bgworkers/replication/apply/apply_turns.h"
#include "bgworkers/replication/settings.h"
#include "pgcommon/stopwatch.h"
#include "pgcommon/boundary.h"
#include "pgcommon/worker.h"

namespace pgquorum::replication::server {

namespace {

constexpr std::size_t kQueueBytes = std::size_t{1} << 20;
constexpr std::size_t kLargeBytes = kQueueBytes / 4;  // such a transaction is applied here
constexpr long kCheckMs = 500;
constexpr std::size_t kNotedTogether = 16;  // commits, when there are more behind them
// Handing a transaction out costs about this much, in µs; those that take less are applied here.
constexpr double kWorthHandingOut = 200;
constexpr double kLongest = 10 * kWorthHandingOut;  // one that waited long is not the rule
constexpr double kWeight = 1.0 / 16;                // of the newest, in the average
constexpr int kHandedOut = 500;                     // before that is looked at again

struct Member {
  BackgroundWorkerHandle* handle = nullptr;
  shm_mq_handle* queue = nullptr;
  std::size_t bytes = 0;  // under way
};

struct Table {
  std::string record;  // its newest description
  std::vector<Reference> references;
};

// A transaction that was handed out and has not been seen committed.
struct Given {
  uint64_t end;  // position behind it
  int member;
  std::size_t bytes;
};

// An error jumps over frames, never over this.
struct Gang {
  Turns* turns = nullptr;
  int count = 0;
  Member members[kMaxAppliers];
  ApplyScheduler scheduler{{}, 0};
  uint64_t newest = 0;  // number
  std::deque<Given> given;
  std::map<uint32_t, Table> tables;
  Stopwatch since_check;

  // Transactions are quick: the worker applies them as it does without a gang.
  bool idle = false;
  int to_hand_out = kHandedOut;
  double usual_us = 0;  // time that one takes here
  Stopwatch since_begin;

  // The transaction that is being put together.
  std::string records;
  std::vector<uint64_t> keys;    // of rows that it writes
  std::vector<uint64_t> needed;  // of rows that these refer to
  std::set<uint32_t> described;  // tables
  uint64_t end = 0;
  bool complete = false;
  bool here = false;  // it is large: with a number, as it follows some that were handed out
};
Gang* g_gang = nullptr;

// ---- processes ---------------------------------------------------------------------------------

// A worker that begins after this one must not meet them.
void EndMembers(int, Datum) {
  for (int i = 0; i < g_gang->count; ++i) {
    TerminateBackgroundWorker(g_gang->members[i].handle);
  }
  for (int i = 0; i < g_gang->count; ++i) {
    WaitForBackgroundWorkerShutdown(g_gang->members[i].handle);
  }
}

bool StartMember(dsm_segment* segment, shm_toc* contents, int i) {
  shm_mq* memory = shm_mq_create(shm_toc_allocate(contents, kQueueBytes), kQueueBytes);
  shm_toc_insert(contents, kFirstQueue + static_cast<uint64_t>(i), memory);
  shm_mq_set_sender(memory, MyProc);
  BackgroundWorker worker = pg::Helper("pgquorum_replication", "pgquorum_replication_applier_main",
                                       "pgquorum replication applier");
  snprintf(worker.bgw_name, BGW_MAXLEN, "pgquorum replication applier %d of site %d", i + 1,
           g->site);
  worker.bgw_main_arg = UInt32GetDatum(dsm_segment_handle(segment));
  MemberStart start = {MyDatabaseId, g->site, g->own_site, static_cast<uint16_t>(i + 1), g->origin};
  memcpy(worker.bgw_extra, &start, sizeof(start));
  Member& member = g_gang->members[i];
  if (!RegisterDynamicBackgroundWorker(&worker, &member.handle)) {
    return false;
  }
  member.queue = shm_mq_attach(memory, segment, member.handle);
  return true;
}

[[noreturn]] void EndWithMember() {
  ereport(FATAL, (errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
                  errmsg("a parallel apply worker for site %u has exited", g->site)));
}

// What one that has ended was to apply will not be applied, and all later ones wait for it.
void CheckMembers() {
  if (!g_gang->since_check.Lap(kCheckMs)) {
    return;
  }
  for (int i = 0; i < g_gang->count; ++i) {
    pid_t pid = 0;
    if (GetBackgroundWorkerPid(g_gang->members[i].handle, &pid) == BGWH_STOPPED) {
      EndWithMember();
    }
  }
}

// ---- one transaction ---------------------------------------------------------------------------

// A transaction may change a table between two rows.
void RememberTable(std::string_view record) {
  Table* table = nullptr;
  uint32_t id = std::get<RelationRecord>(g->record).id;
  pg::Boundary([&] {
    table = &g_gang->tables[id];
    table->record = record;
    g_gang->described.erase(id);
  });
  FindReferences(g->relations.at(id), table->references);
}

void AddRow(const RelationRecord& relation, std::string_view record) {
  const auto& row = std::get<RowRecord>(g->record);
  const Table& table = g_gang->tables[relation.id];
  g_gang->keys.push_back(NumberOf(relation, row));
  for (const Reference& reference : table.references) {
    g_gang->needed.push_back(NumberOf(reference, row));
  }
  if (g_gang->described.insert(relation.id).second) {
    AddToBatch(table.record, g_gang->records);
  }
  AddToBatch(record, g_gang->records);
}

void PutFirst(std::string_view record) {
  g_gang->records.clear();
  g_gang->keys.clear();
  g_gang->needed.clear();
  g_gang->described.clear();
  AddToBatch(record, g_gang->records);
}

void BeginTransaction(std::string_view record) {
  g->skipping = g->begin.commit_lsn < g->taken;
  if (!g->skipping) {
    AwaitClock(static_cast<TimestampTz>(g->begin.stamp.hlc.value()));
    pg::Boundary([&] { PutFirst(record); });
  }
  g->in_transaction = true;
}

// It becomes too large to be handed out: what there is of it is applied here, the rest as it comes.
void ContinueHere() {
  AwaitGang();
  LeavePosition();
  g->number = ++g_gang->newest;
  pg::Boundary([] {
    PGQUORUM_CHECK(g_gang->scheduler.Submit(g->number, {}, true));
    g_gang->given.push_back({g->taken, -1, 0});
  });
  g_gang->here = true;
  std::string_view records = g_gang->records;
  std::string_view record;
  while (TakeFromBatch(records, record)) {
    TakeRecord(record);
  }
  std::string().swap(g_gang->records);
}

void FinishHere() {
  if (!g->in_transaction) {
    g_gang->here = false;
    g->number = 0;
    g->taken = Max(g->taken, g->applied);
    g_gang->given.back().end = g->taken;
  }
}

void EndTransaction(std::string_view record) {
  const auto& commit = std::get<CommitRecord>(g->record);
  if (g->headless && commit.end_lsn > g->taken) {
    ereport(ERROR, (errcode(ERRCODE_DATA_CORRUPTED),
                    errmsg("the beginning of a transaction of site %u is missing", g->site)));
  }
  g->in_transaction = g->headless = false;
  if (!g->skipping) {
    g_gang->end = commit.end_lsn;
    g_gang->complete = true;
    pg::Boundary([&] { AddToBatch(record, g_gang->records); });
  }
}

// Between two transactions. How long they take is seen only here: appliers disturb each other.
void ChooseWhoApplies() {
  if (g_gang->idle && g_gang->usual_us > kWorthHandingOut) {
    g_gang->idle = false;
    g_gang->to_hand_out = kHandedOut;
  } else if (!g_gang->idle && g_gang->to_hand_out <= 0) {
    AwaitGang();
    g_gang->idle = true;
    g_gang->usual_us = kWorthHandingOut * 0.9;  // the first slow one decides
  }
}

void NoteTimeHere() {
  if (std::holds_alternative<BeginRecord>(g->record)) {
    g_gang->since_begin.Start();
  } else if (!g->in_transaction) {
    double took = Min(static_cast<double>(g_gang->since_begin.ElapsedUs()), kLongest);
    g_gang->usual_us += (took - g_gang->usual_us) * kWeight;
    g->taken = Max(g->taken, g->applied);
  }
}

// Who runs what it waits for has it in its queue, and needs nobody to wake it; else the one with
// least to do.
int MemberFor(uint64_t after) {
  uint64_t committed = g_gang->scheduler.applied();
  if (after > committed && g_gang->given[after - committed - 1].member >= 0) {
    return g_gang->given[after - committed - 1].member;
  }
  int chosen = 0;
  for (int i = 1; i < g_gang->count; ++i) {
    chosen = g_gang->members[i].bytes < g_gang->members[chosen].bytes ? i : chosen;
  }
  return chosen;
}

void HandOut(uint64_t after, int chosen) {
  Member& member = g_gang->members[chosen];
  Order order{g_gang->newest, after};
  std::size_t bytes = sizeof(order) + g_gang->records.size();
  shm_mq_iovec parts[] = {{reinterpret_cast<const char*>(&order), sizeof(order)},
                          {g_gang->records.data(), g_gang->records.size()}};
  HOLD_INTERRUPTS();  // it has its number: it must get there
  shm_mq_result sent = shm_mq_sendv(member.queue, parts, lengthof(parts), false, true);
  RESUME_INTERRUPTS();
  if (sent != SHM_MQ_SUCCESS) {
    EndWithMember();
  }
  member.bytes += bytes;
  --g_gang->to_hand_out;
  g->taken = Max(g->taken, g_gang->end);
  pg::Boundary([&] { g_gang->given.push_back({g->taken, chosen, bytes}); });
}

// One applier is the worker itself.
int Wanted() {
  auto appliers = static_cast<int>(NumberSetting("pgquorum.replication_appliers"));
  return appliers <= 1 ? 0 : Min(appliers, kMaxAppliers);
}

}  // namespace

bool HasGang() {
  return g_gang != nullptr;
}

void EndIfGangChanges() {
  if (Wanted() != (HasGang() ? g_gang->count : 0)) {
    ereport(LOG, (errmsg("pgquorum: the number of parallel apply workers for site %u has changed",
                         g->site)));
    proc_exit(0);
  }
}

void StartGang() {
  int wanted = Wanted();
  if (wanted == 0) {
    return;
  }
  MemoryContext before = MemoryContextSwitchTo(TopMemoryContext);
  Size size = sizeof(Turns) + static_cast<Size>(wanted) * kQueueBytes + 4096;
  dsm_segment* segment = dsm_create(size, 0);
  dsm_pin_mapping(segment);
  shm_toc* contents = shm_toc_create(kGangMagic, dsm_segment_address(segment), size);
  auto* turns = static_cast<Turns*>(shm_toc_allocate(contents, sizeof(Turns)));
  InitializeTurns(turns);
  shm_toc_insert(contents, kTurnsKey, turns);
  EnterTurns(turns, 0);
  g_gang = new Gang;
  g_gang->turns = turns;
  before_shmem_exit(EndMembers, 0);
  while (g_gang->count < wanted && StartMember(segment, contents, g_gang->count)) {
    ++g_gang->count;
  }
  MemoryContextSwitchTo(before);
  if (g_gang->count < wanted) {
    ereport(FATAL,
            (errcode(ERRCODE_CONFIGURATION_LIMIT_EXCEEDED),
             errmsg("only %d of %d background workers are left to apply changes of site %u",
                    g_gang->count, wanted, g->site),
             errhint("Raise max_worker_processes, or lower pgquorum.replication_appliers.")));
  }
}

void GiveRecord(std::string_view record) {
  if (!g->in_transaction) {
    ChooseWhoApplies();
  } else if (record.size() > kLargeBytes && !g->skipping && !g_gang->here && !g_gang->idle) {
    ContinueHere();  // before it is copied
  }
  g_gang->here || g_gang->idle ? TakeRecord(record) : ReadRecord(record);
  if (std::holds_alternative<RelationRecord>(g->record)) {
    RememberTable(record);
  } else if (g_gang->here) {
    FinishHere();
  } else if (g_gang->idle) {
    NoteTimeHere();
  } else if (std::holds_alternative<BeginRecord>(g->record)) {
    BeginTransaction(record);
  } else if (std::holds_alternative<CommitRecord>(g->record)) {
    EndTransaction(record);
  } else if (!g->skipping) {
    const RelationRecord& table = TableOf(std::get<RowRecord>(g->record));
    pg::Boundary([&] { AddRow(table, record); });
    if (g_gang->records.size() > kLargeBytes) {
      ContinueHere();
    }
  }
}

bool GangTakesMore() {
  if (!g_gang->complete) {
    return true;
  }
  NoteGangsProgress();
  for (int i = 0; i < g_gang->count; ++i) {
    if (g_gang->members[i].bytes > kQueueBytes / 2) {
      return false;
    }
  }
  bool submitted = false;
  pg::Boundary([&] {
    submitted = g_gang->scheduler.Submit(g_gang->newest + 1, g_gang->keys, false, g_gang->needed);
  });
  if (!submitted) {
    return false;
  }
  LeavePosition();
  ++g_gang->newest;
  g_gang->complete = false;
  uint64_t after = g_gang->scheduler.After(g_gang->newest);
  HandOut(after, MemberFor(after));
  return true;
}

namespace {

// Others' changes move the position on as well.
void Rest() {
  if (g->applied < g->taken) {
    g->applied = g->taken;
    HoldPosition();
    replorigin_session_advance(g->applied, InvalidXLogRecPtr);
  }
}

}  // namespace

void NoteGangsProgress() {
  static char trouble[kTroubleBytes];
  uint64_t committed = NewestCommitted();
  while (g_gang->scheduler.applied() < committed) {
    const Given& oldest = g_gang->given.front();
    if (oldest.member >= 0) {
      g_gang->members[oldest.member].bytes -= oldest.bytes;
    }
    g->applied = Max(g->applied, oldest.end);
    g->activity_changed = true;
    pg::Boundary([] {
      g_gang->scheduler.Committed(g_gang->scheduler.applied() + 1);
      g_gang->given.pop_front();
    });
  }
  if (g_gang->given.empty()) {
    Rest();
  } else {
    WakeAtCommitOf(committed + Min((g_gang->given.size() + 1) / 2, kNotedTogether));
    CheckMembers();
  }
  g->local_end = Max(g->local_end, pg_atomic_read_u64(&g_gang->turns->local_end));
  CollectActivity();
  if (ReadTrouble(trouble)) {
    pg::Boundary([] { g->last_error = trouble; });
    SetState("retrying");
  } else if (!g_gang->idle && strcmp(g->state, "retrying") == 0) {
    g->last_error.clear();
  }
}

void AwaitGang() {
  if (HasGang()) {
    for (NoteGangsProgress(); !g_gang->given.empty(); NoteGangsProgress()) {
      PauseApplying(kCheckMs);
    }
    HoldPosition();
  }
}

void ForgetGiven() {
  g_gang->complete = false;
  if (g_gang->here) {
    g_gang->here = false;
    PassTurn(g->number, 0);
    g->number = 0;
  }
}

bool GangIsBusy() {
  return HasGang() && !g_gang->given.empty();
}

}  // namespace pgquorum::replication::server
