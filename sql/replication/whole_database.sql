-- Multi-master: a database that is replicated as a whole replicates its new schemas too (docs/design/0033).

-- Has a row after system.add_replicated_database(), whatever local schemas there are.
CREATE TABLE pgquorum_internal.replicates_new_schemas (only_one boolean PRIMARY KEY DEFAULT true CHECK (only_one));

CREATE FUNCTION pgquorum_internal.note_whole_database() RETURNS void
LANGUAGE sql VOLATILE SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS $$ INSERT INTO pgquorum_internal.replicates_new_schemas DEFAULT VALUES ON CONFLICT DO NOTHING $$;

CREATE FUNCTION pgquorum_internal.is_whole_database() RETURNS boolean
LANGUAGE sql STABLE SET search_path = pg_catalog, pg_temp AS $$
  SELECT EXISTS (SELECT FROM pgquorum_internal.replicates_new_schemas)
      OR (SELECT bool_and(pgquorum_internal.in_replicated_schema(s)) IS TRUE FROM pgquorum_internal.application_schemas() s)
$$;

-- A database whose schemas are all dropped and created again stays replicated.
CREATE FUNCTION pgquorum_internal.note_dropped_schema() RETURNS trigger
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

-- For CREATE SCHEMA in a group that has replicated a schema. If not, it says why.
CREATE FUNCTION pgquorum_internal.new_schema_is_shared(name name) RETURNS boolean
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

CREATE FUNCTION system.add_replicated_database(group_name text) RETURNS void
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

-- At each site, before the statement that gives a schema this name. So the tables that the statement creates are replicated too.
CREATE FUNCTION pgquorum_internal.expect_schema(name name) RETURNS void
LANGUAGE plpgsql VOLATILE SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  INSERT INTO pgquorum_internal.replicated_schema VALUES (name) ON CONFLICT DO NOTHING;
  IF FOUND AND to_regnamespace(quote_ident(name)) IS NOT NULL THEN
    RAISE EXCEPTION 'schema "%" already exists at site %, and is not replicated', name, (SELECT site_id FROM pgquorum_internal.replication_group)
      USING ERRCODE = '42P06', HINT = 'Drop or rename it there. Or SET pgquorum.replicate_ddl = off for a schema of this site alone.';
  END IF;
END
$$;

-- At the issuing site. `old_name`: of a schema that is renamed.
CREATE FUNCTION pgquorum_internal.replicate_new_schema(name name, old_name name) RETURNS void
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
