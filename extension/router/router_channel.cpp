#include "extension/router/router_channel.h"

#include "pgcommon/port.h"

extern "C" {
#include "miscadmin.h"
#include "pgstat.h"
#include "storage/ipc.h"
#include "storage/latch.h"
#include "storage/sinval.h"
#include "utils/memutils.h"
}

#include "extension/hooks/messages.h"
#include "pgcommon/postmaster.h"
#include "pgcommon/shmem.h"

namespace pgquorum::router::server {
namespace {

constexpr uint64_t kShutdownCheckNs = 1'000'000'000;

std::optional<std::string_view> ReadBody() {
  static StringInfoData body = {};
  if (body.data == nullptr) {
    MemoryContext caller = MemoryContextSwitchTo(TopMemoryContext);
    initStringInfo(&body);
    MemoryContextSwitchTo(caller);
  }
  if (pq_getmessage(&body, PQ_LARGE_MESSAGE_LIMIT) != 0) {
    return std::nullopt;
  }
  return std::string_view(body.data, static_cast<std::size_t>(body.len));
}

}  // namespace

void SendToRouter(std::string_view body) {
  hooks::PassMessage(hooks::MessageFilter::kRouter, kControlMessage, body.data(), body.size());
}

std::string_view ReadCommand() {
  pq_startmsgread();
  const std::optional<std::string_view> body = pq_getbyte() == 'd' ? ReadBody() : std::nullopt;
  if (!body) {
    proc_exit(0);
  }
  return *body;
}

std::optional<std::string_view> PollRequest() {
  unsigned char type = 0;
  pq_startmsgread();
  const int available = pq_getbyte_if_available(&type);
  if (available == 0) {
    pq_endmsgread();
    return "";
  }
  return available > 0 && type == kControlMessage ? ReadBody() : std::nullopt;
}

void WaitForRouter(long timeout_ms) {
  static uint64_t shutdown_check_ns = 0;
  if (const uint64_t now = shmem::BootTimeNs(); now >= shutdown_check_ns) {
    shutdown_check_ns = now + kShutdownCheckNs;
    if (pg::PostmasterIsStopping()) {
      proc_exit(0);
    }
  }
  pq_flush();
  WaitLatchOrSocket(MyLatch, WL_LATCH_SET | WL_SOCKET_READABLE | WL_TIMEOUT | WL_EXIT_ON_PM_DEATH,
                    MyProcPort->sock, timeout_ms, PG_WAIT_EXTENSION);
  ResetLatch(MyLatch);
  ClientConnectionLost = false;  // PollRequest() tells the caller
  CHECK_FOR_INTERRUPTS();
  if (catchupInterruptPending) {
    ProcessCatchupInterrupt();
  }
}

void Pause(long timeout_ms) {
  WaitLatch(MyLatch, WL_LATCH_SET | WL_TIMEOUT | WL_EXIT_ON_PM_DEATH, timeout_ms,
            PG_WAIT_EXTENSION);
  ResetLatch(MyLatch);
  CHECK_FOR_INTERRUPTS();
}

}  // namespace pgquorum::router::server
