#include "cluster/upgrade/inheritance.h"

#include "monitoring/alerts/catalog.h"
#include "cluster/failover/node_records.h"
#include "cluster/failover/regions.h"
#include "cluster/failover/routing_records.h"
#include "cluster/fencing/fence_agent.h"
#include "cluster/policy/parameter_policy.h"

#include "base/pure.h"

namespace pgquorum::upgrade {
namespace {

using failover::ClusterState;
using failover::Command;
using failover::Member;
using failover::PutRecord;

// Keys are members' names, and kCommonPart.
constexpr char kDoneSpace[] = "inherited";
constexpr char kCommonPart[] = "*";

constexpr const char* kCommonSpaces[] = {parameters::kParameterSpace,    failover::kRegionSpace,
                                         failover::kWorkloadPolicySpace, alerts::kChannelSpace,
                                         alerts::kSilenceSpace,          alerts::kRuleSpace};
// Their keys begin with a node id, which is another in the new cluster.
constexpr const char* kMemberSpaces[] = {failover::kTagSpace, failover::kWeightSpace,
                                         fencing::kAgentSpace};

bool Has(const ClusterState& cluster, const std::string& space, const std::string& key) {
  return cluster.records().Find(space, key) != nullptr;
}

PutRecord NewRecord(const std::string& space, const std::string& key, const std::string& value) {
  return {space, key, value, 0, std::nullopt};
}

Command NextCommon(const ClusterState& former, const ClusterState& heir) {
  for (const char* space : kCommonSpaces) {
    for (const auto& [key, record] : former.records().InSpace(space)) {
      if (!Has(heir, space, key)) {
        return NewRecord(space, key, record.value);
      }
    }
  }
  for (const auto& [key, value] : former.setting_values()) {
    if (!heir.setting_values().contains(key)) {
      return failover::SetSetting{key, value};
    }
  }
  return NewRecord(kDoneSpace, kCommonPart, "done");
}

Command NextOfMember(const ClusterState& former, const Member& was, const ClusterState& heir,
                     const Member& is) {
  if (is.info.voting && is.data() && is.info.priority != was.info.priority) {
    failover::MemberInfo info = is.info;
    info.priority = was.info.priority;
    return failover::UpdateMember{is.id, info};
  }
  for (const char* space : kMemberSpaces) {
    for (const auto& [key, record] : former.records().InSpace(space)) {
      const std::string owner = key.substr(0, key.find('/'));
      const std::string renamed = failover::NodeKey(is.id) + key.substr(owner.size());
      if (owner == failover::NodeKey(was.id) && !Has(heir, space, renamed)) {
        return NewRecord(space, renamed, record.value);
      }
    }
  }
  return NewRecord(kDoneSpace, is.info.name, "done");
}

}  // namespace

std::optional<Command> NextInherited(const ClusterState& former, const ClusterState& heir) {
  if (!HasInheritedCommonPart(heir)) {
    return NextCommon(former, heir);
  }
  for (const auto& [id, is] : heir.members()) {
    const Member* was = former.FindMember(is.info.name);
    if (was != nullptr && !Has(heir, kDoneSpace, is.info.name)) {
      return NextOfMember(former, *was, heir, is);
    }
  }
  return std::nullopt;
}

bool HasInheritedCommonPart(const ClusterState& heir) {
  return Has(heir, kDoneSpace, kCommonPart);
}

bool HasInheritedAll(const ClusterState& former, const ClusterState& heir) {
  return heir.records().InSpace(kDoneSpace).size() == former.members().size() + 1;
}

}  // namespace pgquorum::upgrade
