-- Distributed tables: a shard group's side. The coordinator calls these as pgquorum_shard.

-- Whom this database serves. At most one row.
CREATE TABLE pgquorum_internal.shard_binding (key text PRIMARY KEY, coordinator text NOT NULL, epoch bigint NOT NULL) USING heap;
-- Any other chunk here is the unfinished copy of a move.
CREATE TABLE pgquorum_internal.shard_owned (chunk integer PRIMARY KEY) USING heap;
-- The database that was bound, so that a copy of it can tell (docs/design/0053). At most one row.
CREATE TABLE pgquorum_internal.shard_identity (
  only_one boolean PRIMARY KEY DEFAULT true CHECK (only_one),
  cluster_id text NOT NULL,
  database oid NOT NULL,
  watermark timestamptz NOT NULL DEFAULT '-infinity',  -- rises after writes; the coordinator remembers it
  bound_at timestamptz NOT NULL DEFAULT now()          -- to its present coordinator
) USING heap;

CREATE FUNCTION pgquorum_internal.shard_record_identity() RETURNS void
LANGUAGE sql SET search_path = pg_catalog, pg_temp AS $$
  INSERT INTO pgquorum_internal.shard_identity (cluster_id, database)
  SELECT cluster_id, oid FROM system.node_status, pg_database WHERE datname = current_database() AND cluster_id IS NOT NULL
  ON CONFLICT (only_one) DO UPDATE SET cluster_id = excluded.cluster_id, database = excluded.database
$$;

-- A standby cluster is no copy: the pair decides which of the two is the primary.
CREATE FUNCTION pgquorum_internal.shard_is_copy() RETURNS boolean
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  bound CONSTANT pgquorum_internal.shard_identity := (SELECT i FROM pgquorum_internal.shard_identity i);
BEGIN
  IF bound.database <> (SELECT oid FROM pg_database WHERE datname = current_database()) THEN
    RETURN true;
  ELSIF bound.cluster_id <> (SELECT cluster_id FROM system.node_status) THEN
    RETURN NOT EXISTS (SELECT FROM pgquorum_internal.pair_partner() WHERE cluster_id = bound.cluster_id);
  END IF;
  RETURN false;
END
$$;

CREATE FUNCTION pgquorum_internal.shard_call(request bytea) RETURNS bytea STRICT
LANGUAGE c AS 'MODULE_PATHNAME', 'pgquorum_shard_call';
-- Raises unless this is a primary with a lease.
CREATE FUNCTION pgquorum_internal.shard_timeline() RETURNS bigint
LANGUAGE c AS 'MODULE_PATHNAME', 'pgquorum_shard_timeline';

CREATE FUNCTION pgquorum_internal.shard_is_asynchronous() RETURNS boolean
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  RETURN (SELECT required_acks = 0 FROM system.write_gate) AND (SELECT count(*) > 1 FROM system.cluster_members WHERE role IS DISTINCT FROM 'witness');
END
$$;

CREATE FUNCTION pgquorum_internal.shard_facts() RETURNS jsonb SECURITY DEFINER
LANGUAGE sql SET search_path = pg_catalog, pg_temp AS $$
  SELECT jsonb_build_object(
    'timeline', pgquorum_internal.shard_timeline(),
    'database', (SELECT cluster_id || '/' || current_database() FROM system.node_status),
    'format', (SELECT concat_ws(', ', 'PostgreSQL ' || (current_setting('server_version_num')::int / 10000)::text, pg_encoding_to_char(encoding),
                                datcollate, datctype, to_jsonb(d) ->> 'daticulocale', to_jsonb(d) ->> 'datlocale',
                                pg_database_collation_actual_version(oid))
               FROM pg_database d WHERE datname = current_database()),
    'prepares', current_setting('max_prepared_transactions') <> '0',
    'asynchronous', pgquorum_internal.shard_is_asynchronous(),
    'hosts', concat_ws(',', string_agg(host, ',' ORDER BY node_id), min(partner.hosts)),
    'ports', concat_ws(',', string_agg(port::text, ',' ORDER BY node_id), min(partner.ports)),
    'nodes', array_agg(node_id ORDER BY node_id)::text, 'primary', min(node_id) FILTER (WHERE is_self),
    'key', (SELECT key FROM pgquorum_internal.shard_binding),
    'coordinator', (SELECT coordinator FROM pgquorum_internal.shard_binding),
    'is_copy', pgquorum_internal.shard_is_copy(), 'watermark', (SELECT watermark FROM pgquorum_internal.shard_identity),
    'chunks', ARRAY(SELECT chunk FROM pgquorum_internal.shard_owned ORDER BY 1))
  FROM system.cluster_members LEFT JOIN pgquorum_internal.pair_partner() partner ON true WHERE role IS DISTINCT FROM 'witness'
