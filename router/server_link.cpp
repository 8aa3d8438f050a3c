#include "router/server_link.h"

#include "base/text_codes.h"

#include "base/pure.h"

namespace pgquorum::router {

void ServerLink::Open(Platform& platform, const DataNode& node, const ProxyLogin& login,
                      const std::string& database, const Parameters& options) {
  Parameters parameters = {
      {"user", kRouterUser}, {"database", database}, {kLoginOption, ToHex(Encode(login))}};
  parameters.insert(parameters.end(), options.begin(), options.end());
  input_ = {};
  socket_ = platform.Connect(node, Service::kServer, *this);
  socket_->Send(StartupMessage(parameters));
}

void ServerLink::OnReceived(std::string_view bytes) {
  input_.Append(bytes);
  while (connected() && !input_.unread().empty()) {
    if (input_.inside_message()) {
      OnMessageRest(input_.TakeRest());
      continue;
    }
    if (input_.malformed()) {
      return Fail(Status::Error("08P01", "the server sent a message of an invalid length"));
    }
    const std::optional<Message> message = input_.Peek();
    if (!message || (message->missing != 0 && message->type != 'D' && message->type != 'd')) {
      return;
    }
    input_.Consume(*message);
    OnMessage(*message);
  }
  input_.Shrink();
}

void ServerLink::OnClosed(const std::string& reason) {
  Fail(Status::Error("08006", reason));
}

void ServerLink::Fail(const Status& why) {
  Disconnect();
  OnLost(why);
}

void ServerLink::Send(std::string_view bytes) {
  if (connected()) {
    socket_->Send(bytes);
  }
}

void ServerLink::SetReading(bool reading) {
  if (connected()) {
    socket_->SetReading(reading);
  }
}

}  // namespace pgquorum::router
