-- Multi-master: what every site does for a schema change, the issuing one included (docs/design/0033-migrations.md).

CREATE FUNCTION pgquorum_internal.run_as_issuer(role name, statement text, settings text[], transaction_start timestamptz,
  statement_start timestamptz) RETURNS void
LANGUAGE c VOLATILE STRICT PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgquorum_run_as_issuer';
CREATE FUNCTION pgquorum_internal.pause_writers(milliseconds integer) RETURNS void
LANGUAGE c VOLATILE STRICT PARALLEL UNSAFE SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS 'MODULE_PATHNAME', 'pgquorum_pause_writers';
CREATE FUNCTION pgquorum_internal.store_rows(target regclass, deleted boolean, count integer, names text[], "values" text[]) RETURNS void
LANGUAGE c VOLATILE STRICT PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgquorum_store_rows';
CREATE FUNCTION pgquorum_internal.store_changes(target regclass, steps text, old_names text[], new_names text[], "values" text[]) RETURNS void
LANGUAGE c VOLATILE STRICT PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgquorum_store_changes';
CREATE FUNCTION pgquorum_internal.reserve_origins(issuer integer) RETURNS text
LANGUAGE c VOLATILE STRICT PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgquorum_reserve_origins';
CREATE FUNCTION pgquorum_internal.pass_barrier(sites integer[], milliseconds integer) RETURNS boolean
LANGUAGE c VOLATILE STRICT PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgquorum_pass_barrier';
CREATE FUNCTION pgquorum_internal.as_replica(query text) RETURNS text
LANGUAGE c VOLATILE STRICT PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgquorum_as_replica';
COMMENT ON FUNCTION pgquorum_internal.as_replica(text) IS
  'runs functions that set session_replication_role = replica, which would else discard all cached plans of the session';
CREATE FUNCTION pgquorum_internal.reset_rows(target regclass, keep boolean) RETURNS void
LANGUAGE c VOLATILE STRICT PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgquorum_reset_rows';
COMMENT ON FUNCTION pgquorum_internal.reset_rows(regclass, boolean) IS
  'drops the row metadata of a table, and deletes its rows or makes them this transaction''s';

-- The settings that decide what a statement means.
CREATE FUNCTION pgquorum_internal.statement_settings() RETURNS text[] LANGUAGE sql IMMUTABLE AS $$
  SELECT '{array_nulls, backslash_quote, bytea_output, check_function_bodies, datestyle, default_table_access_method,
           default_text_search_config, default_toast_compression, extra_float_digits, intervalstyle, lock_timeout, search_path,
           standard_conforming_strings, timezone, transform_null_equals, xmloption}'::pg_catalog.text[]
$$;

CREATE FUNCTION pgquorum_internal.in_replicated_schema(schema oid) RETURNS boolean
LANGUAGE plpgsql STABLE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  RETURN EXISTS (SELECT FROM pgquorum_internal.replicated_schema JOIN pg_namespace n ON nspname = schema_name WHERE n.oid = schema);
END
$$;

-- Relations on which this transaction holds a lock of one of these modes.
CREATE FUNCTION pgquorum_internal.locked_relations(VARIADIC modes text[]) RETURNS oid[]
LANGUAGE c VOLATILE STRICT PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgquorum_locked_relations';

-- Replicated tables and partitions whose rows this transaction has changed. `file`: the new one if it has rewritten or truncated
-- it, else 0. `writes`: how many rows it has written.
CREATE FUNCTION pgquorum_internal.part_states(OUT relation oid, OUT part oid, OUT file oid, OUT writes bigint) RETURNS SETOF record
LANGUAGE c VOLATILE PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgquorum_part_states';

-- Tables that are not replicated, and that commands from `since` on have created (`former_schema` 0), moved or detached.
CREATE FUNCTION pgquorum_internal.arrived_tables(since bigint, OUT relation oid, OUT schema oid, OUT former_schema oid, OUT was_partition boolean)
RETURNS SETOF record LANGUAGE c VOLATILE STRICT PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgquorum_arrived_tables';

-- ---- locks and rows ------------------------------------------------------------------------------------------

CREATE FUNCTION pgquorum_internal.lock_tables(exclusive text[], blocked text[], timeout text) RETURNS void
LANGUAGE plpgsql VOLATILE SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET lock_timeout = 0 AS $$
DECLARE
  name text;
  locked text[] := '{}';