$$;

-- The sessions of coordinators. Their application name ends with "coordinator.epoch pid", and a standby adds "@node".
-- `busy` leaves out the resolver, whose statements begin with "SELECT pg".
CREATE FUNCTION pgquorum_internal.shard_sessions() RETURNS TABLE (pid integer, owner text, coordinator_pid text, waits boolean, busy boolean)
LANGUAGE sql SET search_path = pg_catalog, pg_temp AS $$
  SELECT pg_stat_clear_snapshot();
  SELECT pid, split_part(application_name, ' ', 3), split_part(application_name, ' ', 4), wait_event_type = 'Lock',
         query NOT LIKE 'SELECT pg%' AND (state = 'active' OR state_change > clock_timestamp() - interval '1 s')
  FROM pg_stat_activity
  WHERE datname = current_database() AND application_name LIKE 'pgquorum shard %' AND pid <> pg_backend_pid()
    AND pg_has_role(usesysid, 'pgquorum_shard', 'MEMBER')
$$;

-- Fences all other coordinators and epochs.
CREATE FUNCTION pgquorum_internal.shard_rebind(new_key text, new_coordinator text, new_epoch bigint) RETURNS void
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  DELETE FROM pgquorum_internal.shard_binding;
  INSERT INTO pgquorum_internal.shard_binding VALUES (new_key, new_coordinator, new_epoch);
  PERFORM pg_terminate_backend(pid) FROM pgquorum_internal.shard_sessions() WHERE owner <> new_coordinator || '.' || new_epoch::text;
  PERFORM pg_terminate_backend(pid, 5000) FROM pgquorum_internal.shard_sessions() WHERE owner <> new_coordinator || '.' || new_epoch::text;
END
$$;

-- With the key, a coordinator takes the group over. Without, it gets only one that has no chunks of another. Returns the key.
CREATE FUNCTION pgquorum_internal.shard_bind(known_key text, new_coordinator text, new_epoch bigint) RETURNS text SECURITY DEFINER
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  bound pgquorum_internal.shard_binding;
BEGIN
  LOCK TABLE pgquorum_internal.shard_binding IN EXCLUSIVE MODE;
  SELECT * INTO bound FROM pgquorum_internal.shard_binding;
  IF bound.key IS DISTINCT FROM known_key AND (known_key IS NOT NULL OR bound.coordinator <> new_coordinator
                                               OR EXISTS (SELECT FROM pgquorum_internal.shard_owned)) THEN
    RAISE object_not_in_prerequisite_state USING MESSAGE = 'the database is a shard group of another coordinator',
      HINT = 'Remove it there with system.remove_shard_group(), or use a new database.';
  END IF;
  bound.key := coalesce(known_key, gen_random_uuid()::text);
  PERFORM pgquorum_internal.shard_rebind(bound.key, new_coordinator, new_epoch), pgquorum_internal.shard_record_identity();
  UPDATE pgquorum_internal.shard_identity SET bound_at = now();
  RETURN bound.key;
END
$$;

