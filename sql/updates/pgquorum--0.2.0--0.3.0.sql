\echo Use "ALTER EXTENSION pgquorum UPDATE" to load this file. \quit

-- The hand-written start of pgquorum--0.2.0--0.3.0.sql; the build appends what it can derive (../README.md).

-- The extension's own tables are ordinary ones, whatever the user's default is.
SET LOCAL default_table_access_method = heap;

-- The library does their work itself.
DROP FUNCTION pgquorum_internal.note_truncate(), pgquorum_internal.without_concurrently(text);

ALTER TABLE pgquorum_internal.ddl_table ADD sent_changes bytea NOT NULL DEFAULT '';
DROP FUNCTION pgquorum_internal.local_tables();

-- verify_keyless() takes its place.
DROP FUNCTION pgquorum_internal.verify_insert_only(regclass, interval);
-- Its last argument has another name and meaning.
DROP FUNCTION pgquorum_internal.add_tables(pgquorum_internal.replication_group, regclass[], pgquorum_internal.table_rules, boolean);
-- They have another argument.
DROP FUNCTION pgquorum_internal.default_rules(regclass), pgquorum_internal.enroll_table(regclass);

ALTER TABLE pgquorum_internal.displaced_row ADD COLUMN column_names text[], ADD COLUMN texts text[];
-- Until the apply workers have asked.
ALTER TABLE pgquorum_internal.replication_site ADD COLUMN is_outdated boolean NOT NULL DEFAULT false;
UPDATE pgquorum_internal.replication_site SET is_outdated = true;

ALTER TABLE pgquorum_internal.replication_site ADD COLUMN server_id text, ADD COLUMN followed_start uuid;

-- These get another argument or column. end_signatures.sql drops them when the views and the grants have moved on.
ALTER FUNCTION system.create_alert(text, text, text[], text, interval, interval, text, boolean) RENAME TO old_create_alert;
ALTER FUNCTION pgquorum_internal.alert_rules() RENAME TO old_alert_rules;
ALTER FUNCTION pgquorum_internal.alert_notifications() RENAME TO old_alert_notifications;
ALTER FUNCTION pgquorum_internal.router_clients() RENAME TO old_router_clients;
DROP FUNCTION pgquorum_internal.create_alert(text, text, text[], text, interval, interval, text, boolean);

-- The only way to take a table off the list of those that pg_dump dumps.
ALTER EXTENSION pgquorum DROP TABLE pgquorum_internal.folded_site;
ALTER EXTENSION pgquorum ADD TABLE pgquorum_internal.folded_site;

ALTER TABLE pgquorum_internal.published_key ADD COLUMN name name, REPLICA IDENTITY FULL;
UPDATE pgquorum_internal.published_key SET name = pubname FROM pg_catalog.pg_publication p WHERE p.oid = publication;

ALTER TABLE pgquorum_internal.replicated_sequence
  ADD COLUMN reserved_for integer, ADD COLUMN reserved_below bigint, ADD COLUMN is_open boolean NOT NULL DEFAULT false;

DO $$
DECLARE
  taken name;
BEGIN
  SELECT n.nspname INTO taken FROM pg_catalog.pg_namespace n
  WHERE n.nspname IN ('system', 'crdt', 'pgquorum_internal')
    AND NOT EXISTS (SELECT FROM pg_catalog.pg_depend d JOIN pg_catalog.pg_extension e ON e.oid = d.refobjid AND e.extname = 'pgquorum'
                    WHERE d.classid = 'pg_catalog.pg_namespace'::pg_catalog.regclass AND d.objid = n.oid AND d.deptype = 'e');
  IF FOUND THEN
    RAISE EXCEPTION 'schema "%" already exists', taken USING ERRCODE = '42P06',
      DETAIL = 'pgquorum creates the schemas system, crdt and pgquorum_internal, and does not share them.',
      HINT = pg_catalog.format('Rename it with ALTER SCHEMA %1$I RENAME TO app_%1$s, or create the extension in another database.', taken);
  END IF;
END
$$;

CREATE OR REPLACE FUNCTION pgquorum_internal.session_may_act_as(role oid) RETURNS boolean
LANGUAGE plpgsql STABLE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  RETURN pg_has_role(session_user, role, CASE WHEN current_setting('server_version_num')::int < 160000 THEN 'MEMBER' ELSE 'SET' END);
END
$$;

CREATE OR REPLACE FUNCTION pgquorum_internal.is_enforced_foreign_key(c pg_catalog.pg_constraint) RETURNS boolean
LANGUAGE plpgsql STABLE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  RETURN c.contype = 'f' AND c.conparentid = 0 AND (c.convalidated OR to_jsonb(c) ->> 'conenforced' IS DISTINCT FROM 'false');
END
$$;

CREATE OR REPLACE FUNCTION pgquorum_internal.exact_text(value anyelement) RETURNS text
LANGUAGE c STABLE STRICT PARALLEL SAFE AS 'MODULE_PATHNAME', 'pgquorum_exact_text';

COMMENT ON FUNCTION pgquorum_internal.exact_text(anyelement) IS 'text from which the same value can be read again';

COMMENT ON COLUMN system.cluster_health.priority IS 'higher is preferred as primary, 0 only if no other can lead';

COMMENT ON FUNCTION system.set_priority(text, integer) IS
  'priority of a node as primary, 0 to 100: higher is preferred, 0 only if no other can lead';

CREATE OR REPLACE VIEW system.settings AS
WITH shared AS (SELECT * FROM pgquorum_internal.settings_in_effect())
SELECT name, setting, unit, 'cluster' AS scope, source, false AS pending_restart, default_value, allowed, aliases, description
FROM shared
UNION ALL
SELECT s.name, s.setting, s.unit,
       CASE WHEN s.name IN ('pgquorum.wal_sender_buffer_size', 'pgquorum.wal_stream_compression', 'wal_compression') THEN 'cluster'
            WHEN s.context IN ('user', 'superuser') THEN 'session' ELSE 'node' END AS scope,
       CASE WHEN s.source = 'configuration file' AND p.name IS NOT NULL THEN 'cluster'
            WHEN EXISTS (SELECT FROM shared c WHERE c.source = 'cluster' AND substr(s.name, 10) = ANY (c.aliases)) THEN 'cluster'
            ELSE s.source END AS source,
       s.pending_restart, s.boot_val,
       coalesce(array_to_string(s.enumvals, ', '), s.min_val || ' to ' || s.max_val,
                CASE s.vartype WHEN 'bool' THEN 'on, off' ELSE 'any text' END) AS allowed,
       '{}'::text[] AS aliases, s.short_desc
FROM pg_catalog.pg_settings s
LEFT JOIN pgquorum_internal.parameters() p
  ON p.name = s.name AND p.node_id = current_setting('node_id', true) AND p.cluster_value IS NOT NULL AND p.problem IS NULL
WHERE (s.name LIKE 'pgquorum.%' AND s.name NOT IN (SELECT c.name FROM shared c)) OR s.name = 'wal_compression';

CREATE OR REPLACE FUNCTION system.create_replication_group(name text, conflict_strategy text DEFAULT 'last_writer_wins',
  primary_site integer DEFAULT NULL, write_quorum integer DEFAULT 1, read_quorum integer DEFAULT 1,
  conflict_function regproc DEFAULT NULL, inserts text DEFAULT NULL, deletions text DEFAULT NULL)
RETURNS integer LANGUAGE plpgsql VOLATILE PARALLEL UNSAFE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  own_id integer := pgquorum_internal.first_site_id();
  rules record := pgquorum_internal.declared_rules(conflict_strategy, primary_site, false, conflict_function, false, inserts, deletions);
BEGIN
  PERFORM pgquorum_internal.check_strategy(rules, false);
  PERFORM pgquorum_internal.check_quorum('write_quorum', write_quorum), pgquorum_internal.check_quorum('read_quorum', read_quorum);
  PERFORM pgquorum_internal.check_replication_server();
  IF name IS NULL OR name !~ '^[a-z][a-z0-9_]{0,31}$' THEN
    RAISE EXCEPTION 'invalid name of a replication group: "%"', coalesce(name, 'NULL')
      USING ERRCODE = '22023', HINT = 'Use up to 32 lower-case letters, digits and underscores, a letter first.';
  END IF;
  LOCK TABLE pgquorum_internal.replication_group IN SHARE ROW EXCLUSIVE MODE;  -- waits for schema changes (event_triggers.sql)
  PERFORM pgquorum_internal.check_group_free();
  INSERT INTO pgquorum_internal.replication_group (name, conflict_strategy, primary_site, write_quorum, read_quorum, conflict_function,
                                                   inserts, deletions, site_id)
  VALUES ($1, rules.strategy, $3, $4, $5, rules.conflict_function, rules.inserts, rules.deletions, own_id);
  PERFORM pgquorum_internal.take_site_id(own_id);
  RETURN own_id;
END
$$;

CREATE OR REPLACE FUNCTION pgquorum_internal.admit_site(group_name text, encoding text, identity text, site_conninfo text)
RETURNS json LANGUAGE plpgsql VOLATILE SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  g pgquorum_internal.replication_group := pgquorum_internal.own_group(group_name);
  id integer;
  tables json;
  until timestamptz := clock_timestamp() + '15 seconds';
BEGIN
  -- A new site often follows the removal of a lost one, whose last changes take a moment. Not under the lock: they need it.
  WHILE EXISTS (SELECT FROM system.replication_lost_sites) AND clock_timestamp() < until LOOP
    PERFORM pg_sleep(0.05);
  END LOOP;
  LOCK TABLE pgquorum_internal.membership_lock IN ROW EXCLUSIVE MODE;
  LOCK TABLE pgquorum_internal.replication_site IN SHARE ROW EXCLUSIVE MODE;
  tables := pgquorum_internal.tables_for_joiner();
  IF encoding <> getdatabaseencoding() THEN
    RAISE EXCEPTION 'the databases have different encodings' USING ERRCODE = '22023',
      DETAIL = format('%s there, %s here.', encoding, getdatabaseencoding());
  END IF;
  IF pgquorum_internal.ask_site(site_conninfo, 'SELECT pgquorum_internal.database_identity()') <> identity THEN
    RAISE EXCEPTION 'the new site is not reachable at the address that the other sites would use'
      USING ERRCODE = '22023', HINT = 'Give system.join_replication_group() own_conninfo: how others reach the new site.';
  END IF;
  PERFORM pgquorum_internal.forget_earlier_join(site_conninfo);
  id := pgquorum_internal.next_site_id();
  INSERT INTO pgquorum_internal.replication_site (site_id, conninfo) VALUES (id, site_conninfo);
  RETURN json_build_object('site_id', id, 'conflict_strategy', g.conflict_strategy, 'primary_site', g.primary_site,
    'conflict_function', g.conflict_function, 'inserts', g.inserts, 'deletions', g.deletions, 'write_quorum', g.write_quorum, 'through', g.site_id, 'tables', tables,
    'rules', pgquorum_internal.group_rules(), 'line', g.deletions_forgotten_before, 'writers', g.writers_before::text,
    'departed', (SELECT coalesce(json_agg(d.site_id), '[]'::json) FROM pgquorum_internal.departed_site d), 'sites',
    (SELECT coalesce(json_agg(json_build_object('site_id', s.site_id, 'conninfo', s.conninfo)), '[]'::json)
     FROM pgquorum_internal.replication_site s WHERE s.site_id <> id));
END
$$;

CREATE OR REPLACE FUNCTION system.join_replication_group(name text, conninfo text, own_conninfo text DEFAULT NULL, copy_schema boolean DEFAULT false)
RETURNS integer LANGUAGE plpgsql VOLATILE PARALLEL UNSAFE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  member text;
  own text;
  answer json;
  other record;
  told text[] := '{}';
  contents jsonb;
BEGIN
  PERFORM pgquorum_internal.hide_statement();
  PERFORM pgquorum_internal.check_replication_server();
  LOCK TABLE pgquorum_internal.replication_group IN SHARE ROW EXCLUSIVE MODE;  -- also tells join_has_failed() that it goes on
  PERFORM pgquorum_internal.check_group_free();
  IF copy_schema THEN
    PERFORM pgquorum_internal.require_empty_database();
  END IF;
  member := pgquorum_internal.site_conninfo(conninfo);
  own := pgquorum_internal.own_conninfo(member, own_conninfo);
  IF pgquorum_internal.ask_site(member, 'SELECT pgquorum_internal.database_identity()')
     = pgquorum_internal.database_identity() THEN
    RAISE EXCEPTION 'the connection string leads to this database itself' USING ERRCODE = '22023';
  END IF;
  answer := pgquorum_internal.ask_site_privately(member, format('SELECT pgquorum_internal.admit_site(%L, %L, %L, $1)',
    name, getdatabaseencoding(), pgquorum_internal.database_identity()), own)::json;
  told := ARRAY[member];
  BEGIN
    FOR other IN SELECT * FROM json_to_recordset(answer -> 'sites') AS s(site_id integer, conninfo text) LOOP
      PERFORM pgquorum_internal.ask_site_privately(other.conninfo,
        format('SELECT pgquorum_internal.add_site(%L, %s, $1)', name, answer ->> 'site_id'), own);
      told := told || other.conninfo;
      INSERT INTO pgquorum_internal.replication_site (site_id, conninfo) VALUES (other.site_id, other.conninfo);
    END LOOP;
    contents := pgquorum_internal.contents_of_group(name, member, answer::jsonb);
    IF copy_schema THEN
      PERFORM pgquorum_internal.copy_schema(member);
    END IF;
    INSERT INTO pgquorum_internal.replication_site (site_id, conninfo, copy_pending)
    VALUES ((answer ->> 'through')::integer, member, contents -> 'tables' <> '[]');
    INSERT INTO pgquorum_internal.departed_site (site_id) SELECT d::integer FROM json_array_elements_text(answer -> 'departed') d;
    INSERT INTO pgquorum_internal.replication_group (name, deletions_forgotten_before, writers_before, conflict_strategy, primary_site,
                                                     write_quorum, site_id, conflict_function, inserts, deletions)
    VALUES ($1, (answer ->> 'line')::timestamptz, (answer ->> 'writers')::integer[],
            answer ->> 'conflict_strategy', (answer ->> 'primary_site')::integer, (answer ->> 'write_quorum')::integer,
            (answer ->> 'site_id')::integer, answer ->> 'conflict_function', answer ->> 'inserts', answer ->> 'deletions');
    PERFORM pgquorum_internal.take_site_id((answer ->> 'site_id')::integer);
    PERFORM pgquorum_internal.check_former_folding((answer #> '{rules,folding}')::jsonb);
    PERFORM pgquorum_internal.take_group_rules($1, (answer ->> 'site_id')::integer, (answer -> 'rules')::jsonb);
    PERFORM pgquorum_internal.take_contents(contents);
  EXCEPTION WHEN OTHERS OR query_canceled THEN
    PERFORM pgquorum_internal.withdraw_join(place, (answer ->> 'site_id')::integer) FROM unnest(told) place;
    RAISE;
  END;
  RETURN (answer ->> 'site_id')::integer;
END
$$;

CREATE OR REPLACE FUNCTION pgquorum_internal.without_password(statement text) RETURNS text
LANGUAGE plpgsql IMMUTABLE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  RETURN regexp_replace(statement, '\m(password)(\s*(=|(e|u&)?''|\$|/\*|--)).*', '\1 (omitted)', 'i');
END
$$;

CREATE OR REPLACE FUNCTION pgquorum_internal.has_rows(target regclass) RETURNS boolean
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  RETURN EXISTS (SELECT FROM pgquorum_internal.query_as_owner(target, 'SELECT 1 FROM', 'LIMIT 1'));
END
$$;

CREATE OR REPLACE FUNCTION pgquorum_internal.base_type(type oid) RETURNS oid
LANGUAGE plpgsql STABLE STRICT SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  base oid := (SELECT typbasetype FROM pg_type WHERE oid = type);
BEGIN
  RETURN CASE WHEN base = 0 THEN type ELSE pgquorum_internal.base_type(base) END;
END
$$;

CREATE OR REPLACE FUNCTION pgquorum_internal.has_merging_columns(relation regclass) RETURNS boolean
LANGUAGE plpgsql STABLE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  RETURN pgquorum_internal.merging_columns(relation) <> '[]';
END
$$;

CREATE OR REPLACE FUNCTION pgquorum_internal.declared_rules(strategy text, primary_site integer, column_level boolean, conflict_function regproc,
  key_updates boolean, inserts text, deletions text) RETURNS pgquorum_internal.table_rules
LANGUAGE plpgsql STABLE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  RETURN ROW(replace(strategy, 'last_write_wins', 'last_writer_wins'), primary_site, coalesce(column_level, false),
             pgquorum_internal.qualified_name(conflict_function), coalesce(key_updates, false),
             replace(deletions, 'last_write_wins', 'last_writer_wins'),
             replace(inserts, 'last_write_wins', 'last_writer_wins'))::pgquorum_internal.table_rules;
END
$$;

CREATE OR REPLACE FUNCTION pgquorum_internal.effective_rules(declared pgquorum_internal.table_rules) RETURNS pgquorum_internal.table_rules
LANGUAGE plpgsql STABLE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  RETURN (SELECT CASE WHEN declared.strategy IS NULL
                      THEN ROW(conflict_strategy, coalesce(declared.primary_site, primary_site), declared.column_level,
                               coalesce(declared.conflict_function, conflict_function), declared.key_updates,
                               coalesce(declared.deletions, deletions), coalesce(declared.inserts, inserts))::pgquorum_internal.table_rules
                      ELSE declared END
          FROM pgquorum_internal.replication_group);
END
$$;

CREATE OR REPLACE FUNCTION pgquorum_internal.check_strategy(r pgquorum_internal.table_rules, merging boolean)
RETURNS void LANGUAGE plpgsql STABLE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  by_kind text[] := array_remove(ARRAY[r.inserts, r.deletions], NULL);
  used text[] := r.strategy || by_kind;
  by_stamp boolean := r.strategy IN ('last_writer_wins', 'error', 'skip');
BEGIN
  IF r.strategy IS NULL OR r.strategy NOT IN ('last_writer_wins', 'first_write_wins', 'primary', 'custom', 'vector_clock',
                                              'multi_value', 'error', 'skip') THEN
    RAISE EXCEPTION 'unknown conflict strategy "%"', coalesce(r.strategy, 'NULL')
      USING ERRCODE = '22023',
      HINT = 'Valid strategies are last_writer_wins, first_write_wins, primary, custom, vector_clock, multi_value, error and skip.';
  ELSIF 'primary' = ANY (used) AND r.primary_site IS NULL THEN
    RAISE EXCEPTION 'strategy primary needs a site' USING ERRCODE = '22023', HINT = 'Give primary_site: the number of the site whose writes win.';
  ELSIF 'primary' <> ALL (used) AND r.primary_site IS NOT NULL THEN
    RAISE EXCEPTION 'strategy % does not accept a primary site', r.strategy USING ERRCODE = '22023';
  ELSIF r.primary_site NOT BETWEEN 1 AND 65535 THEN
    RAISE EXCEPTION 'there is no site %', r.primary_site USING ERRCODE = '22023';
  ELSIF r.strategy = 'custom' AND r.conflict_function IS NULL THEN
    RAISE EXCEPTION 'strategy custom needs a function' USING ERRCODE = '22023',
      HINT = 'Give conflict_function: the function that decides between two versions of a row, at every site.';
  ELSIF r.strategy <> 'custom' AND r.conflict_function IS NOT NULL THEN
    RAISE EXCEPTION 'strategy % does not accept a conflict function', r.strategy
      USING ERRCODE = '22023', HINT = 'Use strategy custom.';
  ELSIF r.strategy IN ('custom', 'multi_value') AND r.column_level THEN
    RAISE EXCEPTION 'strategy % applies to whole rows', r.strategy USING ERRCODE = '22023', HINT = 'Use it without column_level.';
  ELSIF r.deletions NOT IN ('win', 'lose', 'last_writer_wins', 'first_write_wins', 'primary', 'error', 'skip') THEN
    RAISE EXCEPTION 'invalid conflict strategy for deletions: "%"', r.deletions USING ERRCODE = '22023',
      HINT = 'Valid values are win, lose, last_writer_wins, first_write_wins, primary, error and skip; NULL uses the general '
             'conflict strategy.';
  ELSIF r.inserts NOT IN ('last_writer_wins', 'first_write_wins', 'primary', 'error', 'skip') THEN
    RAISE EXCEPTION 'invalid conflict strategy for inserts: "%"', r.inserts USING ERRCODE = '22023',
      HINT = 'Valid values are last_writer_wins, first_write_wins, primary, error and skip; NULL uses the general conflict '
             'strategy.';
  ELSIF r.strategy = 'multi_value' AND by_kind <> '{}' THEN
    RAISE EXCEPTION 'strategy multi_value keeps all versions for every kind of conflict'
      USING ERRCODE = '22023', HINT = 'Use it without inserts and deletions.';
  ELSIF by_stamp AND NOT by_kind <@ ARRAY['last_writer_wins', 'error', 'skip'] THEN
    RAISE EXCEPTION 'strategy % supports only last_writer_wins, error and skip for inserts and deletions', r.strategy
      USING ERRCODE = '22023',
      DETAIL = 'It compares only the commit timestamps of the last writes.',
      HINT = 'Use vector_clock, which shows the later write as last_writer_wins does, primary, first_write_wins or custom.';
  ELSIF NOT by_stamp AND by_kind && ARRAY['error', 'skip'] THEN
    RAISE EXCEPTION 'strategy % does not support error and skip for inserts and deletions', r.strategy USING ERRCODE = '22023',
      HINT = 'Use last_writer_wins for the other conflicts.';
  ELSIF used && ARRAY['error', 'skip'] AND r.key_updates THEN
    RAISE EXCEPTION 'strategies error and skip do not support key updates'
      USING ERRCODE = '22023', HINT = 'Use them without key_updates.';
  ELSIF used && ARRAY['error', 'skip'] AND (r.column_level OR merging) THEN
    RAISE EXCEPTION 'strategies error and skip apply to whole rows, and leave sites different'
      USING ERRCODE = '22023', HINT = 'Use another strategy for tables with column-level merging, counters or columns of replicated types.';
  END IF;
END
$$;

CREATE OR REPLACE FUNCTION pgquorum_internal.qualified_name(f regproc) RETURNS text
LANGUAGE plpgsql STABLE STRICT SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  RETURN (SELECT format('%I.%I', n.nspname, p.proname) FROM pg_proc p JOIN pg_namespace n ON n.oid = p.pronamespace WHERE p.oid = f);
END
$$;

CREATE OR REPLACE FUNCTION pgquorum_internal.guard_arguments(relation regclass, declared pgquorum_internal.table_rules) RETURNS text
LANGUAGE plpgsql STABLE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  r pgquorum_internal.table_rules := pgquorum_internal.effective_rules(declared);
  has_counters boolean := pgquorum_internal.check_counters(relation, r);
BEGIN
  IF array_remove(ARRAY[r.strategy, r.inserts, r.deletions], NULL) <@ ARRAY['last_writer_wins'] AND NOT r.column_level
     AND NOT has_counters AND NOT pgquorum_internal.has_merging_columns(relation) THEN
    RETURN CASE WHEN r.key_updates THEN '''key_updates''' ELSE '' END;
  END IF;
  RETURN (SELECT string_agg(quote_literal(a), ', ') FROM unnest(ARRAY[
    'site=' || (SELECT g.site_id::text FROM pgquorum_internal.replication_group g),
    'strategy=' || r.strategy,
    'primary=' || r.primary_site::text, 'inserts=' || r.inserts,
    CASE WHEN r.strategy = 'custom' THEN 'function=' || r.conflict_function END,
    CASE WHEN r.column_level THEN 'column_level' END, CASE WHEN r.key_updates THEN 'key_updates' END,
    'deletions=' || r.deletions]) a WHERE a IS NOT NULL);
END
$$;

CREATE OR REPLACE FUNCTION system.choose_row_version(table_name regclass, key jsonb, site_id integer) RETURNS void
LANGUAGE plpgsql VOLATILE PARALLEL UNSAFE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  v record;
  chosen jsonb;
  shown boolean;
  condition text := (SELECT string_agg(format('%I = %L', k, choose_row_version.key ->> k), ' AND ')
                     FROM jsonb_object_keys(choose_row_version.key) k);
  columns text;
  own_rows text := (SELECT CASE WHEN relkind = 'p' THEN '' ELSE 'ONLY ' END || table_name::text FROM pg_class WHERE oid = table_name);
BEGIN
  SELECT * INTO v FROM system.row_versions(table_name) r
  WHERE r.key = choose_row_version.key AND r.site_id = choose_row_version.site_id;
  IF NOT FOUND THEN
    RAISE EXCEPTION 'there is no such version of a row of table "%"', coalesce(table_name::text, 'NULL') USING ERRCODE = '42704',
      HINT = 'system.row_versions() shows those that there are.';
  END IF;
  IF v.deleted THEN
    EXECUTE format('DELETE FROM %s WHERE %s', own_rows, condition);
    RETURN;
  END IF;
  -- What merges stays as it is; its json is no state.
  chosen := v.row_value::jsonb - ARRAY(SELECT a.attname::text FROM pg_attribute a JOIN pg_type t ON t.oid = a.atttypid
                                       WHERE a.attrelid = table_name AND t.typnamespace = 'crdt'::regnamespace);
  EXECUTE format('SELECT EXISTS (SELECT FROM %s WHERE %s)', own_rows, condition) INTO shown;
  -- Columns that only defaults may be assigned to stay; there is always one that can be: a key stays the same by it.
  SELECT string_agg(quote_ident(a.attname), ', ' ORDER BY a.attnum) INTO columns
  FROM pg_attribute a JOIN pg_type t ON t.oid = a.atttypid
  WHERE a.attrelid = table_name AND a.attnum > 0 AND NOT a.attisdropped AND a.attgenerated = ''
    AND t.typnamespace <> 'crdt'::regnamespace AND NOT (shown AND a.attidentity = 'a');
  IF shown THEN
    EXECUTE format('UPDATE %4$s SET (%2$s) = (SELECT %2$s FROM jsonb_populate_record(NULL::%1$s, $1)) WHERE %3$s',
                   table_name, columns, condition, own_rows) USING chosen;
  ELSE
    EXECUTE format('INSERT INTO %1$s (%2$s) OVERRIDING SYSTEM VALUE SELECT %2$s FROM jsonb_populate_record(NULL::%1$s, $1)',
                   table_name, columns) USING chosen;
  END IF;
END
$$;

CREATE OR REPLACE FUNCTION pgquorum_internal.key_index(target regclass) RETURNS oid
LANGUAGE c STABLE STRICT PARALLEL UNSAFE AS '$libdir/pgquorum_replication', 'pgquorum_key_index';

COMMENT ON FUNCTION pgquorum_internal.key_index(regclass) IS
  'the primary key, or else the unique index over NOT NULL columns that every site chooses; NULL: the table has no key';

CREATE OR REPLACE FUNCTION pgquorum_internal.has_key(target regclass) RETURNS boolean
LANGUAGE plpgsql STABLE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  RETURN pgquorum_internal.key_index(target) IS NOT NULL;
END
$$;

CREATE OR REPLACE FUNCTION pgquorum_internal.has_primary_key(target regclass) RETURNS boolean
LANGUAGE plpgsql STABLE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  RETURN EXISTS (SELECT FROM pg_index WHERE indrelid = target AND indisprimary);
END
$$;

CREATE TABLE pgquorum_internal.changeable_table (
  relation oid PRIMARY KEY,
  changeable boolean NOT NULL 
);

CREATE OR REPLACE FUNCTION pgquorum_internal.allow_changes(target oid) RETURNS void
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  IF EXISTS (SELECT FROM pgquorum_internal.changeable_table WHERE relation = target) THEN
    RETURN;
  END IF;
  IF NOT EXISTS (SELECT FROM pgquorum_internal.changeable_table WHERE changeable) THEN
    IF NOT pgquorum_internal.all_sites_are_current() THEN
      RETURN;
    END IF;
  END IF;
  INSERT INTO pgquorum_internal.changeable_table VALUES (target, true) ON CONFLICT DO NOTHING;
END
$$;

CREATE OR REPLACE FUNCTION pgquorum_internal.try_allow_changes(target oid) RETURNS void
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  IF NOT pgquorum_internal.has_primary_key(target) THEN
    BEGIN
      PERFORM pgquorum_internal.allow_changes(target);
    EXCEPTION WHEN connection_failure THEN
      NULL;  -- that update asks again
    END;
  END IF;
END
$$;

CREATE OR REPLACE FUNCTION pgquorum_internal.require_changeable(target regclass) RETURNS void
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  allowed boolean;
BEGIN
  PERFORM pgquorum_internal.allow_changes(target);
  allowed := (SELECT changeable FROM pgquorum_internal.changeable_table WHERE relation = target);
  IF allowed IS NOT TRUE THEN
    RAISE EXCEPTION 'cannot update or delete rows of insert-only table "%"', target USING ERRCODE = '0A000',
      DETAIL = CASE WHEN NOT allowed THEN 'It was added with insert_only => true, and has no primary key.'
                    ELSE 'It has no primary key, and a site of the group still has the functions of an older release.' END,
      HINT = CASE WHEN NOT allowed THEN 'Add a primary key to the table.' ELSE 'Run ALTER EXTENSION pgquorum UPDATE at every site.' END;
  END IF;
END
$$;

REVOKE ALL ON FUNCTION pgquorum_internal.key_index(regclass), pgquorum_internal.has_key(regclass), pgquorum_internal.has_primary_key(regclass),
  pgquorum_internal.allow_changes(oid), pgquorum_internal.try_allow_changes(oid), pgquorum_internal.require_changeable(regclass) FROM PUBLIC;

CREATE OR REPLACE FUNCTION pgquorum_internal.blockers_of(worker integer) RETURNS text
LANGUAGE sql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
  SELECT ': it waits for a lock of ' || string_agg(DISTINCT CASE b WHEN 0 THEN 'a prepared transaction' ELSE 'process ' || b::text END, ', ')
  FROM pg_stat_activity a, unnest(pg_blocking_pids(a.pid)) b
  WHERE a.pid = worker OR a.backend_type = 'pgquorum replication applier' AND a.datname = current_database()
$$;

CREATE OR REPLACE FUNCTION pgquorum_internal.parts_of(relation regclass) RETURNS SETOF regclass
LANGUAGE c STABLE STRICT PARALLEL UNSAFE ROWS 1 AS '$libdir/pgquorum_replication', 'pgquorum_parts_of';

CREATE OR REPLACE FUNCTION pgquorum_internal.column_names(target regclass) RETURNS jsonb
LANGUAGE c STABLE STRICT PARALLEL UNSAFE AS '$libdir/pgquorum_replication', 'pgquorum_column_names';

CREATE OR REPLACE FUNCTION pgquorum_internal.has_custom_types(target regclass) RETURNS boolean
LANGUAGE c STABLE STRICT PARALLEL UNSAFE AS '$libdir/pgquorum_replication', 'pgquorum_has_custom_types';

CREATE OR REPLACE FUNCTION pgquorum_internal.has_checks(target regclass) RETURNS boolean
LANGUAGE c STABLE STRICT PARALLEL UNSAFE AS '$libdir/pgquorum_replication', 'pgquorum_has_checks';

CREATE OR REPLACE FUNCTION pgquorum_internal.has_canonical_bytes(classes oidvector, collations oidvector) RETURNS boolean
LANGUAGE c STABLE STRICT PARALLEL UNSAFE AS '$libdir/pgquorum_replication', 'pgquorum_has_canonical_bytes';

REVOKE ALL ON FUNCTION pgquorum_internal.column_names(regclass), pgquorum_internal.has_custom_types(regclass), pgquorum_internal.has_checks(regclass),
  pgquorum_internal.has_canonical_bytes(oidvector, oidvector) FROM PUBLIC;

CREATE OR REPLACE FUNCTION pgquorum_internal.check_part(relation regclass, OUT problem text, OUT advice text)
LANGUAGE plpgsql STABLE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  c pg_class;
  pkey pg_index;
  late name := (SELECT tgname FROM pg_trigger WHERE tgrelid = relation AND tgtype & 3 = 3 -- BEFORE, FOR EACH ROW
                AND tgname > 'zz_pgquorum_guard' LIMIT 1);
  publication oid := (SELECT prpubid FROM pg_publication_rel WHERE prrelid = relation AND prattrs IS NOT NULL
                      AND (SELECT pubupdate OR pubdelete FROM pg_publication WHERE oid = prpubid) LIMIT 1);
  has_other_owner boolean;
  may_have_null_keys boolean;
  has_crdt_domain boolean;
BEGIN
  SELECT * INTO c FROM pg_class WHERE oid = relation;
  SELECT * INTO pkey FROM pg_index WHERE indrelid = relation AND indisprimary AND indisvalid;
  -- Most tables need none of these queries.
  IF pkey.indexrelid IS NULL THEN
    has_other_owner := c.relispartition AND NOT pgquorum_internal.has_key(relation)
      AND EXISTS (SELECT FROM pg_class WHERE oid = pg_partition_root(relation) AND NOT pg_has_role(c.relowner, relowner, 'USAGE'));
    may_have_null_keys := EXISTS (SELECT FROM pg_constraint k JOIN pg_index i ON i.indexrelid = pgquorum_internal.key_index(relation)
      WHERE k.conrelid = relation AND k.contype = 'n' AND NOT k.convalidated AND k.conkey && (i.indkey::smallint[])[0:i.indnkeyatts - 1]);
  END IF;
  IF pgquorum_internal.has_custom_types(relation) THEN
    has_crdt_domain := EXISTS (SELECT FROM pg_attribute a WHERE a.attrelid = relation AND a.attnum > 0 AND NOT a.attisdropped
      AND (SELECT (SELECT b.typnamespace FROM pg_type b WHERE b.oid = pgquorum_internal.base_type(t.oid))
           FROM pg_type t WHERE t.oid = a.atttypid AND t.typtype = 'd') = 'crdt'::regnamespace);
  END IF;
  IF c.relkind NOT IN ('r', 'p') OR c.relpersistence <> 'p' THEN
    problem := 'Only ordinary and partitioned tables can be replicated: no view, not temporary, not unlogged.';
  ELSIF c.relnamespace::regnamespace::text IN ('pg_catalog', 'information_schema', 'system', 'pgquorum_internal') THEN
    problem := 'It belongs to the system.';
  ELSIF c.relam = (SELECT oid FROM pg_am WHERE amname = 'fusion') THEN
    problem := 'It is a fusion table. Its changes are not in WAL, so they would not reach the other sites. A new table needs USING heap.';
    advice := format('ALTER TABLE %s SET ACCESS METHOD heap;', relation);
  ELSIF publication IS NOT NULL THEN
    problem := format('Publication "%s" has a list of its columns. PostgreSQL would refuse its updates and deletes, as a replicated table '
                      'has REPLICA IDENTITY FULL.', (SELECT pubname FROM pg_publication WHERE oid = publication));
    advice := 'Drop the publication, add the table, and create the publication again with system.create_publication().';
  ELSIF has_other_owner THEN
    problem := 'It is a partition without a primary key, and has another owner than the partitioned table.';
    advice := 'Add a primary key, or give the table and its partitions one owner.';
  ELSIF may_have_null_keys THEN
    problem := 'A unique index would be its key, but a NOT NULL constraint of its columns is not valid.';
    advice := 'Fill the column first, and add the constraint without NOT VALID.';
  ELSIF NOT pkey.indimmediate THEN
    problem := 'Its primary key is deferrable.';
  ELSIF EXISTS (SELECT FROM pg_index WHERE indrelid = relation AND (indisexclusion OR indisunique AND NOT indimmediate)) THEN
    problem := 'It has an exclusion constraint or a deferrable unique one.';
    advice := 'Use a unique constraint that is not deferrable.';
  ELSIF EXISTS (SELECT FROM pg_attribute WHERE attrelid = relation AND attgenerated <> ''
                AND attnum = ANY ((pkey.indkey::smallint[])[0:pkey.indnkeyatts - 1])) THEN
    problem := 'A column of its primary key is generated.';
  ELSIF has_crdt_domain THEN
    problem := 'It has a column of a domain over a replicated type; what a merge makes might not satisfy the domain.';
    advice := 'Use the type itself, and a CHECK of the table if need be.';
  ELSIF NOT pgquorum_internal.has_canonical_bytes(pkey.indclass, pkey.indcollation) THEN
    problem := 'The type or collation of its key does not guarantee that equal values have equal bytes, by which row metadata is found.';
    advice := 'Use a key of integers, numeric, text, citext, uuid, enums, dates or times, and a unique constraint for the present one.';
  ELSIF late IS NOT NULL THEN
    problem := format('Its trigger "%s" could change or skip a row after the capture trigger has recorded it: triggers '
                      'fire in name order.', late);
    advice := 'Give it a name that sorts before "zz_pgquorum", byte by byte.';
  ELSE
    problem := pgquorum_internal.sequence_problem(relation);
  END IF;
END
$$;

CREATE OR REPLACE FUNCTION pgquorum_internal.table_signature(relation regclass) RETURNS text
LANGUAGE plpgsql STABLE SET search_path = pg_catalog, pg_temp SET quote_all_identifiers = off AS $$
DECLARE
  key smallint[] := (SELECT (indkey::smallint[])[0:indnkeyatts - 1] FROM pg_index WHERE indrelid = relation AND indisprimary);
  rules text[];
  counter name;
BEGIN
  IF (SELECT relispartition FROM pg_class WHERE oid = relation) THEN
    RAISE EXCEPTION 'table "%" cannot be replicated', relation
      USING ERRCODE = '55000', DETAIL = 'It is a partition.', HINT = 'Add the partitioned table; its partitions come with it.';
  END IF;
  PERFORM pgquorum_internal.require_fit(p) FROM pgquorum_internal.parts_of(relation) p;
  IF pg_partition_root(relation) IS NOT NULL THEN
    rules := ARRAY(SELECT format('%s OF PARTITION %s', pg_get_constraintdef(oid), relid)
                   FROM pg_partition_tree(relation) JOIN pg_constraint ON conrelid = relid WHERE level > 0 AND contype = 'f' AND conparentid = 0);
  END IF;
  IF pgquorum_internal.has_custom_types(relation) THEN  -- citext folds case by the database's locale
    rules := rules || ARRAY(SELECT DISTINCT format('LOCALE %s', coalesce(to_jsonb(b) ->> 'daticulocale', to_jsonb(b) ->> 'datlocale', b.datctype))
                            FROM pg_index x JOIN pg_opclass o ON o.oid = ANY (x.indclass::oid[]) AND o.opcname = 'citext_ops'
                                 JOIN pg_database b ON b.datname = current_database()
                            WHERE x.indexrelid = pgquorum_internal.key_index(relation));
  END IF;
  FOREACH counter IN ARRAY pgquorum_internal.counter_columns(relation) LOOP
    rules := rules || format('COUNTER %I', counter);
  END LOOP;
  RETURN nullif(array_to_string(ARRAY(
    SELECT format('%I %s%s%s%s', attname, format_type(atttypid, atttypmod), CASE WHEN attnotnull THEN ' NOT NULL' END,
                  CASE WHEN attnum = ANY (key) THEN ' KEY' END,
                  CASE WHEN attgenerated <> ''
                       THEN ' GENERATED ' || (SELECT pg_get_expr(adbin, adrelid) FROM pg_attrdef WHERE adrelid = attrelid AND adnum = attnum) END)
    FROM pg_attribute WHERE attrelid = relation AND attnum > 0 AND NOT attisdropped ORDER BY attname), ', '), '')
    || array_to_string(''::text || ARRAY(
      SELECT d FROM (SELECT 'UNIQUE ' || regexp_replace(pg_get_indexdef(indexrelid), '^.*? USING \w+ ', '')
                     FROM pg_index WHERE indrelid = relation AND indisunique AND indisready AND NOT indisprimary
                     UNION ALL SELECT format('INHERITS %s', inhparent::regclass) FROM pg_inherits WHERE inhrelid = relation
                     UNION ALL SELECT pg_get_constraintdef(oid) FROM pg_constraint WHERE conrelid = relation AND contype = 'f' AND conparentid = 0
                     UNION ALL SELECT unnest(rules)) c(d) ORDER BY d COLLATE "C"), ', ');
END
$$;

CREATE OR REPLACE FUNCTION pgquorum_internal.check_inheritance(target regclass) RETURNS void
LANGUAGE plpgsql STABLE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  parent regclass;
BEGIN
  FOR parent IN SELECT inhparent FROM pg_inherits WHERE inhrelid = target LOOP
    IF NOT EXISTS (SELECT FROM pgquorum_internal.replicated_table WHERE relation = parent) AND NOT pgquorum_internal.is_shared_unlogged(parent) THEN
      RAISE EXCEPTION 'table "%" inherits from table "%", which is not replicated', target, parent USING ERRCODE = '55000',
        DETAIL = 'A change of its parent would change it at one site only.', HINT = format('Add table %s first, or in the same transaction.', parent);
    END IF;
  END LOOP;
END
$$;

CREATE OR REPLACE FUNCTION pgquorum_internal.adopt_new_partitions(root regclass) RETURNS void
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  is_replicated boolean := EXISTS (SELECT FROM pgquorum_internal.replicated_table WHERE relation = root);
  part regclass;
BEGIN
  -- Not parts_of(), which would lock the partitions of a table that is not replicated.
  FOR part IN WITH RECURSIVE below(id) AS (SELECT root::oid UNION ALL
                                           SELECT unnest(ARRAY(SELECT inhrelid FROM pg_inherits WHERE inhparent = id)) FROM below)
              SELECT id FROM below LOOP
    IF part <> root AND EXISTS (SELECT FROM pgquorum_internal.replicated_table WHERE relation = part) THEN
      PERFORM pgquorum_internal.table_signature(part);  -- raises
    END IF;
    CONTINUE WHEN NOT is_replicated OR EXISTS (SELECT FROM pg_trigger WHERE tgrelid = part AND tgname = 'zz_pgquorum_guard_truncate');
    PERFORM pgquorum_internal.require_fit(part);
    IF pgquorum_internal.has_rows(part) THEN
      RAISE EXCEPTION 'table "%" has rows and cannot become a partition of a replicated table', part USING ERRCODE = '55000',
        DETAIL = 'The other sites would not be sent them.', HINT = 'Attach it empty, and insert the rows.';
    END IF;
    PERFORM pgquorum_internal.prepare_part(part);
  END LOOP;
END
$$;

CREATE OR REPLACE FUNCTION pgquorum_internal.adopt_partitions() RETURNS event_trigger
LANGUAGE plpgsql VOLATILE SECURITY DEFINER SET search_path = pg_catalog, pg_temp
SET plan_cache_mode = force_generic_plan SET enable_seqscan = off SET jit = off AS $$
DECLARE
  named oid;
  root oid;
  c pg_class;
BEGIN
  IF NOT EXISTS (SELECT FROM pgquorum_internal.replicated_table) THEN
    RETURN;
  END IF;
  -- The extension's own statements, which may find a table half prepared.
  IF current_setting('session_replication_role') = 'replica' AND current_setting('pgquorum.replicate_ddl', true) IS DISTINCT FROM 'on' THEN
    RETURN;
  END IF;
  FOR named IN SELECT DISTINCT objid FROM pg_event_trigger_ddl_commands() WHERE classid = 'pg_class'::regclass LOOP
    SELECT * INTO c FROM pg_class WHERE oid = named AND relkind IN ('r', 'p', 'f');
    CONTINUE WHEN NOT FOUND;
    root := coalesce(pg_partition_root(named), named);
    IF c.relkind = 'p' OR c.relispartition THEN
      PERFORM pgquorum_internal.adopt_new_partitions(root);
    END IF;
    CONTINUE WHEN NOT EXISTS (SELECT FROM pgquorum_internal.replicated_table WHERE relation = root);
    IF c.relpersistence = 'u' AND pgquorum_internal.is_shared_unlogged(named) THEN
      PERFORM pgquorum_internal.release_unlogged(named);
    ELSIF c.relpersistence <> 'p' OR c.relam = (SELECT oid FROM pg_am WHERE amname = 'fusion') THEN
      PERFORM pgquorum_internal.require_fit(named);
    ELSIF named = root THEN
      PERFORM pgquorum_internal.check_inheritance(root), pgquorum_internal.try_allow_changes(root);
    END IF;
  END LOOP;
END
$$;

CREATE OR REPLACE FUNCTION pgquorum_internal.touch_rows(target regclass, condition text) RETURNS bigint
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp SET pgquorum.replicate_ddl = off AS $$
DECLARE
  touched record;
  rows bigint;
BEGIN
  SELECT a.attname AS name, a.attidentity = 'a' AS always INTO touched
  FROM pg_attribute a LEFT JOIN pg_index i ON i.indexrelid = pgquorum_internal.key_index(target) AND a.attnum = ANY (i.indkey::smallint[])
  WHERE a.attrelid = target AND a.attnum > 0 AND NOT a.attisdropped AND a.attgenerated = ''
  ORDER BY a.attidentity = 'a', i.indrelid IS NULL, a.attnum LIMIT 1;
  IF touched.always THEN
    EXECUTE format('ALTER TABLE %s ALTER %I SET GENERATED BY DEFAULT', target, touched.name);
  END IF;
  rows := pgquorum_internal.write_as_owner(target, 'UPDATE', format('SET %I = %1$I WHERE %2$s', touched.name, condition));
  IF touched.always THEN
    EXECUTE format('ALTER TABLE %s ALTER %I SET GENERATED ALWAYS', target, touched.name);
  END IF;
  RETURN rows;
END
$$;

CREATE OR REPLACE FUNCTION pgquorum_internal.equip_table(target regclass, rules pgquorum_internal.table_rules, floors jsonb) RETURNS void
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp SET pgquorum.replicate_ddl = off SET session_replication_role = replica AS $$
DECLARE
  arguments text := pgquorum_internal.guard_arguments(target, rules);
BEGIN
  PERFORM pgquorum_internal.drop_guard(target)  -- of the site whose dump made the table
  WHERE EXISTS (SELECT FROM pgquorum_internal.parts_of(target) p JOIN pg_trigger ON tgrelid = p WHERE tgname ~ '^zz_pgquorum_');
  PERFORM pgquorum_internal.prepare_part(p) FROM pgquorum_internal.parts_of(target) p;
  PERFORM pgquorum_internal.put_row_guard(target, arguments);
  IF pgquorum_internal.has_merging_columns(target) THEN
    EXECUTE format('CREATE TRIGGER zz_pgquorum_assign BEFORE UPDATE ON %s FOR EACH ROW EXECUTE FUNCTION crdt.assign()', target);
  END IF;
  PERFORM pgquorum_internal.spread_sequences(target, floors);
  INSERT INTO pgquorum_internal.replicated_table (relation, conflict_strategy, primary_site, column_level, conflict_function, key_updates,
                                                  inserts, deletions)
  VALUES (target, rules.strategy, rules.primary_site, rules.column_level, rules.conflict_function, rules.key_updates, rules.inserts, rules.deletions);
END
$$;

CREATE OR REPLACE VIEW system.replicated_tables AS
SELECT t.relation::regclass::text AS table_name, coalesce(t.conflict_strategy, g.conflict_strategy) AS conflict_strategy,
       t.column_level, coalesce(t.primary_site, CASE WHEN t.conflict_strategy IS NULL THEN g.primary_site END) AS primary_site,
       EXISTS (SELECT FROM pg_catalog.pg_trigger tr WHERE tr.tgrelid = t.relation AND tr.tgname = 'zz_pgquorum_guard'
               AND tr.tgenabled <> 'D') AS captured,
       (SELECT count(*) FROM pgquorum_internal.tombstone d WHERE d.relation = t.relation)
       + (SELECT count(*) FROM pgquorum_internal.row_state s WHERE s.relation = t.relation AND s.writer = '0') AS tombstones,
       t.added_at, coalesce(t.conflict_function, CASE WHEN t.conflict_strategy IS NULL THEN g.conflict_function END) AS conflict_function,
       t.key_updates, coalesce(t.deletions, CASE WHEN t.conflict_strategy IS NULL THEN g.deletions END) AS deletions,
       coalesce(t.inserts, CASE WHEN t.conflict_strategy IS NULL THEN g.inserts END) AS inserts,
       NOT EXISTS (SELECT FROM pg_catalog.pg_index i WHERE i.indrelid = t.relation AND i.indisprimary)
       AND NOT EXISTS (SELECT FROM pgquorum_internal.changeable_table c WHERE c.relation = t.relation AND c.changeable) AS insert_only
FROM pgquorum_internal.replicated_table t CROSS JOIN pgquorum_internal.replication_group g;

COMMENT ON COLUMN system.replicated_tables.insert_only IS
  'its rows cannot be updated or deleted: it has no primary key, and was added as insert-only or a site has an older release';

CREATE OR REPLACE VIEW system.replication_conflicts AS
SELECT id, detected_at, table_name, kind, operation, outcome, local_site_id, local_time, remote_site_id, remote_time,
       CASE WHEN strategy IN ('error', 'skip') THEN NULL WHEN outcome = 'applied' THEN remote_site_id
            WHEN outcome = 'skipped' THEN local_site_id END AS winner_site_id,
       CASE WHEN kind IN ('update_deleted', 'delete_updated') AND deletions IN ('win', 'lose') THEN 'deletions ' || deletions
            WHEN kind = 'delete_displaced' THEN 'a displaced row is deleted with its rival or its parent'
            WHEN kind = 'insert_insert' AND inserts IS NOT NULL AND strategy = 'first_write_wins' THEN 'the row that was inserted first wins'
            WHEN kind = 'insert_insert' AND inserts IS NOT NULL AND strategy = 'last_writer_wins' THEN 'the row that was inserted last wins'
            WHEN strategy = 'custom' THEN 'the conflict function has decided'
            WHEN outcome = 'kept_both' THEN 'the later write is shown, the others are kept'
            WHEN outcome = 'merged' THEN 'each column shows the write that wins it'
            WHEN strategy IN ('error', 'skip') THEN 'strategy ' || strategy || ': the row stays'
            WHEN strategy = 'primary' THEN 'the primary site''s write wins, without one the later'
            WHEN local_time = remote_time THEN
              CASE strategy WHEN 'first_write_wins' THEN 'written at the same time: the lower site wins'
                            ELSE 'written at the same time: the higher site wins' END
            WHEN strategy = 'first_write_wins' THEN 'the earlier write wins'
            ELSE 'the later write wins' END AS reason,
       CASE WHEN pg_catalog.pg_has_role('pgquorum_admin', 'USAGE') THEN local_row END AS local_row,
       CASE WHEN pg_catalog.pg_has_role('pgquorum_admin', 'USAGE') THEN remote_row END AS remote_row
FROM pgquorum_internal.replication_conflict
     LEFT JOIN (SELECT r.relation, coalesce(r.deletions, CASE WHEN r.conflict_strategy IS NULL THEN g.deletions END) AS deletions,
                       coalesce(r.inserts, CASE WHEN r.conflict_strategy IS NULL THEN g.inserts END) AS inserts
                FROM pgquorum_internal.replicated_table r CROSS JOIN pgquorum_internal.replication_group g) t
     ON t.relation = pg_catalog.to_regclass(table_name);

COMMENT ON COLUMN system.replication_conflicts.kind IS
  'insert_insert, update_update, update_deleted (a change meets a deletion), delete_updated (a deletion meets a change) or '
  'delete_displaced (this site has deleted a displaced row)';

REVOKE ALL ON FUNCTION pgquorum_internal.ask_site(text, text), pgquorum_internal.require_fit(regclass),
  pgquorum_internal.check_replication_server(), pgquorum_internal.check_replication_settings(), pgquorum_internal.own_group(text),
  pgquorum_internal.database_identity(), pgquorum_internal.check_group_free(),
  pgquorum_internal.add_site(text, integer, text), pgquorum_internal.forget_site(integer),
  pgquorum_internal.admit_site(text, text, text, text), pgquorum_internal.own_conninfo(text, text), pgquorum_internal.site_conninfo(text),
  pgquorum_internal.table_signature(regclass), pgquorum_internal.await_peers(), pgquorum_internal.parts_of(regclass),
  pgquorum_internal.site_without_place(), pgquorum_internal.stamp_of(xid),
  pgquorum_internal.check_part(regclass), pgquorum_internal.prepare_part(regclass), pgquorum_internal.put_row_guard(regclass, text),
  pgquorum_internal.check_inheritance(regclass), pgquorum_internal.adopt_new_partitions(regclass), pgquorum_internal.adopt_partitions(),
  pgquorum_internal.touch_rows(regclass, text),
  pgquorum_internal.find_table(text, text), pgquorum_internal.check_table(text, text, text, text, text),
  pgquorum_internal.equip_table(regclass, pgquorum_internal.table_rules, jsonb),
  pgquorum_internal.register_table(text, text, pgquorum_internal.table_rules, boolean, jsonb) FROM PUBLIC;

CREATE TABLE pgquorum_internal.pending_setval (
  site_id integer NOT NULL,
  sequence oid NOT NULL,
  floor bigint NOT NULL
);

CREATE INDEX pending_setval_site ON pgquorum_internal.pending_setval (site_id, sequence);

CREATE OR REPLACE FUNCTION pgquorum_internal.sequences_of(target regclass, OUT sequence regclass, OUT column_name name) RETURNS SETOF record
LANGUAGE c STABLE STRICT PARALLEL UNSAFE ROWS 1 AS '$libdir/pgquorum_replication', 'pgquorum_sequences_of';

CREATE OR REPLACE FUNCTION pgquorum_internal.sequence_columns(seq regclass, OUT relation oid, OUT column_name name) RETURNS SETOF record
LANGUAGE plpgsql STABLE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  RETURN QUERY
  SELECT u.relation, (SELECT attname FROM pg_attribute WHERE attrelid = u.relation AND attnum = u.attnum)
  FROM (SELECT refobjid, refobjsubid FROM pg_depend
        WHERE classid = 'pg_class'::regclass AND objid = seq AND refclassid = 'pg_class'::regclass AND deptype IN ('a', 'i')
        UNION
        SELECT f.adrelid, f.adnum FROM pg_depend d, LATERAL (SELECT adrelid, adnum FROM pg_attrdef WHERE oid = d.objid OFFSET 0) f
        WHERE d.refclassid = 'pg_class'::regclass AND d.refobjid = seq AND d.classid = 'pg_attrdef'::regclass) u(relation, attnum);
END
$$;

CREATE OR REPLACE FUNCTION pgquorum_internal.sequence_key(seq regclass) RETURNS text
LANGUAGE plpgsql STABLE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  RETURN coalesce((SELECT ARRAY[c.relation::regclass::text, c.column_name] FROM pgquorum_internal.sequence_columns(seq) c
                   WHERE EXISTS (SELECT FROM pgquorum_internal.replicated_table t WHERE t.relation = c.relation OFFSET 0) ORDER BY 1 LIMIT 1),
                  '{NULL, NULL}') || seq::text;
END
$$;

CREATE OR REPLACE FUNCTION pgquorum_internal.find_sequence(key text) RETURNS regclass
LANGUAGE plpgsql STABLE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  parts text[] := key;
  named oid := to_regclass(parts[3]);
  -- A column can own one sequence and call another, and sequences_of() has one column for each.
  candidates oid[] := ARRAY(SELECT sequence FROM pgquorum_internal.sequences_of(to_regclass(parts[1])) WHERE column_name = parts[2]);
  seq oid := CASE WHEN cardinality(candidates) = 1 THEN candidates[1] ELSE named END;
BEGIN
  RETURN (SELECT sequence FROM pgquorum_internal.replicated_sequence WHERE sequence = seq);
END
$$;

CREATE OR REPLACE FUNCTION pgquorum_internal.gives_ids(q pg_catalog.pg_sequence) RETURNS boolean
LANGUAGE plpgsql IMMUTABLE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  RETURN q.seqincrement > 0 AND (NOT q.seqcycle OR q.seqmax >= 1::bigint << 62);
END
$$;

CREATE OR REPLACE FUNCTION pgquorum_internal.sequence_problem(target regclass) RETURNS text
LANGUAGE plpgsql STABLE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  RETURN (SELECT format('Its sequence %s %s.', s.sequence, CASE WHEN q.seqincrement > 0 THEN 'starts again when it has reached its end'
                                                                ELSE 'counts downwards' END)
          FROM pgquorum_internal.sequences_of(target) s JOIN pg_sequence q ON q.seqrelid = s.sequence
          WHERE NOT pgquorum_internal.gives_ids(q) LIMIT 1);
END
$$;

CREATE OR REPLACE FUNCTION pgquorum_internal.lock_sequence(seq regclass) RETURNS void
LANGUAGE c VOLATILE STRICT PARALLEL UNSAFE AS '$libdir/pgquorum_replication', 'pgquorum_lock_sequence';

CREATE OR REPLACE FUNCTION pgquorum_internal.alter_sequence(seq regclass, increment bigint, start bigint, restart bigint) RETURNS void
LANGUAGE c VOLATILE STRICT PARALLEL UNSAFE AS '$libdir/pgquorum_replication', 'pgquorum_alter_sequence';

CREATE OR REPLACE FUNCTION pgquorum_internal.mark_sequence(seq regclass, last_value bigint, is_called boolean, unused bigint) RETURNS void
LANGUAGE c VOLATILE STRICT PARALLEL UNSAFE AS '$libdir/pgquorum_replication', 'pgquorum_mark_sequence';

CREATE OR REPLACE FUNCTION pgquorum_internal.advance_sequence(seq regclass, floor bigint) RETURNS void
LANGUAGE c VOLATILE STRICT PARALLEL UNSAFE AS '$libdir/pgquorum_replication', 'pgquorum_advance_sequence';

CREATE OR REPLACE FUNCTION pgquorum_internal.own_value(layout pgquorum_internal.replicated_sequence, floor numeric) RETURNS numeric
LANGUAGE plpgsql STABLE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  site integer := (SELECT site_id FROM pgquorum_internal.replication_group);
  step numeric := layout.block::numeric * pgquorum_internal.sequence_step();
  lowest numeric := greatest(floor, CASE WHEN layout.reserved_for <> site THEN layout.reserved_below END);
BEGIN
  RETURN lowest + mod(mod(layout.phase + layout.block::numeric * site - lowest, step) + step, step);
END
$$;

CREATE OR REPLACE FUNCTION pgquorum_internal.first_unused(seq regclass, block bigint) RETURNS numeric
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  lowest numeric;
BEGIN
  EXECUTE format('SELECT last_value::numeric + CASE WHEN log_cnt < 0 THEN is_called::integer * $2 + log_cnt + 1 ELSE is_called::integer * $1 END FROM %s',
                 seq) INTO lowest USING block, (SELECT seqincrement FROM pg_sequence WHERE seqrelid = seq);
  RETURN lowest;
END
$$;

CREATE OR REPLACE FUNCTION pgquorum_internal.current_layout(seq regclass) RETURNS pgquorum_internal.replicated_sequence
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  IF current_setting('transaction_isolation') <> 'read committed' THEN
    PERFORM FROM pgquorum_internal.replicated_sequence WHERE sequence = seq FOR SHARE;
  END IF;
  RETURN (SELECT r FROM pgquorum_internal.replicated_sequence r, pgquorum_internal.replication_group WHERE r.sequence = seq AND NOT r.is_open);
END
$$;

CREATE OR REPLACE FUNCTION pgquorum_internal.sequence_layout(seq regclass, sent jsonb) RETURNS pgquorum_internal.replicated_sequence
LANGUAGE plpgsql STABLE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  RETURN (SELECT jsonb_populate_record(
            coalesce((SELECT r FROM pgquorum_internal.replicated_sequence r WHERE r.sequence = seq),
                     ROW(seq, seqincrement, seqstart, seqincrement, mod(seqstart, seqincrement), NULL, NULL, false)::pgquorum_internal.replicated_sequence),
            coalesce(sent, '{}') - 'sequence')
          FROM pg_sequence WHERE seqrelid = seq);
END
$$;

CREATE OR REPLACE FUNCTION pgquorum_internal.sequence_is_aligned(layout pgquorum_internal.replicated_sequence) RETURNS boolean
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  RETURN (SELECT seqincrement = layout.block::numeric * pgquorum_internal.sequence_step()
                 AND seqstart = pgquorum_internal.own_value(layout, seqstart) AND last = pgquorum_internal.own_value(layout, last)
          FROM pg_sequence, pgquorum_internal.sequence_position(layout.sequence, 0) last WHERE seqrelid = layout.sequence);
END
$$;

CREATE OR REPLACE FUNCTION pgquorum_internal.align_sequence(layout pgquorum_internal.replicated_sequence, floor numeric) RETURNS void
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  seq regclass := layout.sequence;
  step numeric := layout.block::numeric * pgquorum_internal.sequence_step();
  highest bigint := (SELECT seqmax FROM pg_sequence WHERE seqrelid = seq);
  start numeric := pgquorum_internal.own_value(layout, greatest(layout.own_start, (SELECT seqmin FROM pg_sequence WHERE seqrelid = seq)));
  next numeric;
  unused numeric;
BEGIN
  IF layout IN (SELECT r FROM pgquorum_internal.replicated_sequence r WHERE r.sequence = seq) THEN
    IF layout.is_open THEN
      PERFORM pgquorum_internal.advance_sequence(seq, least(floor, highest)::bigint) WHERE floor IS NOT NULL;
      RETURN;
    ELSIF pgquorum_internal.sequence_is_aligned(layout)
          AND (pgquorum_internal.own_value(layout, pgquorum_internal.sequence_position(seq, layout.block)) < floor) IS NOT TRUE THEN
      RETURN;
    END IF;
  END IF;
  PERFORM pgquorum_internal.lock_sequence(seq);
  unused := pgquorum_internal.first_unused(seq, layout.block);
  next := pgquorum_internal.own_value(layout, greatest(pgquorum_internal.sequence_position(seq, layout.block), floor));
  IF greatest(start, next) > highest THEN
    RAISE EXCEPTION 'sequence % has no values left for this site', seq USING ERRCODE = '55000',
      DETAIL = format('It ends at %s; each site takes every %sth value.', highest, step), HINT = 'Raise its MAXVALUE.';
  END IF;
  PERFORM pgquorum_internal.alter_sequence(seq, step::bigint, start::bigint, next::bigint);
  PERFORM pgquorum_internal.mark_sequence(seq, next::bigint, false, least(unused, next)::bigint);
  DELETE FROM pgquorum_internal.replicated_sequence r WHERE r.sequence = seq;
  INSERT INTO pgquorum_internal.replicated_sequence SELECT layout.*;
END
$$;

CREATE OR REPLACE FUNCTION pgquorum_internal.spread_sequence(seq regclass, floor bigint DEFAULT NULL) RETURNS bigint
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  layout pgquorum_internal.replicated_sequence := pgquorum_internal.sequence_layout(seq, NULL);
  known boolean := EXISTS (SELECT FROM pgquorum_internal.replicated_sequence r WHERE r.sequence = seq);
  defined pg_sequence := (SELECT q FROM pg_sequence q WHERE seqrelid = seq);
  used numeric;
BEGIN
  IF NOT EXISTS (SELECT FROM pgquorum_internal.replication_group) OR NOT known AND NOT pgquorum_internal.gives_ids(defined) THEN
    RETURN NULL;
  ELSIF NOT pgquorum_internal.gives_ids(defined) THEN
    RAISE EXCEPTION 'replicated sequence % cannot cycle or descend', seq USING ERRCODE = '0A000',
      DETAIL = 'It would give values that other sites give too.', HINT = 'Create another sequence.';
  END IF;
  IF NOT layout.is_open THEN
    IF floor IS NULL AND pgquorum_internal.open_if_new(seq) THEN
      RETURN NULL;
    END IF;
  ELSIF floor IS NULL THEN
    RETURN NULL;
  ELSE  -- by an earlier release's schema change
    layout := pgquorum_internal.closing_layout(layout);
    known := false;
  END IF;
  IF known AND defined.seqstart <> pgquorum_internal.own_value(layout, defined.seqstart) THEN
    layout.own_start := defined.seqstart;
  END IF;
  IF known AND defined.seqincrement <> layout.block::numeric * pgquorum_internal.sequence_step() THEN
    used := pgquorum_internal.sequence_position(seq, layout.block);
    layout.own_increment := defined.seqincrement;
    layout.block := defined.seqincrement;
    layout.phase := mod(layout.phase, layout.block);
  END IF;
  PERFORM pgquorum_internal.align_sequence(layout, greatest(floor, used));
  PERFORM pgquorum_internal.advance_sequence(seq, used::bigint) WHERE used IS NOT NULL;
  RETURN CASE WHEN layout.reserved_below IS NULL
              THEN least(pgquorum_internal.own_value(layout, pgquorum_internal.sequence_position(seq, layout.block)), defined.seqmax) END;
END
$$;

CREATE OR REPLACE FUNCTION pgquorum_internal.floor_key(seq regclass, column_name name) RETURNS text
LANGUAGE sql STABLE SET search_path = pg_catalog, pg_temp AS $$ SELECT ARRAY[column_name, relname]::text FROM pg_class WHERE oid = seq $$;

CREATE OR REPLACE FUNCTION pgquorum_internal.sequence_floors(target regclass) RETURNS jsonb
LANGUAGE sql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
  SELECT pgquorum_internal.close_sequences(ARRAY(SELECT sequence FROM pgquorum_internal.sequences_of(target)));
  SELECT coalesce(jsonb_object_agg(key, greatest(pgquorum_internal.sequence_position(s.sequence, l.block), l.reserved_below,
                                                 pgquorum_internal.highest_value(target, s.column_name)::numeric + l.block)), '{}')
         || jsonb_build_object('', jsonb_object_agg(key, to_jsonb(l)))
  FROM pgquorum_internal.sequences_of(target) s, pgquorum_internal.sequence_layout(s.sequence, NULL) l,
       unnest(ARRAY[s.column_name::text, pgquorum_internal.floor_key(s.sequence, s.column_name)]) key
$$;

CREATE OR REPLACE FUNCTION pgquorum_internal.spread_sequences(target regclass, floors jsonb) RETURNS void
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  s record;
  key text;
  layout pgquorum_internal.replicated_sequence;
BEGIN
  FOR s IN SELECT *, pgquorum_internal.highest_value(target, column_name) AS highest FROM pgquorum_internal.sequences_of(target) LOOP
    CONTINUE WHEN CASE WHEN floors = '{}' AND s.highest IS NULL THEN pgquorum_internal.open_if_new(s.sequence) END;
    key := coalesce((SELECT k FROM pgquorum_internal.floor_key(s.sequence, s.column_name) k WHERE floors ? k), s.column_name);
    layout := pgquorum_internal.sequence_layout(s.sequence, CASE WHEN floors = '{}' OR floors ? '' THEN floors -> '' -> key
                                                                 ELSE '{"block": 1, "phase": 0}' END);
    PERFORM pgquorum_internal.align_sequence(layout, greatest(s.highest::numeric + layout.block, (floors ->> key)::numeric));
    PERFORM pgquorum_internal.advance_sequence(s.sequence, s.highest + layout.block) WHERE s.highest IS NOT NULL;
  END LOOP;
END
$$;

CREATE OR REPLACE FUNCTION pgquorum_internal.restore_sequences(target regclass) RETURNS void
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp SET pgquorum.replicate_ddl = off AS $$
DECLARE
  s record;
  highest bigint;
BEGIN
  PERFORM pgquorum_internal.align_sequence(r, NULL)
  FROM pgquorum_internal.replicated_sequence r JOIN pg_sequence ON seqrelid = r.sequence WHERE target IS NULL;
  FOR s IN DELETE FROM pgquorum_internal.replicated_sequence r USING pgquorum_internal.sequences_of(target) o, pg_sequence q
           WHERE r.sequence = o.sequence AND q.seqrelid = r.sequence
             AND NOT EXISTS (SELECT FROM pgquorum_internal.sequence_columns(r.sequence) other
                             JOIN pgquorum_internal.replicated_table t ON t.relation = other.relation WHERE t.relation <> target)
           RETURNING o.sequence, o.column_name, r.own_increment, greatest(r.own_start, q.seqmin) AS start, q.seqmax LOOP
    EXECUTE format('ALTER SEQUENCE %s INCREMENT BY %s START WITH %s', s.sequence, s.own_increment, s.start);
    highest := pgquorum_internal.highest_value(target, s.column_name);
    IF highest BETWEEN pgquorum_internal.sequence_position(s.sequence, 0) AND s.seqmax THEN
      PERFORM setval(s.sequence, highest);
    END IF;
  END LOOP;
END
$$;

CREATE OR REPLACE FUNCTION pgquorum_internal.standalone_sequences(schema_name text) RETURNS SETOF pg_class
LANGUAGE plpgsql STABLE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  RETURN QUERY
  SELECT c.* FROM pg_class c JOIN pg_sequence q ON q.seqrelid = c.oid JOIN pg_namespace n ON n.oid = c.relnamespace
  WHERE n.nspname = schema_name AND pgquorum_internal.gives_ids(q)
    AND NOT EXISTS (SELECT FROM pg_depend WHERE classid = 'pg_class'::regclass AND objid = c.oid AND deptype = 'e')
    AND NOT EXISTS (SELECT FROM pgquorum_internal.sequence_columns(c.oid) u JOIN pg_class t ON t.oid = u.relation
                    WHERE t.relkind IN ('r', 'p') AND t.relpersistence <> 't'
                      AND t.oid NOT IN (SELECT relation FROM pgquorum_internal.unlogged_table)
                      AND NOT (t.relispartition AND pg_partition_root(t.oid) IN (SELECT relation FROM pgquorum_internal.replicated_table)))
  ORDER BY c.relname;
END
$$;

CREATE OR REPLACE FUNCTION pgquorum_internal.schema_sequence_floors(schema_name text) RETURNS jsonb
LANGUAGE sql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
  SELECT pgquorum_internal.close_sequences(ARRAY(SELECT oid FROM pgquorum_internal.standalone_sequences(schema_name)));
  SELECT coalesce(jsonb_object_agg(s.relname, to_jsonb(r) || jsonb_build_object(
           'floor', greatest(pgquorum_internal.sequence_position(s.oid, r.block), r.reserved_below))), '{}')
  FROM pgquorum_internal.standalone_sequences(schema_name) s JOIN pgquorum_internal.replicated_sequence r ON r.sequence = s.oid
$$;

CREATE OR REPLACE FUNCTION pgquorum_internal.watch_sequences() RETURNS event_trigger
LANGUAGE plpgsql VOLATILE SECURITY DEFINER SET search_path = pg_catalog, pg_temp
SET plan_cache_mode = force_generic_plan SET enable_seqscan = off SET jit = off AS $$
DECLARE
  s record;
BEGIN
  IF NOT EXISTS (SELECT FROM pg_event_trigger_ddl_commands() WHERE object_type = 'sequence') THEN
    RETURN;
  END IF;
  FOR s IN SELECT r.sequence::regclass, NOT r.is_open AND q.seqincrement > 0
                  AND q.seqincrement::numeric NOT IN (r.block, r.block::numeric * pgquorum_internal.sequence_step()) AS resized
           FROM pgquorum_internal.replicated_sequence r JOIN pg_sequence q ON q.seqrelid = r.sequence
           WHERE r.sequence = ANY (ARRAY(SELECT objid FROM pg_event_trigger_ddl_commands() WHERE classid = 'pg_class'::regclass)) LOOP
    IF s.resized AND pgquorum_internal.sites_would_differ() AND NOT pgquorum_internal.has_branches() THEN
      RAISE EXCEPTION 'the increment of replicated sequence % cannot be changed at one site', s.sequence USING ERRCODE = '0A000',
        DETAIL = 'Its values would overlap with those of other sites.', HINT = 'Run the statement with system.replicate_ddl().';
    END IF;
    PERFORM pgquorum_internal.spread_sequence(s.sequence);
    IF NOT EXISTS (SELECT FROM pgquorum_internal.replication_group) THEN  -- the site has left its group
      DELETE FROM pgquorum_internal.replicated_sequence r USING pg_sequence q
      WHERE r.sequence = s.sequence AND q.seqrelid = r.sequence AND q.seqincrement <> r.block::numeric * pgquorum_internal.sequence_step();
    END IF;
  END LOOP;
END
$$;

CREATE OR REPLACE FUNCTION pgquorum_internal.rounded_for_setval(seq oid, value bigint) RETURNS bigint
LANGUAGE sql STABLE SET search_path = pg_catalog, pg_temp AS $$
  SELECT coalesce((SELECT (own - CASE WHEN own > q.seqmax THEN q.seqincrement ELSE 0 END)::bigint
                   FROM pgquorum_internal.replicated_sequence r JOIN pg_sequence q ON q.seqrelid = r.sequence,
                        pgquorum_internal.own_value(r, value) own
                   WHERE r.sequence = seq AND NOT r.is_open AND value BETWEEN q.seqmin AND q.seqmax), value)
$$;

CREATE OR REPLACE FUNCTION pgquorum_internal.misaligned_sequences() RETURNS SETOF regclass
LANGUAGE sql VOLATILE SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
  SELECT (r).sequence::regclass
  FROM (SELECT r FROM pgquorum_internal.replicated_sequence r JOIN pg_sequence q ON q.seqrelid = r.sequence
        WHERE NOT pg_is_in_recovery() AND NOT r.is_open
          AND r.sequence NOT IN (SELECT relation FROM pg_locks WHERE locktype = 'relation' AND mode = 'AccessExclusiveLock') OFFSET 0) s
  -- draw_reserved() passes through other values under this lock.
  WHERE CASE WHEN NOT pgquorum_internal.sequence_is_aligned(r) THEN
          CASE WHEN NOT EXISTS (SELECT FROM pg_locks WHERE relation = (r).sequence AND mode = 'ShareRowExclusiveLock' AND granted OFFSET 0)
               THEN NOT pgquorum_internal.sequence_is_aligned(r) END END
$$;

REVOKE ALL ON FUNCTION pgquorum_internal.sequence_columns(regclass), pgquorum_internal.lock_sequence(regclass),
  pgquorum_internal.mark_sequence(regclass, bigint, boolean, bigint), pgquorum_internal.advance_sequence(regclass, bigint),
  pgquorum_internal.alter_sequence(regclass, bigint, bigint, bigint), pgquorum_internal.first_unused(regclass, bigint),
  pgquorum_internal.current_layout(regclass), pgquorum_internal.gives_ids(pg_catalog.pg_sequence),
  pgquorum_internal.sequence_key(regclass), pgquorum_internal.find_sequence(text), pgquorum_internal.floor_key(regclass, name) FROM PUBLIC;

CREATE OR REPLACE FUNCTION pgquorum_internal.all_sites() RETURNS integer[]
LANGUAGE plpgsql STABLE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  RETURN (SELECT (SELECT site_id FROM pgquorum_internal.replication_group)
                 || (SELECT coalesce(array_agg(site_id ORDER BY site_id), '{}') FROM pgquorum_internal.replication_site));
END
$$;

CREATE OR REPLACE FUNCTION pgquorum_internal.key_columns(relation regclass, OUT n bigint, OUT name name) RETURNS SETOF record
LANGUAGE sql STABLE SET search_path = pg_catalog, pg_temp AS $$
  SELECT i.n, a.attname
  FROM pg_index x, unnest(x.indkey::smallint[]) WITH ORDINALITY i(attnum, n)
       JOIN pg_attribute a ON a.attrelid = relation AND a.attnum = i.attnum
  WHERE x.indexrelid = pgquorum_internal.key_index(relation) AND i.n <= x.indnkeyatts
  ORDER BY i.n
$$;

CREATE OR REPLACE FUNCTION pgquorum_internal.verified_table(relation regclass) RETURNS pgquorum_internal.verified_table
LANGUAGE sql STABLE SET search_path = pg_catalog, pg_temp SET quote_all_identifiers = on AS $$
  SELECT n.nspname || '.' || c.name, k.list, k.texts, h.expression
  FROM (SELECT quote_ident(relname) AS name, relnamespace FROM pg_class WHERE oid = relation) c
       JOIN (SELECT oid, quote_ident(nspname) AS nspname FROM pg_namespace) n ON n.oid = c.relnamespace,
       LATERAL (SELECT string_agg(quote_ident(kc.name) || CASE WHEN t.typnamespace = 'pg_catalog'::regnamespace OR t.typtype = 'e'
                                                               THEN '' ELSE '::text' END, ', ' ORDER BY kc.n) AS list,
                       format('ARRAY[%s]', string_agg(quote_ident(kc.name) || '::text', ', ' ORDER BY kc.n)) AS texts
                -- The operators of a type such as citext are not on the search path, so it is compared and sorted as text.
                FROM pgquorum_internal.key_columns(relation) kc JOIN pg_attribute ON attrelid = relation AND attname = kc.name
                     JOIN pg_type t ON t.oid = pgquorum_internal.base_type(atttypid)) k,
       LATERAL (SELECT format('hashint4extended(0, %s)', coalesce(string_agg(a.hash, ' # '), '0')) AS expression
                FROM (SELECT pgquorum_internal.value_hash(attname, atttypid, row_number() OVER (ORDER BY attname)) AS hash
                      FROM pg_attribute WHERE attrelid = relation AND attnum > 0 AND NOT attisdropped) a) h
$$;

CREATE OR REPLACE FUNCTION pgquorum_internal.hash_range(t pgquorum_internal.verified_table, lower jsonb, upper jsonb) RETURNS text[]
LANGUAGE sql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
  SELECT pgquorum_internal.ask_all_owners(
    'coalesce(sum(split_part(r, '' '', 1)::bigint)::text || '' '' || sum(split_part(r, '' '', 2)::numeric)::text, ''0 0'')', t.name,
    format('SELECT count(*)::text || '' '' || coalesce(sum(%s), 0)::text FROM', t.hash), 'WHERE ' || pgquorum_internal.key_range(t, lower, upper))
$$;

CREATE OR REPLACE FUNCTION system.verify_convergence(group_name text, table_name regclass DEFAULT NULL,
  max_differences integer DEFAULT 1000, patience interval DEFAULT '30 seconds')
RETURNS TABLE (differing_table text, key jsonb, site_id integer, row_hash bigint, written_at timestamptz, settled boolean)
LANGUAGE plpgsql VOLATILE PARALLEL UNSAFE SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
#variable_conflict use_column
DECLARE
  started timestamptz := clock_timestamp();
  run bigint;
  targets regclass[];
  verdict pgquorum_internal.table_verdict;
  rows bigint := 0;
  complete boolean := true;
  found pgquorum_internal.row_difference[] := '{}';
BEGIN
  PERFORM pgquorum_internal.own_group(group_name);
  IF current_setting('transaction_isolation') <> 'read committed' THEN
    RAISE EXCEPTION 'convergence can be verified at isolation level read committed only' USING ERRCODE = '25001';
  END IF;
  IF coalesce(max_differences, 0) < 1 THEN
    RAISE EXCEPTION 'max_differences must be positive' USING ERRCODE = '22023';
  END IF;
  targets := ARRAY(SELECT relation FROM pgquorum_internal.replicated_table r
                   WHERE verify_convergence.table_name IS NULL OR r.relation = verify_convergence.table_name ORDER BY 1);
  IF verify_convergence.table_name IS NOT NULL AND targets = '{}' THEN
    RAISE EXCEPTION 'table "%" is not replicated', verify_convergence.table_name USING ERRCODE = '42704';
  END IF;
  FOR i IN 1 .. cardinality(targets) LOOP
    verdict := CASE WHEN pgquorum_internal.has_key(targets[i])
                    THEN pgquorum_internal.verify_table(targets[i], i, cardinality(targets), max_differences, patience)
                    ELSE pgquorum_internal.verify_keyless(targets[i], patience) END;
    found := found || verdict.found;
    rows := rows + verdict.row_count;
    complete := complete AND verdict.complete;
    IF NOT verdict.complete THEN
      RAISE WARNING 'table "%" may differ in more rows than are shown', targets[i]
        USING HINT = 'max_differences bounds the rows of a table that are looked at one by one.';
    END IF;
  END LOOP;
  PERFORM pgquorum_internal.compare_schemas(false) WHERE verify_convergence.table_name IS NULL;
  DELETE FROM pgquorum_internal.replication_verification WHERE started_at < started - interval '30 days';
  INSERT INTO pgquorum_internal.replication_verification (started_at, finished_at, tables, row_count, differing_rows, complete)
  VALUES (started, clock_timestamp(), cardinality(targets), rows,
          (SELECT count(DISTINCT (d.table_name, d.key)) FROM unnest(found) d), complete)
  RETURNING id INTO run;
  INSERT INTO pgquorum_internal.replication_difference SELECT run, d FROM unnest(found) d;
  RETURN QUERY SELECT * FROM unnest(found) ORDER BY 1, 2, 3;
END
$$;

CREATE OR REPLACE FUNCTION pgquorum_internal.key_condition(target regclass, key jsonb) RETURNS text
LANGUAGE sql STABLE SET search_path = pg_catalog, pg_temp AS $$
  SELECT string_agg(pgquorum_internal.comparison(quote_ident(k.name), p.amopopr, quote_nullable(key ->> k.name)), ' AND ')
  FROM pgquorum_internal.key_columns(target) k JOIN pg_index i ON i.indexrelid = pgquorum_internal.key_index(target)
       JOIN pg_opclass c ON c.oid = i.indclass[k.n - 1]
       JOIN pg_amop p ON (p.amopfamily, p.amoplefttype, p.amoprighttype) = (c.opcfamily, c.opcintype, c.opcintype) AND p.amopstrategy = 3 -- equal
$$;

CREATE OR REPLACE FUNCTION system.repair_row(group_name text, table_name regclass, key jsonb, source_site_id integer)
RETURNS text LANGUAGE plpgsql VOLATILE PARALLEL UNSAFE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  g pgquorum_internal.replication_group := pgquorum_internal.own_group(group_name);
  sites integer[] := pgquorum_internal.all_sites();
  relation text[];
  missing text;
  call text;
  answers text[];
BEGIN
  SELECT ARRAY[n.nspname, c.relname] INTO relation
  FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace
       JOIN pgquorum_internal.replicated_table r ON r.relation = c.oid WHERE c.oid = table_name;
  IF relation IS NULL THEN
    RAISE EXCEPTION 'table "%" is not replicated', coalesce(table_name::text, 'NULL') USING ERRCODE = '42704';
  END IF;
  IF NOT pgquorum_internal.has_key(table_name) THEN
    RAISE EXCEPTION 'rows of table "%" cannot be repaired, as it has no key', table_name USING ERRCODE = '0A000',
      HINT = 'Remove the table from the group, empty it at all sites but one, and add it again there.';
  END IF;
  IF source_site_id IS NULL OR source_site_id <> ALL (sites) THEN
    RAISE EXCEPTION 'there is no site %', coalesce(source_site_id::text, 'NULL') USING ERRCODE = '42704';
  END IF;
  SELECT k.name INTO missing FROM pgquorum_internal.key_columns(table_name) k WHERE key ->> k.name IS NULL;
  IF missing IS NOT NULL OR key IS NULL THEN
    RAISE EXCEPTION 'the key has no value for column "%"', missing USING ERRCODE = '22023',
      HINT = 'For example: ''{"id": 1}''.';
  END IF;
  call := format('(%L, %L, %L, %L, %s)', group_name, relation[1], relation[2], key, g.site_id);
  answers := ARRAY[pgquorum_internal.ask_site_number(source_site_id, 'SELECT pgquorum_internal.write_row_again' || call)];
  IF answers = ARRAY['written'] THEN
    RETURN 'written again';
  END IF;
  -- It is not there: it shall be nowhere. Whoever has it deletes it.
  FOR i IN 1 .. cardinality(sites) LOOP
    CONTINUE WHEN sites[i] = source_site_id;
    answers := answers || pgquorum_internal.ask_site_number(sites[i], 'SELECT pgquorum_internal.delete_row' || call);
  END LOOP;
  IF 'deleted' = ANY (answers) THEN
    RETURN 'deleted';
  END IF;
  RETURN 'there is no such row';
END
$$;

CREATE OR REPLACE FUNCTION pgquorum_internal.require_superuser() RETURNS void
LANGUAGE plpgsql STABLE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  IF NOT (SELECT rolsuper FROM pg_roles WHERE rolname = current_user) THEN
    RAISE EXCEPTION 'only a superuser may change a replication group' USING ERRCODE = '42501';
  ELSIF pg_is_in_recovery() THEN  -- it would fail only after it has told the other sites
    RAISE EXCEPTION 'this server is a standby' USING ERRCODE = '25006', HINT = 'Connect to the site''s primary.';
  END IF;
END
$$;

CREATE OR REPLACE FUNCTION pgquorum_internal.forget_relation(target oid) RETURNS void
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  DELETE FROM pgquorum_internal.replicated_table WHERE relation = target;
  DELETE FROM pgquorum_internal.pending_copy WHERE relation = target;
  DELETE FROM pgquorum_internal.copied_transaction WHERE relation = target;
  DELETE FROM pgquorum_internal.changeable_table WHERE relation = target;
  DELETE FROM pgquorum_internal.row_history WHERE relation = target;
  DELETE FROM pgquorum_internal.tombstone WHERE relation = target;
  DELETE FROM pgquorum_internal.row_state WHERE relation = target;
  DELETE FROM pgquorum_internal.displaced_row WHERE relation = target;
  DELETE FROM pgquorum_internal.changed_parent WHERE relation = target;
  PERFORM pgquorum_internal.forget_dead_letters(oid::regclass::text) FROM pg_class WHERE oid = target;
END
$$;

CREATE OR REPLACE FUNCTION system.leave_replication_group(group_name text, force boolean DEFAULT false) RETURNS void
LANGUAGE plpgsql VOLATILE PARALLEL UNSAFE SET search_path = pg_catalog, pg_temp SET client_min_messages = 'warning'
SET pgquorum.replicate_ddl = off AS $$
DECLARE
  g pgquorum_internal.replication_group;
  target regclass;
BEGIN
  PERFORM pgquorum_internal.require_superuser();
  g := pgquorum_internal.own_group(group_name);
  FOR target IN SELECT relation FROM pgquorum_internal.replicated_table ORDER BY 1 LOOP
    EXECUTE format('LOCK TABLE %s IN SHARE ROW EXCLUSIVE MODE', target);
  END LOOP;
  IF NOT coalesce(force, false) THEN
    PERFORM pgquorum_internal.await_others('Nothing was changed. With force => true this site leaves, and they may miss it.');
    PERFORM pgquorum_internal.ask_others(format('SELECT pgquorum_internal.asked_by(%L, %s)', group_name, g.site_id));
    PERFORM pgquorum_internal.ask_others(format('SELECT pgquorum_internal.site_has_left(%L, %s, %s)', group_name, g.site_id, g.site_id));
  END IF;
  FOR target IN DELETE FROM pgquorum_internal.replicated_table RETURNING relation LOOP
    PERFORM pgquorum_internal.drop_guard(target), pgquorum_internal.restore_sequences(target);
  END LOOP;
  DELETE FROM pgquorum_internal.replicated_schema;
  DELETE FROM pgquorum_internal.replicates_new_schemas;
  DELETE FROM pgquorum_internal.schema_comparison;
  DELETE FROM pgquorum_internal.comparison_obstacle;
  DELETE FROM pgquorum_internal.pending_copy;
  DELETE FROM pgquorum_internal.copied_transaction;
  DELETE FROM pgquorum_internal.changeable_table;
  DELETE FROM pgquorum_internal.unlogged_table;
  DELETE FROM pgquorum_internal.row_history;
  DELETE FROM pgquorum_internal.tombstone;
  DELETE FROM pgquorum_internal.row_state;
  DELETE FROM pgquorum_internal.displaced_row;
  DELETE FROM pgquorum_internal.changed_parent;
  DELETE FROM pgquorum_internal.restricted_reference;
  DELETE FROM pgquorum_internal.updated_value;
  DELETE FROM pgquorum_internal.replication_activity;
  DELETE FROM pgquorum_internal.replication_site;
  DELETE FROM pgquorum_internal.departed_site;
  DELETE FROM pgquorum_internal.site_region;
  DELETE FROM pgquorum_internal.site_zone;
  DELETE FROM pgquorum_internal.ddl_history;
  DELETE FROM pgquorum_internal.replication_group;
END
$$;

CREATE OR REPLACE FUNCTION system.remove_replication_site(group_name text, site_id integer, force boolean DEFAULT false) RETURNS void
LANGUAGE plpgsql VOLATILE PARALLEL UNSAFE SET search_path = pg_catalog, pg_temp AS $$
#variable_conflict use_column
DECLARE
  lost pgquorum_internal.replication_site;
  other record;
  g pgquorum_internal.replication_group;
  answers boolean := true;
BEGIN
  PERFORM pgquorum_internal.require_superuser();
  g := pgquorum_internal.own_group(group_name);
  SELECT * INTO lost FROM pgquorum_internal.replication_site s WHERE s.site_id = remove_replication_site.site_id;
  IF NOT FOUND THEN
    RAISE EXCEPTION 'there is no other site %', coalesce(remove_replication_site.site_id::text, 'NULL') USING ERRCODE = '42704',
      HINT = 'system.replication_peers shows them. A site leaves by itself with system.leave_replication_group().';
  END IF;
  IF NOT coalesce(force, false) THEN
    BEGIN
      PERFORM pgquorum_internal.probe_site(lost.conninfo, 'SELECT 1');
    EXCEPTION WHEN connection_failure THEN
      answers := false;
    END;
    IF answers THEN
      RAISE EXCEPTION 'site % is not lost: it answers', lost.site_id USING ERRCODE = '55000',
        HINT = 'Run system.leave_replication_group() there. With force => true it is removed all the same.';
    END IF;
  END IF;
  FOREACH answers IN ARRAY ARRAY[false, true] LOOP  -- all can be asked, then all are told
    FOR other IN SELECT s.conninfo FROM pgquorum_internal.replication_site s WHERE s.site_id <> lost.site_id LOOP
      PERFORM pgquorum_internal.ask_site(other.conninfo, CASE WHEN answers
        THEN format('SELECT pgquorum_internal.site_is_lost(%L, %s, %s)', group_name, g.site_id, lost.site_id)
        ELSE format('SELECT pgquorum_internal.asked_by(%L, %s)', group_name, g.site_id) END);
    END LOOP;
  END LOOP;
  PERFORM pgquorum_internal.site_is_lost(group_name, g.site_id, lost.site_id);
  PERFORM pgquorum_internal.complete_survivors(d.site_id) FROM pgquorum_internal.departed_site d WHERE d.awaited_site_ids <> '{}';
END
$$;

DO $$
DECLARE
  t text;
  source text;
  plain text;
BEGIN
  FOR t, source, plain IN
    SELECT * FROM unnest('{g_counter, pn_counter}'::text[]), (VALUES ('smallint', 'bigint'), ('numeric', 'bigint')) v
    UNION ALL SELECT *, 'varchar[]', 'text[]' FROM unnest('{g_set, two_p_set, or_set}'::text[]) LOOP
    EXECUTE format('CREATE FUNCTION crdt.to_%1$s(%2$s) RETURNS crdt.%1$I LANGUAGE sql VOLATILE STRICT PARALLEL SAFE '
      'RETURN crdt.%1$s($1::%3$s)', t, source, plain);
    EXECUTE format('COMMENT ON FUNCTION crdt.to_%s(%s) IS %L', t, source, 'implements the cast from ' || source);
    EXECUTE format('CREATE CAST (%2$s AS crdt.%1$I) WITH FUNCTION crdt.to_%1$s(%2$s) AS ASSIGNMENT', t, source);
    -- A plain value is written as this site's.
    EXECUTE format('ALTER FUNCTION crdt.%s_in(cstring) STABLE', t);
  END LOOP;
END
$$;

CREATE CAST (varchar AS crdt.lww_register) WITH INOUT AS ASSIGNMENT;

CREATE CAST (varchar AS crdt.mv_register) WITH INOUT AS ASSIGNMENT;

ALTER FUNCTION crdt.lww_register_in(cstring) STABLE;

ALTER FUNCTION crdt.mv_register_in(cstring) STABLE;

CREATE OR REPLACE FUNCTION crdt.eq(crdt.lww_register, text) RETURNS boolean LANGUAGE sql IMMUTABLE PARALLEL SAFE RETURN crdt.value($1) = $2;

CREATE OPERATOR pg_catalog.= (FUNCTION = crdt.eq, LEFTARG = crdt.lww_register, RIGHTARG = text);

COMMENT ON OPERATOR pg_catalog.= (crdt.lww_register, text) IS 'has the value';

CREATE OR REPLACE FUNCTION crdt.ne(crdt.lww_register, text) RETURNS boolean LANGUAGE sql IMMUTABLE PARALLEL SAFE RETURN crdt.value($1) <> $2;

CREATE OPERATOR pg_catalog.<> (FUNCTION = crdt.ne, LEFTARG = crdt.lww_register, RIGHTARG = text);

COMMENT ON OPERATOR pg_catalog.<> (crdt.lww_register, text) IS 'has another value';

DO $$
DECLARE
  t text;
BEGIN
  FOREACH t IN ARRAY ARRAY['smallint', 'integer', 'bigint', 'numeric'] LOOP
    EXECUTE format('CREATE FUNCTION crdt.is_counter(%s) RETURNS boolean LANGUAGE sql IMMUTABLE PARALLEL SAFE RETURN %s', t,
      CASE t WHEN 'numeric' THEN '$1 <> ALL (''{NaN, Infinity, -Infinity}''::numeric[])' ELSE 'true' END);
    EXECUTE format('COMMENT ON FUNCTION crdt.is_counter(%s) IS %L', t,
      'as CHECK (crdt.is_counter(column)): concurrent changes of the column at several sites add up');
  END LOOP;
END
$$;

CREATE OR REPLACE FUNCTION pgquorum_internal.forget_states(line timestamptz) RETURNS bigint
LANGUAGE sql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
  SELECT count(*) FILTER (WHERE pgquorum_internal.shrink_state(s.relation, s.key, line))
  FROM (SELECT relation, key FROM pgquorum_internal.row_state t
        WHERE NOT settled AND coalesce(pg_xact_commit_timestamp(xmin), '-infinity') < line
          AND NOT EXISTS (SELECT FROM pgquorum_internal.displaced_row d WHERE d.relation = t.relation AND d.key = t.key)
          AND NOT EXISTS (SELECT FROM pgquorum_internal.adjusted_row a WHERE a.relation = t.relation AND a.key = t.key)
          AND NOT EXISTS (SELECT FROM pgquorum_internal.dead_letter d WHERE to_regclass(d.table_name) = t.relation) LIMIT 10000) s
$$;

CREATE OR REPLACE FUNCTION pgquorum_internal.forget_tombstones(line timestamptz, earlier timestamptz) RETURNS text
LANGUAGE plpgsql VOLATILE SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  rows bigint;
BEGIN
  IF EXISTS (SELECT FROM pgquorum_internal.replication_site WHERE copy_pending) THEN
    RETURN 0;  -- rows from before these deletions may still be copied
  END IF;
  -- A time that the server has forgotten is older than all that it knows.
  -- A dead letter is a change that may still come, and so may a displaced row.
  -- Writers may wait for this, so it waits for none.
  DELETE FROM pgquorum_internal.tombstone WHERE ctid IN (
    SELECT ctid FROM pgquorum_internal.tombstone t WHERE coalesce(pg_xact_commit_timestamp(xmin), '-infinity') < line
      AND NOT EXISTS (SELECT FROM pgquorum_internal.displaced_row d WHERE d.relation = t.relation AND d.key = t.key)
      AND NOT EXISTS (SELECT FROM pgquorum_internal.dead_letter d WHERE to_regclass(d.table_name) = t.relation)
    FOR UPDATE SKIP LOCKED);
  GET DIAGNOSTICS rows = ROW_COUNT;
  DELETE FROM pgquorum_internal.updated_value WHERE coalesce(pg_xact_commit_timestamp(xmin), '-infinity') < earlier;
  -- All sites have heard from this start since that line.
  DELETE FROM pgquorum_internal.site_start
  WHERE since_lsn < (SELECT since_lsn FROM pgquorum_internal.site_start WHERE started_at = pg_postmaster_start_time() AND started_at < earlier);
  DELETE FROM pgquorum_internal.copied_transaction WHERE commit_time < extract(epoch FROM line - '2000-01-01 00:00:00+00') * 1000000;
  UPDATE pgquorum_internal.replication_group SET deletions_forgotten_before = line,
    writers_before = pgquorum_internal.all_sites() || ARRAY(SELECT site_id FROM pgquorum_internal.departed_site);
  RETURN rows + CASE WHEN earlier IS NULL THEN 0 ELSE pgquorum_internal.forget_states(earlier) END;
END
$$;

CREATE OR REPLACE FUNCTION pgquorum_internal.collect_tombstones(patience interval DEFAULT '10 seconds') RETURNS bigint
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  kept text[] := pgquorum_internal.histories_to_keep();
  started text[] := pgquorum_internal.ask_all_sites('SELECT pgquorum_internal.clock_and_transaction()');
  line timestamptz := (SELECT min((s::json ->> 'clock')::timestamptz) FROM unnest(started) s);
  statements text[] := ARRAY(SELECT format('SELECT pgquorum_internal.older_transactions_ended(%L, %L)', s::json ->> 'transaction', patience)
                             FROM unnest(started) WITH ORDINALITY u(s, n) ORDER BY n);
  earlier timestamptz := (SELECT deletions_forgotten_before FROM pgquorum_internal.replication_group);
  own boolean;
  forgotten bigint;
BEGIN
  PERFORM pgquorum_internal.send_to_sites(ARRAY(SELECT conninfo FROM pgquorum_internal.replication_site ORDER BY site_id),
                                          statements[2:]);
  EXECUTE statements[1] INTO own;
  IF false = ANY (own || pgquorum_internal.answers_of_sites()::boolean[])
     OR NOT pgquorum_internal.all_have_applied(patience) THEN
    RETURN NULL;
  END IF;
  PERFORM pgquorum_internal.ask_all_sites(format('SELECT pgquorum_internal.forget_history(%L, %L)', earlier,
                                                 kept || pgquorum_internal.histories_to_keep())) WHERE kept IS NOT NULL;
  SELECT sum(a::bigint) INTO forgotten
  FROM unnest(pgquorum_internal.ask_all_sites(format('SELECT pgquorum_internal.forget_tombstones(%L, %L)', line, earlier))) a;
  PERFORM pgquorum_internal.finish_cascades(line);
  RETURN forgotten;
END
$$;

CREATE OR REPLACE FUNCTION pgquorum_internal.clock_is_ahead() RETURNS boolean
LANGUAGE plpgsql STABLE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  RETURN (SELECT 2 * count(*) FILTER (WHERE a.state <> 'connecting'
                   AND a.clock_ahead_ms * interval '1 ms' < -current_setting('pgquorum.replication_clock_limit')::interval) > count(*) + 1
          FROM pgquorum_internal.replication_site LEFT JOIN pgquorum_internal.replication_activity a USING (site_id));
END
$$;

CREATE OR REPLACE FUNCTION pgquorum_internal.keep_up(task text) RETURNS boolean
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  forgotten bigint;
BEGIN
  IF task = 'tombstones' THEN
    forgotten := pgquorum_internal.collect_tombstones();
    PERFORM pgquorum_internal.fold_departed_sites();
  ELSIF task = 'schemas' THEN
    BEGIN
      PERFORM pgquorum_internal.compare_schemas(true);
    EXCEPTION WHEN OTHERS THEN
      PERFORM pgquorum_internal.report_comparison_obstacle(SQLERRM);
    END;
  ELSIF task = 'verify' THEN
    PERFORM system.verify_convergence((SELECT name FROM pgquorum_internal.replication_group));
  END IF;
  RETURN coalesce(forgotten >= 10000, false);
END
$$;

CREATE OR REPLACE FUNCTION pgquorum_internal.is_joining() RETURNS boolean
LANGUAGE sql STABLE SET search_path = pg_catalog, pg_temp
AS $$ SELECT EXISTS (SELECT FROM pg_trigger WHERE tgname = 'zz_pgquorum_joining') $$;

CREATE OR REPLACE FUNCTION pgquorum_internal.refresh_copied_views(id integer) RETURNS void
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  filled text[];
  view record;
BEGIN
  FOR view IN SELECT c.oid::regclass AS name, pg_get_userbyid(relowner) AS owner, ARRAY[nspname, relname]::text AS key
              FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace WHERE NOT relispopulated ORDER BY c.oid LOOP
    filled := coalesce(filled, (SELECT pgquorum_internal.ask_site(conninfo,
      'SELECT ARRAY(SELECT ARRAY[schemaname, matviewname]::text FROM pg_catalog.pg_matviews WHERE ispopulated)')::text[]
      FROM pgquorum_internal.replication_site WHERE site_id = id));
    BEGIN
      PERFORM pgquorum_internal.run_dumped(view.owner, format('REFRESH MATERIALIZED VIEW %s', view.name)) WHERE view.key = ANY (filled);
    EXCEPTION WHEN OTHERS THEN
      RAISE WARNING 'could not refresh materialized view %', view.name USING ERRCODE = SQLSTATE, DETAIL = SQLERRM,
        HINT = 'Reading it at this site fails until you run REFRESH MATERIALIZED VIEW.';
    END;
  END LOOP;
END
$$;

CREATE OR REPLACE FUNCTION pgquorum_internal.finish_copy(id integer) RETURNS void
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp SET pgquorum.replicate_ddl = off AS $$
DECLARE
  target regclass;
BEGIN
  PERFORM pgquorum_internal.finish_added_tables(id);
  LOCK TABLE pgquorum_internal.replication_site IN SHARE ROW EXCLUSIVE MODE;
  UPDATE pgquorum_internal.replication_site SET copy_pending = false WHERE site_id = id;
  IF EXISTS (SELECT FROM pgquorum_internal.replication_site WHERE copy_pending) THEN
    RETURN;
  END IF;
  PERFORM pgquorum_internal.refresh_copied_views(id) WHERE pgquorum_internal.is_joining();
  FOR target IN SELECT tgrelid FROM pg_trigger WHERE tgname = 'zz_pgquorum_joining' LOOP
    EXECUTE format('ALTER TABLE %s ENABLE TRIGGER zz_pgquorum_guard', target);
    EXECUTE format('DROP TRIGGER zz_pgquorum_joining ON %s', target);
  END LOOP;
END
$$;

REVOKE ALL ON FUNCTION pgquorum_internal.is_joining(), pgquorum_internal.refresh_copied_views(integer) FROM PUBLIC;

CREATE OR REPLACE FUNCTION system.consistency_token() RETURNS text
LANGUAGE sql VOLATILE PARALLEL RESTRICTED SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
  SELECT site_id::text || ':' || pgquorum_internal.last_replicated_commit()::text FROM pgquorum_internal.replication_group
$$;

CREATE OR REPLACE FUNCTION system.await_token(token text, patience interval DEFAULT '10 seconds') RETURNS void
LANGUAGE plpgsql VOLATILE PARALLEL UNSAFE SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  until timestamptz := clock_timestamp() + patience;
  parts text[] := regexp_match(token, '^([0-9]{1,5}):([0-9A-F]{1,8}/[0-9A-F]{1,8})$');
  own integer := (SELECT g.site_id FROM pgquorum_internal.replication_group g);
  site integer := parts[1]::integer;
BEGIN
  PERFORM pgquorum_internal.refuse_old_snapshot();
  IF token IS NULL THEN
    RETURN;  -- of a session that has written nothing
  END IF;
  IF site IS NULL THEN
    RAISE EXCEPTION 'invalid consistency token: "%"', token USING ERRCODE = '22023', HINT = 'system.consistency_token() makes them.';
  END IF;
  IF site IS DISTINCT FROM own AND NOT EXISTS (SELECT FROM pgquorum_internal.replication_site s WHERE s.site_id = site) THEN
    RAISE EXCEPTION 'there is no site %', site USING ERRCODE = '42704';
  END IF;
  WHILE site <> own AND coalesce(pg_replication_origin_progress(pgquorum_internal.slot_name(site), false) < parts[2]::pg_lsn, true) LOOP
    IF clock_timestamp() > until THEN
      RAISE EXCEPTION 'timed out waiting for consistency token "%"', token USING ERRCODE = '55000',
        HINT = 'Check system.replication_peers for the cause. Use a longer timeout, or read at the site that issued the token.';
    END IF;
    PERFORM pgquorum_internal.pause_read();
  END LOOP;
  IF site = own AND pg_is_in_recovery() THEN
    PERFORM pgquorum_internal.await_replay(parts[2]::pg_lsn, NULL, until);
  END IF;
  PERFORM pgquorum_internal.await_visible_commits(until), pgquorum_internal.note_awaited();
END
$$;

CREATE OR REPLACE FUNCTION system.depend_on(tokens text[], timeout interval DEFAULT '10 seconds') RETURNS void
LANGUAGE plpgsql VOLATILE PARALLEL UNSAFE SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  until CONSTANT timestamptz := clock_timestamp() + timeout;
  origins integer[];
BEGIN
  IF (timeout > '0') IS NOT TRUE THEN
    RAISE invalid_parameter_value USING MESSAGE = 'the timeout must be positive';
  END IF;
  PERFORM pgquorum_internal.refuse_standby('system.depend_on()');
  PERFORM system.await_token(token, until - clock_timestamp()) FROM unnest(tokens) token;
  origins := ARRAY(SELECT split_part(unnest(tokens), ':', 1)::integer);
  PERFORM pgquorum_internal.send_to_sites(coalesce(array_agg(conninfo), '{}'),
    coalesce(array_agg(format('SELECT pgquorum_internal.others_have_applied(%L)', until - clock_timestamp())), '{}'))
  FROM pgquorum_internal.replication_site WHERE site_id = ANY (origins);
  IF 'f' = ANY (pgquorum_internal.answers_of_sites())
     OR (SELECT NOT pgquorum_internal.others_have_applied(until - clock_timestamp())
         FROM pgquorum_internal.replication_group WHERE site_id = ANY (origins)) THEN
    RAISE object_not_in_prerequisite_state USING MESSAGE = 'timed out waiting for all sites to apply the dependencies',
      HINT = 'Check system.replication_peers at the sites that issued the tokens.';
  END IF;
END
$$;

CREATE OR REPLACE FUNCTION system.await_all_sites(patience interval DEFAULT '10 seconds') RETURNS void
LANGUAGE plpgsql VOLATILE PARALLEL UNSAFE SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  until timestamptz := clock_timestamp() + patience;
  g pgquorum_internal.replication_group;
BEGIN
  PERFORM pgquorum_internal.refuse_old_snapshot();
  SELECT * INTO g FROM pgquorum_internal.replication_group;
  PERFORM pgquorum_internal.send_to_sites(coalesce(array_agg(conninfo ORDER BY site_id), '{}'),
    coalesce(array_agg(format('SELECT pgquorum_internal.others_have_applied(%L, %s)', patience, g.site_id)), '{}'))
  FROM pgquorum_internal.replication_site;
  IF 'f' = ANY (pgquorum_internal.answers_of_sites()) THEN
    RAISE EXCEPTION 'timed out waiting to apply the commits of the other sites' USING ERRCODE = '55000',
      HINT = 'Check system.replication_peers for the cause.';
  END IF;
  PERFORM pgquorum_internal.await_primary(until);
END
$$;

CREATE OR REPLACE FUNCTION pgquorum_internal.reference_condition(target oid, columns smallint[], operators oid[], source oid, source_columns smallint[], r json)
RETURNS text LANGUAGE sql STABLE SET search_path = pg_catalog, pg_temp AS $$
  SELECT CASE WHEN bool_or(r ->> s.attname IS NULL) THEN NULL
              ELSE string_agg(pgquorum_internal.comparison(quote_ident(a.attname), c.o, quote_literal(r ->> s.attname)), ' AND ') END
  FROM unnest(columns, operators, source_columns) AS c(a, o, s)
       JOIN pg_attribute a ON a.attrelid = target AND a.attnum = c.a
       JOIN pg_attribute s ON s.attrelid = source AND s.attnum = c.s
$$;

CREATE OR REPLACE FUNCTION pgquorum_internal.missing_parents(child oid, r json, OUT c pg_constraint, OUT condition text) RETURNS SETOF record
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  parts oid[] := ARRAY(SELECT pgquorum_internal.parts_of(child));
BEGIN
  FOR c IN SELECT * FROM pg_constraint WHERE conrelid = ANY (parts) AND pgquorum_internal.is_enforced_foreign_key(pg_constraint) LOOP
    condition := pgquorum_internal.reference_condition(c.confrelid, c.confkey, c.conppeqop, c.conrelid, c.conkey, r);
    CONTINUE WHEN condition IS NULL;
    PERFORM FROM pgquorum_internal.query_as_owner(c.confrelid, 'SELECT 1 FROM', format('WHERE %s FOR KEY SHARE', condition));
    CONTINUE WHEN FOUND;
    -- A partition's own foreign key concerns only the rows in it.
    IF c.conrelid = child OR EXISTS (SELECT FROM pgquorum_internal.query_as_owner(c.conrelid, 'SELECT 1 FROM',
         format('WHERE %s LIMIT 1', pgquorum_internal.reference_condition(c.conrelid, c.conkey, c.conffeqop, c.conrelid, c.conkey, r)))) THEN
      RETURN NEXT;
    END IF;
  END LOOP;
END
$$;

CREATE OR REPLACE FUNCTION pgquorum_internal.check_parents(child oid, r json) RETURNS void
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  m record;
BEGIN
  FOR m IN SELECT (c).conname, (c).confrelid, condition FROM pgquorum_internal.missing_parents(child, r) LOOP
    RAISE EXCEPTION 'a row of table "%" violates foreign key constraint "%" at this site', child::regclass, m.conname
      USING ERRCODE = '23503', DETAIL = format('Table %s has no row with %s.', m.confrelid::regclass, m.condition);
  END LOOP;
END
$$;

CREATE OR REPLACE FUNCTION pgquorum_internal.orphans_of(parent oid, r json, OUT child oid, OUT place tid, OUT reason text) RETURNS SETOF record
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  c pg_constraint;
  here text;
  there text;
  parts oid[] := ARRAY(SELECT pgquorum_internal.parts_of(parent));
BEGIN
  FOR c IN SELECT * FROM pg_constraint WHERE confrelid = ANY (parts) AND pgquorum_internal.is_enforced_foreign_key(pg_constraint) LOOP
    here := pgquorum_internal.reference_condition(c.confrelid, c.confkey, c.conppeqop, c.confrelid, c.confkey, orphans_of.r);
    there := pgquorum_internal.reference_condition(c.conrelid, c.conkey, c.conffeqop, c.confrelid, c.confkey, orphans_of.r);
    CONTINUE WHEN here IS NULL;
    -- Most updates leave the values: the table that refers to them may have no index to look them up.
    PERFORM FROM pgquorum_internal.query_as_owner(c.confrelid, 'SELECT 1 FROM', 'WHERE ' || here);
    CONTINUE WHEN FOUND;
    RETURN QUERY
      SELECT l.*, format('foreign key constraint "%s": table %s has no row with %s', c.conname, parent::regclass, here)
      FROM pgquorum_internal.locate_rows(c.conrelid, format('WHERE %s FOR UPDATE', there)) l;
  END LOOP;
END
$$;

CREATE OR REPLACE FUNCTION pgquorum_internal.all_orphans(OUT child oid, OUT place tid, OUT reason text) RETURNS SETOF record
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  c record;
  reference json;
BEGIN
  FOR c IN SELECT k.conname, k.conrelid, k.confrelid, k.conkey, k.confkey, k.conppeqop, k.conffeqop, string_agg(format('t.%I', s.attname), ', ') AS columns,
                  string_agg(pgquorum_internal.comparison(format('p.%I', a.attname), n.o, format('t.%I', s.attname)), ' AND ') AS refers,
                  string_agg(format('t.%I IS NOT NULL', s.attname), ' AND ') AS full_reference
           FROM pg_constraint k JOIN pgquorum_internal.replicated_table r ON r.relation = coalesce(pg_partition_root(k.conrelid), k.conrelid)
                CROSS JOIN unnest(k.conkey, k.confkey, k.conpfeqop) AS n(s, a, o)
                JOIN pg_attribute s ON s.attrelid = k.conrelid AND s.attnum = n.s
                JOIN pg_attribute a ON a.attrelid = k.confrelid AND a.attnum = n.a
           WHERE k.contype = 'f' AND pgquorum_internal.is_enforced_foreign_key(k)
             AND (pgquorum_internal.has_key(r.relation) OR pgquorum_internal.can_displace_keyless(r.relation))
             AND k.convalidated  -- else the other sites may have such rows too
             AND (r.relation IN (SELECT relation FROM pgquorum_internal.pending_copy) OR NOT EXISTS (SELECT FROM pgquorum_internal.pending_copy)
                  OR EXISTS (SELECT FROM pgquorum_internal.replication_site WHERE copy_pending))
           GROUP BY k.oid, k.conname, k.conrelid, k.confrelid, k.conkey, k.confkey, k.conppeqop, k.conffeqop LOOP
    reason := format('foreign key constraint "%s"', c.conname);
    IF (SELECT count(DISTINCT relowner) = 1 FROM pg_class
        WHERE oid IN (SELECT pgquorum_internal.parts_of(c.conrelid) UNION SELECT pgquorum_internal.parts_of(c.confrelid))) THEN
      RETURN QUERY SELECT l.*, reason FROM pgquorum_internal.locate_rows(c.conrelid,
        format('WHERE %s AND NOT EXISTS (SELECT FROM %s p WHERE %s)', c.full_reference,
               (SELECT CASE WHEN relkind = 'p' THEN '' ELSE 'ONLY ' END || oid::regclass::text FROM pg_class WHERE oid = c.confrelid), c.refers)) l;
      CONTINUE;
    END IF;
    -- No role may join the tables of two owners, so each value is looked up by itself.
    FOR reference IN SELECT DISTINCT v FROM pgquorum_internal.query_as_owner(c.conrelid,
                       format('SELECT to_json(d.*) FROM (SELECT DISTINCT %s FROM', c.columns), format('t WHERE %s) d', c.full_reference)) v LOOP
      PERFORM FROM pgquorum_internal.query_as_owner(c.confrelid, 'SELECT 1 FROM',
        'WHERE ' || pgquorum_internal.reference_condition(c.confrelid, c.confkey, c.conppeqop, c.conrelid, c.conkey, reference));
      CONTINUE WHEN FOUND;
      RETURN QUERY SELECT l.*, reason FROM pgquorum_internal.locate_rows(c.conrelid,
        'WHERE ' || pgquorum_internal.reference_condition(c.conrelid, c.conkey, c.conffeqop, c.conrelid, c.conkey, reference)) l;
    END LOOP;
  END LOOP;
END
$$;

CREATE OR REPLACE FUNCTION pgquorum_internal.waits_for_others(sqlstate text) RETURNS boolean
LANGUAGE sql IMMUTABLE SET search_path = pg_catalog, pg_temp
AS $$ SELECT sqlstate IN ('23503', '23505', '40001', '40P01', '53200', '55P03', '57014') $$;

CREATE OR REPLACE FUNCTION pgquorum_internal.local_parent_of(target regclass) RETURNS regclass
LANGUAGE plpgsql STABLE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  RETURN (SELECT parent FROM pgquorum_internal.parts_of(target) p JOIN pg_constraint c ON c.conrelid = p
            AND pgquorum_internal.is_enforced_foreign_key(c),
                             LATERAL (SELECT coalesce(pg_partition_root(c.confrelid), c.confrelid)) r(parent)
          WHERE parent <> target AND NOT EXISTS (SELECT FROM pgquorum_internal.replicated_table WHERE relation = parent) LIMIT 1);
END
$$;

CREATE OR REPLACE FUNCTION pgquorum_internal.check_references(target regclass, arguments text) RETURNS void
LANGUAGE plpgsql STABLE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  parent regclass := pgquorum_internal.local_parent_of(target);
BEGIN
  IF parent IS NOT NULL THEN
    RAISE EXCEPTION 'table "%" refers to table "%", which is not replicated', target, parent USING ERRCODE = '55000',
      DETAIL = 'Rows that other sites insert would refer to nothing here.', HINT = format('Add table %s first, or in the same transaction.', parent);
  END IF;
  IF arguments <> '' THEN
    PERFORM pgquorum_internal.check_constraint_rules(target, arguments);
  END IF;
END
$$;

CREATE OR REPLACE FUNCTION pgquorum_internal.check_constraint_rules(target regclass, arguments text) RETURNS void
LANGUAGE plpgsql STABLE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  IF arguments ~ '(^|, )''[a-z]+=(error|skip)'''
     AND (EXISTS (SELECT FROM pg_constraint, pgquorum_internal.parts_of(target) p WHERE contype = 'f' AND p IN (conrelid, confrelid))
          OR EXISTS (SELECT FROM pg_index WHERE indrelid = target AND indisunique AND indexrelid IS DISTINCT FROM pgquorum_internal.key_index(target))) THEN
    RAISE EXCEPTION 'table "%" cannot be replicated in this way', target USING ERRCODE = '0A000',
      DETAIL = 'Strategies error and skip leave sites different: unique keys beside the primary key and foreign keys could not be kept alike.',
      HINT = 'Drop the constraint, or choose another strategy.';
  END IF;
END
$$;

REVOKE ALL ON FUNCTION pgquorum_internal.missing_parents(oid, json) FROM PUBLIC;

CREATE OR REPLACE FUNCTION pgquorum_internal.publication_id(wanted name) RETURNS oid
LANGUAGE sql STABLE SET search_path = pg_catalog, pg_temp AS $$
  SELECT coalesce((SELECT publication FROM pgquorum_internal.published_key WHERE name = wanted), oid) FROM pg_publication WHERE pubname = wanted
$$;

REVOKE ALL ON FUNCTION pgquorum_internal.publication_id(name) FROM PUBLIC;

CREATE OR REPLACE FUNCTION pgquorum_internal.execute_in_public(statement text) RETURNS void
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, public, pg_temp AS $$
BEGIN
  EXECUTE statement;
END
$$;

CREATE OR REPLACE FUNCTION pgquorum_internal.relation_in_public(relation text) RETURNS regclass
LANGUAGE sql STABLE SET search_path = pg_catalog, public, pg_temp AS $$ SELECT relation::regclass $$;

REVOKE ALL ON FUNCTION pgquorum_internal.execute_in_public(text), pgquorum_internal.relation_in_public(text) FROM PUBLIC;

CREATE OR REPLACE FUNCTION pgquorum_internal.columns_of_condition(relation regclass, condition text) RETURNS smallint[]
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp SET client_min_messages = 'error' AS $$
DECLARE
  columns smallint[];
  probe CONSTANT text := 'pgquorum_probe_' || gen_random_uuid()::text;
BEGIN
  PERFORM pgquorum_internal.execute_in_public(format(
    'CREATE PUBLICATION %I FOR TABLE %s WHERE (%s) WITH (publish = ''insert'', publish_via_partition_root = true)', probe, relation, condition));
  SELECT coalesce(array_agg(DISTINCT d.refobjsubid), '{}') INTO columns
  FROM pg_publication p JOIN pg_publication_rel r ON r.prpubid = p.oid
       JOIN pg_depend d ON d.classid = 'pg_publication_rel'::regclass AND d.objid = r.oid
                        AND d.refclassid = 'pg_class'::regclass AND d.refobjsubid > 0
  WHERE p.pubname = probe;
  PERFORM pgquorum_internal.execute_in_public(format('DROP PUBLICATION %I', probe));
  RETURN columns;
EXCEPTION WHEN feature_not_supported THEN
  RETURN NULL;
END
$$;

CREATE OR REPLACE FUNCTION pgquorum_internal.published_table(wanted jsonb) RETURNS jsonb
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  target regclass;
  columns text[];
  operations text[];
  key text[];
  unknown text;
  masks jsonb;
BEGIN
  IF jsonb_typeof(wanted) <> 'object' OR wanted ->> 'table' IS NULL THEN
    RAISE EXCEPTION 'a published table is an object with "table"' USING ERRCODE = '22023',
      HINT = 'For example: [{"table": "users", "columns": ["id", "email"], "row_filter": "active", "operations": ["insert", "update"]}]';
  END IF;
  SELECT k INTO unknown FROM jsonb_object_keys(wanted) k
  WHERE k NOT IN ('table', 'columns', 'row_filter', 'transformations', 'operations') LIMIT 1;
  IF unknown IS NOT NULL THEN
    RAISE EXCEPTION 'unknown property "%" of a published table', unknown USING ERRCODE = '22023',
      HINT = 'Valid properties are table, columns, row_filter, transformations and operations.';
  END IF;
  target := pgquorum_internal.relation_in_public(wanted ->> 'table');
  IF NOT EXISTS (SELECT FROM pg_class c WHERE c.oid = target AND relkind IN ('r', 'p') AND relpersistence = 'p'
                 AND relnamespace::regnamespace::text NOT IN ('pg_catalog', 'information_schema', 'system', 'pgquorum_internal')) THEN
    RAISE EXCEPTION 'table "%" cannot be published', wanted ->> 'table' USING ERRCODE = '42809',
      DETAIL = 'Only ordinary and partitioned tables can be: not temporary, not unlogged, not of the system.';
  END IF;
  columns := coalesce(ARRAY(SELECT jsonb_array_elements_text(nullif(wanted -> 'columns', 'null'))), '{}');
  IF columns = '{}' THEN
    columns := ARRAY(SELECT attname FROM pg_attribute WHERE attrelid = target AND attnum > 0 AND NOT attisdropped AND attgenerated = ''
                     ORDER BY attnum);
  END IF;
  SELECT c INTO unknown FROM unnest(columns) c
  WHERE NOT EXISTS (SELECT FROM pg_attribute WHERE attrelid = target AND attname = c AND attnum > 0 AND NOT attisdropped) LIMIT 1;
  IF unknown IS NOT NULL THEN
    RAISE EXCEPTION 'column "%" of table "%" does not exist', unknown, wanted ->> 'table' USING ERRCODE = '42703';
  END IF;
  operations := ARRAY(SELECT DISTINCT jsonb_array_elements_text(coalesce(nullif(wanted -> 'operations', 'null'),
                                                                         '["insert", "update", "delete", "truncate"]')) ORDER BY 1);
  SELECT o INTO unknown FROM unnest(operations) o WHERE o NOT IN ('insert', 'update', 'delete', 'truncate') LIMIT 1;
  IF unknown IS NOT NULL OR operations = '{}' THEN
    RAISE EXCEPTION 'invalid operation to publish: "%"', coalesce(unknown, '') USING ERRCODE = '22023',
      HINT = 'Valid operations are insert, update, delete and truncate.';
  END IF;
  key := ARRAY(SELECT a.attname FROM pg_index i JOIN pg_attribute a ON a.attrelid = target AND a.attnum = ANY (i.indkey::smallint[])
               WHERE i.indrelid = target AND i.indisprimary ORDER BY a.attnum);
  IF operations && '{update,delete}' AND (key = '{}' OR NOT key <@ columns) THEN
    RAISE EXCEPTION 'updates and deletions of table "%" cannot be published', wanted ->> 'table' USING ERRCODE = '55000',
      DETAIL = CASE WHEN key = '{}' THEN 'It has no primary key by which subscribers find the row.'
                    ELSE 'The columns of its primary key are not all published.' END,
      HINT = 'Publish the key, or inserts only: "operations": ["insert"].';
  END IF;
  masks := coalesce(nullif(wanted -> 'transformations', 'null'), '{}');
  SELECT k INTO unknown FROM jsonb_object_keys(masks) k WHERE k <> ALL (columns) LIMIT 1;
  IF unknown IS NOT NULL THEN
    RAISE EXCEPTION 'column "%" is transformed and not published', unknown USING ERRCODE = '22023';
  END IF;
  RETURN jsonb_build_object('relation', target::oid, 'columns', columns, 'all_columns', coalesce(wanted -> 'columns', 'null') = 'null',
    'key', CASE WHEN key <@ columns THEN key ELSE '{}' END, 'row_filter', wanted ->> 'row_filter', 'transformations', masks,
    'operations', operations);
END
$$;

CREATE OR REPLACE FUNCTION pgquorum_internal.transformed(publication oid, target regclass, name text, is_key boolean, rule jsonb) RETURNS text
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  type text;
  kind text;
  hash text := format('pgquorum_internal.keyed_hash(%I::text, %s)', name, publication);
  is_text boolean;
  expression text;
BEGIN
  SELECT format_type(atttypid, atttypmod), typcategory = 'S' INTO type, is_text
  FROM pg_attribute JOIN pg_type t ON t.oid = atttypid WHERE attrelid = target AND attname = name;
  IF rule IS NULL THEN
    RETURN quote_ident(name);
  END IF;
  kind := CASE jsonb_typeof(rule) WHEN 'string' THEN rule #>> '{}' WHEN 'object' THEN rule ->> 'mask' END;
  IF is_key AND kind IS DISTINCT FROM 'hash' THEN
    RAISE EXCEPTION 'column "%" belongs to the primary key and can be masked by a hash only', name USING ERRCODE = '22023',
      DETAIL = 'Subscribers find rows by it, so different values must stay different.';
  END IF;
  expression := CASE
    WHEN kind = 'hash' AND type IN ('text', 'character varying') THEN hash
    WHEN kind = 'hash' AND is_text AND substring(type FROM '\((\d+)\)$')::integer >= 32
      THEN format('pg_catalog.left(%s, %s)::%s', hash, substring(type FROM '\((\d+)\)$'), type)
    WHEN kind = 'hash' AND type = 'uuid' THEN format('pg_catalog.left(%s, 32)::uuid', hash)
    WHEN kind = 'hash' AND type = 'bytea' THEN format('pg_catalog.decode(%s, ''hex'')', hash)
    WHEN kind = 'hash' AND type = 'bigint' THEN format('(''x'' || pg_catalog.left(%s, 16))::bit(64)::bigint', hash)
    WHEN kind = 'null' THEN format('NULL::%s', type)
    WHEN kind = 'constant' AND rule ? 'value' THEN format('%L::%s', rule ->> 'value', type)
    WHEN kind = 'partial' AND is_text AND coalesce(rule ->> 'keep', '4') ~ '^\d{1,4}$' THEN
      format('(CASE WHEN %4$s > %2$s THEN pg_catalog.repeat(''*'', %4$s - %2$s) || pg_catalog.right(%1$I, %2$s)'
             ' ELSE pg_catalog.repeat(''*'', %4$s) END)::%3$s', name, coalesce(rule ->> 'keep', '4'), type,
             format('pg_catalog.length(%I)', name))
    WHEN kind = 'expression' AND rule ->> 'value' IS NOT NULL THEN format('(%s)::%s', rule ->> 'value', type)
  END;
  IF expression IS NULL THEN
    RAISE EXCEPTION 'invalid transformation of column "%" of type %: %', name, type, rule USING ERRCODE = '22023',
      HINT = 'There are "hash" (text of at least 32 characters, uuid, bytea, bigint), "null", {"mask": "partial", "keep": 4} (text),'
             ' {"mask": "constant", "value": …} and {"mask": "expression", "value": "…"}.';
  END IF;
  RETURN expression;
END
$$;

CREATE OR REPLACE FUNCTION pgquorum_internal.make_published_view(publication oid, t jsonb) RETURNS void
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  target regclass := (t ->> 'relation')::oid;
  list text;
  keys text;
  name text := format('pgquorum_internal.published_%s_%s', publication, target::oid);
BEGIN
  SELECT string_agg(pgquorum_internal.transformed(publication, target, c, t -> 'key' ? c, t -> 'transformations' -> c) || ' AS ' || quote_ident(c),
                    ', ' ORDER BY n),
         string_agg(CASE WHEN t -> 'key' ? c THEN '1' ELSE '0' END, '' ORDER BY n)
  INTO list, keys FROM jsonb_array_elements_text(t -> 'columns') WITH ORDINALITY e(c, n);
  PERFORM pgquorum_internal.execute_in_public(format(
    'CREATE VIEW %s AS SELECT %L::text AS cmin, %s FROM %s%s', name, (SELECT string_agg(left(o, 1), '') FROM jsonb_array_elements_text(t -> 'operations') o) || '/' || keys,
    list, target, ' WHERE (' || (t ->> 'row_filter') || ')'));
  PERFORM pgquorum_internal.check_published_view(name::regclass, 'pgquorum_internal.keyed_hash(text, oid)'::regprocedure);
END
$$;

CREATE OR REPLACE FUNCTION pgquorum_internal.table_clause(t jsonb, plain boolean) RETURNS text
LANGUAGE sql STABLE SET search_path = pg_catalog, pg_temp AS $$
  SELECT (t ->> 'relation')::oid::regclass::text
    || CASE WHEN NOT plain OR (t ->> 'all_columns')::boolean THEN ''
            ELSE (SELECT format(' (%s)', string_agg(quote_ident(c), ', ')) FROM jsonb_array_elements_text(t -> 'columns') c) END
    || CASE WHEN plain THEN coalesce(' WHERE (' || (t ->> 'row_filter') || ')', '')
            ELSE format(' WHERE (false%s)', (SELECT format(' AND %I IS NULL', attname) FROM pg_attribute JOIN pg_type y ON y.oid = atttypid
              WHERE attrelid = (t ->> 'relation')::oid AND attnum > 0 AND NOT attisdropped AND attgenerated = ''
                AND y.oid < 16384 AND NOT t -> 'key' ? attname::text ORDER BY attnum LIMIT 1)) END
$$;

CREATE OR REPLACE FUNCTION pgquorum_internal.set_publication(publication text, tables jsonb, exists_before boolean) RETURNS text
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  checked jsonb;
  part regclass;
  plain boolean := true;
  operations text;
  id oid;
  plugin text;
  readers oid[];
BEGIN
  PERFORM pgquorum_internal.require_publisher();
  IF jsonb_typeof(tables) IS DISTINCT FROM 'array' OR jsonb_array_length(tables) = 0 THEN
    RAISE EXCEPTION 'a publication needs an array of at least one table' USING ERRCODE = '22023';
  END IF;
  SELECT jsonb_agg(pgquorum_internal.published_table(e) ORDER BY n) INTO checked FROM jsonb_array_elements(tables) WITH ORDINALITY a(e, n);
  IF (SELECT count(DISTINCT e ->> 'relation') FROM jsonb_array_elements(checked) e) < jsonb_array_length(checked) THEN
    RAISE EXCEPTION 'a table is listed twice in the publication' USING ERRCODE = '42710';
  END IF;
  plain := (SELECT count(DISTINCT e -> 'operations') = 1 AND bool_and(pgquorum_internal.is_plain(e)) FROM jsonb_array_elements(checked) e);
  plugin := CASE WHEN plain THEN 'pgoutput' ELSE 'pgquorum_publication' END;
  IF exists_before AND plugin <> (SELECT p.plugin FROM pgquorum_internal.publication p WHERE p.name = publication) THEN
    RAISE EXCEPTION 'this change to publication "%" requires a different output plugin', publication USING ERRCODE = '55000',
      DETAIL = format('Its slots would need the plugin %s.', plugin), HINT = 'Create another publication, and subscribe to that.';
  END IF;
  SELECT string_agg(DISTINCT o, ', ') INTO operations
  FROM jsonb_array_elements(checked) e, jsonb_array_elements_text(e -> 'operations') o WHERE plain OR o <> 'truncate';
  IF NOT plain AND operations ~ 'update|delete' THEN
    FOR part IN SELECT c.oid FROM jsonb_array_elements(checked) e, pgquorum_internal.parts_of((e ->> 'relation')::oid) p
                                  JOIN pg_class c ON c.oid = p AND c.relreplident <> 'f' LOOP
      PERFORM pgquorum_internal.execute_in_public(format('ALTER TABLE %s REPLICA IDENTITY FULL', part));
    END LOOP;
  END IF;
  PERFORM pgquorum_internal.execute_in_public(format(
    CASE WHEN exists_before THEN 'ALTER PUBLICATION %I SET TABLE %s' ELSE 'CREATE PUBLICATION %I FOR TABLE %s WITH (publish_via_partition_root = true)' END, publication,
    (SELECT string_agg(pgquorum_internal.table_clause(e, plain), ', ' ORDER BY n) FROM jsonb_array_elements(checked) WITH ORDINALITY a(e, n))));
  PERFORM pgquorum_internal.execute_in_public(format(
    'ALTER PUBLICATION %I SET (publish = %L, publish_via_partition_root = true)', publication, coalesce(operations, '')));
  DELETE FROM pgquorum_internal.published_key WHERE name = set_publication.publication AND NOT exists_before;  -- left by DROP PUBLICATION
  id := pgquorum_internal.publication_id(publication::name);
  IF NOT plain THEN
    readers := pgquorum_internal.drop_published_views(id);
    INSERT INTO pgquorum_internal.published_key SELECT id, sha256(uuid_send(gen_random_uuid()) || uuid_send(gen_random_uuid())), publication
    WHERE NOT exists_before;
    PERFORM pgquorum_internal.make_published_view(id, e) FROM jsonb_array_elements(checked) e;
    PERFORM pgquorum_internal.let_read(id, r::regrole) FROM unnest(readers) r;
  END IF;
  INSERT INTO pgquorum_internal.publication AS p (name, plugin, tables) VALUES (publication, plugin, checked)
  ON CONFLICT (name) DO UPDATE SET tables = excluded.tables, plugin = excluded.plugin;
  RETURN plugin;
END
$$;

CREATE OR REPLACE FUNCTION pgquorum_internal.own_publication(publication text) RETURNS pgquorum_internal.publication
LANGUAGE plpgsql STABLE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  p pgquorum_internal.publication;
BEGIN
  SELECT * INTO p FROM pgquorum_internal.publication o WHERE o.name = publication::name AND EXISTS (SELECT FROM pg_publication WHERE pubname = o.name);
  IF NOT FOUND THEN
    RAISE EXCEPTION 'there is no publication "%" that system.create_publication() has made', coalesce(publication, 'NULL')
      USING ERRCODE = '42704', HINT = 'system.publications shows them.';
  END IF;
  RETURN p;
END
$$;

CREATE OR REPLACE FUNCTION system.create_publication(name text, tables jsonb) RETURNS text
LANGUAGE plpgsql VOLATILE PARALLEL UNSAFE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  PERFORM pgquorum_internal.require_publisher();
  IF EXISTS (SELECT FROM pg_publication WHERE pubname = name::name) THEN
    RAISE EXCEPTION 'publication "%" already exists', name USING ERRCODE = '42710';
  END IF;
  RETURN pgquorum_internal.set_publication(name::name, tables, false);
END
$$;

CREATE OR REPLACE FUNCTION system.alter_publication(name text, tables jsonb) RETURNS void
LANGUAGE plpgsql VOLATILE PARALLEL UNSAFE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  PERFORM pgquorum_internal.require_publisher(), pgquorum_internal.own_publication(name);
  PERFORM pgquorum_internal.set_publication(name::name, tables, true);
END
$$;

CREATE OR REPLACE FUNCTION system.drop_publication(name text) RETURNS void
LANGUAGE plpgsql VOLATILE PARALLEL UNSAFE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  id oid;
BEGIN
  PERFORM pgquorum_internal.require_publisher(), pgquorum_internal.own_publication(name);
  id := pgquorum_internal.publication_id(name::name);
  PERFORM pgquorum_internal.drop_published_views(id);
  DELETE FROM pgquorum_internal.published_key WHERE publication = id;
  DELETE FROM pgquorum_internal.publication p WHERE p.name = drop_publication.name::name;
  EXECUTE format('DROP PUBLICATION %I', name);
END
$$;

CREATE OR REPLACE FUNCTION pgquorum_internal.check_subscriber(publication text) RETURNS void
LANGUAGE plpgsql STABLE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  p pgquorum_internal.publication := pgquorum_internal.own_publication(publication);
BEGIN
  IF p.plugin <> 'pgquorum_publication' THEN
    RAISE EXCEPTION 'publication "%" is served by the plugin %', publication, p.plugin USING ERRCODE = '55000',
      HINT = 'CREATE SUBSCRIPTION makes the right slot by itself.';
  END IF;
  IF EXISTS (SELECT FROM pgquorum_internal.published_views(pgquorum_internal.publication_id(p.name)) v
             WHERE NOT has_table_privilege(session_user, v, 'SELECT')) THEN
    RAISE EXCEPTION 'role "%" may not subscribe to publication "%"', session_user, publication USING ERRCODE = '42501',
      HINT = 'system.grant_publication() allows it.';
  END IF;
END
$$;

CREATE OR REPLACE FUNCTION system.grant_publication(publication text, subscriber regrole) RETURNS void
LANGUAGE plpgsql VOLATILE PARALLEL UNSAFE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  p pgquorum_internal.publication;
BEGIN
  PERFORM pgquorum_internal.require_publisher();
  p := pgquorum_internal.own_publication(publication);
  IF p.plugin <> 'pgquorum_publication' THEN
    RAISE EXCEPTION 'publication "%" is a native PostgreSQL publication and has no privileges', publication
      USING ERRCODE = '55000',
      HINT = 'Every role with REPLICATION may subscribe; for the initial copy, GRANT SELECT on its tables.';
  END IF;
  IF NOT EXISTS (SELECT FROM pg_roles WHERE oid = subscriber AND rolreplication AND rolcanlogin AND NOT rolsuper) THEN
    RAISE EXCEPTION 'role "%" cannot be a subscriber', subscriber USING ERRCODE = '55000',
      DETAIL = 'It needs LOGIN and REPLICATION, and must not be a superuser, who sees everything.';
  END IF;
  PERFORM pgquorum_internal.let_read(pgquorum_internal.publication_id(p.name), subscriber);
  IF NOT pg_has_role(subscriber, 'pgquorum_subscriber', 'MEMBER') THEN
    EXECUTE format('GRANT pgquorum_subscriber TO %s', subscriber);
  END IF;
  -- Other decoders would show the role every row of every table as it is. Servers before 15.19 have no such limit.
  IF current_setting('output_plugin_libraries', true) IS NOT NULL THEN
    EXECUTE format('ALTER ROLE %s SET output_plugin_libraries = pgquorum_publication', subscriber);
  END IF;
END
$$;

CREATE OR REPLACE FUNCTION pgquorum_internal.send_published_rows(slot_name text, target oid, lower jsonb) RETURNS jsonb
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  t pgquorum_internal.verified_table := pgquorum_internal.verified_table(target);
  upper jsonb;
  locked record;
  sending refcursor;
BEGIN
  IF NOT pgquorum_internal.has_primary_key(target) THEN
    RAISE EXCEPTION 'rows of table "%" cannot be sent once more', target::regclass USING ERRCODE = '55000',
      DETAIL = 'It has no primary key by which subscribers would know them.';
  END IF;
  upper := pgquorum_internal.range_end(target, t, lower, 1000);
  -- Locked until this commits: what is sent is the newest version then.
  FOR locked IN SELECT l.part, array_agg(l.place) AS places
                FROM pgquorum_internal.locate_rows(target, format('WHERE %s FOR SHARE', pgquorum_internal.key_range(t, lower, upper))) l
                GROUP BY l.part LOOP
    sending := (SELECT c FROM pgquorum_internal.plan_as_owner(locked.part,
      format('SELECT count(pgquorum_internal.publish_row(%L, %s, t.*)) FROM', slot_name, locked.part),
      format('t WHERE t.ctid = ANY (%L::tid[])', locked.places)) c);
    MOVE sending;
    CLOSE sending;
  END LOOP;
  RETURN upper;
END
$$;

CREATE OR REPLACE PROCEDURE system.copy_publication(publication text, slot_name text) LANGUAGE plpgsql AS $$
DECLARE
  targets pg_catalog.oid[] := pgquorum_internal.tables_to_send(publication, slot_name);
  target pg_catalog.oid;
  lower pg_catalog.jsonb;
BEGIN
  FOREACH target IN ARRAY targets LOOP
    lower := NULL;
    LOOP
      lower := pgquorum_internal.send_published_rows(slot_name, target, lower);
      COMMIT;
      EXIT WHEN lower IS NULL;
    END LOOP;
  END LOOP;
END
$$;

CREATE OR REPLACE FUNCTION pgquorum_internal.ready_for_ddl(group_name text, asker integer) RETURNS bigint
LANGUAGE plpgsql VOLATILE SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  own integer := (SELECT site_id FROM pgquorum_internal.replication_group);
  deadline timestamptz := clock_timestamp() + interval '30 seconds';
BEGIN
  PERFORM pgquorum_internal.asked_by(group_name, asker);
  PERFORM pgquorum_internal.require_prepared();
  WHILE EXISTS (SELECT FROM pgquorum_internal.replication_site WHERE copy_pending) LOOP
    IF pgquorum_internal.is_joining() THEN
      RAISE EXCEPTION 'site % is joining the group', own USING ERRCODE = '55000', HINT = 'Wait until it has all rows.';
    ELSIF clock_timestamp() > deadline OR current_setting('transaction_isolation') <> 'read committed' THEN
      RAISE EXCEPTION 'site % is copying the rows of another site', own USING ERRCODE = '55000', DETAIL = 'Nothing was changed.',
        HINT = 'Try again when system.replication_peers at that site shows no state "copying".';
    END IF;
    PERFORM pg_sleep(0.05);
  END LOOP;
  RETURN (SELECT coalesce(max(epoch), 0) FROM pgquorum_internal.ddl_history);
END
$$;

CREATE OR REPLACE FUNCTION pgquorum_internal.merging_columns(target regclass) RETURNS jsonb
LANGUAGE c STABLE STRICT PARALLEL UNSAFE AS '$libdir/pgquorum_replication', 'pgquorum_merging_columns';

CREATE OR REPLACE FUNCTION pgquorum_internal.columns_by_number(target regclass) RETURNS jsonb
LANGUAGE plpgsql STABLE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  RETURN coalesce(pgquorum_internal.column_names(target), '{}')
         || jsonb_build_object(0, (SELECT string_agg(pg_relation_filenode(p)::text, ' ' ORDER BY p) FROM pgquorum_internal.parts_of(target) p),
                               -1, pgquorum_internal.merging_columns(target));
END
$$;

CREATE OR REPLACE FUNCTION pgquorum_internal.forget_former_columns() RETURNS text
LANGUAGE plpgsql VOLATILE SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  DELETE FROM pgquorum_internal.former_column;
  RETURN 'forgotten';
END
$$;

CREATE OR REPLACE FUNCTION pgquorum_internal.open_branches_once(g pgquorum_internal.replication_group) RETURNS void
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  LOCK TABLE pgquorum_internal.membership_lock IN SHARE MODE;
  IF NOT pgquorum_internal.has_branches() THEN
    PERFORM pgquorum_internal.open_branches(coalesce(array_agg(conninfo ORDER BY site_id), '{}'), coalesce(array_agg(
      format('pgquorum branch %s %s %s %s timeline %s', g.site_id, pg_current_xact_id(), site_id, gen_random_uuid(),
             left(pg_walfile_name(pg_current_wal_lsn()), 8)) ORDER BY site_id), '{}'))
    FROM pgquorum_internal.replication_site;
  END IF;
END
$$;

CREATE OR REPLACE FUNCTION pgquorum_internal.first_site() RETURNS integer
LANGUAGE plpgsql STABLE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  RETURN (SELECT min(s) FROM unnest(pgquorum_internal.all_sites()) s);
END
$$;

CREATE OR REPLACE FUNCTION pgquorum_internal.begin_ddl_transaction(g pgquorum_internal.replication_group) RETURNS bigint
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  ready text := format('SELECT pgquorum_internal.ready_for_ddl(%L, %s)', g.name, g.site_id);
  own bigint;
  epochs text[];
BEGIN
  PERFORM pgquorum_internal.open_branches_once(g);
  PERFORM pgquorum_internal.call_at_first_site(g, 'pgquorum_internal.take_ddl_turn()');
  EXECUTE ready INTO own;
  epochs := own::text || pgquorum_internal.run_in_branches(ready);
  IF NOT pgquorum_internal.all_have_caught_up('30 seconds') THEN
    RAISE EXCEPTION 'not all sites have applied what was written before' USING ERRCODE = '55000', DETAIL = 'Nothing was changed.',
      HINT = 'Try again when system.replication_peers shows that all sites stream.';
  END IF;
  PERFORM pgquorum_internal.forget_former_columns(), pgquorum_internal.run_in_branches('SELECT pgquorum_internal.forget_former_columns()');
  RETURN 1 + (SELECT max(e::bigint) FROM unnest(epochs) e);
END
$$;

CREATE OR REPLACE FUNCTION pgquorum_internal.outcome_of(site integer, transaction xid8, timeline text) RETURNS boolean
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  place text := (SELECT conninfo FROM pgquorum_internal.replication_site WHERE site_id = site);
  other record;
  seen text := format('SELECT EXISTS (SELECT FROM pgquorum_internal.ddl_history WHERE site_id = %s AND transaction = %L)', site, transaction);
  all_answered boolean := true;
  survives text;
BEGIN
  BEGIN
    IF place IS NOT NULL AND timeline IS NOT NULL THEN
      survives := coalesce(pgquorum_internal.ask_site(place, $q$SELECT to_regprocedure('pgquorum_internal.commits_survive()')$q$), 'true');
      RETURN pgquorum_internal.ask_site(place, format($q$
        SELECT CASE WHEN pg_is_in_recovery() THEN NULL
                    WHEN left(pg_walfile_name(pg_current_wal_lsn()), 8) COLLATE "C" < %L THEN NULL
                    WHEN pg_visible_in_snapshot(%L, pg_current_snapshot()) THEN CASE WHEN NOT (%s) THEN false WHEN %s THEN true END
                    WHEN pg_xact_status(%2$L) = 'aborted' THEN false END$q$, timeline, transaction, seen, survives))::boolean;
    ELSIF place IS NOT NULL THEN
      RETURN CASE pgquorum_internal.ask_site(place, format('SELECT pg_xact_status(%L)', transaction))
             WHEN 'committed' THEN true WHEN 'aborted' THEN false END;
    END IF;
  EXCEPTION
    WHEN connection_failure THEN NULL;
    WHEN invalid_parameter_value THEN  -- the ID is in the future: the primary that gave it out is gone
      RETURN CASE WHEN timeline IS NOT NULL THEN false END;
  END;
  -- Somebody who has committed it knows. If nobody has and the site is gone for good, nobody will.
  FOR other IN SELECT conninfo FROM pgquorum_internal.replication_site WHERE site_id <> site LOOP
    BEGIN
      IF pgquorum_internal.ask_site(other.conninfo, seen)::boolean THEN
        RETURN true;
      END IF;
    EXCEPTION WHEN connection_failure THEN
      all_answered := false;
    END;
  END LOOP;
  RETURN CASE WHEN place IS NULL AND all_answered THEN false END;
END
$$;

CREATE OR REPLACE FUNCTION pgquorum_internal.commits_survive() RETURNS boolean
LANGUAGE c VOLATILE PARALLEL UNSAFE AS '$libdir/pgquorum_replication', 'pgquorum_commits_survive';

REVOKE ALL ON FUNCTION pgquorum_internal.commits_survive() FROM PUBLIC;

CREATE OR REPLACE FUNCTION pgquorum_internal.sites_would_differ() RETURNS boolean
LANGUAGE plpgsql STABLE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  RETURN EXISTS (SELECT FROM pgquorum_internal.replication_site) AND current_setting('pgquorum.replicate_ddl', true) = 'on';
END
$$;

CREATE OR REPLACE FUNCTION pgquorum_internal.shared_object_of(role oid, or_may_use boolean) RETURNS text
LANGUAGE sql STABLE SET search_path = pg_catalog, pg_temp AS $$
  SELECT o.type || ' ' || o.identity
  FROM pg_shdepend d JOIN pg_database b ON b.oid = d.dbid AND b.datname = current_database(),
       pg_identify_object(classid, objid, objsubid) o, pg_identify_object_as_address(classid, objid, objsubid) a
  WHERE refclassid = 'pg_authid'::regclass AND refobjid = role AND (or_may_use OR deptype = 'o' AND classid <> 'pg_default_acl'::regclass)
    AND EXISTS (SELECT FROM pgquorum_internal.replicated_schema
                WHERE CASE WHEN classid = 'pg_default_acl'::regclass THEN coalesce(a.object_names[2], schema_name) = schema_name
                           WHEN classid = ANY ('{pg_namespace, pg_policy}'::regclass[]) THEN a.object_names[1] = schema_name
                           ELSE o.schema = quote_ident(schema_name) END)
    AND EXISTS (SELECT FROM pgquorum_internal.replication_site)
  LIMIT 1
$$;

CREATE OR REPLACE FUNCTION pgquorum_internal.watch_drops() RETURNS event_trigger
LANGUAGE plpgsql VOLATILE SECURITY DEFINER SET search_path = pg_catalog, pg_temp
SET plan_cache_mode = force_generic_plan SET enable_hashjoin = off SET enable_mergejoin = off SET enable_seqscan = off SET jit = off AS $$
DECLARE
  gone record;
  at_one_site boolean;
BEGIN
  -- The event triggers stay enabled in a database that has left its group.
  IF NOT EXISTS (SELECT FROM pgquorum_internal.replicated_table UNION ALL SELECT FROM pgquorum_internal.replicated_schema) THEN
    RETURN;
  END IF;
  at_one_site := pgquorum_internal.sites_would_differ();
  -- A statement that names an object of a replicated schema runs at all sites, unless the object is this site's own.
  SELECT d.object_identity INTO gone FROM pg_event_trigger_dropped_objects() d
  JOIN pgquorum_internal.replicated_schema s ON s.schema_name = d.schema_name
  WHERE (d.normal OR d.original) AND d.object_type <> 'table' AND at_one_site
    AND (d.object_type NOT IN ('type', 'function', 'procedure')  -- those of a temporary type are local
         OR EXISTS (SELECT FROM pg_event_trigger_dropped_objects() o WHERE o.original AND NOT o.is_temporary))
    AND (TG_TAG = 'DROP OWNED' OR NOT EXISTS (SELECT FROM pg_event_trigger_dropped_objects() o
                                              WHERE o.original AND (o.object_type = 'trigger' OR o.schema_name = d.schema_name)));
  IF FOUND THEN
    RAISE EXCEPTION 'cannot drop % at one site: it is in a replicated schema', gone.object_identity
      USING ERRCODE = '2BP01', HINT = 'Drop it with a statement of its own first.';
  END IF;
  -- ALTER TABLE drops its columns at all sites.
  FOR gone IN SELECT d.objid, d.objsubid, d.object_identity FROM pg_event_trigger_dropped_objects() d
              WHERE d.classid = 'pg_class'::regclass AND (d.objsubid = 0 OR TG_TAG <> 'ALTER TABLE')
                AND EXISTS (SELECT FROM pgquorum_internal.replicated_table WHERE relation = d.objid OFFSET 0) LOOP
    IF at_one_site THEN
      RAISE EXCEPTION 'cannot drop % at one site: it is % replicated table', gone.object_identity, CASE gone.objsubid WHEN 0 THEN 'a' ELSE 'a column of a' END
        USING ERRCODE = '2BP01', HINT = 'Take the table out of the group with system.remove_replicated_table() first.';
    ELSIF gone.objsubid = 0 THEN
      PERFORM pgquorum_internal.forget_relation(gone.objid), pgquorum_internal.forget_dead_letters(gone.object_identity);
    END IF;
  END LOOP;
  SELECT d.object_type, d.object_identity INTO gone FROM pg_event_trigger_dropped_objects() d
  WHERE at_one_site AND d.normal AND d.object_type IN ('default value', 'table constraint')
    AND (SELECT true FROM pgquorum_internal.replicated_table WHERE relation = (
           SELECT c.oid FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace
           WHERE (nspname, relname) = (d.address_names[1]::name, d.address_names[2]::name)));
  IF FOUND THEN
    RAISE EXCEPTION 'cannot drop % % at one site: it is part of a replicated table', gone.object_type, gone.object_identity
      USING ERRCODE = '2BP01', HINT = 'Drop it with ALTER TABLE first.';
  END IF;
  DELETE FROM pgquorum_internal.replicated_sequence
  WHERE sequence = ANY (ARRAY(SELECT objid FROM pg_event_trigger_dropped_objects() WHERE object_type = 'sequence'));
END
$$;

CREATE OR REPLACE FUNCTION pgquorum_internal.check_trigger_names(trigger_id oid) RETURNS void
LANGUAGE c VOLATILE STRICT PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgquorum_check_trigger_names';

REVOKE ALL ON FUNCTION pgquorum_internal.check_trigger_names(oid) FROM PUBLIC;

CREATE OR REPLACE FUNCTION pgquorum_internal.watch_guards() RETURNS event_trigger
LANGUAGE plpgsql VOLATILE SECURITY DEFINER SET search_path = pg_catalog, pg_temp
SET plan_cache_mode = force_generic_plan SET enable_hashjoin = off SET enable_mergejoin = off SET enable_seqscan = off SET jit = off AS $$
BEGIN
  IF TG_TAG = 'ALTER TABLE' AND NOT EXISTS (SELECT FROM pgquorum_internal.replicated_table) THEN
    RETURN;
  END IF;
  PERFORM pgquorum_internal.check_trigger_names(objid) FROM pg_event_trigger_ddl_commands() WHERE classid = 'pg_trigger'::regclass;
  IF EXISTS (SELECT FROM pg_event_trigger_ddl_commands() c JOIN pg_trigger t ON c.classid = 'pg_class'::regclass AND t.tgrelid = c.objid
             WHERE t.tgname ~ '^zz_pgquorum_' AND t.tgenabled IN ('A', 'R')) THEN
    RAISE EXCEPTION 'triggers of pgquorum do not fire for what other sites have written' USING ERRCODE = '0A000',
      HINT = 'Leave those whose names begin with zz_pgquorum_ as they are.';
  END IF;
  PERFORM pgquorum_internal.require_fit(t.tgrelid)
  FROM pg_event_trigger_ddl_commands() c JOIN pg_trigger t ON c.classid = 'pg_trigger'::regclass AND t.oid = c.objid
       JOIN pg_trigger guard ON guard.tgrelid = t.tgrelid AND guard.tgname = 'zz_pgquorum_guard'
  WHERE t.tgname > guard.tgname AND t.tgfoid <> guard.tgfoid;
END
$$;

REVOKE ALL ON FUNCTION pgquorum_internal.sites_would_differ(), pgquorum_internal.watch_drops(), pgquorum_internal.watch_rewrites(),
  pgquorum_internal.shared_object_of(oid, boolean), pgquorum_internal.watch_guards(), pgquorum_internal.replicated_in(oid) FROM PUBLIC;

CREATE OR REPLACE FUNCTION pgquorum_internal.await_visible_commits(until timestamptz) RETURNS void
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  under_way text[];
BEGIN
  WHILE EXISTS (SELECT FROM pgquorum_internal.replication_site WHERE copy_pending) AND pgquorum_internal.is_joining() LOOP
    IF clock_timestamp() > until THEN
      RAISE EXCEPTION 'this site is still copying the rows of the group' USING ERRCODE = '55000', HINT = 'Read at another site.';
    END IF;
    PERFORM pg_sleep(0.01);
  END LOOP;
  PERFORM pg_stat_clear_snapshot();
  under_way := ARRAY(SELECT pid::text || ' ' || backend_xid::text FROM pg_stat_activity
                     WHERE backend_type ~ '^pgquorum replication' AND datname = current_database() AND backend_xid IS NOT NULL);
  WHILE under_way <> '{}' AND EXISTS (SELECT FROM pg_stat_get_activity(NULL) WHERE pid::text || ' ' || backend_xid::text = ANY (under_way)) LOOP
    IF clock_timestamp() > until THEN
      RAISE EXCEPTION 'this site is still applying a transaction from another site'
        USING ERRCODE = '55000', HINT = 'Wait longer.';
    END IF;
    PERFORM pg_sleep(0.001), pg_stat_clear_snapshot();
  END LOOP;
END
$$;

CREATE OR REPLACE FUNCTION pgquorum_internal.hear_from(sites integer[], wanted integer, patience interval) RETURNS void
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  until timestamptz := clock_timestamp() + patience;
  own integer := (SELECT site_id FROM pgquorum_internal.replication_group);
  other record;
  heard integer := 0;
  spare integer; -- sites that need not answer
  answer jsonb;
  behind integer;
  marks jsonb[] := '{}';
BEGIN
  SELECT count(*) - wanted INTO spare FROM pgquorum_internal.replication_site s WHERE s.site_id = ANY (sites);
  -- Who has most of what was written here is the most likely to have most of the others'.
  FOR other IN SELECT s.conninfo FROM pgquorum_internal.replication_site s
                      LEFT JOIN pg_replication_slots r ON r.slot_name = pgquorum_internal.slot_name(s.site_id)
               WHERE s.site_id = ANY (sites) ORDER BY r.active DESC NULLS LAST, r.confirmed_flush_lsn DESC NULLS LAST LOOP
    EXIT WHEN heard = wanted;
    BEGIN
      answer := pgquorum_internal.ask_site(other.conninfo,
        format('SELECT pgquorum_internal.tell_watermarks(%s, %L)', own, (until - clock_timestamp()) / (greatest(spare, 0) + 1)));
    EXCEPTION WHEN connection_failure THEN
      answer := NULL;
    END;
    IF answer IS NOT NULL THEN
      heard := heard + 1;
      marks := marks || answer;
    ELSE
      spare := spare - 1;
    END IF;
  END LOOP;
  IF heard < wanted THEN
    RAISE EXCEPTION 'this site has received answers from only % of % other sites before the timeout', heard, wanted
      USING ERRCODE = '55000',
      HINT = 'Check system.replication_peers for the cause. Use a longer timeout or another read level.';
  END IF;
  LOOP
    SELECT m.key INTO behind FROM unnest(marks) u(a), jsonb_each_text(u.a) m
    WHERE m.value IS NOT NULL AND m.key::integer <> own
      AND coalesce(pg_replication_origin_progress(pgquorum_internal.slot_name(m.key::integer), false), '0/0') < m.value::pg_lsn LIMIT 1;
    EXIT WHEN behind IS NULL;
    IF clock_timestamp() > until THEN
      RAISE EXCEPTION 'this site has not applied changes of site % that another site already has', behind USING ERRCODE = '55000',
        HINT = 'Check system.replication_peers for the cause.';
    END IF;
    PERFORM pgquorum_internal.pause_read();
  END LOOP;
  PERFORM pgquorum_internal.await_visible_commits(until), pgquorum_internal.await_primary(until);
END
$$;

CREATE OR REPLACE FUNCTION system.begin_strong(scope text DEFAULT '', patience interval DEFAULT '10 seconds') RETURNS void
LANGUAGE plpgsql VOLATILE PARALLEL UNSAFE SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  g pgquorum_internal.replication_group;
  applied text[];
BEGIN
  IF scope IS NULL OR patience IS NULL THEN
    RAISE EXCEPTION 'scope and patience must not be null' USING ERRCODE = '22004';
  END IF;
  PERFORM pgquorum_internal.refuse_standby('system.begin_strong()'), pgquorum_internal.refuse_old_snapshot();
  SELECT * INTO g FROM pgquorum_internal.replication_group;
  IF NOT EXISTS (SELECT FROM pgquorum_internal.replication_site) THEN
    PERFORM pgquorum_internal.take_scope(scope, patience);
    RETURN;
  END IF;
  PERFORM pgquorum_internal.open_branches_once(g);
  PERFORM pgquorum_internal.call_at_first_site(g, format('pgquorum_internal.take_scope(%L, %L)', scope, patience));
  applied := pgquorum_internal.run_in_branches(
    format('SELECT pgquorum_internal.others_have_applied(%L, %s) FROM pgquorum_internal.check_first_site(%s)',
           patience, g.site_id, pgquorum_internal.first_site()), only_reads => true);
  IF 'f' = ANY (applied) THEN
    RAISE EXCEPTION 'timed out waiting to apply the commits of the other sites' USING ERRCODE = '55000',
      HINT = 'Check system.replication_peers for the cause.';
  END IF;
END
$$;

CREATE TABLE pgquorum_internal.schema_comparison (
  only_one boolean PRIMARY KEY DEFAULT true CHECK (only_one),
  catalog_versions text[] NOT NULL,
  differences jsonb NOT NULL
);

CREATE TABLE pgquorum_internal.comparison_obstacle (
  only_one boolean PRIMARY KEY DEFAULT true CHECK (only_one),
  since timestamptz NOT NULL DEFAULT now(),
  reason text NOT NULL 
);

CREATE OR REPLACE VIEW system.replication_alerts AS
SELECT a.severity, a.alert, a.site_id, a.table_name, a.message
FROM (
  SELECT 'critical' AS severity, 'missed changes' AS alert, site_id, NULL::text AS table_name,
         'that site no longer keeps changes that this one lacks: system.resume_replication_site() takes its rows anew' AS message
  FROM system.replication_peers WHERE state = 'slot lost'
  UNION ALL
  SELECT 'critical', 'diverged', site_id, NULL,
         'that site has failed over or was restored, and lacks changes which are here: remove it, and let it join again'
  FROM system.replication_peers WHERE state = 'diverged'
  UNION ALL
  SELECT 'critical', 'parked', site_id, NULL, 'that site was away for too long: nothing is kept for it any more; there, system.resume_replication_site() takes the rows of this site anew'
  FROM system.replication_peers WHERE parked
  UNION ALL
  SELECT 'critical', 'clock', site_id, NULL, 'the times at which that site writes are too far ahead of this site''s clock, and its changes are not taken: set the clocks right'
  FROM system.replication_peers WHERE state = 'clock ahead'
  UNION ALL
  SELECT 'warning', 'clock', p.site_id, NULL,
         pg_catalog.format('that site''s clock is %s ms %s this one''s: set the clocks right', abs(p.clock_ahead_ms), CASE WHEN p.clock_ahead_ms > 0 THEN 'ahead of' ELSE 'behind' END)
  FROM system.replication_peers p
  WHERE p.state <> 'clock ahead'
    AND abs(p.clock_ahead_ms) > (SELECT s.setting::integer FROM pg_catalog.pg_settings s WHERE s.name = 'pgquorum.replication_clock_limit')
  UNION ALL
  SELECT 'critical', 'rows put aside', d.remote_site_id, d.table_name,
         pg_catalog.format('%s rows of that site could not be applied: system.replication_dead_letters', count(*))
  FROM pgquorum_internal.dead_letter d GROUP BY d.remote_site_id, d.table_name
  UNION ALL
  SELECT 'critical', 'not captured', NULL, t.table_name, 'writes of the table stay at this site: its trigger is disabled or gone'
  FROM system.replicated_tables t WHERE NOT t.captured AND NOT EXISTS (SELECT FROM system.replication_peers WHERE state = 'copying')
  UNION ALL
  SELECT 'critical', 'not captured', NULL, g.relation::pg_catalog.regclass::text,
         'a capture trigger of the table was disabled or dropped: restore it, then run system.verify_convergence() at this site'
  FROM pgquorum_internal.capture_gap g
  WHERE NOT EXISTS (SELECT FROM system.replicated_tables t WHERE NOT t.captured AND t.table_name = g.relation::pg_catalog.regclass::text)
  UNION ALL
  SELECT 'critical', 'not captured', NULL, NULL,
         pg_catalog.format('schema changes are refused: run ALTER EVENT TRIGGER %s ENABLE%s', e.evtname COLLATE "default",
                           CASE WHEN e.evtname <> 'pgquorum_guards' THEN ' ALWAYS' END)
  FROM pgquorum_internal.replication_group, pg_catalog.pg_event_trigger e
  WHERE e.evtname ~ '^pgquorum_(drops|rewrites|partitions|sequences|guards)$' AND e.evtenabled IN ('D', 'R')
  UNION ALL
  SELECT 'warning', 'not captured', NULL, r.relation::pg_catalog.regclass::text, 'rows that a subscription writes to the table stay at this site'
  FROM pgquorum_internal.replicated_table r WHERE r.relation IN (SELECT srrelid FROM pg_catalog.pg_subscription_rel)
  UNION ALL
  SELECT 'critical', 'large objects', NULL, c.relation::pg_catalog.regclass::text,
         pg_catalog.format('column "%s" refers to large objects, which are not replicated: store the data as bytea', c.column_name COLLATE "default")
  FROM pgquorum_internal.large_object_columns c
  UNION ALL
  SELECT 'warning', 'large objects', NULL, NULL, 'this database has large objects, which are not replicated'
  FROM pgquorum_internal.replication_group
  WHERE EXISTS (SELECT FROM pg_catalog.pg_largeobject_metadata) AND NOT EXISTS (SELECT FROM pgquorum_internal.large_object_columns)
  UNION ALL
  SELECT 'critical', 'sequence', NULL, s::text,
         pg_catalog.format('the sequence gives values of another site: run SELECT setval(%L, last_value) FROM %s', s, s)
  FROM pgquorum_internal.misaligned_sequences() s
  UNION ALL
  SELECT DISTINCT 'warning', 'setval', site_id, sequence::regclass::text,
         'that site has not been told of a setval(), and may give values that rows have: it is told when it is connected and upgraded'
  FROM pgquorum_internal.pending_setval
  UNION ALL
  SELECT 'critical', 'rows differ', NULL, (d.difference).table_name,
         pg_catalog.format('%s rows are not the same at all sites: system.replication_differences', count(DISTINCT (d.difference).key))
  FROM pgquorum_internal.replication_difference d
  WHERE d.verification = (SELECT max(id) FROM pgquorum_internal.replication_verification) AND (d.difference).settled
  GROUP BY (d.difference).table_name
  UNION ALL
  SELECT 'warning', 'schema differs', NULL, d.table_name, d.message
  FROM pgquorum_internal.schema_comparison c, pg_catalog.jsonb_to_recordset(c.differences) d(table_name text, message text)
  UNION ALL
  SELECT 'warning', 'schema not compared', NULL, NULL,
         pg_catalog.format('no comparison has had a result since %s: %s', o.since::timestamptz(0), o.reason)
  FROM pgquorum_internal.comparison_obstacle o
  WHERE EXISTS (SELECT FROM pgquorum_internal.replication_site)
    AND o.since < pg_catalog.clock_timestamp() - 3 * pg_catalog.current_setting('pgquorum.replication_tombstone_interval', true)::interval
  UNION ALL
  SELECT 'warning', 'rows displaced', NULL, r.table_name, pg_catalog.format('%s rows are kept out by others: system.displaced_rows', count(*))
  FROM system.displaced_rows r GROUP BY r.table_name
  UNION ALL
  SELECT 'warning', 'nothing comes', p.site_id, NULL, pg_catalog.concat_ws(': ', 'changes of that site are not applied here, ' || p.state, p.last_error)
  FROM system.replication_peers p WHERE p.state NOT IN ('streaming', 'copying', 'slot lost', 'clock ahead', 'diverged')
  UNION ALL
  SELECT 'warning', 'nothing goes', p.site_id, NULL, 'that site is not connected, and its changes are kept here'
  FROM system.replication_peers p WHERE NOT p.sending AND NOT p.parked AND NOT pg_catalog.pg_is_in_recovery()
  UNION ALL
  SELECT 'warning', 'nothing goes', p.site_id, NULL, 'changes are not sent to that site: ' || stall
  FROM system.replication_peers p, pgquorum_internal.outbound_stall(p.site_id) stall WHERE p.sending AND stall IS NOT NULL
  UNION ALL
  SELECT 'warning', 'lag', p.site_id, NULL, pg_catalog.format('that site applies changes %s ms after they are committed here', p.send_lag_ms)
  FROM system.replication_peers p
  WHERE p.sending AND p.send_lag_ms > (SELECT s.setting::integer FROM pg_catalog.pg_settings s WHERE s.name = 'pgquorum.replication_lag_limit')
  UNION ALL
  SELECT 'warning', 'in doubt', pg_catalog.substring(x.gid, 'branch (\d+) ')::integer, NULL,
         'a transaction of that site holds locks here until it says how it has ended'
  FROM pg_catalog.pg_prepared_xacts x
  WHERE x.database = pg_catalog.current_database() AND x.gid ~ '^pgquorum branch ' AND x.prepared < pg_catalog.clock_timestamp() - interval '10 seconds'
) a
ORDER BY a.severity, a.alert, a.site_id, a.table_name;

COMMENT ON COLUMN system.replication_alerts.alert IS
  'missed changes, diverged, parked, clock (pgquorum.replication_clock_limit), rows put aside, not captured, large objects, sequence, setval, rows differ, schema differs, schema not compared, rows displaced, nothing comes, nothing goes, lag (pgquorum.replication_lag_limit) or in doubt';

CREATE OR REPLACE FUNCTION pgquorum_internal.forget_conflicts() RETURNS void
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  WITH old AS (
    DELETE FROM pgquorum_internal.replication_conflict
    WHERE id BETWEEN (SELECT min(id) FROM pgquorum_internal.replication_conflict)
                 AND (SELECT least(min(id) + 100000, max(id) - current_setting('pgquorum.replication_conflicts_kept')::integer)
                      FROM pgquorum_internal.replication_conflict)
    RETURNING strategy)
  INSERT INTO pgquorum_internal.forgotten_conflicts AS f SELECT strategy, count(*) FROM old GROUP BY strategy
  ON CONFLICT (strategy) DO UPDATE SET conflicts = f.conflicts + EXCLUDED.conflicts;
END
$$;

CREATE TABLE pgquorum_internal.site_start (
  id uuid PRIMARY KEY DEFAULT gen_random_uuid(),
  started_at timestamptz NOT NULL UNIQUE DEFAULT pg_postmaster_start_time(),
  
  since_lsn pg_lsn NOT NULL DEFAULT coalesce(pg_last_wal_replay_lsn(), pg_current_wal_insert_lsn())
);

CREATE OR REPLACE FUNCTION pgquorum_internal.note_primary() RETURNS void
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  own integer := ('x' || left(pg_walfile_name(pg_current_wal_lsn()), 8))::bit(32)::integer;
  newest pgquorum_internal.site_primary;
BEGIN
  IF own = (SELECT timeline FROM pgquorum_internal.site_primary ORDER BY number DESC LIMIT 1)
     AND EXISTS (SELECT FROM pgquorum_internal.site_start WHERE started_at = pg_postmaster_start_time()) THEN
    RETURN;
  END IF;
  PERFORM pgquorum_internal.require_own_identity();
  LOCK TABLE pgquorum_internal.site_primary IN SHARE ROW EXCLUSIVE MODE;
  PERFORM set_config('synchronous_commit', 'local', true); -- nothing is sent that standbys have not got
  INSERT INTO pgquorum_internal.site_start DEFAULT VALUES ON CONFLICT DO NOTHING;
  SELECT * INTO newest FROM pgquorum_internal.site_primary ORDER BY number DESC LIMIT 1;
  IF newest.timeline IS DISTINCT FROM own THEN
    IF newest.timeline IS NOT NULL THEN
      PERFORM pg_drop_replication_slot(slot_name) FROM pg_replication_slots
      WHERE plugin = 'pgquorum_replication' AND database = current_database();
    END IF;
    INSERT INTO pgquorum_internal.site_primary (timeline, since_lsn)
    VALUES (own, coalesce(pgquorum_internal.timeline_end(newest.timeline), '0/0'));
  END IF;
END
$$;

COMMENT ON FUNCTION pgquorum_internal.note_primary() IS
  'records that this server is the site''s primary, once after each start and failover';

CREATE OR REPLACE FUNCTION pgquorum_internal.site_primaries() RETURNS jsonb
LANGUAGE plpgsql VOLATILE SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  PERFORM pgquorum_internal.note_primary();
  RETURN jsonb_build_object('end', pg_current_wal_insert_lsn(), 'primaries', pgquorum_internal.known_primaries(),
    'server_id', pgquorum_internal.site_server_id(),
    'start', (SELECT id FROM pgquorum_internal.site_start WHERE started_at = pg_postmaster_start_time()),
    'start_ends', (SELECT jsonb_object_agg(id, ended)
                   FROM (SELECT id, lead(since_lsn) OVER (ORDER BY since_lsn) AS ended FROM pgquorum_internal.site_start) s));
END
$$;

CREATE OR REPLACE FUNCTION pgquorum_internal.follow_primary(id integer, told jsonb) RETURNS text
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  other pgquorum_internal.replication_site;
  now jsonb := told -> 'primaries';
  common integer := 0;
  had pg_lsn;
  parted pg_lsn;
  start CONSTANT uuid := told ->> 'start';
BEGIN
  SELECT * INTO other FROM pgquorum_internal.replication_site s WHERE s.site_id = follow_primary.id FOR UPDATE;
  IF other.primaries IS NULL THEN
    UPDATE pgquorum_internal.replication_site s SET primaries = now, server_id = told ->> 'server_id', followed_start = start
    WHERE s.site_id = other.site_id;
    RETURN NULL;
  END IF;
  WHILE other.primaries -> common ->> 'id' = now -> common ->> 'id' LOOP
    common := common + 1;
  END LOOP;
  had := greatest(pgquorum_internal.received_of(other.site_id, true), other.copied_lsn);
  parted := least((other.primaries -> common ->> 'since')::pg_lsn, (now -> common ->> 'since')::pg_lsn);
  IF common = 0 OR had > parted THEN
    RETURN format('It is here up to %s. That server has what was written up to %s.', had, coalesce(parted, '0/0'));
  ELSIF had > (told ->> 'end')::pg_lsn
        OR other.primaries = now AND other.followed_start <> start
           AND pgquorum_internal.received_of(other.site_id, true) > coalesce(told -> 'start_ends' ->> other.followed_start::text, '0/0')::pg_lsn THEN
    RETURN 'The end of that server''s WAL is missing: it was restored from a backup, or lost on disk.';
  END IF;
  UPDATE pgquorum_internal.replication_site s SET server_id = told ->> 'server_id', followed_start = start
  WHERE s.site_id = other.site_id AND (server_id, followed_start) IS DISTINCT FROM (told ->> 'server_id', start);
  IF other.primaries = now THEN
    RETURN NULL;
  END IF;
  UPDATE pgquorum_internal.replication_site s SET primaries = now, has_slot = false, copy_pending = true WHERE s.site_id = other.site_id;
  RETURN 'anew';
END
$$;

CREATE OR REPLACE VIEW system.replication_stats AS
SELECT coalesce(m.node_id, r.application_name) AS node_id,
       coalesce(r.state, CASE WHEN m.streaming THEN 'streaming' WHEN NOT m.streaming THEN 'disconnected' END) AS state,
       m.synchronous, r.sync_state, r.sent_lsn, r.write_lsn, coalesce(r.flush_lsn, m.flush_lsn) AS flush_lsn,
       coalesce(r.replay_lsn, m.replay_lsn) AS replay_lsn, m.lag_bytes, round(m.lag_us / 1000.0, 3) AS lag_ms,
       round(extract(epoch FROM r.write_lag) * 1000, 3) AS write_lag_ms,
       round(extract(epoch FROM r.flush_lag) * 1000, 3) AS flush_lag_ms,
       round(extract(epoch FROM r.replay_lag) * 1000, 3) AS replay_lag_ms,
       m.timeline, coalesce(r.reply_time, m.last_seen) AS last_seen, NULL::integer AS site_id,
       s.status = 'healthy' AS is_healthy, round(s.staleness_ms / 1000.0, 3) AS replication_lag_seconds,
       round(100.0 * (s.staleness_ms - least(s.apply_delay_ms, s.staleness_ms)) / 60000, 1) AS lag_percentage,
       s.replay_lag_bytes, s.wal_bytes_per_second AS bytes_per_second,
       round(s.replay_bytes_per_second / 1000000.0, 3) AS apply_rate_mbps, s.apply_delay_ms
FROM (SELECT * FROM pgquorum_internal.members() WHERE node_id IS NOT NULL AND role IN ('standby', 'observer')) m
     LEFT JOIN pgquorum_internal.node_stats() s USING (node_id)
     FULL JOIN pg_catalog.pg_stat_replication r ON r.application_name = m.application_name
UNION ALL
SELECT 'site ' || site_id::text,
       CASE WHEN parked THEN 'parked' WHEN NOT sending THEN 'disconnected'
            WHEN pgquorum_internal.outbound_stall(site_id) IS NULL THEN 'streaming' ELSE 'stalled' END, NULL, NULL,
       sent_lsn, received_lsn, durable_lsn, acknowledged_lsn, unacknowledged_bytes, send_lag_ms, received_lag_ms, durable_lag_ms, send_lag_ms,
       NULL, NULL, site_id,
       sending AND NOT parked AND pgquorum_internal.outbound_stall(site_id) IS NULL, round(send_lag_ms / 1000, 3),
       round(100 * send_lag_ms / 60000, 1), unacknowledged_bytes, NULL, NULL, NULL
FROM system.replication_peers WHERE NOT pg_catalog.pg_is_in_recovery();

CREATE OR REPLACE FUNCTION pgquorum_internal.is_restricted_site() RETURNS boolean
LANGUAGE c STABLE STRICT PARALLEL UNSAFE AS '$libdir/pgquorum_replication', 'pgquorum_is_restricted_site';

GRANT EXECUTE ON FUNCTION pgquorum_internal.commits_survive() TO pgquorum_site;

CREATE OR REPLACE FUNCTION pgquorum_internal.alert_notifications(
  OUT queued_at timestamptz, OUT name text, OUT subject text, OUT state text, OUT target text, OUT status text,
  OUT attempts integer, OUT error text, OUT alert_id text, OUT reminder bigint)
RETURNS SETOF record LANGUAGE c VOLATILE STRICT PARALLEL RESTRICTED AS 'MODULE_PATHNAME', 'pgquorum_view';

CREATE OR REPLACE VIEW system.alert_notifications AS
SELECT queued_at, name, subject, state, target, status, attempts, error, alert_id, reminder
FROM pgquorum_internal.alert_notifications() ORDER BY queued_at DESC;

COMMENT ON COLUMN system.alert_notifications.reminder IS 'number of the last reminder, which the row describes; 0 without one';

CREATE OR REPLACE FUNCTION pgquorum_internal.alert_rules(
  OUT name text, OUT condition text, OUT notify text[], OUT severity text, OUT pending_for interval,
  OUT resolve_after interval, OUT message text, OUT scope text, OUT without_channel text[], OUT repeat_interval interval)
RETURNS SETOF record LANGUAGE c VOLATILE STRICT PARALLEL RESTRICTED AS 'MODULE_PATHNAME', 'pgquorum_view';

CREATE OR REPLACE VIEW system.alert_rules AS
SELECT name, condition, notify, severity, pending_for, resolve_after, message, scope, without_channel, repeat_interval
FROM pgquorum_internal.alert_rules();

COMMENT ON COLUMN system.alert_rules.repeat_interval IS 'between reminders of a firing alert; NULL: there are none';

CREATE OR REPLACE FUNCTION pgquorum_internal.create_alert(
  name text, condition text, notify text[], severity text, pending_for interval, resolve_after interval, message text,
  or_replace boolean, repeat_interval interval)
RETURNS text LANGUAGE c VOLATILE PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgquorum_command';

COMMENT ON FUNCTION pgquorum_internal.create_alert(text, text, text[], text, interval, interval, text, boolean, interval) IS
  'stores an alert rule; returns a warning for the caller, if there is one';

REVOKE ALL ON FUNCTION pgquorum_internal.create_alert(text, text, text[], text, interval, interval, text, boolean, interval)
  FROM PUBLIC;

CREATE OR REPLACE FUNCTION system.create_alert(
  name text, condition text, notify text[] DEFAULT '{}', severity text DEFAULT NULL, pending_for interval DEFAULT '0',
  resolve_after interval DEFAULT '2 seconds', message text DEFAULT NULL, or_replace boolean DEFAULT false,
  repeat_interval interval DEFAULT NULL)
RETURNS void LANGUAGE plpgsql VOLATILE PARALLEL UNSAFE SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  problem text;
BEGIN
  IF pending_for < '0' OR resolve_after < '0' THEN
    RAISE EXCEPTION 'pending_for and resolve_after must not be negative' USING ERRCODE = 'invalid_parameter_value';
  END IF;
  problem := pgquorum_internal.create_alert(name, condition, notify, severity, nullif(pending_for, '0'),
                                            nullif(resolve_after, '0'), message, or_replace, repeat_interval);
  IF problem IS NOT NULL THEN
    RAISE WARNING '%', problem
      USING DETAIL = 'The alert is created, and its notifications wait for a channel.',
            HINT = 'Add one with system.set_alert_channel().';
  END IF;
END
$$;

COMMENT ON FUNCTION system.create_alert(text, text, text[], text, interval, interval, text, boolean, interval) IS
  'creates a rule that raises an alert and notifies the targets when the condition has held for pending_for';

REVOKE ALL ON FUNCTION system.create_alert(text, text, text[], text, interval, interval, text, boolean, interval) FROM PUBLIC;

GRANT EXECUTE ON FUNCTION system.create_alert(text, text, text[], text, interval, interval, text, boolean, interval)
  TO pgquorum_admin;

CREATE OR REPLACE FUNCTION pgquorum_internal.audit(action text, object text, arguments text) RETURNS void
LANGUAGE c AS 'MODULE_PATHNAME', 'pgquorum_command';

REVOKE ALL ON FUNCTION pgquorum_internal.audit FROM PUBLIC;

CREATE OR REPLACE FUNCTION pgquorum_internal.check_repository_choice()
RETURNS void LANGUAGE plpgsql VOLATILE PARALLEL UNSAFE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  IF NOT (SELECT rolsuper FROM pg_roles WHERE rolname = current_user) THEN
    RAISE EXCEPTION 'must be superuser to choose the backup repository' USING ERRCODE = 'insufficient_privilege',
      DETAIL = 'Whoever chooses it can read all data.';
  END IF;
  IF current_database() <> 'postgres' OR (pg_is_in_recovery() AND NOT EXISTS (SELECT FROM system.dr_status WHERE role <> 'primary')) THEN
    RAISE EXCEPTION 'backups are configured on the primary, in database "postgres"'
      USING ERRCODE = 'object_not_in_prerequisite_state', HINT = 'system.cluster_health names the primary.';
  END IF;
END
$$;

COMMENT ON FUNCTION pgquorum_internal.check_repository_choice() IS 'raises unless this session may choose a backup repository';

REVOKE ALL ON FUNCTION pgquorum_internal.check_repository_choice() FROM PUBLIC;

CREATE OR REPLACE FUNCTION system.configure_backup(repository text, encrypt boolean DEFAULT false, timeout interval DEFAULT '3 minutes')
RETURNS text LANGUAGE plpgsql VOLATILE PARALLEL UNSAFE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  stanza text;
  former CONSTANT text := (SELECT s.repository FROM system.backup_status s);
BEGIN
  PERFORM pgquorum_internal.check_repository_choice();
  stanza := pgquorum_internal.configure_backup(repository, encrypt, timeout);
  -- A standby cluster gets the privileges from the primary one. It needs the timeout once it is promoted.
  IF pg_is_in_recovery() THEN
    PERFORM system.set_parameter('archive_timeout', '50s') WHERE current_setting('archive_timeout') = '0';
    RETURN stanza;
  END IF;
  -- What pgBackRest calls. The role can already read every file.
  GRANT EXECUTE ON FUNCTION pg_backup_start(text, boolean), pg_backup_stop(boolean),
    pgquorum_internal.fusion_backup_start(text, boolean), pgquorum_internal.fusion_backup_stop(boolean) TO pgquorum_replicator;
  GRANT pg_read_all_settings, pg_checkpoint TO pgquorum_replicator;
  IF current_setting('archive_timeout') = '0' THEN
    PERFORM system.set_parameter('archive_timeout', '50s');
  END IF;
  PERFORM pgquorum_internal.configure_group_backups(1, former, repository, encrypt, timeout);
  PERFORM pgquorum_internal.configure_group_backups(2, NULL, r.repository, r.encrypted, timeout) FROM system.backup_repositories r WHERE number = 2;
  RETURN stanza;
END
$$;

COMMENT ON FUNCTION system.create_restore_point(text, boolean) IS 'marks this moment in the WAL as the target name:NAME, also at the shard groups of all databases';

CREATE OR REPLACE FUNCTION pgquorum_internal.backup_repositories(OUT number integer, OUT repository text, OUT encrypted boolean)
RETURNS SETOF record LANGUAGE c VOLATILE STRICT PARALLEL RESTRICTED AS 'MODULE_PATHNAME', 'pgquorum_view';

COMMENT ON FUNCTION pgquorum_internal.backup_repositories() IS 'the repositories as this node has applied them';

CREATE OR REPLACE VIEW system.backup_repositories AS SELECT number, repository, encrypted FROM pgquorum_internal.backup_repositories();

COMMENT ON VIEW system.backup_repositories IS 'where WAL and backups go';

COMMENT ON COLUMN system.backup_repositories.number IS '1: the one that system.backups and flashback read; 2: the second one';

CREATE OR REPLACE FUNCTION pgquorum_internal.adopt_repository(url text, stanza text, encrypt boolean, timeout interval)
RETURNS text LANGUAGE c VOLATILE PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgquorum_command';

COMMENT ON FUNCTION pgquorum_internal.adopt_repository(text, text, boolean, interval) IS 'has the data nodes check a stanza, and adopts it';

CREATE OR REPLACE FUNCTION system.adopt_repository(repository text, stanza text, encrypt boolean DEFAULT false, timeout interval DEFAULT '3 minutes')
RETURNS text LANGUAGE plpgsql VOLATILE PARALLEL UNSAFE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  PERFORM pgquorum_internal.check_repository_choice();
  PERFORM pgquorum_internal.adopt_repository(repository, stanza, encrypt, timeout);
  RETURN system.configure_backup(repository, encrypt, timeout);
END
$$;

COMMENT ON FUNCTION system.adopt_repository(text, text, boolean, interval) IS
  'like system.configure_backup(), but continues the stanza in which pgBackRest has backed up this server so far';

CREATE OR REPLACE FUNCTION pgquorum_internal.configure_second_repository(url text, encrypt boolean, timeout interval)
RETURNS text LANGUAGE c VOLATILE PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgquorum_command';

COMMENT ON FUNCTION pgquorum_internal.configure_second_repository(text, boolean, interval) IS
  'has the data nodes check a second repository, and adds it';

CREATE OR REPLACE FUNCTION system.configure_second_repository(repository text, encrypt boolean DEFAULT false, timeout interval DEFAULT '3 minutes')
RETURNS void LANGUAGE plpgsql VOLATILE PARALLEL UNSAFE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  former CONSTANT text := (SELECT r.repository FROM system.backup_repositories r WHERE number = 2);
BEGIN
  PERFORM pgquorum_internal.check_repository_choice();
  PERFORM pgquorum_internal.configure_second_repository(repository, encrypt, timeout);
  PERFORM pgquorum_internal.configure_group_backups(2, former, repository, encrypt, timeout);
END
$$;

COMMENT ON FUNCTION system.configure_second_repository(text, boolean, interval) IS
  'also stores all WAL and backups in this directory or S3 bucket; NULL ends that';

REVOKE ALL ON FUNCTION pgquorum_internal.backup_repositories(), pgquorum_internal.adopt_repository(text, text, boolean, interval),
  system.adopt_repository(text, text, boolean, interval), pgquorum_internal.configure_second_repository(text, boolean, interval),
  system.configure_second_repository(text, boolean, interval) FROM PUBLIC;

GRANT EXECUTE ON FUNCTION pgquorum_internal.backup_repositories() TO pgquorum_monitor;

REVOKE ALL ON system.backup_repositories FROM PUBLIC;

GRANT SELECT ON system.backup_repositories TO pgquorum_monitor;

CREATE OR REPLACE FUNCTION pgquorum_internal.block_copies(relation regclass, block bigint, nodes text[])
RETURNS TABLE (node_id text, is_self boolean, state text, detail text, page bytea, as_of pg_lsn)
LANGUAGE plpgsql VOLATILE PARALLEL UNSAFE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  file CONSTANT record := pgquorum_internal.lock_block(relation, block);
  conninfo text;
BEGIN
  -- The own block comes first, as the preferred source.
  FOR node_id, is_self, conninfo IN
    SELECT * FROM pgquorum_internal.block_sources() s WHERE nodes IS NULL OR s.node_id = ANY (nodes) ORDER BY 2 DESC, 1
  LOOP
    SELECT NULL, NULL, file.lsn INTO page, detail, as_of;
    BEGIN
      IF is_self THEN
        page := system.read_block(file.tablespace, file.database, file.filenode, block, 0, as_of);
      ELSIF conninfo IS NULL THEN
        detail := 'it is delayed, or does not answer';
      ELSE
        page := decode(pgquorum_internal.member_fetch(conninfo || ' dbname=postgres connect_timeout=10', format(
          'SELECT encode(system.read_block(%L, %L, %L, %L, %L, %L), ''hex'')',
          file.tablespace, file.database, file.filenode, block, file.timeline, as_of)), 'hex');
      END IF;
      state := CASE WHEN page IS NULL THEN 'unknown' WHEN page = '' THEN 'empty' ELSE 'intact' END;
    EXCEPTION WHEN data_corrupted THEN
      SELECT 'damaged', SQLERRM INTO state, detail;
    WHEN OTHERS THEN
      IF is_self THEN
        RAISE;
      END IF;
      SELECT 'unknown', SQLERRM INTO state, detail;
    END;
    RETURN NEXT;
  END LOOP;
END
$$;

CREATE OR REPLACE FUNCTION pgquorum_internal.configuration_drift(
  OUT kind text, OUT name text, OUT node_id text, OUT variant text, OUT value text)
RETURNS SETOF record LANGUAGE c VOLATILE STRICT PARALLEL RESTRICTED AS 'MODULE_PATHNAME', 'pgquorum_configuration_drift';

COMMENT ON FUNCTION pgquorum_internal.configuration_drift() IS 'rows of system.configuration_drift';

REVOKE ALL ON FUNCTION pgquorum_internal.configuration_drift() FROM PUBLIC;

GRANT EXECUTE ON FUNCTION pgquorum_internal.configuration_drift() TO pgquorum_monitor;

CREATE OR REPLACE VIEW system.configuration_drift AS
SELECT d.kind, d.name, d.node_id, d.variant::integer AS variant, d.value, s.unit
FROM pgquorum_internal.configuration_drift() d LEFT JOIN pg_catalog.pg_settings s ON lower(s.name COLLATE "C") = d.name
ORDER BY d.kind, d.name, d.node_id;

COMMENT ON VIEW system.configuration_drift IS
  'where the data nodes differ in parameters, pg_hba.conf or pg_ident.conf: a row for each difference and node; empty if they agree';

COMMENT ON COLUMN system.configuration_drift.kind IS 'parameter, pg_hba.conf, pg_ident.conf, or unknown for a node that could not be asked';

COMMENT ON COLUMN system.configuration_drift.name IS 'the parameter, or the first rule that differs, not counting those of pgquorum';

COMMENT ON COLUMN system.configuration_drift.variant IS 'nodes with the same number agree';

COMMENT ON COLUMN system.configuration_drift.value IS
  'the value in force, the rules that differ (for superusers), or why the node could not be asked; NULL if it has none; secrets are asterisks';

REVOKE ALL ON system.configuration_drift FROM PUBLIC;

GRANT SELECT ON system.configuration_drift TO pgquorum_monitor;

CREATE OR REPLACE FUNCTION system.set_hba(content text, skip_down boolean DEFAULT false, dry_run boolean DEFAULT false)
RETURNS text LANGUAGE c VOLATILE PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgquorum_set_hba';

COMMENT ON FUNCTION system.set_hba(text, boolean, boolean) IS
  'has every data node check a pg_hba.conf, and then install and reload it';

REVOKE ALL ON FUNCTION system.set_hba(text, boolean, boolean) FROM PUBLIC;

COMMENT ON VIEW system.failover_slots IS 'the replication slots named in pgquorum.failover_slots';

COMMENT ON COLUMN system.failover_slots.synchronized IS
  'the slot follows the primary; false while the primary has no valid, persistent slot of this name';

COMMENT ON COLUMN system.failover_slots.confirmed_flush_lsn IS 'the position with which a new primary would create the slot; NULL for a physical slot';

CREATE OR REPLACE FUNCTION system.fence_node(node text, reason text DEFAULT NULL, method text DEFAULT NULL,
  timeout interval DEFAULT '20 minutes', dry_run boolean DEFAULT false, force boolean DEFAULT false)
RETURNS text LANGUAGE c VOLATILE PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgquorum_command';

CREATE OR REPLACE FUNCTION system.unfence_node(node text, timeout interval DEFAULT '7 minutes', dry_run boolean DEFAULT false,
  power_on boolean DEFAULT true)
RETURNS text LANGUAGE c VOLATILE PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgquorum_command';

CREATE OR REPLACE FUNCTION system.check_fence_agent(node text, timeout interval DEFAULT '7 minutes')
RETURNS text LANGUAGE c VOLATILE PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgquorum_command';

CREATE OR REPLACE FUNCTION pgquorum_internal.flashback_periods(OUT opened text, OUT unchanged_until timestamptz)
RETURNS SETOF record LANGUAGE c VOLATILE STRICT PARALLEL RESTRICTED AS 'MODULE_PATHNAME', 'pgquorum_view';

COMMENT ON FUNCTION pgquorum_internal.flashback_periods() IS 'for each ready copy whose target is a time: when the next transaction ended';

REVOKE ALL ON FUNCTION pgquorum_internal.flashback_periods() FROM PUBLIC;

CREATE OR REPLACE FUNCTION pgquorum_internal.fixed_target(target text)
RETURNS text LANGUAGE sql VOLATILE STRICT PARALLEL UNSAFE SET search_path = pg_catalog, pg_temp AS $$
  SELECT CASE
    WHEN target ILIKE 'time:%' THEN coalesce(
      (SELECT max(opened COLLATE "C") FROM pgquorum_internal.flashback_periods()
       WHERE substr(target, 6)::timestamptz <@ tstzrange(substr(opened, 6)::timestamptz, unchanged_until)),
      'time:' || to_char(substr(target, 6)::timestamptz AT TIME ZONE 'UTC', 'YYYY-MM-DD HH24:MI:SS.US"+00"'))
    WHEN lower(target) <> 'latest' THEN target
    WHEN pg_is_in_recovery() THEN 'lsn:' || (SELECT archived_lsn::text FROM system.backup_status)
    ELSE 'lsn:' || pg_current_wal_insert_lsn()::text
  END
$$;

CREATE OR REPLACE FUNCTION system.flashback_query(row_type anyelement, target text, relation text DEFAULT NULL)
RETURNS SETOF anyelement LANGUAGE plpgsql VOLATILE PARALLEL UNSAFE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  type_relation CONSTANT regclass := (SELECT nullif(typrelid, 0) FROM pg_type WHERE oid = pg_typeof(row_type));
  source text := coalesce(relation, type_relation::text);
  fixed text;
  old_columns text[];
BEGIN
  IF type_relation IS NULL THEN
    RAISE EXCEPTION 'the first argument is not a row' USING ERRCODE = 'datatype_mismatch', HINT = 'Write NULL::your_table.';
  END IF;
  fixed := system.flashback_open(target);
  source := system.flashback_sql(format('SELECT %L::pg_catalog.regclass', source), fixed);
  old_columns := ARRAY(SELECT system.flashback_sql(
    format('SELECT attname FROM pg_catalog.pg_attribute WHERE attrelid OPERATOR(pg_catalog.=) %L::pg_catalog.regclass '
           'AND attnum OPERATOR(pg_catalog.>) 0', source), fixed));
  RETURN QUERY EXECUTE format('SELECT (r).* FROM (SELECT t::%s AS r FROM system.flashback_sql($1, $2) t OFFSET 0) s', pg_typeof(row_type))
  USING format('SELECT ROW(%s) FROM %s t',
               (SELECT string_agg(CASE WHEN attname = ANY (old_columns) THEN format('t.%I', attname) ELSE 'NULL::pg_catalog.text' END, ', ' ORDER BY attnum)
                FROM pg_attribute WHERE attrelid = type_relation AND attnum > 0 AND NOT attisdropped), source),
        fixed;
END
$$;

CREATE OR REPLACE FUNCTION system.recover_tablespace(tablespace name, target text, dry_run boolean DEFAULT false)
RETURNS TABLE (table_name regclass, rows_before bigint, rows_after bigint)
LANGUAGE plpgsql VOLATILE PARALLEL UNSAFE SET search_path = pg_catalog, pg_temp SET row_security = off AS $$
DECLARE
  -- Its tables and their columns; runs here and on the copy, which has the database's search_path. %2$s is "=".
  inventory CONSTANT text := format($q$
    SELECT pg_catalog.jsonb_object_agg(pg_catalog.format('%%I.%%I', nspname, relname), ARRAY(
      SELECT (attname, (pg_catalog.pg_identify_object('pg_catalog.pg_type'::pg_catalog.regclass, atttypid, 0)).identity,
              atttypmod)::pg_catalog.text
      FROM pg_catalog.pg_attribute WHERE attrelid %2$s c.oid AND attnum OPERATOR(pg_catalog.>) 0 AND NOT attisdropped ORDER BY attnum))
    FROM pg_catalog.pg_class c JOIN pg_catalog.pg_namespace n ON n.oid %2$s relnamespace
    JOIN pg_catalog.pg_database d ON datname %2$s pg_catalog.current_database()
    JOIN pg_catalog.pg_tablespace s ON s.oid %2$s CASE WHEN reltablespace %2$s 0 THEN dattablespace ELSE reltablespace END
    WHERE spcname %2$s %1$L AND relkind %2$s 'r' AND relpersistence %2$s 'p' AND c.oid OPERATOR(pg_catalog.>=) 16384
      AND NOT EXISTS (SELECT FROM pg_catalog.pg_depend WHERE classid %2$s c.tableoid AND objid %2$s c.oid AND deptype %2$s 'e')$q$,
    tablespace, 'OPERATOR(pg_catalog.=)');
  fixed text;
  past jsonb;
  present jsonb;
  tables regclass[];
  listed text;
  problem text;
  disabling text;
  enabling text;
BEGIN
  IF NOT EXISTS (SELECT FROM pg_tablespace WHERE spcname = tablespace) THEN
    RAISE undefined_object USING MESSAGE = format('tablespace "%s" does not exist', tablespace);
  ELSIF dry_run IS NULL OR current_setting('transaction_isolation') NOT LIKE 'read %' THEN
    RAISE invalid_parameter_value USING MESSAGE = 'a tablespace is recovered at READ COMMITTED, with dry_run true or false';
  END IF;
  fixed := system.flashback_open(target);
  past := system.flashback_sql(inventory, fixed);
  IF past IS NULL THEN
    RAISE no_data_found USING MESSAGE = format('tablespace "%s" had no table of this database at the target', tablespace);
  END IF;
  tables := ARRAY(SELECT t FROM jsonb_object_keys(past) k, to_regclass(k) t WHERE t IS NOT NULL ORDER BY k);
  listed := 'ONLY ' || nullif(array_to_string(tables, ', ONLY '), '');
  EXECUTE coalesce('LOCK TABLE ' || listed || CASE WHEN dry_run THEN ' IN ACCESS SHARE MODE' ELSE '' END, '');
  EXECUTE inventory INTO present;

  problem := (SELECT string_agg(key, ', ') FROM jsonb_each(past) WHERE value IS DISTINCT FROM present -> key);
  IF problem IS NOT NULL THEN
    RAISE object_not_in_prerequisite_state USING MESSAGE = 'tables were dropped, moved or given other columns since the target',
      DETAIL = problem, HINT = 'Undo that first; pg_dump reads their definitions from the flashback copy.';
  END IF;
  problem := (SELECT string_agg(t::text, ', ') FROM unnest(tables) t
              WHERE EXISTS (SELECT FROM pg_rewrite WHERE ev_class = t AND ev_type = '3')
                 OR EXISTS (SELECT FROM pg_trigger JOIN pg_proc p ON p.oid = tgfoid
                            WHERE tgrelid = t AND pronamespace = 'pgquorum_internal'::regnamespace));
  IF problem IS NOT NULL THEN
    RAISE feature_not_supported USING MESSAGE = 'cannot recover multi-master tables, or tables with a rule on INSERT',
      DETAIL = problem, HINT = 'Get their rows with system.flashback_query().';
  END IF;
  problem := (SELECT string_agg(format('%I on %s', conname, conrelid::regclass), ', ') FROM pg_constraint
              WHERE confrelid = ANY (tables) AND conrelid <> ALL (tables));
  IF problem IS NOT NULL THEN
    RAISE dependent_objects_still_exist USING MESSAGE = 'foreign keys of other tables point into the tablespace',
      DETAIL = problem, HINT = 'Drop them, and add them again in the same transaction.';
  END IF;
  FOR problem IN SELECT key FROM jsonb_each(present) WHERE NOT past ? key LOOP
    RAISE WARNING 'table % was not in the tablespace at the target, and keeps its rows', problem;
  END LOOP;

  FOREACH table_name IN ARRAY tables LOOP
    EXECUTE format('SELECT count(*) FROM ONLY %s', table_name) INTO rows_before;
    rows_after := system.flashback_sql(format('SELECT pg_catalog.count(*) FROM ONLY %s', table_name), fixed);
    RETURN NEXT;
  END LOOP;
  IF dry_run THEN
    RETURN;
  END IF;

  SELECT string_agg(format('ALTER TABLE ONLY %s DISABLE TRIGGER %I', tgrelid::regclass, tgname), ';'),
         string_agg(format('ALTER TABLE ONLY %s ENABLE %s TRIGGER %I', tgrelid::regclass,
                           CASE tgenabled WHEN 'A' THEN 'ALWAYS' WHEN 'R' THEN 'REPLICA' END, tgname), ';')
  INTO disabling, enabling FROM pg_trigger WHERE tgrelid = ANY (tables) AND NOT tgisinternal AND tgenabled <> 'D';
  RAISE NOTICE 'replacing the rows of % tables', cardinality(tables);
  SET CONSTRAINTS ALL IMMEDIATE;  -- a table with pending checks cannot be altered
  EXECUTE concat(disabling, '; TRUNCATE ', listed);
  -- One statement, so that foreign keys are checked when all tables are filled.
  EXECUTE (
    SELECT 'WITH ' || string_agg(format(
      't%s AS (INSERT INTO %s %s OVERRIDING SYSTEM VALUE SELECT %s FROM '
      '(SELECT (r).* FROM (SELECT line::%2$s AS r FROM system.flashback_sql(%5$L, $1) line OFFSET 0) typed) spread)',
      t::oid, t, '(' || columns || ')', columns, format('SELECT ROW(t.*) FROM ONLY %s t', t)), ', ') || ' SELECT'
    FROM unnest(tables) t, LATERAL (SELECT string_agg(quote_ident(attname), ', ') AS columns FROM pg_attribute
                                    WHERE attrelid = t AND attnum > 0 AND NOT attisdropped AND attgenerated = '') a) USING fixed;
  EXECUTE concat(enabling, '; ANALYZE ', array_to_string(tables, ', '));
END
$$;

CREATE OR REPLACE FUNCTION pgquorum_internal.router_clients(
  OUT client_id integer, OUT user_name text, OUT database text, OUT application_name text, OUT client_addr text,
  OUT client_port integer, OUT tls boolean, OUT read_port boolean, OUT state text, OUT node_id text, OUT backend_pid integer,
  OUT pinned_by text, OUT affinity text)
RETURNS SETOF record LANGUAGE c VOLATILE STRICT PARALLEL RESTRICTED AS 'MODULE_PATHNAME', 'pgquorum_router_clients';

CREATE OR REPLACE VIEW system.router_clients AS
SELECT client_id, user_name, database, application_name, client_addr, client_port, tls, read_port, state, node_id, backend_pid,
       pinned_by, affinity
FROM pgquorum_internal.router_clients();

COMMENT ON COLUMN system.router_clients.affinity IS 'why all_instances keeps it on one instance: hot pages or schema change';

CREATE OR REPLACE FUNCTION pgquorum_internal.standby_caches(
    OUT node_id text, OUT counted_tables bigint, OUT counts_taken_at timestamptz, OUT counts_current boolean,
    OUT hot_blocks bigint, OUT cached_blocks bigint)
RETURNS SETOF record LANGUAGE c VOLATILE STRICT PARALLEL RESTRICTED AS 'MODULE_PATHNAME', 'pgquorum_view';

COMMENT ON FUNCTION pgquorum_internal.standby_caches() IS 'rows of system.standby_caches';

REVOKE ALL ON FUNCTION pgquorum_internal.standby_caches() FROM PUBLIC;

GRANT EXECUTE ON FUNCTION pgquorum_internal.standby_caches() TO pgquorum_monitor;

CREATE OR REPLACE VIEW system.standby_caches AS
SELECT node_id, counted_tables, counts_taken_at, counts_current, hot_blocks, cached_blocks FROM pgquorum_internal.standby_caches();

COMMENT ON VIEW system.standby_caches IS 'what each standby holds of the primary''s row counts and hot blocks';

COMMENT ON COLUMN system.standby_caches.counted_tables IS 'tables whose row counts it would give to autovacuum as the primary';

COMMENT ON COLUMN system.standby_caches.counts_taken_at IS 'when the primary took them';

COMMENT ON COLUMN system.standby_caches.counts_current IS 'the primary offers no newer ones';

COMMENT ON COLUMN system.standby_caches.hot_blocks IS 'blocks that the primary listed in the last round of prewarming; NULL before the first';

COMMENT ON COLUMN system.standby_caches.cached_blocks IS 'those of them that the standby found in its shared buffers, or loaded';

REVOKE ALL ON system.standby_caches FROM PUBLIC;

GRANT SELECT ON system.standby_caches TO pgquorum_monitor;

CREATE OR REPLACE FUNCTION pgquorum_internal.taken_ports(OUT node_id text, OUT problem text)
RETURNS SETOF record LANGUAGE c VOLATILE STRICT PARALLEL RESTRICTED AS 'MODULE_PATHNAME', 'pgquorum_view';

COMMENT ON FUNCTION pgquorum_internal.taken_ports() IS 'rows of system.taken_ports';

REVOKE ALL ON FUNCTION pgquorum_internal.taken_ports() FROM PUBLIC;

GRANT EXECUTE ON FUNCTION pgquorum_internal.taken_ports() TO pgquorum_monitor;

CREATE OR REPLACE VIEW system.taken_ports AS SELECT node_id, problem FROM pgquorum_internal.taken_ports();

COMMENT ON VIEW system.taken_ports IS 'the nodes whose HTTP, router, fusion or backup port another program has';

COMMENT ON COLUMN system.taken_ports.problem IS 'names the ports and their settings';

REVOKE ALL ON system.taken_ports FROM PUBLIC;

GRANT SELECT ON system.taken_ports TO pgquorum_monitor;

CREATE OR REPLACE FUNCTION pgquorum_internal.virtual_ip(OUT node_id text, OUT state text, OUT problem text)
RETURNS SETOF record LANGUAGE c VOLATILE STRICT PARALLEL RESTRICTED AS 'MODULE_PATHNAME', 'pgquorum_view';

COMMENT ON FUNCTION pgquorum_internal.virtual_ip() IS 'rows of system.virtual_ip';

REVOKE ALL ON FUNCTION pgquorum_internal.virtual_ip() FROM PUBLIC;

GRANT EXECUTE ON FUNCTION pgquorum_internal.virtual_ip() TO pgquorum_monitor;

CREATE OR REPLACE VIEW system.virtual_ip AS SELECT node_id, state, problem FROM pgquorum_internal.virtual_ip();

COMMENT ON VIEW system.virtual_ip IS 'the voting data nodes, while pgquorum.virtual_ip is set';

COMMENT ON COLUMN system.virtual_ip.state IS 'holding, ready, failed or unknown';

COMMENT ON COLUMN system.virtual_ip.problem IS 'why the node cannot hold the addresses';

REVOKE ALL ON system.virtual_ip FROM PUBLIC;

GRANT SELECT ON system.virtual_ip TO pgquorum_monitor;

CREATE OR REPLACE FUNCTION pgquorum_internal.way_out(OUT step integer, OUT problem text, OUT action text, OUT command text)
RETURNS SETOF record LANGUAGE c VOLATILE STRICT PARALLEL RESTRICTED AS 'MODULE_PATHNAME', 'pgquorum_view';

COMMENT ON FUNCTION pgquorum_internal.way_out() IS 'rows of system.way_out';

REVOKE ALL ON FUNCTION pgquorum_internal.way_out() FROM PUBLIC;

GRANT EXECUTE ON FUNCTION pgquorum_internal.way_out() TO pgquorum_monitor;

CREATE OR REPLACE VIEW system.way_out AS SELECT step, problem, action, command FROM pgquorum_internal.way_out();

COMMENT ON VIEW system.way_out IS 'the steps that lead to a primary and lose no commit; empty while one serves';

COMMENT ON COLUMN system.way_out.command IS 'for a shell; NULL if the action has none';

REVOKE ALL ON system.way_out FROM PUBLIC;

GRANT SELECT ON system.way_out TO pgquorum_monitor;

CREATE OR REPLACE FUNCTION pgquorum_internal.fusion_gin_handler(internal) RETURNS index_am_handler
LANGUAGE c STRICT AS 'MODULE_PATHNAME', 'pgquorum_fusion_gin_handler';

COMMENT ON FUNCTION pgquorum_internal.fusion_gin_handler(internal) IS 'the functions of the index access method fusion_gin';

REVOKE ALL ON FUNCTION pgquorum_internal.fusion_gin_handler(internal) FROM PUBLIC;

CREATE ACCESS METHOD fusion_gin TYPE INDEX HANDLER pgquorum_internal.fusion_gin_handler;

COMMENT ON ACCESS METHOD fusion_gin IS 'GIN indexes of fusion tables';

CREATE OR REPLACE FUNCTION pgquorum_internal.fusion_hash_handler(internal) RETURNS index_am_handler
LANGUAGE c STRICT AS 'MODULE_PATHNAME', 'pgquorum_fusion_hash_handler';

COMMENT ON FUNCTION pgquorum_internal.fusion_hash_handler(internal) IS 'the functions of the index access method fusion_hash';

REVOKE ALL ON FUNCTION pgquorum_internal.fusion_hash_handler(internal) FROM PUBLIC;

CREATE ACCESS METHOD fusion_hash TYPE INDEX HANDLER pgquorum_internal.fusion_hash_handler;

COMMENT ON ACCESS METHOD fusion_hash IS 'hash indexes of fusion tables';

CREATE OR REPLACE FUNCTION pgquorum_internal.fusion_gist_handler(internal) RETURNS index_am_handler
LANGUAGE c STRICT AS 'MODULE_PATHNAME', 'pgquorum_fusion_gist_handler';

COMMENT ON FUNCTION pgquorum_internal.fusion_gist_handler(internal) IS 'the functions of the index access method fusion_gist';

REVOKE ALL ON FUNCTION pgquorum_internal.fusion_gist_handler(internal) FROM PUBLIC;

CREATE ACCESS METHOD fusion_gist TYPE INDEX HANDLER pgquorum_internal.fusion_gist_handler;

COMMENT ON ACCESS METHOD fusion_gist IS 'GiST indexes of fusion tables';

CREATE OR REPLACE FUNCTION pgquorum_internal.fusion_brin_handler(internal) RETURNS index_am_handler
LANGUAGE c STRICT AS 'MODULE_PATHNAME', 'pgquorum_fusion_brin_handler';

COMMENT ON FUNCTION pgquorum_internal.fusion_brin_handler(internal) IS 'the functions of the index access method fusion_brin';

REVOKE ALL ON FUNCTION pgquorum_internal.fusion_brin_handler(internal) FROM PUBLIC;

CREATE ACCESS METHOD fusion_brin TYPE INDEX HANDLER pgquorum_internal.fusion_brin_handler;

COMMENT ON ACCESS METHOD fusion_brin IS 'BRIN indexes of fusion tables';

CREATE OR REPLACE FUNCTION pgquorum_internal.builtin_index_method(oid) RETURNS oid
LANGUAGE c STABLE STRICT PARALLEL SAFE AS 'MODULE_PATHNAME', 'pgquorum_builtin_index_method';

COMMENT ON FUNCTION pgquorum_internal.builtin_index_method(oid) IS 'the built-in counterpart of a fusion index method; any other as it is';

GRANT EXECUTE ON FUNCTION pgquorum_internal.builtin_index_method(oid) TO PUBLIC;

CREATE OR REPLACE FUNCTION pgquorum_internal.pg_get_indexdef(oid) RETURNS text
LANGUAGE c STABLE STRICT PARALLEL SAFE AS 'MODULE_PATHNAME', 'pgquorum_get_indexdef';

COMMENT ON FUNCTION pgquorum_internal.pg_get_indexdef(oid) IS 'pg_get_indexdef() with built-in index methods';

GRANT EXECUTE ON FUNCTION pgquorum_internal.pg_get_indexdef(oid) TO PUBLIC;

CREATE OR REPLACE FUNCTION pgquorum_internal.pg_get_indexdef(oid, integer, boolean) RETURNS text
LANGUAGE c STABLE STRICT PARALLEL SAFE AS 'MODULE_PATHNAME', 'pgquorum_get_indexdef';

COMMENT ON FUNCTION pgquorum_internal.pg_get_indexdef(oid, integer, boolean) IS 'pg_get_indexdef() with built-in index methods';

GRANT EXECUTE ON FUNCTION pgquorum_internal.pg_get_indexdef(oid, integer, boolean) TO PUBLIC;

CREATE OR REPLACE FUNCTION pgquorum_internal.pg_get_constraintdef(oid) RETURNS text
LANGUAGE c STABLE STRICT PARALLEL SAFE AS 'MODULE_PATHNAME', 'pgquorum_get_constraintdef';

COMMENT ON FUNCTION pgquorum_internal.pg_get_constraintdef(oid) IS 'pg_get_constraintdef() with built-in index methods';

GRANT EXECUTE ON FUNCTION pgquorum_internal.pg_get_constraintdef(oid) TO PUBLIC;

CREATE OR REPLACE FUNCTION pgquorum_internal.pg_get_constraintdef(oid, boolean) RETURNS text
LANGUAGE c STABLE STRICT PARALLEL SAFE AS 'MODULE_PATHNAME', 'pgquorum_get_constraintdef';

COMMENT ON FUNCTION pgquorum_internal.pg_get_constraintdef(oid, boolean) IS 'pg_get_constraintdef() with built-in index methods';

GRANT EXECUTE ON FUNCTION pgquorum_internal.pg_get_constraintdef(oid, boolean) TO PUBLIC;

CREATE OR REPLACE FUNCTION pgquorum_internal.gin_clean_pending_list(regclass) RETURNS bigint
LANGUAGE c STRICT AS 'MODULE_PATHNAME', 'pgquorum_gin_clean_pending_list';

COMMENT ON FUNCTION pgquorum_internal.gin_clean_pending_list(regclass) IS 'gin_clean_pending_list() that accepts fusion indexes';

GRANT EXECUTE ON FUNCTION pgquorum_internal.gin_clean_pending_list(regclass) TO PUBLIC;

CREATE OR REPLACE FUNCTION pgquorum_internal.brin_summarize_new_values(regclass) RETURNS integer
LANGUAGE c STRICT AS 'MODULE_PATHNAME', 'pgquorum_brin_summarize_new_values';

COMMENT ON FUNCTION pgquorum_internal.brin_summarize_new_values(regclass) IS 'brin_summarize_new_values() that accepts fusion indexes';

GRANT EXECUTE ON FUNCTION pgquorum_internal.brin_summarize_new_values(regclass) TO PUBLIC;

CREATE OR REPLACE FUNCTION pgquorum_internal.brin_summarize_range(regclass, bigint) RETURNS integer
LANGUAGE c STRICT AS 'MODULE_PATHNAME', 'pgquorum_brin_summarize_range';

COMMENT ON FUNCTION pgquorum_internal.brin_summarize_range(regclass, bigint) IS 'brin_summarize_range() that accepts fusion indexes';

GRANT EXECUTE ON FUNCTION pgquorum_internal.brin_summarize_range(regclass, bigint) TO PUBLIC;

CREATE OR REPLACE FUNCTION pgquorum_internal.brin_desummarize_range(regclass, bigint) RETURNS void
LANGUAGE c STRICT AS 'MODULE_PATHNAME', 'pgquorum_brin_desummarize_range';

COMMENT ON FUNCTION pgquorum_internal.brin_desummarize_range(regclass, bigint) IS 'brin_desummarize_range() that accepts fusion indexes';

GRANT EXECUTE ON FUNCTION pgquorum_internal.brin_desummarize_range(regclass, bigint) TO PUBLIC;

COMMENT ON VIEW system.fusion_lock_waits IS 'sessions of this instance that wait for a row, table or advisory lock of another';

CREATE OR REPLACE FUNCTION pgquorum_internal.fusion_storages(OUT node_id text, OUT answers boolean, OUT directory text, OUT is_open boolean)
RETURNS SETOF record LANGUAGE c VOLATILE STRICT PARALLEL RESTRICTED AS 'MODULE_PATHNAME', 'pgquorum_view';

COMMENT ON FUNCTION pgquorum_internal.fusion_storages() IS 'the pgquorum.fusion_storage that is in force on each data node';

CREATE OR REPLACE FUNCTION pgquorum_internal.set_fusion_storage(node text, directory text)
RETURNS void LANGUAGE c VOLATILE PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgquorum_command';

COMMENT ON FUNCTION pgquorum_internal.set_fusion_storage(text, text) IS
  'does ALTER SYSTEM SET pgquorum.fusion_storage on a data node that has none';

REVOKE ALL ON FUNCTION pgquorum_internal.fusion_storages(), pgquorum_internal.set_fusion_storage(text, text) FROM PUBLIC;

CREATE OR REPLACE FUNCTION pgquorum_internal.enable_event_triggers() RETURNS trigger
LANGUAGE plpgsql VOLATILE SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  PERFORM pgquorum_internal.check_trigger_names(0);
  ALTER EVENT TRIGGER pgquorum_drops ENABLE ALWAYS;
  ALTER EVENT TRIGGER pgquorum_rewrites ENABLE ALWAYS;
  ALTER EVENT TRIGGER pgquorum_partitions ENABLE ALWAYS;
  ALTER EVENT TRIGGER pgquorum_sequences ENABLE ALWAYS;
  ALTER EVENT TRIGGER pgquorum_guards ENABLE;
  RETURN NULL;
END
$$;

REVOKE ALL ON FUNCTION pgquorum_internal.enable_event_triggers() FROM PUBLIC;

DO $$
BEGIN
  IF pg_catalog.pg_relation_size('pgquorum_internal.replication_group') > 0 THEN
    RETURN;
  END IF;
  CREATE TRIGGER enable_event_triggers BEFORE INSERT ON pgquorum_internal.replication_group
  EXECUTE FUNCTION pgquorum_internal.enable_event_triggers();
  ALTER TABLE pgquorum_internal.replication_group ENABLE ALWAYS TRIGGER enable_event_triggers;
  -- Again, under the lock of those statements.
  IF 0 = ALL (SELECT pg_catalog.pg_relation_size(('pgquorum_internal.' || name)::pg_catalog.regclass)
              FROM pg_catalog.unnest('{replication_group, replicated_table, replicated_sequence}'::text[]) name) THEN
    ALTER EVENT TRIGGER pgquorum_drops DISABLE;
    ALTER EVENT TRIGGER pgquorum_rewrites DISABLE;
    ALTER EVENT TRIGGER pgquorum_partitions DISABLE;
    ALTER EVENT TRIGGER pgquorum_sequences DISABLE;
    ALTER EVENT TRIGGER pgquorum_guards DISABLE;
  END IF;
END
$$;

CREATE TABLE system.folded_site_dump (
  generation integer,
  site_id integer,
  incarnation integer,
  in_use boolean,
  agreed_at timestamptz,
  CONSTRAINT restore_needs_its_trigger_enabled CHECK (false)
);

COMMENT ON TABLE system.folded_site_dump IS 'always empty; carries system.folded_sites() through pg_dump and a restore';

GRANT SELECT, INSERT ON system.folded_site_dump TO PUBLIC;

CREATE OR REPLACE FUNCTION system.folded_sites() RETURNS SETOF system.folded_site_dump
LANGUAGE sql STABLE SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS $$ SELECT generation, site_id, incarnation, in_use, agreed_at FROM pgquorum_internal.folded_site ORDER BY generation $$;

COMMENT ON FUNCTION system.folded_sites() IS 'for pg_dump: the departed sites whose entries in CRDT values are compacted';

GRANT EXECUTE ON FUNCTION system.folded_sites() TO PUBLIC;

SELECT pg_catalog.pg_extension_config_dump('system.folded_site_dump', 'UNION ALL SELECT * FROM system.folded_sites()');

CREATE OR REPLACE FUNCTION pgquorum_internal.restore_folded_site() RETURNS trigger
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  INSERT INTO pgquorum_internal.folded_site (generation, site_id, incarnation, in_use, agreed_at) VALUES (NEW.*);
  RETURN NULL;
END
$$;

REVOKE ALL ON FUNCTION pgquorum_internal.restore_folded_site() FROM PUBLIC;

CREATE TRIGGER restore BEFORE INSERT ON system.folded_site_dump
FOR EACH ROW EXECUTE FUNCTION pgquorum_internal.restore_folded_site();

ALTER TABLE system.folded_site_dump ENABLE ALWAYS TRIGGER restore;

CREATE OR REPLACE FUNCTION pgquorum_internal.invalid_indexes() RETURNS text[]
LANGUAGE plpgsql STABLE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  RETURN (SELECT array_agg(indexrelid::regclass::text) FROM pg_index
          WHERE NOT indisvalid AND NOT EXISTS (SELECT FROM pg_stat_progress_create_index WHERE relid = indrelid));
END
$$;

CREATE OR REPLACE FUNCTION pgquorum_internal.check_reindex(named oid, schema oid) RETURNS void
LANGUAGE plpgsql STABLE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  invalid regclass := (
    SELECT min(c.oid) FROM pg_index JOIN pg_class c ON c.oid = indexrelid
    WHERE indisunique AND NOT indisvalid AND relkind = 'i' AND relnamespace = coalesce(schema, relnamespace)
      AND (named IS NULL OR named IN (c.oid, indrelid)
           OR named IN (SELECT pg_partition_ancestors(c.oid) UNION ALL SELECT pg_partition_ancestors(indrelid)))
      AND coalesce(pg_partition_root(indrelid), indrelid) IN (SELECT relation FROM pgquorum_internal.replicated_table));
BEGIN
  IF invalid IS NOT NULL THEN
    RAISE EXCEPTION 'cannot rebuild an invalid unique index of a replicated table' USING ERRCODE = '0A000',
      DETAIL = format('Index %s would be enforced at this site only.', invalid), HINT = 'Drop the index, and create it again.';
  END IF;
END
$$;

CREATE OR REPLACE FUNCTION pgquorum_internal.share_rebuilt_indexes(names text[], search_path text) RETURNS void
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  i record;
BEGIN
  FOR i IN SELECT name, indexrelid, pg_get_userbyid(relowner) AS owner, t.relation
           FROM unnest(names) name JOIN pg_index ON indexrelid = to_regclass(name) JOIN pg_class c ON c.oid = indexrelid
                LEFT JOIN pgquorum_internal.replicated_table t ON t.relation = coalesce(pg_partition_root(indrelid), indrelid)
           WHERE indisvalid AND relkind = 'i' AND NOT relispartition AND pgquorum_internal.in_replicated_schema(relnamespace) LOOP
    PERFORM pgquorum_internal.end_schema_change(
      pgquorum_internal.begin_schema_change('REINDEX INDEX ' || i.name, i.owner, search_path, coalesce(i.relation, 0), 'object', '{}',
                                            array_remove(ARRAY[i.relation::oid], NULL), false, '{}', 0),
      format('DROP INDEX IF EXISTS %s; %s', i.name, pg_get_indexdef(i.indexrelid)));
  END LOOP;
END
$$;

CREATE OR REPLACE FUNCTION pgquorum_internal.describe_invalid_indexes() RETURNS jsonb
LANGUAGE sql STABLE SET search_path = pg_catalog, pg_temp AS $$
  SELECT coalesce(jsonb_agg(jsonb_build_object('name', name, 'relation', indrelid::regclass, 'statement',
    regexp_replace(pg_get_indexdef(indexrelid), '^CREATE (UNIQUE )?INDEX', '/* failed build */ \& CONCURRENTLY'))), '[]')
  FROM unnest(pgquorum_internal.invalid_indexes()) name JOIN pg_index ON indexrelid = to_regclass(name) JOIN pg_class c ON c.oid = indexrelid
  WHERE relkind = 'i' AND (pgquorum_internal.in_replicated_schema(relnamespace)
                           OR indisunique AND indrelid IN (SELECT relation FROM pgquorum_internal.replicated_table))
$$;

CREATE OR REPLACE FUNCTION pgquorum_internal.take_invalid_indexes(described jsonb) RETURNS void
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp SET pgquorum.replicate_ddl = off SET session_replication_role = replica AS $$
DECLARE
  i record;
BEGIN
  FOR i IN SELECT name, statement, pg_get_userbyid(relowner) AS owner
           FROM jsonb_to_recordset(described) d(name text, relation text, statement text) JOIN pg_class c ON c.oid = to_regclass(relation)
           WHERE to_regclass(name) IS NULL LOOP
    BEGIN
      PERFORM pgquorum_internal.run_dumped(i.owner, i.statement);
    EXCEPTION WHEN OTHERS THEN
      RAISE WARNING 'could not copy invalid index %', i.name USING ERRCODE = SQLSTATE, DETAIL = SQLERRM,
        HINT = 'Drop it at another site with DROP INDEX IF EXISTS.';
    END;
  END LOOP;
END
$$;

REVOKE ALL ON FUNCTION pgquorum_internal.describe_invalid_indexes(), pgquorum_internal.take_invalid_indexes(jsonb) FROM PUBLIC;

REVOKE ALL ON FUNCTION pgquorum_internal.invalid_indexes(), pgquorum_internal.check_reindex(oid, oid),
  pgquorum_internal.share_rebuilt_indexes(text[], text) FROM PUBLIC;

CREATE TABLE pgquorum_internal.row_history (
  relation oid,
  value bytea,
  id bigint,                                    
  commit_time bigint, site_id integer,          
  arrival_time bigint, arrival_site_id integer, 
  arrivals integer NOT NULL,
  old_value bytea, new_value bytea,             
  own boolean NOT NULL,
  found boolean NOT NULL,
  old_texts text[], new_texts text[],
  PRIMARY KEY (relation, value, id)
);

CREATE OR REPLACE FUNCTION pgquorum_internal.drop_history(target regclass) RETURNS boolean
LANGUAGE c VOLATILE STRICT PARALLEL UNSAFE AS '$libdir/pgquorum_replication', 'pgquorum_drop_history';

CREATE OR REPLACE FUNCTION pgquorum_internal.sum_rows_before(target regclass, moment timestamptz) RETURNS text
LANGUAGE c VOLATILE STRICT PARALLEL UNSAFE AS '$libdir/pgquorum_replication', 'pgquorum_sum_rows_before';

COMMENT ON FUNCTION pgquorum_internal.sum_rows_before(regclass, timestamptz) IS 'number and hash of the rows that the table had at that moment';

CREATE OR REPLACE FUNCTION pgquorum_internal.present_transactions(target regclass, since bigint, OUT "time" bigint, OUT site integer) RETURNS SETOF record
LANGUAGE sql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
  SELECT pgquorum_internal.commit_time_of(w::xid), pgquorum_internal.commit_site_of(w::xid)
  FROM pgquorum_internal.query_as_owner(target, 'SELECT DISTINCT xmin FROM', '') w WHERE pgquorum_internal.commit_time_of(w::xid) >= since
  UNION SELECT (extract(epoch FROM written_at - '2000-01-01 00:00:00+00') * 1000000)::bigint, site_id
  FROM pgquorum_internal.displaced_row WHERE relation = target
  UNION SELECT (extract(epoch FROM remote_time - '2000-01-01 00:00:00+00') * 1000000)::bigint, remote_site_id
  FROM pgquorum_internal.dead_letter WHERE to_regclass(table_name) = target
$$;

CREATE OR REPLACE FUNCTION pgquorum_internal.held_transactions(target regclass, OUT "time" bigint, OUT site integer) RETURNS SETOF record
LANGUAGE sql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
  SELECT (extract(epoch FROM remote_time - '2000-01-01 00:00:00+00') * 1000000)::bigint, remote_site_id
  FROM pgquorum_internal.dead_letter WHERE to_regclass(table_name) = target
  EXCEPT SELECT commit_time, site_id FROM pgquorum_internal.copied_transaction WHERE relation = target
$$;

CREATE OR REPLACE FUNCTION pgquorum_internal.can_displace_keyless(target oid) RETURNS boolean
LANGUAGE plpgsql STABLE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  RETURN NOT EXISTS (SELECT FROM pgquorum_internal.replication_site WHERE is_outdated)
     AND NOT EXISTS (SELECT FROM pgquorum_internal.changeable_table WHERE relation = target AND NOT changeable)
     AND NOT EXISTS (SELECT FROM pg_constraint WHERE contype = 'f' AND confrelid IN (SELECT pgquorum_internal.parts_of(target)));
END
$$;

CREATE OR REPLACE FUNCTION pgquorum_internal.orphans_like(target oid, r json, OUT child oid, OUT place tid, OUT reason text) RETURNS SETOF record
LANGUAGE sql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
  SELECT l.*, format('foreign key constraint "%s": table %s has no row with %s', (c).conname, (c).confrelid::regclass, condition)
  FROM pgquorum_internal.missing_parents(target, r), pgquorum_internal.locate_rows((c).conrelid,
    format('WHERE %s FOR UPDATE', pgquorum_internal.reference_condition((c).conrelid, (c).conkey, (c).conffeqop, (c).conrelid, (c).conkey, r))) l
$$;

CREATE OR REPLACE FUNCTION pgquorum_internal.renew_displaced_image(relation oid, key bytea) RETURNS void
LANGUAGE c VOLATILE STRICT PARALLEL UNSAFE AS '$libdir/pgquorum_replication', 'pgquorum_renew_displaced_image';

CREATE OR REPLACE FUNCTION pgquorum_internal.adapt_displaced_keyless(target regclass, old_columns jsonb, new_columns jsonb) RETURNS void
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  IF NOT EXISTS (SELECT FROM pgquorum_internal.displaced_row WHERE relation = target) THEN
    RETURN;
  ELSIF pgquorum_internal.has_key(target) THEN
    RAISE EXCEPTION 'table "%" cannot get a key while it has displaced rows', target USING ERRCODE = '55000',
      HINT = 'system.displaced_rows lists them. Insert the rows that they reference, and they return.';
  END IF;
  UPDATE pgquorum_internal.displaced_row
  SET column_names = ARRAY(SELECT coalesce(new_columns ->> o.key, '')
                           FROM unnest(column_names) WITH ORDINALITY n(name, place) LEFT JOIN jsonb_each_text(old_columns) o ON o.value = n.name
                           ORDER BY n.place)
  WHERE relation = target;
  PERFORM pgquorum_internal.renew_displaced_image(relation, key) FROM pgquorum_internal.displaced_row WHERE relation = target;
END
$$;

REVOKE ALL ON FUNCTION pgquorum_internal.can_displace_keyless(oid), pgquorum_internal.orphans_like(oid, json),
  pgquorum_internal.renew_displaced_image(oid, bytea), pgquorum_internal.adapt_displaced_keyless(regclass, jsonb, jsonb) FROM PUBLIC;

CREATE OR REPLACE FUNCTION pgquorum_internal.settle_history(target regclass) RETURNS void
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  IF pgquorum_internal.drop_history(target) THEN
    PERFORM pgquorum_internal.require_no_dead_letters(target::text);
  END IF;
END
$$;

CREATE OR REPLACE FUNCTION pgquorum_internal.tables_with_dead_letters() RETURNS text[]
LANGUAGE sql STABLE SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS $$ SELECT ARRAY(SELECT DISTINCT table_name FROM pgquorum_internal.dead_letter) $$;

CREATE OR REPLACE FUNCTION pgquorum_internal.histories_to_keep() RETURNS text[]
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  IF NOT pgquorum_internal.all_sites_are_current() THEN
    RETURN NULL;
  END IF;
  RETURN ARRAY(SELECT DISTINCT unnest(a::text[])
               FROM unnest(pgquorum_internal.ask_all_sites('SELECT pgquorum_internal.tables_with_dead_letters()')) a);
END
$$;

CREATE OR REPLACE FUNCTION pgquorum_internal.forget_history(earlier timestamptz, kept text[]) RETURNS void
LANGUAGE plpgsql VOLATILE SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  IF EXISTS (SELECT FROM pgquorum_internal.replication_site WHERE copy_pending) THEN
    RETURN;
  END IF;
  INSERT INTO pgquorum_internal.changeable_table
  SELECT relation, true FROM pgquorum_internal.replicated_table r
  WHERE NOT EXISTS (SELECT FROM pg_index WHERE indrelid = relation AND indisprimary)
    AND NOT EXISTS (SELECT FROM pgquorum_internal.changeable_table c WHERE c.relation = r.relation)
  FOR KEY SHARE SKIP LOCKED ON CONFLICT DO NOTHING;
  DELETE FROM pgquorum_internal.row_history WHERE ctid IN (
    SELECT ctid FROM pgquorum_internal.row_history
    WHERE coalesce(commit_time, pgquorum_internal.commit_time_of(xmin)) < extract(epoch FROM earlier - '2000-01-01 00:00:00+00') * 1000000
      AND relation NOT IN (SELECT t FROM unnest(kept) name, to_regclass(name) t WHERE t IS NOT NULL)
    FOR UPDATE SKIP LOCKED);
END
$$;

CREATE OR REPLACE FUNCTION pgquorum_internal.sum_keyless(name text, moment timestamptz) RETURNS text
LANGUAGE sql VOLATILE SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS $$ SELECT pgquorum_internal.sum_rows_before(pgquorum_internal.replicated_named(name), moment) $$;

CREATE OR REPLACE FUNCTION pgquorum_internal.verify_keyless(target regclass, patience interval) RETURNS pgquorum_internal.table_verdict
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp SET datestyle = 'ISO' SET timezone = 'UTC' AS $$
DECLARE
  t pgquorum_internal.verified_table := pgquorum_internal.verified_table(target);
  has_history boolean := pgquorum_internal.all_sites_are_current();  -- else it is insert-only
  moment timestamptz;
  answers text[];
  settled boolean;
BEGIN
  FOR attempt IN 1 .. 4 LOOP
    moment := CASE WHEN attempt % 2 = 1 THEN clock_timestamp() ELSE moment END;  -- the history of the first may be gone by the third
    settled := attempt = 1 OR pgquorum_internal.all_have_applied(patience);
    IF has_history THEN
      answers := pgquorum_internal.ask_all_sites(format('SELECT pgquorum_internal.sum_keyless(%L, %L)', t.name, moment));
    ELSE
      answers := pgquorum_internal.ask_all_owners('min(r)', t.name, format('SELECT count(*)::text || '' '' || coalesce(sum(%s), 0)::text FROM', t.hash),
                                                  format('WHERE coalesce(pg_xact_commit_timestamp(xmin) < %L, true)', moment));
    END IF;
    EXIT WHEN pgquorum_internal.all_equal(answers) OR NOT settled;
  END LOOP;
  RETURN (split_part(answers[1], ' ', 1)::bigint, true, ARRAY(
    SELECT (target::text, '{}', s, hashtextextended(a, 0), NULL, settled)::pgquorum_internal.row_difference
    FROM unnest(pgquorum_internal.all_sites(), answers) u(s, a) WHERE NOT pgquorum_internal.all_equal(answers)));
END
$$;

REVOKE ALL ON FUNCTION pgquorum_internal.commit_time_of(xid), pgquorum_internal.commit_site_of(xid),
  pgquorum_internal.present_transactions(regclass, bigint), pgquorum_internal.held_transactions(regclass),
  pgquorum_internal.drop_history(regclass), pgquorum_internal.sum_rows_before(regclass, timestamptz), pgquorum_internal.settle_history(regclass),
  pgquorum_internal.tables_with_dead_letters(), pgquorum_internal.histories_to_keep(),
  pgquorum_internal.forget_history(timestamptz, text[]), pgquorum_internal.sum_keyless(text, timestamptz),
  pgquorum_internal.verify_keyless(regclass, interval) FROM PUBLIC;

GRANT EXECUTE ON FUNCTION pgquorum_internal.tables_with_dead_letters(), pgquorum_internal.forget_history(timestamptz, text[]),
  pgquorum_internal.sum_keyless(text, timestamptz) TO pgquorum_site;

GRANT SELECT ON pgquorum_internal.row_history TO pgquorum_site;

CREATE TABLE pgquorum_internal.changed_parent (
  reference bigint PRIMARY KEY,             
  relation oid NOT NULL,
  parent_key bytea NOT NULL,                
  updated boolean NOT NULL,                 
  deleted boolean NOT NULL,                 
  commit_time bigint NOT NULL,              
  in_pass boolean NOT NULL DEFAULT false,   
  awaited_at timestamptz,                   
  confirmed integer[] NOT NULL DEFAULT '{}', 
  failures integer NOT NULL DEFAULT 0
);

CREATE INDEX changed_parent_key ON pgquorum_internal.changed_parent (relation, parent_key);

COMMENT ON TABLE pgquorum_internal.changed_parent IS
  'the last row that had a referenced value; an entry stays only while a displaced or adjusted row waits for its action';

CREATE OR REPLACE FUNCTION pgquorum_internal.note_changed_parent(hash bigint, parent oid, old_key bytea, new_key bytea, updates boolean,
  deletes boolean, site integer, committed bigint) RETURNS void
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  IF deletes AND (SELECT is_outdated FROM pgquorum_internal.replication_site WHERE site_id = site) THEN
    RETURN;  -- it does not tell a key update from a delete
  END IF;
  UPDATE pgquorum_internal.changed_parent
  SET parent_key = new_key, deleted = deletes, commit_time = committed, in_pass = false, awaited_at = NULL, confirmed = '{}'
  WHERE relation = parent AND parent_key = old_key AND (deletes OR new_key <> old_key) AND (NOT deleted OR commit_time = committed);
  INSERT INTO pgquorum_internal.changed_parent AS c VALUES (hash, parent, new_key, updates, deletes, committed)
  ON CONFLICT (reference) DO UPDATE
  SET parent_key = new_key, deleted = deletes, commit_time = committed, in_pass = false, awaited_at = NULL, confirmed = '{}',
      updated = updates, failures = 0
  WHERE NOT deletes OR c.commit_time <> committed;
END
$$;

CREATE OR REPLACE FUNCTION pgquorum_internal.is_due(entry pgquorum_internal.changed_parent) RETURNS boolean
LANGUAGE sql STABLE SET search_path = pg_catalog, pg_temp
AS $$ SELECT entry.confirmed @> ARRAY(SELECT site_id FROM pgquorum_internal.replication_site) $$;

CREATE OR REPLACE FUNCTION pgquorum_internal.awaited_position(site integer) RETURNS pg_lsn
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  RETURN coalesce((SELECT pgquorum_internal.ask_site(conninfo, 'SELECT pgquorum_internal.snapshot_end()')
                   FROM pgquorum_internal.replication_site WHERE site_id = site
                     AND EXISTS (SELECT FROM pgquorum_internal.changed_parent WHERE awaited_at < clock_timestamp()
                                   AND site <> ALL (confirmed))), '0/0');
END
$$;

CREATE OR REPLACE FUNCTION pgquorum_internal.confirm_applied(site integer, asked_at timestamptz) RETURNS void
LANGUAGE sql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
  UPDATE pgquorum_internal.changed_parent SET confirmed = confirmed || site WHERE reference IN (
    SELECT reference FROM pgquorum_internal.changed_parent WHERE awaited_at < asked_at AND site <> ALL (confirmed) FOR UPDATE SKIP LOCKED)
$$;

CREATE OR REPLACE FUNCTION pgquorum_internal.begin_late_actions(site integer) RETURNS boolean
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  IF site IS DISTINCT FROM (SELECT min(site_id) FROM pgquorum_internal.replication_site)
     OR EXISTS (SELECT FROM pgquorum_internal.replication_site WHERE copy_pending)  -- its orphans are found at its end
     OR NOT EXISTS (SELECT FROM pgquorum_internal.changed_parent c WHERE awaited_at IS NULL OR pgquorum_internal.is_due(c)) THEN
    RETURN false;
  END IF;
  UPDATE pgquorum_internal.changed_parent SET in_pass = true, awaited_at = coalesce(awaited_at, clock_timestamp())
  WHERE reference IN (SELECT reference FROM pgquorum_internal.changed_parent WHERE NOT in_pass FOR UPDATE SKIP LOCKED);
  RETURN true;
END
$$;

CREATE OR REPLACE FUNCTION pgquorum_internal.end_late_actions(waiting bigint[], failed bigint[]) RETURNS void
LANGUAGE sql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
  DELETE FROM pgquorum_internal.changed_parent WHERE waiting IS NOT NULL AND reference IN (
    SELECT reference FROM pgquorum_internal.changed_parent
    WHERE in_pass AND reference NOT IN (SELECT unnest(waiting || failed)) FOR UPDATE SKIP LOCKED);
  UPDATE pgquorum_internal.changed_parent
  SET failures = least(failures + 1, 6), confirmed = '{}', awaited_at = clock_timestamp() + least(2 ^ failures, 55) * interval '1 second'
  WHERE reference IN (SELECT reference FROM pgquorum_internal.changed_parent
                      WHERE in_pass AND reference IN (SELECT unnest(failed) EXCEPT SELECT unnest(waiting)) FOR UPDATE SKIP LOCKED);
  -- An action whose row stayed displaced did not know its own commit time.
  UPDATE pgquorum_internal.displaced_row SET written_at = pg_xact_commit_timestamp(xmin) WHERE written_at < '2000-01-01 00:00:00+00';
$$;

REVOKE ALL ON FUNCTION pgquorum_internal.note_changed_parent(bigint, oid, bytea, bytea, boolean, boolean, integer, bigint),
  pgquorum_internal.is_due(pgquorum_internal.changed_parent), pgquorum_internal.awaited_position(integer),
  pgquorum_internal.confirm_applied(integer, timestamptz), pgquorum_internal.begin_late_actions(integer),
  pgquorum_internal.end_late_actions(bigint[], bigint[]) FROM PUBLIC;

CREATE TABLE pgquorum_internal.membership_lock ();

COMMENT ON TABLE pgquorum_internal.membership_lock IS 'always empty; SHARE mode keeps the set of sites as it is, ROW EXCLUSIVE changes it';

CREATE OR REPLACE FUNCTION pgquorum_internal.lock_membership() RETURNS trigger
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  LOCK TABLE pgquorum_internal.membership_lock IN ROW EXCLUSIVE MODE;
  RETURN NULL;
END
$$;

REVOKE ALL ON FUNCTION pgquorum_internal.lock_membership() FROM PUBLIC;

CREATE TRIGGER lock_membership BEFORE INSERT OR DELETE OR UPDATE OF site_id ON pgquorum_internal.replication_site
FOR EACH STATEMENT EXECUTE FUNCTION pgquorum_internal.lock_membership();

ALTER TABLE pgquorum_internal.replication_site ENABLE ALWAYS TRIGGER lock_membership;

CREATE OR REPLACE FUNCTION pgquorum_internal.counter_constraints(relation regclass, OUT declaration pg_constraint, OUT counter pg_attribute)
RETURNS SETOF record LANGUAGE plpgsql STABLE SET search_path = pg_catalog, pg_temp SET quote_all_identifiers = off AS $$
BEGIN
  FOR declaration IN SELECT * FROM pg_constraint WHERE conrelid = relation AND contype = 'c' LOOP
    CONTINUE WHEN NOT EXISTS (
      SELECT FROM pg_depend d JOIN pg_proc p ON d.refclassid = 'pg_proc'::regclass AND p.oid = d.refobjid
      WHERE d.classid = 'pg_constraint'::regclass AND d.objid = declaration.oid
        AND p.proname = 'is_counter' AND p.pronamespace = 'crdt'::regnamespace);
    SELECT * INTO counter FROM pg_attribute WHERE attrelid = relation AND attnum = declaration.conkey[1]
      AND pg_get_expr(declaration.conbin, relation) = format('crdt.is_counter(%I)', attname);
    RETURN NEXT;
  END LOOP;
END
$$;

CREATE OR REPLACE FUNCTION pgquorum_internal.counter_columns(relation regclass) RETURNS name[]
LANGUAGE plpgsql STABLE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  IF NOT pgquorum_internal.has_checks(relation) THEN
    RETURN '{}';
  END IF;
  RETURN ARRAY(SELECT DISTINCT (counter).attname FROM pgquorum_internal.counter_constraints(relation) WHERE (counter).attnum > 0 ORDER BY 1);
END
$$;

CREATE OR REPLACE FUNCTION pgquorum_internal.check_counters(target regclass, rules pgquorum_internal.table_rules) RETURNS boolean
LANGUAGE plpgsql STABLE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  part regclass;
  declaration pg_constraint;
  counter pg_attribute;
  c record;
  problem text;
  advice text;
BEGIN
  FOR c IN SELECT p, k.* FROM pgquorum_internal.parts_of(target) p, pgquorum_internal.counter_constraints(p) k ORDER BY p <> target LOOP
    part := c.p;
    declaration := c.declaration;
    counter := c.counter;
    IF counter.attnum IS NULL OR counter.attgenerated <> '' THEN
      problem := 'It must call crdt.is_counter() for a column of type smallint, integer, bigint or numeric that is not generated, and do nothing else.';
      advice := 'Write CHECK (crdt.is_counter(column)), and other conditions as constraints of their own.';
    ELSIF NOT declaration.convalidated THEN
      problem := 'It is not validated.';
      advice := 'Leave out NOT VALID.';
    ELSIF part <> target AND counter.attname <> ALL (pgquorum_internal.counter_columns(target)) THEN
      problem := 'It belongs to one partition only.';
      advice := format('Add it to %s instead.', target);
    ELSIF EXISTS (SELECT FROM pg_index WHERE indrelid = part AND indisunique
                  AND counter.attnum = ANY ((indkey::smallint[])[0:indnkeyatts - 1])) THEN
      problem := format('Column "%s" is part of a key or unique index.', counter.attname);
      advice := 'Count in another column.';
    END IF;
    IF problem IS NOT NULL THEN
      RAISE EXCEPTION 'constraint "%" of table "%" cannot declare a counter', declaration.conname, part
        USING ERRCODE = '42P16', DETAIL = problem, HINT = advice;
    END IF;
  END LOOP;
  IF part IS NOT NULL THEN
    PERFORM pgquorum_internal.check_strategy(rules, true);
  END IF;
  RETURN part IS NOT NULL;
END
$$;

CREATE OR REPLACE FUNCTION pgquorum_internal.unshown_sums(target regclass) RETURNS json
LANGUAGE c VOLATILE STRICT PARALLEL UNSAFE AS '$libdir/pgquorum_replication', 'pgquorum_unshown_sums';

CREATE OR REPLACE FUNCTION pgquorum_internal.refuse_losing_counts(target regclass, unshown jsonb) RETURNS void
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  RAISE EXCEPTION 'the migration would lose counts of table "%"', target USING ERRCODE = '55000',
    DETAIL = format('Row %s shows %s in place of the sums %s.', unshown -> 'key', unshown -> 'shown', unshown -> 'sums'),
    HINT = 'First update the row so that its sums are valid, widen the column, or keep the numbers shown with system.repair_row().';
END
$$;

CREATE OR REPLACE FUNCTION pgquorum_internal.store_sums(target regclass, all_unshown jsonb) RETURNS void
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp SET session_replication_role = replica AS $$
DECLARE
  unshown jsonb;
  assignments text;
  unchanged text;
BEGIN
  FOR unshown IN SELECT jsonb_array_elements(all_unshown) LOOP
    SELECT string_agg(format('%I = %L', key, value), ', '), string_agg(format('%I IS NOT DISTINCT FROM %L', key, unshown -> 'shown' ->> key), ' AND ')
    INTO assignments, unchanged FROM jsonb_each_text(unshown -> 'sums') WHERE key = ANY (pgquorum_internal.counter_columns(target));
    CONTINUE WHEN assignments IS NULL;
    PERFORM FROM pgquorum_internal.query_as_owner(target, 'UPDATE', format('SET %s WHERE %s AND %s RETURNING 1', assignments, unchanged,
      (SELECT string_agg(format('%I = %L', key, value), ' AND ') FROM jsonb_each_text(unshown -> 'key'))));
    IF NOT FOUND AND pgquorum_internal.has_rows(target) THEN
      RAISE data_exception;
    END IF;
  END LOOP;
EXCEPTION WHEN data_exception OR check_violation OR undefined_column THEN
  PERFORM pgquorum_internal.refuse_losing_counts(target, unshown);
END
$$;

REVOKE ALL ON FUNCTION pgquorum_internal.unshown_sums(regclass), pgquorum_internal.refuse_losing_counts(regclass, jsonb),
  pgquorum_internal.store_sums(regclass, jsonb) FROM PUBLIC;

CREATE OR REPLACE FUNCTION pgquorum_internal.merging_state(target regclass) RETURNS jsonb
LANGUAGE plpgsql STABLE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  counters jsonb;
  limits oid[] := '{}';
BEGIN
  IF pgquorum_internal.has_checks(target) THEN
    counters := (SELECT jsonb_object_agg(coalesce((counter).attnum, 0), (counter).atttypmod) FROM pgquorum_internal.counter_constraints(target));
    limits := ARRAY(SELECT c.oid FROM pgquorum_internal.parts_of(target) p JOIN pg_constraint c ON c.conrelid = p
                    WHERE counters IS NOT NULL AND c.contype = 'c' AND (p = target OR c.coninhcount = 0));
  END IF;
  RETURN jsonb_build_object('crdt', pgquorum_internal.merging_columns(target), 'counters', counters, 'limits', limits);
END
$$;

CREATE OR REPLACE FUNCTION pgquorum_internal.renew_triggers(target regclass, declared pgquorum_internal.table_rules) RETURNS void
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp SET pgquorum.replicate_ddl = off SET session_replication_role = replica
SET client_min_messages = warning AS $$
BEGIN
  PERFORM pgquorum_internal.put_row_guard(target, pgquorum_internal.guard_arguments(target, declared));
  IF pgquorum_internal.has_merging_columns(target) THEN
    PERFORM pgquorum_internal.check_strategy(pgquorum_internal.effective_rules(declared), true);
    EXECUTE format('CREATE OR REPLACE TRIGGER zz_pgquorum_assign BEFORE UPDATE ON %s FOR EACH ROW EXECUTE FUNCTION crdt.assign()', target);
  ELSE
    EXECUTE format('DROP TRIGGER IF EXISTS zz_pgquorum_assign ON %s', target);
  END IF;
END
$$;

CREATE OR REPLACE FUNCTION pgquorum_internal.adapt_merging(target regclass, before jsonb) RETURNS boolean
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  state jsonb := pgquorum_internal.merging_state(target);
  declared pgquorum_internal.table_rules;
BEGIN
  IF state = before AND state -> 'counters' = 'null' AND pg_partition_root(target) IS NULL THEN
    RETURN false;
  END IF;
  declared := (SELECT pgquorum_internal.rules_of(r) FROM pgquorum_internal.replicated_table r WHERE r.relation = target);
  IF state - 'limits' <> before - 'limits' THEN
    PERFORM pgquorum_internal.renew_triggers(target, declared);
    RETURN true;
  END IF;
  PERFORM pgquorum_internal.check_counters(target, pgquorum_internal.effective_rules(declared));
  RETURN NOT state -> 'limits' @> (before -> 'limits');
END
$$;

CREATE OR REPLACE FUNCTION pgquorum_internal.brings_counts(target regclass) RETURNS boolean
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  RETURN pgquorum_internal.counter_columns(target) <> '{}' AND pgquorum_internal.has_rows(target);
END
$$;

REVOKE ALL ON FUNCTION pgquorum_internal.counter_constraints(regclass), pgquorum_internal.counter_columns(regclass),
  pgquorum_internal.check_counters(regclass, pgquorum_internal.table_rules), pgquorum_internal.merging_state(regclass),
  pgquorum_internal.renew_triggers(regclass, pgquorum_internal.table_rules), pgquorum_internal.adapt_merging(regclass, jsonb),
  pgquorum_internal.brings_counts(regclass) FROM PUBLIC;

CREATE TABLE pgquorum_internal.adjusted_row (
  relation oid,
  key bytea,
  reference bigint,
  PRIMARY KEY (relation, key, reference)
);

CREATE INDEX adjusted_row_reference ON pgquorum_internal.adjusted_row (reference);

COMMENT ON TABLE pgquorum_internal.adjusted_row IS 'rows that are in their tables, but not as they were written; row_state has the write';

COMMENT ON COLUMN pgquorum_internal.adjusted_row.reference IS
  'hash of a missing value for which the row shows null or a default; 0: the row lacks its own commit timestamp';

CREATE OR REPLACE FUNCTION pgquorum_internal.keep_reference_cleared(relation oid, key bytea, reference bigint) RETURNS void
LANGUAGE c VOLATILE STRICT PARALLEL UNSAFE AS '$libdir/pgquorum_replication', 'pgquorum_keep_reference_cleared';

CREATE OR REPLACE FUNCTION pgquorum_internal.keep_references_cleared(tables oid[]) RETURNS void
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  PERFORM pgquorum_internal.keep_reference_cleared(relation, key, reference) FROM pgquorum_internal.adjusted_row
  WHERE relation = ANY (tables) AND reference <> 0;
END
$$;

CREATE OR REPLACE FUNCTION pgquorum_internal.is_displaced_everywhere(target oid, row_key bytea) RETURNS boolean
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp SET datestyle = 'ISO' SET timezone = 'UTC' SET bytea_output = 'hex' AS $$
DECLARE
  written timestamptz := (SELECT written_at FROM pgquorum_internal.displaced_row WHERE relation = target AND key = row_key);
BEGIN
  -- A connection to a site that is cut off might take long to fail.
  IF EXISTS (SELECT FROM pgquorum_internal.replication_site LEFT JOIN pgquorum_internal.replication_activity a USING (site_id)
             WHERE a.state IS NULL OR a.state = 'connecting') THEN
    RETURN false;
  END IF;
  RETURN '1' = ALL (pgquorum_internal.ask_all_sites(format(
    'SELECT count(*) FROM pgquorum_internal.displaced_row WHERE relation = %L::regclass AND key = %L AND written_at = %L',
    target::regclass, row_key, written)));
EXCEPTION WHEN OTHERS THEN
  RETURN false;
END
$$;

CREATE OR REPLACE FUNCTION pgquorum_internal.is_settled_rival(target oid, row_key bytea) RETURNS boolean
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  IF (SELECT count(*) <= 1 FROM pgquorum_internal.replication_site)
     OR EXISTS (SELECT FROM pgquorum_internal.displaced_row, pgquorum_internal.replication_group
                WHERE relation = target AND key = row_key AND displaced_at < deletions_forgotten_before) THEN
    RETURN true;
  END IF;
  RETURN pgquorum_internal.is_displaced_everywhere(target, row_key);
END
$$;

CREATE OR REPLACE FUNCTION pgquorum_internal.delete_cascaded_rows(before timestamptz) RETURNS void
LANGUAGE c VOLATILE STRICT PARALLEL UNSAFE AS '$libdir/pgquorum_replication', 'pgquorum_delete_cascaded_rows';

CREATE OR REPLACE FUNCTION pgquorum_internal.finish_cascades(line timestamptz) RETURNS void
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp SET lock_timeout = '500ms' AS $$
BEGIN
  IF EXISTS (SELECT FROM pgquorum_internal.displaced_row)
     AND NOT EXISTS (SELECT FROM pgquorum_internal.dead_letter) AND NOT EXISTS (SELECT FROM pgquorum_internal.pending_copy)
     AND NOT EXISTS (SELECT FROM pgquorum_internal.replication_site WHERE copy_pending)
     AND (SELECT takes_writes FROM pgquorum_internal.replication_group) THEN
    PERFORM pgquorum_internal.delete_cascaded_rows(line);
  END IF;
EXCEPTION WHEN lock_not_available OR deadlock_detected THEN
  NULL;  -- the next round does it
END
$$;

REVOKE ALL ON FUNCTION pgquorum_internal.keep_reference_cleared(oid, bytea, bigint), pgquorum_internal.keep_references_cleared(oid[]),
  pgquorum_internal.is_displaced_everywhere(oid, bytea), pgquorum_internal.is_settled_rival(oid, bytea),
  pgquorum_internal.delete_cascaded_rows(timestamptz), pgquorum_internal.finish_cascades(timestamptz) FROM PUBLIC;

CREATE OR REPLACE FUNCTION pgquorum_internal.store_changes(target regclass, steps text, old_names text[], new_names text[], "values" text[]) RETURNS void
LANGUAGE c VOLATILE STRICT PARALLEL UNSAFE AS '$libdir/pgquorum_replication', 'pgquorum_store_changes';

CREATE OR REPLACE FUNCTION pgquorum_internal.reserve_origins(issuer integer) RETURNS text
LANGUAGE c VOLATILE STRICT PARALLEL UNSAFE AS '$libdir/pgquorum_replication', 'pgquorum_reserve_origins';

CREATE OR REPLACE FUNCTION pgquorum_internal.pass_barrier(sites integer[], milliseconds integer) RETURNS boolean
LANGUAGE c VOLATILE STRICT PARALLEL UNSAFE AS '$libdir/pgquorum_replication', 'pgquorum_pass_barrier';

CREATE OR REPLACE FUNCTION pgquorum_internal.as_replica(query text) RETURNS text
LANGUAGE c VOLATILE STRICT PARALLEL UNSAFE AS '$libdir/pgquorum_replication', 'pgquorum_as_replica';

COMMENT ON FUNCTION pgquorum_internal.as_replica(text) IS
  'runs functions that set session_replication_role = replica, which would else discard all cached plans of the session';

CREATE OR REPLACE FUNCTION pgquorum_internal.reset_rows(target regclass, keep boolean) RETURNS void
LANGUAGE c VOLATILE STRICT PARALLEL UNSAFE AS '$libdir/pgquorum_replication', 'pgquorum_reset_rows';

CREATE OR REPLACE FUNCTION pgquorum_internal.in_replicated_schema(schema oid) RETURNS boolean
LANGUAGE plpgsql STABLE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  RETURN EXISTS (SELECT FROM pgquorum_internal.replicated_schema JOIN pg_namespace n ON nspname = schema_name WHERE n.oid = schema);
END
$$;

CREATE OR REPLACE FUNCTION pgquorum_internal.locked_relations(VARIADIC modes text[]) RETURNS oid[]
LANGUAGE c VOLATILE STRICT PARALLEL UNSAFE AS '$libdir/pgquorum_replication', 'pgquorum_locked_relations';

CREATE OR REPLACE FUNCTION pgquorum_internal.part_states(OUT relation oid, OUT part oid, OUT file oid, OUT writes bigint) RETURNS SETOF record
LANGUAGE c VOLATILE PARALLEL UNSAFE AS '$libdir/pgquorum_replication', 'pgquorum_part_states';

CREATE OR REPLACE FUNCTION pgquorum_internal.arrived_tables(since bigint, OUT relation oid, OUT schema oid, OUT former_schema oid, OUT was_partition boolean)
RETURNS SETOF record LANGUAGE c VOLATILE STRICT PARALLEL UNSAFE AS '$libdir/pgquorum_replication', 'pgquorum_arrived_tables';

CREATE OR REPLACE FUNCTION pgquorum_internal.lock_tables(exclusive text[], blocked text[], timeout text) RETURNS void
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

CREATE OR REPLACE FUNCTION pgquorum_internal.others_have_caught_up(timeout interval) RETURNS boolean
LANGUAGE plpgsql VOLATILE SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  RETURN pgquorum_internal.pass_barrier(ARRAY(SELECT site_id FROM pgquorum_internal.replication_site),
                                        (1000 * extract(epoch FROM timeout))::integer);
END
$$;

CREATE OR REPLACE FUNCTION pgquorum_internal.has_dead_letters(name text) RETURNS boolean
LANGUAGE plpgsql STABLE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  RETURN EXISTS (SELECT FROM pgquorum_internal.dead_letter WHERE table_name IN (name, array_to_string(parse_ident(name), '.')));
END
$$;

CREATE OR REPLACE FUNCTION pgquorum_internal.forget_dead_letters(name text) RETURNS void
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  DELETE FROM pgquorum_internal.dead_letter WHERE table_name IN (name, array_to_string(parse_ident(name), '.'));
END
$$;

REVOKE ALL ON FUNCTION pgquorum_internal.forget_dead_letters(text) FROM PUBLIC;

CREATE OR REPLACE FUNCTION pgquorum_internal.require_no_dead_letters(name text) RETURNS void
LANGUAGE plpgsql STABLE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  IF pgquorum_internal.has_dead_letters(name) THEN
    RAISE EXCEPTION 'table "%" has dead letters at site %', name, (SELECT site_id FROM pgquorum_internal.replication_group)
      USING ERRCODE = '55000', DETAIL = 'They could not be applied after this schema change.',
      HINT = 'Retry or discard them first; system.replication_dead_letters at that site lists them.';
  END IF;
END
$$;

CREATE OR REPLACE FUNCTION pgquorum_internal.receive_changes(name text, steps text, old_names text[], new_names text[], "values" text[]) RETURNS void
LANGUAGE plpgsql VOLATILE SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  target regclass := pgquorum_internal.replicated_named(name);
BEGIN
  PERFORM pgquorum_internal.require_no_dead_letters(name), pgquorum_internal.store_changes(target, steps, old_names, new_names, "values");
  PERFORM pgquorum_internal.forget_displaced(name) WHERE EXISTS (SELECT FROM pgquorum_internal.displaced_row WHERE relation = target);
END
$$;

CREATE OR REPLACE FUNCTION pgquorum_internal.receive_rows(name text, deleted boolean, count integer, names text[], "values" text[]) RETURNS void
LANGUAGE plpgsql VOLATILE SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  target regclass := pgquorum_internal.replicated_named(name);
BEGIN
  PERFORM pgquorum_internal.require_no_dead_letters(name), pgquorum_internal.store_rows(target, deleted, count, names, "values");
  PERFORM pgquorum_internal.forget_displaced(name) WHERE EXISTS (SELECT FROM pgquorum_internal.displaced_row WHERE relation = target);
END
$$;

CREATE OR REPLACE FUNCTION pgquorum_internal.forget_displaced(name text) RETURNS void
LANGUAGE sql VOLATILE SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
  DELETE FROM pgquorum_internal.displaced_row d WHERE relation = name::regclass AND texts IS NULL
    AND NOT EXISTS (SELECT FROM pgquorum_internal.row_state s WHERE (s.relation, s.key) = (d.relation, d.key))
$$;

CREATE OR REPLACE FUNCTION pgquorum_internal.table_digest(name text) RETURNS text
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

CREATE OR REPLACE FUNCTION pgquorum_internal.extension_relations() RETURNS oid[]
LANGUAGE sql STABLE SET search_path = pg_catalog, pg_temp
AS $$ SELECT ARRAY(SELECT objid FROM pg_depend WHERE refclassid = 'pg_extension'::regclass AND classid = 'pg_class'::regclass AND deptype = 'e') $$;

CREATE OR REPLACE FUNCTION pgquorum_internal.tables_to_enroll(before jsonb) RETURNS oid[]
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

CREATE OR REPLACE FUNCTION pgquorum_internal.key_attnums(target oid) RETURNS text
LANGUAGE c STABLE STRICT PARALLEL UNSAFE AS '$libdir/pgquorum_replication', 'pgquorum_key_attnums';

CREATE OR REPLACE FUNCTION pgquorum_internal.before_statement(change jsonb) RETURNS jsonb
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

CREATE OR REPLACE FUNCTION pgquorum_internal.adapt_table(target regclass, before jsonb, written boolean) RETURNS boolean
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

CREATE OR REPLACE FUNCTION pgquorum_internal.changed_sequences() RETURNS SETOF regclass
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp SET enable_seqscan = off SET jit = off AS $$
DECLARE
  locked oid[] := pgquorum_internal.locked_relations('ShareRowExclusiveLock', 'AccessExclusiveLock');
BEGIN
  RETURN QUERY SELECT c.oid::regclass FROM pg_class c
  WHERE c.oid = ANY (locked) AND c.relkind = 'S' AND (EXISTS (SELECT FROM pgquorum_internal.replicated_sequence WHERE sequence = c.oid OFFSET 0)
                                                      OR pgquorum_internal.in_replicated_schema(c.relnamespace));
END
$$;

CREATE OR REPLACE FUNCTION pgquorum_internal.spread_new_sequence(seq oid) RETURNS void
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  PERFORM pgquorum_internal.as_replica(format('SELECT pgquorum_internal.spread_sequence(%s)', seq))
  WHERE NOT EXISTS (SELECT FROM pgquorum_internal.replicated_sequence WHERE sequence = seq);
END
$$;

CREATE OR REPLACE FUNCTION pgquorum_internal.record_statement(change jsonb) RETURNS void
LANGUAGE plpgsql VOLATILE SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  INSERT INTO pgquorum_internal.ddl_history (epoch, statement_number, site_id, transaction, table_name, statement)
  VALUES ((change ->> 'epoch')::bigint, (change ->> 'number')::integer, (change ->> 'site')::integer,
          (change ->> 'transaction')::xid8, change ->> 'table', pgquorum_internal.without_password(change ->> 'statement'));
END
$$;

CREATE OR REPLACE FUNCTION pgquorum_internal.after_statement(change jsonb, before jsonb) RETURNS jsonb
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

CREATE OR REPLACE FUNCTION pgquorum_internal.run_schema_change(change jsonb, statement text) RETURNS jsonb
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

CREATE OR REPLACE FUNCTION pgquorum_internal.raise_sequences(floors jsonb) RETURNS jsonb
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

REVOKE ALL ON FUNCTION pgquorum_internal.receive_changes(text, text, text[], text[], text[]), pgquorum_internal.reserve_origins(integer),
  pgquorum_internal.others_have_caught_up(interval) FROM PUBLIC;

GRANT EXECUTE ON FUNCTION pgquorum_internal.receive_changes(text, text, text[], text[], text[]), pgquorum_internal.reserve_origins(integer),
  pgquorum_internal.others_have_caught_up(interval) TO pgquorum_site;

CREATE OR REPLACE FUNCTION pgquorum_internal.is_new_relation(target regclass) RETURNS boolean
LANGUAGE c VOLATILE STRICT PARALLEL UNSAFE AS '$libdir/pgquorum_replication', 'pgquorum_is_new_relation';

CREATE OR REPLACE FUNCTION pgquorum_internal.written_tables() RETURNS oid[]
LANGUAGE c VOLATILE PARALLEL UNSAFE AS '$libdir/pgquorum_replication', 'pgquorum_written_tables';

CREATE OR REPLACE FUNCTION pgquorum_internal.has_changed_schema() RETURNS boolean
LANGUAGE c VOLATILE PARALLEL UNSAFE AS '$libdir/pgquorum_replication', 'pgquorum_has_changed_schema';

CREATE OR REPLACE FUNCTION pgquorum_internal.all_sites_are_current() RETURNS boolean
LANGUAGE c VOLATILE PARALLEL UNSAFE AS '$libdir/pgquorum_replication', 'pgquorum_all_sites_are_current';

CREATE OR REPLACE FUNCTION pgquorum_internal.dependent_tables(objects oid[]) RETURNS SETOF oid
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

CREATE OR REPLACE FUNCTION pgquorum_internal.referencing_or_referenced(tables oid[]) RETURNS SETOF oid
LANGUAGE plpgsql STABLE SET search_path = pg_catalog, pg_temp SET enable_seqscan = off SET jit = off AS $$
BEGIN
  RETURN QUERY SELECT DISTINCT t
  FROM pg_depend d, LATERAL (SELECT unnest(ARRAY[conrelid, confrelid]) FROM pg_constraint WHERE oid = d.objid AND contype = 'f') ends(t)
  WHERE d.refclassid = 'pg_class'::regclass AND d.refobjid = ANY (tables) AND d.classid = 'pg_constraint'::regclass
    AND EXISTS (SELECT FROM pgquorum_internal.replicated_table WHERE relation = t OFFSET 0);
END
$$;

CREATE OR REPLACE FUNCTION pgquorum_internal.table_names(tables oid[]) RETURNS text[]
LANGUAGE plpgsql STABLE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  RETURN ARRAY(SELECT DISTINCT t::regclass::text FROM unnest(tables) t ORDER BY 1);
END
$$;

CREATE OR REPLACE FUNCTION pgquorum_internal.ddl_lock_timeout() RETURNS text
LANGUAGE plpgsql STABLE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  RETURN coalesce(nullif(current_setting('lock_timeout'), '0'), '30s');
END
$$;

CREATE OR REPLACE FUNCTION pgquorum_internal.all_have_caught_up(timeout interval) RETURNS boolean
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

CREATE OR REPLACE FUNCTION pgquorum_internal.lock_when_applied(exclusive oid[], blocked oid[]) RETURNS void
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

CREATE OR REPLACE FUNCTION pgquorum_internal.parts_now(target oid) RETURNS jsonb
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  RETURN (SELECT coalesce(jsonb_object_agg(part, jsonb_build_array(file, writes)), '{}') FROM pgquorum_internal.part_states() WHERE relation = target);
END
$$;

CREATE OR REPLACE FUNCTION pgquorum_internal.quiesce_tables(exclusive oid[], blocked oid[]) RETURNS void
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

CREATE OR REPLACE FUNCTION pgquorum_internal.before_write() RETURNS void
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp
SET plan_cache_mode = force_generic_plan SET jit = off AS $$
BEGIN
  -- A table that the snapshot does not show is left to the next statement or the commit, which fails.
  PERFORM pgquorum_internal.quiesce_tables('{}', '{}')
  WHERE pgquorum_internal.has_changed_schema() AND (current_setting('transaction_isolation') = 'read committed'
    OR pgquorum_internal.written_tables() <@ ARRAY(SELECT relation FROM pgquorum_internal.replicated_table));
END
$$;

CREATE OR REPLACE FUNCTION pgquorum_internal.is_custom_setting(name text) RETURNS boolean
LANGUAGE c STABLE STRICT PARALLEL UNSAFE AS '$libdir/pgquorum_replication', 'pgquorum_is_custom_setting';

CREATE OR REPLACE FUNCTION pgquorum_internal.describe_change(statement text, role text, search_path text, target oid) RETURNS jsonb
LANGUAGE plpgsql STABLE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  RETURN (SELECT jsonb_build_object('statement', statement, 'role', role, 'table', nullif(target, 0)::regclass::text,
            'transaction_start', now(), 'statement_start', statement_timestamp(),
            'settings', jsonb_object_agg(name, current_setting(name)) || jsonb_build_object('search_path', search_path))
          FROM unnest(pgquorum_internal.statement_settings() || ARRAY(
            SELECT literal FROM string_to_table(statement, '''') literal WHERE pgquorum_internal.is_custom_setting(literal))) name);
END
$$;

CREATE OR REPLACE FUNCTION pgquorum_internal.hide_password(in_branches boolean) RETURNS void
LANGUAGE sql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
  SELECT pgquorum_internal.hide_statement(), set_config('log_error_verbosity', 'terse', true);
  SELECT pgquorum_internal.run_in_branches($q$
    SELECT set_config('log_statement', 'none', true), set_config('log_min_error_statement', 'panic', true),
           set_config('log_min_duration_statement', '-1', true), set_config('log_error_verbosity', 'terse', true)$q$)
  WHERE in_branches;
$$;

CREATE OR REPLACE FUNCTION pgquorum_internal.begin_schema_change(statement text, role text, search_path text, target oid, kind text,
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

CREATE OR REPLACE FUNCTION pgquorum_internal.end_schema_change(begun jsonb, remote text) RETURNS void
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

CREATE OR REPLACE FUNCTION pgquorum_internal.finish_schema_change() RETURNS boolean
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

CREATE OR REPLACE FUNCTION pgquorum_internal.create_table_statement(target regclass) RETURNS text
LANGUAGE sql STABLE SET search_path = pg_catalog, pg_temp SET quote_all_identifiers = on AS $$
  SELECT format('CREATE %s %s (%s) USING %I%s', CASE relpersistence WHEN 'u' THEN 'UNLOGGED TABLE' ELSE 'TABLE' END, target,
                (SELECT string_agg(format('%I %s%s', attname, format_type(atttypid, atttypmod),
                                          ' COLLATE ' || nullif(attcollation, t.typcollation)::regcollation::text), ', ' ORDER BY attnum)
                 FROM pg_attribute JOIN pg_type t ON t.oid = atttypid WHERE attrelid = target AND attnum > 0), amname,
                (SELECT ' WITH (' || string_agg(format('%I = %L', option_name, option_value), ', ') || ')'
                 FROM pg_options_to_table(c.reloptions)))
  FROM pg_class c JOIN pg_am a ON a.oid = c.relam WHERE c.oid = target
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

CREATE OR REPLACE FUNCTION pgquorum_internal.unreachable_site() RETURNS integer
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  IF pgquorum_internal.has_branches() THEN
    RETURN NULL;
  END IF;
  RETURN (SELECT min(site_id) FROM system.replication_peers WHERE state <> 'streaming');
END
$$;

CREATE OR REPLACE FUNCTION pgquorum_internal.catalog_digest() RETURNS text
LANGUAGE sql VOLATILE SET search_path = pg_catalog, pg_temp SET jit = off AS $$
  SELECT sum(hashtextextended(line COLLATE "C", 0))::text
  FROM (SELECT c::text FROM pg_proc c WHERE oid >= 16384
        UNION ALL SELECT c::text FROM pg_type c WHERE oid >= 16384
        UNION ALL SELECT c::text FROM pg_rewrite c WHERE oid >= 16384
        UNION ALL SELECT c::text FROM pg_trigger c
        UNION ALL SELECT c::text FROM pg_description c
        UNION ALL SELECT c::text FROM pg_namespace c
        UNION ALL SELECT c::text FROM pg_language c
        UNION ALL SELECT c::text FROM pg_default_acl c
        UNION ALL SELECT c::text FROM pg_policy c
        UNION ALL SELECT c::text FROM pg_constraint c WHERE oid >= 16384
        -- pg_get_expr() would lock each table.
        UNION ALL SELECT concat_ws(' ', adrelid, adnum, regexp_replace(adbin, ':location -?[0-9]+', '', 'g')) FROM pg_attrdef
        UNION ALL SELECT concat(oid, relacl, reloptions, relowner, relrowsecurity, relforcerowsecurity) FROM pg_class WHERE oid >= 16384
        UNION ALL SELECT concat(attrelid, attname, attacl, attnotnull) FROM pg_attribute WHERE attrelid >= 16384 OR attacl IS NOT NULL) c(line)
$$;

REVOKE ALL ON FUNCTION pgquorum_internal.unreachable_site(), pgquorum_internal.catalog_digest() FROM PUBLIC;

CREATE OR REPLACE FUNCTION pgquorum_internal.send_row_changes(target regclass, since bigint, sent bytea, in_use boolean) RETURNS bytea
LANGUAGE c VOLATILE STRICT PARALLEL UNSAFE AS '$libdir/pgquorum_replication', 'pgquorum_send_row_changes';

CREATE OR REPLACE FUNCTION pgquorum_internal.send_all_rows(target regclass) RETURNS void
LANGUAGE c VOLATILE STRICT PARALLEL UNSAFE AS '$libdir/pgquorum_replication', 'pgquorum_send_all_rows';

CREATE OR REPLACE FUNCTION pgquorum_internal.note_sent(target oid) RETURNS void
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  UPDATE pgquorum_internal.ddl_table
  SET sent_before = pgquorum_internal.next_command(), has_rows = true, sent_changes = '',
      sent_parts = CASE WHEN NOT pgquorum_internal.is_in_use(target) THEN pgquorum_internal.parts_now(target) END
  WHERE relation = target;
END
$$;

CREATE OR REPLACE FUNCTION pgquorum_internal.is_equal_everywhere(target regclass) RETURNS boolean
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  RETURN pgquorum_internal.all_equal(pgquorum_internal.run_everywhere(format('SELECT pgquorum_internal.table_digest(%L)', target)));
END
$$;

CREATE OR REPLACE FUNCTION pgquorum_internal.try_send_changes(d pgquorum_internal.ddl_table, in_use boolean) RETURNS boolean
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  sent bytea;
BEGIN
  IF NOT pgquorum_internal.all_sites_are_current() THEN
    RETURN false;
  END IF;
  sent := pgquorum_internal.send_row_changes(d.relation, d.sent_before, d.sent_changes, in_use);
  IF sent IS NULL THEN
    RAISE no_data_found;
  END IF;
  UPDATE pgquorum_internal.ddl_table
  SET sent_before = CASE WHEN in_use THEN sent_before ELSE pgquorum_internal.next_command() END, sent_changes = sent, has_rows = true,
      sent_parts = pgquorum_internal.parts_now(relation)
  WHERE relation = d.relation;
  RETURN true;
EXCEPTION WHEN unique_violation OR no_data_found THEN
  RETURN false;
END
$$;

CREATE OR REPLACE FUNCTION pgquorum_internal.try_send_all_rows(target regclass) RETURNS boolean
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  PERFORM pgquorum_internal.send_all_rows(target) WHERE pgquorum_internal.all_sites_are_current();
  RETURN FOUND;
EXCEPTION WHEN unique_violation THEN
  RETURN false;
END
$$;

CREATE OR REPLACE FUNCTION pgquorum_internal.replace_all_rows(target regclass) RETURNS void
LANGUAGE sql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
  SELECT pgquorum_internal.run_in_branches(format('SELECT pgquorum_internal.reset_table(%L, false)', target));
  SELECT pgquorum_internal.send_rows(target, NULL);
$$;

CREATE OR REPLACE FUNCTION pgquorum_internal.send_table(target regclass, may_be_equal boolean) RETURNS void
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  equal boolean := may_be_equal;
BEGIN
  PERFORM pgquorum_internal.reset_table(target::text, true);
  IF may_be_equal AND pgquorum_internal.has_branches() THEN
    equal := pgquorum_internal.is_equal_everywhere(target);
  END IF;
  IF NOT equal THEN
    equal := pgquorum_internal.try_send_all_rows(target);
  END IF;
  IF equal THEN
    PERFORM pgquorum_internal.run_in_branches(format('SELECT pgquorum_internal.reset_table(%L, true)', target));
  ELSE
    PERFORM pgquorum_internal.replace_all_rows(target);
  END IF;
  PERFORM pgquorum_internal.note_sent(target);
END
$$;

CREATE OR REPLACE FUNCTION pgquorum_internal.send_changed_rows(d pgquorum_internal.ddl_table, in_use boolean) RETURNS boolean
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  IF NOT pgquorum_internal.try_send_changes(d, in_use) THEN
    IF in_use OR d.sent_changes <> '' THEN
      RETURN false;
    ELSIF NOT pgquorum_internal.send_rows(d.relation, d.sent_before) THEN
      RETURN false;
    END IF;
    PERFORM pgquorum_internal.note_sent(d.relation);
  END IF;
  PERFORM pgquorum_internal.run_everywhere(format('SELECT pgquorum_internal.forget_displaced(%L)', d.relation::regclass))
  WHERE EXISTS (SELECT FROM pgquorum_internal.displaced_row WHERE relation = d.relation);
  RETURN true;
END
$$;

CREATE OR REPLACE FUNCTION pgquorum_internal.send_pending_rows(at_commit boolean) RETURNS void
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  t record;
  in_use boolean;
BEGIN
  FOR t IN SELECT d AS state, d.relation,
                  d.sent_parts IS NULL OR bool_or(coalesce((d.sent_parts -> p.part::text ->> 0)::oid, 0) <> p.file) IS TRUE AS replaced
           FROM pgquorum_internal.ddl_table d LEFT JOIN pgquorum_internal.part_states() p USING (relation) GROUP BY d.relation, d.*
           HAVING d.sent_parts IS DISTINCT FROM coalesce(jsonb_object_agg(p.part, jsonb_build_array(p.file, p.writes)) FILTER (WHERE p.part > 0), '{}')
               OR NOT current_setting('track_counts')::boolean LOOP
    CONTINUE WHEN NOT EXISTS (SELECT FROM pgquorum_internal.replicated_table WHERE relation = t.relation);  -- dropped or attached
    in_use := NOT at_commit AND pgquorum_internal.is_in_use(t.relation);
    PERFORM pgquorum_internal.require_no_dead_letters(t.relation::regclass::text);
    IF NOT t.replaced THEN
      CONTINUE WHEN pgquorum_internal.send_changed_rows(t.state, in_use);
    END IF;
    IF NOT in_use THEN
      PERFORM pgquorum_internal.send_table(t.relation, false);
    ELSE
      IF NOT pgquorum_internal.try_send_all_rows(t.relation) THEN
        PERFORM pgquorum_internal.replace_all_rows(t.relation);
      END IF;
      PERFORM pgquorum_internal.note_sent(t.relation);
    END IF;
  END LOOP;
END
$$;

CREATE OR REPLACE FUNCTION pgquorum_internal.note_enrolled(target regclass, was_partition boolean, begun jsonb) RETURNS void
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  IF NOT was_partition AND NOT pgquorum_internal.is_new_relation(target) AND NOT pgquorum_internal.is_equal_everywhere(target)
     AND NOT pgquorum_internal.send_rows_made_logged(target) THEN
    RAISE EXCEPTION 'table "%" would become replicated, but has different rows at the sites', target USING ERRCODE = '55000',
      HINT = 'Empty it at all sites but one, and add it there with system.add_replicated_table() first.';
  END IF;
  -- While its former parent was in use, the rows of a detached partition may not have been reset.
  INSERT INTO pgquorum_internal.ddl_table (relation, sent_before, sent_parts)
  VALUES (target, pgquorum_internal.next_command(),
          CASE WHEN NOT (was_partition AND (begun ->> 'in_use')::boolean) THEN pgquorum_internal.parts_now(target) END)
  ON CONFLICT (relation) DO UPDATE SET sent_before = EXCLUDED.sent_before, sent_parts = EXCLUDED.sent_parts, sent_changes = '';
END
$$;

REVOKE ALL ON FUNCTION pgquorum_internal.send_rows(regclass, bigint), pgquorum_internal.note_sent(oid),
  pgquorum_internal.send_table(regclass, boolean), pgquorum_internal.send_pending_rows(boolean),
  pgquorum_internal.note_enrolled(regclass, boolean, jsonb), pgquorum_internal.send_row_changes(regclass, bigint, bytea, boolean),
  pgquorum_internal.send_all_rows(regclass), pgquorum_internal.try_send_changes(pgquorum_internal.ddl_table, boolean),
  pgquorum_internal.try_send_all_rows(regclass), pgquorum_internal.send_changed_rows(pgquorum_internal.ddl_table, boolean),
  pgquorum_internal.is_equal_everywhere(regclass), pgquorum_internal.replace_all_rows(regclass) FROM PUBLIC;

CREATE TABLE pgquorum_internal.updated_value (reference bigint NOT NULL);

CREATE INDEX updated_value_reference ON pgquorum_internal.updated_value (reference);

ALTER TABLE pgquorum_internal.updated_value REPLICA IDENTITY FULL;

COMMENT ON TABLE pgquorum_internal.updated_value IS
  'hashes of referenced values that updates have taken away; an entry stays until all concurrent writes have arrived';

CREATE TABLE pgquorum_internal.restricted_reference (
  relation oid,
  key bytea,
  value bigint,                              
  confirmed integer[] NOT NULL DEFAULT '{}', 
  PRIMARY KEY (relation, key, value)
);

COMMENT ON TABLE pgquorum_internal.restricted_reference IS
  'references whose parents were not deleted but updated; an entry stays only while its row is displaced or adjusted';

CREATE OR REPLACE FUNCTION pgquorum_internal.is_contested(target oid, row_key bytea) RETURNS boolean
LANGUAGE sql STABLE SET search_path = pg_catalog, pg_temp AS $$
  SELECT EXISTS (SELECT FROM pgquorum_internal.displaced_row WHERE relation = target AND key = row_key)
         OR EXISTS (SELECT FROM pgquorum_internal.adjusted_row WHERE relation = target AND key = row_key)
$$;

CREATE OR REPLACE FUNCTION pgquorum_internal.take_restrictions(name text, keys bytea[], hashes bigint[]) RETURNS boolean
LANGUAGE plpgsql VOLATILE SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET lock_timeout = '500ms' AS $$
DECLARE
  target regclass := pgquorum_internal.check_site_access(to_regclass(name));
  taken bigint;
BEGIN
  WITH wanted AS (SELECT target, key, hash FROM unnest(keys, hashes) r(key, hash) WHERE pgquorum_internal.is_contested(target, key)),
       added AS (INSERT INTO pgquorum_internal.restricted_reference TABLE wanted ON CONFLICT DO NOTHING)
  SELECT count(*) INTO taken FROM wanted;
  RETURN taken = cardinality(keys);
END
$$;

CREATE OR REPLACE FUNCTION pgquorum_internal.share_restrictions(site integer, again boolean) RETURNS void
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp SET quote_all_identifiers = on AS $$
DECLARE
  peer text := (SELECT conninfo FROM pgquorum_internal.replication_site WHERE site_id = site AND NOT is_outdated);
  taken tid[] := '{}';
  t record;
BEGIN
  FOR t IN SELECT relation::regclass AS name, array_agg(key) AS keys, array_agg(value) AS hashes, array_agg(ctid) AS places
           FROM pgquorum_internal.restricted_reference
           WHERE peer IS NOT NULL AND (again OR site <> ALL (confirmed)) AND pgquorum_internal.is_contested(relation, key) GROUP BY 1 LOOP
    IF pgquorum_internal.ask_site(peer, format('SELECT pgquorum_internal.take_restrictions(%L, %L, %L)', t.name, t.keys, t.hashes)) THEN
      taken := taken || t.places;
    END IF;
  END LOOP;
  UPDATE pgquorum_internal.restricted_reference SET confirmed = confirmed || site WHERE ctid = ANY (ARRAY(
    SELECT ctid FROM pgquorum_internal.restricted_reference WHERE ctid = ANY (taken) AND site <> ALL (confirmed) FOR UPDATE SKIP LOCKED));
  DELETE FROM pgquorum_internal.restricted_reference WHERE ctid = ANY (ARRAY(
    SELECT ctid FROM pgquorum_internal.restricted_reference WHERE NOT pgquorum_internal.is_contested(relation, key) FOR UPDATE SKIP LOCKED));
END
$$;

REVOKE ALL ON FUNCTION pgquorum_internal.is_contested(oid, bytea), pgquorum_internal.take_restrictions(text, bytea[], bigint[]),
  pgquorum_internal.share_restrictions(integer, boolean) FROM PUBLIC;

GRANT EXECUTE ON FUNCTION pgquorum_internal.take_restrictions(text, bytea[], bigint[]) TO pgquorum_site;

CREATE OR REPLACE FUNCTION pgquorum_internal.catalog_version() RETURNS text
LANGUAGE sql STABLE SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET jit = off AS $$
  SELECT count(*)::text || ' ' || sum(hashtext(xmin::text))::text
  FROM (SELECT xmin FROM pg_class UNION ALL SELECT xmin FROM pg_attribute UNION ALL SELECT xmin FROM pg_depend
        UNION ALL SELECT xmin FROM pg_namespace UNION ALL SELECT xmin FROM pg_constraint UNION ALL SELECT xmin FROM pg_index
        UNION ALL SELECT xmin FROM pg_trigger UNION ALL SELECT xmin FROM pg_rewrite UNION ALL SELECT xmin FROM pg_policy
        UNION ALL SELECT xmin FROM pg_proc UNION ALL SELECT xmin FROM pg_type UNION ALL SELECT xmin FROM pg_enum
        UNION ALL SELECT xmin FROM pg_default_acl UNION ALL SELECT xmin FROM pg_extension UNION ALL SELECT xmin FROM pg_sequence
        UNION ALL SELECT xmin FROM pg_operator UNION ALL SELECT xmin FROM pg_collation UNION ALL SELECT xmin FROM pg_statistic_ext
        UNION ALL SELECT xmin FROM pg_opclass UNION ALL SELECT xmin FROM pg_opfamily UNION ALL SELECT xmin FROM pg_conversion
        UNION ALL SELECT xmin FROM pg_ts_config UNION ALL SELECT xmin FROM pg_ts_dict UNION ALL SELECT xmin FROM pg_authid
        UNION ALL SELECT xmin FROM pgquorum_internal.replicated_schema UNION ALL SELECT xmin FROM pgquorum_internal.replicated_table
        UNION ALL SELECT xmin FROM pgquorum_internal.comparison_obstacle) c  -- only a new result removes it
$$;

CREATE OR REPLACE FUNCTION pgquorum_internal.schema_state() RETURNS jsonb
LANGUAGE plpgsql VOLATILE SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  PERFORM pg_stat_clear_snapshot();
  IF NOT EXISTS (SELECT FROM pgquorum_internal.replication_group)
     OR EXISTS (SELECT FROM pg_locks JOIN pg_database d ON d.oid = database AND datname = current_database()
                WHERE relation = 'pgquorum_internal.ddl_history'::regclass AND mode = 'RowExclusiveLock')
     OR EXISTS (SELECT FROM pg_stat_activity WHERE datname = current_database() AND pid <> pg_backend_pid() AND state <> 'idle'
                AND query ~* '\mindex\M.*\mconcurrently\M|\m(add|remove)_replicated_') THEN
    RETURN NULL;
  END IF;
  RETURN jsonb_build_object('history', (SELECT count(*) FROM pgquorum_internal.ddl_history),
                            'major', current_setting('server_version_num')::integer / 10000, 'superuser', pg_get_userbyid(10));
END
$$;

CREATE OR REPLACE FUNCTION pgquorum_internal.schema_digest(superusers text[], with_source boolean, in_detail boolean) RETURNS text
LANGUAGE plpgsql VOLATILE SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET lock_timeout = '50ms' AS $$
DECLARE
  digest text;
BEGIN
  SELECT CASE WHEN in_detail THEN coalesce(json_agg(o) FILTER (WHERE in_detail), '[]')::text
              ELSE coalesce(sum(hashtextextended(name || hash COLLATE "C", 0)), 0)::text END
  INTO digest FROM pgquorum_internal.schema_objects(superusers, with_source) o;
  RAISE no_data_found;  -- releases the locks that printing definitions takes
EXCEPTION WHEN no_data_found OR lock_not_available OR undefined_table OR internal_error THEN  -- the last two: it was dropped meanwhile
  RETURN digest;
END
$$;

CREATE OR REPLACE FUNCTION pgquorum_internal.schema_differences(details text[]) RETURNS jsonb
LANGUAGE sql STABLE SET search_path = pg_catalog, pg_temp SET jit = off AS $$
  WITH versions AS (
    SELECT name, min(table_name) AS table_name, array_agg(site ORDER BY site) AS sites
    FROM unnest(pgquorum_internal.all_sites(), details) s(site, objects), json_to_recordset(objects::json) o(name text, table_name text, hash text)
    GROUP BY name, hash),
  differing AS (
    SELECT name, min(table_name) AS table_name, string_agg(array_to_string(sites, ', '), ' versus ' ORDER BY sites) AS sites,
           count(*) = 1 AS is_missing
    FROM versions WHERE cardinality(sites) < cardinality(details) GROUP BY name)
  SELECT coalesce(jsonb_agg(jsonb_build_object('table_name', table_name, 'message',
           format(CASE WHEN is_missing THEN '%s is only at site %s' ELSE '%s differs: site %s' END, name, sites))), '[]')
  FROM (SELECT * FROM differing d  -- a missing table stands for its parts
        WHERE name !~ '^table (column|constraint) |^(index|trigger|rule|policy) '
           OR table_name NOT IN (SELECT table_name FROM differing WHERE is_missing AND name ~ '^table (?!column |constraint )')
        ORDER BY name LIMIT 100) d
$$;

CREATE OR REPLACE FUNCTION pgquorum_internal.note_schema_comparison(versions text[], result jsonb) RETURNS void
LANGUAGE plpgsql VOLATILE SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET lock_timeout = '1s' AS $$
BEGIN
  INSERT INTO pgquorum_internal.schema_comparison (catalog_versions, differences) VALUES (versions, result)
  ON CONFLICT (only_one) DO UPDATE SET catalog_versions = versions, differences = result;
  DELETE FROM pgquorum_internal.comparison_obstacle;
EXCEPTION WHEN lock_not_available THEN
  RETURN;  -- another comparison is leaving its result
END
$$;

CREATE OR REPLACE FUNCTION pgquorum_internal.note_comparison_obstacle(obstacle text) RETURNS void
LANGUAGE plpgsql VOLATILE SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET lock_timeout = '1s' AS $$
BEGIN
  INSERT INTO pgquorum_internal.comparison_obstacle (reason) VALUES (obstacle) ON CONFLICT (only_one) DO UPDATE SET reason = obstacle;
EXCEPTION WHEN lock_not_available THEN
  RETURN;
END
$$;

CREATE OR REPLACE FUNCTION pgquorum_internal.report_comparison_obstacle(obstacle text) RETURNS void
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  site text;
BEGIN
  FOR site IN SELECT conninfo FROM pgquorum_internal.replication_site LOOP
    BEGIN
      PERFORM pgquorum_internal.ask_site(site, format('SELECT pgquorum_internal.note_comparison_obstacle(%L)', obstacle));
    EXCEPTION WHEN OTHERS THEN
      NULL;  -- that site may be the obstacle
    END;
  END LOOP;
  PERFORM pgquorum_internal.note_comparison_obstacle(obstacle);
END
$$;

CREATE OR REPLACE FUNCTION pgquorum_internal.try_compare_schemas(if_changed boolean) RETURNS text
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  states jsonb[];
  versions text[];
  digest text;
  answers text[];
  result jsonb := '[]';
BEGIN
  IF NOT pgquorum_internal.all_sites_are_current() THEN
    RETURN 'a site has an older release; run ALTER EXTENSION pgquorum UPDATE at every site';
  END IF;
  states := pgquorum_internal.ask_all_sites('SELECT pgquorum_internal.schema_state()');
  versions := pgquorum_internal.ask_all_sites('SELECT pgquorum_internal.catalog_version()');
  IF array_position(states, NULL) > 0 THEN
    RETURN format('a schema change, a concurrent index build, or a call that adds or removes tables is running at site %s',
                  (pgquorum_internal.all_sites())[array_position(states, NULL)]);
  ELSIF if_changed AND versions = (SELECT catalog_versions FROM pgquorum_internal.schema_comparison) THEN
    RETURN NULL;
  END IF;
  SELECT format('SELECT pgquorum_internal.schema_digest(%L, %L, ', array_agg(s ->> 'superuser'), count(DISTINCT s ->> 'major') = 1)
  INTO digest FROM unnest(states) s;
  answers := pgquorum_internal.ask_all_sites(digest || 'false)');
  IF array_position(answers, NULL) IS NULL AND NOT pgquorum_internal.all_equal(answers) THEN
    answers := pgquorum_internal.ask_all_sites(digest || 'true)');
    result := pgquorum_internal.schema_differences(answers);
  END IF;
  IF array_position(answers, NULL) > 0 THEN
    RETURN format('a table is locked against readers at site %s', (pgquorum_internal.all_sites())[array_position(answers, NULL)]);
  ELSIF states <> pgquorum_internal.ask_all_sites('SELECT pgquorum_internal.schema_state()')::jsonb[] THEN
    RETURN 'the schema was changed during the comparison';
  END IF;
  PERFORM pgquorum_internal.ask_all_sites(format('SELECT pgquorum_internal.note_schema_comparison(%L, %L)', versions, result));
  RETURN NULL;
END
$$;

CREATE OR REPLACE FUNCTION pgquorum_internal.compare_schemas(if_changed boolean) RETURNS boolean
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  obstacle text;
BEGIN
  IF pgquorum_internal.has_branches() THEN
    RETURN false;  -- this transaction changes the schema
  END IF;
  obstacle := pgquorum_internal.try_compare_schemas(if_changed);
  PERFORM pgquorum_internal.report_comparison_obstacle(obstacle) WHERE obstacle IS NOT NULL;
  RETURN obstacle IS NULL;
END
$$;

REVOKE ALL ON FUNCTION pgquorum_internal.note_comparison_obstacle(text), pgquorum_internal.report_comparison_obstacle(text),
  pgquorum_internal.try_compare_schemas(boolean), pgquorum_internal.catalog_version(), pgquorum_internal.schema_state(),
  pgquorum_internal.schema_digest(text[], boolean, boolean), pgquorum_internal.schema_differences(text[]),
  pgquorum_internal.note_schema_comparison(text[], jsonb), pgquorum_internal.compare_schemas(boolean) FROM PUBLIC;

GRANT EXECUTE ON FUNCTION pgquorum_internal.catalog_version(), pgquorum_internal.schema_state(), pgquorum_internal.note_comparison_obstacle(text),
  pgquorum_internal.schema_digest(text[], boolean, boolean), pgquorum_internal.note_schema_comparison(text[], jsonb) TO pgquorum_site;

CREATE OR REPLACE FUNCTION pgquorum_internal.version_clause(member text, extension text) RETURNS text
LANGUAGE sql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
  SELECT coalesce(min(' VERSION ' || quote_literal(version)), '') FROM pg_available_extension_versions
  WHERE name = extension
    AND version = (SELECT pgquorum_internal.ask_site(member, format('SELECT min(extversion) FROM pg_extension WHERE extname = %L', extension)))
$$;

CREATE OR REPLACE FUNCTION pgquorum_internal.copy_schema(member text) RETURNS void
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp SET pgquorum.replicate_ddl = off SET session_replication_role = replica
SET check_function_bodies = off SET default_table_access_method = heap SET default_tablespace = '' SET standard_conforming_strings = on
SET xmloption = content SET array_nulls = on SET transform_null_equals = off SET lc_monetary = 'C' AS $$
DECLARE
  name CONSTANT text := '(?:"(?:[^"]|"")*"|[^\s."]+)';
  statement text;
  owner name := current_user;
  parent text;
  loans text[];
  grants text[] := '{}';
  has_foreign_keys boolean := false;
BEGIN
  PERFORM pgquorum_internal.create_missing_roles(member);
  loans := ARRAY(SELECT pgquorum_internal.lend_privileges(false));
  FOR statement IN SELECT pgquorum_internal.dump_schema(member, pgquorum_internal.unreadable_tables(member)) LOOP
    IF statement ~ '^(RE)?SET SESSION AUTHORIZATION' THEN
      -- The other server's first superuser may have another name.
      owner := coalesce((SELECT rolname FROM pg_roles WHERE rolname = replace(substring(statement FROM '''(.*)''$'), '''''', '''')), current_user);
    ELSIF statement ~ '^SET default_table_access_method ' THEN
      EXECUTE 'SET LOCAL' || substr(statement, 4);
    ELSIF statement ~ format('^(SET |SELECT |CREATE TRIGGER zz_pgquorum_|ALTER TABLE (ONLY )?%1$s\.%1$s [A-Z ]+ TRIGGER zz_pgquorum_)', name) THEN
      CONTINUE;
    ELSIF statement ~ '^(GRANT|REVOKE|ALTER DEFAULT PRIVILEGES) ' THEN
      grants := grants || statement;
    ELSIF statement ~ '^CREATE SCHEMA ' THEN
      -- It may hold an extension that is installed here already.
      EXECUTE format('CREATE SCHEMA IF NOT EXISTS %1$s; ALTER SCHEMA %1$s OWNER TO %2$I', substr(statement, 15), owner);
      loans := loans || ARRAY(SELECT pgquorum_internal.lend_privileges(false));
    ELSIF statement ~ '^(ALTER SCHEMA|COMMENT ON) ' THEN
      EXECUTE statement;
    ELSIF statement ~ '^CREATE EXTENSION IF NOT EXISTS ' THEN
      PERFORM pgquorum_internal.run_dumped(owner, statement || pgquorum_internal.version_clause(member, (parse_ident(substr(statement, 32), false))[1]));
    ELSE
      -- These come after all tables.
      IF NOT has_foreign_keys AND statement ~ format('^ALTER TABLE (ONLY )?%1$s\.%1$s\s+ADD CONSTRAINT %1$s FOREIGN KEY ', name) THEN
        has_foreign_keys := true;
        loans := loans || ARRAY(SELECT pgquorum_internal.lend_privileges(true));
      END IF;
      parent := substring(statement FROM format('^ALTER (?:TABLE ONLY|INDEX) (%1$s\.%1$s) ATTACH PARTITION ', name));
      PERFORM pgquorum_internal.run_dumped(coalesce((SELECT pg_get_userbyid(relowner) FROM pg_class WHERE oid = parent::regclass), owner), statement);
    END IF;
  END LOOP;
  FOREACH statement IN ARRAY loans || grants LOOP
    EXECUTE statement;
  END LOOP;
END
$$;

REVOKE ALL ON FUNCTION pgquorum_internal.dump_schema(text, text[]), pgquorum_internal.application_schemas(),
  pgquorum_internal.require_empty_database(), pgquorum_internal.create_missing_roles(text), pgquorum_internal.unreadable_tables(text),
  pgquorum_internal.run_with_default_path(name, text), pgquorum_internal.run_dumped(name, text),
  pgquorum_internal.lend_privileges(boolean), pgquorum_internal.version_clause(text, text), pgquorum_internal.copy_schema(text) FROM PUBLIC;

CREATE TYPE pgquorum_internal.described_object AS (
  catalog regclass, object oid, part integer,
  relation oid,     
  definition text,  
  source text,      
  owner oid, privileges aclitem[]
);

CREATE OR REPLACE FUNCTION pgquorum_internal.shared_relations(OUT relation oid, OUT whole boolean) RETURNS SETOF record
LANGUAGE sql STABLE SET search_path = pg_catalog, pg_temp AS $$
  WITH schemas AS (SELECT n.oid FROM pgquorum_internal.replicated_schema JOIN pg_namespace n ON nspname = schema_name),
  tables AS (
    SELECT c.oid, root.relnamespace IN (TABLE schemas) AS whole, c.relispartition
    FROM pg_class c JOIN pg_class root ON root.oid = CASE WHEN c.relispartition THEN pg_partition_root(c.oid) ELSE c.oid END
    WHERE c.relkind IN ('r', 'p') AND (root.oid IN (SELECT relation FROM pgquorum_internal.replicated_table)
                                       OR root.oid IN (SELECT relation FROM pgquorum_internal.unlogged_table)))
  SELECT oid, whole FROM (SELECT oid, whole FROM tables WHERE whole OR NOT relispartition
                          UNION ALL
                          SELECT oid, true FROM pg_class WHERE relkind IN ('v', 'm', 'f', 'c', 'S') AND relnamespace IN (TABLE schemas)) r
  WHERE NOT EXISTS (SELECT FROM pg_depend d  -- an extension's, or the sequence of a local table
                    WHERE d.classid = 'pg_class'::regclass AND d.objid = r.oid
                      AND (d.deptype = 'e' OR d.deptype IN ('a', 'i') AND d.refobjsubid > 0 AND d.refobjid NOT IN (SELECT oid FROM tables)))
$$;

CREATE OR REPLACE FUNCTION pgquorum_internal.describe_relations() RETURNS SETOF pgquorum_internal.described_object
LANGUAGE sql STABLE SET search_path = pg_catalog, pg_temp AS $$
  WITH shared AS MATERIALIZED (SELECT c.*, whole FROM pgquorum_internal.shared_relations() JOIN pg_class c ON c.oid = relation)
  SELECT 'pg_class'::regclass, c.oid, 0, c.oid,
         concat_ws(' ', ARRAY(SELECT inhparent::regclass FROM pg_inherits WHERE inhrelid = c.oid ORDER BY inhseqno), c.reloftype::regtype,
                   CASE WHEN whole THEN concat_ws(' ', relkind, relpersistence, relrowsecurity, relforcerowsecurity,
                     ARRAY(SELECT unnest(reloptions) COLLATE "C" ORDER BY 1), (SELECT seqtypid::regtype FROM pg_sequence WHERE seqrelid = c.oid),
                     (SELECT true FROM pg_trigger WHERE tgrelid = c.oid AND tgisinternal AND tgenabled = 'D' LIMIT 1)) END),
         CASE WHEN whole THEN concat_ws(' ', pg_get_expr(relpartbound, c.oid), CASE WHEN relkind = 'p' THEN pg_get_partkeydef(c.oid) END,
                                        CASE WHEN relkind IN ('v', 'm') THEN pg_get_viewdef(c.oid) END) END,
         CASE WHEN whole THEN relowner END, CASE WHEN whole THEN relacl END
  FROM shared c
  UNION ALL
  SELECT 'pg_class'::regclass, c.oid, a.attnum, c.oid,
         concat_ws(' ', format_type(atttypid, atttypmod), attcollation::regcollation, attnotnull, attidentity, attgenerated, atthasdef),
         pg_get_expr(adbin, adrelid), CASE WHEN whole THEN relowner END, CASE WHEN whole THEN attacl END
  FROM shared c JOIN pg_attribute a ON attrelid = c.oid LEFT JOIN pg_attrdef ON (adrelid, adnum) = (attrelid, attnum)
  WHERE attnum > 0 AND NOT attisdropped AND relkind IN ('r', 'p', 'f', 'c')
  UNION ALL
  SELECT 'pg_constraint'::regclass, k.oid, 0, c.oid, concat_ws(' ', contype, condeferrable, condeferred, convalidated),
         pg_get_constraintdef(k.oid), NULL, NULL
  FROM shared c JOIN pg_constraint k ON conrelid = c.oid WHERE contype NOT IN ('n', 't') AND conparentid = 0
  UNION ALL
  SELECT 'pg_class'::regclass, indexrelid, 0, c.oid, concat_ws(' ', c.oid::regclass, indisunique, indnkeyatts),
         regexp_replace(pg_get_indexdef(indexrelid), CASE WHEN whole THEN '^.*? USING ' ELSE '^.*? USING | WITH \([^)]*\)' END, '', 'g'), NULL, NULL
  FROM shared c JOIN pg_index ON indrelid = c.oid WHERE indisvalid AND (whole OR indisunique)
  UNION ALL
  SELECT 'pg_trigger'::regclass, t.oid, 0, c.oid, concat_ws(' ', tgenabled, tgtype, tgfoid::regproc), pg_get_triggerdef(t.oid), NULL, NULL
  FROM shared c JOIN pg_trigger t ON tgrelid = c.oid WHERE whole AND NOT tgisinternal AND tgname !~ '^zz_pgquorum_'
  UNION ALL
  SELECT 'pg_rewrite'::regclass, r.oid, 0, c.oid, concat_ws(' ', ev_enabled, ev_type, is_instead), pg_get_ruledef(r.oid), NULL, NULL
  FROM shared c JOIN pg_rewrite r ON ev_class = c.oid WHERE whole AND rulename <> '_RETURN'
  UNION ALL
  SELECT 'pg_policy'::regclass, p.oid, 0, c.oid, concat_ws(' ', polcmd, polpermissive, ARRAY(SELECT unnest(polroles)::regrole::text COLLATE "C" ORDER BY 1)),
         concat(pg_get_expr(polqual, c.oid), ' CHECK ', pg_get_expr(polwithcheck, c.oid)), NULL, NULL
  FROM shared c JOIN pg_policy p ON polrelid = c.oid WHERE whole
$$;

CREATE OR REPLACE FUNCTION pgquorum_internal.temporary_objects(OUT catalog oid, OUT object oid) RETURNS SETOF record
LANGUAGE sql STABLE SET search_path = pg_catalog, pg_temp SET jit = off AS $$
  WITH RECURSIVE dependent(catalog, object) AS (
    SELECT tableoid, oid FROM pg_namespace WHERE nspname ~ '^pg_temp_'
    UNION SELECT d.* FROM dependent,
      LATERAL (SELECT classid, objid FROM pg_depend WHERE refclassid = catalog AND refobjid = object AND objsubid = 0 OFFSET 0) d)
  TABLE dependent
$$;

CREATE OR REPLACE FUNCTION pgquorum_internal.describe_other_objects() RETURNS SETOF pgquorum_internal.described_object
LANGUAGE sql STABLE SET search_path = pg_catalog, pg_temp AS $$
  WITH schemas AS (SELECT n.* FROM pgquorum_internal.replicated_schema JOIN pg_namespace n ON nspname = schema_name),
  members AS MATERIALIZED (
    SELECT classid::regclass AS catalog, objid AS object
    FROM pg_depend d WHERE refclassid = 'pg_namespace'::regclass AND refobjid IN (SELECT oid FROM schemas)
      AND classid <> ALL ('{pg_class, pg_default_acl, pg_publication_namespace}'::regclass[])
      AND NOT EXISTS (SELECT FROM pg_depend e WHERE (e.classid, e.objid) = (d.classid, d.objid) AND e.deptype IN ('e', 'i'))
      AND (classid, objid) NOT IN (SELECT tableoid, oid FROM pg_extension WHERE extname = 'pgquorum'
                                   UNION ALL SELECT * FROM pgquorum_internal.temporary_objects()
                                   UNION ALL SELECT tableoid, oid FROM pg_statistic_ext
                                   WHERE stxrelid NOT IN (SELECT relation FROM pgquorum_internal.shared_relations() WHERE whole)))
  SELECT 'pg_namespace'::regclass, oid, 0, NULL::oid, '', NULL::text, nspowner, nspacl FROM schemas
  UNION ALL
  SELECT catalog, object, 0, NULL, '', (SELECT extversion FROM pg_extension WHERE (tableoid, oid) = (catalog, object)), NULL, NULL
  FROM members WHERE catalog <> ALL ('{pg_proc, pg_type}'::regclass[])
  UNION ALL
  SELECT catalog, object, 0, NULL,
         concat_ws(' ', prokind, prorettype::regtype, proretset, provolatile, proisstrict, prosecdef, proparallel, proconfig, proargnames, prosrc),
         concat(pg_get_function_arguments(object), pg_get_function_sqlbody(object)), proowner, coalesce(proacl, acldefault('f', proowner))
  FROM members JOIN pg_proc p ON (p.tableoid, p.oid) = (catalog, object)
  UNION ALL
  SELECT 'pg_type'::regclass, t.oid, 0, NULL,
         concat_ws(' ', typtype, format_type(typbasetype, typtypmod), typnotnull,
                   ARRAY(SELECT enumlabel FROM pg_enum WHERE enumtypid = t.oid ORDER BY enumsortorder)),
         concat(pg_get_expr(typdefaultbin, 0), ARRAY(SELECT conname || pg_get_constraintdef(k.oid) FROM pg_constraint k
                                                     WHERE contypid = t.oid AND contype = 'c' ORDER BY conname)),
         CASE WHEN object IS NOT NULL THEN typowner END, CASE WHEN object IS NOT NULL THEN coalesce(typacl, acldefault('T', typowner)) END
  FROM pg_type t LEFT JOIN members ON (t.tableoid, t.oid) = (catalog, object)
  WHERE object IS NOT NULL OR typtype IN ('d', 'e')  -- a replicated table shares these, in whichever schema they are
    AND t.oid IN (SELECT atttypid FROM pgquorum_internal.replicated_table JOIN pg_attribute ON attrelid = relation)
  UNION ALL
  SELECT 'pg_default_acl'::regclass, oid, 0, NULL, '', NULL, defaclrole, defaclacl
  FROM pg_default_acl WHERE defaclnamespace IN (SELECT oid FROM schemas) OR defaclnamespace = 0 AND EXISTS (TABLE schemas)
$$;

CREATE OR REPLACE FUNCTION pgquorum_internal.comparable_source(source text) RETURNS text
LANGUAGE sql IMMUTABLE SET search_path = pg_catalog, pg_temp AS $$
  SELECT regexp_replace(regexp_replace(source, '''\{"([^'']|'''')*''::crdt\.', 'crdt.', 'g'),
    '(''[^'']*'')|::("[^"]*"|[\w.]+)+( varying| precision)?(\([\d,]+\))?( with(out)? time zone)?(\[\])*| AS ("[^"]*"|\w+)|[()\s]', '\1', 'g')
$$;

CREATE OR REPLACE FUNCTION pgquorum_internal.schema_objects(superusers text[], with_source boolean, OUT name text, OUT table_name text, OUT hash text)
RETURNS SETOF record LANGUAGE sql STABLE SET search_path = pg_catalog, pg_temp SET quote_all_identifiers = off SET timezone = 'UTC'
SET datestyle = 'ISO' SET intervalstyle = 'postgres' SET extra_float_digits = 3 SET bytea_output = 'hex' SET lc_monetary = 'C'
SET standard_conforming_strings = on SET jit = off AS $$
  WITH roles AS MATERIALIZED (SELECT oid, CASE WHEN rolname <> ALL (superusers) THEN rolname::text ELSE '' END AS name FROM pg_roles)
  -- Which names need quotes depends on the major version.
  SELECT replace(CASE WHEN i.type ~ 'table$' THEN 'table' ELSE replace(i.type, 'partitioned ', '') END || ' ' || i.identity, '"', ''),
         o.relation::regclass::text,
         encode(sha256(textsend(concat_ws(' ', replace(o.definition, '"', ''),
           CASE WHEN with_source THEN pgquorum_internal.comparable_source(o.source) END, owner.name,
           ARRAY(SELECT DISTINCT concat_ws(' ', coalesce(r.name, 'PUBLIC'), privilege_type, is_grantable) COLLATE "C"
                 FROM aclexplode(nullif(o.privileges, '{}')) a LEFT JOIN roles r ON r.oid = a.grantee
                 WHERE a.grantee <> o.owner AND (with_source OR privilege_type <> 'MAINTAIN') ORDER BY 1)))), 'base64')
  FROM (SELECT * FROM pgquorum_internal.describe_relations() UNION ALL SELECT * FROM pgquorum_internal.describe_other_objects()) o
       LEFT JOIN roles owner ON owner.oid = o.owner, pg_identify_object(o.catalog, o.object, o.part) i
$$;

REVOKE ALL ON FUNCTION pgquorum_internal.shared_relations(), pgquorum_internal.describe_relations(), pgquorum_internal.describe_other_objects(),
  pgquorum_internal.comparable_source(text), pgquorum_internal.schema_objects(text[], boolean), pgquorum_internal.temporary_objects() FROM PUBLIC;

CREATE OR REPLACE FUNCTION pgquorum_internal.nextval(regclass) RETURNS bigint
LANGUAGE c VOLATILE STRICT PARALLEL UNSAFE AS '$libdir/pgquorum_replication', 'pgquorum_nextval';

COMMENT ON FUNCTION pgquorum_internal.nextval(regclass) IS 'takes the place of pg_catalog.nextval() in plans';

CREATE OR REPLACE FUNCTION pgquorum_internal.next_identity(internal) RETURNS bigint
LANGUAGE c VOLATILE STRICT PARALLEL UNSAFE AS '$libdir/pgquorum_replication', 'pgquorum_next_identity';

COMMENT ON FUNCTION pgquorum_internal.next_identity(internal) IS 'takes the place of an identity column''s default in plans';

GRANT EXECUTE ON FUNCTION pgquorum_internal.nextval(regclass), pgquorum_internal.next_identity(internal) TO PUBLIC;

CREATE OR REPLACE FUNCTION pgquorum_internal.close_sequence_at_commit(seq regclass) RETURNS void
LANGUAGE c VOLATILE STRICT PARALLEL UNSAFE AS '$libdir/pgquorum_replication', 'pgquorum_close_sequence_at_commit';

CREATE OR REPLACE FUNCTION pgquorum_internal.draw_reserved(seq regclass, block bigint, below bigint) RETURNS bigint
LANGUAGE c VOLATILE STRICT PARALLEL UNSAFE AS '$libdir/pgquorum_replication', 'pgquorum_draw_reserved';

CREATE OR REPLACE FUNCTION pgquorum_internal.open_if_new(seq regclass) RETURNS boolean
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  layout pgquorum_internal.replicated_sequence := (SELECT r FROM pgquorum_internal.replicated_sequence r WHERE r.sequence = seq);
BEGIN
  IF layout IS NULL AND pgquorum_internal.is_new_relation(seq) THEN
    layout := pgquorum_internal.sequence_layout(seq, NULL);
    layout.is_open := true;
    layout.reserved_for := (SELECT site_id FROM pgquorum_internal.replication_group);
    INSERT INTO pgquorum_internal.replicated_sequence SELECT layout.*;
    PERFORM pgquorum_internal.close_sequence_at_commit(seq);
  END IF;
  RETURN layout.is_open IS TRUE;
END
$$;

CREATE OR REPLACE FUNCTION pgquorum_internal.sequence_is_at_rest(key text) RETURNS boolean
LANGUAGE plpgsql VOLATILE SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  seq regclass := pgquorum_internal.find_sequence(key);
  at_rest boolean := false;
BEGIN
  IF seq IS NOT NULL THEN
    EXECUTE format('SELECT NOT is_called OR log_cnt < 0 FROM %s', seq) INTO at_rest;
  END IF;
  RETURN at_rest;
END
$$;

CREATE OR REPLACE FUNCTION pgquorum_internal.continue_open_sequence(seq regclass, next numeric) RETURNS void
LANGUAGE sql VOLATILE SET search_path = pg_catalog, pg_temp
AS $$ SELECT setval(seq, least(next, seqmax)::bigint, next > seqmax) FROM pg_sequence WHERE seqrelid = seq $$;

CREATE OR REPLACE FUNCTION pgquorum_internal.open_sequence(key text) RETURNS numeric
LANGUAGE plpgsql VOLATILE SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET lock_timeout = '30s' AS $$
DECLARE
  seq regclass := pgquorum_internal.find_sequence(key);
  layout pgquorum_internal.replicated_sequence;
  unused numeric;
BEGIN
  IF seq IS NOT NULL THEN
    PERFORM pgquorum_internal.lock_sequence(pgquorum_internal.check_site_access(seq)), pgquorum_internal.close_sequence_at_commit(seq);
    UPDATE pgquorum_internal.replicated_sequence SET is_open = true WHERE sequence = seq RETURNING * INTO layout;
    unused := pgquorum_internal.first_unused(seq, layout.block);
    PERFORM pgquorum_internal.alter_sequence(seq, layout.own_increment, least(greatest(layout.own_start, seqmin), seqmax), seqmin)
    FROM pg_sequence WHERE seqrelid = seq;
    PERFORM pgquorum_internal.continue_open_sequence(seq, unused);
  END IF;
  RETURN unused;
END
$$;

CREATE OR REPLACE FUNCTION pgquorum_internal.closing_layout(opened pgquorum_internal.replicated_sequence) RETURNS pgquorum_internal.replicated_sequence
LANGUAGE plpgsql STABLE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  RETURN (SELECT ROW(seqrelid, seqincrement, seqstart, seqincrement, mod(opened.phase, seqincrement), NULL, NULL, false)
                 ::pgquorum_internal.replicated_sequence
          FROM pg_sequence WHERE seqrelid = opened.sequence);
END
$$;

CREATE OR REPLACE FUNCTION pgquorum_internal.close_sequences_as(closed jsonb) RETURNS void
LANGUAGE plpgsql VOLATILE SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  s record;
BEGIN
  FOR s IN SELECT pgquorum_internal.find_sequence(key) AS sequence, value FROM jsonb_each(closed) LOOP
    PERFORM pgquorum_internal.align_sequence(pgquorum_internal.sequence_layout(pgquorum_internal.check_site_access(s.sequence), s.value),
                                             (s.value ->> 'floor')::numeric)
    FROM pgquorum_internal.replicated_sequence r WHERE r.sequence = s.sequence AND r.is_open;
  END LOOP;
END
$$;

CREATE OR REPLACE FUNCTION pgquorum_internal.realign_interrupted_seeds() RETURNS void
LANGUAGE sql VOLATILE SET search_path = pg_catalog, pg_temp SET lock_timeout = '1s' AS $$
  SELECT count(pgquorum_internal.align_sequence(r, NULL))
  FROM pgquorum_internal.misaligned_sequences() m JOIN pgquorum_internal.replicated_sequence r ON r.sequence = m
       JOIN pgquorum_internal.replication_group g ON g.site_id = r.reserved_for
$$;

CREATE OR REPLACE FUNCTION pgquorum_internal.take_sequence(layout pgquorum_internal.replicated_sequence, always boolean) RETURNS void
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  seq regclass := layout.sequence;
  key text := pgquorum_internal.sequence_key(seq);
  at_rest boolean;
  has_departed boolean := EXISTS (SELECT FROM pgquorum_internal.departed_site);
  tables oid[] := ARRAY(SELECT r.relation FROM pgquorum_internal.sequence_columns(seq) c
                        JOIN pgquorum_internal.replicated_table r ON r.relation = c.relation);
  unused numeric;
BEGIN
  IF NOT pgquorum_internal.all_sites_are_current() THEN
    IF always THEN
      RAISE EXCEPTION 'sequence % cannot be altered while a site runs an earlier release', seq USING ERRCODE = '0A000',
        DETAIL = 'That site does not know which values are reserved.', HINT = 'Upgrade every site and run ALTER EXTENSION pgquorum UPDATE there.';
    END IF;
    RETURN;
  END IF;
  -- Only rows tell which values a departed site has used.
  at_rest := true = ALL (pgquorum_internal.run_everywhere(format('SELECT pgquorum_internal.sequence_is_at_rest(%L)', key))::boolean[])
             AND (tables <> '{}' OR NOT has_departed);
  IF at_rest OR always THEN
    -- Writers lock the table before the sequence.
    PERFORM pgquorum_internal.quiesce_tables('{}', tables);
    SELECT max(u::numeric) INTO unused
    FROM unnest(pgquorum_internal.run_everywhere(format('SELECT pgquorum_internal.open_sequence(%L)', key))) u;
    PERFORM pgquorum_internal.continue_open_sequence(seq, greatest(unused, (
      SELECT max(pgquorum_internal.highest_value(c.relation, c.column_name))::numeric + layout.block
      FROM pgquorum_internal.sequence_columns(seq) c WHERE has_departed AND c.relation = ANY (tables))));
    UPDATE pgquorum_internal.replicated_sequence
    SET reserved_for = (SELECT site_id FROM pgquorum_internal.replication_group WHERE at_rest) WHERE sequence = seq;
  END IF;
END
$$;

CREATE OR REPLACE FUNCTION pgquorum_internal.seed_value(seq regclass) RETURNS bigint
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  layout pgquorum_internal.replicated_sequence := pgquorum_internal.current_layout(seq);
  seed bigint := (SELECT pgquorum_internal.draw_reserved(seq, layout.block, layout.reserved_below)
                  FROM pgquorum_internal.replication_group WHERE site_id = layout.reserved_for);
BEGIN
  IF seed IS NULL AND layout.sequence IS NOT NULL AND pgquorum_internal.has_changed_schema() THEN
    PERFORM pgquorum_internal.take_sequence(layout, false);
  END IF;
  RETURN seed;
END
$$;

CREATE OR REPLACE FUNCTION pgquorum_internal.before_alter_sequence(seq regclass) RETURNS void
LANGUAGE sql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
  SELECT pgquorum_internal.take_sequence(r, true) FROM pgquorum_internal.replicated_sequence r
  WHERE r.sequence = seq AND r.reserved_below IS NOT NULL AND NOT r.is_open AND pgquorum_internal.has_changed_schema()
$$;

CREATE OR REPLACE FUNCTION pgquorum_internal.before_alter_identity(target regclass, altered name) RETURNS void
LANGUAGE sql VOLATILE SET search_path = pg_catalog, pg_temp
AS $$ SELECT pgquorum_internal.before_alter_sequence(sequence) FROM pgquorum_internal.sequences_of(target) WHERE column_name = altered $$;

CREATE OR REPLACE FUNCTION pgquorum_internal.after_like(source regclass, target regclass) RETURNS void
LANGUAGE sql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
  SELECT count(pgquorum_internal.alter_sequence(pg_get_serial_sequence(target::text, a.attname)::regclass, r.own_increment, start, start))
  FROM pg_attribute a JOIN pgquorum_internal.sequences_of(source) s ON s.column_name = a.attname
       JOIN pgquorum_internal.replicated_sequence r ON r.sequence = s.sequence JOIN pg_sequence q ON q.seqrelid = r.sequence,
       least(greatest(r.own_start, q.seqmin), q.seqmax) start
  WHERE a.attrelid = target AND a.attidentity <> '' AND NOT r.is_open AND pgquorum_internal.is_new_relation(target)
$$;

CREATE OR REPLACE FUNCTION pgquorum_internal.before_copy(target regclass, given text[]) RETURNS void
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  IF pgquorum_internal.has_changed_schema() THEN
    PERFORM pgquorum_internal.take_sequence(r, false)
    FROM pgquorum_internal.sequences_of(target) s,
         LATERAL (SELECT r FROM pgquorum_internal.replicated_sequence r WHERE r.sequence = s.sequence AND NOT r.is_open OFFSET 0) l
    WHERE s.column_name <> ALL (given);
  END IF;
END
$$;

CREATE OR REPLACE FUNCTION pgquorum_internal.close_sequences(sequences oid[]) RETURNS void
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  reserved_blocks CONSTANT numeric := 256;
  opened pgquorum_internal.replicated_sequence;
  layout pgquorum_internal.replicated_sequence;
  reserves boolean;
  floor numeric;
  closed jsonb := '{}';
BEGIN
  FOR opened IN SELECT * FROM pgquorum_internal.replicated_sequence WHERE sequence = ANY (sequences) AND is_open LOOP
    layout := pgquorum_internal.closing_layout(opened);
    IF layout.sequence IS NULL OR NOT EXISTS (SELECT FROM pgquorum_internal.replication_group) THEN
      DELETE FROM pgquorum_internal.replicated_sequence WHERE sequence = opened.sequence;
      CONTINUE;
    END IF;
    reserves := pgquorum_internal.has_changed_schema() AND pgquorum_internal.all_sites_are_current();
    IF pgquorum_internal.has_changed_schema() AND NOT reserves AND (SELECT seqcycle FROM pg_sequence WHERE seqrelid = layout.sequence) THEN
      RAISE EXCEPTION 'sequence % cannot cycle while a site runs an earlier release', layout.sequence::regclass USING ERRCODE = '0A000',
        DETAIL = 'That site would give the values of all sites.', HINT = 'Upgrade every site and run ALTER EXTENSION pgquorum UPDATE there.';
    END IF;
    floor := pgquorum_internal.sequence_position(layout.sequence, layout.block);
    -- A short sequence has no values to spare.
    IF reserves AND opened.reserved_for IS NOT NULL AND floor + reserved_blocks * layout.block * pgquorum_internal.sequence_step()
                                                      < (SELECT seqmax FROM pg_sequence WHERE seqrelid = layout.sequence) THEN
      layout.reserved_for := opened.reserved_for;
      layout.reserved_below := floor + reserved_blocks * layout.block;
    END IF;
    PERFORM pgquorum_internal.align_sequence(layout, NULL);
    closed := closed || CASE WHEN reserves
      THEN jsonb_build_object(pgquorum_internal.sequence_key(layout.sequence), to_jsonb(layout) || jsonb_build_object('floor', floor))
      ELSE jsonb_build_object(layout.sequence::regclass, floor) END;
  END LOOP;
  IF closed <> '{}' AND pgquorum_internal.has_changed_schema() THEN
    PERFORM pgquorum_internal.run_in_branches(format('SELECT pgquorum_internal.%s(%L)',
                                                     CASE WHEN reserves THEN 'close_sequences_as' ELSE 'raise_sequences' END, closed));
  END IF;
END
$$;

REVOKE ALL ON FUNCTION pgquorum_internal.close_sequence_at_commit(regclass), pgquorum_internal.draw_reserved(regclass, bigint, bigint),
  pgquorum_internal.open_if_new(regclass), pgquorum_internal.sequence_is_at_rest(text),
  pgquorum_internal.continue_open_sequence(regclass, numeric), pgquorum_internal.open_sequence(text),
  pgquorum_internal.closing_layout(pgquorum_internal.replicated_sequence), pgquorum_internal.close_sequences_as(jsonb),
  pgquorum_internal.realign_interrupted_seeds(),
  pgquorum_internal.take_sequence(pgquorum_internal.replicated_sequence, boolean), pgquorum_internal.seed_value(regclass),
  pgquorum_internal.before_alter_sequence(regclass), pgquorum_internal.before_alter_identity(regclass, name),
  pgquorum_internal.after_like(regclass, regclass), pgquorum_internal.before_copy(regclass, text[]),
  pgquorum_internal.close_sequences(oid[]) FROM PUBLIC;

GRANT EXECUTE ON FUNCTION pgquorum_internal.sequence_is_at_rest(text), pgquorum_internal.open_sequence(text),
  pgquorum_internal.close_sequences_as(jsonb) TO pgquorum_site;

CREATE OR REPLACE FUNCTION pgquorum_internal.before_setval(seq regclass, value bigint) RETURNS bigint
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  PERFORM pgquorum_internal.take_sequence(layout, false) FROM pgquorum_internal.current_layout(seq) layout
  WHERE layout.sequence IS NOT NULL AND pgquorum_internal.has_changed_schema();
  RETURN pgquorum_internal.rounded_for_setval(seq, value);
END
$$;

CREATE OR REPLACE FUNCTION pgquorum_internal.advance_sequences(floors jsonb) RETURNS void
LANGUAGE plpgsql VOLATILE SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET lock_timeout = '2s' AS $$
DECLARE
  s record;
BEGIN
  FOR s IN SELECT pgquorum_internal.find_sequence(key) AS sequence, key::text[] AS parts, value::bigint AS floor FROM jsonb_each_text(floors) LOOP
    IF s.sequence IS NOT NULL THEN
      PERFORM pgquorum_internal.advance_sequence(pgquorum_internal.check_site_access(s.sequence), s.floor);
    ELSIF s.parts[1] IS NOT NULL AND to_regclass(s.parts[3]) IS NOT NULL THEN  -- its table is being added
      RAISE EXCEPTION 'sequence % is not replicated here', s.parts[3] USING ERRCODE = '55000';
    END IF;
  END LOOP;
END
$$;

CREATE OR REPLACE FUNCTION pgquorum_internal.send_floors(conninfo text, floors jsonb) RETURNS text
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  PERFORM pgquorum_internal.ask_site(conninfo, format('SELECT pgquorum_internal.advance_sequences(%L)', floors));
  RETURN NULL;
EXCEPTION WHEN OTHERS THEN
  RETURN SQLERRM;
END
$$;

CREATE OR REPLACE FUNCTION pgquorum_internal.skip_loaded_keys(layout pgquorum_internal.replicated_sequence, unused bigint) RETURNS bigint
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  seq regclass := layout.sequence;
  used record;
  highest bigint;
BEGIN
  FOR used IN SELECT c.relation::regclass, c.column_name, a.attnum
              FROM pgquorum_internal.sequence_columns(seq) c JOIN pgquorum_internal.replicated_table USING (relation)
                   JOIN pg_attribute a ON (a.attrelid, a.attname) = (c.relation, c.column_name) LOOP
    CONTINUE WHEN used.attnum::text <> pgquorum_internal.key_attnums(used.relation);
    highest := pgquorum_internal.highest_value(used.relation, used.column_name);
    CONTINUE WHEN highest >= unused IS NOT TRUE;
    IF current_setting('check_function_bodies') = 'off'
       AND highest < (SELECT (unused::numeric + seqmax) / 2 FROM pg_sequence WHERE seqrelid = seq) THEN
      unused := highest + layout.block;
      PERFORM pgquorum_internal.advance_sequence(seq, unused);
    ELSIF NOT layout.is_open THEN
      RAISE WARNING 'sequence % is set below keys that table % has', seq, used.relation USING ERRCODE = '01000',
        DETAIL = 'Inserts fail when a site reaches one of them.',
        HINT = format('Run SELECT setval(%L, max(%I)) FROM %s.', seq, used.column_name, used.relation);
    END IF;
  END LOOP;
  RETURN unused;
END
$$;

CREATE OR REPLACE FUNCTION pgquorum_internal.after_setval(seq regclass, value bigint, stored bigint, called boolean) RETURNS void
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  layout pgquorum_internal.replicated_sequence := (SELECT r FROM pgquorum_internal.replicated_sequence r, pgquorum_internal.replication_group
                                                   WHERE r.sequence = seq);
  unused bigint := least(value::numeric + called::integer * layout.block, 9223372036854775807);
  other record;
  floors jsonb;
  problem text;
BEGIN
  IF layout.sequence IS NULL THEN
    RETURN;
  ELSIF stored < value THEN  -- exhausted
    PERFORM pgquorum_internal.advance_sequence(seq, unused);
  ELSIF NOT layout.is_open THEN
    PERFORM pgquorum_internal.mark_sequence(seq, stored, called, unused);
  END IF;
  unused := pgquorum_internal.skip_loaded_keys(layout, unused);
  floors := jsonb_build_object(pgquorum_internal.sequence_key(seq), unused);
  -- The commit tells the other sites of an open sequence.
  IF layout.is_open OR unused <= layout.reserved_below AND layout.reserved_for = (SELECT site_id FROM pgquorum_internal.replication_group) THEN
    RETURN;
  ELSIF pgquorum_internal.has_changed_schema() AND pgquorum_internal.all_sites_are_current() THEN  -- they may have locked it
    PERFORM pgquorum_internal.run_in_branches(format('SELECT pgquorum_internal.advance_sequences(%L)', floors));
    RETURN;
  END IF;
  -- A restore calls setval() for each sequence, and must not wait for a silent site each time.
  FOR other IN SELECT s.site_id, s.conninfo,
                      EXISTS (SELECT FROM pgquorum_internal.pending_setval p WHERE p.site_id = s.site_id)
                      AND NOT pgquorum_internal.is_connected(s.site_id) AS is_away
               FROM pgquorum_internal.replication_site s ORDER BY s.site_id LOOP
    problem := CASE WHEN other.is_away THEN 'it is not connected'
                    ELSE pgquorum_internal.send_floors(other.conninfo, floors) END;
    CONTINUE WHEN problem IS NULL;
    DELETE FROM pgquorum_internal.pending_setval
    WHERE ctid = ANY (ARRAY(SELECT ctid FROM pgquorum_internal.pending_setval
                            WHERE site_id = other.site_id AND sequence = seq AND floor <= unused FOR UPDATE SKIP LOCKED));
    INSERT INTO pgquorum_internal.pending_setval SELECT other.site_id, seq, unused
    WHERE NOT EXISTS (SELECT FROM pgquorum_internal.pending_setval WHERE site_id = other.site_id AND sequence = seq AND floor > unused);
    RAISE WARNING 'sequence % has not been moved at site % yet', seq, other.site_id USING ERRCODE = '01000',
      DETAIL = format('That site may give lower values until it can be told: %s.', problem),
      HINT = 'Commit this transaction. The alert "setval" lasts until that site has the value.';
  END LOOP;
END
$$;

CREATE OR REPLACE FUNCTION pgquorum_internal.is_connected(site integer) RETURNS boolean
LANGUAGE sql VOLATILE SET search_path = pg_catalog, pg_temp
AS $$ SELECT EXISTS (SELECT FROM pg_replication_slots WHERE slot_name = pgquorum_internal.slot_name(site) AND active) $$;

CREATE OR REPLACE FUNCTION pgquorum_internal.deliver_setvals() RETURNS boolean
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  other record;
  delivered boolean := true;
BEGIN
  FOR other IN SELECT p.site_id, min(s.conninfo) AS conninfo, array_agg(p.ctid) AS entries,
                      jsonb_object_agg(pgquorum_internal.sequence_key(p.sequence), p.floor ORDER BY p.floor)
                        FILTER (WHERE r.sequence IS NOT NULL) AS floors
               FROM pgquorum_internal.pending_setval p LEFT JOIN pgquorum_internal.replication_site s USING (site_id)
                    LEFT JOIN pgquorum_internal.replicated_sequence r USING (sequence) GROUP BY p.site_id LOOP
    IF other.conninfo IS NOT NULL AND other.floors IS NOT NULL THEN
      CONTINUE WHEN NOT pgquorum_internal.is_connected(other.site_id);
      IF pgquorum_internal.send_floors(other.conninfo, other.floors) IS NOT NULL THEN
        delivered := false;
        CONTINUE;
      END IF;
    END IF;
    DELETE FROM pgquorum_internal.pending_setval
    WHERE ctid = ANY (ARRAY(SELECT ctid FROM pgquorum_internal.pending_setval WHERE ctid = ANY (other.entries) FOR UPDATE SKIP LOCKED));
  END LOOP;
  RETURN delivered;
END
$$;

REVOKE ALL ON FUNCTION pgquorum_internal.before_setval(regclass, bigint), pgquorum_internal.advance_sequences(jsonb),
  pgquorum_internal.send_floors(text, jsonb), pgquorum_internal.after_setval(regclass, bigint, bigint, boolean),
  pgquorum_internal.is_connected(integer), pgquorum_internal.deliver_setvals(),
  pgquorum_internal.skip_loaded_keys(pgquorum_internal.replicated_sequence, bigint) FROM PUBLIC;

GRANT EXECUTE ON FUNCTION pgquorum_internal.advance_sequences(jsonb) TO pgquorum_site;

CREATE OR REPLACE FUNCTION pgquorum_internal.describe_contents(group_name text) RETURNS jsonb
LANGUAGE plpgsql VOLATILE SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET lock_timeout = '30s' AS $$
BEGIN
  PERFORM pgquorum_internal.own_group(group_name);
  -- Waits for the branch of a change that another site has just committed.
  LOCK TABLE pgquorum_internal.ddl_history IN SHARE MODE;
  RETURN jsonb_build_object('tables', pgquorum_internal.tables_for_joiner(),
    'schemas', ARRAY(SELECT schema_name FROM pgquorum_internal.replicated_schema),
    'new_schemas', EXISTS (SELECT FROM pgquorum_internal.replicates_new_schemas),
    'unlogged', ARRAY(SELECT relation::regclass::text FROM pgquorum_internal.unlogged_table),
    'invalid_indexes', pgquorum_internal.describe_invalid_indexes(),
    'sequences', (SELECT coalesce(jsonb_object_agg(nspname, pgquorum_internal.schema_sequence_floors(nspname)), '{}') FROM pg_namespace
                  WHERE nspname IN (SELECT schema_name FROM pgquorum_internal.replicated_schema)
                     OR oid IN (SELECT relnamespace FROM pgquorum_internal.replicated_table JOIN pg_class c ON c.oid = relation)));
END
$$;

CREATE OR REPLACE FUNCTION pgquorum_internal.take_contents(contents jsonb) RETURNS void
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  PERFORM pgquorum_internal.register_joining(t) FROM jsonb_array_elements(contents -> 'tables') t;
  PERFORM pgquorum_internal.check_references(relation, '') FROM pgquorum_internal.replicated_table;
  PERFORM pgquorum_internal.enroll_schema(s::name) FROM jsonb_array_elements_text(contents -> 'schemas') s;
  DELETE FROM pgquorum_internal.unlogged_table u  -- the member's own, which came with a copy of its schema
  WHERE NOT EXISTS (SELECT FROM jsonb_array_elements_text(contents -> 'unlogged') n WHERE to_regclass(n) = u.relation);
  INSERT INTO pgquorum_internal.replicates_new_schemas SELECT WHERE contents -> 'new_schemas' = 'true' ON CONFLICT DO NOTHING;
  PERFORM pgquorum_internal.spread_schema_sequences(key, value) FROM jsonb_each(contents -> 'sequences');
  PERFORM pgquorum_internal.take_invalid_indexes(contents -> 'invalid_indexes');
END
$$;

CREATE OR REPLACE FUNCTION pgquorum_internal.site_server_id() RETURNS text
LANGUAGE c STABLE PARALLEL UNSAFE AS '$libdir/pgquorum_replication', 'pgquorum_site_server_id';

CREATE OR REPLACE FUNCTION pgquorum_internal.probe_site(conninfo text, statement text) RETURNS text
LANGUAGE c VOLATILE STRICT PARALLEL UNSAFE AS '$libdir/pgquorum_replication', 'pgquorum_probe_site';

CREATE OR REPLACE FUNCTION pgquorum_internal.server_id_at(conninfo text, site integer) RETURNS text
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  RETURN pgquorum_internal.probe_site(conninfo, format(
    'SELECT pgquorum_internal.site_server_id() FROM pgquorum_internal.replication_group WHERE site_id = %s AND NOT pg_is_in_recovery()', site));
EXCEPTION WHEN OTHERS THEN
  RETURN NULL;
END
$$;

CREATE OR REPLACE FUNCTION pgquorum_internal.site_hello(site integer, caller text) RETURNS void
LANGUAGE plpgsql VOLATILE SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  answering text;
BEGIN
  SELECT pgquorum_internal.server_id_at(conninfo, site) INTO answering
  FROM pgquorum_internal.replication_site WHERE site_id = site AND server_id <> caller;
  IF FOUND AND answering IS DISTINCT FROM caller THEN
    RAISE EXCEPTION 'site % refuses this database as a copy of site %', (SELECT site_id FROM pgquorum_internal.replication_group), site
      USING ERRCODE = CASE WHEN answering IS NULL THEN '08006' ELSE '55000' END,
        DETAIL = format(CASE WHEN answering IS NULL THEN 'It knows another server as site %s, and nobody answers at that site''s address.'
                             ELSE 'Another database answers at the address of site %s.' END, site),
        HINT = 'To use the copy by itself, run system.leave_replication_group() with force => true in it. '
               'If the site has moved or failed over to it, run system.set_site_conninfo() at the other sites.';
  END IF;
END
$$;

CREATE OR REPLACE FUNCTION system.set_site_conninfo(group_name text, site_id integer, conninfo text, force boolean) RETURNS void
LANGUAGE plpgsql VOLATILE PARALLEL UNSAFE SET search_path = pg_catalog, pg_temp AS $$
#variable_conflict use_variable
DECLARE
  answer text;
  successor text;
BEGIN
  PERFORM pgquorum_internal.hide_statement();
  PERFORM pgquorum_internal.require_superuser(), pgquorum_internal.own_group(group_name);
  IF NOT EXISTS (SELECT FROM pgquorum_internal.replication_site s WHERE s.site_id = site_id) THEN
    RAISE EXCEPTION 'there is no other site %', coalesce(site_id::text, 'NULL') USING ERRCODE = '42704',
      HINT = 'Run the function at each site that connects to the changed one. system.replication_peers shows the sites.';
  END IF;
  conninfo := pgquorum_internal.site_conninfo(conninfo);
  answer := pgquorum_internal.probe_site(conninfo, format('SELECT site_id FROM pgquorum_internal.replication_group WHERE name = %L', group_name));
  IF answer IS DISTINCT FROM site_id::text THEN
    RAISE EXCEPTION 'the connection string does not lead to site %', site_id USING ERRCODE = '22023',
      DETAIL = coalesce('It leads to site ' || answer || '.', 'That database is not in the group.');
  END IF;
  successor := pgquorum_internal.server_id_at(conninfo, site_id);
  IF successor <> (SELECT pgquorum_internal.server_id_at(s.conninfo, site_id) FROM pgquorum_internal.replication_site s
                   WHERE s.site_id = site_id AND s.server_id <> successor) THEN
    IF force IS NOT TRUE THEN
      RAISE EXCEPTION 'the connection string leads to a copy of site %', site_id USING ERRCODE = '55000',
        DETAIL = 'The original still answers at its address.', HINT = 'Stop the original, or pass force => true.';
    END IF;
    PERFORM pg_terminate_backend(active_pid) FROM pg_replication_slots WHERE slot_name = pgquorum_internal.slot_name(site_id);
  END IF;
  -- The new worker waits for this lock before it reads the row.
  PERFORM FROM pgquorum_internal.replication_site s WHERE s.site_id = site_id FOR UPDATE;
  UPDATE pgquorum_internal.replication_site s SET conninfo = conninfo, server_id = coalesce(successor, s.server_id) WHERE s.site_id = site_id;
  PERFORM pgquorum_internal.restart_worker(site_id);
END
$$;

COMMENT ON FUNCTION system.set_site_conninfo(text, integer, text, boolean) IS
  'with force, also if the connection string leads to a copy of a site that still answers';

CREATE OR REPLACE FUNCTION system.set_site_conninfo(group_name text, site_id integer, conninfo text) RETURNS void
LANGUAGE plpgsql VOLATILE PARALLEL UNSAFE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  PERFORM pgquorum_internal.hide_statement();
  PERFORM system.set_site_conninfo(group_name, site_id, conninfo, false);
END
$$;

REVOKE ALL ON FUNCTION pgquorum_internal.site_server_id(), pgquorum_internal.probe_site(text, text), pgquorum_internal.server_id_at(text, integer),
  pgquorum_internal.site_hello(integer, text), system.set_site_conninfo(text, integer, text, boolean) FROM PUBLIC;

GRANT EXECUTE ON FUNCTION pgquorum_internal.site_server_id(), pgquorum_internal.site_hello(integer, text) TO pgquorum_site;

CREATE OR REPLACE FUNCTION pgquorum_internal.note_awaited() RETURNS void
LANGUAGE c VOLATILE PARALLEL UNSAFE AS '$libdir/pgquorum_replication', 'pgquorum_note_awaited';

COMMENT ON FUNCTION pgquorum_internal.note_awaited() IS 'keeps a router from sending the client''s later reads to a server that is behind this one';

CREATE OR REPLACE FUNCTION pgquorum_internal.primary_position() RETURNS jsonb
LANGUAGE plpgsql VOLATILE SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  IF pg_is_in_recovery() THEN
    RETURN NULL;
  END IF;
  RETURN (SELECT jsonb_build_object('lsn', lsn, 'timeline', ('x' || left(pg_walfile_name(lsn), 8))::bit(32)::integer)
          FROM pgquorum_internal.wal_barrier() lsn);
END
$$;

CREATE OR REPLACE FUNCTION pgquorum_internal.primary_position_of(site integer) RETURNS jsonb
LANGUAGE sql VOLATILE SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
  SELECT pgquorum_internal.ask_site(conninfo, 'SELECT pgquorum_internal.primary_position()')::jsonb
  FROM pgquorum_internal.replication_site WHERE site_id = site
$$;

CREATE OR REPLACE FUNCTION pgquorum_internal.pause_read() RETURNS void
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  PERFORM pg_sleep(0.002);
  IF pg_is_in_recovery() AND clock_timestamp() > statement_timestamp() + interval '1 second' THEN
    PERFORM pg_sleep(0.01), pg_stat_clear_snapshot();
    IF EXISTS (SELECT FROM pg_stat_get_activity(NULL)
               WHERE backend_type = 'startup' AND (wait_event_type = 'Lock' OR wait_event = 'RecoveryConflictSnapshot')) THEN
      RAISE EXCEPTION 'could not reach the read level because of a conflict with recovery' USING ERRCODE = '40001',
        DETAIL = 'Replay on this standby waits for a query, which may be this one.',
        HINT = 'Try the transaction again. hot_standby_feedback prevents most such conflicts.';
    END IF;
  END IF;
END
$$;

CREATE OR REPLACE FUNCTION pgquorum_internal.await_replay(lsn pg_lsn, timeline integer, until timestamptz) RETURNS void
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  WHILE pg_last_wal_replay_lsn() < lsn OR timeline IS NOT NULL AND NOT EXISTS (SELECT FROM pg_stat_wal_receiver WHERE received_tli = timeline) LOOP
    IF clock_timestamp() > until THEN
      RAISE EXCEPTION 'timed out waiting for this standby to replay the commits of its primary' USING ERRCODE = '55000',
        DETAIL = format('It has replayed up to %s, and needs %s.', pg_last_wal_replay_lsn(), lsn),
        HINT = 'Use a longer timeout, or read at the site''s primary.';
    END IF;
    PERFORM pgquorum_internal.pause_read();
  END LOOP;
END
$$;

CREATE OR REPLACE FUNCTION pgquorum_internal.await_primary(until timestamptz) RETURNS void
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  own integer := (SELECT site_id FROM pgquorum_internal.replication_group WHERE pg_is_in_recovery());
  place text;
  answer jsonb;
  problem text := 'the group has no other site';
BEGIN
  IF own IS NOT NULL THEN
    FOR place IN SELECT s.conninfo FROM pgquorum_internal.replication_site s LEFT JOIN pgquorum_internal.site_region r USING (site_id)
                 ORDER BY r.region = (SELECT region FROM pgquorum_internal.site_region WHERE site_id = own) IS NOT TRUE, s.site_id LOOP
      BEGIN
        answer := pgquorum_internal.ask_site(place, format('SELECT pgquorum_internal.primary_position_of(%s)', own));
        problem := 'its address for this site leads to no primary';
      EXCEPTION WHEN connection_failure OR undefined_function THEN
        problem := SQLERRM;
      END;
      EXIT WHEN answer IS NOT NULL OR clock_timestamp() > until;
    END LOOP;
    IF answer IS NULL THEN
      RAISE EXCEPTION 'this standby could not learn the position of its primary' USING ERRCODE = '55000',
        DETAIL = format('It has to ask through another site: %s.', problem), HINT = 'Read at the site''s primary.';
    END IF;
    PERFORM pgquorum_internal.await_replay((answer ->> 'lsn')::pg_lsn, (answer ->> 'timeline')::integer, until);
  END IF;
  PERFORM pgquorum_internal.note_awaited();
END
$$;

CREATE OR REPLACE FUNCTION pgquorum_internal.refuse_standby(function text) RETURNS void
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  IF pg_is_in_recovery() THEN
    RAISE EXCEPTION 'cannot execute % on a standby', function USING ERRCODE = '25006', HINT = 'Connect to the site''s primary.';
  END IF;
END
$$;

REVOKE ALL ON FUNCTION pgquorum_internal.note_awaited(), pgquorum_internal.primary_position(), pgquorum_internal.primary_position_of(integer),
  pgquorum_internal.await_replay(pg_lsn, integer, timestamptz), pgquorum_internal.await_primary(timestamptz),
  pgquorum_internal.pause_read(), pgquorum_internal.refuse_standby(text) FROM PUBLIC;

GRANT EXECUTE ON FUNCTION pgquorum_internal.primary_position(), pgquorum_internal.primary_position_of(integer) TO pgquorum_site;

CREATE OR REPLACE FUNCTION pgquorum_internal.check_addable(target regclass, declared pgquorum_internal.table_rules) RETURNS text
LANGUAGE plpgsql STABLE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  rules pgquorum_internal.table_rules := pgquorum_internal.effective_rules(declared);
  signature text;
  invalid regclass := (SELECT min(indexrelid) FROM pg_index WHERE indrelid = target AND indisunique AND NOT indisvalid
                                                              AND (SELECT relkind = 'r' FROM pg_class WHERE oid = target));
BEGIN
  IF invalid IS NOT NULL THEN  -- a dump leaves it out, and REINDEX would enforce it at one site
    RAISE EXCEPTION 'table "%" cannot be replicated', target USING ERRCODE = '55000',
      DETAIL = format('Its unique index %s is invalid.', invalid), HINT = 'Drop the index, or rebuild it with REINDEX.';
  END IF;
  PERFORM pgquorum_internal.check_strategy(rules, pgquorum_internal.has_merging_columns(target));
  signature := pgquorum_internal.table_signature(target);
  PERFORM pgquorum_internal.check_constraint_rules(target, pgquorum_internal.guard_arguments(target, declared));
  IF rules.conflict_function IS NOT NULL THEN
    PERFORM pgquorum_internal.check_conflict_function(target, rules.conflict_function);
  END IF;
  RETURN signature;
END
$$;

CREATE OR REPLACE FUNCTION pgquorum_internal.default_rules(target regclass, all_current boolean) RETURNS pgquorum_internal.table_rules
LANGUAGE plpgsql STABLE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  RETURN (SELECT pgquorum_internal.declared_rules(NULL, NULL, false, NULL,
            (c.relkind = 'r' OR all_current) AND NOT ARRAY[g.conflict_strategy, g.inserts, g.deletions] && '{error,skip}', NULL, NULL)
          FROM pg_class c, pgquorum_internal.replication_group g WHERE c.oid = target);
END
$$;

CREATE OR REPLACE FUNCTION pgquorum_internal.enroll_table(rel regclass, all_current boolean) RETURNS void
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  declared pgquorum_internal.table_rules := pgquorum_internal.default_rules(rel, all_current);
BEGIN
  IF (SELECT relispartition FROM pg_class WHERE oid = rel) THEN
    RETURN;
  ELSIF pgquorum_internal.is_shared_unlogged(rel) THEN
    INSERT INTO pgquorum_internal.unlogged_table VALUES (rel) ON CONFLICT DO NOTHING;
    RETURN;
  ELSIF EXISTS (SELECT FROM pgquorum_internal.replicated_table WHERE relation = rel) THEN
    PERFORM pgquorum_internal.table_signature(rel);
  ELSE
    PERFORM pgquorum_internal.check_addable(rel, declared);
    PERFORM pgquorum_internal.equip_table(rel, declared, '{}');
    UPDATE pgquorum_internal.replicated_table SET requires_key = false WHERE relation = rel;
    PERFORM pgquorum_internal.try_allow_changes(rel);
  END IF;
  PERFORM pgquorum_internal.check_references(rel, ''), pgquorum_internal.check_inheritance(rel);
END
$$;

CREATE OR REPLACE FUNCTION pgquorum_internal.local_tables_of(schema_name name) RETURNS SETOF regclass
LANGUAGE sql STABLE SET search_path = pg_catalog, pg_temp AS $$
  SELECT c.oid FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace
  WHERE n.nspname = schema_name AND (c.relkind = 'p' OR c.relkind = 'r' AND c.relpersistence <> 'u') AND NOT c.relispartition
    AND NOT EXISTS (SELECT FROM pgquorum_internal.replicated_table r WHERE r.relation = c.oid)
    AND NOT EXISTS (SELECT FROM pg_depend WHERE classid = c.tableoid AND objid = c.oid AND deptype = 'e')
  ORDER BY c.oid
$$;

CREATE OR REPLACE FUNCTION pgquorum_internal.enroll_schema(schema_name name) RETURNS void
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  IF NOT EXISTS (SELECT FROM pg_namespace WHERE nspname = schema_name) THEN
    RAISE EXCEPTION 'schema "%" does not exist at site %', schema_name, (SELECT site_id FROM pgquorum_internal.replication_group)
      USING ERRCODE = '3F000', HINT = 'Create it at every site.';
  END IF;
  INSERT INTO pgquorum_internal.replicated_schema VALUES (schema_name) ON CONFLICT DO NOTHING;
  UPDATE pgquorum_internal.replicated_table SET requires_key = false
  FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace WHERE c.oid = relation AND n.nspname = schema_name AND requires_key;
  INSERT INTO pgquorum_internal.unlogged_table
  SELECT c.oid FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace
  WHERE n.nspname = schema_name AND c.relpersistence = 'u' AND pgquorum_internal.is_shared_unlogged(c.oid)
    AND NOT EXISTS (SELECT FROM pg_depend WHERE classid = c.tableoid AND objid = c.oid AND deptype = 'e')
  ON CONFLICT DO NOTHING;
END
$$;

CREATE OR REPLACE FUNCTION pgquorum_internal.newer_release_mark() RETURNS text LANGUAGE sql IMMUTABLE AS $$ SELECT '; needs pgquorum 0.3.0 or later' $$;

CREATE OR REPLACE FUNCTION pgquorum_internal.describe_table(r pgquorum_internal.replicated_table) RETURNS jsonb
LANGUAGE sql STABLE SET search_path = pg_catalog, pg_temp AS $$
  SELECT jsonb_build_object('schema', n.nspname, 'name', c.relname, 'rules', pgquorum_internal.rules_of(r)::text,
    'signature', pgquorum_internal.table_signature(c.oid)
                 || CASE WHEN coalesce(t.changeable, NOT pgquorum_internal.has_primary_key(c.oid))
                           OR EXISTS (SELECT FROM pgquorum_internal.adjusted_row a WHERE a.relation = c.oid) THEN pgquorum_internal.newer_release_mark() ELSE '' END,
    'floors', pgquorum_internal.sequence_floors(c.oid), 'requires_key', r.requires_key, 'changeable', t.changeable)
  FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace LEFT JOIN pgquorum_internal.changeable_table t ON t.relation = c.oid
  WHERE c.oid = r.relation
$$;

CREATE OR REPLACE FUNCTION pgquorum_internal.match_table(described jsonb) RETURNS regclass
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  target regclass := pgquorum_internal.find_table(described ->> 'schema', described ->> 'name');
  mine text := pgquorum_internal.check_addable(target, (described ->> 'rules')::pgquorum_internal.table_rules);
BEGIN
  IF described ->> 'signature' NOT IN (mine, mine || pgquorum_internal.newer_release_mark()) THEN
    RAISE EXCEPTION 'table "%" is defined differently at site %', target, (SELECT site_id FROM pgquorum_internal.replication_group)
      USING ERRCODE = '42P16', DETAIL = format('At that site: %s. In the group: %s.', mine, described ->> 'signature');
  END IF;
  IF NOT EXISTS (SELECT FROM pgquorum_internal.replicated_table WHERE relation = target) AND pgquorum_internal.has_rows(target) THEN
    RAISE EXCEPTION 'table "%" is not empty at site %', target, (SELECT site_id FROM pgquorum_internal.replication_group)
      USING ERRCODE = '55000', HINT = 'Empty it there. Its rows are copied from the site that adds it, or through which a site joins.';
  END IF;
  RETURN target;
END
$$;

CREATE OR REPLACE FUNCTION pgquorum_internal.enroll_described(described jsonb) RETURNS regclass
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  target regclass := pgquorum_internal.find_table(described ->> 'schema', described ->> 'name');
BEGIN
  EXECUTE format('LOCK TABLE %s IN ACCESS EXCLUSIVE MODE', target);
  PERFORM pgquorum_internal.match_table(described);
  IF NOT EXISTS (SELECT FROM pgquorum_internal.replicated_table WHERE relation = target) THEN
    PERFORM pgquorum_internal.equip_table(target, (described ->> 'rules')::pgquorum_internal.table_rules, described -> 'floors');
    UPDATE pgquorum_internal.replicated_table SET requires_key = false WHERE relation = target AND described -> 'requires_key' = 'false';
    INSERT INTO pgquorum_internal.changeable_table SELECT target, (described ->> 'changeable')::boolean WHERE described ->> 'changeable' IS NOT NULL;
  END IF;
  RETURN target;
END
$$;

CREATE OR REPLACE FUNCTION pgquorum_internal.accept_additions(group_name text, asker integer, additions jsonb) RETURNS text
LANGUAGE plpgsql VOLATILE SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET lock_timeout = '30s' AS $$
DECLARE
  added regclass[] := '{}';
  filled regclass[] := '{}';
  described jsonb;
  extra regclass;
BEGIN
  PERFORM pgquorum_internal.asked_by(group_name, asker);
  IF NOT additions -> 'sites' @> to_jsonb(pgquorum_internal.all_sites()) THEN
    RAISE EXCEPTION 'a site is joining the group' USING ERRCODE = '40001', HINT = 'Try the transaction again.';
  END IF;
  FOR described IN SELECT jsonb_array_elements(additions -> 'tables') LOOP
    added := added || pgquorum_internal.enroll_described(described);
    filled := filled || CASE WHEN described -> 'had_rows' = 'true' THEN added[cardinality(added):] END;
  END LOOP;
  PERFORM pgquorum_internal.check_references(t, '') FROM unnest(added) t;
  PERFORM pgquorum_internal.enroll_schema(s::name) FROM jsonb_array_elements_text(additions -> 'schemas') s;
  PERFORM pgquorum_internal.check_inheritance(t) FROM unnest(added) t;
  extra := (SELECT t FROM jsonb_array_elements_text(additions -> 'schemas') s, pgquorum_internal.local_tables_of(s::name) t LIMIT 1);
  IF extra IS NOT NULL THEN
    RAISE EXCEPTION 'table "%" exists at site %, but not at site %', extra, (SELECT site_id FROM pgquorum_internal.replication_group), asker
      USING ERRCODE = '42P16', HINT = 'Create it at every site, or move it to another schema.';
  END IF;
  PERFORM pgquorum_internal.spread_schema_sequences(key, value) FROM jsonb_each(nullif(additions -> 'sequences', 'null'));
  PERFORM pgquorum_internal.record_addition(asker, (additions ->> 'transaction')::xid8);
  IF filled <> '{}' THEN
    -- The new worker waits for this lock, so it applies and acknowledges nothing of the adding transaction before the copy.
    LOCK TABLE pgquorum_internal.pending_copy IN EXCLUSIVE MODE;
    INSERT INTO pgquorum_internal.pending_copy SELECT unnest(filled), asker ON CONFLICT (relation) DO UPDATE SET site_id = asker, copied = false;
    PERFORM pgquorum_internal.restart_worker(asker);
  END IF;
  RETURN 'accepted';
END
$$;

CREATE OR REPLACE FUNCTION pgquorum_internal.describe_additions(after bigint) RETURNS jsonb
LANGUAGE sql STABLE SET search_path = pg_catalog, pg_temp AS $$
  -- An older site that is in the group already takes them as insert-only.
  SELECT coalesce(jsonb_agg(d || jsonb_build_object('had_rows', p.had_rows,
                                                    'signature', replace(d ->> 'signature', pgquorum_internal.newer_release_mark(), ''))
                            ORDER BY p.number), '[]')
  FROM pgquorum_internal.pending_addition p JOIN pgquorum_internal.replicated_table r USING (relation), pgquorum_internal.describe_table(r) d
  WHERE p.number > after
$$;

CREATE OR REPLACE FUNCTION pgquorum_internal.distribute_additions() RETURNS void
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  g pgquorum_internal.replication_group;
  additions jsonb := jsonb_build_object('tables', pgquorum_internal.describe_additions(0), 'transaction', pg_current_xact_id()::text,
    'schemas', ARRAY(SELECT DISTINCT schema_name FROM pgquorum_internal.pending_addition WHERE schema_name IS NOT NULL));
  sites integer[] := pgquorum_internal.all_sites();
  schemas text[] := ARRAY(SELECT jsonb_array_elements_text(additions -> 'schemas') UNION SELECT t ->> 'schema' FROM jsonb_array_elements(additions -> 'tables') t);
  releases boolean[];
  two_phase boolean;
  accept text;
BEGIN
  SELECT * INTO g FROM pgquorum_internal.replication_group;
  PERFORM pgquorum_internal.check_references(relation, ''), pgquorum_internal.check_inheritance(relation)
  FROM pgquorum_internal.pending_addition JOIN pgquorum_internal.replicated_table USING (relation);
  DELETE FROM pgquorum_internal.pending_addition;
  IF NOT FOUND OR g.name IS NULL THEN
    RETURN;
  END IF;
  releases := pgquorum_internal.updated_sites();
  two_phase := true = ALL (pgquorum_internal.ask_by_release(releases,
    format('SELECT pgquorum_internal.check_additions(%L, %s, ''[]'')', g.name, g.site_id),
    'SELECT false FROM pgquorum_internal.await_peers()')::boolean[]);
  additions := additions || (SELECT jsonb_build_object('sites', sites, 'sequences', jsonb_object_agg(s, pgquorum_internal.spread_schema_sequences(s, '{}')))
                             FROM unnest(schemas) s WHERE true = ALL (releases));
  LOCK TABLE pgquorum_internal.membership_lock IN SHARE MODE;
  IF sites <> pgquorum_internal.all_sites() OR pgquorum_internal.site_without_place() IS NOT NULL THEN
    RAISE EXCEPTION 'a site is joining or leaving the group' USING ERRCODE = '40001', HINT = 'Try the transaction again.';
  ELSIF releases = '{}' THEN
    RETURN;
  END IF;
  accept := format('SELECT pgquorum_internal.accept_additions(%L, %s, %L)', g.name, g.site_id, additions);
  IF two_phase THEN
    PERFORM pgquorum_internal.open_branches_once(g);
    PERFORM pgquorum_internal.call_at_first_site(g, 'pgquorum_internal.take_ddl_turn()');
    PERFORM pgquorum_internal.run_in_branches(accept), pgquorum_internal.record_addition(g.site_id, pg_current_xact_id());
  ELSIF pgquorum_internal.has_branches() THEN
    RAISE EXCEPTION 'cannot add tables in a transaction that has run statements at other sites' USING ERRCODE = '55000',
      HINT = 'Add them in a transaction of their own.';
  ELSE  -- all sites commit once all have done the work; only a failure between these commits leaves them different
    PERFORM pgquorum_internal.ask_by_release(releases, 'BEGIN; ' || accept,
      CASE WHEN false = ANY (releases) THEN 'BEGIN; ' || pgquorum_internal.additions_for_older_site(g.name, additions) END);
    PERFORM pgquorum_internal.ask_by_release(releases, 'COMMIT; SELECT 1', 'COMMIT; SELECT 1');
  END IF;
END
$$;

CREATE OR REPLACE FUNCTION pgquorum_internal.add_tables(g pgquorum_internal.replication_group, targets regclass[],
  declared pgquorum_internal.table_rules, insert_only boolean) RETURNS void
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  before bigint := (SELECT coalesce(max(number), 0) FROM pgquorum_internal.pending_addition);
  target regclass;
  releases boolean[];
BEGIN
  FOREACH target IN ARRAY targets LOOP
    PERFORM pgquorum_internal.check_addable(target, coalesce(declared, pgquorum_internal.default_rules(target, true)));
    IF EXISTS (SELECT FROM pgquorum_internal.replicated_table WHERE relation = target) THEN
      RAISE EXCEPTION 'table "%" is already replicated', target USING ERRCODE = '42710';
    END IF;
  END LOOP;
  -- Before this transaction has an id: the slots of peers wait for transactions that have one.
  PERFORM pgquorum_internal.await_peers();
  releases := pgquorum_internal.updated_sites();
  FOREACH target IN ARRAY targets LOOP
    PERFORM pgquorum_internal.equip_table(target, coalesce(declared, pgquorum_internal.default_rules(target, pgquorum_internal.all_sites_are_current())),
                                          CASE WHEN false = ANY (releases) THEN '{"0.1.0": null}' ELSE '{}' END::jsonb);
    UPDATE pgquorum_internal.replicated_table SET requires_key = false
    WHERE relation = target AND (declared IS NULL OR NOT pgquorum_internal.has_primary_key(target));
    INSERT INTO pgquorum_internal.changeable_table SELECT target, false WHERE insert_only;
    PERFORM pgquorum_internal.try_allow_changes(target);
    -- An older site would take it for insert-only even after its update.
    IF NOT (declared IS NULL) AND NOT pgquorum_internal.has_primary_key(target)
       AND NOT EXISTS (SELECT FROM pgquorum_internal.changeable_table WHERE relation = target) THEN
      RAISE EXCEPTION 'table "%" cannot be replicated', target USING ERRCODE = '55000',
        DETAIL = 'It has no primary key, and a site of the group still has the functions of an older release.',
        HINT = 'Run ALTER EXTENSION pgquorum UPDATE at every site, or add the table with insert_only => true.';
    END IF;
    -- An older snapshot may not show all rows.
    INSERT INTO pgquorum_internal.pending_addition (relation, had_rows)
    VALUES (target, pgquorum_internal.has_rows(target) OR current_setting('transaction_isolation') <> 'read committed');
  END LOOP;
  PERFORM pgquorum_internal.distribute_at_commit();
  -- So that the call fails, not its commit. Another connection cannot see what this transaction has done at the other sites.
  IF NOT pgquorum_internal.has_branches() AND NOT EXISTS (SELECT FROM unnest(targets) t WHERE pgquorum_internal.local_parent_of(t) IS NOT NULL) THEN
    PERFORM pgquorum_internal.ask_by_release(releases,
      format('SELECT pgquorum_internal.check_additions(%L, %s, %L)', g.name, g.site_id, pgquorum_internal.describe_additions(before)), 'SELECT 1');
  END IF;
END
$$;

CREATE OR REPLACE FUNCTION system.add_replicated_table(group_name text, table_name regclass, conflict_strategy text DEFAULT NULL,
  column_level boolean DEFAULT false, primary_site integer DEFAULT NULL, conflict_function regproc DEFAULT NULL,
  key_updates boolean DEFAULT false, deletions text DEFAULT NULL, inserts text DEFAULT NULL, insert_only boolean DEFAULT false)
RETURNS void LANGUAGE plpgsql VOLATILE PARALLEL UNSAFE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  g pgquorum_internal.replication_group := pgquorum_internal.own_group(group_name);
BEGIN
  PERFORM pgquorum_internal.check_replication_server();
  IF NOT EXISTS (SELECT FROM pg_class WHERE oid = table_name) THEN
    RAISE EXCEPTION 'table "%" does not exist', coalesce(table_name::text, 'NULL') USING ERRCODE = '42P01';
  ELSIF insert_only AND pgquorum_internal.has_primary_key(table_name) THEN
    RAISE EXCEPTION 'table "%" has a primary key', table_name USING ERRCODE = '22023', HINT = 'Add it without insert_only.';
  END IF;
  PERFORM pgquorum_internal.add_tables(g, ARRAY[table_name], pgquorum_internal.declared_rules(conflict_strategy, primary_site, column_level,
    conflict_function, key_updates, inserts, deletions), insert_only IS TRUE);
END
$$;

COMMENT ON FUNCTION system.add_replicated_table(text, regclass, text, boolean, integer, regproc, boolean, text, text, boolean) IS
  'replicates a table that has the same definition at every site; the other sites, where it must be empty, copy its rows. '
  'insert_only: refuse updates and deletes while it has no primary key';

CREATE OR REPLACE FUNCTION system.add_replicated_schema(group_name text, schema_name name) RETURNS void
LANGUAGE plpgsql VOLATILE PARALLEL UNSAFE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  g pgquorum_internal.replication_group := pgquorum_internal.own_group(group_name);
  targets regclass[] := ARRAY(SELECT pgquorum_internal.local_tables_of(schema_name));
  insert_only text;
BEGIN
  PERFORM pgquorum_internal.check_replication_server();
  IF schema_name IS NULL OR schema_name ~ '^pg_' OR schema_name IN ('information_schema', 'system', 'pgquorum_internal', 'crdt') THEN
    RAISE EXCEPTION 'schema "%" cannot be replicated', coalesce(schema_name, 'NULL') USING ERRCODE = '22023',
      HINT = 'Name a schema of the application.';
  END IF;
  PERFORM pgquorum_internal.add_tables(g, targets, NULL, false);
  PERFORM pgquorum_internal.enroll_schema(schema_name);
  INSERT INTO pgquorum_internal.pending_addition (schema_name) VALUES (add_replicated_schema.schema_name);
  insert_only := (SELECT string_agg(t::text, ', ') FROM unnest(targets) t
                  WHERE NOT pgquorum_internal.has_primary_key(t) AND t NOT IN (SELECT relation FROM pgquorum_internal.changeable_table));
  IF insert_only IS NOT NULL THEN
    RAISE WARNING 'tables without a primary key are insert-only until all sites are updated: %', insert_only
      USING HINT = 'Run ALTER EXTENSION pgquorum UPDATE at every site.';
  END IF;
END
$$;

COMMENT ON FUNCTION system.add_replicated_schema(text, name) IS
  'replicates all tables of a schema, present and future, with the group''s conflict strategy; unlogged ones keep their rows local';

REVOKE ALL ON FUNCTION system.add_replicated_table(text, regclass, text, boolean, integer, regproc, boolean, text, text, boolean),
  system.add_replicated_schema(text, name), pgquorum_internal.distribute_at_commit(), pgquorum_internal.newer_release_mark(),
  pgquorum_internal.check_addable(regclass, pgquorum_internal.table_rules), pgquorum_internal.enroll_table(regclass, boolean),
  pgquorum_internal.default_rules(regclass, boolean),
  pgquorum_internal.local_tables_of(name), pgquorum_internal.enroll_schema(name), pgquorum_internal.describe_table(pgquorum_internal.replicated_table),
  pgquorum_internal.match_table(jsonb), pgquorum_internal.enroll_described(jsonb), pgquorum_internal.restart_worker(integer),
  pgquorum_internal.record_addition(integer, xid8), pgquorum_internal.check_additions(text, integer, jsonb),
  pgquorum_internal.accept_additions(text, integer, jsonb), pgquorum_internal.tables_to_copy(integer, boolean),
  pgquorum_internal.finish_added_tables(integer), pgquorum_internal.describe_additions(bigint), pgquorum_internal.updated_sites(),
  pgquorum_internal.ask_by_release(boolean[], text, text), pgquorum_internal.additions_for_older_site(text, jsonb),
  pgquorum_internal.distribute_additions(),
  pgquorum_internal.add_tables(pgquorum_internal.replication_group, regclass[], pgquorum_internal.table_rules, boolean) FROM PUBLIC;

CREATE TABLE pgquorum_internal.unlogged_table (relation oid PRIMARY KEY);

CREATE OR REPLACE FUNCTION pgquorum_internal.is_shared_unlogged(target oid) RETURNS boolean
LANGUAGE plpgsql STABLE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  RETURN EXISTS (SELECT FROM pg_class WHERE oid = target AND relkind = 'r' AND relpersistence = 'u' AND NOT relispartition
                 AND pgquorum_internal.in_replicated_schema(relnamespace));
END
$$;

CREATE OR REPLACE FUNCTION pgquorum_internal.release_unlogged(target regclass) RETURNS void
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  PERFORM pgquorum_internal.require_no_dead_letters(target::text);
  IF EXISTS (SELECT FROM pgquorum_internal.displaced_row WHERE relation = target) THEN
    RAISE EXCEPTION 'table "%" cannot become unlogged while it has displaced rows', target USING ERRCODE = '55000',
      HINT = 'system.displaced_rows lists them. Remove what they conflict with, or insert and delete a row with the same key.';
  END IF;
  PERFORM pgquorum_internal.forget_relation(target), pgquorum_internal.drop_guard(target);
  INSERT INTO pgquorum_internal.unlogged_table VALUES (target) ON CONFLICT DO NOTHING;
END
$$;

CREATE OR REPLACE FUNCTION pgquorum_internal.tables_made_logged() RETURNS oid[]
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  logged oid[];
BEGIN
  IF NOT EXISTS (SELECT FROM pgquorum_internal.unlogged_table) THEN
    RETURN '{}';
  END IF;
  WITH gone AS (DELETE FROM pgquorum_internal.unlogged_table
                WHERE (SELECT relpersistence FROM pg_class WHERE oid = relation) IS DISTINCT FROM 'u' RETURNING relation)
  SELECT coalesce(array_agg(relation ORDER BY relation), '{}') INTO logged FROM gone
  WHERE pgquorum_internal.in_replicated_schema((SELECT relnamespace FROM pg_class WHERE oid = relation AND relkind = 'r' AND NOT relispartition));
  RETURN logged;
END
$$;

CREATE OR REPLACE FUNCTION pgquorum_internal.send_rows_made_logged(target regclass) RETURNS boolean
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  IF NOT pgquorum_internal.has_new_files(target) THEN
    RETURN false;
  ELSIF NOT pgquorum_internal.run_in_branches(format('SELECT pgquorum_internal.table_digest(%L)', target))
            <@ ARRAY['0', pgquorum_internal.table_digest(target::text)] THEN
    RAISE EXCEPTION 'table "%" would become replicated, but has different rows at the sites', target USING ERRCODE = '55000',
      HINT = 'Empty it at all sites but one, and run the statement there.';
  END IF;
  INSERT INTO pgquorum_internal.ddl_table (relation) VALUES (target) ON CONFLICT DO NOTHING;
  PERFORM pgquorum_internal.send_table(target, false);
  PERFORM pgquorum_internal.run_in_branches(format('SELECT pgquorum_internal.advance_sequences(%L)',
                                                   jsonb_build_object(pgquorum_internal.sequence_key(s.sequence), h + 1)))
  FROM pgquorum_internal.sequences_of(target) s, pgquorum_internal.highest_value(target, s.column_name) h WHERE h IS NOT NULL;
  RETURN true;
END
$$;

REVOKE ALL ON FUNCTION pgquorum_internal.is_shared_unlogged(oid), pgquorum_internal.release_unlogged(regclass),
  pgquorum_internal.tables_made_logged(), pgquorum_internal.send_rows_made_logged(regclass) FROM PUBLIC;

CREATE OR REPLACE FUNCTION pgquorum_internal.publication_tables(internal) RETURNS SETOF record
LANGUAGE c STABLE STRICT PARALLEL SAFE AS 'MODULE_PATHNAME', 'pgquorum_publication_tables';

REVOKE ALL ON FUNCTION pgquorum_internal.publication_tables(internal) FROM PUBLIC;

GRANT EXECUTE ON FUNCTION pgquorum_internal.publication_tables(internal) TO PUBLIC;

ALTER TABLE pgquorum_internal.pending_addition REPLICA IDENTITY FULL;

ALTER TABLE pgquorum_internal.pending_setval REPLICA IDENTITY FULL;

ALTER TABLE pgquorum_internal.published_key REPLICA IDENTITY FULL;

ALTER TABLE pgquorum_internal.replication_difference REPLICA IDENTITY FULL;

CREATE OR REPLACE FUNCTION pgquorum_internal.type_form(type oid) RETURNS jsonb
LANGUAGE sql STABLE SET search_path = pg_catalog, pg_temp AS $$
  SELECT jsonb_build_object(
    'labels', ARRAY(SELECT e.oid::text || ' ' || enumlabel FROM pg_enum e WHERE enumtypid = t.oid),
    'attributes', ARRAY(SELECT attnum FROM pg_attribute WHERE attrelid = t.typrelid AND attnum > 0 AND NOT attisdropped ORDER BY 1)::text)
  FROM pg_type t WHERE t.oid = type
$$;

CREATE OR REPLACE FUNCTION pgquorum_internal.value_forms(target regclass) RETURNS jsonb
LANGUAGE plpgsql STABLE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  IF NOT pgquorum_internal.has_custom_types(target) THEN
    RETURN '{}';
  ELSIF NOT EXISTS (SELECT FROM pgquorum_internal.row_state WHERE relation = target)
        AND NOT EXISTS (SELECT FROM pgquorum_internal.displaced_row WHERE relation = target)
        AND NOT pgquorum_internal.has_dead_letters(target::text) THEN
    RETURN '{}';
  END IF;
  RETURN (
    WITH RECURSIVE used(type) AS (
      SELECT atttypid FROM pg_attribute WHERE attrelid = target AND atttypid >= 16384
      UNION
      SELECT part FROM used JOIN pg_type t ON t.oid = used.type,
        LATERAL (VALUES (t.typelem), (t.typbasetype)
                 UNION ALL SELECT atttypid FROM pg_attribute WHERE attrelid = t.typrelid
                 UNION ALL SELECT rngsubtype FROM pg_range WHERE t.oid IN (rngtypid, rngmultitypid)) p(part)
      WHERE part >= 16384)
    SELECT coalesce(jsonb_object_agg(type, pgquorum_internal.type_form(type)), '{}') FROM used);
END
$$;

REVOKE ALL ON FUNCTION pgquorum_internal.type_form(oid), pgquorum_internal.value_forms(regclass) FROM PUBLIC;

CREATE TABLE pgquorum_internal.replicates_new_schemas (only_one boolean PRIMARY KEY DEFAULT true CHECK (only_one));

CREATE OR REPLACE FUNCTION pgquorum_internal.note_whole_database() RETURNS void
LANGUAGE sql VOLATILE SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS $$ INSERT INTO pgquorum_internal.replicates_new_schemas DEFAULT VALUES ON CONFLICT DO NOTHING $$;

CREATE OR REPLACE FUNCTION pgquorum_internal.is_whole_database() RETURNS boolean
LANGUAGE sql STABLE SET search_path = pg_catalog, pg_temp AS $$
  SELECT EXISTS (SELECT FROM pgquorum_internal.replicates_new_schemas)
      OR (SELECT bool_and(pgquorum_internal.in_replicated_schema(s)) IS TRUE FROM pgquorum_internal.application_schemas() s)
$$;

CREATE OR REPLACE FUNCTION pgquorum_internal.note_dropped_schema() RETURNS trigger
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  IF NOT EXISTS (SELECT FROM pgquorum_internal.application_schemas()) THEN
    PERFORM pgquorum_internal.note_whole_database();
  ELSIF to_regnamespace(quote_ident(OLD.schema_name)) IS NULL AND NOT pgquorum_internal.is_whole_database() THEN
    RAISE WARNING 'a new schema named "%" will not be replicated', OLD.schema_name
      USING HINT = 'Create it at every site, and call system.add_replicated_schema() again.';
  END IF;
  RETURN NULL;
END
$$;

CREATE TRIGGER notes_dropped_schemas AFTER DELETE ON pgquorum_internal.replicated_schema
FOR EACH ROW EXECUTE FUNCTION pgquorum_internal.note_dropped_schema();

ALTER TABLE pgquorum_internal.replicated_schema ENABLE ALWAYS TRIGGER notes_dropped_schemas;

CREATE OR REPLACE FUNCTION pgquorum_internal.new_schema_is_shared(name name) RETURNS boolean
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  IF NOT pgquorum_internal.is_whole_database() THEN
    RAISE NOTICE 'schema "%" is created at this site only', name USING DETAIL = 'The database has schemas that are not replicated.',
      HINT = 'After system.add_replicated_database(), new schemas are replicated.';
  ELSIF NOT pgquorum_internal.all_sites_are_current() THEN
    RAISE WARNING 'schema "%" is created at this site only', name USING HINT = 'Run ALTER EXTENSION pgquorum UPDATE at every site.';
  ELSE
    RETURN true;
  END IF;
  RETURN false;
END
$$;

CREATE OR REPLACE FUNCTION system.add_replicated_database(group_name text) RETURNS void
LANGUAGE plpgsql VOLATILE PARALLEL UNSAFE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  g pgquorum_internal.replication_group := pgquorum_internal.own_group(group_name);
BEGIN
  IF NOT pgquorum_internal.all_sites_are_current() THEN
    RAISE EXCEPTION 'a whole database cannot be replicated until all sites are updated' USING ERRCODE = '55000',
      HINT = 'Run ALTER EXTENSION pgquorum UPDATE at every site.';
  END IF;
  PERFORM system.add_replicated_schema(group_name, nspname)
  FROM (SELECT nspname FROM pg_namespace WHERE oid IN (SELECT pgquorum_internal.application_schemas()::oid) ORDER BY nspname) s;
  IF NOT FOUND THEN
    RAISE EXCEPTION 'database "%" has no schema to replicate', current_database() USING ERRCODE = '3F000',
      HINT = 'Create one at every site first.';
  END IF;
  PERFORM pgquorum_internal.note_whole_database();
  IF EXISTS (SELECT FROM pgquorum_internal.replication_site) THEN  -- the schemas follow in these branches, at the commit
    PERFORM pgquorum_internal.require_prepared(), pgquorum_internal.open_branches_once(g);
    PERFORM pgquorum_internal.run_in_branches('SELECT pgquorum_internal.require_prepared(), pgquorum_internal.note_whole_database()');
  END IF;
END
$$;

COMMENT ON FUNCTION system.add_replicated_database(text) IS
  'replicates all schemas of the database, present and future, as system.add_replicated_schema() does one';

CREATE OR REPLACE FUNCTION pgquorum_internal.expect_schema(name name) RETURNS void
LANGUAGE plpgsql VOLATILE SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  INSERT INTO pgquorum_internal.replicated_schema VALUES (name) ON CONFLICT DO NOTHING;
  IF FOUND AND to_regnamespace(quote_ident(name)) IS NOT NULL THEN
    RAISE EXCEPTION 'schema "%" already exists at site %, and is not replicated', name, (SELECT site_id FROM pgquorum_internal.replication_group)
      USING ERRCODE = '42P06', HINT = 'Drop or rename it there. Or SET pgquorum.replicate_ddl = off for a schema of this site alone.';
  END IF;
END
$$;

CREATE OR REPLACE FUNCTION pgquorum_internal.replicate_new_schema(name name, old_name name) RETURNS void
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  g pgquorum_internal.replication_group := (SELECT r FROM pgquorum_internal.replication_group r);
  resolver text := (SELECT min(f) FROM (SELECT g.conflict_function UNION ALL SELECT conflict_function FROM pgquorum_internal.replicated_table
                                        WHERE old_name IS NOT NULL) used(f)
                    WHERE (parse_ident(f, false))[1] = old_name);
BEGIN
  IF resolver IS NOT NULL THEN
    RAISE EXCEPTION 'cannot rename schema "%" because conflict function % is in it', old_name, resolver USING ERRCODE = '0A000',
      HINT = 'Create a new schema, and move the other objects with SET SCHEMA.';
  END IF;
  PERFORM pgquorum_internal.require_own_identity(), pgquorum_internal.open_branches_once(g);
  IF NOT pgquorum_internal.all_sites_are_current() THEN
    RAISE EXCEPTION 'a replicated schema cannot be renamed until all sites are updated' USING ERRCODE = '0A000',
      HINT = 'Run ALTER EXTENSION pgquorum UPDATE at every site.';
  END IF;
  -- Or two sites that create the same schema would wait for each other.
  PERFORM pgquorum_internal.call_at_first_site(g, 'pgquorum_internal.take_ddl_turn()');
  PERFORM pgquorum_internal.expect_schema(name), pgquorum_internal.run_in_branches(format('SELECT pgquorum_internal.expect_schema(%L)', name));
END
$$;

REVOKE ALL ON FUNCTION pgquorum_internal.note_whole_database(), pgquorum_internal.is_whole_database(), pgquorum_internal.note_dropped_schema(),
  pgquorum_internal.new_schema_is_shared(name), system.add_replicated_database(text),
  pgquorum_internal.expect_schema(name), pgquorum_internal.replicate_new_schema(name, name) FROM PUBLIC;

GRANT EXECUTE ON FUNCTION pgquorum_internal.expect_schema(name), pgquorum_internal.note_whole_database() TO pgquorum_site;

CREATE TABLE pgquorum_internal.shard_partitioned (
  relid oid PRIMARY KEY,
  key integer NOT NULL,
  chunks integer NOT NULL
) USING heap;

CREATE TABLE pgquorum_internal.shard_contact (
  key text PRIMARY KEY,
  watermark timestamptz NOT NULL DEFAULT '-infinity',  
  refusal text,
  
  coordinator text,
  cluster_id text,
  database oid,
  lossless_since bigint
) USING heap;

CREATE TRIGGER changed AFTER INSERT OR UPDATE OR DELETE ON pgquorum_internal.shard_partitioned
FOR EACH ROW EXECUTE FUNCTION pgquorum_internal.shard_catalog_changed();

ALTER TABLE pgquorum_internal.shard_partitioned ENABLE ALWAYS TRIGGER changed;

CREATE OR REPLACE VIEW pgquorum_internal.distributions AS
SELECT relid, key, chunks, attname AS key_name, atttypid AS key_type
FROM (SELECT relid, key, chunks FROM pgquorum_internal.shard_table UNION ALL TABLE pgquorum_internal.shard_partitioned) d
LEFT JOIN pg_catalog.pg_attribute ON attrelid = relid AND attnum = key;

CREATE OR REPLACE FUNCTION pgquorum_internal.pending_check(group_id integer) RETURNS text STRICT
LANGUAGE c AS '$libdir/pgquorum_sharding', 'pgquorum_pending_check';

REVOKE ALL ON FUNCTION pgquorum_internal.pending_check FROM PUBLIC;

CREATE OR REPLACE FUNCTION pgquorum_internal.lock_layout_in(mode text) RETURNS void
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

CREATE OR REPLACE FUNCTION pgquorum_internal.lock_layout() RETURNS void
LANGUAGE sql SET search_path = pg_catalog, pg_temp AS $$ SELECT pgquorum_internal.lock_layout_in('EXCLUSIVE') $$;

CREATE OR REPLACE FUNCTION pgquorum_internal.audit_shard_command(action text, object text, VARIADIC arguments text[] DEFAULT '{}') RETURNS void
LANGUAGE sql SET search_path = pg_catalog, pg_temp AS $$
  SELECT pgquorum_internal.audit(action, object, left(array_to_string('database=' || current_database() || arguments, ', '), 512))
$$;

REVOKE ALL ON FUNCTION pgquorum_internal.audit_shard_command FROM PUBLIC;

CREATE OR REPLACE FUNCTION pgquorum_internal.chunk_name(t pgquorum_internal.shard_table) RETURNS text
LANGUAGE sql SET search_path = pg_catalog, pg_temp
AS $$ SELECT CASE t.key WHEN 0 THEN 'r' ELSE 't' END || t.id::text $$;

CREATE TABLE pgquorum_internal.shard_identity (
  only_one boolean PRIMARY KEY DEFAULT true CHECK (only_one),
  cluster_id text NOT NULL,
  database oid NOT NULL,
  watermark timestamptz NOT NULL DEFAULT '-infinity',  
  bound_at timestamptz NOT NULL DEFAULT now()          
) USING heap;

CREATE OR REPLACE FUNCTION pgquorum_internal.shard_record_identity() RETURNS void
LANGUAGE sql SET search_path = pg_catalog, pg_temp AS $$
  INSERT INTO pgquorum_internal.shard_identity (cluster_id, database)
  SELECT cluster_id, oid FROM system.node_status, pg_database WHERE datname = current_database() AND cluster_id IS NOT NULL
  ON CONFLICT (only_one) DO UPDATE SET cluster_id = excluded.cluster_id, database = excluded.database
$$;

CREATE OR REPLACE FUNCTION pgquorum_internal.shard_is_copy() RETURNS boolean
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

CREATE OR REPLACE FUNCTION pgquorum_internal.shard_is_asynchronous() RETURNS boolean
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  RETURN (SELECT required_acks = 0 FROM system.write_gate) AND (SELECT count(*) > 1 FROM system.cluster_members WHERE role IS DISTINCT FROM 'witness');
END
$$;

CREATE OR REPLACE FUNCTION pgquorum_internal.shard_facts() RETURNS jsonb SECURITY DEFINER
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

CREATE OR REPLACE FUNCTION pgquorum_internal.shard_rebind(new_key text, new_coordinator text, new_epoch bigint) RETURNS void
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  DELETE FROM pgquorum_internal.shard_binding;
  INSERT INTO pgquorum_internal.shard_binding VALUES (new_key, new_coordinator, new_epoch);
  PERFORM pg_terminate_backend(pid) FROM pgquorum_internal.shard_sessions() WHERE owner <> new_coordinator || '.' || new_epoch::text;
  PERFORM pg_terminate_backend(pid, 5000) FROM pgquorum_internal.shard_sessions() WHERE owner <> new_coordinator || '.' || new_epoch::text;
END
$$;

CREATE OR REPLACE FUNCTION pgquorum_internal.shard_bind(known_key text, new_coordinator text, new_epoch bigint) RETURNS text SECURITY DEFINER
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

CREATE OR REPLACE FUNCTION pgquorum_internal.shard_hello(own_key text, own_coordinator text, own_epoch bigint) RETURNS bigint SECURITY DEFINER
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

CREATE OR REPLACE FUNCTION pgquorum_internal.shard_has_commit(timeline bigint, lsn pg_lsn) RETURNS boolean STRICT
LANGUAGE c AS '$libdir/pgquorum_sharding', 'pgquorum_shard_has_commit';

CREATE OR REPLACE FUNCTION pgquorum_internal.shard_check_watermark(known timestamptz, latest jsonb) RETURNS void SECURITY DEFINER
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

CREATE OR REPLACE FUNCTION pgquorum_internal.shard_advance_watermark() RETURNS timestamptz SECURITY DEFINER
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  durable timestamptz;
BEGIN
  UPDATE pgquorum_internal.shard_identity SET watermark = greatest(watermark + interval '1 us', statement_timestamp())
  RETURNING CASE WHEN pgquorum_internal.shard_is_asynchronous() THEN '-infinity' ELSE watermark END INTO durable;
  RETURN durable;
END
$$;

CREATE OR REPLACE FUNCTION pgquorum_internal.shard_unbind(own_key text) RETURNS void SECURITY DEFINER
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

CREATE OR REPLACE FUNCTION pgquorum_internal.shard_waits() RETURNS text SECURITY DEFINER
LANGUAGE sql SET search_path = pg_catalog, pg_temp AS $$
  WITH s AS MATERIALIZED (SELECT pid, waits, CASE WHEN coordinator_pid LIKE '%@%' THEN '-' || pid::text ELSE coordinator_pid END AS coordinator_pid
                          FROM pgquorum_internal.shard_sessions())
  SELECT string_agg(w.coordinator_pid || ' ' || h.coordinator_pid, ' ')
  FROM (SELECT coordinator_pid, unnest(pg_blocking_pids(pid)) AS pid FROM s WHERE waits) w JOIN s h USING (pid)
$$;

CREATE OR REPLACE FUNCTION pgquorum_internal.shard_schema(chunk integer) RETURNS text IMMUTABLE
LANGUAGE sql SET search_path = pg_catalog, pg_temp
AS $$ SELECT CASE chunk WHEN -1 THEN 'pgquorum_reference' ELSE 'pgquorum_chunk_' || chunk::text END $$;

CREATE OR REPLACE FUNCTION pgquorum_internal.shard_column(definition jsonb) RETURNS text
LANGUAGE sql SET search_path = pg_catalog, pg_temp SET quote_all_identifiers = on
AS $$ SELECT format('%I %s', definition ->> 'name', definition ->> 'type') $$;

REVOKE ALL ON FUNCTION pgquorum_internal.shard_column FROM PUBLIC;

GRANT EXECUTE ON FUNCTION pgquorum_internal.shard_column TO pgquorum_shard;

CREATE OR REPLACE FUNCTION pgquorum_internal.shard_define_column(target text, old jsonb, new jsonb) RETURNS void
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

CREATE OR REPLACE FUNCTION pgquorum_internal.shard_define(chunk integer, name text, old jsonb, new jsonb) RETURNS void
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

REVOKE ALL ON FUNCTION pgquorum_internal.shard_record_identity, pgquorum_internal.shard_is_copy, pgquorum_internal.shard_check_watermark,
  pgquorum_internal.shard_has_commit, pgquorum_internal.shard_advance_watermark, pgquorum_internal.shard_is_asynchronous FROM PUBLIC;

GRANT EXECUTE ON FUNCTION pgquorum_internal.shard_check_watermark, pgquorum_internal.shard_has_commit,
  pgquorum_internal.shard_advance_watermark TO pgquorum_shard;

CREATE TABLE pgquorum_internal.shard_catalog_version (
  group_id integer PRIMARY KEY,
  generation bigint NOT NULL,
  coordinator bigint NOT NULL,
  epoch bigint NOT NULL,
  timeline bigint NOT NULL,
  version bigint NOT NULL  
) USING heap;

CREATE OR REPLACE FUNCTION pgquorum_internal.publish_version(id integer, generation bigint, coordinator bigint, epoch bigint, timeline bigint, version bigint)
RETURNS void LANGUAGE sql SET search_path = pg_catalog, pg_temp SET lock_timeout = '10ms' AS $$
  DELETE FROM pgquorum_internal.shard_catalog_version WHERE group_id = id;
  INSERT INTO pgquorum_internal.shard_catalog_version SELECT id, generation, coordinator, epoch, timeline, version WHERE coordinator <> 0;
$$;

CREATE OR REPLACE FUNCTION pgquorum_internal.withdraw_version(g pgquorum_internal.shard_group) RETURNS void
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

CREATE OR REPLACE FUNCTION pgquorum_internal.reserve_values(sequence oid) RETURNS text STRICT
LANGUAGE c AS '$libdir/pgquorum_sharding', 'pgquorum_reserve_values';

CREATE OR REPLACE FUNCTION pgquorum_internal.standby_commit(group_id integer, version bigint) RETURNS text STRICT
LANGUAGE c AS '$libdir/pgquorum_sharding', 'pgquorum_standby_commit';

CREATE OR REPLACE FUNCTION pgquorum_internal.inserted_rows() RETURNS text
LANGUAGE sql SET search_path = pg_catalog, pg_temp AS $$
  SELECT string_agg(concat_ws(' ', relid, pg_stat_get_tuples_inserted(relid)), ' ') FROM pgquorum_internal.shard_table
$$;

CREATE OR REPLACE FUNCTION pgquorum_internal.shard_admission(raises boolean) RETURNS text STRICT
LANGUAGE c AS '$libdir/pgquorum_sharding', 'pgquorum_shard_admission';

CREATE OR REPLACE FUNCTION pgquorum_internal.shard_revoke_version(lock_timeout_ms integer) RETURNS void SECURITY DEFINER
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

CREATE TABLE system.shard_group_dump (
  key text,
  coordinator text,
  epoch bigint,
  chunks integer[],
  watermark timestamptz,
  CONSTRAINT restore_needs_its_trigger_enabled CHECK (false)
) USING heap;

COMMENT ON TABLE system.shard_group_dump IS 'always empty; carries system.shard_group_binding() through pg_dump and a restore';

GRANT SELECT, INSERT ON system.shard_group_dump TO PUBLIC;

CREATE OR REPLACE FUNCTION system.shard_group_binding() RETURNS SETOF system.shard_group_dump
LANGUAGE sql STABLE SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
  SELECT key, coordinator, epoch, ARRAY(SELECT chunk FROM pgquorum_internal.shard_owned),
         CASE WHEN EXISTS (SELECT FROM pg_prepared_xacts x WHERE x.database = current_database()) THEN '-infinity'
              WHEN pg_is_in_recovery() OR NOT EXISTS (SELECT FROM pgquorum_internal.shard_sessions()) THEN watermark
              ELSE greatest(watermark, now()) END
  FROM pgquorum_internal.shard_binding, pgquorum_internal.shard_identity
  WHERE pg_has_role(session_user, 'pgquorum_shard', 'MEMBER') OR pg_has_role(session_user, 'pg_read_all_data', 'MEMBER')
$$;

COMMENT ON FUNCTION system.shard_group_binding() IS 'for pg_dump: which shard group this database is; empty for a role that cannot read the chunks';

GRANT EXECUTE ON FUNCTION system.shard_group_binding() TO PUBLIC;

SELECT pg_catalog.pg_extension_config_dump('system.shard_group_dump', 'UNION ALL SELECT * FROM system.shard_group_binding()');

CREATE OR REPLACE FUNCTION pgquorum_internal.restore_shard_binding() RETURNS trigger
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  INSERT INTO pgquorum_internal.shard_identity VALUES (true, '', 0, NEW.watermark);
  INSERT INTO pgquorum_internal.shard_binding VALUES (NEW.key, NEW.coordinator, NEW.epoch);
  INSERT INTO pgquorum_internal.shard_owned SELECT unnest(NEW.chunks);
  RETURN NULL;
END
$$;

REVOKE ALL ON FUNCTION pgquorum_internal.restore_shard_binding() FROM PUBLIC;

CREATE TRIGGER restore BEFORE INSERT ON system.shard_group_dump
FOR EACH ROW EXECUTE FUNCTION pgquorum_internal.restore_shard_binding();

ALTER TABLE system.shard_group_dump ENABLE ALWAYS TRIGGER restore;

CREATE OR REPLACE FUNCTION pgquorum_internal.shard_log_change() RETURNS trigger
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  IF TG_OP <> 'INSERT' THEN
    INSERT INTO pgquorum_internal.shard_change VALUES (TG_RELID, DEFAULT, OLD.ctid, false, pgquorum_internal.exact_text(OLD));
  END IF;
  IF TG_OP <> 'DELETE' THEN
    INSERT INTO pgquorum_internal.shard_change VALUES (TG_RELID, DEFAULT, NEW.ctid, true, pgquorum_internal.exact_text(NEW));
  END IF;
  RETURN NULL;
END
$$;

CREATE OR REPLACE FUNCTION pgquorum_internal.shard_mark(chunk integer, exclusive boolean DEFAULT false) RETURNS text
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  mark text := 'v2 ' || pgquorum_internal.shard_timeline()::text;
  target regclass;
BEGIN
  FOR target IN SELECT pgquorum_internal.shard_tables(chunk) LOOP
    EXECUTE format('LOCK TABLE %s IN ACCESS %s MODE', target, CASE WHEN exclusive THEN 'EXCLUSIVE' ELSE 'SHARE' END);
    mark := mark || ' ' || pg_relation_filenode(target)::text;
  END LOOP;
  RETURN md5(mark);
END
$$;

CREATE OR REPLACE FUNCTION pgquorum_internal.shard_export(chunk integer, name text, copied bigint, bytes integer) RETURNS text
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp SET enable_seqscan = off AS $$
DECLARE
  source CONSTANT regclass := format('%I.%I', pgquorum_internal.shard_schema(chunk), name);
  blocks CONSTANT bigint := pg_relation_size(source) / current_setting('block_size')::int;
  next bigint := copied + ceil(bytes::numeric * blocks / greatest(pg_table_size(source), 1));
  result text;
BEGIN
  next := CASE WHEN next >= blocks AND bytes > 0 THEN 4294967295 ELSE next END;
  EXECUTE format($query$
    WITH range AS NOT MATERIALIZED (
      SELECT pgquorum_internal.exact_text(c.*) AS content FROM %s c WHERE c.ctid >= $5 AND c.ctid < $6),
    log AS NOT MATERIALIZED (SELECT * FROM pgquorum_internal.shard_change WHERE chunk_table = $1),
    cut AS (SELECT coalesce(max(position), 0) AS last
            FROM (SELECT position, sum(octet_length(content)) OVER (ORDER BY position) - octet_length(content) AS before
                  FROM log ORDER BY position LIMIT 5000) oldest WHERE before < 8000000),
    taken AS (DELETE FROM pgquorum_internal.shard_change WHERE chunk_table = $1 AND position <= (TABLE cut) RETURNING *),
    rest AS (SELECT coalesce(max(position) - (TABLE cut), 0) AS pending FROM log)
    SELECT json_build_object('next', CASE pending WHEN 0 THEN $3 ELSE $2 END, 'blocks', $4, 'pending', pending) || E'\n' ||
           json_build_object('changes', ARRAY(SELECT inserted::int::text || content FROM taken WHERE location < $5 ORDER BY position),
                             'rows', ARRAY(SELECT content FROM range WHERE pending = 0 AND $2 < $3))
    FROM rest$query$, source)
  INTO result USING source::oid, copied, next, blocks, format('(%s,0)', copied)::tid, format('(%s,0)', next)::tid;
  RETURN result;
END
$$;

CREATE OR REPLACE FUNCTION pgquorum_internal.shard_import(chunk integer, name text, batch jsonb) RETURNS void
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  target CONSTANT regclass := format('%I.%I', pgquorum_internal.shard_schema(chunk), name);
  same_key CONSTANT text := (SELECT string_agg(format('AND c.%I = (gone.parsed).%1$I', attname), ' ')
                             FROM pg_constraint JOIN pg_attribute ON attrelid = conrelid AND attnum = ANY (conkey)
                             WHERE conrelid = target AND contype = 'p');
  removed text[];
  added text[];
  deleted bigint;
BEGIN
  -- Only the net effect is applied, so the order of the changes does not matter.
  SELECT array_agg(content) FILTER (WHERE net < 0), array_agg(content) FILTER (WHERE net > 0) INTO removed, added
  FROM (SELECT substr(change, 2) COLLATE "C" AS content, sum(left(change, 1)::int * 2 - 1) AS net
        FROM jsonb_array_elements_text(batch -> 'changes') change GROUP BY 1) effect, generate_series(1, abs(net));
  IF removed IS NOT NULL THEN
    EXECUTE format($query$
      WITH gone AS MATERIALIZED (SELECT content, content::%1$s AS parsed, count(*)::int AS copies FROM unnest($1) content GROUP BY 1)
      DELETE FROM %1$s WHERE ctid = ANY (ARRAY(
        SELECT unnest((array_agg(c.ctid))[1:gone.copies])
        FROM gone JOIN %1$s c ON pgquorum_internal.exact_text(c.*) = gone.content %2$s
        GROUP BY gone.content, gone.copies))$query$, target, same_key) USING removed;
    GET DIAGNOSTICS deleted = ROW_COUNT;
    IF deleted <> cardinality(removed) THEN
      RAISE data_corrupted USING MESSAGE = 'the copy of a chunk lacks a row that its source has changed';
    END IF;
  END IF;
  EXECUTE format('INSERT INTO %1$s SELECT (parsed).* FROM (SELECT unnest($1)::%1$s AS parsed OFFSET 0) rows', target)
  USING added || ARRAY(SELECT jsonb_array_elements_text(batch -> 'rows'));
END
$$;

CREATE OR REPLACE FUNCTION pgquorum_internal.stored_value(bytes bytea, of_type anyelement) RETURNS anyelement IMMUTABLE PARALLEL SAFE
LANGUAGE c AS '$libdir/pgquorum_sharding', 'pgquorum_stored_value';

CREATE OR REPLACE FUNCTION pgquorum_internal.extension_signature(extension oid) RETURNS text
LANGUAGE sql SET search_path = pg_catalog, pg_temp AS $$
  SELECT format('%s %s in schema %s', extname, extversion, nspname)
  FROM pg_extension e JOIN pg_namespace n ON n.oid = extnamespace WHERE e.oid = extension
$$;

CREATE OR REPLACE FUNCTION pgquorum_internal.group_has_extension(group_id integer, signature text) RETURNS boolean
LANGUAGE sql SET search_path = pg_catalog, pg_temp AS $$
  SELECT CASE WHEN pgquorum_internal.at_group(group_id, 'SELECT to_regproc(''pgquorum_internal.stored_value'')', false) IS NOT NULL
         THEN pgquorum_internal.at_group(group_id, format(
           'SELECT 1 FROM pg_extension WHERE pgquorum_internal.extension_signature(oid) = %L AND has_schema_privilege(extnamespace, %L)',
           signature, 'USAGE'), false) END IS NOT NULL
$$;

CREATE OR REPLACE FUNCTION pgquorum_internal.shared_extension_of(catalog regclass, object oid) RETURNS text
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  signature CONSTANT text := (
    SELECT pgquorum_internal.extension_signature(e.oid) FROM pg_depend JOIN pg_extension e ON e.oid = refobjid
    WHERE classid = catalog AND objid = object AND deptype = 'e' AND extconfig IS NULL AND extname <> 'pgquorum');
BEGIN
  IF signature IS NULL OR EXISTS (SELECT FROM pgquorum_internal.shard_table WHERE definition -> 'extensions' ? signature) THEN
    RETURN signature;
  END IF;
  PERFORM pgquorum_internal.begin_chunk_change();  -- no group is added meanwhile
  RETURN (SELECT signature FROM pgquorum_internal.shard_group WHERE active HAVING bool_and(pgquorum_internal.group_has_extension(id, signature)));
END
$$;

CREATE OR REPLACE FUNCTION pgquorum_internal.decoded_type(type oid) RETURNS regtype
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  RETURN (SELECT CASE WHEN typtype = 'd' THEN pgquorum_internal.decoded_type(typbasetype)
                      WHEN typtype = 'b' AND typcategory <> 'A' THEN oid::regtype END FROM pg_type WHERE oid = type AND oid >= 16384);
END
$$;

CREATE OR REPLACE FUNCTION pgquorum_internal.shared_extensions(target oid) RETURNS jsonb
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  RETURN (
    SELECT jsonb_strip_nulls(jsonb_build_object('extensions', jsonb_object_agg(signature, true)))
    FROM (SELECT 'pg_type'::regclass::oid, pgquorum_internal.decoded_type(atttypid)::oid
          FROM pg_attribute WHERE attrelid = target AND atttypid >= 16384
          UNION SELECT refclassid, refobjid FROM pg_index JOIN pg_depend ON classid = 'pg_class'::regclass AND objid = indexrelid
          WHERE indrelid = target AND deptype = 'n') used (catalog, object),
         pgquorum_internal.shared_extension_of(catalog, object) signature
    WHERE signature IS NOT NULL);
END
$$;

CREATE OR REPLACE FUNCTION pgquorum_internal.is_extension_index(i pg_index) RETURNS boolean
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  expressions CONSTANT text := concat(i.indexprs, i.indpred);
BEGIN
  IF pgquorum_internal.is_portable(i) OR expressions LIKE '%:varattno 0 %' THEN
    RETURN false;
  END IF;
  RETURN (SELECT relam < 16384 FROM pg_class WHERE oid = i.indexrelid) AND (
    SELECT bool_and(CASE WHEN refclassid IN ('pg_proc'::regclass, 'pg_operator'::regclass, 'pg_opclass'::regclass)
                    THEN pgquorum_internal.shared_extension_of(refclassid, refobjid) END IS NOT NULL) IS NOT false
    FROM pg_depend WHERE classid = 'pg_class'::regclass AND objid = i.indexrelid AND deptype = 'n' AND refobjid >= 16384) AND (
    SELECT bool_and(CASE WHEN NOT pgquorum_internal.is_opaque(a) THEN true
                         WHEN expressions LIKE '%:varattno ' || attnum::text || ' %' THEN false
                         WHEN attnum <> ALL (i.indkey) THEN true
                         ELSE attcollation < 16384
                              AND pgquorum_internal.shared_extension_of('pg_type', pgquorum_internal.decoded_type(atttypid)) IS NOT NULL END)
    FROM pg_attribute a WHERE attrelid = i.indrelid AND attnum > 0 AND NOT attisdropped);
END
$$;

CREATE OR REPLACE FUNCTION pgquorum_internal.extension_index_text(i pg_index, decoded boolean) RETURNS text
LANGUAGE sql SET search_path = pg_catalog, pg_temp AS $$
  SELECT format('USING %I (%s)%s%s', min(amname), string_agg(CASE WHEN type IS NOT NULL AND NOT decoded THEN key ELSE concat(
           CASE WHEN type IS NULL THEN format('(%s)', key) ELSE format('pgquorum_internal.stored_value(%s, NULL::%s)', key, type) END,
           ' COLLATE ' || nullif(i.indcollation[n], 0)::regcollation::text,
           CASE WHEN opcintype <> 'anyenum'::regtype THEN format(' %s.%I', opcnamespace::regnamespace, opcname) END,
           (ARRAY[' DESC NULLS LAST', ' NULLS FIRST', ' DESC'])[i.indoption[n]]) END, ', ' ORDER BY n),
         CASE WHEN i.indnullsnotdistinct THEN ' NULLS NOT DISTINCT' END, ' WHERE ' || pg_get_expr(i.indpred, i.indrelid))
  FROM generate_series(0, i.indnkeyatts - 1) n JOIN pg_opclass o ON o.oid = i.indclass[n] JOIN pg_am m ON m.oid = opcmethod
  LEFT JOIN pg_attribute ON attrelid = i.indrelid AND attnum = i.indkey[n],
       pg_get_indexdef(i.indexrelid, n + 1, false) key, pgquorum_internal.decoded_type(atttypid) type
$$;

CREATE OR REPLACE FUNCTION pgquorum_internal.extension_indexes(target oid) RETURNS jsonb
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  RETURN (
    WITH indexes AS MATERIALIZED (SELECT i, i.* FROM pg_index i WHERE indrelid = target AND indisready)
    SELECT coalesce(jsonb_object_agg(
      format('i%s_%s%s', oid, relfilenode, CASE WHEN decoded THEN 'x' WHEN indisprimary THEN 'p' END),
      jsonb_build_object('verb', concat('CREATE ', CASE WHEN indisunique THEN 'UNIQUE ' END, 'INDEX'), 'primary', indisprimary AND NOT decoded,
                         'using', pgquorum_internal.extension_index_text(i, decoded))), '{}')
    FROM indexes JOIN pg_class ON oid = indexrelid, unnest(ARRAY[true, false]) decoded
    WHERE (decoded OR indisunique) AND pgquorum_internal.is_extension_index(i));
END
$$;

CREATE OR REPLACE FUNCTION pgquorum_internal.require_shared_extensions(g pgquorum_internal.shard_group) RETURNS void
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  signature text;
BEGIN
  FOR signature IN SELECT DISTINCT pgquorum_internal.extension_signature(e.oid)
                   FROM pgquorum_internal.shard_table, jsonb_object_keys(definition -> 'extensions') recorded
                   JOIN pg_extension e ON starts_with(recorded, extname || ' ') LOOP
    IF NOT pgquorum_internal.group_has_extension(g.id, signature) THEN
      RAISE object_not_in_prerequisite_state USING MESSAGE = format('shard group "%s" lacks extension %s', g.name, signature),
        DETAIL = 'Queries and indexes of distributed tables use it at the other groups.',
        HINT = 'Create it there, and let pgquorum_shard use its schema. The group needs this version of pgquorum too.';
    END IF;
  END LOOP;
END
$$;

REVOKE ALL ON FUNCTION pgquorum_internal.stored_value, pgquorum_internal.extension_signature, pgquorum_internal.group_has_extension,
  pgquorum_internal.shared_extension_of, pgquorum_internal.decoded_type, pgquorum_internal.shared_extensions,
  pgquorum_internal.is_extension_index, pgquorum_internal.extension_index_text, pgquorum_internal.extension_indexes,
  pgquorum_internal.require_shared_extensions FROM PUBLIC;

GRANT EXECUTE ON FUNCTION pgquorum_internal.stored_value, pgquorum_internal.extension_signature TO pgquorum_shard;

CREATE OR REPLACE FUNCTION pgquorum_internal.check_residency_kept(target regclass) RETURNS void
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp SET datestyle = 'ISO, YMD' SET timezone = UTC AS $$
BEGIN
  IF EXISTS (SELECT FROM pgquorum_internal.shard_residency
             WHERE relid IN (SELECT target UNION SELECT pg_partition_ancestors(target)) AND (chunk <> system.chunk_of(relid, key) OR EXISTS (
       SELECT FROM pg_class c JOIN pg_am m ON m.oid = relam WHERE target IN (c.oid, relrewrite) AND relkind = 'r' AND amname <> 'distributed'
         AND EXISTS (SELECT FROM pgquorum_internal.shard_table t WHERE t.relid = target AND definition IS NOT NULL)))) THEN
    RAISE check_violation USING MESSAGE = format('this change would break the residency rules of table %s', target),
      HINT = 'Remove them first: system.set_residency(relation, key, NULL).';
  END IF;
END
$$;

CREATE OR REPLACE FUNCTION system.set_residency(relation regclass, key text, shard_groups text[]) RETURNS void SECURITY DEFINER
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp SET datestyle = 'ISO, YMD' SET timezone = UTC AS $$
DECLARE
  chunk_id integer;
  allowed text[];
BEGIN
  IF key IS NULL OR shard_groups = '{}' THEN
    RAISE invalid_parameter_value USING MESSAGE = 'a residency rule needs a key and at least one shard group';
  END IF;
  PERFORM pgquorum_internal.lock_layout();
  chunk_id := system.chunk_of(relation, key);
  DELETE FROM pgquorum_internal.shard_residency r WHERE relid = relation AND r.key = set_residency.key;
  IF shard_groups IS NULL AND NOT FOUND THEN
    RAISE undefined_object USING MESSAGE = format('key %L of %s has no residency rule', key, relation), HINT = 'See system.residency.';
  ELSIF shard_groups IS NOT NULL THEN
    allowed := ARRAY(SELECT DISTINCT pgquorum_internal.group_of_node(unnest(shard_groups)) ORDER BY 1);
    INSERT INTO pgquorum_internal.shard_residency VALUES (relation, key, chunk_id, allowed);
    PERFORM pgquorum_internal.check_residency(chunk_id, allowed);
    IF EXISTS (SELECT FROM pgquorum_internal.shard_move WHERE chunk = chunk_id AND status IN ('pending', 'moving')) THEN
      RAISE object_in_use USING MESSAGE = format('chunk %s is moving', chunk_id),
        HINT = 'Wait for system.rebalancing_status, or call system.cancel_rebalancing().';
    ELSIF EXISTS (SELECT FROM system.residency r WHERE r.table_name = relation AND r.key = set_residency.key AND NOT satisfied) THEN
      RAISE WARNING 'the rows of key % are at another shard group', quote_literal(key) USING HINT = 'system.rebalance_data() moves them.';
    END IF;
  END IF;
  PERFORM pgquorum_internal.audit_shard_command('set_residency', relation::text, 'relation=' || relation::text, 'key=' || key,
                                                'shard_groups=' || allowed::text);
END
$$;

CREATE OR REPLACE FUNCTION pgquorum_internal.is_portable(i pg_index) RETURNS boolean
LANGUAGE sql SET search_path = pg_catalog, pg_temp AS $$
  WITH uses AS (SELECT * FROM pg_depend WHERE classid = 'pg_class'::regclass AND objid = i.indexrelid AND deptype <> 'P')
  SELECT NOT EXISTS (SELECT FROM uses WHERE refobjid >= 16384 AND refobjid <> i.indrelid AND refclassid <> 'pg_constraint'::regclass)
     AND concat(i.indexprs, i.indpred) NOT LIKE '%:varattno 0 %'
     AND NOT EXISTS (SELECT FROM pg_attribute a
                     WHERE attrelid = i.indrelid AND (attnum = ANY (i.indkey) OR attnum IN (SELECT refobjsubid FROM uses))
                       AND CASE WHEN NOT attisdropped THEN pgquorum_internal.is_opaque(a) END)
$$;

CREATE OR REPLACE FUNCTION pgquorum_internal.check_distributable(target oid) RETURNS void
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  t CONSTANT pgquorum_internal.distributions := (SELECT d FROM pgquorum_internal.distributions d WHERE relid = target);
  problem record;
BEGIN
  WITH columns AS MATERIALIZED (SELECT a, a.* FROM pg_attribute a WHERE attrelid = target AND attnum > 0 AND NOT attisdropped),
  indexes AS (SELECT i, i.* FROM pg_index i WHERE indrelid = target AND (indisunique OR indisexclusion))
  SELECT 'It is not an ordinary logged table.' AS detail, 'Copy its rows into one.' AS hint INTO problem
  FROM pg_class c LEFT JOIN pg_am m ON m.oid = relam
  WHERE c.oid = target AND (relkind NOT IN ('r', 'p') OR relpersistence <> 'p' OR amname NOT IN ('heap', 'distributed') OR target < 16384
                            OR relnamespace = 'pgquorum_internal'::regnamespace)
  UNION ALL SELECT 'It takes part in inheritance.', 'Use partitions, or a table without parents and children.'
  FROM pg_inherits JOIN pg_class ON oid = inhrelid WHERE target IN (inhrelid, inhparent) AND NOT relispartition
  UNION ALL SELECT 'A reference table cannot be partitioned.', 'Distribute it by a key.'
  FROM pg_partitioned_table WHERE partrelid = target AND t.key = 0
  UNION ALL SELECT format('Foreign key "%s" joins it with fusion table %s.', conname, c.oid::regclass),
                   'No transaction can lock rows of both. Drop the foreign key, or use a reference table in place of the fusion table.'
  FROM pg_constraint JOIN pg_class c ON c.oid IN (conrelid, confrelid) JOIN pg_am m ON m.oid = relam
  WHERE contype = 'f' AND target IN (conrelid, confrelid) AND amname = 'fusion'
  UNION ALL SELECT 'Logical replication would miss its rows.', 'Keep it out of publications, subscriptions and multi-master groups.'
  WHERE EXISTS (SELECT FROM pg_publication, pg_get_publication_tables(pubname) p WHERE p.relid = target)
     OR EXISTS (SELECT FROM pg_publication_rel WHERE prrelid = target)
     OR EXISTS (SELECT FROM pg_subscription_rel WHERE srrelid = target)
     OR EXISTS (SELECT FROM pg_trigger JOIN pg_proc p ON p.oid = tgfoid
                WHERE tgrelid = target AND pronamespace = 'pgquorum_internal'::regnamespace)
  UNION ALL SELECT format('The type of column "%s" has no binary format.', attname), 'Use another type.'
  FROM columns WHERE pgquorum_internal.storage_type(atttypid) = 0
  UNION ALL SELECT 'It needs a distribution key of a built-in scalar type and collation, which is not generated.',
                   'To change the key of a distributed table, call system.undistribute_table() first.'
  WHERE t.key <> 0 AND NOT EXISTS (SELECT FROM columns WHERE attnum = t.key AND attgenerated = '' AND NOT pgquorum_internal.is_opaque(a)
                                                         AND pgquorum_internal.hash_family(atttypid) <> 0)
  UNION ALL SELECT format('Unique index %s does not include the distribution key.', indexrelid::regclass),
                   'Add the key to its columns, or make the table a reference table.'
  FROM indexes WHERE indisunique AND t.key <> 0 AND t.key <> ALL (indkey[0:indnkeyatts - 1])
  UNION ALL SELECT format('The shard groups cannot enforce %s.', indexrelid::regclass),
                   'Use a unique index that is not deferrable, and has only functions and types that all groups have.'
  FROM indexes WHERE indisexclusion OR NOT indimmediate OR NOT (pgquorum_internal.is_portable(i) OR pgquorum_internal.is_extension_index(i))
  LIMIT 1;
  IF FOUND THEN
    RAISE feature_not_supported USING MESSAGE = format('table %s cannot be distributed in this form', target::regclass),
      DETAIL = problem.detail, HINT = problem.hint;
  END IF;
END
$$;

CREATE OR REPLACE FUNCTION pgquorum_internal.table_definition(target oid, key integer) RETURNS jsonb
LANGUAGE sql SET search_path = pg_catalog, pg_temp SET datestyle = ISO SET intervalstyle = postgres SET timezone = UTC
SET extra_float_digits = 3 SET lc_monetary = 'C' SET standard_conforming_strings = on SET quote_all_identifiers = off AS $$
  SELECT pgquorum_internal.shared_extensions(target) || jsonb_build_object(
    'hash', min(pgquorum_internal.hash_family(atttypid)) FILTER (WHERE attnum = key),
    'columns', coalesce(jsonb_object_agg(attnum, jsonb_build_object(
      'name', attname,
      'not_null', attnotnull AND attgenerated <> 'v' AND NOT EXISTS (
        SELECT FROM pg_constraint WHERE conrelid = target AND contype = 'n' AND conkey[1] = attnum AND NOT convalidated),
      'missing', pgquorum_internal.stored_missing_value(target, attnum),
      'type', concat(format_type(pgquorum_internal.storage_type(atttypid), -1), CASE WHEN attcollation <> 0 AND NOT pgquorum_internal.is_opaque(a)
                     THEN ' COLLATE ' || attcollation::regcollation::text END))), '{}'),
    'indexes', pgquorum_internal.extension_indexes(target) || (
      SELECT coalesce(jsonb_object_agg(format('i%s_%s%s', c.oid, relfilenode, CASE WHEN indisprimary THEN 'p' END), jsonb_build_object(
        'verb', verb, 'primary', indisprimary,
        'using', substr(pg_get_indexdef(c.oid), 1 + length(format('%s %I ON %s ', verb, relname, target::regclass))))), '{}')
      FROM pg_index i JOIN pg_class c ON c.oid = indexrelid, concat('CREATE ', CASE WHEN indisunique THEN 'UNIQUE ' END, 'INDEX') verb
      WHERE indrelid = target AND indisready AND pgquorum_internal.is_portable(i)))
    || (SELECT jsonb_strip_nulls(jsonb_build_object('invalid', jsonb_agg(indexrelid ORDER BY indexrelid)))
        FROM pg_index WHERE indrelid = target AND NOT indisvalid)
  FROM pg_attribute a WHERE attrelid = target AND attnum > 0 AND NOT attisdropped
$$;

CREATE OR REPLACE FUNCTION pgquorum_internal.begin_chunk_change() RETURNS void
LANGUAGE sql SET search_path = pg_catalog, pg_temp AS $$ SELECT pgquorum_internal.lock_layout_in('ROW SHARE') $$;

CREATE OR REPLACE FUNCTION pgquorum_internal.sync_chunks(target oid) RETURNS void
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  t CONSTANT pgquorum_internal.shard_table := (SELECT s FROM pgquorum_internal.shard_table s WHERE relid = target);
  new jsonb;
BEGIN
  IF EXISTS (SELECT FROM pg_class c JOIN pg_am m ON m.oid = relam WHERE c.oid = target AND amname = 'distributed') THEN
    PERFORM pgquorum_internal.check_distributable(target);
    new := pgquorum_internal.table_definition(target, t.key);
    -- A rewrite sets these. The empty file must not hold freezing back.
    UPDATE pg_class SET relfrozenxid = '0', relminmxid = '0' WHERE oid = target AND relfrozenxid <> '0';
  ELSIF t.definition IS NOT NULL THEN
    PERFORM pgquorum_internal.refuse_undistributed_partition(target);
  END IF;
  DELETE FROM pgquorum_internal.shard_residency WHERE relid = target AND NOT EXISTS (SELECT FROM pg_class WHERE oid = target);
  PERFORM pgquorum_internal.check_residency_kept(target);
  IF new -> 'hash' <> t.definition -> 'hash' OR EXISTS (
       SELECT FROM jsonb_each(new -> 'columns') n JOIN jsonb_each(t.definition -> 'columns') o USING (key)
       WHERE (n.value ->> 'type' = 'bytea') <> (o.value ->> 'type' = 'bytea')) THEN
    RAISE feature_not_supported USING MESSAGE = 'this change of a column''s type needs a rewrite of the distributed table',
      HINT = 'Add USING coalesce(the column, NULL).';
  ELSIF new IS DISTINCT FROM t.definition OR t.id IS NULL THEN  -- an old snapshot lacks the row, and is refused
    PERFORM pgquorum_internal.prepare_indexes(t, new) WHERE new IS NOT NULL;
    PERFORM pgquorum_internal.define_chunks(target, new);
  END IF;
END
$$;

CREATE OR REPLACE FUNCTION pgquorum_internal.begin_rewrite(transient oid) RETURNS void
LANGUAGE sql SET search_path = pg_catalog, pg_temp AS $$
  SELECT pgquorum_internal.begin_chunk_change();
  SELECT pgquorum_internal.check_distributable(relrewrite), pgquorum_internal.check_residency_kept(relrewrite)
  FROM pg_class WHERE oid = transient;
  INSERT INTO pgquorum_internal.shard_table
  SELECT transient, nextval('pgquorum_internal.shard_table_id'), key, chunks
  FROM pgquorum_internal.shard_table JOIN pg_class ON relrewrite = relid WHERE oid = transient;
  SELECT pgquorum_internal.define_chunks(relid, pgquorum_internal.table_definition(relid, key))
  FROM pgquorum_internal.shard_table WHERE relid = transient;
$$;

CREATE OR REPLACE FUNCTION pgquorum_internal.is_new_table(target oid) RETURNS boolean STRICT
LANGUAGE c AS '$libdir/pgquorum_sharding', 'pgquorum_is_new_table';

REVOKE ALL ON FUNCTION pgquorum_internal.is_new_table FROM PUBLIC;

CREATE OR REPLACE FUNCTION pgquorum_internal.finish_rewrite(transient oid) RETURNS void
LANGUAGE sql SET search_path = pg_catalog, pg_temp AS $$
  SELECT pgquorum_internal.at_group(group_id, string_agg(format(
    'COMMENT ON TABLE %s.%s IS %L', pgquorum_internal.shard_schema(chunk), pgquorum_internal.chunk_name(t), 'as old as its table'), ';'))
  FROM pgquorum_internal.shard_table t, pgquorum_internal.placements(t) p, unnest(p.chunks) chunk
  WHERE relid = transient AND (SELECT pgquorum_internal.is_new_table(relrewrite) FROM pg_class WHERE oid = transient) GROUP BY group_id;
  SELECT pgquorum_internal.define_chunks(relrewrite, NULL) FROM pg_class WHERE oid = transient;
  UPDATE pgquorum_internal.shard_table SET relid = relrewrite FROM pg_class WHERE oid = transient AND relid = transient;
$$;

CREATE OR REPLACE FUNCTION pgquorum_internal.at_chunks_alone(target oid, before text, after text) RETURNS void STRICT
LANGUAGE c AS '$libdir/pgquorum_sharding', 'pgquorum_at_chunks_alone';

CREATE OR REPLACE FUNCTION pgquorum_internal.at_chunks(t pgquorum_internal.shard_table, before text, after text) RETURNS bigint
LANGUAGE sql SET search_path = pg_catalog, pg_temp AS $$
  SELECT count(pgquorum_internal.at_group(group_id, (
    SELECT string_agg(format('%s %I.%s', before, pgquorum_internal.shard_schema(chunk), after), '; ') FROM unnest(p.chunks) chunk)))
  FROM pgquorum_internal.placements(t) p
$$;

CREATE OR REPLACE FUNCTION pgquorum_internal.surplus_indexes(target oid, kept jsonb) RETURNS text[]
LANGUAGE sql SET search_path = pg_catalog, pg_temp AS $$
  SELECT array_agg(DISTINCT name) FROM pgquorum_internal.chunk_lists(target), string_to_table(pgquorum_internal.at_group(group_id, format(
    $query$SELECT string_agg(DISTINCT relname, ' ') FROM pg_index JOIN pg_class ON oid = indexrelid
           WHERE indrelid = ANY ('{%s}'::regclass[])$query$, names), false), ' ') name
  WHERE name ~ '^i[0-9]+_[0-9a-z_]+$' AND NOT kept ? name
$$;

CREATE OR REPLACE FUNCTION pgquorum_internal.drop_indexes_except(target oid, kept jsonb) RETURNS bigint
LANGUAGE sql SET search_path = pg_catalog, pg_temp AS $$
  SELECT count(pgquorum_internal.at_chunks_alone(target, 'DROP INDEX CONCURRENTLY IF EXISTS', name))
  FROM unnest(pgquorum_internal.surplus_indexes(target, kept)) name
$$;

CREATE OR REPLACE FUNCTION pgquorum_internal.change_indexes(t pgquorum_internal.shard_table, old jsonb, new jsonb) RETURNS void
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  kept CONSTANT jsonb := (SELECT coalesce(jsonb_object_agg(key, value), '{}') FROM jsonb_each(old) WHERE new ? key);
BEGIN
  PERFORM pgquorum_internal.drop_indexes_except(t.relid, kept);
  PERFORM pgquorum_internal.at_chunks_alone(t.relid, format('%s CONCURRENTLY %I ON', value ->> 'verb', key),
                                            pgquorum_internal.chunk_name(t) || ' ' || (value ->> 'using'))
  FROM jsonb_each(new) WHERE NOT old ? key;
EXCEPTION WHEN integrity_constraint_violation OR data_exception OR program_limit_exceeded THEN
  -- An index that was never built refuses no row.
  PERFORM pgquorum_internal.drop_indexes_except(t.relid, kept);
  RAISE;
END
$$;

CREATE OR REPLACE FUNCTION pgquorum_internal.primary_index(definition jsonb) RETURNS text
LANGUAGE sql SET search_path = pg_catalog, pg_temp
AS $$ SELECT key FROM jsonb_each(definition -> 'indexes') WHERE value -> 'primary' = 'true' $$;

CREATE OR REPLACE FUNCTION pgquorum_internal.sync_indexes(target oid) RETURNS void
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  t CONSTANT pgquorum_internal.shard_table := (SELECT s FROM pgquorum_internal.shard_table s WHERE relid = target);
  new jsonb := pgquorum_internal.table_definition(target, t.key) || jsonb_build_object('columns', t.definition -> 'columns');
  old_key CONSTANT text := pgquorum_internal.primary_index(t.definition);
  new_key CONSTANT text := pgquorum_internal.primary_index(new);
BEGIN
  IF new = t.definition THEN
    RETURN;
  END IF;
  PERFORM pgquorum_internal.begin_chunk_change(), pgquorum_internal.check_distributable(target);
  IF old_key <> new_key THEN
    -- Giving a chunk's constraint to another index would block its writers. So its own index is rebuilt, and takes the new
    -- name when no statement uses the former one. The successor's copy serves until then, and goes at the next commit.
    new['indexes'] := (new -> 'indexes') - new_key - rtrim(old_key, 'p') || (
      SELECT jsonb_object_agg(key, value) FROM jsonb_each(t.definition -> 'indexes') WHERE key IN (old_key, rtrim(new_key, 'p')));
  END IF;
  PERFORM pgquorum_internal.change_indexes(t, t.definition -> 'indexes', new -> 'indexes');
  IF old_key <> new_key AND NOT EXISTS (SELECT FROM pg_index WHERE indexrelid = substring(old_key, '[0-9]+')::oid AND indisready) THEN
    PERFORM pgquorum_internal.at_chunks_alone(target, 'REINDEX INDEX CONCURRENTLY', old_key);
    PERFORM pgquorum_internal.at_chunks(t, 'ALTER INDEX', format('%I RENAME TO %I', old_key, new_key));
    new['indexes'] := (new -> 'indexes') - old_key || jsonb_build_object(new_key, new -> 'indexes' -> old_key);
  END IF;
  UPDATE pgquorum_internal.shard_table SET definition = new WHERE relid = target;
END
$$;

CREATE OR REPLACE FUNCTION pgquorum_internal.prepare_indexes(t pgquorum_internal.shard_table, new jsonb) RETURNS void
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  new_key CONSTANT text := pgquorum_internal.primary_index(new);
  built CONSTANT text := rtrim(new_key, 'p');
  old CONSTANT jsonb := t.definition -> 'indexes';
BEGIN
  PERFORM pgquorum_internal.begin_chunk_change();
  IF t.definition ? 'invalid' THEN
    PERFORM pgquorum_internal.at_chunks(t, 'DROP INDEX IF EXISTS', name) FROM unnest(pgquorum_internal.surplus_indexes(t.relid, old)) name;
  END IF;
  IF old ? built AND NOT old ? new_key THEN
    PERFORM pgquorum_internal.define_chunks(t.relid, jsonb_set(new #- ARRAY['indexes', new_key], ARRAY['indexes', built], old -> built));
    PERFORM pgquorum_internal.at_chunks(t, 'ALTER TABLE', format(
      '%I ADD CONSTRAINT %I PRIMARY KEY USING INDEX %I', pgquorum_internal.chunk_name(t), new_key, built));
    UPDATE pgquorum_internal.shard_table SET definition = new WHERE relid = t.relid;
  END IF;
END
$$;

REVOKE ALL ON FUNCTION pgquorum_internal.at_chunks_alone, pgquorum_internal.at_chunks, pgquorum_internal.surplus_indexes,
  pgquorum_internal.drop_indexes_except, pgquorum_internal.change_indexes, pgquorum_internal.primary_index,
  pgquorum_internal.sync_indexes, pgquorum_internal.prepare_indexes FROM PUBLIC;

CREATE OR REPLACE FUNCTION pgquorum_internal.check_partitions() RETURNS void
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  odd record;
BEGIN
  SELECT inhrelid::regclass, inhparent::regclass INTO odd
  FROM pgquorum_internal.distributions child JOIN pg_inherits ON inhrelid = child.relid
  LEFT JOIN pgquorum_internal.distributions parent ON parent.relid = inhparent
  WHERE (child.key_name, child.chunks) IS DISTINCT FROM (parent.key_name, parent.chunks);
  IF FOUND THEN
    RAISE feature_not_supported USING MESSAGE = format('table %s cannot be distributed in this form', odd.inhrelid),
      DETAIL = format('A partition must be distributed like its parent, %s.', odd.inhparent),
      HINT = 'Distribute the parent. Attach an ordinary table, or one with the same key and number of chunks.';
  END IF;
END
$$;

CREATE OR REPLACE FUNCTION pgquorum_internal.refuse_undistributed_partition(target regclass) RETURNS void
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  IF EXISTS (SELECT FROM pg_inherits JOIN pgquorum_internal.shard_partitioned ON relid = inhparent WHERE inhrelid = target) THEN
    RAISE feature_not_supported USING MESSAGE = format('%s is a partition of a distributed table', target),
      HINT = 'Detach it first, or undistribute the parent.';
  END IF;
END
$$;

CREATE OR REPLACE FUNCTION pgquorum_internal.partition_tree(target oid) RETURNS SETOF oid
LANGUAGE sql SET search_path = pg_catalog, pg_temp AS $$
  WITH RECURSIVE tree (id) AS (
    SELECT target UNION ALL SELECT inhrelid FROM tree JOIN pg_partitioned_table ON partrelid = id JOIN pg_inherits ON inhparent = id)
  TABLE tree
$$;

CREATE OR REPLACE FUNCTION pgquorum_internal.register_tree(target oid, key name, chunks integer) RETURNS void
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  member record;
BEGIN
  PERFORM pgquorum_internal.begin_chunk_change();
  IF NOT EXISTS (SELECT FROM pgquorum_internal.shard_group WHERE active) THEN
    RAISE object_not_in_prerequisite_state USING MESSAGE = 'this database has no shard groups',
      HINT = 'Add one with system.add_shard_group().';
  END IF;
  FOR member IN SELECT oid, relkind, coalesce(attnum, 0) AS attnum FROM pgquorum_internal.partition_tree(target) id JOIN pg_class ON oid = id
                LEFT JOIN pg_attribute ON attrelid = id AND attname = key ORDER BY id <> target, id LOOP
    IF member.relkind = 'p' THEN
      INSERT INTO pgquorum_internal.shard_partitioned VALUES (member.oid, member.attnum, chunks);
    ELSE
      INSERT INTO pgquorum_internal.shard_table VALUES (member.oid, nextval('pgquorum_internal.shard_table_id'), member.attnum, chunks);
    END IF;
    PERFORM pgquorum_internal.check_distributable(member.oid);
  END LOOP;
  PERFORM pgquorum_internal.check_partitions(), pgquorum_internal.create_chunks(chunks);
END
$$;

CREATE OR REPLACE FUNCTION pgquorum_internal.sync_partitions(target oid) RETURNS void
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  parent CONSTANT pgquorum_internal.distributions := (SELECT d FROM pgquorum_internal.distributions d WHERE relid = target);
  child oid;
BEGIN
  IF parent.key_name IS NULL THEN  -- it is dropped, or too new for the snapshot, which is refused
    PERFORM pgquorum_internal.begin_chunk_change();
    DELETE FROM pgquorum_internal.shard_partitioned WHERE relid = target;
    DELETE FROM pgquorum_internal.shard_residency WHERE relid = target;
    RETURN;
  END IF;
  PERFORM pgquorum_internal.check_distributable(target), pgquorum_internal.check_residency_kept(target);
  LOOP
    SELECT inhrelid INTO child FROM pg_inherits WHERE inhparent = target AND inhrelid NOT IN (SELECT relid FROM pgquorum_internal.distributions);
    EXIT WHEN NOT FOUND;
    PERFORM pgquorum_internal.register_tree(child, parent.key_name, parent.chunks);
    PERFORM pgquorum_internal.rewrite_table(child, true);
  END LOOP;
END
$$;

REVOKE ALL ON FUNCTION pgquorum_internal.check_partitions, pgquorum_internal.refuse_undistributed_partition, pgquorum_internal.partition_tree,
  pgquorum_internal.register_tree, pgquorum_internal.sync_partitions FROM PUBLIC;

CREATE OR REPLACE FUNCTION pgquorum_internal.place_chunk(number integer, candidates text[]) RETURNS integer
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  place integer;
BEGIN
  PERFORM pgquorum_internal.check_residency(number, candidates);
  INSERT INTO pgquorum_internal.shard_chunk
  SELECT number, id FROM pgquorum_internal.shard_group WHERE name = ANY (candidates) AND pgquorum_internal.may_hold(name, number)
  ORDER BY (SELECT count(*) FROM pgquorum_internal.shard_chunk WHERE group_id = id), id LIMIT 1 RETURNING group_id INTO place;
  PERFORM pgquorum_internal.at_group(place, format(
    'SELECT pgquorum_internal.shard_create_chunk(%s); INSERT INTO pgquorum_internal.shard_owned VALUES (%1$s)', number));
  RETURN place;
END
$$;

CREATE OR REPLACE FUNCTION pgquorum_internal.create_chunks(chunks integer) RETURNS void
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  IF (SELECT count(*) FROM pgquorum_internal.shard_chunk WHERE chunk < chunks) < chunks THEN
    LOCK TABLE pgquorum_internal.shard_chunk IN SHARE ROW EXCLUSIVE MODE;
    PERFORM pgquorum_internal.place_chunk(number, ARRAY(SELECT name FROM pgquorum_internal.shard_group WHERE active))
    FROM generate_series(0, chunks - 1) number WHERE number NOT IN (SELECT chunk FROM pgquorum_internal.shard_chunk);
  END IF;
END
$$;

REVOKE ALL ON FUNCTION pgquorum_internal.place_chunk, pgquorum_internal.create_chunks FROM PUBLIC;

CREATE OR REPLACE FUNCTION pgquorum_internal.lock_own_table(target regclass) RETURNS void
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  IF NOT EXISTS (SELECT FROM pg_class WHERE oid = target
                 AND (pg_has_role(session_user, relowner, 'USAGE') OR pgquorum_internal.session_may_act_as(relowner))) THEN
    RAISE insufficient_privilege USING MESSAGE = format('must be owner of table %s', target);
  END IF;
  EXECUTE format('LOCK TABLE %s', target);
  PERFORM pgquorum_internal.begin_chunk_change();
  IF EXISTS (SELECT FROM pg_inherits WHERE inhdetachpending AND inhparent IN (SELECT pgquorum_internal.partition_tree(target))) THEN
    RAISE object_not_in_prerequisite_state USING MESSAGE = format('a partition of table %s is being detached', target),
      HINT = 'Run ALTER TABLE ... DETACH PARTITION ... FINALIZE.';
  END IF;
END
$$;

REVOKE ALL ON FUNCTION pgquorum_internal.lock_own_table FROM PUBLIC;

CREATE OR REPLACE FUNCTION pgquorum_internal.register_distribution(target regclass, reference boolean, key name, chunks integer)
RETURNS regclass SECURITY DEFINER LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  IF target IS NULL OR NOT reference AND (key IS NULL OR chunks IS NULL OR chunks NOT BETWEEN 1 AND 256) THEN
    RAISE invalid_parameter_value USING MESSAGE = 'a distribution needs a table, a key, and 1 to 256 chunks';
  END IF;
  PERFORM pgquorum_internal.lock_own_table(target);
  IF NOT reference AND NOT EXISTS (SELECT FROM pg_attribute WHERE attrelid = target AND attname = key AND attnum > 0) THEN
    RAISE undefined_column USING MESSAGE = format('table %s has no column "%s"', target, key);
  ELSIF EXISTS (SELECT FROM pgquorum_internal.distributions WHERE relid = target) THEN
    RAISE duplicate_object USING MESSAGE = format('table %s is distributed already', target),
      HINT = 'Call system.undistribute_table() first.';
  END IF;
  PERFORM pgquorum_internal.register_tree(target, key, chunks);
  -- extension/sharding/preload/decoding.cpp warns the readers of the same slots.
  IF EXISTS (SELECT FROM pg_replication_slots WHERE database = current_database() AND plugin !~ '^(pgoutput$|pgquorum_)') THEN
    RAISE WARNING 'logical decoding will skip the rows of table %', target USING HINT = 'See pg_replication_slots for who decodes this database.';
  END IF;
  RETURN target;
END
$$;

CREATE OR REPLACE FUNCTION pgquorum_internal.end_distribution(target regclass) RETURNS regclass SECURITY DEFINER
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  IF NOT EXISTS (SELECT FROM pgquorum_internal.distributions WHERE relid = target) THEN
    RAISE wrong_object_type USING MESSAGE = format('%s is not a distributed table', coalesce(target::text, 'NULL'));
  END IF;
  PERFORM pgquorum_internal.lock_own_table(target);
  PERFORM pgquorum_internal.refuse_undistributed_partition(target);
  IF EXISTS (SELECT FROM pgquorum_internal.shard_residency WHERE relid IN (SELECT pgquorum_internal.partition_tree(target))) THEN
    RAISE check_violation USING MESSAGE = format('this change would break the residency rules of table %s', target),
      HINT = 'Remove them first: system.set_residency(relation, key, NULL).';
  END IF;
  DELETE FROM pgquorum_internal.shard_partitioned WHERE relid IN (SELECT pgquorum_internal.partition_tree(target));
  RETURN target;
END
$$;

REVOKE ALL ON FUNCTION pgquorum_internal.end_distribution FROM PUBLIC;

GRANT EXECUTE ON FUNCTION pgquorum_internal.end_distribution TO PUBLIC;

CREATE OR REPLACE FUNCTION pgquorum_internal.rewrite_table(target regclass, distributed boolean) RETURNS void LANGUAGE plpgsql AS $$
DECLARE
  leaf pg_catalog.regclass;
BEGIN
  FOR leaf IN SELECT oid FROM pg_catalog.pg_class
              WHERE oid OPERATOR(pg_catalog.=) ANY (SELECT target UNION SELECT relid FROM pg_catalog.pg_partition_tree(target))
                AND relkind OPERATOR(pg_catalog.<>) 'p' ORDER BY 1 LOOP
    EXECUTE pg_catalog.format('ALTER TABLE %s SET ACCESS METHOD %s', leaf, CASE WHEN distributed THEN 'distributed' ELSE 'heap' END);
  END LOOP;
  EXECUTE pg_catalog.format('ANALYZE %s', target);
END
$$;

CREATE OR REPLACE FUNCTION system.undistribute_table(relation regclass) RETURNS void LANGUAGE sql
RETURN pgquorum_internal.rewrite_table(pgquorum_internal.end_distribution(relation), false);

CREATE OR REPLACE FUNCTION system.chunk_of(relation regclass, key text) RETURNS integer STABLE SECURITY DEFINER
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  query CONSTANT text := (
    SELECT format('SELECT pgquorum_internal.chunk_of_key($1::%s, %s)', format_type(pgquorum_internal.storage_type(key_type), -1), chunks)
    FROM pgquorum_internal.distributions WHERE relid = relation AND chunks > 0);
  chunk integer;
BEGIN
  IF query IS NULL THEN
    RAISE wrong_object_type USING MESSAGE = format('%s has no distribution key', coalesce(relation::text, 'NULL'));
  END IF;
  EXECUTE query INTO chunk USING key;
  RETURN chunk;
END
$$;

CREATE OR REPLACE VIEW system.distributed_tables AS
SELECT relid::regclass AS table_name, key_name AS distribution_key, nullif(d.chunks, 0) AS chunks, bytes
FROM pgquorum_internal.distributions d LEFT JOIN pgquorum_internal.shard_table USING (relid)
LEFT JOIN (SELECT table_id, sum(bytes)::bigint AS bytes FROM pgquorum_internal.chunk_sizes() GROUP BY 1) sizes ON table_id = id;

COMMENT ON COLUMN system.distributed_tables.bytes IS 'with indexes, at the groups that are available; NULL for a partitioned table';

CREATE OR REPLACE FUNCTION pgquorum_internal.chunk_digests(group_id integer, chunk integer, with_rows boolean) RETURNS jsonb
LANGUAGE sql SET search_path = pg_catalog, pg_temp AS $$
  SELECT jsonb_object_agg(relid, pgquorum_internal.at_group(group_id, format($query$
    SELECT jsonb_build_array(coalesce(sum(weight), 0), coalesce(sum(weight * ('x' || left(md5(content), 15))::bit(60)::bigint), 0))
    FROM (SELECT 1, %3$s FROM %1$s c WHERE %2$L
          UNION ALL SELECT CASE WHEN inserted THEN -1 ELSE 1 END, content
          FROM pgquorum_internal.shard_change WHERE chunk_table = %1$L::regclass) rows (weight, content)$query$,
    format('%I.%I', pgquorum_internal.shard_schema(chunk), pgquorum_internal.chunk_name(t)), with_rows,
    CASE WHEN exact IS NULL THEN '(c.*)::text' ELSE 'pgquorum_internal.exact_text(c.*)' END))::jsonb)
  FROM pgquorum_internal.at_group(group_id, 'SELECT to_regproc(''pgquorum_internal.exact_text'')') exact,
       pgquorum_internal.shard_table t WHERE CASE chunk WHEN -1 THEN key = 0 ELSE chunk < chunks END
$$;

CREATE OR REPLACE FUNCTION pgquorum_internal.check_digests(source jsonb, copy jsonb, with_rows boolean) RETURNS void
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  differing record;
BEGIN
  SELECT key::oid::regclass AS relation, s.value -> 0 AS source_rows, c.value -> 0 AS copied_rows INTO differing
  FROM jsonb_each(source) s FULL JOIN jsonb_each(copy) c USING (key) WHERE s.value IS DISTINCT FROM c.value ORDER BY 1;
  IF FOUND THEN
    RAISE data_corrupted USING MESSAGE = format('the copy of table %s differs from its source: %s', differing.relation,
      CASE WHEN NOT with_rows THEN 'the last changes did not arrive intact'
           WHEN differing.copied_rows = differing.source_rows THEN 'its rows have other values'
           ELSE format('it has %s rows instead of %s', differing.copied_rows, differing.source_rows) END),
      DETAIL = 'The source is unchanged.', HINT = 'Run ALTER EXTENSION pgquorum UPDATE at the shard groups, and try again.';
  END IF;
END
$$;

CREATE OR REPLACE FUNCTION pgquorum_internal.check_copy(chunk integer, source integer, target integer) RETURNS void
LANGUAGE sql SET search_path = pg_catalog, pg_temp AS $$
  SELECT pgquorum_internal.check_digests(pgquorum_internal.chunk_digests(source, chunk, true),
                                         pgquorum_internal.chunk_digests(target, chunk, true), true)
$$;

REVOKE ALL ON FUNCTION pgquorum_internal.chunk_digests, pgquorum_internal.check_digests, pgquorum_internal.check_copy FROM PUBLIC;

CREATE OR REPLACE FUNCTION pgquorum_internal.pair_partner(OUT cluster_id text, OUT hosts text, OUT ports text, OUT switchover_epoch bigint)
RETURNS SETOF record LANGUAGE c VOLATILE STRICT PARALLEL RESTRICTED AS 'MODULE_PATHNAME', 'pgquorum_view';

CREATE OR REPLACE FUNCTION pgquorum_internal.unrecorded_commit(group_id integer) RETURNS text STRICT
LANGUAGE c AS '$libdir/pgquorum_sharding', 'pgquorum_unrecorded_commit';

CREATE OR REPLACE FUNCTION pgquorum_internal.forget_commit_position(group_id integer) RETURNS void STRICT
LANGUAGE c AS '$libdir/pgquorum_sharding', 'pgquorum_forget_commit_position';

CREATE OR REPLACE FUNCTION pgquorum_internal.record_served_groups(groups bigint) RETURNS void
LANGUAGE sql SET search_path = pg_catalog, pg_temp SET lock_timeout = '10ms' AS $$
  INSERT INTO pgquorum_internal.shard_contact (key, coordinator, cluster_id, database)
  SELECT key, pgquorum_internal.coordinator_state()::jsonb ->> 'id', cluster_id, oid
  FROM pgquorum_internal.shard_group, system.node_status, pg_database WHERE groups & (1::bigint << id) <> 0 AND datname = current_database()
  ON CONFLICT (key) DO UPDATE SET coordinator = excluded.coordinator, cluster_id = excluded.cluster_id, database = excluded.database;
  UPDATE pgquorum_internal.shard_contact SET lossless_since = (own -> 'lossless_since')::bigint
  FROM CAST(pgquorum_internal.coordinator_state() AS jsonb) own WHERE coordinator = own ->> 'id';
$$;

CREATE OR REPLACE FUNCTION pgquorum_internal.is_own_group(facts jsonb) RETURNS boolean
LANGUAGE sql SET search_path = pg_catalog, pg_temp AS $$
  SELECT facts @> jsonb_build_object('coordinator', pgquorum_internal.coordinator_state()::jsonb -> 'id') OR EXISTS (
    SELECT FROM pgquorum_internal.shard_contact c JOIN pg_database d ON d.oid = c.database
    WHERE key = facts ->> 'key' AND datname = current_database()
      AND coordinator = coalesce(facts ->> 'coordinator', coordinator)  -- a group of release 0.2.0 does not say
      AND cluster_id IN (SELECT cluster_id FROM system.node_status UNION ALL SELECT cluster_id FROM pgquorum_internal.pair_partner()))
$$;

CREATE OR REPLACE FUNCTION pgquorum_internal.check_takeover(g pgquorum_internal.shard_group, facts jsonb) RETURNS void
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

CREATE OR REPLACE FUNCTION pgquorum_internal.lacked_commit(g pgquorum_internal.shard_group, facts jsonb) RETURNS timestamptz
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

CREATE OR REPLACE FUNCTION pgquorum_internal.check_adoption(g pgquorum_internal.shard_group, force boolean) RETURNS void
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

CREATE OR REPLACE FUNCTION system.adopt_shard_groups(force boolean) RETURNS void SECURITY DEFINER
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

CREATE OR REPLACE FUNCTION system.adopt_shard_groups() RETURNS void SECURITY DEFINER
LANGUAGE sql SET search_path = pg_catalog, pg_temp AS $$ SELECT system.adopt_shard_groups(false) $$;

CREATE OR REPLACE FUNCTION pgquorum_internal.roll_back_former_branches(g pgquorum_internal.shard_group) RETURNS void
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

CREATE OR REPLACE FUNCTION pgquorum_internal.adopt_after_switchover(group_id integer) RETURNS boolean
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

CREATE OR REPLACE FUNCTION pgquorum_internal.tables_needing(g pgquorum_internal.shard_group) RETURNS SETOF regclass
LANGUAGE sql SET search_path = pg_catalog, pg_temp AS $$
  SELECT relid FROM pgquorum_internal.shard_table t, (
    SELECT array_agg(id) AS remaining, array_agg(id) FILTER (WHERE pgquorum_internal.group_status(id) <> 'unavailable') AS answering
    FROM pgquorum_internal.shard_group WHERE active) groups
  WHERE remaining = ARRAY[g.id] OR key = 0 AND answering = ARRAY[g.id]
     OR EXISTS (SELECT FROM pgquorum_internal.shard_chunk WHERE group_id = g.id AND chunk < t.chunks) ORDER BY 1
$$;

CREATE OR REPLACE FUNCTION pgquorum_internal.is_unreachable(g pgquorum_internal.shard_group) RETURNS boolean
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  PERFORM pgquorum_internal.at_group(g.id, 'SELECT 1', false);
  RETURN false;
EXCEPTION WHEN connection_failure THEN
  RETURN pgquorum_internal.group_status(g.id) = 'unavailable';
END
$$;

CREATE OR REPLACE FUNCTION pgquorum_internal.replace_lost_chunks(lost integer[]) RETURNS boolean
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  candidates CONSTANT text[] := ARRAY(SELECT name FROM pgquorum_internal.shard_group
                                      WHERE active AND pgquorum_internal.group_status(id) <> 'unavailable');
  number integer;
  place integer;
BEGIN
  IF candidates = '{}' THEN
    RETURN false;
  END IF;
  FOREACH number IN ARRAY lost LOOP
    DELETE FROM pgquorum_internal.shard_chunk WHERE chunk = number;
    place := pgquorum_internal.place_chunk(number, candidates);
    PERFORM pgquorum_internal.define_at(place, ARRAY[number], pgquorum_internal.chunk_name(t), NULL, definition)
    FROM pgquorum_internal.shard_table t WHERE number < chunks;
  END LOOP;
  RETURN true;
END
$$;

CREATE OR REPLACE FUNCTION pgquorum_internal.check_chunks_placed() RETURNS trigger SECURITY DEFINER
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  IF EXISTS (SELECT FROM pgquorum_internal.shard_table t WHERE chunks > (SELECT count(*) FROM pgquorum_internal.shard_chunk WHERE chunk < t.chunks)) THEN
    RAISE object_not_in_prerequisite_state USING MESSAGE = 'no other shard group is available',
      HINT = 'If all are lost for good, remove them all in one transaction.';
  END IF;
  RETURN NULL;
END
$$;

CREATE CONSTRAINT TRIGGER chunks_placed AFTER DELETE ON pgquorum_internal.shard_group DEFERRABLE INITIALLY DEFERRED
FOR EACH ROW EXECUTE FUNCTION pgquorum_internal.check_chunks_placed();

ALTER TABLE pgquorum_internal.shard_group ENABLE ALWAYS TRIGGER chunks_placed;

CREATE OR REPLACE FUNCTION pgquorum_internal.give_up_rows(g pgquorum_internal.shard_group) RETURNS integer[]
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  lost CONSTANT integer[] := ARRAY(SELECT chunk FROM pgquorum_internal.shard_chunk WHERE group_id = g.id ORDER BY 1);
  tables CONSTANT text := (SELECT string_agg(t::text, ', ') FROM pgquorum_internal.tables_needing(g) t);
  message CONSTANT text := format('the rows of shard group "%s" are lost', g.name);
BEGIN
  EXECUTE 'LOCK TABLE ' || tables;
  UPDATE pgquorum_internal.shard_group SET active = false WHERE id = g.id;
  IF pgquorum_internal.replace_lost_chunks(lost) THEN
    RAISE WARNING USING MESSAGE = message, DETAIL = format('The chunks %s of these tables are empty now: %s.', lost, tables),
      HINT = 'system.chunk_of() tells whether a key was there. Check the foreign keys that refer to these tables.';
  ELSIF NOT EXISTS (SELECT FROM pgquorum_internal.shard_group WHERE active) THEN
    -- The update discards their cached plans.
    UPDATE pg_class SET reltuples = -1 WHERE oid IN (SELECT relid FROM pgquorum_internal.shard_table);
    DELETE FROM pgquorum_internal.shard_table;
    DELETE FROM pgquorum_internal.shard_partitioned;
    DELETE FROM pgquorum_internal.shard_residency;
    RAISE WARNING USING MESSAGE = message, DETAIL = format('It was the last group, so these tables cannot be used any more: %s.', tables),
      HINT = 'Drop them.';
  END IF;
  RETURN lost;
END
$$;

REVOKE ALL ON FUNCTION pgquorum_internal.tables_needing, pgquorum_internal.is_unreachable, pgquorum_internal.replace_lost_chunks,
  pgquorum_internal.check_chunks_placed, pgquorum_internal.give_up_rows FROM PUBLIC;

CREATE OR REPLACE FUNCTION pgquorum_internal.record_shard_contact(group_id integer, new_watermark timestamptz, new_refusal text) RETURNS void
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp SET lock_timeout = '10ms' AS $$
BEGIN
  INSERT INTO pgquorum_internal.shard_contact (key, watermark, refusal)
  SELECT key, coalesce(new_watermark, '-infinity'), new_refusal FROM pgquorum_internal.shard_group LEFT JOIN pgquorum_internal.shard_contact USING (key)
  WHERE id = group_id AND (new_watermark IS NOT NULL OR refusal IS DISTINCT FROM new_refusal)
  ON CONFLICT (key) DO UPDATE SET watermark = coalesce(new_watermark, shard_contact.watermark), refusal = new_refusal;
END
$$;

CREATE OR REPLACE FUNCTION system.add_shard_group(name text, conninfo text, accept_loss boolean DEFAULT false, dry_run boolean DEFAULT false)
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

CREATE OR REPLACE FUNCTION pgquorum_internal.original_group_answers(g pgquorum_internal.shard_group) RETURNS boolean
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  RETURN pgquorum_internal.ask_group_alone(g, 'SELECT pgquorum_internal.shard_facts()', 5000)::jsonb
         @> jsonb_build_object('key', g.key, 'is_copy', false, 'coordinator', pgquorum_internal.coordinator_state()::jsonb -> 'id');
EXCEPTION WHEN connection_exception OR cannot_connect_now THEN
  RETURN false;
END
$$;

CREATE OR REPLACE FUNCTION system.alter_shard_group(name text, conninfo text, force boolean) RETURNS void SECURITY DEFINER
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

CREATE OR REPLACE FUNCTION system.alter_shard_group(name text, conninfo text) RETURNS void SECURITY DEFINER
LANGUAGE sql SET search_path = pg_catalog, pg_temp AS $$ SELECT system.alter_shard_group(name, conninfo, false) $$;

CREATE OR REPLACE FUNCTION pgquorum_internal.forget_group(g pgquorum_internal.shard_group) RETURNS void
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  DELETE FROM pgquorum_internal.shard_group WHERE id = g.id;
  DELETE FROM pgquorum_internal.shard_contact WHERE key = g.key;
  UPDATE pgquorum_internal.shard_decision SET groups = groups & ~(1::bigint << g.id) WHERE groups & (1::bigint << g.id) <> 0;
  UPDATE pgquorum_internal.shard_move SET staged = staged AND target <> g.name, capturing = capturing AND source <> g.name;
  UPDATE pgquorum_internal.shard_residency SET groups = array_remove(groups, g.name) WHERE g.name = ANY (groups);
END
$$;

CREATE OR REPLACE FUNCTION system.remove_shard_group(name text, force boolean DEFAULT false) RETURNS void SECURITY DEFINER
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

CREATE OR REPLACE VIEW system.shard_groups AS
SELECT name AS shard_group, CASE WHEN active THEN pgquorum_internal.group_status(id) ELSE 'leaving' END AS status,
       coalesce(chunks, 0) AS chunks, primary_node, nodes, hosts, ports,
       CASE pgquorum_internal.group_status(id) WHEN 'unavailable' THEN coalesce(refusal, 'it does not answer')
                                               WHEN 'resolving' THEN pgquorum_internal.pending_check(id) END AS reason
FROM pgquorum_internal.shard_group LEFT JOIN pgquorum_internal.shard_contact USING (key)
LEFT JOIN (SELECT group_id, count(*) AS chunks FROM pgquorum_internal.shard_chunk GROUP BY 1) counts ON group_id = id;

COMMENT ON COLUMN system.shard_groups.status IS
  'available, unavailable, resolving (it has yet to finish a commit, or to be checked after a restart), leaving, or unknown (on a standby, or without a resolver)';

COMMENT ON COLUMN system.shard_groups.reason IS 'why it is unavailable: its refusal, or the error of the connection; or what its check after a restart waits for';

GRANT EXECUTE ON FUNCTION pgquorum_internal.group_status, pgquorum_internal.pending_check TO pgquorum_monitor;

REVOKE ALL ON FUNCTION pgquorum_internal.record_shard_contact, pgquorum_internal.original_group_answers,
  system.alter_shard_group(text, text, boolean) FROM PUBLIC;

GRANT EXECUTE ON FUNCTION system.alter_shard_group(text, text, boolean) TO pgquorum_admin;

CREATE OR REPLACE FUNCTION pgquorum_internal.move_marks(chunk integer, source integer, target integer)
RETURNS text LANGUAGE sql SET search_path = pg_catalog, pg_temp AS $$
  SELECT pgquorum_internal.at_group(source, statement) || pgquorum_internal.at_group(target, statement)
  FROM format('SELECT pgquorum_internal.shard_mark(256), pgquorum_internal.shard_mark(%s)', chunk) statement
$$;

CREATE OR REPLACE FUNCTION pgquorum_internal.start_move(m pgquorum_internal.shard_move, source_id integer, target_id integer) RETURNS void
LANGUAGE sql SET search_path = pg_catalog, pg_temp AS $$
  -- This move takes over what earlier ones of the chunk have left.
  UPDATE pgquorum_internal.shard_move SET capturing = false, staged = staged AND target <> m.target WHERE chunk = m.chunk;
  SELECT pgquorum_internal.at_group(target_id, format('SELECT pgquorum_internal.shard_create_chunk(%s)', m.chunk));
  UPDATE pgquorum_internal.shard_move
  SET status = 'moving', capturing = true, staged = true, copied = '{}', progress = 0, pending_changes = 0,
      marks = pgquorum_internal.move_marks(chunk, source_id, target_id), started_at = coalesce(started_at, now())
  WHERE id = m.id;
$$;

CREATE OR REPLACE FUNCTION pgquorum_internal.table_marks(chunk integer, source integer, target integer) RETURNS jsonb
LANGUAGE sql SET search_path = pg_catalog, pg_temp AS $$
  SELECT coalesce(jsonb_object_agg(name, concat_ws(' ', t.xmin, original ->> name, copy ->> name)), '{}')
  FROM format('SELECT jsonb_object_agg(relname, relfilenode) FROM pg_class WHERE oid IN (SELECT pgquorum_internal.shard_tables(%s))', chunk) files,
       CAST(pgquorum_internal.at_group(source, files) AS jsonb) original, CAST(pgquorum_internal.at_group(target, files) AS jsonb) copy,
       pgquorum_internal.shard_table t, pgquorum_internal.chunk_name(t) name
  WHERE chunk < chunks
$$;

CREATE OR REPLACE FUNCTION pgquorum_internal.refresh_move(m pgquorum_internal.shard_move, source_id integer, target_id integer) RETURNS boolean
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  stale record;
BEGIN
  FOR stale IN
    SELECT name, format('%I.%I', pgquorum_internal.shard_schema(m.chunk), name) AS relation, definition
    FROM jsonb_each(m.copied -> 'marks') old (name, mark)
    FULL JOIN jsonb_each(pgquorum_internal.table_marks(m.chunk, source_id, target_id)) new (name, mark) USING (name)
    LEFT JOIN pgquorum_internal.shard_table ON 't' || id::text = name WHERE old.mark IS DISTINCT FROM new.mark
    ORDER BY id NULLS FIRST
  LOOP
    m.copied := m.copied - stale.name;
    PERFORM pgquorum_internal.at_group(target_id, 'DROP TABLE IF EXISTS ' || stale.relation);
    CONTINUE WHEN stale.definition IS NULL;
    PERFORM pgquorum_internal.define_at(target_id, ARRAY[m.chunk], stale.name, NULL, stale.definition);
    -- shard_capture() would empty the logs of the other tables too.
    PERFORM pgquorum_internal.at_group(source_id, format(
      'CREATE OR REPLACE TRIGGER move AFTER INSERT OR UPDATE OR DELETE ON %s FOR EACH ROW EXECUTE FUNCTION pgquorum_internal.shard_log_change(); '
      'ALTER TABLE %1$s ENABLE ALWAYS TRIGGER move; DELETE FROM pgquorum_internal.shard_change WHERE chunk_table = %1$L::regclass', stale.relation));
  END LOOP;
  IF FOUND THEN
    PERFORM pgquorum_internal.at_group(source_id,
      'DELETE FROM pgquorum_internal.shard_change WHERE NOT EXISTS (SELECT FROM pg_class WHERE oid = chunk_table)');
    UPDATE pgquorum_internal.shard_move
    SET copied = jsonb_set(m.copied, '{marks}', pgquorum_internal.table_marks(m.chunk, source_id, target_id)), progress = least(progress, 98)
    WHERE id = m.id;
  END IF;
  RETURN FOUND;
END
$$;

REVOKE ALL ON FUNCTION pgquorum_internal.table_marks, pgquorum_internal.refresh_move FROM PUBLIC;

CREATE OR REPLACE FUNCTION pgquorum_internal.lock_source(chunk integer, source_id integer) RETURNS void
LANGUAGE sql SET search_path = pg_catalog, pg_temp AS $$
  SELECT pgquorum_internal.lock_chunk(chunk);
  -- The lock at the source also waits for commits whose sessions are gone.
  SELECT pgquorum_internal.at_group(source_id, format('SELECT pgquorum_internal.shard_mark(%s, true)', chunk));
$$;

CREATE OR REPLACE FUNCTION pgquorum_internal.switch_chunk(m pgquorum_internal.shard_move, source_id integer, target_id integer) RETURNS boolean
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  last_changes jsonb;
BEGIN
  -- A trial, so that a long transaction does not cause one comparison after another.
  BEGIN
    PERFORM pgquorum_internal.lock_source(m.chunk, source_id);
    RAISE SQLSTATE 'P0004';
  EXCEPTION WHEN SQLSTATE 'P0004' THEN
    NULL;  -- the rollback has released the locks
  END;
  PERFORM pgquorum_internal.at_group(target_id, format(
    'SELECT pgquorum_internal.shard_mark(%s, true); SELECT pgquorum_internal.shard_capture(%1$s, true)', m.chunk));
  PERFORM pgquorum_internal.check_copy(m.chunk, source_id, target_id);
  PERFORM pgquorum_internal.lock_source(m.chunk, source_id);
  last_changes := pgquorum_internal.chunk_digests(source_id, m.chunk, false);
  LOOP
    m := pgquorum_internal.advance_move(m, source_id, target_id);
    EXIT WHEN m.pending_changes = 0;
  END LOOP;
  PERFORM pgquorum_internal.check_digests(last_changes, pgquorum_internal.chunk_digests(target_id, m.chunk, false), false);
  PERFORM pgquorum_internal.at_group(source_id, format(
    'DELETE FROM pgquorum_internal.shard_owned WHERE chunk = %s; SELECT pgquorum_internal.shard_drop_chunk(%1$s)', m.chunk));
  PERFORM pgquorum_internal.at_group(target_id, format(
    'INSERT INTO pgquorum_internal.shard_owned VALUES (%s); SELECT pgquorum_internal.shard_capture(%1$s, false)', m.chunk));
  UPDATE pgquorum_internal.shard_chunk SET group_id = target_id WHERE chunk = m.chunk;
  UPDATE pgquorum_internal.shard_move SET status = 'complete', progress = 100, capturing = false, staged = false, finished_at = now()
  WHERE id = m.id;
  RETURN true;
EXCEPTION WHEN lock_not_available OR deadlock_detected THEN
  RETURN false;
END
$$;

CREATE OR REPLACE FUNCTION pgquorum_internal.watch_follower(m pgquorum_internal.shard_move) RETURNS void
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  streamed CONSTANT integer := (SELECT max(99 * backup_streamed / greatest(backup_total, 1)) FROM pg_stat_progress_basebackup
                                JOIN pg_stat_activity USING (pid) WHERE usename = 'pgquorum_replicator');
  health CONSTANT text := (SELECT coalesce(status, 'unknown') FROM system.cluster_health WHERE node_id = m.target);
BEGIN
  m.share := pgquorum_internal.next_share(m, NOT EXISTS (
    SELECT FROM pg_stat_activity WHERE backend_type = 'client backend' AND state = 'active'));
  m.status := CASE WHEN health = 'healthy' THEN 'complete' WHEN health IS NOT NULL OR streamed IS NOT NULL THEN 'moving'
                   WHEN m.target IN (SELECT node_id FROM system.expected_nodes WHERE NOT expired) THEN 'pending'
                   -- It may have just joined, which cluster_health shows a moment later.
                   WHEN m.target IN (SELECT node_id FROM system.topology) THEN 'moving' ELSE 'failed' END;
  m.progress := CASE m.status WHEN 'complete' THEN 100 ELSE greatest(m.progress, least(coalesce(streamed, 0), 99)) END;
  PERFORM pgquorum_internal.pace_copies(CASE WHEN m.status IN ('pending', 'moving') THEN m.share ELSE 0 END);
  UPDATE pgquorum_internal.shard_move
  SET (share, status, progress) = (m.share, m.status, m.progress), started_at = coalesce(started_at, now()),
      finished_at = CASE WHEN m.status IN ('complete', 'failed') THEN now() END,
      error = CASE m.status WHEN 'failed' THEN 'the node is no longer expected' END
  WHERE id = m.id AND (share, status, progress) <> (m.share, m.status, m.progress);
END
$$;

CREATE OR REPLACE FUNCTION pgquorum_internal.move_step() RETURNS integer
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  m pgquorum_internal.shard_move;
  source_id integer;
  target_id integer;
  blocked boolean := false;
BEGIN
  -- Other schema changes queue behind a step that waits for one.
  PERFORM set_config('lock_timeout', '200', true);
  BEGIN
    PERFORM pgquorum_internal.lock_layout();
  EXCEPTION WHEN lock_not_available THEN
    PERFORM pgquorum_internal.move_failed(SQLSTATE, 'a schema change is in progress');
    RETURN 0;
  END;
  m := pgquorum_internal.current_move();
  IF pgquorum_internal.tidy_groups() THEN
    RETURN 100;
  ELSIF m.id IS NULL THEN
    RETURN NULL;
  ELSIF m.chunk IS NULL THEN
    PERFORM pgquorum_internal.watch_follower(m);
    RETURN 0;
  ELSIF m.pending_changes > 10000000 THEN
    RAISE program_limit_exceeded USING MESSAGE = 'the chunk changes faster than it can be copied';
  END IF;
  source_id := (pgquorum_internal.find_group(m.source)).id;
  target_id := (pgquorum_internal.find_group(m.target)).id;
  -- Others queue behind a waiting step, so it waits briefly at first.
  PERFORM set_config('lock_timeout', least(50 + 10 * coalesce(extract(epoch FROM now() - m.failing_since), 0), 500)::int::text, true);
  m.share := pgquorum_internal.next_share(m, m.strategy = 'progressive' AND (
    SELECT bool_and(pgquorum_internal.at_group(id, 'SELECT pgquorum_internal.shard_is_idle()', false)::boolean)
    FROM unnest(ARRAY[source_id, target_id]) id));
  IF m.status = 'pending' OR m.marks <> pgquorum_internal.move_marks(m.chunk, source_id, target_id) THEN
    PERFORM pgquorum_internal.start_move(m, source_id, target_id);
    PERFORM pgquorum_internal.refresh_move(pgquorum_internal.current_move(), source_id, target_id);
  ELSIF NOT pgquorum_internal.refresh_move(m, source_id, target_id) THEN
    m := pgquorum_internal.advance_move(m, source_id, target_id);
    blocked := m.progress = 99 AND m.pending_changes = 0 AND NOT pgquorum_internal.switch_chunk(m, source_id, target_id);
  END IF;
  UPDATE pgquorum_internal.shard_move SET error = CASE WHEN blocked THEN 'waiting for transactions that use the chunk' END,
    failing_since = CASE WHEN blocked THEN coalesce(failing_since, now()) END WHERE id = m.id;
  UPDATE pgquorum_internal.shard_move SET share = m.share WHERE id >= m.id AND share <> m.share;
  RETURN CASE WHEN blocked THEN 0 WHEN m.pending_changes > 0 THEN 100 ELSE m.share END;
END
$$;

REVOKE ALL ON FUNCTION pgquorum_internal.retire_resolver,
  pgquorum_internal.copy_batch, pgquorum_internal.move_marks, pgquorum_internal.start_move,
  pgquorum_internal.advance_move, pgquorum_internal.switch_chunk, pgquorum_internal.tidy_groups, pgquorum_internal.next_share,
  pgquorum_internal.watch_follower, pgquorum_internal.current_move, pgquorum_internal.move_step, pgquorum_internal.move_failed,
  pgquorum_internal.move_figures, pgquorum_internal.lock_source FROM PUBLIC;

CREATE OR REPLACE FUNCTION system.rebalance_data(from_nodes text[] DEFAULT NULL, to_node text DEFAULT NULL, strategy text DEFAULT 'gradual')
RETURNS void SECURITY DEFINER LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  groups text[];
  members text[];
BEGIN
  PERFORM pgquorum_internal.begin_rebalancing(strategy);
  groups := ARRAY(SELECT name FROM pgquorum_internal.shard_group WHERE active);
  members := ARRAY(SELECT node_id FROM system.cluster_members WHERE role IS DISTINCT FROM 'witness'
                   UNION SELECT node_id FROM system.expected_nodes WHERE role <> 'witness' AND NOT expired);
  IF to_node = ANY (members) AND to_node <> ALL (groups) AND coalesce(from_nodes, '{}') <@ members THEN
    INSERT INTO pgquorum_internal.shard_move (source, target, strategy) SELECT node_id, to_node, strategy FROM system.node_status;
    PERFORM pgquorum_internal.watch_follower(pgquorum_internal.current_move());
    RAISE NOTICE 'node "%" is a member of this cluster, and holds all of its rows', to_node
      USING DETAIL = 'The strategy paces its copy.', HINT = 'To divide the rows of distributed tables, add a node with the role shard.';
  ELSE
    PERFORM pgquorum_internal.plan_moves(ARRAY(SELECT pgquorum_internal.group_of_node(unnest(coalesce(from_nodes, groups)))),
      CASE WHEN to_node IS NULL THEN groups ELSE ARRAY[pgquorum_internal.group_of_node(to_node)] END, false, strategy);
  END IF;
  PERFORM pgquorum_internal.audit_shard_command('rebalance_data', to_node, 'from_nodes=' || from_nodes::text, 'to_node=' || to_node,
                                                'strategy=' || strategy);
END
$$;

CREATE OR REPLACE FUNCTION system.drain_shard_group(name text, strategy text DEFAULT 'gradual') RETURNS void SECURITY DEFINER
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  source CONSTANT text := pgquorum_internal.group_of_node(name);
  others text[];
BEGIN
  PERFORM pgquorum_internal.begin_rebalancing(strategy);
  others := ARRAY(SELECT g.name FROM pgquorum_internal.shard_group g WHERE active AND g.name <> source);
  IF others = '{}' THEN
    RAISE object_not_in_prerequisite_state USING MESSAGE = 'there is no other shard group',
      HINT = 'Add one, or call system.undistribute_table().';
  END IF;
  PERFORM pgquorum_internal.plan_moves(ARRAY[source], others, true, strategy);
  PERFORM pgquorum_internal.audit_shard_command('drain_shard_group', source, 'name=' || name, 'strategy=' || strategy);
END
$$;

CREATE OR REPLACE FUNCTION system.move_chunk(chunk_id integer, to_node text, strategy text DEFAULT 'gradual') RETURNS void SECURITY DEFINER
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  PERFORM pgquorum_internal.begin_rebalancing(strategy);
  IF NOT EXISTS (SELECT FROM pgquorum_internal.shard_chunk WHERE chunk = chunk_id) THEN
    RAISE undefined_object USING MESSAGE = format('there is no chunk %s', chunk_id), HINT = 'See system.chunks.';
  END IF;
  PERFORM pgquorum_internal.check_residency(chunk_id, ARRAY[pgquorum_internal.group_of_node(to_node)]);
  INSERT INTO pgquorum_internal.shard_move (chunk, source, target, strategy)
  SELECT chunk, name, target, strategy
  FROM pgquorum_internal.shard_chunk JOIN pgquorum_internal.shard_group ON id = group_id, pgquorum_internal.group_of_node(to_node) target
  WHERE chunk = chunk_id AND name <> target;
  PERFORM pgquorum_internal.audit_shard_command('move_chunk', to_node, 'chunk_id=' || chunk_id::text, 'to_node=' || to_node, 'strategy=' || strategy);
END
$$;

CREATE OR REPLACE FUNCTION system.cancel_rebalancing() RETURNS void SECURITY DEFINER
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  PERFORM pgquorum_internal.lock_layout();
  PERFORM pgquorum_internal.pace_copies(0);
  UPDATE pgquorum_internal.shard_move SET status = 'failed', error = 'canceled', finished_at = now() WHERE status IN ('pending', 'moving');
  PERFORM pgquorum_internal.audit_shard_command('cancel_rebalancing', NULL);
END
$$;

CREATE OR REPLACE FUNCTION pgquorum_internal.ask_database(database name, statement text) RETURNS text STRICT
LANGUAGE c AS '$libdir/pgquorum_sharding', 'pgquorum_ask_database';

CREATE OR REPLACE FUNCTION pgquorum_internal.shard_configure_backup(number integer, repository text, encrypt boolean, timeout interval) RETURNS void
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

CREATE OR REPLACE FUNCTION pgquorum_internal.shard_close_barrier() RETURNS bigint
LANGUAGE c AS '$libdir/pgquorum_sharding', 'pgquorum_shard_close_barrier';

CREATE OR REPLACE FUNCTION pgquorum_internal.shard_open_barrier(closure bigint) RETURNS boolean STRICT
LANGUAGE c AS '$libdir/pgquorum_sharding', 'pgquorum_shard_open_barrier';

REVOKE ALL ON FUNCTION pgquorum_internal.shard_close_barrier, pgquorum_internal.shard_open_barrier FROM PUBLIC;

GRANT EXECUTE ON FUNCTION pgquorum_internal.shard_close_barrier, pgquorum_internal.shard_open_barrier TO pgquorum_shard;

CREATE OR REPLACE FUNCTION pgquorum_internal.scheduled_points(coordinator_cluster text) RETURNS SETOF system.restore_points
LANGUAGE sql SET search_path = pg_catalog, pg_temp
AS $$ SELECT * FROM system.restore_points WHERE name LIKE 'scheduled-%Z-' || left(coordinator_cluster, 8) AND NOT pinned $$;

CREATE OR REPLACE FUNCTION pgquorum_internal.shard_drop_scheduled_points(coordinator_cluster text, kept text) RETURNS void SECURITY DEFINER
LANGUAGE sql SET search_path = pg_catalog, pg_temp AS $$
  SELECT count(system.drop_restore_point(name)::text) FROM pgquorum_internal.scheduled_points(coordinator_cluster) WHERE name IS DISTINCT FROM kept
$$;

CREATE OR REPLACE FUNCTION pgquorum_internal.shard_backup_state(coordinator_cluster text) RETURNS jsonb SECURITY DEFINER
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

CREATE OR REPLACE FUNCTION pgquorum_internal.ask_all_groups(statement text)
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

CREATE OR REPLACE FUNCTION pgquorum_internal.hold_all_commits(held boolean) RETURNS void STRICT
LANGUAGE c AS '$libdir/pgquorum_sharding', 'pgquorum_hold_all_commits';

CREATE OR REPLACE FUNCTION pgquorum_internal.wake_backup_check() RETURNS void
LANGUAGE c AS '$libdir/pgquorum_sharding', 'pgquorum_wake_backup_check';

CREATE OR REPLACE FUNCTION pgquorum_internal.open_barriers(groups pgquorum_internal.shard_group[], closures jsonb) RETURNS boolean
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

CREATE OR REPLACE FUNCTION pgquorum_internal.mark_restore_point(point text, pinned boolean) RETURNS pg_lsn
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

CREATE OR REPLACE FUNCTION pgquorum_internal.configure_group_backups(number integer, former text, repository text, encrypt boolean, timeout interval)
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

CREATE OR REPLACE FUNCTION pgquorum_internal.backup_states() RETURNS TABLE (name text, state jsonb)
LANGUAGE sql SET search_path = pg_catalog, pg_temp AS $$
  SELECT NULL, pgquorum_internal.shard_backup_state(cluster_id) FROM system.node_status
  UNION ALL
  SELECT format('"%s" of database "%s"', (g).name, database), answer::jsonb
  FROM system.node_status, pgquorum_internal.ask_all_groups(format('SELECT pgquorum_internal.shard_backup_state(%L)', cluster_id))
$$;

CREATE OR REPLACE FUNCTION pgquorum_internal.check_shard_backups(age interval) RETURNS text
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

CREATE OR REPLACE FUNCTION pgquorum_internal.adopt_restored_groups(addresses jsonb) RETURNS void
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

CREATE OR REPLACE FUNCTION system.resolve_transaction(id text, outcome text) RETURNS void SECURITY DEFINER
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  IF outcome IS NULL OR outcome NOT IN ('commit', 'rollback') THEN
    RAISE invalid_parameter_value USING MESSAGE = format('unknown outcome "%s"', outcome), HINT = 'Use commit or rollback.';
  ELSIF NOT EXISTS (SELECT FROM system.distributed_transactions WHERE transaction_id = id AND state = 'undecided') THEN
    RAISE undefined_object USING MESSAGE = format('there is no undecided transaction "%s"', id), HINT = 'See system.distributed_transactions.';
  END IF;
  INSERT INTO pgquorum_internal.shard_decision
  VALUES (('x' || lpad(id, 16, '0'))::bit(64)::bigint, (SELECT bit_or(1::bigint << g.id) FROM pgquorum_internal.shard_group g), outcome = 'commit');
  PERFORM pgquorum_internal.audit_shard_command('resolve_transaction', id, 'id=' || id, 'outcome=' || outcome);
END
$$;

CREATE OR REPLACE FUNCTION pgquorum_internal.wait_edges(remote_pairs integer[]) RETURNS text
LANGUAGE sql SET search_path = pg_catalog, pg_temp AS $$
  WITH sessions AS (SELECT pid, wait_event_type, (extract(epoch FROM xact_start - '2000-01-01 UTC') * 1e6)::bigint::text || ' ' || pid::text AS name
                    FROM pg_stat_activity WHERE xact_start IS NOT NULL)
  SELECT string_agg(concat_ws(' ', w.name, h.name, remote), ' ')
  FROM (SELECT remote_pairs[i][1], remote_pairs[i][2], 1 FROM generate_subscripts(remote_pairs, 1) i
        UNION ALL SELECT pid, unnest(pg_blocking_pids(pid)), 0 FROM sessions WHERE wait_event_type = 'Lock') AS edges (waiter, holder, remote)
  JOIN sessions w ON w.pid = waiter JOIN sessions h ON h.pid = holder
$$;

CREATE OR REPLACE FUNCTION pgquorum_internal.used_ordinary_table() RETURNS oid
LANGUAGE sql SET search_path = pg_catalog, pg_temp AS $$
  SELECT c.oid FROM pg_locks JOIN pg_class c ON c.oid = relation
  WHERE pid = pg_backend_pid() AND mode <> 'SIReadLock' AND relation >= 16384 AND relkind = 'r' AND relpersistence <> 't'
    AND relnamespace NOT IN ('system'::regnamespace, 'pgquorum_internal'::regnamespace)
    AND c.oid NOT IN (SELECT relid FROM pgquorum_internal.shard_table)
$$;

-- The site with the lowest ID compares the schemas. While it has an older release, nobody would say that it does not.
INSERT INTO pgquorum_internal.comparison_obstacle (reason)
SELECT 'none has been tried after this site''s update; run ALTER EXTENSION pgquorum UPDATE at every site'
WHERE EXISTS (SELECT FROM pgquorum_internal.replication_site) AND pg_catalog.current_setting('pgquorum.replication_tombstone_interval', true) <> '0';

-- Release 0.2.0 has not noted whether the parents of these rows were deleted or updated.
INSERT INTO pgquorum_internal.restricted_reference SELECT relation, key, 0 FROM pgquorum_internal.displaced_row;

SELECT pgquorum_internal.shard_record_identity() FROM pgquorum_internal.shard_binding;

-- Tables that were added with insert_only => true stay so. Those of replicated schemas had no choice.
INSERT INTO pgquorum_internal.changeable_table
SELECT r.relation, false FROM pgquorum_internal.replicated_table r JOIN pg_catalog.pg_class c ON c.oid = r.relation
WHERE NOT r.requires_key AND NOT pgquorum_internal.in_replicated_schema(c.relnamespace) AND NOT pgquorum_internal.has_primary_key(c.oid);

-- Ends what 30_signatures.sql has begun.
COMMENT ON FUNCTION pgquorum_internal.alert_rules() IS 'rows of system.alert_rules';
COMMENT ON FUNCTION pgquorum_internal.alert_notifications() IS 'rows of system.alert_notifications';
COMMENT ON FUNCTION pgquorum_internal.router_clients() IS 'rows of system.router_clients';
REVOKE ALL ON FUNCTION pgquorum_internal.alert_rules(), pgquorum_internal.alert_notifications(),
  pgquorum_internal.router_clients() FROM PUBLIC;
GRANT EXECUTE ON FUNCTION pgquorum_internal.alert_rules(), pgquorum_internal.alert_notifications(),
  pgquorum_internal.router_clients() TO pgquorum_monitor;

-- Each new function gets the administrator's grants and revocations of the old one.
DO $$
DECLARE
  moved record;
  granted record;
BEGIN
  FOR moved IN
    SELECT o.oid::pg_catalog.regprocedure AS old, n.oid::pg_catalog.regprocedure AS new, o.proowner, o.proacl, i.initprivs
    FROM pg_catalog.pg_proc o
         JOIN pg_catalog.pg_proc n ON (n.pronamespace, 'old_' || n.proname) = (o.pronamespace, o.proname)
         JOIN pg_catalog.pg_init_privs i ON (i.classoid, i.objoid) = (n.tableoid, n.oid)
    WHERE o.oid = ANY ('{system.old_create_alert, pgquorum_internal.old_alert_rules,
                         pgquorum_internal.old_alert_notifications, pgquorum_internal.old_router_clients}'::pg_catalog.regproc[])
  LOOP
    EXECUTE pg_catalog.format('REVOKE ALL ON FUNCTION %s FROM pgquorum_admin, pgquorum_monitor', moved.new);
    FOR granted IN SELECT * FROM pg_catalog.aclexplode(moved.proacl) WHERE grantee <> moved.proowner LOOP
      EXECUTE pg_catalog.format('GRANT EXECUTE ON FUNCTION %s TO %s %s', moved.new,
                                CASE granted.grantee WHEN 0 THEN 'PUBLIC' ELSE granted.grantee::pg_catalog.regrole::text END,
                                CASE WHEN granted.is_grantable THEN 'WITH GRANT OPTION' END);
    END LOOP;
    -- A grant in an extension's script counts as the extension's own, and pg_dump would leave it out.
    UPDATE pg_catalog.pg_init_privs SET initprivs = moved.initprivs
    WHERE classoid = 'pg_catalog.pg_proc'::pg_catalog.regclass AND objoid = moved.new;
    -- From PostgreSQL 17, initial privileges also have dependencies, which would keep a role from being dropped.
    DELETE FROM pg_catalog.pg_shdepend
    WHERE deptype = 'i' AND classid = 'pg_catalog.pg_proc'::pg_catalog.regclass AND objid = moved.new
      AND dbid = (SELECT oid FROM pg_catalog.pg_database WHERE datname = pg_catalog.current_database())
      AND refobjid NOT IN (SELECT grantee FROM pg_catalog.aclexplode(moved.initprivs));
    EXECUTE pg_catalog.format('DROP FUNCTION %s', moved.old);
  END LOOP;
END
$$;
