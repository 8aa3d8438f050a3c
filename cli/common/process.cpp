#include "cli/common/process.h"

#include <atomic>
#include <cerrno>
#include <csignal>
#include <cstdlib>
#include <system_error>

#include <grp.h>
#include <pwd.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/runtime/child_process.h"
#include "cli/common/console.h"

namespace pgquorum::cli {
namespace {

constexpr int kInterrupts[] = {SIGINT, SIGTERM, SIGHUP};

// Shared with the signal handler.
std::atomic<bool> shielding = false;  // children get a process group of their own
std::atomic<bool> catching = false;
std::atomic<bool> interrupted = false;
std::atomic<pid_t> child_group = 0;

void OnInterrupt(int /*signal*/) {
  const int saved = errno;
  if (catching) {
    interrupted = true;
    // The whole group: pg_basebackup and initdb have children that write too.
    if (const pid_t group = child_group; group != 0) {
      kill(-group, SIGTERM);
    }
  }
  errno = saved;
}

Result<Account> Lookup(const passwd* entry, const std::string& who) {
  if (entry == nullptr) {
    return SystemError("there is no account " + who)
        .WithHint(
            "Servers do not run as root. Create the account, or run pgquorum as the account "
            "that shall run the server.");
  }
  return Account{entry->pw_uid, entry->pw_gid, entry->pw_name, entry->pw_dir};
}

// The saved ids, which `keep_root` leaves, do not pass through exec.
bool ChangeTo(const Account& account, bool keep_root) {
  return initgroups(account.name.c_str(), account.gid) == 0 &&
         setresgid(account.gid, account.gid, keep_root ? 0 : account.gid) == 0 &&
         setresuid(account.uid, account.uid, keep_root ? 0 : account.uid) == 0 &&
         setenv("HOME", account.home.c_str(), 1) == 0 &&
         setenv("USER", account.name.c_str(), 1) == 0 &&
         setenv("LOGNAME", account.name.c_str(), 1) == 0;
}

Status SwitchAccount(const Account& account, bool keep_root) {
  if (geteuid() != 0) {
    return Status::Ok();
  }
  if (!ChangeTo(account, keep_root)) {
    return SystemErrorErrno("could not become account " + account.name);
  }
  // The caller's directory may be closed to the account, and programs like initdb look at it.
  if (access(".", X_OK) != 0 && chdir("/") != 0) {
    return SystemErrorErrno("could not change to the root directory");
  }
  return Status::Ok();
}

// A child gets what a shell would pass on, such as the effect of nohup. A shielded one leads a
// process group, so that only this process decides when a signal reaches it, and does not outlive
// this process.
ChildCommand ToChildCommand(const Command& command) {
  ChildCommand child{command.argv, command.input, command.more_input};
  for (const auto& [name, value] : command.environment) {
    child.environment[name] = value;
  }
  child.timeout.reset();
  child.output =
      command.show_output ? ChildCommand::Output::kPassThrough : ChildCommand::Output::kSeparate;
  child.max_output_bytes = SIZE_MAX;
  child.on_output = command.on_output;
  child.await_descendants = true;
  child.group = shielding ? ChildCommand::Group::kOwn : ChildCommand::Group::kCallers;
  child.death_signal = shielding ? SIGTERM : 0;
  for (const int number : {SIGHUP, SIGINT, SIGQUIT}) {
    struct sigaction action {};
    if (sigaction(number, nullptr, &action) == 0 && action.sa_handler == SIG_IGN) {
      child.ignored_signals.push_back(number);
    }
  }
  if (shielding) {
    child.ignored_signals.push_back(SIGTTOU);  // it may show progress on the terminal
  }
  child.inherit_descriptors = true;
  child.network_namespace = command.network_namespace;
  if (command.account) {
    RunAs(*command.account, child);
  }
  return child;
}

}  // namespace

Result<Account> ServerAccount(const fs::path& existing) {
  if (geteuid() != 0) {
    return Lookup(getpwuid(geteuid()), "with user id " + std::to_string(geteuid()));
  }
  struct stat info {};
  if (stat(existing.c_str(), &info) == 0 && info.st_uid != 0) {
    return Lookup(getpwuid(info.st_uid), "with user id " + std::to_string(info.st_uid));
  }
  return Lookup(getpwnam("postgres"), "\"postgres\"");
}

Status BecomeAccount(const Account& account) {
  return SwitchAccount(account, false);
}

Status BorrowAccount(const Account& account) {
  return SwitchAccount(account, true);
}

AsRoot::AsRoot() : raised_(geteuid() != 0 && seteuid(0) == 0) {
  PGQUORUM_CHECK(!raised_ || setegid(0) == 0);
}

AsRoot::~AsRoot() {
  PGQUORUM_CHECK(!raised_ || (setegid(getgid()) == 0 && seteuid(getuid()) == 0));
}

void CatchInterrupts() {
  shielding = catching = true;
  for (const int number : kInterrupts) {
    // What nohup has turned off stays off.
    if (signal(number, OnInterrupt) == SIG_IGN) {
      signal(number, SIG_IGN);
    }
  }
}

bool IgnoreInterrupts() {
  catching = false;
  return interrupted.exchange(false);
}

bool WasInterrupted() {
  return interrupted;
}

void RunAs(const Account& account, ChildCommand& command) {
  if (geteuid() == 0) {
    command.account = {account.uid, account.gid, account.name};
    command.environment["HOME"] = account.home;
    command.environment["USER"] = command.environment["LOGNAME"] = account.name;
  }
}

Result<Outcome> Run(const Command& command) {
  // A reader of our output that goes away must not end us half way.
  signal(SIGPIPE, SIG_IGN);
  ChildProcess child;
  if (const Status started = child.Start(ToChildCommand(command)); !started.ok()) {
    return SystemError("could not start " + command.argv[0]).WithDetail(started.message());
  }
  if (shielding) {
    child_group = child.pid();
    if (interrupted) {
      child.SignalGroup(SIGTERM);
    }
  }
  if (command.on_start) {
    command.on_start(child.pid());
  }
  ChildResult result = child.Wait(command.while_waiting, command.tick);
  child_group = 0;
  return Outcome{result.signal == 0 ? result.exit_code : 128 + result.signal,
                 std::move(result.output), std::move(result.errors)};
}

Result<Outcome> RunOrFail(const Command& command, const std::string& what) {
  Result<Outcome> outcome = Run(command);
  if (!outcome.ok() || outcome.value().ok()) {
    return outcome;
  }
  Status failed = SystemError("could not " + what);
  const std::string& said = outcome.value().err.empty() ? outcome.value().out : outcome.value().err;
  if (command.show_output) {
    return failed;
  }
  return std::move(failed).WithDetail(
      fs::path(command.argv[0]).filename().string() + " ended with exit code " +
      std::to_string(outcome.value().exit_code) + ": " + OneLine(said));
}

fs::path OwnProgram() {
  std::error_code error;
  return fs::read_symlink("/proc/self/exe", error);
}

}  // namespace pgquorum::cli
