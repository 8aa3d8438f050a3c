#include "base/runtime/child_process.h"

#include <fcntl.h>
#include <gtest/gtest.h>
#include <poll.h>
#include <unistd.h>

#include <fstream>

namespace pgquorum::consensus {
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

TEST(ChildProcess, KeepsTheEndOfLongOutput) {
  ChildCommand command = ChildCommand::Shell("cat; printf '\\nlast\\377\\n' >&2");
  command.input = std::string(1 << 20, 'x');
  const ChildResult result = RunToEnd(command);
  EXPECT_TRUE(result.ok());
  EXPECT_EQ(result.output.size(), ChildProcess::kMaxOutputBytes);
  EXPECT_EQ(result.LastLine(), "last?");
}

TEST(ChildProcess, TimeoutKillsTheWholeGroup) {
  ChildCommand command = ChildCommand::Shell("sleep 600 & echo $!; wait");
  ChildResult result;
  // On a busy machine the shell may not get as far as its output.
  for (command.timeout = std::chrono::milliseconds(50); result.output.empty();
       command.timeout *= 2) {
    result = RunToEnd(command);
    ASSERT_TRUE(result.timed_out);
  }
  EXPECT_FALSE(result.ok());
  EXPECT_TRUE(EndsSoon(result.LastLine()));
}

TEST(ChildProcess, InheritsNoDescriptor) {
  const int fd = open("/dev/null", O_RDONLY);
  EXPECT_TRUE(RunToEnd(ChildCommand::Shell("test ! -e /proc/$$/fd/$1", {std::to_string(fd)})).ok());
  close(fd);
}

}  // namespace
}  // namespace pgquorum::consensus
