-- Multi-master: join_replication_group(copy_schema => true) restores pg_dump's output for another site in the joining transaction.
--
-- Creating an object can run its owner's code, as in a default, a check or an index expression. So each statement runs as the
-- object's owner, in a restricted operation. Owners borrow the privileges that this takes until the dump's own grants are run.

CREATE FUNCTION pgquorum_internal.dump_schema(conninfo text, excluded_tables text[]) RETURNS SETOF text
LANGUAGE c VOLATILE STRICT PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgquorum_dump_schema';

CREATE FUNCTION pgquorum_internal.application_schemas() RETURNS SETOF regnamespace
LANGUAGE sql STABLE SET search_path = pg_catalog, pg_temp AS $$
  SELECT oid FROM pg_namespace n WHERE nspname !~ '^pg_' AND nspname <> 'information_schema'
    AND NOT EXISTS (SELECT FROM pg_depend WHERE classid = n.tableoid AND objid = n.oid AND deptype = 'e')
$$;

CREATE FUNCTION pgquorum_internal.require_empty_database() RETURNS void
LANGUAGE plpgsql STABLE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  existing text := (SELECT pg_describe_object(d.classid, d.objid, 0) FROM pg_depend d
                    WHERE d.refclassid = 'pg_namespace'::regclass AND d.refobjid IN (SELECT pgquorum_internal.application_schemas()::oid)
                      AND d.classid NOT IN ('pg_extension'::regclass, 'pg_default_acl'::regclass)
                      AND NOT EXISTS (SELECT FROM pg_depend e WHERE (e.classid, e.objid, e.deptype) = (d.classid, d.objid, 'e')) LIMIT 1);
BEGIN
  IF existing IS NOT NULL THEN
    RAISE EXCEPTION 'cannot copy the schema into a database that is not empty' USING ERRCODE = '55000', DETAIL = format('It has %s.', existing),
      HINT = 'Join from a new database, or create the rest of the schema yourself and join without copy_schema.';
  END IF;
END
$$;

-- Roles belong to the server, and passwords and attributes are its administrator's business.
CREATE FUNCTION pgquorum_internal.create_missing_roles(member text) RETURNS void
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  missing text;
BEGIN
  FOR missing IN SELECT r FROM unnest(pgquorum_internal.ask_site(member, $q$
                   SELECT array_agg(DISTINCT rolname) FROM pg_shdepend JOIN pg_database d ON d.oid = dbid JOIN pg_roles r ON r.oid = refobjid
                   WHERE datname = current_database() AND refclassid = 'pg_authid'::regclass$q$)::text[]) r
                 WHERE NOT EXISTS (SELECT FROM pg_roles WHERE rolname = r) LOOP
    EXECUTE format('CREATE ROLE %I NOLOGIN', missing);
    RAISE NOTICE 'created role "%" without login', missing USING HINT = 'Give it the attributes and memberships that it has at the other sites.';
  END LOOP;
END
$$;

-- As patterns for pg_dump, which would fail to lock them. No replicated table is among them, or its copy would fail as well.
CREATE FUNCTION pgquorum_internal.unreadable_tables(member text) RETURNS text[]
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  patterns text[] := pgquorum_internal.ask_site(member, $q$
    SELECT array_agg(format('"%s"."%s"', replace(nspname, '"', '""'), replace(relname, '"', '""')) ORDER BY nspname, relname)
    FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace
    WHERE relkind IN ('r', 'p') AND nspname !~ '^pg_' AND nspname <> 'information_schema'
      AND NOT (has_schema_privilege(n.oid, 'USAGE') AND has_table_privilege(c.oid, 'SELECT'))
      AND NOT EXISTS (SELECT FROM pg_depend WHERE classid = c.tableoid AND objid = c.oid AND deptype = 'e')$q$);
BEGIN
  IF patterns IS NOT NULL THEN
    RAISE WARNING 'not copying tables that the role of the connection cannot read: %', array_to_string(patterns, ', ');
  END IF;
  RETURN coalesce(patterns, '{}');
END
$$;

-- Grants to all roles what they lack of schemas, and optionally of tables. Returns the statements that take it back.
CREATE FUNCTION pgquorum_internal.lend_privileges(on_tables boolean) RETURNS SETOF text
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  loan text;
BEGIN
  FOR loan IN SELECT format('%s ON SCHEMA %s', p, s) FROM pgquorum_internal.application_schemas() s, unnest('{USAGE,CREATE}'::text[]) p
              WHERE NOT has_schema_privilege('public', s::oid, p)
              UNION ALL
              SELECT format('REFERENCES ON %s', oid::regclass) FROM pg_class
              WHERE on_tables AND relkind IN ('r', 'p') AND relnamespace IN (SELECT pgquorum_internal.application_schemas()::oid)
                AND NOT has_table_privilege('public', oid, 'REFERENCES') LOOP
    EXECUTE format('GRANT %s TO PUBLIC', loan);
    RETURN NEXT format('REVOKE %s FROM PUBLIC', loan);
  END LOOP;
END
$$;

CREATE FUNCTION pgquorum_internal.run_with_default_path(owner name, statement text) RETURNS void
LANGUAGE sql VOLATILE SET search_path = pg_catalog, "$user", public, pg_temp AS $$ SELECT pgquorum_internal.run_as(owner, statement) $$;

-- The dump qualifies its names, but a function that the planner inlines for an index or a check may not.
CREATE FUNCTION pgquorum_internal.run_dumped(owner name, statement text) RETURNS void
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  PERFORM pgquorum_internal.run_as(owner, statement);
EXCEPTION WHEN undefined_function OR undefined_table OR undefined_object THEN
  PERFORM pgquorum_internal.run_with_default_path(owner, statement);
END
$$;

-- A dump leaves out an extension's version. The clause for the member's; empty if this server cannot install that one.
CREATE FUNCTION pgquorum_internal.version_clause(member text, extension text) RETURNS text
LANGUAGE sql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
  SELECT coalesce(min(' VERSION ' || quote_literal(version)), '') FROM pg_available_extension_versions
  WHERE name = extension
    AND version = (SELECT pgquorum_internal.ask_site(member, format('SELECT min(extversion) FROM pg_extension WHERE extname = %L', extension)))
$$;

CREATE FUNCTION pgquorum_internal.copy_schema(member text) RETURNS void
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
