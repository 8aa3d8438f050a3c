// system.set_node_tag(node, tag, value): sets or removes one tag of a member.
#include "bgworkers/consensus/registry.h"
#include "cluster/failover/node_records.h"
#include "cluster/failover/node_tags.h"

namespace pgquorum::consensus {
namespace {

Result<CommandPlan> SetNodeTag(const FunctionCall& call, const NodeState& state) {
  const Result<const failover::Member*> named = state.NamedMember(call, "node");
  if (!named.ok()) {
    return named.status();
  }
  const failover::Member& member = *named.value();
  const Result<failover::NodeTag> checked = failover::CheckTag(
      state.cluster, member, call.Text("tag").value_or(""), call.Text("value").value_or(""));
  if (!checked.ok()) {
    return checked.status();
  }
  const failover::NodeTag& tag = checked.value();
  CommandPlan plan{failover::PutTag(member.id, tag)};
  plan.change = {"tag " + tag.name + " of " + member.info.name,
                 failover::TagOf(state.cluster, member.id, tag.name), tag.value};
  return plan;
}

const RegisteredCommand kSetNodeTag("set_node_tag", SetNodeTag);

}  // namespace
}  // namespace pgquorum::consensus
