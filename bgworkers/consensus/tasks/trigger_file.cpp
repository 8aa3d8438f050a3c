// pgquorum.trigger_file: its creation asks the cluster to make this node the primary.
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>

#include "bgworkers/consensus/order_support.h"
#include "bgworkers/consensus/postgres/postgres_config.h"
#include "bgworkers/consensus/wall_clock.h"
#include "base/storage/files.h"

namespace pgquorum::consensus {
namespace {

using failover::TimeNs;

class TriggerFileTask : public Task {
 public:
  TimeNs Step(const NodeState& state, TaskHost& host) override {
    ReportOutcome(state);
    const std::string path = SettingInForce("pgquorum.trigger_file");
    struct stat file = {};
    if (!path.empty() && lstat(path.c_str(), &file) == 0) {
      const int64_t touched_us = file.st_mtim.tv_sec * 1'000'000 + file.st_mtim.tv_nsec / 1000;
      if (touched_us != judged_us_ && state.current) {
        judged_us_ = touched_us;
        const std::string why_not = Consume(path, S_ISREG(file.st_mode));
        if (why_not.empty()) {
          Ask(state, host);
        } else {
          LogLine("ignoring trigger file \"" + path + "\": " + why_not);
        }
      }
    }
    return state.Now() + (path.empty() ? kLookAtSetting : kLookAtFile);
  }

 private:
  static constexpr TimeNs kLookAtSetting = 1000 * failover::kMs;
  static constexpr TimeNs kLookAtFile = 200 * failover::kMs;
  static constexpr int64_t kMaxAgeUs = 60'000'000;

  // A leftover, or a file that a base backup brought along, must not cause a failover. It is not
  // removed either: the setting may name the wrong file.
  std::string Consume(const std::string& path, bool regular) const {
    const int64_t now_us = UnixMicroseconds();
    if (!regular) {
      return "it is not a regular file";
    }
    if (judged_us_ < std::max(started_us_, now_us - kMaxAgeUs) || judged_us_ > now_us + kMaxAgeUs) {
      return "it is older than a minute or than this start; touch it again";
    }
    return unlink(path.c_str()) == 0 ? "" : "could not remove it: " + identity::ErrnoText(errno);
  }

  void Ask(const NodeState& state, TaskHost& host) {
    const Result<failover::RequestKind> kind = CheckTrigger(InputsOf(state));
    if (!kind.ok()) {
      return LogLine("trigger file: refused: " + kind.status().detail());
    }
    const std::string name = state.cluster.NameOf(state.self);
    const int64_t now_us = UnixMicroseconds();
    request_ = failover::RequestId(static_cast<uint64_t>(now_us) << 8 ^ state.self.value());
    LogLine("trigger file: asking to become the primary");
    host.ProposeAudited("trigger_file",
                        {.object = "primary",
                         .old_value = state.cluster.NameOf(state.cluster.appointment().node),
                         .new_value = name},
                        failover::RequestFailover{request_, kind.value(), state.self, false,
                                                  "the trigger file of " + name, now_us},
                        [](const Status& status) {
                          if (!status.ok()) {
                            LogLine("trigger file: " + status.ToString());
                          }
                        });
  }

  void ReportOutcome(const NodeState& state) {
    const failover::FailoverRequest* request = state.cluster.FindRequest(request_);
    if (request != nullptr && request->outcome != failover::RequestOutcome::kPending) {
      request_ = {};
      LogLine(request->outcome == failover::RequestOutcome::kDone
                  ? "trigger file: this node is the primary"
                  : "trigger file: failed: " + request->detail);
    }
  }

  int64_t started_us_ = UnixMicroseconds();
  int64_t judged_us_ = 0;  // modification time of the file that was last acted upon or ignored
  failover::RequestId request_;
};

const RegisteredTask<TriggerFileTask> kTriggerFileTask;

}  // namespace
}  // namespace pgquorum::consensus
