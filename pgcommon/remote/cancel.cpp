// Before libpq 17, a cancel can only be sent by PQcancel(), which waits for a frozen server without
// end and ignores signals. It is async-signal-safe, so a child process can call it.
#include "pgcommon/remote/cancel.h"

extern "C" {
#include "miscadmin.h"
#include "storage/pmsignal.h"
}

#include <poll.h>
#include <sys/prctl.h>
#include <sys/wait.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <csignal>

#include "pgcommon/stopwatch.h"

namespace pgquorum::remote {
namespace {

constexpr int kLongestNapMs = 50;

// Returns the child's pid, or -1.
pid_t StartCancel(PGconn* connection) {
  PGcancel* cancel = PQgetCancel(connection);
  sigset_t all;
  sigset_t before;
  sigfillset(&all);
  sigprocmask(SIG_SETMASK, &all, &before);  // the child must not run the server's handlers
  const pid_t child = fork();               // lint: allow(process) it runs no program
  if (child == 0) {
    prctl(PR_SET_PDEATHSIG, SIGKILL);
    std::array<char, 256> ignored = {};
    _exit(getppid() == MyProcPid && PQcancel(cancel, ignored.data(), ignored.size()) == 1 ? 0 : 1);
  }
  sigprocmask(SIG_SETMASK, &before, nullptr);
  PQfreeCancel(cancel);
  return child;
}

}  // namespace

bool SendCancel(PGconn* connection, long timeout_ms) {
  const pid_t child = StartCancel(connection);
  if (child < 0) {
    return false;
  }
  const auto waited = replication::server::Stopwatch::Started();
  int status = 0;
  // A backend has no handler for SIGCHLD, so nothing sets its latch.
  for (int nap_ms = 1; !waited.HasRun(timeout_ms) && ProcDiePending == 0 && PostmasterIsAlive();
       nap_ms = std::min(2 * nap_ms, kLongestNapMs)) {
    poll(nullptr, 0, nap_ms);
    if (const pid_t ended = waitpid(child, &status, WNOHANG); ended != 0) {
      return ended == child && status == 0;
    }
  }
  kill(child, SIGKILL);
  while (waitpid(child, &status, 0) < 0 && errno == EINTR) {
  }
  return false;
}

}  // namespace pgquorum::remote
