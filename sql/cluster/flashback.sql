-- Queries of the past, on a restored copy that this node's worker starts.

DO $$
BEGIN
  IF NOT EXISTS (SELECT FROM pg_catalog.pg_roles WHERE rolname = 'pgquorum_backup') THEN
    CREATE ROLE pgquorum_backup NOLOGIN IN ROLE pgquorum_monitor;
  END IF;
END
$$;

CREATE FUNCTION pgquorum_internal.flashback_servers(
  OUT target text, OUT state text, OUT phase text, OUT percent integer, OUT opened_by text, OUT last_used timestamptz,
  OUT socket_directory text, OUT error text, OUT error_code text, OUT recovered_to text)
RETURNS SETOF record LANGUAGE c VOLATILE STRICT PARALLEL RESTRICTED AS 'MODULE_PATHNAME', 'pgquorum_view';
COMMENT ON FUNCTION pgquorum_internal.flashback_servers() IS 'the flashback servers of this node';
CREATE VIEW system.flashback_servers AS
SELECT target, state, phase, percent, opened_by, last_used, socket_directory, error, error_code, recovered_to
FROM pgquorum_internal.flashback_servers();
COMMENT ON VIEW system.flashback_servers IS 'the restored copies on this node; each ends after an hour without a query';
COMMENT ON COLUMN system.flashback_servers.state IS 'starting, ready, failed or closing';
COMMENT ON COLUMN system.flashback_servers.socket_directory IS 'where the server''s account reaches it, on port 5432';

CREATE FUNCTION pgquorum_internal.flashback_start(target text)
RETURNS void LANGUAGE c VOLATILE PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgquorum_command';
COMMENT ON FUNCTION pgquorum_internal.flashback_start(text) IS 'starts a flashback server, or marks it as used';

CREATE FUNCTION pgquorum_internal.flashback_stop(target text, timeout interval)
RETURNS void LANGUAGE c VOLATILE PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgquorum_command';
COMMENT ON FUNCTION pgquorum_internal.flashback_stop(text, interval) IS 'ends a flashback server; NULL: all';

CREATE FUNCTION pgquorum_internal.flashback_fetch(socket_directory text, query text)
RETURNS SETOF text LANGUAGE c VOLATILE STRICT PARALLEL UNSAFE AS '$libdir/pgquorum_flashback', 'pgquorum_flashback_fetch';
COMMENT ON FUNCTION pgquorum_internal.flashback_fetch(text, text) IS 'the one column of a query on a flashback server';

CREATE FUNCTION pgquorum_internal.flashback_periods(OUT opened text, OUT unchanged_until timestamptz)
RETURNS SETOF record LANGUAGE c VOLATILE STRICT PARALLEL RESTRICTED AS 'MODULE_PATHNAME', 'pgquorum_view';
COMMENT ON FUNCTION pgquorum_internal.flashback_periods() IS 'for each ready copy whose target is a time: when the next transaction ended';
REVOKE ALL ON FUNCTION pgquorum_internal.flashback_periods() FROM PUBLIC;

-- A time and "latest" mean something else in another session or a moment later. An open copy serves all times that have its rows.
CREATE FUNCTION pgquorum_internal.fixed_target(target text)
RETURNS text LANGUAGE sql VOLATILE STRICT PARALLEL UNSAFE SET search_path = pg_catalog, pg_temp AS $$
  SELECT CASE
    WHEN target ILIKE 'time:%' THEN coalesce(
      (SELECT max(opened COLLATE "C") FROM pgquorum_internal.flashback_periods()
       WHERE substr(target, 6)::timestamptz <@ tstzrange(substr(opened, 6)::timestamptz, unchanged_until)),
      'time:' || to_char(substr(target, 6)::timestamptz AT TIME ZONE 'UTC', 'YYYY-MM-DD HH24:MI:SS.US"+00"'))
    WHEN lower(target) <> 'latest' THEN target
    WHEN pg_is_in_recovery() THEN 'lsn:' || (SELECT archived_lsn::text FROM system.backup_status)
    ELSE 'lsn:' || pg_current_wal_insert_lsn()::text
  END
