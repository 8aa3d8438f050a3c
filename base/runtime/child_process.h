// Runs another program without blocking the caller: Start() it, then Poll() until it has a result.
// Knows no PostgreSQL. Main thread only.
#pragma once

#include <sys/types.h>

#include <chrono>
#include <cstddef>
#include <map>
#include <optional>
#include <string>
#include <vector>

#include "base/status.h"

namespace pgquorum::consensus {

struct ChildCommand {
  std::vector<std::string> argv;  // argv[0] is searched in PATH unless it has a slash
  std::string input = {};         // its standard input
  std::map<std::string, std::string> environment = {};  // added to this process's
  std::chrono::milliseconds timeout = std::chrono::seconds(30);
  std::string hidden_environment = {};  // variables with this prefix are not passed on

  // Runs `script` with /bin/sh. The arguments become "$1", "$2", ... and are never parsed.
  static ChildCommand Shell(const std::string& script,
                            const std::vector<std::string>& arguments = {});
};

struct ChildResult {
  int exit_code = -1;  // -1 unless it exited by itself; 127: it could not be executed
  bool timed_out = false;
  std::string ending;  // "exit status 1", "signal 11", "timed out after 500 ms"
  std::string output;  // the end of its standard output and error: any bytes

  bool ok() const { return exit_code == 0; }
  // The last line of `output` in printable ASCII, at most 200 bytes: fit for a log or a view.
  std::string LastLine() const;
};

// The program has a process group of its own, default signal handling and none of the caller's
// other descriptors. The group is killed at the timeout, by Kill() and by the destructor; what the
// program leaves behind when it exits keeps running. The program dies with the calling process.
class ChildProcess {
 public:
  static constexpr std::size_t kMaxOutputBytes = 4096;

  ChildProcess() = default;
  ~ChildProcess() { Kill(); }
  ChildProcess(const ChildProcess&) = delete;
  ChildProcess& operator=(const ChildProcess&) = delete;

  // Kills a program that is still running. 58000 if no process could be created.
  Status Start(const ChildCommand& command);
  // The result, once; nullopt while the program runs, and if none was started. The timeout is only
  // as exact as the calls are frequent.
  std::optional<ChildResult> Poll();
  // Asks the program to end, with SIGTERM.
  void Interrupt() const;
  // Ends the program without a result.
  void Kill();

  bool running() const { return pid_ != 0; }
  // Becomes readable when Poll() has something to do.
  int output_fd() const { return output_fd_; }

 private:
  void ReadOutput();
  void Forget();

  pid_t pid_ = 0;
  int output_fd_ = -1;
  std::string output_;
  std::chrono::milliseconds timeout_ = {};
  std::chrono::steady_clock::time_point started_;
};

}  // namespace pgquorum::consensus
