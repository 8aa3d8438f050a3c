// Both ends of a major upgrade's hand-over of the configuration (cluster/upgrade/inheritance.h).
#include "bgworkers/consensus/order_support.h"
#include "cluster/upgrade/inheritance.h"

#include <utility>

#include "base/storage/checked_file.h"
#include "bgworkers/consensus/task.h"

namespace pgquorum::consensus {
namespace {

class InheritanceTask : public Task {
 public:
  failover::TimeNs Step(const NodeState& state, TaskHost& host) override {
    if (directory_.empty()) {
      directory_ = host.state_directory() + "/";
      former_ = Load();
    }
    if (!former_.ok() || finished_) {
      return failover::kNever;
    }
    if (state.current && !proposing_ && state.Now() >= retry_at_) {
      if (const auto next = upgrade::NextInherited(former_.value(), state.cluster)) {
        proposing_ = true;
        host.Propose(*next, [this, now = state.Now()](const Status& status) {
          proposing_ = false;
          retry_at_ = status.ok() ? 0 : now + kRetry;
          if (!status.ok() && std::exchange(refusal_, status.message()) != status.message()) {
            LogLine("a part of the former cluster's configuration is not taken over yet: " +
                    refusal_);
          }
        });
      } else if (upgrade::HasInheritedAll(former_.value(), state.cluster)) {
        finished_ = identity::RemoveFileDurably(directory_ + upgrade::kInheritedFile).ok();
      }
    }
    return state.Now() + (proposing_ ? kRetry / 50 : kRetry);
  }

  Outcome Export(const NodeState& state) const {
    if (directory_.empty() || !state.current) {
      return std::nullopt;
    }
    const Status written =
        identity::WriteFileDurably(directory_ + upgrade::kExportedFile, state.cluster.Snapshot());
    return written.ok() ? Outcome(std::string()) : Outcome(written);
  }

  Outcome AwaitCommonPart(const NodeState& state) const {
    if (upgrade::HasInheritedCommonPart(state.cluster)) {
      return std::string();
    }
    return former_.ok() ? Outcome() : Outcome(former_.status());
  }

 private:
  static constexpr failover::TimeNs kRetry = 500 * failover::kMs;

  Result<failover::ClusterState> Load() const {
    const std::string path = directory_ + upgrade::kInheritedFile;
    const Result<std::string> bytes = identity::ReadCheckedFile(path, upgrade::kMaxSnapshotBytes);
    Result<failover::ClusterState> former =
        bytes.ok() ? failover::ClusterState::Restore(bytes.value()) : bytes.status();
    if (!former.ok() && identity::FileExists(path)) {
      LogLine("could not take over the former cluster's configuration from \"" + path +
              "\": " + former.status().message() + " (see docs/runbooks/damaged-file.md)");
    }
    return former;
  }

  std::string directory_;
  std::string refusal_;
  Result<failover::ClusterState> former_ = failover::ClusterState();
  bool proposing_ = false;
  bool finished_ = false;
  failover::TimeNs retry_at_ = 0;
};

template <Outcome (InheritanceTask::*kPoll)(const NodeState&) const>
Result<CommandPlan> AskInheritanceTask(const FunctionCall& /*call*/, const NodeState& /*state*/) {
  CommandPlan plan;
  plan.completion = [](const NodeState& now) { return (TaskOf<InheritanceTask>().*kPoll)(now); };
  return plan;
}

const RegisteredTask<InheritanceTask> kInheritanceTask;
const RegisteredCommand kExportState("export_state", AskInheritanceTask<&InheritanceTask::Export>);
const RegisteredCommand kAwaitInheritance("await_inheritance",
                                          AskInheritanceTask<&InheritanceTask::AwaitCommonPart>);

}  // namespace
}  // namespace pgquorum::consensus
