-- Multi-master: sequences give each site values of its own, with no change to the application.
--
-- A sequence's values are cut into blocks as long as its increment, and each site takes every 16th block. A site that joins gets
-- a number whose remainder no living site has, and starts above everything that its table holds. See docs/design/0034.

CREATE TABLE pgquorum_internal.replicated_sequence (
  sequence oid PRIMARY KEY,
  own_increment bigint NOT NULL, -- what it had before, and will have again
  own_start bigint NOT NULL,
  -- Equal at all sites. A site's values are phase + block * (site ID + 16 * n). Release 0.1.0 knows only blocks of 1.
  block bigint NOT NULL DEFAULT 1,
  phase bigint NOT NULL DEFAULT 0
);

CREATE FUNCTION pgquorum_internal.sequence_step() RETURNS integer LANGUAGE sql IMMUTABLE AS 'SELECT 16';

-- Of identity and serial columns, and of defaults that call nextval().
CREATE FUNCTION pgquorum_internal.sequences_of(target regclass, OUT sequence regclass, OUT column_name name) RETURNS SETOF record
LANGUAGE sql STABLE SET search_path = pg_catalog, pg_temp AS $$
  SELECT DISTINCT ON (s.oid) s.oid::regclass, a.attname
  FROM pg_attribute a
       LEFT JOIN pg_attrdef f ON f.adrelid = a.attrelid AND f.adnum = a.attnum
       JOIN pg_depend d ON d.classid = 'pg_class'::regclass AND d.deptype IN ('a', 'i') AND d.refclassid = 'pg_class'::regclass
                           AND d.refobjid = a.attrelid AND d.refobjsubid = a.attnum
                        OR d.classid = 'pg_attrdef'::regclass AND d.objid = f.oid AND d.refclassid = 'pg_class'::regclass
       JOIN pg_class s ON s.relkind = 'S' AND s.oid = CASE WHEN d.classid = 'pg_class'::regclass THEN d.objid ELSE d.refobjid END
  WHERE a.attrelid = target AND a.attnum > 0 AND NOT a.attisdropped
  ORDER BY s.oid, a.attnum
$$;

-- Why a sequence cannot be spread, or NULL.
CREATE FUNCTION pgquorum_internal.sequence_problem(target regclass) RETURNS text
LANGUAGE sql STABLE SET search_path = pg_catalog, pg_temp AS $$
  SELECT format('Its sequence %s %s.', s.sequence, CASE WHEN q.seqcycle THEN 'starts again when it has reached its end'
                                                        ELSE 'counts downwards' END)
  FROM pgquorum_internal.sequences_of(target) s JOIN pg_sequence q ON q.seqrelid = s.sequence
  WHERE q.seqcycle OR q.seqincrement < 0 LIMIT 1
$$;

-- ---- one sequence --------------------------------------------------------------------------------------------

-- The first value from `floor` on that is this site's; NULL outside a group.
CREATE FUNCTION pgquorum_internal.own_value(layout pgquorum_internal.replicated_sequence, floor numeric) RETURNS numeric
LANGUAGE sql STABLE SET search_path = pg_catalog, pg_temp AS $$
  SELECT floor + mod(mod(layout.phase + layout.block::numeric * g.site_id - floor, step) + step, step)
  FROM pgquorum_internal.replication_group g, (SELECT layout.block::numeric * pgquorum_internal.sequence_step()) s(step)
$$;

-- The lowest value whose block has not been given here.
CREATE FUNCTION pgquorum_internal.sequence_position(seq regclass, block bigint) RETURNS numeric
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  lowest numeric;
BEGIN
  EXECUTE format('SELECT last_value::numeric + is_called::integer * $1 FROM %s', seq) INTO lowest USING block;
  RETURN lowest;
END
$$;

-- The layout that another site has sent, or else the recorded one, or else the one that the sequence's definition calls for.
CREATE FUNCTION pgquorum_internal.sequence_layout(seq regclass, sent jsonb) RETURNS pgquorum_internal.replicated_sequence
LANGUAGE sql STABLE SET search_path = pg_catalog, pg_temp AS $$
  SELECT jsonb_populate_record(
    coalesce((SELECT r FROM pgquorum_internal.replicated_sequence r WHERE r.sequence = seq),
             ROW(seq, seqincrement, seqstart, seqincrement, mod(seqstart, seqincrement))::pgquorum_internal.replicated_sequence),
    coalesce(sent, '{}') - 'sequence')
  FROM pg_sequence WHERE seqrelid = seq
