#include "extension/boot/program.h"

#include <fcntl.h>
#include <poll.h>
#include <sys/prctl.h>
#include <sys/wait.h>
#include <unistd.h>

#include <algorithm>
#include <chrono>
#include <csignal>
#include <cstdlib>
#include <cstring>

namespace pgquorum::boot {

namespace {

constexpr std::size_t kMaxOutput = 16 * 1024;

// What a connection asks for outranks the defaults of its database and role.
constexpr char kSessionOptions[] =
    "PGOPTIONS=-c role=none -c search_path= -c statement_timeout=0 "
    "-c pgquorum_link.internal=on -c lock_timeout=0 "
    "-c idle_session_timeout=0 -c idle_in_transaction_session_timeout=0 "
    "-c default_transaction_isolation=read\\ committed -c local_preload_libraries= "
    "-c client_min_messages=error -c max_parallel_workers_per_gather=0 -c jit=off ";

// In the child, between fork and exec: only async-signal-safe calls.
[[noreturn]] void BecomeProgram(char* const* argv, char* const* environment, int output,
                                pid_t parent) {
  prctl(PR_SET_PDEATHSIG, SIGKILL);
  if (getppid() != parent) {
    _exit(126);  // the postmaster died before the request took effect
  }
  for (int signal = 1; signal < NSIG; ++signal) {
    std::signal(signal, SIG_DFL);
  }
  sigset_t none;
  sigemptyset(&none);
  sigprocmask(SIG_SETMASK, &none, nullptr);
  int null = open("/dev/null", O_RDONLY);
  dup2(null, 0);
  dup2(output, 1);
  dup2(output, 2);
  close_range(3, ~0U, 0);
  execve(argv[0], argv, environment);
  _exit(127);
}

std::vector<std::string> ProgramEnvironment(const ProgramOptions& options) {
  std::vector<std::string> result;
  if (options.own_environment) {
    for (char** entry = environ; *entry != nullptr; ++entry) {
      result.emplace_back(*entry);
    }
    return result;
  }
  for (char** entry = environ; *entry != nullptr; ++entry) {
    // libpq settings of the service's environment must not redirect the program.
    bool of_libpq = std::strncmp(*entry, "PG", 2) == 0;
    if (!of_libpq && std::strncmp(*entry, "LC_ALL=", 7) != 0) {
      result.emplace_back(*entry);
    }
  }
  result.emplace_back("LC_ALL=C");
  result.push_back(kSessionOptions + options.session_options);
  return result;
}

std::vector<char*> Pointers(std::vector<std::string>& texts) {
  std::vector<char*> pointers;
  for (std::string& text : texts) {
    pointers.push_back(text.data());
  }
  pointers.push_back(nullptr);
  return pointers;
}

bool ShutdownRequested() {
  sigset_t pending;
  sigpending(&pending);
  return sigismember(&pending, SIGTERM) == 1 || sigismember(&pending, SIGINT) == 1 ||
         sigismember(&pending, SIGQUIT) == 1;
}

class LineSplitter {
 public:
  explicit LineSplitter(const OnLine& on_line) : on_line_(on_line) {}
  void Add(const char* data, std::size_t size) {
    for (std::size_t i = 0; i < size; ++i) {
      if (data[i] == '\n' || data[i] == '\r') {
        Flush();
      } else if (line_.size() < 1000) {
        line_ += data[i];
      }
    }
  }
  void Flush() {
    if (!line_.empty() && on_line_ != nullptr) {
      on_line_(line_.c_str());
    }
    line_.clear();
  }

 private:
  const OnLine& on_line_;
  std::string line_;
};

// Reads until the program ends, whatever it does with its output. False: it was killed instead.
bool CollectInTime(int fd, pid_t child, int timeout_ms, ProgramResult& result) {
  const auto deadline = std::chrono::steady_clock::now() + std::chrono::milliseconds(timeout_ms);
  pollfd wait{fd, POLLIN, 0};
  char buffer[4096];
  while (std::chrono::steady_clock::now() < deadline) {
    siginfo_t ended = {};
    waitid(P_PID, static_cast<id_t>(child), &ended, WEXITED | WNOHANG | WNOWAIT);
    if (poll(&wait, 1, 10) > 0) {
      const ssize_t got = read(fd, buffer, sizeof(buffer));
      wait.fd = got > 0 ? fd : -1;
      result.output.append(buffer, static_cast<std::size_t>(std::max<ssize_t>(got, 0)));
      result.output.erase(0, result.output.size() - std::min(result.output.size(), kMaxOutput));
    } else if (ended.si_pid != 0) {
      return true;
    }
  }
  kill(-child, SIGKILL);
  return false;
}

void Collect(int fd, pid_t child, const OnLine& on_line, ProgramResult& result) {
  LineSplitter lines(on_line);
  char buffer[4096];
  for (;;) {
    pollfd wait{fd, POLLIN, 0};
    poll(&wait, 1, 100);
    if (!result.stopped && ShutdownRequested()) {
      result.stopped = true;
      kill(child, SIGTERM);
    }
    if (wait.revents == 0) {
      continue;
    }
    ssize_t got = read(fd, buffer, sizeof(buffer));
    if (got <= 0) {
      break;
    }
    lines.Add(buffer, static_cast<std::size_t>(got));
    result.output.append(buffer, static_cast<std::size_t>(got));
    if (result.output.size() > kMaxOutput) {
      result.output.erase(0, result.output.size() - kMaxOutput);
    }
  }
  lines.Flush();
}

}  // namespace

ProgramResult RunProgram(const std::vector<std::string>& argv, const OnLine& on_line,
                         const ProgramOptions& options) {
  ProgramResult result;
  std::vector<std::string> arguments = argv;
  std::vector<std::string> environment = ProgramEnvironment(options);
  std::vector<char*> argument_pointers = Pointers(arguments);
  std::vector<char*> environment_pointers = Pointers(environment);
  int ends[2];
  if (pipe2(ends, O_CLOEXEC) != 0) {
    result.ending = std::string("could not create pipe: ") + std::strerror(errno);
    return result;
  }
  pid_t parent = getpid();
  pid_t child = fork();
  if (child >= 0 && options.timeout_ms > 0) {
    setpgid(child, child);  // in both processes
  }
  if (child == 0) {
    BecomeProgram(argument_pointers.data(), environment_pointers.data(), ends[1], parent);
  }
  close(ends[1]);
  if (child < 0) {
    result.ending = std::string("could not fork: ") + std::strerror(errno);
    close(ends[0]);
    return result;
  }
  const OnLine watch = [&](const char* line) {
    if (!options.stop_after.empty() && std::strstr(line, options.stop_after.c_str()) != nullptr) {
      kill(child, SIGKILL);
    }
    if (on_line != nullptr) {
      on_line(line);
    }
  };
  if (options.timeout_ms == 0) {
    Collect(ends[0], child, watch, result);
  } else if (!CollectInTime(ends[0], child, options.timeout_ms, result)) {
    close(ends[0]);
    result.ending = "timed out after " + std::to_string(options.timeout_ms) + " ms";
    return result;  // not waited for: it may have become another user's
  }
  close(ends[0]);
  int status = 0;
  while (waitpid(child, &status, 0) < 0 && errno == EINTR) {
  }
  if (WIFEXITED(status)) {
    result.success = WEXITSTATUS(status) == 0;
    result.ending = "exit status " + std::to_string(WEXITSTATUS(status));
  } else {
    result.ending = "signal " + std::to_string(WTERMSIG(status));
  }
  return result;
}

}  // namespace pgquorum::boot

#include "base/pure.h"
