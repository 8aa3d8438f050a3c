-- Multi-master: a schema change at the site where it is issued (docs/design/0033-migrations.md). extension/replication/schema_change.cpp
-- calls begin_schema_change(), runs the statement and calls end_schema_change(); finish_schema_change() precedes the commit.

-- Tables that the running transaction has quiesced: locked against writers at all sites, with none of their changes in transit.
-- Its rows never commit, and are rolled back with savepoints as the locks are.
CREATE TABLE pgquorum_internal.ddl_table (
  relation oid PRIMARY KEY,
  sent_before bigint NOT NULL DEFAULT 0, -- the branches have what earlier commands have written
  sent_parts jsonb,                      -- parts_now() at that time; NULL: the whole table has to be sent
  has_rows boolean NOT NULL DEFAULT false -- the transaction has written some
);

CREATE FUNCTION pgquorum_internal.note_schema_change() RETURNS void
LANGUAGE c VOLATILE PARALLEL UNSAFE AS '$libdir/pgquorum_replication', 'pgquorum_note_schema_change';
CREATE FUNCTION pgquorum_internal.send_rows(target regclass, since bigint) RETURNS boolean
LANGUAGE c VOLATILE PARALLEL UNSAFE AS '$libdir/pgquorum_replication', 'pgquorum_send_rows';
CREATE FUNCTION pgquorum_internal.next_command() RETURNS bigint
LANGUAGE c VOLATILE PARALLEL UNSAFE AS '$libdir/pgquorum_replication', 'pgquorum_next_command';
CREATE FUNCTION pgquorum_internal.has_new_files(target regclass) RETURNS boolean
LANGUAGE c VOLATILE STRICT PARALLEL UNSAFE AS '$libdir/pgquorum_replication', 'pgquorum_has_new_files';
CREATE FUNCTION pgquorum_internal.is_new_table(target regclass) RETURNS boolean
LANGUAGE c VOLATILE STRICT PARALLEL UNSAFE AS '$libdir/pgquorum_replication', 'pgquorum_is_new_table';
CREATE FUNCTION pgquorum_internal.has_capture_trigger(relation oid) RETURNS boolean
LANGUAGE c VOLATILE STRICT PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgquorum_has_capture_trigger';
CREATE FUNCTION pgquorum_internal.is_in_use(target regclass) RETURNS boolean
LANGUAGE c VOLATILE STRICT PARALLEL UNSAFE AS '$libdir/pgquorum_replication', 'pgquorum_is_in_use';
CREATE FUNCTION pgquorum_internal.run_outside_transaction(conninfo text, setup text, statement text) RETURNS void
LANGUAGE c VOLATILE STRICT PARALLEL UNSAFE AS '$libdir/pgquorum_replication', 'pgquorum_run_outside_transaction';

-- Replicated tables that depend, at any remove, on some objects: pairs of a catalog and an OID.
CREATE FUNCTION pgquorum_internal.dependent_tables(objects oid[]) RETURNS SETOF oid
LANGUAGE sql STABLE SET search_path = pg_catalog, pg_temp SET jit = off AS $$
  WITH RECURSIVE dependent(catalog, object) AS (
    SELECT objects[i], objects[i + 1] FROM generate_series(1, cardinality(objects), 2) i
    UNION SELECT d.classid, d.objid FROM dependent JOIN pg_depend d ON d.refclassid = catalog AND d.refobjid = object)
  SELECT DISTINCT r.relation
  FROM (SELECT object FROM dependent WHERE catalog = 'pg_class'::regclass
        UNION SELECT d.refobjid FROM dependent JOIN pg_depend d ON d.classid = catalog AND d.objid = object  -- its default, trigger, index
        WHERE d.refclassid = 'pg_class'::regclass AND d.deptype = 'a') t(relation)
       JOIN pgquorum_internal.replicated_table r ON r.relation = coalesce(pg_partition_root(t.relation), t.relation)
$$;

CREATE FUNCTION pgquorum_internal.table_names(tables oid[]) RETURNS text[]
LANGUAGE sql STABLE SET search_path = pg_catalog, pg_temp
AS $$ SELECT ARRAY(SELECT DISTINCT t::regclass::text FROM unnest(tables) t ORDER BY 1) $$;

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
LANGUAGE sql STABLE SET search_path = pg_catalog, pg_temp AS $$ SELECT coalesce(nullif(current_setting('lock_timeout'), '0'), '30s') $$;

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
      EXIT WHEN pgquorum_internal.all_have_applied(wait);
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
    PERFORM pgquorum_internal.all_have_applied('2 seconds');
    wait := least(greatest(wait * 1.25, 2 * (clock_timestamp() - started)), '3 seconds');
  END LOOP;
  IF paused THEN
    PERFORM pgquorum_internal.run_everywhere('SELECT pgquorum_internal.pause_writers(0)');
  END IF;
