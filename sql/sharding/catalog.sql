-- Distributed tables: what the coordinator stores, and the functions of extension/sharding/functions.cpp.

DO $$
BEGIN
  IF pg_catalog.to_regrole('pgquorum_shard') IS NULL THEN  -- owns the chunks at a group
    CREATE ROLE pgquorum_shard NOLOGIN;
  END IF;
  IF pg_catalog.to_regrole('pgquorum_coordinator') IS NULL THEN  -- its CONNECT privilege marks a database that has groups
    CREATE ROLE pgquorum_coordinator NOLOGIN;
  END IF;
END
$$;

-- C++ reads the leading columns of the next five tables by position.
CREATE TABLE pgquorum_internal.shard_group (
  id integer PRIMARY KEY CHECK (id BETWEEN 0 AND 63),
  active boolean NOT NULL,  -- false: it is being removed
  name text NOT NULL UNIQUE,
  key text NOT NULL UNIQUE,
  conninfo text NOT NULL,
  hosts text NOT NULL DEFAULT '',
  ports text NOT NULL DEFAULT '',
  nodes text[] NOT NULL DEFAULT '{}',
  primary_node text
) USING heap;

CREATE TABLE pgquorum_internal.shard_chunk (
  chunk integer PRIMARY KEY CHECK (chunk BETWEEN 0 AND 255),
  group_id integer NOT NULL REFERENCES pgquorum_internal.shard_group
) USING heap;

CREATE TABLE pgquorum_internal.shard_table (
  relid oid PRIMARY KEY,
  id integer NOT NULL UNIQUE,
  key integer NOT NULL,     -- column number; 0 for a reference table
  chunks integer NOT NULL,  -- 0 for a reference table
  definition jsonb          -- that the chunks have; NULL: there are none yet
) USING heap;
CREATE SEQUENCE pgquorum_internal.shard_table_id AS integer;

-- A partitioned table has no chunks. Each of its partitions gets this distribution.
CREATE TABLE pgquorum_internal.shard_partitioned (
  relid oid PRIMARY KEY,
  key integer NOT NULL,
  chunks integer NOT NULL
) USING heap;

CREATE TABLE pgquorum_internal.shard_decision (
  transaction bigint PRIMARY KEY,
  groups bigint NOT NULL,  -- a bit for each
  commits boolean NOT NULL
) USING heap;

-- What the resolver has last heard from a group. C++ reads the first two columns by position.
CREATE TABLE pgquorum_internal.shard_contact (
  key text PRIMARY KEY,
  watermark timestamptz NOT NULL DEFAULT '-infinity',  -- see shard_identity
  refusal text,
  -- Whom it served then. A copy of this database has another cluster or OID.
  coordinator text,
  cluster_id text,
  database oid,
  lossless_since bigint
) USING heap;

-- The rows of a table with this key may lie only at these groups.
CREATE TABLE pgquorum_internal.shard_residency (
  relid oid,
  key text,
  chunk integer NOT NULL,
  groups text[] NOT NULL,
  PRIMARY KEY (relid, key)
) USING heap;
CREATE INDEX ON pgquorum_internal.shard_residency (chunk);

-- The latest rebalancing. Its lock is the layout lock: EXCLUSIVE for changes of groups and placements, ROW SHARE for schema changes.
CREATE TABLE pgquorum_internal.shard_move (
  id bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY,
  chunk integer,  -- NULL: the copy of a follower
  source text NOT NULL,
  target text NOT NULL,
  strategy text NOT NULL,
  status text NOT NULL DEFAULT 'pending',
  progress integer NOT NULL DEFAULT 0,
  share integer NOT NULL DEFAULT 10,         -- percent of the time in which the mover works
  capturing boolean NOT NULL DEFAULT false,  -- the source logs its changes
  staged boolean NOT NULL DEFAULT false,     -- the target has a copy that it does not own
  marks text,                                -- of both groups, when the copy began
  copied jsonb NOT NULL DEFAULT '{}',        -- by table: the first block that is not; under "marks", see refresh_move()
  pending_changes bigint NOT NULL DEFAULT 0,
  error text,
  failing_since timestamptz,
  started_at timestamptz,
  finished_at timestamptz
) USING heap;

