// What standby instances ask of the primary: ranges of sequences, setval(), notifications, and that
// it counts the rows that they change, so that autovacuum sees them.
#pragma once

#include "cachefusion/service/service.h"
#include "extension/fusion/instance/call_protocol.h"

namespace pgquorum::fusion::server {

// In a backend. The first two fail with 55P03 while the sequence is locked there, and all but the
// first with 0A000 if the primary runs release 0.2.0.

// At least one value and at most `count`, which no failover takes back.
Result<ReservedValues> ReserveAtPrimary(uint32_t database, uint32_t sequence, uint32_t count);
// At most once. 40003 if the outcome is unknown.
Status SetValueAtPrimary(uint32_t database, uint32_t sequence, int64_t value, bool called);
// Its incarnation.
Result<uint64_t> IdentifyPrimary();
// A batch for SendNotifyBatch(). All other notifiers then wait for EndNotifyAtPrimary(), which must
// follow, also after an error. 40001: try again.
Status PrepareNotifyAtPrimary(uint32_t database, std::string_view batch);
// After a commit, neither a timeout nor a cancel request ends this.
Status EndNotifyAtPrimary(uint32_t database, bool commit);

// In the service of a standby.
void SendRowCounts(Service& service);

}  // namespace pgquorum::fusion::server
