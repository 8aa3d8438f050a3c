#include "router/login.h"

#include <utility>

#include "base/pure.h"

namespace pgquorum::router {
namespace {

enum AuthenticationCode : uint32_t {
  kAuthOk = 0,
  kAuthPassword = 3,
  kAuthMd5 = 5,
  kAuthSasl = 10,
  kAuthSaslContinue = 11,
  kAuthSaslFinal = 12,
};

}  // namespace

// A backend of the own node runs the method for the client's address, and ends.
class Login::ExternalCheck final : public ServerLink {
 public:
  explicit ExternalCheck(Login& login) : login_(login) {
    Open(login.context_.platform, login.context_.view.own().node(),
         {.purpose = Purpose::kAuthenticate, .client = login.client_}, kControlDatabase);
  }

 private:
  void OnMessage(const Message& message) override {
    if (message.type == 'E') {
      Fail(ErrorOf(message.body()));
    } else if (message.type == 'R' && !login_.finished()) {
      if (message.body() == Int32(kAuthOk)) {
        Disconnect();
        login_.Conclude(true);
      } else {
        login_.socket_->Send(message.bytes);
      }
    }
  }
  void OnLost(const Status& why) override { login_.Fail(why); }

  Login& login_;
};

Login::Login(Context& context, LoginOwner& owner, std::unique_ptr<Socket> socket, bool read_port)
    : context_(context),
      owner_(owner),
      socket_(std::move(socket)),
      read_port_(read_port),
      started_ms_(context.platform.NowMs()) {
  socket_->SetReceiver(*this);
}

Login::~Login() = default;

void Login::OnReceived(std::string_view bytes) {
  input_.Append(bytes);
  while (!finished() && (step_ == Step::kStartup ? ReadStartup() : ReadResponse())) {
  }
  if (!finished() && input_.unread().size() > kWindowBytes) {
    Fail(Status::Error("08P01", "too much data before the end of authentication"));
  }
}

void Login::OnClosed(const std::string& /*reason*/) {
  Fail(Status::Ok());
}

void Login::Fail(const Status& why) {
  if (std::exchange(step_, Step::kFinished) == Step::kFinished) {
    return;
  }
  if (!why.ok()) {
    socket_->Send(ErrorMessage("FATAL", why));
  }
  socket_.reset();
  owner_.OnFailed(*this, why);
}

Status Login::TimeoutError() const {
  if (step_ == Step::kAskRole || step_ == Step::kAskRule || step_ == Step::kAsked) {
    return Status::Error("57P03", "the router could not check the login in time")
        .WithDetail("It needs the primary, and its own node with the primary's role memberships.");
  }
  return Status::Error("57014", "canceling authentication due to timeout");
}

bool Login::ReadStartup() {
  FieldReader fields(input_.unread());
  const std::size_t length = fields.Int32();
  if (fields.ok() && (length < 8 || length > kMaxStartupBytes)) {
    Fail(Status::Error("08P01", "invalid length of startup packet"));
    return false;
  }
  const std::string_view packet = fields.Bytes(length - 4);
  if (!fields.ok()) {
    return false;
  }
  Result<StartupPacket> parsed = ParseStartup(packet);
  input_.Skip(length);
  if (!parsed.ok()) {
    Fail(parsed.status());
    return false;
  }
  startup_ = std::move(parsed).value();
  OnStartup();
  return true;
}

void Login::OnStartup() {
  const PeerInfo peer = socket_->Peer();
  if (startup_.kind == StartupPacket::Kind::kCancel) {
    step_ = Step::kFinished;
    return owner_.OnCancelRequest(*this);
  }
  if (startup_.kind == StartupPacket::Kind::kLogin) {
    socket_->Send(startup_.negotiation);
    client_ = {startup_.user,        startup_.database, peer.address,           peer.tls,
               peer.has_certificate, peer.common_name,  peer.distinguished_name};
    step_ = Step::kAskRole;
    return Resume();
  }
  // What follows the request in clear text would be taken for a part of the encrypted session.
  if (peer.tls || ++encryption_requests_ > 2 || !input_.unread().empty()) {
    return Fail(Status::Error("08P01", "unexpected data with a request for encryption"));
  }
  if (startup_.kind == StartupPacket::Kind::kGssRequest || !socket_->AcceptTls()) {
    socket_->Send("N");
  }
}

template <typename Answer>
void Login::Ask(ControlLink* link, const std::string& request, void (Login::*take)(const Answer&)) {
  if (link == nullptr || !link->status()) {
    return;
  }
  const Step again = std::exchange(step_, Step::kAsked);
  link->Ask(request, [weak = weak_from_this(), again, take](std::optional<std::string_view> bytes) {
    const std::shared_ptr<Login> login = weak.lock();
    if (login == nullptr || login->finished()) {
      return;
    }
    login->step_ = again;
    if (const std::optional<Answer> answer = bytes ? Decode<Answer>(*bytes) : std::nullopt) {
      ((*login).*take)(*answer);
    }
  });
}

void Login::Resume() {
  ClusterView& view = context_.view;
  if (step_ == Step::kAskRole) {
    ControlLink* judge = view.primary() == nullptr && read_port_ ? &view.own() : view.primary();
    if (judge != nullptr && judge->responsive()) {
      Ask(judge, ControlBody(Topic::kRole, RoleRequest{client_.user, client_.database, password_}),
          &Login::OnRole);
    }
  } else if (step_ == Step::kAskRule) {
    Ask(&view.own(), ControlBody(Topic::kRule, RuleRequest{client_, role_.memberships}),
        &Login::OnRule);
  }
}

void Login::OnRole(const RoleAnswer& role) {
  role_ = role;
  if (password_) {
    return Conclude(role.password_matches);
  }
  step_ = Step::kAskRule;
  Resume();
}

void Login::OnRule(const RuleAnswer& rule) {
  if (rule.behind) {
    return;
  }
  rule_ = rule;
  Crypto& crypto = context_.platform.crypto();
  if (rule.method == AuthMethod::kTrust) {
    Conclude(true);
  } else if (rule.method == AuthMethod::kPassword) {
    step_ = Step::kPassword;
    socket_->Send(AuthenticationMessage(kAuthPassword));
  } else if (rule.method == AuthMethod::kMd5 && IsMd5Verifier(role_.verifier)) {
    step_ = Step::kMd5;
    md5_salt_ = crypto.RandomBytes(4);
    socket_->Send(AuthenticationMessage(kAuthMd5, md5_salt_));
  } else if (rule.method == AuthMethod::kMd5 || rule.method == AuthMethod::kScram) {
    step_ = Step::kScramFirst;
    scram_.emplace(crypto, role_.verifier, client_.user + role_.mock_nonce,
                   socket_->Peer().channel_binding);
    socket_->Send(AuthenticationMessage(kAuthSasl, scram_->Mechanisms()));
  } else if (rule.method == AuthMethod::kExternal) {
    step_ = Step::kExternal;
    external_ = std::make_unique<ExternalCheck>(*this);
  } else {
    Fail(rule.refusal.ok() ? Status::Error("28000", "unknown authentication method")
                           : rule.refusal);
  }
}

bool Login::ReadResponse() {
  if (step_ < Step::kScramFirst || input_.unread().empty()) {
    return false;
  }
  const std::optional<Message> message = input_.Peek();
  if (input_.unread()[0] != 'p' || input_.malformed() || (message && message->missing != 0)) {
    // libpq leaves like this to ask its user for the password.
    Fail(input_.unread()[0] == 'X' ? Status::Ok()
                                   : Status::Error("08P01", "expected a password response"));
    return false;
  }
  if (!message) {
    return false;
  }
  input_.Consume(*message);
  const std::string_view text = FieldReader(message->body()).String();
  if (step_ == Step::kExternal) {
    external_->Send(message->bytes);
  } else if (step_ == Step::kMd5) {
    Conclude(Md5Matches(context_.platform.crypto(), role_.verifier, md5_salt_, text));
  } else if (step_ == Step::kPassword) {
    password_ = text;
    step_ = Step::kAskRole;
    Resume();
  } else if (scram_) {
    OnScram(*scram_, message->body());
  }
  return true;
}

void Login::OnScram(ScramServer& scram, std::string_view response) {
  const bool first = std::exchange(step_, Step::kScramFinal) == Step::kScramFirst;
  FieldReader fields(response);
  const std::string_view mechanism = fields.String();
  const Result<std::string> answer =
      first ? scram.Begin(mechanism, fields.Bytes(fields.Int32())) : scram.Finish(response);
  if (!answer.ok()) {
    return answer.status().sqlstate() == "28P01" ? Conclude(false) : Fail(answer.status());
  }
  socket_->Send(AuthenticationMessage(first ? kAuthSaslContinue : kAuthSaslFinal, answer.value()));
  if (!first) {
    Conclude(true);
  }
}

void Login::Conclude(bool password_matches) {
  if (!password_matches || !rule_.certificate_matches) {
    const bool asked = rule_.method != AuthMethod::kTrust;
    return Fail(Status::Error(asked ? "28P01" : "28000",
                              std::string(asked ? "password" : "certificate") +
                                  " authentication failed for user \"" + client_.user + "\""));
  }
  socket_->Send(AuthenticationMessage(kAuthOk));
  if (!role_.refusal.ok()) {
    return Fail(role_.refusal);
  }
  if (context_.counters.clients >= context_.view.topology().max_clients) {
    return Fail(Status::Error("53300", "sorry, too many clients already")
                    .WithDetail("The router has reached router_max_clients."));
  }
  step_ = Step::kFinished;
  owner_.OnAuthenticated(*this);
}

}  // namespace pgquorum::router
