-- The extension's own tables are ordinary ones, whatever the user's default is.
SET LOCAL default_table_access_method = heap;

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

CREATE SCHEMA system;
CREATE SCHEMA pgquorum_internal;
COMMENT ON SCHEMA system IS 'pgquorum: documented views and administration functions';
COMMENT ON SCHEMA pgquorum_internal IS 'pgquorum: plumbing without promises';
REVOKE ALL ON SCHEMA pgquorum_internal FROM PUBLIC;

-- Roles are the server's, not the database's: another database may have created them already.
DO $$
BEGIN
  IF NOT EXISTS (SELECT FROM pg_catalog.pg_roles WHERE rolname = 'pgquorum_monitor') THEN
    CREATE ROLE pgquorum_monitor NOLOGIN;
  END IF;
  IF NOT EXISTS (SELECT FROM pg_catalog.pg_roles WHERE rolname = 'pgquorum_admin') THEN
    CREATE ROLE pgquorum_admin NOLOGIN IN ROLE pgquorum_monitor;
  END IF;
END
$$;
DO $$
BEGIN
  IF NOT EXISTS (SELECT FROM pg_catalog.pg_roles WHERE rolname = 'pgquorum_operator') THEN
    CREATE ROLE pgquorum_operator NOLOGIN IN ROLE pgquorum_monitor ROLE pgquorum_admin;
  END IF;
END
$$;
GRANT USAGE ON SCHEMA system TO PUBLIC;
