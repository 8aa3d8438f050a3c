-- Multi-master: foreign keys of what is applied. The server's own triggers for them do not fire there.
--
-- A row is checked once its whole transaction is there. Where it does not go with others, the transaction is applied row by row,
-- and some leave their tables, the same ones at every site: of rows with one unique value the older, and rows without the row
-- that they refer to. What is known of them stays in row_state, for no row, and they return when the reason has gone
-- (multimaster/conflict/row_choice.h).

-- Two expressions compared by an operator of a foreign key. That of an extension's type is not on the search path.
CREATE FUNCTION pgquorum_internal.comparison(one text, operator oid, other text) RETURNS text
LANGUAGE sql STABLE SET search_path = pg_catalog, pg_temp AS $$
  SELECT CASE WHEN oprnamespace = 'pg_catalog'::regnamespace THEN format('%s %s %s', one, oprname, other)
              ELSE format('%s::%s OPERATOR(%s.%s) %s::%s', one, oprleft::regtype, oprnamespace::regnamespace, oprname, other, oprright::regtype) END
  FROM pg_operator WHERE oid = operator
$$;

-- The values of some columns as conditions, or NULL when one of them is null: such a row refers to nothing.
CREATE FUNCTION pgquorum_internal.reference_condition(target oid, columns smallint[], operators oid[], source oid, source_columns smallint[], r json)
RETURNS text LANGUAGE sql STABLE SET search_path = pg_catalog, pg_temp AS $$
  SELECT CASE WHEN bool_or(r ->> s.attname IS NULL) THEN NULL
              ELSE string_agg(pgquorum_internal.comparison(quote_ident(a.attname), c.o, quote_literal(r ->> s.attname)), ' AND ') END
  FROM unnest(columns, operators, source_columns) AS c(a, o, s)
       JOIN pg_attribute a ON a.attrelid = target AND a.attnum = c.a
       JOIN pg_attribute s ON s.attrelid = source AND s.attnum = c.s
$$;

-- The foreign keys by which a row refers to one that is not there. The others' rows stay locked.
CREATE FUNCTION pgquorum_internal.missing_parents(child oid, r json, OUT c pg_constraint, OUT condition text) RETURNS SETOF record
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  parts oid[] := ARRAY(SELECT pgquorum_internal.parts_of(child));
BEGIN
  FOR c IN SELECT * FROM pg_constraint WHERE conrelid = ANY (parts) AND pgquorum_internal.is_enforced_foreign_key(pg_constraint) LOOP
    condition := pgquorum_internal.reference_condition(c.confrelid, c.confkey, c.conppeqop, c.conrelid, c.conkey, r);
    CONTINUE WHEN condition IS NULL;
    PERFORM FROM pgquorum_internal.query_as_owner(c.confrelid, 'SELECT 1 FROM', format('WHERE %s FOR KEY SHARE', condition));
    CONTINUE WHEN FOUND;
    -- A partition's own foreign key concerns only the rows in it.
    IF c.conrelid = child OR EXISTS (SELECT FROM pgquorum_internal.query_as_owner(c.conrelid, 'SELECT 1 FROM',
         format('WHERE %s LIMIT 1', pgquorum_internal.reference_condition(c.conrelid, c.conkey, c.conffeqop, c.conrelid, c.conkey, r)))) THEN
      RETURN NEXT;
    END IF;
  END LOOP;
END
$$;

-- Raises 23503 when there are such keys.
CREATE FUNCTION pgquorum_internal.check_parents(child oid, r json) RETURNS void
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  m record;
BEGIN
  FOR m IN SELECT (c).conname, (c).confrelid, condition FROM pgquorum_internal.missing_parents(child, r) LOOP
    RAISE EXCEPTION 'a row of table "%" violates foreign key constraint "%" at this site', child::regclass, m.conname
      USING ERRCODE = '23503', DETAIL = format('Table %s has no row with %s.', m.confrelid::regclass, m.condition);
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
  parts oid[] := ARRAY(SELECT pgquorum_internal.parts_of(parent));
