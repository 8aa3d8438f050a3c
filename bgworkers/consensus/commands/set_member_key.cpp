// system.set_member_key(node, public_key): records the new key of a member that is down.
#include "bgworkers/consensus/registry.h"
#include "cluster/failover/key_records.h"
#include "transport/public_key.h"

namespace pgquorum::consensus {
namespace {

Result<CommandPlan> SetMemberKey(const FunctionCall& call, const NodeState& state) {
  const failover::Member* member = state.cluster.FindMember(call.Text("node").value_or(""));
  if (member == nullptr) {
    return Status::Error("22023", "there is no such member")
        .WithHint("system.member_keys lists the members.");
  }
  const Result<std::string> key = transport::PublicKeyOf(call.Text("public_key").value_or(""));
  if (!key.ok()) {
    return key.status().WithHint("Pass the content of the node's file pki/node.crt.");
  }
  for (const auto& [id, other] : state.cluster.members()) {
    for (const std::string& recorded : failover::RecordedKeys(state.cluster, id)) {
      if (id != member->id && recorded == key.value()) {
        return Status::Error("42710", "the key belongs to node \"" + other.info.name + "\"");
      }
    }
  }
  // It would be cut off at once, also if it is the primary.
  if (state.FreshReport(member->id) != nullptr) {
    return Status::Error("55006", "node \"" + member->info.name + "\" is running")
        .WithHint("Replace the files in its pki directory: a running node records its new key.");
  }
  return CommandPlan{failover::RecordKeys(state.cluster, member->id, {key.value()})};
}

const RegisteredCommand kSetMemberKey("set_member_key", SetMemberKey);

}  // namespace
}  // namespace pgquorum::consensus
