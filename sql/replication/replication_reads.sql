-- Multi-master: levels at which a session reads, and transactions of which one runs at a time in the whole group.

-- `rule` is a key of group_rules() that maps sites to places.
CREATE FUNCTION pgquorum_internal.place_site(group_name text, site integer, rule text, place text) RETURNS void
LANGUAGE plpgsql VOLATILE PARALLEL UNSAFE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  g pgquorum_internal.replication_group;
BEGIN
  PERFORM pgquorum_internal.require_superuser();
  g := pgquorum_internal.own_group(group_name);
  IF site <> ALL (pgquorum_internal.all_sites()) OR site IS NULL THEN
    RAISE EXCEPTION 'there is no site %', coalesce(site::text, 'NULL') USING ERRCODE = '42704';
  END IF;
  PERFORM pgquorum_internal.agree_on_rules(g, jsonb_build_object(
    rule, jsonb_strip_nulls(pgquorum_internal.group_rules() -> rule || jsonb_build_object(site, place))));
END
$$;

CREATE FUNCTION system.set_site_zone(group_name text, site_id integer, zone text) RETURNS void
LANGUAGE sql VOLATILE PARALLEL UNSAFE SET search_path = pg_catalog, pg_temp
AS $$ SELECT pgquorum_internal.place_site(group_name, site_id, 'zones', zone) $$;
COMMENT ON FUNCTION system.set_site_zone(text, integer, text) IS
  'sets the availability zone of a site, for pgquorum.write_sites; NULL: no zone. Applies at every site; all must be reachable';
REVOKE ALL ON FUNCTION pgquorum_internal.place_site(text, integer, text, text), system.set_site_zone(text, integer, text) FROM PUBLIC;

CREATE FUNCTION system.set_site_region(group_name text, site_id integer, region text) RETURNS void
LANGUAGE sql VOLATILE PARALLEL UNSAFE SET search_path = pg_catalog, pg_temp
AS $$ SELECT pgquorum_internal.place_site(group_name, site_id, 'regions', region) $$;
COMMENT ON FUNCTION system.set_site_region(text, integer, text) IS
  'sets the region of a site, for reads at level regional; NULL: no region. Applies at every site; all must be reachable';

-- Numbers of the other sites that a list of numbers, regions and zones names.
CREATE FUNCTION pgquorum_internal.named_sites(names text) RETURNS text
LANGUAGE plpgsql STABLE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  wanted text;
  named integer[];
  found integer[] := '{}';
  known integer[] := pgquorum_internal.all_sites();
BEGIN
  FOR wanted IN SELECT btrim(n) FROM string_to_table(names, ',') n LOOP
    named := ARRAY(SELECT site_id FROM system.replication_regions WHERE wanted IN (site_id::text, region, zone));
    found := found || named;
    IF NOT named && known THEN
      RAISE EXCEPTION 'the group has no site and no region "%"', wanted USING ERRCODE = '42704',
        HINT = 'pgquorum.write_sites names them; system.replication_regions shows them.';
    END IF;
  END LOOP;
  RETURN (SELECT string_agg(DISTINCT s::text, ' ') FROM unnest(found) s WHERE s = ANY (known[2:]));
END
$$;

-- ---- reads ---------------------------------------------------------------------------------------------------

-- At a site that another one hears from: what this one has applied of each other, once the asker has what was committed here.
CREATE FUNCTION pgquorum_internal.tell_watermarks(asker integer, patience interval) RETURNS text
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  -- Before the wait: whoever reads a commit here that came from elsewhere must find it there.
  marks jsonb := (SELECT coalesce(jsonb_object_agg(site_id, pg_replication_origin_progress(pgquorum_internal.slot_name(site_id), false)), '{}')
                  FROM pgquorum_internal.replication_site WHERE site_id <> asker
                    AND EXISTS (SELECT FROM pg_replication_origin WHERE roname = pgquorum_internal.slot_name(site_id)));
BEGIN
  RETURN CASE WHEN pgquorum_internal.others_have_applied(patience, asker) THEN marks END;
END
$$;

-- A worker's position is written a moment before what it has committed can be seen; at a site that joins, long before the
-- rows that lie before it are copied.
CREATE FUNCTION pgquorum_internal.await_visible_commits(until timestamptz) RETURNS void
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  under_way text[];
BEGIN
  WHILE EXISTS (SELECT FROM pgquorum_internal.replication_site WHERE copy_pending) AND pgquorum_internal.is_joining() LOOP
    IF clock_timestamp() > until THEN
      RAISE EXCEPTION 'this site is still copying the rows of the group' USING ERRCODE = '55000', HINT = 'Read at another site.';
    END IF;
    PERFORM pg_sleep(0.01);
  END LOOP;
  PERFORM pg_stat_clear_snapshot();
  under_way := ARRAY(SELECT pid::text || ' ' || backend_xid::text FROM pg_stat_activity
                     WHERE backend_type ~ '^pgquorum replication' AND datname = current_database() AND backend_xid IS NOT NULL);
  WHILE under_way <> '{}' AND EXISTS (SELECT FROM pg_stat_get_activity(NULL) WHERE pid::text || ' ' || backend_xid::text = ANY (under_way)) LOOP
    IF clock_timestamp() > until THEN
      RAISE EXCEPTION 'this site is still applying a transaction from another site'
        USING ERRCODE = '55000', HINT = 'Wait longer.';
    END IF;
    PERFORM pg_sleep(0.001), pg_stat_clear_snapshot();
  END LOOP;
