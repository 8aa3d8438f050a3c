-- Multi-master: a site that is a primary with standbys, after its failover. The new primary has the rows, their times and how far
-- the others had been applied, as all of that is in the log; what it has not is the places of those who take its changes.
--
-- Each primary writes into the log that it is one, before it sends anything. So every server of a site knows the primaries that it
-- has followed, and no others. Another site remembers what it was told: where the two lists part, the servers have parted.

CREATE TABLE pgquorum_internal.site_primary (
  number integer GENERATED ALWAYS AS IDENTITY PRIMARY KEY,
  id uuid NOT NULL DEFAULT gen_random_uuid(), -- two standbys may begin the same timeline
  timeline integer NOT NULL,
  since_lsn pg_lsn NOT NULL
);
COMMENT ON TABLE pgquorum_internal.site_primary IS 'the primaries that this site has had, as far as this server has followed them';
COMMENT ON COLUMN pgquorum_internal.site_primary.since_lsn IS 'position at which it took over from the previous primary';

-- A server that is started from an older copy of its files stays on its timeline, and soon passes its former positions.
CREATE TABLE pgquorum_internal.site_start (
  id uuid PRIMARY KEY DEFAULT gen_random_uuid(),
  started_at timestamptz NOT NULL UNIQUE DEFAULT pg_postmaster_start_time(),
  -- Where recovery ended: users may write before the start is noted.
  since_lsn pg_lsn NOT NULL DEFAULT coalesce(pg_last_wal_replay_lsn(), pg_current_wal_insert_lsn())
);

-- NULL: that timeline does not lead here.
CREATE FUNCTION pgquorum_internal.timeline_end(id integer) RETURNS pg_lsn
LANGUAGE sql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
  SELECT split_part(line, E'\t', 2)::pg_lsn
  FROM string_to_table(pg_read_file(format('pg_wal/%s.history', left(pg_walfile_name(pg_current_wal_lsn()), 8)), 0, 1000000, true), E'\n') line
  WHERE split_part(line, E'\t', 1) = id::text
$$;

-- What an earlier time as a primary has left is dropped: a standby does not keep what decoding needs from there on.
CREATE FUNCTION pgquorum_internal.note_primary() RETURNS void
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  own integer := ('x' || left(pg_walfile_name(pg_current_wal_lsn()), 8))::bit(32)::integer;
  newest pgquorum_internal.site_primary;
BEGIN
  IF own = (SELECT timeline FROM pgquorum_internal.site_primary ORDER BY number DESC LIMIT 1)
     AND EXISTS (SELECT FROM pgquorum_internal.site_start WHERE started_at = pg_postmaster_start_time()) THEN
    RETURN;
  END IF;
  PERFORM pgquorum_internal.require_own_identity();
  LOCK TABLE pgquorum_internal.site_primary IN SHARE ROW EXCLUSIVE MODE;
  PERFORM set_config('synchronous_commit', 'local', true); -- nothing is sent that standbys have not got
  INSERT INTO pgquorum_internal.site_start DEFAULT VALUES ON CONFLICT DO NOTHING;
  SELECT * INTO newest FROM pgquorum_internal.site_primary ORDER BY number DESC LIMIT 1;
  IF newest.timeline IS DISTINCT FROM own THEN
    IF newest.timeline IS NOT NULL THEN
      PERFORM pg_drop_replication_slot(slot_name) FROM pg_replication_slots
      WHERE plugin = 'pgquorum_replication' AND database = current_database();
    END IF;
    INSERT INTO pgquorum_internal.site_primary (timeline, since_lsn)
    VALUES (own, coalesce(pgquorum_internal.timeline_end(newest.timeline), '0/0'));
  END IF;
END
$$;
COMMENT ON FUNCTION pgquorum_internal.note_primary() IS
  'records that this server is the site''s primary, once after each start and failover';

CREATE FUNCTION pgquorum_internal.known_primaries() RETURNS jsonb
LANGUAGE sql STABLE SET search_path = pg_catalog, pg_temp
AS $$ SELECT jsonb_agg(jsonb_build_object('id', id, 'since', since_lsn) ORDER BY number) FROM pgquorum_internal.site_primary $$;