BEGIN
  FOR c IN SELECT * FROM pg_constraint WHERE confrelid = ANY (parts) AND pgquorum_internal.is_enforced_foreign_key(pg_constraint) LOOP
    here := pgquorum_internal.reference_condition(c.confrelid, c.confkey, c.conppeqop, c.confrelid, c.confkey, orphans_of.r);
    there := pgquorum_internal.reference_condition(c.conrelid, c.conkey, c.conffeqop, c.confrelid, c.confkey, orphans_of.r);
    CONTINUE WHEN here IS NULL;
    -- Most updates leave the values: the table that refers to them may have no index to look them up.
    PERFORM FROM pgquorum_internal.query_as_owner(c.confrelid, 'SELECT 1 FROM', 'WHERE ' || here);
    CONTINUE WHEN FOUND;
    RETURN QUERY
      SELECT l.*, format('foreign key constraint "%s": table %s has no row with %s', c.conname, parent::regclass, here)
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

-- Rows that refer to one which is not there: of the added tables that were just copied, or else of all that can displace rows.
CREATE FUNCTION pgquorum_internal.all_orphans(OUT child oid, OUT place tid, OUT reason text) RETURNS SETOF record
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  c record;
  reference json;
BEGIN
  FOR c IN SELECT k.conname, k.conrelid, k.confrelid, k.conkey, k.confkey, k.conppeqop, k.conffeqop, string_agg(format('t.%I', s.attname), ', ') AS columns,
                  string_agg(pgquorum_internal.comparison(format('p.%I', a.attname), n.o, format('t.%I', s.attname)), ' AND ') AS refers,
                  string_agg(format('t.%I IS NOT NULL', s.attname), ' AND ') AS full_reference
           FROM pg_constraint k JOIN pgquorum_internal.replicated_table r ON r.relation = coalesce(pg_partition_root(k.conrelid), k.conrelid)
                CROSS JOIN unnest(k.conkey, k.confkey, k.conpfeqop) AS n(s, a, o)
                JOIN pg_attribute s ON s.attrelid = k.conrelid AND s.attnum = n.s
                JOIN pg_attribute a ON a.attrelid = k.confrelid AND a.attnum = n.a
           WHERE k.contype = 'f' AND pgquorum_internal.is_enforced_foreign_key(k)
             AND (pgquorum_internal.has_key(r.relation) OR pgquorum_internal.can_displace_keyless(r.relation))
             AND k.convalidated  -- else the other sites may have such rows too
             AND (r.relation IN (SELECT relation FROM pgquorum_internal.pending_copy) OR NOT EXISTS (SELECT FROM pgquorum_internal.pending_copy)
                  OR EXISTS (SELECT FROM pgquorum_internal.replication_site WHERE copy_pending))
           GROUP BY k.oid, k.conname, k.conrelid, k.confrelid, k.conkey, k.confkey, k.conppeqop, k.conffeqop LOOP
    reason := format('foreign key constraint "%s"', c.conname);
    IF (SELECT count(DISTINCT relowner) = 1 FROM pg_class
        WHERE oid IN (SELECT pgquorum_internal.parts_of(c.conrelid) UNION SELECT pgquorum_internal.parts_of(c.confrelid))) THEN
      RETURN QUERY SELECT l.*, reason FROM pgquorum_internal.locate_rows(c.conrelid,
        format('WHERE %s AND NOT EXISTS (SELECT FROM %s p WHERE %s)', c.full_reference,
               (SELECT CASE WHEN relkind = 'p' THEN '' ELSE 'ONLY ' END || oid::regclass::text FROM pg_class WHERE oid = c.confrelid), c.refers)) l;
      CONTINUE;
    END IF;
    -- No role may join the tables of two owners, so each value is looked up by itself.
    FOR reference IN SELECT DISTINCT v FROM pgquorum_internal.query_as_owner(c.conrelid,
                       format('SELECT to_json(d.*) FROM (SELECT DISTINCT %s FROM', c.columns), format('t WHERE %s) d', c.full_reference)) v LOOP
      PERFORM FROM pgquorum_internal.query_as_owner(c.confrelid, 'SELECT 1 FROM',
        'WHERE ' || pgquorum_internal.reference_condition(c.confrelid, c.confkey, c.conppeqop, c.conrelid, c.conkey, reference));
      CONTINUE WHEN FOUND;
      RETURN QUERY SELECT l.*, reason FROM pgquorum_internal.locate_rows(c.conrelid,
        'WHERE ' || pgquorum_internal.reference_condition(c.conrelid, c.conkey, c.conffeqop, c.conrelid, c.conkey, reference)) l;
    END LOOP;
  END LOOP;
