-- Distributed tables: keeps the chunks' columns and indexes like the table's. extension/sharding/table/ddl.cpp calls these.

-- A group stores such a column as bytes, or cannot compare it as the coordinator does.
CREATE FUNCTION pgquorum_internal.is_opaque(a pg_attribute) RETURNS boolean
LANGUAGE sql SET search_path = pg_catalog, pg_temp AS $$
  SELECT a.attcollation >= 16384 OR pgquorum_internal.storage_type(a.atttypid) = 'bytea'::regtype AND pgquorum_internal.hash_family(a.atttypid) = 0
$$;

-- Whether a group can build the index: it has none of the user's functions, types, operator classes and collations,
-- and a reference to the whole row would be printed with the table's name.
CREATE FUNCTION pgquorum_internal.is_portable(i pg_index) RETURNS boolean
LANGUAGE sql SET search_path = pg_catalog, pg_temp AS $$
  WITH uses AS (SELECT * FROM pg_depend WHERE classid = 'pg_class'::regclass AND objid = i.indexrelid AND deptype <> 'P')
  SELECT NOT EXISTS (SELECT FROM uses WHERE refobjid >= 16384 AND refobjid <> i.indrelid AND refclassid <> 'pg_constraint'::regclass)
     AND concat(i.indexprs, i.indpred) NOT LIKE '%:varattno 0 %'
     AND NOT EXISTS (SELECT FROM pg_attribute a
                     WHERE attrelid = i.indrelid AND (attnum = ANY (i.indkey) OR attnum IN (SELECT refobjsubid FROM uses))
                       AND CASE WHEN NOT attisdropped THEN pgquorum_internal.is_opaque(a) END)
$$;

CREATE FUNCTION pgquorum_internal.check_distributable(target oid) RETURNS void
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  t CONSTANT pgquorum_internal.distributions := (SELECT d FROM pgquorum_internal.distributions d WHERE relid = target);
  problem record;
BEGIN
  WITH columns AS MATERIALIZED (SELECT a, a.* FROM pg_attribute a WHERE attrelid = target AND attnum > 0 AND NOT attisdropped),
  indexes AS (SELECT i, i.* FROM pg_index i WHERE indrelid = target AND (indisunique OR indisexclusion))
  SELECT 'It is not an ordinary logged table.' AS detail, 'Copy its rows into one.' AS hint INTO problem
  FROM pg_class c LEFT JOIN pg_am m ON m.oid = relam
  WHERE c.oid = target AND (relkind NOT IN ('r', 'p') OR relpersistence <> 'p' OR amname NOT IN ('heap', 'distributed') OR target < 16384
                            OR relnamespace = 'pgquorum_internal'::regnamespace)
  UNION ALL SELECT 'It takes part in inheritance.', 'Use partitions, or a table without parents and children.'
  FROM pg_inherits JOIN pg_class ON oid = inhrelid WHERE target IN (inhrelid, inhparent) AND NOT relispartition
  UNION ALL SELECT 'A reference table cannot be partitioned.', 'Distribute it by a key.'
  FROM pg_partitioned_table WHERE partrelid = target AND t.key = 0
  UNION ALL SELECT format('Foreign key "%s" joins it with fusion table %s.', conname, c.oid::regclass),
                   'No transaction can lock rows of both. Drop the foreign key, or use a reference table in place of the fusion table.'
  FROM pg_constraint JOIN pg_class c ON c.oid IN (conrelid, confrelid) JOIN pg_am m ON m.oid = relam
  WHERE contype = 'f' AND target IN (conrelid, confrelid) AND amname = 'fusion'
  UNION ALL SELECT 'Logical replication would miss its rows.', 'Keep it out of publications, subscriptions and multi-master groups.'
  WHERE EXISTS (SELECT FROM pg_publication, pg_get_publication_tables(pubname) p WHERE p.relid = target)
     OR EXISTS (SELECT FROM pg_publication_rel WHERE prrelid = target)
     OR EXISTS (SELECT FROM pg_subscription_rel WHERE srrelid = target)
     OR EXISTS (SELECT FROM pg_trigger JOIN pg_proc p ON p.oid = tgfoid
                WHERE tgrelid = target AND pronamespace = 'pgquorum_internal'::regnamespace)
  UNION ALL SELECT format('The type of column "%s" has no binary format.', attname), 'Use another type.'
  FROM columns WHERE pgquorum_internal.storage_type(atttypid) = 0
  UNION ALL SELECT 'It needs a distribution key of a built-in scalar type and collation, which is not generated.',
                   'To change the key of a distributed table, call system.undistribute_table() first.'
  WHERE t.key <> 0 AND NOT EXISTS (SELECT FROM columns WHERE attnum = t.key AND attgenerated = '' AND NOT pgquorum_internal.is_opaque(a)
                                                         AND pgquorum_internal.hash_family(atttypid) <> 0)
  UNION ALL SELECT format('Unique index %s does not include the distribution key.', indexrelid::regclass),
                   'Add the key to its columns, or make the table a reference table.'
  FROM indexes WHERE indisunique AND t.key <> 0 AND t.key <> ALL (indkey[0:indnkeyatts - 1])
  UNION ALL SELECT format('The shard groups cannot enforce %s.', indexrelid::regclass),
                   'Use a unique index that is not deferrable, and has only functions and types that all groups have.'
  FROM indexes WHERE indisexclusion OR NOT indimmediate OR NOT (pgquorum_internal.is_portable(i) OR pgquorum_internal.is_extension_index(i))
  LIMIT 1;
  IF FOUND THEN
    RAISE feature_not_supported USING MESSAGE = format('table %s cannot be distributed in this form', target::regclass),
      DETAIL = problem.detail, HINT = problem.hint;
  END IF;
