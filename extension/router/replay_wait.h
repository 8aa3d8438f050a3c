// On a primary, vacuum skips the pages and the truncation that a reader is in the way of, and DDL
// waits. Replay can skip nothing, so it waits for routed reads instead of cancelling them
// (docs/design/0048-router.md).
#pragma once

struct XLogReaderState;

namespace pgquorum::router::server {

// In the startup process, before it replays the record.
void AwaitRoutedReads(XLogReaderState* record);
// Before a reader's query. The wait protects reads that have begun; a new one must not get older
// data than PostgreSQL would give it.
void RefuseStaleRead();

}  // namespace pgquorum::router::server