-- The first statement of each connection. Returns the timeline.
CREATE FUNCTION pgquorum_internal.shard_hello(own_key text, own_coordinator text, own_epoch bigint) RETURNS bigint SECURITY DEFINER
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  timeline CONSTANT bigint := pgquorum_internal.shard_timeline();
  bound pgquorum_internal.shard_binding;
BEGIN
  LOCK TABLE pgquorum_internal.shard_binding IN EXCLUSIVE MODE;
  SELECT * INTO bound FROM pgquorum_internal.shard_binding WHERE key = own_key;
  IF NOT FOUND THEN
    RAISE object_not_in_prerequisite_state USING MESSAGE = 'the database is not this shard group',
      HINT = 'Correct its address with system.alter_shard_group().';
  ELSIF bound.coordinator <> own_coordinator OR bound.epoch > own_epoch THEN
    RAISE object_not_in_prerequisite_state USING MESSAGE = 'the shard group serves another coordinator, or a later primary',
      DETAIL = format('It was last added or adopted at %s.', (SELECT bound_at FROM pgquorum_internal.shard_identity)),
      HINT = 'On a restored coordinator, first give it the restored groups with system.alter_shard_group(). Then, as after a forced '
             'quorum or promotion, call system.adopt_shard_groups(). If a copy has taken the group, it may have changed its rows.';
  ELSIF pgquorum_internal.shard_is_copy() THEN
    RAISE object_not_in_prerequisite_state USING MESSAGE = 'the database is a copy of the shard group',
      DETAIL = 'It may lack its part of committed transactions.',
      HINT = 'Give the address of the original to system.alter_shard_group(), or accept the copy with system.adopt_shard_groups().';
  ELSIF bound.epoch < own_epoch THEN
    PERFORM pgquorum_internal.shard_rebind(own_key, own_coordinator, own_epoch);
  END IF;
  -- After a switchover, the pair may be ended.
  PERFORM pgquorum_internal.shard_record_identity() FROM pgquorum_internal.shard_identity i, system.node_status n WHERE i.cluster_id <> n.cluster_id;
  RETURN timeline;
END
$$;

-- Whether this server's history has the WAL up to there. `timeline` is a tag (extension/sharding/commit_position.cpp).
CREATE FUNCTION pgquorum_internal.shard_has_commit(timeline bigint, lsn pg_lsn) RETURNS boolean STRICT
LANGUAGE c AS 'MODULE_PATHNAME', 'pgquorum_shard_has_commit';

-- Follows shard_hello(), with the highest watermark that the coordinator knows, and the last commit since.
CREATE FUNCTION pgquorum_internal.shard_check_watermark(known timestamptz, latest jsonb) RETURNS void SECURITY DEFINER
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  IF NOT EXISTS (SELECT FROM pgquorum_internal.shard_identity WHERE watermark >= known)
     OR NOT pgquorum_internal.shard_has_commit((latest -> 'timeline')::bigint, (latest ->> 'lsn')::pg_lsn) THEN
    RAISE object_not_in_prerequisite_state USING MESSAGE = 'the shard group has gone back in time',
      DETAIL = format('It lacks what it had committed at %s.', coalesce((latest ->> 'time')::timestamptz, known)),
      HINT = 'Restore the coordinator and all groups to one restore point, or accept the loss with system.adopt_shard_groups(force => true).';
  END IF;
END
$$;

-- Returns what the coordinator may insist on. That an asynchronous group loses commits was accepted when it was added.
CREATE FUNCTION pgquorum_internal.shard_advance_watermark() RETURNS timestamptz SECURITY DEFINER
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  durable timestamptz;
BEGIN
  UPDATE pgquorum_internal.shard_identity SET watermark = greatest(watermark + interval '1 us', statement_timestamp())
  RETURNING CASE WHEN pgquorum_internal.shard_is_asynchronous() THEN '-infinity' ELSE watermark END INTO durable;
  RETURN durable;
