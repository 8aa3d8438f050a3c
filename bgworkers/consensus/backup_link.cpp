#include "bgworkers/consensus/backup_link.h"

#include "bgworkers/consensus/order_support.h"
#include "bgworkers/consensus/postgres/postgres_config.h"

namespace pgquorum::consensus {
namespace {

// The attempt, and then the certificate unless this end has given up.
constexpr char kLinkTopic[] = "backup_link";
constexpr char kLinkDirectoryTopic[] = "backup_data";
constexpr failover::TimeNs kLinkTimeout = 30'000 * failover::kMs;

// Null unless a standby takes a backup, and this node is that standby or the primary.
const backup::Job* LinkedJob(const backup::BackupState& backups, const NodeState& state) {
  const failover::NodeId primary = state.cluster.appointment().node;
  for (const auto& [id, job] : backups.jobs) {
    if (job.state == backup::JobState::kRunning && job.takes_backup() &&
        (job.node == state.self) != (primary == state.self)) {
      return &job;
    }
  }
  return nullptr;
}

}  // namespace

void BackupLink::Begin(const NodeState& state, TaskHost& host) {
  const Result<transport::Authority> own =
      transport::CreateSelfSigned(backup::kLinkName, host.node_identity().listen.host);
  own_ = own.ok() ? own.value() : transport::Authority();
  error_ = own.status().message();
  timeline_ = state.cluster.appointment().timeline;
  deadline_ = state.Now() + kLinkTimeout;
}

void BackupLink::Hear(failover::NodeId peer, const NodeState& state) {
  const failover::Member* primary = state.cluster.FindMember(state.cluster.appointment().node);
  const auto port = static_cast<uint32_t>(state.cluster.settings().backup_port);
  const std::string_view said = state.Gossip(peer, kLinkTopic);
  if (primary == nullptr || port == 0 || timeline_ != state.cluster.appointment().timeline) {
    error_ = "the primary or pgquorum.backup_port has changed";
  } else if (said == attempt_) {
    error_ = "node " + state.cluster.NameOf(peer) + " has given up; see its log";
  } else if (said.starts_with(attempt_)) {
    established_ = {primary->info.listen_host,
                    port,
                    primary->info.listen_port,
                    std::string(state.Gossip(primary->id, kLinkDirectoryTopic)),
                    own_.key,
                    own_.certificate,
                    std::string(said.substr(attempt_.size()))};
  } else if (!established_ && state.Now() > deadline_) {
    error_ = "node " + state.cluster.NameOf(peer) + " does not answer";
  }
}

void BackupLink::Serve(const backup::Repository& repository, const NodeState& state,
                       TaskHost& host) {
  if (const std::optional<backup::WorkReport> report = server_.Poll()) {
    error_ = "the server for a backup from a standby has ended: " + report->error;
    LogLine(error_);
  }
  if (!error_.empty()) {
    server_.Kill();
  } else if (established_ && !server_.running()) {
    backup::WorkOrder order =
        NewWorkOrder(backup::WorkOrder::Action::kServeStandby, repository, state, host);
    order.link = *established_;
    server_.Start(order);
  }
}

void BackupLink::Step(const backup::BackupState& backups, const NodeState& state, TaskHost& host) {
  const backup::Job* job = LinkedJob(backups, state);
  const std::string attempt =
      job == nullptr ? "" : job->Token() + "-" + std::to_string(job->attempts) + "\n";
  if (std::exchange(attempt_, attempt) != attempt) {
    server_.Kill();
    established_.reset();
    own_ = {};
    if (job != nullptr) {
      Begin(state, host);
    }
  }
  const bool serves = job != nullptr && job->node != state.self;
  if (job != nullptr && error_.empty()) {
    Hear(serves ? job->node : state.cluster.appointment().node, state);
  }
  if (serves && backups.repository) {
    Serve(*backups.repository, state, host);
  }
  host.Gossip(kLinkDirectoryTopic, serves ? SettingInForce("data_directory") : "");
  host.Gossip(kLinkTopic, attempt_ + (error_.empty() ? own_.certificate : ""));
}

}  // namespace pgquorum::consensus
