-- Distributed tables: what a table's owner calls.

-- Makes an empty chunk at the candidate that has the fewest, and returns that group.
CREATE FUNCTION pgquorum_internal.place_chunk(number integer, candidates text[]) RETURNS integer
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  place integer;
BEGIN
  PERFORM pgquorum_internal.check_residency(number, candidates);
  INSERT INTO pgquorum_internal.shard_chunk
  SELECT number, id FROM pgquorum_internal.shard_group WHERE name = ANY (candidates) AND pgquorum_internal.may_hold(name, number)
  ORDER BY (SELECT count(*) FROM pgquorum_internal.shard_chunk WHERE group_id = id), id LIMIT 1 RETURNING group_id INTO place;
  PERFORM pgquorum_internal.at_group(place, format(
    'SELECT pgquorum_internal.shard_create_chunk(%s); INSERT INTO pgquorum_internal.shard_owned VALUES (%1$s)', number));
  RETURN place;
END
$$;

-- Those below this number that no table has needed yet.
CREATE FUNCTION pgquorum_internal.create_chunks(chunks integer) RETURNS void
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  IF (SELECT count(*) FROM pgquorum_internal.shard_chunk WHERE chunk < chunks) < chunks THEN
    LOCK TABLE pgquorum_internal.shard_chunk IN SHARE ROW EXCLUSIVE MODE;
    PERFORM pgquorum_internal.place_chunk(number, ARRAY(SELECT name FROM pgquorum_internal.shard_group WHERE active))
    FROM generate_series(0, chunks - 1) number WHERE number NOT IN (SELECT chunk FROM pgquorum_internal.shard_chunk);
  END IF;
END
$$;
REVOKE ALL ON FUNCTION pgquorum_internal.place_chunk, pgquorum_internal.create_chunks FROM PUBLIC;

-- With its partitions.
CREATE FUNCTION pgquorum_internal.lock_own_table(target regclass) RETURNS void
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  IF NOT EXISTS (SELECT FROM pg_class WHERE oid = target
                 AND (pg_has_role(session_user, relowner, 'USAGE') OR pgquorum_internal.session_may_act_as(relowner))) THEN
    RAISE insufficient_privilege USING MESSAGE = format('must be owner of table %s', target);
  END IF;
  EXECUTE format('LOCK TABLE %s', target);
  PERFORM pgquorum_internal.begin_chunk_change();
  IF EXISTS (SELECT FROM pg_inherits WHERE inhdetachpending AND inhparent IN (SELECT pgquorum_internal.partition_tree(target))) THEN
    RAISE object_not_in_prerequisite_state USING MESSAGE = format('a partition of table %s is being detached', target),
      HINT = 'Run ALTER TABLE ... DETACH PARTITION ... FINALIZE.';
  END IF;
END
$$;
REVOKE ALL ON FUNCTION pgquorum_internal.lock_own_table FROM PUBLIC;

-- `key` is NULL for a reference table.
CREATE FUNCTION pgquorum_internal.register_distribution(target regclass, reference boolean, key name, chunks integer)
RETURNS regclass SECURITY DEFINER LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  IF target IS NULL OR NOT reference AND (key IS NULL OR chunks IS NULL OR chunks NOT BETWEEN 1 AND 256) THEN
    RAISE invalid_parameter_value USING MESSAGE = 'a distribution needs a table, a key, and 1 to 256 chunks';
  END IF;
  PERFORM pgquorum_internal.lock_own_table(target);
  IF NOT reference AND NOT EXISTS (SELECT FROM pg_attribute WHERE attrelid = target AND attname = key AND attnum > 0) THEN
    RAISE undefined_column USING MESSAGE = format('table %s has no column "%s"', target, key);
  ELSIF EXISTS (SELECT FROM pgquorum_internal.distributions WHERE relid = target) THEN
    RAISE duplicate_object USING MESSAGE = format('table %s is distributed already', target),
      HINT = 'Call system.undistribute_table() first.';
  END IF;
  PERFORM pgquorum_internal.register_tree(target, key, chunks);
  -- extension/sharding/hooks/decoding.cpp warns the readers of the same slots.
  IF EXISTS (SELECT FROM pg_replication_slots WHERE database = current_database() AND plugin !~ '^(pgoutput$|pgquorum_)') THEN
    RAISE WARNING 'logical decoding will skip the rows of table %', target USING HINT = 'See pg_replication_slots for who decodes this database.';
  END IF;
  RETURN target;
