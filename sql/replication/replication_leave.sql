-- Multi-master: a table that is no longer replicated, a site that leaves, a site that is lost.
--
-- Slots and origins are taken away by the manager of the database (manager_release.cpp) once the catalogue no longer names
-- their site: whatever ends half-way here leaves no slot that keeps WAL for ever.

-- Numbers are never given again: rows and origins that bear them stay.
CREATE TABLE pgquorum_internal.departed_site (
  site_id integer PRIMARY KEY,
  departed_at timestamptz NOT NULL DEFAULT now(),
  until_lsn pg_lsn,
  keeper_site_id integer,
  awaited_site_ids integer[] NOT NULL DEFAULT '{}',
  followed uuid,
  parted boolean NOT NULL DEFAULT false
);
COMMENT ON COLUMN pgquorum_internal.departed_site.until_lsn IS 'position of that site up to which its changes are still to be applied here';
COMMENT ON COLUMN pgquorum_internal.departed_site.keeper_site_id IS 'the site that had received most of them';
COMMENT ON COLUMN pgquorum_internal.departed_site.followed IS 'the server that was its primary when this site last heard of it (site_primary.id)';
COMMENT ON COLUMN pgquorum_internal.departed_site.parted IS 'other sites followed another one, or a site was copying rows: when all have applied what they have, they exchange their rows';
COMMENT ON COLUMN pgquorum_internal.departed_site.awaited_site_ids IS
  'sites that may still lack some: what was received of that site is kept for them';

CREATE FUNCTION pgquorum_internal.require_superuser() RETURNS void
LANGUAGE plpgsql STABLE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  IF NOT (SELECT rolsuper FROM pg_roles WHERE rolname = current_user) THEN
    RAISE EXCEPTION 'only a superuser may change a replication group' USING ERRCODE = '42501';
  ELSIF pg_is_in_recovery() THEN  -- it would fail only after it has told the other sites
    RAISE EXCEPTION 'this server is a standby' USING ERRCODE = '25006', HINT = 'Connect to the site''s primary.';
  END IF;
END
$$;

-- A site that was removed and does not know it yet asks for nothing.
CREATE FUNCTION pgquorum_internal.asked_by(group_name text, site integer) RETURNS void
LANGUAGE plpgsql STABLE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  g pgquorum_internal.replication_group := pgquorum_internal.own_group(group_name);
BEGIN
  IF pg_is_in_recovery() THEN
    RAISE EXCEPTION 'a site of the group is still a standby' USING ERRCODE = '55000', HINT = 'Wait until it is promoted, or remove it.';
  END IF;
  IF site IS DISTINCT FROM g.site_id AND NOT EXISTS (SELECT FROM pgquorum_internal.replication_site s WHERE s.site_id = site) THEN
    RAISE EXCEPTION 'site % is not in replication group "%" any more', site, group_name USING ERRCODE = '55000',
      HINT = 'Run system.leave_replication_group() with force => true there.';
  END IF;
END
$$;

-- ---- a table -------------------------------------------------------------------------------------------------

CREATE FUNCTION pgquorum_internal.drop_guard(target regclass) RETURNS void
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp SET pgquorum.replicate_ddl = off AS $$
DECLARE
  part regclass;
  name text;
BEGIN
  FOR part IN SELECT p FROM pgquorum_internal.parts_of(target) p LOOP
    FOR name IN SELECT tgname FROM pg_trigger WHERE tgrelid = part AND tgname ~ '^zz_pgquorum_' AND tgparentid = 0 LOOP
      EXECUTE format('DROP TRIGGER %I ON %s', name, part);
    END LOOP;
    EXECUTE format('ALTER TABLE %s REPLICA IDENTITY DEFAULT', part);
  END LOOP;
END
$$;

-- From here on this site's writes stay here; what others have sent is still taken.
CREATE FUNCTION pgquorum_internal.stop_capture(group_name text, asker integer, schema_name text, table_name text) RETURNS text
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp SET client_min_messages = 'warning'
SET pgquorum.replicate_ddl = off AS $$
BEGIN
  PERFORM pgquorum_internal.asked_by(group_name, asker);
  EXECUTE format('ALTER TABLE %s DISABLE TRIGGER zz_pgquorum_guard', pgquorum_internal.find_table(schema_name, table_name));
  RETURN 'stopped';
