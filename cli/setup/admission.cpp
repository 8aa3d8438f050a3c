#include "cli/setup/admission.h"

#include "cluster/identity/member_keys.h"
#include "transport/join.h"
#include "transport/pki.h"
#include "transport/public_key.h"

namespace pgquorum::cli {
namespace {

// The signed list is also this node's introduction to members that are down now.
Status WriteMemberKeys(const fs::path& state, const std::string& signed_list) {
  const auto offer = identity::SignedMemberKeys::Parse(signed_list);
  const Result<identity::MemberKeys> list =
      offer.ok() ? identity::MemberKeys::Parse(offer.value().text) : offer.status();
  if (!list.ok()) {
    return list.status();
  }
  Status status = identity::Save(state / identity::kMemberKeysFile, list.value());
  const std::string pki = state / identity::kPkiDirectory;
  for (const identity::KeyedMember& member : list.value().members) {
    if (status.ok() && !member.keys.empty()) {
      status =
          transport::WriteTrustAnchors(identity::TrustAnchorPath(pki, member.name), member.keys);
    }
  }
  return status.ok() ? identity::Save(state / identity::kIntroductionFile, offer.value()) : status;
}

}  // namespace

Result<Admission> AskToJoin(const fs::path& state, const std::string& token_text,
                            const identity::Endpoint& contact, const identity::NodeIdentity& node,
                            int postgres_version, bool observer, bool insecure) {
  const Result<transport::JoinToken> token = transport::JoinToken::Parse(token_text);
  if (!token.ok()) {
    return token.status();
  }
  const Result<transport::NodeKey> key = transport::CreateNodeKey(node.node_name);
  if (!key.ok()) {
    return key.status();
  }
  transport::JoinRequest request;
  request.node_name = node.node_name;
  request.listen_host = node.listen.host;
  request.listen_port = node.listen.port;
  request.raft_host = node.raft.host;
  request.raft_port = node.raft.port;
  request.system_identifier = node.system_identifier;
  request.witness = node.witness;
  request.postgres_version = static_cast<uint32_t>(postgres_version);
  request.observer = observer;
  request.certificate_signing_request = key.value().certificate_signing_request;
  transport::JoinClient::Options options;
  options.insecure = insecure;
  const Result<transport::JoinResponse> answer =
      transport::JoinClient::Join(contact.host, contact.port, token.value(), request, options);
  if (!answer.ok()) {
    return answer.status();
  }
  const transport::JoinResponse& response = answer.value();
  Status written =
      transport::WriteJoinedPki(state / identity::kPkiDirectory, key.value(), response);
  if (written.ok() && !response.member_keys.empty()) {
    written = WriteMemberKeys(state, response.member_keys);
  }
  if (!written.ok()) {
    return written;
  }
  Admission admission;
  admission.cluster_name = response.cluster_name;
  admission.cluster_id = response.cluster_id;
  admission.raft_node_id = response.raft_node_id;
  admission.system_identifier = response.system_identifier;
  admission.primary = response.primary_node_id;
  for (const transport::JoinMember& member : response.members) {
    admission.members.push_back({member.raft_node_id,
                                 member.name,
                                 {member.listen_host, member.listen_port},
                                 {member.raft_host, member.raft_port}});
  }
  return admission;
}

}  // namespace pgquorum::cli
