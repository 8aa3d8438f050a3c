-- Multi-master: references that displace their rows instead of being cleared (bgworkers/replication/apply/restricted_references.h).

-- Without a key, so that writers do not wait for each other.
CREATE TABLE pgquorum_internal.updated_value (reference bigint NOT NULL);
CREATE INDEX updated_value_reference ON pgquorum_internal.updated_value (reference);
ALTER TABLE pgquorum_internal.updated_value REPLICA IDENTITY FULL;
COMMENT ON TABLE pgquorum_internal.updated_value IS
  'hashes of referenced values that updates have taken away; an entry stays until all concurrent writes have arrived';

CREATE TABLE pgquorum_internal.restricted_reference (
  relation oid,
  key bytea,
  value bigint,                              -- hash of the referenced value; the same at all sites. 0: every value
  confirmed integer[] NOT NULL DEFAULT '{}', -- sites that have taken the entry
  PRIMARY KEY (relation, key, value)
);
COMMENT ON TABLE pgquorum_internal.restricted_reference IS
  'references whose parents were not deleted but updated; an entry stays only while its row is displaced or adjusted';

CREATE FUNCTION pgquorum_internal.is_contested(target oid, row_key bytea) RETURNS boolean
LANGUAGE sql STABLE SET search_path = pg_catalog, pg_temp AS $$
  SELECT EXISTS (SELECT FROM pgquorum_internal.displaced_row WHERE relation = target AND key = row_key)
         OR EXISTS (SELECT FROM pgquorum_internal.adjusted_row WHERE relation = target AND key = row_key)
$$;

-- Called by other sites. False if some of the rows have yet to come, or to lose their parents.
CREATE FUNCTION pgquorum_internal.take_restrictions(name text, keys bytea[], hashes bigint[]) RETURNS boolean
LANGUAGE plpgsql VOLATILE SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET lock_timeout = '500ms' AS $$
DECLARE
  target regclass := pgquorum_internal.check_site_access(to_regclass(name));
  taken bigint;
BEGIN
  WITH wanted AS (SELECT target, key, hash FROM unnest(keys, hashes) r(key, hash) WHERE pgquorum_internal.is_contested(target, key)),
       added AS (INSERT INTO pgquorum_internal.restricted_reference TABLE wanted ON CONFLICT DO NOTHING)
  SELECT count(*) INTO taken FROM wanted;
  RETURN taken = cardinality(keys);
END
$$;

-- Sends a site the entries that it has not confirmed, or all `again`. Nothing is locked meanwhile, as that site may be doing the same.
CREATE FUNCTION pgquorum_internal.share_restrictions(site integer, again boolean) RETURNS void
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp SET quote_all_identifiers = on AS $$
DECLARE
  peer text := (SELECT conninfo FROM pgquorum_internal.replication_site WHERE site_id = site AND NOT is_outdated);
  taken tid[] := '{}';
  t record;
BEGIN
  FOR t IN SELECT relation::regclass AS name, array_agg(key) AS keys, array_agg(value) AS hashes, array_agg(ctid) AS places
           FROM pgquorum_internal.restricted_reference
           WHERE peer IS NOT NULL AND (again OR site <> ALL (confirmed)) AND pgquorum_internal.is_contested(relation, key) GROUP BY 1 LOOP
    IF pgquorum_internal.ask_site(peer, format('SELECT pgquorum_internal.take_restrictions(%L, %L, %L)', t.name, t.keys, t.hashes)) THEN
      taken := taken || t.places;
    END IF;
  END LOOP;
  UPDATE pgquorum_internal.restricted_reference SET confirmed = confirmed || site WHERE ctid = ANY (ARRAY(
    SELECT ctid FROM pgquorum_internal.restricted_reference WHERE ctid = ANY (taken) AND site <> ALL (confirmed) FOR UPDATE SKIP LOCKED));
  DELETE FROM pgquorum_internal.restricted_reference WHERE ctid = ANY (ARRAY(
    SELECT ctid FROM pgquorum_internal.restricted_reference WHERE NOT pgquorum_internal.is_contested(relation, key) FOR UPDATE SKIP LOCKED));
END
$$;

REVOKE ALL ON FUNCTION pgquorum_internal.is_contested(oid, bytea), pgquorum_internal.take_restrictions(text, bytea[], bigint[]),
  pgquorum_internal.share_restrictions(integer, boolean) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION pgquorum_internal.take_restrictions(text, bytea[], bigint[]) TO pgquorum_site;
