-- A dump has CRDT values of some generation, so it needs pgquorum_internal.folded_site. That schema holds secrets and stays closed, but
-- any role may run pg_dump. So this table is dumped in its place. It is always empty: rows come from the other one, and go to it.
CREATE TABLE system.folded_site_dump (
  generation integer,
  site_id integer,
  incarnation integer,
  in_use boolean,
  agreed_at timestamptz,
  CONSTRAINT restore_needs_its_trigger_enabled CHECK (false)
);
COMMENT ON TABLE system.folded_site_dump IS 'always empty; carries system.folded_sites() through pg_dump and a restore';
GRANT SELECT, INSERT ON system.folded_site_dump TO PUBLIC;

-- Not a view: pg_dump reads none.
CREATE FUNCTION system.folded_sites() RETURNS SETOF system.folded_site_dump
LANGUAGE sql STABLE SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS $$ SELECT generation, site_id, incarnation, in_use, agreed_at FROM pgquorum_internal.folded_site ORDER BY generation $$;
COMMENT ON FUNCTION system.folded_sites() IS 'for pg_dump: the departed sites whose entries in CRDT values are compacted';
GRANT EXECUTE ON FUNCTION system.folded_sites() TO PUBLIC;

SELECT pg_catalog.pg_extension_config_dump('system.folded_site_dump', 'UNION ALL SELECT * FROM system.folded_sites()');

-- With the caller's rights: anybody can restore a dump without such rows, and only a superuser one with them.
CREATE FUNCTION pgquorum_internal.restore_folded_site() RETURNS trigger
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  INSERT INTO pgquorum_internal.folded_site (generation, site_id, incarnation, in_use, agreed_at) VALUES (NEW.*);
  RETURN NULL;
END
$$;
REVOKE ALL ON FUNCTION pgquorum_internal.restore_folded_site() FROM PUBLIC;

CREATE TRIGGER restore BEFORE INSERT ON system.folded_site_dump
FOR EACH ROW EXECUTE FUNCTION pgquorum_internal.restore_folded_site();
ALTER TABLE system.folded_site_dump ENABLE ALWAYS TRIGGER restore;
