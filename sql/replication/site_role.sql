-- Multi-master: what another site may do here when it connects as a member of pgquorum_site instead of a superuser.

DO $$
BEGIN
  IF pg_catalog.to_regrole('pgquorum_site') IS NULL THEN  -- roles belong to the server
    CREATE ROLE pgquorum_site NOLOGIN;
  END IF;
END
$$;

-- Whether the session is that of another site without superuser rights, also inside a SECURITY DEFINER function.
CREATE FUNCTION pgquorum_internal.is_restricted_site() RETURNS boolean
LANGUAGE c STABLE STRICT PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgquorum_is_restricted_site';

-- Such a site can add, change and remove only the tables of roles that it has been granted.
CREATE FUNCTION pgquorum_internal.check_site_access(target regclass) RETURNS regclass
LANGUAGE plpgsql STABLE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  owner regrole;
BEGIN
  IF pgquorum_internal.is_restricted_site() THEN
    SELECT relowner INTO owner FROM pgquorum_internal.parts_of(target) p JOIN pg_class c ON c.oid = p
    WHERE NOT pg_has_role(session_user, relowner, 'USAGE') LIMIT 1;
  END IF;
  IF owner IS NOT NULL THEN
    RAISE EXCEPTION 'role "%" cannot act as the owner of table "%"', session_user, target USING ERRCODE = '42501',
      HINT = format('At every site, run GRANT %s TO %I, or give the table to a role that it has.', owner, session_user);
  END IF;
  RETURN target;
END
$$;

-- Who runs a schema change here: the role that issued it or, if the other site has not been granted that role, the table's owner.
CREATE FUNCTION pgquorum_internal.role_for_ddl(issuer name, target regclass) RETURNS name
LANGUAGE plpgsql STABLE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  IF NOT pgquorum_internal.is_restricted_site() OR pgquorum_internal.session_may_act_as(to_regrole(quote_ident(issuer))) THEN
    RETURN issuer;
  ELSIF target IS NULL THEN
    RAISE EXCEPTION 'role "%" cannot run statements as role "%"', session_user, issuer USING ERRCODE = '42501',
      HINT = 'SET pgquorum.replicate_ddl = off, and run the statement at every site.';
  END IF;
  RETURN (SELECT pg_get_userbyid(relowner) FROM pg_class WHERE oid = pgquorum_internal.check_site_access(target));
END
$$;

REVOKE ALL ON FUNCTION pgquorum_internal.is_restricted_site(), pgquorum_internal.check_site_access(regclass),
  pgquorum_internal.role_for_ddl(name, regclass) FROM PUBLIC;

-- The functions that sites call at each other. They run as a superuser, so none may take SQL text except through role_for_ddl(),
-- and those that take a table must pass it through check_site_access(), as find_table() does.
DO $$
DECLARE
  name text;
  function pg_catalog.regprocedure;
BEGIN
  FOREACH name IN ARRAY '{
    database_identity, admit_site, add_site, forget_site, asked_by, take_group_rules,
    check_table, register_table, stop_capture, forget_table, write_row_again, delete_row,
    site_primaries, peer_position, peer_relies_on, snapshot_end, forget_parked, others_have_applied,
    site_has_left, site_is_lost, received_of, complete, complete_apart, has_completed,
    clock_and_transaction, older_transactions_ended, forget_tombstones, folding_state, agree_to_folding,
    require_prepared, check_first_site, ready_for_ddl, take_ddl_turn, forget_former_columns, run_ddl,
    tell_watermarks, take_scope, lock_rows, newer_row}'::text[] LOOP
    function := pg_catalog.format('pgquorum_internal.%s', name)::pg_catalog.regproc;
    EXECUTE pg_catalog.format('ALTER FUNCTION %s SECURITY DEFINER SET search_path = pg_catalog, pg_temp', function);
    EXECUTE pg_catalog.format('REVOKE ALL ON FUNCTION %s FROM PUBLIC', function);
    EXECUTE pg_catalog.format('GRANT EXECUTE ON FUNCTION %s TO pgquorum_site', function);
  END LOOP;
END
$$;

-- What it streams, copies and compares with its own privileges.
GRANT USAGE ON SCHEMA pgquorum_internal TO pgquorum_site;
GRANT SELECT ON pgquorum_internal.replication_group, pgquorum_internal.departed_site, pgquorum_internal.ddl_history,
  pgquorum_internal.tombstone, pgquorum_internal.row_state, pgquorum_internal.displaced_row TO pgquorum_site;
GRANT EXECUTE ON PROCEDURE pgquorum_internal.send_changes(integer, integer, integer, pg_lsn),
  pgquorum_internal.forward_changes(integer, integer, integer, pg_lsn) TO pgquorum_site;
GRANT EXECUTE ON FUNCTION pgquorum_internal.query_as_owner(regclass, text, text), pgquorum_internal.plan_as_owner(regclass, text, text),
  pgquorum_internal.stamp_of(xid), pgquorum_internal.row_knowledge(oid, tid), pgquorum_internal.kept_knowledge(oid, bytea) TO pgquorum_site;
GRANT EXECUTE ON FUNCTION pgquorum_internal.commits_survive() TO pgquorum_site;
