-- Multi-master: a statement that repeats what is there needs no other site (extension/replication/ddl_no_op.cpp).

-- One whose changes do not arrive here, unless this transaction has reached all sites.
CREATE FUNCTION pgquorum_internal.unreachable_site() RETURNS integer
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  IF pgquorum_internal.has_branches() THEN
    RETURN NULL;
  END IF;
  RETURN (SELECT min(site_id) FROM system.replication_peers WHERE state <> 'streaming');
END
$$;

-- Of all that the statements of MayBeTried() can change. OIDs below 16384 are PostgreSQL's own.
CREATE FUNCTION pgquorum_internal.catalog_digest() RETURNS text
LANGUAGE sql VOLATILE SET search_path = pg_catalog, pg_temp SET jit = off AS $$
  SELECT sum(hashtextextended(line COLLATE "C", 0))::text
  FROM (SELECT c::text FROM pg_proc c WHERE oid >= 16384
        UNION ALL SELECT c::text FROM pg_type c WHERE oid >= 16384
        UNION ALL SELECT c::text FROM pg_rewrite c WHERE oid >= 16384
        UNION ALL SELECT c::text FROM pg_trigger c
        UNION ALL SELECT c::text FROM pg_description c
        UNION ALL SELECT c::text FROM pg_namespace c
        UNION ALL SELECT c::text FROM pg_language c
        UNION ALL SELECT c::text FROM pg_default_acl c
        UNION ALL SELECT c::text FROM pg_policy c
        UNION ALL SELECT c::text FROM pg_constraint c WHERE oid >= 16384
        -- pg_get_expr() would lock each table.
        UNION ALL SELECT concat_ws(' ', adrelid, adnum, regexp_replace(adbin, ':location -?[0-9]+', '', 'g')) FROM pg_attrdef
        UNION ALL SELECT concat(oid, relacl, reloptions, relowner, relrowsecurity, relforcerowsecurity) FROM pg_class WHERE oid >= 16384
        UNION ALL SELECT concat(attrelid, attname, attacl, attnotnull) FROM pg_attribute WHERE attrelid >= 16384 OR attacl IS NOT NULL) c(line)
$$;

REVOKE ALL ON FUNCTION pgquorum_internal.unreachable_site(), pgquorum_internal.catalog_digest() FROM PUBLIC;
