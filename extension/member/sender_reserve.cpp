#include "extension/member/sender_reserve.h"

#include "pgcommon/pg.h"

extern "C" {
#include "replication/slot.h"
#include "replication/walsender.h"
#include "storage/lwlock.h"
#include "storage/proc.h"
#include "utils/acl.h"
}

#include <algorithm>
#include <span>
#include <string_view>

#include "cluster/identity/member_rules.h"
#include "pgcommon/cluster_summary.h"
#include "pgcommon/shmem.h"

namespace pgquorum::member::sender_reserve {
namespace {

int OtherDataNodes() {
  static shared::NodeView view;  // too large for the stack
  const shared::Root* root = shmem::Attach();
  if (root == nullptr || !root->node.Read(view)) {
    return 0;
  }
  return static_cast<int>(std::ranges::count_if(shared::MembersOf(view), [](const auto& member) {
    return member.is_self == 0 && member.role != shared::MemberRole::kWitness;
  }));
}

// Every node keeps a slot for each other data node, also for those of a paired cluster.
int SlotsOfNodes() {
  const auto is_of_node = [](const ReplicationSlot& slot) {
    const std::string_view name = NameStr(slot.data.name);
    return slot.in_use && slot.data.database == InvalidOid &&
           slot.data.persistency == RS_PERSISTENT && name.starts_with("pgquorum_") &&
           !name.starts_with("pgquorum__");
  };
  LWLockAcquire(ReplicationSlotControlLock, LW_SHARED);
  const ReplicationSlot* slots = ReplicationSlotCtl->replication_slots;
  const auto count = std::count_if(slots, slots + max_replication_slots, is_of_node);
  LWLockRelease(ReplicationSlotControlLock);
  return static_cast<int>(count);
}

// With this one and others that are still logging in, so that a crowd cannot slip through together.
// A process that has ended leaves its pid in its entry, but gives up its latch.
int SendersOfOthers() {
  const Oid members = get_role_oid(identity::kMemberRole, true);
  const std::span<const PGPROC> processes(ProcGlobal->allProcs, ProcGlobal->allProcCount);
  return static_cast<int>(std::ranges::count_if(processes, [members](const PGPROC& process) {
    return process.procgloballist == MyProc->procgloballist && process.procLatch.owner_pid != 0 &&
           process.roleId != members;
  }));
}

}  // namespace

void Check(const char* user) {
  if (!am_walsender || strcmp(user, identity::kMemberRole) == 0) {
    return;
  }
  const int reserved = std::max(OtherDataNodes(), max_replication_slots > 0 ? SlotsOfNodes() : 0);
  if (SendersOfOthers() + reserved > max_wal_senders) {
    ereport(FATAL, (errcode(ERRCODE_TOO_MANY_CONNECTIONS),
                    errmsg("the remaining WAL senders are reserved for members of the cluster"),
                    errdetail("max_wal_senders is %d, and the other data nodes need %d.",
                              max_wal_senders, reserved),
                    errhint("End another replication connection, or raise max_wal_senders.")));
  }
}

}  // namespace pgquorum::member::sender_reserve
