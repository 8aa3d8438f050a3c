#include "base/runtime/child_process.h"

#include <fcntl.h>
#include <poll.h>
#include <sys/mman.h>
#include <sys/socket.h>
#include <sys/wait.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <cerrno>
#include <cstdlib>
#include <cstring>
#include <sstream>
#include <utility>

#include "base/program_output.h"
#include "base/runtime/spawn.h"

namespace pgquorum {
namespace {

using std::chrono::milliseconds;
using std::chrono::steady_clock;

// Killed programs. One that hangs in the kernel, or runs as another user, may outlive the signal.
std::vector<pid_t>& Unreaped() {
  static auto* pids = new std::vector<pid_t>();  // destructors of other statics use it
  return *pids;
}

void ReapKilled() {
  std::erase_if(Unreaped(), [](pid_t pid) { return waitpid(pid, nullptr, WNOHANG) != 0; });
}

struct Channel {
  UniqueFd ours;
  UniqueFd childs;
};

// These two return false with errno.
bool OpenInput(const ChildCommand& command, Channel& channel) {
  if (command.more_input) {
    // Unlike a pipe, a socket can be written without the risk of SIGPIPE.
    std::array<int, 2> ends = {-1, -1};
    socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0, ends.data());
    channel = {UniqueFd(ends[0]), UniqueFd(ends[1])};
    return channel.childs.valid();
  }
  // A file in memory takes any amount without a reader.
  const std::string& text = command.input;
  channel.childs = UniqueFd(text.empty() ? open("/dev/null", O_RDONLY | O_CLOEXEC)
                                         : memfd_create("pgquorum input", MFD_CLOEXEC));
  return channel.childs.valid() &&
         (text.empty() ||
          std::cmp_equal(pwrite(channel.childs.get(), text.data(), text.size(), 0), text.size()));
}

bool OpenOutput(Channel& channel) {
  std::array<int, 2> ends = {};
  if (pipe2(ends.data(), O_CLOEXEC) != 0) {
    return false;
  }
  channel = {UniqueFd(ends[0]), UniqueFd(ends[1])};
  return fcntl(ends[0], F_SETFL, O_NONBLOCK) == 0;
}

Status NoProcess(int error) {
  return Status::Error("58000", std::string("could not create a process: ") + std::strerror(error));
}

}  // namespace

ChildCommand ChildCommand::Shell(const std::string& script,
                                 const std::vector<std::string>& arguments) {
  ChildCommand command{{"/bin/sh", "-c", script, "sh"}};
  command.argv.insert(command.argv.end(), arguments.begin(), arguments.end());
  return command;
}

std::string ChildResult::Reason() const {
  return ErrorReason(output);
}

std::string ChildResult::Describe() const {
  const std::string reason = Reason();
  return reason.empty() ? ending : ending + ": " + reason;
}

Status ChildProcess::Start(ChildCommand command) {
  Kill();
  if (command.argv.empty()) {
    return NoProcess(EINVAL);
  }
  const bool captured = command.output != ChildCommand::Output::kPassThrough;
  const bool separate = command.output == ChildCommand::Output::kSeparate;
  Channel input;
  Channel output;
  Channel errors;
  if (!OpenInput(command, input) || (captured && !OpenOutput(output)) ||
      (separate && !OpenOutput(errors))) {
    return NoProcess(errno);
  }
  const int out = captured ? output.childs.get() : STDERR_FILENO;
  const pid_t child =
      Spawn(command, {input.childs.get(), out, separate ? errors.childs.get() : out});
  if (child < 0) {
    return NoProcess(errno);
  }
  command_ = std::move(command);
  pid_ = child;
  input_ = std::move(input.ours);
  input_written_ = 0;
  output_ = {std::move(output.ours), captured, ""};
  errors_ = {std::move(errors.ours), separate, ""};
  started_ = steady_clock::now();
  return Status::Ok();
}

// Takes at most the capacity of the largest pipe, so that a program that never stops writing cannot
// hold us.
void ChildProcess::Read(Stream& stream, const std::function<bool(std::string_view)>& sink) const {
  constexpr int kMaxReads = 64;
  constexpr std::size_t kReadBytes = 16'384;
  std::array<char, kReadBytes> buffer = {};
  for (int i = 0; i < kMaxReads && stream.open; ++i) {
    const ssize_t size = read(stream.fd.get(), buffer.data(), buffer.size());
    if (size <= 0) {
      stream.open = size < 0 && (errno == EAGAIN || errno == EINTR);
      return;
    }
    const std::string_view piece(buffer.data(), static_cast<std::size_t>(size));
    if (!sink) {
      std::string& text = stream.text.append(piece);
      text.erase(0, text.size() - std::min(text.size(), command_.max_output_bytes));
    } else if (!sink(piece)) {
      stream = {};
    }
  }
}

