#include "base/runtime/listeners.h"

#include <fcntl.h>
#include <gtest/gtest.h>

#include <cstring>

namespace pgquorum {
namespace {

constexpr char kLoopback[] = "127.0.0.1";

TEST(Listening, SocketsNeitherBlockNorPassToPrograms) {
  const Result<HostSockets> opened = ListenOnHost(kLoopback, 0);
  ASSERT_TRUE(opened.ok());
  ASSERT_EQ(opened.value().sockets.size(), 1U);
  EXPECT_NE(opened.value().port, 0);
  const int fd = opened.value().sockets.front().get();
  EXPECT_NE(fcntl(fd, F_GETFL) & O_NONBLOCK, 0);
  EXPECT_NE(fcntl(fd, F_GETFD) & FD_CLOEXEC, 0);
}

TEST(Listening, ATakenPortIsReportedAndHadLater) {
  HostSockets first = ListenOnHost(kLoopback, 0).value();
  const ListenAddress address = ResolveListenAddresses(kLoopback, first.port).value().front();
  EXPECT_EQ(ProbeListenAddress(address), EADDRINUSE);
  EXPECT_EQ(ListenOnHost(kLoopback, first.port).status().message(), std::strerror(EADDRINUSE));
  Listeners second(kLoopback, first.port, "tests", "");
  EXPECT_EQ(second.Open().problems.size(), 1U);
  EXPECT_TRUE(second.Open().problems.empty());
  EXPECT_TRUE(second.taken());

  first.sockets.clear();
  EXPECT_EQ(ProbeListenAddress(address), 0);
  EXPECT_EQ(second.Open().opened.size(), 1U);
  EXPECT_FALSE(second.taken());
}

TEST(Listening, KnowsLoopbackAddresses) {
  for (const char* host : {"127.0.1.1", "::1", "128.0.0.1", "::2"}) {
    EXPECT_EQ(IsLoopbackAddress(ResolveListenAddresses(host, 1).value().front()),
              std::string_view(host) == "127.0.1.1" || std::string_view(host) == "::1");
  }
}

TEST(Listening, OnlyTheFirstAddressOfAHostMustBeFree) {
  HostSockets taken = ListenOnHost("*", 0).value();
  // One socket for each address family that the machine has.
  if (taken.sockets.size() > 1) {
    taken.sockets.front() = UniqueFd();
    EXPECT_EQ(ListenOnHost("*", taken.port).value().sockets.size(), 1U);
  }
  taken = ListenOnHost("*", 0).value();
  taken.sockets.resize(1);
  EXPECT_TRUE(IsPortTaken(ListenOnHost("*", taken.port).status()));
}

}  // namespace
}  // namespace pgquorum