BEGIN
  PERFORM set_config('lock_timeout', timeout, true);
  FOREACH name IN ARRAY exclusive || blocked LOOP
    CONTINUE WHEN name = ANY (locked);
    locked := locked || name;
    EXECUTE format('LOCK TABLE %s IN %s MODE', pgquorum_internal.check_site_access(name::regclass),
                   CASE WHEN name = ANY (exclusive) THEN 'ACCESS EXCLUSIVE' ELSE 'SHARE ROW EXCLUSIVE' END);
    PERFORM pgquorum_internal.settle_history(name::regclass);
  END LOOP;
END
$$;

-- Whether the other sites have applied what can be seen here. Only for a transaction during which no site can join.
CREATE FUNCTION pgquorum_internal.others_have_caught_up(timeout interval) RETURNS boolean
LANGUAGE plpgsql VOLATILE SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  RETURN pgquorum_internal.pass_barrier(ARRAY(SELECT site_id FROM pgquorum_internal.replication_site),
                                        (1000 * extract(epoch FROM timeout))::integer);
END
$$;

CREATE FUNCTION pgquorum_internal.has_dead_letters(name text) RETURNS boolean
LANGUAGE plpgsql STABLE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  RETURN EXISTS (SELECT FROM pgquorum_internal.dead_letter WHERE table_name IN (name, array_to_string(parse_ident(name), '.')));
END
$$;

-- Of a table that is dropped or leaves the group. They would be applied to the next one of that name.
CREATE FUNCTION pgquorum_internal.forget_dead_letters(name text) RETURNS void
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  DELETE FROM pgquorum_internal.dead_letter WHERE table_name IN (name, array_to_string(parse_ident(name), '.'));
END
$$;
REVOKE ALL ON FUNCTION pgquorum_internal.forget_dead_letters(text) FROM PUBLIC;

-- A dead letter would later overwrite rows whose age is lost, or look for a name that is gone.
CREATE FUNCTION pgquorum_internal.require_no_dead_letters(name text) RETURNS void
LANGUAGE plpgsql STABLE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  IF pgquorum_internal.has_dead_letters(name) THEN
    RAISE EXCEPTION 'table "%" has dead letters at site %', name, (SELECT site_id FROM pgquorum_internal.replication_group)
      USING ERRCODE = '55000', DETAIL = 'They could not be applied after this schema change.',
      HINT = 'Retry or discard them first; system.replication_dead_letters at that site lists them.';
  END IF;
END
$$;

-- `steps`: a letter for each change (extension/replication/ddl/branch_rows.h).
CREATE FUNCTION pgquorum_internal.receive_changes(name text, steps text, old_names text[], new_names text[], "values" text[]) RETURNS void
LANGUAGE plpgsql VOLATILE SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  target regclass := pgquorum_internal.replicated_named(name);
BEGIN
  PERFORM pgquorum_internal.require_no_dead_letters(name), pgquorum_internal.store_changes(target, steps, old_names, new_names, "values");
  PERFORM pgquorum_internal.forget_displaced(name) WHERE EXISTS (SELECT FROM pgquorum_internal.displaced_row WHERE relation = target);
END
$$;

CREATE FUNCTION pgquorum_internal.receive_rows(name text, deleted boolean, count integer, names text[], "values" text[]) RETURNS void
LANGUAGE plpgsql VOLATILE SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  target regclass := pgquorum_internal.replicated_named(name);
BEGIN
  PERFORM pgquorum_internal.require_no_dead_letters(name), pgquorum_internal.store_rows(target, deleted, count, names, "values");
  PERFORM pgquorum_internal.forget_displaced(name) WHERE EXISTS (SELECT FROM pgquorum_internal.displaced_row WHERE relation = target);
END
$$;

CREATE FUNCTION pgquorum_internal.replicated_named(name text) RETURNS regclass
LANGUAGE plpgsql STABLE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  IF NOT EXISTS (SELECT FROM pgquorum_internal.replicated_table WHERE relation = name::regclass) THEN
    RAISE EXCEPTION 'table "%" is not replicated at site %', name, (SELECT site_id FROM pgquorum_internal.replication_group)
      USING ERRCODE = '55000', HINT = 'If this transaction has added the table, commit before changing it.';
  END IF;
  RETURN pgquorum_internal.check_site_access(name::regclass);
