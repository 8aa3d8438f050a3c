// Where others wait for a schema change.
#pragma once

namespace pgquorum::replication::server {

// After a commit of replicated rows, when its locks are gone: waits while a schema change has
// paused this database's writers, so that the sites can catch up. Does not raise.
void AwaitEndOfPause();

// Before an apply worker retries a transaction that has failed: waits until no schema change is
// prepared here. Its rows may need a table, name or enum label that is about to commit.
void AwaitSchemaChange();

}  // namespace pgquorum::replication::server
