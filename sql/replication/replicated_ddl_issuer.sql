-- Multi-master: a schema change at the site where it is issued (docs/design/0033-migrations.md). extension/replication/schema_change.cpp
-- calls begin_schema_change(), runs the statement and calls end_schema_change(); finish_schema_change() precedes the commit.

-- Tables that the running transaction has quiesced: locked against writers at all sites, with none of their changes in transit.
-- Its rows never commit, and are rolled back with savepoints as the locks are.
CREATE TABLE pgquorum_internal.ddl_table (
  relation oid PRIMARY KEY,
  sent_before bigint NOT NULL DEFAULT 0, -- the branches have what earlier commands have written
  sent_parts jsonb,                      -- parts_now() at that time; NULL: the whole table has to be sent
  has_rows boolean NOT NULL DEFAULT false, -- the transaction has written some
  sent_changes bytea NOT NULL DEFAULT '' -- those from sent_before on that the branches have too, as a statement was still running
);

CREATE FUNCTION pgquorum_internal.note_schema_change() RETURNS void
LANGUAGE c VOLATILE PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgquorum_note_schema_change';
CREATE FUNCTION pgquorum_internal.next_command() RETURNS bigint
LANGUAGE c VOLATILE PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgquorum_next_command';
CREATE FUNCTION pgquorum_internal.has_new_files(target regclass) RETURNS boolean
LANGUAGE c VOLATILE STRICT PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgquorum_has_new_files';
CREATE FUNCTION pgquorum_internal.is_new_relation(target regclass) RETURNS boolean
LANGUAGE c VOLATILE STRICT PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgquorum_is_new_relation';
CREATE FUNCTION pgquorum_internal.written_tables() RETURNS oid[]
LANGUAGE c VOLATILE PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgquorum_written_tables';
CREATE FUNCTION pgquorum_internal.has_changed_schema() RETURNS boolean
LANGUAGE c VOLATILE PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgquorum_has_changed_schema';
-- Whether all other sites have this release's functions. A transaction asks them once, through its branches if it has some.
CREATE FUNCTION pgquorum_internal.all_sites_are_current() RETURNS boolean
LANGUAGE c VOLATILE PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgquorum_all_sites_are_current';
CREATE FUNCTION pgquorum_internal.is_in_use(target regclass) RETURNS boolean
LANGUAGE c VOLATILE STRICT PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgquorum_is_in_use';
CREATE FUNCTION pgquorum_internal.run_outside_transaction(conninfo text, setup text, statement text) RETURNS void
LANGUAGE c VOLATILE STRICT PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgquorum_run_outside_transaction';

-- Replicated tables that depend, at any remove, on some objects: pairs of a catalog and an OID.
CREATE FUNCTION pgquorum_internal.dependent_tables(objects oid[]) RETURNS SETOF oid
LANGUAGE plpgsql STABLE SET search_path = pg_catalog, pg_temp SET jit = off AS $$
BEGIN
  RETURN QUERY
  WITH RECURSIVE dependent(catalog, object) AS (
    SELECT objects[i], objects[i + 1] FROM generate_series(1, cardinality(objects), 2) i
    UNION SELECT d.* FROM dependent, LATERAL (
      SELECT classid, objid FROM pg_depend WHERE refclassid = catalog AND refobjid = object
      UNION ALL SELECT 'pg_type'::regclass::oid, reltype FROM pg_class  -- a composite type does not depend on its attributes
      WHERE catalog = 'pg_class'::regclass AND oid = object AND relkind = 'c' OFFSET 0) d)
  SELECT DISTINCT root
  FROM dependent,
       LATERAL (SELECT object WHERE catalog = 'pg_class'::regclass
                UNION ALL SELECT refobjid FROM pg_depend  -- its default, trigger, index
                WHERE classid = catalog AND objid = object AND refclassid = 'pg_class'::regclass AND deptype = 'a' OFFSET 0) t(part),
       coalesce(pg_partition_root(part)::oid, part) root
  WHERE EXISTS (SELECT FROM pgquorum_internal.replicated_table WHERE relation = root OFFSET 0);
END
$$;

