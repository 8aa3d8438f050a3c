// From the appointment to its settling, or to the next revoke.
#include <algorithm>

#include "cluster/failover/bug.h"
#include "cluster/failover/coordinator.h"
#include "cluster/failover/coordinator_views.h"
#include "cluster/failover/login_evidence.h"

#include "base/pure.h"

namespace pgquorum::failover {
namespace {

// `successor` can get every acknowledged commit without a connection to the appointed node.
bool DoesWithoutAppointee(const CoordinatorInputs& in, const NodeReport& successor) {
  const Appointment& app = in.cluster.appointment();
  std::set<NodeId> others;
  for (const auto& [id, member] : in.cluster.members()) {
    const NodeReport* report = FreshReport(in, id);
    if (id != app.node && report != nullptr && report->whole) {
      others.insert(id);
    }
  }
  return in.cluster.RecruitedForAllRules(others) ||
         (app.fork && in.cluster.Effective(successor.history) >= app.fork);
}

}  // namespace

// Commits of an older rule may need no standby: then its primary must have pledged, or every lease
// that could have been granted before the revoke was committed must have ended.
bool Coordinator::LeasesOver(const In& in, Out& out) const {
  const Appointment& app = in.cluster.appointment();
  if (!app.wait_for_leases || PGQUORUM_FAILOVER_BUG(kNoLeaseWait)) {
    return true;
  }
  bool pledged = true;
  for (const Rule& rule : in.cluster.rules()) {
    const NodeReport* report = AnyReport(in, rule.primary);
    pledged = pledged && (rule.primary == app.node ||
                          (report != nullptr && report->pledge_epoch >= app.epoch));
  }
  const Settings& settings = in.cluster.settings();
  TimeNs over = epoch_since_ + in.cluster.longest_lease() + settings.clock_drift_margin;
  if (pledged || in.now >= over) {
    return true;
  }
  WakeAt(out, in.now, over);
  out.waiting_for = "the old primary's lease to end";
  return false;
}

void Coordinator::DoSettle(const In& in, Out& out) {
  const Appointment& app = in.cluster.appointment();
  const Rule& rule = in.cluster.rule();
  if (!app.boot) {
    out.waiting_for = "the first member to ask for resume";
    return;
  }
  const NodeReport* primary = AnyReport(in, app.node);
  bool marked = primary != nullptr && primary->boot == app.boot &&
                primary->marker.timeline == app.timeline && primary->list_epoch == app.epoch;
  uint32_t flushed = 0;
  for (NodeId node : rule.sync) {
    const NodeReport* report = AnyReport(in, node);
    bool counts = marked && report != nullptr && report->upstream == app.node &&
                  report->upstream_timeline == app.timeline &&
                  report->receive_timeline == app.timeline &&
                  report->receive_lsn >= primary->marker.lsn;
    flushed += counts ? 1 : 0;
  }
  bool barrier = marked && flushed >= rule.n;
  if (PGQUORUM_FAILOVER_BUG(kSettleWithoutBarrier)) {
    barrier = primary != nullptr && primary->boot == app.boot && primary->pg == PgState::kPrimary;
  }
  if (barrier) {
    if (LeasesOver(in, out)) {
      Propose(in, out, Settle{app.epoch, app.boot, app.timeline, in.wall_us});
    }
    return;
  }
  out.waiting_for = !marked ? in.cluster.NameOf(app.node) + " to promote and write its marker"
                            : "the marker's flush on " + std::to_string(rule.n) +
                                  " standbys, so far on " + std::to_string(flushed);
  WakeAt(out, in.now, appointed_since_ + in.cluster.settings().appointment_timeout);
  if (const Reason reason = WhyStuck(in); reason != Reason::kNone && MayAttemptFailover(in, out)) {
    Revoke revoke;
    revoke.current = in.cluster.highest_epoch();
    revoke.reason = reason;
    revoke.outage_began_us = in.wall_us;
    revoke.now_us = in.wall_us;
    Propose(in, out, revoke);
  }
}

// The appointment cannot pass its barrier, but another one could; kNone otherwise.
Reason Coordinator::WhyStuck(const In& in) const {
  const Settings& settings = in.cluster.settings();
  const TimeNs overdue_at = appointed_since_ + settings.appointment_timeout;
  if (in.now < overdue_at) {
    return Reason::kNone;
  }
  const Rule& rule = in.cluster.rule();
  const NodeReport* appointee = FreshReport(in, rule.primary);
  // A diverged node that waits for its repair is recruited, and appointed with, like any other.
  if (!EnoughAnswer(in, appointee == nullptr, /*with_diverged=*/true)) {
    return Reason::kNone;
  }
  const auto able = [&](NodeId node) { return CanStillFlush(in, node); };
  if (std::ranges::count_if(rule.sync, able) < rule.n) {
    return Reason::kAppointmentStuck;
  }
  if (appointee == nullptr || appointee->boot != in.cluster.appointment().boot ||
      !settings.automatic_failover || PGQUORUM_FAILOVER_BUG(kAppointeeStays)) {
    return Reason::kNone;
  }
  const std::vector<const NodeReport*> successors = ProvenSuccessors(in);
  const auto gets_in = [&](NodeId node) {
    return able(node) && (!LockedOut(in, node, rule.primary) || Streams(in, *AnyReport(in, node)));
  };
  if (std::ranges::count_if(rule.sync, gets_in) < rule.n) {
    const auto complete = [&in](const NodeReport* r) { return DoesWithoutAppointee(in, *r); };
    return std::ranges::any_of(successors, complete) ? Reason::kListenerDead : Reason::kNone;
  }
  // A promotion that has begun may take its time: the next one would take as long.
  const bool idle = appointee->pg == PgState::kStandby &&
                    (Obstructed(*appointee) || in.now >= overdue_at + settings.dead_voter_timeout);
  return idle && !successors.empty() ? Reason::kAppointmentStuck : Reason::kNone;
}

// A member that is being repaired does not answer, and is the more able afterwards: to supersede
// the appointment then would take the source away from it, and it might never end. Unless it takes
// longer than any voter may.
bool Coordinator::CanStillFlush(const In& in, NodeId node) const {
  const NodeReport* report = FreshReport(in, node);
  if (report != nullptr && report->repair == Repair::kNone) {
    return true;
  }
  const NodeReport* last = AnyReport(in, node);
  bool repairs =
      last != nullptr && last->repair != Repair::kNone && last->repair != Repair::kQuarantined;
  const Settings& settings = in.cluster.settings();
  TimeNs may_begin = appointed_since_ + settings.appointment_timeout;
  return repairs && in.now < may_begin + settings.dead_voter_timeout;
}

}  // namespace pgquorum::failover
