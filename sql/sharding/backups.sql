-- Distributed tables: a cluster and the shard groups of all its databases are backed up as one system
-- (docs/design/0053-distributed-tables.md).

-- All groups, with the first value of a statement at each, unless that is NULL. Raises if a group does not serve its coordinator.
CREATE FUNCTION pgquorum_internal.ask_all_groups(statement text)
RETURNS TABLE (database name, g pgquorum_internal.shard_group, answer text, has_residency boolean)
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  query CONSTANT text := format(
    'SELECT jsonb_agg(jsonb_build_array(s, pgquorum_internal.at_group(id, %L, false), EXISTS (SELECT FROM pgquorum_internal.shard_residency)) '
    'ORDER BY name) FROM pgquorum_internal.shard_group s WHERE active', statement);
  groups jsonb;
BEGIN
  FOR database IN SELECT datname FROM pg_database
                  WHERE datconnlimit <> -2 AND 'pgquorum_coordinator'::regrole IN (SELECT grantee FROM aclexplode(datacl)) ORDER BY 1 LOOP
    -- An older snapshot could miss a group.
    IF database = current_database() AND current_setting('transaction_isolation') LIKE 'read %' THEN
      EXECUTE query INTO groups;
    ELSE
      groups := pgquorum_internal.ask_database(database, query);
    END IF;
    RETURN QUERY SELECT database, jsonb_populate_record(NULL::pgquorum_internal.shard_group, item -> 0), item ->> 1, (item -> 2)::boolean
                 FROM jsonb_array_elements(groups) item;
  END LOOP;
END
$$;

-- Keeps every transaction of this server from committing at a group.
CREATE FUNCTION pgquorum_internal.hold_all_commits(held boolean) RETURNS void STRICT
LANGUAGE c AS 'MODULE_PATHNAME', 'pgquorum_hold_all_commits';
-- Has the groups' backups checked at once.
CREATE FUNCTION pgquorum_internal.wake_backup_check() RETURNS void
LANGUAGE c AS 'MODULE_PATHNAME', 'pgquorum_wake_backup_check';

-- `closures` has what shard_close_barrier() returned, by the key of the group. False unless all were still closed.
CREATE FUNCTION pgquorum_internal.open_barriers(groups pgquorum_internal.shard_group[], closures jsonb) RETURNS boolean
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  g pgquorum_internal.shard_group;
  held boolean := true;
BEGIN
  FOR g IN SELECT * FROM unnest(groups) WHERE closures ? key LOOP
    BEGIN
      IF pgquorum_internal.ask_group_alone(g, format('SELECT pgquorum_internal.shard_open_barrier(%L)', closures ->> g.key), 3000) <> 't' THEN
        held := false;
      END IF;
    EXCEPTION WHEN OTHERS THEN
      held := false;
    END;
  END LOOP;
  RETURN held;
END
$$;
REVOKE ALL ON FUNCTION pgquorum_internal.open_barriers FROM PUBLIC;

-- Here first, while nothing commits at a group: then the points agree on every distributed transaction, and the sequences here are
-- not behind the rows there. The records after them tell a restore where each cluster has its point (cli/backup/common_point.h).
CREATE FUNCTION pgquorum_internal.mark_restore_point(point text, pinned boolean) RETURNS pg_lsn
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp SET lock_timeout = '2s' AS $$
DECLARE
  call CONSTANT text := format('pgquorum_internal.shard_restore_point(%L, %L, ', point, pinned);
  points jsonb;
  own pg_lsn;
  with_barrier pgquorum_internal.shard_group[];
  closures jsonb := '{}';
  member record;
