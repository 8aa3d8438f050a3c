#include "cluster/failover/sim/bugs.h"

#include "cluster/failover/bug.h"

#include "base/sim/defects.h"

#include "base/pure.h"

namespace pgquorum::failover {
namespace {
Bug enabled = Bug::kNone;
}

#ifdef PGQUORUM_FAILOVER_BUGS
bool BugEnabled(Bug bug) {
  return bug == enabled;
}
#endif

namespace sim {
namespace {

using CoreDefect = pgquorum::sim::CoreDefect<Bug>;

#ifdef PGQUORUM_FAILOVER_BUGS
constexpr CoreDefect kCore[] = {
    {"no-pledge", Bug::kNoPledge},
    {"position-before-stop", Bug::kPositionBeforeStop},
    {"receive-lsn-as-position", Bug::kReceiveLsnAsPosition},
    {"connect-before-compare", Bug::kConnectBeforeCompare},
    {"obey-stale-appointment", Bug::kObeyStaleAppointment},
    {"empty-list-on-fence", Bug::kEmptyListOnFence},
    {"repair-in-set", Bug::kRepairInSet},
    {"resume-without-boot", Bug::kResumeWithoutBoot},
    {"serve-before-settled", Bug::kServeBeforeSettled},
    {"ignore-lease", Bug::kIgnoreLease},
    {"names-without-timeline", Bug::kNamesWithoutTimeline},
    {"waiters-readable", Bug::kWaitersReadable},
    {"read-wal-omitted", Bug::kReadWalOmitted},
    {"longest-wal-wins", Bug::kLongestWalWins},
    {"recruit-off-by-one", Bug::kRecruitOffByOne},
    {"settle-without-barrier", Bug::kSettleWithoutBarrier},
    {"no-lease-wait", Bug::kNoLeaseWait},
    {"only-last-rule", Bug::kOnlyLastRule},
    {"rule-without-confirmation", Bug::kRuleWithoutConfirmation},
    {"obstructed-ignored", Bug::kObstructedIgnored},
    {"logins-ignored", Bug::kLoginsIgnored},
    {"one-complaint-suffices", Bug::kOneComplaintSuffices},
    {"busy-is-dead", Bug::kBusyIsDead},
    {"crowd-ignored", Bug::kCrowdIgnored},
    {"successor-unproven", Bug::kSuccessorUnproven},
    {"successor-without-room", Bug::kSuccessorWithoutRoom},
    {"received-is-replayed", Bug::kReceivedIsReplayed},
    {"drain-ignores-lag", Bug::kDrainIgnoresLag},
    {"transfer-repeated", Bug::kTransferRepeated},
    {"needed-primary-stopped", Bug::kNeededPrimaryStopped},
    {"appointee-stays", Bug::kAppointeeStays},
    {"settled-wal-ignored", Bug::kSettledWalIgnored},
    {"lag-forgotten", Bug::kLagForgotten},
    {"backlog-uncounted", Bug::kBacklogUncounted},
    {"backlog-leads", Bug::kBacklogLeads},
    {"reverted-voter-pledges", Bug::kRevertedVoterPledges},
    {"reverted-primary-leads", Bug::kRevertedPrimaryLeads},
    {"lease-from-reply", Bug::kLeaseFromReply},
    {"grant-after-revoke", Bug::kGrantAfterRevoke},
    {"foreign-tail-hides", Bug::kForeignTailHides},
    {"forced-after-lease", Bug::kForcedAfterLease},
    {"cascade-as-voter", Bug::kCascadeAsVoter},
    {"cascade-cycle", Bug::kCascadeCycle},
    {"no-source-fallback", Bug::kNoSourceFallback},
    {"delay-lifted", Bug::kDelayLifted},
    {"early-rewind-of-prefix", Bug::kEarlyRewindOfPrefix},
    {"exclusion-ignored", Bug::kExclusionIgnored},
    {"fenced-in-quorum", Bug::kFencedInQuorum},
    {"preference-sticks", Bug::kPreferenceSticks},
    {"reserve-unused", Bug::kReserveUnused},
    {"observer-dropped", Bug::kObserverDropped},
    {"local-timelines", Bug::kLocalTimelines},
    {"remote-ack-dropped", Bug::kRemoteAckDropped},
    {"regions-tied", Bug::kRegionsTied},
    {"region-order-ignored", Bug::kRegionOrderIgnored},
    {"takeover-at-once", Bug::kTakeoverAtOnce},
    {"echo-without-wal", Bug::kEchoWithoutWal},
    {"takeover-unbounded", Bug::kTakeoverUnbounded},
};
#else
constexpr std::span<const CoreDefect> kCore;
#endif
constexpr pgquorum::sim::WorldDefect<WorldBugs> kWorld[] = {
    {"pledge-not-durable", [](WorldBugs& bugs) { bugs.pledge_not_durable = true; }},
    {"foreign-forgotten", [](WorldBugs& bugs) { bugs.foreign_forgotten = true; }},
    {"foreign-sent", [](WorldBugs& bugs) { bugs.foreign_sent = true; }},
    {"ack-after-lease", [](WorldBugs& bugs) { bugs.ack_after_lease = true; }},
    {"archive-hidden", [](WorldBugs& bugs) { bugs.archive_hidden = true; }},
    {"no-mark", [](WorldBugs& bugs) { bugs.no_mark = true; }},
};
constexpr pgquorum::sim::Defects<WorldBugs, Bug> kDefects(kCore, kWorld);

}  // namespace

Bug& EnabledBug() {
  return enabled;
}

std::vector<std::string> BugNames() {
  return kDefects.Names();
}

bool EnableBug(std::string_view name, WorldBugs& world) {
  world.figures = name == "none";
  return kDefects.Enable(name, world, enabled);
}

}  // namespace sim
}  // namespace pgquorum::failover
