-- How the catalogs of PostgreSQL 15 to 18 differ. Decided when called: pg_upgrade carries these functions to a newer server.

-- From PostgreSQL 16 on, membership alone gives neither the role's privileges nor SET ROLE.
CREATE FUNCTION pgquorum_internal.session_may_act_as(role oid) RETURNS boolean
LANGUAGE plpgsql STABLE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  RETURN pg_has_role(session_user, role, CASE WHEN current_setting('server_version_num')::int < 160000 THEN 'MEMBER' ELSE 'SET' END);
END
$$;

-- Not the copy that a partition has, and not one that is NOT ENFORCED, which is never validated.
CREATE FUNCTION pgquorum_internal.is_enforced_foreign_key(c pg_catalog.pg_constraint) RETURNS boolean
LANGUAGE plpgsql STABLE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  RETURN c.contype = 'f' AND c.conparentid = 0 AND (c.convalidated OR to_jsonb(c) ->> 'conenforced' IS DISTINCT FROM 'false');
END
$$;
