#include <gtest/gtest.h>

#include "cluster/failover/node_records.h"
#include "cluster/failover/test/coordinator_fixture.h"
#include "cluster/fencing/fencer.h"
#include "cluster/fencing/watchdog_keeper.h"

namespace pgquorum::failover {
namespace {

using fencing::AgentAction;
using fencing::MakeAgent;
using testing::Test;

constexpr Position kShort{Timeline(2), Lsn(500)};
constexpr Position kLong{Timeline(2), Lsn(900)};

TEST(FenceAgent, ReadsArraysAndWritesLines) {
  const auto agent = MakeAgent("fence_x", R"({ip=h,"name=a \"b\", \\c"})", "{password=p=q}");
  ASSERT_TRUE(agent.ok());
  EXPECT_EQ(AgentInput(agent.value(), AgentAction::kStatus, "node1"),
            "action=status\nnodename=node1\nip=h\nname=a \"b\", \\c\npassword=p=q\n");
  EXPECT_EQ(fencing::DecodeAgent(Encode(agent.value())), agent.value());
}

TEST(FenceAgent, RefusesBadOptionsWithoutQuotingThem) {
  for (const char* options :
       {"{NULL}", "{hush}", "{=hush}", "{\"a=hush\naction=on\"}", "{{a=hush}}", "[0:0]={a=hush}",
        "{action=hush}", "{snmp-priv-passwd=hush}", "{apikey=hush}", "{Community=hush}",
        "{hexadecimal-kg=hush}", "{proxy=http://u:hush@h}"}) {
    const Status status = MakeAgent("fence_x", options, "{}").status();
    EXPECT_EQ(status.sqlstate(), "22023") << options;
    EXPECT_EQ(status.ToString().find("hush"), std::string::npos);
  }
  EXPECT_EQ(MakeAgent(" ", "{}", "{}").status().sqlstate(), "22023");
  EXPECT_EQ(MakeAgent(std::string(1024, 'x'), "{}", "{}").status().sqlstate(), "54000");
}

TEST(FenceAgent, HidesSecretsThatOverlap) {
  const auto agent = MakeAgent("fence_x", "{}", "{a=abc,b=bcde,c=}");
  EXPECT_EQ(WithoutSecrets(agent.value(), "x abcde y abc"), "x ******** y ********");
}

TEST(FenceAgent, GivesItsReasonWithoutSecrets) {
  const auto agent = MakeAgent("fence_x", "{}", R"({"password=\"hush\""})");
  EXPECT_EQ(AgentReason(agent.value(),
                        "WARNING:root:Parse error: Ignoring unknown option 'pulg=7'\n\n"
                        "12:00 ERROR: Failed: no plug for hush\n\n12:00 ERROR: Please use '-h'\n"),
            "ERROR: Failed: no plug for ******** (it does not know the option pulg)");
}

TEST(FenceRecord, FitsWithItsLongestTexts) {
  Fence fence;
  fence.by = fence.verified_by = std::string(63, 'u');
  fence.reason = fence.error = std::string(kMaxFenceText, 'r');
  EXPECT_LE(Encode(fence).size(), kMaxTextLength);
  EXPECT_EQ(DecodeFence(Encode(fence) + "a later field"), fence);
}

struct Fencing : Test, Bench {
  fencing::Fencer fencer{kB};
  fencing::FencerOutput fenced;
  NodeId called = kC;

  void Set(const std::string& name, const std::string& value) {
    ASSERT_TRUE(log.Apply(SetSetting{"pgquorum." + name, value}).status.ok());
  }
  void Put(const char* space, const std::string& key, const std::string& value) {
    ASSERT_TRUE(log.Apply(PutRecord{space, key, value, {}, {}}).status.ok());
  }
  void FenceIt(NodeId node, bool power) {
    Fence fence;
    fence.power = power;
    fence.by = "admin";
    Put(fencing::kAgentSpace, NodeKey(node), Encode(fencing::FenceAgent{"agent", {}, {}}));
    Put(kFenceSpace, NodeKey(node), Encode(fence));
  }
  Fence FenceOf(NodeId node) { return FindFence(log.state, node).value_or(Fence()); }
  // The standbys have pledged, `later` after the previous step.
  void Recruit(TimeNs later = kMs, Position b = kShort, Position c = kShort) {
    now += later;
    Pledge(kB, b);
    Pledge(kC, c);
    Step(0);
  }
  // Steps the fencer, with the end of a call for `called` if there is one, and commits.
  void Drive(std::optional<int> exit_code = std::nullopt, TimeNs later = kMs) {
    now += later;
    fencing::FencerInputs in{{log.state, peers, now}, raft.term, 1, {}};
    if (exit_code) {
      in.results[called] = {*exit_code, "words"};
    }
    fenced = fencer.Step(in);
    for (const auto& proposal : fenced.proposals) {
      ASSERT_TRUE(log.Apply(proposal.command).status.ok());
    }
  }
  std::string Harm(NodeId node, bool power) {
    return fencing::WhyFenceStopsWrites({log.state, peers, now}, raft.voters, node, power);
  }
};

