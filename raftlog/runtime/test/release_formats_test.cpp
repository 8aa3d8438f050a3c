// What the host puts into a snapshot, as release 0.1.0 wrote it.
#include <gtest/gtest.h>

#include <string>
#include <vector>

#include "base/test/release_golden.h"
#include "raftlog/runtime/test/cluster.h"
#include "raftlog/storage/snapshot_store.h"

namespace pgquorum::raft::release {
namespace {

TEST(ReleaseFormats, SnapshotContent) {
  const NodeId id(1);
  Cluster cluster(1);
  cluster.StartAll();
  cluster.ProposeUntilCommitted(cluster.WaitForLeader(), "command");
  cluster.host(id).TakeSnapshot();
  ASSERT_TRUE(cluster.WaitFor(id, [](const HostStatus& s) { return s.snapshot.size > 0; }));
  const SnapshotMeta meta = cluster.host(id).GetStatus().snapshot;
  cluster.Stop(id);

  const HostOptions options = cluster.OptionsFor(id);
  const auto store = SnapshotStore::Open(PosixFileSystem(), options.directory, options.cluster_id);
  ASSERT_TRUE(store.ok());
  ExpectReleaseBytes("raft_host_state.bin", store.value()->Load(meta).value());

  cluster.Start(id);
  EXPECT_EQ(cluster.machine(id).restores(), 1);
  EXPECT_EQ(cluster.machine(id).commands(), std::vector<std::string>{"command"});
}

}  // namespace
}  // namespace pgquorum::raft::release
