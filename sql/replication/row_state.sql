-- Multi-master: what is kept beside rows whose state is more than two stamps (multimaster/conflict/kept.h),
-- and the rules of a table as its guard trigger carries them.

CREATE TABLE pgquorum_internal.row_state (
  relation oid,
  key bytea,
  writer xid NOT NULL,
  state bytea NOT NULL,
  settled boolean NOT NULL,
  PRIMARY KEY (relation, key)
);
COMMENT ON COLUMN pgquorum_internal.row_state.writer IS 'transaction that wrote the row that this is about; 0: there was none';
COMMENT ON COLUMN pgquorum_internal.row_state.settled IS 'holds nothing that could still be forgotten';

-- Rows that are not in their table because of others (sql/replication/replication_references.sql). What is known of them is in
-- row_state, for no row.
CREATE TABLE pgquorum_internal.displaced_row (
  relation oid,
  key bytea,
  site_id integer NOT NULL, written_at timestamptz NOT NULL, -- of the write that would be shown; 0: older than replication
  reason text NOT NULL,
  row_value json NOT NULL,
  displaced_at timestamptz NOT NULL DEFAULT clock_timestamp(),
  column_names text[], texts text[], -- only of a row without a key, which has no row_state
  PRIMARY KEY (relation, key)
);
CREATE INDEX ON pgquorum_internal.displaced_row (written_at, site_id);

CREATE VIEW system.displaced_rows AS
SELECT relation::regclass::text AS table_name, site_id, written_at, reason, displaced_at,
       CASE WHEN pg_catalog.pg_has_role('pgquorum_admin', 'USAGE') THEN row_value END AS row_value
FROM pgquorum_internal.displaced_row;
COMMENT ON VIEW system.displaced_rows IS
  'rows of replicated tables that are withheld at all sites because they would violate a constraint; they return automatically '
  'once the conflict is gone';
COMMENT ON COLUMN system.displaced_rows.site_id IS 'site that last wrote the row';
COMMENT ON COLUMN system.displaced_rows.reason IS 'the unique index or foreign key that it would violate';
COMMENT ON COLUMN system.displaced_rows.row_value IS 'the row; visible to pgquorum_admin';
REVOKE ALL ON system.displaced_rows FROM PUBLIC;
GRANT SELECT ON system.displaced_rows TO pgquorum_monitor;

-- The type that values of a column have: a domain is looked through.
CREATE FUNCTION pgquorum_internal.base_type(type oid) RETURNS oid
LANGUAGE plpgsql STABLE STRICT SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  base oid := (SELECT typbasetype FROM pg_type WHERE oid = type);
BEGIN
  RETURN CASE WHEN base = 0 THEN type ELSE pgquorum_internal.base_type(base) END;
END
$$;

CREATE FUNCTION pgquorum_internal.has_merging_columns(relation regclass) RETURNS boolean
LANGUAGE plpgsql STABLE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  RETURN pgquorum_internal.merging_columns(relation) <> '[]';
END
$$;

-- How the conflicts of a table are decided. Without a strategy: as the group says.
CREATE TYPE pgquorum_internal.table_rules AS (strategy text, primary_site integer, column_level boolean, conflict_function text,
  key_updates boolean, deletions text, inserts text);

-- As the functions of schema system are told them. last_writer_wins goes by two names.
CREATE FUNCTION pgquorum_internal.declared_rules(strategy text, primary_site integer, column_level boolean, conflict_function regproc,
  key_updates boolean, inserts text, deletions text) RETURNS pgquorum_internal.table_rules
LANGUAGE plpgsql STABLE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  RETURN ROW(replace(strategy, 'last_write_wins', 'last_writer_wins'), primary_site, coalesce(column_level, false),
             pgquorum_internal.qualified_name(conflict_function), coalesce(key_updates, false),
             replace(deletions, 'last_write_wins', 'last_writer_wins'),
             replace(inserts, 'last_write_wins', 'last_writer_wins'))::pgquorum_internal.table_rules;
END
$$;

CREATE FUNCTION pgquorum_internal.rules_of(r pgquorum_internal.replicated_table) RETURNS pgquorum_internal.table_rules
LANGUAGE sql IMMUTABLE AS $$ SELECT r.conflict_strategy, r.primary_site, r.column_level, r.conflict_function, r.key_updates, r.deletions, r.inserts $$;

CREATE FUNCTION pgquorum_internal.effective_rules(declared pgquorum_internal.table_rules) RETURNS pgquorum_internal.table_rules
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

