#include "monitoring/http/routes.h"

#include <gtest/gtest.h>

#include "monitoring/http/documents.h"
#include "monitoring/http/test/fixture.h"

namespace pgquorum::http::test {
namespace {

class RoutesTest : public ::testing::Test {
 protected:
  Response Ask(const Request& request) {
    for (const std::string& view : ViewsFor(request.path)) {
      views_.Refresh(view, 1, 1);
    }
    views_.Step(2);
    return Respond(request, {node_, views_, counters_, [] { return "up 1\n"; }});
  }

  bool BodyHas(std::string_view path, std::string_view text) {
    return Ask({"GET", path}).body.find(text) != std::string::npos;
  }

  Node node_ = Primary();
  FakeWorker worker_;
  ViewCache views_{&worker_};
  Counters counters_;
};

TEST_F(RoutesTest, PathsMatchExactly) {
  EXPECT_EQ(Ask({"GET", "/primary/"}).code, 200);
  for (const char* path : {"", "primary", "/primary/x", "/not-primary", "/PRIMARY", "/status/"}) {
    EXPECT_EQ(Ask({"GET", path}).code, 404) << path;
    EXPECT_EQ(KnownPath(path), "other");
  }
}

TEST_F(RoutesTest, RefusesWhatIsNotASmallRead) {
  EXPECT_EQ(Ask({"POST", "/switchover"}).code, 405);
  EXPECT_EQ(Ask({"GET", "/", {}, kMaxHeaderBytes}).code, 200);
  EXPECT_EQ(Ask({"GET", "/", {}, kMaxHeaderBytes + 1}).code, 431);
  EXPECT_EQ(Ask({"GET", "/", {}, 0, true}).code, 413);
  EXPECT_EQ(Ask({"GET", "/replica", {{"lag", "much"}}}).code, 400);
}

TEST_F(RoutesTest, OptionsHasTheCodeAndNoBody) {
  const Response response = Ask({"OPTIONS", "/replica"});
  EXPECT_EQ(response.code, 503);
  EXPECT_EQ(response.body, "");
}

TEST_F(RoutesTest, ProbesWaitForNoView) {
  for (const char* path : {"/", "/replica", "/health", "/api/v1/health", "/liveness", "/patroni"}) {
    EXPECT_TRUE(ViewsFor(path).empty()) << path;
  }
}

TEST_F(RoutesTest, OnlyAHealthyNodeHasTheTextThatScriptsSearchFor) {
  constexpr char kHealthy[] = R"("status":"healthy")";
  EXPECT_TRUE(BodyHas("/api/v1/health", kHealthy));
  node_.members[0].health = Health::kDegraded;
  node_.members[0].reason = kHealthy;
  node_.members[0].tags["status"] = "healthy";
  EXPECT_FALSE(BodyHas("/api/v1/health", kHealthy));
}

TEST_F(RoutesTest, ADeposedPrimaryIsNoMaster) {
  EXPECT_TRUE(BodyHas("/health", R"("ha_mode":"master")"));
  node_.gate_open = false;
  EXPECT_TRUE(BodyHas("/health", R"("ha_mode":"fenced")"));
  EXPECT_TRUE(BodyHas("/patroni", R"("role":"demoted")"));
}

TEST_F(RoutesTest, TagsMayHoldAnyBytes) {
  AddMemberDetails({{"one", std::nullopt, "f", "f", "a\"b", "\n\xff", "nosync", "true"}}, node_);
  EXPECT_TRUE(BodyHas("/cluster", "\"tags\":{\"a\\\"b\":\"\\n\xef\xbf\xbd\",\"nosync\":true}"));
}

TEST_F(RoutesTest, OnlyAPendingSwitchoverIsScheduled) {
  worker_.views[kScheduleView] = {{"86400000000", "two", "pending"}};
  EXPECT_TRUE(
      BodyHas("/cluster", R"({"at":"1970-01-02T00:00:00.000000+00:00","from":"one","to":"two"})"));
  worker_.views[kScheduleView] = {{"86400000000", "two", "succeeded"}};
  views_ = ViewCache(&worker_);
  EXPECT_FALSE(BodyHas("/cluster", "scheduled_switchover"));
}

TEST_F(RoutesTest, AlertChannelsAreShownWithoutTheirEndpoints) {
  worker_.views[kChannelsView] = {{"slack", "https://chat.invalid/secret", "open", "3"}};
  EXPECT_TRUE(BodyHas("/metrics/observability",
                      R"([{"channel":"slack","circuit_breaker":"open","queued":3}])"));
}

TEST_F(RoutesTest, AStandbyClusterHasALeaderAndLags) {
  node_ = InStandbyCluster("one");
  node_.members[2].replay_lsn -= 7;
  EXPECT_TRUE(BodyHas("/patroni", R"("role":"standby_leader")"));
  EXPECT_FALSE(BodyHas("/patroni", "cluster_unlocked"));
  EXPECT_TRUE(BodyHas("/cluster", R"("name":"one","role":"standby_leader","state":"streaming")"));
  EXPECT_TRUE(BodyHas("/cluster", R"("lag":7,)"));
}

TEST_F(RoutesTest, AnUnknownConfigurationIsNotAnEmptyOne) {
  EXPECT_EQ(Ask({"GET", "/config"}).code, 503);
  worker_.views[kConfigView] = {};
  views_ = ViewCache(&worker_);
  EXPECT_EQ(Ask({"GET", "/config"}).code, 503);
  worker_.views[kConfigView] = {
      {"", "ttl", "2"}, {"parameter", "work_mem", "8"}, {"setting", "ha_mode", "rac"}};
  views_ = ViewCache(&worker_);
  EXPECT_EQ(Ask({"GET", "/config"}).body,
            R"({"ttl":2,"postgresql":{"parameters":{"work_mem":"8"}},"pgquorum":{"ha_mode":"rac"}})"
            "\n");
}

TEST_F(RoutesTest, HistoryHasPatronisShape) {
  EXPECT_EQ(Ask({"GET", "/history"}).code, 503);
  const std::nullopt_t null = std::nullopt;
  worker_.views[kHistoryView] = {
      {"3", null, "failover", "succeeded", "one", "two", "4", null, null, "1709251199000001", null,
       "it died"},
      {"2", null, "failover", "abandoned", "one", "three", "3"},
      {"1", null, "bootstrap", "succeeded", null, "one", "2"},
  };
  worker_.views[kTimelinesView] = {{"2", "1", "100"}, {"4", "2", "5000000000"}};
  views_ = ViewCache(&worker_);
  EXPECT_EQ(Ask({"GET", "/history"}).body,
            R"([[2,5000000000,"failover: it died","2024-02-29T23:59:59.000001+00:00","two"]])"
            "\n");
}

}  // namespace
}  // namespace pgquorum::http::test