-- Replicated tables at either end of the foreign keys of these.
CREATE FUNCTION pgquorum_internal.referencing_or_referenced(tables oid[]) RETURNS SETOF oid
LANGUAGE plpgsql STABLE SET search_path = pg_catalog, pg_temp SET enable_seqscan = off SET jit = off AS $$
BEGIN
  RETURN QUERY SELECT DISTINCT t
  FROM pg_depend d, LATERAL (SELECT unnest(ARRAY[conrelid, confrelid]) FROM pg_constraint WHERE oid = d.objid AND contype = 'f') ends(t)
  WHERE d.refclassid = 'pg_class'::regclass AND d.refobjid = ANY (tables) AND d.classid = 'pg_constraint'::regclass
    AND EXISTS (SELECT FROM pgquorum_internal.replicated_table WHERE relation = t OFFSET 0);
END
$$;

CREATE FUNCTION pgquorum_internal.table_names(tables oid[]) RETURNS text[]
LANGUAGE plpgsql STABLE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  RETURN ARRAY(SELECT DISTINCT t::regclass::text FROM unnest(tables) t ORDER BY 1);
END
$$;

-- Runs a query here and in all branches, and returns the answers, this site's first.
CREATE FUNCTION pgquorum_internal.run_everywhere(query text) RETURNS text[]
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  own text;
BEGIN
  EXECUTE query INTO own;
  RETURN own || pgquorum_internal.run_in_branches(query);
END
$$;

-- ---- quiescing -----------------------------------------------------------------------------------------------

CREATE FUNCTION pgquorum_internal.ddl_lock_timeout() RETURNS text
LANGUAGE plpgsql STABLE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  RETURN coalesce(nullif(current_setting('lock_timeout'), '0'), '30s');
END
$$;

-- all_have_applied() through the branches, which spares a second connection to each site.
CREATE FUNCTION pgquorum_internal.all_have_caught_up(timeout interval) RETURNS boolean
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  IF NOT pgquorum_internal.all_sites_are_current() THEN
    RETURN pgquorum_internal.all_have_applied(timeout);
  ELSIF NOT pgquorum_internal.others_have_caught_up(timeout) THEN
    RETURN false;
  END IF;
  RETURN 't' = ALL (pgquorum_internal.run_in_branches(format('SELECT pgquorum_internal.others_have_caught_up(''%s s'')', extract(epoch FROM timeout))))
         AND NOT EXISTS (SELECT FROM pgquorum_internal.departed_site WHERE awaited_site_ids <> '{}');
END
$$;

-- The lock also stops apply workers. If one of them still has a change of the table, the sites cannot catch up, and the lock is
-- released for another attempt. From the second on, writers pause after their commits so that it can succeed under load.
CREATE FUNCTION pgquorum_internal.lock_when_applied(exclusive oid[], blocked oid[]) RETURNS void
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  deadline timestamptz := clock_timestamp() + interval '30 seconds';
  wait interval := '250 milliseconds';
  paused boolean := false;
  started timestamptz;
BEGIN
  LOOP
    BEGIN
      PERFORM pgquorum_internal.run_everywhere(format('SELECT pgquorum_internal.lock_tables(%L, %L, %L)',
        pgquorum_internal.table_names(exclusive), pgquorum_internal.table_names(blocked), pgquorum_internal.ddl_lock_timeout()));
      EXIT WHEN pgquorum_internal.all_have_caught_up(wait);
      RAISE object_in_use;
    EXCEPTION WHEN object_in_use OR deadlock_detected THEN
      IF clock_timestamp() > deadline THEN
        RAISE EXCEPTION 'could not wait for the changes of other sites to %',
          array_to_string(pgquorum_internal.table_names(exclusive || blocked), ', ') USING ERRCODE = '40001',
          DETAIL = 'The sites are lagging, or a change waits for a lock that this transaction holds.',
          HINT = 'Try the transaction again. If it fails again, begin it with its schema changes.';
      END IF;
    END;
    paused := true;
    started := clock_timestamp();
    PERFORM pgquorum_internal.run_everywhere('SELECT pgquorum_internal.pause_writers(2000)');
    PERFORM pgquorum_internal.all_have_caught_up('2 seconds');
    wait := least(greatest(wait * 1.25, 2 * (clock_timestamp() - started)), '3 seconds');
  END LOOP;
  IF paused THEN
    PERFORM pgquorum_internal.run_everywhere('SELECT pgquorum_internal.pause_writers(0)');
  END IF;
END
$$;

