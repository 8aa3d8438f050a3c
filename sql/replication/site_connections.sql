-- Multi-master: the connection strings by which this site reaches the others. They also say who the others are: a site is the
-- server at its address, and any other one with its catalog is a copy (docs/design/0029).

CREATE FUNCTION pgquorum_internal.uri_as_keywords(uri text) RETURNS text
LANGUAGE c IMMUTABLE STRICT PARALLEL SAFE AS 'MODULE_PATHNAME', 'pgquorum_uri_as_keywords';

CREATE FUNCTION pgquorum_internal.site_server_id() RETURNS text
LANGUAGE c STABLE PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgquorum_site_server_id';

-- ask_site() without site_hello(). Only for finding out who is there.
CREATE FUNCTION pgquorum_internal.probe_site(conninfo text, statement text) RETURNS text
LANGUAGE c VOLATILE STRICT PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgquorum_probe_site';

-- NULL unless a primary with the catalog of that site answers.
CREATE FUNCTION pgquorum_internal.server_id_at(conninfo text, site integer) RETURNS text
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  RETURN pgquorum_internal.probe_site(conninfo, format(
    'SELECT pgquorum_internal.site_server_id() FROM pgquorum_internal.replication_group WHERE site_id = %s AND NOT pg_is_in_recovery()', site));
EXCEPTION WHEN OTHERS THEN
  RETURN NULL;
END
$$;

-- The first statement on each connection from another site.
CREATE FUNCTION pgquorum_internal.site_hello(site integer, caller text) RETURNS void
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

CREATE FUNCTION system.set_site_conninfo(group_name text, site_id integer, conninfo text, force boolean) RETURNS void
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

CREATE FUNCTION system.set_site_conninfo(group_name text, site_id integer, conninfo text) RETURNS void
LANGUAGE plpgsql VOLATILE PARALLEL UNSAFE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  PERFORM pgquorum_internal.hide_statement();
  PERFORM system.set_site_conninfo(group_name, site_id, conninfo, false);
END
$$;
COMMENT ON FUNCTION system.set_site_conninfo(text, integer, text) IS
  'changes the connection string by which this site reaches another one, after testing it';

REVOKE ALL ON FUNCTION pgquorum_internal.uri_as_keywords(text), system.set_site_conninfo(text, integer, text) FROM PUBLIC;
REVOKE ALL ON FUNCTION pgquorum_internal.site_server_id(), pgquorum_internal.probe_site(text, text), pgquorum_internal.server_id_at(text, integer),
  pgquorum_internal.site_hello(integer, text), system.set_site_conninfo(text, integer, text, boolean) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION pgquorum_internal.site_server_id(), pgquorum_internal.site_hello(integer, text) TO pgquorum_site;
