// Raft commands, the cluster state and failover messages, as the releases wrote them.
#include <gtest/gtest.h>

#include <string>
#include <utility>
#include <vector>

#include "base/test/release_golden.h"
#include "cluster/cluster_machine.h"
#include "cluster/failover/partner_status.h"
#include "cluster/failover/report.h"
#include "cluster/failover/test/fixture.h"
#include "cluster/policy/standby_limits.h"

namespace pgquorum::failover::release {
namespace {

constexpr Epoch kEpoch{7, 8};
constexpr Position kPosition{Timeline(9), Lsn(10)};

Partner OtherCluster() {
  return {21,
          "other",
          "authority",
          {{NodeId(kPartner.value() + 1), {"node1", {"db", 5432, "raft", 5433}, true, {"key"}}}}};
}

PairState Pair() {
  return {31, PairRole::kStandby, 32, 1, 33, true, "failure", false, true, kPosition};
}

Audited AuditedSetting() {
  return {{11, 12, "admin", "10.0.0.9", "node1", "set", "arguments", {"object", "old", "new"}},
          Encode(SetSetting{"rewind_attempts", "7"})};
}

// No two fields of a command are equal, so a change of their order shows.
std::vector<std::pair<std::string, Command>> Commands() {
  const MemberInfo info{"node2", "db", 5432, "raft", 5433, 50, MemberKind::kWitness, false};
  const std::string hash(32, 'h');
  return {
      {"create_cluster", CreateCluster{"main", 11, 12, 13, info, Timeline(14)}},
      {"issue_token", IssueToken{hash, 11, MemberKind::kWitness, 12}},
      {"add_member", AddMember{hash, 11, info, 12}},
      {"update_member", UpdateMember{kB, info}},
      {"set_member_state", SetMemberState{kB, MemberState::kLeaving}},
      {"forget_member", ForgetMember{kB}},
      {"revoke", Revoke{kEpoch, Reason::kForced, RequestId(11), 12, 13, true}},
      {"fetch_tail", FetchTail{kEpoch, kB, kC, kPosition}},
      {"appoint", Appoint{kEpoch, kB, BootId(11), kPosition, {kA, kB, kC}, 1, Timeline(12), 13}},
      {"resume", Resume{kEpoch, kB, BootId(11), Timeline(12), 13}},
      {"settle", Settle{kEpoch, BootId(11), Timeline(12), 13}},
      {"change_rule", ChangeRule{kEpoch, 11, {kA, kB, kC}, 1, {kB, kC}, 2, true}},
      {"request_failover",
       RequestFailover{RequestId(11), RequestKind::kForceFailover, kC, true, "admin", 12}},
      {"begin_drain", BeginDrain{RequestId(11), kEpoch, kB}},
      {"finish_request", FinishRequest{RequestId(11), RequestOutcome::kRefused, "lag"}},
      {"set_setting", SetSetting{"rewind_attempts", "7"}},
      {"force_quorum", ForceQuorum{kEpoch, 11, {kA, kB}, "admin", 12}},
      {"allow_repair", AllowRepair{kEpoch, kB}},
      {"put_record", PutRecord{"space", "key", "value", 11, kEpoch, 12}},
      {"audited", AuditedSetting()},
      {"set_voting", SetVoting{kB, false}},
      {"create_standby_cluster",
       CreateStandbyCluster{{"main", 11, 12, 13, info, Timeline(14)}, OtherCluster()}},
      {"set_partner", SetPartner{OtherCluster(), hash, 11}},
      {"change_pair", ChangePair{Pair(), kEpoch, 11, 12, {kB, kC}, Timeline(13)}},
      {"begin_handover", BeginHandover{11, 12}},
      {"follow_partner", FollowPartner{11, kB, BootId(12), {Timeline(13), Timeline(14)}, 15}},
  };
}

// With a token, a setting, a finished switchover and a failover in progress.
ClusterState BusyState() {
  Log log;
  log.Group();
  const auto apply = [&log](const Command& command) {
    EXPECT_TRUE(log.Apply(command).status.ok()) << ToString(command);
  };
  apply(log.Token('t'));
  apply(SetSetting{"rewind_attempts", "7"});
  apply(RequestFailover{RequestId(31), RequestKind::kSwitchover, kB, false, "admin", 32});
  apply(BeginDrain{RequestId(31), log.epoch(), kB});
  apply(Revoke{log.epoch(), Reason::kSwitchover, RequestId(31), 33, 34, false});
  apply(log.AppointmentOf(kB, {kA, kB, kC}, 1));
  log.SettleIt();
  log.RevokeIt();
  apply(FetchTail{log.epoch(), kA, kC, {Timeline(3), Lsn(900)}});
  return log.state;
}

NodeReport Report() {
  NodeReport report;
  report.node = kB;
  report.boot = BootId(11);
  report.sequence = 12;
  report.worker = 13;
  report.pg = PgState::kPrimary;
  report.repair = Repair::kNeedsRewind;
  report.known_epoch = kEpoch;
  report.applied_index = 14;
  report.pledge_epoch = {15, 16};
  report.pledge_position = kPosition;
  report.wants_resume = report.receiver_running = report.list_confirmed = report.whole = true;
  report.history = {{{Timeline(17), Lsn(18)}}, Timeline(19), Lsn(20)};
  report.upstream = kC;
  report.upstream_timeline = Timeline(21);
  report.receive_timeline = Timeline(22);
  report.receive_lsn = Lsn(23);
  report.receive_age_ms = 24;
  report.replay_lsn = Lsn(25);
  report.replay_lag_ms = 26;
  report.marker = {Timeline(27), Lsn(28)};
  report.checkpointed = Timeline(29);
  report.list_epoch = {30, 31};
  report.list_version = 32;
  report.drained = RequestId(33);
  report.drained_lsn = Lsn(34);
  report.wal_writable = false;
  report.stalled_ms = 35;
  report.connections = 36;
  report.uptime_s = 37;
  report.state = "state";
  report.detail = "detail";
  report.newest_timeline = Timeline(38);
  report.wal_floor = Lsn(39);
  report.warning = "warning";
  report.pending_restart = true;
  return report;
}

NodeReport ReportOfLevel1() {
  NodeReport report = Report();
  report.feature_level = 1;
  report.readiness = {true, false, "obstacle", 40, true};
  report.parameters = {41, {42, 43}, {{"work_mem", "4MB", "8MB", "problem", true}}};
  report.addresses = {"db", 5432, "raft", 5433};
  report.gossip = {{"topic", "news"}};
  report.recovery_point = {{BootId(44), 45}, {{kC, {BootId(46), 47}}}, Timeline(48), 49};
  report.saw_writer = true;
  return report;
}

TEST(ReleaseFormats, RaftCommands) {
  for (const auto& [name, command] : Commands()) {
    ExpectReleaseFormat("command_" + name + ".bin", command, Encode(command), DecodeCommand);
  }
}

TEST(ReleaseFormats, ApplyResult) {
  const ApplyResult result{Status::Error("55000", "message").WithDetail("detail").WithHint("hint"),
                           kB, Timeline(9)};
  const auto read = consensus::DecodeApplyResult(
      ExpectReleaseBytes("apply_result.bin", consensus::EncodeApplyResult(result)));
  ASSERT_TRUE(read.ok());
  EXPECT_EQ(read.value().status.ToString(), result.status.ToString());
  EXPECT_EQ(read.value().node, result.node);
  EXPECT_EQ(read.value().timeline, result.timeline);
}

TEST(ReleaseFormats, ClusterState) {
  const ClusterState state = BusyState();
  ExpectReleaseFormat("cluster_state.bin", state, state.Snapshot(), ClusterState::Restore);
}

// Version 2 adds records, 3 the audit log, and 4 the pair.
TEST(ReleaseFormats, ClusterStatesOfLaterVersions) {
  Log log;
  const auto expect = [&log](int version, const Command& command) {
    const Status applied = log.Apply(command).status;
    ASSERT_TRUE(applied.ok()) << applied.ToString();
    const std::string snapshot = log.state.Snapshot();
    EXPECT_EQ(snapshot.front(), version);
    ExpectReleaseFormat("cluster_state_v" + std::to_string(version) + ".bin", log.state, snapshot,
                        ClusterState::Restore);
  };
  log.Group();
  expect(2, PutRecord{"space", "key", "value", {}, {}});
  expect(3, AuditedSetting());
  log = Log();
  expect(4, CreateStandbyCluster{{"main", 11, 12, 13, Info("node1", 5001), Timeline(14)},
                                 OtherCluster()});
}

TEST(ReleaseFormats, StateMachineSnapshot) {
  consensus::ClusterMachine writer;
  writer.Apply({raft::Term(1), raft::Index(1), raft::EntryType::kCommand,
                Encode(CreateCluster{"main", 11, 12, 13, Info("node1", 5001), Timeline(1)})});
  consensus::ClusterMachine reader;
  ASSERT_TRUE(reader.Restore({}, ExpectReleaseBytes("state_machine.bin", writer.Snapshot())).ok());
  EXPECT_TRUE(reader.published()->created());
  EXPECT_TRUE(*reader.published() == *writer.published());
}

TEST(ReleaseFormats, FailoverMessages) {
  const LeaseRequest request{kB, BootId(11), kEpoch, 12, 13};
  const LeaseGrant grant{kC, BootId(11), kEpoch, 12, true, {13, 14}};
  ExpectReleaseFormat("node_report.bin", Report(), Encode(Report()), DecodeNodeReport);
  ExpectReleaseFormat("lease_request.bin", request, Encode(request), DecodeLeaseRequest);
  ExpectReleaseFormat("lease_grant.bin", grant, Encode(grant), DecodeLeaseGrant);
  ExpectReleaseFormat("node_report_level_1.bin", ReportOfLevel1(), Encode(ReportOfLevel1()),
                      DecodeNodeReport);
}

TEST(ReleaseFormats, PairMessages) {
  const auto encode = [](const auto& message) { return Encode(message); };
  const PartnerRequest request{"key", "signature", 11, "secret", OtherCluster()};
  const PartnerStatus status{OtherCluster(), 11,         Pair(), 12,         kB,
                             BootId(13),     "obstacle", true,   "progress", ReportOfLevel1()};
  ExpectReleaseCodec("pair_request.bin", request, encode, DecodePartnerRequest);
  ExpectReleaseCodec("pair_status.bin", status, encode, DecodePartnerStatus);
  ExpectReleaseBytes("pair_challenge.bin", PartnerChallenge(11));
}

TEST(ReleaseFormats, LimitsOfThePrimary) {
  using parameters::PrimaryLimits;
  const PrimaryLimits limits{{21, 22, 23, 24, 25}, 11, {31, 32, 33, 34, 35}};
  ExpectReleaseFormat(std::string("state_") + parameters::kPrimaryLimitsFile + ".txt", limits,
                      limits.Format(), PrimaryLimits::Parse);
}

TEST(ReleaseFormats, ReportOfLevel2) {
  NodeReport report = ReportOfLevel1();
  report.feature_level = 2;
  report.logins = Logins{{{kC, {BootId(50), LoginOutcome::kDenied, true, false, "error"}}}, true};
  report.received_record = {Timeline(51), Lsn(52)};
  report.backlog = true;
  ExpectReleaseFormat("node_report_level_2.bin", report, Encode(report), DecodeNodeReport);

  const std::string released = Encode(report);
  report.was_read = true;
  EXPECT_TRUE(Encode(report).starts_with(released));
  EXPECT_EQ(DecodeNodeReport(Encode(report)).value(), report);
}

}  // namespace
}  // namespace pgquorum::failover::release
