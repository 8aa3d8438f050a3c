-- Multi-master: rows that a migration seeds get the IDs that one server would give them. See docs/design/0034.
--
-- A sequence that a migration creates or takes is open: locked at all sites, and defined as its owner declared it. The commit closes
-- it: it is spread again, and the next values are reserved for the issuing site. No row of an open sequence ever commits.

CREATE FUNCTION pgquorum_internal.nextval(regclass) RETURNS bigint
LANGUAGE c VOLATILE STRICT PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgquorum_nextval';
COMMENT ON FUNCTION pgquorum_internal.nextval(regclass) IS 'takes the place of pg_catalog.nextval() in plans';
CREATE FUNCTION pgquorum_internal.next_identity(internal) RETURNS bigint
LANGUAGE c VOLATILE STRICT PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgquorum_next_identity';
COMMENT ON FUNCTION pgquorum_internal.next_identity(internal) IS 'takes the place of an identity column''s default in plans';
GRANT EXECUTE ON FUNCTION pgquorum_internal.nextval(regclass), pgquorum_internal.next_identity(internal) TO PUBLIC;

CREATE FUNCTION pgquorum_internal.close_sequence_at_commit(seq regclass) RETURNS void
LANGUAGE c VOLATILE STRICT PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgquorum_close_sequence_at_commit';
-- The first unused value; NULL if its block does not lie below `below`, or the sequence is in ordinary use.
CREATE FUNCTION pgquorum_internal.draw_reserved(seq regclass, block bigint, below bigint) RETURNS bigint
LANGUAGE c VOLATILE STRICT PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgquorum_draw_reserved';

-- ---- at each site --------------------------------------------------------------------------------------------

-- Opens a sequence that this transaction has created and not spread yet. Returns whether it is open.
CREATE FUNCTION pgquorum_internal.open_if_new(seq regclass) RETURNS boolean
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  layout pgquorum_internal.replicated_sequence := (SELECT r FROM pgquorum_internal.replicated_sequence r WHERE r.sequence = seq);
BEGIN
  IF layout IS NULL AND pgquorum_internal.is_new_relation(seq) THEN
    layout := pgquorum_internal.sequence_layout(seq, NULL);
    layout.is_open := true;
    layout.reserved_for := (SELECT site_id FROM pgquorum_internal.replication_group);
    INSERT INTO pgquorum_internal.replicated_sequence SELECT layout.*;
    PERFORM pgquorum_internal.close_sequence_at_commit(seq);
  END IF;
  RETURN layout.is_open IS TRUE;
END
$$;

-- Whether it is spread here, and no ordinary transaction has drawn from it since it was last positioned.
CREATE FUNCTION pgquorum_internal.sequence_is_at_rest(key text) RETURNS boolean
LANGUAGE plpgsql VOLATILE SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  seq regclass := pgquorum_internal.find_sequence(key);
  at_rest boolean := false;
BEGIN
  IF seq IS NOT NULL THEN
    EXECUTE format('SELECT NOT is_called OR log_cnt < 0 FROM %s', seq) INTO at_rest;
  END IF;
  RETURN at_rest;
END
$$;

CREATE FUNCTION pgquorum_internal.continue_open_sequence(seq regclass, next numeric) RETURNS void
LANGUAGE sql VOLATILE SET search_path = pg_catalog, pg_temp
AS $$ SELECT setval(seq, least(next, seqmax)::bigint, next > seqmax) FROM pg_sequence WHERE seqrelid = seq $$;

-- Returns the first value that this site has not used; NULL if the sequence is not spread here.
CREATE FUNCTION pgquorum_internal.open_sequence(key text) RETURNS numeric
LANGUAGE plpgsql VOLATILE SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET lock_timeout = '30s' AS $$
DECLARE
  seq regclass := pgquorum_internal.find_sequence(key);
  layout pgquorum_internal.replicated_sequence;
  unused numeric;
