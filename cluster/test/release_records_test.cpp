// A record of each kind in the Raft log, as the releases wrote it. A file holds the whole command,
// so it pins the space and the key as well as the value.
#include <gtest/gtest.h>

#include <string>
#include <vector>

#include "base/test/release_golden.h"
#include "monitoring/alerts/catalog.h"
#include "backup/archive/progress.h"
#include "backup/records.h"
#include "cluster/failover/coordinator_views.h"
#include "cluster/failover/expected_nodes.h"
#include "cluster/failover/failover_attempts.h"
#include "cluster/failover/failover_lag.h"
#include "cluster/failover/fence_records.h"
#include "cluster/failover/key_records.h"
#include "cluster/failover/node_records.h"
#include "cluster/failover/orders.h"
#include "cluster/failover/regions.h"
#include "cluster/failover/routing_records.h"
#include "cluster/failover/test/fixture.h"
#include "cluster/fencing/fence_agent.h"
#include "cluster/policy/failover_slots.h"
#include "cluster/policy/parameter_policy.h"
#include "cluster/policy/stream_events.h"
#include "cluster/upgrade/inheritance.h"

namespace pgquorum::failover::release_records {
namespace {

class ReleaseRecords : public testing::Test {
 protected:
  ReleaseRecords() { log_.Group(); }

  // Expects `put` to be written as in the release's file, and applies that file.
  void Replay(const std::string& name, const PutRecord& put) {
    const std::string bytes = ExpectReleaseBytes("record_" + name + ".bin", Encode(put));
    EXPECT_TRUE(log_.state.ApplyEncoded(++log_.index, bytes).status.ok()) << name;
  }
  void Replay(const std::string& name, const char* space, const std::string& key,
              const std::string& value) {
    Replay(name, PutRecord{space, key, value, {}, {}});
  }

  Log& log() { return log_; }
  const ClusterState& state() const { return log_.state; }
  const RecordStore& records() const { return log_.state.records(); }

