// system.failover_verification: this node's checks of the last change of the primary that it saw.
#include "bgworkers/consensus/order_support.h"
#include "cluster/policy/verification_policy.h"

namespace pgquorum::consensus {
namespace {

using failover::TimeNs;

class VerificationTask : public Task {
 public:
  TimeNs Step(const NodeState& state, TaskHost& /*host*/) override {
    const failover::ClusterState& cluster = state.cluster;
    if (!state.current || cluster.history().empty()) {
      return state.current ? failover::kNever : state.Now() + kOrderPoll;
    }
    const failover::HistoryEntry& last = cluster.history().back();
    const bool done = last.outcome == failover::RequestOutcome::kDone && cluster.IsPrimaryCluster();
    const failover::Epoch settled = done ? last.epoch : failover::Epoch();
    if (const auto before = std::exchange(settled_, settled); before && before != settled) {
      began_ = state.Now();
      results_.assign(done ? std::tuple_size_v<FailoverChecks> : 0, {});
    }
    return Verify(state) ? failover::kNever : state.Now() + kOrderPoll;
  }

  void WriteRows(shared::RowWriter& rows) const {
    for (const CheckResult& result : results_) {
      rows.Number(settled_->number);
      rows.Text(result.check.name);
      rows.Text(!result.took ? "pending" : result.check.problem.empty() ? "passed" : "failed");
      rows.TextOrNull(result.took ? std::to_string(*result.took / failover::kMs) : "");
      rows.TextOrNull(result.check.problem);
      rows.EndRow();
    }
  }

 private:
  static constexpr TimeNs kTimeout = 10'000 * failover::kMs;

  struct CheckResult {
    FailoverCheck check;
    std::optional<TimeNs> took;  // until it passed or timed out
  };

  // True if no check is pending.
  bool Verify(const NodeState& state) {
    bool finished = true;
    const TimeNs elapsed = state.Now() - began_;
    for (std::size_t i = 0; i < results_.size(); ++i) {
      auto& [check, took] = results_[i];
      if (took) {
        continue;
      }
      check = VerifyFailover(InputsOf(state))[i];
      if (check.problem.empty()) {
        took = elapsed;
      } else if (elapsed >= kTimeout) {
        took = elapsed;
        LogLine("the verification of the failover has failed: " + check.problem);
      }
      finished = finished && took;
    }
    return finished;
  }

  std::optional<failover::Epoch> settled_;  // zero while this cluster has no primary
  TimeNs began_ = 0;
  std::vector<CheckResult> results_;
};

void VerificationRows(const FunctionCall& /*call*/, const NodeState& /*state*/,
                      shared::RowWriter& rows) {
  TaskOf<VerificationTask>().WriteRows(rows);
}

const RegisteredTask<VerificationTask> kVerificationTask;
const RegisteredView kVerificationView("failover_verification", VerificationRows);

}  // namespace
}  // namespace pgquorum::consensus
