-- Multi-master: replicated values have a part for each site that ever wrote them. Of sites that have left for good these parts are
-- folded into one, by the rules of multimaster/crdt/types.h: all sites fold the same ones in the same order, and
-- none begins before all know that it may.

-- Stays when this database leaves its group: values keep their generation.
CREATE TABLE pgquorum_internal.folded_site (
  generation integer PRIMARY KEY CHECK (generation > 0),
  site_id integer NOT NULL,
  incarnation integer NOT NULL,
  in_use boolean NOT NULL DEFAULT false,
  agreed_at timestamptz NOT NULL DEFAULT now(),
  UNIQUE (site_id, incarnation)
);
COMMENT ON COLUMN pgquorum_internal.folded_site.in_use IS 'known to all sites: CRDT values are compacted when next written';

CREATE TRIGGER has_changed AFTER INSERT OR UPDATE OR DELETE ON pgquorum_internal.folded_site
FOR EACH ROW EXECUTE FUNCTION pgquorum_internal.catalogue_has_changed();
ALTER TABLE pgquorum_internal.folded_site ENABLE ALWAYS TRIGGER has_changed;

CREATE FUNCTION pgquorum_internal.folding_list() RETURNS jsonb
LANGUAGE sql STABLE SET search_path = pg_catalog, pg_temp
AS $$ SELECT coalesce(jsonb_agg(jsonb_build_array(site_id, incarnation) ORDER BY generation), '[]') FROM pgquorum_internal.folded_site $$;

-- A site has departed for this one when nothing of it can come any more. NULL: this site is joining, and may be given older values.
CREATE FUNCTION pgquorum_internal.folding_state() RETURNS jsonb
LANGUAGE sql STABLE SET search_path = pg_catalog, pg_temp AS $$
  SELECT jsonb_build_object('list', pgquorum_internal.folding_list(), 'gone',
    (SELECT coalesce(jsonb_agg(d.site_id), '[]') FROM pgquorum_internal.departed_site d
     WHERE d.awaited_site_ids = '{}' AND d.until_lsn IS NULL
       AND NOT EXISTS (SELECT FROM pgquorum_internal.dead_letter l WHERE l.remote_site_id = d.site_id)))
  FROM pgquorum_internal.replication_group
  WHERE NOT EXISTS (SELECT FROM pgquorum_internal.replication_site WHERE copy_pending)
$$;

-- `used`: so many of them are known to all.
CREATE FUNCTION pgquorum_internal.take_folding(list jsonb, used integer) RETURNS text
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  IF EXISTS (SELECT FROM jsonb_array_elements(list) WITH ORDINALITY l(origin, n) JOIN pgquorum_internal.folded_site f ON f.generation = n
             WHERE jsonb_build_array(f.site_id, f.incarnation) <> origin) THEN
    RAISE EXCEPTION 'CRDT values in this database were compacted for a different set of sites' USING ERRCODE = '55000',
      DETAIL = 'The database was in another group, which those sites had left.', HINT = 'Use a new database.';
  END IF;
  INSERT INTO pgquorum_internal.folded_site (generation, site_id, incarnation)
  SELECT n, (origin ->> 0)::integer, (origin ->> 1)::integer FROM jsonb_array_elements(list) WITH ORDINALITY l(origin, n)
  WHERE NOT EXISTS (SELECT FROM pgquorum_internal.folded_site f WHERE f.generation = n);
  UPDATE pgquorum_internal.folded_site SET in_use = true, agreed_at = now() WHERE generation <= used AND NOT in_use;
  RETURN 'taken';
END
$$;

-- At another site.
CREATE FUNCTION pgquorum_internal.agree_to_folding(group_name text, asker integer, list jsonb, used integer) RETURNS text
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  PERFORM pgquorum_internal.asked_by(group_name, asker);
  IF asker <> (SELECT min(s) FROM unnest(pgquorum_internal.all_sites()) s) THEN
    RAISE EXCEPTION 'site % does not coordinate CRDT compaction', asker USING ERRCODE = '55000',
      DETAIL = 'The site with the lowest id does.';
  END IF;
  RETURN pgquorum_internal.take_folding(list, used);
END
$$;

