// STATE/member_keys: the newest list of the members' public keys that this node knows of
// (docs/design/0031-member-keys.md). Keys are text, as transport/public_key.h writes them.
//
// Written by the command line at `cluster join`, then by the consensus worker. It does not exist
// until the cluster has recorded a key.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

#include "base/status.h"

namespace pgquorum::identity {

inline constexpr char kMemberKeysFile[] = "member_keys";
// A SignedMemberKeys with this node's key in it, signed by a key that was recorded earlier.
inline constexpr char kIntroductionFile[] = "introduction";
// Of the other cluster of a pair: its data nodes as MemberKeys, and in STATE/pki its CA.
inline constexpr char kPartnerKeysFile[] = "partner_keys";
inline constexpr char kPartnerAuthorityFile[] = "partner-ca.crt";
// The primary cluster's answer to `dr init`: the first start creates a standby cluster from it.
inline constexpr char kPairingFile[] = "pairing";

struct KeyedMember {
  uint64_t raft_node_id = 0;
  std::string name;
  // Two during a rotation. None: an upgraded member that has not recorded its key yet.
  std::vector<std::string> keys;
  bool operator==(const KeyedMember&) const = default;
};

struct MemberKeys {
  uint64_t cluster_id = 0;
  // The point in the Raft log at which the list was true. A forced quorum may shorten the log.
  uint64_t forced_quorums = 0;
  uint64_t index = 0;
  std::vector<KeyedMember> members;
  bool operator==(const MemberKeys&) const = default;

  bool IsNewerThan(const MemberKeys& other) const;
  const KeyedMember* Find(std::string_view name) const;
  const KeyedMember* HolderOf(std::string_view key) const;
  bool Accepts(std::string_view name, std::string_view key) const;

  std::string Format() const;
  static Result<MemberKeys> Parse(std::string_view text);
};

struct SignedMemberKeys {
  std::string text;    // MemberKeys::Format()
  std::string signer;  // public key
  std::string signature;

  std::string Format() const;
  static Result<SignedMemberKeys> Parse(std::string_view text);
};

// The file with which libpq verifies that member's server (sslrootcert).
std::string TrustAnchorPath(std::string_view pki_directory, std::string_view member);

}  // namespace pgquorum::identity

#include "base/pure.h"
