// What a failed login says about its server, and whether a server's own port is overrun. Pure.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

#include "cluster/failover/report.h"

namespace pgquorum::consensus {

struct LoginResult {
  failover::LoginOutcome outcome = failover::LoginOutcome::kAccepted;
  std::string error;  // one line
};

// `message` is libpq's, at verbose level. `connected`: the TCP connection was made. What is not
// known to be a fault of the server counts as kBusy, which replaces nobody.
LoginResult JudgeLoginError(std::string_view message, bool connected);

// Of an attempt in both ways.
LoginResult CombineLogins(LoginResult as_client, LoginResult as_standby);

struct ListenQueue {
  uint16_t port = 0;
  uint32_t waiting = 0;  // connections that are not accepted yet
};
// Of a line of /proc/net/tcp or tcp6; nothing unless it is a listener's.
std::optional<ListenQueue> ParseListenQueue(std::string_view line);

}  // namespace pgquorum::consensus

#include "base/pure.h"
