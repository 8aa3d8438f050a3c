// The pledge file and the restart request, as release 0.1.0 wrote them.
#include <gtest/gtest.h>

#include <string>

#include "base/bytes.h"
#include "base/test/release_golden.h"
#include "base/test/scratch.h"
#include "bgworkers/consensus/pledge_file.h"
#include "bgworkers/consensus/restart_order.h"
#include "base/storage/files.h"

namespace pgquorum::consensus::release {
namespace {

TEST(ReleaseFormats, PledgeFile) {
  const ScratchDirectory scratch;
  const std::string path = scratch.path() + "/pledge";
  const PledgeFile file(path, 11);
  ByteWriter epoch;
  epoch.U64(7);
  epoch.U64(8);
  ASSERT_TRUE(file.Write(epoch.data()).ok());
  ExpectReleaseBytes("state_pledge.bin", identity::ReadFile(path, 1024).value());
  EXPECT_EQ(file.Read().value(), epoch.data());
}

TEST(ReleaseFormats, RestartRequest) {
  const RestartOrder order{failover::BootId(11), "alice on node1"};
  const auto read = RestartOrder::Parse(ExpectReleaseBytes("node_restart.txt", order.Format()));
  ASSERT_TRUE(read.ok());
  EXPECT_EQ(read.value().boot, order.boot);
  EXPECT_EQ(read.value().by, order.by);
}

}  // namespace
}  // namespace pgquorum::consensus::release
