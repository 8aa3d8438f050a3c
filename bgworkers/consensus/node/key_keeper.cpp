#include "pgcommon/pg.h"

#include <algorithm>
#include <utility>

#include "base/storage/files.h"
#include "bgworkers/consensus/authority_key.h"
#include "bgworkers/consensus/node/key_keeper.h"
#include "bgworkers/consensus/wall_clock.h"
#include "cluster/failover/feature_level.h"
#include "cluster/failover/key_records.h"
#include "cluster/identity/member_keys.h"
#include "transport/pki.h"
#include "transport/public_key.h"
#include "transport/reissue.h"

namespace pgquorum::consensus {

namespace {

constexpr int kRenewalTimeoutMs = 5000;
constexpr failover::TimeNs kRenewalRetry = 10'000 * failover::kMs;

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

// Without the list, the transport would accept any certificate of the authority.
Status KeyKeeper::LoadKeys() {
  if (node_.options().tls) {
    // The transport does not start with one that expired while this node was down.
    const std::string pki = node_.PkiDirectory();
    const auto old = CertificateToRenew(pki, UnixMicroseconds() / 1'000'000);
    if (old && identity::FileExists(pki + "/" + transport::kCaKeyFile)) {
      FinishRenewal(*old, transport::Renew(pki, *old));
      ReportKeyProblem(ReloadConfiguration());
    }
    certificates_.emplace(node_.PkiDirectory(), node_.identity().node_name);
  }
  if (Status loaded = keys_.Load(); !loaded.ok()) {
    return std::move(loaded).WithHint(
        "Copy the file from another member, or remove it: the Raft log has the keys too.");
  }
  own_key_ = LoadKeyPair(node_.PkiDirectory(), node_.identity().node_name).value_or(KeyPair());
  PinKeys();
  return Status::Ok();
}

void KeyKeeper::PinKeys() {
  if (!keys_.list()) {
    return;
  }
  std::vector<transport::PinnedNode> nodes;
  for (const identity::KeyedMember& member : keys_.list()->members) {
    nodes.push_back({member.raft_node_id, member.name, member.keys});
  }
  // A node that a forced quorum has shut out is only told so, whatever its key.
  for (const transport::Peer& peer : links_.Dialed()) {
    if (!node_.machine().Admits(failover::NodeId(peer.id)) &&
        keys_.list()->Find(peer.name) == nullptr) {
      nodes.push_back({peer.id, peer.name, {}});
    }
  }
  node_.peer_transport().PinKeys(std::move(nodes), keys_.Announcements(own_key_));
  ReportKeyProblem(keys_.Save());
}

void KeyKeeper::ReportKeyProblem(const Status& status) {
  if (!status.ok() && status.message() != key_problem_) {
    key_problem_ = status.message();
    ereport(WARNING, (errmsg("pgquorum: member keys: %s", status.ToString().c_str())));
  }
}

void KeyKeeper::OnAnnouncement(const std::string& announcement) {
  if (keys_.Learn(announcement,
                  [this](failover::NodeId node) { return node_.machine().Admits(node); })) {
    PinKeys();
  }
}

void KeyKeeper::FollowKeys() {
  if (!node_.cluster().created() || keys_index_ == node_.cluster().applied_index()) {
    return;
  }
  keys_index_ = node_.cluster().applied_index();
  if (keys_.Follow(node_.cluster(),
                   AppliedForcedQuorums(node_.machine().orders(), node_.cluster()))) {
    PinKeys();
  }
  if (!HasKeyRecords(node_.cluster()) || new_key_) {
    MaintainKeys();  // a new cluster's first node must have a key before another joins
  }
}

void KeyKeeper::MaintainKeys() {
  ReportKeyProblem(keys_.Save());
  if (key_record_pending_) {
    return;
  }
  if (new_key_ && (new_key_->public_key == own_key_.public_key || !keys_.list() ||
                   keys_.list()->Accepts(node_.identity().node_name, new_key_->public_key))) {
    UseNewCertificate();
  }
  if (node_.current() || (node_.cluster().members().size() == 1 && !keys_.list())) {
    ProposeKeyRecord();
  }
}

void KeyKeeper::ProposeKeyRecord() {
  std::vector<std::string> own;
  if (!own_key_.public_key.empty()) {
    own.push_back(own_key_.public_key);
  }
  if (new_key_) {
    own.push_back(new_key_->public_key);
  }
  const auto put =
      failover::NextKeyRecord(node_.cluster(), node_.self(), own, coordinator_.leads());
  if (!put || !failover::CheckMembersSupport(*put, node_.cluster(), node_.peers()).ok()) {
    return;
  }
  if (put->value.size() > failover::kMaxTextLength) {
    return ReportKeyProblem(Status::Error("54000", "this node's key is too long to be recorded")
                                .WithDetail("An elliptic curve key fits."));
  }
  key_record_pending_ = true;
  proposer_.ProposeOnce(
      *put, [] { return true; },
      [this](const Result<failover::ApplyResult>&) { key_record_pending_ = false; });
}

void KeyKeeper::WatchCertificates() {
  if (!certificates_) {
    return;
  }
  CertificateFinding finding = certificates_->Look(UnixMicroseconds() / 1'000'000);
  if (!finding.problem.empty()) {
    ereport(WARNING, (errmsg("pgquorum: the new certificate files are not used: %s",
                             finding.problem.c_str())));
  }
  if (finding.warning != certificate_warning_) {
    certificate_warning_ = finding.warning;
    if (!finding.warning.empty()) {
      ereport(WARNING, (errmsg("pgquorum: %s", finding.warning.c_str())));
    }
  }
  if (finding.replaced || !finding.problem.empty()) {
    NoteNewCertificate(finding.replaced);
  }
  if (finding.renewal_due && !new_key_) {
    RenewCertificate();
  }
}

// The new file comes into use as any other: the next look finds it.
void KeyKeeper::RenewCertificate() {
  const failover::TimeNs now = node_.State().Now();
  if (now < next_renewal_) {
    return;
  }
  next_renewal_ = now + kRenewalRetry;
  const std::string pki = node_.PkiDirectory();
  const auto old = CertificateToRenew(pki, UnixMicroseconds() / 1'000'000);
  if (old && identity::FileExists(pki + "/" + transport::kCaKeyFile)) {
    FinishRenewal(*old, transport::Renew(pki, *old));
  } else if (old) {
    AskForRenewal(*old);
  }
}

// Each holder of the authority's key in turn (tasks/certificate_renewal.cpp).
void KeyKeeper::AskForRenewal(const std::string& old) {
  std::vector<failover::NodeId> holders;
  for (const auto& [id, member] : node_.cluster().members()) {
    if (id != node_.self() && HoldsAuthorityKey(node_.State(), member)) {
      holders.push_back(id);
    }
  }
  if (holders.empty()) {
    return;
  }
  node_.peer_transport().Forward(
      holders[renewals_asked_++ % holders.size()].value(), kRenewalRequest + old, kRenewalTimeoutMs,
      [this, old](const Result<std::string>& renewed) {
        node_.inbox().Post(Inbox::Kind::kAnswer,
                           [this, old, renewed] { FinishRenewal(old, renewed); });
      });
}

void KeyKeeper::FinishRenewal(const std::string& old, const Result<std::string>& renewed) {
  const Status status =
      renewed.ok() ? InstallRenewed(node_.PkiDirectory(), old, renewed.value()) : renewed.status();
  if (status.ok()) {
    ereport(LOG, (errmsg("pgquorum: this node's certificate was renewed")));
  } else if (status.message() != renewal_problem_) {
    ereport(WARNING, (errmsg("pgquorum: this node's certificate could not be renewed: %s",
                             status.ToString().c_str())));
  }
  renewal_problem_ = status.message();
}

void KeyKeeper::NoteNewCertificate(bool usable) {
  new_key_ = usable ? LoadKeyPair(node_.PkiDirectory(), node_.identity().node_name) : std::nullopt;
  if (new_key_ && new_key_->public_key != own_key_.public_key) {
    ereport(LOG, (errmsg("pgquorum: this node has a new key, which is used once it is recorded")));
  }
}

// New files are for the connections to come, here and, by a reload, in the server.
void KeyKeeper::UseNewCertificate() {
  KeyPair next = std::move(*new_key_);
  new_key_.reset();
  if (keys_.list() && next.public_key != own_key_.public_key) {
    ReportKeyProblem(keys_.Introduce(own_key_));
  }
  Status reloaded = ReloadConfiguration();
  if (!reloaded.ok()) {
    ereport(LOG, (errmsg("pgquorum: %s", reloaded.message().c_str())));
  }
  reloaded = node_.peer_transport().Reload();
  ereport(reloaded.ok() ? LOG : WARNING,
          (errmsg("pgquorum: the new certificate files are %s%s",
                  reloaded.ok() ? "in use" : "not used: ", reloaded.message().c_str())));
  if (reloaded.ok()) {
    own_key_ = std::move(next);
    PinKeys();
  }
}

// Until keys are recorded, standbys verify the certificate that clients get.
std::string KeyKeeper::CertificateObstacle() const {
  const bool blocked =
      node_.options().tls && node_.current() && !HasKeyRecords(node_.cluster()) &&
      !failover::CheckMembersSupport(failover::PutRecord(), node_.cluster(), node_.peers()).ok();
  return blocked && !SettingInForce("ssl_cert_file").ends_with("/pki/node.crt")
             ? "standbys reject its own ssl_cert_file until every node runs pgquorum 0.2.0 or later"
             : "";
}

}  // namespace pgquorum::consensus
