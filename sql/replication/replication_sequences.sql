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
  phase bigint NOT NULL DEFAULT 0,
  -- The site that last seeded the sequence, and the value below which all others give none (sequence_seeds.sql).
  reserved_for integer,
  reserved_below bigint,
  is_open boolean NOT NULL DEFAULT false
);

-- Calls of setval() that a site has not been told of (sequence_setval.sql). Each replaces the lower ones that it can lock.
CREATE TABLE pgquorum_internal.pending_setval (
  site_id integer NOT NULL,
  sequence oid NOT NULL,
  floor bigint NOT NULL
);
CREATE INDEX pending_setval_site ON pgquorum_internal.pending_setval (site_id, sequence);

CREATE FUNCTION pgquorum_internal.sequence_step() RETURNS integer LANGUAGE sql IMMUTABLE AS 'SELECT 16';

-- Of identity and serial columns, and of defaults that call nextval().
CREATE FUNCTION pgquorum_internal.sequences_of(target regclass, OUT sequence regclass, OUT column_name name) RETURNS SETOF record
LANGUAGE c STABLE STRICT PARALLEL UNSAFE ROWS 1 AS 'MODULE_PATHNAME', 'pgquorum_sequences_of';

-- The other way round.
CREATE FUNCTION pgquorum_internal.sequence_columns(seq regclass, OUT relation oid, OUT column_name name) RETURNS SETOF record
LANGUAGE plpgsql STABLE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  RETURN QUERY
  SELECT u.relation, (SELECT attname FROM pg_attribute WHERE attrelid = u.relation AND attnum = u.attnum)
  FROM (SELECT refobjid, refobjsubid FROM pg_depend
        WHERE classid = 'pg_class'::regclass AND objid = seq AND refclassid = 'pg_class'::regclass AND deptype IN ('a', 'i')
        UNION
        SELECT f.adrelid, f.adnum FROM pg_depend d, LATERAL (SELECT adrelid, adnum FROM pg_attrdef WHERE oid = d.objid OFFSET 0) f
        WHERE d.refclassid = 'pg_class'::regclass AND d.refobjid = seq AND d.classid = 'pg_attrdef'::regclass) u(relation, attnum);
END
$$;

-- How sites name a sequence to each other: by a column of a replicated table if it has one, as its own name may differ.
CREATE FUNCTION pgquorum_internal.sequence_key(seq regclass) RETURNS text
LANGUAGE plpgsql STABLE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  RETURN coalesce((SELECT ARRAY[c.relation::regclass::text, c.column_name] FROM pgquorum_internal.sequence_columns(seq) c
                   WHERE EXISTS (SELECT FROM pgquorum_internal.replicated_table t WHERE t.relation = c.relation OFFSET 0) ORDER BY 1 LIMIT 1),
                  '{NULL, NULL}') || seq::text;
END
$$;

-- NULL if no such sequence is replicated here.
CREATE FUNCTION pgquorum_internal.find_sequence(key text) RETURNS regclass
LANGUAGE plpgsql STABLE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  parts text[] := key;
  named oid := to_regclass(parts[3]);
  -- A column can own one sequence and call another, and sequences_of() has one column for each.
  candidates oid[] := ARRAY(SELECT sequence FROM pgquorum_internal.sequences_of(to_regclass(parts[1])) WHERE column_name = parts[2]);
  seq oid := CASE WHEN cardinality(candidates) = 1 THEN candidates[1] ELSE named END;
BEGIN
  RETURN (SELECT sequence FROM pgquorum_internal.replicated_sequence WHERE sequence = seq);
END
$$;

-- It ascends, and does not cycle or only at an end that is out of reach.
CREATE FUNCTION pgquorum_internal.gives_ids(q pg_catalog.pg_sequence) RETURNS boolean
LANGUAGE plpgsql IMMUTABLE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  RETURN q.seqincrement > 0 AND (NOT q.seqcycle OR q.seqmax >= 1::bigint << 62);
END
$$;

-- Why a sequence cannot be spread, or NULL.
CREATE FUNCTION pgquorum_internal.sequence_problem(target regclass) RETURNS text
LANGUAGE plpgsql STABLE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  RETURN (SELECT format('Its sequence %s %s.', s.sequence, CASE WHEN q.seqincrement > 0 THEN 'starts again when it has reached its end'
                                                                ELSE 'counts downwards' END)
          FROM pgquorum_internal.sequences_of(target) s JOIN pg_sequence q ON q.seqrelid = s.sequence
          WHERE NOT pgquorum_internal.gives_ids(q) LIMIT 1);
