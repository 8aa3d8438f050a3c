-- Multi-master: read levels at a site's standbys. The other sites answer for the site's primary, so a standby must then replay what
-- that has. It knows no address at which it could ask its primary in SQL, but every other site does.

CREATE FUNCTION pgquorum_internal.note_awaited() RETURNS void
LANGUAGE c VOLATILE PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgquorum_note_awaited';
COMMENT ON FUNCTION pgquorum_internal.note_awaited() IS 'keeps a router from sending the client''s later reads to a server that is behind this one';

-- A position behind every commit that is visible here; NULL on a standby.
CREATE FUNCTION pgquorum_internal.primary_position() RETURNS jsonb
LANGUAGE plpgsql VOLATILE SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  IF pg_is_in_recovery() THEN
    RETURN NULL;
  END IF;
  RETURN (SELECT jsonb_build_object('lsn', lsn, 'timeline', ('x' || left(pg_walfile_name(lsn), 8))::bit(32)::integer)
          FROM pgquorum_internal.wal_barrier() lsn);
END
$$;

CREATE FUNCTION pgquorum_internal.primary_position_of(site integer) RETURNS jsonb
LANGUAGE sql VOLATILE SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
  SELECT pgquorum_internal.ask_site(conninfo, 'SELECT pgquorum_internal.primary_position()')::jsonb
  FROM pgquorum_internal.replication_site WHERE site_id = site
$$;

-- Between two looks at a position. On a standby, the waiting read's own snapshot or locks can hold up the replay that it needs.
CREATE FUNCTION pgquorum_internal.pause_read() RETURNS void
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  PERFORM pg_sleep(0.002);
  IF pg_is_in_recovery() AND clock_timestamp() > statement_timestamp() + interval '1 second' THEN
    PERFORM pg_sleep(0.01), pg_stat_clear_snapshot();
    IF EXISTS (SELECT FROM pg_stat_get_activity(NULL)
               WHERE backend_type = 'startup' AND (wait_event_type = 'Lock' OR wait_event = 'RecoveryConflictSnapshot')) THEN
      RAISE EXCEPTION 'could not reach the read level because of a conflict with recovery' USING ERRCODE = '40001',
        DETAIL = 'Replay on this standby waits for a query, which may be this one.',
        HINT = 'Try the transaction again. hot_standby_feedback prevents most such conflicts.';
    END IF;
  END IF;
END
$$;

-- `timeline`: on which the standby must be streaming; NULL: any.
CREATE FUNCTION pgquorum_internal.await_replay(lsn pg_lsn, timeline integer, until timestamptz) RETURNS void
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  WHILE pg_last_wal_replay_lsn() < lsn OR timeline IS NOT NULL AND NOT EXISTS (SELECT FROM pg_stat_wal_receiver WHERE received_tli = timeline) LOOP
    IF clock_timestamp() > until THEN
      RAISE EXCEPTION 'timed out waiting for this standby to replay the commits of its primary' USING ERRCODE = '55000',
        DETAIL = format('It has replayed up to %s, and needs %s.', pg_last_wal_replay_lsn(), lsn),
        HINT = 'Use a longer timeout, or read at the site''s primary.';
    END IF;
    PERFORM pgquorum_internal.pause_read();
  END LOOP;
END
$$;

-- Ends a wait for other sites: returns when all that the site's primary shows now is visible here.
CREATE FUNCTION pgquorum_internal.await_primary(until timestamptz) RETURNS void
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  own integer := (SELECT site_id FROM pgquorum_internal.replication_group WHERE pg_is_in_recovery());
  place text;
  answer jsonb;
  problem text := 'the group has no other site';
BEGIN
  IF own IS NOT NULL THEN
    FOR place IN SELECT s.conninfo FROM pgquorum_internal.replication_site s LEFT JOIN pgquorum_internal.site_region r USING (site_id)
                 ORDER BY r.region = (SELECT region FROM pgquorum_internal.site_region WHERE site_id = own) IS NOT TRUE, s.site_id LOOP
      BEGIN
        answer := pgquorum_internal.ask_site(place, format('SELECT pgquorum_internal.primary_position_of(%s)', own));
        problem := 'its address for this site leads to no primary';
      EXCEPTION WHEN connection_failure OR undefined_function THEN
        problem := SQLERRM;
      END;
      EXIT WHEN answer IS NOT NULL OR clock_timestamp() > until;
    END LOOP;
    IF answer IS NULL THEN
      RAISE EXCEPTION 'this standby could not learn the position of its primary' USING ERRCODE = '55000',
        DETAIL = format('It has to ask through another site: %s.', problem), HINT = 'Read at the site''s primary.';
    END IF;
    PERFORM pgquorum_internal.await_replay((answer ->> 'lsn')::pg_lsn, (answer ->> 'timeline')::integer, until);
  END IF;
  PERFORM pgquorum_internal.note_awaited();
END
$$;

CREATE FUNCTION pgquorum_internal.refuse_standby(function text) RETURNS void
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  IF pg_is_in_recovery() THEN
    RAISE EXCEPTION 'cannot execute % on a standby', function USING ERRCODE = '25006', HINT = 'Connect to the site''s primary.';
  END IF;
END
$$;

REVOKE ALL ON FUNCTION pgquorum_internal.note_awaited(), pgquorum_internal.primary_position(), pgquorum_internal.primary_position_of(integer),
  pgquorum_internal.await_replay(pg_lsn, integer, timestamptz), pgquorum_internal.await_primary(timestamptz),
  pgquorum_internal.pause_read(), pgquorum_internal.refuse_standby(text) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION pgquorum_internal.primary_position(), pgquorum_internal.primary_position_of(integer) TO pgquorum_site;