void ChildProcess::WriteInput() {
  if (!input_.valid()) {
    return;
  }
  if (input_written_ == command_.input.size()) {
    command_.input = command_.more_input();
    input_written_ = 0;
  }
  const std::string_view rest = std::string_view(command_.input).substr(input_written_);
  const ssize_t size =
      rest.empty() ? 0 : send(input_.get(), rest.data(), rest.size(), MSG_DONTWAIT | MSG_NOSIGNAL);
  if (size > 0) {
    input_written_ += static_cast<std::size_t>(size);
  } else if (size == 0 || errno != EAGAIN) {
    input_ = UniqueFd();
  }
}

std::optional<ChildResult> ChildProcess::Poll() {
  ReapKilled();
  if (!running()) {
    return std::nullopt;
  }
  WriteInput();
  // Until it is reaped, no other process group can get its number.
  const bool awaited = command_.await_descendants && (output_.open || errors_.open);
  int status = 0;
  const pid_t ended = awaited ? 0 : waitpid(pid_, &status, WNOHANG);
  Read(output_, command_.on_output);
  Read(errors_, nullptr);
  const std::optional<milliseconds> timeout = command_.timeout;
  if (ended == 0 && (!timeout || steady_clock::now() - started_ < *timeout)) {
    return std::nullopt;
  }
  ChildResult result;
  result.output = std::move(output_.text);
  result.errors = std::move(errors_.text);
  if (ended == 0) {
    result.timed_out = true;
    result.ending = "timed out after " + std::to_string(timeout->count()) + " ms";
    Kill();
    return result;
  }
  if (ended < 0) {
    result.ending = "unknown exit status";
  } else if (WIFEXITED(status)) {
    result.exit_code = WEXITSTATUS(status);
    result.ending = "exit status " + std::to_string(result.exit_code);
  } else {
    result.signal = WTERMSIG(status);
    result.ending = "signal " + std::to_string(result.signal);
  }
  Release();
  return result;
}

ChildResult ChildProcess::Wait(const std::function<void()>& on_tick, milliseconds tick) {
  PGQUORUM_CHECK(running());
  // No descriptor tells of the exit. It mostly follows the end of the output at once.
  constexpr milliseconds kLongestPause(20);
  milliseconds pause(1);
  steady_clock::time_point next_tick = steady_clock::now() + tick;
  for (;;) {
    if (std::optional<ChildResult> result = Poll()) {
      return std::move(*result);
    }
    if (const auto now = steady_clock::now(); now >= next_tick) {
      next_tick = now + tick;
      if (on_tick) {
        on_tick();
      }
    }
    const auto watch = [](const Stream& stream) {
      return pollfd{stream.open ? stream.fd.get() : -1, POLLIN, 0};
    };
    std::array fds = {watch(output_), watch(errors_), pollfd{input_.get(), POLLOUT, 0}};
    const milliseconds left = std::chrono::ceil<milliseconds>(next_tick - steady_clock::now());
    const auto timeout_ms = static_cast<int>(std::clamp(left, milliseconds(0), pause).count());
    const bool silent = poll(fds.data(), fds.size(), timeout_ms) == 0;
    pause = silent ? std::min(2 * pause, kLongestPause) : milliseconds(1);
  }
}

void ChildProcess::Signal(int number) const {
  if (running()) {
    kill(pid_, number);
  }
}

void ChildProcess::SignalGroup(int number) const {
  // The group of a new session exists only once the child has run.
  if (running() && (command_.group == ChildCommand::Group::kCallers || kill(-pid_, number) != 0)) {
    kill(pid_, number);
  }
}

void ChildProcess::Kill() {
  if (running()) {
    SignalGroup(SIGKILL);
    Unreaped().push_back(Release());
  }
  ReapKilled();
}

pid_t ChildProcess::Release() {
  command_ = {};
  input_ = UniqueFd();
  output_ = {};
  errors_ = {};
  return std::exchange(pid_, 0);
}

std::string ProgramPath() {
  const char* inherited = std::getenv("PATH");  // NOLINT(concurrency-mt-unsafe)
  std::string path = inherited == nullptr ? "" : inherited;
  for (const std::string_view directory :
       {"/usr/local/sbin", "/usr/local/bin", "/usr/sbin", "/usr/bin", "/sbin", "/bin"}) {
    if ((":" + path + ":").find(":" + std::string(directory) + ":") == std::string::npos) {
      path.append(path.empty() ? "" : ":").append(directory);
    }
  }
  return path;
}

std::string FindProgram(const std::string& word) {
  if (word.empty() || word.find('/') != std::string::npos) {
    return word;
  }
  std::istringstream directories(ProgramPath());
  for (std::string file; std::getline(directories, file, ':');) {
    file.append(file.empty() ? "./" : "/").append(word);
    if (access(file.c_str(), X_OK) == 0) {
      return file;
    }
  }
  return "";
}

Result<ChildResult> RunChild(ChildCommand command) {
  ChildProcess child;
  if (Status started = child.Start(std::move(command)); !started.ok()) {
    return started;
  }
  return child.Wait();
}

}  // namespace pgquorum
