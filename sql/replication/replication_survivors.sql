-- Multi-master: what a lost site had sent to some of the others only. Each site keeps what it has received of another one until
-- all have it (bgworkers/replication/apply/received.h). When one is lost, whoever has received most of it is the *keeper*, and
-- the others take from there what they lack, as the transactions that they were, while everybody goes on writing.

CREATE FUNCTION pgquorum_internal.received_of(site integer, newest boolean) RETURNS pg_lsn
LANGUAGE c VOLATILE STRICT PARALLEL UNSAFE SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS 'MODULE_PATHNAME', 'pgquorum_received_of';
COMMENT ON FUNCTION pgquorum_internal.received_of(integer, boolean) IS
  'up to which position this site has another one''s changes; or from which on it could give them to others, null: it cannot';

CREATE PROCEDURE pgquorum_internal.forward_changes(record_version integer, lost_site_id integer, site_id integer, from_lsn pg_lsn)
LANGUAGE c AS 'MODULE_PATHNAME', 'pgquorum_forward_changes';
COMMENT ON PROCEDURE pgquorum_internal.forward_changes(integer, integer, integer, pg_lsn) IS
  'sends what this site has received of a lost one, as long as the other listens';

-- Until there is a plan nobody gives back what it has received.
CREATE FUNCTION pgquorum_internal.site_is_lost(group_name text, asker integer, id integer) RETURNS text
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  last uuid := (SELECT (primaries -> -1 ->> 'id')::uuid FROM pgquorum_internal.replication_site WHERE site_id = id);
  copying boolean := EXISTS (SELECT FROM pgquorum_internal.replication_site WHERE copy_pending) OR EXISTS (SELECT FROM pgquorum_internal.pending_copy);
BEGIN
  PERFORM pgquorum_internal.site_has_left(group_name, asker, id);
  UPDATE pgquorum_internal.departed_site SET awaited_site_ids = pgquorum_internal.all_sites(), followed = coalesce(last, followed),
    parted = parted OR copying
  WHERE site_id = id;
  RETURN 'noted';
END
$$;

-- The manager of the database starts a worker for it.
CREATE FUNCTION pgquorum_internal.complete(lost integer, keeper integer, until pg_lsn) RETURNS text
LANGUAGE sql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
  UPDATE pgquorum_internal.departed_site SET until_lsn = until, keeper_site_id = keeper
  WHERE site_id = lost AND (SELECT site_id FROM pgquorum_internal.replication_group) = ANY (awaited_site_ids);
  SELECT 'planned';
$$;

-- Sites that followed different servers of it have changes of both, under the same positions; one that was copying rows lacks
-- what lies before its positions. Each applies its own.
CREATE FUNCTION pgquorum_internal.complete_apart(lost integer) RETURNS text
LANGUAGE sql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
  UPDATE pgquorum_internal.departed_site SET until_lsn = pgquorum_internal.received_of(lost, true), keeper_site_id = NULL, parted = true
  WHERE site_id = lost AND (SELECT site_id FROM pgquorum_internal.replication_group) = ANY (awaited_site_ids);
  SELECT 'planned';
$$;

CREATE FUNCTION pgquorum_internal.has_completed(lost integer, site integer) RETURNS text
LANGUAGE sql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
  UPDATE pgquorum_internal.departed_site SET awaited_site_ids = array_remove(awaited_site_ids, site),
    until_lsn = CASE WHEN site = (SELECT site_id FROM pgquorum_internal.replication_group) THEN NULL ELSE until_lsn END
  WHERE site_id = lost;
  UPDATE pgquorum_internal.replication_site SET copy_pending = true
  WHERE EXISTS (SELECT FROM pgquorum_internal.departed_site WHERE site_id = lost AND parted AND awaited_site_ids = '{}');
  -- A copy that is under way has begun too early.
  SELECT pg_terminate_backend(a.pid) FROM pgquorum_internal.replication_activity a JOIN pg_stat_activity p USING (pid)
  WHERE p.backend_type = 'pgquorum replication' AND a.pid <> pg_backend_pid()
    AND EXISTS (SELECT FROM pgquorum_internal.departed_site WHERE site_id = lost AND parted AND awaited_site_ids = '{}');
  UPDATE pgquorum_internal.departed_site SET parted = false WHERE site_id = lost AND awaited_site_ids = '{}';
  SELECT 'noted';
