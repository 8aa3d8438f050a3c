#include "router/backend.h"

#include <utility>

#include "base/pure.h"

namespace pgquorum::router {

Cancellation::Cancellation(Platform& platform, const DataNode& node, Service service,
                           const std::string& request, std::function<void()> done)
    : socket_(platform.Connect(node, service, *this)),
      done_(std::move(done)),
      started_ms_(platform.NowMs()) {
  socket_->Send(request);
}

void Cancellation::OnClosed(const std::string& /*reason*/) {
  socket_.reset();
  receipts_.clear();
  done_();
}

void Cancellation::Keep(CancelReceipt receipt) {
  constexpr std::size_t kMaxReceipts = 16;
  if (receipts_.size() < kMaxReceipts) {
    receipts_.push_back(std::move(receipt));
  }
}

Backend::Backend(Platform& platform, BackendOwner& owner, const DataNode& node,
                 const ProxyLogin& login, Identity& identity)
    : platform_(platform),
      owner_(owner),
      identity_(identity),
      node_(node),
      purpose_(login.purpose) {
  Open(platform, node, login, identity.database, identity.options);
}

void Backend::Close() {
  if (logged_in_ && user_ == nullptr && !abandoned_) {
    Send(Frame('X'));
  }
  user_ = nullptr;
  Disconnect();
}

void Backend::Abandon() {
  user_ = nullptr;
  abandoned_ = true;
  Send(Frame('X'));
  SetReading(true);
}

// A server that sends this much notices a closed connection by itself.
void Backend::Drop(std::size_t bytes) {
  if ((dropped_bytes_ += bytes) >= kWindowBytes) {
    Fail(Status::Error("08006", "the client has left"));
  }
}

void Backend::Cancel(CancelReceipt receipt) {
  const auto delivered = [this] {
    if (connected() && user_ == nullptr && !abandoned_) {
      owner_.OnAvailable(*this);
    }
  };
  if (!cancelling()) {
    cancellation_ = std::make_unique<Cancellation>(platform_, node_, Service::kServerCancel,
                                                   CancelRequest(pid_, secret_), delivered);
  }
  cancellation_->Keep(std::move(receipt));
}

bool Backend::Note(const Message& message) {
  FieldReader fields(message.body());
  if (message.type == 'S') {
    const std::string_view name = fields.String();
    // Clients are told what their port is, whichever node serves them.
    if (name != "in_hot_standby") {
      parameters_ = WithParameter(parameters_, name, fields.String());
    }
    return true;
  }
  if (message.type != kControlMessage ||
      !message.body().starts_with(static_cast<char>(Topic::kSessionState))) {
    return false;
  }
  if (std::optional<SessionState> state = Decode<SessionState>(message.body().substr(1))) {
    state_ = std::make_shared<const SessionState>(std::move(*state));
  } else {
    Fail(Status::Error("08P01", "the server sent an invalid session state"));
  }
  return true;
}

void Backend::OnLoginMessage(const Message& message) {
  FieldReader fields(message.body());
  if (message.type == 'R' && fields.Int32() != 0) {
    Fail(Status::Error("28000",
                       "pg_hba.conf of node \"" + node_.name + "\" has no entry for the router"));
  } else if (message.type == kControlMessage &&
             message.body().starts_with(static_cast<char>(Topic::kDefaults))) {
    Send(Frame('d', Encode(identity_.defaults)));
  } else if (message.type == 'K') {
    pid_ = fields.Int32();
    secret_ = fields.Int32();
  } else if (message.type == 'Z' && (state_ == nullptr || parameters_ == nullptr)) {
    Fail(Status::Error("08P01", "the server did not report its session state"));
  } else if (message.type == 'Z') {
    logged_in_ = true;
    identity_.initial_parameters = parameters_;
    identity_.initial_state = state_;
    owner_.OnAvailable(*this);
  }
}

void Backend::OnMessage(const Message& message) {
  if (abandoned_) {
    return Drop(message.size());
  }
  if (tracker_.Observe(message) || Note(message)) {
    return;
  }
  if (user_ != nullptr) {
    user_->OnBackendMessage(message);
  } else if (message.type == 'E') {
    Fail(ErrorOf(message.body()));
  } else if (!logged_in_) {
    OnLoginMessage(message);
  } else if (message.type != 'N') {
    Fail(Status::Error("08P01", "an idle server sent an unexpected message"));
  }
}

void Backend::OnMessageRest(std::string_view bytes) {
  if (user_ != nullptr) {
    user_->OnBackendRest(bytes);
  }
}

void Backend::OnDrained() {
  if (user_ != nullptr) {
    user_->OnBackendDrained();
  }
}

void Backend::OnLost(const Status& why) {
  BackendUser* user = std::exchange(user_, nullptr);
  owner_.OnLost(*this, why);
  if (user != nullptr) {
    user->OnBackendLost();
  }
}

}  // namespace pgquorum::router
