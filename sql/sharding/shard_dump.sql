-- A dump of a shard group has its chunks. This table adds what makes them that group, as system.folded_site_dump does for a site.
CREATE TABLE system.shard_group_dump (
  key text,
  coordinator text,
  epoch bigint,
  chunks integer[],
  watermark timestamptz,
  CONSTRAINT restore_needs_its_trigger_enabled CHECK (false)
) USING heap;
COMMENT ON TABLE system.shard_group_dump IS 'always empty; carries system.shard_group_binding() through pg_dump and a restore';
GRANT SELECT, INSERT ON system.shard_group_dump TO PUBLIC;

-- The dump of a primary in service has all that was committed when it began. No dump has a prepared branch.
CREATE FUNCTION system.shard_group_binding() RETURNS SETOF system.shard_group_dump
LANGUAGE sql STABLE SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
  SELECT key, coordinator, epoch, ARRAY(SELECT chunk FROM pgquorum_internal.shard_owned),
         CASE WHEN EXISTS (SELECT FROM pg_prepared_xacts x WHERE x.database = current_database()) THEN '-infinity'
              WHEN pg_is_in_recovery() OR NOT EXISTS (SELECT FROM pgquorum_internal.shard_sessions()) THEN watermark
              ELSE greatest(watermark, now()) END
  FROM pgquorum_internal.shard_binding, pgquorum_internal.shard_identity
  WHERE pg_has_role(session_user, 'pgquorum_shard', 'MEMBER') OR pg_has_role(session_user, 'pg_read_all_data', 'MEMBER')
    AND ((SELECT rolbypassrls FROM pg_roles WHERE rolname = session_user)
         OR NOT EXISTS (SELECT FROM pg_class WHERE relrowsecurity AND relowner = 'pgquorum_shard'::regrole))
$$;
COMMENT ON FUNCTION system.shard_group_binding() IS 'for pg_dump: which shard group this database is; empty for a role that cannot read the chunks';
GRANT EXECUTE ON FUNCTION system.shard_group_binding() TO PUBLIC;

SELECT pg_catalog.pg_extension_config_dump('system.shard_group_dump', 'UNION ALL SELECT * FROM system.shard_group_binding()');

-- With the caller's rights. No database has OID 0, so the result is a copy until it is adopted.
CREATE FUNCTION pgquorum_internal.restore_shard_binding() RETURNS trigger
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  INSERT INTO pgquorum_internal.shard_identity VALUES (true, '', 0, NEW.watermark);
  INSERT INTO pgquorum_internal.shard_binding VALUES (NEW.key, NEW.coordinator, NEW.epoch);
  INSERT INTO pgquorum_internal.shard_owned SELECT unnest(NEW.chunks);
  RETURN NULL;
END
$$;
REVOKE ALL ON FUNCTION pgquorum_internal.restore_shard_binding() FROM PUBLIC;

CREATE TRIGGER restore BEFORE INSERT ON system.shard_group_dump
FOR EACH ROW EXECUTE FUNCTION pgquorum_internal.restore_shard_binding();
ALTER TABLE system.shard_group_dump ENABLE ALWAYS TRIGGER restore;
