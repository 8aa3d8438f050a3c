#include "base/sim/defects.h"
#include "cluster/failover/bug.h"
#include "cluster/failover/pair_sim/world.h"
#include "cluster/failover/sim/bugs.h"

namespace pgquorum::failover::pair_sim {
namespace {

#ifdef PGQUORUM_FAILOVER_BUGS
constexpr pgquorum::sim::CoreDefect<Bug> kPolicyDefects[] = {
    {"demoted-appoints", Bug::kDemotedAppoints},
    {"shared-timelines", Bug::kSharedTimelines},
    {"abandoned-timeline-counts", Bug::kAbandonedTimelineCounts},
    {"demote-without-recruit", Bug::kDemoteWithoutRecruit},
    {"promote-without-tail", Bug::kPromoteWithoutTail},
    {"undo-on-timeout", Bug::kUndoOnTimeout},
    {"force-beside-writer", Bug::kForceBesideWriter},
    {"deposed-follows", Bug::kDeposedFollows},
    {"resume-unasked", Bug::kResumeUnasked},
    {"loss-not-kept", Bug::kLossNotKept},
};
#else
constexpr std::span<const pgquorum::sim::CoreDefect<Bug> > kPolicyDefects;
#endif
constexpr pgquorum::sim::WorldDefect<WorldBugs> kServerDefects[] = {
    {"unconfirmed-sent", [](WorldBugs& bugs) { bugs.unconfirmed_sent = true; }}};
constexpr pgquorum::sim::Defects<WorldBugs, Bug> kPairDefects(kPolicyDefects, kServerDefects);

}  // namespace

std::vector<std::string> BugNames() {
  return kPairDefects.Names();
}

bool EnableBug(std::string_view name, WorldBugs& world) {
  return kPairDefects.Enable(name, world, sim::EnabledBug());
}

}  // namespace pgquorum::failover::pair_sim
