// The own server's postmaster: stop it, is it stopped, does it answer.
#pragma once

#include <cstdint>
#include <string>

#include "base/status.h"

namespace pgquorum::consensus {

enum class StopMode : uint8_t {
  kFast,       // SIGINT: sessions are ended, a checkpoint is made
  kImmediate,  // SIGQUIT: no checkpoint, no waiting for standbys or for commits that wait for them
};

// The caller has written the intent (cluster/identity) that tells the postmaster
// what to do next, durably, before this. Returns; the worker gets SIGQUIT from the postmaster soon
// after.
Status StopServer(StopMode mode);

// By the kernel's word; false when that cannot be read.
bool PostmasterIsStopped();

// Is the own listener alive? A protocol exchange, not only a connection: the kernel accepts for a
// stopped postmaster. Poll-able; at most one exchange at a time.
class ListenerProbe {
 public:
  ListenerProbe() = default;
  ~ListenerProbe();
  ListenerProbe(const ListenerProbe&) = delete;
  ListenerProbe& operator=(const ListenerProbe&) = delete;

  enum class Result : uint8_t { kIdle, kPending, kAlive, kCannotFork, kDead };

  // Begins an exchange through the first Unix socket directory (else TCP to the loopback address or
  // the first listen address). Asks whether the server speaks TLS: the postmaster must accept and
  // fork to answer, and the session ends without a log line.
  void Start(int64_t now_ns);
  // kDead: no answer within `timeout_ns` of Start.
  Result Poll(int64_t now_ns, int64_t timeout_ns);
  const std::string& error() const { return error_; }

 private:
  Result Finish(Result result, std::string error);
  bool Connect();
  void Close();

  int fd_ = -1;
  bool connected_ = false;
  bool socket_file_lost_ = false;
  bool sent_ = false;
  int64_t started_at_ = 0;
  Result result_ = Result::kIdle;
  std::string error_;
};

}  // namespace pgquorum::consensus
