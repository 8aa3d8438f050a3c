-- Distributed tables: the steps of the mover. Each commits at the source, the target and here as one transaction.

-- Returns the first line of shard_export().
CREATE FUNCTION pgquorum_internal.copy_batch(source integer, target integer, chunk integer, name text, copied bigint, advances boolean)
RETURNS jsonb LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  batch CONSTANT text := pgquorum_internal.at_group(source, format(
    'SELECT pgquorum_internal.shard_export(%s, %L, %s, %s)', chunk, name, copied, CASE WHEN advances THEN 1000000 ELSE 0 END));
BEGIN
  PERFORM pgquorum_internal.at_group(target, format(
    'SELECT pgquorum_internal.shard_import(%s, %L, %L)', chunk, name, content))
  FROM split_part(batch, E'\n', 2) content WHERE content <> '{"changes" : [], "rows" : []}';
  RETURN split_part(batch, E'\n', 1);
END
$$;

-- Locks the chunk's tables at both groups. Changes when the whole copy must start over: chunk 256 has no tables, so its mark
-- shows only a group's timeline and release.
CREATE FUNCTION pgquorum_internal.move_marks(chunk integer, source integer, target integer)
RETURNS text LANGUAGE sql SET search_path = pg_catalog, pg_temp AS $$
  SELECT pgquorum_internal.at_group(source, statement) || pgquorum_internal.at_group(target, statement)
  FROM format('SELECT pgquorum_internal.shard_mark(256), pgquorum_internal.shard_mark(%s)', chunk) statement
$$;

CREATE FUNCTION pgquorum_internal.start_move(m pgquorum_internal.shard_move, source_id integer, target_id integer) RETURNS void
LANGUAGE sql SET search_path = pg_catalog, pg_temp AS $$
  -- This move takes over what earlier ones of the chunk have left.
  UPDATE pgquorum_internal.shard_move SET capturing = false, staged = staged AND target <> m.target WHERE chunk = m.chunk;
  SELECT pgquorum_internal.at_group(target_id, format('SELECT pgquorum_internal.shard_create_chunk(%s)', m.chunk));
  UPDATE pgquorum_internal.shard_move
  SET status = 'moving', capturing = true, staged = true, copied = '{}', progress = 0, pending_changes = 0,
      marks = pgquorum_internal.move_marks(chunk, source_id, target_id), started_at = coalesce(started_at, now())
  WHERE id = m.id;
$$;

-- By table. Changes with each schema change, and when rows have gone to other blocks.
CREATE FUNCTION pgquorum_internal.table_marks(chunk integer, source integer, target integer) RETURNS jsonb
LANGUAGE sql SET search_path = pg_catalog, pg_temp AS $$
  SELECT coalesce(jsonb_object_agg(name, concat_ws(' ', t.xmin, original ->> name, copy ->> name)), '{}')
  FROM format('SELECT jsonb_object_agg(relname, relfilenode) FROM pg_class WHERE oid IN (SELECT pgquorum_internal.shard_tables(%s))', chunk) files,
       CAST(pgquorum_internal.at_group(source, files) AS jsonb) original, CAST(pgquorum_internal.at_group(target, files) AS jsonb) copy,
       pgquorum_internal.shard_table t, pgquorum_internal.chunk_name(t) name
  WHERE chunk < chunks
$$;

