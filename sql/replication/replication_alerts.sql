-- Multi-master: what needs somebody's attention, and what was done, in one place each.

-- ---- what does not reach the other sites ---------------------------------------------------------------------

-- Tables from which a statement has taken a capture trigger (extension/replication/capture_trigger.cpp).
CREATE TABLE pgquorum_internal.capture_gap (
  relation oid PRIMARY KEY REFERENCES pgquorum_internal.replicated_table ON DELETE CASCADE,
  noted_at timestamptz NOT NULL
);

CREATE FUNCTION pgquorum_internal.note_capture_gap(part oid) RETURNS void
LANGUAGE sql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
  INSERT INTO pgquorum_internal.capture_gap
  SELECT relation, clock_timestamp() FROM pgquorum_internal.replicated_table WHERE relation = coalesce(pg_partition_root(part), part)
  ON CONFLICT (relation) DO UPDATE SET noted_at = EXCLUDED.noted_at
$$;

-- Once all tables were found equal, and the triggers are back.
CREATE FUNCTION pgquorum_internal.close_capture_gaps() RETURNS trigger
LANGUAGE plpgsql VOLATILE SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  DELETE FROM pgquorum_internal.capture_gap g
  WHERE g.noted_at < NEW.started_at AND NEW.tables = (SELECT count(*) FROM pgquorum_internal.replicated_table)
    AND NOT EXISTS (SELECT FROM pgquorum_internal.parts_of(g.relation) p
                    WHERE 2 > (SELECT count(*) FROM pg_trigger WHERE tgrelid = p AND tgname ~ '^zz_pgquorum_guard' AND tgenabled <> 'D'));
  RETURN NULL;
END
$$;
CREATE TRIGGER closes_gaps AFTER INSERT ON pgquorum_internal.replication_verification
FOR EACH ROW WHEN (NEW.complete AND NEW.differing_rows = 0) EXECUTE FUNCTION pgquorum_internal.close_capture_gaps();

-- Columns that refer to large objects: those of type lo, and those of type oid once the database has such objects.
CREATE VIEW pgquorum_internal.large_object_columns AS
SELECT a.attrelid AS relation, a.attname AS column_name
FROM pgquorum_internal.replicated_table r JOIN pg_catalog.pg_attribute a ON a.attrelid = r.relation AND a.attnum > 0
     JOIN pg_catalog.pg_type t ON t.oid = a.atttypid
WHERE 'pg_catalog.oid'::pg_catalog.regtype IN (t.oid, t.typbasetype, t.typelem)
  AND (t.typname = 'lo' OR EXISTS (SELECT FROM pg_catalog.pg_largeobject_metadata));

CREATE FUNCTION pgquorum_internal.warn_of_large_objects() RETURNS trigger
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  referring name := (SELECT min(column_name) FROM pgquorum_internal.large_object_columns WHERE relation = NEW.relation);
BEGIN
  IF referring IS NOT NULL THEN
    RAISE WARNING 'column "%" of table "%" refers to large objects, which are not replicated', referring, NEW.relation::regclass
      USING ERRCODE = '01000', DETAIL = 'Other sites get only their OIDs. system.replication_alerts shows this while the column exists.',
        HINT = 'Store the data in a column of type bytea.';
  END IF;
  RETURN NULL;
END
$$;
CREATE TRIGGER warns_of_large_objects AFTER INSERT ON pgquorum_internal.replicated_table
FOR EACH ROW EXECUTE FUNCTION pgquorum_internal.warn_of_large_objects();
ALTER TABLE pgquorum_internal.replicated_table ENABLE ALWAYS TRIGGER warns_of_large_objects;

REVOKE ALL ON FUNCTION pgquorum_internal.note_capture_gap(oid), pgquorum_internal.close_capture_gaps(),
  pgquorum_internal.warn_of_large_objects() FROM PUBLIC;

-- The newest result of compare_schemas().
CREATE TABLE pgquorum_internal.schema_comparison (
  only_one boolean PRIMARY KEY DEFAULT true CHECK (only_one),
  catalog_versions text[] NOT NULL,
  differences jsonb NOT NULL
);
-- Why the attempts after it have had no result.
CREATE TABLE pgquorum_internal.comparison_obstacle (
  only_one boolean PRIMARY KEY DEFAULT true CHECK (only_one),
  since timestamptz NOT NULL DEFAULT now(),
  reason text NOT NULL -- of the last one
);

-- ---- alerts and totals ---------------------------------------------------------------------------------------

