-- Multi-master: an unlogged table of a replicated schema has the same definition at every site, and each site's own rows.

-- Those tables, so that a schema change finds one that it has made logged.
CREATE TABLE pgquorum_internal.unlogged_table (relation oid PRIMARY KEY);

CREATE FUNCTION pgquorum_internal.is_shared_unlogged(target oid) RETURNS boolean
LANGUAGE plpgsql STABLE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  RETURN EXISTS (SELECT FROM pg_class WHERE oid = target AND relkind = 'r' AND relpersistence = 'u' AND NOT relispartition
                 AND pgquorum_internal.in_replicated_schema(relnamespace));
END
$$;

-- After SET UNLOGGED. Every site keeps the rows that it has.
CREATE FUNCTION pgquorum_internal.release_unlogged(target regclass) RETURNS void
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  PERFORM pgquorum_internal.require_no_dead_letters(target::text);
  IF EXISTS (SELECT FROM pgquorum_internal.displaced_row WHERE relation = target) THEN
    RAISE EXCEPTION 'table "%" cannot become unlogged while it has displaced rows', target USING ERRCODE = '55000',
      HINT = 'system.displaced_rows lists them. Remove what they conflict with, or insert and delete a row with the same key.';
  END IF;
  PERFORM pgquorum_internal.forget_relation(target), pgquorum_internal.drop_guard(target);
  INSERT INTO pgquorum_internal.unlogged_table VALUES (target) ON CONFLICT DO NOTHING;
END
$$;

-- After a statement, at each site: the tables that are to be replicated now. Returns each of them once.
CREATE FUNCTION pgquorum_internal.tables_made_logged() RETURNS oid[]
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  logged oid[];
BEGIN
  IF NOT EXISTS (SELECT FROM pgquorum_internal.unlogged_table) THEN
    RETURN '{}';
  END IF;
  WITH gone AS (DELETE FROM pgquorum_internal.unlogged_table
                WHERE (SELECT relpersistence FROM pg_class WHERE oid = relation) IS DISTINCT FROM 'u' RETURNING relation)
  SELECT coalesce(array_agg(relation ORDER BY relation), '{}') INTO logged FROM gone
  WHERE pgquorum_internal.in_replicated_schema((SELECT relnamespace FROM pg_class WHERE oid = relation AND relkind = 'r' AND NOT relispartition));
  RETURN logged;
END
$$;

-- At the issuing site, for a table that has become replicated with different rows at the sites. After SET LOGGED, those that have
-- none get this site's. False: the statement was another.
CREATE FUNCTION pgquorum_internal.send_rows_made_logged(target regclass) RETURNS boolean
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  IF NOT pgquorum_internal.has_new_files(target) THEN
    RETURN false;
  ELSIF NOT pgquorum_internal.run_in_branches(format('SELECT pgquorum_internal.table_digest(%L)', target))
            <@ ARRAY['0', pgquorum_internal.table_digest(target::text)] THEN
    RAISE EXCEPTION 'table "%" would become replicated, but has different rows at the sites', target USING ERRCODE = '55000',
      HINT = 'Empty it at all sites but one, and run the statement there.';
  END IF;
  INSERT INTO pgquorum_internal.ddl_table (relation) VALUES (target) ON CONFLICT DO NOTHING;
  PERFORM pgquorum_internal.send_table(target, false);
  PERFORM pgquorum_internal.run_in_branches(format('SELECT pgquorum_internal.advance_sequences(%L)',
                                                   jsonb_build_object(pgquorum_internal.sequence_key(s.sequence), h + 1)))
  FROM pgquorum_internal.sequences_of(target) s, pgquorum_internal.highest_value(target, s.column_name) h WHERE h IS NOT NULL;
  RETURN true;
END
$$;

REVOKE ALL ON FUNCTION pgquorum_internal.is_shared_unlogged(oid), pgquorum_internal.release_unlogged(regclass),
  pgquorum_internal.tables_made_logged(), pgquorum_internal.send_rows_made_logged(regclass) FROM PUBLIC;
