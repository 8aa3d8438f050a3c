// Non-blocking connections, with or without TLS. Output is written once, at the end of a turn.
#pragma once

#include <cstdint>
#include <list>
#include <memory>
#include <string>
#include <vector>

#include <sys/socket.h>

#include "router/program/event_loop.h"
#include "router/program/tls.h"

namespace pgquorum::router {

struct Address {
  sockaddr_storage bytes = {};
  socklen_t size = 0;
};

class Stream;

// Owns the connections. Their Sockets are handles, and must not outlive it.
class Streams {
 public:
  explicit Streams(EventLoop& loop);
  ~Streams();

  std::unique_ptr<Socket> Adopt(int fd, Receiver& receiver);
  std::unique_ptr<Socket> AdoptClient(int fd);
  // To the first address that accepts. With `tls`, the server is asked for TLS, and must agree.
  std::unique_ptr<Socket> Connect(std::vector<Address> addresses, TlsSession tls,
                                  Receiver& receiver);
  // A socket that reports `reason` as soon as it can.
  std::unique_ptr<Socket> Failed(const std::string& reason, Receiver& receiver);

  // Null: clients are refused TLS.
  void SetClientFacingTls(TlsContext context) { client_tls_ = std::move(context); }

  // False if there was nothing to write.
  bool Flush();
  // Frees closed connections; not while the loop calls watchers.
  void Collect();

 private:
  friend class Stream;

  EventLoop& loop_;
  TlsContext client_tls_;
  std::vector<Stream*> dirty_;
  std::vector<Stream*> flushing_;
  std::list<std::unique_ptr<Stream>> closing_;  // without a handle, the oldest first
};

}  // namespace pgquorum::router
