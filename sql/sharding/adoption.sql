-- Distributed tables: a coordinator takes shard groups over (docs/design/0053).

-- The other cluster of a pair. `switchover_epoch` is the epoch in which it gave this one its role without loss, if it did.
CREATE FUNCTION pgquorum_internal.pair_partner(OUT cluster_id text, OUT hosts text, OUT ports text, OUT switchover_epoch bigint)
RETURNS SETOF record LANGUAGE c VOLATILE STRICT PARALLEL RESTRICTED AS 'MODULE_PATHNAME', 'pgquorum_view';

-- JSON with timeline, lsn and time of the last commit at the group, if its watermark does not show that yet.
CREATE FUNCTION pgquorum_internal.unrecorded_commit(group_id integer) RETURNS text STRICT
LANGUAGE c AS 'MODULE_PATHNAME', 'pgquorum_unrecorded_commit';
-- For a group whose WAL may be another from now on.
CREATE FUNCTION pgquorum_internal.forget_commit_position(group_id integer) RETURNS void STRICT
LANGUAGE c AS 'MODULE_PATHNAME', 'pgquorum_forget_commit_position';

-- The resolver has got a connection to these groups. A loss counts for the others too.
CREATE FUNCTION pgquorum_internal.record_served_groups(groups bigint) RETURNS void
LANGUAGE sql SET search_path = pg_catalog, pg_temp SET lock_timeout = '10ms' AS $$
  INSERT INTO pgquorum_internal.shard_contact (key, coordinator, cluster_id, database)
  SELECT key, pgquorum_internal.coordinator_state()::jsonb ->> 'id', cluster_id, oid
  FROM pgquorum_internal.shard_group, system.node_status, pg_database WHERE groups & (1::bigint << id) <> 0 AND datname = current_database()
  ON CONFLICT (key) DO UPDATE SET coordinator = excluded.coordinator, cluster_id = excluded.cluster_id, database = excluded.database;
  UPDATE pgquorum_internal.shard_contact SET lossless_since = (own -> 'lossless_since')::bigint
  FROM CAST(pgquorum_internal.coordinator_state() AS jsonb) own WHERE coordinator = own ->> 'id';
$$;

-- Whether the group serves this database, or what it was before a forced quorum or in the other cluster of the pair.
CREATE FUNCTION pgquorum_internal.is_own_group(facts jsonb) RETURNS boolean
LANGUAGE sql SET search_path = pg_catalog, pg_temp AS $$
  SELECT facts @> jsonb_build_object('coordinator', pgquorum_internal.coordinator_state()::jsonb -> 'id') OR EXISTS (
    SELECT FROM pgquorum_internal.shard_contact c JOIN pg_database d ON d.oid = c.database
    WHERE key = facts ->> 'key' AND datname = current_database()
      AND coordinator = coalesce(facts ->> 'coordinator', coordinator)  -- a group of release 0.2.0 does not say
      AND cluster_id IN (SELECT cluster_id FROM system.node_status UNION ALL SELECT cluster_id FROM pgquorum_internal.pair_partner()))
$$;

CREATE FUNCTION pgquorum_internal.check_takeover(g pgquorum_internal.shard_group, facts jsonb) RETURNS void
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  -- A running coordinator's resolver is always connected. A group of release 0.2.0 does not say whom it serves.
  rivals CONSTANT text := format(
    'SELECT count(*) FROM pg_stat_activity WHERE datname = current_database() AND application_name LIKE %L AND application_name NOT LIKE %L',
    format('pgquorum shard %s.%%', coalesce(facts ->> 'coordinator', '%')),
    format('pgquorum shard %s.%%', pgquorum_internal.coordinator_state()::jsonb ->> 'id'));
  hint CONSTANT text := 'On a copy, first give the addresses of the copied groups to system.alter_shard_group(). '
                        'To replace that coordinator, pass force => true.';
BEGIN
  IF pgquorum_internal.ask_group_alone(g, rivals) <> '0' THEN
    RAISE object_in_use USING MESSAGE = format('shard group "%s" serves a running coordinator', g.name),
      DETAIL = 'That coordinator would lose the group.', HINT = hint;
  ELSIF NOT facts @> '{"is_copy": true}' AND NOT pgquorum_internal.is_own_group(facts) THEN
    RAISE object_in_use USING MESSAGE = format('shard group "%s" belongs to another coordinator', g.name),
      DETAIL = 'That coordinator is not connected, but may come back. The group may have commits that this one does not know.', HINT = hint;
  END IF;
END
$$;

-- The time of a commit that the group lacks, or NULL. The WAL of a copy may be another, so only its watermark counts.
CREATE FUNCTION pgquorum_internal.lacked_commit(g pgquorum_internal.shard_group, facts jsonb) RETURNS timestamptz
LANGUAGE sql SET search_path = pg_catalog, pg_temp AS $$
  SELECT CASE WHEN present < known THEN known
              WHEN latest IS NULL OR NOT isfinite(known) OR present >= written THEN NULL
              WHEN facts -> 'is_copy' = 'true' THEN written
              WHEN NOT pgquorum_internal.ask_group_alone(g, format(
                'SELECT pgquorum_internal.shard_has_commit(%L, %L)', latest ->> 'timeline', latest ->> 'lsn'))::boolean THEN written END
  FROM (SELECT watermark AS known FROM pgquorum_internal.shard_contact WHERE key = g.key) contact,
       CAST(coalesce(facts ->> 'watermark', '-infinity') AS timestamptz) present,
       CAST(pgquorum_internal.unrecorded_commit(g.id) AS jsonb) latest, CAST(latest ->> 'time' AS timestamptz) written
