// A transaction can go on at another backend, as long as it has no write or snapshot to keep: the
// statements that began it, set something or made a savepoint run there again.
#pragma once

#include "pgcommon/pg.h"

struct Node;

namespace pgquorum::router::server {

// Before each utility statement. False: it would tie the transaction to this backend.
bool RecordForMove(const Node* statement);
// Likewise before set_config().
bool RecordSettingForMove(const char* name, const char* value, bool local);
// The statement or call has succeeded.
void ConfirmRecord();
// The abort of a subtransaction may undo what was recorded.
void DoubtRecord();
// Of the query that is starting.
bool QueryAllowsMove();
bool HasMovableBlock();
// It is REPEATABLE READ and READ ONLY, and has no snapshot yet.
bool BeginsSnapshotRead();
void TieTransaction();
void EndRecordForMove();

// Before ReadyForQuery in an open or failed transaction. True: its next request can move.
bool ReportResumption();
void ResumeAt(int64 started_at);

// A snapshot that the read port exports names its node, so that the router can send those who
// import it there. True: it has carried out such a SET TRANSACTION SNAPSHOT, in any session.
bool ImportRoutedSnapshot(const Node* statement);
void WrapSnapshotExport();

}  // namespace pgquorum::router::server
