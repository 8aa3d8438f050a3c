#include "cluster/failover/setting_table.h"

#include <gtest/gtest.h>

#include "cluster/failover/ids.h"

namespace pgquorum::failover::sample {
namespace {

struct Settings {
#include "sample/cluster_settings_members.inc"
  bool operator==(const Settings&) const = default;
};

const SettingDefinition<Settings>* Find(const std::string& name) {
  static const SettingTable<Settings> kTable = {
#include "sample/cluster_settings_table.inc"
  };
  return FindSetting(kTable, "pgquorum." + name);
}

TEST(SettingTable, ShowsDefaultsAndAllowedValues) {
  const auto describe = [](const std::string& name) {
    return Find(name)->get(Settings()) + "|" + std::string(Find(name)->unit) + "|" +
           Find(name)->allowed;
  };
  EXPECT_EQ(describe("delay"), "250|ms|10 to 60000 ms");
  EXPECT_EQ(describe("enabled"), "off||on, off");
  EXPECT_EQ(describe("label"), "a \"b\"||any text");
  EXPECT_EQ(describe("period"), "|s|0 to 3600 s");
  EXPECT_EQ(describe("policy"), "round_robin||nearest, round_robin, weighted");
  EXPECT_EQ(describe("ratio"), "0.5||0 to 1");
}

TEST(SettingTable, SetsMembersOfEveryType) {
  Settings settings;
  EXPECT_TRUE(Find("delay")->set(settings, "2 s"));
  EXPECT_TRUE(Find("enabled")->set(settings, "on"));
  EXPECT_TRUE(Find("label")->set(settings, "east"));
  EXPECT_TRUE(Find("period")->set(settings, "2min"));
  EXPECT_TRUE(Find("policy")->set(settings, "weighted"));
  EXPECT_TRUE(Find("ratio")->set(settings, "1e-1"));
  EXPECT_EQ(settings,
            (Settings{2000 * kMs, true, "east", 120'000 * kMs, Settings::Policy::kWeighted, 0.1}));
}

TEST(SettingTable, ABadValueChangesNothing) {
  const std::vector<std::pair<std::string, std::string>> bad = {
      {"delay", "9"},     {"delay", "2min"}, {"delay", "1MB"},  {"enabled", "maybe"},
      {"policy", "near"}, {"ratio", "1.01"}, {"ratio", "-0.1"}, {"ratio", "nan"},
      {"ratio", "0.5x"},  {"ratio", "1e999"}};
  for (const auto& [name, value] : bad) {
    Settings settings;
    EXPECT_FALSE(Find(name)->set(settings, value)) << name << " = " << value;
    EXPECT_EQ(settings, Settings());
  }
}

TEST(SettingTable, KnowsWhatIsRestricted) {
  EXPECT_TRUE(Find("label")->superuser && Find("label")->secret);
  EXPECT_FALSE(Find("delay")->superuser || Find("delay")->secret);
}

TEST(SettingTable, ResolvesAliases) {
  EXPECT_EQ(Find("pause"), Find("delay"));
  EXPECT_EQ(Find("wait")->name, "pgquorum.delay");
  EXPECT_EQ(Find("other"), nullptr);
}

}  // namespace
}  // namespace pgquorum::failover::sample
