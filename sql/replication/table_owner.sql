-- Statements on users' tables run as the table's owner, in a security-restricted operation: even planning one can call the
-- owner's functions. A statement is given as the text before and after the table's name. If partitions have other owners, it
-- runs once for each partition, so callers must be able to combine several results.
--
-- The statement's functions, operators and types are resolved on the caller's search path, pg_catalog. Only the owner's code that
-- it reaches gets the owner's path.

CREATE FUNCTION pgquorum_internal.query_as_owner(target regclass, head text, tail text) RETURNS SETOF text
LANGUAGE c VOLATILE STRICT PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgquorum_query_as_owner';
COMMENT ON FUNCTION pgquorum_internal.query_as_owner(regclass, text, text) IS 'first column of a query that the table''s owner runs';

CREATE FUNCTION pgquorum_internal.write_as_owner(target regclass, head text, tail text) RETURNS bigint
LANGUAGE c VOLATILE STRICT PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgquorum_write_as_owner';
COMMENT ON FUNCTION pgquorum_internal.write_as_owner(regclass, text, text) IS 'number of rows changed by a statement that the table''s owner runs';

CREATE FUNCTION pgquorum_internal.plan_as_owner(target regclass, head text, tail text) RETURNS SETOF text
LANGUAGE c VOLATILE STRICT PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgquorum_plan_as_owner';
COMMENT ON FUNCTION pgquorum_internal.plan_as_owner(regclass, text, text) IS
  'names of open cursors for a query that the table''s owner plans and the caller runs; it must not compute with the table''s columns';

CREATE FUNCTION pgquorum_internal.has_rows(target regclass) RETURNS boolean
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  RETURN EXISTS (SELECT FROM pgquorum_internal.query_as_owner(target, 'SELECT 1 FROM', 'LIMIT 1'));
END
$$;

-- The value of `aggregate` over the rows r of query_as_owner() at every site, in the order of all_sites(). A site that still has
-- the functions of release 0.1.0 runs the query itself.
CREATE FUNCTION pgquorum_internal.ask_all_owners(aggregate text, table_name text, head text, tail text) RETURNS text[]
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp SET timezone = 'UTC' SET datestyle = 'ISO'
SET intervalstyle = 'postgres' SET extra_float_digits = 3 SET bytea_output = 'hex' AS $$
DECLARE
  statements text[];
  own text;
BEGIN
  SELECT array_agg(format(CASE WHEN found_there IS NULL THEN 'SELECT %s FROM (%3$s %2$s %4$s) q(r)'
                               ELSE 'SELECT %s FROM pgquorum_internal.query_as_owner(%L, %L, %L) r' END,
                          aggregate, table_name, head, tail) ORDER BY n)
  INTO statements
  FROM unnest(pgquorum_internal.ask_all_sites('SELECT to_regproc(''pgquorum_internal.query_as_owner'')')) WITH ORDINALITY s(found_there, n);
  PERFORM pgquorum_internal.send_to_sites(ARRAY(SELECT conninfo FROM pgquorum_internal.replication_site ORDER BY site_id), statements[2:]);
  EXECUTE statements[1] INTO own;
  RETURN own || pgquorum_internal.answers_of_sites();
END
$$;

REVOKE ALL ON FUNCTION pgquorum_internal.query_as_owner(regclass, text, text), pgquorum_internal.write_as_owner(regclass, text, text),
  pgquorum_internal.plan_as_owner(regclass, text, text), pgquorum_internal.has_rows(regclass),
  pgquorum_internal.ask_all_owners(text, text, text, text) FROM PUBLIC;
