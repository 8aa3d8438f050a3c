-- Four commands get the argument dry_run, and the grants of all are given anew. What the administrator has granted
-- is put aside here and given back by end_commands.sql.
DO $$
DECLARE
  granted record;
  saved jsonb := '[]';
BEGIN
  FOR granted IN
    SELECT DISTINCT p.oid::pg_catalog.regprocedure AS function, p.proname AS name, a.is_grantable,
           CASE a.grantee WHEN 0 THEN 'PUBLIC' ELSE a.grantee::pg_catalog.regrole::text END AS grantee
    FROM pg_catalog.pg_proc p, pg_catalog.aclexplode(p.proacl) a
    WHERE a.grantee <> p.proowner AND p.oid = ANY ('{"system.failover(text, interval)",
      "system.force_failover(text, boolean, interval)", "system.remove_member(text, interval)",
      "system.restart_node(text, interval)", "system.create_join_token(interval)", "system.set_priority(text, integer)",
      "system.pause_failover()", "system.resume_failover()"}'::pg_catalog.regprocedure[])
  LOOP
    saved := saved || pg_catalog.to_jsonb(granted);
    EXECUTE pg_catalog.format('REVOKE ALL ON FUNCTION %s FROM %s CASCADE', granted.function, granted.grantee);
  END LOOP;
  PERFORM pg_catalog.set_config('pgquorum_update.grants', saved::text, true);
END
$$;

ALTER FUNCTION system.failover(text, interval) SET SCHEMA pgquorum_internal;
ALTER FUNCTION system.force_failover(text, boolean, interval) SET SCHEMA pgquorum_internal;
ALTER FUNCTION system.remove_member(text, interval) SET SCHEMA pgquorum_internal;
ALTER FUNCTION system.restart_node(text, interval) SET SCHEMA pgquorum_internal;