END
$$;

-- ---- one sequence --------------------------------------------------------------------------------------------

-- Stops nextval() of other transactions until this one ends.
CREATE FUNCTION pgquorum_internal.lock_sequence(seq regclass) RETURNS void
LANGUAGE c VOLATILE STRICT PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgquorum_lock_sequence';
-- ALTER SEQUENCE, without event triggers and at this site only.
CREATE FUNCTION pgquorum_internal.alter_sequence(seq regclass, increment bigint, start bigint, restart bigint) RETURNS void
LANGUAGE c VOLATILE STRICT PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgquorum_alter_sequence';
-- Records first_unused(), if the sequence is still in the given state.
CREATE FUNCTION pgquorum_internal.mark_sequence(seq regclass, last_value bigint, is_called boolean, unused bigint) RETURNS void
LANGUAGE c VOLATILE STRICT PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgquorum_mark_sequence';
-- Makes a spread sequence give no value below `floor`. It never moves back, and needs no lock against nextval().
CREATE FUNCTION pgquorum_internal.advance_sequence(seq regclass, floor bigint) RETURNS void
LANGUAGE c VOLATILE STRICT PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgquorum_advance_sequence';

-- The first value from `floor` on that is this site's; NULL outside a group.
CREATE FUNCTION pgquorum_internal.own_value(layout pgquorum_internal.replicated_sequence, floor numeric) RETURNS numeric
LANGUAGE plpgsql STABLE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  site integer := (SELECT site_id FROM pgquorum_internal.replication_group);
  step numeric := layout.block::numeric * pgquorum_internal.sequence_step();
  lowest numeric := greatest(floor, CASE WHEN layout.reserved_for <> site THEN layout.reserved_below END);
BEGIN
  RETURN lowest + mod(mod(layout.phase + layout.block::numeric * site - lowest, step) + step, step);
END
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

-- The same, but before it was rounded up to one of this site's (pgcommon/sequence_state.h).
CREATE FUNCTION pgquorum_internal.first_unused(seq regclass, block bigint) RETURNS numeric
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  lowest numeric;
BEGIN
  EXECUTE format('SELECT last_value::numeric + CASE WHEN log_cnt < 0 THEN is_called::integer * $2 + log_cnt + 1 ELSE is_called::integer * $1 END FROM %s',
                 seq) INTO lowest USING block, (SELECT seqincrement FROM pg_sequence WHERE seqrelid = seq);
  RETURN lowest;
END
$$;

-- For a caller that has locked the sequence. NULL unless it is spread; 40001 if the transaction's snapshot shows an earlier layout.
CREATE FUNCTION pgquorum_internal.current_layout(seq regclass) RETURNS pgquorum_internal.replicated_sequence
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  IF current_setting('transaction_isolation') <> 'read committed' THEN
    PERFORM FROM pgquorum_internal.replicated_sequence WHERE sequence = seq FOR SHARE;
  END IF;
  RETURN (SELECT r FROM pgquorum_internal.replicated_sequence r, pgquorum_internal.replication_group WHERE r.sequence = seq AND NOT r.is_open);
END
$$;

-- The layout that another site has sent, or else the recorded one, or else the one that the sequence's definition calls for.
CREATE FUNCTION pgquorum_internal.sequence_layout(seq regclass, sent jsonb) RETURNS pgquorum_internal.replicated_sequence
LANGUAGE plpgsql STABLE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  RETURN (SELECT jsonb_populate_record(
            coalesce((SELECT r FROM pgquorum_internal.replicated_sequence r WHERE r.sequence = seq),
                     ROW(seq, seqincrement, seqstart, seqincrement, mod(seqstart, seqincrement), NULL, NULL, false)::pgquorum_internal.replicated_sequence),
            coalesce(sent, '{}') - 'sequence')
          FROM pg_sequence WHERE seqrelid = seq);
END
$$;

-- Whether the sequence gives only values of this site, also after a RESTART.
CREATE FUNCTION pgquorum_internal.sequence_is_aligned(layout pgquorum_internal.replicated_sequence) RETURNS boolean
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  RETURN (SELECT seqincrement = layout.block::numeric * pgquorum_internal.sequence_step()
                 AND seqstart = pgquorum_internal.own_value(layout, seqstart) AND last = pgquorum_internal.own_value(layout, last)
          FROM pg_sequence, pgquorum_internal.sequence_position(layout.sequence, 0) last WHERE seqrelid = layout.sequence);
