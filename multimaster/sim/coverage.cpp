#include "multimaster/sim/coverage.h"

#include <iterator>

#include "base/pure.h"

namespace pgquorum::replication::sim {
namespace {

constexpr const char* kNames[] = {
    "local_write",
    "remote_apply",
    "conflict",
    "merged",
    "kept_both",
    "message_lost",
    "message_doubled",
    "message_cut",
    "partition",
    "crash_before_commit",
    "crash_after_commit",
    "crash_before_sync",
    "crash_after_sync",
    "crash_while_executing",
    "crash_after_apply",
    "restart",
    "clock_jump",
    "parked_for_skew",
    "bound_persisted",
    "duplicate_received",
    "gap_received",
    "side_by_side",
    "yielded",
    "trimmed",
    "spool_full",
    "states_forgotten",
    "evicted",
    "levelled_up",
    "closed",
    "joined",
    "rejoined",
    "truncated",
    "key_updated",
    "returned",
    "returned_as_set",
    "reference_cleared",
    "rename_followed",
    "restricted_among_rivals",
    "rival_deleted",
    "rival_migrated",
    "dead_letter",
    "late_action",
    "late_action_without_key",
    "reference_restricted",
    "sum_shown_again",
};
static_assert(std::size(kNames) == static_cast<std::size_t>(Point::kCount));

}  // namespace

const char* Name(Point point) {
  return kNames[static_cast<std::size_t>(point)];
}

}  // namespace pgquorum::replication::sim
