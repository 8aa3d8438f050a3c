// What the resolver and the mover share. Each database with shard groups has one of each at most.
#pragma once

#include "extension/sharding/coordinator.h"
#include "pgcommon/guard.h"

extern "C" {
#include "utils/snapmgr.h"
}

#include <optional>
#include <string>

namespace pgquorum::sharding {

void StartWorker(const char* role, Oid database);
// To the database of that name, if one is given.
void ConnectWorker(Oid database, const char* name = nullptr);
// Connects, and exits if another process has the role.
void BecomeWorker(Oid database, std::atomic<int32_t> CoordinatorSlot::*pid);
// The first value of a statement that a worker runs there; null without the extension.
const char* AskDatabase(const char* database, const char* statement);
// The same here, in a transaction of its own: empty for null, and nothing after an error.
std::optional<std::string> AskHere(const std::string& sql);
// Until the latch is set, at most.
void IdleFor(long timeout_ms);

// An error aborts the transaction and is returned. `body` owns no C++ object.
template <typename F>
Status InTransaction(F body) {
  MemoryContext caller = CurrentMemoryContext;
  Status status = pg::Try([&] {
    SetCurrentStatementStartTimestamp();
    StartTransactionCommand();
    PushActiveSnapshot(GetTransactionSnapshot());
    body();
    PopActiveSnapshot();
    CommitTransactionCommand();
    CHECK_FOR_INTERRUPTS();  // by which the write gate ends a process whose commit is not confirmed
  });
  AbortOutOfAnyTransaction();
  MemoryContextSwitchTo(caller);
  return status;
}

}  // namespace pgquorum::sharding
