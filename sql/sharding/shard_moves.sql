-- Distributed tables: a shard group's side of a move. The source logs each change with its block. After each step the
-- target has exactly the source's rows below some block, as of that step's snapshot.

CREATE TABLE pgquorum_internal.shard_change (
  chunk_table oid NOT NULL,
  position bigint GENERATED ALWAYS AS IDENTITY,
  location tid NOT NULL,
  inserted boolean NOT NULL,
  content text NOT NULL,
  PRIMARY KEY (chunk_table, position)
) USING heap;

CREATE FUNCTION pgquorum_internal.shard_log_change() RETURNS trigger
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  IF TG_OP <> 'INSERT' THEN
    INSERT INTO pgquorum_internal.shard_change VALUES (TG_RELID, DEFAULT, OLD.ctid, false, pgquorum_internal.exact_text(OLD));
  END IF;
  IF TG_OP <> 'DELETE' THEN
    INSERT INTO pgquorum_internal.shard_change VALUES (TG_RELID, DEFAULT, NEW.ctid, true, pgquorum_internal.exact_text(NEW));
  END IF;
  RETURN NULL;
END
$$;

CREATE FUNCTION pgquorum_internal.shard_capture(chunk integer, enabled boolean) RETURNS void
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  target regclass;
BEGIN
  FOR target IN SELECT pgquorum_internal.shard_tables(chunk) LOOP
    EXECUTE format(CASE WHEN enabled THEN 'CREATE OR REPLACE TRIGGER move AFTER INSERT OR UPDATE OR DELETE ON %s FOR EACH ROW '
                                          'EXECUTE FUNCTION pgquorum_internal.shard_log_change(); ALTER TABLE %1$s ENABLE ALWAYS TRIGGER move'
                        ELSE 'DROP TRIGGER IF EXISTS move ON %s' END, target);
    DELETE FROM pgquorum_internal.shard_change WHERE chunk_table = target;
  END LOOP;
  DELETE FROM pgquorum_internal.shard_change WHERE NOT EXISTS (SELECT FROM pg_class WHERE oid = chunk_table);
END
$$;

-- Changes when rows have moved to other blocks, or a failover may have lost a step. The lock keeps it true.
-- The prefix restarts a copy that the shard_export() of release 0.2.0 began, which may lack rows.
CREATE FUNCTION pgquorum_internal.shard_mark(chunk integer, exclusive boolean DEFAULT false) RETURNS text
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  mark text := 'v2 ' || pgquorum_internal.shard_timeline()::text;
  target regclass;
BEGIN
  FOR target IN SELECT pgquorum_internal.shard_tables(chunk) LOOP
    EXECUTE format('LOCK TABLE %s IN ACCESS %s MODE', target, CASE WHEN exclusive THEN 'EXCLUSIVE' ELSE 'SHARE' END);
    mark := mark || ' ' || pg_relation_filenode(target)::text;
  END LOOP;
  RETURN md5(mark);
END
$$;

-- Takes changes from the log and, if those were all, about `bytes` of rows from the block `copied` on. Returns a line of JSON
-- for the coordinator, and one for shard_import(). `next` is 4294967295 when the whole table is copied.
CREATE FUNCTION pgquorum_internal.shard_export(chunk integer, name text, copied bigint, bytes integer) RETURNS text
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp SET enable_seqscan = off AS $$
DECLARE
  source CONSTANT regclass := format('%I.%I', pgquorum_internal.shard_schema(chunk), name);
  blocks CONSTANT bigint := pg_relation_size(source) / current_setting('block_size')::int;
  next bigint := copied + ceil(bytes::numeric * blocks / greatest(pg_table_size(source), 1));
  result text;
