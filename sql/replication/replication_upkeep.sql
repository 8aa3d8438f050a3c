-- Multi-master: dead letters that are tried again, deletions that are forgotten, comparisons by the clock.

-- ---- dead letters ------------------------------------------------------------------------------------------

-- The worker of the letter's site applies it with the stamp that it came with, in a transaction that removes the letter.
CREATE FUNCTION system.retry_dead_letter(id bigint) RETURNS void
LANGUAGE plpgsql VOLATILE PARALLEL UNSAFE SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  letter pgquorum_internal.dead_letter;
BEGIN
  SELECT * INTO letter FROM pgquorum_internal.dead_letter d WHERE d.id = retry_dead_letter.id;
  IF NOT FOUND THEN
    RAISE EXCEPTION 'there is no dead letter %', coalesce(id::text, 'NULL') USING ERRCODE = '42704';
  END IF;
  IF NOT EXISTS (SELECT FROM pgquorum_internal.replication_site s WHERE s.site_id = letter.remote_site_id) THEN
    RAISE EXCEPTION 'site %, from which dead letter % came, has left the group', letter.remote_site_id, id USING ERRCODE = '55000',
      HINT = 'Repair the row manually or with system.repair_row(), and discard the dead letter.';
  END IF;
  UPDATE pgquorum_internal.dead_letter d SET retry_requested = true WHERE d.id = letter.id;
END
$$;
COMMENT ON FUNCTION system.retry_dead_letter(bigint) IS
  'retries a dead letter within about a second; it is removed on success, or updated with the new error';

-- ---- deletions ---------------------------------------------------------------------------------------------

CREATE FUNCTION pgquorum_internal.clock_and_transaction() RETURNS text
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  clock timestamptz := clock_timestamp();
BEGIN
  -- Whoever has or takes an older stamp has an older transaction id.
  RETURN json_build_object('clock', clock, 'transaction', pg_current_xact_id()::text);
END
$$;

CREATE FUNCTION pgquorum_internal.older_transactions_ended(transaction xid8, patience interval) RETURNS boolean
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  until timestamptz := clock_timestamp() + patience;
BEGIN
  WHILE pg_snapshot_xmin(pg_current_snapshot()) < transaction LOOP
    IF clock_timestamp() > until THEN
      RETURN false;
    END IF;
    PERFORM pg_sleep(0.05);
  END LOOP;
  RETURN true;
END
$$;

-- What is kept beside rows, up to `line`. So many at a time: users who write them wait until this ends.
CREATE FUNCTION pgquorum_internal.forget_states(line timestamptz) RETURNS bigint
LANGUAGE sql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
  SELECT count(*) FILTER (WHERE pgquorum_internal.shrink_state(s.relation, s.key, line))
  FROM (SELECT relation, key FROM pgquorum_internal.row_state t
        WHERE NOT settled AND coalesce(pg_xact_commit_timestamp(xmin), '-infinity') < line
          AND NOT EXISTS (SELECT FROM pgquorum_internal.displaced_row d WHERE d.relation = t.relation AND d.key = t.key)
          AND NOT EXISTS (SELECT FROM pgquorum_internal.adjusted_row a WHERE a.relation = t.relation AND a.key = t.key)
          AND NOT EXISTS (SELECT FROM pgquorum_internal.dead_letter d WHERE to_regclass(d.table_name) = t.relation) LIMIT 10000) s
$$;

-- `earlier`: the line before, up to which writers have known everything since.
CREATE FUNCTION pgquorum_internal.forget_tombstones(line timestamptz, earlier timestamptz) RETURNS text
LANGUAGE plpgsql VOLATILE SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  rows bigint;
BEGIN
  IF EXISTS (SELECT FROM pgquorum_internal.replication_site WHERE copy_pending) THEN
    RETURN 0;  -- rows from before these deletions may still be copied
  END IF;
  -- A time that the server has forgotten is older than all that it knows.
  -- A dead letter is a change that may still come, and so may a displaced row.
  -- Writers may wait for this, so it waits for none.
  DELETE FROM pgquorum_internal.tombstone WHERE ctid IN (
    SELECT ctid FROM pgquorum_internal.tombstone t WHERE coalesce(pg_xact_commit_timestamp(xmin), '-infinity') < line
      AND NOT EXISTS (SELECT FROM pgquorum_internal.displaced_row d WHERE d.relation = t.relation AND d.key = t.key)
      AND NOT EXISTS (SELECT FROM pgquorum_internal.dead_letter d WHERE to_regclass(d.table_name) = t.relation)
    FOR UPDATE SKIP LOCKED);
  GET DIAGNOSTICS rows = ROW_COUNT;
  DELETE FROM pgquorum_internal.updated_value WHERE coalesce(pg_xact_commit_timestamp(xmin), '-infinity') < earlier;
  -- All sites have heard from this start since that line.
  DELETE FROM pgquorum_internal.site_start
  WHERE since_lsn < (SELECT since_lsn FROM pgquorum_internal.site_start WHERE started_at = pg_postmaster_start_time() AND started_at < earlier);
  DELETE FROM pgquorum_internal.copied_transaction WHERE commit_time < extract(epoch FROM line - '2000-01-01 00:00:00+00') * 1000000;
  UPDATE pgquorum_internal.replication_group SET deletions_forgotten_before = line,
    writers_before = pgquorum_internal.all_sites() || ARRAY(SELECT site_id FROM pgquorum_internal.departed_site);
  RETURN rows + CASE WHEN earlier IS NULL THEN 0 ELSE pgquorum_internal.forget_states(earlier) END;
