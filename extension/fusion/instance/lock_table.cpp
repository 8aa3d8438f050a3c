#include "extension/fusion/instance/lock_table.h"

#include <algorithm>

#include "cachefusion/service/table_lock_rules.h"

extern "C" {
#include "access/xlog.h"
#include "access/xlogutils.h"
#include "catalog/catalog.h"
#include "miscadmin.h"
#include "storage/proc.h"
}

#include "pgcommon/compat_locks.h"
#include "pgcommon/guard.h"

namespace pgquorum::fusion::server {
namespace {

// Beside the classes of PostgreSQL's advisory locks, and that of fusion transactions.
constexpr uint16_t kTableQueueClass = 23;

std::span<PGPROC> AllProcesses() {
  return {ProcGlobal->allProcs, compat::ProcessSlots()};
}

// Of the auxiliary processes, only the startup process locks tables.
bool IsReplay(const PGPROC& process) {
  const std::ptrdiff_t number = &process - ProcGlobal->allProcs;
  return number >= MaxBackends && number < MaxBackends + NUM_AUXILIARY_PROCS;
}

// Calls `act(lock, hash)` if the process waits, and keeps it waiting meanwhile.
template <typename F>
void WithAwaitedLock(PGPROC& process, F act) {
  LOCK* lock = static_cast<volatile PGPROC&>(process).waitLock;
  if (lock == nullptr) {
    return;
  }
  const uint32 hash = LockTagHashCode(&lock->tag);
  LWLockAcquire(LockHashPartitionLock(hash), LW_EXCLUSIVE);
  if (process.waitLock == lock && LockTagHashCode(&lock->tag) == hash &&
      process.waitStatus == PROC_WAIT_STATUS_WAITING) {
    act(*lock, hash);
  }
  LWLockRelease(LockHashPartitionLock(hash));
}

void GrantOutOfTurn(LOCK& lock, PGPROC& waiter) {
  GrantLock(&lock, waiter.waitProcLock, waiter.waitLockMode);
  ProcWakeup(&waiter, PROC_WAIT_STATUS_OK);
}

Oid TableOfTag(const LOCKTAG& tag) {
  if (tag.locktag_type == LOCKTAG_ADVISORY && tag.locktag_field4 == kTableQueueClass) {
    return tag.locktag_field3;
  }
  return tag.locktag_type == LOCKTAG_RELATION ? tag.locktag_field2 : InvalidOid;
}

}  // namespace

LOCKTAG RelationTag(Oid database, Oid relation) {
  LOCKTAG tag;
  SET_LOCKTAG_RELATION(tag, database, relation);
  return tag;
}

Oid LockDatabaseOf(Oid relation) {
  return IsSharedRelation(relation) ? InvalidOid : MyDatabaseId;
}

LOCKTAG TableQueueTag(Oid table) {
  LOCKTAG tag;
  SET_LOCKTAG_ADVISORY(tag, MyDatabaseId, 0, table, kTableQueueClass);
  return tag;
}

// LockAcquire() decides both by variables of this process.
bool LockUnlogged(const LOCKTAG& tag, LOCKMODE mode, bool session, bool wait) {
  const int level = wal_level;
  InRecovery = RecoveryInProgress();
  wal_level = WAL_LEVEL_MINIMAL;
  bool locked = false;
  pg::Finally([&] { locked = LockAcquire(&tag, mode, session, !wait) != LOCKACQUIRE_NOT_AVAIL; },
              [level] {
                InRecovery = false;
                wal_level = level;
              });
  return locked;
}

LOCKMODE HeldMode(Oid relation, LOCKMODE limit) {
  while (limit != NoLock &&
         !compat::HoldsLock(RelationTag(LockDatabaseOf(relation), relation), limit)) {
    --limit;
  }
  return limit;
}

// By the lock table itself: GetLockConflicts() misses a transaction that PostgreSQL has ended, and
// whose fusion rows are not published yet. That one has the id 0 within its process.
LockReply FindLocker(const LockOrder& order) {
  const LOCKTAG tag = RelationTag(order.database, order.relation);
  const LOCKMASK conflicts = GetLockTagsMethodTable(&tag)->conflictTab[order.mode];
  LockReply least = {LockAnswer::kDone, -1, UINT64_MAX};
  LockData* all = GetLockStatusData();
  for (const LockInstanceData& lock : std::span(all->locks, static_cast<Size>(all->nelements))) {
    if ((lock.holdMask & conflicts) == 0 || lock.pid == 0 ||
        memcmp(&lock.locktag, &tag, sizeof(tag)) != 0) {
      continue;
    }
    const int64_t process =
        std::ranges::find(AllProcesses(), lock.pid, &PGPROC::pid) - AllProcesses().begin();
    const uint64_t id = static_cast<uint64_t>(process) << 32 | compat::LocalTransactionOf(lock);
    if (process < MaxBackends && id >= order.from && id < least.transaction) {
      least = {LockAnswer::kWaiting, process, id};
    }
  }
  pfree(all->locks);
  pfree(all);
  return least;
}

void GrantBesideReplay(std::span<const int32_t> proxies) {
  const auto grant = [proxies](PGPROC& waiter) {
    WithAwaitedLock(waiter, [&](LOCK& lock, uint32 /*hash*/) {
      bool with_replay = IsReplay(waiter);
      bool in_use = false;
      compat::ForEachHolder(lock, [&](const PGPROC& holder, LOCKMASK /*modes*/) {
        with_replay |= IsReplay(holder);
        in_use |=
            !IsReplay(holder) && std::ranges::count(proxies, &holder - ProcGlobal->allProcs) == 0;
      });
      if (with_replay && !in_use && lock.tag.locktag_type == LOCKTAG_RELATION) {
        GrantOutOfTurn(lock, waiter);
      }
    });
  };
  std::ranges::for_each(AllProcesses().last(NUM_AUXILIARY_PROCS), grant);
  for (const int32_t proxy : proxies) {
    grant(ProcGlobal->allProcs[proxy]);
  }
}

std::optional<std::vector<uint32_t>> AdvanceUpgrade(int32_t proxy, const LockOrder& order) {
  std::optional<std::vector<uint32_t>> blockers;
  if (proxy < 0 || order.held == NoLock) {
    return blockers;
  }
  PGPROC& waiter = ProcGlobal->allProcs[proxy];
  const LOCKTAG tag = RelationTag(order.database, order.relation);
  const LOCKMASK* conflicts = GetLockTagsMethodTable(&tag)->conflictTab;
  const LockUpgrade upgrade = {conflicts[order.held], conflicts[order.mode]};
  WithAwaitedLock(waiter, [&](LOCK& lock, uint32 /*hash*/) {
    const LOCKMASK own = waiter.waitProcLock->holdMask | LOCKBIT_ON(order.mode);
    LOCKMASK of_others = 0;
    for (LOCKMODE mode = AccessShareLock; mode <= AccessExclusiveLock; ++mode) {
      of_others |= lock.requested[mode] > (own >> mode & 1) ? LOCKBIT_ON(mode) : 0;
    }
    if (memcmp(&lock.tag, &tag, sizeof(tag)) != 0 || !upgrade.Passes(of_others)) {
      return;
    }
    std::vector<uint32_t>& holders = blockers.emplace();
    compat::ForEachHolder(lock, [&](const PGPROC& holder, LOCKMASK modes) {
      if (&holder != &waiter && upgrade.WaitsForHolder(modes)) {
        holders.push_back(static_cast<uint32_t>(&holder - ProcGlobal->allProcs));
      }
    });
    if (holders.empty()) {
      GrantOutOfTurn(lock, waiter);
    }
  });
  return blockers;
}

std::optional<ResourceId> CauseOfWait(PGPROC& waiter, const PGPROC& blocker) {
  std::optional<ResourceId> cause;
  WithAwaitedLock(waiter, [&](LOCK& lock, uint32 /*hash*/) {
    LOCKMASK held = 0;
    compat::ForEachHolder(lock, [&](const PGPROC& holder, LOCKMASK modes) {
      held |= &holder == &blocker || holder.lockGroupLeader == &blocker ? modes : 0;
    });
    held &= GetLocksMethodTable(&lock)->conflictTab[waiter.waitLockMode];
    cause = held == 0 ? kQueuedBehind : HeldTable(TableModes(TableOfTag(lock.tag), held));
  });
  return cause;
}

void PassLockQueue(uint32_t process, uint64_t since) {
  PGPROC& waiter = ProcGlobal->allProcs[process];
  WithAwaitedLock(waiter, [&](LOCK& lock, uint32 /*hash*/) {
    if (pg_atomic_read_u64(&waiter.waitStart) == since &&
        !LockCheckConflicts(GetLocksMethodTable(&lock), waiter.waitLockMode, &lock,
                            waiter.waitProcLock)) {
      GrantOutOfTurn(lock, waiter);
    }
  });
}

void WakeToYield(uint32_t process, const TableRequest& request) {
  PGPROC& waiter = ProcGlobal->allProcs[process];
  WithAwaitedLock(waiter, [&](LOCK& lock, uint32 /*hash*/) {
    if (request.MustYield() &&
        request.table_mode.load() ==
            TableModes(TableOfTag(lock.tag), LOCKBIT_ON(waiter.waitLockMode))) {
      GrantOutOfTurn(lock, waiter);
    }
  });
}

void FailLockWait(uint32_t process, uint64_t since) {
  PGPROC& waiter = ProcGlobal->allProcs[process];
  WithAwaitedLock(waiter, [&](LOCK& /*lock*/, uint32 hash) {
    if (pg_atomic_read_u64(&waiter.waitStart) == since) {
      RemoveFromWaitQueue(&waiter, hash);
      SetLatch(&waiter.procLatch);
    }
  });
}

}  // namespace pgquorum::fusion::server