-- A step a round: sites that have left are named to all, and in the next round, when all have said that they know, put to use.
-- How many are in use; NULL: this site does not decide, or somebody is joining.
CREATE FUNCTION pgquorum_internal.fold_departed_sites() RETURNS integer
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  g pgquorum_internal.replication_group;
  states jsonb[];
  list jsonb;
  used integer;
BEGIN
  SELECT * INTO g FROM pgquorum_internal.replication_group;
  IF g.site_id IS DISTINCT FROM (SELECT min(s) FROM unnest(pgquorum_internal.all_sites()) s) THEN
    RETURN NULL;
  END IF;
  states := pgquorum_internal.ask_all_sites('SELECT pgquorum_internal.folding_state()')::jsonb[];
  IF array_position(states, NULL) IS NOT NULL THEN
    RETURN NULL;
  END IF;
  -- Whoever decided before may have told some only.
  list := (SELECT s -> 'list' FROM unnest(states) s ORDER BY jsonb_array_length(s -> 'list') DESC LIMIT 1);
  used := (SELECT min(jsonb_array_length(s -> 'list')) FROM unnest(states) s);
  list := list || (SELECT coalesce(jsonb_agg(jsonb_build_array(d.site_id, 1) ORDER BY d.site_id), '[]')
                   FROM pgquorum_internal.departed_site d
                   WHERE NOT list @> jsonb_build_array(jsonb_build_array(d.site_id, 1))
                     AND NOT EXISTS (SELECT FROM unnest(states) s WHERE NOT s -> 'gone' @> to_jsonb(d.site_id)));
  PERFORM pgquorum_internal.ask_all_sites(format('SELECT pgquorum_internal.agree_to_folding(%L, %s, %L, %s)', g.name, g.site_id, list, used));
  RETURN used;
END
$$;

-- At a site that joins: what it has folded in a former group must be the beginning of what this one has.
CREATE FUNCTION pgquorum_internal.check_former_folding(list jsonb) RETURNS void
LANGUAGE plpgsql STABLE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  IF (SELECT count(*) FROM pgquorum_internal.folded_site) > jsonb_array_length(list) THEN
    RAISE EXCEPTION 'CRDT values in this database were compacted for a different set of sites' USING ERRCODE = '55000',
      DETAIL = 'The database was in another group, which those sites had left.', HINT = 'Use a new database.';
  END IF;
END
$$;

-- Of a former group of this database: its numbers name what values have folded.
CREATE FUNCTION pgquorum_internal.first_site_id() RETURNS integer
LANGUAGE sql STABLE SET search_path = pg_catalog, pg_temp
AS $$ SELECT coalesce(max(site_id), 0) + 1 FROM pgquorum_internal.folded_site $$;

CREATE VIEW system.replication_departed_sites AS
SELECT d.site_id, d.departed_at,
       CASE WHEN f.in_use THEN 'folded' WHEN f.generation IS NOT NULL THEN 'agreed' WHEN d.awaited_site_ids <> '{}' THEN 'awaited' ELSE 'kept' END AS state,
       CASE WHEN f.in_use THEN f.agreed_at END AS folded_since
FROM pgquorum_internal.departed_site d
     LEFT JOIN pgquorum_internal.folded_site f ON f.site_id = d.site_id AND f.incarnation = 1;
COMMENT ON VIEW system.replication_departed_sites IS
  'sites that have left the group permanently, and the compaction state of their entries in CRDT values';
COMMENT ON COLUMN system.replication_departed_sites.state IS
  'awaited: some sites lack its changes; kept: values still hold its entries; agreed: compaction is decided, but not confirmed '
  'by all sites; folded: its entries are compacted whenever a value is written';
REVOKE ALL ON system.replication_departed_sites FROM PUBLIC;
GRANT SELECT ON system.replication_departed_sites TO pgquorum_monitor;

REVOKE ALL ON FUNCTION pgquorum_internal.folding_list(), pgquorum_internal.folding_state(),
  pgquorum_internal.take_folding(jsonb, integer), pgquorum_internal.agree_to_folding(text, integer, jsonb, integer),
  pgquorum_internal.fold_departed_sites(), pgquorum_internal.first_site_id(), pgquorum_internal.check_former_folding(jsonb) FROM PUBLIC;
