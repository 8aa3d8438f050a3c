-- Measurements of all nodes, as the node that answers has heard them. NULL means: not known.

CREATE VIEW system.node_stats AS
SELECT node_id, role, status, is_leader, is_self, health_score::integer, cpu_health::integer, memory_health::integer,
       disk_health::integer, network_health::integer, replication_health::integer,
       round(cpu_permille / 10.0, 1) AS cpu_percent,
       round(100.0 * memory_used_bytes / nullif(memory_limit_bytes, 0), 1) AS memory_percent, memory_used_bytes, memory_limit_bytes,
       round(100.0 * disk_used_bytes / nullif(disk_total_bytes, 0), 1) AS disk_percent, disk_used_bytes, disk_total_bytes,
       disk_read_bytes_per_second, disk_written_bytes_per_second, network_received_bytes_per_second, network_sent_bytes_per_second,
       round(queries_per_minute / 60.0, 1) AS queries_per_second, round(query_p50_us / 1000.0, 3) AS query_p50_ms,
       round(query_p95_us / 1000.0, 3) AS query_p95_ms, round(query_p99_us / 1000.0, 3) AS query_p99_ms,
       connections::integer, max_connections::integer, wal_bytes_per_second
FROM pgquorum_internal.node_stats();
COMMENT ON VIEW system.node_stats IS 'one row for each node: its load and the parts of its health score; rates are means over 10 seconds; empty on a standalone server';
COMMENT ON COLUMN system.node_stats.node_id IS 'name of the node; node_id = ''leader'' selects the Raft leader';
COMMENT ON COLUMN system.node_stats.is_leader IS 'true for the Raft leader';
COMMENT ON COLUMN system.node_stats.health_score IS '0.30 cpu_health + 0.20 memory_health + 0.20 disk_health + 0.15 network_health + 0.15 replication_health; 0 for a failed or fenced node';
COMMENT ON COLUMN system.node_stats.cpu_percent IS 'of the cores that the server may use, or of its control group''s quota if that is higher';
COMMENT ON COLUMN system.node_stats.memory_used_bytes IS 'of the machine, or of the control group that has less left; without the file cache';
COMMENT ON COLUMN system.node_stats.disk_used_bytes IS 'of the fullest file system among those of the data directory, pg_wal and the state directory';
COMMENT ON COLUMN system.node_stats.disk_read_bytes_per_second IS 'of the devices of these file systems, or of all disks if they name none';
COMMENT ON COLUMN system.node_stats.network_received_bytes_per_second IS 'all IP traffic of the server''s network namespace';
COMMENT ON COLUMN system.node_stats.query_p50_ms IS 'median duration of clients'' statements in the last minute, with the commit; NULL if there was none';
COMMENT ON COLUMN system.node_stats.connections IS 'client sessions';
COMMENT ON COLUMN system.node_stats.wal_bytes_per_second IS 'written by a primary, received by a standby';

CREATE FUNCTION pgquorum_internal.network_latency(
  OUT node_id text, OUT peer_id text, OUT connected boolean, OUT rtt_us bigint, OUT mean_rtt_us bigint, OUT max_rtt_us bigint)
RETURNS SETOF record LANGUAGE c VOLATILE STRICT PARALLEL RESTRICTED AS 'MODULE_PATHNAME', 'pgquorum_network_latency';
COMMENT ON FUNCTION pgquorum_internal.network_latency() IS 'round-trip times from each member to each other';

CREATE VIEW system.network_latency AS
SELECT node_id, peer_id, connected, round(rtt_us / 1000.0, 3) AS latency_ms, round(mean_rtt_us / 1000.0, 3) AS avg_latency_ms,
       round(max_rtt_us / 1000.0, 3) AS max_latency_ms
FROM pgquorum_internal.network_latency();
COMMENT ON VIEW system.network_latency IS 'one row for each ordered pair of nodes: round-trip times of their Raft connection, measured once a second';
COMMENT ON COLUMN system.network_latency.node_id IS 'the node that measures';
COMMENT ON COLUMN system.network_latency.connected IS 'NULL if the measuring node is not heard from';
COMMENT ON COLUMN system.network_latency.latency_ms IS 'the latest round trip';
COMMENT ON COLUMN system.network_latency.avg_latency_ms IS 'of the last minute';
COMMENT ON COLUMN system.network_latency.max_latency_ms IS 'of the last minute';

CREATE FUNCTION pgquorum_internal.memory_usage(
  OUT node_id text, OUT component text, OUT used_bytes bigint, OUT limit_bytes bigint, OUT used_entries bigint,
  OUT limit_entries bigint, OUT on_disk boolean, OUT may_be_full boolean, OUT at_limit text)
