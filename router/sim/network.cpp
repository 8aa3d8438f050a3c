#include "router/sim/network.h"

#include <utility>

#include "base/text_codes.h"

namespace pgquorum::router::sim {
namespace {

class PipeEnd final : public Socket {
 public:
  explicit PipeEnd(std::shared_ptr<Pipe> pipe) : pipe_(std::move(pipe)) {}
  ~PipeEnd() override {
    pipe_->router_closed = true;
    pipe_->receiver = nullptr;
  }

  void SetReceiver(Receiver& receiver) override { pipe_->receiver = &receiver; }
  void Send(std::string_view bytes) override { pipe_->from_router += bytes; }
  bool congested() const override { return false; }
  void SetReading(bool reading) override { pipe_->reading = reading; }
  bool AcceptTls() override { return false; }
  PeerInfo Peer() const override { return {"192.0.2.1"}; }

 private:
  std::shared_ptr<Pipe> pipe_;
};

}  // namespace

std::optional<ProxyLogin> TakeLogin(Pipe& pipe) {
  FieldReader fields(pipe.arrived.unread());
  const std::size_t length = fields.Int32();
  FieldReader packet(fields.Bytes(length - 4));
  if (!fields.ok()) {
    return std::nullopt;
  }
  for (packet.Int32(); packet.ok() && packet.String() != kLoginOption;) {
  }
  pipe.arrived.Skip(length);
  return Decode<ProxyLogin>(FromHex(packet.String()).value_or("")).value_or(ProxyLogin());
}

std::unique_ptr<Socket> Network::Open(const std::shared_ptr<Pipe>& pipe) {
  pipes_.push_back(pipe);
  return std::make_unique<PipeEnd>(pipe);
}

std::unique_ptr<Socket> Network::Connect(const DataNode& node, Service service,
                                         Receiver& receiver) {
  const auto pipe = std::make_shared<Pipe>();
  pipe->receiver = &receiver;
  accept_(node, service, pipe);
  return Open(pipe);
}

std::string Network::TakePiece(std::string& bytes) {
  const std::size_t size = random_.Chance(3, 4) ? bytes.size() : random_.Below(bytes.size() + 1);
  std::string piece = bytes.substr(0, size);
  bytes.erase(0, size);
  return piece;
}

void Network::Step() {
  ++now_ms_;
  // A receiver may open more.
  for (const std::shared_ptr<Pipe>& pipe : std::vector(pipes_)) {
    pipe->arrived.Append(TakePiece(pipe->from_router));
    if (pipe->receiver == nullptr || !pipe->reading) {
      continue;
    }
    const std::string piece =
        pipe->in_one_piece ? std::exchange(pipe->to_router, "") : TakePiece(pipe->to_router);
    if (!piece.empty()) {
      pipe->receiver->OnReceived(piece);
    } else if (pipe->to_router.empty() && pipe->peer_closed && random_.Chance(1, 2)) {
      std::exchange(pipe->receiver, nullptr)->OnClosed("the connection was closed");
    }
  }
  std::erase_if(pipes_, [](const std::shared_ptr<Pipe>& pipe) { return pipe->ended(); });
}

std::string Network::Sha256(std::string_view data) {
  std::string digest = std::to_string(std::hash<std::string_view>()(data));
  digest.resize(32, '.');
  return digest;
}

std::string Network::HmacSha256(std::string_view key, std::string_view data) {
  return Sha256(std::string(key).append(data));
}

}  // namespace pgquorum::router::sim
