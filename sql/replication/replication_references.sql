-- Multi-master: foreign keys of what is applied. The server's own triggers for them do not fire there.
--
-- A row is checked once its whole transaction is there. Where it does not go with others, the transaction is applied row by row,
-- and some leave their tables, the same ones at every site: of rows with one unique value the older, and rows without the row
-- that they refer to. What is known of them stays in row_state, for no row, and they return when the reason has gone
-- (multimaster/conflict/constraints.h).

-- The values of some columns as conditions, or NULL when one of them is null: such a row refers to nothing.
CREATE FUNCTION pgquorum_internal.reference_condition(target oid, columns smallint[], source oid, source_columns smallint[], r json)
RETURNS text LANGUAGE sql STABLE SET search_path = pg_catalog, pg_temp AS $$
  SELECT CASE WHEN bool_or(r ->> s.attname IS NULL) THEN NULL
              ELSE string_agg(format('t.%I = %L', a.attname, r ->> s.attname), ' AND ') END
  FROM unnest(columns, source_columns) AS c(a, s)
       JOIN pg_attribute a ON a.attrelid = target AND a.attnum = c.a
       JOIN pg_attribute s ON s.attrelid = source AND s.attnum = c.s
$$;

-- Raises 23503 when the row, which is there now, refers to one that is not.
CREATE FUNCTION pgquorum_internal.check_parents(child oid, r json) RETURNS void
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  c pg_constraint;
  condition text;
BEGIN
  FOR c IN SELECT * FROM pg_constraint WHERE conrelid = child AND contype = 'f' AND conparentid = 0 LOOP
    condition := pgquorum_internal.reference_condition(c.confrelid, c.confkey, child, c.conkey, r);
    CONTINUE WHEN condition IS NULL;
    PERFORM FROM pgquorum_internal.query_as_owner(c.confrelid, 'SELECT 1 FROM', format('t WHERE %s FOR KEY SHARE', condition));
    IF NOT FOUND THEN
      RAISE EXCEPTION 'a row of table "%" violates foreign key constraint "%" at this site', child::regclass, c.conname
        USING ERRCODE = '23503', DETAIL = format('Table %s has no row with %s.', c.confrelid::regclass, replace(condition, 't.', ''));
    END IF;
  END LOOP;
END
$$;

-- Where the rows of a table are for which `tail`, the part of a query after the table's alias t, holds.
CREATE FUNCTION pgquorum_internal.locate_rows(target oid, tail text, OUT part oid, OUT place tid) RETURNS SETOF record
LANGUAGE sql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
  SELECT split_part(r, ' ', 1)::oid, split_part(r, ' ', 2)::tid
  FROM pgquorum_internal.query_as_owner(target, 'SELECT concat(t.tableoid, '' '', t.ctid) FROM', 't ' || tail) r
$$;

-- Rows that refer to values which a row had that has gone.
CREATE FUNCTION pgquorum_internal.orphans_of(parent oid, r json, OUT child oid, OUT place tid, OUT reason text) RETURNS SETOF record
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  c pg_constraint;
  here text;
  there text;
BEGIN
  FOR c IN SELECT * FROM pg_constraint WHERE confrelid = parent AND contype = 'f' AND conparentid = 0 LOOP
    here := pgquorum_internal.reference_condition(parent, c.confkey, parent, c.confkey, orphans_of.r);
    there := pgquorum_internal.reference_condition(c.conrelid, c.conkey, parent, c.confkey, orphans_of.r);
    CONTINUE WHEN here IS NULL;
    -- Most updates leave the values: the table that refers to them may have no index to look them up.
    PERFORM FROM pgquorum_internal.query_as_owner(parent, 'SELECT 1 FROM', 't WHERE ' || here);
    CONTINUE WHEN FOUND;
    RETURN QUERY
      SELECT l.*, format('foreign key constraint "%s": table %s has no row with %s', c.conname, parent::regclass, replace(here, 't.', ''))
      FROM pgquorum_internal.locate_rows(c.conrelid, format('WHERE %s FOR UPDATE', there)) l;
  END LOOP;
END
$$;

-- Raises 23503 when there are such rows.
CREATE FUNCTION pgquorum_internal.check_children(parent oid, r json) RETURNS void
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  o record;
BEGIN
  FOR o IN SELECT * FROM pgquorum_internal.orphans_of(parent, r) LIMIT 1 LOOP
    RAISE EXCEPTION 'rows of table "%" refer to a row of table "%" that would be gone at this site', o.child::regclass, parent::regclass
      USING ERRCODE = '23503', DETAIL = o.reason;
  END LOOP;
END
$$;

-- Rows of all replicated tables that refer to one which is not there.
CREATE FUNCTION pgquorum_internal.all_orphans(OUT child oid, OUT place tid, OUT reason text) RETURNS SETOF record
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  c record;
  reference json;
