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

-- For a joining site: the statements that leave those of them which all sites have. A dump omits them.
CREATE FUNCTION pgquorum_internal.describe_invalid_indexes() RETURNS jsonb
LANGUAGE sql STABLE SET search_path = pg_catalog, pg_temp AS $$
  SELECT coalesce(jsonb_agg(jsonb_build_object('name', name, 'relation', indrelid::regclass, 'statement',
    regexp_replace(pg_get_indexdef(indexrelid), '^CREATE (UNIQUE )?INDEX', '/* failed build */ \& CONCURRENTLY'))), '[]')
  FROM unnest(pgquorum_internal.invalid_indexes()) name JOIN pg_index ON indexrelid = to_regclass(name) JOIN pg_class c ON c.oid = indexrelid
  WHERE relkind = 'i' AND (pgquorum_internal.in_replicated_schema(relnamespace)
                           OR indisunique AND indrelid IN (SELECT relation FROM pgquorum_internal.replicated_table))
$$;

-- At that site. Nothing needs such an index but the statement that drops it, so a failure does not hold up the join.
CREATE FUNCTION pgquorum_internal.take_invalid_indexes(described jsonb) RETURNS void
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp SET pgquorum.replicate_ddl = off SET session_replication_role = replica AS $$
DECLARE
  i record;
BEGIN
  FOR i IN SELECT name, statement, pg_get_userbyid(relowner) AS owner
           FROM jsonb_to_recordset(described) d(name text, relation text, statement text) JOIN pg_class c ON c.oid = to_regclass(relation)
           WHERE to_regclass(name) IS NULL LOOP
    BEGIN
      PERFORM pgquorum_internal.run_dumped(i.owner, i.statement);
    EXCEPTION WHEN OTHERS THEN
      RAISE WARNING 'could not copy invalid index %', i.name USING ERRCODE = SQLSTATE, DETAIL = SQLERRM,
        HINT = 'Drop it at another site with DROP INDEX IF EXISTS.';
    END;
  END LOOP;
END
$$;

REVOKE ALL ON FUNCTION pgquorum_internal.describe_invalid_indexes(), pgquorum_internal.take_invalid_indexes(jsonb) FROM PUBLIC;
REVOKE ALL ON FUNCTION pgquorum_internal.invalid_indexes(), pgquorum_internal.check_reindex(oid, oid),
  pgquorum_internal.share_rebuilt_indexes(text[], text) FROM PUBLIC;
