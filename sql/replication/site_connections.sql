-- Multi-master: the connection strings by which this site reaches the others.

CREATE FUNCTION pgquorum_internal.uri_as_keywords(uri text) RETURNS text
LANGUAGE c IMMUTABLE STRICT PARALLEL SAFE AS '$libdir/pgquorum_replication', 'pgquorum_uri_as_keywords';

CREATE FUNCTION system.set_site_conninfo(group_name text, site_id integer, conninfo text) RETURNS void
LANGUAGE plpgsql VOLATILE PARALLEL UNSAFE SET search_path = pg_catalog, pg_temp AS $$
#variable_conflict use_variable
DECLARE
  answer text;
BEGIN
  PERFORM pgquorum_internal.hide_statement();
  PERFORM pgquorum_internal.require_superuser(), pgquorum_internal.own_group(group_name);
  IF NOT EXISTS (SELECT FROM pgquorum_internal.replication_site s WHERE s.site_id = site_id) THEN
    RAISE EXCEPTION 'there is no other site %', coalesce(site_id::text, 'NULL') USING ERRCODE = '42704',
      HINT = 'Run the function at each site that connects to the changed one. system.replication_peers shows the sites.';
  END IF;
  conninfo := pgquorum_internal.site_conninfo(conninfo);
  answer := pgquorum_internal.ask_site(conninfo, format('SELECT site_id FROM pgquorum_internal.replication_group WHERE name = %L', group_name));
  IF answer IS DISTINCT FROM site_id::text THEN
    RAISE EXCEPTION 'the connection string does not lead to site %', site_id USING ERRCODE = '22023',
      DETAIL = coalesce('It leads to site ' || answer || '.', 'That database is not in the group.');
  END IF;
  -- The new worker waits for this lock before it reads the row.
  PERFORM FROM pgquorum_internal.replication_site s WHERE s.site_id = site_id FOR UPDATE;
  UPDATE pgquorum_internal.replication_site s SET conninfo = conninfo WHERE s.site_id = site_id;
  PERFORM pgquorum_internal.restart_worker(site_id);
END
$$;
COMMENT ON FUNCTION system.set_site_conninfo(text, integer, text) IS
  'changes the connection string by which this site reaches another one, after testing it';

REVOKE ALL ON FUNCTION pgquorum_internal.uri_as_keywords(text), system.set_site_conninfo(text, integer, text) FROM PUBLIC;
