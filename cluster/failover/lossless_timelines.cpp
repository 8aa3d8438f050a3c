#include "cluster/failover/lossless_timelines.h"

#include "base/pure.h"

namespace pgquorum::failover {

LosslessTimelines ExtendLossless(LosslessTimelines known, const Appointment& appointment,
                                 const std::deque<HistoryEntry>& history) {
  const Timeline now = appointment.timeline;
  if (!appointment.settled || known.judged == now) {
    return known;
  }
  // It accepts loss, or follows a rule under which commits waited for no standby.
  if (appointment.wait_for_leases) {
    return {now, now};
  }
  for (auto entry = history.rbegin(); entry != history.rend(); ++entry) {
    if (entry->outcome == RequestOutcome::kDone && entry->timeline != now) {
      return {entry->timeline == known.judged ? known.since : entry->timeline, now};
    }
    if (entry->reason == Reason::kForced || entry->reason == Reason::kForceQuorum ||
        entry->reason == Reason::kRegionLost || IsPartnerNode(entry->from)) {
      return {now, now};
    }
  }
  // The cluster's first appointment has no entry.
  return {history.size() < ClusterState::kMaxHistory ? Timeline() : now, now};
}

}  // namespace pgquorum::failover
