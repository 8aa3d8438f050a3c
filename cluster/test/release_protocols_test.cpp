// What routers, WAL senders and shard groups send, and what nodes gossip, as the releases wrote it.
#include <gtest/gtest.h>

#include <string>

#include "base/test/release_golden.h"
#include "monitoring/alerts/sender.h"
#include "cluster/policy/cache_policy.h"
#include "cluster/policy/config_drift.h"
#include "cluster/test/release_router.h"
#include "sharding/branch.h"
#include "cluster/stats/node_stats.h"
#include "cluster/stream/wal_codec.h"

namespace pgquorum::router::release {
namespace {

TEST(ReleaseFormats, RouterLogin) {
  const ClientInfo client{"app", "shop", "10.0.0.9", true, false, "common", "CN=common"};
  const Status refusal = Status::Error("28000", "message").WithDetail("detail").WithHint("hint");
  ExpectValue("login", ProxyLogin{kControlVersion, Purpose::kInstance, 11, 12, 13, client});
  ExpectMessage("role_request", Topic::kRole, RoleRequest{"app", "shop", "password"});
  ExpectMessage("role_answer", Topic::kRole,
                RoleAnswer{11, 12, "verifier", "nonce", true, refusal, 13, 14, {15, 16}});
  ExpectMessage("rule_request", Topic::kRule, RuleRequest{client, 11});
  ExpectMessage("rule_answer", Topic::kRule, RuleAnswer{true, AuthMethod::kScram, refusal, false});
}

TEST(ReleaseFormats, RouterControl) {
  const DataNode node{2,     "node2", "db2", 5432, 6432,  14,   15,      true,
                      false, true,    false, true, false, true, "europe"};
  const TlsConfig tls{true,      "cert",  "key", "ca",  "crl", "crls",
                      "ciphers", "curve", "min", "max", false, "tls13"};
  ExpectMessage(
      "topology", Topic::kTopology,
      Topology{{11, 12}, 13, {node}, BalanceMode::kWeighted, 16, Routing::kSplit, 17, 18, 19});
  ExpectMessage("node_status", Topic::kNodeStatus,
                NodeStatus{11, true, false, true, {12, 13}, false, {14, 15}, 16, 17, true});
  ExpectMessage("local_config", Topic::kLocalConfig, LocalConfig{"*", 6432, 6433, 11, tls});
  ExpectMessage("counters", Topic::kCounters,
                Counters{true, 11, 12, 13, 14, 15, 16, 17, 18, 19, 20, {{"node2", 21, 22, 23}}});
}

TEST(ReleaseFormats, RouterSession) {
  ExpectMessage("session_state", Topic::kSessionState,
                SessionState{"settings", "pin", true, false, true, ReadYourWrites::kRole,
                             Workload::kOlap, Splitting::kOff, 11});
  ExpectMessage("commit", Topic::kCommit, WalPosition{11, 12});
  ExpectValue("session_restore", SessionRestore{"settings", "application", true});
}

TEST(ReleaseFormats, RouterNames) {
  const std::string other_topics = {
      kControlMessage, static_cast<char>(Topic::kLog), static_cast<char>(Topic::kRedirect),
      static_cast<char>(Topic::kDeallocate), static_cast<char>(Topic::kParseContext)};
  std::string names = other_topics + "\n" + StatusSocketName(11, 2) + "\n";
  for (const std::string_view name : std::initializer_list<std::string_view>{
           kRouterUser, kLoginOption, kQueryShareName, kStateSetting, kLostTransaction,
           kExecutePrefix, kStatementPrefix}) {
    names += std::string(name) + "\n";
  }
  ExpectReleaseBytes("router_names.txt", names);
}

TEST(ReleaseFormats, BranchOfADistributedTransaction) {
  const sharding::Branch branch{11, 12, 13, 14};
  EXPECT_TRUE(sharding::ParseBranch(
                  ExpectReleaseBytes("shard_branch.bin", NameOf(branch).data())) == branch);
}

// A compressor's output depends on its library's version, so the files are only read. The second
// message refers to the first.
TEST(ReleaseFormats, CompressedWalStream) {
  stream::WalCompressor compressor;
  stream::WalDecompressor decompressor;
  for (const std::string number : {"1", "2"}) {
    const std::string message = "w a message of the WAL sender, with its number " + number;
    const std::string bytes = ReleaseBytes(
        "wal_message_" + number + ".bin",
        stream::kCompressedMessage + std::string(compressor.Compress(message).value()));
    ASSERT_TRUE(bytes.starts_with(stream::kCompressedMessage));
    EXPECT_EQ(decompressor.Decompress(bytes.substr(1)).value(), message);
  }
}

TEST(ReleaseFormats, Gossip) {
  const alerts::Beacon beacon{true, false, true, 11, 12, {{{"lag", "node2"}, true, 13}}};
  EXPECT_TRUE(alerts::DecodeBeacon(
                  ExpectReleaseBytes("gossip_alerts.bin", alerts::Encode(beacon))) == beacon);

  stats::NodeStats load{{11, 12, 13, 14, 15, 16, 17, 18, 19},
                        20,
                        21,
                        22,
                        23,
                        24,
                        25,
                        26,
                        27,
                        28000,
                        {{{3, true, 29, 30, 31}}},
                        1,
                        {}};
  load.memory[stats::Component::kRaftLog] = {32, 33, 34, 35};
  load.memory[stats::Component::kFusionRedo] = {36, 37, 38, 39};
  EXPECT_TRUE(stats::DecodeNodeStats(ExpectReleaseBytes("gossip_stats.bin", stats::Encode(load))) ==
              load);
}

TEST(ReleaseFormats, CachesOfThePrimary) {
  const auto encode = [](const auto& value) { return caches::Encode(value); };
  const caches::CountsStamp stamp{11, 12, 1};
  EXPECT_TRUE(caches::DecodeStamp(ExpectReleaseBytes("gossip_row_counts.bin", encode(stamp))) ==
              stamp);
  EXPECT_EQ(caches::DecodeSliceRequest(
                ExpectReleaseBytes("cache_slice_request.bin", caches::SliceRequest(11))),
            11U);
  ExpectReleaseCodec("row_counts.bin", caches::RowCounts{stamp, {{13, 14, 15, 16, 17, 18}}}, encode,
                     caches::DecodeRowCounts);
  ExpectReleaseCodec("cache_slice.bin", caches::Slice{11, {{12, 13, 14, 1, 15, 2}}}, encode,
                     caches::DecodeSlice);
  ExpectReleaseCodec("gossip_warmth.bin", caches::Warmth{12, 11}, encode, caches::DecodeWarmth);
}

TEST(ReleaseFormats, ConfigurationOfANode) {
  const drift::NodeConfig config{{{"work_mem", {{"8MB", "digest"}, true, false, true}}},
                                 {{"rule", "of the rule"}},
                                 {{"map", "of the map"}}};
  EXPECT_TRUE(drift::DecodeNodeConfig(
                  ExpectReleaseBytes("node_config.bin", drift::Encode(config))) == config);
}

}  // namespace
}  // namespace pgquorum::router::release