END
$$;

-- A copy of the coordinator has the key too, but another name (see shard_sessions).
CREATE FUNCTION pgquorum_internal.shard_unbind(own_key text) RETURNS void SECURITY DEFINER
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  DELETE FROM pgquorum_internal.shard_binding
  WHERE key = own_key AND starts_with(current_setting('application_name'), 'pgquorum shard ' || coordinator || '.');
  IF FOUND THEN
    DELETE FROM pgquorum_internal.shard_identity;
    DELETE FROM pgquorum_internal.shard_owned WHERE NOT EXISTS (SELECT FROM pgquorum_internal.shard_tables(chunk));
    PERFORM pgquorum_internal.shard_drop_chunk(chunk) FROM generate_series(-1, 255) chunk;
  END IF;
END
$$;

CREATE FUNCTION pgquorum_internal.shard_branches() RETURNS text
LANGUAGE sql SET search_path = pg_catalog, pg_temp AS $$
  SELECT pgquorum_internal.shard_timeline();
  SELECT string_agg(gid, ' ') FROM pg_prepared_xacts
  WHERE database = current_database() AND owner = 'pgquorum_shard' AND gid ~ '^pgquorum-shard(-[0-9a-f]{1,16}){4}$'
$$;

-- Pairs of the coordinator's process ids: waiter, holder. A standby's session has its process id here, negated.
CREATE FUNCTION pgquorum_internal.shard_waits() RETURNS text SECURITY DEFINER
LANGUAGE sql SET search_path = pg_catalog, pg_temp AS $$
  WITH s AS MATERIALIZED (SELECT pid, waits, CASE WHEN coordinator_pid LIKE '%@%' THEN '-' || pid::text ELSE coordinator_pid END AS coordinator_pid
                          FROM pgquorum_internal.shard_sessions())
  SELECT string_agg(w.coordinator_pid || ' ' || h.coordinator_pid, ' ')
  FROM (SELECT coordinator_pid, unnest(pg_blocking_pids(pid)) AS pid FROM s WHERE waits) w JOIN s h USING (pid)
$$;

CREATE FUNCTION pgquorum_internal.shard_is_idle() RETURNS boolean SECURITY DEFINER
LANGUAGE sql SET search_path = pg_catalog, pg_temp
AS $$ SELECT NOT EXISTS (SELECT FROM pgquorum_internal.shard_sessions() WHERE busy) $$;

CREATE FUNCTION pgquorum_internal.shard_restore_point(name text, pinned boolean, dry_run boolean) RETURNS pg_lsn SECURITY DEFINER
LANGUAGE sql SET search_path = pg_catalog, pg_temp AS $$
  SELECT pgquorum_internal.record_restore_point(name, '0/1', pinned, true) WHERE dry_run;
  SELECT system.create_restore_point(name, pinned) WHERE NOT dry_run;
$$;

CREATE FUNCTION pgquorum_internal.shard_schema(chunk integer) RETURNS text IMMUTABLE
LANGUAGE sql SET search_path = pg_catalog, pg_temp
AS $$ SELECT CASE chunk WHEN -1 THEN 'pgquorum_reference' ELSE 'pgquorum_chunk_' || chunk::text END $$;

CREATE FUNCTION pgquorum_internal.shard_tables(chunk integer) RETURNS SETOF regclass
LANGUAGE sql SET search_path = pg_catalog, pg_temp
AS $$ SELECT oid FROM pg_class WHERE relnamespace = (SELECT to_regnamespace(pgquorum_internal.shard_schema(chunk))) AND relkind = 'r' ORDER BY 1 $$;

CREATE FUNCTION pgquorum_internal.shard_drop_chunk(number integer) RETURNS void
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  IF NOT EXISTS (SELECT FROM pgquorum_internal.shard_owned WHERE chunk = number) THEN
    EXECUTE format('DROP SCHEMA IF EXISTS %I CASCADE', pgquorum_internal.shard_schema(number));
  END IF;
