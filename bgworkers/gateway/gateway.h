// Joins the listening sockets, the HTTP server and the sources of its answers.
#pragma once

#include <cstdint>
#include <memory>
#include <string>
#include <vector>

#include "bgworkers/gateway/http_server.h"
#include "base/runtime/listeners.h"
#include "monitoring/http/view_cache.h"

namespace pgquorum::gateway {

class Gateway final : private HttpServer::Handler {
 public:
  // Turn() must be called at least this often.
  static constexpr long kTickMs = 200;

  // `epoll_fd` stays the caller's; it becomes readable when Turn() has work. `fetcher` is null on a
  // server without a consensus worker.
  Gateway(const std::string& hosts, uint16_t port, int epoll_fd, http::ViewFetcher* fetcher)
      : epoll_fd_(epoll_fd),
        listeners_(hosts, port, "HTTP",
                   "Check pgquorum.http_listen_address and pgquorum.http_port."),
        views_(fetcher) {}

  // Serves HTTPS with these credentials, or HTTP without. The port opens after the first success.
  Status Serve(std::shared_ptr<const TlsCredentials> tls);
  bool serves() const { return server_ != nullptr; }
  bool port_taken() const { return listeners_.taken(); }

  // Never blocks. True if it has more to do at once. Adds what should be logged to `problems`.
  // `timed_out`: the last wait ended without an event, so no client waits to be accepted.
  bool Turn(bool timed_out, std::vector<Status>& problems);

 private:
  bool Prepare(const http::Request& request, int64_t received) override;
  http::Response Respond(const http::Request& request) override;

  Status Watch(int fd) const;
  void OpenListeners(int64_t now, std::vector<Status>& problems);
  void Accept(int listener, int64_t now);
  void FollowMembers(int64_t now);

  int epoll_fd_;
  Listeners listeners_;
  http::ViewCache views_;
  http::Counters counters_;
  std::unique_ptr<HttpServer> server_;
  int64_t listen_due_ = 0;
  uint64_t applied_index_ = 0;
  int64_t changed_at_ = 0;  // when applied_index_ was first seen
};

}  // namespace pgquorum::gateway
