// system.member_keys: the keys in the Raft log, as this node has applied it.
#include "bgworkers/consensus/registry.h"

#include "base/text_codes.h"
#include "cluster/failover/key_records.h"
#include "transport/public_key.h"

namespace pgquorum::consensus {
namespace {

std::string HexFingerprint(const std::string& key) {
  return ToHex(transport::KeyFingerprint(key));
}

void MemberKeyRows(const FunctionCall& /*call*/, const NodeState& state, shared::RowWriter& rows) {
  for (const auto& [id, member] : state.cluster.members()) {
    const std::vector<std::string> keys = failover::RecordedKeys(state.cluster, id);
    rows.Text(member.info.name);
    rows.TextOrNull(keys.empty() ? "" : HexFingerprint(keys[0]));
    rows.TextOrNull(keys.size() < 2 ? "" : HexFingerprint(keys[1]));
    rows.EndRow();
  }
}

const RegisteredView kMemberKeysView("member_keys", MemberKeyRows);

}  // namespace
}  // namespace pgquorum::consensus
