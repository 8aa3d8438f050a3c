#include "bgworkers/consensus/watchdog_file.h"

#include <fcntl.h>
#include <linux/watchdog.h>
#include <poll.h>
#include <sys/ioctl.h>
#include <sys/stat.h>
#include <sys/sysmacros.h>
#include <unistd.h>

#include <cerrno>
#include <csignal>
#include <filesystem>

#include "base/storage/files.h"

#include "pgcommon/pg.h"
#include "pgcommon/postmaster.h"

extern "C" {
#include "postmaster/interrupt.h"
#include "storage/pmsignal.h"
}

namespace pgquorum::consensus {
namespace {

// Plain memory, because a signal handler reads it.
struct WatchdogState {
  volatile sig_atomic_t armed = 0;
  volatile sig_atomic_t fd = -1;
  char device[MAXPGPATH] = "";
  char marker[MAXPGPATH] = "";  // a symbolic link to the device while it may be armed
};
WatchdogState g_watchdog;

int OpenWatchdog() {
  return open(g_watchdog.device, O_WRONLY | O_CLOEXEC | O_NONBLOCK | O_NOCTTY);
}

void ForgetWatchdog() {
  if (g_watchdog.fd >= 0) {
    close(g_watchdog.fd);
  }
  g_watchdog.fd = -1;
  g_watchdog.armed = 0;
  unlink(g_watchdog.marker);
}

// Async-signal-safe.
bool MagicClose() {
  if (g_watchdog.fd < 0) {
    g_watchdog.fd = OpenWatchdog();
  }
  const bool written = write(g_watchdog.fd, "V", 1) == 1;
  ForgetWatchdog();
  return written;
}

// An immediate stop, which a demotion is too, and a crash both end the worker by SIGQUIT.
void DisarmAtImmediateStop(int signal_number) {
  if (g_watchdog.armed != 0 && GetQuitSignalReason() == PMQUIT_FOR_STOP) {
    MagicClose();
  }
  SignalHandlerForCrashExit(signal_number);
}

std::string WatchdogError(const char* verb, const std::string& path) {
  const int error = errno;
  return std::string("could not ") + verb + " \"" + path + "\": " + identity::ErrnoText(error);
}

std::string SetWatchdogTimeout(const std::string& path, uint32_t timeout_s) {
  struct stat info = {};
  if (fstat(g_watchdog.fd, &info) == 0 && S_ISFIFO(info.st_mode)) {
    const std::string line = "timeout=" + std::to_string(timeout_s) + "\n";
    return write(g_watchdog.fd, line.data(), line.size()) < 0 ? WatchdogError("write to", path)
                                                              : "";
  }
  watchdog_info support = {};
  if (ioctl(g_watchdog.fd, WDIOC_GETSUPPORT, &support) != 0) {
    ForgetWatchdog();  // nothing may be written to it
    return "\"" + path + "\" is no watchdog device";
  }
  if ((support.options & WDIOF_MAGICCLOSE) == 0) {
    return "\"" + path + "\" has no magic close: a crash of the server would disarm it";
  }
  int seconds = static_cast<int>(timeout_s);
  if (ioctl(g_watchdog.fd, WDIOC_SETTIMEOUT, &seconds) != 0) {
    return WatchdogError("set the timeout of", path);
  }
  if (seconds != static_cast<int>(timeout_s)) {
    return "the nearest timeout that \"" + path + "\" supports is " + std::to_string(seconds) +
           " s";
  }
  return "";
}

std::string CheckWatchdogPath(const std::string& path, struct stat& info) {
  if (path.empty()) {
    return "pgquorum.watchdog_device is not set";
  }
  if (path.front() != '/' || path.size() >= MAXPGPATH) {
    return "pgquorum.watchdog_device is no absolute path";
  }
  if (stat(path.c_str(), &info) != 0 || access(path.c_str(), W_OK) != 0) {
    return WatchdogError("write to", path);
  }
  const bool special = S_ISCHR(info.st_mode) || S_ISFIFO(info.st_mode);
  return special ? "" : "\"" + path + "\" is no watchdog device";
}

// Opening the device would arm it, so only sysfs is asked, as far as it is there.
std::string ProbeKernelWatchdog(const std::string& path, dev_t device) {
  const bool legacy = device == makedev(10, 130);  // another name of the first watchdog
  const std::string entry = legacy ? "/sys/class/watchdog/watchdog0"
                                   : "/sys/dev/char/" + std::to_string(major(device)) + ":" +
                                         std::to_string(minor(device));
  std::error_code unknown;
  if (std::filesystem::read_symlink(entry + "/subsystem", unknown).filename() != "watchdog" &&
      !unknown) {
    return "\"" + path + "\" is no watchdog device";
  }
  const Result<std::string> state = identity::ReadFile(entry + "/state");
  return state.ok() && state.value().starts_with("active")
             ? "another program holds \"" + path + "\""
             : "";
}

}  // namespace

WatchdogFile::WatchdogFile(const std::string& state_directory) {
  strlcpy(g_watchdog.marker, (state_directory + "/armed_watchdog").c_str(), MAXPGPATH);
  g_watchdog.armed = readlink(g_watchdog.marker, g_watchdog.device, MAXPGPATH - 1) > 0 ? 1 : 0;
  pqsignal(SIGQUIT, DisarmAtImmediateStop);
}

WatchdogFile::~WatchdogFile() {
  if (g_watchdog.armed != 0 && pg::PostmasterIsStopping()) {
    MagicClose();
  }
}

std::string WatchdogFile::Probe(const std::string& path) {
  struct stat info = {};
  if (std::string problem = CheckWatchdogPath(path, info); !problem.empty() || armed()) {
    return problem;
  }
  return S_ISFIFO(info.st_mode) ? ProbeReader(path, info) : ProbeKernelWatchdog(path, info.st_rdev);
}

std::string WatchdogFile::ProbeReader(const std::string& path, const struct stat& fifo) {
  struct stat held = {};
  pollfd state = {probed_fifo_.get(), 0, 0};
  if (fstat(state.fd, &held) != 0 || held.st_ino != fifo.st_ino || held.st_dev != fifo.st_dev ||
      poll(&state, 1, 0) != 0) {
    probed_fifo_ = UniqueFd(open(path.c_str(), O_WRONLY | O_CLOEXEC | O_NONBLOCK));
  }
  return probed_fifo_.get() >= 0 ? "" : "no supervisor reads \"" + path + "\"";
}

std::string WatchdogFile::Arm(const std::string& path, uint32_t timeout_s) {
  if (armed() && path != g_watchdog.device) {
    Disarm();
  }
  if (g_watchdog.fd < 0) {
    struct stat info = {};
    std::string problem = CheckWatchdogPath(path, info);
    if (problem.empty() && !armed() && symlink(path.c_str(), g_watchdog.marker) != 0) {
      problem = WatchdogError("create", g_watchdog.marker);
    }
    if (problem.empty()) {
      strlcpy(g_watchdog.device, path.c_str(), MAXPGPATH);
      g_watchdog.armed = 1;
      g_watchdog.fd = OpenWatchdog();
      problem = g_watchdog.fd < 0 ? WatchdogError("open", path) : "";
    }
    if (!problem.empty()) {
      ForgetWatchdog();
      return problem;
    }
  }
  std::string problem = SetWatchdogTimeout(path, timeout_s);
  if (problem.empty()) {
    problem = Feed();
  }
  if (problem.empty()) {
    ereport(LOG, (errmsg("pgquorum: armed watchdog \"%s\" for %u s", path.c_str(), timeout_s)));
  } else if (armed()) {
    MagicClose();
  }
  return problem;
}

std::string WatchdogFile::Feed() {
  return write(g_watchdog.fd, ".", 1) == 1 ? "" : WatchdogError("write to", g_watchdog.device);
}

void WatchdogFile::Disarm() {
  if (MagicClose()) {
    ereport(LOG, (errmsg("pgquorum: disarmed watchdog \"%s\"", g_watchdog.device)));
  } else {
    ereport(WARNING, (errmsg("pgquorum: could not disarm watchdog \"%s\"", g_watchdog.device)));
  }
}

bool WatchdogFile::armed() const {
  return g_watchdog.armed != 0;
}

}  // namespace pgquorum::consensus
