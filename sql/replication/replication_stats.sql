-- Everybody who takes changes of this server, in one view: standbys, and other sites.

-- On the primary the walsenders say most; elsewhere the members' own reports are all there is. Servers that
-- stream without being members are shown as well.
CREATE VIEW system.replication_stats AS
SELECT coalesce(m.node_id, r.application_name) AS node_id,
       coalesce(r.state, CASE WHEN m.streaming THEN 'streaming' WHEN NOT m.streaming THEN 'disconnected' END) AS state,
       m.synchronous, r.sync_state, r.sent_lsn, r.write_lsn, coalesce(r.flush_lsn, m.flush_lsn) AS flush_lsn,
       coalesce(r.replay_lsn, m.replay_lsn) AS replay_lsn, m.lag_bytes, round(m.lag_us / 1000.0, 3) AS lag_ms,
       round(extract(epoch FROM r.write_lag) * 1000, 3) AS write_lag_ms,
       round(extract(epoch FROM r.flush_lag) * 1000, 3) AS flush_lag_ms,
       round(extract(epoch FROM r.replay_lag) * 1000, 3) AS replay_lag_ms,
       m.timeline, coalesce(r.reply_time, m.last_seen) AS last_seen, NULL::integer AS site_id,
       s.status = 'healthy' AS is_healthy, round(s.staleness_ms / 1000.0, 3) AS replication_lag_seconds,
       round(100.0 * (s.staleness_ms - least(s.apply_delay_ms, s.staleness_ms)) / 60000, 1) AS lag_percentage,
       s.replay_lag_bytes, s.wal_bytes_per_second AS bytes_per_second,
       round(s.replay_bytes_per_second / 1000000.0, 3) AS apply_rate_mbps, s.apply_delay_ms
FROM (SELECT * FROM pgquorum_internal.members() WHERE node_id IS NOT NULL AND role IN ('standby', 'observer')) m
     LEFT JOIN pgquorum_internal.node_stats() s USING (node_id)
     FULL JOIN pg_catalog.pg_stat_replication r ON r.application_name = m.application_name
UNION ALL
SELECT 'site ' || site_id::text,
       CASE WHEN parked THEN 'parked' WHEN NOT sending THEN 'disconnected'
            WHEN pgquorum_internal.outbound_stall(site_id) IS NULL THEN 'streaming' ELSE 'stalled' END, NULL, NULL,
       sent_lsn, received_lsn, durable_lsn, acknowledged_lsn, unacknowledged_bytes, send_lag_ms, received_lag_ms, durable_lag_ms, send_lag_ms,
       NULL, NULL, site_id,
       sending AND NOT parked AND pgquorum_internal.outbound_stall(site_id) IS NULL, round(send_lag_ms / 1000, 3),
       round(100 * send_lag_ms / 60000, 1), unacknowledged_bytes, NULL, NULL, NULL
FROM system.replication_peers WHERE NOT pg_catalog.pg_is_in_recovery();
COMMENT ON VIEW system.replication_stats IS
  'one row for each standby, and on a primary for each other site of its multi-master group: how far it has received, flushed and replayed';
COMMENT ON COLUMN system.replication_stats.synchronous IS 'named in the primary''s synchronous_standby_names';
COMMENT ON COLUMN system.replication_stats.sync_state IS 'as in pg_stat_replication; NULL on a standby';
COMMENT ON COLUMN system.replication_stats.site_id IS 'of another site; NULL for a standby';
COMMENT ON COLUMN system.replication_stats.is_healthy IS 'a standby''s status is healthy; a site is connected and changes are sent to it';
COMMENT ON COLUMN system.replication_stats.replication_lag_seconds IS 'age of the oldest change that it has not applied; also known while a standby does not stream';
COMMENT ON COLUMN system.replication_stats.lag_percentage IS 'that lag, less apply_delay_ms, as a percentage of 60 seconds';
COMMENT ON COLUMN system.replication_stats.replay_lag_bytes IS 'distance from the primary''s WAL position to the one that it has applied';
COMMENT ON COLUMN system.replication_stats.bytes_per_second IS 'WAL that a standby has received, as a mean over 10 seconds';
COMMENT ON COLUMN system.replication_stats.apply_rate_mbps IS 'WAL that a standby has replayed, in megabytes a second';
COMMENT ON COLUMN system.replication_stats.apply_delay_ms IS 'the lag that a delayed standby is meant to have';

REVOKE ALL ON system.replication_stats FROM PUBLIC;
GRANT SELECT ON system.replication_stats TO pgquorum_monitor;