END
$$;

-- Returns when this site has applied what `wanted` of `sites` had, or had applied, when they were asked.
CREATE FUNCTION pgquorum_internal.hear_from(sites integer[], wanted integer, patience interval) RETURNS void
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  until timestamptz := clock_timestamp() + patience;
  own integer := (SELECT site_id FROM pgquorum_internal.replication_group);
  other record;
  heard integer := 0;
  spare integer; -- sites that need not answer
  answer jsonb;
  behind integer;
  marks jsonb[] := '{}';
BEGIN
  SELECT count(*) - wanted INTO spare FROM pgquorum_internal.replication_site s WHERE s.site_id = ANY (sites);
  -- Who has most of what was written here is the most likely to have most of the others'.
  FOR other IN SELECT s.conninfo FROM pgquorum_internal.replication_site s
                      LEFT JOIN pg_replication_slots r ON r.slot_name = pgquorum_internal.slot_name(s.site_id)
               WHERE s.site_id = ANY (sites) ORDER BY r.active DESC NULLS LAST, r.confirmed_flush_lsn DESC NULLS LAST LOOP
    EXIT WHEN heard = wanted;
    BEGIN
      answer := pgquorum_internal.ask_site(other.conninfo,
        format('SELECT pgquorum_internal.tell_watermarks(%s, %L)', own, (until - clock_timestamp()) / (greatest(spare, 0) + 1)));
    EXCEPTION WHEN connection_failure THEN
      answer := NULL;
    END;
    IF answer IS NOT NULL THEN
      heard := heard + 1;
      marks := marks || answer;
    ELSE
      spare := spare - 1;
    END IF;
  END LOOP;
  IF heard < wanted THEN
    RAISE EXCEPTION 'this site has received answers from only % of % other sites before the timeout', heard, wanted
      USING ERRCODE = '55000',
      HINT = 'Check system.replication_peers for the cause. Use a longer timeout or another read level.';
  END IF;
  LOOP
    SELECT m.key INTO behind FROM unnest(marks) u(a), jsonb_each_text(u.a) m
    WHERE m.value IS NOT NULL AND m.key::integer <> own
      AND coalesce(pg_replication_origin_progress(pgquorum_internal.slot_name(m.key::integer), false), '0/0') < m.value::pg_lsn LIMIT 1;
    EXIT WHEN behind IS NULL;
    IF clock_timestamp() > until THEN
      RAISE EXCEPTION 'this site has not applied changes of site % that another site already has', behind USING ERRCODE = '55000',
        HINT = 'Check system.replication_peers for the cause.';
    END IF;
    PERFORM pgquorum_internal.pause_read();
  END LOOP;
  PERFORM pgquorum_internal.await_visible_commits(until), pgquorum_internal.await_primary(until);
END
$$;

CREATE FUNCTION system.begin_read(level text DEFAULT NULL, token text DEFAULT NULL, patience interval DEFAULT NULL) RETURNS void
LANGUAGE plpgsql VOLATILE PARALLEL UNSAFE SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  g pgquorum_internal.replication_group;
  asked text := coalesce(level, current_setting('pgquorum.read_level'));
  time_left interval := coalesce(patience, current_setting('pgquorum.read_timeout')::interval);
  near integer[];
