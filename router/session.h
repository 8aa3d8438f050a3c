// An authenticated client. It reads requests, and borrows a backend for each transaction, or for as
// long as it is pinned.
#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <string>
#include <vector>

#include "router/lease.h"

namespace pgquorum::router {

class Session final : public Receiver, public Borrower, public LeaseOwner, public Subscriber {
 public:
  // `input`: what the client has sent ahead. `closed` is called once, and must not destroy the
  // session.
  Session(Context& context, SessionStart start, std::string_view input,
          std::function<void()> closed);

  // Completes the login.
  void Begin();
  uint32_t secret() const { return client_.secret; }
  void Cancel(CancelReceipt receipt);
  // For pg_terminate_backend().
  void Kill();
  // Ends a client that is idle for too long, or in the way of a switchover or drain.
  void Check();
  bool open() const { return client_.state.phase() != Phase::kClosed; }
  // For pg_stat_activity and for system.router_clients, while it is open.
  ClientEntry Entry() const;
  std::vector<std::string> Row() const;

 private:
  using Phase = ClientState::Phase;

  void OnReceived(std::string_view bytes) override;
  void OnDrained() override;
  void OnClosed(const std::string& /*reason*/) override { Close(); }
  void OnGranted(Backend& backend) override;
  bool OnlyPrepares() const override;
  void OnRefused(const Status& why) override;
  void Advance() override;
  void Subscribe(uint64_t node, Question<Subscription> question) override;
  void SendReady(const ReportedParameters& parameters) override;
  void EndLease() override;
  void Terminate(const Status& why) override;
  void OnNotified() override;
  void OnNotificationsLost(const Status& why) override;

  bool idle() const;
  ClientActivity activity() const;
  bool Step();
  bool Handle(const Message& request);
  void Borrow(Wish wish);
  Wish NextWish();
  void Take(Backend& backend);
  void Greet();
  void Announce() const;
  void Reject(const Status& error);
  void SendNotifications();
  void EndIfInTheWay();
  void Close();

  Context& context_;
  Client client_;
  std::function<void()> closed_;
  std::unique_ptr<Lease> lease_;  // in kLeased
  ClientActivity announced_ = ClientActivity::kIdle;
};

}  // namespace pgquorum::router

#include "base/pure.h"
