#include "pgcommon/pg.h"

#include <utility>

#include "backup/records.h"
#include "bgworkers/consensus/file_repairs.h"
#include "bgworkers/consensus/node/agent_driver.h"
#include "cluster/failover/feature_level.h"
#include "cluster/failover/key_records.h"

namespace pgquorum::consensus {

using failover::TimeNs;

namespace {

constexpr std::size_t kMaxGossipBytes = 1024;
// Logins wait no longer for an appointed node: applications give a host two seconds.
constexpr TimeNs kSettlingTime = 1000 * failover::kMs;

// Appointed and not yet settled.
bool IsSettling(failover::AgentState state) {
  return state == failover::AgentState::kPreparing || state == failover::AgentState::kPromoting ||
         state == failover::AgentState::kMarking || state == failover::AgentState::kBarrier;
}

// Of a planned switchover it is known before the appointment who will lead.
bool IsNext(const failover::ClusterState& cluster, failover::NodeId self) {
  return cluster.recruiting() && cluster.recruiting()->reason == failover::Reason::kSwitchover &&
         cluster.OrderedTarget() == self;
}

}  // namespace

// What the primary of the present appointment can still send, by its last report.
failover::Lsn AgentDriver::UpstreamFloor() const {
  const failover::Appointment& app = node_.cluster().appointment();
  auto peer = node_.peers().find(app.node);
  if (peer == node_.peers().end() || !peer->second.report || server_.facts().upstream != app.node) {
    return failover::Lsn();
  }
  const failover::NodeReport& report = *peer->second.report;
  bool serves = report.boot == app.boot && report.pg == failover::PgState::kPrimary;
  return serves ? report.wal_floor : failover::Lsn();
}

bool AgentDriver::StepAgent(TimeNs now) {
  server_.SetUpstreamFloor(UpstreamFloor());
  server_.SetDiskTimeout(node_.cluster().settings().disk_timeout);
  server_.SetHealthCheckFailures(node_.cluster().settings().health_check_failures);
  const failover::LocalFacts& facts = server_.Refresh(now);
  const TimeNs deadline = lease_.UpdateDeadline();
  if (node_.cluster().created()) {
    server_.UpdateGate(deadline, node_.cluster());
  }
  failover::AgentState before = agent_.state();
  const uint64_t reverts = node_.reverts();
  const bool reverted = reverts > reverts_handled_;
  if (reverted && (facts.restored || facts.witness)) {
    reverts_handled_ = reverts;
    NoteFileRepair(
        node_.options().state_directory + "/" + identity::kRaftDirectory,
        "this node lacked Raft entries that it had confirmed, and gets them again from the leader");
  }
  failover::AgentInputs inputs{
      node_.cluster(),           facts, node_.peers(), now, deadline, node_.current(),
      reverts > reverts_handled_};
  inputs.has_veto = node_.machine().HasVeto(node_.self(), node_.cluster().appointment().epoch);
  inputs.has_archive = (before == failover::AgentState::kRepairing ||
                        facts.stream_error != failover::StreamError::kNone) &&
                       backup::BackupState(node_.cluster().records()).repository.has_value();
  agent_out_ = agent_.Step(inputs);
  if (agent_.state() != before) {
    ereport(LOG, (errmsg("pgquorum: %s -> %s%s%s", failover::ToString(before),
                         failover::ToString(agent_.state()), agent_.detail().empty() ? "" : ": ",
                         agent_.detail().c_str())));
  }
  if (facts.detail != last_detail_) {
    last_detail_ = facts.detail;
    ereport(DEBUG1, (errmsg_internal("pgquorum: %s", last_detail_.c_str())));
  }
  for (const failover::Action& action : agent_out_.actions) {
    server_.Execute(action, node_.cluster());
  }
  shmem::Attach()->gate.offers_tail = node_.current() &&
                                      node_.cluster().pair().role == failover::PairRole::kDemoted &&
                                      agent_.state() == failover::AgentState::kPledged;
  // After the actions: whoever waited finds the gate open.
  bool settling = IsSettling(agent_.state());
  if (!settling && !IsNext(node_.cluster(), node_.self())) {
    settling_until_ = 0;
  } else if (settling_until_ == 0) {
    settling_until_ = now + kSettlingTime;
  }
  shmem::SetSettling(static_cast<uint64_t>(settling_until_),
                     settling ? node_.cluster().appointment().timeline.value() : 0);
  if (agent_out_.lease_epoch) {
    lease_.Want(agent_out_.lease_epoch, facts.boot);
  } else {
    lease_.Drop();
  }
  PutOwnReport(facts, now);
  return !agent_out_.actions.empty();
}

void AgentDriver::PutOwnReport(const failover::LocalFacts& facts, TimeNs now) {
  failover::PeerView& self = node_.mutable_peers()[node_.self()];
  self.report = agent_out_.report;
  self.report->sequence = ++report_sequence_;
  self.report->worker = worker_id_;
  self.report->gossip = gossip_;
  self.report->logins = logins_;
  self.report->feature_level = failover::kFeatureLevel;
  const identity::NodeIdentity& me = node_.identity();
  self.report->addresses = {me.listen.host, me.listen.port, me.raft.host, me.raft.port};
  if (!facts.witness) {
    self.report->parameters = parameters_.report();
    self.report->pending_restart = parameters_.PendingRestart();
  }
  self.received_at = now;
  self.connected = true;
}

// After an upgrade, a standby follows a primary that had no recorded key when it began to.
void AgentDriver::PinUpstream() {
  const failover::LocalFacts& facts = server_.facts();
  if (!node_.options().tls || agent_.state() != failover::AgentState::kFollowing ||
      !agent_out_.actions.empty() || !facts.upstream || server_.stopping() ||
      failover::RecordedKeys(node_.cluster(), facts.upstream).empty() ||
      IsPinnedConninfo(SettingInForce("primary_conninfo"))) {
    return;
  }
  const std::string name = StandbyName(node_.identity().node_name, facts.upstream_timeline);
  server_.Execute(failover::SetUpstream{facts.upstream, facts.upstream_timeline, name},
                  node_.cluster());
}

void AgentDriver::Gossip(const std::string& topic, std::string value) {
  // A longer value would make the peers drop the whole report, and take this node for dead.
  if (value.empty() || value.size() > kMaxGossipBytes) {
    gossip_.erase(topic);
  } else {
    gossip_[topic] = std::move(value);
  }
}

}  // namespace pgquorum::consensus
