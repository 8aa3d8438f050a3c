// pgquorum.on_start, pgquorum.on_role_change and system.callbacks. The postmaster runs on_stop
// (extension/boot/stop_callback.h).
//
// A primary gives up its role only by a restart, so one start has at most three calls: on_start,
// the demotion that led to it, and a promotion. That is the bound of the queue.
#include <algorithm>
#include <cstdlib>
#include <vector>

#include "base/runtime/child_process.h"
#include "bgworkers/consensus/order_support.h"
#include "bgworkers/consensus/postgres/postgres_config.h"
#include "bgworkers/consensus/wall_clock.h"
#include "cluster/identity/callback_state.h"
#include "cluster/identity/identity.h"

namespace pgquorum::consensus {
namespace {

using failover::TimeNs;

std::string CallbackSetting(const std::string& name) {
  return SettingInForce(("pgquorum." + name).c_str());
}

class CallbackTask : public Task {
 public:
  TimeNs Step(const NodeState& state, TaskHost& host) override {
    const std::string file = host.state_directory() + "/" + identity::kCallbacksFile;
    const failover::NodeReport& own = OwnReport(state);
    if (told_.role.empty()) {
      Begin(file, own.boot.value(), host.node_identity().witness ? "witness" : "replica");
    }
    if (told_.role != "primary" && own.pg == failover::PgState::kPrimary && own.clients_admitted) {
      told_.role = "primary";
      Enqueue("on_role_change");
    }
    if (const std::optional<ChildResult> result = child_.Poll()) {
      Finish(*result);
    }
    told_.finished = next_ == calls_.size();
    Save(file, state.Now());  // first, so that the next start makes up for a call that is cut short
    if (!told_.finished && !child_.running()) {
      StartNext(state.cluster.name());
    }
    return state.Now() + (told_.finished ? kIdleInterval : kBusyInterval);
  }

  void WriteRows(shared::RowWriter& rows) const {
    for (const Call& call : calls_) {
      rows.Text(call.action);
      rows.Text(call.role);
      rows.Text(call.state);
      rows.Time(call.started_us);
      rows.Time(call.finished_us);
      if (call.exit_code < 0) {
        rows.Null();
      } else {
        rows.Number(call.exit_code);
      }
      rows.TextOrNull(call.detail);
      rows.EndRow();
    }
  }

 private:
  static constexpr TimeNs kIdleInterval = 1000 * failover::kMs;
  static constexpr TimeNs kBusyInterval = 20 * failover::kMs;

  struct Call {
    std::string action;
    std::string role;
    std::string program;
    const char* state = "pending";
    int64_t started_us = 0;
    int64_t finished_us = 0;
    int exit_code = -1;
    std::string detail = {};
  };

  void Begin(const std::string& file, uint64_t boot_id, const std::string& role) {
    if (const auto loaded = identity::Load<identity::CallbackState>(file); loaded.ok()) {
      saved_ = loaded.value();
    }
    const bool same_start = saved_.boot_id == boot_id;  // only the worker was restarted
    told_ = {boot_id, same_start ? saved_.role : role};
    if (!same_start) {
      Enqueue("on_start");
    }
    if (!saved_.finished || (!same_start && saved_.role == "primary")) {
      Enqueue("on_role_change");
    }
  }

  void Enqueue(const std::string& action) {
    if (std::string program = CallbackSetting(action); !program.empty()) {
      calls_.push_back({action, told_.role, std::move(program)});
    }
  }

  void Save(const std::string& file, TimeNs now) {
    const auto configured = [](const char* name) { return !CallbackSetting(name).empty(); };
    if (told_ == saved_ || now < save_at_ ||
        !(configured("on_start") || configured("on_role_change") || configured("on_stop"))) {
      return;
    }
    if (const Status saved = identity::Save(file, told_); !saved.ok()) {
      LogLine(saved.message());
      save_at_ = now + kIdleInterval;
      return;
    }
    saved_ = told_;
  }

  void StartNext(const std::string& cluster) {
    Call& call = calls_[next_];
    ChildCommand command = ChildCommand::Shell(identity::CallbackScript(call.program),
                                               {call.action, call.role, cluster});
    command.timeout = std::chrono::milliseconds(
        std::strtol(CallbackSetting("callback_timeout").c_str(), nullptr, 10));
    call.state = "running";
    call.started_us = UnixMicroseconds();
    if (const Status started = child_.Start(command); !started.ok()) {
      ChildResult result;
      result.ending = started.message();
      Finish(result);
    }
  }

  void Finish(const ChildResult& result) {
    Call& call = calls_[next_++];
    call.state = result.ok() ? "succeeded" : "failed";
    call.finished_us = UnixMicroseconds();
    call.exit_code = result.exit_code;
    call.detail = result.ending;
    // The output may show the command, which only superusers may read: it goes to the log alone.
    LogLine("callback " + call.action + " (" + call.role + ") " + call.state + ": " +
            result.Describe());
  }

  identity::CallbackState told_;
  identity::CallbackState saved_;
  TimeNs save_at_ = 0;  // when a write that has failed is tried again
  std::vector<Call> calls_;
  std::size_t next_ = 0;  // the first call that has not ended
  ChildProcess child_;
};

void CallbackRows(const FunctionCall& /*call*/, const NodeState& /*state*/,
                  shared::RowWriter& rows) {
  TaskOf<CallbackTask>().WriteRows(rows);
}

const RegisteredTask<CallbackTask> kCallbackTask;
const RegisteredView kCallbacksView("callbacks", CallbackRows);

}  // namespace
}  // namespace pgquorum::consensus
