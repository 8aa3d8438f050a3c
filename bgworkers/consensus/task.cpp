#include "bgworkers/consensus/task.h"

#include <algorithm>

namespace pgquorum::consensus {

TaskRunner::TaskRunner() {
  for (const TaskRegistration* it = TaskRegistration::first_; it != nullptr; it = it->next_) {
    entries_.push_back({&it->get_()});
  }
}

failover::TimeNs TaskRunner::Run(const NodeState& state, TaskHost& host) {
  failover::TimeNs next = failover::kNever;
  if (!state.cluster.created()) {
    return next;
  }
  const uint64_t index = state.cluster.applied_index();
  for (Entry& entry : entries_) {
    if (state.Now() >= entry.due || index != entry.seen_index) {
      entry.seen_index = index;
      entry.due = entry.task->Step(state, host);
    }
    next = std::min(next, entry.due);
  }
  return next;
}

}  // namespace pgquorum::consensus