CREATE FUNCTION pgquorum_internal.shard_catalog_changed() RETURNS trigger
LANGUAGE c AS 'MODULE_PATHNAME', 'pgquorum_shard_catalog_changed';
CREATE TRIGGER changed AFTER INSERT OR UPDATE OR DELETE ON pgquorum_internal.shard_group
FOR EACH ROW EXECUTE FUNCTION pgquorum_internal.shard_catalog_changed();
CREATE TRIGGER changed AFTER INSERT OR UPDATE OR DELETE ON pgquorum_internal.shard_chunk
FOR EACH ROW EXECUTE FUNCTION pgquorum_internal.shard_catalog_changed();
CREATE TRIGGER changed AFTER INSERT OR UPDATE OR DELETE ON pgquorum_internal.shard_table
FOR EACH ROW EXECUTE FUNCTION pgquorum_internal.shard_catalog_changed();
CREATE TRIGGER changed AFTER INSERT OR UPDATE OR DELETE ON pgquorum_internal.shard_partitioned
FOR EACH ROW EXECUTE FUNCTION pgquorum_internal.shard_catalog_changed();
ALTER TABLE pgquorum_internal.shard_partitioned ENABLE ALWAYS TRIGGER changed;
ALTER TABLE pgquorum_internal.shard_group ENABLE ALWAYS TRIGGER changed;
ALTER TABLE pgquorum_internal.shard_chunk ENABLE ALWAYS TRIGGER changed;
ALTER TABLE pgquorum_internal.shard_table ENABLE ALWAYS TRIGGER changed;

CREATE VIEW pgquorum_internal.distributions AS
SELECT relid, key, chunks, attname AS key_name, atttypid AS key_type
FROM (SELECT relid, key, chunks FROM pgquorum_internal.shard_table UNION ALL TABLE pgquorum_internal.shard_partitioned) d
LEFT JOIN pg_catalog.pg_attribute ON attrelid = relid AND attnum = key;

CREATE FUNCTION pgquorum_internal.distributed_handler(internal) RETURNS table_am_handler
LANGUAGE c AS 'MODULE_PATHNAME', 'pgquorum_distributed_handler';
CREATE ACCESS METHOD distributed TYPE TABLE HANDLER pgquorum_internal.distributed_handler;
COMMENT ON ACCESS METHOD distributed IS 'the rows are at shard groups; set by system.distribute_table()';

CREATE FUNCTION pgquorum_internal.fragment(internal) RETURNS SETOF record STABLE PARALLEL RESTRICTED
LANGUAGE c AS 'MODULE_PATHNAME', 'pgquorum_fragment';

-- The first value of a statement that runs at a group, in this transaction. Empty text becomes NULL.
CREATE FUNCTION pgquorum_internal.at_group(group_id integer, statement text, writes boolean DEFAULT true) RETURNS text STRICT
LANGUAGE c AS 'MODULE_PATHNAME', 'pgquorum_at_group';
-- The same in a transaction of its own, at a group that need not know this coordinator.
CREATE FUNCTION pgquorum_internal.ask_group(name text, conninfo text, hosts text, ports text, statement text,
                                            timeout_ms integer DEFAULT 30000) RETURNS text STRICT
LANGUAGE c AS 'MODULE_PATHNAME', 'pgquorum_ask_group';

-- conninfo_of_caller() in keyword form; NULL if it is invalid.
CREATE FUNCTION pgquorum_internal.normal_conninfo(conninfo text) RETURNS text STRICT
LANGUAGE c AS 'MODULE_PATHNAME', 'pgquorum_normal_conninfo';
-- JSON with id, epoch and lossless_since. Raises unless this is the primary of a cluster.
CREATE FUNCTION pgquorum_internal.coordinator_state() RETURNS text
LANGUAGE c AS 'MODULE_PATHNAME', 'pgquorum_coordinator_state';
CREATE FUNCTION pgquorum_internal.group_status(group_id integer) RETURNS text STRICT
LANGUAGE c AS 'MODULE_PATHNAME', 'pgquorum_group_status';
-- Why sessions wait for a group whose primary has started anew; NULL if they do not.
CREATE FUNCTION pgquorum_internal.pending_check(group_id integer) RETURNS text STRICT
LANGUAGE c AS 'MODULE_PATHNAME', 'pgquorum_pending_check';
REVOKE ALL ON FUNCTION pgquorum_internal.pending_check FROM PUBLIC;
CREATE FUNCTION pgquorum_internal.reset_group(group_id integer, settled boolean) RETURNS void STRICT
LANGUAGE c AS 'MODULE_PATHNAME', 'pgquorum_reset_group';
CREATE FUNCTION pgquorum_internal.wake_resolver() RETURNS void
LANGUAGE c AS 'MODULE_PATHNAME', 'pgquorum_wake_resolver';
-- Waits for the transactions that use the chunk, and keeps others out.
CREATE FUNCTION pgquorum_internal.lock_chunk(chunk integer) RETURNS void STRICT
LANGUAGE c AS 'MODULE_PATHNAME', 'pgquorum_lock_chunk';
CREATE FUNCTION pgquorum_internal.hold_commits(held boolean) RETURNS void STRICT
LANGUAGE c AS 'MODULE_PATHNAME', 'pgquorum_hold_commits';
CREATE FUNCTION pgquorum_internal.pace_copies(percent integer) RETURNS void STRICT
LANGUAGE c AS 'MODULE_PATHNAME', 'pgquorum_pace_copies';

