-- Multi-master: how the issuing site gives its branches the rows that a transaction writes between its schema changes
-- (docs/design/0033-migrations.md). The tables are quiesced, and ddl_table says what has been sent.

CREATE FUNCTION pgquorum_internal.send_rows(target regclass, since bigint) RETURNS boolean
LANGUAGE c VOLATILE PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgquorum_send_rows';
CREATE FUNCTION pgquorum_internal.send_row_changes(target regclass, since bigint, sent bytea, in_use boolean) RETURNS bytea
LANGUAGE c VOLATILE STRICT PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgquorum_send_row_changes';
CREATE FUNCTION pgquorum_internal.send_all_rows(target regclass) RETURNS void
LANGUAGE c VOLATILE STRICT PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgquorum_send_all_rows';

-- A statement that is still running may yet write rows under its old command ID, which would not be found.
CREATE FUNCTION pgquorum_internal.note_sent(target oid) RETURNS void
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  UPDATE pgquorum_internal.ddl_table
  SET sent_before = pgquorum_internal.next_command(), has_rows = true, sent_changes = '',
      sent_parts = CASE WHEN NOT pgquorum_internal.is_in_use(target) THEN pgquorum_internal.parts_now(target) END
  WHERE relation = target;
END
$$;

CREATE FUNCTION pgquorum_internal.is_equal_everywhere(target regclass) RETURNS boolean
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  RETURN pgquorum_internal.all_equal(pgquorum_internal.run_everywhere(format('SELECT pgquorum_internal.table_digest(%L)', target)));
END
$$;

-- The next two send updates as updates, which subscribers of the other sites rely on. They return false, and have sent nothing, if a
-- site has release 0.2.0, or if the rows cannot be written there in that order.

CREATE FUNCTION pgquorum_internal.try_send_changes(d pgquorum_internal.ddl_table, in_use boolean) RETURNS boolean
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  sent bytea;
BEGIN
  IF NOT pgquorum_internal.all_sites_are_current() THEN
    RETURN false;
  END IF;
  sent := pgquorum_internal.send_row_changes(d.relation, d.sent_before, d.sent_changes, in_use);
  IF sent IS NULL THEN
    RAISE no_data_found;
  END IF;
  UPDATE pgquorum_internal.ddl_table
  SET sent_before = CASE WHEN in_use THEN sent_before ELSE pgquorum_internal.next_command() END, sent_changes = sent, has_rows = true,
      sent_parts = pgquorum_internal.parts_now(relation)
  WHERE relation = d.relation;
  RETURN true;
EXCEPTION WHEN unique_violation OR no_data_found THEN
  RETURN false;
END
$$;

CREATE FUNCTION pgquorum_internal.try_send_all_rows(target regclass) RETURNS boolean
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  PERFORM pgquorum_internal.send_all_rows(target) WHERE pgquorum_internal.all_sites_are_current();
  RETURN FOUND;
EXCEPTION WHEN unique_violation THEN
  RETURN false;
END
$$;

-- The way that always works: the other sites delete their rows, and insert this one's.
CREATE FUNCTION pgquorum_internal.replace_all_rows(target regclass) RETURNS void
LANGUAGE sql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
  SELECT pgquorum_internal.run_in_branches(format('SELECT pgquorum_internal.reset_table(%L, false)', target));
  SELECT pgquorum_internal.send_rows(target, NULL);
$$;

-- Gives all sites the rows that this one has. `may_be_equal`: they have run the same statement, so compare before sending.
CREATE FUNCTION pgquorum_internal.send_table(target regclass, may_be_equal boolean) RETURNS void
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  equal boolean := may_be_equal;
BEGIN
  PERFORM pgquorum_internal.reset_table(target::text, true);
  IF may_be_equal AND pgquorum_internal.has_branches() THEN
    equal := pgquorum_internal.is_equal_everywhere(target);
  END IF;
  IF NOT equal THEN
    equal := pgquorum_internal.try_send_all_rows(target);
  END IF;
  IF equal THEN
    PERFORM pgquorum_internal.run_in_branches(format('SELECT pgquorum_internal.reset_table(%L, true)', target));
  ELSE
    PERFORM pgquorum_internal.replace_all_rows(target);
  END IF;
  PERFORM pgquorum_internal.note_sent(target);
END
$$;

