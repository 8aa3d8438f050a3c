#include "base/sim/defects.h"
#include "cachefusion/bug.h"
#include "cachefusion/service/sim/world.h"

namespace pgquorum::fusion {
namespace {

using Defect = pgquorum::sim::CoreDefect<Bug>;

Bug g_enabled = Bug::kNone;

#ifdef PGQUORUM_FUSION_BUGS
constexpr Defect kLibraryDefects[] = {
    {"echo-not-awaited", Bug::kEchoNotAwaited},
    {"scn-before-page", Bug::kScnBeforePage},
    {"deciding-not-awaited", Bug::kDecidingNotAwaited},
    {"resolution-renumbers", Bug::kResolutionRenumbers},
    {"removed-redo-replayed", Bug::kRemovedRedoReplayed},
    {"stale-image-restored", Bug::kStaleImageRestored},
    {"announcement-not-awaited", Bug::kAnnouncementNotAwaited},
    {"outcome-before-publication", Bug::kOutcomeBeforePublication},
    {"admission-not-replayed", Bug::kAdmissionNotReplayed},
    {"whole-extent-taken", Bug::kWholeExtentTaken},
    {"ceded-grants-kept", Bug::kCededGrantsKept},
    {"grants-outlive-epoch", Bug::kGrantsOutliveEpoch},
};
#else
constexpr std::span<const Defect> kLibraryDefects;
#endif
constexpr pgquorum::sim::WorldDefect<instances_sim::WorldBugs> kWorldDefects[] = {
    {"syncs-lost", [](instances_sim::WorldBugs& bugs) { bugs.syncs_lost = true; }}};
constexpr pgquorum::sim::Defects<instances_sim::WorldBugs, Bug> kAllDefects(kLibraryDefects,
                                                                            kWorldDefects);

}  // namespace

#ifdef PGQUORUM_FUSION_BUGS
bool BugEnabled(Bug bug) {
  return bug == g_enabled;
}
#endif

std::vector<std::string> instances_sim::BugNames() {
  return kAllDefects.Names();
}

bool instances_sim::EnableBug(std::string_view name, WorldBugs& world) {
  return kAllDefects.Enable(name, world, g_enabled);
}

}  // namespace pgquorum::fusion
