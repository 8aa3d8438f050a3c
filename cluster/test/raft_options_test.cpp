#include "cluster/raft_options.h"

#include <gtest/gtest.h>

#include <algorithm>

namespace pgquorum::consensus {
namespace {

using raft_settings::Check;
using raft_settings::Values;

raft::Options OptionsOf(const Values& values) {
  EXPECT_TRUE(Check(values).ok()) << Check(values).message();
  raft::Options options;
  options.id = raft::NodeId(1);
  Apply(values, options);
  EXPECT_TRUE(options.Validate().ok()) << options.Validate().detail();
  return options;
}

TEST(RaftOptions, TheDefaultsAreTheLibrarysTimes) {
  raft::Options options = OptionsOf({});
  EXPECT_EQ(options.tick_ns * options.heartbeat_ticks, 100'000'000U);
  EXPECT_EQ(options.tick_ns * options.election_ticks, 1'000'000'000U);
  EXPECT_EQ(options.tick_ns * options.election_ticks_end(), 2'000'000'000U);
  EXPECT_EQ(options.max_entries_per_append, 100U);
}

// The pairs that users are told to set, for a rack and for regions.
TEST(RaftOptions, TimesAreExact) {
  struct Case {
    int shortest, longest, heartbeat;
  };
  for (const Case& c : {Case{150, 300, 50}, Case{100, 200, 50}, Case{5000, -1, 1000},
                        Case{10'000, -1, 1000}, Case{60'000, 120'000, 30'000}}) {
    Values values{c.shortest, c.longest, c.heartbeat, 1000};
    raft::Options options = OptionsOf(values);
    EXPECT_EQ(options.tick_ns * options.heartbeat_ticks,
              static_cast<uint64_t>(c.heartbeat) * 1'000'000);
    EXPECT_EQ(options.tick_ns * options.election_ticks,
              static_cast<uint64_t>(c.shortest) * 1'000'000);
    EXPECT_EQ(options.tick_ns * options.election_ticks_end(),
              static_cast<uint64_t>(values.longest_ms()) * 1'000'000);
    EXPECT_EQ(options.max_entries_per_append, 1000U);
    EXPECT_LE(options.tick_ns, 25'000'000U);
  }
}

TEST(RaftOptions, EveryPairThatIsAllowedMakesOptionsThatAre) {
  for (int heartbeat = 10; heartbeat <= 30'000; heartbeat = heartbeat * 5 / 4 + 1) {
    for (int shortest : {std::max(100, 2 * heartbeat), 60'000}) {
      for (int longest : {-1, shortest + 1, 120'000}) {
        raft::Options options = OptionsOf({shortest, longest, heartbeat, 1});
        EXPECT_GE(options.tick_ns * options.election_ticks,
                  static_cast<uint64_t>(shortest) * 1'000'000);
      }
    }
  }
}

TEST(RaftOptions, WhatDoesNotFitIsRefusedWithWhatWould) {
  EXPECT_EQ(Check({1000, 1000, 100, 100}).message(),
            "pgquorum.election_timeout_max (1000 ms) must be above pgquorum.election_timeout "
            "(1000 ms)");
  EXPECT_EQ(Check({1000, 900, 100, 100}).sqlstate(), "22023");
  EXPECT_TRUE(Check({1000, 1001, 500, 100}).ok());
  Status late = Check({1000, -1, 501, 100});
  EXPECT_EQ(late.message(),
            "pgquorum.raft_heartbeat_interval (501 ms) must be at most half of "
            "pgquorum.election_timeout (1000 ms)");
  EXPECT_EQ(late.hint(),
            "Set pgquorum.raft_heartbeat_interval to at most 500 ms, or pgquorum.election_timeout "
            "to at least 1002 ms.");
}

Values InForce(const std::map<std::string, std::string>& cluster, const Values& own = {}) {
  return RaftSettingsInForce(own, failover::Settings::From(cluster));
}

TEST(RaftOptions, TimingsThatTheClusterDoesNotSetGiveWay) {
  EXPECT_EQ(InForce({}, {1500, 1600, 250, 7}), (Values{1500, 1600, 250, 7}));
  EXPECT_EQ(InForce({{"pgquorum.election_timeout_ms", "10000"}}, {1500, 1600, 250}),
            (Values{10'000, -1, 250}));
  EXPECT_EQ(InForce({{"pgquorum.election_timeout_ms", "150"}}), (Values{150, -1, 50}));
  EXPECT_EQ(InForce({{"pgquorum.election_timeout_max_ms", "300"}}), (Values{150, 300, 50}));
  EXPECT_EQ(InForce({{"pgquorum.heartbeat_interval_ms", "1s"}}), (Values{2000, -1, 1000}));
}

// Two administrators at once can store what neither could alone.
TEST(RaftOptions, EveryCombinationOfClusterSettingsMakesValidOptions) {
  for (const char* shortest : {"", "100", "1000", "60000"}) {
    for (const char* longest : {"", "200", "1000", "120000"}) {
      for (const char* heartbeat : {"", "10", "501", "30000"}) {
        for (const Values& own : {Values{}, Values{100, 101, 10}, Values{60'000, -1, 30'000}}) {
          OptionsOf(InForce({{"pgquorum.election_timeout_ms", shortest},
                             {"pgquorum.election_timeout_max_ms", longest},
                             {"pgquorum.heartbeat_interval_ms", heartbeat}},
                            own));
        }
      }
    }
  }
}

TEST(RaftOptions, ALeaderlessNodeFallsBackToItsOwnLongerTimeout) {
  const auto settings = failover::Settings::From({{"pgquorum.election_timeout_ms", "100"}});
  RaftTuner tuner;
  const auto timeout_at = [&](int second, bool has_leader) {
    return tuner.Step({}, settings, has_leader, failover::kMs * 1000 * second).election_timeout_ms;
  };
  EXPECT_EQ(timeout_at(1, false), 100);
  EXPECT_EQ(timeout_at(9, true), 100);
  EXPECT_EQ(timeout_at(10, false), 100);
  EXPECT_EQ(timeout_at(19, false), 100);
  EXPECT_EQ(timeout_at(20, false), 1000);
  EXPECT_EQ(timeout_at(79, true), 1000);
  EXPECT_EQ(timeout_at(80, true), 100);
}

}  // namespace
}  // namespace pgquorum::consensus
