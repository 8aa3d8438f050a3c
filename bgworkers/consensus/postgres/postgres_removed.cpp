#include "bgworkers/consensus/postgres/postgres_removed.h"

#include <algorithm>
#include <csignal>
#include <cstring>

#include "bgworkers/consensus/postgres/postgres_guard.h"

extern "C" {
#include "utils/backend_status.h"
}

namespace pgquorum::consensus {
namespace {

Status TerminateSessionsOf(const std::string& node) {
  const std::string subject = "/CN=" + node;
  return Guarded("could not end the connections of a removed node", [&] {
    pgstat_clear_backend_activity_snapshot();
    for (int i = 1; i <= pgstat_fetch_stat_numbackends(); ++i) {
      const PgBackendStatus* entry = pgstat_fetch_stat_beentry(i);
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
  if (keys) {
    // A session does not show its key, so those with the member's new one end too.
    for (const identity::KeyedMember& member : known_keys_) {
      const auto valid = [&](const std::string& key) { return keys->Accepts(member.name, key); };
      Status ended = std::all_of(member.keys.begin(), member.keys.end(), valid)
                         ? Status::Ok()
                         : TerminateSessionsOf(member.name);
      if (!ended.ok()) {
        return ended;
      }
    }
    known_keys_ = keys->members;
  }
  for (const std::string& name : known_) {
    Status ended = cluster.FindMember(name) == nullptr ? TerminateSessionsOf(name) : Status::Ok();
    if (!ended.ok()) {
      return ended;
    }
  }
  known_.clear();
  for (const auto& [id, member] : cluster.members()) {
    known_.insert(member.info.name);
  }
  return Status::Ok();
}

}  // namespace pgquorum::consensus