$$;

-- Whether the sequence gives only values of this site, also after a RESTART.
CREATE FUNCTION pgquorum_internal.sequence_is_aligned(layout pgquorum_internal.replicated_sequence) RETURNS boolean
LANGUAGE sql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
  SELECT seqincrement = layout.block::numeric * pgquorum_internal.sequence_step()
         AND seqstart = pgquorum_internal.own_value(layout, seqstart) AND last = pgquorum_internal.own_value(layout, last)
  FROM pg_sequence, pgquorum_internal.sequence_position(layout.sequence, 0) last WHERE seqrelid = layout.sequence
$$;

-- Makes the sequence follow the layout from `floor` on, unless it does. It never moves back. The application's event triggers do not fire.
CREATE FUNCTION pgquorum_internal.align_sequence(layout pgquorum_internal.replicated_sequence, floor numeric) RETURNS void
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp SET pgquorum.replicate_ddl = off SET session_replication_role = replica AS $$
DECLARE
  seq regclass := layout.sequence;
  step numeric := layout.block::numeric * pgquorum_internal.sequence_step();
  highest bigint := (SELECT seqmax FROM pg_sequence WHERE seqrelid = seq);
  start numeric := pgquorum_internal.own_value(layout, greatest(layout.own_start, (SELECT seqmin FROM pg_sequence WHERE seqrelid = seq)));
  next numeric := pgquorum_internal.own_value(layout, pgquorum_internal.sequence_position(seq, layout.block));
BEGIN
  IF layout IN (SELECT r FROM pgquorum_internal.replicated_sequence r WHERE r.sequence = seq)
     AND pgquorum_internal.sequence_is_aligned(layout) AND next >= coalesce(floor, next) THEN
    RETURN;
  END IF;
  -- Without the row, watch_sequences() ignores this statement. Its lock stops nextval(), so the position is read again.
  DELETE FROM pgquorum_internal.replicated_sequence r WHERE r.sequence = seq;
  IF start <= highest THEN
    EXECUTE format('ALTER SEQUENCE %s INCREMENT BY %s START WITH %s', seq, step, start);
  END IF;
  next := pgquorum_internal.own_value(layout, greatest(pgquorum_internal.sequence_position(seq, layout.block), floor));
  IF greatest(start, next) > highest THEN
    RAISE EXCEPTION 'sequence % has no values left for this site', seq USING ERRCODE = '55000',
      DETAIL = format('It ends at %s; each site takes every %sth value.', highest, step), HINT = 'Raise its MAXVALUE.';
  END IF;
  PERFORM setval(seq, next::bigint, false);
  INSERT INTO pgquorum_internal.replicated_sequence SELECT layout.*;
END
$$;

-- For a sequence that is new or was altered; returns its next value here. After a change of the increment, every site must call
-- it again with the greatest result as `floor`. A sequence that cycles or descends gives no IDs and is left alone (NULL).
CREATE FUNCTION pgquorum_internal.spread_sequence(seq regclass, floor bigint DEFAULT NULL) RETURNS bigint
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  layout pgquorum_internal.replicated_sequence := pgquorum_internal.sequence_layout(seq, NULL);
  known boolean := EXISTS (SELECT FROM pgquorum_internal.replicated_sequence r WHERE r.sequence = seq);
  defined pg_sequence := (SELECT q FROM pg_sequence q WHERE seqrelid = seq);
  lowest numeric := floor;
BEGIN
  IF NOT EXISTS (SELECT FROM pgquorum_internal.replication_group) OR NOT known AND (defined.seqcycle OR defined.seqincrement < 0) THEN
    RETURN NULL;
  ELSIF defined.seqcycle OR defined.seqincrement < 0 THEN
    RAISE EXCEPTION 'replicated sequence % cannot cycle or descend', seq USING ERRCODE = '0A000',
      DETAIL = 'It would give values that other sites give too.', HINT = 'Create another sequence.';
  END IF;
  IF known AND defined.seqstart <> pgquorum_internal.own_value(layout, defined.seqstart) THEN
    layout.own_start := defined.seqstart;
  END IF;
  IF known AND defined.seqincrement <> layout.block::numeric * pgquorum_internal.sequence_step() THEN
    lowest := greatest(lowest, pgquorum_internal.sequence_position(seq, layout.block));
    layout.own_increment := defined.seqincrement;
    layout.block := defined.seqincrement;
    layout.phase := mod(layout.phase, layout.block);
  END IF;
  PERFORM pgquorum_internal.align_sequence(layout, lowest);
  RETURN least(pgquorum_internal.own_value(layout, pgquorum_internal.sequence_position(seq, layout.block)), defined.seqmax);