BEGIN
  IF seq IS NOT NULL THEN
    PERFORM pgquorum_internal.lock_sequence(pgquorum_internal.check_site_access(seq)), pgquorum_internal.close_sequence_at_commit(seq);
    UPDATE pgquorum_internal.replicated_sequence SET is_open = true WHERE sequence = seq RETURNING * INTO layout;
    unused := pgquorum_internal.first_unused(seq, layout.block);
    PERFORM pgquorum_internal.alter_sequence(seq, layout.own_increment, least(greatest(layout.own_start, seqmin), seqmax), seqmin)
    FROM pg_sequence WHERE seqrelid = seq;
    PERFORM pgquorum_internal.continue_open_sequence(seq, unused);
  END IF;
  RETURN unused;
END
$$;

-- The layout that an open sequence's definition calls for, without a reserve.
CREATE FUNCTION pgquorum_internal.closing_layout(opened pgquorum_internal.replicated_sequence) RETURNS pgquorum_internal.replicated_sequence
LANGUAGE plpgsql STABLE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  RETURN (SELECT ROW(seqrelid, seqincrement, seqstart, seqincrement, mod(opened.phase, seqincrement), NULL, NULL, false)
                 ::pgquorum_internal.replicated_sequence
          FROM pg_sequence WHERE seqrelid = opened.sequence);
END
$$;

-- By key: the issuing site's layouts, each with its floor.
CREATE FUNCTION pgquorum_internal.close_sequences_as(closed jsonb) RETURNS void
LANGUAGE plpgsql VOLATILE SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  s record;
BEGIN
  FOR s IN SELECT pgquorum_internal.find_sequence(key) AS sequence, value FROM jsonb_each(closed) LOOP
    PERFORM pgquorum_internal.align_sequence(pgquorum_internal.sequence_layout(pgquorum_internal.check_site_access(s.sequence), s.value),
                                             (s.value ->> 'floor')::numeric)
    FROM pgquorum_internal.replicated_sequence r WHERE r.sequence = s.sequence AND r.is_open;
  END LOOP;
END
$$;

-- A crash inside draw_reserved() can leave a sequence on a value of the reserve that it would count on from.
CREATE FUNCTION pgquorum_internal.realign_interrupted_seeds() RETURNS void
LANGUAGE sql VOLATILE SET search_path = pg_catalog, pg_temp SET lock_timeout = '1s' AS $$
  SELECT count(pgquorum_internal.align_sequence(r, NULL))
  FROM pgquorum_internal.misaligned_sequences() m JOIN pgquorum_internal.replicated_sequence r ON r.sequence = m
       JOIN pgquorum_internal.replication_group g ON g.site_id = r.reserved_for
$$;

-- ---- where the migration is issued ---------------------------------------------------------------------------

-- Opens a spread sequence at all sites, and continues it above all their values. Unless `always`, only if it is at rest at all of them.
CREATE FUNCTION pgquorum_internal.take_sequence(layout pgquorum_internal.replicated_sequence, always boolean) RETURNS void
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  seq regclass := layout.sequence;
  key text := pgquorum_internal.sequence_key(seq);
  at_rest boolean;
  has_departed boolean := EXISTS (SELECT FROM pgquorum_internal.departed_site);
  tables oid[] := ARRAY(SELECT r.relation FROM pgquorum_internal.sequence_columns(seq) c
                        JOIN pgquorum_internal.replicated_table r ON r.relation = c.relation);
  unused numeric;