END
$$;

-- Displaced rows whose keys have been written again.
CREATE FUNCTION pgquorum_internal.forget_displaced(name text) RETURNS void
LANGUAGE sql VOLATILE SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
  DELETE FROM pgquorum_internal.displaced_row d WHERE relation = name::regclass AND texts IS NULL
    AND NOT EXISTS (SELECT FROM pgquorum_internal.row_state s WHERE (s.relation, s.key) = (d.relation, d.key))
$$;

-- Makes all rows of a table this transaction's, or deletes them.
CREATE FUNCTION pgquorum_internal.reset_table(name text, keep boolean) RETURNS void
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  target regclass := pgquorum_internal.replicated_named(name);
BEGIN
  PERFORM pgquorum_internal.require_no_dead_letters(name);
  IF EXISTS (SELECT FROM pgquorum_internal.displaced_row WHERE relation = target) THEN
    RAISE EXCEPTION 'table "%" cannot be rewritten while it has displaced rows', target USING ERRCODE = '55000',
      HINT = 'system.displaced_rows lists them. Remove what they conflict with, or insert and delete a row with the same key.';
  END IF;
  PERFORM pgquorum_internal.reset_rows(target, keep);
END
$$;

-- Equal at two sites if their rows are.
CREATE FUNCTION pgquorum_internal.table_digest(name text) RETURNS text
LANGUAGE plpgsql VOLATILE SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET timezone = 'UTC' SET datestyle = 'ISO'
SET intervalstyle = 'postgres' SET extra_float_digits = 3 SET bytea_output = 'hex' SET lc_monetary = 'C' AS $$
BEGIN
  RETURN (SELECT coalesce(sum(part::numeric), 0)::text
          FROM pgquorum_internal.query_as_owner(pgquorum_internal.replicated_named(name),
            format('SELECT sum(pg_catalog.hashtextextended(ROW(%s)::text COLLATE "C", 1)) FROM',
                   (SELECT string_agg(quote_ident(attname), ', ' ORDER BY attname) FROM pg_attribute
                    WHERE attrelid = name::regclass AND attnum > 0 AND NOT attisdropped)), '') part);
END
$$;

-- ---- before and after a statement ----------------------------------------------------------------------------
-- Planning the catalog queries below these functions costs more than running them. So a session plans them once, and with indexes:
-- a plan for a small catalog would scan it, however much it grows.

CREATE FUNCTION pgquorum_internal.extension_relations() RETURNS oid[]
LANGUAGE sql STABLE SET search_path = pg_catalog, pg_temp
AS $$ SELECT ARRAY(SELECT objid FROM pg_depend WHERE refclassid = 'pg_extension'::regclass AND classid = 'pg_class'::regclass AND deptype = 'e') $$;

-- Tables that have come into replicated schemas since before_statement(). Those of extensions stay each site's own until they leave them.
CREATE FUNCTION pgquorum_internal.tables_to_enroll(before jsonb) RETURNS oid[]
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  RETURN ARRAY(SELECT t FROM (SELECT relation, schema FROM pgquorum_internal.arrived_tables((before ->> 'command')::bigint)
                              WHERE was_partition OR NOT pgquorum_internal.in_replicated_schema(former_schema)
                              UNION ALL SELECT oid, relnamespace FROM pg_class
                              WHERE oid = ANY ((before ->> 'of_extensions')::oid[]) AND relkind IN ('r', 'p') AND NOT relispartition
                                AND NOT EXISTS (SELECT FROM pgquorum_internal.replicated_table WHERE relation = oid OFFSET 0) OFFSET 0) c(t, schema)
               WHERE pgquorum_internal.in_replicated_schema(schema)
                 AND NOT EXISTS (SELECT FROM pg_depend WHERE classid = 'pg_class'::regclass AND objid = t AND deptype = 'e' OFFSET 0)
               GROUP BY t ORDER BY t);
END
$$;

CREATE FUNCTION pgquorum_internal.key_attnums(target oid) RETURNS text
LANGUAGE c STABLE STRICT PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgquorum_key_attnums';

