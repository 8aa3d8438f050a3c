#include "base/runtime/child_process.h"

#include <fcntl.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/wait.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <cerrno>
#include <csignal>
#include <string_view>
#include <utility>

#include "base/text.h"
#include "base/storage/files.h"

namespace pgquorum::consensus {
namespace {

constexpr int kNotExecuted = 127;

// Killed programs. One that hangs in the kernel, or runs as another user, may outlive the signal.
std::vector<pid_t>& Unreaped() {
  static auto* pids = new std::vector<pid_t>();  // destructors of other statics use it
  return *pids;
}

void ReapKilled() {
  std::erase_if(Unreaped(), [](pid_t pid) { return waitpid(pid, nullptr, WNOHANG) != 0; });
}

std::vector<std::string> EnvironmentOf(const ChildCommand& command) {
  const std::map<std::string, std::string>& added = command.environment;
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

// A file in memory: unlike a pipe it takes any amount without a reader. -1 on an error.
int InputFile(const std::string& text) {
  const int fd = memfd_create("pgquorum input", MFD_CLOEXEC);
  if (fd >= 0 && pwrite(fd, text.data(), text.size(), 0) != static_cast<ssize_t>(text.size())) {
    close(fd);
    return -1;
  }
  return fd;
}

// Between fork and exec of a process with threads: no allocation, no lock.
[[noreturn]] void ExecuteChild(char* const* argv, char* const* environment, int input, int output,
                               pid_t parent) {
  setpgid(0, 0);
  prctl(PR_SET_PDEATHSIG, SIGKILL);
  if (getppid() == parent) {
    for (int number = 1; number < NSIG; ++number) {
      (void)std::signal(number, SIG_DFL);
    }
    sigset_t none;
    sigemptyset(&none);
    sigprocmask(SIG_SETMASK, &none, nullptr);
    dup2(input, STDIN_FILENO);
    dup2(output, STDOUT_FILENO);
    dup2(output, STDERR_FILENO);
    closefrom(STDERR_FILENO + 1);
    execvpe(argv[0], argv, environment);
    constexpr std::string_view kMessage = "the program does not exist or is not executable\n";
    [[maybe_unused]] const ssize_t written = write(STDERR_FILENO, kMessage.data(), kMessage.size());
  }
  _exit(kNotExecuted);
}

Status NoProcess(int error) {
  return Status::Error("58000", "could not create a process: " + identity::ErrnoText(error));
}

}  // namespace

ChildCommand ChildCommand::Shell(const std::string& script,
                                 const std::vector<std::string>& arguments) {
  ChildCommand command{{"/bin/sh", "-c", script, "sh"}};
  command.argv.insert(command.argv.end(), arguments.begin(), arguments.end());
  return command;
}

std::string ChildResult::LastLine() const {
  constexpr std::size_t kMaxBytes = 200;
  const std::string trimmed = output.substr(0, output.find_last_not_of(" \t\r\n") + 1);
  return PrintableAscii(trimmed.substr(trimmed.rfind('\n') + 1, kMaxBytes));
}

Status ChildProcess::Start(const ChildCommand& command) {
  Kill();
  if (command.argv.empty()) {
    return NoProcess(EINVAL);
  }
  std::vector<std::string> arguments = command.argv;
  std::vector<std::string> environment = EnvironmentOf(command);
  const std::vector<char*> argv = NullTerminated(arguments);
  const std::vector<char*> envp = NullTerminated(environment);
  const int input = InputFile(command.input);
  if (input < 0) {
    return NoProcess(errno);
  }
  std::array<int, 2> ends = {};
  if (pipe2(ends.data(), O_CLOEXEC) != 0) {
    const int error = errno;
    close(input);
    return NoProcess(error);
  }
  // The child must not run the caller's signal handlers.
  sigset_t all;
  sigset_t before;
  sigfillset(&all);
  pthread_sigmask(SIG_SETMASK, &all, &before);
  const pid_t parent = getpid();
  const pid_t child = fork();
  if (child == 0) {
    ExecuteChild(argv.data(), envp.data(), input, ends[1], parent);
  }
  const int error = errno;
  pthread_sigmask(SIG_SETMASK, &before, nullptr);
  close(input);
  close(ends[1]);
  if (child < 0) {
    close(ends[0]);
    return NoProcess(error);
  }
  setpgid(child, child);  // on both sides, so that the group exists before either goes on
  fcntl(ends[0], F_SETFL, O_NONBLOCK);
  pid_ = child;
  output_fd_ = ends[0];
  timeout_ = command.timeout;
  started_ = std::chrono::steady_clock::now();
  return Status::Ok();
}

// Takes at most a pipe's capacity, so that a program that never stops writing cannot hold us.
void ChildProcess::ReadOutput() {
  constexpr int kMaxReads = 16;
  std::array<char, kMaxOutputBytes> buffer = {};
  for (int i = 0; i < kMaxReads; ++i) {
    const ssize_t size = read(output_fd_, buffer.data(), buffer.size());
    if (size <= 0) {
      return;
    }
    output_.append(buffer.data(), static_cast<std::size_t>(size));
    output_.erase(0, output_.size() - std::min(output_.size(), kMaxOutputBytes));
  }
}

std::optional<ChildResult> ChildProcess::Poll() {
  ReapKilled();
  if (!running()) {
    return std::nullopt;
  }
  int status = 0;
  const pid_t ended = waitpid(pid_, &status, WNOHANG);
  ReadOutput();
  if (ended == 0 && std::chrono::steady_clock::now() - started_ < timeout_) {
    return std::nullopt;
  }
  ChildResult result;
  result.output = std::move(output_);
  if (ended == 0) {
    result.timed_out = true;
    result.ending = "timed out after " + std::to_string(timeout_.count()) + " ms";
    Kill();
    return result;
  }
  if (ended < 0) {
    result.ending = "unknown exit status";
  } else if (WIFEXITED(status)) {
    result.exit_code = WEXITSTATUS(status);
    result.ending = "exit status " + std::to_string(result.exit_code);
  } else {
    result.ending = "signal " + std::to_string(WTERMSIG(status));
  }
  Forget();
  return result;
}

void ChildProcess::Interrupt() const {
  if (running()) {
    kill(pid_, SIGTERM);
  }
}

void ChildProcess::Kill() {
  if (running()) {
    kill(-pid_, SIGKILL);
    Unreaped().push_back(pid_);
    Forget();
  }
  ReapKilled();
}

void ChildProcess::Forget() {
  close(std::exchange(output_fd_, -1));
  pid_ = 0;
  output_.clear();
}

}  // namespace pgquorum::consensus
