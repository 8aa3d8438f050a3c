// Starts this node's router, and tells all routers about the cluster.
#include <algorithm>
#include <charconv>

#include "base/runtime/child_process.h"
#include "bgworkers/consensus/order_support.h"
#include "cluster/failover/node_records.h"
#include "cluster/failover/regions.h"
#include "cluster/failover/routing_records.h"
#include "cluster/failover/topology.h"
#include "router/control.h"

#include "bgworkers/consensus/postgres/postgres_config.h"
#include "bgworkers/consensus/postgres/postgres_router.h"

namespace pgquorum::consensus {
namespace {

using failover::kMs;
using failover::TimeNs;

constexpr char kRouterTopic[] = "router";

class RouterLauncher : public Task {
 public:
  TimeNs Step(const NodeState& state, TaskHost& host) override {
    std::string port = SettingInForce("pgquorum.router_port");
    port = port == "0" ? SettingInForce("pgquorum.router_read_port") : port;
    const failover::Member* self = state.cluster.FindMember(state.self);
    if (port == "0" || self == nullptr) {
      return failover::kNever;
    }
    if (!self->data() || !self->info.voting || SettingInForce("pgquorum.tls") != "on") {
      Complain("a router runs only on a voting data node with pgquorum.tls");
      absent_since_ = 0;
      return failover::kNever;
    }
    host.Gossip(kRouterTopic, port);
    if (const std::optional<ChildResult> result = child_.Poll(); result && !result->ok()) {
      Complain("could not start pgquorum-router: " + result->Describe());
    }
    // The program leaves a router alone that is the same as itself, and replaces any other.
    if (state.Now() >= start_at_ && (start_at_ == 0 || !OwnRouterConnected())) {
      start_at_ = state.Now() + kStartInterval;
      if (const Status started = child_.Start({RouterCommandLine()}); !started.ok()) {
        Complain(started.message());
      }
    }
    absent_since_ = OwnRouterConnected() || absent_since_ == 0 ? state.Now() : absent_since_;
    if (state.Now() - absent_since_ > kAbsenceTimeout && state.current) {
      Complain(
          "the router does not log in; check that pg_hba.conf and pg_ident.conf have its entries "
          "(docs/connect/router.md)");
    }
    return state.Now() + 500 * kMs;
  }

 private:
  static constexpr TimeNs kStartInterval = 2000 * kMs;

  static constexpr TimeNs kAbsenceTimeout = 15'000 * kMs;

  void Complain(const std::string& line) {
    if (std::exchange(complaint_, line) != line) {
      LogLine(line);
    }
  }

  ChildProcess child_;
  TimeNs start_at_ = 0;
  TimeNs absent_since_ = 0;
  std::string complaint_;
};

router::DataNode RoutedNode(const NodeState& state, const failover::Member& member,
                            const shared::MemberView& health) {
  const failover::ClusterState& cluster = state.cluster;
  const bool primary = cluster.appointment().node == member.id;
  router::DataNode node{member.id.value(), member.info.name, member.info.listen_host,
                        member.info.listen_port};
  const std::string_view port = state.Gossip(member.id, kRouterTopic);
  std::from_chars(port.data(), port.data() + port.size(), node.router_port);
  node.weight = failover::WeightOf(cluster, member.id);
  node.health_score = health.health_score;
  node.failed = health.status == shared::MemberStatus::kFailed ||
                health.status == shared::MemberStatus::kUnknown;
  node.out_of_service = IsFenced(cluster, member.id) || IsDrained(cluster, member.id);
  node.routes = member.info.voting;
  node.region = cluster.settings().multi_region() ? RegionOf(cluster, member.id) : "";
  node.takes_reads = !HasTag(cluster, member.id, failover::kNoLoadBalanceTag) &&
                     ApplyDelayMs(cluster, member.id) == 0;
  node.lags = !primary && (health.streaming == 0 || health.lag_us < 0 ||
                           health.lag_us * 1000 > cluster.settings().router_max_lag);
  for (const failover::WorkloadPolicy& policy : failover::WorkloadPolicies(cluster)) {
    (policy.olap ? node.olap : node.oltp) |=
        cluster.settings().service_placement && policy.nodes.contains(member.id);
  }
  return node;
}

class TopologyPublisher : public Task {
 public:
  TimeNs Step(const NodeState& state, TaskHost& /*host*/) override {
    if (!AnyRouterConnected()) {
      return state.Now() + 200 * kMs;
    }
    const failover::Settings& settings = state.cluster.settings();
    const failover::Epoch epoch = state.cluster.highest_epoch();
    router::Topology topology{{epoch.generation, epoch.number},
                              state.cluster.applied_index(),
                              {},
                              static_cast<router::BalanceMode>(settings.load_balance_mode),
                              static_cast<int32_t>(settings.lb_min_health_score),
                              static_cast<router::Routing>(settings.query_routing),
                              static_cast<uint32_t>(settings.router_pool_size),
                              static_cast<uint32_t>(settings.router_max_clients),
                              settings.router_queue_timeout / kMs};
    const std::vector<shared::MemberView> members = PublishedMembers();
    bool olap_elsewhere = false;
    bool olap_here = false;
    for (const auto& [id, member] : state.cluster.members()) {
      if (member.data()) {
        const auto health =
            std::ranges::find(members, id.value(), &shared::MemberView::raft_node_id);
        topology.nodes.push_back(
            RoutedNode(state, member, health == members.end() ? shared::MemberView() : *health));
        (id == state.self ? olap_here : olap_elsewhere) |= topology.nodes.back().olap;
      }
    }
    if (const std::string bytes = router::Encode(topology); std::exchange(sent_, bytes) != bytes) {
      PublishToRouters(bytes, olap_elsewhere && !olap_here ? settings.olap_cost_threshold : 0,
                       topology.routing == router::Routing::kAllInstances);
    }
    return state.Now() + 200 * kMs;
  }

 private:
  std::string sent_;
};

const RegisteredTask<RouterLauncher> kRouterLauncher;
const RegisteredTask<TopologyPublisher> kTopologyPublisher;

}  // namespace
}  // namespace pgquorum::consensus