-- A table that is attached becomes part of another, whose tombstones could be newer than its rows.
CREATE FUNCTION pgquorum_internal.release_for_attach(part regclass, parent regclass) RETURNS void
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp SET pgquorum.replicate_ddl = off SET client_min_messages = warning AS $$
BEGIN
  PERFORM pgquorum_internal.require_no_dead_letters(part::text);
  IF EXISTS (SELECT FROM pgquorum_internal.row_state WHERE relation IN (part, parent)) AND pgquorum_internal.has_rows(part) THEN
    RAISE EXCEPTION 'table "%" has rows and cannot become a partition of table "%"', part, parent USING ERRCODE = '55000',
      DETAIL = 'The metadata of the rows cannot be moved.', HINT = 'Attach it empty, and insert the rows.';
  END IF;
  DELETE FROM pgquorum_internal.tombstone WHERE relation = parent AND pgquorum_internal.has_rows(part);
  PERFORM pgquorum_internal.forget_relation(part);
  EXECUTE format('DROP TRIGGER zz_pgquorum_guard ON %1$s; DROP TRIGGER IF EXISTS zz_pgquorum_assign ON %1$s', part);
END
$$;

-- Returns what after_statement() compares with.
CREATE FUNCTION pgquorum_internal.before_statement(change jsonb) RETURNS jsonb
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp
SET plan_cache_mode = force_generic_plan SET enable_seqscan = off SET jit = off AS $$
DECLARE
  before jsonb := jsonb_build_object(
    'command', pgquorum_internal.next_command(),
    'of_extensions', CASE WHEN change ->> 'statement' ~* 'extension' THEN pgquorum_internal.extension_relations()::text END,
    'parts', (SELECT coalesce(jsonb_object_agg(part, jsonb_build_array(file, writes)), '{}') FROM pgquorum_internal.part_states()),
    'tables', (SELECT coalesce(jsonb_object_agg(t::oid, jsonb_build_object(
                 'name', t::text, 'columns', pgquorum_internal.column_names(t), 'key', pgquorum_internal.key_attnums(t),
                 'merging', pgquorum_internal.merging_state(t), 'forms', pgquorum_internal.value_forms(t),
                 'unshown', pgquorum_internal.unshown_sums(t),
                 'has_versions', CASE WHEN v.conflict_strategy IN ('multi_value', 'vector_clock')
                                      THEN EXISTS (SELECT FROM system.row_versions(t)) END)), '{}')
               FROM jsonb_array_elements_text(change -> 'tables') name, pgquorum_internal.replicated_named(name) t,
                    LATERAL (SELECT coalesce(r.conflict_strategy, g.conflict_strategy) AS conflict_strategy
                             FROM pgquorum_internal.replicated_table r, pgquorum_internal.replication_group g WHERE r.relation = t) v));
BEGIN
  IF change ->> 'attached' IS NOT NULL THEN
    PERFORM pgquorum_internal.release_for_attach(pgquorum_internal.replicated_named(change ->> 'attached'),
                                                 pgquorum_internal.replicated_named(change ->> 'table'));
  END IF;
  RETURN before;
END
$$;

-- Adapts the metadata of a table that a statement may have changed. Returns whether its rows have to be reset.
CREATE FUNCTION pgquorum_internal.adapt_table(target regclass, before jsonb, written boolean) RETURNS boolean
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  columns jsonb := pgquorum_internal.column_names(target);
  has_new_key boolean := pgquorum_internal.key_attnums(target) <> before ->> 'key';
  needs_reset boolean := written;