-- Starts the copy of each table that is new or has changed, and drops that of each that is gone. The others keep their progress.
-- True if there was one: its writers then wait until the step ends.
CREATE FUNCTION pgquorum_internal.refresh_move(m pgquorum_internal.shard_move, source_id integer, target_id integer) RETURNS boolean
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  stale record;
BEGIN
  FOR stale IN
    SELECT name, format('%I.%I', pgquorum_internal.shard_schema(m.chunk), name) AS relation, definition
    FROM jsonb_each(m.copied -> 'marks') old (name, mark)
    FULL JOIN jsonb_each(pgquorum_internal.table_marks(m.chunk, source_id, target_id)) new (name, mark) USING (name)
    LEFT JOIN pgquorum_internal.shard_table ON 't' || id::text = name WHERE old.mark IS DISTINCT FROM new.mark
    ORDER BY id NULLS FIRST
  LOOP
    m.copied := m.copied - stale.name;
    PERFORM pgquorum_internal.at_group(target_id, 'DROP TABLE IF EXISTS ' || stale.relation);
    CONTINUE WHEN stale.definition IS NULL;
    PERFORM pgquorum_internal.define_at(target_id, ARRAY[m.chunk], stale.name, NULL, stale.definition);
    -- shard_capture() would empty the logs of the other tables too.
    PERFORM pgquorum_internal.at_group(source_id, format(
      'CREATE OR REPLACE TRIGGER move AFTER INSERT OR UPDATE OR DELETE ON %s FOR EACH ROW EXECUTE FUNCTION pgquorum_internal.shard_log_change(); '
      'ALTER TABLE %1$s ENABLE ALWAYS TRIGGER move; DELETE FROM pgquorum_internal.shard_change WHERE chunk_table = %1$L::regclass', stale.relation));
  END LOOP;
  IF FOUND THEN
    PERFORM pgquorum_internal.at_group(source_id,
      'DELETE FROM pgquorum_internal.shard_change WHERE NOT EXISTS (SELECT FROM pg_class WHERE oid = chunk_table)');
    UPDATE pgquorum_internal.shard_move
    SET copied = jsonb_set(m.copied, '{marks}', pgquorum_internal.table_marks(m.chunk, source_id, target_id)), progress = least(progress, 98)
    WHERE id = m.id;
  END IF;
  RETURN FOUND;
END
$$;
REVOKE ALL ON FUNCTION pgquorum_internal.table_marks, pgquorum_internal.refresh_move FROM PUBLIC;

-- Copies the changes of all tables, and more rows of the first that is not finished.
CREATE FUNCTION pgquorum_internal.advance_move(INOUT m pgquorum_internal.shard_move, source_id integer, target_id integer)
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  name text;
  batch jsonb;
  finished boolean := true;
  done numeric := 0;
  total numeric := 0;
BEGIN
  m.pending_changes := 0;
  FOR name IN SELECT pgquorum_internal.chunk_name(t) FROM pgquorum_internal.shard_table t WHERE m.chunk < chunks ORDER BY id LOOP
    batch := pgquorum_internal.copy_batch(source_id, target_id, m.chunk, name, coalesce(m.copied -> name, '0')::bigint, finished);
    m.copied[name] := batch -> 'next';
    m.pending_changes := m.pending_changes + (batch -> 'pending')::bigint;
    finished := finished AND batch -> 'next' = '4294967295';
    done := done + least(batch -> 'next', batch -> 'blocks')::numeric;
    total := total + (batch -> 'blocks')::numeric;
  END LOOP;
  m.progress := CASE WHEN finished THEN 99 ELSE 98 * done / greatest(total, 1) END;
  UPDATE pgquorum_internal.shard_move SET (copied, pending_changes, progress) = (m.copied, m.pending_changes, m.progress) WHERE id = m.id;
END
$$;

CREATE FUNCTION pgquorum_internal.lock_source(chunk integer, source_id integer) RETURNS void
LANGUAGE sql SET search_path = pg_catalog, pg_temp AS $$
  SELECT pgquorum_internal.lock_chunk(chunk);
  -- The lock at the source also waits for commits whose sessions are gone.
  SELECT pgquorum_internal.at_group(source_id, format('SELECT pgquorum_internal.shard_mark(%s, true)', chunk));
$$;