END
$$;

-- ---- the sequences of a table --------------------------------------------------------------------------------

-- NULL if the table is empty, or the column holds no integers.
CREATE FUNCTION pgquorum_internal.highest_value(target regclass, column_name name) RETURNS bigint
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  IF (SELECT pgquorum_internal.base_type(atttypid) IN ('smallint'::regtype, 'integer'::regtype, 'bigint'::regtype)
      FROM pg_attribute WHERE attrelid = target AND attname = column_name) THEN
    RETURN (SELECT max(m::bigint) FROM pgquorum_internal.query_as_owner(target, format('SELECT max(%I) FROM', column_name), '') m);
  END IF;
  RETURN NULL;
END
$$;

-- By column: the lowest value that neither the sequence has given here nor a row holds. Under the empty key, which release 0.1.0
-- ignores: the layouts, by column.
CREATE FUNCTION pgquorum_internal.sequence_floors(target regclass) RETURNS jsonb
LANGUAGE sql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
  SELECT coalesce(jsonb_object_agg(s.column_name, greatest(pgquorum_internal.sequence_position(s.sequence, l.block),
                                                           pgquorum_internal.highest_value(target, s.column_name)::numeric + l.block)), '{}')
         || jsonb_build_object('', jsonb_object_agg(s.column_name, to_jsonb(l)))
  FROM pgquorum_internal.sequences_of(target) s, pgquorum_internal.sequence_layout(s.sequence, NULL) l
$$;

-- `floors`: of the site that adds the table, or through which this one joins.
CREATE FUNCTION pgquorum_internal.spread_sequences(target regclass, floors jsonb) RETURNS void
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  s record;
  layout pgquorum_internal.replicated_sequence;
BEGIN
  FOR s IN SELECT * FROM pgquorum_internal.sequences_of(target) LOOP
    layout := pgquorum_internal.sequence_layout(s.sequence, CASE WHEN floors = '{}' OR floors ? '' THEN floors -> '' -> s.column_name::text
                                                                 ELSE '{"block": 1, "phase": 0}' END);
    PERFORM pgquorum_internal.align_sequence(layout, greatest(pgquorum_internal.highest_value(target, s.column_name)::numeric + layout.block,
                                                              (floors ->> s.column_name::text)::numeric));
  END LOOP;
END
$$;

-- Of a table that is no longer replicated; a sequence that another one uses as well stays as it is. It continues above the rows
-- of all sites. NULL: this site has a new ID, and all sequences move to its values.
CREATE FUNCTION pgquorum_internal.restore_sequences(target regclass) RETURNS void
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp SET pgquorum.replicate_ddl = off AS $$
DECLARE
  s record;
  highest bigint;
BEGIN
  PERFORM pgquorum_internal.align_sequence(r, NULL)
  FROM pgquorum_internal.replicated_sequence r JOIN pg_sequence ON seqrelid = r.sequence WHERE target IS NULL;
  FOR s IN DELETE FROM pgquorum_internal.replicated_sequence r USING pgquorum_internal.sequences_of(target) o, pg_sequence q
           WHERE r.sequence = o.sequence AND q.seqrelid = r.sequence
             AND NOT EXISTS (SELECT FROM pgquorum_internal.replicated_table t, pgquorum_internal.sequences_of(t.relation) other
                             WHERE other.sequence = r.sequence AND t.relation <> target)
           RETURNING o.sequence, o.column_name, r.own_increment, greatest(r.own_start, q.seqmin) AS start, q.seqmax LOOP
    EXECUTE format('ALTER SEQUENCE %s INCREMENT BY %s START WITH %s', s.sequence, s.own_increment, s.start);
    highest := pgquorum_internal.highest_value(target, s.column_name);
    IF highest BETWEEN pgquorum_internal.sequence_position(s.sequence, 0) AND s.seqmax THEN
      PERFORM setval(s.sequence, highest);
    END IF;
  END LOOP;
END
$$;

