#include "bgworkers/consensus/join_token.h"

#include <string>

#include "cluster/failover/key_records.h"
#include "cluster/identity/identity.h"
#include "pgcommon/pg.h"
#include "pgcommon/shmem.h"
#include "transport/pki.h"

namespace pgquorum::consensus {

Status CheckTokenLifetime(int64_t seconds) {
  constexpr int64_t kMaxSeconds = int64_t{7} * 24 * 3600;
  return seconds <= 0 || seconds > kMaxSeconds
             ? Status::Error("22023", "a join token is valid for 1 second to 7 days")
             : Status::Ok();
}

Status CheckMemberLimit(std::size_t members_before) {
  if (members_before < shared::kMaxMembers) {
    return Status::Ok();
  }
  return Status::Error("53400", "a cluster can have at most " +
                                    std::to_string(shared::kMaxMembers) + " members")
      .WithHint("Remove a member, or cancel a node of system.expected_nodes.");
}

Result<transport::JoinToken> NewJoinToken(const failover::ClusterState& cluster) {
  const std::string state_directory(shmem::Attach()->boot.state_directory.view());
  Result<transport::JoinToken> token = transport::JoinToken::Create(
      state_directory + "/" + identity::kPkiDirectory + "/" + transport::kCaCertificateFile);
  if (!token.ok()) {
    return token;
  }
  for (const auto& [id, member] : cluster.members()) {
    for (const std::string& key : failover::RecordedKeys(cluster, id)) {
      token.value().Trust(key);
    }
  }
  return token;
}

}  // namespace pgquorum::consensus
