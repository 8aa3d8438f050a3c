// Finds the outcomes of lost requests.
#pragma once

#include <list>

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
  OutcomeResolver(Platform& /*platform*/, ClusterView& /*view*/) {}

  void Ask(OutcomeReceiver& receiver, const CommitTracker& /*tracker*/,
           const Unanswered& /*lost*/) {
    waiting_.push_back(&receiver);
  }
  void Withdraw(const OutcomeReceiver& receiver) { std::erase(waiting_, &receiver); }
  void EndTurn() {
    while (!waiting_.empty()) {
      OutcomeReceiver* receiver = waiting_.front();
      waiting_.pop_front();
      receiver->OnOutcome({});
    }
  }

 private:
  std::list<OutcomeReceiver*> waiting_;
};

}  // namespace pgquorum::router

#include "base/pure.h"
