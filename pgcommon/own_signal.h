// Tells the worker's signals to the postmaster from those of an administrator or a service manager.
// The server restarts in place only if nobody else has asked it to stop.
#pragma once

#include <signal.h>

namespace pgquorum {

inline constexpr int kOwnSignalValue = 0x7071;

// Like kill().
inline int SendOwnSignal(pid_t postmaster, int signal) {
  return sigqueue(postmaster, signal, sigval{.sival_int = kOwnSignalValue});
}

inline bool IsOwnSignal(const siginfo_t& info) {
  return info.si_code == SI_QUEUE && info.si_value.sival_int == kOwnSignalValue;
}

}  // namespace pgquorum