RETURNS SETOF record LANGUAGE c VOLATILE STRICT PARALLEL RESTRICTED AS 'MODULE_PATHNAME', 'pgquorum_memory_usage';
COMMENT ON FUNCTION pgquorum_internal.memory_usage() IS 'sizes and bounds of each member''s components';

CREATE VIEW system.memory_usage AS
SELECT node_id, component, used_bytes, limit_bytes, used_entries, limit_entries,
       round(greatest(100.0 * used_bytes / nullif(limit_bytes, 0), 100.0 * used_entries / nullif(limit_entries, 0)), 1) AS used_percent,
       on_disk, may_be_full, at_limit
FROM pgquorum_internal.memory_usage();
COMMENT ON VIEW system.memory_usage IS 'for each node that answers, the size and the bound of every structure that can grow';
COMMENT ON COLUMN system.memory_usage.used_percent IS 'of the nearer limit';
COMMENT ON COLUMN system.memory_usage.on_disk IS 'it takes disk space rather than memory';
COMMENT ON COLUMN system.memory_usage.may_be_full IS 'it reaches its limit in normal operation, as a cache does';
COMMENT ON COLUMN system.memory_usage.at_limit IS 'what happens at the limit';

CREATE FUNCTION pgquorum_internal.cluster_status(
  OUT cluster_name text, OUT state text, OUT has_quorum boolean, OUT total_nodes integer, OUT healthy_nodes integer,
  OUT failed_nodes integer, OUT active_recoveries integer, OUT quorum_members integer, OUT quorum_required integer,
  OUT leader text, OUT primary_node text, OUT elections bigint, OUT term bigint)
RETURNS SETOF record LANGUAGE c VOLATILE STRICT PARALLEL RESTRICTED AS 'MODULE_PATHNAME', 'pgquorum_cluster_status';
COMMENT ON FUNCTION pgquorum_internal.cluster_status() IS 'the cluster in one row';

CREATE VIEW system.cluster_status AS SELECT * FROM pgquorum_internal.cluster_status();
COMMENT ON VIEW system.cluster_status IS 'the cluster in one row, as this node sees it; empty on a standalone server';
COMMENT ON COLUMN system.cluster_status.state IS 'healthy: every node is; degraded: there are a quorum and a primary; down: one of them is missing';
COMMENT ON COLUMN system.cluster_status.has_quorum IS 'this node hears from a majority of the Raft voters';
COMMENT ON COLUMN system.cluster_status.failed_nodes IS 'nodes whose status is failed or unknown';
COMMENT ON COLUMN system.cluster_status.active_recoveries IS 'nodes that are starting, being rewound or being copied, plus 1 during a failover';
COMMENT ON COLUMN system.cluster_status.quorum_members IS 'Raft voters that this node hears from, itself included';
COMMENT ON COLUMN system.cluster_status.leader IS 'the Raft leader';
COMMENT ON COLUMN system.cluster_status.elections IS 'changes of the Raft leader since this node''s consensus worker started';

-- The planner hook calls it for what node_id is compared with (extension/member/leader_alias.h). The body is parsed
-- here, because callers may not look into the schema. It spells = as texteq(), or the hook would make it call itself.
CREATE FUNCTION pgquorum_internal.resolve_node(name text) RETURNS text
LANGUAGE sql STABLE STRICT PARALLEL RESTRICTED SET search_path = pg_catalog, pg_temp
RETURN coalesce((SELECT node_id FROM pgquorum_internal.node_stats()
                 WHERE name = 'leader' AND (is_leader OR texteq(node_id, name)) ORDER BY texteq(node_id, name) DESC LIMIT 1), name);
COMMENT ON FUNCTION pgquorum_internal.resolve_node(text) IS 'the Raft leader''s name for ''leader'', unless a member is called so; any other name as it is';

REVOKE ALL ON FUNCTION pgquorum_internal.network_latency(), pgquorum_internal.memory_usage(), pgquorum_internal.cluster_status(),
  pgquorum_internal.resolve_node(text) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION pgquorum_internal.network_latency(), pgquorum_internal.memory_usage(), pgquorum_internal.cluster_status(),
  pgquorum_internal.resolve_node(text) TO pgquorum_monitor;
REVOKE ALL ON system.node_stats, system.network_latency, system.memory_usage, system.cluster_status FROM PUBLIC;
GRANT SELECT ON system.node_stats, system.network_latency, system.memory_usage, system.cluster_status TO pgquorum_monitor;
