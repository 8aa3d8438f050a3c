// What routers and servers say of clients' sessions and of commit outcomes, as release 0.3.0 wrote
// it.
#include <gtest/gtest.h>

#include <string>
#include <vector>

#include "cluster/test/release_router.h"
#include "router/counter_report.h"
#include "router/outcome_messages.h"
#include "router/redirect.h"
#include "router/session_control.h"

namespace pgquorum::router::release {
namespace {

TEST(ReleaseFormats, RouterFieldsThatWereAppended) {
  const ClientInfo client{"app", "shop", "10.0.0.9", true, false, "common", "CN=common"};
  const std::vector<RoleDefault> defaults = {{17, "work_mem=8MB"}};
  const Counters counters{true, 11, 12, 13, 14, 15, 16, 17, 18, 19, 20, {{"node2", 21, 22, 23}}};
  ExpectValue("login_with_node",
              ProxyLogin{kControlVersion, Purpose::kListen, 11, 12, 13, client, 14U});
  ExpectMessage("role_answer_with_defaults", Topic::kRole,
                RoleAnswer{11, 12, "verifier", "nonce", true, {}, 13, 14, {15, 16}, defaults});
  NodeStatus status{11, true, false, true, {12, 13}, false, {14, 15}, 16, 17, true};
  status.allowance = Allowance{18, true, 19};
  status.spread_requests = 20U;
  status.horizon = 21U;
  status.replay_waits = true;
  ExpectMessage("node_status_with_allowance", Topic::kNodeStatus, status);
  ExpectMessage("session_state_with_extras", Topic::kSessionState,
                SessionState{"settings", "pin", true, false, true, ReadYourWrites::kRole,
                             Workload::kOlap, Splitting::kOff, 11, SessionExtras{"names", true}});
  ExpectMessage("counter_report", Topic::kCounters,
                CounterReport{counters, TakenPorts{true, false},
                              SessionCounters{24, 25, 26, 27, 28, 29, 30, 31}});
  ExpectMessage("redirect_report", Topic::kRedirect, RedirectReport{Workload::kOlap, true});
  ExpectMessage("parse_context", Topic::kParseContext, ParseContext{11, 12, 13, true});
}

TEST(ReleaseFormats, RouterClients) {
  ExpectMessage("client", Topic::kClient,
                ClientEntry{11, 12, 13, "app", "10.0.0.9", 14, true, 15, ClientActivity::kFailed});
  ExpectMessage("client_switch", Topic::kSwitch,
                ClientSwitch{11,
                             12,
                             "10.0.0.9",
                             13,
                             true,
                             "app",
                             "settings",
                             "names",
                             "sequences",
                             {"news"},
                             14,
                             {15, 16},
                             {17, 18},
                             true});
  ExpectMessage("seen_commits", Topic::kSeen, SeenCommits{{11, 12}, true});
  ExpectMessage("resumption", Topic::kResume, Resumption{"BEGIN", 11, true, false, 12, "names"});
  ExpectMessage("signal", Topic::kSignal, Question<ClientSignal>{11, {12, true}});
  ExpectMessage("answer", Topic::kAnswer, Answer{11, Status::Error("42501", "message"), "value"});
  ExpectMessage("demand", Topic::kDemand, Demand{true, 11, false});
  ExpectValue("changed_page", ChangedPage{11, 12});
  ExpectValue("named_statement",
              NamedStatement{"name", "server", "SELECT $1", {11}, std::vector<uint32_t>{12}, 13});
}

TEST(ReleaseFormats, RouterNotifications) {
  ExpectMessage("subscription", Topic::kListen, Question<Subscription>{11, {{"news"}, 12, true}});
  ExpectMessage("channel_change", Topic::kChannels, ChannelChange{{"news"}, {"old"}, {11}});
  ExpectMessage("queue_state", Topic::kChannels, QueueState{false, {11, 12}});
  ExpectMessage("notification", Topic::kNotification, Notification{11, "text", {{12, "other"}}});
}

template <typename T>
void ExpectOutcome(const std::string& name, OutcomeKind kind, const T& value) {
  ExpectReleaseCodec(
      "router_" + name + ".bin", value, [kind](const T& v) { return OutcomeBody(kind, Encode(v)); },
      [kind](std::string_view body) { return DecodeOutcomeBody<T>(kind, body); });
}

// A marker stands in the WAL, where a server of any later release may have to find it.
TEST(ReleaseFormats, CommitOutcomes) {
  const Marker marker{11, 12, MarkerKind::kExtended, true, 13, "tail", 14};
  EXPECT_TRUE(ParseMarker(ExpectReleaseBytes("commit_marker.bin", MarkerRecord(marker))) == marker);
  ExpectOutcome("marking", OutcomeKind::kMarking, Marking{11, 12, 13, {14, 15}});
  ExpectOutcome("outcome_questions", OutcomeKind::kQuestions,
                std::vector<OutcomeQuestion>{{11, 12, 13, {14, 15}}});
  ExpectOutcome("findings", OutcomeKind::kFindings,
                std::vector<Finding>{{Finding::Kind::kCommit, marker, {15, 16}}});
}

TEST(ReleaseFormats, RouterTopicsWithoutAStruct) {
  std::string letters;
  for (const Topic topic :
       {Topic::kSiteCommit, Topic::kAwaited, Topic::kClientGone, Topic::kSync, Topic::kTerminate,
        Topic::kHorizon, Topic::kFollowed, Topic::kSpread, Topic::kDefaults, Topic::kSequences,
        Topic::kBehind, Topic::kChanged, Topic::kMigrates, Topic::kOpaque, Topic::kRedirectNode,
        Topic::kStatements, Topic::kSeal}) {
    letters += static_cast<char>(topic);
  }
  for (const OutcomeKind kind :
       {OutcomeKind::kUnguarded, OutcomeKind::kGuarded, OutcomeKind::kNoReplay}) {
    letters += OutcomeBody(kind);
  }
  ExpectReleaseBytes("router_topics.txt", letters + "\n");
}

}  // namespace
}  // namespace pgquorum::router::release