-- For another site.
CREATE FUNCTION pgquorum_internal.site_primaries() RETURNS jsonb
LANGUAGE plpgsql VOLATILE SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  PERFORM pgquorum_internal.note_primary();
  RETURN jsonb_build_object('end', pg_current_wal_insert_lsn(), 'primaries', pgquorum_internal.known_primaries(),
    'server_id', pgquorum_internal.site_server_id(),
    'start', (SELECT id FROM pgquorum_internal.site_start WHERE started_at = pg_postmaster_start_time()),
    'start_ends', (SELECT jsonb_object_agg(id, ended)
                   FROM (SELECT id, lead(since_lsn) OVER (ORDER BY since_lsn) AS ended FROM pgquorum_internal.site_start) s));
END
$$;

-- NULL: the primary of another site is the one that it was. 'anew': it has all that this site has of it, and its rows are to be
-- taken anew. Anything else says what it lacks.
CREATE FUNCTION pgquorum_internal.follow_primary(id integer, told jsonb) RETURNS text
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  other pgquorum_internal.replication_site;
  now jsonb := told -> 'primaries';
  common integer := 0;
  had pg_lsn;
  parted pg_lsn;
  start CONSTANT uuid := told ->> 'start';
BEGIN
  SELECT * INTO other FROM pgquorum_internal.replication_site s WHERE s.site_id = follow_primary.id FOR UPDATE;
  IF other.primaries IS NULL THEN
    UPDATE pgquorum_internal.replication_site s SET primaries = now, server_id = told ->> 'server_id', followed_start = start
    WHERE s.site_id = other.site_id;
    RETURN NULL;
  END IF;
  WHILE other.primaries -> common ->> 'id' = now -> common ->> 'id' LOOP
    common := common + 1;
  END LOOP;
  had := greatest(pgquorum_internal.received_of(other.site_id, true), other.copied_lsn);
  parted := least((other.primaries -> common ->> 'since')::pg_lsn, (now -> common ->> 'since')::pg_lsn);
  IF common = 0 OR had > parted THEN
    RETURN format('It is here up to %s. That server has what was written up to %s.', had, coalesce(parted, '0/0'));
  ELSIF had > (told ->> 'end')::pg_lsn
        OR other.primaries = now AND other.followed_start <> start
           AND pgquorum_internal.received_of(other.site_id, true) > coalesce(told -> 'start_ends' ->> other.followed_start::text, '0/0')::pg_lsn THEN
    RETURN 'The end of that server''s WAL is missing: it was restored from a backup, or lost on disk.';
  END IF;
  UPDATE pgquorum_internal.replication_site s SET server_id = told ->> 'server_id', followed_start = start
  WHERE s.site_id = other.site_id AND (server_id, followed_start) IS DISTINCT FROM (told ->> 'server_id', start);
  IF other.primaries = now THEN
    RETURN NULL;
  END IF;
  UPDATE pgquorum_internal.replication_site s SET primaries = now, has_slot = false, copy_pending = true WHERE s.site_id = other.site_id;
  RETURN 'anew';
END
$$;

CREATE FUNCTION pgquorum_internal.peer_relies_on(site_id integer) RETURNS pg_lsn
LANGUAGE c VOLATILE STRICT PARALLEL UNSAFE SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS 'MODULE_PATHNAME', 'pgquorum_peer_relies_on';
COMMENT ON FUNCTION pgquorum_internal.peer_relies_on(integer) IS
  'how much of its own log another site needs to have what it has acknowledged; NULL: not known since this server''s start';

-- What an earlier primary of this site has acknowledged does not come again. Where this one may lack it, it takes the rows.
CREATE FUNCTION pgquorum_internal.inherit_acknowledgements(id integer, relied_on pg_lsn) RETURNS void
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  last integer := (SELECT own_primary FROM pgquorum_internal.replication_site WHERE site_id = id);
  own integer;
  parted pg_lsn;
BEGIN
  SELECT max(number), min(since_lsn) INTO own, parted FROM pgquorum_internal.site_primary
  WHERE number > coalesce(last, (SELECT min(number) FROM pgquorum_internal.site_primary));
  IF own IS NOT NULL THEN
    UPDATE pgquorum_internal.replication_site SET own_primary = own, copy_pending = copy_pending OR relied_on <= parted IS NOT TRUE
    WHERE site_id = id;
  END IF;
