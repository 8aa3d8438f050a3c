-- Multi-master: setval() stays on this site's values, and moves the sequences of the other sites past its value.
-- extension/replication/own_setval.cpp calls before_setval(), PostgreSQL's function and after_setval().

CREATE FUNCTION pgquorum_internal.before_setval(seq regclass, value bigint) RETURNS bigint
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  PERFORM pgquorum_internal.take_sequence(layout, false) FROM pgquorum_internal.current_layout(seq) layout
  WHERE layout.sequence IS NOT NULL AND pgquorum_internal.has_changed_schema();
  RETURN pgquorum_internal.rounded_for_setval(seq, value);
END
$$;

-- By key: the lowest values that the sequences may give here from now on. It waits for no transaction that only draws.
CREATE FUNCTION pgquorum_internal.advance_sequences(floors jsonb) RETURNS void
LANGUAGE plpgsql VOLATILE SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET lock_timeout = '2s' AS $$
DECLARE
  s record;
BEGIN
  FOR s IN SELECT pgquorum_internal.find_sequence(key) AS sequence, key::text[] AS parts, value::bigint AS floor FROM jsonb_each_text(floors) LOOP
    IF s.sequence IS NOT NULL THEN
      PERFORM pgquorum_internal.advance_sequence(pgquorum_internal.check_site_access(s.sequence), s.floor);
    ELSIF s.parts[1] IS NOT NULL AND to_regclass(s.parts[3]) IS NOT NULL THEN  -- its table is being added
      RAISE EXCEPTION 'sequence % is not replicated here', s.parts[3] USING ERRCODE = '55000';
    END IF;
  END LOOP;
END
$$;

-- Returns why the site has not taken them, or NULL.
CREATE FUNCTION pgquorum_internal.send_floors(conninfo text, floors jsonb) RETURNS text
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  PERFORM pgquorum_internal.ask_site(conninfo, format('SELECT pgquorum_internal.advance_sequences(%L)', floors));
  RETURN NULL;
EXCEPTION WHEN OTHERS THEN
  RETURN SQLERRM;
END
$$;

-- A site's dump has the rows of all sites, but only its own position in the sequence. So in the session of a restore, which is known
-- by a setting of every dump, this moves the sequence past the keys; but not to a marker in the upper half of its range. Returns the
-- first unused value. Keys are checked because they have an index.
CREATE FUNCTION pgquorum_internal.skip_loaded_keys(layout pgquorum_internal.replicated_sequence, unused bigint) RETURNS bigint
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  seq regclass := layout.sequence;
  used record;
  highest bigint;
BEGIN
  FOR used IN SELECT c.relation::regclass, c.column_name, a.attnum
              FROM pgquorum_internal.sequence_columns(seq) c JOIN pgquorum_internal.replicated_table USING (relation)
                   JOIN pg_attribute a ON (a.attrelid, a.attname) = (c.relation, c.column_name) LOOP
    CONTINUE WHEN used.attnum::text <> pgquorum_internal.key_attnums(used.relation);
    highest := pgquorum_internal.highest_value(used.relation, used.column_name);
    CONTINUE WHEN highest >= unused IS NOT TRUE;
    IF current_setting('check_function_bodies') = 'off'
       AND highest < (SELECT (unused::numeric + seqmax) / 2 FROM pg_sequence WHERE seqrelid = seq) THEN
      unused := highest + layout.block;
      PERFORM pgquorum_internal.advance_sequence(seq, unused);
    ELSIF NOT layout.is_open THEN
      RAISE WARNING 'sequence % is set below keys that table % has', seq, used.relation USING ERRCODE = '01000',
        DETAIL = 'Inserts fail when a site reaches one of them.',
        HINT = format('Run SELECT setval(%L, max(%I)) FROM %s.', seq, used.column_name, used.relation);
    END IF;
  END LOOP;
  RETURN unused;
END
$$;

CREATE FUNCTION pgquorum_internal.after_setval(seq regclass, value bigint, stored bigint, called boolean) RETURNS void
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  layout pgquorum_internal.replicated_sequence := (SELECT r FROM pgquorum_internal.replicated_sequence r, pgquorum_internal.replication_group
                                                   WHERE r.sequence = seq);
  unused bigint := least(value::numeric + called::integer * layout.block, 9223372036854775807);
  other record;
  floors jsonb;
  problem text;