END
$$;

CREATE FUNCTION pgquorum_internal.parts_now(target oid) RETURNS jsonb
LANGUAGE sql VOLATILE SET search_path = pg_catalog, pg_temp
AS $$ SELECT jsonb_object_agg(part, jsonb_build_array(file, writes)) FROM pgquorum_internal.part_states() WHERE relation = target $$;

-- Quiesces these tables and those that the transaction has written.
CREATE FUNCTION pgquorum_internal.quiesce_tables(exclusive oid[], blocked oid[]) RETURNS void
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  locked oid[] := pgquorum_internal.locked_relations('RowExclusiveLock', 'AccessExclusiveLock');
  written oid[] := ARRAY(SELECT relation FROM pgquorum_internal.part_states() WHERE part = ANY (locked));
  wanted oid[] := ARRAY(SELECT unnest(exclusive || blocked || written) EXCEPT SELECT relation FROM pgquorum_internal.ddl_table);
  unseen regclass;
BEGIN
  -- A transaction can write a table that its snapshot does not show in the catalogs, and so not in part_states().
  IF current_setting('transaction_isolation') <> 'read committed' THEN
    SELECT l INTO unseen FROM unnest(locked) l
    WHERE pgquorum_internal.has_capture_trigger(l) AND l NOT IN (SELECT part FROM pgquorum_internal.part_states());
    IF FOUND THEN
      RAISE EXCEPTION 'could not serialize access because table "%" became replicated after the transaction began', unseen
        USING ERRCODE = '40001', HINT = 'Try the transaction again.';
    END IF;
  END IF;
  IF wanted <> '{}' THEN
    PERFORM pgquorum_internal.lock_when_applied(exclusive, wanted);
    INSERT INTO pgquorum_internal.ddl_table (relation, sent_parts)
    SELECT t, CASE WHEN t <> ALL (written) THEN pgquorum_internal.parts_now(t) WHEN NOT pgquorum_internal.has_new_files(t) THEN '{}' END
    FROM unnest(wanted) t;
  END IF;
END
$$;

-- ---- rows ----------------------------------------------------------------------------------------------------

-- A statement that is still running may yet write rows under its old command ID, which would not be found.
CREATE FUNCTION pgquorum_internal.note_sent(target oid) RETURNS void
LANGUAGE sql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
  UPDATE pgquorum_internal.ddl_table
  SET sent_before = pgquorum_internal.next_command(), has_rows = true,
      sent_parts = CASE WHEN NOT pgquorum_internal.is_in_use(target) THEN pgquorum_internal.parts_now(target) END
  WHERE relation = target
$$;

CREATE FUNCTION pgquorum_internal.is_equal_everywhere(target regclass) RETURNS boolean
LANGUAGE sql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
  SELECT pgquorum_internal.all_equal(pgquorum_internal.run_everywhere(format('SELECT pgquorum_internal.table_digest(%L)', target)))
$$;

-- Gives all sites the rows that this one has. `may_be_equal`: they have run the same statement, so compare before sending.
CREATE FUNCTION pgquorum_internal.send_table(target regclass, may_be_equal boolean) RETURNS void
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  PERFORM pgquorum_internal.reset_table(target::text, true);
  IF may_be_equal AND pgquorum_internal.has_branches() THEN
    may_be_equal := pgquorum_internal.is_equal_everywhere(target);
  END IF;
  PERFORM pgquorum_internal.run_in_branches(format('SELECT pgquorum_internal.reset_table(%L, %L)', target, may_be_equal));
  IF NOT may_be_equal THEN
    PERFORM pgquorum_internal.send_rows(target, NULL);
  END IF;
  PERFORM pgquorum_internal.note_sent(target);
END
$$;

-- Sends what the transaction has written since the last call. The tables of a statement that is still running wait; the server does
-- not let them be altered either.
CREATE FUNCTION pgquorum_internal.send_pending_rows(at_commit boolean) RETURNS void
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  t record;
BEGIN
  FOR t IN SELECT d.relation, d.sent_before,
                  d.sent_parts IS NULL OR bool_or((d.sent_parts -> p.part::text ->> 0)::oid <> p.file) AS replaced
           FROM pgquorum_internal.ddl_table d JOIN pgquorum_internal.part_states() p USING (relation) GROUP BY d.relation
           HAVING d.sent_parts IS DISTINCT FROM jsonb_object_agg(p.part, jsonb_build_array(p.file, p.writes))
               OR NOT current_setting('track_counts')::boolean LOOP
    CONTINUE WHEN NOT at_commit AND pgquorum_internal.is_in_use(t.relation);
    PERFORM pgquorum_internal.require_no_dead_letters(t.relation::regclass::text);
    IF t.replaced THEN
      PERFORM pgquorum_internal.send_table(t.relation, false);
    ELSIF pgquorum_internal.send_rows(t.relation, t.sent_before) THEN
      PERFORM pgquorum_internal.run_everywhere(format('SELECT pgquorum_internal.forget_displaced(%L)', t.relation::regclass))
      WHERE EXISTS (SELECT FROM pgquorum_internal.displaced_row WHERE relation = t.relation);
      PERFORM pgquorum_internal.note_sent(t.relation);
    ELSE
      PERFORM pgquorum_internal.send_table(t.relation, false);
    END IF;
  END LOOP;
