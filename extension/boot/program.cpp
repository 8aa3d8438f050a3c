#include "extension/boot/program.h"

#include <algorithm>
#include <csignal>
#include <cstring>

#include "base/pinned_settings.h"
#include "base/runtime/child_process.h"

namespace pgquorum::boot {

namespace {

constexpr std::size_t kMaxOutput = 16 * 1024;

constexpr pinned::LoginOptions kPinnedOptions(pinned::kUndisturbed | pinned::kInput);
constexpr char kSessionOptions[] =
    " -c client_min_messages=error -c max_parallel_workers_per_gather=0 -c jit=off ";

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

}  // namespace

ProgramResult RunProgram(const std::vector<std::string>& argv, const OnLine& on_line,
                         const ProgramOptions& options) {
  ProgramResult result;
  ChildProcess child;
  const OnLine watch = [&](const char* line) {
    if (!options.stop_after.empty() && std::strstr(line, options.stop_after.c_str()) != nullptr) {
      child.SignalGroup(SIGKILL);
    }
    if (on_line != nullptr) {
      on_line(line);
    }
  };
  LineSplitter lines(watch);
  ChildCommand command{argv};
  // libpq settings of the service's environment must not redirect the program.
  command.hidden_environment = "PG";
  command.environment = {
      {"LC_ALL", "C"},
      {"PGOPTIONS", kPinnedOptions.c_str() + (kSessionOptions + options.session_options)}};
  command.timeout.reset();
  command.await_descendants = true;
  command.on_output = [&](std::string_view piece) {
    lines.Add(piece.data(), piece.size());
    result.output.append(piece);
    result.output.erase(0, result.output.size() - std::min(result.output.size(), kMaxOutput));
    return true;
  };
  if (const Status started = child.Start(std::move(command)); !started.ok()) {
    result.ending = started.message();
    return result;
  }
  const ChildResult ended = child.Wait([&] {
    if (!result.stopped && ShutdownRequested()) {
      result.stopped = true;
      child.SignalGroup(SIGTERM);  // pg_basebackup does not end the child that streams its WAL
    }
  });
  lines.Flush();
  result.success = ended.ok();
  result.ending = ended.ending;
  return result;
}

}  // namespace pgquorum::boot

#include "base/pure.h"