BEGIN
  next := CASE WHEN next >= blocks AND bytes > 0 THEN 4294967295 ELSE next END;
  EXECUTE format($query$
    WITH range AS NOT MATERIALIZED (
      SELECT pgquorum_internal.exact_text(c.*) AS content FROM %s c WHERE c.ctid >= $5 AND c.ctid < $6),
    log AS NOT MATERIALIZED (SELECT * FROM pgquorum_internal.shard_change WHERE chunk_table = $1),
    cut AS (SELECT coalesce(max(position), 0) AS last
            FROM (SELECT position, sum(octet_length(content)) OVER (ORDER BY position) - octet_length(content) AS before
                  FROM log ORDER BY position LIMIT 5000) oldest WHERE before < 8000000),
    taken AS (DELETE FROM pgquorum_internal.shard_change WHERE chunk_table = $1 AND position <= (TABLE cut) RETURNING *),
    rest AS (SELECT coalesce(max(position) - (TABLE cut), 0) AS pending FROM log)
    SELECT json_build_object('next', CASE pending WHEN 0 THEN $3 ELSE $2 END, 'blocks', $4, 'pending', pending) || E'\n' ||
           json_build_object('changes', ARRAY(SELECT inserted::int::text || content FROM taken WHERE location < $5 ORDER BY position),
                             'rows', ARRAY(SELECT content FROM range WHERE pending = 0 AND $2 < $3))
    FROM rest$query$, source)
  INTO result USING source::oid, copied, next, blocks, format('(%s,0)', copied)::tid, format('(%s,0)', next)::tid;
  RETURN result;
END
$$;

CREATE FUNCTION pgquorum_internal.shard_import(chunk integer, name text, batch jsonb) RETURNS void
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  target CONSTANT regclass := format('%I.%I', pgquorum_internal.shard_schema(chunk), name);
  same_key CONSTANT text := (SELECT string_agg(format('AND c.%I = (gone.parsed).%1$I', attname), ' ')
                             FROM pg_constraint JOIN pg_attribute ON attrelid = conrelid AND attnum = ANY (conkey)
                             WHERE conrelid = target AND contype = 'p');
  removed text[];
  added text[];
  deleted bigint;
BEGIN
  -- Only the net effect is applied, so the order of the changes does not matter.
  SELECT array_agg(content) FILTER (WHERE net < 0), array_agg(content) FILTER (WHERE net > 0) INTO removed, added
  FROM (SELECT substr(change, 2) COLLATE "C" AS content, sum(left(change, 1)::int * 2 - 1) AS net
        FROM jsonb_array_elements_text(batch -> 'changes') change GROUP BY 1) effect, generate_series(1, abs(net));
  IF removed IS NOT NULL THEN
    EXECUTE format($query$
      WITH gone AS MATERIALIZED (SELECT content, content::%1$s AS parsed, count(*)::int AS copies FROM unnest($1) content GROUP BY 1)
      DELETE FROM %1$s WHERE ctid = ANY (ARRAY(
        SELECT unnest((array_agg(c.ctid))[1:gone.copies])
        FROM gone JOIN %1$s c ON pgquorum_internal.exact_text(c.*) = gone.content %2$s
        GROUP BY gone.content, gone.copies))$query$, target, same_key) USING removed;
    GET DIAGNOSTICS deleted = ROW_COUNT;
    IF deleted <> cardinality(removed) THEN
      RAISE data_corrupted USING MESSAGE = 'the copy of a chunk lacks a row that its source has changed';
    END IF;
  END IF;
  EXECUTE format('INSERT INTO %1$s SELECT (parsed).* FROM (SELECT unnest($1)::%1$s AS parsed OFFSET 0) rows', target)
  USING added || ARRAY(SELECT jsonb_array_elements_text(batch -> 'rows'));
END
$$;

GRANT SELECT, INSERT, DELETE ON pgquorum_internal.shard_change TO pgquorum_shard;
REVOKE ALL ON FUNCTION pgquorum_internal.shard_log_change, pgquorum_internal.shard_capture, pgquorum_internal.shard_mark,
  pgquorum_internal.shard_export, pgquorum_internal.shard_import FROM PUBLIC;
GRANT EXECUTE ON FUNCTION pgquorum_internal.shard_log_change, pgquorum_internal.shard_capture, pgquorum_internal.shard_mark,
  pgquorum_internal.shard_export, pgquorum_internal.shard_import TO pgquorum_shard;
