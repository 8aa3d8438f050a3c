-- Administration statements.

-- Anybody may call it: the function that a statement stands for checks the caller's rights.
CREATE FUNCTION system.execute(statement text)
RETURNS text LANGUAGE c VOLATILE PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgquorum_execute';
COMMENT ON FUNCTION system.execute(text) IS
  'runs an administration statement that PostgreSQL cannot parse, with the caller''s rights; returns the result of its function';
REVOKE ALL ON FUNCTION system.execute(text) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION system.execute(text) TO PUBLIC;

CREATE FUNCTION system.remove_node(node text, timeout interval DEFAULT '60 seconds', dry_run boolean DEFAULT false)
RETURNS void LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  PERFORM system.remove_member(node, timeout, dry_run);
END
$$;
COMMENT ON FUNCTION system.remove_node(text, interval, boolean) IS 'another name of system.remove_member()';

CREATE FUNCTION system.grant_replication(grantee name)
RETURNS void LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  EXECUTE format('ALTER ROLE %I REPLICATION', grantee);
END
$$;
COMMENT ON FUNCTION system.grant_replication(name) IS 'gives a role the attribute REPLICATION, with the caller''s rights';
REVOKE ALL ON FUNCTION system.grant_replication(name) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION system.grant_replication(name) TO pgquorum_admin;

REVOKE ALL ON FUNCTION system.remove_node(text, interval, boolean) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION system.remove_node(text, interval, boolean) TO pgquorum_admin;
