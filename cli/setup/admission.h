// The certificates of a node in its state directory (docs/design/0001-anatomy-of-a-node.md), and
// the request that brings them to a joining node.
#pragma once

#include <string>
#include <vector>

#include "base/status.h"
#include "cli/common/files.h"
#include "cluster/identity/identity.h"
#include "cluster/identity/peers.h"

namespace pgquorum::cli {

struct Admission {
  std::string cluster_name;
  uint64_t cluster_id = 0;
  uint64_t raft_node_id = 0;
  uint64_t system_identifier = 0;
  uint64_t primary = 0;  // raft node id; 0: the cluster has none now
  std::vector<identity::Peer> members;
};

// Makes this node's key, asks the member at `contact` to admit the node, and writes what it answers
// to `state`. The member is believed only when it has the CA and a key that the token names;
// with `insecure` (plain TCP) nothing proves who answers.
Result<Admission> AskToJoin(const fs::path& state, const std::string& token,
                            const identity::Endpoint& contact, const identity::NodeIdentity& node,
                            int postgres_version, bool observer, bool insecure);

}  // namespace pgquorum::cli