END
$$;

-- Makes the sequence follow the layout from `floor` on, unless it does. It never moves back.
CREATE FUNCTION pgquorum_internal.align_sequence(layout pgquorum_internal.replicated_sequence, floor numeric) RETURNS void
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  seq regclass := layout.sequence;
  step numeric := layout.block::numeric * pgquorum_internal.sequence_step();
  highest bigint := (SELECT seqmax FROM pg_sequence WHERE seqrelid = seq);
  start numeric := pgquorum_internal.own_value(layout, greatest(layout.own_start, (SELECT seqmin FROM pg_sequence WHERE seqrelid = seq)));
  next numeric;
  unused numeric;
BEGIN
  IF layout IN (SELECT r FROM pgquorum_internal.replicated_sequence r WHERE r.sequence = seq) THEN
    IF layout.is_open THEN
      PERFORM pgquorum_internal.advance_sequence(seq, least(floor, highest)::bigint) WHERE floor IS NOT NULL;
      RETURN;
    ELSIF pgquorum_internal.sequence_is_aligned(layout)
          AND (pgquorum_internal.own_value(layout, pgquorum_internal.sequence_position(seq, layout.block)) < floor) IS NOT TRUE THEN
      RETURN;
    END IF;
  END IF;
  PERFORM pgquorum_internal.lock_sequence(seq);
  unused := pgquorum_internal.first_unused(seq, layout.block);
  next := pgquorum_internal.own_value(layout, greatest(pgquorum_internal.sequence_position(seq, layout.block), floor));
  IF greatest(start, next) > highest THEN
    RAISE EXCEPTION 'sequence % has no values left for this site', seq USING ERRCODE = '55000',
      DETAIL = format('It ends at %s; each site takes every %sth value.', highest, step), HINT = 'Raise its MAXVALUE.';
  END IF;
  PERFORM pgquorum_internal.alter_sequence(seq, step::bigint, start::bigint, next::bigint);
  PERFORM pgquorum_internal.mark_sequence(seq, next::bigint, false, least(unused, next)::bigint);
  DELETE FROM pgquorum_internal.replicated_sequence r WHERE r.sequence = seq;
  INSERT INTO pgquorum_internal.replicated_sequence SELECT layout.*;
END
$$;

-- For a sequence that is new or was altered; returns its next value here. After a change of the increment, every site must call
-- it again with the greatest result as `floor`. NULL: that is not needed. A sequence that cycles or descends gives no IDs and is
-- left alone, and close_sequences() sees to one that is new or has a reserve.
CREATE FUNCTION pgquorum_internal.spread_sequence(seq regclass, floor bigint DEFAULT NULL) RETURNS bigint
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  layout pgquorum_internal.replicated_sequence := pgquorum_internal.sequence_layout(seq, NULL);
  known boolean := EXISTS (SELECT FROM pgquorum_internal.replicated_sequence r WHERE r.sequence = seq);
  defined pg_sequence := (SELECT q FROM pg_sequence q WHERE seqrelid = seq);
  used numeric;
BEGIN
  IF NOT EXISTS (SELECT FROM pgquorum_internal.replication_group) OR NOT known AND NOT pgquorum_internal.gives_ids(defined) THEN
    RETURN NULL;
  ELSIF NOT pgquorum_internal.gives_ids(defined) THEN
    RAISE EXCEPTION 'replicated sequence % cannot cycle or descend', seq USING ERRCODE = '0A000',
      DETAIL = 'It would give values that other sites give too.', HINT = 'Create another sequence.';
  END IF;
  IF NOT layout.is_open THEN
    IF floor IS NULL AND pgquorum_internal.open_if_new(seq) THEN
      RETURN NULL;
    END IF;
  ELSIF floor IS NULL THEN
    RETURN NULL;
  ELSE  -- by an earlier release's schema change
    layout := pgquorum_internal.closing_layout(layout);
    known := false;
  END IF;
  IF known AND defined.seqstart <> pgquorum_internal.own_value(layout, defined.seqstart) THEN
    layout.own_start := defined.seqstart;
  END IF;
  IF known AND defined.seqincrement <> layout.block::numeric * pgquorum_internal.sequence_step() THEN
    used := pgquorum_internal.sequence_position(seq, layout.block);
    layout.own_increment := defined.seqincrement;
    layout.block := defined.seqincrement;
    layout.phase := mod(layout.phase, layout.block);
  END IF;
  PERFORM pgquorum_internal.align_sequence(layout, greatest(floor, used));
  PERFORM pgquorum_internal.advance_sequence(seq, used::bigint) WHERE used IS NOT NULL;
  RETURN CASE WHEN layout.reserved_below IS NULL
              THEN least(pgquorum_internal.own_value(layout, pgquorum_internal.sequence_position(seq, layout.block)), defined.seqmax) END;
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

