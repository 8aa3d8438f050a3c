// This node's flashback servers: restored copies that sessions read (sql/cluster/flashback.sql).
#include <algorithm>
#include <list>

#include "bgworkers/consensus/backup_gossip.h"
#include "bgworkers/consensus/backup_process.h"
#include "bgworkers/consensus/order_support.h"
#include "bgworkers/consensus/wall_clock.h"

namespace pgquorum::consensus {
namespace {

class FlashbackTask : public Task {
 public:
  failover::TimeNs Step(const NodeState& state, TaskHost& host) override {
    const std::optional<backup::Repository> repository =
        backup::ReadRepository(state.cluster.records());
    for (Server& server : servers_) {
      if (!server.started && repository) {
        backup::WorkOrder order =
            NewWorkOrder(backup::WorkOrder::Action::kFlashback, *repository, state, host);
        order.target = server.target;
        server.process.Start(order);
        server.started = true;
      }
      if (const std::optional<backup::WorkReport> ended = server.process.Poll()) {
        server.report = *ended;
      } else if (server.process.running() && !server.ready()) {
        server.report = server.process.Peek();
        server.used_us = UnixMicroseconds();
      }
      if (!repository || UnixMicroseconds() - server.used_us > kIdleUs) {
        Close(server);
      }
    }
    servers_.remove_if(
        [](const Server& server) { return server.closing && !server.process.running(); });
    return servers_.empty() ? failover::kNever : state.Now() + kOrderPoll;
  }

  Status Open(const std::string& target, const std::string& user) {
    if (Server* server = Find(target); server != nullptr && !server->failed()) {
      server->used_us = UnixMicroseconds();
      return Status::Ok();
    }
    // The newest failure stays, for the session that waits for it.
    const auto failed = std::ranges::count_if(servers_, &Server::failed);
    servers_.remove_if([&](const Server& one) {
      return one.failed() && (one.target == target || failed > kMaxServers);
    });
    if (std::ranges::count_if(servers_, [](const Server& one) { return !one.failed(); }) >=
        kMaxServers) {
      return Status::Error("53400", "this node runs too many flashback servers")
          .WithDetail("The limit is " + std::to_string(kMaxServers) + ".")
          .WithHint("See system.flashback_servers, and system.flashback_close().");
    }
    servers_.emplace_back(target, user, FreeName());
    StepSoon();
    return Status::Ok();
  }

  // All, if `target` is empty.
  void Close(const std::string& target) {
    for (Server& server : servers_) {
      if (target.empty() || server.target == target) {
        Close(server);
      }
    }
  }

  bool AnyIsClosing() const { return std::ranges::any_of(servers_, &Server::closing); }

  void WriteRows(shared::RowWriter& rows) const {
    for (const Server& server : servers_) {
      rows.Text(server.target);
      rows.Text(server.closing    ? "closing"
                : server.failed() ? "failed"
                : server.ready()  ? "ready"
                                  : "starting");
      rows.TextOrNull(server.report.phase);
      rows.Number(server.report.percent);
      rows.Text(server.user);
      rows.Time(server.used_us);
      rows.TextOrNull(server.ready() ? server.report.result : "");
      rows.TextOrNull(server.report.error);
      rows.TextOrNull(server.report.sqlstate);
      rows.TextOrNull(server.report.recovered_to);
      rows.EndRow();
    }
  }

  void WritePeriods(shared::RowWriter& rows) const {
    for (const Server& server : servers_) {
      if (server.ready() && !server.closing && server.report.unchanged_until_us != 0) {
        rows.Text(server.target);
        rows.Time(server.report.unchanged_until_us);
        rows.EndRow();
      }
    }
  }

 private:
  static constexpr std::ptrdiff_t kMaxServers = 2;
  static constexpr int64_t kIdleUs = 3600 * backup::kSecondUs;

  struct Server {
    Server(std::string its_target, std::string its_user, const std::string& its_name)
        : target(std::move(its_target)),
          user(std::move(its_user)),
          name(its_name),
          process(its_name) {}

    bool failed() const { return !report.error.empty(); }
    bool ready() const { return !failed() && report.phase == backup::kFlashbackReady; }

    std::string target;
    std::string user;
    std::string name;
    BackupProcess process;
    backup::WorkReport report;
    int64_t used_us = UnixMicroseconds();
    bool started = false;
    bool closing = false;
  };

  static void Close(Server& server) {
    server.started = true;
    if (!std::exchange(server.closing, true)) {
      server.process.Interrupt();
    }
  }

  Server* Find(const std::string& target) {
    const auto found = std::ranges::find_if(
        servers_, [&](const Server& server) { return server.target == target && !server.closing; });
    return found == servers_.end() ? nullptr : &*found;
  }

  std::string FreeName() const {
    for (int number = 1;; ++number) {
      std::string name = "flashback" + std::to_string(number);
      if (std::ranges::find(servers_, name, &Server::name) == servers_.end()) {
        return name;
      }
    }
  }

  std::list<Server> servers_;
};

Result<CommandPlan> FlashbackStart(const FunctionCall& call, const NodeState& state) {
  const Status opened =
      backup::ReadRepository(state.cluster.records())
          ? TaskOf<FlashbackTask>().Open(call.Text("target").value_or(""), call.user())
          : NoBackupRepository();
  return opened.ok() ? Result<CommandPlan>(CommandPlan{}) : opened;
}

Result<CommandPlan> FlashbackStop(const FunctionCall& call, const NodeState& /*state*/) {
  TaskOf<FlashbackTask>().Close(call.Text("target").value_or(""));
  return CommandPlan{std::nullopt, [](const NodeState&) {
                       return TaskOf<FlashbackTask>().AnyIsClosing() ? std::nullopt
                                                                     : Outcome(std::string());
                     }};
}

void FlashbackRows(const FunctionCall& /*call*/, const NodeState& /*state*/,
                   shared::RowWriter& rows) {
  TaskOf<FlashbackTask>().WriteRows(rows);
}

void FlashbackPeriodRows(const FunctionCall& /*call*/, const NodeState& /*state*/,
                         shared::RowWriter& rows) {
  TaskOf<FlashbackTask>().WritePeriods(rows);
}

const RegisteredTask<FlashbackTask> kFlashbackTask;
const RegisteredCommand kFlashbackStart("flashback_start", FlashbackStart);
const RegisteredCommand kFlashbackStop("flashback_stop", FlashbackStop);
const RegisteredView kFlashbackServersView("flashback_servers", FlashbackRows);
const RegisteredView kFlashbackPeriodsView("flashback_periods", FlashbackPeriodRows);

}  // namespace
}  // namespace pgquorum::consensus
