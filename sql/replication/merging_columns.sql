-- Multi-master: ordinary columns that merge as counters, and schema changes of them and of CRDT columns (docs/design/0019).

-- The constraints of a table that use crdt.is_counter(), and the column that each declares; NULL: it has another form.
-- bgworkers/replication/metadata/counter_columns.cpp finds the same columns.
CREATE FUNCTION pgquorum_internal.counter_constraints(relation regclass, OUT declaration pg_constraint, OUT counter pg_attribute)
RETURNS SETOF record LANGUAGE plpgsql STABLE SET search_path = pg_catalog, pg_temp SET quote_all_identifiers = off AS $$
BEGIN
  FOR declaration IN SELECT * FROM pg_constraint WHERE conrelid = relation AND contype = 'c' LOOP
    CONTINUE WHEN NOT EXISTS (
      SELECT FROM pg_depend d JOIN pg_proc p ON d.refclassid = 'pg_proc'::regclass AND p.oid = d.refobjid
      WHERE d.classid = 'pg_constraint'::regclass AND d.objid = declaration.oid
        AND p.proname = 'is_counter' AND p.pronamespace = 'crdt'::regnamespace);
    SELECT * INTO counter FROM pg_attribute WHERE attrelid = relation AND attnum = declaration.conkey[1]
      AND pg_get_expr(declaration.conbin, relation) = format('crdt.is_counter(%I)', attname);
    RETURN NEXT;
  END LOOP;
END
$$;

CREATE FUNCTION pgquorum_internal.counter_columns(relation regclass) RETURNS name[]
LANGUAGE plpgsql STABLE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  IF NOT pgquorum_internal.has_checks(relation) THEN
    RETURN '{}';
  END IF;
  RETURN ARRAY(SELECT DISTINCT (counter).attname FROM pgquorum_internal.counter_constraints(relation) WHERE (counter).attnum > 0 ORDER BY 1);
END
$$;

-- Returns whether a table has counters. Raises if they cannot merge.
CREATE FUNCTION pgquorum_internal.check_counters(target regclass, rules pgquorum_internal.table_rules) RETURNS boolean
LANGUAGE plpgsql STABLE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  part regclass;
  declaration pg_constraint;
  counter pg_attribute;
  c record;
  problem text;
  advice text;
BEGIN
  FOR c IN SELECT p, k.* FROM pgquorum_internal.parts_of(target) p, pgquorum_internal.counter_constraints(p) k ORDER BY p <> target LOOP
    part := c.p;
    declaration := c.declaration;
    counter := c.counter;
    IF counter.attnum IS NULL OR counter.attgenerated <> '' THEN
      problem := 'It must call crdt.is_counter() for a column of type smallint, integer, bigint or numeric that is not generated, and do nothing else.';
      advice := 'Write CHECK (crdt.is_counter(column)), and other conditions as constraints of their own.';
    ELSIF NOT declaration.convalidated THEN
      problem := 'It is not validated.';
      advice := 'Leave out NOT VALID.';
    ELSIF part <> target AND counter.attname <> ALL (pgquorum_internal.counter_columns(target)) THEN
      problem := 'It belongs to one partition only.';
      advice := format('Add it to %s instead.', target);
    ELSIF EXISTS (SELECT FROM pg_index WHERE indrelid = part AND indisunique
                  AND counter.attnum = ANY ((indkey::smallint[])[0:indnkeyatts - 1])) THEN
      problem := format('Column "%s" is part of a key or unique index.', counter.attname);
      advice := 'Count in another column.';
    END IF;
    IF problem IS NOT NULL THEN
      RAISE EXCEPTION 'constraint "%" of table "%" cannot declare a counter', declaration.conname, part
        USING ERRCODE = '42P16', DETAIL = problem, HINT = advice;
    END IF;
  END LOOP;
  IF part IS NOT NULL THEN
    PERFORM pgquorum_internal.check_strategy(rules, true);
  END IF;
  RETURN part IS NOT NULL;
END
$$;

-- For each row that does not show its sums: its `key`, and the numbers `shown` and the `sums` of those counters, as texts by column name.
CREATE FUNCTION pgquorum_internal.unshown_sums(target regclass) RETURNS json
LANGUAGE c VOLATILE STRICT PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgquorum_unshown_sums';

CREATE FUNCTION pgquorum_internal.refuse_losing_counts(target regclass, unshown jsonb) RETURNS void
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  RAISE EXCEPTION 'the migration would lose counts of table "%"', target USING ERRCODE = '55000',
    DETAIL = format('Row %s shows %s in place of the sums %s.', unshown -> 'key', unshown -> 'shown', unshown -> 'sums'),
    HINT = 'First update the row so that its sums are valid, widen the column, or keep the numbers shown with system.repair_row().';
END
$$;

-- Before the metadata of a table is dropped: writes the unshown_sums() from before the statement into their rows, or raises.
CREATE FUNCTION pgquorum_internal.store_sums(target regclass, all_unshown jsonb) RETURNS void
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp SET session_replication_role = replica AS $$
DECLARE
  unshown jsonb;
  assignments text;
  unchanged text;
