// The authority's key follows the role: a new follower fetches it from another, and a new observer
// deletes its copy.
#include "bgworkers/consensus/authority_key.h"

#include <algorithm>
#include <vector>

#include "bgworkers/consensus/file_repairs.h"
#include "bgworkers/consensus/peer_question.h"
#include "bgworkers/consensus/postgres/postgres_config.h"
#include "bgworkers/consensus/task.h"
#include "cluster/failover/node_role.h"
#include "cluster/failover/state_helpers.h"
#include "base/storage/files.h"
#include "pgcommon/pg.h"
#include "transport/pki.h"
#include "transport/public_key.h"
#include "transport/reissue.h"

namespace pgquorum::consensus {
namespace {

// The gossip topic of a node that has the key, and the request for it.
constexpr char kAuthorityKeyTopic[] = "ca_key";
constexpr failover::TimeNs kAuthorityKeyInterval = 1000 * failover::kMs;
constexpr int kAuthorityKeyTimeoutMs = 2000;

// The answering node is known by its certificate alone, so the key must prove itself.
Status CheckAuthorityKey(const std::string& pki, const std::string& key, uint64_t cluster_id) {
  constexpr char kName[] = "probe";
  const Result<std::string> authority =
      identity::ReadFile(pki + "/" + transport::kCaCertificateFile);
  const Result<transport::NodeKey> probe =
      authority.ok() ? transport::CreateNodeKey(kName) : authority.status();
  const Result<std::string> certificate =
      probe.ok() ? transport::SignNode({authority.value(), key},
                                       probe.value().certificate_signing_request, kName, cluster_id)
                 : probe.status();
  const Result<transport::CertificateInfo> info =
      certificate.ok() ? transport::Inspect(certificate.value()) : certificate.status();
  return info.ok()
             ? transport::VerifyIdentity(
                   {authority.value(), certificate.value(), probe.value().key, info.value()}, kName)
             : info.status();
}

// Only the key of a generated authority is judged, and none while ca.crt holds a successor too.
bool IsAuthorityKeyDamaged(const std::string& pki) {
  constexpr char kText[] = "probe";
  constexpr char kBegin[] = "-----BEGIN CERTIFICATE";
  const Result<std::string> pem = identity::ReadFile(pki + "/" + transport::kCaCertificateFile);
  const Result<std::string> key = identity::ReadFile(pki + "/" + transport::kCaKeyFile);
  if (!pem.ok() || !key.ok() || pem.value().find(kBegin) != pem.value().rfind(kBegin)) {
    return false;
  }
  const Result<transport::CertificateInfo> info = transport::Inspect(pem.value());
  const Result<std::string> public_key = transport::PublicKeyOf(pem.value());
  if (!info.ok() || !public_key.ok() ||
      !transport::IsGeneratedAuthority(info.value().common_name)) {
    return false;
  }
  const Result<std::string> signature = transport::SignText(key.value(), kText);
  return !signature.ok() || !transport::IsSignedBy(public_key.value(), kText, signature.value());
}

class AuthorityKeyTask final : public Task {
 public:
  failover::TimeNs Step(const NodeState& state, TaskHost& host) override {
    if (pki_.empty()) {
      pki_ = host.state_directory() + "/" + identity::kPkiDirectory;
      damaged_ = IsAuthorityKeyDamaged(pki_);
      if (damaged_) {
        NoteFileRepair(KeyFile(),
                       "it is not the key of ca.crt, and is fetched from another member");
      }
    }
    StoreFetched(state);
    damaged_ = damaged_ && IsAuthorityKeyDamaged(pki_);
    const bool held = !damaged_ && identity::FileExists(KeyFile());
    host.Gossip(kAuthorityKeyTopic, held ? "1" : "");
    const failover::Member* self = state.cluster.FindMember(state.self);
    if (!state.current || self == nullptr || !self->data() || held == self->info.voting) {
      return state.Now() + kAuthorityKeyInterval;
    }
    // Neither happens without another holder: the last copy stays.
    if (const failover::NodeId holder = NextHolder(state); holder && !held) {
      Fetch(holder, host);
    } else if (holder && !failover::Contains(state.raft_voters.current, state.self) &&
               !state.cluster.IsVoterOfAnyRule(state.self)) {
      Report("deleted", identity::RemoveFileDurably(KeyFile()));
    }
    return state.Now() + kAuthorityKeyInterval;
  }

  Outcome Answer(const NodeState& state, const std::string& caller,
                 const std::string& request) override {
    if (request != kAuthorityKeyTopic) {
      return std::nullopt;
    }
    // The transport has verified the caller's recorded key. Without TLS there is no caller.
    const failover::Member* member = state.cluster.FindMember(caller);
    if (!state.current || member == nullptr || member->state == failover::MemberState::kLeaving ||
        RoleOf(member->info) != failover::NodeRole::kFollower) {
      return Status::Error("42501", "only a follower gets the key");
    }
    return identity::ReadFile(KeyFile());
  }

 private:
  std::string KeyFile() const { return pki_ + "/" + transport::kCaKeyFile; }

  // Each in turn; zero if there is none.
  failover::NodeId NextHolder(const NodeState& state) {
    std::vector<failover::NodeId> holders;
    for (const auto& [id, member] : state.cluster.members()) {
      if (id != state.self && HoldsAuthorityKey(state, member)) {
        holders.push_back(id);
      }
    }
    return holders.empty() ? failover::NodeId() : holders[++turn_ % holders.size()];
  }

  void Fetch(failover::NodeId holder, TaskHost& host) {
    if (!fetch_.open() && SettingInForce("pgquorum.tls") != "off") {
      fetch_.Ask(host.peer_transport(), holder, kAuthorityKeyTopic, kAuthorityKeyTimeoutMs);
    }
  }

  void StoreFetched(const NodeState& state) {
    const Outcome fetched = fetch_.Take();
    if (!fetched) {
      return;
    }
    const Result<std::string>& key = *fetched;
    const Status valid =
        key.ok() ? CheckAuthorityKey(pki_, key.value(), state.cluster.cluster_id()) : key.status();
    Report("fetched", valid.ok() ? transport::WritePemFile(KeyFile(), key.value()) : valid);
  }

  void Report(const char* what, const Status& status) {
    if (status.ok()) {
      ereport(LOG, (errmsg("pgquorum: the key of the certificate authority was %s", what)));
    } else if (status.message() != last_error_) {
      ereport(LOG, (errmsg("pgquorum: the key of the certificate authority could not be %s: %s",
                           what, status.message().c_str())));
    }
    last_error_ = status.message();
  }

  std::string pki_;
  bool damaged_ = false;
  std::size_t turn_ = 0;
  PeerQuestion fetch_;
  std::string last_error_;
};

const RegisteredTask<AuthorityKeyTask> kAuthorityKeyTask;

}  // namespace

bool HoldsAuthorityKey(const NodeState& state, const failover::Member& member) {
  return RoleOf(member.info) == failover::NodeRole::kFollower &&
         !state.Gossip(member.id, kAuthorityKeyTopic).empty();
}

}  // namespace pgquorum::consensus
