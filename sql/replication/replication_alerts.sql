-- Multi-master: what needs somebody's attention, and what was done, in one place each.

CREATE VIEW system.replication_alerts AS
SELECT a.severity, a.alert, a.site_id, a.table_name, a.message
FROM (
  SELECT 'critical' AS severity, 'missed changes' AS alert, site_id, NULL::text AS table_name,
         'that site no longer keeps changes that this one lacks: system.resume_replication_site() takes its rows anew' AS message
  FROM system.replication_peers WHERE state = 'slot lost'
  UNION ALL
  SELECT 'critical', 'diverged', site_id, NULL,
         'that site has failed over to a server that lacks changes which are here: remove it, and let it join again'
  FROM system.replication_peers WHERE state = 'diverged'
  UNION ALL
  SELECT 'critical', 'parked', site_id, NULL, 'that site was away for too long: nothing is kept for it any more; there, system.resume_replication_site() takes the rows of this site anew'
  FROM system.replication_peers WHERE parked
  UNION ALL
  SELECT 'critical', 'clock', site_id, NULL, 'the times at which that site writes are too far ahead of this site''s clock, and its changes are not taken: set the clocks right'
  FROM system.replication_peers WHERE state = 'clock ahead'
  UNION ALL
  SELECT 'warning', 'clock', p.site_id, NULL,
         pg_catalog.format('that site''s clock is %s ms %s this one''s: set the clocks right', abs(p.clock_ahead_ms), CASE WHEN p.clock_ahead_ms > 0 THEN 'ahead of' ELSE 'behind' END)
  FROM system.replication_peers p
  WHERE p.state <> 'clock ahead'
    AND abs(p.clock_ahead_ms) > (SELECT s.setting::integer FROM pg_catalog.pg_settings s WHERE s.name = 'pgquorum.replication_clock_limit')
  UNION ALL
  SELECT 'critical', 'rows put aside', d.remote_site_id, d.table_name,
         pg_catalog.format('%s rows of that site could not be applied: system.replication_dead_letters', count(*))
  FROM pgquorum_internal.dead_letter d GROUP BY d.remote_site_id, d.table_name
  UNION ALL
  SELECT 'critical', 'not captured', NULL, t.table_name, 'writes of the table stay at this site: its trigger is disabled or gone'
  FROM system.replicated_tables t WHERE NOT t.captured AND NOT EXISTS (SELECT FROM system.replication_peers WHERE state = 'copying')
  UNION ALL
  SELECT 'critical', 'rows differ', NULL, (d.difference).table_name,
         pg_catalog.format('%s rows are not the same at all sites: system.replication_differences', count(DISTINCT (d.difference).key))
  FROM pgquorum_internal.replication_difference d
  WHERE d.verification = (SELECT max(id) FROM pgquorum_internal.replication_verification) AND (d.difference).settled
  GROUP BY (d.difference).table_name
  UNION ALL
  SELECT 'warning', 'rows displaced', NULL, r.table_name, pg_catalog.format('%s rows are kept out by others: system.displaced_rows', count(*))
  FROM system.displaced_rows r GROUP BY r.table_name
  UNION ALL
  SELECT 'warning', 'nothing comes', p.site_id, NULL, pg_catalog.concat_ws(': ', 'changes of that site are not applied here, ' || p.state, p.last_error)
  FROM system.replication_peers p WHERE p.state NOT IN ('streaming', 'copying', 'slot lost', 'clock ahead', 'diverged')
  UNION ALL
  SELECT 'warning', 'nothing goes', p.site_id, NULL, 'that site is not connected, and its changes are kept here'
  FROM system.replication_peers p WHERE NOT p.sending AND NOT p.parked AND NOT pg_catalog.pg_is_in_recovery()
  UNION ALL
  SELECT 'warning', 'lag', p.site_id, NULL, pg_catalog.format('that site applies changes %s ms after they are committed here', p.send_lag_ms)
  FROM system.replication_peers p
  WHERE p.sending AND p.send_lag_ms > (SELECT s.setting::integer FROM pg_catalog.pg_settings s WHERE s.name = 'pgquorum.replication_lag_limit')
  UNION ALL
  SELECT 'warning', 'in doubt', pg_catalog.substring(x.gid, 'branch (\d+) ')::integer, NULL,
         'a transaction of that site holds locks here until it says how it has ended'
  FROM pg_catalog.pg_prepared_xacts x
  WHERE x.database = pg_catalog.current_database() AND x.gid ~ '^pgquorum branch ' AND x.prepared < pg_catalog.clock_timestamp() - interval '10 seconds'
) a
ORDER BY a.severity, a.alert, a.site_id, a.table_name;
COMMENT ON VIEW system.replication_alerts IS 'what is wrong with this site''s part of its multi-master group, as far as it knows; no row: nothing';
COMMENT ON COLUMN system.replication_alerts.severity IS 'critical: rows differ or will; warning: it may pass by itself';
COMMENT ON COLUMN system.replication_alerts.alert IS
  'missed changes, diverged, parked, clock (pgquorum.replication_clock_limit), rows put aside, not captured, rows differ, rows displaced, nothing comes, nothing goes, lag (pgquorum.replication_lag_limit) or in doubt';
