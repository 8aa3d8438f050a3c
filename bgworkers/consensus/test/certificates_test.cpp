#include "bgworkers/consensus/certificates.h"

#include <gtest/gtest.h>

#include <ctime>
#include <filesystem>

#include "base/test/scratch.h"
#include "transport/pki.h"
#include "transport/public_key.h"
#include "transport/reissue.h"

#include "base/pure.h"

namespace pgquorum::consensus {
namespace {

constexpr int64_t kDay = 24 * 3600;

class Certificates : public ::testing::Test {
 protected:
  void SetUp() override {
    Result<transport::Authority> authority = transport::CreateAuthority("c", 3650);
    Result<transport::NodeKey> key = transport::CreateNodeKey("node1");
    ASSERT_TRUE(authority.ok() && key.ok());
    authority_ = authority.value();
    key_ = key.value();
    Put("ca.crt", authority_.certificate);
    Put("node.key", key_.key);
    PutNode(365);
  }
  void Put(const char* name, const std::string& content) {
    ASSERT_TRUE(transport::WritePemFile(directory_ + "/" + name, content).ok());
  }
  void PutNode(int days) {
    Result<std::string> certificate =
        transport::SignNode(authority_, key_.certificate_signing_request, "node1", 9, days);
    ASSERT_TRUE(certificate.ok());
    Put("node.crt", certificate.value());
  }

