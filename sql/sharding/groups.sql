-- Distributed tables: the shard groups of a coordinator.

CREATE FUNCTION pgquorum_internal.find_group(group_name text) RETURNS pgquorum_internal.shard_group
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  g CONSTANT pgquorum_internal.shard_group := (SELECT s FROM pgquorum_internal.shard_group s WHERE name = group_name);
BEGIN
  IF g.id IS NULL THEN
    RAISE undefined_object USING MESSAGE = format('shard group "%s" does not exist', group_name), HINT = 'See system.shard_groups.';
  END IF;
  RETURN g;
END
$$;

CREATE FUNCTION pgquorum_internal.ask_group_alone(g pgquorum_internal.shard_group, statement text, timeout_ms integer DEFAULT 30000)
RETURNS text LANGUAGE sql SET search_path = pg_catalog, pg_temp
AS $$ SELECT pgquorum_internal.ask_group(g.name, g.conninfo, coalesce(g.hosts, ''), coalesce(g.ports, ''), statement, timeout_ms) $$;

-- Raises unless it is a database that can serve as this group.
CREATE FUNCTION pgquorum_internal.inspect_group(g pgquorum_internal.shard_group) RETURNS jsonb
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  own CONSTANT jsonb := pgquorum_internal.shard_facts();
  facts CONSTANT jsonb := pgquorum_internal.ask_group_alone(g, 'SELECT pgquorum_internal.shard_facts()');
  chunks CONSTANT jsonb := to_jsonb(ARRAY(SELECT chunk FROM pgquorum_internal.shard_chunk WHERE group_id = g.id ORDER BY 1));
  problem record;
BEGIN
  IF g.conninfo IS NULL THEN
    RAISE invalid_parameter_value USING MESSAGE = 'invalid connection string',
      HINT = 'The form is host=a,b,c port=5432 dbname=shop user=coordinator password=secret.';
  END IF;
  SELECT * INTO problem FROM (VALUES
    (facts -> 'database' = own -> 'database', 'It is the coordinator''s own database.', 'Use another database or cluster.'),
    (facts -> 'format' <> own -> 'format', format('It has %s; the coordinator has %s.', facts ->> 'format', own ->> 'format'),
     'Create its database with the same version, encoding and collation.'),
    (facts -> 'prepares' = 'false', 'Its max_prepared_transactions is 0.',
     'Set it there to max_connections with system.set_parameter(), and run "pgquorum cluster restart".'),
    (g.key IS NULL AND facts ->> 'key' IN (SELECT key FROM pgquorum_internal.shard_group), 'It is a shard group already.',
     'See system.shard_groups.'),
    (g.key <> coalesce(facts ->> 'key', ''), 'It has never been this group.', 'Give the address of the group or of its restored copy.'),
    (g.key IS NOT NULL AND facts -> 'chunks' <> chunks, format('It has the chunks %s instead of %s.', facts -> 'chunks', chunks),
     'Restore the coordinator and all groups to one restore point.')) AS checks (fails, detail, hint) WHERE fails;
  IF FOUND THEN
    RAISE object_not_in_prerequisite_state USING MESSAGE = format('the database cannot be shard group "%s"', g.name),
      DETAIL = problem.detail, HINT = problem.hint;
  END IF;
  RETURN facts;
END
$$;

-- The hosts go into a connection string unquoted. The resolver must not wait for a row.
CREATE FUNCTION pgquorum_internal.record_shard_facts(group_id integer, facts jsonb) RETURNS void
LANGUAGE sql SET search_path = pg_catalog, pg_temp SET lock_timeout = '10ms' AS $$
  UPDATE pgquorum_internal.shard_group SET (hosts, ports, nodes, primary_node) = (f.hosts, f.ports, f.nodes, f.primary)
  FROM jsonb_to_record(facts) AS f (hosts text, ports text, nodes text[], "primary" text)
  WHERE id = group_id AND f.hosts ~ '^[\w.:,-]+$' AND f.ports ~ '^[\d,]+$'
    AND (shard_group.hosts, shard_group.ports, shard_group.nodes, primary_node) IS DISTINCT FROM (f.hosts, f.ports, f.nodes, f.primary)
