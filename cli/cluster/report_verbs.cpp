// The commands that show the cluster's state and figures.
#include "cli/cluster/cluster_verbs.h"
#include "cli/common/nodes.h"

namespace pgquorum::cli {
namespace {

// pg_wal holds what the oldest of its keepers needs; --detail names the slots among them.
constexpr char kWalSummary[] = R"(
SELECT (SELECT node_id FROM system.node_status), position, count(*) AS segments,
       sum(size)::bigint AS disk_bytes,
       pg_size_bytes(current_setting('max_wal_size')) AS max_wal_size_bytes,
       pg_size_bytes(current_setting('wal_buffers')) AS buffer_bytes,
       (SELECT max(position - restart_lsn)::bigint FROM pg_replication_slots) AS slot_retained_bytes,
       (SELECT pending_bytes FROM system.wal_archive) AS unarchived_bytes
FROM pg_ls_waldir(), (SELECT CASE WHEN pg_is_in_recovery() THEN pg_last_wal_replay_lsn()
                                  ELSE pg_current_wal_lsn() END AS position) now
WHERE name ~ '^[0-9A-F]{24}$' GROUP BY position)";

constexpr char kWalSlots[] = R"(
SELECT slot_name, slot_type, active, restart_lsn, wal_status,
       (CASE WHEN pg_is_in_recovery() THEN pg_last_wal_replay_lsn() ELSE pg_current_wal_lsn() END
        - restart_lsn)::bigint AS retained_bytes, safe_wal_size AS bytes_until_lost
FROM pg_replication_slots ORDER BY restart_lsn, slot_name)";

Result<Output> ShowStatus(const Arguments& arguments) {
  Result<Connection> connection = arguments.Connect();
  return connection.ok() ? ClusterStatus(connection.value()) : connection.status();
}

Result<Output> ShowWal(const Arguments& arguments) {
  Result<Connection> connection = arguments.Connect();
  const Result<Rows> summary =
      connection.ok() ? AskMember(connection.value(), kWalSummary) : connection.status();
  const Result<Rows> slots = summary.ok() ? AskMember(connection.value(), kWalSlots) : summary;
  if (!slots.ok()) {
    return slots.status();
  }
  Json json = ToJson(summary.value())[0];
  json["slots"] = ToJson(slots.value());
  return Output(FormatRows(summary.value()) +
                    (arguments["detail"].flag ? "\n" + FormatRows(slots.value()) : ""),
                std::move(json));
}

}  // namespace

std::vector<Verb> ReportVerbs() {
  return {
      ReportVerb("cluster status", "Show the nodes and their state", {}, ShowStatus),
      ViewVerb("cluster history", "Show the changes of primary",
               "SELECT * FROM system.failover_history LIMIT $1",
               {"epoch", "kind", "outcome", "old_primary", "new_primary", "started_at",
                "duration_ms", "reason"},
               {LimitParameter()}),
      ViewVerb("cluster audit", "Show who changed what, and when",
               "SELECT * FROM system.audit_log LIMIT $1",
               {"changed_at", "user_name", "client_address", "action", "object", "old_value",
                "new_value"},
               {LimitParameter()}),
      ViewVerb("cluster schedule", "Show the scheduled switchover",
               "SELECT * FROM system.scheduled_switchover"),
      ViewVerb("cluster drains", "Show the drained nodes",
               "SELECT * FROM system.drains ORDER BY 1"),
      ViewVerb(
          "cluster fences", "Show the fenced nodes", "SELECT * FROM system.fences ORDER BY 1",
          {"node_id", "method", "state", "verified", "fenced_at", "fenced_by", "reason", "error"}),
      ViewVerb("cluster topology", "Show which node streams from which",
               "SELECT * FROM system.topology ORDER BY 1"),
      ViewVerb("cluster tags", "Show the nodes' tags",
               "SELECT * FROM system.node_tags ORDER BY 1, 2"),
      ViewVerb("stats nodes", "Show the load of each node",
               "SELECT * FROM system.node_stats ORDER BY 1",
               {"node_id", "role", "health_score", "cpu_percent", "memory_percent", "disk_percent",
                "connections", "queries_per_second", "query_p99_ms"}),
      ViewVerb("stats network", "Show the round trips between the nodes",
               "SELECT * FROM system.network_latency ORDER BY 1, 2"),
      ViewVerb("stats memory", "Show the memory of each component, and its bound",
               "SELECT * FROM system.memory_usage ORDER BY 1, 2",
               {"node_id", "component", "used_bytes", "limit_bytes", "used_percent"}),
      ReportVerb("stats wal", "Show how much WAL a node keeps",
                 {FlagParameter("--detail", "Also show the replication slots")}, ShowWal),
      ViewVerb("stats replication", "Show how far each standby is",
               "SELECT * FROM system.replication_stats ORDER BY 1",
               {"node_id", "state", "synchronous", "replay_lsn", "lag_bytes", "lag_ms"})};
}

}  // namespace pgquorum::cli
