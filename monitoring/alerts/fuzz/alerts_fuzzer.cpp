// The condition language, targets, channels and decoders against any bytes: no crash, and what is
// accepted survives a round trip.
#include <array>
#include <cstddef>
#include <cstdint>
#include <string>

#include "base/check.h"
#include "monitoring/alerts/message.h"
#include "monitoring/alerts/sender.h"

namespace pgquorum::alerts {
namespace {

void FuzzCondition(const std::string& input) {
  const Result<Condition> condition = Condition::Parse(input);
  if (!condition.ok()) {
    return;
  }
  Instance node("node1");
  node.Set("replication.lag_ms", 7.0);
  node.Set("node.drained", true);
  const Result<Condition> again = Condition::Parse(condition.value().text());
  PGQUORUM_CHECK(again.ok() && again.value().text() == condition.value().text());
  PGQUORUM_CHECK(again.value().Evaluate(node, node) == condition.value().Evaluate(node, node));
  PGQUORUM_CHECK(!condition.value().Describe(node, node).empty());
}

// Small bytes stand for tokens, so that random input gets beyond the first word.
std::string AsTokens(const std::string& input) {
  constexpr std::array kTokens = {
      "node.drained ", "NOT ",       "(",   ")",     " or ",    "replication.lag_ms>", "5",
      "/**/",          "node.name=", "'a'", " AND ", " is null"};
  std::string text;
  for (std::size_t i = 0; i < input.size(); ++i) {
    const auto byte = static_cast<unsigned char>(input[i]);
    if (byte >= kTokens.size()) {
      text += input[i];
    } else if (i == 0 || input[i - 1] != input[i]) {
      text += kTokens.at(byte);
    }
  }
  return text;
}

void FuzzMail(const std::string& input) {
  Job job;
  job.target = "email:a@example.com";
  job.cluster = job.message = input;
  const std::string mail = Render(job).body;
  PGQUORUM_CHECK(mail.find("\r\n.") == std::string::npos);
  PGQUORUM_CHECK(mail.find("\r\n\r\n") == mail.find("quoted-printable\r\n\r\n") + 16);
}

}  // namespace
}  // namespace pgquorum::alerts

extern "C" int LLVMFuzzerTestOneInput(const uint8_t* bytes, std::size_t size) {
  using namespace pgquorum::alerts;
  const std::string input(bytes, bytes + size);
  FuzzCondition(input);
  FuzzCondition(AsTokens(input));
  FuzzMail(input.substr(0, kMaxMessageBytes));
  (void)ParseTargets("{email:" + input + "}");
  (void)CheckChannel({"webhook:a", "http://" + input}, std::nullopt);
  JudgeHttpAnswer(Service::kSlack, 200, input);
  const std::string versioned = "\1" + input;
  if (const std::optional<Alert> alert = DecodeAlert(versioned)) {
    PGQUORUM_CHECK(versioned.starts_with(Encode(*alert)));
  }
  DecodeAlerts(input);
  DecodeBeacon(versioned);
  DecodeChannel("email", versioned);
  DecodeJob(input);
  DecodeRule("a", versioned);
  DecodeSilence(versioned);
  return 0;
}
