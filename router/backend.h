// One pooled connection to a server, and what the router knows of its session.
#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <string>

#include "router/outcome.h"
#include "router/parameters.h"
#include "router/prepared.h"
#include "router/server_link.h"

namespace pgquorum::router {

// Whose backends are interchangeable.
struct Identity {
  uint32_t role_oid = 0;
  uint32_t database_oid = 0;
  std::string user;
  std::string database;
  Parameters options;
  RoleDefaults defaults = {};  // as of its clients' logins
  // Of a new backend; null until one has logged in.
  ReportedParameters initial_parameters = {};
  std::shared_ptr<const SessionState> initial_state = {};
};

class Backend;

class BackendUser {
 public:
  virtual ~BackendUser() = default;
  // What the backend notes by itself is not passed on.
  virtual void OnBackendMessage(const Message& message) = 0;
  virtual void OnBackendRest(std::string_view bytes) = 0;
  virtual void OnBackendDrained() = 0;
  virtual void OnBackendLost() = 0;
};

class BackendOwner {
 public:
  virtual ~BackendOwner() = default;
  // It has logged in, or its cancel request has been delivered.
  virtual void OnAvailable(Backend& backend) = 0;
  virtual void OnLost(Backend& backend, const Status& why) = 0;
};

// Its last copy is destroyed when a cancel request has taken effect, which tells whoever asked.
using CancelReceipt = std::shared_ptr<void>;

// Sends one cancel request. The peer closes the connection once it has acted on it.
class Cancellation final : public Receiver {
 public:
  Cancellation(Platform& platform, const DataNode& node, Service service,
               const std::string& request, std::function<void()> done);

  void OnReceived(std::string_view /*bytes*/) override {}
  void OnClosed(const std::string& reason) override;
  // Beyond a bound, the asker does not wait.
  void Keep(CancelReceipt receipt);
  bool pending() const { return socket_ != nullptr; }
  int64_t started_ms() const { return started_ms_; }

 private:
  std::unique_ptr<Socket> socket_;
  std::function<void()> done_;
  std::vector<CancelReceipt> receipts_;
  int64_t started_ms_;
};

class Backend final : public ServerLink, public std::enable_shared_from_this<Backend> {
 public:
  Backend(Platform& platform, BackendOwner& owner, const DataNode& node, const ProxyLogin& login,
          Identity& identity);

  void Attach(BackendUser* user) { user_ = user; }
  // Tells nobody.
  void Close();
  // As if the connection had broken.
  void Cut(const Status& why) { Fail(why); }
  // Its client has left. The server finishes what it has got, and then closes the connection.
  void Abandon();
  void Cancel(CancelReceipt receipt = nullptr);
  bool cancelling() const { return cancellation_ != nullptr && cancellation_->pending(); }

  const DataNode& node() const { return node_; }
  const Identity& identity() const { return identity_; }
  Purpose purpose() const { return purpose_; }
  uint32_t pid() const { return pid_; }
  bool logged_in() const { return logged_in_; }
  const ReportedParameters& parameters() const { return parameters_; }
  const std::shared_ptr<const SessionState>& state() const { return state_; }
  // It knows session_control.h. Only after its login.
  bool serves_sessions() const { return state_->extras.has_value(); }
  CommitTracker& tracker() { return tracker_; }

  // Kept up to date by whoever uses the backend.
  struct Contents {
    std::optional<std::string> application_name;
    uint64_t last_lease = 0;
    uint32_t last_client = 0;
    BackendStatements statements;
    // Empty: in doubt. Null: there is none.
    std::optional<std::shared_ptr<const Statement>> unnamed = nullptr;
  };
  Contents& contents() { return contents_; }

 private:
  void OnMessage(const Message& message) override;
  void OnMessageRest(std::string_view bytes) override;
  void OnDrained() override;
  void OnLost(const Status& why) override;
  void OnLoginMessage(const Message& message);
  void Drop(std::size_t bytes);
  bool Note(const Message& message);

  Platform& platform_;
  BackendOwner& owner_;
  Identity& identity_;
  DataNode node_;
  Purpose purpose_;
  BackendUser* user_ = nullptr;
  bool logged_in_ = false;
  uint32_t pid_ = 0;
  uint32_t secret_ = 0;
  ReportedParameters parameters_;
  std::shared_ptr<const SessionState> state_;
  Contents contents_;
  CommitTracker tracker_;
  bool abandoned_ = false;
  std::size_t dropped_bytes_ = 0;
  std::unique_ptr<Cancellation> cancellation_;
};

}  // namespace pgquorum::router

#include "base/pure.h"