$$;

-- A NULL watermark leaves it as it is.
CREATE FUNCTION pgquorum_internal.record_shard_contact(group_id integer, new_watermark timestamptz, new_refusal text) RETURNS void
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp SET lock_timeout = '10ms' AS $$
BEGIN
  INSERT INTO pgquorum_internal.shard_contact (key, watermark, refusal)
  SELECT key, coalesce(new_watermark, '-infinity'), new_refusal FROM pgquorum_internal.shard_group LEFT JOIN pgquorum_internal.shard_contact USING (key)
  WHERE id = group_id AND (new_watermark IS NOT NULL OR refusal IS DISTINCT FROM new_refusal)
  ON CONFLICT (key) DO UPDATE SET watermark = coalesce(new_watermark, shard_contact.watermark), refusal = new_refusal;
END
$$;

CREATE FUNCTION pgquorum_internal.bind_group(g pgquorum_internal.shard_group) RETURNS text
LANGUAGE sql SET search_path = pg_catalog, pg_temp AS $$
  SELECT pgquorum_internal.ask_group_alone(g, format('SELECT pgquorum_internal.shard_bind(%L, %L, %L)', g.key, own ->> 'id', own ->> 'epoch'))
  FROM CAST(pgquorum_internal.coordinator_state() AS jsonb) own
$$;

-- Their writers must agree on the groups. A schema change takes its table first too.
CREATE FUNCTION pgquorum_internal.lock_reference_tables(mode text) RETURNS void
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  FOR round IN 1 .. 2 LOOP
    EXECUTE coalesce((SELECT 'LOCK TABLE ' || string_agg(relid::regclass::text, ', ' ORDER BY relid) || ' IN ' || mode || ' MODE'
                      FROM pgquorum_internal.shard_table WHERE key = 0), '');
    PERFORM pgquorum_internal.lock_layout();
  END LOOP;
END
$$;

CREATE FUNCTION system.add_shard_group(name text, conninfo text, accept_loss boolean DEFAULT false, dry_run boolean DEFAULT false)
RETURNS void SECURITY DEFINER LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  g pgquorum_internal.shard_group;
  t pgquorum_internal.shard_table;
  facts jsonb;
  source integer;
  copied bigint;
