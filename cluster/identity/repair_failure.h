// Classifies the error text of a failed rewind or base backup (Intent::last_error).
#pragma once

#include <algorithm>
#include <array>
#include <string_view>

namespace pgquorum::boot {

// Whether the cause lies in the connection or in permissions, and not in the data directory. Such a
// failure is waited out: it is no reason to give up a rewind for a full copy.
inline bool IsTransientFailure(std::string_view error) {
  constexpr std::array<std::string_view, 13> kSigns = {
      "connection to server",  // also whatever the source refuses at login
      "could not translate host name",
      "server closed the connection",
      "no connection to the server",
      "could not receive data from server",
      "could not send data to server",
      "SSL SYSCALL error",
      "SSL connection has been closed",
      "terminating connection",
      "canceling statement",
      "cannot send data to other members",
      "Permission denied",
      "permission denied",
  };
  return std::any_of(kSigns.begin(), kSigns.end(), [error](std::string_view sign) {
    return error.find(sign) != std::string_view::npos;
  });
}

}  // namespace pgquorum::boot

#include "base/pure.h"
