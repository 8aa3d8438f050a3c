#include <gtest/gtest.h>

#include <utility>
#include <vector>

#include "cluster/failover/commands.h"

namespace pgquorum::failover {
namespace {

TEST(CommandTags, NeverChange) {
  const std::vector<std::pair<int, Command>> pinned = {
      {0, CreateCluster{}},    {1, IssueToken{}},
      {2, AddMember{}},        {3, UpdateMember{}},
      {4, SetMemberState{}},   {5, ForgetMember{}},
      {6, Revoke{}},           {7, FetchTail{}},
      {8, Appoint{}},          {9, Resume{}},
      {10, Settle{}},          {11, ChangeRule{}},
      {12, RequestFailover{}}, {13, BeginDrain{}},
      {14, FinishRequest{}},   {15, SetSetting{}},
      {16, ForceQuorum{}},     {17, AllowRepair{}},
      {18, PutRecord{}},       {19, Audited{}},
      {20, SetVoting{}},       {21, CreateStandbyCluster{}},
      {22, SetPartner{}},      {23, ChangePair{}},
      {24, BeginHandover{}},   {25, FollowPartner{}},
  };
  EXPECT_EQ(pinned.size(), std::variant_size_v<Command>) << "pin the tag of the new command";
  for (const auto& [tag, command] : pinned) {
    const std::string bytes = Encode(command);
    EXPECT_EQ(bytes.substr(0, 2), std::string({1, static_cast<char>(tag)})) << ToString(command);
    const Result<Command> decoded = DecodeCommand(bytes);
    ASSERT_TRUE(decoded.ok()) << ToString(command);
    EXPECT_TRUE(decoded.value() == command) << ToString(command);
  }
}

TEST(CommandTags, AnUnknownTagIsRefused) {
  EXPECT_EQ(DecodeCommand("\x01\xff").status().sqlstate(), "0A000");
}

}  // namespace
}  // namespace pgquorum::failover