COMMENT ON COLUMN system.replication_alerts.site_id IS 'the other site that it is about';

CREATE FUNCTION pgquorum_internal.quorum_writes(applied boolean) RETURNS bigint
LANGUAGE c VOLATILE STRICT PARALLEL SAFE AS '$libdir/pgquorum_replication', 'pgquorum_quorum_writes';
COMMENT ON FUNCTION pgquorum_internal.quorum_writes(boolean) IS
  'counts of commits that waited for other sites, successfully or not';

-- What has left the bounded log of conflicts, so that their totals never fall.
CREATE TABLE pgquorum_internal.forgotten_conflicts (strategy text PRIMARY KEY, conflicts bigint NOT NULL);

CREATE FUNCTION pgquorum_internal.forget_conflicts() RETURNS void
LANGUAGE sql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
  WITH old AS (
    DELETE FROM pgquorum_internal.replication_conflict
    WHERE id BETWEEN (SELECT min(id) FROM pgquorum_internal.replication_conflict)
                 AND (SELECT least(min(id) + 100000, max(id) - current_setting('pgquorum.replication_conflicts_kept')::integer)
                      FROM pgquorum_internal.replication_conflict)
    RETURNING strategy)
  INSERT INTO pgquorum_internal.forgotten_conflicts AS f SELECT strategy, count(*) FROM old GROUP BY strategy
  ON CONFLICT (strategy) DO UPDATE SET conflicts = f.conflicts + EXCLUDED.conflicts
$$;
COMMENT ON FUNCTION pgquorum_internal.forget_conflicts() IS 'removes the oldest beyond pgquorum.replication_conflicts_kept, a part at each call';
REVOKE ALL ON FUNCTION pgquorum_internal.forget_conflicts() FROM PUBLIC;

CREATE VIEW system.replication_totals AS
SELECT a.transactions, a.row_changes, c.conflicts + f.conflicts AS conflicts, c.settled + f.settled AS conflicts_settled,
       pgquorum_internal.quorum_writes(true) AS quorum_writes, pgquorum_internal.quorum_writes(false) AS quorum_writes_missed,
       f.conflicts AS conflicts_forgotten
FROM (SELECT CASE WHEN NOT pg_catalog.pg_is_in_recovery() THEN coalesce(sum(transactions), 0)::bigint END AS transactions,
             CASE WHEN NOT pg_catalog.pg_is_in_recovery() THEN coalesce(sum(row_changes), 0)::bigint END AS row_changes
      FROM pgquorum_internal.reported_activity()) a,
     (SELECT count(*) AS conflicts, count(*) FILTER (WHERE strategy NOT IN ('error', 'skip')) AS settled
      FROM pgquorum_internal.replication_conflict) c,
     (SELECT coalesce(sum(conflicts), 0)::bigint AS conflicts,
             coalesce(sum(conflicts) FILTER (WHERE strategy NOT IN ('error', 'skip')), 0)::bigint AS settled
      FROM pgquorum_internal.forgotten_conflicts) f
WHERE EXISTS (SELECT FROM pgquorum_internal.replication_group);
COMMENT ON VIEW system.replication_totals IS 'what this site has done as a member of its multi-master group';
COMMENT ON COLUMN system.replication_totals.transactions IS 'of other sites, applied here since the workers started; NULL on a standby';
COMMENT ON COLUMN system.replication_totals.row_changes IS 'in these transactions';
COMMENT ON COLUMN system.replication_totals.conflicts IS 'conflicts detected at this site';
COMMENT ON COLUMN system.replication_totals.conflicts_forgotten IS
  'of these, no longer in system.replication_conflicts (pgquorum.replication_conflicts_kept)';
COMMENT ON COLUMN system.replication_totals.conflicts_settled IS 'conflicts after which all sites have the same row';
COMMENT ON COLUMN system.replication_totals.quorum_writes IS
  'commits here that enough other sites had applied in time, since the server''s start';
COMMENT ON COLUMN system.replication_totals.quorum_writes_missed IS 'local commits whose wait for other sites failed (RX215)';

REVOKE ALL ON system.replication_alerts, system.replication_totals FROM PUBLIC;
REVOKE ALL ON FUNCTION pgquorum_internal.quorum_writes(boolean) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION pgquorum_internal.quorum_writes(boolean) TO pgquorum_monitor;
GRANT SELECT ON system.replication_alerts, system.replication_totals TO pgquorum_monitor;
