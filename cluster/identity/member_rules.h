// The lines of pg_hba.conf and pg_ident.conf by which members and their routers log in.
#pragma once

#include <string>
#include <vector>

namespace pgquorum::identity {

inline constexpr char kMemberRole[] = "pgquorum_replicator";
inline constexpr char kMemberMap[] = "pgquorum";

// `router` is router::kRouterUser.
inline std::vector<std::string> MemberHbaLines(const std::string& router) {
  const std::string role = kMemberRole;
  return {"hostssl replication " + role + " all cert map=" + kMemberMap,
          "hostssl postgres " + role + " all cert map=" + kMemberMap,
          "host all,replication " + role + " all reject",
          "local all,replication " + role + " reject",
          "hostssl all " + router + " all cert map=pgquorum_router",
          "local all " + router + " peer map=pgquorum_router"};
}

inline std::vector<std::string> MemberIdentLines(const std::string& router) {
  return {std::string(kMemberMap) + " /^[A-Za-z][A-Za-z0-9_-]*$ " + kMemberRole,
          "pgquorum_router /. " + router};
}

}  // namespace pgquorum::identity