BEGIN
  needs_reset := pgquorum_internal.adapt_merging(target, before -> 'merging') OR needs_reset;
  IF before -> 'forms' <> '{}' AND NOT needs_reset THEN
    needs_reset := EXISTS (SELECT FROM jsonb_each(before -> 'forms') WHERE NOT pgquorum_internal.type_form(key::oid) @> value);
  END IF;
  IF has_new_key AND NOT needs_reset THEN
    needs_reset := EXISTS (SELECT FROM pgquorum_internal.tombstone WHERE relation = target)
                   OR EXISTS (SELECT FROM pgquorum_internal.row_state WHERE relation = target);
  END IF;
  -- Without a key, the sites may have kept equal rows of different writers, which matters where rows have state.
  IF NOT needs_reset AND before ->> 'key' = '' AND pgquorum_internal.has_key(target) THEN
    needs_reset := EXISTS (SELECT FROM pg_trigger WHERE tgrelid = target AND tgname = 'zz_pgquorum_guard' AND tgnargs > 1)
                   AND pgquorum_internal.has_rows(target);
  END IF;
  IF needs_reset AND (before ->> 'has_versions')::boolean THEN
    RAISE EXCEPTION 'table "%" cannot be rewritten while rows have several versions', target USING ERRCODE = '55000',
      HINT = 'system.row_versions() lists them. Choose one of each with system.choose_row_version().';
  ELSIF target::text <> before ->> 'name' OR has_new_key THEN
    PERFORM pgquorum_internal.require_no_dead_letters(before ->> 'name');
  END IF;
  IF columns <> before -> 'columns' AND NOT needs_reset THEN
    PERFORM pgquorum_internal.reshape_states(target) WHERE EXISTS (SELECT FROM pgquorum_internal.row_state WHERE relation = target);
  END IF;
  IF NOT columns @> (before -> 'columns') AND NOT needs_reset THEN
    INSERT INTO pgquorum_internal.former_column (relation, name, now_named)  -- for dead letters
    SELECT target, b.value, columns ->> b.key FROM jsonb_each_text(before -> 'columns') b WHERE b.value IS DISTINCT FROM columns ->> b.key
    ON CONFLICT DO NOTHING;
  END IF;
  IF needs_reset THEN
    PERFORM pgquorum_internal.store_sums(target, before -> 'unshown') WHERE before -> 'unshown' <> '[]';
  ELSIF before ->> 'key' = '' THEN
    PERFORM pgquorum_internal.adapt_displaced_keyless(target, before -> 'columns', columns);
  END IF;
  PERFORM pgquorum_internal.check_references(target, '');
  RETURN needs_reset;
END
$$;

-- Shared sequences that this transaction has created or altered.
CREATE FUNCTION pgquorum_internal.changed_sequences() RETURNS SETOF regclass
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp SET enable_seqscan = off SET jit = off AS $$
DECLARE
  locked oid[] := pgquorum_internal.locked_relations('ShareRowExclusiveLock', 'AccessExclusiveLock');
BEGIN
  RETURN QUERY SELECT c.oid::regclass FROM pg_class c
  WHERE c.oid = ANY (locked) AND c.relkind = 'S' AND (EXISTS (SELECT FROM pgquorum_internal.replicated_sequence WHERE sequence = c.oid OFFSET 0)
                                                      OR pgquorum_internal.in_replicated_schema(c.relnamespace));
END
$$;

CREATE FUNCTION pgquorum_internal.spread_new_sequence(seq oid) RETURNS void
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  PERFORM pgquorum_internal.as_replica(format('SELECT pgquorum_internal.spread_sequence(%s)', seq))
  WHERE NOT EXISTS (SELECT FROM pgquorum_internal.replicated_sequence WHERE sequence = seq);
END
$$;

CREATE FUNCTION pgquorum_internal.record_statement(change jsonb) RETURNS void
LANGUAGE plpgsql VOLATILE SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  INSERT INTO pgquorum_internal.ddl_history (epoch, statement_number, site_id, transaction, table_name, statement)
  VALUES ((change ->> 'epoch')::bigint, (change ->> 'number')::integer, (change ->> 'site')::integer,
          (change ->> 'transaction')::xid8, change ->> 'table', pgquorum_internal.without_password(change ->> 'statement'));
END
$$;

-- For each table that the statement has concerned: its signature if that may have changed, the values that its rows have got
-- for new columns, whether it is new, and whether its rows were written or rewritten here.
CREATE FUNCTION pgquorum_internal.after_statement(change jsonb, before jsonb) RETURNS jsonb
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp SET timezone = 'UTC' SET datestyle = 'ISO' SET intervalstyle = 'postgres'
SET extra_float_digits = 3 SET bytea_output = 'hex' SET lc_monetary = 'C' SET pgquorum.replicate_ddl = off
SET plan_cache_mode = force_generic_plan SET enable_seqscan = off SET jit = off AS $$
DECLARE
  created oid[] := pgquorum_internal.tables_to_enroll(before) || pgquorum_internal.tables_made_logged();
  detached oid[] := '{}';
  filled text;
  altered oid[] := created;
  locked oid[] := pgquorum_internal.locked_relations('AccessExclusiveLock');
  written oid[];
  target regclass;
  was jsonb;
  report jsonb := '{}';