END
$$;

-- Values of a table that are in none of its rows go into the conflict log, which outlasts the group. Returns how many.
CREATE FUNCTION pgquorum_internal.log_withheld_values(target regclass, with_dead_letters boolean) RETURNS bigint
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  own CONSTANT integer := (SELECT site_id FROM pgquorum_internal.replication_group);
  has_state CONSTANT boolean := EXISTS (SELECT FROM pgquorum_internal.row_state WHERE relation = target);
  logged bigint;
BEGIN
  WITH displaced AS (DELETE FROM pgquorum_internal.displaced_row WHERE relation = target RETURNING *),
       letter AS (DELETE FROM pgquorum_internal.dead_letter
                  WHERE with_dead_letters AND table_name IN (target::text, array_to_string(parse_ident(target::text), '.')) RETURNING *)
  INSERT INTO pgquorum_internal.replication_conflict (table_name, outcome, strategy, remote_site_id, remote_time,
                                                      kind, operation, local_site_id, local_time, local_row)
  SELECT target::text, 'discarded', 'none', own, clock_timestamp(), v.*
  FROM (SELECT 'displaced_row', 'insert', site_id, written_at, row_value FROM displaced
        UNION ALL SELECT 'dead_letter', operation, remote_site_id, remote_time, remote_row FROM letter
        UNION ALL SELECT 'row_version', 'update', site_id, written_at, row_value FROM system.row_versions(target)
                  WHERE has_state AND NOT shown AND NOT deleted
        UNION ALL SELECT 'counter_sums', 'update', NULL, NULL, sums FROM json_array_elements(pgquorum_internal.unshown_sums(target)) sums
                  WHERE has_state) v;
  GET DIAGNOSTICS logged = ROW_COUNT;
  IF logged > 0 THEN
    PERFORM pgquorum_internal.warn_of_withheld_values(target, own, logged);
  END IF;
  RETURN logged;
END
$$;

CREATE FUNCTION pgquorum_internal.warn_of_withheld_values(target regclass, site integer, count bigint) RETURNS void
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  RAISE WARNING 'table "%" is no longer replicated, and lacks withheld writes at site %: %', target, site, count USING ERRCODE = '01000',
    DETAIL = 'They were displaced rows, dead letters, other versions of rows, or sums of counters.',
    HINT = 'system.replication_conflicts at that site has them, with the outcome "discarded".';
END
$$;

-- The table itself may be gone.
CREATE FUNCTION pgquorum_internal.forget_relation(target oid) RETURNS void
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  PERFORM pgquorum_internal.log_withheld_values(oid, true) FROM pg_class WHERE oid = target;
  DELETE FROM pgquorum_internal.replicated_table WHERE relation = target;
  DELETE FROM pgquorum_internal.pending_copy WHERE relation = target;
  DELETE FROM pgquorum_internal.copied_transaction WHERE relation = target;
  DELETE FROM pgquorum_internal.changeable_table WHERE relation = target;
  DELETE FROM pgquorum_internal.row_history WHERE relation = target;
  DELETE FROM pgquorum_internal.tombstone WHERE relation = target;
  DELETE FROM pgquorum_internal.row_state WHERE relation = target;
  DELETE FROM pgquorum_internal.displaced_row WHERE relation = target;
  DELETE FROM pgquorum_internal.changed_parent WHERE relation = target;
END
$$;

-- Returns the number of log_withheld_values(); up to release 0.3.0, a word.
CREATE FUNCTION pgquorum_internal.forget_table(group_name text, asker integer, schema_name text, table_name text) RETURNS text
LANGUAGE plpgsql VOLATILE SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET pgquorum.replicate_ddl = off AS $$
DECLARE
  target oid := pgquorum_internal.find_table(schema_name, table_name);
  withheld bigint;
