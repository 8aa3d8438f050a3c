#include "bgworkers/consensus/tasks/discarded_commits.h"

#include <chrono>
#include <filesystem>

#include "bgworkers/consensus/task.h"

namespace pgquorum::consensus {
namespace {

class DiscardedCommitsTask final : public Task {
 public:
  failover::TimeNs Step(const NodeState& state, TaskHost& host) override {
    // Every rewind restarts the worker, so one look at the disk is enough.
    if (!looked_) {
      looked_ = true;
      FindNewest(host.state_directory());
    }
    const bool recent = !directory_.empty() && Clock::now() - written_ < kReportedFor;
    host.Gossip(kDiscardedCommitsTopic,
                recent ? "see system.lost_transactions there; the WAL is in " + directory_ : "");
    return recent ? state.Now() + kCheckInterval : failover::kNever;
  }

 private:
  using Clock = std::filesystem::file_time_type::clock;

  static constexpr std::chrono::hours kReportedFor{1};
  static constexpr failover::TimeNs kCheckInterval = 10'000 * failover::kMs;

  void FindNewest(const std::string& state_directory) {
    std::error_code error;
    for (std::filesystem::directory_iterator entry(state_directory + "/abandoned", error), end;
         !error && entry != end; entry.increment(error)) {
      std::error_code missing;
      const Clock::time_point written = last_write_time(entry->path() / "commits", missing);
      if (!missing && written > written_) {
        written_ = written;
        directory_ = entry->path();
      }
    }
  }

  bool looked_ = false;
  std::string directory_;
  Clock::time_point written_ = Clock::time_point::min();
};

const RegisteredTask<DiscardedCommitsTask> kDiscardedCommitsTask;

}  // namespace
}  // namespace pgquorum::consensus