BEGIN
  PERFORM pgquorum_internal.record_statement(change);
  DELETE FROM pgquorum_internal.replicated_sequence WHERE sequence = ANY (locked) AND pg_relation_filenode(sequence) IS NULL;
  DELETE FROM pgquorum_internal.replicated_schema WHERE to_regnamespace(quote_ident(schema_name)) IS NULL;
  IF created <> '{}' THEN
    detached := ARRAY(SELECT relation FROM pgquorum_internal.arrived_tables((before ->> 'command')::bigint) WHERE was_partition);
    PERFORM pgquorum_internal.as_replica(format('SELECT pgquorum_internal.enroll_table(%s, %L)', t, change @> '{"all_current": true}'))
    FROM unnest(created) t;
  END IF;
  IF change ->> 'table' IS NULL THEN
    altered := altered || pgquorum_internal.locked_relations('ShareLock', 'AccessExclusiveLock');
  END IF;
  written := ARRAY(SELECT relation FROM pgquorum_internal.part_states()
                   WHERE before -> 'parts' -> part::text IS DISTINCT FROM jsonb_build_array(file, writes));
  FOR target, was IN SELECT t, before -> 'tables' -> t::text
                     FROM (SELECT jsonb_object_keys(before -> 'tables')::oid UNION SELECT unnest(created || written)) concerned(t)
                     WHERE EXISTS (SELECT FROM pgquorum_internal.replicated_table WHERE relation = t OFFSET 0) LOOP
    filled := NULL;
    IF NOT was -> 'columns' @> pgquorum_internal.column_names(target) THEN
      filled := (SELECT string_agg(DISTINCT format('%s = %s', a.attname, a.attmissingval::text), ', ')
                 FROM pgquorum_internal.parts_of(target) p JOIN pg_attribute a ON a.attrelid = p AND a.atthasmissing
                      JOIN pg_attribute own ON (own.attrelid, own.attname) = (target, a.attname)
                 WHERE NOT was -> 'columns' ? own.attnum::text);
    END IF;
    report := report || jsonb_build_object(target::text, jsonb_build_object(
      'signature', CASE WHEN target::oid = ANY (altered) OR was ->> 'name' = change ->> 'table'
                        THEN pgquorum_internal.table_signature(target) END,
      'filled', filled, 'created', target = ANY (created), 'detached', target = ANY (detached),
      'reset', CASE WHEN was IS NULL THEN target = ANY (written) OR pgquorum_internal.brings_counts(target)
                    ELSE pgquorum_internal.adapt_table(target, was, target = ANY (written)) END));
    PERFORM pgquorum_internal.spread_new_sequence(s.sequence) FROM pgquorum_internal.sequences_of(target) s;
  END LOOP;
  PERFORM pgquorum_internal.spread_new_sequence(s) FROM pgquorum_internal.changed_sequences() s;
  RETURN report;
END
$$;

-- ---- what only the other sites do ----------------------------------------------------------------------------

CREATE FUNCTION pgquorum_internal.issuer_here(change jsonb) RETURNS name
LANGUAGE plpgsql STABLE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  IF change ->> 'table' IS NULL AND pgquorum_internal.is_restricted_site()
     AND pgquorum_internal.session_may_act_as(to_regrole(quote_ident(change ->> 'role'))) IS NOT TRUE THEN
    RAISE EXCEPTION 'role "%" cannot run statements as role "%"', session_user, change ->> 'role' USING ERRCODE = '42501',
      HINT = format('SET ROLE to an owner that "%s" has been granted. Or SET pgquorum.replicate_ddl = off and run the statement '
                    'at every site.', session_user);
  END IF;
  RETURN pgquorum_internal.role_for_ddl(change ->> 'role', (change ->> 'table')::regclass);
END
$$;

CREATE FUNCTION pgquorum_internal.run_schema_change(change jsonb, statement text) RETURNS jsonb
LANGUAGE plpgsql VOLATILE SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET pgquorum.replicate_ddl = off SET track_counts = on AS $$
DECLARE
  role name := pgquorum_internal.issuer_here(change);
  before jsonb := pgquorum_internal.before_statement(change);
