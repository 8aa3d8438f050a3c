-- Ends what 30_signatures.sql has begun.
COMMENT ON FUNCTION pgquorum_internal.alert_rules() IS 'rows of system.alert_rules';
COMMENT ON FUNCTION pgquorum_internal.alert_notifications() IS 'rows of system.alert_notifications';
COMMENT ON FUNCTION pgquorum_internal.router_clients() IS 'rows of system.router_clients';
REVOKE ALL ON FUNCTION pgquorum_internal.alert_rules(), pgquorum_internal.alert_notifications(),
  pgquorum_internal.router_clients() FROM PUBLIC;
GRANT EXECUTE ON FUNCTION pgquorum_internal.alert_rules(), pgquorum_internal.alert_notifications(),
  pgquorum_internal.router_clients() TO pgquorum_monitor;

-- Each new function gets the administrator's grants and revocations of the old one.
DO $$
DECLARE
  moved record;
  granted record;
BEGIN
  FOR moved IN
    SELECT o.oid::pg_catalog.regprocedure AS old, n.oid::pg_catalog.regprocedure AS new, o.proowner, o.proacl, i.initprivs
    FROM pg_catalog.pg_proc o
         JOIN pg_catalog.pg_proc n ON (n.pronamespace, 'old_' || n.proname) = (o.pronamespace, o.proname)
         JOIN pg_catalog.pg_init_privs i ON (i.classoid, i.objoid) = (n.tableoid, n.oid)
    WHERE o.oid = ANY ('{system.old_create_alert, pgquorum_internal.old_alert_rules,
                         pgquorum_internal.old_alert_notifications, pgquorum_internal.old_router_clients}'::pg_catalog.regproc[])
  LOOP
    EXECUTE pg_catalog.format('REVOKE ALL ON FUNCTION %s FROM pgquorum_admin, pgquorum_monitor', moved.new);
    FOR granted IN SELECT * FROM pg_catalog.aclexplode(moved.proacl) WHERE grantee <> moved.proowner LOOP
      EXECUTE pg_catalog.format('GRANT EXECUTE ON FUNCTION %s TO %s %s', moved.new,
                                CASE granted.grantee WHEN 0 THEN 'PUBLIC' ELSE granted.grantee::pg_catalog.regrole::text END,
                                CASE WHEN granted.is_grantable THEN 'WITH GRANT OPTION' END);
    END LOOP;
    -- A grant in an extension's script counts as the extension's own, and pg_dump would leave it out.
    UPDATE pg_catalog.pg_init_privs SET initprivs = moved.initprivs
    WHERE classoid = 'pg_catalog.pg_proc'::pg_catalog.regclass AND objoid = moved.new;
    -- From PostgreSQL 17, initial privileges also have dependencies, which would keep a role from being dropped.
    DELETE FROM pg_catalog.pg_shdepend
    WHERE deptype = 'i' AND classid = 'pg_catalog.pg_proc'::pg_catalog.regclass AND objid = moved.new
      AND dbid = (SELECT oid FROM pg_catalog.pg_database WHERE datname = pg_catalog.current_database())
      AND refobjid NOT IN (SELECT grantee FROM pg_catalog.aclexplode(moved.initprivs));
    EXECUTE pg_catalog.format('DROP FUNCTION %s', moved.old);
  END LOOP;
END
$$;
