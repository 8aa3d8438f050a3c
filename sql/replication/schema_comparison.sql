-- Multi-master: whether the sites have the same schema (docs/design/0033). They compare a hash, and the objects if that differs.
-- The result counts only if no site was in a schema change from before the first look until after the last.

-- Changes with every row of the catalogs that schema_objects() reads, and is much cheaper.
CREATE FUNCTION pgquorum_internal.catalog_version() RETURNS text
LANGUAGE sql STABLE SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET jit = off AS $$
  SELECT count(*)::text || ' ' || sum(hashtext(xmin::text))::text
  FROM (SELECT xmin FROM pg_class UNION ALL SELECT xmin FROM pg_attribute UNION ALL SELECT xmin FROM pg_depend
        UNION ALL SELECT xmin FROM pg_namespace UNION ALL SELECT xmin FROM pg_constraint UNION ALL SELECT xmin FROM pg_index
        UNION ALL SELECT xmin FROM pg_trigger UNION ALL SELECT xmin FROM pg_rewrite UNION ALL SELECT xmin FROM pg_policy
        UNION ALL SELECT xmin FROM pg_proc UNION ALL SELECT xmin FROM pg_type UNION ALL SELECT xmin FROM pg_enum
        UNION ALL SELECT xmin FROM pg_default_acl UNION ALL SELECT xmin FROM pg_extension UNION ALL SELECT xmin FROM pg_sequence
        UNION ALL SELECT xmin FROM pg_operator UNION ALL SELECT xmin FROM pg_collation UNION ALL SELECT xmin FROM pg_statistic_ext
        UNION ALL SELECT xmin FROM pg_opclass UNION ALL SELECT xmin FROM pg_opfamily UNION ALL SELECT xmin FROM pg_conversion
        UNION ALL SELECT xmin FROM pg_ts_config UNION ALL SELECT xmin FROM pg_ts_dict UNION ALL SELECT xmin FROM pg_authid
        UNION ALL SELECT xmin FROM pgquorum_internal.replicated_schema UNION ALL SELECT xmin FROM pgquorum_internal.replicated_table
        UNION ALL SELECT xmin FROM pgquorum_internal.comparison_obstacle) c  -- only a new result removes it
$$;

-- NULL while this site may differ for a moment. A change that another site has committed is in the history here, or holds a lock
-- on it, so the lock is read first. Concurrent index builds and the calls that add or remove tables reach one site after the other.
CREATE FUNCTION pgquorum_internal.schema_state() RETURNS jsonb
LANGUAGE plpgsql VOLATILE SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  PERFORM pg_stat_clear_snapshot();
  IF NOT EXISTS (SELECT FROM pgquorum_internal.replication_group)
     OR EXISTS (SELECT FROM pg_locks JOIN pg_database d ON d.oid = database AND datname = current_database()
                WHERE relation = 'pgquorum_internal.ddl_history'::regclass AND mode = 'RowExclusiveLock')
     OR EXISTS (SELECT FROM pg_stat_activity WHERE datname = current_database() AND pid <> pg_backend_pid() AND state <> 'idle'
                AND query ~* '\mindex\M.*\mconcurrently\M|\m(add|remove)_replicated_') THEN
    RETURN NULL;
  END IF;
  RETURN jsonb_build_object('history', (SELECT count(*) FROM pgquorum_internal.ddl_history),
                            'major', current_setting('server_version_num')::integer / 10000, 'superuser', pg_get_userbyid(10));
END
$$;

-- One hash or, `in_detail`, the objects as a JSON array. NULL: a schema change was in the way.
CREATE FUNCTION pgquorum_internal.schema_digest(superusers text[], with_source boolean, in_detail boolean) RETURNS text
LANGUAGE plpgsql VOLATILE SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET lock_timeout = '50ms' AS $$
DECLARE
  digest text;
BEGIN
  SELECT CASE WHEN in_detail THEN coalesce(json_agg(o) FILTER (WHERE in_detail), '[]')::text
              ELSE coalesce(sum(hashtextextended(name || hash COLLATE "C", 0)), 0)::text END
  INTO digest FROM pgquorum_internal.schema_objects(superusers, with_source) o;
  RAISE no_data_found;  -- releases the locks that printing definitions takes
EXCEPTION WHEN no_data_found OR lock_not_available OR undefined_table OR internal_error THEN  -- the last two: it was dropped meanwhile
  RETURN digest;
END
$$;

-- `details`: of schema_digest() at all_sites().
CREATE FUNCTION pgquorum_internal.schema_differences(details text[]) RETURNS jsonb
LANGUAGE sql STABLE SET search_path = pg_catalog, pg_temp SET jit = off AS $$
  WITH versions AS (
    SELECT name, min(table_name) AS table_name, array_agg(site ORDER BY site) AS sites
    FROM unnest(pgquorum_internal.all_sites(), details) s(site, objects), json_to_recordset(objects::json) o(name text, table_name text, hash text)
    GROUP BY name, hash),
  differing AS (
    SELECT name, min(table_name) AS table_name, string_agg(array_to_string(sites, ', '), ' versus ' ORDER BY sites) AS sites,
           count(*) = 1 AS is_missing
    FROM versions WHERE cardinality(sites) < cardinality(details) GROUP BY name)
  SELECT coalesce(jsonb_agg(jsonb_build_object('table_name', table_name, 'message',
           format(CASE WHEN is_missing THEN '%s is only at site %s' ELSE '%s differs: site %s' END, name, sites))), '[]')
  FROM (SELECT * FROM differing d  -- a missing table stands for its parts
        WHERE name !~ '^table (column|constraint) |^(index|trigger|rule|policy) '
           OR table_name NOT IN (SELECT table_name FROM differing WHERE is_missing AND name ~ '^table (?!column |constraint )')
        ORDER BY name LIMIT 100) d
