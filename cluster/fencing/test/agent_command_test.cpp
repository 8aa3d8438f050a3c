#include "cluster/fencing/agent_command.h"

#include <gtest/gtest.h>

#include <utility>

#include "cluster/fencing/fence_agent.h"

namespace pgquorum::fencing {
namespace {

std::string TextOf(const Result<std::string>& command) {
  return command.ok() ? command.value() : command.status().ToString();
}

TEST(AgentCommand, KeepsWhatIsToldTheAction) {
  for (const char* command : {
           "fence_x",
           " /usr/sbin/fence_x 2>>/tmp/log # -o off\n",
           "'/opt/my agents/power'",
           "LANG=C sudo -n -u root timeout 30 /opt/power",
           "python3 /opt/power.py >/dev/null 2>&1",
           "ssh bastion fence_x",
           R"(/opt/power "$1" "$2")",
           R"(/opt/power "$@")",
           R"(case $1 in off) stop "$2";; status) probe "$2";; esac)",
           R"(fence_x -o "$1" -n $2 || fence_y --action=${1} -n "$2-bmc" || exit 1)",
           R"sh(fence_x -o$1 -p "$(cat "/etc/my password")")sh",
           R"(ssh -i key bastion "fence_x -o $1 -n $2")",
       }) {
    EXPECT_EQ(TextOf(CommandWithAction(command, false)), command);
  }
}

TEST(AgentCommand, GivesAnAgentWithArgumentsTheActionFirst) {
  for (const auto& [command, expected] : {
           std::pair("fence_x --ip=h", R"(fence_x -o "$1" --ip=h)"),
           {"sudo '/usr/sbin/fence_x' -a", R"(sudo '/usr/sbin/fence_x' -o "$1" -a)"},
           {"fence_x -S /etc/fence_password", R"(fence_x -o "$1" -S /etc/fence_password)"},
           {"fence_x \\\n  -v # it's on", "fence_x -o \"$1\" \\\n  -v # it's on"},
           {"fence_x -v||fence_y -v", R"(fence_x -o "$1" -v||fence_y -o "$1" -v)"},
           {"fence_x -p -o $1", R"(fence_x -o "$1" -p -o $1)"},
           {"fence_x -n \"`fence_y -v`\"", R"(fence_x -o "$1" -n "`fence_y -o "$1" -v`")"},
       }) {
    EXPECT_EQ(TextOf(CommandWithAction(command, false)), expected);
    EXPECT_EQ(TextOf(CommandWithAction(expected, false)), expected);
  }
}

TEST(AgentCommand, RefusesWhatMayDoAnotherAction) {
  for (const char* command : {
           "fence_x -p hush -o off",
           "fence_x -ooff",
           "fence_x -vo off",
           "fence_x --act=reboot",
           "fence_x -o '$1'",
           R"(fence_x -o "$1" --action off)",
           R"(fence_x -- -o "$1")",
           R"(fence_x "$1" "$2")",
           R"(fence_x "$@")",
           R"(fence_x -o "$1" $MORE)",
           R"(fence_x -o "$1" $(cat more))",
           "fence_x </etc/options",
           "echo action=off | fence_x",
           "fence_x && fence_y",
           "fence_x &",
           "fence_x -v; poweroff",
           "ssh -n bastion fence_x",
           R"(ssh bastion "fence_x -n $2; echo $1")",
           R"(sh -c 'fence_x -o $1' "$1")",
           R"(power "$1" -f /etc/fence_password -v)",
           "ipmitool -f /etc/fence_password power off",
           "virsh destroy fence_test",
           "sudo ipmitool power off",
           "ssh node1 poweroff",
           "sh -c 'ipmitool power off'",
           "power '$1' \\$1 # $1",
           "power \"$1",
           "power $1 $(",
           "# nothing",
       }) {
    const Status status = CommandWithAction(command, false).status();
    EXPECT_EQ(status.sqlstate(), "22023") << command;
    EXPECT_EQ(status.ToString().find("hush"), std::string::npos);
  }
}

TEST(AgentCommand, KnowsAnAgentUnderAnotherName) {
  const AgentFileTest is_agent = [](const std::string& word) { return word.ends_with("power"); };
  for (const char* command : {R"(power "$1")", R"(sudo /opt/power -a h "$1" "$2")",
                              R"(sh -c "power $1")", R"('/my agents/power' "$1")"}) {
    EXPECT_TRUE(CommandWithAction(command, false).ok()) << command;
    EXPECT_FALSE(CommandWithAction(command, false, is_agent).ok()) << command;
  }
  EXPECT_EQ(TextOf(CommandWithAction("power -a h", false, is_agent)), R"(power -o "$1" -a h)");
  EXPECT_EQ(TextOf(CommandWithAction("power", true, is_agent)), "power");
}

TEST(AgentCommand, RefusesOptionsThatWouldBeIgnored) {
  EXPECT_TRUE(MakeAgent("sudo fence_x", "{ip=h}", "{password=p}").ok());
  EXPECT_TRUE(MakeAgent("power $1", "{ip=h}", "{}").ok());
  EXPECT_FALSE(MakeAgent("fence_x -v", "{ip=h}", "{}").ok());
  EXPECT_FALSE(MakeAgent("fence_x -o $1", "{}", "{password=p}").ok());
}

TEST(AgentCommand, JudgesWhatAnOlderReleaseHasStored) {
  EXPECT_EQ(TextOf(CommandToRun({"fence_x -v", {}, {}})), R"(fence_x -o "$1" -v)");
  EXPECT_FALSE(CommandToRun({"fence_x -o off", {}, {}}).ok());
  EXPECT_FALSE(CommandToRun({"fence_x", {"Action=off"}, {}}).ok());
}

}  // namespace
}  // namespace pgquorum::fencing
