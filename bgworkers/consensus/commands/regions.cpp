// system.add_region(), alter_region() and drop_region(), and the plan of failover_region().
#include "cluster/failover/recovery_point.h"
#include "cluster/failover/regions.h"

#include <algorithm>

#include "bgworkers/consensus/order_support.h"
#include "cluster/failover/region_change.h"
#include "cluster/failover/region_status.h"
#include "cluster/failover/setting_change.h"

namespace pgquorum::consensus {
namespace {

Result<CommandPlan> StoreRegion(const NodeState& state, const std::string& region,
                                const std::vector<std::string>& nodes) {
  const Result<failover::PutRecord> put = PlanRegion(state.cluster, region, nodes);
  if (!put.ok()) {
    return put.status();
  }
  const failover::Record* before = state.cluster.records().Find(failover::kRegionSpace, region);
  CommandPlan plan{put.value()};
  plan.change = {"region " + region, before != nullptr ? before->value : "", put.value().value};
  return plan;
}

Result<CommandPlan> AssignNodes(const FunctionCall& call, const NodeState& state) {
  // Node names have no character that an array literal would escape.
  const std::string array = call.Text("nodes").value_or("{}");
  const std::vector<std::string> nodes = failover::SplitNames(array.substr(1, array.size() - 2));
  if (nodes.empty()) {
    return Status::Error("22023", "a region needs at least one node");
  }
  return StoreRegion(state, call.Text("name").value_or(""), nodes);
}

Result<CommandPlan> AddRegion(const FunctionCall& call, const NodeState& state) {
  const std::string region = call.Text("name").value_or("");
  if (CheckRegionExists(state.cluster, region).ok()) {
    return Status::Error("42710", "region \"" + region + "\" already exists")
        .WithHint("system.alter_region() gives it other nodes.");
  }
  return AssignNodes(call, state);
}

Result<CommandPlan> AlterRegion(const FunctionCall& call, const NodeState& state) {
  const Status exists = CheckRegionExists(state.cluster, call.Text("name").value_or(""));
  return exists.ok() ? AssignNodes(call, state) : exists;
}

Result<CommandPlan> DropRegion(const FunctionCall& call, const NodeState& state) {
  const std::string region = call.Text("name").value_or("");
  const Status exists = CheckRegionExists(state.cluster, region);
  return exists.ok() ? StoreRegion(state, region, {}) : exists;
}

// ALTER SYSTEM SET cluster.regions.NAME; no nodes drop the region.
Result<CommandPlan> SetRegion(const FunctionCall& call, const NodeState& state) {
  const std::string nodes = call.Text("nodes").value_or("");
  if (nodes.size() > failover::kMaxSettingBytes) {
    return Status::Error("22023", "the list of nodes is too long for a setting")
        .WithHint("Use system.add_region() or system.alter_region().");
  }
  return nodes.empty()
             ? DropRegion(call, state)
             : StoreRegion(state, call.Text("name").value_or(""), failover::SplitNames(nodes));
}

std::string DescribeLoss(const NodeState& state, const failover::RegionStatus& region) {
  if (CanRecruit(InputsOf(state))) {
    return "The nodes that answer hold every acknowledged commit.";
  }
  if (!region.lag) {
    return "It is not known which commits the region lacks.";
  }
  const failover::TimeNs span =
      LossBound(state.cluster.settings(), state.cluster.longest_lease(), *region.lag);
  return "The region may lack the commits of the primary's last " +
         std::to_string(span / failover::kMs) + " ms; " +
         std::to_string(region.lag_bytes.value_or(0)) + " bytes of WAL are known to be missing.";
}

// Its result is the target's name and, unless it is a switchover, a line that states the loss.
Result<CommandPlan> PlanRegionFailover(const FunctionCall& call, const NodeState& state) {
  const failover::ClusterState& cluster = state.cluster;
  const std::string name = call.Text("name").value_or(std::string(RegionOf(cluster, state.self)));
  const auto refuse = [](std::string detail) {
    return Status::Error("RX100", "the failover is refused").WithDetail(std::move(detail));
  };
  if (!cluster.settings().multi_region() || (name.empty() && !call.Text("name"))) {
    return refuse("This node is in no region, or ha_mode is not multi_region.")
        .WithHint("system.failover() makes a node the primary.");
  }
  if (Status exists = CheckRegionExists(cluster, name); !exists.ok()) {
    return exists;
  }
  const auto regions = JudgeRegions(cluster, state.peers, state.Now());
  const auto& region = *std::ranges::find(regions, name, &failover::RegionStatus::name);
  const bool served = !cluster.recruiting() && state.FreshReport(cluster.rule().primary) != nullptr;
  if (served && region.home) {
    return refuse("Region \"" + name + "\" has the primary.");
  }
  if (!region.candidate) {
    return refuse("No node of region \"" + name + "\" can be the primary.")
        .WithHint("system.promotability gives the reason for each node.");
  }
  if (!state.HasQuorum()) {
    return Status::Error("RX000", "this node does not reach a majority of the cluster")
        .WithDetail(DescribeLoss(state, region))
        .WithHint("If the other nodes are off for good, use \"pgquorum cluster force-quorum\".");
  }
  if (!served && !call.Bool("accept_loss").value_or(false)) {
    return refuse("The primary does not answer. " + DescribeLoss(state, region))
        .WithHint("Wait for its region, or go on without it: accept_loss => true, or --force.");
  }
  CommandPlan plan;
  plan.summary =
      cluster.NameOf(region.candidate) + (served ? "" : "\n" + DescribeLoss(state, region));
  return plan;
}

const RegisteredCommand kAddRegion("add_region", AddRegion);
const RegisteredCommand kAlterRegion("alter_region", AlterRegion);
const RegisteredCommand kSetRegion("set_region", SetRegion);
const RegisteredCommand kDropRegion("drop_region", DropRegion);
const RegisteredCommand kPlanRegionFailover("region_failover_summary", PlanRegionFailover);

}  // namespace
}  // namespace pgquorum::consensus
