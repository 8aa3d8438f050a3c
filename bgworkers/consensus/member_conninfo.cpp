#include "pgcommon/pg.h"

#include "bgworkers/consensus/member_conninfo.h"
#include "bgworkers/consensus/postgres/postgres_config.h"
#include "bgworkers/consensus/postgres/postgres_guard.h"
#include "cluster/failover/key_records.h"
#include "cluster/identity/identity.h"
#include "pgcommon/shmem.h"

namespace pgquorum::consensus {

Upstream MemberLogin(const failover::ClusterState& cluster, failover::NodeId member,
                     const std::string& application_name) {
  Upstream upstream;
  upstream.application_name = application_name;
  upstream.tls = SettingInForce("pgquorum.tls") != "off";
  upstream.pki_directory =
      std::string(shmem::Attach()->boot.state_directory.view()) + "/" + identity::kPkiDirectory;
  if (!failover::RecordedKeys(cluster, member).empty()) {
    upstream.pinned_member = cluster.NameOf(member);
  }
  return upstream;
}

std::string MemberConninfo(const failover::ClusterState& cluster, const failover::Member& member,
                           const std::string& application_name) {
  Upstream upstream = MemberLogin(cluster, member.id, application_name);
  upstream.host = member.info.listen_host;
  upstream.port = member.info.listen_port;
  return BuildPrimaryConninfo(upstream);
}

}  // namespace pgquorum::consensus