BEGIN
  PERFORM pgquorum_internal.coordinator_state();
  g := ROW(NULL, true, name, NULL, pgquorum_internal.normal_conninfo(conninfo), '', '', '{}', NULL);
  IF name IS NULL OR name !~ '^[A-Za-z0-9][A-Za-z0-9_.-]{0,62}$' THEN
    RAISE invalid_name USING MESSAGE = 'invalid name of a shard group', HINT = 'Use up to 63 letters, digits, "_", "." and "-".';
  END IF;
  facts := pgquorum_internal.inspect_group(g);
  PERFORM pgquorum_internal.lock_reference_tables('EXCLUSIVE');
  g.id := (SELECT min(n) FROM generate_series(0, 63) n WHERE n NOT IN (SELECT id FROM pgquorum_internal.shard_group));
  IF EXISTS (SELECT FROM pgquorum_internal.shard_group s WHERE s.name = g.name) THEN
    RAISE duplicate_object USING MESSAGE = format('shard group "%s" exists already', name);
  ELSIF g.id IS NULL THEN
    RAISE program_limit_exceeded USING MESSAGE = 'a database can have at most 64 shard groups';
  ELSIF 'true' IN (facts -> 'asynchronous', pgquorum_internal.shard_facts() -> 'asynchronous') AND accept_loss IS NOT TRUE THEN
    RAISE object_not_in_prerequisite_state USING MESSAGE = 'the coordinator or the shard group replicates asynchronously',
      DETAIL = 'Its failover can lose a part of a committed transaction.', HINT = 'Use quorum commit, or pass accept_loss => true.';
  ELSIF dry_run THEN
    RETURN;
  END IF;
  facts := pgquorum_internal.inspect_group(g);  -- another session may have added it meanwhile
  g.key := pgquorum_internal.bind_group(g);
  -- No resolver knows the branch of an earlier attempt that did not commit.
  PERFORM pgquorum_internal.ask_group_alone(g, format('ROLLBACK PREPARED %L', branch))
  FROM string_to_table(pgquorum_internal.ask_group_alone(g, 'SELECT pgquorum_internal.shard_branches()'), ' ') branch;
  source := (SELECT id FROM pgquorum_internal.shard_group WHERE active ORDER BY pgquorum_internal.group_status(id) = 'unavailable', id LIMIT 1);
  INSERT INTO pgquorum_internal.shard_group SELECT g.*;
  PERFORM pgquorum_internal.mark_database(true);
  PERFORM pgquorum_internal.record_shard_facts(g.id, facts), pgquorum_internal.forget_commit_position(g.id),
          pgquorum_internal.reset_group(g.id, true);
  PERFORM pgquorum_internal.require_shared_extensions(g);
  PERFORM pgquorum_internal.at_group(g.id, 'SELECT pgquorum_internal.shard_create_chunk(-1)');
  FOR t IN SELECT * FROM pgquorum_internal.shard_table WHERE key = 0 LOOP
    RAISE NOTICE 'copying reference table %', t.relid::regclass;
    PERFORM pgquorum_internal.define_at(g.id, '{-1}', pgquorum_internal.chunk_name(t), NULL, t.definition);
    copied := 0;
    WHILE copied < 4294967295 LOOP
      copied := pgquorum_internal.copy_batch(source, g.id, -1, pgquorum_internal.chunk_name(t), copied, true) -> 'next';
    END LOOP;
  END LOOP;
  PERFORM pgquorum_internal.check_copy(-1, source, g.id);
  PERFORM pgquorum_internal.audit_shard_command('add_shard_group', name, 'name=' || name, 'hosts=' || (facts ->> 'hosts'),
                                                'ports=' || (facts ->> 'ports'), 'accept_loss=' || accept_loss::text);
END
$$;
COMMENT ON FUNCTION system.add_shard_group(text, text, boolean, boolean) IS
  'makes a database of a cluster a shard group of this one, and copies the reference tables to it; it gets chunks by system.rebalance_data()';

-- For system.add_node(): with the database and the login of the first group, or else of this session.
CREATE FUNCTION pgquorum_internal.add_shard_node(node text, address text, dry_run boolean) RETURNS text
LANGUAGE sql SET search_path = pg_catalog, pg_temp AS $$
  SELECT system.add_shard_group(node, concat_ws(' ', (SELECT conninfo FROM pgquorum_internal.shard_group ORDER BY id LIMIT 1),
    (SELECT format($f$dbname='%s' user='%s'$f$, regexp_replace(current_database(), '[\\'']', '\\\&', 'g'),
                   regexp_replace(session_user, '[\\'']', '\\\&', 'g')) WHERE NOT EXISTS (SELECT FROM pgquorum_internal.shard_group)))
    || $f$ hostaddr='' host=$f$ || part[1] || ' port=' || part[2], dry_run => dry_run)
  FROM regexp_match(address, '^\[?([\w.:-]+)\]?:(\d+)$') part;
  SELECT format('SELECT system.rebalance_data(to_node => %L)', node);
$$;

-- Whether the database at the group's address is the one that this coordinator has bound.
CREATE FUNCTION pgquorum_internal.original_group_answers(g pgquorum_internal.shard_group) RETURNS boolean
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  RETURN pgquorum_internal.ask_group_alone(g, 'SELECT pgquorum_internal.shard_facts()', 5000)::jsonb
         @> jsonb_build_object('key', g.key, 'is_copy', false, 'coordinator', pgquorum_internal.coordinator_state()::jsonb -> 'id');
EXCEPTION WHEN connection_exception OR cannot_connect_now THEN
  RETURN false;
END
$$;

CREATE FUNCTION system.alter_shard_group(name text, conninfo text, force boolean) RETURNS void SECURITY DEFINER
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  g pgquorum_internal.shard_group := pgquorum_internal.find_group(name);
  facts jsonb;
