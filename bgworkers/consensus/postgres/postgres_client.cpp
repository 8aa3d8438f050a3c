#include "bgworkers/consensus/postgres/postgres_client.h"

#include "pgcommon/pg.h"

extern "C" {
#include "storage/latch.h"
#include "storage/proc.h"
#include "utils/wait_event.h"
}

#include "pgcommon/shmem.h"

namespace pgquorum::consensus {
namespace {

constexpr uint64_t kSendPatienceNs = 800'000'000;
constexpr uint64_t kDisconnectPatienceNs = 200'000'000;
constexpr long kPollMs = 1;

template <typename Condition>
void PollUntil(uint64_t patience_ns, Condition condition) {
  const uint64_t deadline = shmem::BootTimeNs() + patience_ns;
  while (!condition() && shmem::BootTimeNs() < deadline) {
    WaitLatch(nullptr, WL_TIMEOUT | WL_EXIT_ON_PM_DEATH, kPollMs, PG_WAIT_EXTENSION);
  }
}

}  // namespace

void AwaitResultDelivered(int32_t procno) {
  const volatile PGPROC* backend = GetPGProcByNumber(procno);
  // The latch has an owner exactly while a process uses the entry.
  const int pid = backend->procLatch.owner_pid;
  const auto gone = [&] { return pid == 0 || backend->procLatch.owner_pid != pid; };
  PollUntil(kSendPatienceNs,
            [&] { return gone() || backend->wait_event_info == WAIT_EVENT_CLIENT_READ; });
  PollUntil(kDisconnectPatienceNs, gone);
}

}  // namespace pgquorum::consensus
