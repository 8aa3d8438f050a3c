// The running router: its listeners, its status socket and its main loop.
#pragma once

#include <atomic>
#include <functional>
#include <list>
#include <memory>
#include <optional>
#include <string>

#include "base/runtime/listeners.h"
#include "router/program/network.h"
#include "router/router.h"

namespace pgquorum::router {

// A request on the status socket; the fingerprint follows. The answer is kSameRouter, or the router
// gives way.
inline constexpr std::string_view kReplaceRequest = "replace ";
inline constexpr std::string_view kSameRouter = "same";

class RouterService {
 public:
  // Takes over `status_fd`, which listens. `orphaned`: the own postmaster has crashed.
  RouterService(const Options& options, int status_fd, const std::atomic<bool>& orphaned);
  ~RouterService();

  void Log(const std::string& line) { router_.Log(line); }
  // Until this router has retired and its clients have left.
  void Run();

 private:
  class Acceptor;
  class StatusCall;
  struct Port {
    uint16_t number = 0;
    std::string hosts;
    std::unique_ptr<Listeners> listeners;
    std::list<Acceptor> acceptors;
  };

  void Configure(const LocalConfig& config);
  void Listen(Port& port, uint16_t number, bool read_port);
  std::string Answer(std::string_view request);
  void Retire();
  void FollowPostmaster();
  void Maintain();

  const Options& options_;
  int status_fd_;
  const std::atomic<bool>& orphaned_;
  EventLoop loop_;
  Streams streams_{loop_};
  Network network_{options_, loop_, streams_};
  Router router_;
  std::optional<LocalConfig> config_;
  Port port_;
  Port read_port_;
  std::unique_ptr<Acceptor> status_acceptor_;
  std::list<StatusCall> status_calls_;
  int64_t retired_ms_ = 0;
  std::optional<int64_t> orphaned_ms_;
};

}  // namespace pgquorum::router