 private:
  Log log_;
};

TEST_F(ReleaseRecords, KeysTagsAndRegions) {
  const std::vector<std::string> keys = {"key", "next-key"};
  Replay("member_key", RecordKeys(state(), kB, keys));
  Replay("tag", kTagSpace, NodeKey(kB, "zone"), "west");
  Replay("region", kRegionSpace, "europe", "node1,node2");
  EXPECT_EQ(RecordedKeys(state(), kB), keys);
  EXPECT_EQ(TagOf(state(), kB, "zone"), "west");
  EXPECT_EQ(RegionOf(state(), kB), "europe");
}

TEST_F(ReleaseRecords, ExpectedNode) {
  const ExpectedNode node{"node4", "db4", 5432, NodeRole::kObserver, std::string(32, 'h'), 12};
  Replay("expected_node", Reserve(state(), node, 11).value());
  EXPECT_EQ(ExpectedNodes(state()), std::vector{node});
}

TEST_F(ReleaseRecords, Orders) {
  using Kind = Order::Kind;
  for (const auto& [name, kind] : {std::pair{"drain", Kind::kDrain},
                                   {"stop", Kind::kStop},
                                   {"reinitialize", Kind::kReinitialize},
                                   {"prepare_failover", Kind::kPrepare},
                                   {"scheduled_switchover", Kind::kSwitchover}}) {
    Order order{
        kind,       kB,      RequestId(11), Order::State::kRunning, "admin", 12, 13, {14, 15},
        BootId(16), Lsn(17), "detail"};
    Replay(name, StoreOrder(order));
    order.version = log().index;
    EXPECT_TRUE(FindOrder(state(), kind, kB) == order) << name;
  }
}

TEST_F(ReleaseRecords, FailoverAttempts) {
  log().RevokeIt();
  ASSERT_EQ(CountFailoverAttempts(state(), 0).count, 1U);
  Replay("failover_attempts", ResetFailoverAttempts(state()));
  EXPECT_EQ(CountFailoverAttempts(state(), 0).count, 0U);
}

TEST_F(ReleaseRecords, Fencing) {
  const Fence fence{true, "admin", "reason", 11, 12, "node1", false, 13, 14, true, "error"};
  const WatchdogRecord watchdog{11, "problem"};
  const fencing::FenceAgent agent{"/usr/sbin/fence_test", {"plug=1", "lanplus=2"}, {"password=x"}};
  Replay("fence", PutFence(state(), kB, fence));
  Replay("watchdog", kWatchdogSpace, NodeKey(kB), Encode(watchdog));
  Replay("fence_agent", fencing::kAgentSpace, NodeKey(kB), Encode(agent));
  EXPECT_TRUE(FindFence(state(), kB) == fence);
  EXPECT_TRUE(FindWatchdog(state(), kB) == watchdog);
  EXPECT_TRUE(fencing::FindAgent(state(), kB) == agent);
}

TEST_F(ReleaseRecords, Routing) {
  Replay("weight", PutWeight(kB, 11));
  Replay("workload_policy", PutWorkloadPolicy({"reports", true, {kB, kC}}));
  EXPECT_EQ(WeightOf(state(), kB), 11U);
  const WorkloadPolicy policy = WorkloadPolicies(state()).at(0);
  EXPECT_EQ(std::tie(policy.name, policy.olap), std::tuple("reports", true));
  EXPECT_EQ(policy.nodes, (std::set{kB, kC}));
}

// The server's code reads them, by these constants.
TEST_F(ReleaseRecords, Parameters) {
  Replay("parameter", parameters::kParameterSpace, "work_mem",
         std::string(parameters::kValuePrefix) + "8MB");
  Replay("lower_limits", parameters::kLoweringSpace, parameters::kLoweringKey, "11");
}

TEST_F(ReleaseRecords, Stream) {
  Replay("stream", "stream", "node9", "node1");
  consensus::StreamEvents events;
  ASSERT_FALSE(events.Next(state(), {}, 0));
  const auto ended = events.Next(state(), {}, consensus::StreamEvents::kSettleTime);
  EXPECT_EQ(ended.value().change, (Change{"node9", "node1", ""}));
}

TEST_F(ReleaseRecords, Inheritance) {
  Replay("inherited", std::get<PutRecord>(upgrade::NextInherited(state(), state()).value()));
  EXPECT_TRUE(upgrade::HasInheritedCommonPart(state()));
}

TEST_F(ReleaseRecords, FailoverSlot) {
  const slots::SlotStates slots = {{"orders",
                                    {11, "pgoutput", true, Lsn(12), 13, Lsn(14), Lsn(15), Lsn(16),
                                     "snapshot", Timeline(17), 18}}};
  Replay("failover_slot_snapshot", slots::NextWrite(records(), slots).value());
  Replay("failover_slot", slots::NextWrite(records(), slots).value());
  EXPECT_TRUE(slots::RecordedSlots(records()) == slots);
}

TEST_F(ReleaseRecords, AlertDefinitions) {
  const alerts::Rule rule{"lag",
                          alerts::Condition::Parse("replication.lag_ms > 1000").value(),
                          {"webhook:hook", "slack:#ops"},
                          alerts::Severity::kHigh,
                          11,
                          12,
                          "message"};
  const alerts::Channel channel{"email", "smtp://mail", "secret", "user",
                                "from",  true,          "ca",     "proxy"};
  const alerts::Silence silence{"lag", "node2", 11, "reason", "admin"};
  Replay("alert_rule", alerts::kRuleSpace, rule.name, Encode(rule));
  Replay("alert_channel", alerts::kChannelSpace, channel.name, Encode(channel));
  Replay("alert_silence", alerts::kSilenceSpace, silence.Key(), Encode(silence));
  Replay("alert_sender", alerts::kSenderSpace, alerts::kSenderKey, "2");
  alerts::Catalog catalog;
  catalog.Refresh(records());
  EXPECT_EQ(Encode(catalog.rules.at("lag")), Encode(rule));
  EXPECT_EQ(catalog.channels.at("email"), channel);
  EXPECT_EQ(Encode(catalog.silences.at(0)), Encode(silence));
  EXPECT_EQ(catalog.sender, kB);
}

TEST_F(ReleaseRecords, Alerts) {
  using alerts::Stage;
  const alerts::Delivery delivery{
      "webhook:hook", {{{Stage::kSent, 2, true}, {Stage::kSending, 3, false}}}, 15};
  const alerts::Alert alert{11,
                            "lag",
                            "node2",
                            alerts::Severity::kHigh,
                            alerts::State::kResolved,
                            12,
                            13,
                            14,
                            "value",
                            "node1",
                            true,
                            {delivery},
                            "error"};
  const alerts::Alerts all = {{alert.id, alert}};
  Replay("alert", alerts::kAlertSpace, alerts::IdText(alert.id), Encode(alert));
  alerts::Catalog catalog;
  catalog.Refresh(records());
  EXPECT_TRUE(catalog.alerts == all);
  EXPECT_TRUE(alerts::DecodeAlerts(ExpectReleaseBytes("state_alerts.bin", Encode(all))) == all);
}

TEST_F(ReleaseRecords, Archive) {
  const archive::Gap gap{Lsn(18), Lsn(19), archive::Gap::Reason::kWalLost, 20, 21};
  const History history{{{Timeline(13), Lsn(14)}}, Timeline(15), Lsn(160)};
  const archive::Progress progress{
      {Timeline(11), Lsn(12)}, history, Timeline(10), "file", 17, "problem", {gap}, 22, Lsn(23)};
  Replay("archive_progress", archive::kRecordSpace, archive::kProgressKey, Encode(progress));
  Replay("archive_gap", archive::kRecordSpace, archive::kAcknowledgedKey, "20");
  EXPECT_TRUE(archive::ReadProgress(records()) == progress);
  EXPECT_EQ(archive::ReadAcknowledgedGap(records()), 20U);
}

TEST_F(ReleaseRecords, BackupConfiguration) {
  const backup::Repository repository{11, "/backups", "main-4d", true};
  const std::string change = backup::Encode(backup::RepositoryChange{repository, "refusal"});
  const std::string point = backup::Encode(backup::RestorePoint{Lsn(11), 12, true});
  Replay("backup_repository", backup::kConfigSpace, backup::kRepositoryKey,
         backup::Encode(repository));
  Replay("backup_change", backup::kConfigSpace, backup::kChangeKey, change);
  Replay("backup_point", backup::kPointSpace, "before", point);
  const backup::BackupState read(records());
  EXPECT_TRUE(read.repository == repository);
  EXPECT_EQ(backup::Encode(read.change.value()), change);
  EXPECT_EQ(backup::Encode(read.points.at("before")), point);
}

TEST_F(ReleaseRecords, BackupsAndJobs) {
  const backup::BackupSet set{"label",      backup::BackupKind::kIncremental,
                              "parent",     "job",
                              Timeline(11), Lsn(12),
                              Lsn(13),      14,
                              15,           16,
                              17,           18,
                              Lsn(19),      true};
  const backup::Job job{11,
                        12,
                        backup::JobKind::kTestRestore,
                        backup::JobState::kFailed,
                        "admin",
                        13,
                        kB,
                        BootId(14),
                        15,
                        16,
                        17,
                        "label",
                        "error"};
  Replay("backup_set", backup::kSetSpace, set.label, backup::Encode(set));
  Replay("backup_job", backup::StoreJob(records(), job));
  const backup::BackupState read(records());
  EXPECT_TRUE(read.backups.at(0) == set && read.jobs.at(11) == job);

  Replay("backup_fusion_chain", backup::kConfigSpace, backup::kFusionChainKey, ToString(Lsn(15)));
  EXPECT_FALSE(backup::BackupState(records()).backups.at(0).wal_open);

  // Between the server and the program, which is the newer one after an installation.
  using backup::WorkOrder;
  using backup::WorkReport;
  const WorkOrder order{WorkOrder::Action::kRunJob,
                        {11, "/backups", "main-4d", true},
                        "/data",
                        "/state",
                        "/scratch",
                        "host=db",
                        "/report",
                        12,
                        Timeline(13),
                        14,
                        15,
                        16,
                        {17, 18, 19, 20, 21, Lsn(22)},
                        job,
                        "target",
                        {"db1", 23, 24, "/data1", "key", "certificate", "peer"},
                        true};
  const WorkReport report{"phase", 11, "error", "55000", "result", true, {set}, "time"};
  ExpectReleaseCodec("backup_order.bin", order, backup::Encode<WorkOrder>,
                     backup::Decode<WorkOrder>);
  ExpectReleaseCodec("backup_report.bin", report, backup::Encode<WorkReport>,
                     backup::Decode<WorkReport>);
}

TEST_F(ReleaseRecords, WalPositionsAndDepartureOfThePrimary) {
  ASSERT_TRUE(log().Apply(SetSetting{"pgquorum.fencing_method", "power_management"}).status.ok());
  ASSERT_TRUE(log().Apply(SetSetting{"pgquorum.replication_mode", "async"}).status.ok());
  PeerViews peers;
  for (const NodeId node : {kA, kB, kC}) {
    peers[node].report.emplace().feature_level = 2;
  }
  NodeReport& primary = peers[kA].report.value();
  primary.boot = state().appointment().boot;
  primary.pg = PgState::kPrimary;
  primary.history.end = Lsn(uint64_t{11} << 32);
  const CoordinatorInputs in = WithoutRaft(state(), peers, 0);
  Replay("primary_end", RecordPrimaryEnd(in).value());
  Replay("primary_progress", RecordProgress(in).value());
  EXPECT_FALSE(RecordProgress(in));
  EXPECT_TRUE(LagsTooFar(WithoutRaft(state(), {}, 0), Lsn(1)));

  log().RevokeIt();
  Replay("departure", PutDeparture(state(), peers, false).value());
  EXPECT_EQ(RecordedDeparture(state(), kA), Departure::kFailed);
}

TEST_F(ReleaseRecords, PhysicalFailoverSlot) {
  const slots::PhysicalSlots slots = {{"barman", Lsn(11)}};
  Replay("failover_slot_physical", slots::NextWrite(records(), {}, slots).value());
  EXPECT_TRUE(slots::RecordedPhysicalSlots(records()) == slots);
}

TEST_F(ReleaseRecords, Reminders) {
  alerts::Rule rule{"lag", alerts::Condition::Parse("replication.lag_ms > 1000").value()};
  rule.repeat_interval_ms = 60'000;
  alerts::Alert alert;
  alert.id = 11;
  alert.rule = rule.name;
  alert.state = alerts::State::kFiring;
  alert.deliveries = {{"webhook:hook", {}, 12, 13, 14}};
  Replay("alert_rule_with_reminders", alerts::kRuleSpace, rule.name, Encode(rule));
  Replay("alert_with_reminders", alerts::kAlertSpace, alerts::IdText(alert.id), Encode(alert));
  alerts::Catalog catalog;
  catalog.Refresh(records());
  EXPECT_EQ(catalog.rules.at("lag").repeat_interval_ms, rule.repeat_interval_ms);
  EXPECT_TRUE(catalog.alerts.at(alert.id) == alert);
}

TEST_F(ReleaseRecords, SecondRepositoryAndClusterDescription) {
  const backup::Repository repository{11, "/backups", "main-4d", false, "/second", true};
  Replay("backup_two_repositories", backup::kConfigSpace, backup::kRepositoryKey,
         backup::Encode(repository));
  Replay("backup_change_of_two", backup::kConfigSpace, backup::kChangeKey,
         backup::Encode(backup::RepositoryChange{repository, "refusal"}));
  Replay("backup_leader", backup::kConfigSpace, backup::kLeaderKey, "2");
  const backup::BackupState read(records());
  EXPECT_TRUE(read.repository == repository && read.change.value().repository == repository);

  const backup::ClusterDescription description{{{"pgquorum.minimum_acks", "1"}},
                                               {{"parameter", {{"work_mem", "8MB"}}}},
                                               12,
                                               {{"before", {Lsn(13), 14, true}}},
                                               15};
  EXPECT_TRUE(backup::UnsealDescription(ExpectReleaseBytes(
                  "backup_description.bin", backup::SealDescription(description))) == description);
  ExpectReleaseBytes("backup_file_names.txt",
                     backup::DescriptionFileName(11, Lsn(12)) + "\n" +
                         backup::TimelineMark{Timeline(14), Timeline(13)}.FileName() + "\n");

  backup::WorkOrder order;
  order.repository = repository;
  order.stall_timeout_us = 16;
  order.description = description;
  order.described_since = Lsn(17);
  backup::WorkReport report;
  report.unchanged_until_us = 18;
  ExpectReleaseCodec("backup_order_with_description.bin", order, backup::Encode<backup::WorkOrder>,
                     backup::Decode<backup::WorkOrder>);
  ExpectReleaseCodec("backup_report_with_time.bin", report, backup::Encode<backup::WorkReport>,
                     backup::Decode<backup::WorkReport>);
}

}  // namespace
}  // namespace pgquorum::failover::release_records