-- ---- sequences without a column ------------------------------------------------------------------------------

-- Applications take IDs from them, and nothing says for which table.
CREATE FUNCTION pgquorum_internal.standalone_sequences(schema_name text) RETURNS SETOF pg_class
LANGUAGE sql STABLE SET search_path = pg_catalog, pg_temp AS $$
  SELECT c FROM pg_class c JOIN pg_sequence q ON q.seqrelid = c.oid JOIN pg_namespace n ON n.oid = c.relnamespace
  WHERE n.nspname = schema_name AND NOT q.seqcycle AND q.seqincrement > 0
    AND NOT EXISTS (SELECT FROM pg_depend WHERE classid = 'pg_class'::regclass AND objid = c.oid AND deptype IN ('a', 'i', 'e'))
    AND NOT EXISTS (SELECT FROM pg_depend WHERE classid = 'pg_attrdef'::regclass AND refclassid = 'pg_class'::regclass AND refobjid = c.oid)
  ORDER BY c.relname
$$;

-- By name: layout and floor of those that are spread.
CREATE FUNCTION pgquorum_internal.schema_sequence_floors(schema_name text) RETURNS jsonb
LANGUAGE sql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
  SELECT coalesce(jsonb_object_agg(s.relname, to_jsonb(r) || jsonb_build_object('floor', pgquorum_internal.sequence_position(s.oid, r.block))), '{}')
  FROM pgquorum_internal.standalone_sequences(schema_name) s JOIN pgquorum_internal.replicated_sequence r ON r.sequence = s.oid
$$;

-- For a schema with replicated tables. `floors`: the result at the site that adds one, or through which this one joins.
CREATE FUNCTION pgquorum_internal.spread_schema_sequences(schema_name text, floors jsonb) RETURNS jsonb
LANGUAGE sql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
  SELECT pgquorum_internal.align_sequence(pgquorum_internal.sequence_layout(s.oid, sent), (sent ->> 'floor')::numeric)
  FROM pgquorum_internal.standalone_sequences(schema_name) s, LATERAL (SELECT floors -> s.relname::text) f(sent);
  SELECT pgquorum_internal.schema_sequence_floors(schema_name);
$$;

-- ---- what users do to them -----------------------------------------------------------------------------------

CREATE FUNCTION pgquorum_internal.watch_sequences() RETURNS event_trigger
LANGUAGE plpgsql VOLATILE SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  s record;
BEGIN
  IF NOT EXISTS (SELECT FROM pgquorum_internal.replicated_sequence) THEN
    RETURN;
  END IF;
  FOR s IN SELECT r.sequence::regclass, q.seqincrement > 0 AND q.seqincrement::numeric NOT IN (r.block, r.block::numeric * pgquorum_internal.sequence_step()) AS resized
           FROM pgquorum_internal.replicated_sequence r JOIN pg_sequence q ON q.seqrelid = r.sequence
           WHERE r.sequence IN (SELECT objid FROM pg_event_trigger_ddl_commands() WHERE classid = 'pg_class'::regclass) LOOP
    IF s.resized AND pgquorum_internal.sites_would_differ() AND NOT pgquorum_internal.has_branches() THEN
      RAISE EXCEPTION 'the increment of replicated sequence % cannot be changed at one site', s.sequence USING ERRCODE = '0A000',
        DETAIL = 'Its values would overlap with those of other sites.', HINT = 'Run the statement with system.replicate_ddl().';
    END IF;
    IF pgquorum_internal.spread_sequence(s.sequence) IS NULL THEN  -- the site has left its group
      DELETE FROM pgquorum_internal.replicated_sequence r USING pg_sequence q
      WHERE r.sequence = s.sequence AND q.seqrelid = r.sequence AND q.seqincrement <> r.block::numeric * pgquorum_internal.sequence_step();
    END IF;
  END LOOP;
END
$$;
CREATE EVENT TRIGGER pgquorum_sequences ON ddl_command_end WHEN TAG IN ('ALTER SEQUENCE', 'ALTER TABLE')
  EXECUTE FUNCTION pgquorum_internal.watch_sequences();
ALTER EVENT TRIGGER pgquorum_sequences ENABLE ALWAYS;

