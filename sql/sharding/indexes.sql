-- Distributed tables: builds and drops the chunks' indexes while clients write (docs/design/0053).

-- Runs a statement for each of the table's chunks, each in a transaction of its own. The chunk's schema and a dot go between the parts.
CREATE FUNCTION pgquorum_internal.at_chunks_alone(target oid, before text, after text) RETURNS void STRICT
LANGUAGE c AS 'MODULE_PATHNAME', 'pgquorum_at_chunks_alone';

-- The same in this transaction.
CREATE FUNCTION pgquorum_internal.at_chunks(t pgquorum_internal.shard_table, before text, after text) RETURNS bigint
LANGUAGE sql SET search_path = pg_catalog, pg_temp AS $$
  SELECT count(pgquorum_internal.at_group(group_id, (
    SELECT string_agg(format('%s %I.%s', before, pgquorum_internal.shard_schema(chunk), after), '; ') FROM unnest(p.chunks) chunk)))
  FROM pgquorum_internal.placements(t) p
$$;

-- The names of our indexes that some chunk has, other than the keys of `kept`.
CREATE FUNCTION pgquorum_internal.surplus_indexes(target oid, kept jsonb) RETURNS text[]
LANGUAGE sql SET search_path = pg_catalog, pg_temp AS $$
  SELECT array_agg(DISTINCT name) FROM pgquorum_internal.chunk_lists(target), string_to_table(pgquorum_internal.at_group(group_id, format(
    $query$SELECT string_agg(DISTINCT relname, ' ') FROM pg_index JOIN pg_class ON oid = indexrelid
           WHERE indrelid = ANY ('{%s}'::regclass[])$query$, names), false), ' ') name
  WHERE name ~ '^i[0-9]+_[0-9a-z_]+$' AND NOT kept ? name
$$;

CREATE FUNCTION pgquorum_internal.drop_indexes_except(target oid, kept jsonb) RETURNS bigint
LANGUAGE sql SET search_path = pg_catalog, pg_temp AS $$
  SELECT count(pgquorum_internal.at_chunks_alone(target, 'DROP INDEX CONCURRENTLY IF EXISTS', name))
  FROM unnest(pgquorum_internal.surplus_indexes(target, kept)) name
$$;

-- Takes the chunks from one set of indexes to another.
CREATE FUNCTION pgquorum_internal.change_indexes(t pgquorum_internal.shard_table, old jsonb, new jsonb) RETURNS void
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  kept CONSTANT jsonb := (SELECT coalesce(jsonb_object_agg(key, value), '{}') FROM jsonb_each(old) WHERE new ? key);
BEGIN
  PERFORM pgquorum_internal.drop_indexes_except(t.relid, kept);
  PERFORM pgquorum_internal.at_chunks_alone(t.relid, format('%s CONCURRENTLY %I ON', value ->> 'verb', key),
                                            pgquorum_internal.chunk_name(t) || ' ' || (value ->> 'using'))
  FROM jsonb_each(new) WHERE NOT old ? key;
EXCEPTION WHEN integrity_constraint_violation OR data_exception OR program_limit_exceeded THEN
  -- An index that was never built refuses no row.
  PERFORM pgquorum_internal.drop_indexes_except(t.relid, kept);
  RAISE;
END
$$;

CREATE FUNCTION pgquorum_internal.primary_index(definition jsonb) RETURNS text
LANGUAGE sql SET search_path = pg_catalog, pg_temp
AS $$ SELECT key FROM jsonb_each(definition -> 'indexes') WHERE value -> 'primary' = 'true' $$;

-- In place of sync_chunks(), before each commit of a statement with CONCURRENTLY.
CREATE FUNCTION pgquorum_internal.sync_indexes(target oid) RETURNS void
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  t CONSTANT pgquorum_internal.shard_table := (SELECT s FROM pgquorum_internal.shard_table s WHERE relid = target);
  new jsonb := pgquorum_internal.table_definition(target, t.key) - 'row_security'
    || (SELECT jsonb_object_agg(key, value) FROM jsonb_each(t.definition) WHERE key IN ('columns', 'row_security'));
  old_key CONSTANT text := pgquorum_internal.primary_index(t.definition);
  new_key CONSTANT text := pgquorum_internal.primary_index(new);
BEGIN
  IF new = t.definition THEN
    RETURN;
  END IF;
  PERFORM pgquorum_internal.begin_chunk_change(), pgquorum_internal.check_distributable(target);
  IF old_key <> new_key THEN
    -- Giving a chunk's constraint to another index would block its writers. So its own index is rebuilt, and takes the new
    -- name when no statement uses the former one. The successor's copy serves until then, and goes at the next commit.
    new['indexes'] := (new -> 'indexes') - new_key - rtrim(old_key, 'p') || (
      SELECT jsonb_object_agg(key, value) FROM jsonb_each(t.definition -> 'indexes') WHERE key IN (old_key, rtrim(new_key, 'p')));
  END IF;
  PERFORM pgquorum_internal.change_indexes(t, t.definition -> 'indexes', new -> 'indexes');
  IF old_key <> new_key AND NOT EXISTS (SELECT FROM pg_index WHERE indexrelid = substring(old_key, '[0-9]+')::oid AND indisready) THEN
    PERFORM pgquorum_internal.at_chunks_alone(target, 'REINDEX INDEX CONCURRENTLY', old_key);
    PERFORM pgquorum_internal.at_chunks(t, 'ALTER INDEX', format('%I RENAME TO %I', old_key, new_key));
    new['indexes'] := (new -> 'indexes') - old_key || jsonb_build_object(new_key, new -> 'indexes' -> old_key);
  END IF;
  UPDATE pgquorum_internal.shard_table SET definition = new WHERE relid = target;
END
$$;

-- Before an ordinary schema change: drops what an interrupted build has left, and spares PRIMARY KEY USING INDEX a second build.
CREATE FUNCTION pgquorum_internal.prepare_indexes(t pgquorum_internal.shard_table, new jsonb) RETURNS void
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  new_key CONSTANT text := pgquorum_internal.primary_index(new);
  built CONSTANT text := rtrim(new_key, 'p');
  old CONSTANT jsonb := t.definition -> 'indexes';
BEGIN
  PERFORM pgquorum_internal.begin_chunk_change();
  IF t.definition ? 'invalid' THEN
    PERFORM pgquorum_internal.at_chunks(t, 'DROP INDEX IF EXISTS', name) FROM unnest(pgquorum_internal.surplus_indexes(t.relid, old)) name;
  END IF;
  IF old ? built AND NOT old ? new_key THEN
    PERFORM pgquorum_internal.define_chunks(t.relid, jsonb_set(new #- ARRAY['indexes', new_key], ARRAY['indexes', built], old -> built));
    PERFORM pgquorum_internal.at_chunks(t, 'ALTER TABLE', format(
      '%I ADD CONSTRAINT %I PRIMARY KEY USING INDEX %I', pgquorum_internal.chunk_name(t), new_key, built));
    UPDATE pgquorum_internal.shard_table SET definition = new WHERE relid = t.relid;
  END IF;
END
$$;

REVOKE ALL ON FUNCTION pgquorum_internal.at_chunks_alone, pgquorum_internal.at_chunks, pgquorum_internal.surplus_indexes,
  pgquorum_internal.drop_indexes_except, pgquorum_internal.change_indexes, pgquorum_internal.primary_index,
  pgquorum_internal.sync_indexes, pgquorum_internal.prepare_indexes FROM PUBLIC;