BEGIN
  PERFORM pgquorum_internal.lock_layout();
  SELECT pgquorum_internal.normal_conninfo(conninfo), '' INTO g.conninfo, g.hosts;
  facts := pgquorum_internal.inspect_group(g);
  IF facts -> 'is_copy' = 'true' THEN
    IF force IS NOT TRUE AND pgquorum_internal.original_group_answers(pgquorum_internal.find_group(name)) THEN
      RAISE object_in_use USING MESSAGE = format('the database is a copy of shard group "%s"', name),
        DETAIL = 'The original still answers at its address.', HINT = 'Stop the original, or pass force => true.';
    END IF;
    PERFORM pgquorum_internal.withdraw_version(pgquorum_internal.find_group(name));
    RAISE NOTICE 'the database is a copy of shard group "%"', name USING HINT = 'It serves after system.adopt_shard_groups().';
  END IF;
  PERFORM pgquorum_internal.record_shard_facts(g.id, facts), pgquorum_internal.reset_group(g.id, false);
  UPDATE pgquorum_internal.shard_group SET conninfo = g.conninfo WHERE id = g.id;
  PERFORM pgquorum_internal.audit_shard_command('alter_shard_group', name, 'name=' || name, 'hosts=' || (facts ->> 'hosts'),
                                                'ports=' || (facts ->> 'ports'), 'force=' || force::text);
END
$$;
COMMENT ON FUNCTION system.alter_shard_group(text, text, boolean) IS 'with force, also to a copy of a group that still answers';

CREATE FUNCTION system.alter_shard_group(name text, conninfo text) RETURNS void SECURITY DEFINER
LANGUAGE sql SET search_path = pg_catalog, pg_temp AS $$ SELECT system.alter_shard_group(name, conninfo, false) $$;
COMMENT ON FUNCTION system.alter_shard_group(text, text) IS 'changes the address or the password of a shard group';

CREATE FUNCTION pgquorum_internal.forget_group(g pgquorum_internal.shard_group) RETURNS void
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  DELETE FROM pgquorum_internal.shard_group WHERE id = g.id;
  DELETE FROM pgquorum_internal.shard_contact WHERE key = g.key;
  UPDATE pgquorum_internal.shard_decision SET groups = groups & ~(1::bigint << g.id) WHERE groups & (1::bigint << g.id) <> 0;
  UPDATE pgquorum_internal.shard_move SET staged = staged AND target <> g.name, capturing = capturing AND source <> g.name;
  UPDATE pgquorum_internal.shard_residency SET groups = array_remove(groups, g.name) WHERE g.name = ANY (groups);
END
$$;

-- The mover empties and forgets it, once the resolver has ended its branches.
CREATE FUNCTION system.remove_shard_group(name text, force boolean DEFAULT false) RETURNS void SECURITY DEFINER
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  g CONSTANT pgquorum_internal.shard_group := pgquorum_internal.find_group(name);
  is_lost CONSTANT boolean := CASE WHEN force AND EXISTS (SELECT FROM pgquorum_internal.tables_needing(g))
                                   THEN pgquorum_internal.is_unreachable(g) ELSE false END;
  lost_chunks integer[];
  set_aside jsonb;
