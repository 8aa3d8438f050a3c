#include "cluster/policy/stream_events.h"

#include <utility>

#include "cluster/failover/coordinator_views.h"
#include "cluster/failover/topology.h"

#include "base/pure.h"

namespace pgquorum::consensus {
namespace {

// The upstream that was last logged, by node name.
constexpr char kStreamSpace[] = "stream";

// By node name; empty for a node that does not stream, or is no member any more.
std::map<std::string, std::string> UpstreamNames(const failover::CoordinatorInputs& in) {
  std::map<std::string, std::string> upstreams;
  for (const auto& [name, record] : in.cluster.records().InSpace(kStreamSpace)) {
    upstreams[name] = "";
  }
  for (const auto& [id, member] : in.cluster.members()) {
    const failover::NodeReport* report = FreshReport(in, id);
    if (report != nullptr && ReceivesWal(in.cluster, *report)) {
      upstreams[member.info.name] = in.cluster.NameOf(report->upstream);
    }
  }
  return upstreams;
}

}  // namespace

std::optional<StreamEvent> StreamEvents::Next(const failover::ClusterState& cluster,
                                              const failover::PeerViews& peers,
                                              failover::TimeNs now) {
  const failover::RaftView raft;
  auto before = std::exchange(differs_since_, {});
  std::optional<StreamEvent> event;
  for (const auto& [name, upstream] : UpstreamNames({cluster, peers, raft, now})) {
    const failover::Record* found = cluster.records().Find(kStreamSpace, name);
    const failover::Record logged = found == nullptr ? failover::Record() : *found;
    if (upstream == logged.value) {
      continue;
    }
    const failover::TimeNs since = before.try_emplace(name, now).first->second;
    if (event || now - since < kSettleTime) {
      differs_since_[name] = since;
      continue;
    }
    event = StreamEvent{upstream.empty() ? "replication_stopped" : "replication_started",
                        {name, logged.value, upstream},
                        {kStreamSpace, name, upstream, logged.version, std::nullopt}};
  }
  return event;
}

}  // namespace pgquorum::consensus