TEST_F(Fencing, AnExcludedNodeHandsOverItsTailUntilThatWorks) {
  Put(kTagSpace, NodeKey(kB, "nofailover"), "true");
  log.RevokeIt();
  Recruit(kMs, kLong);
  ApplyProposed<FetchTail>();
  Recruit(kMs, kLong);
  Recruit(3000 * kMs, kLong);
  ApplyProposed<FetchTail>();  // called off
  Recruit(kMs, kLong);
  ApplyProposed<FetchTail>();
  EXPECT_EQ(log.state.recruiting()->fetch->node, kC);
  Recruit(kMs, kLong, kLong);
  ApplyProposed<Appoint>();
  EXPECT_EQ(log.state.rule().primary, kC);
}

TEST_F(Fencing, AFencedNodeNeitherLeadsNorAcknowledges) {
  FenceIt(kB, false);
  log.RevokeIt();
  Recruit();
  EXPECT_EQ(Proposed<Appoint>(), nullptr);
  Put(kDrainSpace, NodeKey(kC), "x");
  Recruit();
  EXPECT_NE(out.waiting_for.find("not node2: it is fenced; not node3: it is drained"),
            std::string::npos);
  Put(kTagSpace, NodeKey(kA, "nofailover"), "true");  // the old primary is the last choice
  Pledge(kA, kShort);
  Recruit();
  ApplyProposed<Appoint>();
  EXPECT_EQ(log.state.rule().primary, kA);
  EXPECT_EQ(log.state.rule().voters, (std::vector{kA, kC}));
}

