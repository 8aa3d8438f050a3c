#include "bgworkers/archive/archiver_process.h"

extern "C" {
#include "miscadmin.h"
#include "postmaster/interrupt.h"
#include "storage/ipc.h"
#include "storage/latch.h"
#include "storage/proc.h"
#include "storage/procsignal.h"
#include "utils/guc.h"
#include "utils/timestamp.h"
#include "utils/wait_event.h"
}

#include "pgcommon/postmaster.h"
#include "pgcommon/shmem.h"

namespace pgquorum::archiver {
namespace {

constexpr long kLookMs = 100;
// A standby's archiver may start before the worker.
constexpr int kWorkerStartMs = 5000;

bool g_worker_seen = false;
int g_only_worker = 0;

const shared::WorkerLink* Worker() {
  const shared::Root* root = shmem::Attach();
  const int pid = root == nullptr ? 0 : root->worker.pid.load();
  const bool runs = pid != 0 && (g_only_worker == 0 || pid == g_only_worker);
  g_worker_seen = g_worker_seen || runs;
  return runs ? &root->worker : nullptr;
}

bool WorkerIsGone() {
  return Worker() == nullptr &&
         (g_worker_seen ||
          TimestampDifferenceExceeds(MyStartTimestamp, GetCurrentTimestamp(), kWorkerStartMs));
}

}  // namespace

void HandleInterrupts() {
  // A shutdown signals all workers at once, but the consensus worker still has WAL to archive.
  if ((ShutdownRequestPending && !(g_only_worker != 0 && pg::PostmasterIsStopping())) ||
      WorkerIsGone()) {
    proc_exit(0);
  }
  if (ProcSignalBarrierPending) {
    ProcessProcSignalBarrier();
  }
  if (ConfigReloadPending) {
    ConfigReloadPending = false;
    ProcessConfigFile(PGC_SIGHUP);
  }
}

void Wait(pgsocket socket) {
  HandleInterrupts();
  const int readable = socket == PGINVALID_SOCKET ? 0 : WL_SOCKET_READABLE;
  WaitLatchOrSocket(MyLatch, WL_LATCH_SET | WL_TIMEOUT | WL_EXIT_ON_PM_DEATH | readable, socket,
                    kLookMs, PG_WAIT_EXTENSION);
  ResetLatch(MyLatch);
}

void EndWithWorker(int pid) {
  g_only_worker = pid;
  g_worker_seen = true;
}

void WakeWorker() {
  if (const shared::WorkerLink* worker = Worker()) {
    SetLatch(&ProcGlobal->allProcs[worker->procno.load()].procLatch);
  }
}

}  // namespace pgquorum::archiver
