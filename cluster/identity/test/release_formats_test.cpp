// The files of the state directory and the data directory, as the releases wrote them.
#include <gtest/gtest.h>

#include <string>

#include "base/test/release_golden.h"
#include "cluster/identity/callback_state.h"
#include "cluster/identity/force_order.h"
#include "cluster/identity/identity.h"
#include "cluster/identity/mark.h"
#include "cluster/identity/member_keys.h"
#include "cluster/identity/move_order.h"
#include "cluster/identity/peers.h"
#include "cluster/identity/timelines.h"

namespace pgquorum::identity::release {
namespace {

template <typename T>
void ExpectFile(const std::string& name, const T& value) {
  ExpectReleaseFormat("state_" + name + ".txt", value, value.Format(), T::Parse);
}

TEST(ReleaseFormats, StateFiles) {
  const Peer one{1, "node1", {"db1", 5432}, {"db1", 5433}};
  const Peer two{2, "node2", {"::1", 6432}, {"::1", 6433}};
  ExpectFile(kMarkerFile, Marker{11, 2, "/data.pgquorum"});
  ExpectFile(kIdentityFile,
             NodeIdentity{"main", 11, "node2", 2, 12, two.listen, two.raft, {one.raft}, true});
  ExpectFile(kIntentFile, Intent{Intent::Kind::kReclone, "node1", "host=db1", 11, 12, "reason", 2,
                                 true, "error"});
  ExpectFile(kDemoteFile, DemoteOrder{11, 12, "reason"});
  ExpectFile(kMarkFile, Mark{11, 12, 13, true, "reason"});
  ExpectFile(kStartsFile, Starts{11});
  ExpectFile(kTimelinesFile, Timelines{11, 12, 13});
  ExpectFile(kPeersFile, Peers{11, {one, two}});
  ExpectFile(kForceOrderFile, ForceOrder{11, 12, 1, {one}, {two}, "admin", 13});
  ExpectFile(kMovingFile, MoveOrder{11, 2, "/old", "/new", MoveOrder::Phase::kCopied, 12});
  ExpectFile(kCallbacksFile, CallbackState{11, "primary", false});
}

TEST(ReleaseFormats, RewindThatKeepsWal) {
  Intent intent{Intent::Kind::kRewind, "node1", "host=db1", 11, 12, "reason", 2, true, "error"};
  intent.keep_wal = true;
  ExpectFile("intent_keep_wal", intent);
}

TEST(ReleaseFormats, MemberKeys) {
  const MemberKeys keys{11, 12, 13, {{1, "Node-1", {"key", "next"}}, {2, "node2", {}}}};
  ExpectFile(kMemberKeysFile, keys);
  ExpectReleaseCodec(
      "signed_member_keys.txt", SignedMemberKeys{keys.Format(), "key", "signature"},
      [](const SignedMemberKeys& list) { return list.Format(); }, SignedMemberKeys::Parse);
}

}  // namespace
}  // namespace pgquorum::identity::release
