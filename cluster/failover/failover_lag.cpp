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
constexpr char kLagKey[] = "primary_end";
constexpr char kProgressKey[] = "progress";
// For a standby of unknown position the record is renewed after this part of the limit.
constexpr uint64_t kBlindSteps = 8;

// Zero unless it is of the last appointed primary.
uint64_t RecordedEnd(const ClusterState& cluster, const char* key) {
  const Record* record = cluster.records().Find(kSpace, key);
  if (record == nullptr || PGQUORUM_FAILOVER_BUG(kLagForgotten)) {
    return 0;
  }
  ByteReader in(record->value);
  const uint64_t epoch = in.U64();
  const uint64_t end = in.U64();
  return in.ok() && epoch == cluster.rule().epoch.number ? end : 0;
}

// Zero unless the settled primary has reported it.
uint64_t ReportedEnd(const CoordinatorInputs& in) {
  const Appointment& app = in.cluster.appointment();
  const NodeReport* primary = AnyReport(in, app.node);
  const bool serves = app.settled && primary != nullptr && primary->boot == app.boot &&
                      primary->pg == PgState::kPrimary;
  return serves ? primary->history.end.value() : 0;
}

std::optional<PutRecord> PutEnd(const CoordinatorInputs& in, const char* key, uint64_t end) {
  ByteWriter value;
  value.U64(in.cluster.appointment().epoch.number);
  value.U64(end);
  PutRecord put{kSpace, key, std::move(value).Take(), std::nullopt, std::nullopt};
  // One that is delayed must not replace a newer one.
  const Record* before = in.cluster.records().Find(kSpace, key);
  put.expected_version = before != nullptr ? before->version : 0;
  return CheckMembersSupport(put, in.cluster, in.peers).ok() ? std::optional(put) : std::nullopt;
}

}  // namespace

std::optional<PutRecord> RecordPrimaryEnd(const CoordinatorInputs& in) {
  if (!in.cluster.settings().async()) {
    return std::nullopt;
  }
  const uint64_t end = ReportedEnd(in);
  const uint64_t limit = in.cluster.settings().max_failover_lag;
  const uint64_t recorded = RecordedEnd(in.cluster, kLagKey);
  const bool due = std::ranges::any_of(in.cluster.members(), [&](const auto& entry) {
    const auto& [id, member] = entry;
    const NodeReport* report = AnyReport(in, id);
    const uint64_t allowed =
        report != nullptr ? WalEnd(*report).value() + limit : recorded + limit / kBlindSteps;
    return id != in.cluster.appointment().node && member.data() && member.info.voting &&
           recorded <= allowed && end > allowed;
  });
  return due ? PutEnd(in, kLagKey, end) : std::nullopt;
}

std::optional<PutRecord> RecordProgress(const CoordinatorInputs& in) {
  const uint64_t end = ReportedEnd(in);
  return end > RecordedEnd(in.cluster, kProgressKey) ? PutEnd(in, kProgressKey, end) : std::nullopt;
}

bool IsProgressRecord(const Command& command) {
  const auto* put = std::get_if<PutRecord>(&command);
  return put != nullptr && put->space == kSpace && put->key == kProgressKey;
}

bool LagsTooFar(const CoordinatorInputs& in, Lsn end) {
  const NodeReport* primary = AnyReport(in, in.cluster.rule().primary);
  uint64_t reached = primary != nullptr ? primary->history.end.value() : 0;
  // Its pledge tells what there still is. While it restarts, its reports tell less.
  if (primary == nullptr || !primary->pledge_position ||
      primary->pledge_epoch != in.cluster.highest_epoch()) {
    reached = std::max(reached, RecordedEnd(in.cluster, kLagKey));
  }
  const Settings& settings = in.cluster.settings();
  return settings.async() && reached > end.value() + settings.max_failover_lag;
}

bool TargetKeepsUp(const ClusterState& cluster, const PeerViews& peers,
                   const FailoverRequest& request) {
  const CoordinatorInputs in = WithoutRaft(cluster, peers, 0);
  const NodeReport* primary = AnyReport(in, cluster.appointment().node);
  const NodeReport* target = AnyReport(in, request.verb.target);
  return primary == nullptr || target == nullptr || PGQUORUM_FAILOVER_BUG(kDrainIgnoresLag) ||
         primary->history.end <= target->replay_lsn + cluster.settings().max_switchover_lag;
}

}  // namespace pgquorum::failover
