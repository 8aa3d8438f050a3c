-- Gives back the administrator's grants and revocations that commands.sql has put aside.
DO $$
DECLARE
  saved jsonb := pg_catalog.current_setting('pgquorum_update.grants');
  command record;
  granted record;
BEGIN
  FOR command IN
    SELECT p.oid::pg_catalog.regprocedure AS function, p.proname AS name, i.initprivs
    FROM pg_catalog.pg_proc p JOIN pg_catalog.pg_init_privs i ON (i.classoid, i.objoid) = (p.tableoid, p.oid)
    WHERE p.oid = ANY ('{"system.failover(text, interval, boolean)", "system.force_failover(text, boolean, interval, boolean)",
      "system.remove_member(text, interval, boolean)", "system.restart_node(text, interval, boolean)",
      "system.create_join_token(interval)", "system.set_priority(text, integer)", "system.pause_failover()",
      "system.resume_failover()"}'::pg_catalog.regprocedure[])
  LOOP
    IF NOT saved @> pg_catalog.jsonb_build_array(pg_catalog.jsonb_build_object('name', command.name, 'grantee', 'pgquorum_admin')) THEN
      EXECUTE pg_catalog.format('REVOKE ALL ON FUNCTION %s FROM pgquorum_admin, pgquorum_operator', command.function);
    END IF;
    FOR granted IN
      SELECT * FROM pg_catalog.jsonb_to_recordset(saved) s(name text, grantee text, is_grantable boolean)
      WHERE s.name = command.name AND (s.grantee <> 'pgquorum_admin' OR s.is_grantable)
    LOOP
      EXECUTE pg_catalog.format('GRANT EXECUTE ON FUNCTION %s TO %s %s', command.function, granted.grantee,
                                CASE WHEN granted.is_grantable THEN 'WITH GRANT OPTION' END);
    END LOOP;
    -- A grant in an extension's script counts as the extension's own, and pg_dump would leave it out.
    UPDATE pg_catalog.pg_init_privs SET initprivs = command.initprivs
    WHERE classoid = 'pg_catalog.pg_proc'::pg_catalog.regclass AND objoid = command.function AND initprivs::text <> command.initprivs::text;
  END LOOP;
END
$$;
