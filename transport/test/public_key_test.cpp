#include "transport/public_key.h"

#include <gtest/gtest.h>

#include "transport/pki.h"
#include "transport/token.h"

namespace pgquorum::transport {
namespace {

TEST(PublicKey, SurvivesARenewalAndVerifiesSignatures) {
  const Authority authority = CreateAuthority("prod").value();
  const NodeKey node = CreateNodeKey("node1").value();
  const auto certified = [&] {
    return PublicKeyOf(SignNode(authority, node.certificate_signing_request, "node1", 1).value());
  };
  const std::string key = certified().value();
  EXPECT_EQ(certified().value(), key);
  const std::string signature = SignText(node.key, "text").value();
  EXPECT_TRUE(IsSignedBy(key, "text", signature));
  EXPECT_FALSE(IsSignedBy(key, "other text", signature));
  EXPECT_FALSE(IsSignedBy(PublicKeyOf(authority.certificate).value(), "text", signature));
  for (const char* garbage : {"", "=", "====", "A", "not base64"}) {
    EXPECT_FALSE(IsSignedBy(key, "text", garbage) || IsSignedBy(garbage, "text", signature));
    EXPECT_EQ(PublicKeyOf(garbage).status().sqlstate(), "22023");
  }
  EXPECT_FALSE(PublicKeyOf(node.key).ok());
}

TEST(PublicKey, ATokenCarriesFingerprints) {
  JoinToken token{std::string(kFingerprintBytes, 'f'), std::string(kSecretBytes, 's')};
  EXPECT_TRUE(token.Trusts("Cccc"));
  token.Trust("Aaaa");
  token.Trust("Bbbb");
  const std::string text = token.Format();
  const JoinToken parsed = JoinToken::Parse(text).value();
  EXPECT_EQ(parsed.secret, token.secret);
  EXPECT_TRUE(parsed.Trusts("Aaaa") && parsed.Trusts("Bbbb"));
  EXPECT_FALSE(parsed.Trusts("Cccc"));
  for (std::size_t length = 0; length < text.size(); ++length) {
    EXPECT_FALSE(JoinToken::Parse(text.substr(0, length)).ok()) << length;
  }
}

TEST(NodeCertificate, NamesOnlyAPlainHost) {
  const Authority authority = CreateAuthority("prod").value();
  const std::string request = CreateNodeKey("node1").value().certificate_signing_request;
  const auto names = [&](const std::string& host) {
    return Inspect(SignNode(authority, request, "node1", 1, 1, host).value()).value().dns_names;
  };
  EXPECT_EQ(names("DB1.example"),
            (std::vector<std::string>{NodeDnsName("node1", 1), "db1.example"}));
  for (const std::string host :
       {"::1", "a,DNS:b", "*.example", "node2.0000000000000001.PGquorum"}) {
    EXPECT_EQ(names(host).size(), 1U) << host;
  }
}

}  // namespace
}  // namespace pgquorum::transport