BEGIN
  -- A group that also coordinates does not pass the point on: it could come back.
  IF current_setting('role') = 'pgquorum_shard'
     OR (SELECT count(*) FROM pgquorum_internal.ask_all_groups('SELECT ' || call || 'true)')) = 0 THEN
    RETURN pg_create_restore_point(point);
  END IF;
  -- For the commits that standbys coordinate. A group of release 0.2.0 has none.
  with_barrier := ARRAY(SELECT g FROM pgquorum_internal.ask_all_groups($q$SELECT to_regproc('pgquorum_internal.shard_close_barrier')$q$)
                        WHERE answer IS NOT NULL);
  PERFORM pgquorum_internal.hold_all_commits(true);
  BEGIN
    FOR member IN SELECT g FROM unnest(with_barrier) g LOOP
      closures[(member.g).key] := to_jsonb(pgquorum_internal.ask_group_alone(member.g, 'SELECT pgquorum_internal.shard_close_barrier()', 3000));
    END LOOP;
    PERFORM pgquorum_internal.fusion_cut();
    own := pg_create_restore_point(point);
    points := (SELECT jsonb_build_object(cluster_id, own) FROM system.node_status);
    FOR member IN SELECT g FROM pgquorum_internal.ask_all_groups(NULL) LOOP
      points := pgquorum_internal.ask_group_alone(member.g, format(
        $q$SELECT jsonb_build_object(id, CASE WHEN NOT %L::jsonb ? id THEN %s false) END)
           FROM split_part(pgquorum_internal.shard_facts() ->> 'database', '/', 1) id$q$, points, call), 3000)::jsonb || points;
    END LOOP;
  EXCEPTION WHEN OTHERS OR query_canceled THEN
    PERFORM pgquorum_internal.open_barriers(with_barrier, closures);
    RAISE;
  END;
  IF NOT pgquorum_internal.open_barriers(with_barrier, closures) THEN
    RAISE lock_not_available USING MESSAGE = 'a shard group did not hold back its commits until the restore point was complete',
      HINT = 'Try again with another name.';
  END IF;
  PERFORM pgquorum_internal.hold_all_commits(false);
  PERFORM pg_create_restore_point(format('shard:%s %s %s %s', own, count(*) OVER (), replace(key, cluster_id, 'coordinator'), value))
  FROM jsonb_each_text(points), system.node_status;
  RETURN own;
END
$$;

-- After this cluster has left `former` as its first or second repository. A group keeps a repository of its own.
CREATE FUNCTION pgquorum_internal.configure_group_backups(number integer, former text, repository text, encrypt boolean, timeout interval)
RETURNS void LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  done text[] := ARRAY(SELECT cluster_id FROM system.node_status);
  member record;
  state jsonb;
  present jsonb;
  hint text;
  detail text;
BEGIN
  -- A standby cluster cannot reach the groups. A group that also coordinates does not pass the call on: it could come back.
  IF pg_is_in_recovery() OR (SELECT backend_type FROM pg_stat_activity WHERE pid = pg_backend_pid()) = 'pgquorum sharding call' THEN
    RETURN;
  END IF;
  FOR member IN SELECT * FROM pgquorum_internal.ask_all_groups(NULL) LOOP
    BEGIN
      -- Through the group's own database, so that a copy of the coordinator is refused.
      state := pgquorum_internal.ask_database(member.database, format(
        'SELECT pgquorum_internal.at_group(%s, %L, false)', (member.g).id, 'SELECT pgquorum_internal.shard_backup_state(NULL)'));
      CONTINUE WHEN state ->> 'cluster_id' = ANY (done);
      done := done || (state ->> 'cluster_id');
      present := state -> 'repositories' -> (number - 1);
      CONTINUE WHEN present IS NULL AND repository IS NULL
                 OR present @> jsonb_build_object('repository', repository, 'encrypted', encrypt IS TRUE) AND state ->> 'problem' IS NULL;
      IF present IS NOT NULL AND (member.has_residency OR (present ->> 'repository' IN (former, repository)) IS NOT TRUE) THEN
        RAISE NOTICE 'shard group "%" keeps its own repository', (member.g).name;
      ELSIF member.has_residency THEN
        RAISE object_not_in_prerequisite_state USING MESSAGE = 'its database has rules of data residency',
          HINT = 'At the group, make this call with a repository where its rows may be stored.';
      ELSE
        PERFORM pgquorum_internal.ask_group_alone(member.g, format('SELECT pgquorum_internal.shard_configure_backup(%s, %L, %L, %L)',
          number, repository, encrypt, timeout), least(extract(epoch FROM coalesce(timeout, '3 min')) + 10, 86400)::integer * 1000);
      END IF;
    EXCEPTION WHEN OTHERS THEN
      GET STACKED DIAGNOSTICS hint = PG_EXCEPTION_HINT, detail = PG_EXCEPTION_DETAIL;
      RAISE WARNING 'could not configure the backups of shard group "%": %', (member.g).name, SQLERRM
        USING ERRCODE = SQLSTATE, DETAIL = concat_ws(' ', nullif(detail, ''), 'Without them, its rows cannot be restored.'),
              HINT = coalesce(nullif(hint, ''), 'Remove the cause, and repeat this call.');
    END;
  END LOOP;
  IF FOUND THEN
    PERFORM pgquorum_internal.wake_backup_check();
  END IF;