END
$$;

-- For a table that a statement has made replicated. No change of it can be in transit. `begun`: of begin_schema_change().
CREATE FUNCTION pgquorum_internal.note_enrolled(target regclass, begun jsonb) RETURNS void
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  was_partition boolean := begun #> '{before,parts}' ? target::oid::text;
BEGIN
  IF NOT was_partition AND NOT pgquorum_internal.is_new_table(target) AND NOT pgquorum_internal.is_equal_everywhere(target)
     AND NOT pgquorum_internal.send_rows_made_logged(target) THEN
    RAISE EXCEPTION 'table "%" would become replicated, but has different rows at the sites', target USING ERRCODE = '55000',
      HINT = 'Empty it at all sites but one, and add it there with system.add_replicated_table() first.';
  END IF;
  -- While its former parent was in use, the rows of a detached partition were not sent.
  INSERT INTO pgquorum_internal.ddl_table (relation, sent_before, sent_parts)
  VALUES (target, pgquorum_internal.next_command(),
          CASE WHEN NOT (was_partition AND (begun ->> 'in_use')::boolean) THEN pgquorum_internal.parts_now(target) END)
  ON CONFLICT (relation) DO UPDATE SET sent_before = EXCLUDED.sent_before, sent_parts = EXCLUDED.sent_parts;
END
$$;

-- ---- statements ----------------------------------------------------------------------------------------------

-- What the other sites need to run a statement as it runs here.
CREATE FUNCTION pgquorum_internal.describe_change(statement text, role text, search_path text, target oid) RETURNS jsonb
LANGUAGE sql STABLE SET search_path = pg_catalog, pg_temp AS $$
  SELECT jsonb_build_object('statement', statement, 'role', role, 'table', nullif(target, 0)::regclass::text,
    'transaction_start', now(), 'statement_start', statement_timestamp(),
    'settings', jsonb_object_agg(name, current_setting(name)) || jsonb_build_object('search_path', search_path))
  FROM unnest(pgquorum_internal.statement_settings()) name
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
    SELECT set_config('log_statement', 'none', false), set_config('log_min_error_statement', 'panic', false),
           set_config('log_min_duration_statement', '-1', false), set_config('log_error_verbosity', 'terse', false)$q$)
  WHERE in_branches;
$$;

-- `kind` and the arguments after it are described in extension/replication/schema_change.h and ddl_scope.h. Returns what
-- end_schema_change() needs.
CREATE FUNCTION pgquorum_internal.begin_schema_change(statement text, role text, search_path text, target oid, kind text,
  exclusive oid[], blocked oid[], locks_references boolean, objects oid[], attached oid) RETURNS jsonb
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  g pgquorum_internal.replication_group := (SELECT r FROM pgquorum_internal.replication_group r);
  has_password boolean := kind = 'any' AND statement <> pgquorum_internal.without_password(statement);
  tables oid[] := exclusive || blocked || ARRAY(SELECT pgquorum_internal.dependent_tables(objects) WHERE objects <> '{}')
                  || ARRAY(SELECT relation FROM pgquorum_internal.replicated_table WHERE kind = 'any');
  change jsonb := pgquorum_internal.describe_change(statement, role, search_path, target);
