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
  EXPECT_EQ(Alter("failover_slots", "orders, Orders-2"), "22023");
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
  for (const std::string start :
       {"statement: alter/* ; */SYSTEM -- ;\n set pgquorum . replication_password",
        "SELECT 'alter', system.execute($$ALTER SYSTEM SET replication.replication_password",
        "ALTER TABLE t ADD c int; ALTER ROLE \"set\" IN DATABASE d SET replication_password"}) {
    EXPECT_EQ(LoggableLength(start + " = 'hunter2'"), start.size()) << start;
  }
}

TEST(SettingNames, OtherStatementsAreLoggedWhole) {
  for (const std::string_view text :
       {"", "alter", "alter /*", "SHOW replication_password;",
        "ALTER TABLE t ADD replication_password text, ADD more text",
        "ALTER ROLE r SET work_mem = 1; UPDATE altered SET replication_password = NULL",
        "ALTER SYSTEM SET replication_password_file = 'x'",
        "ALTER ROLE replication_password LOGIN"}) {
    EXPECT_EQ(LoggableLength(text), text.size()) << text;
  }
}

TEST(SettingNames, HaveEverySettingAndAlias) {
  for (const SettingName& name : SettingNames()) {
    EXPECT_EQ(FindSettingName(name.name), &name);
    const SettingInfo* setting = Settings::Find(std::string(kSettingPrefix).append(name.name));
    EXPECT_EQ(setting != nullptr, name.kind == SettingName::Kind::kClusterSetting) << name.name;
  }
  for (const SettingInfo* setting : ListedSettings()) {
    EXPECT_NE(FindSettingName(setting->name.substr(kSettingPrefix.size())), nullptr);
  }
}

TEST(SettingNames, OnlyTheFullNameOfANodeSettingWorksInAFile) {
  for (const SettingName& name : SettingNames()) {
    const std::string bare(name.name);
    ASSERT_TRUE(CheckFileLine(bare)) << bare;
    EXPECT_EQ(CheckFileLine(bare)->prevents_start, std::ranges::count(bare, '.') != 1) << bare;
    EXPECT_EQ(!CheckFileLine("pgquorum." + bare), name.names_parameter) << bare;
  }
  EXPECT_EQ(CheckFileLine("pgquorum.cpu_cores")->advice, "Name it \"pgquorum.fusion_capacity\".");
  EXPECT_FALSE(CheckFileLine("ha.failover_mode")->prevents_start);
  EXPECT_TRUE(CheckFileLine("cluster.regions.west")->prevents_start);
  for (const char* other : {"", ".", "work_mem", "ha.mine", "app.ha_mode", "pgquorum.no_such"}) {
    EXPECT_FALSE(CheckFileLine(other)) << other;
  }
}

}  // namespace
}  // namespace pgquorum::failover