BEGIN
  FOR c IN SELECT k.conname, k.conrelid, k.confrelid, k.conkey, k.confkey, string_agg(format('t.%I', s.attname), ', ') AS columns,
                  string_agg(format('p.%I = t.%I', a.attname, s.attname), ' AND ') AS refers,
                  string_agg(format('t.%I IS NOT NULL', s.attname), ' AND ') AS full_reference
           FROM pg_constraint k JOIN pgquorum_internal.replicated_table r ON r.relation = k.conrelid
                CROSS JOIN unnest(k.conkey, k.confkey) AS n(s, a)
                JOIN pg_attribute s ON s.attrelid = k.conrelid AND s.attnum = n.s
                JOIN pg_attribute a ON a.attrelid = k.confrelid AND a.attnum = n.a
           WHERE k.contype = 'f' AND k.conparentid = 0 GROUP BY k.oid, k.conname, k.conrelid, k.confrelid, k.conkey, k.confkey LOOP
    reason := format('foreign key constraint "%s"', c.conname);
    IF (SELECT count(DISTINCT relowner) = 1 FROM pg_class
        WHERE oid IN (SELECT pgquorum_internal.parts_of(c.conrelid) UNION SELECT pgquorum_internal.parts_of(c.confrelid))) THEN
      RETURN QUERY SELECT l.*, reason FROM pgquorum_internal.locate_rows(c.conrelid,
        format('WHERE %s AND NOT EXISTS (SELECT FROM %s p WHERE %s)', c.full_reference, c.confrelid::regclass, c.refers)) l;
      CONTINUE;
    END IF;
    -- No role may join the tables of two owners, so each value is looked up by itself.
    FOR reference IN SELECT DISTINCT v FROM pgquorum_internal.query_as_owner(c.conrelid,
                       format('SELECT to_json(d.*) FROM (SELECT DISTINCT %s FROM', c.columns), format('t WHERE %s) d', c.full_reference)) v LOOP
      PERFORM FROM pgquorum_internal.query_as_owner(c.confrelid, 'SELECT 1 FROM',
        't WHERE ' || pgquorum_internal.reference_condition(c.confrelid, c.confkey, c.conrelid, c.conkey, reference));
      CONTINUE WHEN FOUND;
      RETURN QUERY SELECT l.*, reason FROM pgquorum_internal.locate_rows(c.conrelid,
        'WHERE ' || pgquorum_internal.reference_condition(c.conrelid, c.conkey, c.conrelid, c.conkey, reference)) l;
    END LOOP;
  END LOOP;
END
$$;

-- Dead letters that go by themselves when their reason does.
CREATE FUNCTION pgquorum_internal.waits_for_others(sqlstate text) RETURNS boolean
LANGUAGE sql IMMUTABLE SET search_path = pg_catalog, pg_temp
AS $$ SELECT sqlstate IN ('23503', '23505') $$;

-- What a table with constraints between rows must be like, when it is added.
CREATE FUNCTION pgquorum_internal.check_references(target regclass, arguments text) RETURNS void
LANGUAGE plpgsql STABLE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  parent regclass := (SELECT c.confrelid FROM pg_constraint c
                      WHERE c.conrelid = target AND c.contype = 'f' AND c.conparentid = 0 AND c.confrelid <> target
                        AND NOT EXISTS (SELECT FROM pgquorum_internal.replicated_table r WHERE r.relation = c.confrelid) LIMIT 1);
BEGIN
  IF parent IS NOT NULL THEN
    RAISE EXCEPTION 'table "%" refers to table "%", which is not replicated', target, parent USING ERRCODE = '55000',
      DETAIL = 'Rows that other sites insert would refer to nothing here.', HINT = format('Add table %s first.', parent);
  END IF;
  IF arguments ~ 'key_updates' AND (SELECT relkind = 'p' FROM pg_class WHERE oid = target) THEN
    RAISE EXCEPTION 'keys of rows of partitioned table "%" cannot be changed', target USING ERRCODE = '0A000',
      HINT = 'Add it without key_updates.';
  END IF;
  IF arguments ~ '=(error|skip)' AND (EXISTS (SELECT FROM pg_constraint WHERE contype = 'f' AND target IN (conrelid, confrelid))
                                              OR EXISTS (SELECT FROM pg_index WHERE indrelid = target AND indisunique AND NOT indisprimary)) THEN
    RAISE EXCEPTION 'table "%" cannot be replicated in this way', target USING ERRCODE = '0A000',
      DETAIL = 'Strategies error and skip leave sites different: unique keys beside the primary key and foreign keys could not be kept alike.',
      HINT = 'Drop the constraint, or choose another strategy.';
  END IF;
END
$$;

REVOKE ALL ON FUNCTION pgquorum_internal.reference_condition(oid, smallint[], oid, smallint[], json),
  pgquorum_internal.check_parents(oid, json), pgquorum_internal.orphans_of(oid, json), pgquorum_internal.check_children(oid, json), pgquorum_internal.all_orphans(),
  pgquorum_internal.waits_for_others(text), pgquorum_internal.check_references(regclass, text) FROM PUBLIC;
REVOKE ALL ON FUNCTION pgquorum_internal.locate_rows(oid, text) FROM PUBLIC;
