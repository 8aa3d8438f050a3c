#include "cluster/policy/audit_secrets.h"

#include <gtest/gtest.h>

namespace pgquorum::audit {
namespace {

PlainParameters WorkMem() {
  return {"work_mem"};
}

failover::AuditEvent Hidden(const char* action, const char* arguments,
                            failover::Change change = {}) {
  failover::AuditEvent event;
  event.action = action;
  event.arguments = arguments;
  event.change = std::move(change);
  HideSecrets(event, WorkMem());
  return event;
}

TEST(AuditSecrets, AnUnknownArgumentIsHidden) {
  EXPECT_EQ(ArgumentsText("later", {{"pin", "1234"}, {"node", "a"}, {"value", "1"}}, WorkMem()),
            "pin=(hidden), node=a, value=(hidden)");
  EXPECT_EQ(ArgumentsText("send_alert", {{"notify", "{https://h/token}"}}, WorkMem()),
            "notify=(hidden)");
}

TEST(AuditSecrets, OnlyAPlainSettingShowsItsValue) {
  const auto text = [](const char* name) {
    return ArgumentsText("set_parameter", {{"name", name}, {"value", "7"}}, WorkMem());
  };
  EXPECT_EQ(text("Work_Mem"), "name=Work_Mem, value=7");
  EXPECT_EQ(text("pgquorum.switchover_timeout"), "name=pgquorum.switchover_timeout, value=7");
  EXPECT_EQ(text("app.pin"), "name=app.pin, value=(hidden)");
  EXPECT_EQ(text("pgquorum.fusion_fence_command"),
            "name=pgquorum.fusion_fence_command, value=(hidden)");
}

TEST(AuditSecrets, AStoredTextEndsAtItsFirstSecret) {
  EXPECT_EQ(Hidden("set_parameter", "name=app.key, value=a, node=b").arguments,
            "name=app.key, value=(hidden)");
  EXPECT_EQ(Hidden("audit", "no argument").arguments, "(hidden)");
  for (const char* harmless : {"", "url=(hidden), encrypt=t", "reason=a, b = c, node="}) {
    EXPECT_EQ(Hidden("fence_node", harmless).arguments, harmless);
  }
}

TEST(AuditSecrets, ChangesAreHiddenToo) {
  using failover::Change;
  EXPECT_EQ(Hidden("alter_system_on_node", "", {"archive_command", "a", ""}).change,
            (Change{"archive_command", "********", ""}));
  EXPECT_EQ(Hidden("alter_system_on_node", "", {"work_mem", "1", "2"}).change,
            (Change{"work_mem", "1", "2"}));
  EXPECT_EQ(Hidden("set_fence_agent", "", {"a", "", "ipmi -P x"}).change,
            (Change{"a", "", "********"}));
  EXPECT_EQ(Hidden("set_alert_channel", "", {"hook", "", "https://u:p@h"}).change,
            (Change{"hook", "", "********"}));
}

}  // namespace
}  // namespace pgquorum::audit
