// The members' keys as this node knows them, in memory and in its state directory
// (docs/design/0031-member-keys.md). They come from the applied state, or from a peer when that is
// ahead: a node that was down must trust the present leader before it can get the Raft log.
#pragma once

#include <cstdint>
#include <functional>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "base/status.h"
#include "cluster/failover/cluster_state.h"
#include "cluster/identity/member_keys.h"

namespace pgquorum::consensus {

struct KeyPair {
  std::string private_key;  // PEM
  std::string public_key;   // transport/public_key.h
};

class KeyDirectory {
 public:
  KeyDirectory(std::string state_directory, uint64_t cluster_id);

  Status Load();

  // Nothing until the cluster has recorded a key.
  const std::optional<identity::MemberKeys>& list() const { return list_; }

  // Both take over a newer list, and return whether its members or keys differ.
  bool Follow(const failover::ClusterState& cluster, uint64_t forced_quorums);
  // The announcement must be signed with a key in the list, of a node that `admits` accepts.
  bool Learn(std::string_view announcement, const std::function<bool(failover::NodeId)>& admits);

  // Writes the list, libpq's root certificates and the introduction, unless they are up to date.
  Status Save();

  // The list as an announcement. It is unsigned if the key is not usable.
  std::string SignedBy(const KeyPair& key) const;
  // This node is about to stop using `old_key`, which peers that are down know it by.
  Status Introduce(const KeyPair& old_key);
  // The introduction, and the list signed with `key`.
  std::vector<std::string> Announcements(const KeyPair& key) const;

 private:
  bool Adopt(identity::MemberKeys list);
  Status SaveList();
  Status SaveIntroduction();

  std::string state_directory_;
  uint64_t cluster_id_;
  std::optional<identity::MemberKeys> list_;
  std::string introduction_;
  bool saved_ = false;
  bool introduction_saved_ = true;
};

}  // namespace pgquorum::consensus
