-- Point-in-time recovery of one tablespace, from a flashback copy.

-- With the caller's rights, because the tables' input functions and checks run here.
CREATE FUNCTION system.recover_tablespace(tablespace name, target text, dry_run boolean DEFAULT false)
RETURNS TABLE (table_name regclass, rows_before bigint, rows_after bigint)
LANGUAGE plpgsql VOLATILE PARALLEL UNSAFE SET search_path = pg_catalog, pg_temp SET row_security = off AS $$
DECLARE
  -- Its tables and their columns; runs here and on the copy, which has the database's search_path. %2$s is "=".
  inventory CONSTANT text := format($q$
    SELECT pg_catalog.jsonb_object_agg(pg_catalog.format('%%I.%%I', nspname, relname), ARRAY(
      SELECT (attname, (pg_catalog.pg_identify_object('pg_catalog.pg_type'::pg_catalog.regclass, atttypid, 0)).identity,
              atttypmod)::pg_catalog.text
      FROM pg_catalog.pg_attribute WHERE attrelid %2$s c.oid AND attnum OPERATOR(pg_catalog.>) 0 AND NOT attisdropped ORDER BY attnum))
    FROM pg_catalog.pg_class c JOIN pg_catalog.pg_namespace n ON n.oid %2$s relnamespace
    JOIN pg_catalog.pg_database d ON datname %2$s pg_catalog.current_database()
    JOIN pg_catalog.pg_tablespace s ON s.oid %2$s CASE WHEN reltablespace %2$s 0 THEN dattablespace ELSE reltablespace END
    WHERE spcname %2$s %1$L AND relkind %2$s 'r' AND relpersistence %2$s 'p' AND c.oid OPERATOR(pg_catalog.>=) 16384
      AND NOT EXISTS (SELECT FROM pg_catalog.pg_depend WHERE classid %2$s c.tableoid AND objid %2$s c.oid AND deptype %2$s 'e')$q$,
    tablespace, 'OPERATOR(pg_catalog.=)');
  fixed text;
  past jsonb;
  present jsonb;
  tables regclass[];
  listed text;
  problem text;
  disabling text;
  enabling text;
BEGIN
  IF NOT EXISTS (SELECT FROM pg_tablespace WHERE spcname = tablespace) THEN
    RAISE undefined_object USING MESSAGE = format('tablespace "%s" does not exist', tablespace);
  ELSIF dry_run IS NULL OR current_setting('transaction_isolation') NOT LIKE 'read %' THEN
    RAISE invalid_parameter_value USING MESSAGE = 'a tablespace is recovered at READ COMMITTED, with dry_run true or false';
  END IF;
  fixed := system.flashback_open(target);
  past := system.flashback_sql(inventory, fixed);
  IF past IS NULL THEN
    RAISE no_data_found USING MESSAGE = format('tablespace "%s" had no table of this database at the target', tablespace);
  END IF;
  tables := ARRAY(SELECT t FROM jsonb_object_keys(past) k, to_regclass(k) t WHERE t IS NOT NULL ORDER BY k);
  listed := 'ONLY ' || nullif(array_to_string(tables, ', ONLY '), '');
  EXECUTE coalesce('LOCK TABLE ' || listed || CASE WHEN dry_run THEN ' IN ACCESS SHARE MODE' ELSE '' END, '');
  EXECUTE inventory INTO present;

  problem := (SELECT string_agg(key, ', ') FROM jsonb_each(past) WHERE value IS DISTINCT FROM present -> key);
  IF problem IS NOT NULL THEN
    RAISE object_not_in_prerequisite_state USING MESSAGE = 'tables were dropped, moved or given other columns since the target',
      DETAIL = problem, HINT = 'Undo that first; pg_dump reads their definitions from the flashback copy.';
  END IF;
  problem := (SELECT string_agg(t::text, ', ') FROM unnest(tables) t
              WHERE EXISTS (SELECT FROM pg_rewrite WHERE ev_class = t AND ev_type = '3')
                 OR EXISTS (SELECT FROM pg_trigger JOIN pg_proc p ON p.oid = tgfoid
                            WHERE tgrelid = t AND pronamespace = 'pgquorum_internal'::regnamespace));
  IF problem IS NOT NULL THEN
    RAISE feature_not_supported USING MESSAGE = 'cannot recover multi-master tables, or tables with a rule on INSERT',
      DETAIL = problem, HINT = 'Get their rows with system.flashback_query().';
  END IF;
  problem := (SELECT string_agg(format('%I on %s', conname, conrelid::regclass), ', ') FROM pg_constraint
              WHERE confrelid = ANY (tables) AND conrelid <> ALL (tables));
  IF problem IS NOT NULL THEN
    RAISE dependent_objects_still_exist USING MESSAGE = 'foreign keys of other tables point into the tablespace',
      DETAIL = problem, HINT = 'Drop them, and add them again in the same transaction.';
  END IF;
  FOR problem IN SELECT key FROM jsonb_each(present) WHERE NOT past ? key LOOP
    RAISE WARNING 'table % was not in the tablespace at the target, and keeps its rows', problem;
  END LOOP;

  FOREACH table_name IN ARRAY tables LOOP
    EXECUTE format('SELECT count(*) FROM ONLY %s', table_name) INTO rows_before;
    rows_after := system.flashback_sql(format('SELECT pg_catalog.count(*) FROM ONLY %s', table_name), fixed);
    RETURN NEXT;
  END LOOP;
  IF dry_run THEN
    RETURN;
  END IF;

  SELECT string_agg(format('ALTER TABLE ONLY %s DISABLE TRIGGER %I', tgrelid::regclass, tgname), ';'),
         string_agg(format('ALTER TABLE ONLY %s ENABLE %s TRIGGER %I', tgrelid::regclass,
                           CASE tgenabled WHEN 'A' THEN 'ALWAYS' WHEN 'R' THEN 'REPLICA' END, tgname), ';')
  INTO disabling, enabling FROM pg_trigger WHERE tgrelid = ANY (tables) AND NOT tgisinternal AND tgenabled <> 'D';
  RAISE NOTICE 'replacing the rows of % tables', cardinality(tables);
  SET CONSTRAINTS ALL IMMEDIATE;  -- a table with pending checks cannot be altered
  EXECUTE concat(disabling, '; TRUNCATE ', listed);
  -- One statement, so that foreign keys are checked when all tables are filled.
  EXECUTE (
    SELECT 'WITH ' || string_agg(format(
      't%s AS (INSERT INTO %s %s OVERRIDING SYSTEM VALUE SELECT %s FROM '
      '(SELECT (r).* FROM (SELECT line::%2$s AS r FROM system.flashback_sql(%5$L, $1) line OFFSET 0) typed) spread)',
      t::oid, t, '(' || columns || ')', columns, format('SELECT ROW(t.*) FROM ONLY %s t', t)), ', ') || ' SELECT'
    FROM unnest(tables) t, LATERAL (SELECT string_agg(quote_ident(attname), ', ') AS columns FROM pg_attribute
                                    WHERE attrelid = t AND attnum > 0 AND NOT attisdropped AND attgenerated = '') a) USING fixed;
  EXECUTE concat(enabling, '; ANALYZE ', array_to_string(tables, ', '));
END
$$;
COMMENT ON FUNCTION system.recover_tablespace(name, text, boolean) IS
  'gives this database''s tables in the tablespace the rows that they had at the target; locks them meanwhile';
REVOKE ALL ON FUNCTION system.recover_tablespace(name, text, boolean) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION system.recover_tablespace(name, text, boolean) TO pgquorum_backup;