  ScratchDirectory scratch_;
  const std::string directory_ = scratch_.path();
  transport::Authority authority_;
  transport::NodeKey key_;
};

TEST_F(Certificates, WarnsBeforeTheEnd) {
  CertificateWatch watch(directory_, "node1");
  int64_t now = time(nullptr);
  EXPECT_EQ(watch.Look(now).warning, "");
  EXPECT_EQ(watch.Look(now + 330 * kDay).warning, "");
  std::string soon = watch.Look(now + 340 * kDay).warning;
  EXPECT_NE(soon.find("the node's certificate expires on "), std::string::npos) << soon;
  EXPECT_NE(soon.find(", in 2"), std::string::npos) << soon;
  EXPECT_NE(watch.Look(now + 366 * kDay).warning.find("expired on"), std::string::npos);
}

TEST_F(Certificates, WarnsForTheAuthorityToo) {
  PutNode(3600);
  CertificateWatch watch(directory_, "node1");
  std::string soon = watch.Look(time(nullptr) + 3625 * kDay).warning;
  EXPECT_NE(soon.find("certificate expire"), std::string::npos) << soon;
  PutNode(36500);
  EXPECT_TRUE(watch.Look(time(nullptr)).replaced);
  soon = watch.Look(time(nullptr) + 3625 * kDay).warning;
  EXPECT_NE(soon.find("the authority's certificate expires on "), std::string::npos) << soon;
}

TEST_F(Certificates, IsDueInTheLastThirdOfItsLife) {
  const int64_t now = time(nullptr);
  CertificateWatch watch(directory_, "node1");
  EXPECT_FALSE(watch.Look(now + 240 * kDay).renewal_due);
  EXPECT_TRUE(watch.Look(now + 245 * kDay).renewal_due);
  PutNode(36500);
  EXPECT_FALSE(watch.Look(now + 35000 * kDay).renewal_due);
  EXPECT_TRUE(watch.Look(now + 35300 * kDay).renewal_due);
}

TEST_F(Certificates, AnExpiredOneIsRenewedWithItsKeyNamesAndBeginning) {
  PutNode(-5);
  const std::string old = CertificateToRenew(directory_, time(nullptr)).value();
  EXPECT_EQ(transport::Renew(directory_, old).status().sqlstate(), "58P01");
  Put("ca.key", authority_.key);
  const std::string renewed = transport::Renew(directory_, old).value();
  ASSERT_TRUE(InstallRenewed(directory_, old, renewed).ok());
  const transport::CertificateInfo info = transport::LoadIdentity(directory_, "node1").value().info;
  EXPECT_EQ(info.dns_names, transport::Inspect(old).value().dns_names);
  EXPECT_EQ(info.not_before_s, transport::Inspect(old).value().not_before_s);
  EXPECT_EQ(transport::PublicKeyOf(renewed).value(), transport::PublicKeyOf(old).value());
  EXPECT_FALSE(CertificateToRenew(directory_, time(nullptr)));
  EXPECT_EQ(InstallRenewed(directory_, old, renewed).sqlstate(), "40001");
}

TEST_F(Certificates, OnlyTheAuthoritysOwnAreRenewed) {
  Put("ca.key", authority_.key);
  const auto signed_by = [this](const transport::Authority& authority) {
    return transport::SignNode(authority, key_.certificate_signing_request, "node1", 9, -5).value();
  };
  const std::string namesakes = signed_by(transport::CreateAuthority("c").value());
  EXPECT_EQ(transport::Renew(directory_, namesakes).status().sqlstate(), "RX004");
  EXPECT_EQ(transport::Renew(directory_, authority_.certificate).status().sqlstate(), "RX004");

  transport::CertificateInfo users = transport::Inspect(namesakes).value();
  users.issuer_common_name = "company CA";
  EXPECT_FALSE(IsDueForRenewal(users, time(nullptr)));

  Put("elsewhere.crt", signed_by(authority_));
  std::filesystem::remove(directory_ + "/node.crt");
  std::filesystem::create_symlink("elsewhere.crt", directory_ + "/node.crt");
  EXPECT_FALSE(CertificateToRenew(directory_, time(nullptr)));
}

TEST_F(Certificates, AnAnswerForAnotherKeyIsNotInstalled) {
  PutNode(-5);
  const std::string old = CertificateToRenew(directory_, time(nullptr)).value();
  const std::string request = transport::CreateNodeKey("node1").value().certificate_signing_request;
  const std::string other = transport::SignNode(authority_, request, "node1", 9).value();
  EXPECT_EQ(InstallRenewed(directory_, old, other).sqlstate(), "RX004");
  EXPECT_EQ(CertificateToRenew(directory_, time(nullptr)), old);
}

TEST_F(Certificates, SeesAReplacementOnce) {
  CertificateWatch watch(directory_, "node1");
  EXPECT_FALSE(watch.Look(time(nullptr)).replaced);
  PutNode(10);
  CertificateFinding finding = watch.Look(time(nullptr));
  EXPECT_TRUE(finding.replaced);
  EXPECT_EQ(finding.problem, "");
  EXPECT_NE(finding.warning, "");
  EXPECT_FALSE(watch.Look(time(nullptr)).replaced);
}

TEST_F(Certificates, KeepsTheOldOnesWhenTheNewOnesAreNoUse) {
  CertificateWatch watch(directory_, "node1");
  Put("node.crt", "no certificate");
  CertificateFinding finding = watch.Look(time(nullptr));
  EXPECT_FALSE(finding.replaced);
  EXPECT_NE(finding.problem, "");
  EXPECT_EQ(watch.Look(time(nullptr)).problem, "") << "said once";
  PutNode(-1);
  finding = watch.Look(time(nullptr));
  EXPECT_FALSE(finding.replaced);
  EXPECT_NE(finding.problem, "");
  // Another node's.
  Result<std::string> other =
      transport::SignNode(authority_, key_.certificate_signing_request, "node2", 9, 10);
  Put("node.crt", other.value());
  EXPECT_NE(watch.Look(time(nullptr)).problem, "");
  PutNode(100);
  EXPECT_TRUE(watch.Look(time(nullptr)).replaced);
}

TEST(ServedCertificate, WarnsInTheLastTenthOfItsLife) {
  constexpr int64_t kDayS = int64_t{24} * 3600;
  transport::CertificateInfo served;
  EXPECT_EQ(ServedCertificateWarning(served, kDayS), "") << "there is none";
  served.not_after_s = 20 * kDayS;
  EXPECT_EQ(ServedCertificateWarning(served, 17 * kDayS), "");
  EXPECT_NE(ServedCertificateWarning(served, 19 * kDayS).find("expires"), std::string::npos);
  EXPECT_NE(ServedCertificateWarning(served, 21 * kDayS).find("expired"), std::string::npos);
}

}  // namespace
}  // namespace pgquorum::consensus