CREATE FUNCTION pgquorum_internal.floor_key(seq regclass, column_name name) RETURNS text
LANGUAGE sql STABLE SET search_path = pg_catalog, pg_temp AS $$ SELECT ARRAY[column_name, relname]::text FROM pg_class WHERE oid = seq $$;

-- By column: the lowest value that neither the sequence has given here nor a row holds. Under the empty key, which release 0.1.0
-- ignores: the layouts. A column may have several sequences, so both are also given by column and sequence name.
CREATE FUNCTION pgquorum_internal.sequence_floors(target regclass) RETURNS jsonb
LANGUAGE sql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
  SELECT pgquorum_internal.close_sequences(ARRAY(SELECT sequence FROM pgquorum_internal.sequences_of(target)));
  SELECT coalesce(jsonb_object_agg(key, greatest(pgquorum_internal.sequence_position(s.sequence, l.block), l.reserved_below,
                                                 pgquorum_internal.highest_value(target, s.column_name)::numeric + l.block)), '{}')
         || jsonb_build_object('', jsonb_object_agg(key, to_jsonb(l)))
  FROM pgquorum_internal.sequences_of(target) s, pgquorum_internal.sequence_layout(s.sequence, NULL) l,
       unnest(ARRAY[s.column_name::text, pgquorum_internal.floor_key(s.sequence, s.column_name)]) key
$$;

-- `floors`: of the site that adds the table, or through which this one joins.
CREATE FUNCTION pgquorum_internal.spread_sequences(target regclass, floors jsonb) RETURNS void
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  s record;
  key text;
  layout pgquorum_internal.replicated_sequence;
BEGIN
  FOR s IN SELECT *, pgquorum_internal.highest_value(target, column_name) AS highest FROM pgquorum_internal.sequences_of(target) LOOP
    CONTINUE WHEN CASE WHEN floors = '{}' AND s.highest IS NULL THEN pgquorum_internal.open_if_new(s.sequence) END;
    key := coalesce((SELECT k FROM pgquorum_internal.floor_key(s.sequence, s.column_name) k WHERE floors ? k), s.column_name);
    layout := pgquorum_internal.sequence_layout(s.sequence, CASE WHEN floors = '{}' OR floors ? '' THEN floors -> '' -> key
                                                                 ELSE '{"block": 1, "phase": 0}' END);
    PERFORM pgquorum_internal.align_sequence(layout, greatest(s.highest::numeric + layout.block, (floors ->> key)::numeric));
    PERFORM pgquorum_internal.advance_sequence(s.sequence, s.highest + layout.block) WHERE s.highest IS NOT NULL;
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
             AND NOT EXISTS (SELECT FROM pgquorum_internal.sequence_columns(r.sequence) other
                             JOIN pgquorum_internal.replicated_table t ON t.relation = other.relation WHERE t.relation <> target)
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

-- Applications take IDs from them, and nothing says for which table. Those of unlogged tables, of views, and of single
-- partitions of a replicated table count too.
CREATE FUNCTION pgquorum_internal.standalone_sequences(schema_name text) RETURNS SETOF pg_class
LANGUAGE plpgsql STABLE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  RETURN QUERY
  SELECT c.* FROM pg_class c JOIN pg_sequence q ON q.seqrelid = c.oid JOIN pg_namespace n ON n.oid = c.relnamespace
  WHERE n.nspname = schema_name AND pgquorum_internal.gives_ids(q)
    AND NOT EXISTS (SELECT FROM pg_depend WHERE classid = 'pg_class'::regclass AND objid = c.oid AND deptype = 'e')
    AND NOT EXISTS (SELECT FROM pgquorum_internal.sequence_columns(c.oid) u JOIN pg_class t ON t.oid = u.relation
                    WHERE t.relkind IN ('r', 'p') AND t.relpersistence <> 't'
                      AND t.oid NOT IN (SELECT relation FROM pgquorum_internal.unlogged_table)
                      AND NOT (t.relispartition AND pg_partition_root(t.oid) IN (SELECT relation FROM pgquorum_internal.replicated_table)))
  ORDER BY c.relname;