END
$$;

-- An index is named by its file too, so that REINDEX rebuilds it at the groups. While "invalid" lists an index, the chunks
-- may have what an interrupted sync_indexes() has left.
CREATE FUNCTION pgquorum_internal.table_definition(target oid, key integer) RETURNS jsonb
LANGUAGE sql SET search_path = pg_catalog, pg_temp SET datestyle = ISO SET intervalstyle = postgres SET timezone = UTC
SET extra_float_digits = 3 SET lc_monetary = 'C' SET standard_conforming_strings = on SET quote_all_identifiers = off AS $$
  SELECT pgquorum_internal.shared_extensions(target) || jsonb_build_object(
    'hash', min(pgquorum_internal.hash_family(atttypid)) FILTER (WHERE attnum = key),
    'columns', coalesce(jsonb_object_agg(attnum, jsonb_build_object(
      'name', attname,
      'not_null', attnotnull AND attgenerated <> 'v' AND NOT EXISTS (
        SELECT FROM pg_constraint WHERE conrelid = target AND contype = 'n' AND conkey[1] = attnum AND NOT convalidated),
      'missing', pgquorum_internal.stored_missing_value(target, attnum),
      'type', concat(format_type(pgquorum_internal.storage_type(atttypid), -1), CASE WHEN attcollation <> 0 AND NOT pgquorum_internal.is_opaque(a)
                     THEN ' COLLATE ' || attcollation::regcollation::text END))), '{}'),
    'indexes', pgquorum_internal.extension_indexes(target) || (
      SELECT coalesce(jsonb_object_agg(format('i%s_%s%s', c.oid, relfilenode, CASE WHEN indisprimary THEN 'p' END), jsonb_build_object(
        'verb', verb, 'primary', indisprimary,
        'using', substr(pg_get_indexdef(c.oid), 1 + length(format('%s %I ON %s ', verb, relname, target::regclass))))), '{}')
      FROM pg_index i JOIN pg_class c ON c.oid = indexrelid, concat('CREATE ', CASE WHEN indisunique THEN 'UNIQUE ' END, 'INDEX') verb
      WHERE indrelid = target AND indisready AND pgquorum_internal.is_portable(i)))
    || (SELECT jsonb_strip_nulls(jsonb_build_object('invalid', jsonb_agg(indexrelid ORDER BY indexrelid)))
        FROM pg_index WHERE indrelid = target AND NOT indisvalid)
    || coalesce((SELECT '{"row_security": true}'::jsonb FROM pg_class WHERE oid = target AND relrowsecurity), '{}')
  FROM pg_attribute a WHERE attrelid = target AND attnum > 0 AND NOT attisdropped
$$;

-- Keeps groups and chunks where they are. The lock of the table orders its own changes.
CREATE FUNCTION pgquorum_internal.begin_chunk_change() RETURNS void
LANGUAGE sql SET search_path = pg_catalog, pg_temp AS $$ SELECT pgquorum_internal.lock_layout_in('ROW SHARE') $$;