$$;

CREATE FUNCTION pgquorum_internal.note_schema_comparison(versions text[], result jsonb) RETURNS void
LANGUAGE plpgsql VOLATILE SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET lock_timeout = '1s' AS $$
BEGIN
  INSERT INTO pgquorum_internal.schema_comparison (catalog_versions, differences) VALUES (versions, result)
  ON CONFLICT (only_one) DO UPDATE SET catalog_versions = versions, differences = result;
  DELETE FROM pgquorum_internal.comparison_obstacle;
EXCEPTION WHEN lock_not_available THEN
  RETURN;  -- another comparison is leaving its result
END
$$;

CREATE FUNCTION pgquorum_internal.note_comparison_obstacle(obstacle text) RETURNS void
LANGUAGE plpgsql VOLATILE SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET lock_timeout = '1s' AS $$
BEGIN
  INSERT INTO pgquorum_internal.comparison_obstacle (reason) VALUES (obstacle) ON CONFLICT (only_one) DO UPDATE SET reason = obstacle;
EXCEPTION WHEN lock_not_available THEN
  RETURN;
END
$$;

-- Tells the sites that can be told why there is no result.
CREATE FUNCTION pgquorum_internal.report_comparison_obstacle(obstacle text) RETURNS void
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  site text;
BEGIN
  FOR site IN SELECT conninfo FROM pgquorum_internal.replication_site LOOP
    BEGIN
      PERFORM pgquorum_internal.ask_site(site, format('SELECT pgquorum_internal.note_comparison_obstacle(%L)', obstacle));
    EXCEPTION WHEN OTHERS THEN
      NULL;  -- that site may be the obstacle
    END;
  END LOOP;
  PERFORM pgquorum_internal.note_comparison_obstacle(obstacle);
END
$$;

-- Leaves the result at every site, or returns why there is none.
CREATE FUNCTION pgquorum_internal.try_compare_schemas(if_changed boolean) RETURNS text
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  states jsonb[];
  versions text[];
  digest text;
  answers text[];
  result jsonb := '[]';
BEGIN
  IF NOT pgquorum_internal.all_sites_are_current() THEN
    RETURN 'a site has an older release; run ALTER EXTENSION pgquorum UPDATE at every site';
  END IF;
  states := pgquorum_internal.ask_all_sites('SELECT pgquorum_internal.schema_state()');
  versions := pgquorum_internal.ask_all_sites('SELECT pgquorum_internal.catalog_version()');
  IF array_position(states, NULL) > 0 THEN
    RETURN format('a schema change, a concurrent index build, or a call that adds or removes tables is running at site %s',
                  (pgquorum_internal.all_sites())[array_position(states, NULL)]);
  ELSIF if_changed AND versions = (SELECT catalog_versions FROM pgquorum_internal.schema_comparison) THEN
    RETURN NULL;
  END IF;
  SELECT format('SELECT pgquorum_internal.schema_digest(%L, %L, ', array_agg(s ->> 'superuser'), count(DISTINCT s ->> 'major') = 1)
  INTO digest FROM unnest(states) s;
  answers := pgquorum_internal.ask_all_sites(digest || 'false)');
  IF array_position(answers, NULL) IS NULL AND NOT pgquorum_internal.all_equal(answers) THEN
    answers := pgquorum_internal.ask_all_sites(digest || 'true)');
    result := pgquorum_internal.schema_differences(answers);
  END IF;
  IF array_position(answers, NULL) > 0 THEN
    RETURN format('a table is locked against readers at site %s', (pgquorum_internal.all_sites())[array_position(answers, NULL)]);
  ELSIF states <> pgquorum_internal.ask_all_sites('SELECT pgquorum_internal.schema_state()')::jsonb[] THEN
    RETURN 'the schema was changed during the comparison';
  END IF;
  PERFORM pgquorum_internal.ask_all_sites(format('SELECT pgquorum_internal.note_schema_comparison(%L, %L)', versions, result));
  RETURN NULL;
END
$$;

-- For system.replication_alerts. Returns whether there was a result. `if_changed`: the last one stands if no catalog has changed.
CREATE FUNCTION pgquorum_internal.compare_schemas(if_changed boolean) RETURNS boolean
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  obstacle text;
BEGIN
  IF pgquorum_internal.has_branches() THEN
    RETURN false;  -- this transaction changes the schema
  END IF;
  obstacle := pgquorum_internal.try_compare_schemas(if_changed);
  PERFORM pgquorum_internal.report_comparison_obstacle(obstacle) WHERE obstacle IS NOT NULL;
  RETURN obstacle IS NULL;
END
$$;

REVOKE ALL ON FUNCTION pgquorum_internal.note_comparison_obstacle(text), pgquorum_internal.report_comparison_obstacle(text),
  pgquorum_internal.try_compare_schemas(boolean), pgquorum_internal.catalog_version(), pgquorum_internal.schema_state(),
  pgquorum_internal.schema_digest(text[], boolean, boolean), pgquorum_internal.schema_differences(text[]),
  pgquorum_internal.note_schema_comparison(text[], jsonb), pgquorum_internal.compare_schemas(boolean) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION pgquorum_internal.catalog_version(), pgquorum_internal.schema_state(), pgquorum_internal.note_comparison_obstacle(text),
  pgquorum_internal.schema_digest(text[], boolean, boolean), pgquorum_internal.note_schema_comparison(text[], jsonb) TO pgquorum_site;
