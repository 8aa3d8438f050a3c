#include "pgcommon/pg.h"

#include <algorithm>

#include "bgworkers/consensus/order_support.h"
#include "bgworkers/consensus/partner_link.h"
#include "pgcommon/shmem.h"
#include "transport/pki.h"
#include "transport/public_key.h"

namespace pgquorum::consensus {
namespace {

constexpr int kPartnerRequestMs = 2500;
constexpr failover::TimeNs kSaveRetry = 1000 * failover::kMs;

failover::TimeNs PollInterval(const NodeState& state, failover::NodeId node, bool failed) {
  if (state.cluster.pair().switching && state.IsLeader()) {
    // Writes resume without a demoted cluster, so its questions would only slow the promotion.
    const bool urgent = !failed && state.cluster.pair().role != failover::PairRole::kDemoted;
    return (urgent ? 20 : 200) * failover::kMs;
  }
  // A standby measures its lag by the primary's reports.
  return node == state.cluster.appointment().node && !failed
             ? 2 * state.cluster.settings().heartbeat_interval
             : state.cluster.settings().health_check_interval;
}

}  // namespace

void PartnerLink::Adopt(const failover::Partner& partner, const KeyPair& own_key) {
  const bool same_cluster = partner.cluster_id == partner_.cluster_id;
  for (const auto& [id, node] : partner_.nodes) {
    const bool stays = same_cluster && partner.nodes.contains(id);
    if (pollers_.contains(id) &&
        !(stays && partner.nodes.at(id) == node && partner.authority == partner_.authority)) {
      pollers_.at(id).outdated = true;
    }
    if (!stays) {
      peers_.erase(id);
    }
  }
  partner_ = partner;
  save_due_ = 0;
  const Result<std::string> signature =
      transport::SignText(own_key.private_key, failover::PartnerChallenge(partner.cluster_id));
  request_ = {own_key.public_key, signature.ok() ? signature.value() : "", Digest(partner)};
}

Status PartnerLink::SaveKeys() const {
  const std::string pki = state_directory_ + "/" + identity::kPkiDirectory;
  const std::string authority = pki + "/" + identity::kPartnerAuthorityFile;
  const std::string list = state_directory_ + "/" + identity::kPartnerKeysFile;
  Status status;
  if (partner_.cluster_id == 0) {
    for (const std::string& path : {list, authority}) {
      status =
          status.ok() && identity::FileExists(path) ? identity::RemoveFileDurably(path) : status;
    }
    return status;
  }
  // A file that OpenSSL cannot load would keep the members out too.
  status = transport::Fingerprint(partner_.authority).status();
  status = status.ok() ? identity::WriteFileDurably(authority, partner_.authority) : status;
  identity::MemberKeys keys{partner_.cluster_id, 0, 0, {}};
  for (const auto& [id, node] : partner_.nodes) {
    if (status.ok() && node.data && !node.keys.empty()) {
      keys.members.push_back({id.value(), node.name, node.keys});
      status = transport::WriteTrustAnchors(
          identity::TrustAnchorPath(pki, PartnerAlias(id, node.name)), node.keys);
    }
  }
  return status.ok() ? identity::Save(list, keys) : status;
}

PartnerLink::Poller& PartnerLink::PollerOf(failover::NodeId node) {
  Poller& poller = pollers_[node];
  if (!poller.client) {
    const failover::PartnerNode& described = partner_.nodes.at(node);
    const Result<std::string> authority = transport::Fingerprint(partner_.authority);
    transport::JoinToken trust{authority.ok() ? authority.value() : "", ""};
    for (const std::string& key : described.keys) {
      trust.Trust(key);
    }
    poller.client = std::make_unique<transport::PartnerClient>(
        described.addresses.raft_host, described.addresses.raft_port, trust);
    poller.thread.Start("pgquorum pair");
  }
  return poller;
}

void PartnerLink::OnAnswer(failover::NodeId node, Result<failover::PartnerStatus> answer) {
  Poller& poller = pollers_.at(node);
  poller.asking = false;
  poller.answered_at = static_cast<failover::TimeNs>(shmem::BootTimeNs());
  if (poller.outdated) {
    return;
  }
  if (answer.ok() && answer.value().report.node != node) {
    answer = Status::Error("RX004", "it answers as another node");
  }
  if (poller.error != answer.status().message()) {
    poller.error = answer.status().message();
    LogLine("node " + partner_.name + "/" + partner_.nodes.at(node).name + ": " +
            (answer.ok() ? "answers" : answer.status().ToString()));
  }
  if (answer.ok()) {
    Accept(peers_, std::move(answer).value(), poller.answered_at);
  } else if (peers_.contains(node)) {
    peers_.at(node).connected = false;
  }
}

failover::TimeNs PartnerLink::Step(const NodeState& state, const KeyPair& own_key) {
  const failover::TimeNs now = state.Now();
  if (state.cluster.partner() != partner_ || own_key.public_key != request_.key) {
    Adopt(state.cluster.partner(), own_key);
  }
  if (state.current && state.cluster.created() && now >= save_due_) {
    const Status saved = SaveKeys();
    save_due_ = saved.ok() ? failover::kNever : now + kSaveRetry;
    if (saved.ok()) {
      shmem::Attach()->gate.partner_digest = request_.known;
    } else {
      LogLine("could not save the keys of the other cluster: " + saved.message());
    }
  }
  std::erase_if(pollers_, [](const auto& p) { return p.second.outdated && !p.second.asking; });
  failover::TimeNs next = failover::kNever;
  for (const auto& [id, node] : partner_.nodes) {
    if (peers_.contains(id)) {
      peers_.at(id).grace = PartnerGrace(state.cluster.settings());
    }
    // Without a key, any node of that CA would be trusted.
    if (node.keys.empty() || PollerOf(id).asking) {
      continue;
    }
    Poller& poller = PollerOf(id);
    if (const auto due = poller.answered_at + PollInterval(state, id, !poller.error.empty());
        now < due) {
      next = std::min(next, due);
      continue;
    }
    poller.asking = true;
    poller.thread.Submit(
        [this, asked = id, client = poller.client.get(), request = Encode(request_)] {
          const Result<std::string> bytes = client->Ask(request, kPartnerRequestMs);
          const auto answer =
              bytes.ok() ? failover::DecodePartnerStatus(bytes.value()) : bytes.status();
          inbox_.Post(Inbox::Kind::kAnswer, [this, asked, answer] { OnAnswer(asked, answer); });
        });
  }
  return next;
}

}  // namespace pgquorum::consensus
