-- Distributed tables: goes on without a shard group that is lost for good.

-- All tables need the last group, and reference tables also the last one that answers.
CREATE FUNCTION pgquorum_internal.tables_needing(g pgquorum_internal.shard_group) RETURNS SETOF regclass
LANGUAGE sql SET search_path = pg_catalog, pg_temp AS $$
  SELECT relid FROM pgquorum_internal.shard_table t, (
    SELECT array_agg(id) AS remaining, array_agg(id) FILTER (WHERE pgquorum_internal.group_status(id) <> 'unavailable') AS answering
    FROM pgquorum_internal.shard_group WHERE active) groups
  WHERE remaining = ARRAY[g.id] OR key = 0 AND answering = ARRAY[g.id]
     OR EXISTS (SELECT FROM pgquorum_internal.shard_chunk WHERE group_id = g.id AND chunk < t.chunks) ORDER BY 1
$$;

-- Tries for pgquorum.shard_timeout, so that a failover is not taken for a loss. A refusal raises: that group has its rows.
CREATE FUNCTION pgquorum_internal.is_unreachable(g pgquorum_internal.shard_group) RETURNS boolean
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  PERFORM pgquorum_internal.at_group(g.id, 'SELECT 1', false);
  RETURN false;
EXCEPTION WHEN connection_failure THEN
  RETURN pgquorum_internal.group_status(g.id) = 'unavailable';
END
$$;

-- False if no group is available for them.
CREATE FUNCTION pgquorum_internal.replace_lost_chunks(lost integer[]) RETURNS boolean
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  candidates CONSTANT text[] := ARRAY(SELECT name FROM pgquorum_internal.shard_group
                                      WHERE active AND pgquorum_internal.group_status(id) <> 'unavailable');
  number integer;
  place integer;
BEGIN
  IF candidates = '{}' THEN
    RETURN false;
  END IF;
  FOREACH number IN ARRAY lost LOOP
    DELETE FROM pgquorum_internal.shard_chunk WHERE chunk = number;
    place := pgquorum_internal.place_chunk(number, candidates);
    PERFORM pgquorum_internal.define_at(place, ARRAY[number], pgquorum_internal.chunk_name(t), NULL, definition)
    FROM pgquorum_internal.shard_table t WHERE number < chunks;
  END LOOP;
  RETURN true;
END
$$;

-- Chunks may be without a group only inside a transaction that gives up all groups.
CREATE FUNCTION pgquorum_internal.check_chunks_placed() RETURNS trigger SECURITY DEFINER
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  IF EXISTS (SELECT FROM pgquorum_internal.shard_table t WHERE chunks > (SELECT count(*) FROM pgquorum_internal.shard_chunk WHERE chunk < t.chunks)) THEN
    RAISE object_not_in_prerequisite_state USING MESSAGE = 'no other shard group is available',
      HINT = 'If all are lost for good, remove them all in one transaction.';
  END IF;
  RETURN NULL;
END
$$;
CREATE CONSTRAINT TRIGGER chunks_placed AFTER DELETE ON pgquorum_internal.shard_group DEFERRABLE INITIALLY DEFERRED
FOR EACH ROW EXECUTE FUNCTION pgquorum_internal.check_chunks_placed();
ALTER TABLE pgquorum_internal.shard_group ENABLE ALWAYS TRIGGER chunks_placed;

-- Its chunks begin anew, empty, at the other groups. Returns their numbers.
CREATE FUNCTION pgquorum_internal.give_up_rows(g pgquorum_internal.shard_group) RETURNS integer[]
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  lost CONSTANT integer[] := ARRAY(SELECT chunk FROM pgquorum_internal.shard_chunk WHERE group_id = g.id ORDER BY 1);
  tables CONSTANT text := (SELECT string_agg(t::text, ', ') FROM pgquorum_internal.tables_needing(g) t);
  message CONSTANT text := format('the rows of shard group "%s" are lost', g.name);
BEGIN
  EXECUTE 'LOCK TABLE ' || tables;
  UPDATE pgquorum_internal.shard_group SET active = false WHERE id = g.id;
  IF pgquorum_internal.replace_lost_chunks(lost) THEN
    RAISE WARNING USING MESSAGE = message, DETAIL = format('The chunks %s of these tables are empty now: %s.', lost, tables),
      HINT = 'system.chunk_of() tells whether a key was there. Check the foreign keys that refer to these tables.';
  ELSIF NOT EXISTS (SELECT FROM pgquorum_internal.shard_group WHERE active) THEN
    -- The update discards their cached plans.
    UPDATE pg_class SET reltuples = -1 WHERE oid IN (SELECT relid FROM pgquorum_internal.shard_table);
    DELETE FROM pgquorum_internal.shard_table;
    DELETE FROM pgquorum_internal.shard_partitioned;
    DELETE FROM pgquorum_internal.shard_residency;
    RAISE WARNING USING MESSAGE = message, DETAIL = format('It was the last group, so these tables cannot be used any more: %s.', tables),
      HINT = 'Drop them.';
  END IF;
  RETURN lost;
END
$$;

REVOKE ALL ON FUNCTION pgquorum_internal.tables_needing, pgquorum_internal.is_unreachable, pgquorum_internal.replace_lost_chunks,
  pgquorum_internal.check_chunks_placed, pgquorum_internal.give_up_rows FROM PUBLIC;
