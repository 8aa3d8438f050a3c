// A transaction's table locks at other instances, which proxies hold there (docs/design/0036).
// Only the modes that conflict with reading and writing go there, so those two stay local.
//
// Every wait obeys lock_timeout, and the deadlock detector sees it.
#pragma once

#include <array>
#include <span>

#include "cachefusion/service/roster.h"
#include "pgcommon/pg.h"

extern "C" {
#include "storage/lockdefs.h"
}

namespace pgquorum::fusion::server {

// The instances that have done what was asked. One declines if it runs release 0.2.0, is joining or
// stopping, or has no free worker.
struct Reached {
  std::array<uint64_t, kMaxInstances> boot_ids = {};
  std::size_t count = 0;
  bool all = true;
  bool lacked_worker = false;

  std::span<const uint64_t> boots() const { return std::span(boot_ids).first(count); }
};

// What a request does at the caller's own instance.
enum class AtHome : uint8_t {
  kNothing,
  kLock,  // unless the caller has just taken it. It may be given back and taken again.
};

// Until the (sub)transaction ends. Raises.
Reached LockAtInstances(Oid relation, LOCKMODE mode, bool wait, AtHome home = AtHome::kNothing);
[[noreturn]] void RaiseLockNotAvailable(Oid relation);

// Until the transactions of other instances have ended that hold a conflicting lock now. With
// NoLock there are none.
Result<Reached> AwaitLockersElsewhere(Oid relation, LOCKMODE mode);

// At pre-commit. Raises if a primary has started that does not know this transaction's locks.
void RequireTableLocks();
// When the rows have their outcome: the locks taken since this subtransaction began. Raises
// nothing.
void ReleaseTableLocks(SubTransactionId since);

}  // namespace pgquorum::fusion::server
