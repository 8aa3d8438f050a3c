#include "cluster/policy/parameter_policy.h"

#include <gtest/gtest.h>

#include "cluster/policy/standby_limits.h"

#include "base/pure.h"

namespace pgquorum::parameters {
namespace {

constexpr Limits kHigh = {100, 16, 20, 5, 64};
constexpr Limits kLow = {50, 16, 20, 0, 64};

TEST(ParameterPolicy, ParametersOfOneNodeAndManagedOnesAreRefused) {
  for (const char* name :
       {"port", "unix_socket_directories", "fsync", "recovery_target_lsn", "pgquorum.tls"}) {
    EXPECT_EQ(CheckClusterWide(name).sqlstate(), "55000") << name;
  }
  EXPECT_TRUE(CheckClusterWide("hot_standby_feedback").ok());
}

TEST(ParameterPolicy, ACustomNameMustSuitAConfigurationFile) {
  EXPECT_TRUE(CheckCustomName("_app2.tenant_1").ok());
  EXPECT_FALSE(CheckCustomName("app." + std::string(64, 'a')).ok());
  for (const char* name :
       {"app", "app.", ".a", "a.b.c", "a.b$", "a.1", "a.b c", "a.b=1\nport", "a.\xc3\xa4"}) {
    EXPECT_EQ(CheckCustomName(name).sqlstate(), "42602") << name;
  }
}

TEST(ParameterPolicy, ValuesThatStopAServerAreRefused) {
  EXPECT_FALSE(CheckText("a\nport = 1").ok());
  EXPECT_FALSE(CheckNumber("max_worker_processes", 0, 16).ok());
  EXPECT_FALSE(CheckNumber("min_wal_size", 31, 16).ok());
  EXPECT_FALSE(CheckNumber("superuser_reserved_connections", 10, 16).ok());
  EXPECT_FALSE(CheckNumber("wal_sender_timeout", 60, 16).ok());
  EXPECT_FALSE(CheckNumber("wal_receiver_timeout", 999, 16).ok());
  EXPECT_TRUE(CheckNumber("wal_receiver_timeout", 0, 16).ok());
  EXPECT_TRUE(CheckNumber("temp_file_limit", -1, 16).ok());
}

TEST(ParameterPolicy, OnlyListedNumbersAndChoicesAreTuning) {
  EXPECT_TRUE(IsTuningParameter("work_mem", "Resource Usage / Memory", false));
  EXPECT_FALSE(IsTuningParameter("some_command", "Resource Usage / Memory", true));
  EXPECT_FALSE(IsTuningParameter("allow_system_table_mods", "Developer Options", false));
}

TEST(StandbyLimits, LoweringStopsAtTheMinimum) {
  EXPECT_EQ(Attainable({50, 0, 0, 0, 64}, kHigh), kLow);
  EXPECT_EQ(Attainable({100, 8, 10, 0, 64}, {100, 8, 10, 0, 64}), (Limits{100, 8, 10, 0, 64}));
}

TEST(StandbyLimits, EarlierLimitsHoldUntilReplayBeginsBehindThem) {
  const PrimaryLimits limits = PrimaryLimits().After(kHigh, 2, 1).After(kLow, 5, 2);
  EXPECT_EQ(limits.Required(4), kHigh);
  EXPECT_EQ(limits.Required(5), kLow);
  EXPECT_EQ(limits.After(kLow, 6, 5), limits);
  EXPECT_EQ(limits.After({40, 16, 20, 0, 64}, 6, 4).Required(4), kHigh);
  EXPECT_EQ(PrimaryLimits::Parse(limits.Format()).value(), limits);
  EXPECT_FALSE(PrimaryLimits::Parse("damaged").ok());
}

}  // namespace
}  // namespace pgquorum::parameters
