-- Connection strings that roles give us (pgcommon/remote/restricted_login.h).

-- A function that a role other than a superuser can give a connection string uses and stores only what this returns.
-- normal_conninfo() does the same for shard groups.
CREATE FUNCTION pgquorum_internal.conninfo_of_caller(conninfo text) RETURNS text
LANGUAGE c VOLATILE STRICT PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgquorum_conninfo_of_caller';

-- Why only a superuser could give this string, or NULL. It logs in to find out.
CREATE FUNCTION pgquorum_internal.reliance_on_server(conninfo text) RETURNS text
LANGUAGE c VOLATILE STRICT PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgquorum_reliance_on_server';

-- For pgquorum doctor: the stored strings that rely on this server's identity or files.
CREATE FUNCTION pgquorum_internal.privileged_logins() RETURNS TABLE (peer text, reliance text)
LANGUAGE sql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
  SELECT peer, reliance
  FROM (SELECT format('shard group %s', name), conninfo FROM pgquorum_internal.shard_group
        UNION ALL SELECT format('site %s', site_id), conninfo FROM pgquorum_internal.replication_site) stored (peer, conninfo),
       pgquorum_internal.reliance_on_server(conninfo) reliance
  WHERE reliance IS NOT NULL ORDER BY 1
$$;

REVOKE ALL ON FUNCTION pgquorum_internal.conninfo_of_caller(text), pgquorum_internal.reliance_on_server(text),
  pgquorum_internal.privileged_logins() FROM PUBLIC;
