// Follows the server of the router's node from one postmaster to the next. Every orderly exit
// removes postmaster.pid, so a file that stays tells a crash from a stop.
#pragma once

#include <cstdint>
#include <filesystem>

#include <sys/types.h>

namespace pgquorum::router {

class PostmasterWatch {
 public:
  enum class State : uint8_t {
    kRunning,
    kCrashed,  // until another postmaster of the data directory accepts connections
    kStopped,
  };

  explicit PostmasterWatch(pid_t postmaster);

  // Reads the data directory only after the postmaster's end.
  State Poll();

 private:
  pid_t postmaster_;
  std::filesystem::path lock_file_;
  bool crashed_ = false;
  int misses_ = 0;  // polls in a row without a postmaster or its lock file
};

}  // namespace pgquorum::router
