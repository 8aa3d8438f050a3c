// The one way in which another program is run: Start() it, then Poll() without blocking, or Wait().
// Knows no PostgreSQL. Main thread only.
#pragma once

#include <sys/types.h>

#include <chrono>
#include <csignal>
#include <cstddef>
#include <cstdint>
#include <functional>
#include <map>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "base/status.h"
#include "base/storage/unique_fd.h"

namespace pgquorum {

// By default the program has a process group of its own, default signal handling and none of the
// caller's other descriptors, and dies with the calling process.
struct ChildCommand {
  enum class Output : uint8_t {
    kMerged,       // standard output and error go to ChildResult::output
    kSeparate,     // standard error goes to ChildResult::errors
    kPassThrough,  // both go to the caller's standard error
  };
  enum class Group : uint8_t {
    kOwn,
    kCallers,  // the terminal's signals reach it
    kSession,  // no terminal
    kDaemon,   // no terminal and no parent; the result only says whether it was started
  };
  struct Account {
    uid_t uid = 0;
    gid_t gid = 0;
    std::string name = {};  // for its supplementary groups
  };

  std::vector<std::string> argv;  // argv[0] is searched in ProgramPath() unless it has a slash
  std::string input = {};         // its standard input
  // Continues `input` until it returns nothing, or the program stops reading.
  std::function<std::string()> more_input = {};
  std::map<std::string, std::string> environment = {};  // added to this process's
  std::string hidden_environment = {};  // variables with this prefix are not passed on
  std::optional<std::chrono::milliseconds> timeout = std::chrono::seconds(30);

  Output output = Output::kMerged;
  std::size_t max_output_bytes = 4096;  // so much of the end is kept
  // Takes what would go to ChildResult::output, and closes that stream by returning false.
  std::function<bool(std::string_view)> on_output = {};
  std::string log_file = {};  // if set, standard output and error are appended to it instead
  // There is no result before its own children have closed the output too.
  bool await_descendants = false;

  Group group = Group::kOwn;
  int death_signal = SIGKILL;  // what it gets when the calling process ends; 0: nothing
  std::vector<int> ignored_signals = {};
  bool inherit_descriptors = false;     // those without close-on-exec
  std::string network_namespace = {};   // as in /run/netns; needs root
  std::optional<Account> account = {};  // needs root

  // Runs `script` with /bin/sh. The arguments become "$1", "$2", ... and are never parsed.
  static ChildCommand Shell(const std::string& script,
                            const std::vector<std::string>& arguments = {});
};

struct ChildResult {
  int exit_code = -1;  // -1 unless it exited by itself; 127: it could not be executed
  int signal = 0;      // that ended it
  bool timed_out = false;
  std::string ending;  // "exit status 1", "signal 11", "timed out after 500 ms"
  std::string output;  // any bytes
  std::string errors;

  bool ok() const { return exit_code == 0; }
  // ErrorReason() of `output`: fit for a log or a view.
  std::string Reason() const;
  // `ending`, and Reason() if there is one.
  std::string Describe() const;
};

// The program and its own process group are killed at the timeout, by Kill() and by the destructor;
// what the program leaves behind when it exits keeps running.
class ChildProcess {
 public:
  ChildProcess() = default;
  ~ChildProcess() { Kill(); }
  ChildProcess(const ChildProcess&) = delete;
  ChildProcess& operator=(const ChildProcess&) = delete;

  // Kills a program that is still running. 58000 if no process could be created.
  Status Start(ChildCommand command);
  // The result, once; nullopt while the program runs, and if none was started. The timeout is only
  // as exact as the calls are frequent.
  std::optional<ChildResult> Poll();
  // Blocks until the result, and calls `on_tick` meanwhile. Precondition: running().
  ChildResult Wait(const std::function<void()>& on_tick = {},
                   std::chrono::milliseconds tick = std::chrono::milliseconds(100));

  void Signal(int number) const;
  // To the program alone if it is in the caller's group.
  void SignalGroup(int number) const;
  // Ends the program without a result.
  void Kill();
  // Lets the program run on. The caller reaps the returned process.
  pid_t Release();

  bool running() const { return pid_ != 0; }
  pid_t pid() const { return pid_; }
  // Becomes readable when Poll() has output to take, and when that has ended.
  int output_fd() const { return output_.fd.get(); }

 private:
  struct Stream {
    UniqueFd fd;
    bool open = false;  // more may come
    std::string text;
  };

  void Read(Stream& stream, const std::function<bool(std::string_view)>& sink) const;
  void WriteInput();

  ChildCommand command_;
  pid_t pid_ = 0;
  UniqueFd input_;  // only with `more_input`
  std::size_t input_written_ = 0;
  Stream output_;
  Stream errors_;
  std::chrono::steady_clock::time_point started_;
};

// The PATH of every program that is run: this process's, and then the system's directories. Service
// managers clear the variable, and logins leave out /usr/sbin.
std::string ProgramPath();

// The file that a shell would run for this word; empty if a name without a slash is not found.
std::string FindProgram(const std::string& word);

// Start() and Wait().
Result<ChildResult> RunChild(ChildCommand command);

}  // namespace pgquorum