BEGIN
  PERFORM pgquorum_internal.hide_password(false) WHERE has_password;
  PERFORM pgquorum_internal.require_own_identity(), pgquorum_internal.open_branches_once(g);
  IF 'f' = ANY (pgquorum_internal.run_in_branches($q$SELECT to_regproc('pgquorum_internal.run_schema_change') IS NOT NULL$q$)) THEN
    IF kind = 'object' THEN
      RAISE EXCEPTION 'this statement cannot be replicated to a site of release 0.1.0' USING ERRCODE = '0A000',
        HINT = 'Upgrade every site and run ALTER EXTENSION pgquorum UPDATE there, or use system.replicate_ddl().';
    END IF;
    RETURN jsonb_build_object('for_old_sites', pgquorum_internal.begin_ddl(nullif(target, 0), statement, role, search_path));
  END IF;
  PERFORM pgquorum_internal.hide_password(true) WHERE has_password;
  change := change || pgquorum_internal.place_in_history(g)
            || jsonb_build_object('tables', pgquorum_internal.table_names(tables), 'attached', nullif(attached, 0)::regclass::text);
  change := jsonb_set(change, '{settings,lock_timeout}', to_jsonb(pgquorum_internal.ddl_lock_timeout()));
  PERFORM pgquorum_internal.note_schema_change();
  PERFORM pgquorum_internal.quiesce_tables(exclusive, tables || ARRAY(
    SELECT r.relation FROM pg_constraint c JOIN pgquorum_internal.replicated_table r ON r.relation IN (c.conrelid, c.confrelid)
    WHERE locks_references AND c.contype = 'f' AND ARRAY[c.conrelid, c.confrelid] && tables));
  PERFORM pgquorum_internal.keep_references_cleared(tables);
  PERFORM pgquorum_internal.send_pending_rows(false);
  RETURN jsonb_build_object('change', change, 'before', pgquorum_internal.before_statement(change),
                            'in_use', EXISTS (SELECT FROM unnest(tables) t WHERE pgquorum_internal.is_in_use(t)));
END
$$;

-- Runs the statement, or `remote` in its place, at the other sites, and makes their rows equal to this site's.
CREATE FUNCTION pgquorum_internal.end_schema_change(begun jsonb, remote text) RETURNS void
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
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
  PERFORM pgquorum_internal.note_enrolled(key::regclass, begun) FROM jsonb_each(reports[1]) WHERE (value ->> 'created')::boolean;
  IF change ->> 'attached' IS NOT NULL THEN  -- its rows have been sent under its own name
    PERFORM pgquorum_internal.note_sent((change ->> 'table')::regclass);
  END IF;
  -- Which names need quotes depends on a site's settings and major version.
  FOR t IN SELECT coalesce(to_regclass(key)::text, key) AS name, array_remove(array_agg(DISTINCT value ->> 'signature'), NULL) AS signatures,
                  bool_or((value ->> 'created')::boolean) AND count(*) < cardinality(reports) AS is_missing,
                  bool_or((value ->> 'reset')::boolean) OR count(DISTINCT value ->> 'filled') > 1 AS may_differ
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
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  raise_to constant text := 'SELECT pgquorum_internal.raise_sequences(%L)';
  with_rows boolean;
BEGIN
  PERFORM pgquorum_internal.quiesce_tables('{}', '{}'), pgquorum_internal.send_pending_rows(true);
  -- The transaction may have called setval() here, or filled a new column from the sequence.
  IF EXISTS (SELECT FROM pgquorum_internal.changed_sequences()) THEN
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
                                          ' COLLATE ' || nullif(attcollation, t.typcollation)::regcollation), ', ' ORDER BY attnum)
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

REVOKE ALL ON FUNCTION pgquorum_internal.note_schema_change(), pgquorum_internal.send_rows(regclass, bigint), pgquorum_internal.next_command(),
  pgquorum_internal.has_new_files(regclass), pgquorum_internal.is_in_use(regclass), pgquorum_internal.run_outside_transaction(text, text, text),
  pgquorum_internal.dependent_tables(oid[]), pgquorum_internal.table_names(oid[]), pgquorum_internal.run_everywhere(text),
  pgquorum_internal.ddl_lock_timeout(), pgquorum_internal.lock_when_applied(oid[], oid[]), pgquorum_internal.parts_now(oid),
  pgquorum_internal.quiesce_tables(oid[], oid[]), pgquorum_internal.note_sent(oid), pgquorum_internal.send_table(regclass, boolean),
  pgquorum_internal.send_pending_rows(boolean), pgquorum_internal.note_enrolled(regclass, jsonb), pgquorum_internal.is_new_table(regclass),
  pgquorum_internal.has_capture_trigger(oid), pgquorum_internal.is_equal_everywhere(regclass), pgquorum_internal.describe_change(text, text, text, oid),
  pgquorum_internal.place_in_history(pgquorum_internal.replication_group), pgquorum_internal.hide_password(boolean),
  pgquorum_internal.begin_schema_change(text, text, text, oid, text, oid[], oid[], boolean, oid[], oid),
  pgquorum_internal.end_schema_change(jsonb, text), pgquorum_internal.finish_schema_change(),
  pgquorum_internal.create_table_statement(regclass),
  pgquorum_internal.check_index_change(text, text, text, oid), pgquorum_internal.finish_index_change(text, text, text, oid, text) FROM PUBLIC;