CREATE FUNCTION pgquorum_internal.storage_type(type oid) RETURNS oid STABLE STRICT
LANGUAGE c AS 'MODULE_PATHNAME', 'pgquorum_storage_type';
CREATE FUNCTION pgquorum_internal.hash_family(type oid) RETURNS oid STABLE STRICT
LANGUAGE c AS 'MODULE_PATHNAME', 'pgquorum_hash_family';
CREATE FUNCTION pgquorum_internal.chunk_of_key(key anyelement, chunks integer) RETURNS integer IMMUTABLE
LANGUAGE c AS 'MODULE_PATHNAME', 'pgquorum_chunk_of_key';
-- The value of a column in the rows that are older than it, as a group stores it.
CREATE FUNCTION pgquorum_internal.stored_missing_value(relid oid, attnum smallint) RETURNS text STABLE STRICT
LANGUAGE c AS 'MODULE_PATHNAME', 'pgquorum_stored_missing_value';

CREATE FUNCTION pgquorum_internal.member_conninfo(node text) RETURNS text
LANGUAGE sql SET search_path = pg_catalog, pg_temp
AS $$ SELECT conninfo FROM pgquorum_internal.block_sources() WHERE node_id = node $$;

CREATE FUNCTION pgquorum_internal.lock_layout_in(mode text) RETURNS void
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  PERFORM pgquorum_internal.coordinator_state();
  IF current_setting('transaction_isolation') NOT LIKE 'read %' THEN
    RAISE feature_not_supported USING MESSAGE = 'distributed tables and shard groups can be changed only at READ COMMITTED',
      HINT = 'Use BEGIN ISOLATION LEVEL READ COMMITTED.';
  END IF;
  EXECUTE format('LOCK TABLE pgquorum_internal.shard_move IN %s MODE', mode);
END
$$;
REVOKE ALL ON FUNCTION pgquorum_internal.lock_layout_in FROM PUBLIC;

-- A caller that changes shard_move must be in PL/pgSQL. An SQL function would lock it earlier, in a weaker mode, and deadlock.
CREATE FUNCTION pgquorum_internal.lock_layout() RETURNS void
LANGUAGE sql SET search_path = pg_catalog, pg_temp AS $$ SELECT pgquorum_internal.lock_layout_in('EXCLUSIVE') $$;

-- The last step of a command. Arguments have the form name=value; those that are NULL are left out.
CREATE FUNCTION pgquorum_internal.audit_shard_command(action text, object text, VARIADIC arguments text[] DEFAULT '{}') RETURNS void
LANGUAGE sql SET search_path = pg_catalog, pg_temp AS $$
  SELECT pgquorum_internal.audit(action, object, left(array_to_string('database=' || current_database() || arguments, ', '), 512))
$$;
REVOKE ALL ON FUNCTION pgquorum_internal.audit_shard_command FROM PUBLIC;

-- A marked database gets a resolver on every new primary.
CREATE FUNCTION pgquorum_internal.mark_database(marked boolean) RETURNS void
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  EXECUTE format(CASE WHEN marked THEN 'GRANT CONNECT ON DATABASE %I TO pgquorum_coordinator'
                      ELSE 'REVOKE CONNECT ON DATABASE %I FROM pgquorum_coordinator' END, current_database());
  PERFORM pgquorum_internal.wake_resolver();
END
$$;

CREATE FUNCTION pgquorum_internal.chunk_name(t pgquorum_internal.shard_table) RETURNS text
LANGUAGE sql SET search_path = pg_catalog, pg_temp
AS $$ SELECT CASE t.key WHEN 0 THEN 'r' ELSE 't' END || t.id::text $$;

-- A reference table has chunk -1 at every group.
CREATE FUNCTION pgquorum_internal.placements(t pgquorum_internal.shard_table) RETURNS TABLE (group_id integer, chunks integer[])
LANGUAGE sql SET search_path = pg_catalog, pg_temp AS $$
  SELECT id, '{-1}' FROM pgquorum_internal.shard_group WHERE active AND t.key = 0
  UNION ALL
  SELECT group_id, array_agg(chunk) FROM pgquorum_internal.shard_chunk WHERE chunk < t.chunks GROUP BY 1 ORDER BY 1
$$;

REVOKE ALL ON FUNCTION pgquorum_internal.wake_resolver, pgquorum_internal.mark_database,
  pgquorum_internal.shard_catalog_changed, pgquorum_internal.distributed_handler, pgquorum_internal.fragment,
  pgquorum_internal.at_group, pgquorum_internal.ask_group, pgquorum_internal.normal_conninfo, pgquorum_internal.coordinator_state,
  pgquorum_internal.group_status, pgquorum_internal.reset_group, pgquorum_internal.lock_chunk, pgquorum_internal.hold_commits,
  pgquorum_internal.pace_copies, pgquorum_internal.storage_type, pgquorum_internal.hash_family, pgquorum_internal.chunk_of_key,
  pgquorum_internal.stored_missing_value, pgquorum_internal.member_conninfo, pgquorum_internal.lock_layout,
  pgquorum_internal.chunk_name, pgquorum_internal.placements FROM PUBLIC;