BEGIN
  IF asked NOT IN ('local', 'regional', 'global', 'session_consistent', 'strong') THEN
    RAISE EXCEPTION 'there is no read level "%"', asked USING ERRCODE = '22023',
      HINT = 'Valid read levels are local, regional, global, session_consistent and strong.';
  END IF;
  IF token IS NOT NULL AND asked <> 'session_consistent' THEN
    RAISE EXCEPTION 'a token can be used only with read level session_consistent' USING ERRCODE = '22023';
  END IF;
  SELECT * INTO g FROM pgquorum_internal.replication_group;
  IF asked = 'local' OR NOT FOUND THEN
    RETURN;
  END IF;
  PERFORM pgquorum_internal.refuse_old_snapshot();
  CASE asked
    WHEN 'session_consistent' THEN
      PERFORM system.await_token(coalesce(token, nullif(current_setting('pgquorum.read_token'), '')), time_left);
    WHEN 'regional' THEN
      near := ARRAY(SELECT r.site_id FROM pgquorum_internal.site_region r JOIN pgquorum_internal.site_region o ON o.region = r.region
                    WHERE o.site_id = g.site_id AND r.site_id <> g.site_id);
      IF NOT EXISTS (SELECT FROM pgquorum_internal.site_region WHERE site_id = g.site_id) THEN
        RAISE EXCEPTION 'no region is set for site %', g.site_id
          USING ERRCODE = '55000', HINT = 'system.set_site_region() says it.';
      END IF;
      PERFORM pgquorum_internal.hear_from(near, cardinality(near), time_left);
    WHEN 'global' THEN
      PERFORM pgquorum_internal.hear_from(pgquorum_internal.all_sites(), g.read_quorum - 1, time_left);
    WHEN 'strong' THEN
      PERFORM system.await_all_sites(time_left);
  END CASE;
END
$$;
COMMENT ON FUNCTION system.begin_read(text, text, interval) IS
  'returns when what follows in this session reads at a level: local, regional, global, session_consistent (with a token) or strong; by default as pgquorum.read_level, read_token and read_timeout say';

-- ---- one at a time in the group ------------------------------------------------------------------------------

CREATE FUNCTION pgquorum_internal.take_scope(scope text, patience interval) RETURNS text
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  before text := current_setting('lock_timeout');
BEGIN
  PERFORM set_config('lock_timeout', greatest(1, (extract(epoch FROM patience) * 1000)::integer)::text, true);
  PERFORM pg_advisory_xact_lock(hashtextextended('pgquorum strong ' || scope, 0));
  PERFORM set_config('lock_timeout', before, true);
  RETURN 'taken';
END
$$;

-- The lock is in a branch at the site with the lowest number: it is durable there before this transaction commits, and free
-- once it has. Who takes it next waits until everything that was committed anywhere is here.
CREATE FUNCTION system.begin_strong(scope text DEFAULT '', patience interval DEFAULT '10 seconds') RETURNS void
LANGUAGE plpgsql VOLATILE PARALLEL UNSAFE SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  g pgquorum_internal.replication_group;
  applied text[];
BEGIN
  IF scope IS NULL OR patience IS NULL THEN
    RAISE EXCEPTION 'scope and patience must not be null' USING ERRCODE = '22004';
  END IF;
  PERFORM pgquorum_internal.refuse_standby('system.begin_strong()'), pgquorum_internal.refuse_old_snapshot();
  SELECT * INTO g FROM pgquorum_internal.replication_group;
  IF NOT EXISTS (SELECT FROM pgquorum_internal.replication_site) THEN
    PERFORM pgquorum_internal.take_scope(scope, patience);
    RETURN;
  END IF;
  PERFORM pgquorum_internal.open_branches_once(g);
  PERFORM pgquorum_internal.call_at_first_site(g, format('pgquorum_internal.take_scope(%L, %L)', scope, patience));
  applied := pgquorum_internal.run_in_branches(
    format('SELECT pgquorum_internal.others_have_applied(%L, %s) FROM pgquorum_internal.check_first_site(%s)',
           patience, g.site_id, pgquorum_internal.first_site()), only_reads => true);
  IF 'f' = ANY (applied) THEN
    RAISE EXCEPTION 'timed out waiting to apply the commits of the other sites' USING ERRCODE = '55000',
      HINT = 'Check system.replication_peers for the cause.';
  END IF;
END
$$;
COMMENT ON FUNCTION system.begin_strong(text, interval) IS
  'call first in a transaction: until it ends, no other transaction with the same scope runs at any site, and it sees the '
  'writes of earlier ones';

CREATE VIEW system.replication_regions AS
SELECT s.site_id, r.region, z.zone
FROM (SELECT site_id FROM pgquorum_internal.replication_group UNION ALL SELECT site_id FROM pgquorum_internal.replication_site) s
     LEFT JOIN pgquorum_internal.site_region r USING (site_id) LEFT JOIN pgquorum_internal.site_zone z USING (site_id);
COMMENT ON VIEW system.replication_regions IS 'where the sites of the group are, for reads at level regional';

REVOKE ALL ON system.replication_regions FROM PUBLIC;
GRANT SELECT ON system.replication_regions TO pgquorum_monitor;
REVOKE ALL ON FUNCTION system.set_site_region(text, integer, text), pgquorum_internal.named_sites(text), system.begin_read(text, text, interval),
  system.begin_strong(text, interval), pgquorum_internal.tell_watermarks(integer, interval), pgquorum_internal.await_visible_commits(timestamptz),
  pgquorum_internal.hear_from(integer[], integer, interval), pgquorum_internal.take_scope(text, interval) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION system.begin_read(text, text, interval), system.begin_strong(text, interval) TO pgquorum_monitor;
