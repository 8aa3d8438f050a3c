-- Multi-master: what failed concurrent builds have left (extension/replication/invalid_index.h).

-- By name, as REINDEX CONCURRENTLY changes the OID. NULL: there are none. One that is being built is left to its own statement.
CREATE FUNCTION pgquorum_internal.invalid_indexes() RETURNS text[]
LANGUAGE plpgsql STABLE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  RETURN (SELECT array_agg(indexrelid::regclass::text) FROM pg_index
          WHERE NOT indisvalid AND NOT EXISTS (SELECT FROM pg_stat_progress_create_index WHERE relid = indrelid));
END
$$;

-- Before REINDEX of an index or table, of a schema or, with neither, of the database.
CREATE FUNCTION pgquorum_internal.check_reindex(named oid, schema oid) RETURNS void
LANGUAGE plpgsql STABLE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  invalid regclass := (
    SELECT min(c.oid) FROM pg_index JOIN pg_class c ON c.oid = indexrelid
    WHERE indisunique AND NOT indisvalid AND relkind = 'i' AND relnamespace = coalesce(schema, relnamespace)
      AND (named IS NULL OR named IN (c.oid, indrelid)
           OR named IN (SELECT pg_partition_ancestors(c.oid) UNION ALL SELECT pg_partition_ancestors(indrelid)))
      AND coalesce(pg_partition_root(indrelid), indrelid) IN (SELECT relation FROM pgquorum_internal.replicated_table));
BEGIN
  IF invalid IS NOT NULL THEN
    RAISE EXCEPTION 'cannot rebuild an invalid unique index of a replicated table' USING ERRCODE = '0A000',
      DETAIL = format('Index %s would be enforced at this site only.', invalid), HINT = 'Drop the index, and create it again.';
  END IF;
END
$$;

-- Those of them that are valid now are built at the other sites, which may lack them.
CREATE FUNCTION pgquorum_internal.share_rebuilt_indexes(names text[], search_path text) RETURNS void
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  i record;
BEGIN
  FOR i IN SELECT name, indexrelid, pg_get_userbyid(relowner) AS owner, t.relation
           FROM unnest(names) name JOIN pg_index ON indexrelid = to_regclass(name) JOIN pg_class c ON c.oid = indexrelid
                LEFT JOIN pgquorum_internal.replicated_table t ON t.relation = coalesce(pg_partition_root(indrelid), indrelid)
           WHERE indisvalid AND relkind = 'i' AND NOT relispartition AND pgquorum_internal.in_replicated_schema(relnamespace) LOOP
    PERFORM pgquorum_internal.end_schema_change(
      pgquorum_internal.begin_schema_change('REINDEX INDEX ' || i.name, i.owner, search_path, coalesce(i.relation, 0), 'object', '{}',
                                            array_remove(ARRAY[i.relation::oid], NULL), false, '{}', 0),
      format('DROP INDEX IF EXISTS %s; %s', i.name, pg_get_indexdef(i.indexrelid)));
  END LOOP;
END
$$;

REVOKE ALL ON FUNCTION pgquorum_internal.invalid_indexes(), pgquorum_internal.check_reindex(oid, oid),
  pgquorum_internal.share_rebuilt_indexes(text[], text) FROM PUBLIC;
