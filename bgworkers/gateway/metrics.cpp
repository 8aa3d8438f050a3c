// /metrics, and its metrics of this node. Everything comes from shared memory, so a scrape also
// answers while the consensus worker hangs.
#include "bgworkers/gateway/metrics_page.h"
#include "pgcommon/shmem.h"

namespace pgquorum::gateway {
namespace {

ClusterReading ReadCluster(const http::Node& node, const shared::Root& root) {
  ClusterReading cluster;
  cluster.member = !node.standalone;
  cluster.fresh =
      root.node.Read(cluster.view) && cluster.view.member_count > 0 && node.worker_alive;
  if (!cluster.fresh) {
    return cluster;
  }
  shmem::AttachStats()->worker.Read(cluster.worker);
  for (const shared::MemberView& member : MembersOf(cluster.view)) {
    cluster.members.push_back(shmem::ReadMemberStats(cluster.view, cluster.members.size()));
    if (member.is_self != 0) {
      cluster.own = cluster.members.back();
    }
  }
  return cluster;
}

void AddServer(const http::Node& node, MetricsPage& page) {
  page.Gauge("build_info", "Always 1; the label `version` is that of pgquorum.");
  page.Add(1, {{"version", node.version}});
  page.Gauge("server_up", node.running && !node.stopping, "1 if PostgreSQL accepts connections.");
  page.Gauge("server_start_time_seconds", FromMicro(node.started_us), "When PostgreSQL started.");
  page.Gauge("server_timeline", node.timeline == 0 ? -1 : int64_t{node.timeline},
             "The timeline that the server writes or replays.");
  const stats::LatencyCounts latency = shmem::ReadLatency();
  page.Durations("query_duration_seconds", "Durations of clients' statements, with their commits.",
                 latency.Count(), latency.sum_us,
                 [&](unsigned exponent) { return latency.CountBelow(uint64_t{1} << exponent); });
}

void AddLoad(const shared::MemberStats& own, MetricsPage& page) {
  const stats::NodeStats& s = own.measured;
  page.Gauge("node_health_score", own.score, "This node's health score, 0 to 100.");
  page.Gauge("node_health_part", "The five parts of the health score, by `part`.");
  page.Add(own.parts.cpu, {{"part", "cpu"}});
  page.Add(own.parts.memory, {{"part", "memory"}});
  page.Add(own.parts.disk, {{"part", "disk"}});
  page.Add(own.parts.network, {{"part", "network"}});
  page.Add(own.parts.replication, {{"part", "replication"}});
  page.Gauge("node_cpu_ratio", FromMilli(s.cpu_permille),
             "CPU in use, 0 to 1, of the allowed cores or the control group's quota.");
  page.Gauge("node_memory_used_bytes", s.memory_used_bytes,
             "Memory in use, without the file cache.");
  page.Gauge("node_memory_limit_bytes", s.memory_limit_bytes,
             "Memory of the machine or of the control group.");
  page.Gauge("node_disk_used_bytes", s.disk_used_bytes,
             "Space in use on the server's fullest file system.");
  page.Gauge("node_disk_size_bytes", s.disk_total_bytes, "Size of that file system.");
  page.Gauge("node_disk_read_bytes_per_second", s.disk_read_bytes_per_s,
             "Reads from the server's disks.");
  page.Gauge("node_disk_written_bytes_per_second", s.disk_written_bytes_per_s,
             "Writes to the server's disks.");
  page.Gauge("node_network_received_bytes_per_second", s.network_received_bytes_per_s,
             "IP traffic received.");
  page.Gauge("node_network_sent_bytes_per_second", s.network_sent_bytes_per_s, "IP traffic sent.");
  page.Gauge("node_connections", s.connections, "Client sessions.");
  page.Gauge("node_max_connections", s.max_connections, "The setting `max_connections`.");
  page.Gauge("node_query_latency_seconds",
             "Statement durations of the last minute, by `percentile`: 50, 95 and 99.");
  page.Add(FromMicro(s.query_p50_us), {{"percentile", "50"}});
  page.Add(FromMicro(s.query_p95_us), {{"percentile", "95"}});
  page.Add(FromMicro(s.query_p99_us), {{"percentile", "99"}});
}

void AddReplication(const shared::MemberStats& own, MetricsPage& page) {
  page.Gauge("replication_lag_seconds", FromMilli(own.staleness_ms),
             "Age of the oldest change that this node has not replayed; 0 on the primary.");
  page.Gauge("replication_apply_delay_seconds", FromMilli(own.apply_delay_ms),
             "The lag that a delayed standby is meant to have; 0 on other nodes.");
  page.Gauge("replication_lag_bytes", own.replay_lag_bytes,
             "WAL of the primary that this standby has not replayed.");
  page.Gauge("replication_wal_bytes_per_second", own.measured.wal_bytes_per_s,
             "WAL written by the primary, or received by a standby.");
  page.Gauge("replication_replay_bytes_per_second", own.measured.replay_bytes_per_s,
             "WAL replayed by this standby.");
}

void AddMemory(stats::MemoryUsage memory, MetricsPage& page) {
  shmem::ReadFeatureUsage(memory);
  const auto add = [&](const char* name, int64_t stats::Usage::*field, const char* help) {
    page.Gauge(name, help);
    for (std::size_t i = 0; i < stats::kComponents.size(); ++i) {
      page.Add(memory.components[i].*field, {{"component", stats::kComponents[i].name}});
    }
  };
  add("memory_used_bytes", &stats::Usage::bytes, "Size of each `component`.");
  add("memory_limit_bytes", &stats::Usage::limit_bytes, "The bound on that size.");
  add("memory_used_entries", &stats::Usage::entries, "Entries of each `component`.");
  add("memory_limit_entries", &stats::Usage::limit_entries, "The bound on these entries.");
  page.Gauge("memory_bound_ratio", "How full, 0 to 1, each `component` is that should not fill.");
  for (std::size_t i = 0; i < stats::kComponents.size(); ++i) {
    if (!stats::kComponents[i].may_be_full) {
      page.Add(memory.components[i].percent() / 100, {{"component", stats::kComponents[i].name}});
    }
  }
}

void AddHttp(const http::Counters& counters, MetricsPage& page) {
  page.Counter("http_requests_total", "HTTP requests answered, by `path` and `code`.");
  for (const auto& [key, count] : counters.responses) {
    page.Add(count, {{"path", key.first}, {"code", std::to_string(key.second)}});
  }
  page.Gauge("http_connections", counters.connections_open, "Open HTTP connections.");
  page.Gauge("http_max_connections", http::kMaxConnections, "The bound on these.");
  page.Counter("http_connections_closed_total",
               "HTTP connections closed by the server, by `reason`: evicted or timeout.");
  page.Add(counters.connections_evicted, {{"reason", "evicted"}});
  page.Add(counters.connections_timed_out, {{"reason", "timeout"}});
  page.Gauge("http_scrape_duration_seconds", static_cast<double>(counters.last_scrape_us) / 1e6,
             "Time that it took to write this page the last time.");
}

}  // namespace

std::vector<std::string> ScrapedViews() {
  return {};
}

std::string RenderMetrics(const Scrape& scrape) {
  const shared::Root& root = *shmem::Attach();
  const ClusterReading cluster = ReadCluster(scrape.node, root);
  MetricsPage page(
      {{"cluster", root.boot.cluster_name.view()}, {"node", root.boot.node_name.view()}});
  AddServer(scrape.node, page);
  AddLoad(cluster.own, page);
  AddReplication(cluster.own, page);
  AddMemory(cluster.own.measured.memory, page);
  AddHttp(scrape.counters, page);
  AddFeatureMetrics(page);
  AddRouterMetrics(scrape.node, page);
  AddClusterMetrics(scrape, root, cluster, page);
  return std::move(page).Take();
}

}  // namespace pgquorum::gateway
