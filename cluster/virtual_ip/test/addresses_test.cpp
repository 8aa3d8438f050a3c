#include "cluster/virtual_ip/addresses.h"

#include <gtest/gtest.h>

namespace pgquorum::virtual_ip {
namespace {

Address Only(const char* text) {
  return ParseAddresses(text).value().at(0);
}

TEST(VirtualIp, AListHasDifferentUnicastAddresses) {
  EXPECT_TRUE(ParseAddresses("").value().empty());
  const std::vector<Address> both = ParseAddresses(" 10.0.2.100 ,2001:DB8:0::1").value();
  EXPECT_EQ(both.at(0).Text() + " " + both.at(1).Text(), "10.0.2.100 2001:db8::1");
  for (const char* list :
       {" ", ",", "db1", "10.0.2", "10.0.2.100/24", "10.0.2.100 10.0.2.101", "0.0.0.0", "127.0.0.2",
        "224.0.0.1", "255.255.255.255", "::", "::1", "::ffff:10.0.2.100", "fe80::1", "ff02::1",
        "fd00::1, fd00:0::1", "fd00::1%eth0"}) {
    EXPECT_EQ(ParseAddresses(list).status().sqlstate(), "22023") << list;
  }
  std::string many = "fd00::";
  for (std::size_t i = 1; i < kMaxAddresses; ++i) {
    many += ",fd00::" + std::to_string(i);
  }
  EXPECT_TRUE(ParseAddresses(many).ok());
  EXPECT_FALSE(ParseAddresses(many + ",10.0.0.1").ok());
}

TEST(VirtualIp, OnlyAWildcardOfItsFamilyListensOnIt) {
  EXPECT_TRUE(ListensOn("db1,*", Only("fd00::1")));
  EXPECT_TRUE(ListensOn("::1, \"0.0.0.0\"", Only("10.0.2.100")));
  EXPECT_FALSE(ListensOn("0.0.0.0", Only("fd00::1")));
  EXPECT_FALSE(ListensOn("10.0.2.100", Only("10.0.2.100")));
}

TEST(VirtualIp, APermitNamesAccountAndAddress) {
  const std::string permits =
      "# postgres 10.0.2.1 eth0\n\npostgres\t10.0.2.100 eth0 # main\r\nother fd00:0::1 eth1";
  const auto ask = [&](const char* account, const char* address) {
    const Result<std::string> interface = PermittedInterface(permits, account, Only(address));
    return interface.ok() ? interface.value() : interface.status().sqlstate();
  };
  EXPECT_EQ(ask("postgres", "10.0.2.100"), "eth0");
  EXPECT_EQ(ask("other", "fd00::1"), "eth1");
  EXPECT_EQ(ask("other", "10.0.2.100"), "42501");
  EXPECT_EQ(ask("postgres", "10.0.2.1"), "42501");
  const std::string typo = "postgres 10.0.2.0/24 eth0\n" + permits;
  EXPECT_TRUE(PermittedInterface(typo, "other", Only("fd00::1")).ok());
  EXPECT_EQ(PermittedInterface(typo, "other", Only("fd00::2")).status().message(),
            "line 1 of /etc/pgquorum/virtual_ip.conf is not ACCOUNT ADDRESS INTERFACE");
}

}  // namespace
}  // namespace pgquorum::virtual_ip
