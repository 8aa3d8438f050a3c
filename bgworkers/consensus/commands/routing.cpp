// Node weights and workload policies, and their views.
#include <sstream>

#include "base/text.h"
#include "bgworkers/consensus/registry.h"
#include "cluster/failover/routing_records.h"

namespace pgquorum::consensus {
namespace {

constexpr std::size_t kMaxPolicyNameBytes = 63;

Status CheckHoldsData(const failover::Member& member) {
  return member.info.kind == failover::MemberKind::kWitness
             ? Status::Error("22023", "node \"" + member.info.name + "\" is a witness")
                   .WithDetail("It holds no data, so nothing is routed to it.")
             : Status::Ok();
}

Result<CommandPlan> SetNodeWeight(const FunctionCall& call, const NodeState& state) {
  const Result<const failover::Member*> named = state.NamedMember(call, "node");
  if (Status usable = named.ok() ? CheckHoldsData(*named.value()) : named.status(); !usable.ok()) {
    return usable;
  }
  const int64_t weight = call.Integer("weight").value_or(-1);
  if (weight < 0 || weight > failover::kMaxWeight) {
    return Status::Error("22023",
                         "weight must be between 0 and " + std::to_string(failover::kMaxWeight));
  }
  const failover::Member& member = *named.value();
  CommandPlan plan{failover::PutWeight(member.id, static_cast<uint32_t>(weight))};
  plan.change = {"weight of " + member.info.name,
                 std::to_string(failover::WeightOf(state.cluster, member.id)),
                 std::to_string(weight)};
  return plan;
}

// Node names have no character that an array literal would escape.
Result<std::set<failover::NodeId>> PolicyNodes(const std::string& array, const NodeState& state) {
  std::set<failover::NodeId> nodes;
  std::istringstream names(array.substr(1, array.size() - 2));
  for (std::string name; std::getline(names, name, ',');) {
    std::erase(name, '"');
    const failover::Member* member = state.cluster.FindMember(name);
    if (member == nullptr) {
      return Status::Error("22023", "node \"" + name + "\" is not a member of the cluster")
          .WithHint("system.cluster_health lists the members.");
    }
    if (Status usable = CheckHoldsData(*member); !usable.ok()) {
      return usable;
    }
    nodes.insert(member->id);
  }
  if (nodes.empty()) {
    return Status::Error("22023", "a workload policy needs at least one node");
  }
  return nodes;
}

Result<CommandPlan> CreateWorkloadPolicy(const FunctionCall& call, const NodeState& state) {
  const std::string name = call.Text("name").value_or("");
  const std::string type = AsciiLower(call.Text("workload_type").value_or(""));
  if (name.empty() || name.size() > kMaxPolicyNameBytes || name != PrintableAscii(name)) {
    return Status::Error("22023", "the name of a workload policy has 1 to 63 ASCII characters");
  }
  if (type != "oltp" && type != "olap") {
    return Status::Error("22023", "workload_type must be OLTP or OLAP");
  }
  if (state.cluster.records().Find(failover::kWorkloadPolicySpace, name) != nullptr) {
    return Status::Error("42710", "workload policy \"" + name + "\" already exists")
        .WithHint("Remove it with system.drop_workload_policy().");
  }
  const std::string array = call.Text("nodes").value_or("{}");
  const Result<std::set<failover::NodeId>> nodes = PolicyNodes(array, state);
  if (!nodes.ok()) {
    return nodes.status();
  }
  CommandPlan plan{failover::PutWorkloadPolicy({name, type == "olap", nodes.value()})};
  plan.change = {"workload policy " + name, "", type + " on " + array};
  return plan;
}

Result<CommandPlan> DropWorkloadPolicy(const FunctionCall& call, const NodeState& state) {
  const std::string name = call.Text("name").value_or("");
  if (state.cluster.records().Find(failover::kWorkloadPolicySpace, name) == nullptr) {
    return Status::Error("42704", "workload policy \"" + name + "\" does not exist")
        .WithHint("system.workload_policies lists them.");
  }
  CommandPlan plan{failover::PutRecord{failover::kWorkloadPolicySpace, name, "", {}, {}}};
  plan.change = {"workload policy " + name, "present", "dropped"};
  return plan;
}

void WorkloadPolicyRows(const FunctionCall& /*call*/, const NodeState& state,
                        shared::RowWriter& rows) {
  for (const failover::WorkloadPolicy& policy : failover::WorkloadPolicies(state.cluster)) {
    std::vector<std::string> names;
    for (const failover::NodeId node : policy.nodes) {
      if (const failover::Member* member = state.cluster.FindMember(node)) {
        names.push_back(member->info.name);
      }
    }
    rows.Text(policy.name);
    rows.Text(policy.olap ? "OLAP" : "OLTP");
    rows.Text(TextArrayLiteral(names));
    rows.EndRow();
  }
}

const RegisteredCommand kSetNodeWeight("set_node_weight", SetNodeWeight);
const RegisteredCommand kCreateWorkloadPolicy("create_workload_policy", CreateWorkloadPolicy);
const RegisteredCommand kDropWorkloadPolicy("drop_workload_policy", DropWorkloadPolicy);
const RegisteredView kWorkloadPoliciesView("workload_policies", WorkloadPolicyRows);

}  // namespace
}  // namespace pgquorum::consensus
