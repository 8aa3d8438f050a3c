#include "bgworkers/consensus/task.h"

#include <algorithm>
#include <utility>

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
    if (std::exchange(entry.task->step_soon_, false) || state.Now() >= entry.due ||
        index != entry.seen_index) {
      entry.seen_index = index;
      entry.due = entry.task->Step(state, host);
      entry.punctual = entry.due <= state.Now() + kCalmInterval;
    }
    next = entry.punctual ? std::min(next, entry.due) : next;
  }
  return next;
}

}  // namespace pgquorum::consensus
