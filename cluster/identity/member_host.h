// How a member tells another member's PostgreSQL server that it wants the node's key and not the
// certificate for clients (docs/design/0031-member-keys.md). The only part of the TLS greeting that
// libpq lets its user choose is the server name, which it takes from the option `host`.
#pragma once

#include <string>
#include <string_view>

namespace pgquorum::identity {

// libpq's options of these names.
struct MemberHost {
  std::string host;
  std::string hostaddr;
};

// An IP address goes into `hostaddr`, with a reserved name as `host`. A DNS name must stay, for
// libpq to resolve it at each attempt; it is marked by alternating case, which DNS ignores.
MemberHost HostForMember(std::string_view member, std::string_view listen_host);

bool IsMemberServerName(std::string_view server_name);

}  // namespace pgquorum::identity

#include "base/pure.h"