$$;
COMMENT ON FUNCTION pgquorum_internal.fixed_target(text) IS 'a recovery target in a form that always means the same';

CREATE FUNCTION pgquorum_internal.archive_up_to_now()
RETURNS void LANGUAGE plpgsql VOLATILE PARALLEL UNSAFE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  switched pg_lsn;
  backups system.backup_status;
BEGIN
  -- Recovery to a time needs a transaction that ends later. One that is rolled back will do.
  BEGIN
    PERFORM pg_logical_emit_message(true, 'pgquorum flashback', '');
    RAISE SQLSTATE 'P0004';
  EXCEPTION WHEN SQLSTATE 'P0004' THEN
    switched := pg_switch_wal();
  END;
  -- With a failing archive, what it has may still reach the target.
  LOOP
    SELECT * INTO backups FROM system.backup_status;
    EXIT WHEN NOT FOUND OR backups.archived_lsn >= switched OR EXISTS (SELECT FROM system.wal_archive WHERE status <> 'archiving');
    PERFORM pg_sleep(0.05);
  END LOOP;
END
$$;
COMMENT ON FUNCTION pgquorum_internal.archive_up_to_now() IS 'on the primary: ends the WAL segment and waits until it is archived';

CREATE FUNCTION system.flashback_open(target text)
RETURNS text LANGUAGE plpgsql VOLATILE PARALLEL UNSAFE SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  fixed text;
  server system.flashback_servers;
BEGIN
  PERFORM pgquorum_internal.fusion_cut();
  fixed := coalesce(pgquorum_internal.fixed_target(target), target, '');
  IF NOT pg_is_in_recovery() AND EXISTS (SELECT FROM system.backup_status)
     AND NOT EXISTS (SELECT FROM system.flashback_servers s WHERE s.target = fixed AND s.state IN ('starting', 'ready')) THEN
    PERFORM pgquorum_internal.archive_up_to_now();
  END IF;
  PERFORM pgquorum_internal.flashback_start(fixed);
  LOOP
    SELECT * INTO server FROM system.flashback_servers s WHERE s.target = fixed AND s.state <> 'closing';
    IF NOT FOUND THEN
      RAISE EXCEPTION 'the flashback server was closed' USING ERRCODE = 'object_not_in_prerequisite_state';
    ELSIF server.state = 'failed' THEN
      RAISE EXCEPTION 'could not open a flashback server'
        USING ERRCODE = coalesce(server.error_code, '58000'), DETAIL = server.error;
    END IF;
    EXIT WHEN server.state = 'ready';
    PERFORM pg_sleep(0.1);
  END LOOP;
  IF current_setting('pgquorum.fusion_storage') <> '' THEN
    RAISE NOTICE 'the flashback shows %', server.recovered_to;
  END IF;
  RETURN fixed;
END
$$;
COMMENT ON FUNCTION system.flashback_open(text) IS
  'restores a copy as of the target, unless this node has one; returns the target as system.flashback_servers names it';

CREATE FUNCTION system.flashback_close(target text DEFAULT NULL)
RETURNS void LANGUAGE sql VOLATILE PARALLEL UNSAFE SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS $$ SELECT pgquorum_internal.flashback_stop(pgquorum_internal.fixed_target(target), '10 minutes') $$;
COMMENT ON FUNCTION system.flashback_close(text) IS 'removes this node''s copy for the target; NULL: all';

CREATE FUNCTION system.flashback_sql(query text, target text)
RETURNS SETOF text LANGUAGE plpgsql VOLATILE PARALLEL UNSAFE SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  fixed CONSTANT text := system.flashback_open(target);
  directory text;
BEGIN
  SELECT s.socket_directory INTO STRICT directory FROM system.flashback_servers s WHERE s.target = fixed AND s.state = 'ready';
  RETURN QUERY SELECT pgquorum_internal.flashback_fetch(directory, query);
