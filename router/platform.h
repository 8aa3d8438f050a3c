// What the router needs from the program around it: sockets, time, randomness and hashes.
#pragma once

#include <cstddef>
#include <cstdint>
#include <memory>
#include <string>
#include <string_view>

#include "router/control.h"

namespace pgquorum::router {

// Above this many unsent bytes, whoever feeds a socket waits.
inline constexpr std::size_t kMaxUnsentBytes = std::size_t{256} << 10;

// Called from the event loop, never from inside a call of the Socket.
class Receiver {
 public:
  virtual ~Receiver() = default;
  virtual void OnReceived(std::string_view bytes) = 0;
  // The socket was congested and has sent everything.
  virtual void OnDrained() {}
  virtual void OnClosed(const std::string& reason) = 0;
};

struct PeerInfo {
  std::string address;
  uint16_t port = 0;
  bool tls = false;
  bool has_certificate = false;
  std::string common_name = {};
  std::string distinguished_name = {};
  std::string channel_binding = {};  // tls-server-end-point; empty: there is none
};

// Destroying it closes the connection, after what was sent. Its receiver is not called again.
class Socket {
 public:
  virtual ~Socket() = default;
  virtual void SetReceiver(Receiver& receiver) = 0;
  virtual void Send(std::string_view bytes) = 0;
  virtual bool congested() const = 0;
  virtual void SetReading(bool reading) = 0;
  // Answers a client's request for TLS, and begins the handshake. False: TLS is not available.
  virtual bool AcceptTls() = 0;
  virtual PeerInfo Peer() const = 0;
};

class Crypto {
 public:
  virtual ~Crypto() = default;
  virtual std::string RandomBytes(std::size_t count) = 0;
  virtual std::string Sha256(std::string_view data) = 0;
  virtual std::string HmacSha256(std::string_view key, std::string_view data) = 0;
  virtual std::string Md5(std::string_view data) = 0;
};

enum class Service : uint8_t {
  kServer,        // with TLS between members, or the own node's Unix socket
  kServerCancel,  // the same port without TLS
  kRouterCancel,  // the node's router_port
};

class Platform {
 public:
  virtual ~Platform() = default;
  virtual int64_t NowMs() const = 0;
  virtual Crypto& crypto() = 0;
  // Bytes can be sent at once. A failure comes as OnClosed().
  virtual std::unique_ptr<Socket> Connect(const DataNode& node, Service service,
                                          Receiver& receiver) = 0;
};

}  // namespace pgquorum::router

#include "base/pure.h"