END
$$;

-- By name: layout and floor of those that are spread.
CREATE FUNCTION pgquorum_internal.schema_sequence_floors(schema_name text) RETURNS jsonb
LANGUAGE sql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
  SELECT pgquorum_internal.close_sequences(ARRAY(SELECT oid FROM pgquorum_internal.standalone_sequences(schema_name)));
  SELECT coalesce(jsonb_object_agg(s.relname, to_jsonb(r) || jsonb_build_object(
           'floor', greatest(pgquorum_internal.sequence_position(s.oid, r.block), r.reserved_below))), '{}')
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
LANGUAGE plpgsql VOLATILE SECURITY DEFINER SET search_path = pg_catalog, pg_temp
SET plan_cache_mode = force_generic_plan SET enable_seqscan = off SET jit = off AS $$
DECLARE
  s record;
BEGIN
  IF NOT EXISTS (SELECT FROM pg_event_trigger_ddl_commands() WHERE object_type = 'sequence') THEN
    RETURN;
  END IF;
  FOR s IN SELECT r.sequence::regclass, NOT r.is_open AND q.seqincrement > 0
                  AND q.seqincrement::numeric NOT IN (r.block, r.block::numeric * pgquorum_internal.sequence_step()) AS resized
           FROM pgquorum_internal.replicated_sequence r JOIN pg_sequence q ON q.seqrelid = r.sequence
           WHERE r.sequence = ANY (ARRAY(SELECT objid FROM pg_event_trigger_ddl_commands() WHERE classid = 'pg_class'::regclass)) LOOP
    IF s.resized AND pgquorum_internal.sites_would_differ() AND NOT pgquorum_internal.has_branches() THEN
      RAISE EXCEPTION 'the increment of replicated sequence % cannot be changed at one site', s.sequence USING ERRCODE = '0A000',
        DETAIL = 'Its values would overlap with those of other sites.', HINT = 'Run the statement with system.replicate_ddl().';
    END IF;
    PERFORM pgquorum_internal.spread_sequence(s.sequence);
    IF NOT EXISTS (SELECT FROM pgquorum_internal.replication_group) THEN  -- the site has left its group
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
-- Where this site has no value left, that is its last one.
CREATE FUNCTION pgquorum_internal.rounded_for_setval(seq oid, value bigint) RETURNS bigint
LANGUAGE sql STABLE SET search_path = pg_catalog, pg_temp AS $$
  SELECT coalesce((SELECT (own - CASE WHEN own > q.seqmax THEN q.seqincrement ELSE 0 END)::bigint
                   FROM pgquorum_internal.replicated_sequence r JOIN pg_sequence q ON q.seqrelid = r.sequence,
                        pgquorum_internal.own_value(r, value) own
                   WHERE r.sequence = seq AND NOT r.is_open AND value BETWEEN q.seqmin AND q.seqmax), value)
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
        WHERE NOT pg_is_in_recovery() AND NOT r.is_open
          AND r.sequence NOT IN (SELECT relation FROM pg_locks WHERE locktype = 'relation' AND mode = 'AccessExclusiveLock') OFFSET 0) s
  -- draw_reserved() passes through other values under this lock.
  WHERE CASE WHEN NOT pgquorum_internal.sequence_is_aligned(r) THEN
          CASE WHEN NOT EXISTS (SELECT FROM pg_locks WHERE relation = (r).sequence AND mode = 'ShareRowExclusiveLock' AND granted OFFSET 0)
               THEN NOT pgquorum_internal.sequence_is_aligned(r) END END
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
REVOKE ALL ON FUNCTION pgquorum_internal.sequence_columns(regclass), pgquorum_internal.lock_sequence(regclass),
  pgquorum_internal.mark_sequence(regclass, bigint, boolean, bigint), pgquorum_internal.advance_sequence(regclass, bigint),
  pgquorum_internal.alter_sequence(regclass, bigint, bigint, bigint), pgquorum_internal.first_unused(regclass, bigint),
  pgquorum_internal.current_layout(regclass), pgquorum_internal.gives_ids(pg_catalog.pg_sequence),
  pgquorum_internal.sequence_key(regclass), pgquorum_internal.find_sequence(text), pgquorum_internal.floor_key(regclass, name) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION pgquorum_internal.misaligned_sequences() TO pgquorum_monitor;
