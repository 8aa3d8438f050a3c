#include "bgworkers/consensus/login_attempt.h"

#include <gtest/gtest.h>
#include <poll.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <chrono>
#include <clocale>
#include <cstdlib>
#include <future>

#include "base/runtime/listeners.h"

namespace pgquorum::consensus {
namespace {

using failover::LoginOutcome;

constexpr failover::TimeNs kPatience = 60'000 * failover::kMs;

struct Exchange {
  std::string first_packet;
  LoginResult result;
};

// With a server that answers the first packet with `answer`, and hangs up.
Exchange LogIn(const std::string& options, const std::string& answer) {
  const HostSockets server = ListenOnHost("127.0.0.1", 0).value();
  const std::atomic<bool> stop = false;
  const LoginAttempt attempt{
      options + " user=u gssencmode=disable port=" + std::to_string(server.port), false, kPatience};
  std::future<LoginResult> result = std::async([&] { return TryLogin(attempt, stop); });
  pollfd listener{server.sockets.front().get(), POLLIN, 0};
  EXPECT_EQ(poll(&listener, 1, kPatience / failover::kMs), 1);
  UniqueFd client(accept(listener.fd, nullptr, nullptr));
  std::array<char, 4096> packet = {};
  const ssize_t size = std::max<ssize_t>(0, read(client.get(), packet.data(), packet.size()));
  EXPECT_EQ(write(client.get(), answer.data(), answer.size()), std::ssize(answer));
  client = UniqueFd();
  return {{packet.data(), static_cast<std::size_t>(size)}, result.get()};
}

TEST(LoginAttempt, OutranksTheTimeoutsOfItsRole) {
  const std::string startup = LogIn("host=localhost sslmode=disable", "").first_packet;
  EXPECT_NE(startup.find("-c statement_timeout=0"), std::string::npos);
  EXPECT_NE(startup.find("-c idle_session_timeout=0"), std::string::npos);
  EXPECT_EQ(startup.find("preload_libraries"), std::string::npos);
}

// NOLINTBEGIN(concurrency-mt-unsafe) no other thread runs then
TEST(LoginAttempt, AMissingTlsIsAFailureInAnyLanguage) {
  setenv("LANGUAGE", "de", 1);
  (void)setlocale(LC_ALL, "C.UTF-8");
  const LoginResult result = LogIn("host=127.0.0.1 sslmode=require", "N").result;
  (void)setlocale(LC_ALL, "C");
  unsetenv("LANGUAGE");
  EXPECT_EQ(result.outcome, LoginOutcome::kUnreachable) << result.error;
}

// The resolver opens its file of aliases before it asks a name server, and a pipe without a writer
// never opens. So the lookup stays behind, in a process of its own.
[[noreturn]] void StopDuringALookup(const std::string& pipe) {
  alarm(kPatience / (1000 * failover::kMs));
  setenv("HOSTALIASES", pipe.c_str(), 1);
  std::atomic<bool> stop = false;
  std::future<LoginResult> result = std::async([&] {
    return TryLogin({"host=hangs port=1", false, kPatience}, stop);
  });
  (void)result.wait_for(std::chrono::milliseconds(50));
  stop = true;
  result.wait();
  _exit(0);
}
// NOLINTEND(concurrency-mt-unsafe)

TEST(LoginAttemptDeathTest, EndsWhileALookupHangs) {
  const std::string pipe = testing::TempDir() + "login_attempt_test." + std::to_string(getpid());
  ASSERT_EQ(mkfifo(pipe.c_str(), 0600), 0);
  EXPECT_EXIT(StopDuringALookup(pipe), testing::ExitedWithCode(0), "");
  unlink(pipe.c_str());
}

}  // namespace
}  // namespace pgquorum::consensus
