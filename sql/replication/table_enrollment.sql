-- Multi-master: adding tables and schemas to the group (docs/design/0032).
--
-- A call changes this site only. When its transaction commits, the other sites add the same in transactions that end as this one
-- does. They then copy the rows that the tables had, with their commit timestamps; nothing is written to these rows here.

-- Schemas whose new tables are replicated. The same at every site.
CREATE TABLE pgquorum_internal.replicated_schema (schema_name name PRIMARY KEY);

-- What the current transaction has added: a table or a schema. No row is ever committed.
CREATE TABLE pgquorum_internal.pending_addition (
  number bigint GENERATED ALWAYS AS IDENTITY,
  relation oid,
  had_rows boolean,
  schema_name name
);

-- Tables that another site has added with rows. Its stream waits until they are copied.
CREATE TABLE pgquorum_internal.pending_copy (
  relation oid PRIMARY KEY,
  site_id integer NOT NULL,
  copied boolean NOT NULL DEFAULT false -- but not yet checked for rows without a parent
);

CREATE FUNCTION pgquorum_internal.distribute_at_commit() RETURNS void
LANGUAGE c VOLATILE PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgquorum_distribute_at_commit';

-- ---- at one site ---------------------------------------------------------------------------------------------

-- Raises unless the table can be replicated under these rules. Returns its signature.
CREATE FUNCTION pgquorum_internal.check_addable(target regclass, declared pgquorum_internal.table_rules) RETURNS text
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

-- For a table of a replicated schema: the group's strategy, and key updates where they are possible. `all_current`: no site has
-- release 0.2.0, which allows none in a partitioned table.
CREATE FUNCTION pgquorum_internal.default_rules(target regclass, all_current boolean) RETURNS pgquorum_internal.table_rules
LANGUAGE plpgsql STABLE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  RETURN (SELECT pgquorum_internal.declared_rules(NULL, NULL, false, NULL,
            (c.relkind = 'r' OR all_current) AND NOT ARRAY[g.conflict_strategy, g.inserts, g.deletions] && '{error,skip}', NULL, NULL)
          FROM pg_class c, pgquorum_internal.replication_group g WHERE c.oid = target);
END
$$;

-- Makes a table replicated at this site only, with the group's conflict strategy; no row is sent. A table that is replicated
-- already is only checked, an unlogged one only noted, and a partition is left to adopt_partitions().
CREATE FUNCTION pgquorum_internal.enroll_table(rel regclass, all_current boolean) RETURNS void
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

-- The tables of a schema that are not replicated yet. The rows of unlogged ones and those of extensions are each site's own.
CREATE FUNCTION pgquorum_internal.local_tables_of(schema_name name) RETURNS SETOF regclass
LANGUAGE sql STABLE SET search_path = pg_catalog, pg_temp AS $$
  SELECT c.oid FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace
  WHERE n.nspname = schema_name AND (c.relkind = 'p' OR c.relkind = 'r' AND c.relpersistence <> 'u') AND NOT c.relispartition
    AND NOT EXISTS (SELECT FROM pgquorum_internal.replicated_table r WHERE r.relation = c.oid)
    AND NOT EXISTS (SELECT FROM pg_depend WHERE classid = c.tableoid AND objid = c.oid AND deptype = 'e')
  ORDER BY c.oid
$$;

CREATE FUNCTION pgquorum_internal.enroll_schema(schema_name name) RETURNS void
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

-- Ends the signature of a table that a joining site of release 0.2.0 would get wrong, which then refuses it.
CREATE FUNCTION pgquorum_internal.newer_release_mark() RETURNS text LANGUAGE sql IMMUTABLE AS $$ SELECT '; needs pgquorum 0.3.0 or later' $$;

