#include "cluster/failover/failover_lag.h"

#include <algorithm>

#include "base/bytes.h"
#include "cluster/failover/bug.h"
#include "cluster/failover/coordinator_views.h"
#include "cluster/failover/feature_level.h"

#include "base/pure.h"

namespace pgquorum::failover {
namespace {

constexpr char kSpace[] = "failover";
constexpr char kKey[] = "primary_end";
// For a standby of unknown position the record is renewed after this part of the limit.
constexpr uint64_t kBlindSteps = 8;

// Zero unless it is of the last appointed primary.
uint64_t RecordedEnd(const ClusterState& cluster) {
  const Record* record = cluster.records().Find(kSpace, kKey);
  if (record == nullptr || PGQUORUM_FAILOVER_BUG(kLagForgotten)) {
    return 0;
  }
  ByteReader in(record->value);
  const uint64_t epoch = in.U64();
  const uint64_t end = in.U64();
  return in.ok() && epoch == cluster.rule().epoch.number ? end : 0;
}

}  // namespace

std::optional<PutRecord> RecordPrimaryEnd(const CoordinatorInputs& in) {
  const Appointment& app = in.cluster.appointment();
  const NodeReport* primary = AnyReport(in, app.node);
  if (!in.cluster.settings().async() || !app.settled || primary == nullptr ||
      primary->boot != app.boot || primary->pg != PgState::kPrimary) {
    return std::nullopt;
  }
  const uint64_t end = primary->history.end.value();
  const uint64_t limit = in.cluster.settings().max_failover_lag;
  const uint64_t recorded = RecordedEnd(in.cluster);
  const bool due = std::ranges::any_of(in.cluster.members(), [&](const auto& entry) {
    const auto& [id, member] = entry;
    const NodeReport* report = AnyReport(in, id);
    const uint64_t allowed =
        report != nullptr ? WalEnd(*report).value() + limit : recorded + limit / kBlindSteps;
    return id != app.node && member.data() && member.info.voting && recorded <= allowed &&
           end > allowed;
  });
  if (!due) {
    return std::nullopt;
  }
  ByteWriter value;
  value.U64(app.epoch.number);
  value.U64(end);
  PutRecord put{kSpace, kKey, std::move(value).Take(), std::nullopt, std::nullopt};
  // One that is delayed must not replace a newer one.
  const Record* before = in.cluster.records().Find(kSpace, kKey);
  put.expected_version = before != nullptr ? before->version : 0;
  return CheckMembersSupport(put, in.cluster, in.peers).ok() ? std::optional(put) : std::nullopt;
}

bool LagsTooFar(const CoordinatorInputs& in, Lsn end) {
  const NodeReport* primary = AnyReport(in, in.cluster.rule().primary);
  uint64_t reached = primary != nullptr ? primary->history.end.value() : 0;
  // Its pledge tells what there still is. While it restarts, its reports tell less.
  if (primary == nullptr || !primary->pledge_position ||
      primary->pledge_epoch != in.cluster.highest_epoch()) {
    reached = std::max(reached, RecordedEnd(in.cluster));
  }
  const Settings& settings = in.cluster.settings();
  return settings.async() && reached > end.value() + settings.max_failover_lag;
}

}  // namespace pgquorum::failover