BEGIN
  PERFORM pgquorum_internal.run_as_issuer(role, statement,
    ARRAY(SELECT unnest(ARRAY[key, value]) FROM jsonb_each_text(change -> 'settings')
          WHERE key = ANY (pgquorum_internal.statement_settings()) OR key LIKE '%.%'),
    (change ->> 'transaction_start')::timestamptz, (change ->> 'statement_start')::timestamptz);
  RETURN pgquorum_internal.after_statement(change, before);
END
$$;

-- For a statement that cannot run in a transaction. The session ends after it. Returns the role to run as.
CREATE FUNCTION pgquorum_internal.prepare_session(change jsonb) RETURNS name
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  role name := pgquorum_internal.issuer_here(change);
BEGIN
  PERFORM set_config('pgquorum.replicate_ddl', 'off', false);
  PERFORM set_config(key, value, false) FROM jsonb_each_text(change -> 'settings')
  WHERE key = ANY (pgquorum_internal.statement_settings()) ORDER BY key = 'search_path';
  RETURN role;
END
$$;

-- Makes sequences continue at or above the given values. Returns where they continue here.
CREATE FUNCTION pgquorum_internal.raise_sequences(floors jsonb) RETURNS jsonb
LANGUAGE plpgsql VOLATILE SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  RETURN (SELECT jsonb_object_agg(s::text, pgquorum_internal.as_replica(format('SELECT pgquorum_internal.spread_sequence(%s, %L)', s::oid, f.floor))::bigint)
          FROM pgquorum_internal.changed_sequences() s  -- the sites may quote a name differently
               LEFT JOIN (SELECT to_regclass(key), max(value::bigint) FROM jsonb_each_text(floors) GROUP BY 1) f(sequence, floor) ON f.sequence = s);
END
$$;

REVOKE ALL ON FUNCTION pgquorum_internal.run_as_issuer(name, text, text[], timestamptz, timestamptz),
  pgquorum_internal.store_rows(regclass, boolean, integer, text[], text[]), pgquorum_internal.reset_rows(regclass, boolean),
  pgquorum_internal.statement_settings(), pgquorum_internal.in_replicated_schema(oid), pgquorum_internal.locked_relations(text[]),
  pgquorum_internal.part_states(), pgquorum_internal.require_no_dead_letters(text), pgquorum_internal.replicated_named(text),
  pgquorum_internal.store_changes(regclass, text, text[], text[], text[]), pgquorum_internal.pass_barrier(integer[], integer),
  pgquorum_internal.as_replica(text), pgquorum_internal.arrived_tables(bigint), pgquorum_internal.spread_new_sequence(oid),
  pgquorum_internal.extension_relations(), pgquorum_internal.tables_to_enroll(jsonb), pgquorum_internal.has_dead_letters(text),
  pgquorum_internal.key_attnums(oid), pgquorum_internal.release_for_attach(regclass, regclass),
  pgquorum_internal.before_statement(jsonb), pgquorum_internal.adapt_table(regclass, jsonb, boolean),
  pgquorum_internal.changed_sequences(), pgquorum_internal.after_statement(jsonb, jsonb), pgquorum_internal.issuer_here(jsonb) FROM PUBLIC;

-- What sites call at each other, under the rules of site_role.sql.
DO $$
DECLARE
  function pg_catalog.regprocedure;
BEGIN
  FOR function IN SELECT pg_catalog.format('pgquorum_internal.%s', name)::pg_catalog.regproc FROM pg_catalog.unnest('{
    pause_writers, lock_tables, receive_rows, reset_table, table_digest, record_statement, run_schema_change, prepare_session,
    forget_displaced, raise_sequences}'::pg_catalog.text[]) name LOOP
    EXECUTE pg_catalog.format('ALTER FUNCTION %s SECURITY DEFINER SET search_path = pg_catalog, pg_temp', function);
    EXECUTE pg_catalog.format('REVOKE ALL ON FUNCTION %s FROM PUBLIC', function);
    EXECUTE pg_catalog.format('GRANT EXECUTE ON FUNCTION %s TO pgquorum_site', function);
  END LOOP;
END
$$;
REVOKE ALL ON FUNCTION pgquorum_internal.receive_changes(text, text, text[], text[], text[]), pgquorum_internal.reserve_origins(integer),
  pgquorum_internal.others_have_caught_up(interval) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION pgquorum_internal.receive_changes(text, text, text[], text[], text[]), pgquorum_internal.reserve_origins(integer),
  pgquorum_internal.others_have_caught_up(interval) TO pgquorum_site;