CREATE FUNCTION pgquorum_internal.define_at(group_id integer, chunks integer[], name text, old jsonb, new jsonb) RETURNS text
LANGUAGE sql SET search_path = pg_catalog, pg_temp AS $$
  SELECT pgquorum_internal.at_group(group_id, format(
    'SELECT pgquorum_internal.shard_define(unnest(%L::int[]), %L, %L, %L)', chunks, name, old, new))
$$;

-- NULL drops the chunks and forgets the table.
CREATE FUNCTION pgquorum_internal.define_chunks(target oid, new jsonb) RETURNS void
LANGUAGE sql SET search_path = pg_catalog, pg_temp AS $$
  SELECT pgquorum_internal.begin_chunk_change();
  SELECT pgquorum_internal.define_at(p.group_id, p.chunks, pgquorum_internal.chunk_name(t), definition, new)
  FROM pgquorum_internal.shard_table t, pgquorum_internal.placements(t) p WHERE relid = target AND definition IS DISTINCT FROM new;
  UPDATE pgquorum_internal.shard_table SET definition = new WHERE relid = target;
  DELETE FROM pgquorum_internal.shard_table WHERE relid = target AND new IS NULL;
$$;

CREATE FUNCTION pgquorum_internal.sync_chunks(target oid) RETURNS void
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  t CONSTANT pgquorum_internal.shard_table := (SELECT s FROM pgquorum_internal.shard_table s WHERE relid = target);
  new jsonb;
BEGIN
  IF EXISTS (SELECT FROM pg_class c JOIN pg_am m ON m.oid = relam WHERE c.oid = target AND amname = 'distributed') THEN
    PERFORM pgquorum_internal.check_distributable(target);
    new := pgquorum_internal.table_definition(target, t.key);
    -- A rewrite sets these. The empty file must not hold freezing back.
    UPDATE pg_class SET relfrozenxid = '0', relminmxid = '0' WHERE oid = target AND relfrozenxid <> '0';
  ELSIF t.definition IS NOT NULL THEN
    PERFORM pgquorum_internal.refuse_undistributed_partition(target);
  END IF;
  DELETE FROM pgquorum_internal.shard_residency WHERE relid = target AND NOT EXISTS (SELECT FROM pg_class WHERE oid = target);
  PERFORM pgquorum_internal.check_residency_kept(target);
  IF new -> 'hash' <> t.definition -> 'hash' OR EXISTS (
       SELECT FROM jsonb_each(new -> 'columns') n JOIN jsonb_each(t.definition -> 'columns') o USING (key)
       WHERE (n.value ->> 'type' = 'bytea') <> (o.value ->> 'type' = 'bytea')) THEN
    RAISE feature_not_supported USING MESSAGE = 'this change of a column''s type needs a rewrite of the distributed table',
      HINT = 'Add USING coalesce(the column, NULL).';
  ELSIF new IS DISTINCT FROM t.definition OR t.id IS NULL THEN  -- an old snapshot lacks the row, and is refused
    PERFORM pgquorum_internal.prepare_indexes(t, new) WHERE new IS NOT NULL;
    PERFORM pgquorum_internal.define_chunks(target, new);
  END IF;
END
$$;

-- A rewrite fills new chunks under the name of its transient table. Their indexes follow with sync_chunks().
CREATE FUNCTION pgquorum_internal.begin_rewrite(transient oid) RETURNS void
LANGUAGE sql SET search_path = pg_catalog, pg_temp AS $$
  SELECT pgquorum_internal.begin_chunk_change();
  SELECT pgquorum_internal.check_distributable(relrewrite), pgquorum_internal.check_residency_kept(relrewrite)
  FROM pg_class WHERE oid = transient;
  INSERT INTO pgquorum_internal.shard_table
  SELECT transient, nextval('pgquorum_internal.shard_table_id'), key, chunks
  FROM pgquorum_internal.shard_table JOIN pg_class ON relrewrite = relid WHERE oid = transient;
  SELECT pgquorum_internal.define_chunks(relid, pgquorum_internal.table_definition(relid, key))
  FROM pgquorum_internal.shard_table WHERE relid = transient;
$$;

-- Whether this transaction has created it.
CREATE FUNCTION pgquorum_internal.is_new_table(target oid) RETURNS boolean STRICT
LANGUAGE c AS 'MODULE_PATHNAME', 'pgquorum_is_new_table';
REVOKE ALL ON FUNCTION pgquorum_internal.is_new_table FROM PUBLIC;