BEGIN
  IF layout.sequence IS NULL THEN
    RETURN;
  ELSIF stored < value THEN  -- exhausted
    PERFORM pgquorum_internal.advance_sequence(seq, unused);
  ELSIF NOT layout.is_open THEN
    PERFORM pgquorum_internal.mark_sequence(seq, stored, called, unused);
  END IF;
  unused := pgquorum_internal.skip_loaded_keys(layout, unused);
  floors := jsonb_build_object(pgquorum_internal.sequence_key(seq), unused);
  -- The commit tells the other sites of an open sequence.
  IF layout.is_open OR unused <= layout.reserved_below AND layout.reserved_for = (SELECT site_id FROM pgquorum_internal.replication_group) THEN
    RETURN;
  ELSIF pgquorum_internal.has_changed_schema() AND pgquorum_internal.all_sites_are_current() THEN  -- they may have locked it
    PERFORM pgquorum_internal.run_in_branches(format('SELECT pgquorum_internal.advance_sequences(%L)', floors));
    RETURN;
  END IF;
  -- A restore calls setval() for each sequence, and must not wait for a silent site each time.
  FOR other IN SELECT s.site_id, s.conninfo,
                      EXISTS (SELECT FROM pgquorum_internal.pending_setval p WHERE p.site_id = s.site_id)
                      AND NOT pgquorum_internal.is_connected(s.site_id) AS is_away
               FROM pgquorum_internal.replication_site s ORDER BY s.site_id LOOP
    problem := CASE WHEN other.is_away THEN 'it is not connected'
                    ELSE pgquorum_internal.send_floors(other.conninfo, floors) END;
    CONTINUE WHEN problem IS NULL;
    DELETE FROM pgquorum_internal.pending_setval
    WHERE ctid = ANY (ARRAY(SELECT ctid FROM pgquorum_internal.pending_setval
                            WHERE site_id = other.site_id AND sequence = seq AND floor <= unused FOR UPDATE SKIP LOCKED));
    INSERT INTO pgquorum_internal.pending_setval SELECT other.site_id, seq, unused
    WHERE NOT EXISTS (SELECT FROM pgquorum_internal.pending_setval WHERE site_id = other.site_id AND sequence = seq AND floor > unused);
    RAISE WARNING 'sequence % has not been moved at site % yet', seq, other.site_id USING ERRCODE = '01000',
      DETAIL = format('That site may give lower values until it can be told: %s.', problem),
      HINT = 'Commit this transaction. The alert "setval" lasts until that site has the value.';
  END LOOP;
END
$$;

-- Whether that site is streaming from this one.
CREATE FUNCTION pgquorum_internal.is_connected(site integer) RETURNS boolean
LANGUAGE sql VOLATILE SET search_path = pg_catalog, pg_temp
AS $$ SELECT EXISTS (SELECT FROM pg_replication_slots WHERE slot_name = pgquorum_internal.slot_name(site) AND active) $$;

-- For the manager. Returns false if a site is connected and has not taken its values.
CREATE FUNCTION pgquorum_internal.deliver_setvals() RETURNS boolean
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  other record;
  delivered boolean := true;
BEGIN
  FOR other IN SELECT p.site_id, min(s.conninfo) AS conninfo, array_agg(p.ctid) AS entries,
                      jsonb_object_agg(pgquorum_internal.sequence_key(p.sequence), p.floor ORDER BY p.floor)
                        FILTER (WHERE r.sequence IS NOT NULL) AS floors
               FROM pgquorum_internal.pending_setval p LEFT JOIN pgquorum_internal.replication_site s USING (site_id)
                    LEFT JOIN pgquorum_internal.replicated_sequence r USING (sequence) GROUP BY p.site_id LOOP
    IF other.conninfo IS NOT NULL AND other.floors IS NOT NULL THEN
      CONTINUE WHEN NOT pgquorum_internal.is_connected(other.site_id);
      IF pgquorum_internal.send_floors(other.conninfo, other.floors) IS NOT NULL THEN
        delivered := false;
        CONTINUE;
      END IF;
    END IF;
    DELETE FROM pgquorum_internal.pending_setval
    WHERE ctid = ANY (ARRAY(SELECT ctid FROM pgquorum_internal.pending_setval WHERE ctid = ANY (other.entries) FOR UPDATE SKIP LOCKED));
  END LOOP;
  RETURN delivered;
END
$$;

REVOKE ALL ON FUNCTION pgquorum_internal.before_setval(regclass, bigint), pgquorum_internal.advance_sequences(jsonb),
  pgquorum_internal.send_floors(text, jsonb), pgquorum_internal.after_setval(regclass, bigint, bigint, boolean),
  pgquorum_internal.is_connected(integer), pgquorum_internal.deliver_setvals(),
  pgquorum_internal.skip_loaded_keys(pgquorum_internal.replicated_sequence, bigint) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION pgquorum_internal.advance_sequences(jsonb) TO pgquorum_site;
