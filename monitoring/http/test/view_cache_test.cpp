#include "monitoring/http/view_cache.h"

#include <gtest/gtest.h>

#include "monitoring/http/test/fixture.h"

namespace pgquorum::http::test {
namespace {

class ViewCacheTest : public ::testing::Test {
 protected:
  ViewCacheTest() { worker_.views["v"] = {{"1"}}; }

  FakeWorker worker_;
  ViewCache cache_{&worker_};
};

TEST_F(ViewCacheTest, RequestsShareAFetchThatBeganLateEnough) {
  EXPECT_FALSE(cache_.Refresh("v", 10, 20));
  EXPECT_FALSE(cache_.Refresh("v", 15, 21));
  EXPECT_FALSE(cache_.Refresh("v", 22, 22));
  EXPECT_TRUE(cache_.Step(30));
  EXPECT_TRUE(cache_.Refresh("v", 15, 31));
  EXPECT_FALSE(cache_.Refresh("v", 22, 31)) << "the first fetch may have missed a change";
  EXPECT_TRUE(cache_.Step(40));
  EXPECT_TRUE(cache_.Refresh("v", 22, 41));
  EXPECT_FALSE(cache_.Step(50));
  EXPECT_EQ(cache_.counters().fetches, 2U);
  EXPECT_EQ(*cache_.Find("v"), worker_.views["v"]);
}

TEST_F(ViewCacheTest, ASilentWorkerOpensTheBreakerUntilItAnswers) {
  cache_.Refresh("v", 1, 1);
  cache_.Step(2);
  worker_.silent = true;
  EXPECT_FALSE(cache_.Refresh("v", 10, 10));
  EXPECT_FALSE(cache_.Step(9 + ViewCache::kTimeoutNs));
  EXPECT_TRUE(cache_.Step(10 + ViewCache::kTimeoutNs));
  EXPECT_TRUE(cache_.Refresh("v", 20, 11 + ViewCache::kTimeoutNs)) << "nobody waits any more";
  EXPECT_EQ(cache_.Find("v"), nullptr);
  EXPECT_NE(cache_.FindLast("v"), nullptr);
  worker_.silent = false;
  cache_.Step(2 * ViewCache::kTimeoutNs);
  EXPECT_FALSE(cache_.breaker_open());
  EXPECT_EQ(cache_.counters().timeouts, 1U);
}

TEST_F(ViewCacheTest, AFullQueueIsTriedAgain) {
  worker_.full = true;
  cache_.Refresh("v", 1, 1);
  cache_.Step(1 + ViewCache::kTimeoutNs);
  EXPECT_TRUE(cache_.breaker_open());
  worker_.full = false;
  cache_.Step(2 + ViewCache::kTimeoutNs);
  cache_.Step(3 + ViewCache::kTimeoutNs);
  EXPECT_NE(cache_.Find("v"), nullptr);
}

TEST_F(ViewCacheTest, AnErrorEndsTheWaitWithoutRows) {
  cache_.Refresh("unknown", 1, 1);
  EXPECT_TRUE(cache_.Step(2));
  EXPECT_TRUE(cache_.Refresh("unknown", 1, 3));
  EXPECT_EQ(cache_.Find("unknown"), nullptr);
  EXPECT_EQ(cache_.counters().failures, 1U);
}

TEST_F(ViewCacheTest, LeavesRequestSlotsToSessions) {
  for (int i = 0; i < 20; ++i) {
    cache_.Refresh(std::to_string(i), 1, 1);
  }
  EXPECT_EQ(worker_.asked.size(), ViewCache::kMaxFetches);
}

}  // namespace
}  // namespace pgquorum::http::test