CREATE FUNCTION pgquorum_internal.parts_now(target oid) RETURNS jsonb
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  RETURN (SELECT coalesce(jsonb_object_agg(part, jsonb_build_array(file, writes)), '{}') FROM pgquorum_internal.part_states() WHERE relation = target);
END
$$;

-- Quiesces these tables and those that the transaction has written.
CREATE FUNCTION pgquorum_internal.quiesce_tables(exclusive oid[], blocked oid[]) RETURNS void
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  written oid[] := pgquorum_internal.written_tables();
  wanted oid[];
  unlisted oid[];
BEGIN
  SELECT array_agg(DISTINCT t) FILTER (WHERE listed), array_agg(t) FILTER (WHERE NOT listed) INTO wanted, unlisted
  FROM unnest(exclusive || blocked || written) t,
       LATERAL (SELECT t <> ALL (written) OR EXISTS (SELECT FROM pgquorum_internal.replicated_table WHERE relation = t OFFSET 0)) l(listed)
  WHERE NOT EXISTS (SELECT FROM pgquorum_internal.ddl_table WHERE relation = t OFFSET 0);
  -- A transaction can write a table that its snapshot does not show in the catalogs.
  IF unlisted <> '{}' AND current_setting('transaction_isolation') <> 'read committed' THEN
    RAISE EXCEPTION 'could not serialize access because table "%" became replicated after the transaction began', unlisted[1]::regclass
      USING ERRCODE = '40001', HINT = 'Try the transaction again.';
  END IF;
  IF wanted <> '{}' THEN
    PERFORM pgquorum_internal.lock_when_applied(exclusive, wanted);
    INSERT INTO pgquorum_internal.ddl_table (relation, sent_parts)
    SELECT t, CASE WHEN t <> ALL (written) THEN '{}' WHEN NOT pgquorum_internal.has_new_files(t) THEN '{"unsent": true}' END::jsonb
    FROM unnest(wanted) t;
  END IF;
END
$$;

-- Before a statement writes a table that the transaction has not locked yet (extension/replication/schema_change.h).
CREATE FUNCTION pgquorum_internal.before_write() RETURNS void
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp
SET plan_cache_mode = force_generic_plan SET jit = off AS $$
BEGIN
  -- A table that the snapshot does not show is left to the next statement or the commit, which fails.
  PERFORM pgquorum_internal.quiesce_tables('{}', '{}')
  WHERE pgquorum_internal.has_changed_schema() AND (current_setting('transaction_isolation') = 'read committed'
    OR pgquorum_internal.written_tables() <@ ARRAY(SELECT relation FROM pgquorum_internal.replicated_table));
END
$$;

-- ---- statements ----------------------------------------------------------------------------------------------

-- Whether the session has a parameter of that name which no library defines.
CREATE FUNCTION pgquorum_internal.is_custom_setting(name text) RETURNS boolean
LANGUAGE c STABLE STRICT PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgquorum_is_custom_setting';

