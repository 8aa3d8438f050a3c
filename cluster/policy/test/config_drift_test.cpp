#include "cluster/policy/config_drift.h"

#include <gtest/gtest.h>

namespace pgquorum::drift {
namespace {

// A rule for each letter.
NodeConfig WithRules(std::string_view letters) {
  NodeConfig config;
  for (const char letter : letters) {
    config.hba.push_back({std::string(1, letter), ""});
  }
  return config;
}

NodeConfig WithParameter(const Parameter& parameter) {
  return {{{"p", parameter}}, {}, {}};
}

std::string Drift(const std::map<std::string, NodeConfig>& nodes) {
  std::string text;
  for (const Difference& side : Compare(nodes)) {
    text += side.name + " " + side.node + std::to_string(side.variant) + "=" +
            side.value.value_or("none") + ";";
  }
  return text;
}

TEST(ConfigDrift, RulesAreShownFromTheFirstToTheLastThatDiffers) {
  EXPECT_EQ(Drift({{"a", WithRules("xyz")}, {"b", WithRules("xyz")}}), "");
  EXPECT_EQ(Drift({{"a", WithRules("xz")}, {"b", WithRules("xyz")}, {"c", WithRules("xz")}}),
            "rule 2 a1=none;rule 2 b2=y;rule 2 c1=none;");
  EXPECT_EQ(Drift({{"a", WithRules("xy")}, {"b", WithRules("yx")}}),
            "rule 1 a1=x\ny;rule 1 b2=y\nx;");
  EXPECT_EQ(Drift({{"a", WithRules("xx")}, {"b", WithRules("x")}}), "rule 2 a1=x;rule 2 b2=none;");
  EXPECT_EQ(Compare({{"a", WithRules("")}, {"b", WithRules("x")}})[0].reader, Reader::kSuperuser);
}

TEST(ConfigDrift, TheOrderOfUserMapsDoesNotCount) {
  EXPECT_EQ(Drift({{"a", {{}, {}, WithRules("xy").hba}}, {"b", {{}, {}, WithRules("yx").hba}}}),
            "");
}

TEST(ConfigDrift, ParametersDifferIfSomebodyHasChosenOne) {
  const NodeConfig standard = WithParameter({{"1", ""}, true});
  EXPECT_EQ(Drift({{"a", standard}, {"b", WithParameter({{"1", ""}})}}), "");
  EXPECT_EQ(Drift({{"a", standard}, {"b", WithParameter({{"2", ""}})}}), "p a1=1;p b2=2;");
  EXPECT_EQ(Drift({{"a", standard}, {"b", WithParameter({{"2", ""}, true})}, {"c", {}}}), "");
  EXPECT_EQ(Drift({{"a", standard}, {"b", WithParameter({{"2", ""}, false, true})}}), "");
  EXPECT_EQ(Drift({{"a", {}}, {"b", WithParameter({{"2", ""}})}}), "p a1=none;p b2=2;");
}

TEST(ConfigDrift, SecretsAreComparedByTheirDigests) {
  EXPECT_EQ(Drift({{"a", WithParameter({{"*", "1"}})}, {"b", WithParameter({{"*", "2"}})}}),
            "p a1=*;p b2=*;");
  EXPECT_TRUE(MayHoldSecret("archive_command", "x") && MayHoldSecret("app.api_key", "x"));
  EXPECT_TRUE(MayHoldSecret("app.db", "postgres://u:p@h") && MayHoldSecret("app.db", "password=p"));
  EXPECT_FALSE(MayHoldSecret("search_path", "public"));
}

TEST(ConfigDrift, WhatBelongsToOneNodeIsNotCompared) {
  for (const char* name : {"port", "hba_file", "cluster_name", "primary_conninfo", "pgquorum.tls",
                           "pgaudit.log_directory"}) {
    EXPECT_FALSE(IsCompared(name)) << name;
  }
  for (const char* name : {"work_mem", "search_path", "fsync", "shared_preload_libraries", "a.b"}) {
    EXPECT_TRUE(IsCompared(name)) << name;
  }
}

TEST(ConfigDrift, AConfigurationSurvivesItsCoding) {
  NodeConfig config = WithRules("xy");
  config.parameters["p"] = {{"*", "digest"}, true, false, true};
  const std::string bytes = Encode(config);
  EXPECT_EQ(DecodeNodeConfig(bytes + "of a later version"), config);
  for (std::size_t size = 0; size < bytes.size(); ++size) {
    EXPECT_FALSE(DecodeNodeConfig(bytes.substr(0, size))) << size;
  }
}

}  // namespace
}  // namespace pgquorum::drift
