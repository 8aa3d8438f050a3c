// HTTP on sockets that the caller has accepted, without a thread. libmicrohttpd parses and writes;
// this class adds the limits of monitoring/http/counters.h (docs/design/0042-alerts.md).
#pragma once

#include <cstdint>
#include <functional>
#include <list>
#include <memory>
#include <optional>
#include <vector>

#include <microhttpd.h>

#include "base/status.h"
#include "bgworkers/gateway/tls.h"
#include "monitoring/http/counters.h"
#include "monitoring/http/routes.h"

namespace pgquorum::gateway {

// Times are nanoseconds of a monotonic clock.
class HttpServer {
 public:
  class Handler {
   public:
    // False: the request waits, and is offered again after ResumeWaiting().
    virtual bool Prepare(const http::Request& request, int64_t received) = 0;
    virtual http::Response Respond(const http::Request& request) = 0;

   protected:
    ~Handler() = default;
  };

  // Further requests are answered without waiting.
  static constexpr std::size_t kMaxWaiting = 64;

  // Plain HTTP if `tls` is null.
  static Result<std::unique_ptr<HttpServer>> Start(Handler& handler, http::Counters& counters,
                                                   std::shared_ptr<const TlsCredentials> tls);
  HttpServer(const HttpServer&) = delete;
  HttpServer& operator=(const HttpServer&) = delete;
  ~HttpServer();

  // Readable when Run() has work.
  int fd() const;
  bool uses_tls() const { return tls_ != nullptr; }
  // For new connections; the others keep theirs.
  void ReplaceCredentials(std::shared_ptr<const TlsCredentials> tls) { tls_ = std::move(tls); }

  // Takes over a connected, non-blocking socket.
  void Add(int socket, int64_t now);
  // Closes the connection that has waited longest for its client.
  void EvictOldest();
  void ResumeWaiting();
  // Never blocks. True if it has more to do at once.
  bool Run(int64_t now);

 private:
  struct Connection {
    std::list<Connection>::iterator place;
    int socket = -1;
    bool closing = false;
    int64_t since = 0;  // of the current request, or of the wait for the next one
    std::size_t unsent_bytes = 0;
    std::shared_ptr<const TlsCredentials> tls;
  };

  HttpServer(Handler& handler, http::Counters& counters, std::shared_ptr<const TlsCredentials> tls)
      : handler_(handler), counters_(counters), tls_(std::move(tls)) {}

  static void OnConnection(void* self, MHD_Connection* link, void** context,
                           MHD_ConnectionNotificationCode event) noexcept;
  static MHD_Result OnRequest(void* self, MHD_Connection* link, const char* path,
                              const char* method, const char* version, const char* upload,
                              std::size_t* upload_size, void** seen) noexcept;
  static void OnCompleted(void* self, MHD_Connection* link, void** seen,
                          MHD_RequestTerminationCode why) noexcept;
  static Connection* ConnectionOf(MHD_Connection* link);

  Connection* Register(MHD_Connection* link);
  void Forget(Connection& connection);
  MHD_Result Serve(MHD_Connection* link, const char* method, const char* path, void** seen);
  MHD_Result Send(MHD_Connection* link, const http::Request& request);
  void RestartTimeout(Connection& connection);
  void SetUnsent(Connection& connection, std::size_t bytes);
  void CloseOldest(uint64_t& counter);

  Handler& handler_;
  http::Counters& counters_;
  std::shared_ptr<const TlsCredentials> tls_;
  MHD_Daemon* daemon_ = nullptr;
  int64_t now_ = 0;
  std::list<Connection> open_;     // ordered by `since`
  std::list<Connection> closing_;  // shut down; the library has yet to notice
  std::vector<MHD_Connection*> waiting_;
  std::size_t unsent_bytes_ = 0;
};

}  // namespace pgquorum::gateway
