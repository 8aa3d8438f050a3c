// Logs in to another member's server with libpq, as its standby would. It blocks, and calls nothing
// of PostgreSQL: for a thread of its own.
#pragma once

#include <atomic>
#include <string>

#include "cluster/policy/login_policy.h"

namespace pgquorum::consensus {

struct LoginAttempt {
  std::string conninfo;  // without a database
  bool thorough = false;
  failover::TimeNs connect_timeout = 0;  // of TCP alone: the kernel answers for a busy server
};

// As a client; then as a standby, if it is thorough or the client was denied. It returns soon after
// `stop` is set.
LoginResult TryLogin(const LoginAttempt& attempt, const std::atomic<bool>& stop);

}  // namespace pgquorum::consensus

#include "base/pure.h"
