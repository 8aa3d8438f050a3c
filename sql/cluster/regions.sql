-- A cluster that is stretched over regions, and its recovery objectives.

CREATE FUNCTION system.add_region(name text, nodes text[])
RETURNS void LANGUAGE c VOLATILE PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgquorum_command';
COMMENT ON FUNCTION system.add_region(text, text[]) IS 'defines a region with these members';

CREATE FUNCTION system.alter_region(name text, nodes text[])
RETURNS void LANGUAGE c VOLATILE PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgquorum_command';
COMMENT ON FUNCTION system.alter_region(text, text[]) IS 'replaces the members of a region';

CREATE FUNCTION system.drop_region(name text)
RETURNS void LANGUAGE c VOLATILE PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgquorum_command';
COMMENT ON FUNCTION system.drop_region(text) IS 'forgets a region; its nodes stay members of the cluster';

CREATE FUNCTION pgquorum_internal.region_failover_summary(name text, accept_loss boolean, dry_run boolean)
RETURNS text LANGUAGE c VOLATILE PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgquorum_command';
COMMENT ON FUNCTION pgquorum_internal.region_failover_summary(text, boolean, boolean) IS
  'the two lines of system.plan_region_failover()';

CREATE FUNCTION system.plan_region_failover(name text DEFAULT NULL, accept_loss boolean DEFAULT false, OUT target text, OUT loss text)
LANGUAGE sql VOLATILE PARALLEL UNSAFE SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
  SELECT split_part(summary, E'\n', 1), nullif(split_part(summary, E'\n', 2), '')
  FROM pgquorum_internal.region_failover_summary(name, accept_loss, true) summary
$$;
COMMENT ON FUNCTION system.plan_region_failover(text, boolean) IS
  'the node that system.failover_region() would choose, and what may be lost; the loss is NULL for a switchover';

-- With the caller's rights: only administrators may force a failover.
CREATE FUNCTION system.failover_region(name text, accept_loss boolean DEFAULT false, timeout interval DEFAULT '60 seconds',
                                       dry_run boolean DEFAULT false)
RETURNS text LANGUAGE plpgsql VOLATILE PARALLEL UNSAFE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  plan record := system.plan_region_failover(name, accept_loss);
BEGIN
  IF plan.loss IS NULL THEN
    RETURN system.failover(plan.target, timeout, dry_run);
  END IF;
  RAISE WARNING 'the primary does not answer' USING DETAIL = plan.loss;
  RETURN system.force_failover(plan.target, true, timeout, dry_run);
END
$$;
COMMENT ON FUNCTION system.failover_region(text, boolean, interval, boolean) IS
  'moves the primary to a region (NULL: this node''s): by a switchover while it answers, and otherwise only with accept_loss';

CREATE FUNCTION pgquorum_internal.regions(
  OUT region text, OUT role text, OUT nodes text[], OUT is_local boolean, OUT priority integer, OUT votes integer,
  OUT answering integer, OUT synchronous boolean, OUT lag_ms bigint, OUT lag_bytes bigint, OUT candidate text, OUT problem text)
RETURNS SETOF record LANGUAGE c VOLATILE STRICT PARALLEL RESTRICTED AS 'MODULE_PATHNAME', 'pgquorum_view';
COMMENT ON FUNCTION pgquorum_internal.regions() IS 'rows of system.regions';

CREATE VIEW system.regions AS SELECT * FROM pgquorum_internal.regions();
COMMENT ON VIEW system.regions IS 'the regions as this node sees them, also without a quorum';
COMMENT ON COLUMN system.regions.region IS 'NULL: the members that are in none';
COMMENT ON COLUMN system.regions.role IS 'primary, standby or witness';
COMMENT ON COLUMN system.regions.priority IS 'its place in region_failover_priority';
COMMENT ON COLUMN system.regions.votes IS 'in Raft';
COMMENT ON COLUMN system.regions.synchronous IS 'commits wait for other regions, and this is one of them';
COMMENT ON COLUMN system.regions.lag_ms IS 'a follower there has all commits that were acknowledged longer ago';
COMMENT ON COLUMN system.regions.lag_bytes IS 'WAL that is known to be missing there';
COMMENT ON COLUMN system.regions.candidate IS 'the node that would get the primary role there';

CREATE FUNCTION pgquorum_internal.dr_objectives(
  OUT objective text, OUT scenario text, OUT status text, OUT measured interval, OUT target interval, OUT maximum interval,
  OUT measured_at timestamptz)
RETURNS SETOF record LANGUAGE c VOLATILE STRICT PARALLEL RESTRICTED AS 'MODULE_PATHNAME', 'pgquorum_view';
COMMENT ON FUNCTION pgquorum_internal.dr_objectives() IS 'rows of system.dr_objectives';

CREATE VIEW system.dr_objectives AS SELECT * FROM pgquorum_internal.dr_objectives();
COMMENT ON VIEW system.dr_objectives IS 'measured recovery times (rto) and the recovery point (rpo), beside their objectives';
COMMENT ON COLUMN system.dr_objectives.scenario IS 'node, region, cluster, restore or archive';
COMMENT ON COLUMN system.dr_objectives.status IS 'met, missed (above the target), violated (above the maximum), overdue or unknown';

CREATE FUNCTION pgquorum_internal.abandoned_commits(directory text) RETURNS text
LANGUAGE c VOLATILE STRICT PARALLEL RESTRICTED AS 'MODULE_PATHNAME', 'pgquorum_abandoned_commits';
COMMENT ON FUNCTION pgquorum_internal.abandoned_commits(text) IS 'the list of commits that one rewind has left, if its checksum is right';
REVOKE ALL ON FUNCTION pgquorum_internal.abandoned_commits(text) FROM PUBLIC;

