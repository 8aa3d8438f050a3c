// A client's use of one backend. It passes requests and responses, runs a request again where that
// is safe, and decides what the client sees when the backend is lost.
#pragma once

#include <cstdint>
#include <memory>
#include <optional>
#include <string>

#include "router/client.h"
#include "router/exchange.h"

namespace pgquorum::router {

class LeaseOwner {
 public:
  virtual ~LeaseOwner() = default;
  // The client's input may move again.
  virtual void Advance() = 0;
  virtual void Subscribe(uint64_t node, Question<Subscription> question) = 0;
  // Sends ReadyForQuery, behind the parameters and notifications that are due.
  virtual void SendReady(const ReportedParameters& parameters) = 0;
  // Both call Lease::End(). The lease lives to the end of the turn.
  virtual void EndLease() = 0;
  virtual void Terminate(const Status& why) = 0;
};

class Lease final : public BackendUser, public OutcomeReceiver {
 public:
  // Gives the backend the client's session.
  Lease(Context& context, Client& client, LeaseOwner& owner, Backend& backend);

  bool HoldsInput() const;
  // False: not now.
  bool Forward(const Message& request);
  void Cancel(CancelReceipt receipt);
  // Ends the backend's process, whatever it runs.
  void TerminateBackend();
  // Follows a pause, frees a backend that has only prepared statements, and leaves a standby that
  // lags.
  void Check();
  void End();

  Backend& backend() const { return *backend_; }
  const Exchange& exchange() const { return exchange_; }
  bool pinned() const { return pinned_; }
  // The client has a part of a row, and could not read another message.
  bool inside_reply() const { return backend_->inside_message() && !attempt_; }

 private:
  // A request that can run again, because the client has got nothing of its answer.
  struct Attempt {
    uint64_t text_key = 0;
    bool only_begins = false;
    bool sent = false;
    bool failed = false;
    bool behind = false;  // Topic::kBehind
    bool opaque = false;  // Topic::kOpaque
    bool cancelled = false;
    std::optional<std::string> sequences = {};  // the client's, if it has changed them
  };

  void OnBackendMessage(const Message& message) override;
  void OnBackendRest(std::string_view bytes) override;
  void OnBackendDrained() override { owner_.Advance(); }
  void OnBackendLost() override;
  void OnOutcome(const Outcome& outcome) override;

  bool writer() const { return backend_->purpose() == Purpose::kReadWrite; }
  bool replays() const { return client_.reported->extras && client_.reported->extras->replay; }
  bool holds_state() const { return pinned_ || !backend_->state()->pin.empty(); }
  // The backend has got a part of a message, and waits for the rest.
  bool ForwardsRest() const {
    return client_.input.inside_message() && client_.state.forwards_message();
  }
  void NoteRequest();
  void BeginAttempt();
  void Retry();

  void OnReport(std::string_view report);
  void OnResponse(const Message& message);
  void OnError(const Message& error, Exchange::Response response);
  void OnReady();
  void ReleaseIfIdle();
  void Deliver(std::string_view message);
  void SendHeld();
  void SendToClient(std::string_view bytes);
  void CompleteRequest(const Outcome& outcome);
  void FailRequest(const Status& error);

  Context& context_;
  Client& client_;
  LeaseOwner& owner_;
  std::shared_ptr<Backend> backend_;
  Exchange exchange_;
  std::optional<Attempt> attempt_;
  std::optional<Workload> redirect_;
  std::string held_;       // responses that the client has not got yet
  Resumption resumption_;  // for the next ReadyForQuery
  uint32_t requests_ = 0;  // that were sent whole
  uint32_t answers_ = 0;
  bool pinned_ = false;
  bool paused_ = false;     // a switchover has begun
  bool resolving_ = false;  // the backend is gone, and the outcome is not known yet
  bool terminated_ = false;
};

}  // namespace pgquorum::router

#include "base/pure.h"
