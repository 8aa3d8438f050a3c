// Logins of the subscribers of masked publications, and of other multi-master sites.
#pragma once

#include "pgcommon/port.h"

struct LogicalDecodingContext;
struct XLogRecordBuffer;

namespace pgquorum::guards::replication_login {

// Call after authentication. Restricts a member of pgquorum_subscriber to logical streaming through
// pgquorum_publication, and raises FATAL if it asks for a physical replication connection.
void Prepare(const Port& port);

// Also for routed sessions: no other plugin gets to decode a row for such a member.
void RestrictDecoding(const Port& port);
void CheckDecoding(LogicalDecodingContext* context, XLogRecordBuffer* record);

}  // namespace pgquorum::guards::replication_login