-- What fits together. `merging`: the table has columns of replicated types.
CREATE FUNCTION pgquorum_internal.check_strategy(r pgquorum_internal.table_rules, merging boolean)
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

CREATE FUNCTION pgquorum_internal.qualified_name(f regproc) RETURNS text
LANGUAGE plpgsql STABLE STRICT SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  RETURN (SELECT format('%I.%I', n.nspname, p.proname) FROM pg_proc p JOIN pg_namespace n ON n.oid = p.pronamespace WHERE p.oid = f);
END
$$;

-- Of strategy custom, as this site has it: raises when it cannot decide about rows of the table.
CREATE FUNCTION pgquorum_internal.check_conflict_function(relation regclass, function_name text) RETURNS void
LANGUAGE plpgsql STABLE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  row_type text := (SELECT format_type(reltype, NULL) FROM pg_class WHERE oid = relation);
  signature text := '%1$s(%2$s, %2$s, %2$s, integer, timestamptz, integer, timestamptz)';
  found oid := coalesce(to_regprocedure(format(signature, function_name, row_type)),
                        to_regprocedure(format(signature, function_name, 'anyelement')));
  wanted text := format('CREATE FUNCTION %1$s(base %2$s, older %2$s, newer %2$s, older_site integer, older_time timestamptz,'
                        ' newer_site integer, newer_time timestamptz) RETURNS %2$s IMMUTABLE …, at every site.', function_name, row_type);
  p pg_proc;
BEGIN
  SELECT * INTO p FROM pg_proc WHERE oid = found;
  IF found IS NULL OR p.prorettype NOT IN ('anyelement'::regtype, (SELECT reltype FROM pg_class WHERE oid = relation)) THEN
    RAISE EXCEPTION 'function % cannot resolve conflicts of table "%"', function_name, relation USING ERRCODE = '42883',
      DETAIL = format('No function with the required argument and result types exists at site %s.',
                      (SELECT g.site_id FROM pgquorum_internal.replication_group g)), HINT = wanted;
  ELSIF p.provolatile <> 'i' OR p.proisstrict THEN
    RAISE EXCEPTION 'function % cannot resolve conflicts of table "%"', function_name, relation USING ERRCODE = '22023',
      DETAIL = CASE WHEN p.proisstrict THEN 'It is strict; a row that was deleted is null.'
                    ELSE 'It is not immutable: sites might decide differently.' END, HINT = wanted;
  END IF;
END
$$;

-- What the guard of a table is told, as arguments of its trigger. Without any: last_writer_wins of plain columns.
CREATE FUNCTION pgquorum_internal.guard_arguments(relation regclass, declared pgquorum_internal.table_rules) RETURNS text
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

-- Sessions that begin from now on write replicated values under this site's number.
CREATE FUNCTION pgquorum_internal.take_site_id(id integer) RETURNS void
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  EXECUTE format('ALTER DATABASE %I SET pgquorum.crdt_site_id = %s', current_database(), id);
  PERFORM set_config('pgquorum.crdt_site_id', id::text, false);
END
$$;

-- ---- versions that nobody has decided about ------------------------------------------------------------------

CREATE FUNCTION system.row_versions(table_name regclass, OUT key jsonb, OUT site_id integer, OUT written_at timestamptz,
  OUT shown boolean, OUT deleted boolean, OUT row_value json) RETURNS SETOF record
LANGUAGE c VOLATILE STRICT PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgquorum_row_versions';
COMMENT ON FUNCTION system.row_versions(regclass) IS
  'rows with several concurrent versions from different sites; the next write of such a row replaces all of them';

CREATE FUNCTION system.choose_row_version(table_name regclass, key jsonb, site_id integer) RETURNS void
LANGUAGE plpgsql VOLATILE PARALLEL UNSAFE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  v record;
  chosen jsonb;
  shown boolean;
  condition text := (SELECT string_agg(format('%I = %L', k, choose_row_version.key ->> k), ' AND ')
                     FROM jsonb_object_keys(choose_row_version.key) k);
  columns text;
  own_rows text := (SELECT CASE WHEN relkind = 'p' THEN '' ELSE 'ONLY ' END || table_name::text FROM pg_class WHERE oid = table_name);
  -- Any other role writes the table with its own rights, as in a statement of its own.
  as_owner CONSTANT boolean := (SELECT me.rolsuper AND NOT o.rolsuper FROM pg_class c JOIN pg_roles o ON o.oid = c.relowner, pg_roles me
                                WHERE c.oid = table_name AND me.rolname = current_user);
  statement text := format('SELECT EXISTS (SELECT FROM %s WHERE %s)', own_rows, condition);
