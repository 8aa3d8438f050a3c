-- Multi-master: no site comes or goes while a transaction works at all of them.
--
-- A lock on replication_site would also stop the apply workers, which record their peers' state there. After a failover, the
-- transaction waits for just that work.

CREATE TABLE pgquorum_internal.membership_lock ();
COMMENT ON TABLE pgquorum_internal.membership_lock IS 'always empty; SHARE mode keeps the set of sites as it is, ROW EXCLUSIVE changes it';

CREATE FUNCTION pgquorum_internal.lock_membership() RETURNS trigger
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  LOCK TABLE pgquorum_internal.membership_lock IN ROW EXCLUSIVE MODE;
  RETURN NULL;
END
$$;
REVOKE ALL ON FUNCTION pgquorum_internal.lock_membership() FROM PUBLIC;

CREATE TRIGGER lock_membership BEFORE INSERT OR DELETE OR UPDATE OF site_id ON pgquorum_internal.replication_site
FOR EACH STATEMENT EXECUTE FUNCTION pgquorum_internal.lock_membership();
ALTER TABLE pgquorum_internal.replication_site ENABLE ALWAYS TRIGGER lock_membership;
