// Members are known by their keys (docs/design/0031-member-keys.md): recording this node's key and
// a joining node's, rotation, and telling the transport whom to accept.
#include "pgcommon/pg.h"

#include <algorithm>
#include <utility>

#include "bgworkers/consensus/node.h"
#include "cluster/failover/feature_level.h"
#include "cluster/failover/key_records.h"
#include "cluster/identity/member_keys.h"
#include "transport/pki.h"
#include "transport/public_key.h"

namespace pgquorum::consensus {
namespace {

// Nothing if the files are not usable; whoever needs them says why.
std::optional<KeyPair> LoadKeyPair(const std::string& pki, const std::string& node_name) {
  const Result<transport::TlsIdentity> files = transport::LoadIdentity(pki, node_name);
  const Result<std::string> key =
      files.ok() ? transport::PublicKeyOf(files.value().certificate) : files.status();
  return key.ok() ? std::optional(KeyPair{files.value().key, key.value()}) : std::nullopt;
}

// The forced quorums up to the one that began the applied state's generation.
uint64_t AppliedForcedQuorums(const std::vector<identity::ForceOrder>& orders,
                              const failover::ClusterState& cluster) {
  const auto last = std::find_if(orders.rbegin(), orders.rend(), [&](const auto& order) {
    return order.generation == cluster.highest_epoch().generation;
  });
  return static_cast<uint64_t>(orders.rend() - last);
}

}  // namespace

std::string Node::PkiDirectory() const {
  return options_.state_directory + "/" + identity::kPkiDirectory;
}

// Without the list, the transport would accept any certificate of the authority.
Status Node::LoadKeys() {
  if (Status loaded = keys_.Load(); !loaded.ok()) {
    return std::move(loaded).WithHint(
        "Copy the file from another member, or remove it: the Raft log has the keys too.");
  }
  own_key_ = LoadKeyPair(PkiDirectory(), options_.identity.node_name).value_or(KeyPair());
  PinKeys();
  return Status::Ok();
}

void Node::PinKeys() {
  if (!keys_.list()) {
    return;
  }
  std::vector<transport::PinnedNode> nodes;
  for (const identity::KeyedMember& member : keys_.list()->members) {
    nodes.push_back({member.raft_node_id, member.name, member.keys});
  }
  // A node that a forced quorum has shut out is only told so, whatever its key.
  for (const transport::Peer& peer : PeersToDial(peers_file_)) {
    if (!machine_.Admits(failover::NodeId(peer.id)) && keys_.list()->Find(peer.name) == nullptr) {
      nodes.push_back({peer.id, peer.name, {}});
    }
  }
  transport_->PinKeys(std::move(nodes), keys_.Announcements(own_key_));
  ReportKeyProblem(keys_.Save());
}

void Node::ReportKeyProblem(const Status& status) {
  if (!status.ok() && status.message() != key_problem_) {
    key_problem_ = status.message();
    ereport(WARNING, (errmsg("pgquorum: member keys: %s", status.ToString().c_str())));
  }
}

void Node::OnAnnouncement(const std::string& announcement) {
  if (keys_.Learn(announcement, [this](failover::NodeId node) { return machine_.Admits(node); })) {
    PinKeys();
  }
}

void Node::FollowKeys() {
  if (!cluster_->created() || keys_index_ == cluster_->applied_index()) {
    return;
  }
  keys_index_ = cluster_->applied_index();
  if (keys_.Follow(*cluster_, AppliedForcedQuorums(machine_.orders(), *cluster_))) {
    PinKeys();
  }
  if (!HasKeyRecords(*cluster_) || new_key_) {
    MaintainKeys();  // a new cluster's first node must have a key before another joins
  }
}

void Node::MaintainKeys() {
  ReportKeyProblem(keys_.Save());
  if (key_record_pending_) {
    return;
  }
  if (new_key_ && (new_key_->public_key == own_key_.public_key || !keys_.list() ||
                   keys_.list()->Accepts(options_.identity.node_name, new_key_->public_key))) {
    UseNewCertificate();
  }
  if (current_ || (cluster_->members().size() == 1 && !keys_.list())) {
    ProposeKeyRecord();
  }
}

void Node::ProposeKeyRecord() {
  std::vector<std::string> own;
  if (!own_key_.public_key.empty()) {
    own.push_back(own_key_.public_key);
  }
  if (new_key_) {
    own.push_back(new_key_->public_key);
  }
  const auto put = failover::NextKeyRecord(*cluster_, self_, own, coordinated_term_ != 0);
  if (!put || !failover::CheckMembersSupport(*put, *cluster_, peers_).ok()) {
    return;
  }
  if (put->value.size() > failover::kMaxTextLength) {
    return ReportKeyProblem(Status::Error("54000", "this node's key is too long to be recorded")
                                .WithDetail("An elliptic curve key fits."));
  }
  key_record_pending_ = true;
  ProposeOnce(
      *put, [] { return true; },
      [this](const Result<failover::ApplyResult>&) { key_record_pending_ = false; });
}

void Node::NoteNewCertificate(bool usable) {
  new_key_ = usable ? LoadKeyPair(PkiDirectory(), options_.identity.node_name) : std::nullopt;
  if (new_key_ && new_key_->public_key != own_key_.public_key) {
    ereport(LOG, (errmsg("pgquorum: this node has a new key, which is used once it is recorded")));
  }
}

// New files are for the connections to come, here and, by a reload, in the server.
void Node::UseNewCertificate() {
  KeyPair next = std::move(*new_key_);
  new_key_.reset();
  if (keys_.list() && next.public_key != own_key_.public_key) {
    ReportKeyProblem(keys_.Introduce(own_key_));
  }
  Status reloaded = ReloadConfiguration();
  if (!reloaded.ok()) {
    ereport(LOG, (errmsg("pgquorum: %s", reloaded.message().c_str())));
  }
  reloaded = transport_->Reload();
  ereport(reloaded.ok() ? LOG : WARNING,
          (errmsg("pgquorum: the new certificate files are %s%s",
                  reloaded.ok() ? "in use" : "not used: ", reloaded.message().c_str())));
  if (reloaded.ok()) {
    own_key_ = std::move(next);
    PinKeys();
  }
}

// After an upgrade, a standby follows a primary that had no recorded key when it began to.
void Node::PinUpstream() {
  const failover::LocalFacts& facts = server_.facts();
  if (!options_.tls || agent_.state() != failover::AgentState::kFollowing ||
      !agent_out_.actions.empty() || !facts.upstream || server_.stopping() ||
      failover::RecordedKeys(*cluster_, facts.upstream).empty() ||
      IsPinnedConninfo(SettingInForce("primary_conninfo"))) {
    return;
  }
  const std::string name = StandbyName(options_.identity.node_name, facts.upstream_timeline);
  server_.Execute(failover::SetUpstream{facts.upstream, facts.upstream_timeline, name}, *cluster_);
}

// Until keys are recorded, standbys verify the certificate that clients get.
std::string Node::CertificateObstacle() const {
  const bool blocked =
      options_.tls && current_ && !HasKeyRecords(*cluster_) &&
      !failover::CheckMembersSupport(failover::PutRecord(), *cluster_, peers_).ok();
  return blocked && !SettingInForce("ssl_cert_file").ends_with("/pki/node.crt")
             ? "standbys reject its own ssl_cert_file until every node runs pgquorum 0.2.0 or later"
             : "";
}

// A cluster that has recorded no keys yet learns this one with the others.
void Node::RecordJoinerKey(transport::JoinResponse response, const transport::JoinAnswer& answer,
                           std::function<bool()> wanted) {
  if (!HasKeyRecords(*cluster_)) {
    return answer(std::move(response));
  }
  const Result<std::string> key = transport::PublicKeyOf(response.node_certificate);
  if (!key.ok()) {
    return answer(key.status());
  }
  const failover::NodeId joiner(response.raft_node_id);
  ProposeOnce(failover::RecordKeys(*cluster_, joiner, {key.value()}), std::move(wanted),
              [this, response = std::move(response),
               answer](const Result<failover::ApplyResult>& applied) mutable {
                if (!applied.ok()) {
                  return answer(applied.status().WithHint(
                      "The cluster has admitted the node already: remove it before the next try."));
                }
                FollowKeys();
                response.member_keys = keys_.SignedBy(own_key_);
                answer(std::move(response));
              });
}

}  // namespace pgquorum::consensus
