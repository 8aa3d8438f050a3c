#include "bgworkers/consensus/postgres/postgres_removed.h"

#include <algorithm>
#include <csignal>
#include <cstring>

#include "bgworkers/consensus/postgres/postgres_guard.h"

extern "C" {
#include "utils/backend_status.h"
}

#include "pgcommon/compat.h"

namespace pgquorum::consensus {
namespace {

Status TerminateSessionsOf(const std::string& node) {
  const std::string subject = "/CN=" + node;
  return Guarded("could not end the connections of a removed node", [&] {
    pgstat_clear_backend_activity_snapshot();
    for (int i = 1; i <= pgstat_fetch_stat_numbackends(); ++i) {
      const PgBackendStatus* entry = &compat::BackendStatusAt(i)->backendStatus;
      if (entry != nullptr && entry->st_ssl &&
          strcmp(entry->st_sslstatus->ssl_client_dn, subject.c_str()) == 0) {
        kill(entry->st_procpid, SIGTERM);
      }
    }
    pgstat_clear_backend_activity_snapshot();
  });
}

}  // namespace

Status RemovedMembers::Disconnect(const failover::ClusterState& cluster,
                                  const std::optional<identity::MemberKeys>& keys) {
  const std::pair version(cluster.applied_index(), keys ? keys->index : 0);
  if (version == seen_) {
    return Status::Ok();
  }
  for (const auto& [id, known] : known_) {
    const auto valid = [&, &name = known.name](const std::string& key) {
      return !keys || keys->Accepts(name, key);
    };
    // A session does not show its key, so those with the member's new one end too.
    if (cluster.FindMember(id) == nullptr || !std::ranges::all_of(known.keys, valid)) {
      if (Status ended = TerminateSessionsOf(known.name); !ended.ok()) {
        return ended;
      }
    }
  }
  known_.clear();
  for (const auto& [id, member] : cluster.members()) {
    // The list may still have a removed member of the same name.
    const identity::KeyedMember* listed = keys ? keys->Find(member.info.name) : nullptr;
    known_[id] =
        listed != nullptr && listed->raft_node_id == id.value() ? *listed : identity::KeyedMember();
    known_[id].name = member.info.name;
  }
  seen_ = version;
  return Status::Ok();
}

}  // namespace pgquorum::consensus
