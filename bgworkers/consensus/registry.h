// What a file in commands/ or views/ needs to add an SQL function (docs/internals/extending.md).
//
// Handlers run in the consensus worker's main loop: they must not block or call PostgreSQL.
#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <string_view>

#include "base/status.h"
#include "cluster/failover/cluster_state.h"
#include "cluster/failover/coordinator.h"
#include "pgcommon/row_codec.h"
#include "pgcommon/shared_state.h"

namespace pgquorum::raft {
class Host;
struct HostStatus;
}  // namespace pgquorum::raft
namespace pgquorum::transport {
class Transport;
}

namespace pgquorum::consensus {

class FunctionCall;

// What this node knows now. Valid only during the call that receives it.
struct NodeState {
  const failover::ClusterState& cluster;
  const failover::PeerViews& peers;
  failover::NodeId self;
  // Since this worker started, `cluster` has reached what a leader had committed. Before that it
  // may be arbitrarily old.
  bool current = false;
  std::shared_ptr<const raft::HostStatus> raft;
  failover::Voters raft_voters;
  const transport::Transport* transport = nullptr;

  bool IsLeader() const;
  // This node hears from more than that share of Raft's voters, itself included.
  bool HasQuorum(double share = 0.5) const;
  // The node is the primary or receives its WAL, and is not leaving.
  bool IsWorkingCopy(failover::NodeId node) const;
  // Working copies beyond the replication factor; negative if some are missing.
  int64_t SpareCopies() const;

  // The time of this node's own report, which every turn of the main loop renews.
  failover::TimeNs Now() const;
  const failover::PeerView* FindPeer(failover::NodeId node) const;
  // Null unless the node answers.
  const failover::NodeReport* FreshReport(failover::NodeId node) const;
  // What the node says on a topic (TaskHost::Gossip); empty unless the node answers.
  std::string_view Gossip(failover::NodeId node, const std::string& topic) const;
  // The member that an argument names: 22004 without a name, 22023 for an unknown one.
  Result<const failover::Member*> NamedMember(const FunctionCall& call,
                                              const std::string& argument) const;
};

// One call of an SQL function. An argument that is NULL or not declared is nullopt.
class FunctionCall {
 public:
  FunctionCall(std::string_view user, std::string_view encoded_arguments);

  const std::string& user() const { return user_; }
  std::optional<std::string> Text(const std::string& name) const;
  std::optional<bool> Bool(const std::string& name) const;
  // Also intervals (milliseconds) and timestamps (microseconds since 1970).
  std::optional<int64_t> Integer(const std::string& name) const;
  const std::map<std::string, std::string>& arguments() const { return arguments_; }

 private:
  std::string user_;
  std::map<std::string, std::string> arguments_;
};

FunctionCall CallOf(const shared::RequestArguments& request);

// The function's result as text (empty: NULL or void), its error, or nullopt to keep waiting.
using Outcome = std::optional<Result<std::string>>;
using Completion = std::function<Outcome(const NodeState&)>;

struct CommandPlan {
  // Proposed to Raft exactly once. If the state machine refuses it, the call fails.
  std::optional<failover::Command> entry;
  // Polled after `entry` is applied, until it has an outcome or the caller stops waiting.
  Completion completion = [](const NodeState&) { return Outcome(std::string()); };
  // What the call would do: its result with dry_run, which checks `entry` and changes nothing.
  std::string summary = {};
  // For the audit log, which cannot read the values of records.
  failover::Change change = {};
  // Whether this server is about to stop when `completion` has its outcome: the caller then gets
  // the answer first.
  std::function<bool(const NodeState&)> ends_session = {};
};

using CommandHandler = Result<CommandPlan>(const FunctionCall&, const NodeState&);
// May run more than once for one query.
using RowProvider = void(const FunctionCall&, const NodeState&, shared::RowWriter&);

// A constant of this type at namespace scope registers a handler when the library is loaded.
template <typename Handler>
class Registration {
 public:
  Registration(const char* function, Handler* handler) noexcept
      : function_(function), handler_(handler), next_(first_) {
    PGQUORUM_CHECK(Find(function) == nullptr);
    first_ = this;
  }
  Registration(const Registration&) = delete;
  Registration& operator=(const Registration&) = delete;

  static Handler* Find(std::string_view function) {
    for (const Registration* entry = first_; entry != nullptr; entry = entry->next_) {
      if (function == entry->function_) {
        return entry->handler_;
      }
    }
    return nullptr;
  }

 private:
  static inline const Registration* first_ = nullptr;
  const char* function_;
  Handler* handler_;
  const Registration* next_;
};

using RegisteredCommand = Registration<CommandHandler>;
using RegisteredView = Registration<RowProvider>;

}  // namespace pgquorum::consensus
