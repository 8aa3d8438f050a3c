#include "extension/boot/stop_request.h"

#include <array>
#include <csignal>

#include "pgcommon/own_signal.h"

namespace pgquorum::boot {

namespace {

constexpr std::array kShutdownSignals = {SIGTERM, SIGINT, SIGQUIT};

volatile std::sig_atomic_t g_stop_requested = 0;
std::array<void (*)(int), NSIG> g_postmaster_handlers = {};

void NoteSender(const siginfo_t& info) {
  if (!IsOwnSignal(info)) {
    g_stop_requested = 1;
  }
}

void OnShutdownSignal(int signal, siginfo_t* info, void* /*context*/) {
  NoteSender(*info);
  g_postmaster_handlers[signal](signal);
}

}  // namespace

sigset_t ShutdownSignals() {
  sigset_t signals;
  sigemptyset(&signals);
  for (const int signal : kShutdownSignals) {
    sigaddset(&signals, signal);
  }
  return signals;
}

void WatchStopRequests() {
  for (const int signal : kShutdownSignals) {
    struct sigaction action = {};
    sigaction(signal, nullptr, &action);
    g_postmaster_handlers[signal] = action.sa_handler;
    action.sa_sigaction = OnShutdownSignal;
    action.sa_flags |= SA_SIGINFO;
    sigaction(signal, &action, nullptr);
  }
}

bool StopRequested() {
  const sigset_t signals = ShutdownSignals();
  sigprocmask(SIG_BLOCK, &signals, nullptr);
  const timespec no_wait = {};
  siginfo_t info;
  while (sigtimedwait(&signals, &info, &no_wait) > 0) {
    NoteSender(info);
  }
  return g_stop_requested != 0;
}

}  // namespace pgquorum::boot
