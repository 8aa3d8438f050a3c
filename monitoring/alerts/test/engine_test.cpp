// One node with a quorum. What depends on several is in simulation.cpp.
#include "monitoring/alerts/engine.h"

#include <gtest/gtest.h>

namespace pgquorum::alerts {
namespace {

using Sent = std::vector<std::string>;

class EngineTest : public testing::Test {
 protected:
  void SetUp() override {
    SetChannel("http://a/");
    SetRule("lag");
    Run(2'000);
  }

  void Put(const char* space, const std::string& key, std::string value) {
    ASSERT_TRUE(records_.Put(Replace(records_, space, key, std::move(value)), ++index_).ok());
  }
  void SetChannel(const std::string& url) {
    Put(kChannelSpace, "webhook:a", Encode(Channel{"webhook:a", url}));
  }
  void SetRule(const std::string& name, int64_t pending_for_ms = 0,
               Severity severity = Severity::kWarning) {
    Put(kRuleSpace, name,
        Encode(Rule{name,
                    Condition::Parse("replication.lag_ms > 5000").value(),
                    {"webhook:a"},
                    severity,
                    pending_for_ms,
                    1'000,
                    "",
                    repeat_interval_ms_}));
  }
  void SetLag(const Value& lag_ms, std::size_t nodes = 1) {
    seen_.nodes.clear();
    for (std::size_t i = 1; i <= nodes; ++i) {
      seen_.nodes.emplace_back("node" + std::to_string(i)).Set("replication.lag_ms", lag_ms);
    }
  }
  void SilenceFor(int64_t duration_ms) {
    const Silence silence{"lag", "", now_ / 1000 + duration_ms * 1000};
    Put(kSilenceSpace, silence.Key(), Encode(silence));
  }

  // Returns the attempts that were made meanwhile.
  Sent Run(int64_t duration_ms, int64_t step_ms = 100) {
    Sent sent;
    for (int64_t ms = 0; ms < duration_ms; ms += step_ms) {
      now_ += step_ms * kMs;
      const Engine::Outputs out = engine_.Step({records_,
                                                NodeId(1),
                                                "node1",
                                                now_,
                                                now_ / 1000,
                                                true,
                                                true,
                                                true,
                                                true,
                                                {},
                                                [this](bool) { return seen_; }});
      for (const failover::PutRecord& write : out.writes) {
        EXPECT_TRUE(records_.Put(write, ++index_).ok());
        engine_.Written();
      }
      for (const Job& job : out.jobs) {
        sent.emplace_back(job.phase == Phase::kFiring ? "firing" : "resolved");
        sent.back() += job.reminder == 0 ? "" : " " + std::to_string(job.reminder);
        engine_.Finished(job.claim, {answer_, "no", retry_after_s_}, now_);
      }
    }
    return sent;
  }

  const Alerts& alerts() const { return engine_.catalog().alerts; }
  const Alert& alert() const { return alerts().begin()->second; }
  Stage stage() const { return alert().deliveries.at(0)[Phase::kFiring].stage; }
  const Breaker& breaker() const { return *engine_.dispatcher().FindBreaker("webhook:a"); }

  failover::RecordStore records_;
  uint64_t index_ = 0;
  TimeNs now_ = 0;
  Observation seen_;
  JobResult::Kind answer_ = JobResult::Kind::kSent;
  uint16_t retry_after_s_ = 0;
  int64_t repeat_interval_ms_ = 0;
  Engine engine_{1, {}};
};

TEST_F(EngineTest, AnAlertIsPendingThenFiresThenIsResolved) {
  SetRule("lag", 5'000);
  SetLag(6000.0);
  EXPECT_EQ(Run(4'900), Sent());
  EXPECT_EQ(alert().state, State::kPending);
  EXPECT_EQ(Run(10'000), Sent{"firing"});
  EXPECT_EQ(alert().value, "replication.lag_ms = 6000");
  SetLag(0.0);
  EXPECT_EQ(Run(900), Sent());
  EXPECT_EQ(Run(10'000), Sent{"resolved"});
  EXPECT_EQ(alerts().size(), 1U);
}

TEST_F(EngineTest, ShortChangesNotifyNobody) {
  SetRule("lag", 2'000);
  const auto flap = [this] {
    for (const double lag : {6000.0, 0.0, 6000.0, 0.0, 6000.0, 0.0, 6000.0, 0.0}) {
      SetLag(lag);
      EXPECT_EQ(Run(800), Sent());
    }
  };
  flap();
  EXPECT_TRUE(alerts().empty());
  SetLag(6000.0);
  EXPECT_EQ(Run(3'000), Sent{"firing"});
  flap();
}

TEST_F(EngineTest, AnUnknownValueResolvesNothingButADroppedRuleDoes) {
  SetLag(6000.0);
  EXPECT_EQ(Run(500), Sent{"firing"});
  SetLag(Value());
  EXPECT_EQ(Run(10'000), Sent());
  Put(kRuleSpace, "lag", "");
  EXPECT_EQ(Run(500), Sent{"resolved"});
}

TEST_F(EngineTest, ASilenceHoldsBackWhatStillFiresAtItsEnd) {
  SilenceFor(10'000);
  SetLag(6000.0);
  EXPECT_EQ(Run(2'000), Sent());
  EXPECT_EQ(stage(), Stage::kSilenced);
  SetLag(0.0);
  EXPECT_EQ(Run(2'000), Sent());
  SetLag(6000.0);
  EXPECT_EQ(Run(5'000), Sent());
  EXPECT_EQ(Run(5'000), Sent{"firing"});
  EXPECT_TRUE(engine_.catalog().silences.empty());
  SilenceFor(10'000);
  SetLag(0.0);
  EXPECT_EQ(Run(2'000), Sent{"resolved"});
}

TEST_F(EngineTest, ANotificationWaitsForItsChannel) {
  Put(kChannelSpace, "webhook:a", "");
  SetLag(6000.0);
  EXPECT_EQ(Run(1'000), Sent());
  EXPECT_EQ(stage(), Stage::kNoChannel);
  SetChannel("http://a/");
  EXPECT_EQ(Run(1'000), Sent{"firing"});
}

TEST_F(EngineTest, RetriesBackOffAndEnd) {
  answer_ = JobResult::Kind::kFailed;
  SetLag(6000.0);
  EXPECT_EQ(Run(10'000).size(), 4U);
  EXPECT_EQ(Run(5'000'000, 2'000).size(), Dispatcher::kMaxAttempts - 4U);
  EXPECT_EQ(stage(), Stage::kFailed);
  EXPECT_EQ(alert().error, "webhook:a: no");
}

TEST_F(EngineTest, ARejectedNotificationIsNotRepeatedAndTripsNoBreaker) {
  answer_ = JobResult::Kind::kRejected;
  SetLag(6000.0, 10);
  EXPECT_EQ(Run(10'000).size(), 10U);
  EXPECT_FALSE(breaker().tripped());
}

TEST_F(EngineTest, AnOpenBreakerLetsOneProbeThroughUntilTheChannelWorks) {
  answer_ = JobResult::Kind::kUnreachable;
  SetLag(6000.0, 10);
  Run(2'000);
  EXPECT_TRUE(breaker().tripped());
  EXPECT_EQ(Run(40'000).size(), 1U);
  answer_ = JobResult::Kind::kSent;
  EXPECT_EQ(Run(25'000).size(), 10U);
  EXPECT_FALSE(breaker().tripped());
  EXPECT_EQ(breaker().counters().trips, 1U);
}

TEST_F(EngineTest, ARepairedChannelGetsTheBeginningBeforeTheEndAtOnce) {
  answer_ = JobResult::Kind::kUnreachable;
  SetLag(6000.0);
  Run(1'000);
  SetLag(0.0);
  Run(70'000, 500);
  answer_ = JobResult::Kind::kSent;
  SetChannel("http://b/");
  EXPECT_EQ(Run(1'000), (Sent{"firing", "resolved"}));
}

TEST_F(EngineTest, RetryAfterHoldsTheWholeChannelAlsoAfterARestart) {
  answer_ = JobResult::Kind::kFailed;
  retry_after_s_ = 60;
  SetLag(6000.0);
  EXPECT_EQ(Run(1'000), Sent{"firing"});
  answer_ = JobResult::Kind::kSent;
  retry_after_s_ = 0;
  SetLag(6000.0, 2);
  EXPECT_EQ(Run(30'000), Sent());
  engine_ = Engine(2, {});
  EXPECT_EQ(Run(59'000), Sent());
  EXPECT_EQ(Run(2'000), (Sent{"firing", "firing"}));
}

TEST_F(EngineTest, AChangeOfTheChannelEndsItsPause) {
  answer_ = JobResult::Kind::kFailed;
  retry_after_s_ = 3600;
  SetLag(6000.0);
  EXPECT_EQ(Run(10'000), Sent{"firing"});
  answer_ = JobResult::Kind::kSent;
  SetChannel("http://b/");
  EXPECT_EQ(Run(500), Sent{"firing"});
}

TEST_F(EngineTest, AFiringAlertIsRepeatedUnlessItIsSilenced) {
  repeat_interval_ms_ = 10'000;
  SetRule("lag");
  SetLag(6000.0);
  EXPECT_EQ(Run(10'000), Sent{"firing"});
  EXPECT_EQ(Run(15'000), (Sent{"firing 1", "firing 2"}));
  SilenceFor(60'000);
  EXPECT_EQ(Run(59'000), Sent());
  EXPECT_EQ(Run(2'000), Sent{"firing 3"});
  SetLag(0.0);
  EXPECT_EQ(Run(60'000), Sent{"resolved"});
  EXPECT_EQ(alerts().size(), 1U);
}

TEST_F(EngineTest, AReminderThatWaitsIsDroppedWithTheEndOfItsAlert) {
  repeat_interval_ms_ = 10'000;
  SetRule("lag");
  SetLag(6000.0);
  EXPECT_EQ(Run(1'000), Sent{"firing"});
  answer_ = JobResult::Kind::kFailed;
  retry_after_s_ = 60;
  EXPECT_EQ(Run(40'000), Sent{"firing 1"});
  answer_ = JobResult::Kind::kSent;
  SetLag(0.0);
  EXPECT_EQ(Run(25'000), Sent());
  EXPECT_EQ(Run(10'000), Sent{"resolved"});
  EXPECT_EQ(stage(), Stage::kDropped);
}

TEST_F(EngineTest, AReminderFollowsANotificationThatFailed) {
  repeat_interval_ms_ = 10'000;
  SetRule("lag");
  answer_ = JobResult::Kind::kRejected;
  SetLag(6000.0);
  EXPECT_EQ(Run(15'000), (Sent{"firing", "firing 1"}));
}

TEST_F(EngineTest, ActiveAlertsTheQueueAndTheHistoryAreBounded) {
  answer_ = JobResult::Kind::kUnreachable;
  for (int round = 0; round < 5; ++round) {
    SetLag(6000.0, 150);
    Run(15'000, 500);
    EXPECT_EQ(engine_.overflow(), 150 - Lifecycle::kMaxActive / 2);
    SetLag(0.0, 0);
    Run(20'000, 500);
  }
  std::size_t queued = 0;
  std::size_t over = 0;
  for (const auto& [id, one] : alerts()) {
    queued += one.OpenNotifications();
    over += one.OpenNotifications() == 0 ? 1 : 0;
  }
  EXPECT_EQ(queued, Dispatcher::kMaxQueued);
  EXPECT_EQ(over, Engine::kMaxHistory);
  EXPECT_EQ(engine_.dispatcher().dropped(), 5 * Lifecycle::kMaxActive - queued);
}

TEST_F(EngineTest, AFloodOfWarningsHidesNoCriticalAlert) {
  SetLag(6000.0, 128);
  Run(10'000);
  SetRule("worse", 0, Severity::kCritical);
  EXPECT_EQ(Run(10'000).size(), 128U);
}

}  // namespace
}  // namespace pgquorum::alerts
