#include "cluster/policy/login_policy.h"

#include <gtest/gtest.h>

#include "base/random.h"

namespace pgquorum::consensus {
namespace {

using failover::LoginOutcome;

constexpr char kListener[] = "   0: 0100007F:1538 00000000:0000 0A 00000000:00000021 00:00000000";

LoginResult AfterConnecting(const std::string& text) {
  return JudgeLoginError("connection to server at \"::1\", port 5432 failed: " + text, true);
}

TEST(LoginPolicy, OnlyKnownFaultsCountAgainstTheServer) {
  for (const auto& [text, outcome] : std::initializer_list<std::pair<const char*, LoginOutcome>>{
           {"FATAL:  28000: pg_hba.conf rejects connection\nLOCATION:  x", LoginOutcome::kDenied},
           {"FATAL:  3D000: database \"postgres\" does not exist", LoginOutcome::kDenied},
           {"FATAL:  22023: \"base/5\" is not a valid data directory", LoginOutcome::kDenied},
           {"FATAL:  58P01: could not open file \"global/1262\"", LoginOutcome::kDenied},
           {"FATAL:  XX001: invalid page in block 0", LoginOutcome::kDenied},
           {"fe_sendauth: no password supplied\n", LoginOutcome::kDenied},
           {"FATAL:  57P03: the database system is shutting down", LoginOutcome::kUnreachable},
           {"SSL error: certificate verify failed", LoginOutcome::kUnreachable},
           {"FATAL:  53300: sorry, too many clients already", LoginOutcome::kBusy},
           {"FATAL:  42501: permission denied for database", LoginOutcome::kBusy},
           {"server sent an error response during SSL exchange", LoginOutcome::kBusy},
           {"FATAL:  28000: node \"w\" is a witness\nDETAIL:  x", LoginOutcome::kAccepted}}) {
    EXPECT_EQ(AfterConnecting(text).outcome, outcome) << text;
  }
  EXPECT_EQ(JudgeLoginError("Connection refused", false).outcome, LoginOutcome::kUnreachable);
  EXPECT_EQ(AfterConnecting("FATAL:  28000: no entry\nLOCATION:  x").error, "no entry");
}

TEST(LoginPolicy, TheLoginAsAStandbyDecides) {
  const LoginResult denied{LoginOutcome::kDenied, "no"};
  EXPECT_EQ(CombineLogins({}, denied).outcome, LoginOutcome::kDenied);
  EXPECT_EQ(CombineLogins(denied, {}).outcome, LoginOutcome::kClientDenied);
  EXPECT_EQ(CombineLogins({LoginOutcome::kBusy, "full"}, {}).outcome, LoginOutcome::kAccepted);
}

TEST(LoginPolicy, ReadsAListenersQueue) {
  const ListenQueue queue = ParseListenQueue(kListener).value_or(ListenQueue());
  EXPECT_EQ(queue.port, 5432);
  EXPECT_EQ(queue.waiting, 33U);
  EXPECT_FALSE(ParseListenQueue("   1: 0100007F:1538 0100007F:9C40 01 00000000:00000000"));
}

TEST(LoginPolicy, SurvivesDamagedText) {
  Random random(1);
  for (int i = 0; i < 20'000; ++i) {
    std::string text = i % 2 == 0 ? kListener : "x failed: FATAL:  28000: no entry\nLOCATION:  x";
    text[random.Below(text.size())] = static_cast<char>(random.Below(256));
    text.resize(random.Below(text.size() + 1));
    EXPECT_LE(JudgeLoginError(text, true).error.size(), text.size());
    EXPECT_TRUE(!ParseListenQueue(text) || text.find("0A") != std::string::npos);
  }
}

}  // namespace
}  // namespace pgquorum::consensus