BEGIN
  PERFORM pgquorum_internal.asked_by(group_name, asker);
  withheld := pgquorum_internal.log_withheld_values(target, true);  -- while the guard still says how to read them
  -- So that adopt_partitions() leaves it alone; what is kept beside rows goes once no worker can write any.
  DELETE FROM pgquorum_internal.replicated_table WHERE relation = target;
  PERFORM pgquorum_internal.drop_guard(target), pgquorum_internal.restore_sequences(target);
  PERFORM pgquorum_internal.forget_relation(target);
  RETURN withheld;
END
$$;

CREATE FUNCTION pgquorum_internal.ask_others(statement text) RETURNS void
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  other record;
BEGIN
  FOR other IN SELECT conninfo FROM pgquorum_internal.replication_site ORDER BY site_id LOOP
    PERFORM pgquorum_internal.ask_site(other.conninfo, statement);
  END LOOP;
END
$$;

CREATE FUNCTION pgquorum_internal.await_others(what text) RETURNS void
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  IF NOT pgquorum_internal.others_have_applied('30 seconds') THEN
    RAISE EXCEPTION 'not all sites have applied what was written at site %',
      (SELECT site_id FROM pgquorum_internal.replication_group)
      USING ERRCODE = '55000', DETAIL = what, HINT = 'system.replication_peers says which one does not acknowledge.';
  END IF;
END
$$;

CREATE FUNCTION system.remove_replicated_table(group_name text, table_name regclass) RETURNS void
LANGUAGE plpgsql VOLATILE PARALLEL UNSAFE SET search_path = pg_catalog, pg_temp SET client_min_messages = 'warning'
SET pgquorum.replicate_ddl = off AS $$
DECLARE
  relation text;
  g pgquorum_internal.replication_group;
  other record;
  withheld text;
BEGIN
  PERFORM pgquorum_internal.require_superuser();
  g := pgquorum_internal.own_group(group_name);
  SELECT format('(%L, %s, %L, %L)', group_name, g.site_id, n.nspname, c.relname) INTO relation
  FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace
       JOIN pgquorum_internal.replicated_table r ON r.relation = c.oid WHERE c.oid = table_name;
  IF relation IS NULL THEN
    RAISE EXCEPTION 'table "%" is not replicated', coalesce(table_name::text, 'NULL') USING ERRCODE = '42704';
  END IF;
  PERFORM pgquorum_internal.ask_others(format('SELECT pgquorum_internal.asked_by(%L, %s)', group_name, g.site_id));
  IF EXISTS (SELECT FROM pgquorum_internal.displaced_row d WHERE d.relation = table_name) THEN
    RAISE EXCEPTION 'table "%" has displaced rows', table_name USING ERRCODE = '55000',
      DETAIL = 'They are in no site''s table and would be lost.',
      HINT = 'system.displaced_rows shows them and the constraints that they violate. Resolve the conflicts, or insert their '
             'keys again.';
  END IF;
  IF NOT pgquorum_internal.all_have_applied('30 seconds') THEN
    RAISE EXCEPTION 'not all sites have applied what was written to the table' USING ERRCODE = '55000',
      DETAIL = 'Nothing was changed.', HINT = 'Retry when system.replication_peers shows that all sites are streaming.';
  END IF;
  -- The others stop, what they had sent arrives here; then this site stops, and what it had sent arrives there.
  PERFORM pgquorum_internal.ask_others('SELECT pgquorum_internal.stop_capture' || relation);
  IF NOT pgquorum_internal.all_have_applied('30 seconds') THEN
    RAISE EXCEPTION 'not all sites have applied what was written to the table' USING ERRCODE = '55000',
      DETAIL = 'The other sites no longer capture its changes.',
      HINT = 'Retry when system.replication_peers shows that all sites are streaming.';
  END IF;
  EXECUTE format('LOCK TABLE %s IN SHARE ROW EXCLUSIVE MODE', table_name);
  PERFORM pgquorum_internal.await_others('The other sites no longer capture changes of the table; retry the call.');
  FOR other IN SELECT site_id, conninfo FROM pgquorum_internal.replication_site ORDER BY site_id LOOP
    withheld := pgquorum_internal.ask_site(other.conninfo, 'SELECT pgquorum_internal.forget_table' || relation);
    IF withheld ~ '^[1-9]' THEN
      PERFORM pgquorum_internal.warn_of_withheld_values(table_name, other.site_id, withheld::bigint);
    END IF;
  END LOOP;
  EXECUTE 'SELECT pgquorum_internal.forget_table' || relation;
