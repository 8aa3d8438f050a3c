#include "bgworkers/consensus/postgres/postgres_removed.h"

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

Status RemovedMembers::Disconnect(const failover::ClusterState& cluster) {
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
