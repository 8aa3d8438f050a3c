-- Distributed tables: compares the copy of a chunk with its source.

-- By table, [count, hash] of a chunk's rows as they were before the changes in the group's log; without `with_rows`, of
-- what undoes those changes. The hash is a sum over the rows' text, whose form the connection pins. One statement reads rows
-- and log, and so in one snapshot. It is sent as text because the group may have the SQL objects of an older release.
CREATE FUNCTION pgquorum_internal.chunk_digests(group_id integer, chunk integer, with_rows boolean) RETURNS jsonb
LANGUAGE sql SET search_path = pg_catalog, pg_temp AS $$
  SELECT jsonb_object_agg(relid, pgquorum_internal.at_group(group_id, format($query$
    SELECT jsonb_build_array(coalesce(sum(weight), 0), coalesce(sum(weight * ('x' || left(md5(content), 15))::bit(60)::bigint), 0))
    FROM (SELECT 1, %3$s FROM %1$s c WHERE %2$L
          UNION ALL SELECT CASE WHEN inserted THEN -1 ELSE 1 END, content
          FROM pgquorum_internal.shard_change WHERE chunk_table = %1$L::regclass) rows (weight, content)$query$,
    format('%I.%I', pgquorum_internal.shard_schema(chunk), pgquorum_internal.chunk_name(t)), with_rows,
    CASE WHEN exact IS NULL THEN '(c.*)::text' ELSE 'pgquorum_internal.exact_text(c.*)' END))::jsonb)
  FROM pgquorum_internal.at_group(group_id, 'SELECT to_regproc(''pgquorum_internal.exact_text'')') exact,
       pgquorum_internal.shard_table t WHERE CASE chunk WHEN -1 THEN key = 0 ELSE chunk < chunks END
$$;

-- Raises unless two results of chunk_digests() are equal.
CREATE FUNCTION pgquorum_internal.check_digests(source jsonb, copy jsonb, with_rows boolean) RETURNS void
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  differing record;
BEGIN
  SELECT key::oid::regclass AS relation, s.value -> 0 AS source_rows, c.value -> 0 AS copied_rows INTO differing
  FROM jsonb_each(source) s FULL JOIN jsonb_each(copy) c USING (key) WHERE s.value IS DISTINCT FROM c.value ORDER BY 1;
  IF FOUND THEN
    RAISE data_corrupted USING MESSAGE = format('the copy of table %s differs from its source: %s', differing.relation,
      CASE WHEN NOT with_rows THEN 'the last changes did not arrive intact'
           WHEN differing.copied_rows = differing.source_rows THEN 'its rows have other values'
           ELSE format('it has %s rows instead of %s', differing.copied_rows, differing.source_rows) END),
      DETAIL = 'The source is unchanged.', HINT = 'Run ALTER EXTENSION pgquorum UPDATE at the shard groups, and try again.';
  END IF;
END
$$;

-- Raises unless the target has the source's rows, except for the changes that the source has yet to export. Writers go on.
CREATE FUNCTION pgquorum_internal.check_copy(chunk integer, source integer, target integer) RETURNS void
LANGUAGE sql SET search_path = pg_catalog, pg_temp AS $$
  SELECT pgquorum_internal.check_digests(pgquorum_internal.chunk_digests(source, chunk, true),
                                         pgquorum_internal.chunk_digests(target, chunk, true), true)
$$;

REVOKE ALL ON FUNCTION pgquorum_internal.chunk_digests, pgquorum_internal.check_digests, pgquorum_internal.check_copy FROM PUBLIC;
