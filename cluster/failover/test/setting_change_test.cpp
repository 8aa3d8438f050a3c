#include "cluster/failover/setting_change.h"

#include <gtest/gtest.h>

#include "cluster/failover/setting_names.h"
#include "cluster/failover/setting_table.h"
#include "cluster/failover/test/fixture.h"

namespace pgquorum::failover {
namespace {

class SettingChanges : public testing::Test {
 protected:
  SettingChanges() { log_.Group(); }

  // Applies the change; returns the entry as "key=value", or the SQLSTATE.
  std::string Alter(const std::string& name, const std::string& value) {
    const Result<SettingChange> plan = PlanSettingChange(log_.state, "pgquorum." + name, value);
    if (!plan.ok()) {
      return plan.status().sqlstate();
    }
    last_ = plan.value();
    EXPECT_EQ(log_.Sqlstate(last_.entry), "");
    return last_.entry.key.substr(kSettingPrefix.size()) + "=" + last_.entry.value;
  }
  const ClusterState& state() const { return log_.state; }
  const SettingChange& last() const { return last_; }

 private:
  Log log_;
  SettingChange last_;
};

TEST_F(SettingChanges, EntriesHoldWhatEveryReleaseReads) {
  EXPECT_EQ(Alter("failover_mode", "MANUAL"), "automatic_failover=off");
  EXPECT_EQ(last().change, (Change{"pgquorum.automatic_failover", "on", "off"}));
  EXPECT_EQ(Alter("auto_failover", "True"), "automatic_failover=on");
  EXPECT_EQ(Alter("replication_mode", "asynchronous"), "replication_mode=async");
  EXPECT_FALSE(last().needs_upgraded_members);
  EXPECT_EQ(Alter("min_quorum_size", "3"), "minimum_acks=2");
  EXPECT_EQ(Alter("min_quorum_size", ""), "minimum_acks=");
  EXPECT_EQ(Alter("preferred_standbys", " Node2 , node-9"), "preferred_standbys=Node2,node-9");
}

TEST_F(SettingChanges, BadInputIsRefused) {
  EXPECT_EQ(Alter("no_such", "1"), "42704");
  EXPECT_EQ(Alter("ha_mode", "true"), "22023");
  EXPECT_EQ(Alter("min_quorum_size", "4"), "22023");
  for (const char* list : {",", "node2,", " ", "a b", "a\nb", "node2.t7"}) {
    EXPECT_EQ(Alter("preferred_standbys", list), "22023") << list;
  }
  EXPECT_TRUE(state().setting_values().empty());
}

TEST_F(SettingChanges, ContradictionsAreRefusedInEitherOrder) {
  const std::vector<std::array<std::string, 4>> pairs = {
      {"ha_mode", "active_passive", "replication_mode", "async"},
      {"ha_mode", "rac", "replication_mode", "async"},
      {"election_timeout_ms", "300", "election_timeout_max_ms", "300"},
      {"election_timeout_ms", "1999", "heartbeat_interval_ms", "1000"},
      {"election_timeout_max_ms", "2000", "heartbeat_interval_ms", "1000"},
      {"heartbeat_interval", "600", "failure_timeout", "800"}};
  for (const auto& pair : pairs) {
    for (const std::size_t first : {0U, 2U}) {
      EXPECT_NE(Alter(pair[first], pair[first + 1]), "22023") << pair[first];
      EXPECT_EQ(Alter(pair[2 - first], pair[3 - first]), "22023") << pair[first];
      Alter(pair[first], "");
    }
  }
}

TEST_F(SettingChanges, SemiSyncWaitsForOneStandbyAndMayDoWithout) {
  EXPECT_EQ(Alter("replication_mode", "SemiSync"), "replication_mode=semi_sync");
  EXPECT_TRUE(last().needs_upgraded_members);
  EXPECT_EQ(state().WantedAcks(5), 1U);
  EXPECT_EQ(state().MinAcks(), 0U);
  EXPECT_FALSE(state().settings().async());
  Alter("replication_mode", "");
  EXPECT_EQ(state().WantedAcks(5), 2U);
  EXPECT_EQ(state().MinAcks(), 1U);
}

TEST_F(SettingChanges, WhatHasNoEffectGetsAWarning) {
  const auto warnings = [this](const std::string& name, const std::string& value) {
    Alter(name, value);
    return last().warnings.size();
  };
  EXPECT_EQ(warnings("preferred_standbys", "NODE2"), 0U);
  EXPECT_EQ(warnings("preferred_standbys", "node2,standby1"), 1U);
  EXPECT_EQ(warnings("synchronous_acks", "3"), 1U);
  EXPECT_EQ(warnings("replication_mode", "async"), 1U);
  EXPECT_EQ(warnings("read_from_followers", "off"), 0U);
  EXPECT_EQ(warnings("ha_mode", "active_active"), 1U);
}

TEST_F(SettingChanges, NoSecretIsShown) {
  for (const SettingInfo* setting : Settings::All()) {
    if (setting->secret) {
      const std::string name(setting->name.substr(kSettingPrefix.size()));
      Alter(name, "hunter2");
      EXPECT_EQ(last().change.new_value, kHiddenValue) << name;
      EXPECT_EQ(LoggableLength("ALTER SYSTEM SET " + name + " = 'hunter2'"), 17 + name.size());
    }
  }
  EXPECT_EQ(LoggableLength("Alter System Set \"Replication_Password\" to x"), 38U);
  for (const std::string_view text : {"", "alter", "SHOW replication_password;", "ALTER TABLE t"}) {
    EXPECT_EQ(LoggableLength(text), text.size());
  }
}

TEST(DocumentedNames, NoneHidesBehindASetting) {
  for (const DocumentedName& name : DocumentedNames()) {
    EXPECT_EQ(Settings::Find(std::string(kSettingPrefix).append(name.name)), nullptr) << name.name;
    EXPECT_EQ(FindDocumentedName(name.name), &name);
  }
}

}  // namespace
}  // namespace pgquorum::failover
