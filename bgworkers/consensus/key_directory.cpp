#include "bgworkers/consensus/key_directory.h"

#include <utility>

#include "cluster/failover/key_records.h"
#include "cluster/identity/identity.h"
#include "transport/public_key.h"

namespace pgquorum::consensus {

KeyDirectory::KeyDirectory(std::string state_directory, uint64_t cluster_id)
    : state_directory_(std::move(state_directory)), cluster_id_(cluster_id) {}

Status KeyDirectory::Load() {
  const std::string path = state_directory_ + "/" + identity::kMemberKeysFile;
  auto loaded = identity::LoadIfThere<identity::MemberKeys>(path);
  if (!loaded.ok()) {
    return loaded.status();
  }
  if (loaded.value() && loaded.value()->cluster_id != cluster_id_) {
    return Status::Error("RX004", "file \"" + path + "\" belongs to another cluster");
  }
  list_ = std::move(loaded).value();
  // Only peers need it, and they check it.
  const Result<std::string> introduction = identity::ReadFile(
      state_directory_ + "/" + identity::kIntroductionFile, identity::kMaxRecordBytes);
  introduction_ = introduction.ok() ? introduction.value() : "";
  return Status::Ok();
}

bool KeyDirectory::Adopt(identity::MemberKeys list) {
  if (list_ && !list.IsNewerThan(*list_)) {
    return false;
  }
  const bool changed =
      !list_ || list_->members != list.members || list_->forced_quorums != list.forced_quorums;
  saved_ = saved_ && !changed;
  list_ = std::move(list);
  return changed;
}

bool KeyDirectory::Follow(const failover::ClusterState& cluster, uint64_t forced_quorums) {
  if (!cluster.created() || (!list_ && !failover::HasKeyRecords(cluster))) {
    return false;
  }
  identity::MemberKeys list{cluster_id_, forced_quorums, cluster.applied_index(), {}};
  for (const auto& [id, member] : cluster.members()) {
    std::vector<std::string> keys = failover::RecordedKeys(cluster, id);
    // A joining member has no key for a moment, and nobody may take its place meanwhile.
    if (!keys.empty() || member.state == failover::MemberState::kActive) {
      list.members.push_back({id.value(), member.info.name, std::move(keys)});
    }
  }
  return Adopt(std::move(list));
}

bool KeyDirectory::Learn(std::string_view announcement,
                         const std::function<bool(failover::NodeId)>& admits) {
  const auto parsed = identity::SignedMemberKeys::Parse(announcement);
  if (!list_ || !parsed.ok()) {
    return false;
  }
  const identity::SignedMemberKeys& offer = parsed.value();
  const identity::KeyedMember* signer = list_->HolderOf(offer.signer);
  auto list = identity::MemberKeys::Parse(offer.text);
  return signer != nullptr && admits(failover::NodeId(signer->raft_node_id)) && list.ok() &&
         list.value().cluster_id == cluster_id_ && list.value().IsNewerThan(*list_) &&
         transport::IsSignedBy(offer.signer, offer.text, offer.signature) &&
         Adopt(std::move(list).value());
}

Status KeyDirectory::Save() {
  const Status list = SaveList();
  const Status introduction = SaveIntroduction();
  return list.ok() ? introduction : list;
}

Status KeyDirectory::SaveIntroduction() {
  if (introduction_saved_) {
    return Status::Ok();
  }
  Status status = identity::WriteFileDurably(state_directory_ + "/" + identity::kIntroductionFile,
                                             introduction_);
  introduction_saved_ = status.ok();
  return status;
}

Status KeyDirectory::SaveList() {
  if (saved_ || !list_) {
    return Status::Ok();
  }
  Status status = identity::Save(state_directory_ + "/" + identity::kMemberKeysFile, *list_);
  const std::string pki = state_directory_ + "/" + identity::kPkiDirectory;
  for (const identity::KeyedMember& member : list_->members) {
    if (status.ok() && !member.keys.empty()) {
      status =
          transport::WriteTrustAnchors(identity::TrustAnchorPath(pki, member.name), member.keys);
    }
  }
  saved_ = status.ok();
  return status;
}

std::string KeyDirectory::SignedBy(const KeyPair& key) const {
  if (!list_) {
    return "";
  }
  const std::string text = list_->Format();
  const Result<std::string> signature = transport::SignText(key.private_key, text);
  return identity::SignedMemberKeys{text, key.public_key, signature.ok() ? signature.value() : ""}
      .Format();
}

Status KeyDirectory::Introduce(const KeyPair& old_key) {
  introduction_ = SignedBy(old_key);
  introduction_saved_ = false;
  return SaveIntroduction();
}

std::vector<std::string> KeyDirectory::Announcements(const KeyPair& key) const {
  return {introduction_, SignedBy(key)};
}

}  // namespace pgquorum::consensus
