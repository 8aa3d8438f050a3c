// Runs pgquorum-vip (cluster/virtual_ip/protocol.h) and tells it when this node's lease ends.
// Standbys run it too, so that its problems show before a failover. Each address has a process of
// its own, so that one that fails takes no other away.
#include <algorithm>
#include <filesystem>
#include <map>
#include <optional>
#include <set>
#include <utility>

#include "base/runtime/child_process.h"
#include "bgworkers/consensus/local_server.h"
#include "bgworkers/consensus/order_support.h"
#include "bgworkers/consensus/registry.h"
#include "cluster/failover/virtual_ip_state.h"
#include "cluster/virtual_ip/addresses.h"
#include "cluster/virtual_ip/protocol.h"
#include "pgcommon/pg.h"

extern "C" {
#include "miscadmin.h"
}

namespace pgquorum::consensus {
namespace {

using failover::kHoldingState;
using failover::kReadyState;
using failover::kVirtualIpTopic;

constexpr failover::TimeNs kVirtualIpInterval = 1000 * failover::kMs;

class VirtualIpProgram {
 public:
  explicit VirtualIpProgram(virtual_ip::Address address) : address_(std::move(address)) {}
  // The program outlives the worker for a moment, to remove the address.
  ~VirtualIpProgram() { child_.Release(); }
  VirtualIpProgram(const VirtualIpProgram&) = delete;
  VirtualIpProgram& operator=(const VirtualIpProgram&) = delete;

  // Without a deadline the program is told to end.
  void Step(std::optional<failover::TimeNs> deadline, failover::TimeNs now) {
    deadline_ = deadline;
    if (deadline && !running() && now >= start_at_) {
      Start(now);
    }
    // Each poll sends the deadline.
    if (std::optional<ChildResult> result = child_.Poll()) {
      result->output = result->errors;
      SetState(result->ok() ? ""
                            : virtual_ip::kProgram + (" has ended with " + result->Describe()));
    } else if (std::exchange(answered_, false) || !running()) {
      silent_since_ = 0;
    } else if (silent_since_ == 0) {
      silent_since_ = now;
    } else if (now - silent_since_ > kAnswerTimeout) {
      child_.Kill();
      SetState(virtual_ip::kProgram + std::string(" does not answer"));
    }
  }

  bool running() const { return child_.running(); }
  bool holding() const { return state_ == kHoldingState; }
  // As in the gossip; empty: not known yet.
  const std::string& state() const { return listen_problem_.empty() ? state_ : listen_problem_; }

 private:
  static constexpr failover::TimeNs kAnswerTimeout = 10'000 * failover::kMs;

  void Start(failover::TimeNs now) {
    start_at_ = now + kVirtualIpInterval;
    silent_since_ = 0;
    if (!virtual_ip::ListensOn(SettingInForce("listen_addresses"), address_)) {
      listen_problem_ =
          "the server does not listen on " + address_.Text() + "; set listen_addresses to '*'";
    }
    ChildCommand command{
        {std::filesystem::path(my_exec_path).replace_filename(virtual_ip::kProgram),
         address_.Text()}};
    command.timeout.reset();
    command.death_signal = 0;
    command.output = ChildCommand::Output::kSeparate;
    command.more_input = [this] {
      return deadline_ ? std::to_string(*deadline_ / failover::kMs) + "\n" : "";
    };
    command.on_output = [this](std::string_view answers) {
      answered_ = true;
      SetState(answers.back() == virtual_ip::kHolding ? kHoldingState : kReadyState);
      return true;
    };
    if (const Status started = child_.Start(std::move(command)); !started.ok()) {
      SetState(started.message());
    }
  }

  void SetState(std::string_view state) {
    if (std::exchange(state_, state) != state && !state.empty()) {
      LogLine("virtual IP address " + address_.Text() + ": " + state_);
    }
  }

  virtual_ip::Address address_;
  std::optional<failover::TimeNs> deadline_;
  failover::TimeNs start_at_ = 0;
  failover::TimeNs silent_since_ = 0;
  bool answered_ = false;
  std::string state_;
  std::string listen_problem_;
  ChildProcess child_;
};

class VirtualIpTask final : public Task {
 public:
  failover::TimeNs Step(const NodeState& state, TaskHost& host) override {
    const bool may_hold = MayHoldVirtualIp(state.cluster, state.self);
    FollowSetting(may_hold ? state.cluster.settings().virtual_ip : "");
    const LocalServer& server = host.server();
    const failover::Appointment& appointment = state.cluster.appointment();
    const bool primary = appointment.node == state.self && appointment.settled &&
                         server.facts().pg == failover::PgState::kPrimary && !server.stopping();
    const failover::TimeNs deadline = primary ? server.lease_deadline() : 0;

    bool changing = false;
    std::optional<std::string> worst;
    for (auto& [address, program] : programs_) {
      const bool wanted = wanted_.contains(address);
      program.Step(wanted ? std::optional(deadline) : std::nullopt, state.Now());
      changing = changing || (program.running() && (!wanted || primary != program.holding()));
      if (wanted && (!worst || Severity(program.state()) > Severity(*worst))) {
        worst = program.state();
      }
    }
    std::erase_if(programs_, [this](const auto& entry) {
      return !entry.second.running() && !wanted_.contains(entry.first);
    });
    host.Gossip(kVirtualIpTopic, worst.value_or(""));
    if (programs_.empty()) {
      return failover::kNever;
    }
    // Twice for each renewal of the lease.
    const failover::TimeNs calm = primary ? state.cluster.settings().lease_duration / 8 : INT64_MAX;
    return state.Now() + std::min(calm, changing ? kChangePoll : kVirtualIpInterval);
  }

 private:
  static constexpr failover::TimeNs kChangePoll = 50 * failover::kMs;

  static int Severity(std::string_view state) {
    return state == kHoldingState ? 0 : state == kReadyState ? 1 : state.empty() ? 2 : 3;
  }

  void FollowSetting(const std::string& list) {
    if (std::exchange(list_, list) == list) {
      return;
    }
    wanted_.clear();
    if (const auto addresses = virtual_ip::ParseAddresses(list); addresses.ok()) {
      for (const virtual_ip::Address& address : addresses.value()) {
        wanted_.insert(address.bytes);
        programs_.try_emplace(address.bytes, address);
      }
    }
  }

  std::string list_;
  std::set<std::string> wanted_;
  std::map<std::string, VirtualIpProgram> programs_;  // also those that are ending
};

void VirtualIpRows(const FunctionCall& /*call*/, const NodeState& state, shared::RowWriter& rows) {
  for (const auto& [id, member] : state.cluster.members()) {
    if (MayHoldVirtualIp(state.cluster, id)) {
      const failover::NodeReport* report = state.FreshReport(id);
      const std::string problem = report != nullptr ? VirtualIpProblem(state.cluster, *report) : "";
      const std::string_view said = state.Gossip(id, kVirtualIpTopic);
      rows.Text(member.info.name);
      rows.Text(!problem.empty() ? "failed" : said.empty() ? "unknown" : said);
      rows.TextOrNull(problem);
      rows.EndRow();
    }
  }
}

const RegisteredTask<VirtualIpTask> kVirtualIpTask;
const RegisteredView kVirtualIpView("virtual_ip", VirtualIpRows);

}  // namespace
}  // namespace pgquorum::consensus
