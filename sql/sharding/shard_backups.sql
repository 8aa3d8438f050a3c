-- Distributed tables: what a coordinator does with the backups of a group's cluster, and of its own.

-- The first value of a statement, which runs as a superuser in a transaction of its own. NULL in a database without the extension.
CREATE FUNCTION pgquorum_internal.ask_database(database name, statement text) RETURNS text STRICT
LANGUAGE c AS 'MODULE_PATHNAME', 'pgquorum_ask_database';

-- Only for a login that could read and write the same files by itself.
CREATE FUNCTION pgquorum_internal.shard_configure_backup(number integer, repository text, encrypt boolean, timeout interval) RETURNS void
SECURITY DEFINER LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  verb CONSTANT text := CASE number WHEN 1 THEN 'configure_backup' ELSE 'configure_second_repository' END;
BEGIN
  IF NOT (pg_has_role(session_user, 'pg_read_server_files', 'USAGE') AND pg_has_role(session_user, 'pg_write_server_files', 'USAGE')) THEN
    RAISE insufficient_privilege USING MESSAGE = format('role "%s" may not choose the backup repository', session_user),
      HINT = format('At the group, call system.%s(), or run GRANT pg_read_server_files, pg_write_server_files TO %I '
                    'and repeat this call.', verb, session_user);
  END IF;
  PERFORM pgquorum_internal.ask_database('postgres', format('SELECT system.%I(%L, %L, %L)', verb, repository, encrypt, timeout));
END
$$;

-- Holds back the one-phase commits of all coordinators at this server, for 10 s at most (sharding/barrier.h).
CREATE FUNCTION pgquorum_internal.shard_close_barrier() RETURNS bigint
LANGUAGE c AS 'MODULE_PATHNAME', 'pgquorum_shard_close_barrier';
-- In any session. False if it has opened by itself.
CREATE FUNCTION pgquorum_internal.shard_open_barrier(closure bigint) RETURNS boolean STRICT
LANGUAGE c AS 'MODULE_PATHNAME', 'pgquorum_shard_open_barrier';
REVOKE ALL ON FUNCTION pgquorum_internal.shard_close_barrier, pgquorum_internal.shard_open_barrier FROM PUBLIC;
GRANT EXECUTE ON FUNCTION pgquorum_internal.shard_close_barrier, pgquorum_internal.shard_open_barrier TO pgquorum_shard;

-- The scheduled restore points of a coordinator have names of this form.
CREATE FUNCTION pgquorum_internal.scheduled_points(coordinator_cluster text) RETURNS SETOF system.restore_points
LANGUAGE sql SET search_path = pg_catalog, pg_temp
AS $$ SELECT * FROM system.restore_points WHERE name LIKE 'scheduled-%Z-' || left(coordinator_cluster, 8) AND NOT pinned $$;

-- Takes them off the list, which has room for few. They stay in the WAL.
CREATE FUNCTION pgquorum_internal.shard_drop_scheduled_points(coordinator_cluster text, kept text) RETURNS void SECURITY DEFINER
LANGUAGE sql SET search_path = pg_catalog, pg_temp AS $$
  SELECT count(system.drop_restore_point(name)::text) FROM pgquorum_internal.scheduled_points(coordinator_cluster) WHERE name IS DISTINCT FROM kept
$$;

-- `points` says for each scheduled one whether it is archived; this call sends it on its way.
-- What this cluster's own shard groups lack is left out, or two coordinators could wait for each other.
CREATE FUNCTION pgquorum_internal.shard_backup_state(coordinator_cluster text) RETURNS jsonb SECURITY DEFINER
LANGUAGE sql SET search_path = pg_catalog, pg_temp AS $$
  SELECT pg_switch_wal() FROM pgquorum_internal.scheduled_points(coordinator_cluster)
  WHERE pg_walfile_name(lsn) = pg_walfile_name(pg_current_wal_insert_lsn());
  SELECT jsonb_build_object(
    'cluster_id', cluster_id, 'repositories', ARRAY(SELECT r FROM system.backup_repositories r ORDER BY number),
    'problem', CASE WHEN problem NOT LIKE 'shard groups: %' THEN problem END,
    'recoverable', EXISTS (SELECT FROM system.recovery_windows WHERE is_open),
    'points', (SELECT coalesce(jsonb_object_agg(name, (lsn <= archived_lsn) IS TRUE), '{}') FROM pgquorum_internal.scheduled_points(coordinator_cluster)))
  FROM system.node_status LEFT JOIN system.backup_status ON true
$$;

REVOKE ALL ON FUNCTION pgquorum_internal.ask_database, pgquorum_internal.shard_configure_backup, pgquorum_internal.scheduled_points,
  pgquorum_internal.shard_drop_scheduled_points, pgquorum_internal.shard_backup_state FROM PUBLIC;
GRANT EXECUTE ON FUNCTION pgquorum_internal.shard_configure_backup, pgquorum_internal.shard_drop_scheduled_points,
  pgquorum_internal.shard_backup_state TO pgquorum_shard;
