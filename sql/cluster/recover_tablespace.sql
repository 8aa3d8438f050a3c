-- Point-in-time recovery of one tablespace, from a flashback copy.

-- It is in this schema because callers of recover_tablespace() cannot name the internal one. It gives them no right that they lack.
CREATE FUNCTION system.execute_as_owner(relation regclass, statement text, sources text[] DEFAULT '{}') RETURNS text
LANGUAGE c VOLATILE STRICT PARALLEL UNSAFE SET search_path = pg_catalog, pg_temp
AS '$libdir/pgquorum_flashback', 'pgquorum_execute_as_owner';
COMMENT ON FUNCTION system.execute_as_owner(regclass, text, text[]) IS
  'for recover_tablespace() and choose_row_version(): the first value of a statement that runs as the table''s owner, whose privileges the caller must have; '
  'it can read the texts of the caller''s queries in sources as source_1, source_2 and so on';
REVOKE ALL ON FUNCTION system.execute_as_owner(regclass, text, text[]) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION system.execute_as_owner(regclass, text, text[]) TO pgquorum_backup;

-- With the caller's rights. Even planning a query of a table can run its owner's code, so the owner runs those.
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
  unfilled regclass[];
  batch regclass[];
  batches text[] := '{}';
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
  -- Foreign keys are checked at the end of a statement, which has one owner. So a table waits for another owner's that it needs.
  unfilled := tables;
  WHILE unfilled <> '{}' LOOP
    WITH RECURSIVE refers AS (
      SELECT conrelid, confrelid, t.relowner <> r.relowner AS of_another
      FROM pg_constraint JOIN pg_class t ON t.oid = conrelid JOIN pg_class r ON r.oid = confrelid
      WHERE conrelid = ANY (unfilled) AND confrelid = ANY (unfilled)),
    waiting (relid) AS (SELECT conrelid FROM refers WHERE of_another UNION SELECT conrelid FROM refers JOIN waiting ON relid = confrelid)
    SELECT array_agg(t.oid::regclass) INTO batch FROM pg_class t
    WHERE t.oid = ANY (unfilled) AND t.oid NOT IN (TABLE waiting) GROUP BY t.relowner LIMIT 1;
    IF batch IS NULL THEN
      RAISE dependent_objects_still_exist USING MESSAGE = 'foreign keys form a cycle through tables of several owners',
        DETAIL = array_to_string(unfilled, ', '), HINT = 'Drop one of them, and add it again in the same transaction.';
    END IF;
    batches := batches || batch::oid[]::text;
    unfilled := ARRAY(SELECT unnest(unfilled) EXCEPT SELECT unnest(batch));
  END LOOP;
  FOR problem IN SELECT key FROM jsonb_each(present) WHERE NOT past ? key LOOP
    RAISE WARNING 'table % was not in the tablespace at the target, and keeps its rows', problem;
  END LOOP;

  FOREACH table_name IN ARRAY tables LOOP
    rows_before := system.execute_as_owner(table_name, format('SELECT count(*) FROM ONLY %s', table_name));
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
  FOR batch IN SELECT unnest(batches)::oid[]::regclass[] LOOP
    PERFORM system.execute_as_owner(batch[1], 'WITH ' || string_agg(format(
        't%s AS (INSERT INTO %s %s OVERRIDING SYSTEM VALUE SELECT %s FROM '
        '(SELECT (r).* FROM (SELECT line::%2$s AS r FROM source_%1$s OFFSET 0) typed) spread)',
        n, t, '(' || columns || ')', columns), ', ') || ' SELECT',
      array_agg(format('SELECT system.flashback_sql(%L, %L)', format('SELECT ROW(t.*) FROM ONLY %s t', t), fixed) ORDER BY n))
    FROM unnest(batch) WITH ORDINALITY b(t, n),
         LATERAL (SELECT string_agg(quote_ident(attname), ', ') AS columns FROM pg_attribute
                  WHERE attrelid = t AND attnum > 0 AND NOT attisdropped AND attgenerated = '') a;
  END LOOP;
  EXECUTE concat(enabling, '; ANALYZE ', array_to_string(tables, ', '));
END
$$;
COMMENT ON FUNCTION system.recover_tablespace(name, text, boolean) IS
  'gives this database''s tables in the tablespace the rows that they had at the target; locks them meanwhile';
REVOKE ALL ON FUNCTION system.recover_tablespace(name, text, boolean) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION system.recover_tablespace(name, text, boolean) TO pgquorum_backup;