BEGIN
  IF NOT pgquorum_internal.all_sites_are_current() THEN
    IF always THEN
      RAISE EXCEPTION 'sequence % cannot be altered while a site runs an earlier release', seq USING ERRCODE = '0A000',
        DETAIL = 'That site does not know which values are reserved.', HINT = 'Upgrade every site and run ALTER EXTENSION pgquorum UPDATE there.';
    END IF;
    RETURN;
  END IF;
  -- Only rows tell which values a departed site has used.
  at_rest := true = ALL (pgquorum_internal.run_everywhere(format('SELECT pgquorum_internal.sequence_is_at_rest(%L)', key))::boolean[])
             AND (tables <> '{}' OR NOT has_departed);
  IF at_rest OR always THEN
    -- Writers lock the table before the sequence.
    PERFORM pgquorum_internal.quiesce_tables('{}', tables);
    SELECT max(u::numeric) INTO unused
    FROM unnest(pgquorum_internal.run_everywhere(format('SELECT pgquorum_internal.open_sequence(%L)', key))) u;
    PERFORM pgquorum_internal.continue_open_sequence(seq, greatest(unused, (
      SELECT max(pgquorum_internal.highest_value(c.relation, c.column_name))::numeric + layout.block
      FROM pgquorum_internal.sequence_columns(seq) c WHERE has_departed AND c.relation = ANY (tables))));
    UPDATE pgquorum_internal.replicated_sequence
    SET reserved_for = (SELECT site_id FROM pgquorum_internal.replication_group WHERE at_rest) WHERE sequence = seq;
  END IF;
END
$$;

-- For a migration, or the owner of a sequence that is at rest here. NULL: the caller takes the sequence's next value.
CREATE FUNCTION pgquorum_internal.seed_value(seq regclass) RETURNS bigint
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  layout pgquorum_internal.replicated_sequence := pgquorum_internal.current_layout(seq);
  seed bigint := (SELECT pgquorum_internal.draw_reserved(seq, layout.block, layout.reserved_below)
                  FROM pgquorum_internal.replication_group WHERE site_id = layout.reserved_for);
BEGIN
  IF seed IS NULL AND layout.sequence IS NOT NULL AND pgquorum_internal.has_changed_schema() THEN
    PERFORM pgquorum_internal.take_sequence(layout, false);
  END IF;
  RETURN seed;
END
$$;

-- Each site's own RESTART or START could lead into the reserve, and any change would forget how much of it is left.
CREATE FUNCTION pgquorum_internal.before_alter_sequence(seq regclass) RETURNS void
LANGUAGE sql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
  SELECT pgquorum_internal.take_sequence(r, true) FROM pgquorum_internal.replicated_sequence r
  WHERE r.sequence = seq AND r.reserved_below IS NOT NULL AND NOT r.is_open AND pgquorum_internal.has_changed_schema()
$$;

CREATE FUNCTION pgquorum_internal.before_alter_identity(target regclass, altered name) RETURNS void
LANGUAGE sql VOLATILE SET search_path = pg_catalog, pg_temp
AS $$ SELECT pgquorum_internal.before_alter_sequence(sequence) FROM pgquorum_internal.sequences_of(target) WHERE column_name = altered $$;

-- CREATE TABLE … LIKE copies the increment and start that an identity column has at this site. The copy gets the declared ones.
CREATE FUNCTION pgquorum_internal.after_like(source regclass, target regclass) RETURNS void
LANGUAGE sql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
  SELECT count(pgquorum_internal.alter_sequence(pg_get_serial_sequence(target::text, a.attname)::regclass, r.own_increment, start, start))
  FROM pg_attribute a JOIN pgquorum_internal.sequences_of(source) s ON s.column_name = a.attname
       JOIN pgquorum_internal.replicated_sequence r ON r.sequence = s.sequence JOIN pg_sequence q ON q.seqrelid = r.sequence,
       least(greatest(r.own_start, q.seqmin), q.seqmax) start
  WHERE a.attrelid = target AND a.attidentity <> '' AND NOT r.is_open AND pgquorum_internal.is_new_relation(target)
$$;

CREATE FUNCTION pgquorum_internal.before_copy(target regclass, given text[]) RETURNS void
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  IF pgquorum_internal.has_changed_schema() THEN
    PERFORM pgquorum_internal.take_sequence(r, false)
    FROM pgquorum_internal.sequences_of(target) s,
         LATERAL (SELECT r FROM pgquorum_internal.replicated_sequence r WHERE r.sequence = s.sequence AND NOT r.is_open OFFSET 0) l
    WHERE s.column_name <> ALL (given);
  END IF;
END
$$;