$$;

CREATE FUNCTION pgquorum_internal.check_adoption(g pgquorum_internal.shard_group, force boolean) RETURNS void
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  facts CONSTANT jsonb := pgquorum_internal.inspect_group(g);
  lacked CONSTANT timestamptz := pgquorum_internal.lacked_commit(g, facts);
BEGIN
  IF force IS NOT TRUE THEN
    PERFORM pgquorum_internal.check_takeover(g, facts);
  END IF;
  IF lacked IS NULL THEN
    RETURN;
  ELSIF force IS NOT TRUE THEN
    RAISE object_not_in_prerequisite_state USING MESSAGE = format('shard group "%s" has gone back in time', g.name),
      DETAIL = format('It lacks what it had committed at %s.', lacked),
      HINT = 'Restore the coordinator and all groups to one restore point, or accept the loss with force => true.';
  END IF;
  RAISE WARNING 'shard group "%" has lost commits', g.name USING DETAIL = 'Its rows may not agree with those elsewhere.',
    HINT = 'Check foreign keys, and load the reference tables again after TRUNCATE.';
  DELETE FROM pgquorum_internal.shard_contact WHERE key = g.key;
END
$$;

CREATE FUNCTION system.adopt_shard_groups(force boolean) RETURNS void SECURITY DEFINER
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  PERFORM pgquorum_internal.lock_layout();
  UPDATE pgquorum_internal.shard_move SET status = 'pending', progress = 0 WHERE status = 'moving' AND chunk IS NOT NULL;
  PERFORM pgquorum_internal.check_adoption(g, force) FROM pgquorum_internal.shard_group g WHERE active;
  PERFORM pgquorum_internal.bind_group(g), pgquorum_internal.forget_commit_position(id), pgquorum_internal.reset_group(id, false)
  FROM pgquorum_internal.shard_group g WHERE active;
  -- TEMPLATE does not copy the mark.
  PERFORM pgquorum_internal.mark_database(true) WHERE EXISTS (SELECT FROM pgquorum_internal.shard_group);
  PERFORM pgquorum_internal.audit_shard_command('adopt_shard_groups', NULL, 'force=' || force::text);
END
$$;
COMMENT ON FUNCTION system.adopt_shard_groups(boolean) IS 'with force, also groups that belong to another coordinator or have lost commits';

CREATE FUNCTION system.adopt_shard_groups() RETURNS void SECURITY DEFINER
LANGUAGE sql SET search_path = pg_catalog, pg_temp AS $$ SELECT system.adopt_shard_groups(false) $$;
COMMENT ON FUNCTION system.adopt_shard_groups() IS
  'after a restore, a forced quorum or the promotion of a standby cluster: makes the groups serve this coordinator and refuse the former';

-- For a coordinator that has all decisions of the one that the group has served: a branch without one has committed nowhere.
CREATE FUNCTION pgquorum_internal.roll_back_former_branches(g pgquorum_internal.shard_group) RETURNS void
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  PERFORM pgquorum_internal.ask_group_alone(g, format('ROLLBACK PREPARED %L', branch), 3000)
  FROM pgquorum_internal.shard_contact c,
       string_to_table(pgquorum_internal.ask_group_alone(g, 'SELECT pgquorum_internal.shard_branches()', 3000), ' ') branch,
       string_to_array(branch, '-') part
  WHERE c.key = g.key AND part[3] = c.coordinator AND ('x' || lpad(part[4], 16, '0'))::bit(64)::bigint >= c.lossless_since
    AND part[5] NOT IN (SELECT to_hex(transaction) FROM pgquorum_internal.shard_decision);
END
$$;

-- For the resolver, when a group refuses it. Only a planned switchover shows that the other cluster has given up its groups.
CREATE FUNCTION pgquorum_internal.adopt_after_switchover(group_id integer) RETURNS boolean
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  g CONSTANT pgquorum_internal.shard_group := (SELECT s FROM pgquorum_internal.shard_group s WHERE id = group_id);
  own CONSTANT jsonb := pgquorum_internal.coordinator_state();
  since CONSTANT bigint := (SELECT switchover_epoch FROM pgquorum_internal.pair_partner()
                            JOIN pgquorum_internal.shard_contact USING (cluster_id) WHERE key = g.key);
  facts jsonb;
BEGIN
  IF since IS NULL THEN
    RETURN false;
  END IF;
  facts := pgquorum_internal.ask_group_alone(g, 'SELECT pgquorum_internal.shard_facts()', 3000);
  IF NOT facts @> jsonb_build_object('key', g.key, 'is_copy', false) OR facts -> 'coordinator' = own -> 'id'
     OR NOT pgquorum_internal.is_own_group(facts) THEN
    RETURN false;
  END IF;
  PERFORM pgquorum_internal.bind_group(g);
  PERFORM pgquorum_internal.roll_back_former_branches(g) WHERE (own -> 'lossless_since')::bigint <= since;
  RAISE LOG 'pgquorum: adopted shard group "%" after the switchover', g.name;
  RETURN true;
END
$$;

REVOKE ALL ON FUNCTION pgquorum_internal.pair_partner, pgquorum_internal.unrecorded_commit, pgquorum_internal.forget_commit_position,
  pgquorum_internal.record_served_groups, pgquorum_internal.is_own_group, pgquorum_internal.check_takeover, pgquorum_internal.lacked_commit,
  pgquorum_internal.check_adoption, pgquorum_internal.roll_back_former_branches, pgquorum_internal.adopt_after_switchover,
  system.adopt_shard_groups(boolean) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION system.adopt_shard_groups(boolean) TO pgquorum_admin;
