// A reader's transaction can go on at another backend, as long as it has no snapshot to keep: the
// statements that began it, set something or made a savepoint run there again.
#pragma once

#include "pgcommon/pg.h"

struct Node;

namespace pgquorum::router::server {

// Before each utility statement of a reader. False: it would tie the transaction to this backend.
bool RecordForMove(const Node* statement);
// Likewise for the query that is starting.
bool QueryAllowsMove();
bool HasMovableBlock();
void TieTransaction();
void EndRecordForMove();

// Before ReadyForQuery in an open or failed transaction.
void ReportResumption();
void ResumeAt(int64 started_at);

// A snapshot that the read port exports names its node, so that the router can send those who
// import it there. True: it has carried out such a SET TRANSACTION SNAPSHOT, in any session.
bool ImportRoutedSnapshot(const Node* statement);
void WrapSnapshotExport();

}  // namespace pgquorum::router::server