-- Closes those that are open, here and in a migration's branches.
CREATE FUNCTION pgquorum_internal.close_sequences(sequences oid[]) RETURNS void
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  reserved_blocks CONSTANT numeric := 256;
  opened pgquorum_internal.replicated_sequence;
  layout pgquorum_internal.replicated_sequence;
  reserves boolean;
  floor numeric;
  closed jsonb := '{}';
BEGIN
  FOR opened IN SELECT * FROM pgquorum_internal.replicated_sequence WHERE sequence = ANY (sequences) AND is_open LOOP
    layout := pgquorum_internal.closing_layout(opened);
    IF layout.sequence IS NULL OR NOT EXISTS (SELECT FROM pgquorum_internal.replication_group) THEN
      DELETE FROM pgquorum_internal.replicated_sequence WHERE sequence = opened.sequence;
      CONTINUE;
    END IF;
    reserves := pgquorum_internal.has_changed_schema() AND pgquorum_internal.all_sites_are_current();
    IF pgquorum_internal.has_changed_schema() AND NOT reserves AND (SELECT seqcycle FROM pg_sequence WHERE seqrelid = layout.sequence) THEN
      RAISE EXCEPTION 'sequence % cannot cycle while a site runs an earlier release', layout.sequence::regclass USING ERRCODE = '0A000',
        DETAIL = 'That site would give the values of all sites.', HINT = 'Upgrade every site and run ALTER EXTENSION pgquorum UPDATE there.';
    END IF;
    floor := pgquorum_internal.sequence_position(layout.sequence, layout.block);
    -- A short sequence has no values to spare.
    IF reserves AND opened.reserved_for IS NOT NULL AND floor + reserved_blocks * layout.block * pgquorum_internal.sequence_step()
                                                      < (SELECT seqmax FROM pg_sequence WHERE seqrelid = layout.sequence) THEN
      layout.reserved_for := opened.reserved_for;
      layout.reserved_below := floor + reserved_blocks * layout.block;
    END IF;
    PERFORM pgquorum_internal.align_sequence(layout, NULL);
    closed := closed || CASE WHEN reserves
      THEN jsonb_build_object(pgquorum_internal.sequence_key(layout.sequence), to_jsonb(layout) || jsonb_build_object('floor', floor))
      ELSE jsonb_build_object(layout.sequence::regclass, floor) END;
  END LOOP;
  IF closed <> '{}' AND pgquorum_internal.has_changed_schema() THEN
    PERFORM pgquorum_internal.run_in_branches(format('SELECT pgquorum_internal.%s(%L)',
                                                     CASE WHEN reserves THEN 'close_sequences_as' ELSE 'raise_sequences' END, closed));
  END IF;
END
$$;

REVOKE ALL ON FUNCTION pgquorum_internal.close_sequence_at_commit(regclass), pgquorum_internal.draw_reserved(regclass, bigint, bigint),
  pgquorum_internal.open_if_new(regclass), pgquorum_internal.sequence_is_at_rest(text),
  pgquorum_internal.continue_open_sequence(regclass, numeric), pgquorum_internal.open_sequence(text),
  pgquorum_internal.closing_layout(pgquorum_internal.replicated_sequence), pgquorum_internal.close_sequences_as(jsonb),
  pgquorum_internal.realign_interrupted_seeds(),
  pgquorum_internal.take_sequence(pgquorum_internal.replicated_sequence, boolean), pgquorum_internal.seed_value(regclass),
  pgquorum_internal.before_alter_sequence(regclass), pgquorum_internal.before_alter_identity(regclass, name),
  pgquorum_internal.after_like(regclass, regclass), pgquorum_internal.before_copy(regclass, text[]),
  pgquorum_internal.close_sequences(oid[]) FROM PUBLIC;
-- What sites call at each other, under the rules of site_role.sql.
GRANT EXECUTE ON FUNCTION pgquorum_internal.sequence_is_at_rest(text), pgquorum_internal.open_sequence(text),
  pgquorum_internal.close_sequences_as(jsonb) TO pgquorum_site;