-- What setval() stores in place of `value` (extension/replication/own_setval.cpp). It rejects a value out of bounds itself.
CREATE FUNCTION pgquorum_internal.rounded_for_setval(seq oid, value bigint) RETURNS bigint
LANGUAGE sql STABLE SET search_path = pg_catalog, pg_temp AS $$
  SELECT coalesce((SELECT pgquorum_internal.own_value(r, value)::bigint
                   FROM pgquorum_internal.replicated_sequence r JOIN pg_sequence q ON q.seqrelid = r.sequence
                   WHERE r.sequence = seq AND value BETWEEN q.seqmin AND q.seqmax), value)
$$;

CREATE FUNCTION pgquorum_internal.setval(regclass, bigint) RETURNS bigint
LANGUAGE c VOLATILE STRICT PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgquorum_setval';
COMMENT ON FUNCTION pgquorum_internal.setval(regclass, bigint) IS 'takes the place of pg_catalog.setval() in plans';
CREATE FUNCTION pgquorum_internal.setval(regclass, bigint, boolean) RETURNS bigint
LANGUAGE c VOLATILE STRICT PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgquorum_setval';
COMMENT ON FUNCTION pgquorum_internal.setval(regclass, bigint, boolean) IS 'takes the place of pg_catalog.setval() in plans';
GRANT EXECUTE ON FUNCTION pgquorum_internal.setval(regclass, bigint), pgquorum_internal.setval(regclass, bigint, boolean) TO PUBLIC;

-- Those that were moved in a way that nothing intercepts. Monitoring does not wait for a lock.
CREATE FUNCTION pgquorum_internal.misaligned_sequences() RETURNS SETOF regclass
LANGUAGE sql VOLATILE SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
  SELECT (r).sequence::regclass
  FROM (SELECT r FROM pgquorum_internal.replicated_sequence r JOIN pg_sequence q ON q.seqrelid = r.sequence
        WHERE NOT pg_is_in_recovery()
          AND r.sequence NOT IN (SELECT relation FROM pg_locks WHERE locktype = 'relation' AND mode = 'AccessExclusiveLock') OFFSET 0) s
  WHERE NOT pgquorum_internal.sequence_is_aligned(r)
$$;

-- ---- site IDs ------------------------------------------------------------------------------------------------

-- For a site that joins: never given before, and no living site has its remainder.
CREATE FUNCTION pgquorum_internal.next_site_id() RETURNS integer
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  living integer[] := pgquorum_internal.all_sites();
  highest integer := (SELECT max(id) FROM (SELECT unnest(living) UNION ALL SELECT site_id FROM pgquorum_internal.departed_site) s(id));
  step integer := pgquorum_internal.sequence_step();
  found integer := (SELECT min(i) FROM generate_series(highest + 1, highest + step) i
                    WHERE NOT EXISTS (SELECT FROM unnest(living) l WHERE (i - l) % step = 0));
BEGIN
  IF found IS NULL THEN
    RAISE EXCEPTION 'a replication group has % sites at most', step USING ERRCODE = '54000',
      DETAIL = 'The sequences of its tables have no place for another one.';
  END IF;
  RETURN found;
END
$$;

REVOKE ALL ON FUNCTION pgquorum_internal.sequence_step(), pgquorum_internal.sequences_of(regclass),
  pgquorum_internal.sequence_problem(regclass), pgquorum_internal.sequence_floors(regclass),
  pgquorum_internal.spread_sequences(regclass, jsonb), pgquorum_internal.restore_sequences(regclass),
  pgquorum_internal.next_site_id(), pgquorum_internal.own_value(pgquorum_internal.replicated_sequence, numeric),
  pgquorum_internal.sequence_position(regclass, bigint), pgquorum_internal.sequence_layout(regclass, jsonb),
  pgquorum_internal.sequence_is_aligned(pgquorum_internal.replicated_sequence),
  pgquorum_internal.align_sequence(pgquorum_internal.replicated_sequence, numeric), pgquorum_internal.spread_sequence(regclass, bigint),
  pgquorum_internal.highest_value(regclass, name), pgquorum_internal.standalone_sequences(text),
  pgquorum_internal.schema_sequence_floors(text), pgquorum_internal.spread_schema_sequences(text, jsonb),
  pgquorum_internal.watch_sequences(), pgquorum_internal.rounded_for_setval(oid, bigint), pgquorum_internal.misaligned_sequences() FROM PUBLIC;
GRANT EXECUTE ON FUNCTION pgquorum_internal.misaligned_sequences() TO pgquorum_monitor;