END
$$;
COMMENT ON FUNCTION system.remove_replicated_table(text, regclass) IS
  'stops replicating a table at every site, leaving the same rows at each; every site must be reachable';

-- ---- a site --------------------------------------------------------------------------------------------------

CREATE FUNCTION pgquorum_internal.site_has_left(group_name text, asker integer, id integer) RETURNS text
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  PERFORM pgquorum_internal.asked_by(group_name, asker);
  -- First, so that no worker begins for it (apply_connect.cpp).
  DELETE FROM pgquorum_internal.replication_site WHERE site_id = id;
  PERFORM pg_terminate_backend(a.pid, 5000) FROM pgquorum_internal.replication_activity a WHERE a.site_id = id;
  DELETE FROM pgquorum_internal.replication_activity WHERE site_id = id;
  INSERT INTO pgquorum_internal.departed_site (site_id) VALUES (id) ON CONFLICT DO NOTHING;
  UPDATE pgquorum_internal.departed_site SET awaited_site_ids = array_remove(awaited_site_ids, id);
  RETURN 'noted';
END
$$;

CREATE FUNCTION system.leave_replication_group(group_name text, force boolean DEFAULT false) RETURNS void
LANGUAGE plpgsql VOLATILE PARALLEL UNSAFE SET search_path = pg_catalog, pg_temp SET client_min_messages = 'warning'
SET pgquorum.replicate_ddl = off AS $$
DECLARE
  g pgquorum_internal.replication_group;
  target regclass;
BEGIN
  PERFORM pgquorum_internal.require_superuser();
  g := pgquorum_internal.own_group(group_name);
  FOR target IN SELECT relation FROM pgquorum_internal.replicated_table ORDER BY 1 LOOP
    EXECUTE format('LOCK TABLE %s IN SHARE ROW EXCLUSIVE MODE', target);
  END LOOP;
  IF NOT coalesce(force, false) THEN
    IF EXISTS (SELECT FROM pgquorum_internal.departed_site WHERE awaited_site_ids <> '{}') THEN
      RAISE EXCEPTION 'the last changes of a lost site have not reached all sites yet' USING ERRCODE = '55000',
        DETAIL = 'Only this site may have them. With force => true it leaves all the same.',
        HINT = 'Retry when system.replication_lost_sites is empty.';
    END IF;
    PERFORM pgquorum_internal.await_others('Nothing was changed. With force => true this site leaves, and they may miss it.');
    PERFORM pgquorum_internal.ask_others(format('SELECT pgquorum_internal.asked_by(%L, %s)', group_name, g.site_id));
    PERFORM pgquorum_internal.ask_others(format('SELECT pgquorum_internal.site_has_left(%L, %s, %s)', group_name, g.site_id, g.site_id));
  END IF;
  -- Dead letters stay where they are.
  PERFORM pgquorum_internal.log_withheld_values(relation, false) FROM pgquorum_internal.replicated_table ORDER BY relation;
  FOR target IN DELETE FROM pgquorum_internal.replicated_table RETURNING relation LOOP
    PERFORM pgquorum_internal.drop_guard(target), pgquorum_internal.restore_sequences(target);
  END LOOP;
  DELETE FROM pgquorum_internal.replicated_schema;
  DELETE FROM pgquorum_internal.replicates_new_schemas;
  DELETE FROM pgquorum_internal.schema_comparison;
  DELETE FROM pgquorum_internal.comparison_obstacle;
  DELETE FROM pgquorum_internal.pending_copy;
  DELETE FROM pgquorum_internal.copied_transaction;
  DELETE FROM pgquorum_internal.changeable_table;
  DELETE FROM pgquorum_internal.unlogged_table;
  DELETE FROM pgquorum_internal.row_history;
  DELETE FROM pgquorum_internal.tombstone;
  DELETE FROM pgquorum_internal.row_state;
  DELETE FROM pgquorum_internal.displaced_row;
  DELETE FROM pgquorum_internal.changed_parent;
  DELETE FROM pgquorum_internal.restricted_reference;
  DELETE FROM pgquorum_internal.updated_value;
  DELETE FROM pgquorum_internal.replication_activity;
  DELETE FROM pgquorum_internal.replication_site;
  DELETE FROM pgquorum_internal.departed_site;
  DELETE FROM pgquorum_internal.site_region;
  DELETE FROM pgquorum_internal.site_zone;
  DELETE FROM pgquorum_internal.ddl_history;
  DELETE FROM pgquorum_internal.spool_repair;
  DELETE FROM pgquorum_internal.replication_group;