END
$$;

-- A tombstone is for changes that are older than it and come later. None will come to any site that is older than `line`:
-- at each site all transactions that can bear such a stamp have ended, and after that all others have applied all of them.
-- NULL: a site did not get there in time, nothing was forgotten.
-- Where it matters who had seen what, a later change may come from a writer who had not seen the deletion. So what is kept
-- beside rows goes one round later: whoever had not seen the first line has ended before the second, and has been heard.
CREATE FUNCTION pgquorum_internal.collect_tombstones(patience interval DEFAULT '10 seconds') RETURNS bigint
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  kept text[] := pgquorum_internal.histories_to_keep();
  started text[] := pgquorum_internal.ask_all_sites('SELECT pgquorum_internal.clock_and_transaction()');
  line timestamptz := (SELECT min((s::json ->> 'clock')::timestamptz) FROM unnest(started) s);
  statements text[] := ARRAY(SELECT format('SELECT pgquorum_internal.older_transactions_ended(%L, %L)', s::json ->> 'transaction', patience)
                             FROM unnest(started) WITH ORDINALITY u(s, n) ORDER BY n);
  earlier timestamptz := (SELECT deletions_forgotten_before FROM pgquorum_internal.replication_group);
  own boolean;
  forgotten bigint;
BEGIN
  PERFORM pgquorum_internal.send_to_sites(ARRAY(SELECT conninfo FROM pgquorum_internal.replication_site ORDER BY site_id),
                                          statements[2:]);
  EXECUTE statements[1] INTO own;
  IF false = ANY (own || pgquorum_internal.answers_of_sites()::boolean[])
     OR NOT pgquorum_internal.all_have_applied(patience) THEN
    RETURN NULL;
  END IF;
  PERFORM pgquorum_internal.ask_all_sites(format('SELECT pgquorum_internal.forget_history(%L, %L)', earlier,
                                                 kept || pgquorum_internal.histories_to_keep())) WHERE kept IS NOT NULL;
  SELECT sum(a::bigint) INTO forgotten
  FROM unnest(pgquorum_internal.ask_all_sites(format('SELECT pgquorum_internal.forget_tombstones(%L, %L)', line, earlier))) a;
  PERFORM pgquorum_internal.finish_cascades(line);
  RETURN forgotten;
END
$$;

-- ---- clocks ------------------------------------------------------------------------------------------------

-- Of two sites nobody knows which one is right.
CREATE FUNCTION pgquorum_internal.clock_is_ahead() RETURNS boolean
LANGUAGE plpgsql STABLE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  RETURN (SELECT 2 * count(*) FILTER (WHERE a.state <> 'connecting'
                   AND a.clock_ahead_ms * interval '1 ms' < -current_setting('pgquorum.replication_clock_limit')::interval) > count(*) + 1
          FROM pgquorum_internal.replication_site LEFT JOIN pgquorum_internal.replication_activity a USING (site_id));
END
$$;
COMMENT ON FUNCTION pgquorum_internal.clock_is_ahead() IS 'whether this site''s clock is too far ahead of the clocks of most of the group';

-- ---- by the clock ------------------------------------------------------------------------------------------

-- What the housekeeper of a group runs when the setting of the same name says that it is time. True: there was as much as
-- one round takes on (forget_states), and the next must not wait, or what is kept could grow faster than it goes.
CREATE FUNCTION pgquorum_internal.keep_up(task text) RETURNS boolean
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  forgotten bigint;
BEGIN
  IF task = 'tombstones' THEN
    forgotten := pgquorum_internal.collect_tombstones();
    PERFORM pgquorum_internal.fold_departed_sites();
  ELSIF task = 'schemas' THEN
    BEGIN
      PERFORM pgquorum_internal.compare_schemas(true);
    EXCEPTION WHEN OTHERS THEN
      PERFORM pgquorum_internal.report_comparison_obstacle(SQLERRM);
    END;
  ELSIF task = 'verify' THEN
    PERFORM system.verify_convergence((SELECT name FROM pgquorum_internal.replication_group));
  END IF;
  RETURN coalesce(forgotten >= 10000, false);
END
$$;

REVOKE ALL ON FUNCTION system.retry_dead_letter(bigint) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION system.retry_dead_letter(bigint) TO pgquorum_admin;
REVOKE ALL ON FUNCTION pgquorum_internal.clock_is_ahead(), pgquorum_internal.clock_and_transaction(), pgquorum_internal.older_transactions_ended(xid8, interval),
  pgquorum_internal.forget_states(timestamptz), pgquorum_internal.forget_tombstones(timestamptz, timestamptz), pgquorum_internal.collect_tombstones(interval),
  pgquorum_internal.keep_up(text) FROM PUBLIC;