-- What another site needs to know of a replicated table.
CREATE FUNCTION pgquorum_internal.describe_table(r pgquorum_internal.replicated_table) RETURNS jsonb
LANGUAGE sql STABLE SET search_path = pg_catalog, pg_temp AS $$
  SELECT jsonb_build_object('schema', n.nspname, 'name', c.relname, 'rules', pgquorum_internal.rules_of(r)::text,
    'signature', pgquorum_internal.table_signature(c.oid)
                 || CASE WHEN coalesce(t.changeable, NOT pgquorum_internal.has_primary_key(c.oid))
                           OR EXISTS (SELECT FROM pgquorum_internal.adjusted_row a WHERE a.relation = c.oid) THEN pgquorum_internal.newer_release_mark() ELSE '' END,
    'floors', pgquorum_internal.sequence_floors(c.oid), 'requires_key', r.requires_key, 'changeable', t.changeable)
  FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace LEFT JOIN pgquorum_internal.changeable_table t ON t.relation = c.oid
  WHERE c.oid = r.relation
$$;

-- The table here that matches such a description.
CREATE FUNCTION pgquorum_internal.match_table(described jsonb) RETURNS regclass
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

-- Leaves the table's foreign keys unchecked, since the tables that they refer to may follow.
CREATE FUNCTION pgquorum_internal.enroll_described(described jsonb) RETURNS regclass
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

-- Makes the worker for a site start again. It reads the catalog, so it finds what has changed.
CREATE FUNCTION pgquorum_internal.restart_worker(id integer) RETURNS void
LANGUAGE sql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
  SELECT pg_stat_clear_snapshot();
  SELECT count(pg_terminate_backend(a.pid)) FROM pgquorum_internal.replication_activity a JOIN pg_stat_activity p USING (pid)
  WHERE a.site_id = id AND p.backend_type = 'pgquorum replication';
$$;

-- A branch that is left prepared looks for this row (outcome_of). It has no statement number, as it is no schema change.
CREATE FUNCTION pgquorum_internal.record_addition(site integer, transaction xid8) RETURNS void
LANGUAGE sql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
  INSERT INTO pgquorum_internal.ddl_history (epoch, statement_number, site_id, transaction, statement)
  SELECT coalesce(max(h.epoch), 0), least(min(h.statement_number), 0) - 1, site, record_addition.transaction, 'tables added'
  FROM pgquorum_internal.ddl_history h
$$;

-- ---- asked by the site that adds -----------------------------------------------------------------------------

-- Changes nothing. Returns whether this site can prepare transactions.
CREATE FUNCTION pgquorum_internal.check_additions(group_name text, asker integer, tables jsonb) RETURNS boolean
LANGUAGE plpgsql VOLATILE SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  PERFORM pgquorum_internal.asked_by(group_name, asker);
  PERFORM pgquorum_internal.match_table(t) FROM jsonb_array_elements(tables) t;
  PERFORM pgquorum_internal.await_peers();
  RETURN current_setting('max_prepared_transactions') <> '0';
END
$$;

CREATE FUNCTION pgquorum_internal.accept_additions(group_name text, asker integer, additions jsonb) RETURNS text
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

-- ---- for the worker that copies ------------------------------------------------------------------------------

CREATE FUNCTION pgquorum_internal.tables_to_copy(id integer, everything boolean, OUT relation oid, OUT name text, OUT added boolean)
RETURNS SETOF record LANGUAGE sql STABLE SET search_path = pg_catalog, pg_temp AS $$
  SELECT r.relation, r.relation::regclass::text, coalesce(NOT p.copied, false)
  FROM pgquorum_internal.replicated_table r LEFT JOIN pgquorum_internal.pending_copy p USING (relation)
  WHERE p.site_id = id AND NOT p.copied
     -- While the adding site is there, others may not have the rows yet.
     OR everything AND (p.copied IS NOT false OR p.site_id <> ALL (pgquorum_internal.all_sites()))
  ORDER BY 1
$$;

CREATE FUNCTION pgquorum_internal.finish_added_tables(id integer) RETURNS void
LANGUAGE sql VOLATILE SET search_path = pg_catalog, pg_temp
AS $$ DELETE FROM pgquorum_internal.pending_copy WHERE copied AND (site_id = id OR site_id <> ALL (pgquorum_internal.all_sites())) $$;

