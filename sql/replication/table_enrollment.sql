-- Multi-master: adding tables and schemas to the group.

-- Schemas whose new tables are replicated. The same at every site.
CREATE TABLE pgquorum_internal.replicated_schema (schema_name name PRIMARY KEY);

CREATE FUNCTION pgquorum_internal.has_key(target regclass) RETURNS boolean
LANGUAGE sql STABLE SET search_path = pg_catalog, pg_temp
AS $$ SELECT EXISTS (SELECT FROM pg_index WHERE indrelid = target AND indisprimary) $$;

-- Makes a table replicated at this site only, with the group's conflict strategy; no row is sent. It is insert-only while it has
-- no primary key. Does nothing for a partition or a replicated table.
CREATE FUNCTION pgquorum_internal.enroll_table(rel regclass) RETURNS void
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  declared pgquorum_internal.table_rules := pgquorum_internal.declared_rules(NULL, NULL, false, NULL, false, NULL, NULL);
  rules pgquorum_internal.table_rules := pgquorum_internal.effective_rules(declared);
BEGIN
  IF (SELECT relispartition FROM pg_class WHERE oid = rel) OR EXISTS (SELECT FROM pgquorum_internal.replicated_table WHERE relation = rel) THEN
    RETURN;
  END IF;
  PERFORM pgquorum_internal.table_signature(rel), pgquorum_internal.check_strategy(rules, pgquorum_internal.has_merging_columns(rel));
  IF rules.conflict_function IS NOT NULL THEN
    PERFORM pgquorum_internal.check_conflict_function(rel, rules.conflict_function);
  END IF;
  PERFORM pgquorum_internal.equip_table(rel, declared, '{}');
  UPDATE pgquorum_internal.replicated_table SET requires_key = false WHERE relation = rel;
END
$$;

CREATE FUNCTION pgquorum_internal.enroll_schema(schema_name name) RETURNS text
LANGUAGE sql VOLATILE SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
  INSERT INTO pgquorum_internal.replicated_schema VALUES (schema_name) ON CONFLICT DO NOTHING;
  UPDATE pgquorum_internal.replicated_table SET requires_key = false
  FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace WHERE c.oid = relation AND n.nspname = schema_name;
  SELECT 'enrolled';
$$;

CREATE FUNCTION system.add_replicated_schema(group_name text, schema_name name) RETURNS void
LANGUAGE plpgsql VOLATILE PARALLEL UNSAFE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  PERFORM pgquorum_internal.own_group(group_name), pgquorum_internal.check_replication_server(), pgquorum_internal.await_peers();
  PERFORM system.add_replicated_table(group_name, oid)
  FROM (SELECT oid FROM pg_class WHERE relnamespace = quote_ident(schema_name)::regnamespace AND relkind IN ('r', 'p') AND NOT relispartition
          AND oid NOT IN (SELECT relation FROM pgquorum_internal.replicated_table) ORDER BY oid) t;
  PERFORM pgquorum_internal.ask_all_sites(format('SELECT pgquorum_internal.enroll_schema(%L)', schema_name));
END
$$;
COMMENT ON FUNCTION system.add_replicated_schema(text, name) IS 'replicates all tables of a schema';

REVOKE ALL ON FUNCTION system.add_replicated_schema(text, name), pgquorum_internal.has_key(regclass),
  pgquorum_internal.enroll_table(regclass), pgquorum_internal.enroll_schema(name) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION pgquorum_internal.enroll_schema(name) TO pgquorum_site;