END
$$;

-- An empty one. Fails if the group owns it.
CREATE FUNCTION pgquorum_internal.shard_create_chunk(chunk integer) RETURNS void SECURITY DEFINER
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  PERFORM pgquorum_internal.shard_drop_chunk(chunk);
  EXECUTE format('CREATE SCHEMA %I AUTHORIZATION pgquorum_shard', pgquorum_internal.shard_schema(chunk));
END
$$;

-- The name and the type of a column. The name is always quoted: "format" and "without" are keywords before some types.
CREATE FUNCTION pgquorum_internal.shard_column(definition jsonb) RETURNS text
LANGUAGE sql SET search_path = pg_catalog, pg_temp SET quote_all_identifiers = on
AS $$ SELECT format('%I %s', definition ->> 'name', definition ->> 'type') $$;
REVOKE ALL ON FUNCTION pgquorum_internal.shard_column FROM PUBLIC;
GRANT EXECUTE ON FUNCTION pgquorum_internal.shard_column TO pgquorum_shard;

CREATE FUNCTION pgquorum_internal.shard_define_column(target text, old jsonb, new jsonb) RETURNS void
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  change CONSTANT text := format('ALTER TABLE %s ALTER %I ', target, coalesce(new, old) ->> 'name');
BEGIN
  IF new IS NULL THEN
    EXECUTE format('ALTER TABLE %s DROP %I', target, old ->> 'name');
  ELSIF old IS NULL THEN
    EXECUTE format('ALTER TABLE %s ADD %s DEFAULT %L', target, pgquorum_internal.shard_column(new), new ->> 'missing');
    EXECUTE change || 'DROP DEFAULT';
  ELSIF old -> 'name' <> new -> 'name' THEN
    EXECUTE format('ALTER TABLE %s RENAME %I TO %I', target, old ->> 'name', new ->> 'name');
  END IF;
  IF old -> 'type' <> new -> 'type' THEN
    EXECUTE change || 'TYPE ' || (new ->> 'type');
  END IF;
  IF coalesce(old -> 'not_null', 'false') <> new -> 'not_null' THEN
    EXECUTE change || CASE new ->> 'not_null' WHEN 'true' THEN 'SET NOT NULL' ELSE 'DROP NOT NULL' END;
  END IF;
END
$$;

-- Takes a chunk from one result of table_definition() to another. NULL stands for no table.
CREATE FUNCTION pgquorum_internal.shard_define(chunk integer, name text, old jsonb, new jsonb) RETURNS void
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  schema CONSTANT text := pgquorum_internal.shard_schema(chunk);
  target CONSTANT text := format('%I.%I', schema, name);
  index record;
BEGIN
  IF new IS NULL THEN
    EXECUTE 'DROP TABLE ' || target;
    RETURN;
  ELSIF old IS NULL THEN
    EXECUTE (SELECT format('CREATE TABLE %s (%s)', target, string_agg(format('%s %s', pgquorum_internal.shard_column(value),
                           CASE value ->> 'not_null' WHEN 'true' THEN 'NOT NULL' END), ', ' ORDER BY key::int))
             FROM jsonb_each(new -> 'columns'));
    old := new || '{"indexes": {}}';
  END IF;
  -- Without a policy, the chunk shows its rows only to its owner, and not to pg_read_all_data.
  IF (new ? 'row_security') <> (SELECT relrowsecurity FROM pg_class WHERE oid = target::regclass) THEN
    EXECUTE format('ALTER TABLE %s %s ROW LEVEL SECURITY', target, CASE WHEN new ? 'row_security' THEN 'ENABLE' ELSE 'DISABLE' END);
  END IF;
  FOR index IN SELECT * FROM jsonb_each(old -> 'indexes') WHERE NOT new -> 'indexes' ? key LOOP
    EXECUTE format('ALTER TABLE %s DROP CONSTRAINT IF EXISTS %I; DROP INDEX IF EXISTS %I.%2$I', target, index.key, schema);
  END LOOP;
  PERFORM pgquorum_internal.shard_define_column(target, o.value, n.value)
  FROM jsonb_each(old -> 'columns') o FULL JOIN jsonb_each(new -> 'columns') n USING (key)
  WHERE o.value IS DISTINCT FROM n.value ORDER BY key::int;
  FOR index IN SELECT * FROM jsonb_each(new -> 'indexes') WHERE NOT old -> 'indexes' ? key LOOP
    EXECUTE format('%s %I ON %s %s', index.value ->> 'verb', index.key, target, index.value ->> 'using');
    IF index.value -> 'primary' THEN
      EXECUTE format('ALTER TABLE %s ADD PRIMARY KEY USING INDEX %I', target, index.key);
    END IF;
  END LOOP;
