// What a server answers when a router asks about a client's login.
#pragma once

#include "router/control.h"
#include "pgcommon/port.h"

namespace pgquorum::router::server {

inline constexpr char kReplicatorRole[] = "pgquorum_replicator";

// All need a transaction, and run only where an error ends the process.
RoleAnswer JudgeRole(const RoleRequest& request);
RuleAnswer JudgeRule(const RuleRequest& request);
// Why the router may not act as this role.
Status RefusalOfRole(Oid role, const char* name);

// A connection that only pg_hba.conf can look at. It points into `client`.
Port PortOf(const ClientInfo& client);
AuthMethod MethodOf(const HbaLine& rule);

}  // namespace pgquorum::router::server