BEGIN
  FOR unshown IN SELECT jsonb_array_elements(all_unshown) LOOP
    SELECT string_agg(format('%I = %L', key, value), ', '), string_agg(format('%I IS NOT DISTINCT FROM %L', key, unshown -> 'shown' ->> key), ' AND ')
    INTO assignments, unchanged FROM jsonb_each_text(unshown -> 'sums') WHERE key = ANY (pgquorum_internal.counter_columns(target));
    CONTINUE WHEN assignments IS NULL;
    PERFORM FROM pgquorum_internal.query_as_owner(target, 'UPDATE', format('SET %s WHERE %s AND %s RETURNING 1', assignments, unchanged,
      (SELECT string_agg(format('%I = %L', key, value), ' AND ') FROM jsonb_each_text(unshown -> 'key'))));
    IF NOT FOUND AND pgquorum_internal.has_rows(target) THEN
      RAISE data_exception;
    END IF;
  END LOOP;
EXCEPTION WHEN data_exception OR check_violation OR undefined_column THEN
  PERFORM pgquorum_internal.refuse_losing_counts(target, unshown);
END
$$;

REVOKE ALL ON FUNCTION pgquorum_internal.unshown_sums(regclass), pgquorum_internal.refuse_losing_counts(regclass, jsonb),
  pgquorum_internal.store_sums(regclass, jsonb) FROM PUBLIC;

-- What the row metadata of a table depends on. `limits` are what may keep a row from showing the sums of its counters.
CREATE FUNCTION pgquorum_internal.merging_state(target regclass) RETURNS jsonb
LANGUAGE plpgsql STABLE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  counters jsonb;
  limits oid[] := '{}';
BEGIN
  IF pgquorum_internal.has_checks(target) THEN
    counters := (SELECT jsonb_object_agg(coalesce((counter).attnum, 0), (counter).atttypmod) FROM pgquorum_internal.counter_constraints(target));
    limits := ARRAY(SELECT c.oid FROM pgquorum_internal.parts_of(target) p JOIN pg_constraint c ON c.conrelid = p
                    WHERE counters IS NOT NULL AND c.contype = 'c' AND (p = target OR c.coninhcount = 0));
  END IF;
  RETURN jsonb_build_object('crdt', pgquorum_internal.merging_columns(target), 'counters', counters, 'limits', limits);
END
$$;

-- Gives a table the triggers that its columns need now. The application's event triggers do not fire.
CREATE FUNCTION pgquorum_internal.renew_triggers(target regclass, declared pgquorum_internal.table_rules) RETURNS void
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp SET pgquorum.replicate_ddl = off SET session_replication_role = replica
SET client_min_messages = warning AS $$
BEGIN
  PERFORM pgquorum_internal.put_row_guard(target, pgquorum_internal.guard_arguments(target, declared));
  IF pgquorum_internal.has_merging_columns(target) THEN
    PERFORM pgquorum_internal.check_strategy(pgquorum_internal.effective_rules(declared), true);
    EXECUTE format('CREATE OR REPLACE TRIGGER zz_pgquorum_assign BEFORE UPDATE ON %s FOR EACH ROW EXECUTE FUNCTION crdt.assign()', target);
  ELSE
    EXECUTE format('DROP TRIGGER IF EXISTS zz_pgquorum_assign ON %s', target);
  END IF;
END
$$;

-- After a statement, with merging_state() from before it. Returns whether the table's rows and their metadata must start afresh.
CREATE FUNCTION pgquorum_internal.adapt_merging(target regclass, before jsonb) RETURNS boolean
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  state jsonb := pgquorum_internal.merging_state(target);
  declared pgquorum_internal.table_rules;
BEGIN
  IF state = before AND state -> 'counters' = 'null' AND pg_partition_root(target) IS NULL THEN
    RETURN false;
  END IF;
  declared := (SELECT pgquorum_internal.rules_of(r) FROM pgquorum_internal.replicated_table r WHERE r.relation = target);
  IF state - 'limits' <> before - 'limits' THEN
    PERFORM pgquorum_internal.renew_triggers(target, declared);
    RETURN true;
  END IF;
  PERFORM pgquorum_internal.check_counters(target, pgquorum_internal.effective_rules(declared));
  RETURN NOT state -> 'limits' @> (before -> 'limits');
END
$$;

-- Of a table that a statement has made replicated, such as a detached partition. The sites would each take its numbers for the
-- inserts of other sites, and add them up.
CREATE FUNCTION pgquorum_internal.brings_counts(target regclass) RETURNS boolean
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  RETURN pgquorum_internal.counter_columns(target) <> '{}' AND pgquorum_internal.has_rows(target);
END
$$;

REVOKE ALL ON FUNCTION pgquorum_internal.counter_constraints(regclass), pgquorum_internal.counter_columns(regclass),
  pgquorum_internal.check_counters(regclass, pgquorum_internal.table_rules), pgquorum_internal.merging_state(regclass),
  pgquorum_internal.renew_triggers(regclass, pgquorum_internal.table_rules), pgquorum_internal.adapt_merging(regclass, jsonb),
  pgquorum_internal.brings_counts(regclass) FROM PUBLIC;