$$;

CREATE FUNCTION pgquorum_internal.complete_survivors(lost integer) RETURNS void
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  sites integer[] := pgquorum_internal.all_sites();
  received pg_lsn[] := pgquorum_internal.ask_all_sites(format('SELECT pgquorum_internal.received_of(%s, true)::text', lost))::pg_lsn[];
  most pg_lsn := (SELECT max(r) FROM unnest(received) r);
  followed text[] := pgquorum_internal.ask_all_sites(format('SELECT followed::text FROM pgquorum_internal.departed_site WHERE site_id = %s', lost));
  parted boolean[] := pgquorum_internal.ask_all_sites(format('SELECT parted::text FROM pgquorum_internal.departed_site WHERE site_id = %s', lost));
BEGIN
  IF true = ANY (parted) OR (SELECT count(DISTINCT f) > 1 FROM unnest(followed) f) THEN
    PERFORM pgquorum_internal.ask_all_sites(format('SELECT pgquorum_internal.complete_apart(%s)', lost));
  ELSIF most > '0/0' THEN
    PERFORM pgquorum_internal.ask_all_sites(format('SELECT pgquorum_internal.complete(%s, %s, %L)', lost,
                                                   sites[array_position(received, most)], most));
    RETURN;
  END IF;
  -- Who has nothing of it and is to get nothing needs no worker.
  PERFORM pgquorum_internal.ask_all_sites(format('SELECT pgquorum_internal.has_completed(%s, %s)', lost, sites[i]))
  FROM generate_subscripts(received, 1) i WHERE received[i] = '0/0';
END
$$;

-- The keeper no longer has all that this site lacks. It gives its rows, with their times, as to a site that joins
-- (53_replication_join.sql).
CREATE FUNCTION pgquorum_internal.copy_instead(lost integer) RETURNS void
LANGUAGE sql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
  UPDATE pgquorum_internal.replication_site SET copy_pending = true
  WHERE site_id = (SELECT keeper_site_id FROM pgquorum_internal.departed_site d WHERE d.site_id = lost)
$$;

CREATE VIEW system.replication_lost_sites AS
SELECT d.site_id, d.departed_at AS removed_at, d.until_lsn, pgquorum_internal.applied_of(d.site_id) AS applied_lsn, d.keeper_site_id, d.awaited_site_ids
FROM pgquorum_internal.departed_site d
WHERE d.awaited_site_ids <> '{}';
COMMENT ON VIEW system.replication_lost_sites IS
  'sites that were removed because they are lost, and whose last changes are not at all others yet';
COMMENT ON COLUMN system.replication_lost_sites.until_lsn IS 'position of that site up to which somebody has its changes; NULL: this site has applied them';
COMMENT ON COLUMN system.replication_lost_sites.applied_lsn IS 'the same up to which they are applied here';
COMMENT ON COLUMN system.replication_lost_sites.keeper_site_id IS 'the site that had received most of them, and gives them to the others';
COMMENT ON COLUMN system.replication_lost_sites.awaited_site_ids IS 'sites that have not applied all of them yet';
GRANT SELECT ON system.replication_lost_sites TO pgquorum_monitor;

REVOKE ALL ON FUNCTION pgquorum_internal.received_of(integer, boolean), pgquorum_internal.site_is_lost(text, integer, integer),
  pgquorum_internal.complete(integer, integer, pg_lsn), pgquorum_internal.complete_apart(integer), pgquorum_internal.has_completed(integer, integer),
  pgquorum_internal.complete_survivors(integer), pgquorum_internal.copy_instead(integer) FROM PUBLIC;
REVOKE ALL ON PROCEDURE pgquorum_internal.forward_changes(integer, integer, integer, pg_lsn) FROM PUBLIC;
