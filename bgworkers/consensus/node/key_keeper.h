// Members are known by their keys (docs/design/0031-member-keys.md): recording this node's key,
// rotation, renewal of its certificate, and telling the transport whom to accept.
#pragma once

#include <optional>
#include <string>

#include "bgworkers/consensus/certificates.h"
#include "bgworkers/consensus/key_directory.h"
#include "bgworkers/consensus/node/coordinator_driver.h"
#include "bgworkers/consensus/node/peer_links.h"
#include "bgworkers/consensus/node/proposer.h"
#include "bgworkers/consensus/node/runtime.h"

namespace pgquorum::consensus {

class KeyKeeper {
 public:
  KeyKeeper(NodeRuntime& node, Proposer& proposer, const PeerLinks& links,
            const CoordinatorDriver& coordinator)
      : node_(node),
        proposer_(proposer),
        links_(links),
        coordinator_(coordinator),
        keys_(node.options().state_directory, node.identity().cluster_id) {}

  // Before the transport starts.
  Status LoadKeys();
  void OnAnnouncement(const std::string& announcement);
  // Every turn: takes over the keys of the applied state.
  void FollowKeys();
  // Both once a second.
  void WatchCertificates();
  void MaintainKeys();

  const std::optional<identity::MemberKeys>& list() const { return keys_.list(); }
  std::string SignedList() const { return keys_.SignedBy(own_key_); }
  const KeyPair& own_key() const { return own_key_; }
  // Why this server would be of no use as the primary, and what people should see to; or empty.
  std::string CertificateObstacle() const;
  const std::string& warning() const { return certificate_warning_; }

 private:
  void PinKeys();
  void ReportKeyProblem(const Status& status);
  void ProposeKeyRecord();
  void NoteNewCertificate(bool usable);
  void UseNewCertificate();
  void RenewCertificate();
  void AskForRenewal(const std::string& old);
  void FinishRenewal(const std::string& old, const Result<std::string>& renewed);

  NodeRuntime& node_;
  Proposer& proposer_;
  const PeerLinks& links_;
  const CoordinatorDriver& coordinator_;
  KeyDirectory keys_;
  std::optional<CertificateWatch> certificates_;  // none without TLS
  std::string certificate_warning_;
  KeyPair own_key_;                 // in use; empty if its files are not usable
  std::optional<KeyPair> new_key_;  // of new certificate files that are not in use yet
  uint64_t keys_index_ = 0;         // the applied index that keys_ has seen
  bool key_record_pending_ = false;
  std::string key_problem_;            // the last one logged
  failover::TimeNs next_renewal_ = 0;  // no attempt before
  std::size_t renewals_asked_ = 0;
  std::string renewal_problem_;  // the last one logged
};

}  // namespace pgquorum::consensus