END
$$;
COMMENT ON FUNCTION system.flashback_sql(text, text) IS 'runs a query with one column in this database as it was at the target';

-- With the caller's rights. The copy has the database's search_path, so all that is sent there is qualified.
CREATE FUNCTION pgquorum_internal.flashback_statement(row_type regtype, target text, relation text)
RETURNS text LANGUAGE plpgsql VOLATILE PARALLEL UNSAFE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  type_relation CONSTANT regclass := (SELECT nullif(typrelid, 0) FROM pg_type WHERE oid = row_type);
  source text := coalesce(relation, type_relation::text);
  fixed text;
  old_columns text[];
BEGIN
  IF type_relation IS NULL THEN
    RAISE EXCEPTION 'the first argument is not a row' USING ERRCODE = 'datatype_mismatch', HINT = 'Write NULL::your_table.';
  END IF;
  fixed := system.flashback_open(target);
  source := system.flashback_sql(format('SELECT %L::pg_catalog.regclass', source), fixed);
  old_columns := ARRAY(SELECT system.flashback_sql(
    format('SELECT attname FROM pg_catalog.pg_attribute WHERE attrelid OPERATOR(pg_catalog.=) %L::pg_catalog.regclass '
           'AND attnum OPERATOR(pg_catalog.>) 0', source), fixed));
  RETURN format('SELECT system.flashback_sql(%L, %L)',
        format('SELECT ROW(%s) FROM %s t',
               (SELECT string_agg(CASE WHEN attname = ANY (old_columns) THEN format('t.%I', attname) ELSE 'NULL::pg_catalog.text' END, ', ' ORDER BY attnum)
                FROM pg_attribute WHERE attrelid = type_relation AND attnum > 0 AND NOT attisdropped), source),
        fixed);
END
$$;
REVOKE ALL ON FUNCTION pgquorum_internal.flashback_statement(regtype, text, text) FROM PUBLIC;

CREATE FUNCTION system.flashback_query(row_type anyelement, target text, relation text DEFAULT NULL)
RETURNS SETOF anyelement LANGUAGE c VOLATILE PARALLEL UNSAFE SET search_path = pg_catalog, pg_temp
AS '$libdir/pgquorum_flashback', 'pgquorum_flashback_query';
COMMENT ON FUNCTION system.flashback_query(anyelement, text, text) IS
  'the rows that a table had at the target; relation names it if the row type has another name';

CREATE FUNCTION system.flashback_query(row_type anyelement, target timestamptz, relation text DEFAULT NULL)
RETURNS SETOF anyelement LANGUAGE sql VOLATILE PARALLEL UNSAFE SET search_path = pg_catalog, pg_temp SET datestyle = ISO
AS $$ SELECT * FROM system.flashback_query(row_type, 'time:' || target, relation) $$;
COMMENT ON FUNCTION system.flashback_query(anyelement, timestamptz, text) IS 'the rows that a table had at a time';

REVOKE ALL ON FUNCTION pgquorum_internal.flashback_servers(), pgquorum_internal.flashback_start(text),
  pgquorum_internal.flashback_stop(text, interval), pgquorum_internal.flashback_fetch(text, text),
  pgquorum_internal.fixed_target(text), pgquorum_internal.archive_up_to_now(), system.flashback_open(text),
  system.flashback_close(text), system.flashback_sql(text, text), system.flashback_query(anyelement, text, text),
  system.flashback_query(anyelement, timestamptz, text) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION system.flashback_open(text), system.flashback_close(text), system.flashback_sql(text, text),
  system.flashback_query(anyelement, text, text), system.flashback_query(anyelement, timestamptz, text) TO pgquorum_backup;
GRANT EXECUTE ON FUNCTION pgquorum_internal.flashback_servers() TO pgquorum_monitor;
REVOKE ALL ON system.flashback_servers FROM PUBLIC;
GRANT SELECT ON system.flashback_servers TO pgquorum_monitor;
