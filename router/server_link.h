// A connection of the router to a server: the proxy login, and the framing of what comes back.
#pragma once

#include <memory>
#include <string>

#include "router/platform.h"
#include "router/wire.h"

namespace pgquorum::router {

inline constexpr char kControlDatabase[] = "postgres";

class ServerLink : public Receiver {
 public:
  void OnReceived(std::string_view bytes) final;
  void OnClosed(const std::string& reason) final;

  void Send(std::string_view bytes);
  bool connected() const { return socket_ != nullptr; }
  bool congested() const { return connected() && socket_->congested(); }
  bool inside_message() const { return input_.inside_message(); }
  void SetReading(bool reading);

 protected:
  void Open(Platform& platform, const DataNode& node, const ProxyLogin& login,
            const std::string& database, const Parameters& options = {});
  // OnLost() is not called.
  void Disconnect() { socket_.reset(); }

  // Only rows and COPY data come in parts.
  virtual void OnMessage(const Message& message) = 0;
  virtual void OnMessageRest(std::string_view /*bytes*/) {}
  virtual void OnLost(const Status& why) = 0;
  void Fail(const Status& why);

 private:
  std::unique_ptr<Socket> socket_;
  MessageBuffer input_;
};

}  // namespace pgquorum::router

#include "base/pure.h"
