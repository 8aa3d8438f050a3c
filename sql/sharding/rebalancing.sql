-- Distributed tables: decides which chunks move where.

CREATE FUNCTION pgquorum_internal.begin_rebalancing(strategy text) RETURNS void
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  IF strategy IS NULL OR strategy NOT IN ('gradual', 'aggressive', 'progressive') THEN
    RAISE invalid_parameter_value USING MESSAGE = format('unknown strategy "%s"', strategy), HINT = 'Use gradual, aggressive or progressive.';
  END IF;
  PERFORM pgquorum_internal.lock_layout();
  IF (pgquorum_internal.current_move()).id IS NOT NULL THEN
    RAISE object_in_use USING MESSAGE = 'a rebalancing is under way',
      HINT = 'Wait for system.rebalancing_status, or call system.cancel_rebalancing().';
  END IF;
  DELETE FROM pgquorum_internal.shard_move WHERE NOT capturing AND NOT staged;
  PERFORM pgquorum_internal.mark_database(true);
END
$$;

-- A group, by its own name or that of one of its nodes.
CREATE FUNCTION pgquorum_internal.group_of_node(node text) RETURNS text
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  groups CONSTANT text[] := ARRAY(SELECT name FROM pgquorum_internal.shard_group WHERE active AND node = ANY (nodes || name) ORDER BY 1);
BEGIN
  IF node = ANY (groups) THEN
    RETURN node;
  ELSIF cardinality(groups) > 1 THEN
    RAISE ambiguous_parameter USING MESSAGE = format('several shard groups have a node "%s"', node),
      HINT = format('Name the group: %s.', array_to_string(groups, ' or '));
  ELSIF cardinality(groups) = 0 THEN
    RAISE undefined_object USING MESSAGE = format('there is no node or shard group "%s"', node), HINT = 'See system.shard_groups.';
  END IF;
  RETURN groups[1];
END
$$;

-- From the fullest source to the emptiest target. A table with n chunks has the numbers below n, so each n is evened out in turn.
-- Chunks that break a residency rule go first.
CREATE FUNCTION pgquorum_internal.plan_moves(sources text[], targets text[], drains boolean, strategy text) RETURNS void
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  places text[] := '{}';  -- by chunk
  barred text[] := '{}';  -- by chunk: an array of the groups that may not hold it
  moved integer[] := '{}';
  size integer;
  c record;
BEGIN
  FOR c IN SELECT chunk, name FROM pgquorum_internal.shard_chunk JOIN pgquorum_internal.shard_group ON id = group_id LOOP
    places[c.chunk] := c.name;
    barred[c.chunk] := ARRAY(SELECT name FROM pgquorum_internal.shard_group WHERE NOT pgquorum_internal.may_hold(name, c.chunk));
    IF drains AND c.name = ANY (sources) THEN
      PERFORM pgquorum_internal.check_residency(c.chunk, targets);
    END IF;
  END LOOP;
  FOR size IN SELECT DISTINCT chunks FROM pgquorum_internal.shard_table ORDER BY 1 LOOP
    LOOP
      SELECT chunk, source, target INTO c
      FROM generate_series(0, size - 1) chunk, coalesce(places[chunk]) source,
           cardinality(array_positions(places[0:size - 1], source)) has,
           coalesce(source <> ALL (barred[chunk]::text[])) resides,
           LATERAL (SELECT target, cardinality(array_positions(places[0:size - 1], target)) AS fewest
                    FROM unnest(targets) target WHERE target <> ALL (barred[chunk]::text[]) ORDER BY 2, 1 LIMIT 1) emptiest
      WHERE source = ANY (sources) AND chunk <> ALL (moved) AND (drains OR NOT resides OR has > fewest + 1)
      ORDER BY resides, has DESC, chunk DESC LIMIT 1;
      EXIT WHEN NOT FOUND;
      INSERT INTO pgquorum_internal.shard_move (chunk, source, target, strategy) VALUES (c.chunk, c.source, c.target, strategy);
      places[c.chunk] := c.target;
      moved := moved || c.chunk;
    END LOOP;
  END LOOP;
  RAISE NOTICE '% chunks will move', cardinality(moved) USING HINT = 'Watch system.rebalancing_status.';
END
$$;

CREATE FUNCTION system.rebalance_data(from_nodes text[] DEFAULT NULL, to_node text DEFAULT NULL, strategy text DEFAULT 'gradual')
RETURNS void SECURITY DEFINER LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  groups text[];
  members text[];
BEGIN
  PERFORM pgquorum_internal.begin_rebalancing(strategy);
  groups := ARRAY(SELECT name FROM pgquorum_internal.shard_group WHERE active);
  members := ARRAY(SELECT node_id FROM system.cluster_members WHERE role IS DISTINCT FROM 'witness'
                   UNION SELECT node_id FROM system.expected_nodes WHERE role <> 'witness' AND NOT expired);
  IF to_node = ANY (members) AND to_node <> ALL (groups) AND coalesce(from_nodes, '{}') <@ members THEN
    INSERT INTO pgquorum_internal.shard_move (source, target, strategy) SELECT node_id, to_node, strategy FROM system.node_status;
    PERFORM pgquorum_internal.watch_follower(pgquorum_internal.current_move());
    RAISE NOTICE 'node "%" is a member of this cluster, and holds all of its rows', to_node
      USING DETAIL = 'The strategy paces its copy.', HINT = 'To divide the rows of distributed tables, add a node with the role shard.';
  ELSE
    PERFORM pgquorum_internal.plan_moves(ARRAY(SELECT pgquorum_internal.group_of_node(unnest(coalesce(from_nodes, groups)))),
      CASE WHEN to_node IS NULL THEN groups ELSE ARRAY[pgquorum_internal.group_of_node(to_node)] END, false, strategy);
  END IF;
  PERFORM pgquorum_internal.audit_shard_command('rebalance_data', to_node, 'from_nodes=' || from_nodes::text, 'to_node=' || to_node,
                                                'strategy=' || strategy);