END
$$;

-- shard_backup_state() of each group, and of this cluster with NULL for a name.
CREATE FUNCTION pgquorum_internal.backup_states() RETURNS TABLE (name text, state jsonb)
LANGUAGE sql SET search_path = pg_catalog, pg_temp AS $$
  SELECT NULL, pgquorum_internal.shard_backup_state(cluster_id) FROM system.node_status
  UNION ALL
  SELECT format('"%s" of database "%s"', (g).name, database), answer::jsonb
  FROM system.node_status, pgquorum_internal.ask_all_groups(format('SELECT pgquorum_internal.shard_backup_state(%L)', cluster_id))
$$;

-- Makes a common restore point if the last is older than `age`. Returns a problem, "starting", or NULL if all can be restored.
CREATE FUNCTION pgquorum_internal.check_shard_backups(age interval) RETURNS text
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  own CONSTANT text := (SELECT cluster_id FROM system.node_status);
  seen record;
BEGIN
  WITH states AS MATERIALIZED (SELECT * FROM pgquorum_internal.backup_states()),
  points AS (SELECT key, count(*) FILTER (WHERE value::boolean) = (SELECT count(*) FROM states) AS common, bool_and(value::boolean) AS archived
             FROM states, jsonb_each(state -> 'points') GROUP BY key)
  SELECT count(name) AS groups, bool_and((state -> 'recoverable')::boolean) AS recoverable,
         min(name || CASE WHEN state -> 'repositories' -> 0 IS NULL THEN ' has no backups; see system.configure_backup()'
                          WHEN state ->> 'problem' IS NOT NULL THEN ': ' || (state ->> 'problem')
                          WHEN state -> 'repositories' -> 1 IS NULL AND EXISTS (SELECT FROM system.backup_repositories WHERE number = 2)
                            THEN ' has no second repository; see system.configure_second_repository()' END) AS problem,
         (SELECT max(key) FROM points WHERE common) AS common, (SELECT bool_and(archived) IS NOT FALSE FROM points) AS archived
  INTO seen FROM states;
  IF seen.groups = 0 THEN
    RETURN NULL;
  END IF;
  IF seen.recoverable AND seen.archived AND NOT EXISTS (
       SELECT FROM system.restore_points WHERE name = seen.common AND created_at BETWEEN now() - age AND now()) THEN
    PERFORM pgquorum_internal.shard_drop_scheduled_points(own, seen.common);
    PERFORM FROM pgquorum_internal.ask_all_groups(format('SELECT pgquorum_internal.shard_drop_scheduled_points(%L, %L)', own, seen.common));
    PERFORM system.create_restore_point(to_char(clock_timestamp() AT TIME ZONE 'UTC', '"scheduled-"YYYYMMDD"T"HH24MISS.MS"Z-"') || left(own, 8));
    PERFORM FROM pgquorum_internal.backup_states();
  END IF;
  RETURN coalesce(seen.problem, CASE WHEN seen.common IS NULL OR NOT seen.recoverable THEN 'starting' END);
END
$$;

-- For pgquorum restore, when all is at a common restore point. `addresses` has "host=… port=…" for the key of each group.
CREATE FUNCTION pgquorum_internal.adopt_restored_groups(addresses jsonb) RETURNS void
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  PERFORM system.alter_shard_group(name, conninfo || $q$ hostaddr='' $q$ || (addresses ->> key), true) FROM pgquorum_internal.shard_group WHERE active;
  PERFORM pgquorum_internal.check_adoption(g, false), pgquorum_internal.roll_back_former_branches(g) FROM pgquorum_internal.shard_group g WHERE active;
  PERFORM system.adopt_shard_groups();
END
$$;

REVOKE ALL ON FUNCTION pgquorum_internal.ask_all_groups, pgquorum_internal.hold_all_commits, pgquorum_internal.wake_backup_check,
  pgquorum_internal.configure_group_backups, pgquorum_internal.backup_states, pgquorum_internal.check_shard_backups,
  pgquorum_internal.adopt_restored_groups FROM PUBLIC;
