// Waits of a statement that depend on other instances and that PostgreSQL's lock manager cannot
// see.
#pragma once

#include "cachefusion/service/wait_graph.h"
#include "extension/fusion/engine/engine.h"

namespace pgquorum::fusion::server {

// Such a wait looks for interrupts this often.
inline constexpr uint64_t kLockWaitSliceUs = 1000;

// Raises for an interrupt, or if lock_timeout has passed since then.
void CheckLockWait(uint64_t since_us);
Status CheckLockTimeout(uint64_t since_us);
// Between two looks at something that wakes nobody; longer as the wait goes on. Raises nothing.
void PauseInWait(uint64_t since_us);

// Tells the deadlock detector this process's top-level transaction, or that it has none.
void ShowTransaction(TxWord word);
// In the service: who waits for whom in PostgreSQL's lock manager.
std::vector<LocalWait> LocalWaits();
// Shows the deadlock detector that this transaction is going to wait for `word`, of any instance.
// Ended by EndRowWait(), which raises nothing, or with the (sub)transaction's abort.
void BeginRowWait(Engine& engine, TxWord word);
void EndRowWait();
// Until the (sub)transaction of another instance has ended. Raises 40P01 in a deadlock.
bool AwaitRemoteEnd(Engine& engine, TxWord word, bool wait);
// Until no other instance has a snapshot below `scn`.
void AwaitRemoteSnapshots(Scn scn);

}  // namespace pgquorum::fusion::server
