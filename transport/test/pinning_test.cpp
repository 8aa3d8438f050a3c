// Two transports with certificates of one CA, of which the first has pinned keys.
#include <gtest/gtest.h>

#include <atomic>
#include <future>

#include "transport/client.h"
#include "transport/public_key.h"
#include "transport/test/harness.h"

namespace pgquorum::transport {
namespace {

std::string KeyIn(const std::string& directory) {
  return PublicKeyOf(LoadIdentity(directory, "").value().certificate).value();
}

bool AwaitKeyRefusal(TestNode& node, const std::string& words) {
  return node.Await([&](const auto&, const std::vector<PeerEvent>& events) {
    return std::any_of(events.begin(), events.end(), [&](const PeerEvent& event) {
      return event.detail.starts_with(words + "its key is not recorded");
    });
  });
}

class Pinning : public testing::Test {
 protected:
  void Start(const std::vector<PinnedNode>& pinned) {
    TransportCallbacks callbacks;
    callbacks.on_announcement = [this](const std::string& text) {
      if (text == "news" && !announced_.exchange(true)) {
        news_.set_value();
      }
    };
    callbacks.on_status = [](const std::string&, const auto& answer) { answer(std::string("up")); };
    callbacks.on_join = [this](const JoinRequest&, const JoinAnswer& answer) {
      ++joins_;
      answer(JoinResponse());
    };
    one_ = std::make_unique<TestNode>(OptionsOf(1, files_of_one_), callbacks);
    (*one_)->PinKeys(pinned, {});
    ASSERT_TRUE((*one_)->Start().ok() && two_->Start().ok());
    (*one_)->SetPeers({PeerOf(2, two_->port())});
    two_->SetPeers({PeerOf(1, (*one_)->port())});
  }
  void ExpectRefusedBothWays() {
    EXPECT_TRUE(AwaitKeyRefusal(*one_, ""));
    EXPECT_TRUE(AwaitKeyRefusal(two_, "node \"node1\" refused this node: "));
    EXPECT_FALSE(AskStatus().ok());
  }
  Result<std::string> AskStatus() {
    return QueryStatus({files_of_two_, false, "127.0.0.1", (*one_)->port()});
  }
  bool AwaitNews() {
    return news_.get_future().wait_for(std::chrono::seconds(10)) == std::future_status::ready;
  }

  TestPki pki_;
  const std::string files_of_one_ = pki_.Make("node1");
  const std::string files_of_two_ = pki_.Make("node2");
  const std::string other_key_ = KeyIn(pki_.Make("node2"));
  std::atomic<bool> announced_ = false;
  std::promise<void> news_;
  std::atomic<int> joins_ = 0;
  std::unique_ptr<TestNode> one_;
  TestNode two_{OptionsOf(2, files_of_two_)};
};

TEST_F(Pinning, AnotherKeyIsRefusedButMayAnnounce) {
  two_->PinKeys({{1, "node1", {}}}, {"news"});
  Start({{2, "node2", {other_key_}}});
  ExpectRefusedBothWays();
  EXPECT_TRUE(AwaitNews());
  (*one_)->PinKeys({{2, "node2", {other_key_, KeyIn(files_of_two_)}}}, {});
  EXPECT_TRUE(one_->AwaitEvent(2, PeerEventKind::kConnected));
  EXPECT_TRUE(two_.AwaitEvent(1, PeerEventKind::kConnected));
  EXPECT_TRUE(AskStatus().ok());
}

TEST_F(Pinning, OpenStreamsCarryAnnouncementsAndEndWithTheirKey) {
  Start({{2, "node2", {KeyIn(files_of_two_)}}});
  ASSERT_TRUE(one_->AwaitEvent(2, PeerEventKind::kConnected));
  ASSERT_TRUE(two_.AwaitEvent(1, PeerEventKind::kConnected));
  two_->PinKeys({{1, "node1", {}}}, {"news"});
  EXPECT_TRUE(AwaitNews());
  (*one_)->PinKeys({}, {});
  ExpectRefusedBothWays();
}

TEST_F(Pinning, AKeyDoesNotServeAnotherId) {
  Start({{3, "node2", {KeyIn(files_of_two_)}}});
  EXPECT_TRUE(AwaitKeyRefusal(two_, "node \"node1\" refused this node: "));
}

TEST_F(Pinning, ATokensSecretGoesOnlyToAKeyThatItNames) {
  Start({});
  JoinToken token = JoinToken::Create(files_of_one_ + "/ca.crt").value();
  JoinRequest request;
  request.node_name = "node3";
  request.raft_host = "127.0.0.1";
  request.raft_port = 1;
  const auto join = [&] {
    return JoinClient::Join("127.0.0.1", (*one_)->port(), token, request, {}).status().sqlstate();
  };
  token.Trust(other_key_);
  EXPECT_EQ(join(), "RX004");
  EXPECT_EQ(joins_, 0);
  token.Trust(KeyIn(files_of_one_));
  EXPECT_EQ(join(), "");
  EXPECT_EQ(joins_, 1);
}

}  // namespace
}  // namespace pgquorum::transport