END
$$;

-- Behind all that the transaction sees, once a failover cannot take it away any more.
CREATE FUNCTION pgquorum_internal.snapshot_end() RETURNS pg_lsn
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  position pg_lsn := pgquorum_internal.wal_barrier();
BEGIN
  WHILE current_setting('synchronous_standby_names') <> ''
        AND NOT coalesce((SELECT decoded_lsn >= position FROM pgquorum_internal.spool_state()), false) LOOP
    PERFORM pg_sleep(0.05);
  END LOOP;
  RETURN position;
END
$$;

-- At another site: so that a place can be made anew.
CREATE FUNCTION pgquorum_internal.forget_parked(group_name text, asker integer) RETURNS text
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  PERFORM pgquorum_internal.asked_by(group_name, asker);
  PERFORM pg_drop_replication_slot(slot_name) FROM pg_replication_slots
  WHERE slot_name = pgquorum_internal.slot_name(asker) AND wal_status = 'lost';
  RETURN 'forgotten';
END
$$;

CREATE FUNCTION system.resume_replication_site(group_name text, site_id integer) RETURNS void
LANGUAGE plpgsql VOLATILE PARALLEL UNSAFE SET search_path = pg_catalog, pg_temp AS $$
#variable_conflict use_column
DECLARE
  other pgquorum_internal.replication_site;
  g pgquorum_internal.replication_group;
  told jsonb;
  lacks text;
BEGIN
  PERFORM pgquorum_internal.require_superuser();
  g := pgquorum_internal.own_group(group_name);
  SELECT * INTO other FROM pgquorum_internal.replication_site s WHERE s.site_id = resume_replication_site.site_id FOR UPDATE;
  IF NOT FOUND THEN
    RAISE EXCEPTION 'there is no other site %', coalesce(resume_replication_site.site_id::text, 'NULL') USING ERRCODE = '42704',
      HINT = 'system.replication_peers shows them.';
  END IF;
  told := pgquorum_internal.ask_site(other.conninfo, 'SELECT pgquorum_internal.site_primaries()::text')::jsonb;
  IF NOT other.has_slot
     OR (other.primaries = told -> 'primaries'
         AND pgquorum_internal.ask_site(other.conninfo, format('SELECT pgquorum_internal.peer_position(%s, false)::text', g.site_id)) IS NOT NULL) THEN
    RAISE EXCEPTION 'nothing is missing from site %', other.site_id USING ERRCODE = '55000',
      HINT = 'Check its state in system.replication_peers.';
  END IF;
  lacks := pgquorum_internal.follow_primary(other.site_id, told);
  IF lacks <> 'anew' THEN
    RAISE EXCEPTION 'this site has changes from site % that are missing on that site''s primary', other.site_id
      USING ERRCODE = '55000', DETAIL = lacks,
      HINT = 'Remove that site and join it again. Synchronous standbys within a site prevent this.';
  ELSIF lacks IS NULL THEN
    PERFORM pgquorum_internal.ask_site(other.conninfo, format('SELECT pgquorum_internal.forget_parked(%L, %s)', group_name, g.site_id));
    UPDATE pgquorum_internal.replication_site s SET has_slot = false, copy_pending = true WHERE s.site_id = other.site_id;
  END IF;
  PERFORM pg_terminate_backend(a.pid) FROM pgquorum_internal.replication_activity a WHERE a.site_id = other.site_id;
END
$$;
COMMENT ON FUNCTION system.resume_replication_site(text, integer) IS
  'resynchronizes from a site that no longer retains changes for this one: copies its current rows with their commit '
  'timestamps, then resumes streaming';

REVOKE ALL ON FUNCTION system.resume_replication_site(text, integer), pgquorum_internal.timeline_end(integer), pgquorum_internal.note_primary(),
  pgquorum_internal.known_primaries(), pgquorum_internal.site_primaries(), pgquorum_internal.follow_primary(integer, jsonb), pgquorum_internal.snapshot_end(),
  pgquorum_internal.peer_relies_on(integer), pgquorum_internal.inherit_acknowledgements(integer, pg_lsn),
  pgquorum_internal.forget_parked(text, integer) FROM PUBLIC;