END
$$;

-- Of the chunks that this group owns, with indexes: [[chunk, name, bytes], …].
CREATE FUNCTION pgquorum_internal.shard_sizes() RETURNS jsonb
LANGUAGE sql SET search_path = pg_catalog, pg_temp AS $$
  SELECT jsonb_agg(jsonb_build_array(chunk, relname, pg_total_relation_size(c.oid)))
  FROM (SELECT chunk FROM pgquorum_internal.shard_owned UNION ALL SELECT -1) o
  JOIN pg_class c ON relnamespace = to_regnamespace(pgquorum_internal.shard_schema(chunk)) AND relkind = 'r'
$$;

GRANT USAGE ON SCHEMA pgquorum_internal TO pgquorum_shard;
GRANT SELECT, INSERT, DELETE ON pgquorum_internal.shard_owned TO pgquorum_shard;
REVOKE ALL ON FUNCTION pgquorum_internal.shard_call, pgquorum_internal.shard_timeline, pgquorum_internal.shard_facts,
  pgquorum_internal.shard_sessions, pgquorum_internal.shard_rebind, pgquorum_internal.shard_bind, pgquorum_internal.shard_hello,
  pgquorum_internal.shard_unbind, pgquorum_internal.shard_branches, pgquorum_internal.shard_waits, pgquorum_internal.shard_is_idle,
  pgquorum_internal.shard_restore_point, pgquorum_internal.shard_schema, pgquorum_internal.shard_tables,
  pgquorum_internal.shard_drop_chunk, pgquorum_internal.shard_create_chunk, pgquorum_internal.shard_define_column,
  pgquorum_internal.shard_define, pgquorum_internal.shard_sizes FROM PUBLIC;
GRANT EXECUTE ON FUNCTION pgquorum_internal.shard_call, pgquorum_internal.shard_timeline, pgquorum_internal.shard_facts,
  pgquorum_internal.shard_bind, pgquorum_internal.shard_hello, pgquorum_internal.shard_unbind, pgquorum_internal.shard_branches,
  pgquorum_internal.shard_waits, pgquorum_internal.shard_is_idle, pgquorum_internal.shard_restore_point, pgquorum_internal.shard_schema,
  pgquorum_internal.shard_tables, pgquorum_internal.shard_drop_chunk, pgquorum_internal.shard_create_chunk,
  pgquorum_internal.shard_define_column, pgquorum_internal.shard_define, pgquorum_internal.shard_sizes TO pgquorum_shard;
REVOKE ALL ON FUNCTION pgquorum_internal.shard_record_identity, pgquorum_internal.shard_is_copy, pgquorum_internal.shard_check_watermark,
  pgquorum_internal.shard_has_commit, pgquorum_internal.shard_advance_watermark, pgquorum_internal.shard_is_asynchronous FROM PUBLIC;
GRANT EXECUTE ON FUNCTION pgquorum_internal.shard_check_watermark, pgquorum_internal.shard_has_commit,
  pgquorum_internal.shard_advance_watermark TO pgquorum_shard;