BEGIN
  SELECT * INTO v FROM system.row_versions(table_name) r
  WHERE r.key = choose_row_version.key AND r.site_id = choose_row_version.site_id;
  IF NOT FOUND THEN
    RAISE EXCEPTION 'there is no such version of a row of table "%"', coalesce(table_name::text, 'NULL') USING ERRCODE = '42704',
      HINT = 'system.row_versions() shows those that there are.';
  END IF;
  -- What merges stays as it is; its json is no state.
  chosen := v.row_value::jsonb - ARRAY(SELECT a.attname::text FROM pg_attribute a JOIN pg_type t ON t.oid = a.atttypid
                                       WHERE a.attrelid = table_name AND t.typnamespace = 'crdt'::regnamespace);
  IF as_owner THEN
    shown := system.execute_as_owner(table_name, statement);
  ELSIF NOT v.deleted THEN
    EXECUTE statement INTO shown;
  END IF;
  -- Columns that only defaults may be assigned to stay; there is always one that can be: a key stays the same by it.
  SELECT string_agg(quote_ident(a.attname), ', ' ORDER BY a.attnum) INTO columns
  FROM pg_attribute a JOIN pg_type t ON t.oid = a.atttypid
  WHERE a.attrelid = table_name AND a.attnum > 0 AND NOT a.attisdropped AND a.attgenerated = ''
    AND t.typnamespace <> 'crdt'::regnamespace AND NOT (shown AND a.attidentity = 'a');
  statement := CASE
    WHEN v.deleted THEN format('DELETE FROM %s WHERE %s', own_rows, condition)
    WHEN shown THEN format('UPDATE %4$s SET (%2$s) = (SELECT %2$s FROM jsonb_populate_record(NULL::%1$s, %5$L)) WHERE %3$s',
                           table_name, columns, condition, own_rows, chosen)
    ELSE format('INSERT INTO %1$s (%2$s) OVERRIDING SYSTEM VALUE SELECT %2$s FROM jsonb_populate_record(NULL::%1$s, %3$L)',
                table_name, columns, chosen) END;
  IF as_owner THEN
    SET CONSTRAINTS ALL IMMEDIATE;  -- a deferred trigger would run as the caller
    PERFORM system.execute_as_owner(table_name, statement);
  ELSE
    EXECUTE statement;
  END IF;
END
$$;
COMMENT ON FUNCTION system.choose_row_version(regclass, jsonb, integer) IS
  'sets a row at every site to the version written by one site; for key and sites see system.row_versions()';

-- ---- for sites that join, and for what is over ---------------------------------------------------------------

CREATE FUNCTION pgquorum_internal.row_knowledge(relation oid, place tid) RETURNS bytea
LANGUAGE c STABLE STRICT PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgquorum_row_knowledge';
CREATE FUNCTION pgquorum_internal.kept_knowledge(relation oid, key bytea) RETURNS bytea
LANGUAGE c STABLE STRICT PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgquorum_kept_knowledge';
CREATE FUNCTION pgquorum_internal.shrink_state(relation oid, key bytea, forgettable timestamptz) RETURNS boolean
LANGUAGE c VOLATILE STRICT PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgquorum_shrink_state';
CREATE FUNCTION pgquorum_internal.reshape_states(relation regclass) RETURNS void
LANGUAGE c VOLATILE STRICT PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgquorum_reshape_states';

-- The table's own rights decide what they show and write.
GRANT EXECUTE ON FUNCTION system.row_versions(regclass), system.choose_row_version(regclass, jsonb, integer) TO PUBLIC;
REVOKE ALL ON FUNCTION pgquorum_internal.declared_rules(text, integer, boolean, regproc, boolean, text, text), pgquorum_internal.base_type(oid), pgquorum_internal.has_merging_columns(regclass),
  pgquorum_internal.rules_of(pgquorum_internal.replicated_table), pgquorum_internal.effective_rules(pgquorum_internal.table_rules), pgquorum_internal.qualified_name(regproc),
  pgquorum_internal.check_conflict_function(regclass, text),
  pgquorum_internal.guard_arguments(regclass, pgquorum_internal.table_rules), pgquorum_internal.take_site_id(integer),
  pgquorum_internal.check_strategy(pgquorum_internal.table_rules, boolean), pgquorum_internal.row_knowledge(oid, tid),
  pgquorum_internal.kept_knowledge(oid, bytea), pgquorum_internal.shrink_state(oid, bytea, timestamptz),
  pgquorum_internal.reshape_states(regclass) FROM PUBLIC;
