-- Multi-master: the numbers that monitoring systems ask for.

CREATE VIEW system.multimaster_stats AS
SELECT row_changes AS total_ops, conflicts AS conflicts_detected, conflicts_settled AS conflicts_resolved, quorum_writes
FROM system.replication_totals;
COMMENT ON VIEW system.multimaster_stats IS 'the main counters of system.replication_totals, named as the Prometheus metrics are';
COMMENT ON COLUMN system.multimaster_stats.total_ops IS 'row changes of other sites that were applied here since the workers started; NULL on a standby';
REVOKE ALL ON system.multimaster_stats FROM PUBLIC;
GRANT SELECT ON system.multimaster_stats TO pgquorum_monitor;

-- The replication manager calls it, and must not wait for a lock. PL/pgSQL keeps the plan.
CREATE FUNCTION pgquorum_internal.site_metrics() RETURNS TABLE (
  row_changes bigint, conflicts_detected bigint, conflicts_resolved bigint, quorum_writes bigint, quorum_writes_missed bigint,
  conflicts_kept bigint, spooled_bytes bigint, write_delay_ms bigint,
  site_id bigint, receiving bigint, sending bigint, parked bigint, transactions bigint, dead_letters bigint,
  unacknowledged_bytes bigint, sent_bytes bigint, lag_us bigint, clock_skew_ms bigint)
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp SET lock_timeout = '50ms' SET jit = off
SET max_parallel_workers_per_gather = 0 AS $$
BEGIN
  IF NOT EXISTS (SELECT FROM pgquorum_internal.replication_group) THEN
    RETURN;
  END IF;
  RETURN QUERY
  SELECT t.row_changes, t.conflicts, t.conflicts_settled, t.quorum_writes, t.quorum_writes_missed,
         t.conflicts - t.conflicts_forgotten, s.spooled_bytes, s.write_delay_ms::bigint,
         p.site_id::bigint, (p.state = 'streaming')::integer::bigint,
         (p.sending AND pgquorum_internal.outbound_stall(p.site_id) IS NULL)::integer::bigint, p.parked::integer::bigint,
         p.transactions::bigint, p.dead_letters, p.unacknowledged_bytes, p.sent_bytes, (p.send_lag_ms * 1000)::bigint,
         abs(p.clock_ahead_ms)::bigint
  FROM system.replication_totals t LEFT JOIN system.replication_spool s ON true LEFT JOIN system.replication_peers p ON true;
END
$$;
COMMENT ON FUNCTION pgquorum_internal.site_metrics() IS 'a row for each other site, each with this site''s totals; for /metrics';
REVOKE ALL ON FUNCTION pgquorum_internal.site_metrics() FROM PUBLIC;
