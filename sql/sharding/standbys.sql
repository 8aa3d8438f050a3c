-- Distributed tables: the coordinator's standbys coordinate too (docs/design/0062-coordinating-standbys.md).

-- What a standby presents to each group. C++ reads it by position.
CREATE TABLE pgquorum_internal.shard_catalog_version (
  group_id integer PRIMARY KEY,
  generation bigint NOT NULL,
  coordinator bigint NOT NULL,
  epoch bigint NOT NULL,
  timeline bigint NOT NULL,
  version bigint NOT NULL  -- 0: only announced
) USING heap;

-- Coordinator 0 removes the row. The resolver must not wait for it.
CREATE FUNCTION pgquorum_internal.publish_version(id integer, generation bigint, coordinator bigint, epoch bigint, timeline bigint, version bigint)
RETURNS void LANGUAGE sql SET search_path = pg_catalog, pg_temp SET lock_timeout = '10ms' AS $$
  DELETE FROM pgquorum_internal.shard_catalog_version WHERE group_id = id;
  INSERT INTO pgquorum_internal.shard_catalog_version SELECT id, generation, coordinator, epoch, timeline, version WHERE coordinator <> 0;
$$;

-- For a group, or an address, that is given up. Changes no longer need it, even if it does not answer now.
CREATE FUNCTION pgquorum_internal.withdraw_version(g pgquorum_internal.shard_group) RETURNS void
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  published_by text;
BEGIN
  DELETE FROM pgquorum_internal.shard_catalog_version WHERE group_id = g.id RETURNING to_hex(coordinator) INTO published_by;
  BEGIN
    PERFORM pgquorum_internal.ask_group_alone(g, 'SELECT pgquorum_internal.shard_revoke_version(0)', 5000)
    WHERE published_by = pgquorum_internal.coordinator_state()::jsonb ->> 'id';
  EXCEPTION WHEN connection_exception OR cannot_connect_now THEN
    NULL;
  END;
END
$$;

-- For a standby: the first value, the increment and the number of values that a session may cache.
CREATE FUNCTION pgquorum_internal.reserve_values(sequence oid) RETURNS text STRICT
LANGUAGE c AS 'MODULE_PATHNAME', 'pgquorum_reserve_values';

-- For the resolver: timeline, WAL position and age in microseconds of this standby's last commit under that version; or NULL.
CREATE FUNCTION pgquorum_internal.standby_commit(group_id integer, version bigint) RETURNS text STRICT
LANGUAGE c AS 'MODULE_PATHNAME', 'pgquorum_standby_commit';

-- For the resolver: each distributed table, and the rows that this server has inserted.
CREATE FUNCTION pgquorum_internal.inserted_rows() RETURNS text
LANGUAGE sql SET search_path = pg_catalog, pg_temp AS $$
  SELECT string_agg(concat_ws(' ', relid, pg_stat_get_tuples_inserted(relid)), ' ') FROM pgquorum_internal.shard_table
$$;

-- At a group: the version that it admits, and the time and age of a standby's last commit, in microseconds.
CREATE FUNCTION pgquorum_internal.shard_admission(raises boolean) RETURNS text STRICT
LANGUAGE c AS 'MODULE_PATHNAME', 'pgquorum_shard_admission';

-- Raises the version, and waits for the holders of LockKind::kAdmitted. They may be waiting for the caller, or belong to a frozen
-- standby, so they are ended after two seconds.
CREATE FUNCTION pgquorum_internal.shard_revoke_version(lock_timeout_ms integer) RETURNS void SECURITY DEFINER
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  began CONSTANT timestamptz := clock_timestamp();
  admitted text[];
  pids integer[];
BEGIN
  PERFORM pgquorum_internal.shard_admission(true);
  LOOP
    SELECT array_agg(virtualtransaction), array_agg(pid) INTO admitted, pids FROM pg_locks JOIN pg_database d ON d.oid = database
    WHERE locktype = 'object' AND classid = 'pg_am'::regclass AND objsubid = 17 AND datname = current_database()
      AND (admitted IS NULL OR virtualtransaction = ANY (admitted));
    EXIT WHEN admitted IS NULL;
    IF clock_timestamp() > began + nullif(lock_timeout_ms, 0) * interval '1 ms' THEN
      RAISE lock_not_available USING MESSAGE = 'canceling statement due to lock timeout',
        DETAIL = 'It waited for transactions that standbys coordinate.';
    ELSIF clock_timestamp() > began + interval '2 s' THEN
      PERFORM pg_terminate_backend(unnest(pids));
    END IF;
    PERFORM pg_sleep(0.01);
  END LOOP;
END
$$;

REVOKE ALL ON FUNCTION pgquorum_internal.publish_version, pgquorum_internal.withdraw_version, pgquorum_internal.reserve_values,
  pgquorum_internal.standby_commit, pgquorum_internal.inserted_rows,
  pgquorum_internal.shard_admission, pgquorum_internal.shard_revoke_version FROM PUBLIC;
GRANT EXECUTE ON FUNCTION pgquorum_internal.shard_admission, pgquorum_internal.shard_revoke_version TO pgquorum_shard;
