#include "cluster/identity/member_keys.h"

#include <algorithm>
#include <tuple>
#include <utility>

#include "cluster/identity/peers.h"

#include "base/pure.h"

namespace pgquorum::identity {
namespace {

constexpr char kListKind[] = "member_keys";
constexpr char kSignedKind[] = "signed_member_keys";
constexpr uint32_t kKeysVersion = 1;

std::string MemberField(std::size_t member, const std::string& what) {
  return "member_" + std::to_string(member) + "_" + what;
}

std::string KeyField(std::size_t member, std::size_t key) {
  return MemberField(member, "key_" + std::to_string(key));
}

Status MalformedKeys() {
  return Status::Error("XX001", "the list of the members' keys is malformed");
}

bool Holds(const KeyedMember& member, std::string_view key) {
  return std::find(member.keys.begin(), member.keys.end(), key) != member.keys.end();
}

Result<KeyedMember> ParseKeyedMember(const TextRecord& record, std::size_t i) {
  const Result<uint64_t> id = record.GetNumber(MemberField(i, "id"));
  KeyedMember member{id.ok() ? id.value() : 0, record.GetOr(MemberField(i, "name"), ""), {}};
  for (std::string key; !(key = record.GetOr(KeyField(i, member.keys.size()), "")).empty();) {
    member.keys.push_back(key);
  }
  // The name becomes part of a path.
  if (member.raft_node_id == 0 || !IsNodeName(member.name)) {
    return MalformedKeys();
  }
  return member;
}

}  // namespace

bool MemberKeys::IsNewerThan(const MemberKeys& other) const {
  return std::tie(forced_quorums, index) > std::tie(other.forced_quorums, other.index);
}

const KeyedMember* MemberKeys::Find(std::string_view name) const {
  const auto found = std::find_if(members.begin(), members.end(),
                                  [name](const KeyedMember& one) { return one.name == name; });
  return found == members.end() ? nullptr : &*found;
}

const KeyedMember* MemberKeys::HolderOf(std::string_view key) const {
  const auto found = std::find_if(members.begin(), members.end(),
                                  [key](const KeyedMember& one) { return Holds(one, key); });
  return found == members.end() ? nullptr : &*found;
}

bool MemberKeys::Accepts(std::string_view name, std::string_view key) const {
  const KeyedMember* member = Find(name);
  return member != nullptr && (member->keys.empty() || Holds(*member, key));
}

std::string MemberKeys::Format() const {
  TextRecord record(kListKind, kKeysVersion);
  record.SetHex("cluster_id", cluster_id);
  record.SetNumber("forced_quorums", forced_quorums);
  record.SetNumber("index", index);
  record.SetNumber("members", members.size());
  for (std::size_t i = 0; i < members.size(); ++i) {
    record.SetNumber(MemberField(i, "id"), members[i].raft_node_id);
    record.Set(MemberField(i, "name"), members[i].name);
    for (std::size_t k = 0; k < members[i].keys.size(); ++k) {
      record.Set(KeyField(i, k), members[i].keys[k]);
    }
  }
  return record.Format();
}

Result<MemberKeys> MemberKeys::Parse(std::string_view text) {
  const Result<TextRecord> record = TextRecord::Parse(text, kListKind, kKeysVersion);
  if (!record.ok()) {
    return record.status();
  }
  const Result<uint64_t> cluster = record.value().GetHex("cluster_id");
  const Result<uint64_t> forced = record.value().GetNumber("forced_quorums");
  const Result<uint64_t> at = record.value().GetNumber("index");
  const Result<uint64_t> count = record.value().GetNumber("members");
  if (!cluster.ok() || !forced.ok() || !at.ok() || !count.ok() || count.value() > kMaxPeers) {
    return MalformedKeys();
  }
  MemberKeys list{cluster.value(), forced.value(), at.value(), {}};
  for (std::size_t i = 0; i < count.value(); ++i) {
    Result<KeyedMember> member = ParseKeyedMember(record.value(), i);
    if (!member.ok()) {
      return member.status();
    }
    list.members.push_back(std::move(member).value());
  }
  return list;
}

std::string SignedMemberKeys::Format() const {
  TextRecord record(kSignedKind, kKeysVersion);
  record.Set("text", text);
  record.Set("signer", signer);
  record.Set("signature", signature);
  return record.Format();
}

Result<SignedMemberKeys> SignedMemberKeys::Parse(std::string_view text) {
  const Result<TextRecord> record = TextRecord::Parse(text, kSignedKind, kKeysVersion);
  if (!record.ok()) {
    return record.status();
  }
  return SignedMemberKeys{record.value().GetOr("text", ""), record.value().GetOr("signer", ""),
                          record.value().GetOr("signature", "")};
}

std::string TrustAnchorPath(std::string_view pki_directory, std::string_view member) {
  return std::string(pki_directory) + "/member-" + std::string(member) + ".crt";
}

}  // namespace pgquorum::identity
