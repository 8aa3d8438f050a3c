// What a file in tasks/ needs to do periodic work in the consensus worker
// (docs/internals/extending.md).
//
// Tasks run in the worker's main loop: they must not block, and call PostgreSQL only through
// postgres/postgres_guard.h.
#pragma once

#include <functional>
#include <memory>
#include <string>
#include <vector>

#include "bgworkers/consensus/registry.h"
#include "cluster/identity/identity.h"
#include "pgcommon/shared_state.h"

namespace pgquorum::consensus {

class LocalServer;

// The main loop turns at least this often.
inline constexpr failover::TimeNs kCalmInterval = 100 * failover::kMs;

// What a task may have the node do.
class TaskHost {
 public:
  using Done = std::function<void(const Status&)>;

  // The entry is applied at most once. `done` is called once, possibly before this returns; after
  // SQLSTATE 08007 the entry may still take effect.
  virtual void Propose(const failover::Command& command, Done done) = 0;
  // The same with an entry in the audit log, for a change that people should be able to trace.
  virtual void ProposeAudited(const std::string& action, const failover::Change& change,
                              const failover::Command& command, Done done) = 0;
  // Tells all peers with every status report, also without a quorum. At most 1024 bytes; an empty
  // value ends it.
  virtual void Gossip(const std::string& topic, std::string value) = 0;
  // Starts or ends one reason to refuse clients that are no administrators.
  virtual void RefuseClients(shared::Refusal reason, bool refuse) = 0;
  // Restarts the server in an orderly way; a Raft leader hands over first.
  virtual void ObeyRestart(const std::string& by) = 0;

  virtual LocalServer& server() = 0;
  virtual transport::Transport& peer_transport() = 0;
  virtual raft::Host& raft_host() = 0;
  virtual const identity::NodeIdentity& node_identity() const = 0;
  virtual const std::string& state_directory() const = 0;

 protected:
  ~TaskHost() = default;
};

class Task {
 public:
  virtual ~Task() = default;

  // Called when the time that it last returned has come, and after every applied Raft entry, but
  // not before the node knows its cluster. Returns the time of the next call. One that is more than
  // kCalmInterval away does not wake the worker, and so may be late by that much.
  virtual failover::TimeNs Step(const NodeState& state, TaskHost& host) = 0;

  // Answers a peer's Transport::Forward(); nullopt if the request is not this task's. `caller` is
  // the name in its certificate, and empty without TLS.
  virtual Outcome Answer(const NodeState& /*state*/, const std::string& /*caller*/,
                         const std::string& /*request*/) {
    return std::nullopt;
  }

  // For a command that has given the task work: Step() follows in the same turn.
  void StepSoon() { step_soon_ = true; }

 private:
  friend class TaskRunner;

  bool step_soon_ = false;
};

// The worker's one instance, for the commands and views that belong to the task.
template <typename T>
T& TaskOf() {
  static T task;
  return task;
}

// A constant of this type at namespace scope registers a task when the library is loaded.
class TaskRegistration {
 public:
  TaskRegistration(const TaskRegistration&) = delete;
  TaskRegistration& operator=(const TaskRegistration&) = delete;

 protected:
  using Getter = Task&();
  explicit TaskRegistration(Getter* get) noexcept : get_(get), next_(first_) { first_ = this; }

 private:
  friend class TaskRunner;

  static inline const TaskRegistration* first_ = nullptr;
  Getter* get_;
  const TaskRegistration* next_;
};

template <typename T>
class RegisteredTask : public TaskRegistration {
 public:
  RegisteredTask() noexcept : TaskRegistration([]() -> Task& { return TaskOf<T>(); }) {}
};

class TaskRunner {
 public:
  TaskRunner();

  // Steps the tasks that are due. Returns when the next one needs a turn of its own.
  failover::TimeNs Run(const NodeState& state, TaskHost& host);

  Outcome Answer(const NodeState& state, const std::string& caller, const std::string& request) {
    for (const Entry& entry : entries_) {
      if (Outcome outcome = entry.task->Answer(state, caller, request)) {
        return outcome;
      }
    }
    return std::nullopt;
  }

 private:
  struct Entry {
    Task* task = nullptr;
    failover::TimeNs due = 0;
    bool punctual = false;
    uint64_t seen_index = 0;
  };

  std::vector<Entry> entries_;
};

}  // namespace pgquorum::consensus