END
$$;

-- Dead letters that go by themselves when their reason does.
CREATE FUNCTION pgquorum_internal.waits_for_others(sqlstate text) RETURNS boolean
LANGUAGE sql IMMUTABLE SET search_path = pg_catalog, pg_temp
AS $$ SELECT sqlstate IN ('23503', '23505', '40001', '40P01', '53100', '53200', '55P03', '57014', '58030') $$;

-- A table that this one, or one of its partitions, refers to and that is not replicated.
CREATE FUNCTION pgquorum_internal.local_parent_of(target regclass) RETURNS regclass
LANGUAGE plpgsql STABLE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  RETURN (SELECT parent FROM pgquorum_internal.parts_of(target) p JOIN pg_constraint c ON c.conrelid = p
            AND pgquorum_internal.is_enforced_foreign_key(c),
                             LATERAL (SELECT coalesce(pg_partition_root(c.confrelid), c.confrelid)) r(parent)
          WHERE parent <> target AND NOT EXISTS (SELECT FROM pgquorum_internal.replicated_table WHERE relation = parent) LIMIT 1);
END
$$;

-- What a table with constraints between rows must be like, once all tables that are added with it are there.
CREATE FUNCTION pgquorum_internal.check_references(target regclass, arguments text) RETURNS void
LANGUAGE plpgsql STABLE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  parent regclass := pgquorum_internal.local_parent_of(target);
BEGIN
  IF parent IS NOT NULL THEN
    RAISE EXCEPTION 'table "%" refers to table "%", which is not replicated', target, parent USING ERRCODE = '55000',
      DETAIL = 'Rows that other sites insert would refer to nothing here.', HINT = format('Add table %s first, or in the same transaction.', parent);
  END IF;
  IF arguments <> '' THEN
    PERFORM pgquorum_internal.check_constraint_rules(target, arguments);
  END IF;
END
$$;

-- `arguments`: of its capture trigger, a list of literals. One of them may hold the name of a user's function.
CREATE FUNCTION pgquorum_internal.check_constraint_rules(target regclass, arguments text) RETURNS void
LANGUAGE plpgsql STABLE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  IF arguments ~ '(^|, )''[a-z]+=(error|skip)'''
     AND (EXISTS (SELECT FROM pg_constraint, pgquorum_internal.parts_of(target) p WHERE contype = 'f' AND p IN (conrelid, confrelid))
          OR EXISTS (SELECT FROM pg_index WHERE indrelid = target AND indisunique AND indexrelid IS DISTINCT FROM pgquorum_internal.key_index(target))) THEN
    RAISE EXCEPTION 'table "%" cannot be replicated in this way', target USING ERRCODE = '0A000',
      DETAIL = 'Strategies error and skip leave sites different: unique keys beside the primary key and foreign keys could not be kept alike.',
      HINT = 'Drop the constraint, or choose another strategy.';
  END IF;
END
$$;

REVOKE ALL ON FUNCTION pgquorum_internal.reference_condition(oid, smallint[], oid[], oid, smallint[], json), pgquorum_internal.comparison(text, oid, text),
  pgquorum_internal.local_parent_of(regclass), pgquorum_internal.check_constraint_rules(regclass, text),
  pgquorum_internal.check_parents(oid, json), pgquorum_internal.orphans_of(oid, json), pgquorum_internal.check_children(oid, json), pgquorum_internal.all_orphans(),
  pgquorum_internal.waits_for_others(text), pgquorum_internal.check_references(regclass, text) FROM PUBLIC;
REVOKE ALL ON FUNCTION pgquorum_internal.locate_rows(oid, text) FROM PUBLIC;
REVOKE ALL ON FUNCTION pgquorum_internal.missing_parents(oid, json) FROM PUBLIC;