-- False if transactions held the chunk for too long. The rows are compared while clients go on, and only the last changes
-- while they wait: the target logs what it makes of them.
CREATE FUNCTION pgquorum_internal.switch_chunk(m pgquorum_internal.shard_move, source_id integer, target_id integer) RETURNS boolean
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  last_changes jsonb;
BEGIN
  -- A trial, so that a long transaction does not cause one comparison after another.
  BEGIN
    PERFORM pgquorum_internal.lock_source(m.chunk, source_id);
    RAISE SQLSTATE 'P0004';
  EXCEPTION WHEN SQLSTATE 'P0004' THEN
    NULL;  -- the rollback has released the locks
  END;
  PERFORM pgquorum_internal.at_group(target_id, format(
    'SELECT pgquorum_internal.shard_mark(%s, true); SELECT pgquorum_internal.shard_capture(%1$s, true)', m.chunk));
  PERFORM pgquorum_internal.check_copy(m.chunk, source_id, target_id);
  PERFORM pgquorum_internal.lock_source(m.chunk, source_id);
  last_changes := pgquorum_internal.chunk_digests(source_id, m.chunk, false);
  LOOP
    m := pgquorum_internal.advance_move(m, source_id, target_id);
    EXIT WHEN m.pending_changes = 0;
  END LOOP;
  PERFORM pgquorum_internal.check_digests(last_changes, pgquorum_internal.chunk_digests(target_id, m.chunk, false), false);
  PERFORM pgquorum_internal.at_group(source_id, format(
    'DELETE FROM pgquorum_internal.shard_owned WHERE chunk = %s; SELECT pgquorum_internal.shard_drop_chunk(%1$s)', m.chunk));
  PERFORM pgquorum_internal.at_group(target_id, format(
    'INSERT INTO pgquorum_internal.shard_owned VALUES (%s); SELECT pgquorum_internal.shard_capture(%1$s, false)', m.chunk));
  UPDATE pgquorum_internal.shard_chunk SET group_id = target_id WHERE chunk = m.chunk;
  UPDATE pgquorum_internal.shard_move SET status = 'complete', progress = 100, capturing = false, staged = false, finished_at = now()
  WHERE id = m.id;
  RETURN true;
EXCEPTION WHEN lock_not_available OR deadlock_detected THEN
  RETURN false;
END
$$;

-- One step of removing what failed moves and leaving groups have left. False if there is none for now.
CREATE FUNCTION pgquorum_internal.tidy_groups() RETURNS boolean
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp SET lock_timeout = '200ms' AS $$
DECLARE
  g pgquorum_internal.shard_group;
  m pgquorum_internal.shard_move;
BEGIN
  FOR g IN SELECT * FROM pgquorum_internal.shard_group LOOP
    SELECT * INTO m FROM pgquorum_internal.shard_move
    WHERE status = 'failed' AND (capturing AND source = g.name OR staged AND target = g.name);
    BEGIN
      IF FOUND AND pgquorum_internal.group_status(g.id) = 'available' THEN
        PERFORM pgquorum_internal.at_group(g.id, format(CASE m.source WHEN g.name THEN 'SELECT pgquorum_internal.shard_capture(%s, false)'
                                                        ELSE 'SELECT pgquorum_internal.shard_drop_chunk(%s)' END, m.chunk));
        UPDATE pgquorum_internal.shard_move SET capturing = capturing AND source <> g.name, staged = staged AND target <> g.name
        WHERE id = m.id;
        RETURN true;
      ELSIF NOT g.active AND pgquorum_internal.ask_group_alone(g, 'SELECT pgquorum_internal.shard_branches()', 2000) = '' THEN
        PERFORM pgquorum_internal.ask_group_alone(g, format('SELECT pgquorum_internal.shard_unbind(%L)', g.key));
        PERFORM pgquorum_internal.forget_group(g);
        RETURN true;
      END IF;
    EXCEPTION WHEN lock_not_available OR connection_exception THEN
      NULL;  -- the other groups and the moves go on
    END;
  END LOOP;
  RETURN false;
END
$$;

CREATE FUNCTION pgquorum_internal.next_share(m pgquorum_internal.shard_move, idle boolean) RETURNS integer
LANGUAGE sql SET search_path = pg_catalog, pg_temp
AS $$ SELECT CASE WHEN m.strategy = 'aggressive' THEN 50 WHEN m.strategy = 'progressive' AND idle THEN least(m.share + 10, 50) ELSE 10 END $$;

