-- Distributed tables: each partition of a partitioned one is a distributed table, with the parent's key and number of chunks.

CREATE FUNCTION pgquorum_internal.check_partitions() RETURNS void
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  odd record;
BEGIN
  SELECT inhrelid::regclass, inhparent::regclass INTO odd
  FROM pgquorum_internal.distributions child JOIN pg_inherits ON inhrelid = child.relid
  LEFT JOIN pgquorum_internal.distributions parent ON parent.relid = inhparent
  WHERE (child.key_name, child.chunks) IS DISTINCT FROM (parent.key_name, parent.chunks);
  IF FOUND THEN
    RAISE feature_not_supported USING MESSAGE = format('table %s cannot be distributed in this form', odd.inhrelid),
      DETAIL = format('A partition must be distributed like its parent, %s.', odd.inhparent),
      HINT = 'Distribute the parent. Attach an ordinary table, or one with the same key and number of chunks.';
  END IF;
END
$$;

CREATE FUNCTION pgquorum_internal.refuse_undistributed_partition(target regclass) RETURNS void
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  IF EXISTS (SELECT FROM pg_inherits JOIN pgquorum_internal.shard_partitioned ON relid = inhparent WHERE inhrelid = target) THEN
    RAISE feature_not_supported USING MESSAGE = format('%s is a partition of a distributed table', target),
      HINT = 'Detach it first, or undistribute the parent.';
  END IF;
END
$$;

-- With all its partitions, also one that is being detached. Locks none.
CREATE FUNCTION pgquorum_internal.partition_tree(target oid) RETURNS SETOF oid
LANGUAGE sql SET search_path = pg_catalog, pg_temp AS $$
  WITH RECURSIVE tree (id) AS (
    SELECT target UNION ALL SELECT inhrelid FROM tree JOIN pg_partitioned_table ON partrelid = id JOIN pg_inherits ON inhparent = id)
  TABLE tree
$$;

-- Records the distribution of the table and its partitions, which the caller has locked. A rewrite then makes their chunks.
CREATE FUNCTION pgquorum_internal.register_tree(target oid, key name, chunks integer) RETURNS void
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  member record;
BEGIN
  PERFORM pgquorum_internal.begin_chunk_change();
  IF NOT EXISTS (SELECT FROM pgquorum_internal.shard_group WHERE active) THEN
    RAISE object_not_in_prerequisite_state USING MESSAGE = 'this database has no shard groups',
      HINT = 'Add one with system.add_shard_group().';
  END IF;
  FOR member IN SELECT oid, relkind, coalesce(attnum, 0) AS attnum FROM pgquorum_internal.partition_tree(target) id JOIN pg_class ON oid = id
                LEFT JOIN pg_attribute ON attrelid = id AND attname = key ORDER BY id <> target, id LOOP
    IF member.relkind = 'p' THEN
      INSERT INTO pgquorum_internal.shard_partitioned VALUES (member.oid, member.attnum, chunks);
    ELSE
      INSERT INTO pgquorum_internal.shard_table VALUES (member.oid, nextval('pgquorum_internal.shard_table_id'), member.attnum, chunks);
    END IF;
    PERFORM pgquorum_internal.check_distributable(member.oid);
  END LOOP;
  PERFORM pgquorum_internal.check_partitions(), pgquorum_internal.create_chunks(chunks);
END
$$;

-- After a statement that has locked a partitioned table: distributes its new partitions.
CREATE FUNCTION pgquorum_internal.sync_partitions(target oid) RETURNS void
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  parent CONSTANT pgquorum_internal.distributions := (SELECT d FROM pgquorum_internal.distributions d WHERE relid = target);
  child oid;
BEGIN
  IF parent.key_name IS NULL THEN  -- it is dropped, or too new for the snapshot, which is refused
    PERFORM pgquorum_internal.begin_chunk_change();
    DELETE FROM pgquorum_internal.shard_partitioned WHERE relid = target;
    DELETE FROM pgquorum_internal.shard_residency WHERE relid = target;
    RETURN;
  END IF;
  PERFORM pgquorum_internal.check_distributable(target), pgquorum_internal.check_residency_kept(target);
  LOOP
    SELECT inhrelid INTO child FROM pg_inherits WHERE inhparent = target AND inhrelid NOT IN (SELECT relid FROM pgquorum_internal.distributions);
    EXIT WHEN NOT FOUND;
    PERFORM pgquorum_internal.register_tree(child, parent.key_name, parent.chunks);
    PERFORM pgquorum_internal.rewrite_table(child, true);
  END LOOP;
END
$$;

REVOKE ALL ON FUNCTION pgquorum_internal.check_partitions, pgquorum_internal.refuse_undistributed_partition, pgquorum_internal.partition_tree,
  pgquorum_internal.register_tree, pgquorum_internal.sync_partitions FROM PUBLIC;
