#include "bgworkers/consensus/cluster_facts.h"

#include <algorithm>
#include <set>

#include "backup/records.h"
#include "cluster/failover/regions.h"
#include "cluster/identity/identity.h"

namespace pgquorum::consensus {
namespace {

void AppendItem(std::string& list, std::string_view item) {
  list.append(list.empty() ? "" : ",").append(item);
}

std::string ServerEndpoint(const auto& node) {
  return identity::Endpoint{node.listen_host, node.listen_port}.Format();
}

std::string RaftEndpoint(const auto& node) {
  return identity::Endpoint{node.raft_host, node.raft_port}.Format();
}

void AddMemberFacts(const failover::ClusterState& cluster, failover::NodeId self,
                    ShownFacts& facts) {
  for (const auto& [id, member] : cluster.members()) {
    const failover::MemberInfo& info = member.info;
    if (id == self) {
      facts["node_id"] = info.name;
      facts["node_address"] = ServerEndpoint(info);
      facts["raft_address"] = RaftEndpoint(info);
      facts["raft_port"] = std::to_string(info.raft_port);
    } else {
      AppendItem(facts["peers"], RaftEndpoint(info));
    }
    if (id == cluster.appointment().node) {
      facts["primary_host"] = info.listen_host;
      facts["primary_port"] = std::to_string(info.listen_port);
    } else if (member.data()) {
      AppendItem(facts["standby_nodes"], ServerEndpoint(info));
    }
  }
  facts["node_count"] = std::to_string(std::ranges::count_if(
      cluster.members(), [](const auto& entry) { return entry.second.data(); }));
}

// The sites are the two clusters of a pair, or else the regions.
void AddSiteFacts(const failover::ClusterState& cluster, failover::NodeId self, ShownFacts& facts) {
  const auto site_of = [&](failover::NodeId node) {
    return cluster.paired() ? std::string_view(cluster.name()) : RegionOf(cluster, node);
  };
  const auto with_primary = [&](failover::NodeId node) {
    return cluster.paired() ? cluster.IsPrimaryCluster()
                            : !IsRemote(cluster, cluster.appointment().node, node);
  };
  std::set<std::string_view> named = {""};
  const auto add = [&](std::string_view site, bool primary, const auto& node) {
    if (named.insert(site).second) {
      AppendItem(facts[primary ? "primary_region" : "dr_region"], site);
    }
    AppendItem(facts[primary ? "primary_endpoint" : "dr_endpoint"], RaftEndpoint(node));
    AppendItem(facts[primary ? "primary_address" : "standby_address"], ServerEndpoint(node));
  };
  for (const auto& [id, member] : cluster.members()) {
    if (member.data()) {
      add(site_of(id), with_primary(id), member.info);
    }
  }
  for (const auto& [id, node] : cluster.partner().nodes) {
    if (node.data) {
      add(cluster.partner().name, !cluster.IsPrimaryCluster(), node.addresses);
    }
  }
  facts["standby_name"] = facts["dr_region"];
  facts["local_dc"] = site_of(self);
  facts["geo_replication.mode"] = with_primary(self) ? "primary" : "standby";
}

}  // namespace

ShownFacts ClusterFacts(const failover::ClusterState& cluster, failover::NodeId self) {
  ShownFacts facts = {{"key_derivation", "argon2"},
                      {"rac.cluster_name", cluster.name()},
                      {"replication_user", "pgquorum_replicator"}};
  AddMemberFacts(cluster, self, facts);
  if (cluster.paired() || cluster.settings().multi_region()) {
    AddSiteFacts(cluster, self, facts);
  }
  if (const auto repository = backup::ReadRepository(cluster.records())) {
    facts["backup_dir"] = repository->location;
    facts["encryption_enabled"] = repository->encrypted ? "on" : "off";
  }
  return facts;
}

}  // namespace pgquorum::consensus