-- extension/boot/abandoned_wal.h describes the files.
CREATE FUNCTION pgquorum_internal.lost_transactions(
  OUT epoch bigint, OUT xid xid, OUT lsn pg_lsn, OUT committed_at timestamptz, OUT wal_directory text)
RETURNS SETOF record LANGUAGE sql VOLATILE PARALLEL RESTRICTED SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
  SELECT entry::bigint, field[1]::xid, field[2]::pg_lsn, field[3]::timestamptz, root || entry
  FROM (SELECT nullif(state_directory, '') || '/abandoned/' AS root FROM pgquorum_internal.node()) node,
       pg_ls_dir(root, true, false) entry,
       regexp_matches(pgquorum_internal.abandoned_commits(root || entry), '^([^ ]+) ([^ ]+) (.+)$', 'gn') field
  WHERE entry ~ '^[0-9]+$'
$$;
COMMENT ON FUNCTION pgquorum_internal.lost_transactions() IS 'rows of system.lost_transactions';

CREATE VIEW system.lost_transactions AS SELECT * FROM pgquorum_internal.lost_transactions();
COMMENT ON VIEW system.lost_transactions IS 'the commits that this node gave up when it was rewound, whether or not they were acknowledged';
COMMENT ON COLUMN system.lost_transactions.epoch IS 'in which the node was rewound';
COMMENT ON COLUMN system.lost_transactions.wal_directory IS 'on this node; it keeps their WAL for pg_waldump';

CREATE FUNCTION pgquorum_internal.recovery_times(
  OUT scenario text, OUT status text, OUT measured interval, OUT measured_at timestamptz, OUT epoch bigint)
RETURNS SETOF record LANGUAGE c VOLATILE STRICT PARALLEL RESTRICTED AS 'MODULE_PATHNAME', 'pgquorum_view';
COMMENT ON FUNCTION pgquorum_internal.recovery_times() IS 'the rto rows of system.dr_measurements';

CREATE VIEW system.dr_measurements AS
SELECT 'rto' AS objective, scenario, status, measured, measured_at, epoch FROM pgquorum_internal.recovery_times()
UNION ALL
SELECT 'rpo', 'rewind',
       CASE WHEN span > current_setting('pgquorum.rpo_max')::interval THEN 'violated'
            WHEN span > current_setting('pgquorum.rpo_target')::interval THEN 'missed' ELSE 'met' END,
       span, last_commit, epoch
FROM (SELECT epoch, max(committed_at) - min(committed_at) AS span, max(committed_at) AS last_commit
      FROM pgquorum_internal.lost_transactions() GROUP BY epoch) loss;
COMMENT ON VIEW system.dr_measurements IS 'past recovery times (rto), and the spans of commits that this node has lost (rpo)';
COMMENT ON COLUMN system.dr_measurements.scenario IS 'node, region, cluster or restore; rewind for a loss';
COMMENT ON COLUMN system.dr_measurements.status IS 'met, missed or violated, by the present objectives';
COMMENT ON COLUMN system.dr_measurements.epoch IS 'as in system.failover_history or system.lost_transactions; NULL for a restore';

REVOKE ALL ON FUNCTION system.add_region(text, text[]), system.alter_region(text, text[]), system.drop_region(text),
  pgquorum_internal.region_failover_summary(text, boolean, boolean), system.plan_region_failover(text, boolean),
  system.failover_region(text, boolean, interval, boolean), pgquorum_internal.regions(), pgquorum_internal.dr_objectives(),
  pgquorum_internal.lost_transactions(), pgquorum_internal.recovery_times() FROM PUBLIC;
GRANT EXECUTE ON FUNCTION system.add_region(text, text[]), system.alter_region(text, text[]), system.drop_region(text)
  TO pgquorum_admin;
GRANT EXECUTE ON FUNCTION system.plan_region_failover(text, boolean), system.failover_region(text, boolean, interval, boolean)
  TO pgquorum_operator;
GRANT EXECUTE ON FUNCTION pgquorum_internal.regions(), pgquorum_internal.dr_objectives(), pgquorum_internal.lost_transactions(),
  pgquorum_internal.recovery_times() TO pgquorum_monitor;
REVOKE ALL ON system.regions, system.dr_objectives, system.dr_measurements, system.lost_transactions FROM PUBLIC;
GRANT SELECT ON system.regions, system.dr_objectives, system.dr_measurements, system.lost_transactions TO pgquorum_monitor;

CREATE FUNCTION pgquorum_internal.failover_verification(
  OUT epoch bigint, OUT check_name text, OUT status text, OUT elapsed_ms bigint, OUT problem text)
RETURNS SETOF record LANGUAGE c VOLATILE STRICT PARALLEL RESTRICTED AS 'MODULE_PATHNAME', 'pgquorum_view';
COMMENT ON FUNCTION pgquorum_internal.failover_verification() IS 'the rows of system.failover_verification';
CREATE VIEW system.failover_verification AS
SELECT epoch, check_name, status, elapsed_ms, problem FROM pgquorum_internal.failover_verification();
COMMENT ON VIEW system.failover_verification IS 'the checks after the last change of the primary; empty if this node has started since';
COMMENT ON COLUMN system.failover_verification.status IS 'pending, passed, or failed after 10 seconds';
COMMENT ON COLUMN system.failover_verification.elapsed_ms IS 'from the end of the failover until this status';
REVOKE ALL ON FUNCTION pgquorum_internal.failover_verification() FROM PUBLIC;
GRANT EXECUTE ON FUNCTION pgquorum_internal.failover_verification() TO pgquorum_monitor;
REVOKE ALL ON system.failover_verification FROM PUBLIC;
GRANT SELECT ON system.failover_verification TO pgquorum_monitor;