-- The comment tells a group that an older snapshot misses no row in the chunk (shard/ownership.cpp).
CREATE FUNCTION pgquorum_internal.finish_rewrite(transient oid) RETURNS void
LANGUAGE sql SET search_path = pg_catalog, pg_temp AS $$
  SELECT pgquorum_internal.at_group(group_id, string_agg(format(
    'COMMENT ON TABLE %s.%s IS %L', pgquorum_internal.shard_schema(chunk), pgquorum_internal.chunk_name(t), 'as old as its table'), ';'))
  FROM pgquorum_internal.shard_table t, pgquorum_internal.placements(t) p, unnest(p.chunks) chunk
  WHERE relid = transient AND (SELECT pgquorum_internal.is_new_table(relrewrite) FROM pg_class WHERE oid = transient) GROUP BY group_id;
  SELECT pgquorum_internal.define_chunks(relrewrite, NULL) FROM pg_class WHERE oid = transient;
  UPDATE pgquorum_internal.shard_table SET relid = relrewrite FROM pg_class WHERE oid = transient AND relid = transient;
$$;

-- The table's chunks at each group, as a list for SQL.
CREATE FUNCTION pgquorum_internal.chunk_lists(target oid) RETURNS TABLE (group_id integer, names text)
LANGUAGE sql SET search_path = pg_catalog, pg_temp AS $$
  SELECT group_id, string_agg(pgquorum_internal.shard_schema(chunk) || '.' || pgquorum_internal.chunk_name(t), ',')
  FROM pgquorum_internal.shard_table t, pgquorum_internal.placements(t) p, unnest(p.chunks) chunk WHERE relid = target GROUP BY 1 ORDER BY 1
$$;

CREATE FUNCTION pgquorum_internal.truncate_chunks(target oid) RETURNS bigint
LANGUAGE sql SET search_path = pg_catalog, pg_temp AS $$
  SELECT pgquorum_internal.begin_chunk_change();
  SELECT count(pgquorum_internal.at_group(group_id, 'TRUNCATE ' || names)) FROM pgquorum_internal.chunk_lists(target);
$$;

-- Returns the size of the chunks without their indexes.
CREATE FUNCTION pgquorum_internal.analyze_chunks(target oid, at_groups boolean) RETURNS numeric
LANGUAGE sql SET search_path = pg_catalog, pg_temp AS $$
  SELECT pgquorum_internal.at_group(group_id, 'ANALYZE ' || names) FROM pgquorum_internal.chunk_lists(target) WHERE at_groups;
  SELECT coalesce(sum(pgquorum_internal.at_group(group_id, format(
    'SELECT sum(pg_relation_size(to_regclass(c))) FROM string_to_table(%L, '','') c', names), false)::numeric), 0)
  FROM pgquorum_internal.chunk_lists(target);
$$;

CREATE FUNCTION pgquorum_internal.refuse_change_of_stored_type(type oid) RETURNS void
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  used record;
BEGIN
  WITH RECURSIVE containers(id) AS (
    SELECT type UNION
    SELECT coalesce(c.reltype, d.objid)
    FROM containers JOIN pg_depend d ON refclassid = 'pg_type'::regclass AND refobjid = id
    LEFT JOIN pg_class c ON classid = 'pg_class'::regclass AND c.oid = objid WHERE classid = 'pg_type'::regclass OR c.oid IS NOT NULL)
  SELECT relid::regclass, attname INTO used FROM pgquorum_internal.shard_table JOIN pg_attribute a ON attrelid = relid
  WHERE atttypid IN (TABLE containers) AND CASE WHEN NOT attisdropped THEN pgquorum_internal.is_opaque(a) END;
  IF FOUND THEN
    RAISE feature_not_supported USING MESSAGE = format('cannot change type %s', type::regtype),
      DETAIL = format('The shard groups store it in column "%s" of table %s.', used.attname, used.relid),
      HINT = 'Change the column to text, and back afterwards.';
  END IF;
END
$$;

REVOKE ALL ON FUNCTION pgquorum_internal.is_opaque, pgquorum_internal.is_portable, pgquorum_internal.check_distributable,
  pgquorum_internal.table_definition, pgquorum_internal.begin_chunk_change, pgquorum_internal.define_at,
  pgquorum_internal.define_chunks, pgquorum_internal.sync_chunks, pgquorum_internal.begin_rewrite, pgquorum_internal.finish_rewrite,
  pgquorum_internal.chunk_lists, pgquorum_internal.truncate_chunks, pgquorum_internal.analyze_chunks,
  pgquorum_internal.refuse_change_of_stored_type FROM PUBLIC;
