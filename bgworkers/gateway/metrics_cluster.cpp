// The metrics that only a member of a cluster has.
#include <algorithm>

#include "bgworkers/gateway/metrics_page.h"

extern "C" {
#include "datatype/timestamp.h"
}

namespace pgquorum::gateway {
namespace {

using shared::MemberRole;
using shared::MemberView;

constexpr int64_t kUnixEpochUs = (UNIX_EPOCH_JDATE - POSTGRES_EPOCH_JDATE) * USECS_PER_DAY;

std::span<const MemberView> FreshMembers(const ClusterReading& cluster) {
  return MembersOf(cluster.view).first(cluster.members.size());
}

// Null if it is no member.
const MemberView* MemberById(const ClusterReading& cluster, uint64_t id) {
  const auto members = FreshMembers(cluster);
  const auto found = std::ranges::find(members, id, &MemberView::raft_node_id);
  return found == members.end() ? nullptr : &*found;
}

void AddQuorum(const http::Node& node, const ClusterReading& cluster, MetricsPage& page) {
  const shared::ClusterSummary summary = Summarize(cluster.view, cluster.fresh);
  page.Enable(cluster.member);
  page.Gauge("consensus_worker_up", node.worker_alive, "1 if the consensus worker runs.");
  page.Gauge("ha_is_master", http::IsPrimary(node),
             "1 if this node is the primary and may commit.");
  page.Gauge("cluster_has_quorum", summary.has_quorum,
             "1 if this node hears from a majority of the Raft voters.");
  page.Gauge("cluster_quorum_members", summary.quorum_members,
             "Raft voters that this node hears from, itself included.");
  page.Gauge("cluster_quorum_required", summary.quorum_required,
             "The majority of the Raft voters.");
  page.Enable(cluster.fresh);
  page.Gauge("cluster_nodes", summary.total_nodes, "Members of the cluster.");
  page.Gauge("cluster_healthy_nodes", summary.healthy_nodes, "Members that are healthy.");
  page.Gauge("cluster_failed_nodes", summary.failed_nodes,
             "Members that are down or not heard from.");
  page.Gauge("cluster_active_recoveries", summary.active_recoveries,
             "Members that start or are being repaired, plus 1 during a failover.");
  page.Gauge("cluster_leader_info", "Always 1; the label `leader` names the Raft leader.");
  page.Add(node.raft_leader.empty() ? -1 : 1, {{"leader", node.raft_leader}});
  page.Gauge("cluster_epoch", cluster.view.epoch_number, "Rises with each change of the primary.");
  page.Gauge("cluster_failover_paused", cluster.view.failover_paused,
             "1 while automatic failover is off.");
}

void AddMembers(const ClusterReading& cluster, MetricsPage& page) {
  const auto members = FreshMembers(cluster);
  page.Gauge("member_status", "Always 1, for each `member` with its `role` and `status`.");
  for (const MemberView& member : members) {
    page.Add(1, {{"member", member.name.view()},
                 {"role", NameOf(member.role)},
                 {"status", NameOf(member.status)}});
  }
  page.Gauge("member_fence_failed", "1 for each `member` that could not be fenced.");
  for (std::size_t i = 0; i < members.size(); ++i) {
    page.Add(cluster.members[i].fence_failed, {{"member", members[i].name.view()}});
  }
  int data_nodes = 0;
  int replicas = 0;
  for (std::size_t i = 0; i < members.size(); ++i) {
    const MemberView& member = members[i];
    const bool online = member.status != shared::MemberStatus::kUnknown &&
                        member.status != shared::MemberStatus::kFailed && member.connected != 0;
    // A delayed standby does not stream while it still has WAL to wait for.
    const bool follows = member.streaming != 0 || cluster.members[i].parts.replication > 0;
    data_nodes += member.role == MemberRole::kWitness ? 0 : 1;
    replicas += online && follows &&
                (member.role == MemberRole::kStandby || member.role == MemberRole::kObserver);
  }
  // The documented name ends like a counter's, which Prometheus's lint refuses for a gauge.
  page.Begin("ha_replicas_total", stats::MetricType::kUntyped,
             "Standbys and observers that follow the primary; a gauge.");
  page.Add(replicas);
  page.Gauge("ha_replicas_expected", data_nodes - 1, "Members that hold data, less the primary.");
}

void AddFailovers(const ClusterReading& cluster, MetricsPage& page) {
  const shared::WorkerStats& worker = cluster.worker;
  page.Counter("ha_state_transitions_total",
               "Changes of this node's role since its start, by `from_state` and `to_state`.");
  page.Add(worker.promotions, {{"from_state", "standby"}, {"to_state", "primary"}});
  page.Add(worker.demotions, {{"from_state", "primary"}, {"to_state", "standby"}});
  page.Gauge("ha_last_failover_timestamp_seconds", FromMicro(worker.last_failover_us),
             "When the latest failover or switchover ended.");
  page.Gauge("ha_last_failover_duration_seconds", FromMicro(worker.last_failover_duration_us),
             "For how long there was no primary then.");
  const MemberView* primary = MemberById(cluster, cluster.view.primary_id);
  const bool heard = primary != nullptr && primary->last_seen_us != 0;
  page.Gauge("ha_last_heartbeat", heard ? FromMicro(primary->last_seen_us - kUnixEpochUs) : -1,
             "When this node last heard from the primary, in seconds since 1970.");
}

void AddLinks(const ClusterReading& cluster, MetricsPage& page) {
  const auto add_for = [&](uint64_t id, auto value) {
    if (const MemberView* peer = MemberById(cluster, id); peer != nullptr) {
      page.Add(value, {{"peer", peer->name.view()}});
    }
  };
  page.Gauge("ha_heartbeat_duration_seconds", "The latest round trip to each `peer`.");
  for (const stats::Link& link : cluster.own.measured.links()) {
    add_for(static_cast<uint64_t>(link.peer), FromMicro(link.rtt_us));
  }
  using shared::LinkCounters;
  const auto add = [&](const char* name, uint64_t LinkCounters::*field, const char* help) {
    page.Counter(name, help);
    for (const LinkCounters& link : cluster.worker.links) {
      add_for(link.peer, link.*field);
    }
  };
  add("ha_heartbeat_errors_total", &LinkCounters::errors,
      "Lost connections to each `peer`, and failed attempts to connect.");
  add("transport_sent_bytes_total", &LinkCounters::bytes_sent,
      "Raft messages and reports sent to each `peer`.");
  add("transport_received_bytes_total", &LinkCounters::bytes_received,
      "Raft messages and reports received from each `peer`.");
  add("transport_dropped_frames_total", &LinkCounters::frames_dropped,
      "Raft messages for each `peer` that were dropped at the queue's bound or with a connection.");
}

void AddArchive(const shared::WorkerStats& worker, MetricsPage& page) {
  page.Gauge("archive_working", worker.archive_working, "1 if the primary archives its WAL.");
  page.Gauge("archive_pending_bytes", worker.archive_pending_bytes, "WAL not archived yet.");
  page.Gauge("archive_last_success_timestamp_seconds", FromMicro(worker.archive_last_us),
             "When the latest file was archived.");
  page.Gauge("archive_gaps", worker.archive_open_gaps,
             "Gaps in the archive that nobody has acknowledged.");
  page.Gauge("backup_working", worker.backup_working, "0 if system.backup_status has a problem.");
  page.Gauge("backup_last_success_timestamp_seconds", FromMicro(worker.backup_last_us),
             "When the newest backup that can be restored ended.");
  page.Gauge("backup_pending_jobs", worker.backup_pending_jobs,
             "Backup jobs that are queued or running.");
  page.Gauge("regions_lag_seconds", FromMicro(worker.region_lag_us),
             "The largest lag in system.regions.");
  page.Gauge("regions_failing", worker.failing_regions, "Rows of system.regions with a problem.");
  page.Gauge("dr_missed_objectives", worker.missed_objectives,
             "Rows of system.dr_objectives that are missed, violated or overdue.");
}

void AddGate(const http::Node& node, const shared::Root& root, const ClusterReading& cluster,
             MetricsPage& page) {
  const shared::Counters& counters = root.counters;
  page.Enable(cluster.member);
  page.Gauge("write_gate_open", node.gate_open, "1 if a commit would pass the write gate.");
  page.Gauge("write_gate_required_acks", cluster.view.required_acks,
             "Standbys that must confirm a commit.");
  page.Gauge("write_gate_commits_in_flight", counters.waiters.load(),
             "Commits that have passed the gate and are not answered yet.");
  page.Counter("write_gate_commits_checked_total", counters.commits_checked.load(),
               "Commits that came to the gate.");
  page.Counter("write_gate_commits_refused_total", counters.commits_refused.load(),
               "Commits that the gate refused.");
  page.Counter("write_gate_writes_refused_total", counters.writes_refused.load(),
               "Statements refused before their first write.");
  page.Counter("write_gate_answers_dropped_total", counters.answers_dropped.load(),
               "Commits not acknowledged because the lease ended meanwhile.");
  page.Counter("write_gate_connections_refused_total", counters.connections_refused.load(),
               "Logins refused because the node does not serve clients.");
  page.Counter("write_gate_unconfirmed_commits_total", counters.synchronous_commit_lowered.load(),
               "Commits of privileged roles that did not wait for standbys.");
  page.Counter("write_gate_lease_lapses_total", cluster.view.lease_lapses,
               "Times that the primary's lease ran out.");
}

void AddRaft(const shared::Root& root, const ClusterReading& cluster, MetricsPage& page) {
  shared::RaftMetricsView raft{};
  page.Enable(cluster.fresh && root.raft_metrics.Read(raft));
  page.Counter("raft_leader_changes_total", raft.state.leader_changes,
               "Raft: changes of the leader that this node has seen.");
  for (const shared::RaftNumber& number : shared::kRaftNumbers) {
    page.Begin(std::string("raft_") + number.name + (number.counter ? "_total" : ""),
               number.counter ? stats::MetricType::kCounter : stats::MetricType::kGauge,
               std::string("Raft: ") + number.meaning + ".");
    page.Add(raft.numbers.*number.field);
  }
  for (const shared::RaftHistogramName& name : shared::kRaftHistograms) {
    const shared::RaftHistogram& histogram = raft.histograms.*name.field;
    if (std::string_view(name.unit) == "us") {
      page.Durations(std::string("raft_") + name.name + "_duration_seconds",
                     std::string("Raft: ") + name.meaning + ".", histogram.count, histogram.sum,
                     [&](unsigned exponent) { return histogram.below[exponent]; });
    }
  }
}

}  // namespace

void AddClusterMetrics(const Scrape& scrape, const shared::Root& root,
                       const ClusterReading& cluster, MetricsPage& page) {
  AddQuorum(scrape.node, cluster, page);
  page.Enable(cluster.fresh);
  AddMembers(cluster, page);
  AddFailovers(cluster, page);
  AddLinks(cluster, page);
  AddArchive(cluster.worker, page);
  AddGate(scrape.node, root, cluster, page);
  AddRaft(root, cluster, page);
}

}  // namespace pgquorum::gateway