TEST_F(Fencing, AFailoverWaitsUntilTheOldPrimaryIsOff) {
  Set("fencing_method", "power_management");
  Put(fencing::kAgentSpace, NodeKey(kA), "x");
  log.RevokeIt();
  Recruit();
  EXPECT_TRUE(out.proposals.empty());
  Recruit(log.state.settings().fencing_delay);
  ApplyProposed<PutRecord>();
  Fence fence = FenceOf(kA);
  fence.failed = true;
  fence.error = "no route";
  log.Apply(PutFence(log.state, kA, fence));
  Recruit(60'000 * kMs);
  EXPECT_TRUE(out.proposals.empty());
  EXPECT_NE(out.waiting_for.find("no route"), std::string::npos);
  fence.verified_us = 1;
  log.Apply(PutFence(log.state, kA, fence));
  Recruit();
  ApplyProposed<Appoint>();
}

TEST_F(Fencing, NobodyLosesPowerWithoutASuccessor) {
  Set("fencing_method", "power_management");
  Put(kDrainSpace, NodeKey(kB), "x");
  Put(kDrainSpace, NodeKey(kC), "x");
  log.RevokeIt();
  Recruit();
  Recruit(60'000 * kMs);
  EXPECT_TRUE(out.proposals.empty());
}

TEST_F(Fencing, APrimaryThatStepsDownKeepsItsPower) {
  Set("fencing_method", "power_management");
  log.RevokeIt(Reason::kStepDown);
  Recruit();
  ApplyProposed<Appoint>();
}

// The primary is revoked, and this node, which leads Raft, has never heard it.
struct UnseenPrimary : Fencing {
  PeerViews witnessed = peers;

  UnseenPrimary() {
    called = kA;
    Set("fencing_method", "power_management");
    Put(fencing::kAgentSpace, NodeKey(kA), Encode(fencing::FenceAgent{"agent", {}, {}}));
    peers.erase(kA);
    log.RevokeIt();
  }
  void CallAgent() {
    Recruit();
    Recruit(log.state.settings().fencing_delay);
    ApplyProposed<PutRecord>();
    Drive();
    Drive();
  }
  // Node 3 has `witnessed`.
  void StepFollower() {
    for (const auto& proposal :
         fencing::Fencer(kC).Step({{log.state, witnessed, now}, 0, 1, {}}).proposals) {
      ASSERT_TRUE(log.Apply(proposal.command).status.ok());
    }
  }
};

TEST_F(UnseenPrimary, KeepsItsPowerAndRejoins) {
  CallAgent();
  EXPECT_EQ(fenced.calls.at(kA), AgentAction::kStatus);
  Drive(fencing::kPowerIsOn);
  Recruit();
  EXPECT_NE(out.waiting_for.find("its power was left on"), std::string::npos);
  NodeReport starting = Normal(kA);
  starting.boot = BootId(99);
  starting.pg = PgState::kStarting;
  starting.known_epoch = Epoch();
  Report(starting);
  Drive(std::nullopt, 60'000 * kMs);
  EXPECT_TRUE(fenced.proposals.empty() && fenced.calls.empty());
  Pledge(kA, kShort);
  Drive();
  EXPECT_FALSE(IsFenced(log.state, kA));
}

TEST_F(UnseenPrimary, IsFencedIfItsPowerIsOff) {
  CallAgent();
  Drive(fencing::kPowerIsOff);
  EXPECT_FALSE(FenceOf(kA).verified()) << "a broken command exits with 2 as well";
  Drive(0);
  Drive(fencing::kPowerIsOff);
  Recruit();
  ApplyProposed<Appoint>();
}

TEST_F(UnseenPrimary, LosesItsPowerIfAFollowerSawItFail) {
  CallAgent();
  Drive(fencing::kPowerIsOn);
  StepFollower();
  Drive();
  Drive();
  Drive();
  EXPECT_EQ(fenced.calls.at(kA), AgentAction::kOff);
}

TEST_F(UnseenPrimary, IsNotAwaitedIfAFollowerSawItShutDown) {
  StepFollower();
  witnessed[kA].report->wants_step_down = true;
  StepFollower();
  EXPECT_FALSE(MayCutPower(log.state, kA));
  Recruit();
  ApplyProposed<Appoint>();
  Drive();
  EXPECT_TRUE(log.state.records().InSpace(kDepartureSpace).empty());
}

TEST_F(UnseenPrimary, HasFailedIfItsRestartBrokeOff) {
  NodeReport& report = witnessed[kA].report.value();
  report.boot = BootId(99);
  report.pg = PgState::kStandby;
  now += 60'000 * kMs;
  StepFollower();
  EXPECT_FALSE(MayCutPower(log.state, kA));
  report.pg = PgState::kStarting;
  StepFollower();
  EXPECT_TRUE(MayCutPower(log.state, kA));
}

TEST_F(Fencing, AShutdownThatIsQuickerThanTheRevokeCutsNoPower) {
  Set("fencing_method", "power_management");
  peers[kA].report->wants_step_down = true;
  log.RevokeIt(Reason::kPostmasterGone);
  Recruit();
  ApplyProposed<Appoint>();
}

TEST_F(Fencing, AShutdownAfterAFailureSparesNothing) {
  Set("fencing_method", "power_management");
  peers[kA].report->wants_step_down = true;
  log.RevokeIt(Reason::kWalNotWritable);
  Drive();
  EXPECT_FALSE(OldPrimaryStopped(log.state, peers));
  EXPECT_TRUE(MayCutPower(log.state, kA));
}

TEST_F(UnseenPrimary, AShutdownCallsOffNoPowerOff) {
  StepFollower();
  CallAgent();
  witnessed[kA].report->wants_step_down = true;
  StepFollower();
  EXPECT_FALSE(OldPrimaryStopped(log.state, witnessed));
  EXPECT_TRUE(MayCutPower(log.state, kA));
}

TEST_F(Fencing, HidesSecretsThatAnOlderReleaseTookAsOptions) {
  Put(fencing::kAgentSpace, NodeKey(kA),
      Encode(fencing::FenceAgent{"agent", {"apikey=k", "plug=1"}, {"password=p"}}));
  EXPECT_EQ(fencing::FindAgent(log.state, kA),
            (fencing::FenceAgent{"agent", {"plug=1"}, {"apikey=k", "password=p"}}));
}

TEST_F(Fencing, ManualModeDoesNotWait) {
  Set("fencing_method", "power_management");
  Set("fencing_mode", "manual");
  log.RevokeIt();
  Recruit();
  ApplyProposed<Appoint>();
}

TEST_F(Fencing, AFailoverWaitsForTheRecordedWatchdog) {
  Set("watchdog_mode", "automatic");
  Put(kWatchdogSpace, NodeKey(kA), Encode(WatchdogRecord{20, ""}));
  log.RevokeIt();
  Recruit();
  Recruit((2000 + 100 + 20'000 + 1000 - 1) * kMs);
  EXPECT_EQ(Proposed<Appoint>(), nullptr);
  Recruit();
  ApplyProposed<Appoint>();
  Put(kWatchdogSpace, NodeKey(kA), Encode(WatchdogRecord{0, "none"}));
  EXPECT_EQ(WatchdogWait(log.state, kA), 0);
}

TEST_F(Fencing, RefusesWhatStopsWrites) {
  EXPECT_EQ(Harm(kA, true), "");
  EXPECT_EQ(Harm(kC, true), "");
  FenceIt(kB, false);
  EXPECT_NE(Harm(kC, false).find("Too few standbys"), std::string::npos);
  Kill(kB);
  EXPECT_EQ(Harm(kB, true), "");
  EXPECT_NE(Harm(kC, true).find("no majority"), std::string::npos);
  Kill(kC);
  EXPECT_NE(Harm(kA, false).find("no standby could"), std::string::npos);
}

TEST_F(Fencing, AttemptsAreBoundedAndSurviveALeaderChange) {
  Set("fencing_attempts", "2");
  FenceIt(kC, true);
  Drive();
  EXPECT_TRUE(fenced.calls.empty()) << "before the claim is committed";
  Drive();
  EXPECT_EQ(fenced.calls.at(kC), AgentAction::kOff);
  ++raft.term;
  Drive();
  EXPECT_FALSE(fencer.Awaits(kC));
  Drive();
  Drive(1);
  EXPECT_EQ(FenceOf(kC).attempts, 1U);
  EXPECT_EQ(FenceFailure(log.state, kC), "");
  Drive(std::nullopt, 1000 * kMs);
  Drive();
  Drive(0);
  EXPECT_EQ(fenced.calls.at(kC), AgentAction::kStatus);
  Drive(fencing::kPowerIsOn);
  EXPECT_EQ(FenceFailure(log.state, kC), "the agent reports that the power is still on");
  Drive(std::nullopt, 5000 * kMs);
  EXPECT_TRUE(fenced.proposals.empty() && fenced.calls.empty());
}

TEST_F(Fencing, ANodeThatStillAnswersIsNotOff) {
  FenceIt(kC, true);
  Drive();
  Drive();
  Drive(0);
  Drive(fencing::kPowerIsOff);
  now += 1500 * kMs;
  Report(kC);
  Drive();
  EXPECT_FALSE(FenceOf(kC).verified());
  EXPECT_NE(FenceOf(kC).error.find("still answers"), std::string::npos);
}

TEST_F(Fencing, AFencedPrimaryIsRevokedIfItCannotSwitchOver) {
  FenceIt(kA, true);
  Drive();
  ASSERT_NE(log.state.PendingRequest(), nullptr);
  EXPECT_EQ(FenceOf(kA).attempts, 0U);
  log.Apply(FinishRequest{log.state.PendingRequest()->verb.id, RequestOutcome::kRefused, ""});
  ++raft.term;
  Drive();
  EXPECT_TRUE(log.state.recruiting());
}

TEST_F(Fencing, RecordsOfFormerMembersGo) {
  FenceIt(NodeId(9), true);
  Drive();
  EXPECT_TRUE(log.state.records().empty());
}

struct CountingDevice : fencing::WatchdogDevice {
  uint32_t seconds = 0;
  int keepalives = 0;

  std::string Probe(const std::string& /*path*/) override { return ""; }
  std::string Arm(const std::string& /*path*/, uint32_t timeout_s) override {
    seconds = timeout_s;
    return Feed();
  }
  std::string Feed() override {
    ++keepalives;
    return "";
  }
  void Disarm() override { seconds = 0; }
  bool armed() const override { return seconds != 0; }
};

TEST_F(Fencing, ALongerWatchdogTimeoutIsRecordedBeforeItIsUsed) {
  CountingDevice device;
  fencing::WatchdogKeeper keeper(kA, device);
  const auto step = [&] {
    now += 1000 * kMs;
    return keeper.Step({log.state, "device", true, true, kNever, now}).record;
  };
  EXPECT_FALSE(step()) << "nothing is written while the mode is off";
  Set("watchdog_mode", "automatic");
  log.Apply(step().value());
  Set("watchdog_timeout", "30s");
  log.Apply(step().value());
  EXPECT_EQ(device.seconds, 10U);
  EXPECT_FALSE(step());
  EXPECT_EQ(device.seconds, 30U);
  Set("watchdog_mode", "off");
  log.Apply(step().value());
  EXPECT_FALSE(device.armed());
  EXPECT_TRUE(log.state.records().empty());
}

TEST_F(Fencing, ANewWorkerLeavesAnArmedWatchdogAloneUntilItKnowsBetter) {
  CountingDevice device;
  device.seconds = 10;
  fencing::WatchdogKeeper keeper(kA, device);
  keeper.Step({log.state, "device", /*current=*/false, /*writes=*/true, 0, now});
  EXPECT_TRUE(device.armed());
  EXPECT_EQ(device.keepalives, 0);
  keeper.Step({log.state, "device", /*current=*/false, /*writes=*/false, 0, now});
  EXPECT_FALSE(device.armed());
}

}  // namespace
}  // namespace pgquorum::failover
