// The protocol between nodes and the join token, as the releases wrote them.
#include <gtest/gtest.h>

#include <string>

#include "base/test/release_golden.h"
#include "transport/token.h"
#include "transport/wire.h"

#include <google/protobuf/text_format.h>

namespace pgquorum::transport::release {
namespace {

// Protobuf's text format names the fields, so the bytes pin each name's number and type.
template <typename Message>
Message ExpectMessage(const std::string& name, const std::string& text) {
  Message message;
  EXPECT_TRUE(google::protobuf::TextFormat::ParseFromString(text, &message)) << name;
  Message read;
  EXPECT_TRUE(read.ParseFromString(
      ExpectReleaseBytes("node_" + name + ".bin", message.SerializeAsString())));
  return read;
}

TEST(ReleaseFormats, NodePacket) {
  const auto packet = ExpectMessage<wire::Packet>("packet", R"(
      cluster_id: 11 from: 2 to: 3 frames { channel: 1 payload: "payload" routine: true }
      hello { version: 1 version_min: 1 name: "node2" host: "db2" port: 5433 }
      ping: 12 echo: 13 refused: "reason")");
  EXPECT_EQ(CheckPacket(packet, {11, 2, 3}), Refusal::kNone);
  EXPECT_EQ(CheckHello(packet), Refusal::kNone);
}

TEST(ReleaseFormats, NodeCalls) {
  ExpectMessage<wire::JoinCall>("join_call", R"(
      version: 1 secret: "secret" node_name: "node2" listen_host: "db" listen_port: 5432
      raft_host: "raft" raft_port: 5433 system_identifier: 11 certificate_signing_request: "csr"
      witness: true observer: true)");
  ExpectMessage<wire::JoinReply>("join_reply", R"(
      error { sqlstate: "55000" } cluster_name: "main" cluster_id: 11 raft_node_id: 2
      system_identifier: 12 primary_node_id: 3
      members { raft_node_id: 1 name: "node1" listen_host: "db" listen_port: 5432
                raft_host: "raft" raft_port: 5433 }
      ca_certificate: "ca" ca_key: "key" node_certificate: "certificate"
      leader_raft_host: "leader" leader_raft_port: 6433)");
  ExpectMessage<wire::StatusCall>("status_call", "version: 1");
  ExpectMessage<wire::ForwardCall>("forward_call", R"(version: 1 request: "request")");
  ExpectMessage<wire::Reply>("reply", R"(
      error { sqlstate: "55000" message: "message" detail: "detail" hint: "hint" }
      answer: "answer")");
}

TEST(ReleaseFormats, FieldsOfMemberKeys) {
  ExpectMessage<wire::Packet>("packet_with_keys", R"(cluster_id: 11 announcements: "keys")");
  ExpectMessage<wire::JoinCall>("join_call_with_level",
                                "version: 1 feature_level: 2 postgres_version: 15");
  ExpectMessage<wire::JoinReply>("join_reply_with_keys", R"(cluster_id: 11 member_keys: "keys")");
}

TEST(ReleaseFormats, JoinTokenWithKeys) {
  JoinToken token{std::string(kFingerprintBytes, 'f'), std::string(kSecretBytes, 's')};
  token.Trust("key1");
  token.Trust("key2");
  const auto read = JoinToken::Parse(ExpectReleaseBytes("join_token_v2.bin", token.Format()));
  ASSERT_TRUE(read.ok());
  EXPECT_EQ(read.value().Format(), token.Format());
  EXPECT_TRUE(read.value().Trusts("key2") && !read.value().Trusts("key3"));
  ExpectReleaseBytes("join_token_hashes.bin", HashOfUse(token.secret, 0) +
                                                  HashOfUse(token.secret, 1) +
                                                  HashOfUse(token.secret, kPairingUse));
}

TEST(ReleaseFormats, JoinToken) {
  const JoinToken token{std::string(kFingerprintBytes, 'f'), std::string(kSecretBytes, 's')};
  const auto read = JoinToken::Parse(ExpectReleaseBytes("join_token.bin", token.Format()));
  ASSERT_TRUE(read.ok());
  EXPECT_EQ(read.value().ca_fingerprint, token.ca_fingerprint);
  EXPECT_EQ(read.value().secret, token.secret);
}

}  // namespace
}  // namespace pgquorum::transport::release