BEGIN
  PERFORM pgquorum_internal.withdraw_version(g);
  -- Other groups that are unavailable cannot revoke their catalog versions, and need not: nothing changes for their chunks.
  WITH versions AS (DELETE FROM pgquorum_internal.shard_catalog_version
                    WHERE force AND pgquorum_internal.group_status(group_id) = 'unavailable' RETURNING *)
  SELECT jsonb_agg(versions) INTO set_aside FROM versions;
  PERFORM pgquorum_internal.lock_reference_tables('ACCESS EXCLUSIVE');
  IF EXISTS (SELECT FROM pgquorum_internal.shard_move WHERE status IN ('pending', 'moving') AND chunk IS NOT NULL) THEN
    RAISE object_in_use USING MESSAGE = 'chunks are moving', HINT = 'Wait for system.rebalancing_status, or call system.cancel_rebalancing().';
  ELSIF EXISTS (SELECT FROM pgquorum_internal.tables_needing(g)) THEN
    IF NOT is_lost OR pgquorum_internal.group_status(g.id) <> 'unavailable' THEN
      RAISE object_in_use USING MESSAGE = format('shard group "%s" holds rows', name),
        HINT = format('Empty it with system.drain_shard_group(%L), or undistribute the tables. '
                      'If it is unavailable for good, force => true gives up its rows.', name);
    END IF;
    lost_chunks := pgquorum_internal.give_up_rows(g);
  END IF;
  DELETE FROM pgquorum_internal.shard_chunk WHERE group_id = g.id;  -- which no table uses
  UPDATE pgquorum_internal.shard_group SET active = false WHERE id = g.id;
  IF force THEN
    PERFORM pgquorum_internal.forget_group(g);
  END IF;
  INSERT INTO pgquorum_internal.shard_catalog_version
  SELECT * FROM jsonb_populate_recordset(NULL::pgquorum_internal.shard_catalog_version, set_aside);
  PERFORM pgquorum_internal.audit_shard_command('remove_shard_group', name, 'name=' || name, 'force=' || force::text,
                                                'lost_chunks=' || lost_chunks::text);
END
$$;
COMMENT ON FUNCTION system.remove_shard_group(text, boolean) IS
  'removes a shard group that holds no chunks; with force, at once and without cleaning its database, and also one that cannot be reached, whose rows are then lost';

CREATE VIEW system.shard_groups AS
SELECT name AS shard_group, CASE WHEN active THEN pgquorum_internal.group_status(id) ELSE 'leaving' END AS status,
       coalesce(chunks, 0) AS chunks, primary_node, nodes, hosts, ports,
       CASE pgquorum_internal.group_status(id) WHEN 'unavailable' THEN coalesce(refusal, 'it does not answer')
                                               WHEN 'resolving' THEN pgquorum_internal.pending_check(id) END AS reason
FROM pgquorum_internal.shard_group LEFT JOIN pgquorum_internal.shard_contact USING (key)
LEFT JOIN (SELECT group_id, count(*) AS chunks FROM pgquorum_internal.shard_chunk GROUP BY 1) counts ON group_id = id;
COMMENT ON VIEW system.shard_groups IS 'the shard groups of this database; their members are read every 10 seconds';
COMMENT ON COLUMN system.shard_groups.status IS
  'available, unavailable, resolving (it has yet to finish a commit, or to be checked after a restart), leaving, or unknown (on a standby, or without a resolver)';
COMMENT ON COLUMN system.shard_groups.reason IS 'why it is unavailable: its refusal, or the error of the connection; or what its check after a restart waits for';

REVOKE ALL ON FUNCTION pgquorum_internal.find_group, pgquorum_internal.ask_group_alone, pgquorum_internal.inspect_group,
  pgquorum_internal.record_shard_facts, pgquorum_internal.bind_group, pgquorum_internal.lock_reference_tables,
  pgquorum_internal.add_shard_node, pgquorum_internal.forget_group FROM PUBLIC;
GRANT EXECUTE ON FUNCTION pgquorum_internal.group_status, pgquorum_internal.pending_check TO pgquorum_monitor;
REVOKE ALL ON FUNCTION system.add_shard_group(text, text, boolean, boolean), system.alter_shard_group(text, text),
  system.adopt_shard_groups(), system.remove_shard_group(text, boolean) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION system.add_shard_group(text, text, boolean, boolean), system.alter_shard_group(text, text),
  system.adopt_shard_groups(), system.remove_shard_group(text, boolean) TO pgquorum_admin;
REVOKE ALL ON FUNCTION pgquorum_internal.record_shard_contact, pgquorum_internal.original_group_answers,
  system.alter_shard_group(text, text, boolean) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION system.alter_shard_group(text, text, boolean) TO pgquorum_admin;
REVOKE ALL ON system.shard_groups FROM PUBLIC;
GRANT SELECT ON system.shard_groups TO pgquorum_monitor;