-- False: the whole table has to be sent.
CREATE FUNCTION pgquorum_internal.send_changed_rows(d pgquorum_internal.ddl_table, in_use boolean) RETURNS boolean
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  IF NOT pgquorum_internal.try_send_changes(d, in_use) THEN
    IF in_use OR d.sent_changes <> '' THEN
      RETURN false;
    ELSIF NOT pgquorum_internal.send_rows(d.relation, d.sent_before) THEN
      RETURN false;
    END IF;
    PERFORM pgquorum_internal.note_sent(d.relation);
  END IF;
  PERFORM pgquorum_internal.run_everywhere(format('SELECT pgquorum_internal.forget_displaced(%L)', d.relation::regclass))
  WHERE EXISTS (SELECT FROM pgquorum_internal.displaced_row WHERE relation = d.relation);
  RETURN true;
END
$$;

-- Sends what the transaction has written since the last call, also by a statement that is still running: its trigger may refresh a
-- materialized view. Such a statement's table cannot be reset, so what needs that is done again later.
CREATE FUNCTION pgquorum_internal.send_pending_rows(at_commit boolean) RETURNS void
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  t record;
  in_use boolean;
BEGIN
  FOR t IN SELECT d AS state, d.relation,
                  d.sent_parts IS NULL OR bool_or(coalesce((d.sent_parts -> p.part::text ->> 0)::oid, 0) <> p.file) IS TRUE AS replaced
           FROM pgquorum_internal.ddl_table d LEFT JOIN pgquorum_internal.part_states() p USING (relation) GROUP BY d.relation, d.*
           HAVING d.sent_parts IS DISTINCT FROM coalesce(jsonb_object_agg(p.part, jsonb_build_array(p.file, p.writes)) FILTER (WHERE p.part > 0), '{}')
               OR NOT current_setting('track_counts')::boolean LOOP
    CONTINUE WHEN NOT EXISTS (SELECT FROM pgquorum_internal.replicated_table WHERE relation = t.relation);  -- dropped or attached
    in_use := NOT at_commit AND pgquorum_internal.is_in_use(t.relation);
    PERFORM pgquorum_internal.require_no_dead_letters(t.relation::regclass::text);
    IF NOT t.replaced THEN
      CONTINUE WHEN pgquorum_internal.send_changed_rows(t.state, in_use);
    END IF;
    IF NOT in_use THEN
      PERFORM pgquorum_internal.send_table(t.relation, false);
    ELSE
      IF NOT pgquorum_internal.try_send_all_rows(t.relation) THEN
        PERFORM pgquorum_internal.replace_all_rows(t.relation);
      END IF;
      PERFORM pgquorum_internal.note_sent(t.relation);
    END IF;
  END LOOP;
END
$$;

-- For a table that a statement has made replicated. No change of it can be in transit. `begun`: of begin_schema_change().
CREATE FUNCTION pgquorum_internal.note_enrolled(target regclass, was_partition boolean, begun jsonb) RETURNS void
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  IF NOT was_partition AND NOT pgquorum_internal.is_new_relation(target) AND NOT pgquorum_internal.is_equal_everywhere(target)
     AND NOT pgquorum_internal.send_rows_made_logged(target) THEN
    RAISE EXCEPTION 'table "%" would become replicated, but has different rows at the sites', target USING ERRCODE = '55000',
      HINT = 'Empty it at all sites but one, and add it there with system.add_replicated_table() first.';
  END IF;
  -- While its former parent was in use, the rows of a detached partition may not have been reset.
  INSERT INTO pgquorum_internal.ddl_table (relation, sent_before, sent_parts)
  VALUES (target, pgquorum_internal.next_command(),
          CASE WHEN NOT (was_partition AND (begun ->> 'in_use')::boolean) THEN pgquorum_internal.parts_now(target) END)
  ON CONFLICT (relation) DO UPDATE SET sent_before = EXCLUDED.sent_before, sent_parts = EXCLUDED.sent_parts, sent_changes = '';
END
$$;

REVOKE ALL ON FUNCTION pgquorum_internal.send_rows(regclass, bigint), pgquorum_internal.note_sent(oid),
  pgquorum_internal.send_table(regclass, boolean), pgquorum_internal.send_pending_rows(boolean),
  pgquorum_internal.note_enrolled(regclass, boolean, jsonb), pgquorum_internal.send_row_changes(regclass, bigint, bytea, boolean),
  pgquorum_internal.send_all_rows(regclass), pgquorum_internal.try_send_changes(pgquorum_internal.ddl_table, boolean),
  pgquorum_internal.try_send_all_rows(regclass), pgquorum_internal.send_changed_rows(pgquorum_internal.ddl_table, boolean),
  pgquorum_internal.is_equal_everywhere(regclass), pgquorum_internal.replace_all_rows(regclass) FROM PUBLIC;