-- ---- at the site that adds -----------------------------------------------------------------------------------

CREATE FUNCTION pgquorum_internal.describe_additions(after bigint) RETURNS jsonb
LANGUAGE sql STABLE SET search_path = pg_catalog, pg_temp AS $$
  -- An older site that is in the group already takes them as insert-only.
  SELECT coalesce(jsonb_agg(d || jsonb_build_object('had_rows', p.had_rows,
                                                    'signature', replace(d ->> 'signature', pgquorum_internal.newer_release_mark(), ''))
                            ORDER BY p.number), '[]')
  FROM pgquorum_internal.pending_addition p JOIN pgquorum_internal.replicated_table r USING (relation), pgquorum_internal.describe_table(r) d
  WHERE p.number > after
$$;

-- For each other site, in the order of their IDs: whether it has the functions of this release.
CREATE FUNCTION pgquorum_internal.updated_sites() RETURNS boolean[]
LANGUAGE sql VOLATILE SET search_path = pg_catalog, pg_temp
AS $$ SELECT (pgquorum_internal.ask_all_sites('SELECT to_regproc(''pgquorum_internal.accept_additions'') IS NOT NULL'))[2:]::boolean[] $$;

-- `updated` at the sites that have this release's functions, `older` at the others. Returns their first values.
CREATE FUNCTION pgquorum_internal.ask_by_release(releases boolean[], updated text, older text) RETURNS text[]
LANGUAGE sql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
  SELECT pgquorum_internal.send_to_sites(ARRAY(SELECT conninfo FROM pgquorum_internal.replication_site ORDER BY site_id),
                                         ARRAY(SELECT CASE WHEN r THEN updated ELSE older END FROM unnest(releases) r));
  SELECT pgquorum_internal.answers_of_sites();
$$;

-- The statements that add the tables at a site with the functions of release 0.1.0.
CREATE FUNCTION pgquorum_internal.additions_for_older_site(group_name text, additions jsonb) RETURNS text
LANGUAGE plpgsql STABLE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  IF additions -> 'schemas' <> '[]' OR additions @? '$.tables[*] ? (@.had_rows == true || @.requires_key == false)' THEN
    RAISE EXCEPTION 'a site of the group still has the functions of release 0.1.0' USING ERRCODE = '55000',
      DETAIL = 'Until all sites are updated, only empty tables with a primary key can be added.',
      HINT = 'Run ALTER EXTENSION pgquorum UPDATE at every site.';
  END IF;
  RETURN (SELECT string_agg(format('SELECT pgquorum_internal.check_table(%L, %2$L, %3$L, %4$L, %5$L), '
                                   'pgquorum_internal.register_table(%2$L, %3$L, %6$L, true, %7$L)', group_name, t.schema, t.name, t.signature,
                                   (pgquorum_internal.effective_rules(t.rules::pgquorum_internal.table_rules)).conflict_function,
                                   t.rules, t.floors), '; ')
          FROM jsonb_to_recordset(additions -> 'tables') t(schema text, name text, rules text, signature text, floors jsonb));
END
$$;

-- Called when the transaction commits (bgworkers/replication/remote/added_tables.cpp).
CREATE FUNCTION pgquorum_internal.distribute_additions() RETURNS void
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

-- Adds tables at this site, and at the others when the transaction commits. `declared` NULL: default_rules(), for the tables of a schema.
CREATE FUNCTION pgquorum_internal.add_tables(g pgquorum_internal.replication_group, targets regclass[],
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

CREATE FUNCTION system.add_replicated_table(group_name text, table_name regclass, conflict_strategy text DEFAULT NULL,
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

CREATE FUNCTION system.add_replicated_schema(group_name text, schema_name name) RETURNS void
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
GRANT EXECUTE ON FUNCTION pgquorum_internal.check_additions(text, integer, jsonb), pgquorum_internal.accept_additions(text, integer, jsonb)
  TO pgquorum_site;
