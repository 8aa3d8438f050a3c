// A worker's transactions of its own, in which it runs SQL.
#pragma once

namespace pgquorum::replication::server {

// Begins a transaction with a snapshot and connects to SPI. Raises.
void BeginWork();
// The same for a worker that also applies a peer's changes: what follows is not one of them.
void BeginOwnWork();
// The same for a worker that looks at the extension's tables uninvited. DROP EXTENSION locks them
// in another order, so each waits for the other before its first table. False if the extension
// is missing: whatever has its names is then a user's.
bool BeginWorkOnExtension();
// Commits it.
void EndWork();

// SPI_execute() for one of the few statements that a worker repeats. Its plan is kept for good.
void RunRepeated(const char* statement, bool read_only, long most_rows);

// Whether an SQL condition holds; one that is null does not. Between BeginWork() and EndWork().
bool Holds(const char* condition);
// The same in a transaction of its own (BeginOwnWork).
bool IsTrue(const char* condition);

}  // namespace pgquorum::replication::server
