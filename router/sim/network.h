// Connections in memory, whose bytes arrive in pieces and in an order that a seed chooses.
#pragma once

#include <functional>
#include <memory>
#include <string>
#include <vector>

#include "base/random.h"
#include "router/platform.h"
#include "router/wire.h"

namespace pgquorum::router::sim {

// The router has one end. A model of a client or server has the other.
struct Pipe {
  std::string to_router;
  std::string from_router;
  MessageBuffer arrived;  // of from_router
  Receiver* receiver = nullptr;
  bool reading = true;
  bool in_one_piece = false;  // to_router
  bool router_closed = false;
  bool peer_closed = false;

  // The router has closed its end, and the peer has all that it sent.
  bool ended() const { return router_closed && from_router.empty(); }
};

// The start-up packet of a router, once it has arrived whole.
std::optional<ProxyLogin> TakeLogin(Pipe& pipe);

// No secrets: SHA-256 and the others are stand-ins of the right length.
class Network final : public Platform, public Crypto {
 public:
  using Acceptor = std::function<void(const DataNode&, Service, std::shared_ptr<Pipe>)>;

  Network(uint64_t seed, Acceptor accept) : random_(seed), accept_(std::move(accept)) {}

  // The router's end of a new connection.
  std::unique_ptr<Socket> Open(const std::shared_ptr<Pipe>& pipe);
  // One millisecond.
  void Step();

  int64_t NowMs() const override { return now_ms_; }
  Crypto& crypto() override { return *this; }
  std::unique_ptr<Socket> Connect(const DataNode& node, Service service,
                                  Receiver& receiver) override;
  std::string RandomBytes(std::size_t count) override { return std::string(count, 'r'); }
  std::string Sha256(std::string_view data) override;
  std::string HmacSha256(std::string_view key, std::string_view data) override;
  std::string Md5(std::string_view data) override { return Sha256(data).substr(0, 16); }

 private:
  std::string TakePiece(std::string& bytes);

  Random random_;
  Acceptor accept_;
  std::vector<std::shared_ptr<Pipe>> pipes_;
  int64_t now_ms_ = 1;
};

}  // namespace pgquorum::router::sim
