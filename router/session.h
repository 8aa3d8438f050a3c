// An authenticated client. It borrows a backend for each transaction, or for as long as it is
// pinned, and decides what the client sees when that backend fails.
#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "router/client_state.h"
#include "router/exchange.h"
#include "router/placement.h"

namespace pgquorum::router {

struct SessionStart {
  std::unique_ptr<Socket> socket;
  std::shared_ptr<Identity> identity;
  std::optional<std::string> application_name;
  bool read_port = false;
  WalPosition position;  // of the primary at the login
  uint32_t pid = 0;      // the cancel key
  uint32_t secret = 0;
};

class Session final : public Receiver, public Borrower, public BackendUser {
 public:
  // `closed` is called once, and must not destroy the session.
  Session(Context& context, SessionStart start, std::function<void()> closed);

  // Completes the login. `input`: what the client has sent ahead.
  void Begin(std::string_view input);
  void Cancel(uint32_t secret);
  // Ends a client that is idle for too long, or in the way of a switchover or drain.
  void Check();
  bool open() const { return state_.phase() != Phase::kClosed; }
  // Of system.router_clients, while it is open.
  std::vector<std::string> Row() const;

 private:
  using Phase = ClientState::Phase;

  // A request on a standby. It can run again while the client has got nothing.
  struct Attempt {
    uint64_t text_key = 0;
    std::string held = {};
    bool sent = false;
    bool failed = false;
  };
  struct Lease {
    Lease(Backend& own_backend, ClientStatements& statements, StatementRegistry& registry)
        : backend(own_backend), exchange(own_backend, statements, registry) {}

    // During a pause, a client that pipelines must come to the end of a transaction.
    bool HoldsInput(bool inside_message) const {
      return backend.congested() || (attempt && attempt->sent) ||
             (paused && !inside_message && exchange.awaits_ready());
    }

    Backend& backend;
    Exchange exchange;
    std::optional<Attempt> attempt;
    std::optional<Workload> redirect;
    bool only_begins = false;  // the only request so far is begin_
    bool pinned = false;
    bool paused = false;  // a switchover has begun
  };

  void OnReceived(std::string_view bytes) override;
  void OnDrained() override;
  void OnClosed(const std::string& /*reason*/) override { Close(); }
  void OnGranted(Backend& backend) override;
  void OnRefused(const Status& why) override;
  void OnBackendMessage(const Message& message) override;
  void OnBackendRest(std::string_view bytes) override;
  void OnBackendDrained() override { Advance(); }
  void OnBackendLost(bool inside_message) override;

  // The backend has got a part of a message, and waits for the rest.
  bool ForwardsRest() const { return input_.inside_message() && state_.forwards_message(); }
  void Advance();
  bool Step();
  bool Handle(const Message& request);
  void Borrow(Wish wish);
  Wish NextWish();
  void Take(Backend& backend);
  void BeginAttempt();
  void Greet();
  void Reject(const Status& error);
  void Ready();

  void OnReport(std::string_view report);
  void OnError(const Message& error, Exchange::Response response);
  void OnReady();
  void Retry();
  void Deliver(std::string_view bytes);
  void SettleAttempt();
  void EndLease();
  void Terminate(const Status& why);
  void Close();

  Context& context_;
  SessionStart client_;  // without a socket in kClosed
  ClientState state_;
  std::function<void()> closed_;
  Placement placement_{context_, client_.identity, client_.read_port, client_.position};
  MessageBuffer input_;
  ClientStatements statements_;
  ReportedParameters parameters_;                 // as told to the client; null before the greeting
  std::shared_ptr<const SessionState> reported_;  // as of its last transaction
  std::unique_ptr<Lease> lease_;                  // in kLeased
  uint64_t last_lease_ = 0;
  uint64_t site_commit_ = 0;  // as last reported (Topic::kSiteCommit)
  int64_t active_ms_ = 0;     // when it began to wait, or became idle
  // If the transaction has done nothing but this statement, it can begin again elsewhere.
  std::string begin_;
};

}  // namespace pgquorum::router

#include "base/pure.h"
