#include "bgworkers/replication/apply/apply_member.h"

#include <string>
#include <string_view>

#include "multimaster/change/batch.h"

#include "bgworkers/replication/apply/apply_state.h"

extern "C" {
#include "access/xact.h"
#include "miscadmin.h"
#include "pgstat.h"
#include "postmaster/bgworker.h"
#include "postmaster/interrupt.h"
#include "storage/dsm.h"
#include "storage/ipc.h"
#include "storage/latch.h"
#include "storage/shm_mq.h"
#include "utils/guc.h"
#include "utils/memutils.h"
#include "utils/wait_event.h"
}

#include "bgworkers/replication/apply/apply_transaction.h"
#include "bgworkers/replication/apply/apply_turns.h"
#include "bgworkers/replication/apply/apply_worker.h"
#include "bgworkers/replication/database_worker.h"
#include "pgcommon/guard.h"

namespace pgquorum::replication::server {

namespace {

constexpr long kRetryMs = 1'000;

Order g_order;
std::string_view g_records;
bool g_in_trouble = false;

void Run() {
  std::string_view records = g_records;
  std::string_view record;
  while (TakeFromBatch(records, record)) {
    TakeRecord(record);
  }
  if (g->in_transaction) {
    ereport(ERROR, (errcode(ERRCODE_PROTOCOL_VIOLATION),
                    errmsg("a transaction of site %u has no end", g->site)));
  }
}

// It is the oldest one. What is in its rows is looked at one by one; locks have cut a circle here.
void TryAgainAfter(const Status& status) {
  if (!NoteApplyFailure(status) && status.sqlstate().substr(0, 2) != "40") {
    if (!g_in_trouble) {
      ereport(LOG, (errmsg("pgquorum: replication from site %u: %s", g->site,
                           status.ToString().c_str())));
    }
    g_in_trouble = true;
    NoteTrouble(status.ToString().c_str());
    PauseApplying(kRetryMs);
  }
}

// What fails before its turn may have missed something that those in front of it bring: it runs
// again when it is the oldest. What fails then fails as it would without other processes.
void RunUntilDone() {
  static Status status;
  g->number = g_order.number;
  AwaitCommitOf(g_order.after, false);
  while (true) {
    bool oldest = NewestCommitted() + 1 == g->number;
    status = pg::Try([] { Run(); });
    if (status.ok()) {
      break;
    }
    GiveUpTransaction();
    g->activity.conflicts = 0;  // it meets them again
    ++g->activity.repeats;
    MemoryContextSwitchTo(TopMemoryContext);
    if (oldest) {
      TryAgainAfter(status);
    } else {
      AwaitCommitOf(g->number - 1, false);
    }
  }
  if (g_in_trouble) {
    g_in_trouble = false;
    NoteTrouble("");
  }
  ShareActivity();
}

}  // namespace

void RunApplier(Datum segment_handle) {
  MemberStart start;
  memcpy(&start, MyBgworkerEntry->bgw_extra, sizeof(start));
  BeginApplying(start.site);
  g->applier = true;
  g->own_site = start.own_site;
  g->origin = start.origin;
  dsm_segment* segment = dsm_attach(DatumGetUInt32(segment_handle));
  shm_toc* contents =
      segment == nullptr ? nullptr : shm_toc_attach(kGangMagic, dsm_segment_address(segment));
  if (contents == nullptr) {
    proc_exit(0);  // the worker has ended already
  }
  dsm_pin_mapping(segment);
  auto* turns = static_cast<Turns*>(shm_toc_lookup(contents, kTurnsKey, false));
  auto* memory =
      static_cast<shm_mq*>(shm_toc_lookup(contents, kFirstQueue + start.place - 1, false));
  shm_mq_set_receiver(memory, MyProc);
  shm_mq_handle* queue = shm_mq_attach(memory, segment, nullptr);
  EnterTurns(turns, start.place);
  while (true) {
    MemoryContextSwitchTo(TopMemoryContext);
    Size size = 0;
    void* message = nullptr;
    if (shm_mq_receive(queue, &size, &message, false) != SHM_MQ_SUCCESS) {
      proc_exit(0);
    }
    if (ConfigReloadPending) {
      ConfigReloadPending = false;
      ProcessConfigFile(PGC_SIGHUP);
    }
    memcpy(&g_order, message, sizeof(g_order));
    g_records = {static_cast<const char*>(message) + sizeof(g_order), size - sizeof(g_order)};
    RunUntilDone();
  }
}

}  // namespace pgquorum::replication::server
