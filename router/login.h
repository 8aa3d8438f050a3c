// A client from its first byte to the end of authentication. The servers judge: the primary the
// role, and the router's own node the rule of pg_hba.conf.
#pragma once

#include <cstdint>
#include <memory>
#include <optional>
#include <string>

#include "router/context.h"
#include "router/scram.h"

namespace pgquorum::router {

class Login;

// After any of these the login is over, but must not be destroyed yet.
class LoginOwner {
 public:
  virtual ~LoginOwner() = default;
  virtual void OnAuthenticated(Login& login) = 0;
  virtual void OnCancelRequest(Login& login) = 0;
  // `why` is a success for a client that has left.
  virtual void OnFailed(Login& login, const Status& why) = 0;
};

class Login final : public Receiver, public std::enable_shared_from_this<Login> {
 public:
  Login(Context& context, LoginOwner& owner, std::unique_ptr<Socket> socket, bool read_port);
  ~Login() override;

  // Asks again what no server could answer.
  void Resume();
  void Fail(const Status& why);
  // The error for a login that has run out of time.
  Status TimeoutError() const;

  bool finished() const { return step_ == Step::kFinished; }
  int64_t started_ms() const { return started_ms_; }
  bool read_port() const { return read_port_; }
  const StartupPacket& startup() const { return startup_; }
  const ClientInfo& client() const { return client_; }
  const RoleAnswer& role() const { return role_; }
  std::string_view unread() const { return input_.unread(); }
  std::unique_ptr<Socket> TakeSocket() { return std::move(socket_); }

 private:
  class ExternalCheck;
  enum class Step : uint8_t {
    kStartup,
    kAskRole,
    kAskRule,
    kAsked,
    kScramFirst,
    kScramFinal,
    kMd5,
    kPassword,
    kExternal,
    kFinished,
  };

  void OnReceived(std::string_view bytes) override;
  void OnClosed(const std::string& reason) override;
  bool ReadStartup();
  bool ReadResponse();
  void OnStartup();
  template <typename Answer>
  void Ask(ControlLink* link, const std::string& request, void (Login::*take)(const Answer&));
  void OnRole(const RoleAnswer& role);
  void OnRule(const RuleAnswer& rule);
  void OnScram(ScramServer& scram, std::string_view response);
  void Conclude(bool password_matches);

  Context& context_;
  LoginOwner& owner_;
  std::unique_ptr<Socket> socket_;
  bool read_port_;
  int64_t started_ms_;
  Step step_ = Step::kStartup;
  MessageBuffer input_;
  uint8_t encryption_requests_ = 0;
  StartupPacket startup_;
  ClientInfo client_;
  RoleAnswer role_;
  RuleAnswer rule_;
  std::optional<std::string> password_;
  std::string md5_salt_;
  std::optional<ScramServer> scram_;
  std::unique_ptr<ExternalCheck> external_;
};

}  // namespace pgquorum::router

#include "base/pure.h"
