#include "cluster/failover/region_change.h"

#include <algorithm>
#include <map>
#include <set>

#include "base/text.h"
#include "cluster/failover/node_name.h"
#include "cluster/failover/recovery_point.h"
#include "cluster/failover/regions.h"

#include "base/pure.h"

namespace pgquorum::failover {
namespace {

constexpr std::size_t kMaxRegionNameBytes = 63;

Status CheckRegionName(const std::string& region) {
  if (region.empty() || region.size() > kMaxRegionNameBytes ||
      NormalizedName(region).find_first_not_of("abcdefghijklmnopqrstuvwxyz0123456789_") !=
          std::string::npos) {
    return Status::Error("22023", "invalid region name")
        .WithHint("Use 1 to 63 letters, digits, underscores and hyphens.");
  }
  return Status::Ok();
}

// Whichever follower becomes the primary must find enough standbys in other regions.
Status CheckSynchronousLayout(const ClusterState& cluster, const Settings& settings) {
  const auto refuse = [](std::string detail) {
    return Status::Error("55000", "the regions would not allow synchronous replication")
        .WithDetail(std::move(detail))
        .WithHint("Define the regions while inter_region_replication is async.");
  };
  std::map<std::string_view, int64_t> followers;
  int64_t all = 0;
  for (const auto& [id, member] : cluster.members()) {
    if (!member.data() || !member.info.voting || member.state != MemberState::kActive) {
      continue;
    }
    ++followers[RegionOf(cluster, id)];
    ++all;
  }
  if (RegionOf(cluster, cluster.rule().primary).empty()) {
    return refuse("The primary would be in no region.");
  }
  all -= followers[""];
  followers.erase("");
  const int64_t needed = std::max(settings.min_acks, 1);
  for (const auto& [region, inside] : followers) {
    if (all - inside < needed) {
      return refuse("A primary in \"" + std::string(region) + "\" would have " +
                    std::to_string(all - inside) + " followers in other regions, and needs " +
                    std::to_string(needed) + ".");
    }
  }
  return Status::Ok();
}

Status CheckTakeoverWindow(const Settings& settings) {
  // The last probe is up to three heartbeats older than the outage, and an election may follow it.
  const TimeNs least = LossBound(settings, settings.lease_duration,
                                 settings.region_failover_timeout +
                                     3 * settings.heartbeat_interval + settings.failure_timeout);
  if (settings.max_acceptable_lag >= least) {
    return Status::Ok();
  }
  return Status::Error("22023", "max_acceptable_lag is too short for an automatic takeover")
      .WithDetail("The old primary may commit during region_failover_timeout and one more lease.")
      .WithHint("Raise max_acceptable_lag to at least " + std::to_string(least / (1000 * kMs) + 1) +
                " s, or lower region_failover_timeout.");
}

}  // namespace

Status CheckRegionExists(const ClusterState& cluster, const std::string& region) {
  if (cluster.records().Find(kRegionSpace, region) != nullptr) {
    return Status::Ok();
  }
  return Status::Error("42704", "region \"" + PrintableAscii(region) + "\" does not exist")
      .WithHint("system.regions lists the regions, and system.add_region() defines one.");
}

Result<PutRecord> PlanRegion(const ClusterState& cluster, const std::string& region,
                             const std::vector<std::string>& nodes) {
  if (Status named = CheckRegionName(region); !named.ok()) {
    return named;
  }
  if (nodes.empty() && RegionPriority(cluster.settings(), region) != 0) {
    return Status::Error("2BP01", "region_failover_priority names region \"" + region + "\"")
        .WithHint("Take it out of that setting first.");
  }
  PutRecord put{kRegionSpace, region, "", std::nullopt, std::nullopt, cluster.applied_index()};
  for (const std::string& name : std::set(nodes.begin(), nodes.end())) {
    const Member* member = cluster.FindMember(name);
    if (member == nullptr) {
      return Status::Error("22023", "there is no member \"" + PrintableAscii(name) + "\"")
          .WithHint("system.cluster_health lists the members.");
    }
    if (const std::string_view has = RegionOf(cluster, member->id); !has.empty() && has != region) {
      return Status::Error("42710",
                           "node \"" + name + "\" is in region \"" + std::string(has) + "\"")
          .WithHint("Take it out with system.alter_region() or system.drop_region() first.");
    }
    put.value += (put.value.empty() ? "" : ",") + name;
  }
  ClusterState after = cluster;
  Status status = after.Apply(after.applied_index() + 1, put).status;
  if (status.ok() && cluster.settings().sync_regions()) {
    status = CheckSynchronousLayout(after, after.settings());
  }
  return status.ok() ? Result<PutRecord>(put) : status;
}

Status CheckRegionSettings(const ClusterState& cluster, std::string_view key,
                           const Settings& after) {
  const bool automatic = after.region_failover == Settings::RegionFailover::kAutomatic;
  const bool sync = after.inter_region_replication == Settings::InterRegionReplication::kSync;
  if ((automatic || sync) && !after.multi_region()) {
    const std::string name = sync ? "inter_region_replication" : "region_failover";
    return Status::Error("22023", name + " needs ha_mode \"multi_region\"")
        .WithHint("Set ha_mode before " + name + ", and reset them in the opposite order.");
  }
  if (key == "pgquorum.region_failover_priority") {
    for (const std::string& region : SplitNames(after.region_failover_priority)) {
      if (Status exists = CheckRegionExists(cluster, region); !exists.ok()) {
        return exists;
      }
    }
  }
  const Settings& before = cluster.settings();
  if (sync && (!before.sync_regions() || after.min_acks > before.min_acks)) {
    return CheckSynchronousLayout(cluster, after);
  }
  return automatic ? CheckTakeoverWindow(after) : Status::Ok();
}

}  // namespace pgquorum::failover
