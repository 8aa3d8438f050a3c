#include "base/runtime/child_process.h"

#include <fcntl.h>
#include <gtest/gtest.h>
#include <poll.h>
#include <sys/wait.h>
#include <unistd.h>

#include <array>
#include <fstream>
#include <sstream>

#include "base/storage/files.h"
#include "base/test/scratch.h"

namespace pgquorum {
namespace {

ChildResult RunToEnd(const ChildCommand& command) {
  ChildProcess child;
  EXPECT_TRUE(child.Start(command).ok());
  std::optional<ChildResult> result;
  while (!(result = child.Poll())) {
    poll(nullptr, 0, 1);
  }
  EXPECT_FALSE(child.running());
  EXPECT_FALSE(child.Poll());
  return *result;
}

// A zombie counts as ended: a container may have nobody who reaps orphans.
bool EndsSoon(const std::string& pid) {
  for (int i = 0; i < 30'000; ++i) {
    std::string stat;
    if (!std::getline(std::ifstream("/proc/" + pid + "/stat"), stat) ||
        stat.find(") Z ") != std::string::npos) {
      return true;
    }
    poll(nullptr, 0, 1);
  }
  return false;
}

TEST(ChildProcess, GetsArgumentsInputAndEnvironmentAsText) {
  ChildCommand command =
      ChildCommand::Shell(R"(printf '%s|%s|' "$1" "$GREETING"; cat; exit 3)", {"$(false); 'a b'"});
  command.input = "from stdin";
  command.environment = {{"GREETING", "x=y"}};
  const ChildResult result = RunToEnd(command);
  EXPECT_EQ(result.output, "$(false); 'a b'|x=y|from stdin");
  EXPECT_EQ(result.exit_code, 3);
  EXPECT_EQ(result.ending, "exit status 3");
}

TEST(ChildProcess, ReportsAMissingProgramAndASignal) {
  EXPECT_EQ(RunToEnd({{"/nonexistent/program"}}).exit_code, 127);
  EXPECT_EQ(RunToEnd(ChildCommand::Shell("kill -TERM $$")).ending, "signal 15");
  EXPECT_FALSE(ChildProcess().Start({}).ok());
}

TEST(ChildProcess, FindsTheSystemsProgramsWhateverThePathIs) {
  const std::string before = ProgramPath();
  setenv("PATH", "/nonexistent:/sbin", 1);  // NOLINT(concurrency-mt-unsafe)
  const ChildResult result = RunToEnd({{"printenv", "PATH"}});
  const std::string found = FindProgram("printenv");
  setenv("PATH", before.c_str(), 1);  // NOLINT(concurrency-mt-unsafe)
  EXPECT_EQ(
      result.Describe(),
      "exit status 0: /nonexistent:/sbin:/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/bin");
  EXPECT_TRUE(found.ends_with("bin/printenv")) << found;
  EXPECT_EQ(FindProgram("no such program"), "");
}

TEST(ChildProcess, KeepsTheEndOfLongOutput) {
  ChildCommand command = ChildCommand::Shell("cat; printf '\\nlast\\377\\n' >&2");
  command.input = std::string(1 << 20, 'x');
  const ChildResult result = RunToEnd(command);
  EXPECT_TRUE(result.ok());
  EXPECT_EQ(result.output.size(), command.max_output_bytes);
  EXPECT_EQ(result.Reason(), "last?");
}

TEST(ChildProcess, TimeoutKillsTheWholeGroup) {
  ChildCommand command = ChildCommand::Shell("sleep 600 & echo $!; wait");
  ChildResult result;
  // On a busy machine the shell may not get as far as its output.
  for (command.timeout = std::chrono::milliseconds(50); result.output.empty();
       *command.timeout *= 2) {
    result = RunToEnd(command);
    ASSERT_TRUE(result.timed_out);
  }
  EXPECT_FALSE(result.ok());
  EXPECT_TRUE(EndsSoon(result.Reason()));
}

TEST(ChildProcess, InheritsNoDescriptor) {
  const int fd = open("/dev/null", O_RDONLY);
  EXPECT_TRUE(RunToEnd(ChildCommand::Shell("test ! -e /proc/$$/fd/$1", {std::to_string(fd)})).ok());
  ChildCommand inheriting = ChildCommand::Shell("test -e /proc/$$/fd/$1", {std::to_string(fd)});
  inheriting.inherit_descriptors = true;
  EXPECT_TRUE(RunToEnd(inheriting).ok());
  close(fd);
}

TEST(ChildProcess, SaysWhyAProgramDidNotStart) {
  EXPECT_EQ(RunToEnd({{"/nonexistent/program"}}).Reason(),
            "could not run /nonexistent/program: No such file or directory");
  ChildCommand command{{"true"}};
  command.log_file = "/nonexistent/log";
  command.group = ChildCommand::Group::kDaemon;
  const ChildResult result = RunToEnd(command);
  EXPECT_EQ(result.exit_code, 127);
  EXPECT_EQ(result.Reason(), "could not open /nonexistent/log: No such file or directory");
}

// Each piece is more than the channels in both directions hold together.
TEST(ChildProcess, StreamsInAndOutAtOnce) {
  constexpr std::size_t kPieceBytes = std::size_t{2} << 20;
  ChildCommand command = ChildCommand::Shell("cat; echo done >&2");
  int pieces = 3;
  command.input = "first";
  command.more_input = [&] { return std::string(pieces-- > 0 ? kPieceBytes : 0, 'x'); };
  command.output = ChildCommand::Output::kSeparate;
  std::string echoed;
  command.on_output = [&](std::string_view piece) { return !echoed.append(piece).empty(); };
  const ChildResult result = RunChild(command).value();
  EXPECT_TRUE(result.ok());
  EXPECT_TRUE(echoed == "first" + std::string(3 * kPieceBytes, 'x'));
  EXPECT_EQ(result.errors, "done\n");
}

TEST(ChildProcess, EitherSideMayStopReading) {
  ChildCommand deaf = ChildCommand::Shell("exec <&-; echo closed");
  deaf.more_input = [] { return std::string(1000, 'x'); };
  EXPECT_EQ(RunChild(deaf).value().output, "closed\n");
  ChildCommand endless{{"yes"}};
  endless.on_output = [](std::string_view) { return false; };
  EXPECT_EQ(RunChild(endless).value().signal, SIGPIPE);
}

TEST(ChildProcess, AwaitsDescendantsOnlyIfAsked) {
  ChildCommand command = ChildCommand::Shell("sleep 600 & echo $!");
  const std::string left = RunChild(command).value().Reason();
  ASSERT_EQ(kill(std::stoi(left), SIGKILL), 0);

  // The subshell writes when the shell has ended.
  command = ChildCommand::Shell("(until grep -q ') Z ' /proc/$$/stat; do :; done; echo late) &");
  command.await_descendants = true;
  EXPECT_EQ(RunChild(command).value().output, "late\n");
}

TEST(ChildProcess, TicksWhileItWaitsAndSignalsTheGroup) {
  ChildCommand command = ChildCommand::Shell("sleep 600 & echo; wait");
  command.await_descendants = true;
  bool begun = false;
  command.on_output = [&](std::string_view) { return begun = true; };
  ChildProcess child;
  ASSERT_TRUE(child.Start(command).ok());
  const ChildResult result =
      child.Wait([&] { child.SignalGroup(begun ? SIGTERM : 0); }, std::chrono::milliseconds(1));
  EXPECT_EQ(result.signal, SIGTERM);
}

TEST(ChildProcess, IgnoresOnlyTheSignalsAskedFor) {
  const auto before = std::signal(SIGHUP, SIG_IGN);
  ChildCommand command = ChildCommand::Shell("kill -HUP $$");
  EXPECT_EQ(RunToEnd(command).signal, SIGHUP);
  (void)std::signal(SIGHUP, before);
  command.ignored_signals = {SIGHUP};
  EXPECT_TRUE(RunToEnd(command).ok());
}

TEST(ChildProcess, ADaemonHasItsOwnSessionAndAppendsToItsLog) {
  const ScratchDirectory scratch;
  ChildCommand command = ChildCommand::Shell("echo $$ >&2; exec sleep 600");
  command.group = ChildCommand::Group::kDaemon;
  command.log_file = scratch.path() + "/log";
  std::ofstream(command.log_file) << "+";
  ASSERT_TRUE(RunChild(command).value().ok());
  std::string log;
  for (int i = 0; i < 30'000 && !log.ends_with('\n'); ++i, poll(nullptr, 0, 1)) {
    log = identity::ReadFile(command.log_file).value();
  }
  ASSERT_TRUE(log.starts_with('+'));
  const pid_t daemon = std::stoi(log);
  EXPECT_NE(getsid(daemon), getsid(0));
  EXPECT_EQ(kill(daemon, SIGKILL), 0);
}

// The kernel forgets a death signal when the account changes.
TEST(ChildProcess, DiesWithItsParentAlsoUnderAnotherAccount) {
  constexpr uid_t kNobody = 65534;
  std::array<int, 2> ends = {};
  ASSERT_EQ(pipe(ends.data()), 0);
  const UniqueFd reader(ends[0]);
  UniqueFd writer(ends[1]);
  const pid_t parent = fork();
  if (parent == 0) {
    ChildCommand command = ChildCommand::Shell("echo $$ $(id -u); exec sleep 600");
    if (geteuid() == 0) {
      command.account = {kNobody, kNobody, "nobody"};
    }
    command.on_output = [&](std::string_view said) -> bool {
      _exit(write(writer.get(), said.data(), said.size()) > 0 ? 0 : 1);
    };
    _exit(RunChild(command).ok() ? 1 : 2);
  }
  writer = UniqueFd();
  std::array<char, 64> said = {};
  ASSERT_GT(read(reader.get(), said.data(), said.size() - 1), 0);
  ASSERT_EQ(waitpid(parent, nullptr, 0), parent);
  std::string pid;
  uid_t uid = 0;
  std::istringstream(said.data()) >> pid >> uid;
  EXPECT_EQ(uid, geteuid() == 0 ? kNobody : geteuid());
  EXPECT_TRUE(EndsSoon(pid));
}

}  // namespace
}  // namespace pgquorum