END
$$;
COMMENT ON FUNCTION system.rebalance_data(text[], text, text) IS
  'starts to move chunks between shard groups until their numbers are even; NULL stands for all groups. For a new follower, paces its copy';

CREATE FUNCTION system.drain_shard_group(name text, strategy text DEFAULT 'gradual') RETURNS void SECURITY DEFINER
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  source CONSTANT text := pgquorum_internal.group_of_node(name);
  others text[];
BEGIN
  PERFORM pgquorum_internal.begin_rebalancing(strategy);
  others := ARRAY(SELECT g.name FROM pgquorum_internal.shard_group g WHERE active AND g.name <> source);
  IF others = '{}' THEN
    RAISE object_not_in_prerequisite_state USING MESSAGE = 'there is no other shard group',
      HINT = 'Add one, or call system.undistribute_table().';
  END IF;
  PERFORM pgquorum_internal.plan_moves(ARRAY[source], others, true, strategy);
  PERFORM pgquorum_internal.audit_shard_command('drain_shard_group', source, 'name=' || name, 'strategy=' || strategy);
END
$$;
COMMENT ON FUNCTION system.drain_shard_group(text, text) IS 'starts to move all chunks of a shard group to the others';

CREATE FUNCTION system.move_chunk(chunk_id integer, to_node text, strategy text DEFAULT 'gradual') RETURNS void SECURITY DEFINER
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  PERFORM pgquorum_internal.begin_rebalancing(strategy);
  IF NOT EXISTS (SELECT FROM pgquorum_internal.shard_chunk WHERE chunk = chunk_id) THEN
    RAISE undefined_object USING MESSAGE = format('there is no chunk %s', chunk_id), HINT = 'See system.chunks.';
  END IF;
  PERFORM pgquorum_internal.check_residency(chunk_id, ARRAY[pgquorum_internal.group_of_node(to_node)]);
  INSERT INTO pgquorum_internal.shard_move (chunk, source, target, strategy)
  SELECT chunk, name, target, strategy
  FROM pgquorum_internal.shard_chunk JOIN pgquorum_internal.shard_group ON id = group_id, pgquorum_internal.group_of_node(to_node) target
  WHERE chunk = chunk_id AND name <> target;
  PERFORM pgquorum_internal.audit_shard_command('move_chunk', to_node, 'chunk_id=' || chunk_id::text, 'to_node=' || to_node, 'strategy=' || strategy);
END
$$;
COMMENT ON FUNCTION system.move_chunk(integer, text, text) IS 'starts to move one chunk to a shard group';

CREATE FUNCTION system.cancel_rebalancing() RETURNS void SECURITY DEFINER
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  PERFORM pgquorum_internal.lock_layout();
  PERFORM pgquorum_internal.pace_copies(0);
  UPDATE pgquorum_internal.shard_move SET status = 'failed', error = 'canceled', finished_at = now() WHERE status IN ('pending', 'moving');
  PERFORM pgquorum_internal.audit_shard_command('cancel_rebalancing', NULL);
END
$$;
COMMENT ON FUNCTION system.cancel_rebalancing() IS 'stops the moves that are not complete; their chunks stay where they are';

CREATE VIEW system.rebalancing_status AS
SELECT chunk AS chunk_id, source AS source_node, target AS target_node, progress, status, strategy, share AS duty_percent,
       pending_changes, started_at, finished_at, error
FROM pgquorum_internal.shard_move ORDER BY id;
COMMENT ON VIEW system.rebalancing_status IS 'the moves of the latest rebalancing, in their order';
COMMENT ON COLUMN system.rebalancing_status.chunk_id IS 'NULL for the copy of a follower';
COMMENT ON COLUMN system.rebalancing_status.progress IS 'percent';
COMMENT ON COLUMN system.rebalancing_status.status IS 'pending, moving, complete or failed';
COMMENT ON COLUMN system.rebalancing_status.duty_percent IS 'the share of time in which the copy runs';
COMMENT ON COLUMN system.rebalancing_status.error IS 'why it failed, or what it waits for';

REVOKE ALL ON FUNCTION pgquorum_internal.begin_rebalancing, pgquorum_internal.group_of_node, pgquorum_internal.plan_moves FROM PUBLIC;
REVOKE ALL ON FUNCTION system.rebalance_data(text[], text, text), system.drain_shard_group(text, text),
  system.move_chunk(integer, text, text), system.cancel_rebalancing() FROM PUBLIC;
GRANT EXECUTE ON FUNCTION system.rebalance_data(text[], text, text), system.drain_shard_group(text, text),
  system.move_chunk(integer, text, text), system.cancel_rebalancing() TO pgquorum_admin;
REVOKE ALL ON system.rebalancing_status FROM PUBLIC;
GRANT SELECT ON system.rebalancing_status TO pgquorum_monitor;