-- A follower copies by itself. This paces and reports it.
CREATE FUNCTION pgquorum_internal.watch_follower(m pgquorum_internal.shard_move) RETURNS void
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  streamed CONSTANT integer := (SELECT max(99 * backup_streamed / greatest(backup_total, 1)) FROM pg_stat_progress_basebackup
                                JOIN pg_stat_activity USING (pid) WHERE usename = 'pgquorum_replicator');
  health CONSTANT text := (SELECT coalesce(status, 'unknown') FROM system.cluster_health WHERE node_id = m.target);
BEGIN
  m.share := pgquorum_internal.next_share(m, NOT EXISTS (
    SELECT FROM pg_stat_activity WHERE backend_type = 'client backend' AND state = 'active'));
  m.status := CASE WHEN health = 'healthy' THEN 'complete' WHEN health IS NOT NULL OR streamed IS NOT NULL THEN 'moving'
                   WHEN m.target IN (SELECT node_id FROM system.expected_nodes WHERE NOT expired) THEN 'pending'
                   -- It may have just joined, which cluster_health shows a moment later.
                   WHEN m.target IN (SELECT node_id FROM system.topology) THEN 'moving' ELSE 'failed' END;
  m.progress := CASE m.status WHEN 'complete' THEN 100 ELSE greatest(m.progress, least(coalesce(streamed, 0), 99)) END;
  PERFORM pgquorum_internal.pace_copies(CASE WHEN m.status IN ('pending', 'moving') THEN m.share ELSE 0 END);
  UPDATE pgquorum_internal.shard_move
  SET (share, status, progress) = (m.share, m.status, m.progress), started_at = coalesce(started_at, now()),
      finished_at = CASE WHEN m.status IN ('complete', 'failed') THEN now() END,
      error = CASE m.status WHEN 'failed' THEN 'the node is no longer expected' END
  WHERE id = m.id AND (share, status, progress) <> (m.share, m.status, m.progress);
END
$$;

CREATE FUNCTION pgquorum_internal.current_move() RETURNS pgquorum_internal.shard_move
LANGUAGE sql SET search_path = pg_catalog, pg_temp
AS $$ SELECT * FROM pgquorum_internal.shard_move WHERE status IN ('pending', 'moving') ORDER BY id LIMIT 1 $$;

-- Returns the percent of its time in which the mover may work; 0 to wait a moment; NULL when nothing is left.
CREATE FUNCTION pgquorum_internal.move_step() RETURNS integer
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  m pgquorum_internal.shard_move;
  source_id integer;
  target_id integer;
  blocked boolean := false;
