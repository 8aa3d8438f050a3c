#include "cluster/identity/member_keys.h"

#include <gtest/gtest.h>

#include "cluster/identity/member_host.h"

namespace pgquorum::identity {
namespace {

MemberKeys ThreeMembers() {
  return {7, 1, 40, {{1, "node1", {"a"}}, {2, "Pg-2", {"b", "c=="}}, {5, "upgraded", {}}}};
}

TEST(MemberKeys, ReadsBack) {
  const std::string signed_text = SignedMemberKeys{ThreeMembers().Format(), "a", "s"}.Format();
  EXPECT_EQ(MemberKeys::Parse(SignedMemberKeys::Parse(signed_text).value().text).value(),
            ThreeMembers());
}

TEST(MemberKeys, AcceptsAKeyOnlyUnderItsMembersName) {
  const MemberKeys list = ThreeMembers();
  EXPECT_TRUE(list.Accepts("Pg-2", "b") && list.Accepts("Pg-2", "c=="));
  EXPECT_FALSE(list.Accepts("Pg-2", "a"));
  EXPECT_FALSE(list.Accepts("removed", "a"));
  EXPECT_TRUE(list.Accepts("upgraded", "anything"));
  EXPECT_EQ(list.HolderOf("anything"), nullptr);
}

TEST(MemberKeys, RefusesANameThatIsAPath) {
  MemberKeys list = ThreeMembers();
  list.members[0].name = "../node1";
  EXPECT_EQ(MemberKeys::Parse(list.Format()).status().sqlstate(), "XX001");
}

TEST(MemberHost, MarksAddressesAndNames) {
  for (const char* address : {"10.0.0.1", "fe80::1"}) {
    EXPECT_EQ(HostForMember("node1", address).hostaddr, address);
    EXPECT_TRUE(IsMemberServerName(HostForMember("node1", address).host));
  }
  EXPECT_EQ(HostForMember("node1", "DB-1.example").host, "dB-1.eXaMpLe");
  for (const char* name : {"db-1.example", "db1", "n1", "localhost"}) {
    EXPECT_EQ(HostForMember("node1", name).hostaddr, "");
    EXPECT_TRUE(IsMemberServerName(HostForMember("node1", name).host)) << name;
    EXPECT_FALSE(IsMemberServerName(name)) << name;
  }
  for (const char* of_client : {"", "DB1", "Db1", "PgA", "node1.00000000000000ab.pgquorum"}) {
    EXPECT_FALSE(IsMemberServerName(of_client)) << of_client;
  }
}

}  // namespace
}  // namespace pgquorum::identity