END
$$;
COMMENT ON FUNCTION system.leave_replication_group(text, boolean) IS
  'takes this site out of its group once the others have its writes; its tables stay as they are. Forced: without asking the others';

CREATE FUNCTION system.remove_replication_site(group_name text, site_id integer, force boolean DEFAULT false) RETURNS void
LANGUAGE plpgsql VOLATILE PARALLEL UNSAFE SET search_path = pg_catalog, pg_temp AS $$
#variable_conflict use_column
DECLARE
  lost pgquorum_internal.replication_site;
  other record;
  g pgquorum_internal.replication_group;
  answers boolean := true;
BEGIN
  PERFORM pgquorum_internal.require_superuser();
  g := pgquorum_internal.own_group(group_name);
  SELECT * INTO lost FROM pgquorum_internal.replication_site s WHERE s.site_id = remove_replication_site.site_id;
  IF NOT FOUND THEN
    RAISE EXCEPTION 'there is no other site %', coalesce(remove_replication_site.site_id::text, 'NULL') USING ERRCODE = '42704',
      HINT = 'system.replication_peers shows them. A site leaves by itself with system.leave_replication_group().';
  END IF;
  IF NOT coalesce(force, false) THEN
    BEGIN
      PERFORM pgquorum_internal.probe_site(lost.conninfo, 'SELECT 1');
    EXCEPTION WHEN connection_failure THEN
      answers := false;
    END;
    IF answers THEN
      RAISE EXCEPTION 'site % is not lost: it answers', lost.site_id USING ERRCODE = '55000',
        HINT = 'Run system.leave_replication_group() there. With force => true it is removed all the same.';
    END IF;
  END IF;
  FOREACH answers IN ARRAY ARRAY[false, true] LOOP  -- all can be asked, then all are told
    FOR other IN SELECT s.conninfo FROM pgquorum_internal.replication_site s WHERE s.site_id <> lost.site_id LOOP
      PERFORM pgquorum_internal.ask_site(other.conninfo, CASE WHEN answers
        THEN format('SELECT pgquorum_internal.site_is_lost(%L, %s, %s)', group_name, g.site_id, lost.site_id)
        ELSE format('SELECT pgquorum_internal.asked_by(%L, %s)', group_name, g.site_id) END);
    END LOOP;
  END LOOP;
  PERFORM pgquorum_internal.site_is_lost(group_name, g.site_id, lost.site_id);
  PERFORM pgquorum_internal.complete_survivors(d.site_id) FROM pgquorum_internal.departed_site d WHERE d.awaited_site_ids <> '{}';
END
$$;
COMMENT ON FUNCTION system.remove_replication_site(text, integer, boolean) IS
  'takes a site that is lost out of the group, at all others; refused while it answers, unless forced';

REVOKE ALL ON FUNCTION system.remove_replicated_table(text, regclass), system.leave_replication_group(text, boolean),
  system.remove_replication_site(text, integer, boolean) FROM PUBLIC;
REVOKE ALL ON FUNCTION pgquorum_internal.require_superuser(), pgquorum_internal.drop_guard(regclass),
  pgquorum_internal.stop_capture(text, integer, text, text), pgquorum_internal.forget_table(text, integer, text, text),
  pgquorum_internal.forget_relation(oid), pgquorum_internal.ask_others(text), pgquorum_internal.await_others(text),
  pgquorum_internal.site_has_left(text, integer, integer),
  pgquorum_internal.asked_by(text, integer) FROM PUBLIC;
REVOKE ALL ON FUNCTION pgquorum_internal.log_withheld_values(regclass, boolean),
  pgquorum_internal.warn_of_withheld_values(regclass, integer, bigint) FROM PUBLIC;
