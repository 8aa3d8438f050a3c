-- Distributed tables: goes on without a shard group that is lost for good.

-- A reference table counts only at the last group.
CREATE FUNCTION pgquorum_internal.tables_needing(g pgquorum_internal.shard_group) RETURNS SETOF regclass
LANGUAGE sql SET search_path = pg_catalog, pg_temp AS $$
  SELECT relid FROM pgquorum_internal.shard_table t, pgquorum_internal.placements(t) p
  WHERE group_id = g.id AND (key <> 0 OR (SELECT count(*) FROM pgquorum_internal.shard_group WHERE active) = 1) ORDER BY 1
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

CREATE FUNCTION pgquorum_internal.replace_lost_chunks(lost integer[]) RETURNS void
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  candidates CONSTANT text[] := ARRAY(SELECT name FROM pgquorum_internal.shard_group
                                      WHERE active AND pgquorum_internal.group_status(id) <> 'unavailable');
  number integer;
  place integer;
BEGIN
  IF candidates = '{}' THEN
    RAISE object_not_in_prerequisite_state USING MESSAGE = 'no other shard group is available', HINT = 'See system.shard_groups.';
  END IF;
  FOREACH number IN ARRAY lost LOOP
    DELETE FROM pgquorum_internal.shard_chunk WHERE chunk = number;
    place := pgquorum_internal.place_chunk(number, candidates);
    PERFORM pgquorum_internal.define_at(place, ARRAY[number], pgquorum_internal.chunk_name(t), NULL, definition)
    FROM pgquorum_internal.shard_table t WHERE number < chunks;
  END LOOP;
END
$$;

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
  IF EXISTS (SELECT FROM pgquorum_internal.shard_group WHERE active) THEN
    PERFORM pgquorum_internal.replace_lost_chunks(lost);
    RAISE WARNING USING MESSAGE = message, DETAIL = format('The chunks %s of these tables are empty now: %s.', lost, tables),
      HINT = 'system.chunk_of() tells whether a key was there. Check the foreign keys that refer to these tables.';
  ELSE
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
  pgquorum_internal.give_up_rows FROM PUBLIC;
