// Asks the primary for the outcomes of lost requests, whichever node that is or becomes.
#pragma once

#include <cstddef>
#include <cstdint>
#include <list>
#include <memory>
#include <optional>

#include "router/cluster_view.h"
#include "router/outcome.h"

namespace pgquorum::router {

class OutcomeReceiver {
 public:
  virtual ~OutcomeReceiver() = default;
  virtual void OnOutcome(const Outcome& outcome) = 0;
};

class OutcomeResolver {
 public:
  OutcomeResolver(Platform& platform, ClusterView& view);
  ~OutcomeResolver();

  // EndTurn() calls the receiver once, with kUnknown after router_queue_timeout.
  void Ask(OutcomeReceiver& receiver, const CommitTracker& tracker, Unanswered unanswered);
  void Withdraw(const OutcomeReceiver& receiver);
  void EndTurn();

 private:
  class Link;
  struct Case {
    OutcomeReceiver* receiver = nullptr;
    CommitTracker tracker;
    Unanswered unanswered;
    int64_t deadline_ms = 0;
    std::optional<std::size_t> asked_as = {};  // its place in the batch under way
    std::optional<Outcome> outcome = {};
  };

  bool IsOfUse(const Link& link, const ControlLink* primary) const;
  void SendQuestions();
  void TakeFindings();
  void Deliver();

  Platform& platform_;
  ClusterView& view_;
  std::list<Case> cases_;       // at most one for each client
  std::list<Case> decided_;     // within Deliver()
  std::unique_ptr<Link> link_;  // only while there are cases
  int64_t ask_ms_ = 0;          // not before
};

}  // namespace pgquorum::router

#include "base/pure.h"