-- What the other sites need to run a statement as it runs here. Custom parameters may hold secrets, so only those that it names are sent.
CREATE FUNCTION pgquorum_internal.describe_change(statement text, role text, search_path text, target oid) RETURNS jsonb
LANGUAGE plpgsql STABLE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  RETURN (SELECT jsonb_build_object('statement', statement, 'role', role, 'table', nullif(target, 0)::regclass::text,
            'transaction_start', now(), 'statement_start', statement_timestamp(),
            'settings', jsonb_object_agg(name, current_setting(name)) || jsonb_build_object('search_path', search_path))
          FROM unnest(pgquorum_internal.statement_settings() || ARRAY(
            SELECT literal FROM string_to_table(statement, '''') literal WHERE pgquorum_internal.is_custom_setting(literal))) name);
END
$$;

-- The statement's place in the history. The first of a transaction waits for its turn.
CREATE FUNCTION pgquorum_internal.place_in_history(g pgquorum_internal.replication_group) RETURNS jsonb
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  own_id xid8 := pg_current_xact_id();
  last pgquorum_internal.ddl_history;
BEGIN
  SELECT * INTO last FROM pgquorum_internal.ddl_history WHERE statement_number > 0 ORDER BY epoch DESC, statement_number DESC LIMIT 1;
  IF (last.site_id, last.transaction) IS DISTINCT FROM (g.site_id, own_id) THEN
    last.statement_number := 0;
    IF pgquorum_internal.has_branches() THEN
      last.epoch := pgquorum_internal.begin_ddl_transaction(g);
    ELSE
      PERFORM pgquorum_internal.take_ddl_turn();
      last.epoch := (SELECT coalesce(max(epoch), 0) + 1 FROM pgquorum_internal.ddl_history);
    END IF;
  END IF;
  RETURN jsonb_build_object('epoch', last.epoch, 'number', last.statement_number + 1, 'site', g.site_id, 'transaction', own_id::text);
END
$$;

-- Keeps a password out of the server logs. Other sites allow that only to superuser connections.
CREATE FUNCTION pgquorum_internal.hide_password(in_branches boolean) RETURNS void
LANGUAGE sql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
  SELECT pgquorum_internal.hide_statement(), set_config('log_error_verbosity', 'terse', true);
  SELECT pgquorum_internal.run_in_branches($q$
    SELECT set_config('log_statement', 'none', true), set_config('log_min_error_statement', 'panic', true),
           set_config('log_min_duration_statement', '-1', true), set_config('log_error_verbosity', 'terse', true)$q$)
  WHERE in_branches;
$$;

-- `kind` and the arguments after it are described in extension/replication/schema_change.h and ddl_scope.h. Returns what
-- end_schema_change() needs.
CREATE FUNCTION pgquorum_internal.begin_schema_change(statement text, role text, search_path text, target oid, kind text,
  exclusive oid[], blocked oid[], locks_references boolean, objects oid[], attached oid) RETURNS jsonb
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp
SET plan_cache_mode = force_generic_plan SET jit = off AS $$
DECLARE
  g pgquorum_internal.replication_group := (SELECT r FROM pgquorum_internal.replication_group r);
  has_password boolean := kind = 'any' AND statement <> pgquorum_internal.without_password(statement);
  tables oid[] := exclusive || blocked || ARRAY(SELECT pgquorum_internal.dependent_tables(objects) WHERE objects <> '{}')
                  || ARRAY(SELECT relation FROM pgquorum_internal.replicated_table WHERE kind = 'any');
  change jsonb := pgquorum_internal.describe_change(statement, role, search_path, target);
BEGIN
  PERFORM pgquorum_internal.hide_password(false) WHERE has_password;
  PERFORM pgquorum_internal.require_own_identity(), pgquorum_internal.open_branches_once(g);
  IF NOT pgquorum_internal.all_sites_are_current()
     AND 'f' = ANY (pgquorum_internal.run_in_branches($q$SELECT to_regproc('pgquorum_internal.run_schema_change') IS NOT NULL$q$)) THEN
    IF kind = 'object' THEN
      RAISE EXCEPTION 'this statement cannot be replicated to a site of release 0.1.0' USING ERRCODE = '0A000',
        HINT = 'Upgrade every site and run ALTER EXTENSION pgquorum UPDATE there, or use system.replicate_ddl().';
    END IF;
    RETURN jsonb_build_object('for_old_sites', pgquorum_internal.begin_ddl(nullif(target, 0), statement, role, search_path));
  END IF;
  PERFORM pgquorum_internal.hide_password(true) WHERE has_password;
  change := change || pgquorum_internal.place_in_history(g)
            || jsonb_build_object('tables', pgquorum_internal.table_names(tables), 'attached', nullif(attached, 0)::regclass::text,
                                  'all_current', pgquorum_internal.all_sites_are_current());
  change := jsonb_set(change, '{settings,lock_timeout}', to_jsonb(pgquorum_internal.ddl_lock_timeout()));
  PERFORM pgquorum_internal.note_schema_change();
  PERFORM pgquorum_internal.quiesce_tables(exclusive, tables || ARRAY(
    SELECT pgquorum_internal.referencing_or_referenced(tables) WHERE locks_references));
  PERFORM pgquorum_internal.keep_references_cleared(tables);
  PERFORM pgquorum_internal.send_pending_rows(false);
  RETURN jsonb_build_object('change', change, 'before', pgquorum_internal.before_statement(change),
                            'in_use', EXISTS (SELECT FROM unnest(tables) t WHERE pgquorum_internal.is_in_use(t)));
END
$$;

-- Runs the statement, or `remote` in its place, at the other sites, and makes their rows equal to this site's.
CREATE FUNCTION pgquorum_internal.end_schema_change(begun jsonb, remote text) RETURNS void
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp
SET plan_cache_mode = force_generic_plan SET jit = off AS $$
DECLARE
  change jsonb := begun -> 'change';
  reports jsonb[];
  t record;
BEGIN
  IF change IS NULL THEN
    PERFORM pgquorum_internal.end_ddl((begun ->> 'for_old_sites')::jsonb);
    RETURN;
  END IF;
  reports := ARRAY[pgquorum_internal.after_statement(change, begun -> 'before')];
  reports := reports || pgquorum_internal.run_in_branches(format('SELECT pgquorum_internal.run_schema_change(%L, %L)', change,
                                                                 coalesce(remote, change ->> 'statement')))::jsonb[];
  PERFORM pgquorum_internal.note_enrolled(key::regclass, (value ->> 'detached')::boolean, begun)
  FROM jsonb_each(reports[1]) WHERE (value ->> 'created')::boolean;
  IF change ->> 'attached' IS NOT NULL THEN  -- its rows have been sent under its own name
    PERFORM pgquorum_internal.note_sent((change ->> 'table')::regclass);
  END IF;
  -- Which names need quotes depends on a site's settings and major version.
  FOR t IN SELECT coalesce(to_regclass(key)::text, key) AS name, array_remove(array_agg(DISTINCT value ->> 'signature'), NULL) AS signatures,
                  bool_or((value ->> 'created')::boolean) AND count(*) < cardinality(reports) AS is_missing,
                  bool_or((value ->> 'reset')::boolean) OR count(DISTINCT value -> 'filled') > 1 AS may_differ
           FROM unnest(reports) report, jsonb_each(report) GROUP BY 1 LOOP
    IF cardinality(t.signatures) > 1 OR t.is_missing THEN
      RAISE EXCEPTION 'the statement would make table "%" differ between sites', t.name USING ERRCODE = '0A000',
        DETAIL = CASE WHEN t.is_missing THEN 'Some sites have a table of that name that is not replicated.'
                      ELSE format('One site has: %s. Another has: %s.', t.signatures[1], t.signatures[2]) END,
        HINT = 'SET pgquorum.replicate_ddl = off, and remove the difference at the site that has it.';
    ELSIF t.may_differ THEN
      PERFORM pgquorum_internal.quiesce_tables('{}', ARRAY[t.name::regclass::oid]), pgquorum_internal.send_table(t.name::regclass, true);
    END IF;
  END LOOP;
END
$$;

-- Returns whether the branches have been given rows.
CREATE FUNCTION pgquorum_internal.finish_schema_change() RETURNS boolean
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp
SET plan_cache_mode = force_generic_plan SET jit = off AS $$
DECLARE
  raise_to constant text := 'SELECT pgquorum_internal.raise_sequences(%L)';
  with_rows boolean;
BEGIN
  PERFORM pgquorum_internal.quiesce_tables('{}', '{}'), pgquorum_internal.send_pending_rows(true);
  -- The transaction may have called setval() here, or filled a new column from the sequence. close_sequences() has positioned the new
  -- ones that have a reserve.
  IF EXISTS (SELECT FROM pgquorum_internal.changed_sequences() s
             WHERE NOT pgquorum_internal.is_new_relation(s)
                OR (SELECT reserved_below FROM pgquorum_internal.replicated_sequence WHERE sequence = s) IS NULL) THEN
    PERFORM pgquorum_internal.run_everywhere(format(raise_to, jsonb_object_agg(key, floor)))
    FROM (SELECT key, max(value::bigint) AS floor
          FROM unnest(pgquorum_internal.run_everywhere(format(raise_to, '{}'))) site, jsonb_each_text(site::jsonb) GROUP BY key) f;
  END IF;
  WITH ended AS (DELETE FROM pgquorum_internal.ddl_table RETURNING has_rows) SELECT bool_or(has_rows) INTO with_rows FROM ended;
  RETURN with_rows IS TRUE;
END
$$;

-- ---- statements that the other sites run in another form -----------------------------------------------------

-- For a table that CREATE TABLE AS has made. Its query may use parameters, temporary tables or volatile functions.
CREATE FUNCTION pgquorum_internal.create_table_statement(target regclass) RETURNS text
LANGUAGE sql STABLE SET search_path = pg_catalog, pg_temp SET quote_all_identifiers = on AS $$
  SELECT format('CREATE %s %s (%s) USING %I%s', CASE relpersistence WHEN 'u' THEN 'UNLOGGED TABLE' ELSE 'TABLE' END, target,
                (SELECT string_agg(format('%I %s%s', attname, format_type(atttypid, atttypmod),
                                          ' COLLATE ' || nullif(attcollation, t.typcollation)::regcollation::text), ', ' ORDER BY attnum)
                 FROM pg_attribute JOIN pg_type t ON t.oid = atttypid WHERE attrelid = target AND attnum > 0), amname,
                (SELECT ' WITH (' || string_agg(format('%I = %L', option_name, option_value), ', ') || ')'
                 FROM pg_options_to_table(c.reloptions)))
  FROM pg_class c JOIN pg_am a ON a.oid = c.relam WHERE c.oid = target
$$;

-- Before an index is created or dropped concurrently here: fails unless all other sites can follow.
CREATE FUNCTION pgquorum_internal.check_index_change(statement text, role text, search_path text, target oid) RETURNS void
LANGUAGE sql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
  SELECT count(pgquorum_internal.ask_site(conninfo, format('SELECT pgquorum_internal.ready_for_ddl(%L, %s), pgquorum_internal.prepare_session(%L)',
    g.name, g.site_id, pgquorum_internal.describe_change(statement, role, search_path, target))))
  FROM pgquorum_internal.replication_site, pgquorum_internal.replication_group g
$$;

CREATE FUNCTION pgquorum_internal.finish_index_change(statement text, role text, search_path text, target oid, remote text) RETURNS void
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  g pgquorum_internal.replication_group := (SELECT r FROM pgquorum_internal.replication_group r);
  change jsonb := pgquorum_internal.describe_change(statement, role, search_path, target);
  site record;
BEGIN
  FOR site IN SELECT site_id, conninfo FROM pgquorum_internal.replication_site ORDER BY site_id LOOP
    BEGIN
      PERFORM pgquorum_internal.run_outside_transaction(site.conninfo, format('SELECT pgquorum_internal.prepare_session(%L)', change), remote);
    EXCEPTION WHEN OTHERS THEN
      RAISE EXCEPTION 'the index was changed here, but not at site % and those after it', site.site_id USING ERRCODE = SQLSTATE,
        DETAIL = SQLERRM, HINT = 'Run DROP INDEX CONCURRENTLY at a site that has the index. Then create it again if you need it.';
    END;
  END LOOP;
  PERFORM pgquorum_internal.open_branches_once(g);
  PERFORM pgquorum_internal.run_everywhere(format('SELECT pgquorum_internal.record_statement(%L)',
                                                  change || pgquorum_internal.place_in_history(g)));
END
$$;

REVOKE ALL ON FUNCTION pgquorum_internal.note_schema_change(), pgquorum_internal.next_command(), pgquorum_internal.has_new_files(regclass),
  pgquorum_internal.is_in_use(regclass), pgquorum_internal.run_outside_transaction(text, text, text),
  pgquorum_internal.dependent_tables(oid[]), pgquorum_internal.table_names(oid[]), pgquorum_internal.run_everywhere(text),
  pgquorum_internal.ddl_lock_timeout(), pgquorum_internal.lock_when_applied(oid[], oid[]), pgquorum_internal.parts_now(oid),
  pgquorum_internal.quiesce_tables(oid[], oid[]), pgquorum_internal.is_new_relation(regclass), pgquorum_internal.written_tables(),
  pgquorum_internal.has_changed_schema(), pgquorum_internal.all_sites_are_current(), pgquorum_internal.before_write(),
  pgquorum_internal.all_have_caught_up(interval), pgquorum_internal.referencing_or_referenced(oid[]),
  pgquorum_internal.describe_change(text, text, text, oid), pgquorum_internal.place_in_history(pgquorum_internal.replication_group),
  pgquorum_internal.hide_password(boolean), pgquorum_internal.is_custom_setting(text),
  pgquorum_internal.begin_schema_change(text, text, text, oid, text, oid[], oid[], boolean, oid[], oid),
  pgquorum_internal.end_schema_change(jsonb, text), pgquorum_internal.finish_schema_change(),
  pgquorum_internal.create_table_statement(regclass), pgquorum_internal.check_index_change(text, text, text, oid),
  pgquorum_internal.finish_index_change(text, text, text, oid, text) FROM PUBLIC;