CREATE VIEW system.replication_alerts AS
SELECT a.severity, a.alert, a.site_id, a.table_name, a.message
FROM (
  SELECT 'critical' AS severity, 'missed changes' AS alert, site_id, NULL::text AS table_name,
         'that site no longer keeps changes that this one lacks: system.resume_replication_site() takes its rows anew' AS message
  FROM system.replication_peers WHERE state = 'slot lost'
  UNION ALL
  SELECT 'critical', 'diverged', site_id, NULL,
         'that site has failed over or was restored, and lacks changes which are here: remove it, and let it join again'
  FROM system.replication_peers WHERE state = 'diverged'
  UNION ALL
  SELECT 'critical', 'parked', site_id, NULL, 'that site was away for too long, or the spool was damaged: nothing is kept for it any more; there, system.resume_replication_site() takes the rows of this site anew'
  FROM system.replication_peers WHERE parked
  UNION ALL
  SELECT 'critical', 'spool damaged', p.site_id, NULL,
         pg_catalog.format('"%s" %s: when that site reports missed changes, run system.resume_replication_site() there', r.file, r.problem)
  FROM system.replication_peers p JOIN pgquorum_internal.spool_repair r ON r.lost_lsn > p.acknowledged_lsn
       OR r.lost_lsn IS NOT NULL AND p.acknowledged_lsn IS NULL AND p.parked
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
  SELECT 'critical', 'not captured', NULL, g.relation::pg_catalog.regclass::text,
         'a capture trigger of the table was disabled or dropped: restore it, then run system.verify_convergence() at this site'
  FROM pgquorum_internal.capture_gap g
  WHERE NOT EXISTS (SELECT FROM system.replicated_tables t WHERE NOT t.captured AND t.table_name = g.relation::pg_catalog.regclass::text)
  UNION ALL
  SELECT 'critical', 'not captured', NULL, NULL,
         pg_catalog.format('schema changes are refused: run ALTER EVENT TRIGGER %s ENABLE%s', e.evtname COLLATE "default",
                           CASE WHEN e.evtname <> 'pgquorum_guards' THEN ' ALWAYS' END)
  FROM pgquorum_internal.replication_group, pg_catalog.pg_event_trigger e
  WHERE e.evtname ~ '^pgquorum_(drops|rewrites|partitions|sequences|guards)$' AND e.evtenabled IN ('D', 'R')
  UNION ALL
  SELECT 'warning', 'not captured', NULL, r.relation::pg_catalog.regclass::text, 'rows that a subscription writes to the table stay at this site'
  FROM pgquorum_internal.replicated_table r WHERE r.relation IN (SELECT srrelid FROM pg_catalog.pg_subscription_rel)
  UNION ALL
  SELECT 'critical', 'large objects', NULL, c.relation::pg_catalog.regclass::text,
         pg_catalog.format('column "%s" refers to large objects, which are not replicated: store the data as bytea', c.column_name COLLATE "default")
  FROM pgquorum_internal.large_object_columns c
  UNION ALL
  SELECT 'warning', 'large objects', NULL, NULL, 'this database has large objects, which are not replicated'
  FROM pgquorum_internal.replication_group
  WHERE EXISTS (SELECT FROM pg_catalog.pg_largeobject_metadata) AND NOT EXISTS (SELECT FROM pgquorum_internal.large_object_columns)
  UNION ALL
  SELECT 'critical', 'sequence', NULL, s::text,
         pg_catalog.format('the sequence gives values of another site: run SELECT setval(%L, last_value) FROM %s', s, s)
  FROM pgquorum_internal.misaligned_sequences() s
  UNION ALL
  SELECT DISTINCT 'warning', 'setval', site_id, sequence::regclass::text,
         'that site has not been told of a setval(), and may give values that rows have: it is told when it is connected and upgraded'
  FROM pgquorum_internal.pending_setval
  UNION ALL
  SELECT 'critical', 'rows differ', NULL, (d.difference).table_name,
         pg_catalog.format('%s rows are not the same at all sites: system.replication_differences', count(DISTINCT (d.difference).key))
  FROM pgquorum_internal.replication_difference d
  WHERE d.verification = (SELECT max(id) FROM pgquorum_internal.replication_verification) AND (d.difference).settled
  GROUP BY (d.difference).table_name
  UNION ALL
  SELECT 'warning', 'schema differs', NULL, d.table_name, d.message
  FROM pgquorum_internal.schema_comparison c, pg_catalog.jsonb_to_recordset(c.differences) d(table_name text, message text)
  UNION ALL
  SELECT 'warning', 'schema not compared', NULL, NULL,
         pg_catalog.format('no comparison has had a result since %s: %s', o.since::timestamptz(0), o.reason)
  FROM pgquorum_internal.comparison_obstacle o
  WHERE EXISTS (SELECT FROM pgquorum_internal.replication_site)
    AND o.since < pg_catalog.clock_timestamp() - 3 * pg_catalog.current_setting('pgquorum.replication_tombstone_interval', true)::interval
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
  SELECT 'warning', 'nothing goes', p.site_id, NULL, 'changes are not sent to that site: ' || stall
  FROM system.replication_peers p, pgquorum_internal.outbound_stall(p.site_id) stall WHERE p.sending AND stall IS NOT NULL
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
  'missed changes, diverged, parked, spool damaged, clock (pgquorum.replication_clock_limit), rows put aside, not captured, large objects, sequence, setval, rows differ, schema differs, schema not compared, rows displaced, nothing comes, nothing goes, lag (pgquorum.replication_lag_limit) or in doubt';
COMMENT ON COLUMN system.replication_alerts.site_id IS 'the other site that it is about';

CREATE FUNCTION pgquorum_internal.quorum_writes(applied boolean) RETURNS bigint
LANGUAGE c VOLATILE STRICT PARALLEL SAFE AS 'MODULE_PATHNAME', 'pgquorum_quorum_writes';
COMMENT ON FUNCTION pgquorum_internal.quorum_writes(boolean) IS
  'counts of commits that waited for other sites, successfully or not';

-- What has left the bounded log of conflicts, so that their totals never fall.
CREATE TABLE pgquorum_internal.forgotten_conflicts (strategy text PRIMARY KEY, conflicts bigint NOT NULL);

CREATE FUNCTION pgquorum_internal.forget_conflicts() RETURNS void
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  WITH old AS (
    DELETE FROM pgquorum_internal.replication_conflict
    WHERE id BETWEEN (SELECT min(id) FROM pgquorum_internal.replication_conflict)
                 AND (SELECT least(min(id) + 100000, max(id) - current_setting('pgquorum.replication_conflicts_kept')::integer)
                      FROM pgquorum_internal.replication_conflict)
    RETURNING strategy)
  INSERT INTO pgquorum_internal.forgotten_conflicts AS f SELECT strategy, count(*) FROM old GROUP BY strategy
  ON CONFLICT (strategy) DO UPDATE SET conflicts = f.conflicts + EXCLUDED.conflicts;
END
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
