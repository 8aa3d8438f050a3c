// Child programs, and the account that servers run as.
#pragma once

#include <chrono>
#include <functional>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include <sys/types.h>

#include "base/status.h"
#include "cli/common/files.h"

namespace pgquorum {
struct ChildCommand;
}

namespace pgquorum::cli {

struct Account {
  uid_t uid = 0;
  gid_t gid = 0;
  std::string name;
  std::string home;
};

// PostgreSQL refuses to run as root. The account is our own; for root, the owner of `existing` when
// that is a directory of somebody else's, otherwise `postgres`.
Result<Account> ServerAccount(const fs::path& existing);

// Becomes the account for good (root only; nothing to do otherwise).
Status BecomeAccount(const Account& account);

// The same, but AsRoot still works. Child programs cannot become root.
Status BorrowAccount(const Account& account);

// Root again for its lifetime, in a process that began as root and called BorrowAccount().
class AsRoot {
 public:
  AsRoot();
  ~AsRoot();
  AsRoot(const AsRoot&) = delete;
  AsRoot& operator=(const AsRoot&) = delete;

 private:
  bool raised_;
};

// From here on SIGINT, SIGTERM and SIGHUP end the child of Run(), and every later one, instead of
// this process.
void CatchInterrupts();
// From here on they do nothing. True if one came since CatchInterrupts().
bool IgnoreInterrupts();
bool WasInterrupted();

// Makes the program run as the account, if we are root.
void RunAs(const Account& account, ChildCommand& command);

struct Command {
  std::vector<std::string> argv;                                 // argv[0] is the program's path
  std::vector<std::pair<std::string, std::string>> environment;  // added to ours
  std::string input;                                             // standard input; empty: /dev/null
  bool show_output = false;        // the child writes to our standard error; nothing is captured
  std::string network_namespace;   // as in /run/netns; empty: ours. Needs root
  std::optional<Account> account;  // runs as this account; needs root
  std::function<void()> while_waiting;  // called at each tick
  std::chrono::milliseconds tick = std::chrono::milliseconds(200);
  std::function<void(pid_t)> on_start;
  // For streams that do not fit into memory. The first continues `input` until it returns nothing.
  // The second takes the standard output, and closes it by returning false.
  std::function<std::string()> more_input;
  std::function<bool(std::string_view)> on_output;
};

struct Outcome {
  int exit_code = -1;  // 128 + signal number when a signal ended it
  std::string out;
  std::string err;
  bool ok() const { return exit_code == 0; }
};

// Waits for the child. An error only when it could not be started at all.
Result<Outcome> Run(const Command& command);

// Run(), and an error with the program's own words unless it succeeded. `what` completes "could
// not".
Result<Outcome> RunOrFail(const Command& command, const std::string& what);

// The absolute path of this program.
fs::path OwnProgram();

}  // namespace pgquorum::cli
