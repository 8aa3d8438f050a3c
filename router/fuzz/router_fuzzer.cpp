// Any bytes as a start-up packet, as a SCRAM exchange, as the messages of a client that has logged
// in, and as what a server reports: no crash, and no login without a proof.
#include <cstddef>
#include <cstdint>
#include <string>

#include "router/sim/world.h"

namespace {

using namespace pgquorum::router;

// The first byte of each piece chooses the type; few random bytes would make a valid frame.
std::string AsMessages(std::string_view bytes, std::string_view types) {
  std::string messages;
  while (bytes.size() >= 2) {
    const std::string_view body = bytes.substr(2, static_cast<uint8_t>(bytes[1]) % 48);
    messages += Frame(types[static_cast<uint8_t>(bytes[0]) % types.size()], body);
    bytes.remove_prefix(2 + body.size());
  }
  return messages;
}

std::string AnswerTo(const std::string& input) {
  static sim::World world(1, sim::Faults::kSwitchovers);
  const std::shared_ptr<sim::Pipe> client = world.Connect();
  client->to_router = input;
  for (int ms = 0; ms < 25; ++ms) {
    world.Step();
  }
  client->peer_closed = true;
  return std::string(client->arrived.unread());
}

// As a marker, as a backend's messages, and as questions and findings.
void JudgeOutcomes(const std::string& bytes) {
  Decode<std::vector<OutcomeQuestion>>(bytes);
  auto findings = Decode<std::vector<Finding>>(bytes).value_or(std::vector<Finding>());
  const Marker marker = ParseMarker(std::string(kMarkerMagic) + bytes).value();
  PGQUORUM_CHECK(ParseMarker(MarkerRecord(marker)) == marker);
  findings.push_back({Finding::Kind::kCommit, marker});
  findings.push_back(
      {Finding::Kind::kCommit, {0, 0, MarkerKind::kExtended, false, 2, AsMessages(bytes, "2CD")}});
  const std::string messages =
      Frame(kControlMessage, OutcomeBody(OutcomeKind::kMarking, Encode(Marking()))) +
      AsMessages(bytes.substr(0, 64), "rCEZD");
  CommitTracker tracker;
  for (std::string_view rest = messages; const auto message = FirstMessage(rest);) {
    rest.remove_prefix(message->size());
    tracker.Observe(*message);
    for (const Finding& finding : findings) {
      const Outcome outcome = tracker.Judge(finding, {0, 1, "BES"});
      PGQUORUM_CHECK(outcome.verdict != Verdict::kCommitted ||
                     finding.kind == Finding::Kind::kCommit);
    }
  }
}

}  // namespace

extern "C" int LLVMFuzzerTestOneInput(const uint8_t* data, std::size_t size) {
  const std::string bytes(reinterpret_cast<const char*>(data), size);
  (void)ParseStartup(Int32(3U << 16) + bytes);
  Decode<Topology>(bytes);
  Decode<RoleAnswer>(bytes);
  Decode<ProxyLogin>(bytes);
  JudgeOutcomes(bytes);
  AsExecuteCall("ALTER " + bytes);

  sim::Network crypto(1, nullptr);
  for (const std::string& first : {bytes, "n,,n=,r=" + bytes.substr(0, 4)}) {
    ScramServer scram(crypto, bytes, "", "");
    (void)scram.Begin("SCRAM-SHA-256", first);
    PGQUORUM_CHECK(!scram.Finish(bytes).ok());
  }

  AnswerTo(bytes);
  AnswerTo(StartupMessage({{"user", "app"}}) + bytes);
  AnswerTo(StartupMessage({{"user", "app"}}) + AsMessages(bytes, "PBDECSHQFdcf"));
  const std::string answer = AnswerTo(StartupMessage({{"user", "scram"}}) + AsMessages(bytes, "p"));
  PGQUORUM_CHECK(answer.find(AuthenticationMessage(0)) == std::string::npos);
  return 0;
}
