#include "base/runtime/spawn.h"

#include <fcntl.h>
#include <grp.h>
#include <sched.h>
#include <sys/prctl.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <cstring>

namespace pgquorum {
namespace {

using Group = ChildCommand::Group;

constexpr int kNotExecuted = 127;
constexpr mode_t kLogMode = 0640;

std::vector<std::string> EnvironmentOf(const ChildCommand& command) {
  std::map<std::string, std::string> added = command.environment;
  added.emplace("PATH", ProgramPath());
  const std::string& hidden = command.hidden_environment;
  std::vector<std::string> entries;
  for (char** entry = environ; *entry != nullptr; ++entry) {
    const std::string_view text = *entry;
    if (!added.contains(std::string(text.substr(0, text.find('=')))) &&
        (hidden.empty() || !text.starts_with(hidden))) {
      entries.emplace_back(text);
    }
  }
  for (const auto& [name, value] : added) {
    entries.emplace_back(name).append("=").append(value);
  }
  return entries;
}

std::vector<char*> NullTerminated(std::vector<std::string>& texts) {
  std::vector<char*> pointers(texts.size() + 1, nullptr);
  std::ranges::transform(texts, pointers.begin(), [](std::string& text) { return text.data(); });
  return pointers;
}

std::vector<gid_t> GroupsOf(const ChildCommand::Account& account) {
  std::vector<gid_t> groups;
  int count = 1;
  do {
    groups.resize(static_cast<std::size_t>(count));
  } while (getgrouplist(account.name.c_str(), account.gid, groups.data(), &count) < 0 &&
           static_cast<std::size_t>(count) > groups.size());
  groups.resize(static_cast<std::size_t>(count));
  return groups;
}

// The constructor allocates all that the child needs: between fork and exec, a process that had
// threads may neither allocate nor lock.
class Launch {
 public:
  explicit Launch(const ChildCommand& command)
      : command_(command),
        arguments_(command.argv),
        variables_(EnvironmentOf(command)),
        argv_(NullTerminated(arguments_)),
        environment_(NullTerminated(variables_)),
        groups_(command.account ? GroupsOf(*command.account) : std::vector<gid_t>()),
        namespace_file_("/run/netns/" + command.network_namespace) {}

  [[noreturn]] void Execute(StandardDescriptors descriptors) {
    Require(dup2(descriptors.input, STDIN_FILENO) >= 0 &&
                dup2(descriptors.output, STDOUT_FILENO) >= 0 &&
                dup2(descriptors.errors, STDERR_FILENO) >= 0,
            "redirect", argv_[0]);
    if (command_.group == Group::kOwn) {
      setpgid(0, 0);
    } else if (command_.group != Group::kCallers) {
      setsid();
    }
    EnterNamespace();
    BecomeAccount();
    OpenLog();
    TieToParent();  // after the change of account, which would undo it
    ResetSignals();
    if (!command_.inherit_descriptors) {
      closefrom(STDERR_FILENO + 1);
    }
    environ = environment_.data();  // execvpe() would search the PATH of the caller
    execvp(argv_[0], argv_.data());
    Fail("run", argv_[0]);
  }

 private:
  [[noreturn]] static void Fail(const char* action, const char* object) {
    const char* reason = strerrordesc_np(errno);
    for (const char* part :
         {"could not ", action, " ", object, ": ", reason == nullptr ? "" : reason, "\n"}) {
      [[maybe_unused]] const ssize_t written = write(STDERR_FILENO, part, std::strlen(part));
    }
    _exit(kNotExecuted);
  }

  static void Require(bool done, const char* action, const char* object) {
    if (!done) {
      Fail(action, object);
    }
  }

  void EnterNamespace() const {
    if (!command_.network_namespace.empty()) {
      const UniqueFd file(open(namespace_file_.c_str(), O_RDONLY | O_CLOEXEC));
      Require(file.valid() && setns(file.get(), CLONE_NEWNET) == 0, "enter network namespace",
              command_.network_namespace.c_str());
    }
  }

  void BecomeAccount() const {
    if (const auto& account = command_.account) {
      // The caller's directory may be closed to the account, and programs like initdb look at it.
      Require(setgroups(groups_.size(), groups_.data()) == 0 &&
                  setresgid(account->gid, account->gid, account->gid) == 0 &&
                  setresuid(account->uid, account->uid, account->uid) == 0 &&
                  (access(".", X_OK) == 0 || chdir("/") == 0),
              "become account", account->name.c_str());
    }
  }

  void OpenLog() const {
    if (!command_.log_file.empty()) {
      const char* path = command_.log_file.c_str();
      const UniqueFd log(open(path, O_WRONLY | O_CREAT | O_APPEND | O_CLOEXEC, kLogMode));
      Require(
          log.valid() && dup2(log.get(), STDOUT_FILENO) >= 0 && dup2(log.get(), STDERR_FILENO) >= 0,
          "open", path);
    }
  }

  void TieToParent() const {
    if (command_.group == Group::kDaemon) {
      const pid_t daemon = fork();
      Require(daemon >= 0, "detach", argv_[0]);
      if (daemon != 0) {
        _exit(0);
      }
    } else if (command_.death_signal != 0) {
      prctl(PR_SET_PDEATHSIG, command_.death_signal);
      if (getppid() != parent_) {
        _exit(kNotExecuted);  // it ended before the request took effect
      }
    }
  }

  void ResetSignals() const {
    for (int number = 1; number < NSIG; ++number) {
      const bool ignored = std::ranges::count(command_.ignored_signals, number) != 0;
      (void)std::signal(number, ignored ? SIG_IGN : SIG_DFL);
    }
    sigset_t none;
    sigemptyset(&none);
    sigprocmask(SIG_SETMASK, &none, nullptr);
  }

  const ChildCommand& command_;
  std::vector<std::string> arguments_;
  std::vector<std::string> variables_;
  std::vector<char*> argv_;
  std::vector<char*> environment_;
  std::vector<gid_t> groups_;
  std::string namespace_file_;
  pid_t parent_ = getpid();
};

}  // namespace

pid_t Spawn(const ChildCommand& command, StandardDescriptors descriptors) {
  Launch launch(command);
  // The child must not run the caller's signal handlers.
  sigset_t all;
  sigset_t before;
  sigfillset(&all);
  pthread_sigmask(SIG_SETMASK, &all, &before);
  const pid_t child = fork();
  if (child == 0) {
    launch.Execute(descriptors);
  }
  const int error = errno;
  if (child > 0 && command.group == Group::kOwn) {
    setpgid(child, child);  // on both sides, so that the group exists before either goes on
  }
  pthread_sigmask(SIG_SETMASK, &before, nullptr);
  errno = error;
  return child;
}

}  // namespace pgquorum
