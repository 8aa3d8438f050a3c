#include "bgworkers/consensus/backup_link.h"

#include "bgworkers/consensus/backup_gossip.h"
#include "bgworkers/consensus/backup_leader.h"
#include "bgworkers/consensus/order_support.h"
#include "bgworkers/consensus/postgres/postgres_config.h"
#include "backup/text.h"
#include "cluster/failover/partner_status.h"

namespace pgquorum::consensus {
namespace {

constexpr char kLinkDirectoryTopic[] = "backup_data";
constexpr failover::TimeNs kLinkTimeout = 30'000 * failover::kMs;

// Of a node of either cluster.
std::string_view SaidBy(const NodeState& state, failover::NodeId node, const std::string& topic) {
  if (!IsPartnerNode(node)) {
    return state.Gossip(node, topic);
  }
  const failover::NodeReport* report = RecentReport(state.peers, node, state.Now());
  return report != nullptr && report->gossip.contains(topic) ? report->gossip.at(topic)
                                                             : std::string_view();
}

bool OffersLink(const backup::BackupState& backups, const NodeState& state) {
  return state.cluster.paired() && state.cluster.IsPrimaryCluster() && backups.repository &&
         state.cluster.settings().backup_port != 0 && LeadsBackups(state);
}

// Without the keys. Its port is zero if there is none.
backup::PrimaryLink EndOfPrimary(const NodeState& state) {
  const failover::NodeId node = state.cluster.appointment().node;
  backup::PrimaryLink link;
  if (const failover::Member* member = state.cluster.FindMember(node)) {
    link.host = member->info.listen_host;
    link.port = static_cast<uint32_t>(state.cluster.settings().backup_port);
    link.postgres_port = member->info.listen_port;
    link.data_directory = state.Gossip(node, kLinkDirectoryTopic);
  } else if (const failover::PartnerNode* other = state.cluster.FindPartnerNode(node)) {
    std::string_view offer = SaidBy(state, node, kLinkOfferTopic);
    link.host = other->addresses.listen_host;
    link.port = static_cast<uint16_t>(backup::ParseUnsigned(backup::TakeLine(offer)).value_or(0));
    link.postgres_port = other->addresses.listen_port;
    link.data_directory = offer;
  }
  return link;
}

}  // namespace

bool PartnerOffersLink(const NodeState& state) {
  return EndOfPrimary(state).port != 0;
}

BackupLink::Attempt BackupLink::NextAttempt(const backup::BackupState& backups,
                                            const NodeState& state) const {
  const failover::NodeId primary = state.cluster.appointment().node;
  const bool offers = OffersLink(backups, state);
  if (offers && serves_partner() &&
      SaidBy(state, attempt_.peer, kLinkTopic).starts_with(attempt_.name)) {
    return attempt_;
  }
  for (const auto& [id, job] : backups.jobs) {
    if (job.state == backup::JobState::kRunning && job.takes_backup()) {
      return (job.node == state.self) == (primary == state.self)
                 ? Attempt()
                 : Attempt{job.Token() + "-" + std::to_string(job.attempts) + "\n",
                           primary == state.self ? job.node : primary};
    }
  }
  for (const auto& [id, node] : state.cluster.partner().nodes) {
    std::string_view said = SaidBy(state, id, kLinkTopic);
    if (const std::string name(backup::TakeLine(said)); offers && node.data && !said.empty()) {
      return {name + "\n", id};
    }
  }
  return {};
}

void BackupLink::Begin(const NodeState& state, TaskHost& host) {
  const Result<transport::Authority> own =
      transport::CreateSelfSigned(backup::kLinkName, host.node_identity().listen.host);
  own_ = own.ok() ? own.value() : transport::Authority();
  error_ = own.status().message();
  timeline_ = state.cluster.appointment().timeline;
  deadline_ = state.Now() + kLinkTimeout;
}

void BackupLink::Hear(const NodeState& state) {
  backup::PrimaryLink link = EndOfPrimary(state);
  const bool asks_partner = !serves_ && IsPartnerNode(attempt_.peer);
  const std::string_view said = SaidBy(state, attempt_.peer, kLinkTopic);
  if (timeline_ != state.cluster.appointment().timeline || (link.port == 0 && !asks_partner)) {
    error_ = "the primary or pgquorum.backup_port has changed";
  } else if (said == attempt_.name) {
    error_ = "node " + state.cluster.NameOf(attempt_.peer) + " has given up; see its log";
  } else if (said.starts_with(attempt_.name) && link.port != 0) {
    link.own_key = own_.key;
    link.own_certificate = own_.certificate;
    link.peer_certificate = said.substr(attempt_.name.size());
    established_ = std::move(link);
  } else if (asks_partner && link.port != 0) {
    deadline_ = state.Now() + kLinkTimeout;  // it answers after the backup that it is busy with
  } else if (!established_ && state.Now() > deadline_) {
    error_ = asks_partner ? "the primary cluster does not serve backups. It must answer, and have "
                            "a repository and pgquorum.backup_port."
                          : "node " + state.cluster.NameOf(attempt_.peer) + " does not answer";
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
  if (const Attempt next = NextAttempt(backups, state); std::exchange(attempt_, next) != next) {
    server_.Kill();
    established_.reset();
    own_ = {};
    if (next.peer) {
      Begin(state, host);
    }
  }
  serves_ = attempt_.peer && state.cluster.appointment().node == state.self;
  if (attempt_.peer && error_.empty()) {
    Hear(state);
  }
  if (serves_ && backups.repository) {
    Serve(*backups.repository, state, host);
  }
  host.Gossip(kLinkDirectoryTopic, serves_ ? SettingInForce("data_directory") : "");
  host.Gossip(kLinkOfferTopic, OffersLink(backups, state)
                                   ? std::to_string(state.cluster.settings().backup_port) + "\n" +
                                         SettingInForce("data_directory")
                                   : "");
  host.Gossip(kLinkTopic, attempt_.name + (error_.empty() ? own_.certificate : ""));
}

}  // namespace pgquorum::consensus
