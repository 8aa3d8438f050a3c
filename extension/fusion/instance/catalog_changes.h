// Makes the primary's catalog changes safe beside the other instances (docs/design/0045).
//
//   fence     A fusion table that the transaction has locked against writers is locked on every
//             standby too, in the same mode, before it is read and before the commit. So is
//             any relation that it has locked against readers.
//   announce  A standby may replay the commit before its rows are published, or before it has the
//             quorum. So fusion tables wait there from just before the commit to its outcome.
//   replay    The commit is answered, and dropped segments go, when every instance has replayed it.
//
// Unless said otherwise, each function raises, and does nothing on a standalone server.
#pragma once

#include <cstdint>

#include "pgcommon/pg.h"

extern "C" {
#include "access/xlogdefs.h"
#include "nodes/pg_list.h"
#include "storage/lockdefs.h"
}

namespace pgquorum::fusion::server {

// Whether the utility statement must run between the next two calls.
bool MayChangeCatalogs(Node* statement);
void EnterCatalogStatement(Node* statement);
void LeaveCatalogStatement();  // also after an error; raises nothing

// Of an option that is given twice, the last one counts.
bool HasOption(List* options, const char* name);

// This primary has the storage open, and shares it. Raises nothing.
bool HasOtherInstances();
// A new primary cannot reach the other instances' readers yet. Raises nothing.
bool TakeoverIsPending();
// The same, and its storage is open already, so the takeover is worth waiting for.
bool IsJustPromoted();
// Grows with each primary that takes the catalogs over. Raises nothing.
uint64_t CatalogReign();
// Takes a lock from SHARE upward, which the next fence logs. False: it was held already.
bool LockEverywhere(Oid relation, LOCKMODE mode, bool wait);
// Until every instance has replayed the WAL up to `lsn`.
void AwaitReplayEverywhere(XLogRecPtr lsn);
// After setval(): no instance draws from a range that it has reserved before.
void VoidSequenceRanges();

// Before segments are made or removed: waits until this instance has taken the catalogs over.
void OwnCatalogs();
// After a wait for the quorum, which PostgreSQL gives up without an error when the postmaster dies.
// The storage must then learn nothing of the commit: the next primary decides it.
void ExitIfOrphaned();
// Until this primary has ended the transactions of the last one.
void AwaitTakeover();
void FenceLockedTables(bool wait = true);
// A prepared transaction outlives its proxies, so replay takes their place.
void FenceBeforePrepare();
// Before a snapshot gets its number.
void FenceInCatalogStatement();

// At pre-commit. True: the commit must wait for the quorum.
bool AnnounceCatalogChange();
// These raise nothing. After the commit, in this order, with the publication after the first and
// the removal of segments after the second. After an abort, only the last.
void NoteCatalogCommit();
void AwaitCatalogReplay();
void EndCatalogChange();
void ForgetFences();  // after the abort of a subtransaction

// On any other instance: waits for the outcomes of announced commits.
bool CatalogCommitIsUndecided();
void AwaitCatalogOutcomes();

// Flushes all WAL that exists, and returns its end.
XLogRecPtr FlushAllWal();
// Waits until no failover can lose the WAL up to `lsn`, as far as synchronous_commit asks.
// `lsn` is the end of a record that this process wrote.
void AwaitQuorum(XLogRecPtr lsn);
// The same for all WAL that exists, which it flushes. In a transaction.
void AwaitAllWalAtQuorum();

}  // namespace pgquorum::fusion::server