BEGIN
  -- Other schema changes queue behind a step that waits for one.
  PERFORM set_config('lock_timeout', '200', true);
  BEGIN
    PERFORM pgquorum_internal.lock_layout();
  EXCEPTION WHEN lock_not_available THEN
    PERFORM pgquorum_internal.move_failed(SQLSTATE, 'a schema change is in progress');
    RETURN 0;
  END;
  m := pgquorum_internal.current_move();
  IF pgquorum_internal.tidy_groups() THEN
    RETURN 100;
  ELSIF m.id IS NULL THEN
    RETURN NULL;
  ELSIF m.chunk IS NULL THEN
    PERFORM pgquorum_internal.watch_follower(m);
    RETURN 0;
  ELSIF m.pending_changes > 10000000 THEN
    RAISE program_limit_exceeded USING MESSAGE = 'the chunk changes faster than it can be copied';
  END IF;
  source_id := (pgquorum_internal.find_group(m.source)).id;
  target_id := (pgquorum_internal.find_group(m.target)).id;
  -- Others queue behind a waiting step, so it waits briefly at first.
  PERFORM set_config('lock_timeout', least(50 + 10 * coalesce(extract(epoch FROM now() - m.failing_since), 0), 500)::int::text, true);
  m.share := pgquorum_internal.next_share(m, m.strategy = 'progressive' AND (
    SELECT bool_and(pgquorum_internal.at_group(id, 'SELECT pgquorum_internal.shard_is_idle()', false)::boolean)
    FROM unnest(ARRAY[source_id, target_id]) id));
  IF m.status = 'pending' OR m.marks <> pgquorum_internal.move_marks(m.chunk, source_id, target_id) THEN
    PERFORM pgquorum_internal.start_move(m, source_id, target_id);
    PERFORM pgquorum_internal.refresh_move(pgquorum_internal.current_move(), source_id, target_id);
  ELSIF NOT pgquorum_internal.refresh_move(m, source_id, target_id) THEN
    m := pgquorum_internal.advance_move(m, source_id, target_id);
    blocked := m.progress = 99 AND m.pending_changes = 0 AND NOT pgquorum_internal.switch_chunk(m, source_id, target_id);
  END IF;
  UPDATE pgquorum_internal.shard_move SET error = CASE WHEN blocked THEN 'waiting for transactions that use the chunk' END,
    failing_since = CASE WHEN blocked THEN coalesce(failing_since, now()) END WHERE id = m.id;
  UPDATE pgquorum_internal.shard_move SET share = m.share WHERE id >= m.id AND share <> m.share;
  RETURN CASE WHEN blocked THEN 0 WHEN m.pending_changes > 0 THEN 100 ELSE m.share END;
END
$$;

-- A step is tried again after a lock timeout, and for ten minutes after a failover or a lost connection.
CREATE FUNCTION pgquorum_internal.move_failed(code text, message text) RETURNS void
LANGUAGE sql SET search_path = pg_catalog, pg_temp AS $$
  UPDATE pgquorum_internal.shard_move m SET error = message, failing_since = coalesce(m.failing_since, now()),
    status = CASE WHEN code = '55P03' OR left(code, 2) IN ('08', '25', '40', '57')
                                         AND coalesce(m.failing_since, now()) > now() - interval '10 min' THEN m.status ELSE 'failed' END
  FROM pgquorum_internal.current_move() c WHERE m.id = c.id
$$;

-- For a resolver that sees no groups and no work. The first may be in a transaction that has not committed yet.
CREATE FUNCTION pgquorum_internal.retire_resolver() RETURNS boolean
LANGUAGE sql SET search_path = pg_catalog, pg_temp AS $$
  SELECT pgquorum_internal.lock_layout();
  SELECT true FROM pgquorum_internal.mark_database(false)
  WHERE NOT EXISTS (SELECT FROM pgquorum_internal.shard_group UNION ALL SELECT FROM pgquorum_internal.current_move() WHERE id IS NOT NULL);
$$;

-- For the resolver: work for the mover, open moves, failed moves, pending changes.
CREATE FUNCTION pgquorum_internal.move_figures() RETURNS text
LANGUAGE sql SET search_path = pg_catalog, pg_temp AS $$
  SELECT concat_ws(' ', count(*) FILTER (WHERE open OR capturing OR staged) + (SELECT count(*) FROM pgquorum_internal.shard_group WHERE NOT active),
                   count(*) FILTER (WHERE open), count(*) FILTER (WHERE status = 'failed' AND error <> 'canceled'),
                   coalesce(sum(pending_changes) FILTER (WHERE open), 0))
  FROM pgquorum_internal.shard_move, LATERAL (SELECT status IN ('pending', 'moving') AS open) state
$$;

REVOKE ALL ON FUNCTION pgquorum_internal.retire_resolver,
  pgquorum_internal.copy_batch, pgquorum_internal.move_marks, pgquorum_internal.start_move,
  pgquorum_internal.advance_move, pgquorum_internal.switch_chunk, pgquorum_internal.tidy_groups, pgquorum_internal.next_share,
  pgquorum_internal.watch_follower, pgquorum_internal.current_move, pgquorum_internal.move_step, pgquorum_internal.move_failed,
  pgquorum_internal.move_figures, pgquorum_internal.lock_source FROM PUBLIC;