END
$$;

-- Forgets the partitioned tables. Those with chunks are forgotten when they are rewritten.
CREATE FUNCTION pgquorum_internal.end_distribution(target regclass) RETURNS regclass SECURITY DEFINER
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  IF NOT EXISTS (SELECT FROM pgquorum_internal.distributions WHERE relid = target) THEN
    RAISE wrong_object_type USING MESSAGE = format('%s is not a distributed table', coalesce(target::text, 'NULL'));
  END IF;
  PERFORM pgquorum_internal.lock_own_table(target);
  PERFORM pgquorum_internal.refuse_undistributed_partition(target);
  IF EXISTS (SELECT FROM pgquorum_internal.shard_residency WHERE relid IN (SELECT pgquorum_internal.partition_tree(target))) THEN
    RAISE check_violation USING MESSAGE = format('this change would break the residency rules of table %s', target),
      HINT = 'Remove them first: system.set_residency(relation, key, NULL).';
  END IF;
  DELETE FROM pgquorum_internal.shard_partitioned WHERE relid IN (SELECT pgquorum_internal.partition_tree(target));
  RETURN target;
END
$$;
REVOKE ALL ON FUNCTION pgquorum_internal.end_distribution FROM PUBLIC;
GRANT EXECUTE ON FUNCTION pgquorum_internal.end_distribution TO PUBLIC;

-- With the caller's rights, and the caller's search_path, which the functions of indexes may need.
CREATE FUNCTION pgquorum_internal.rewrite_table(target regclass, distributed boolean) RETURNS void LANGUAGE plpgsql AS $$
DECLARE
  leaf pg_catalog.regclass;
BEGIN
  FOR leaf IN SELECT oid FROM pg_catalog.pg_class
              WHERE oid OPERATOR(pg_catalog.=) ANY (SELECT target UNION SELECT relid FROM pg_catalog.pg_partition_tree(target))
                AND relkind OPERATOR(pg_catalog.<>) 'p' ORDER BY 1 LOOP
    EXECUTE pg_catalog.format('ALTER TABLE %s SET ACCESS METHOD %s', leaf, CASE WHEN distributed THEN 'distributed' ELSE 'heap' END);
  END LOOP;
  EXECUTE pg_catalog.format('ANALYZE %s', target);
END
$$;

-- These bodies are parsed here, so their callers need no access to the internal schema.
CREATE FUNCTION system.distribute_table(relation regclass, key name, chunks integer DEFAULT 32) RETURNS void LANGUAGE sql
RETURN pgquorum_internal.rewrite_table(pgquorum_internal.register_distribution(relation, false, key, chunks), true);
COMMENT ON FUNCTION system.distribute_table(regclass, name, integer) IS
  'for the owner: moves a table''s rows to the shard groups, by the hash of a column; locks the table meanwhile';

CREATE FUNCTION system.create_reference_table(relation regclass) RETURNS void LANGUAGE sql
RETURN pgquorum_internal.rewrite_table(pgquorum_internal.register_distribution(relation, true, NULL, 0), true);
COMMENT ON FUNCTION system.create_reference_table(regclass) IS 'for the owner: keeps a copy of all of a table''s rows at every shard group';

CREATE FUNCTION system.undistribute_table(relation regclass) RETURNS void LANGUAGE sql
RETURN pgquorum_internal.rewrite_table(pgquorum_internal.end_distribution(relation), false);
COMMENT ON FUNCTION system.undistribute_table(regclass) IS 'for the owner: moves the rows of a distributed or reference table back here';

