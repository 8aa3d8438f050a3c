// Audit events from requests.
#pragma once

#include "cluster/failover/audit.h"
#include "cluster/policy/audit_secrets.h"
#include "pgcommon/shared_state.h"

namespace pgquorum::consensus {

audit::PlainParameters PlainParametersOfServer();

// Without secrets.
failover::AuditEvent AuditEventOf(const shared::RequestArguments& request,
                                  const failover::Change& change);

// The server log also keeps requests that fail, and those that the bounded audit log has dropped.
void LogRequest(const shared::RequestArguments& request);

}  // namespace pgquorum::consensus
