#include "cluster/failover/fence_records.h"

#include <utility>

#include "base/bytes.h"
#include "cluster/failover/node_records.h"

#include "base/pure.h"

namespace pgquorum::failover {
namespace {

constexpr uint8_t kFenceRecordVersion = 1;
constexpr TimeNs kWatchdogUnit = 1000 * kMs;

bool GaveUpRole(const Recruiting& recruiting) {
  return recruiting.reason == Reason::kSwitchover || recruiting.reason == Reason::kStepDown;
}

// A shutdown that has only begun may hang. So it must explain the revoke, which it does not for a
// primary that was found impaired, and it calls off no power-off that a failure has set going.
bool ShutdownCounts(const ClusterState& cluster) {
  const Recruiting& recruiting = *cluster.recruiting();
  const bool silent = recruiting.reason == Reason::kHeartbeatsMissed ||
                      recruiting.reason == Reason::kPostmasterGone;
  const bool going_off = FindFence(cluster, recruiting.from).value_or(Fence()).power &&
                         RecordedDeparture(cluster, recruiting.from) == Departure::kFailed;
  return silent && !going_off;
}

// By the last report that this node has of the revoked primary.
Departure SeenDeparture(const ClusterState& cluster, const PeerViews& peers, bool answers) {
  const auto peer = peers.find(cluster.recruiting()->from);
  if (peer == peers.end() || !peer->second.report) {
    return Departure::kUnseen;
  }
  const NodeReport& report = *peer->second.report;
  if (report.boot == cluster.appointment().boot) {
    return report.wants_step_down && ShutdownCounts(cluster) ? Departure::kShutDown
                                                             : Departure::kFailed;
  }
  // Of another start. A standby does not announce its shutdown. A start that breaks off has failed,
  // unless it came after the revoke: then the node is on its way back.
  const bool returns = IsFenced(cluster, report.node) || report.known_epoch > cluster.rule().epoch;
  const bool broke_off =
      !answers && !returns && !report.wants_step_down && report.pg != PgState::kStandby;
  return broke_off ? Departure::kFailed : Departure::kUnseen;
}

}  // namespace

std::string Encode(const Fence& fence) {
  ByteWriter out;
  out.U8(kFenceRecordVersion);
  out.Bool(fence.power);
  out.Bytes(fence.by);
  out.Bytes(fence.reason);
  out.I64(fence.at_us);
  out.I64(fence.verified_us);
  out.Bytes(fence.verified_by);
  out.Bool(fence.by_hand);
  out.U32(fence.attempts);
  out.U64(fence.claim_term);
  out.Bool(fence.failed);
  out.Bytes(fence.error);
  return std::move(out).Take();
}

std::optional<Fence> DecodeFence(std::string_view bytes) {
  ByteReader in(bytes);
  const uint8_t version = in.U8();
  Fence fence;
  fence.power = in.Bool();
  fence.by = in.Bytes(kMaxFenceText);
  fence.reason = in.Bytes(kMaxFenceText);
  fence.at_us = in.I64();
  fence.verified_us = in.I64();
  fence.verified_by = in.Bytes(kMaxFenceText);
  fence.by_hand = in.Bool();
  fence.attempts = in.U32();
  fence.claim_term = in.U64();
  fence.failed = in.Bool();
  fence.error = in.Bytes(kMaxFenceText);
  return in.ok() && version == kFenceRecordVersion ? std::optional(fence) : std::nullopt;
}

std::string Encode(const WatchdogRecord& watchdog) {
  ByteWriter out;
  out.U8(kFenceRecordVersion);
  out.U32(watchdog.timeout_s);
  out.Bytes(std::string_view(watchdog.problem).substr(0, kMaxFenceText));
  return std::move(out).Take();
}

std::optional<WatchdogRecord> DecodeWatchdog(std::string_view bytes) {
  ByteReader in(bytes);
  const uint8_t version = in.U8();
  WatchdogRecord watchdog;
  watchdog.timeout_s = in.U32();
  watchdog.problem = in.Bytes(kMaxFenceText);
  return in.ok() && version == kFenceRecordVersion ? std::optional(watchdog) : std::nullopt;
}

std::optional<Fence> FindFence(const ClusterState& cluster, NodeId node) {
  const Record* record = cluster.records().Find(kFenceSpace, NodeKey(node));
  if (record == nullptr) {
    return std::nullopt;
  }
  return DecodeFence(record->value).value_or(Fence());  // what cannot be read still isolates
}

std::optional<WatchdogRecord> FindWatchdog(const ClusterState& cluster, NodeId node) {
  const Record* record = cluster.records().Find(kWatchdogSpace, NodeKey(node));
  return record == nullptr ? std::nullopt : DecodeWatchdog(record->value);
}

PutRecord PutFence(const ClusterState& cluster, NodeId node, const std::optional<Fence>& fence) {
  const Record* record = cluster.records().Find(kFenceSpace, NodeKey(node));
  return {kFenceSpace, NodeKey(node), fence ? Encode(*fence) : "",
          record == nullptr ? 0 : record->version, std::nullopt};
}

std::string FenceFailure(const ClusterState& cluster, NodeId node) {
  const std::optional<Fence> fence = FindFence(cluster, node);
  return fence && fence->failed ? fence->error : "";
}

std::string WatchdogProblem(const ClusterState& cluster, NodeId node) {
  if (cluster.settings().watchdog_mode == Settings::WatchdogMode::kOff) {
    return "";
  }
  return FindWatchdog(cluster, node).value_or(WatchdogRecord()).problem;
}

std::string WhyBarred(const ClusterState& cluster, NodeId node) {
  if (IsFenced(cluster, node)) {
    return "it is fenced";
  }
  if (cluster.settings().watchdog_mode != Settings::WatchdogMode::kRequired) {
    return "";
  }
  const std::string problem = WatchdogProblem(cluster, node);
  return problem.empty() ? "" : "its required watchdog is not usable: " + problem;
}

Departure RecordedDeparture(const ClusterState& cluster, NodeId node) {
  const Record* record = cluster.records().Find(kDepartureSpace, NodeKey(node));
  ByteReader in(record == nullptr ? std::string_view() : record->value);
  const uint8_t version = in.U8();
  const Epoch epoch = {in.U64(), in.U64()};
  const auto departure = static_cast<Departure>(in.U8());
  const bool outdated =
      cluster.recruiting() && cluster.recruiting()->from == node && epoch != cluster.rule().epoch;
  const bool valid = in.ok() && version == kFenceRecordVersion && departure <= Departure::kShutDown;
  return valid && !outdated ? departure : Departure::kUnseen;
}

std::optional<PutRecord> PutDeparture(const ClusterState& cluster, const PeerViews& peers,
                                      bool answers) {
  const Recruiting& recruiting = *cluster.recruiting();
  const Departure seen = SeenDeparture(cluster, peers, answers);
  if (!FencesByPower(cluster.settings()) || GaveUpRole(recruiting) ||
      seen <= RecordedDeparture(cluster, recruiting.from)) {
    return std::nullopt;
  }
  ByteWriter out;
  out.U8(kFenceRecordVersion);
  out.U64(cluster.rule().epoch.number);
  out.U64(cluster.rule().epoch.generation);
  out.U8(static_cast<uint8_t>(seen));
  const Record* record = cluster.records().Find(kDepartureSpace, NodeKey(recruiting.from));
  return PutRecord{kDepartureSpace, NodeKey(recruiting.from), std::move(out).Take(),
                   record == nullptr ? 0 : record->version, recruiting.epoch};
}

bool MayCutPower(const ClusterState& cluster, NodeId node) {
  return !FindFence(cluster, node).value_or(Fence()).by.empty() ||
         RecordedDeparture(cluster, node) == Departure::kFailed;
}

bool FencesByPower(const Settings& settings) {
  return settings.fencing_mode == Settings::FencingMode::kAutomatic &&
         settings.fencing_method == Settings::FencingMethod::kPowerManagement;
}

bool OldPrimaryStopped(const ClusterState& cluster, const PeerViews& peers) {
  const Recruiting& recruiting = *cluster.recruiting();
  // Who forces a quorum confirms that the nodes left out are off.
  if (GaveUpRole(recruiting) || cluster.FindMember(recruiting.from) == nullptr) {
    return true;
  }
  // Its shutdown was over before a revoke could give it as the reason.
  if (SeenDeparture(cluster, peers, /*answers=*/false) == Departure::kShutDown ||
      RecordedDeparture(cluster, recruiting.from) == Departure::kShutDown) {
    return true;
  }
  if (const auto fence = FindFence(cluster, recruiting.from);
      fence && fence->power && fence->verified()) {
    return true;
  }
  const auto peer = peers.find(recruiting.from);
  if (peer == peers.end() || !peer->second.report) {
    return false;
  }
  // A standby that has applied the revoke cannot be promoted by an older entry any more.
  const NodeReport& report = *peer->second.report;
  return report.known_epoch > cluster.rule().epoch &&
         (report.pg == PgState::kStandby || report.pg == PgState::kStarting);
}

TimeNs WatchdogWait(const ClusterState& cluster, NodeId node) {
  const Settings& settings = cluster.settings();
  if (settings.watchdog_mode == Settings::WatchdogMode::kOff) {
    return 0;
  }
  const std::optional<WatchdogRecord> watchdog = FindWatchdog(cluster, node);
  const uint32_t timeout_s = watchdog ? watchdog->timeout_s : WatchdogSeconds(settings);
  if (timeout_s == 0) {
    return 0;
  }
  // The last keepalive was sent under a lease.
  return cluster.longest_lease() + settings.clock_drift_margin + timeout_s * kWatchdogUnit +
         settings.watchdog_safety_margin;
}

uint32_t WatchdogSeconds(const Settings& settings) {
  return static_cast<uint32_t>((settings.watchdog_timeout + kWatchdogUnit - 1) / kWatchdogUnit);
}

}  // namespace pgquorum::failover