CREATE FUNCTION system.chunk_of(relation regclass, key text) RETURNS integer STABLE SECURITY DEFINER
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  query CONSTANT text := (
    SELECT format('SELECT pgquorum_internal.chunk_of_key($1::%s, %s)', format_type(pgquorum_internal.storage_type(key_type), -1), chunks)
    FROM pgquorum_internal.distributions WHERE relid = relation AND chunks > 0);
  chunk integer;
BEGIN
  IF query IS NULL THEN
    RAISE wrong_object_type USING MESSAGE = format('%s has no distribution key', coalesce(relation::text, 'NULL'));
  END IF;
  EXECUTE query INTO chunk USING key;
  RETURN chunk;
END
$$;
COMMENT ON FUNCTION system.chunk_of(regclass, text) IS 'the chunk that holds the rows with this value of the distribution key';

CREATE FUNCTION pgquorum_internal.chunk_sizes() RETURNS TABLE (chunk integer, table_id integer, bytes bigint) SECURITY DEFINER
LANGUAGE sql SET search_path = pg_catalog, pg_temp AS $$
  SELECT (size -> 0)::int, substr(size ->> 1, 2)::int, (size ->> 2)::bigint
  FROM pgquorum_internal.shard_group, jsonb_array_elements(CASE pgquorum_internal.group_status(id) WHEN 'available'
    THEN pgquorum_internal.at_group(id, 'SELECT pgquorum_internal.shard_sizes()', false)::jsonb END) size
$$;

CREATE VIEW system.distributed_tables AS
SELECT relid::regclass AS table_name, key_name AS distribution_key, nullif(d.chunks, 0) AS chunks, bytes
FROM pgquorum_internal.distributions d LEFT JOIN pgquorum_internal.shard_table USING (relid)
LEFT JOIN (SELECT table_id, sum(bytes)::bigint AS bytes FROM pgquorum_internal.chunk_sizes() GROUP BY 1) sizes ON table_id = id;
COMMENT ON VIEW system.distributed_tables IS 'the distributed and reference tables of this database';
COMMENT ON COLUMN system.distributed_tables.distribution_key IS 'NULL for a reference table';
COMMENT ON COLUMN system.distributed_tables.bytes IS 'with indexes, at the groups that are available; NULL for a partitioned table';

CREATE VIEW system.chunks AS
SELECT chunk AS chunk_id, name AS shard_group, bytes
FROM pgquorum_internal.shard_chunk JOIN pgquorum_internal.shard_group ON id = group_id
LEFT JOIN (SELECT chunk, sum(bytes)::bigint AS bytes FROM pgquorum_internal.chunk_sizes() GROUP BY 1) sizes USING (chunk);
COMMENT ON VIEW system.chunks IS 'where each chunk is; the chunks of one number are together, for all tables';

REVOKE ALL ON FUNCTION pgquorum_internal.register_distribution, pgquorum_internal.rewrite_table, pgquorum_internal.chunk_sizes FROM
  PUBLIC;
GRANT EXECUTE ON FUNCTION pgquorum_internal.register_distribution, pgquorum_internal.rewrite_table TO PUBLIC;
GRANT EXECUTE ON FUNCTION pgquorum_internal.chunk_sizes TO pgquorum_monitor;
REVOKE ALL ON FUNCTION system.distribute_table(regclass, name, integer), system.create_reference_table(regclass),
  system.undistribute_table(regclass), system.chunk_of(regclass, text) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION system.distribute_table(regclass, name, integer), system.create_reference_table(regclass),
  system.undistribute_table(regclass), system.chunk_of(regclass, text) TO PUBLIC;
REVOKE ALL ON system.distributed_tables, system.chunks FROM PUBLIC;
GRANT SELECT ON system.distributed_tables, system.chunks TO pgquorum_monitor;
