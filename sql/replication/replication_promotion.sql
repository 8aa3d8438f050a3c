-- Multi-master: a site that joins by a physical copy. It begins as a standby of a member, its *parent*, and is promoted when it has
-- everything that the others do not keep for it (docs/design/0029). The parent leads, by short statements: one that waited at the
-- standby would hold up the replay that it waits for.

CREATE FUNCTION pgquorum_internal.require_own_identity() RETURNS void
LANGUAGE c VOLATILE PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgquorum_require_own_identity';
COMMENT ON FUNCTION pgquorum_internal.require_own_identity() IS 'raises while this server is promoted to be a new site and still has the number of its parent';

-- ---- at the standby ------------------------------------------------------------------------------------------

-- The sites of other databases would be there twice.
CREATE FUNCTION pgquorum_internal.require_only_site() RETURNS void
LANGUAGE plpgsql STABLE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  IF btrim(current_setting('pgquorum.replication_databases')) <> current_database() THEN
    RAISE EXCEPTION 'a site can be copied physically only if it is the one site of its server' USING ERRCODE = '0A000',
      DETAIL = format('pgquorum.replication_databases is "%s".', current_setting('pgquorum.replication_databases')),
      HINT = 'system.join_replication_group() copies the rows of one database.';
  END IF;
END
$$;

-- Whatever would go wrong once it is promoted. Returns its database_identity().
CREATE FUNCTION pgquorum_internal.check_standby(system_id bigint, parent integer) RETURNS text
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  IF NOT pg_is_in_recovery() OR system_id <> (SELECT system_identifier FROM pg_control_system())
     OR parent IS DISTINCT FROM (SELECT site_id FROM pgquorum_internal.replication_group) THEN
    RAISE EXCEPTION 'the server is not a standby of site %', parent USING ERRCODE = '55000',
      HINT = 'Make one with pg_basebackup --write-recovery-conf, and start it.';
  END IF;
  PERFORM pgquorum_internal.check_replication_settings(), pgquorum_internal.require_only_site();
  IF EXISTS (SELECT FROM pgquorum_internal.gate()) THEN
    RAISE EXCEPTION 'the standby is a node of a cluster' USING ERRCODE = '55000',
      DETAIL = 'Only its cluster promotes it.', HINT = 'Make a standby with pg_basebackup.';
  ELSIF current_setting('synchronous_standby_names') <> '' AND NOT EXISTS (SELECT FROM pg_stat_replication) THEN
    RAISE EXCEPTION 'the standby would wait for synchronous standbys of its own, and has none' USING ERRCODE = '55000',
      HINT = 'Set synchronous_standby_names to an empty string on the standby.';
  ELSIF current_setting('max_logical_replication_workers') <> '0' AND EXISTS (SELECT FROM pg_subscription WHERE subenabled) THEN
    RAISE EXCEPTION 'the standby would take the changes of its primary''s subscriptions' USING ERRCODE = '55000',
      HINT = 'Start it with max_logical_replication_workers = 0, and disable the subscriptions there once it is a site.';
  ELSIF current_setting('max_replication_slots')::integer - (SELECT count(*) FROM pg_replication_slots)
        <= cardinality(pgquorum_internal.all_sites()) THEN
    RAISE EXCEPTION 'the standby has too few free replication slots' USING ERRCODE = '53400',
      DETAIL = 'A site needs one, and one for each other site.', HINT = 'Raise max_replication_slots there.';
  END IF;
  RETURN pgquorum_internal.database_identity();
END
$$;

-- The slot is the mark (bgworkers/replication/launcher/promoted_standby.h). From here on the server needs nobody to go on.
CREATE FUNCTION pgquorum_internal.leave_parent(id integer) RETURNS text
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  IF NOT pg_is_in_recovery() OR NOT EXISTS (SELECT FROM pgquorum_internal.replication_site WHERE site_id = id AND parent_conninfo IS NOT NULL) THEN
    RAISE EXCEPTION 'the server has stopped following the site that it was copied from' USING ERRCODE = '55000';
  END IF;
  PERFORM pg_create_physical_replication_slot(format('pgquorum_becomes_%s_%s', oid, id)) FROM pg_database WHERE datname = current_database();
  PERFORM pg_promote(wait => false);
  RETURN 'promoted';
END
$$;

-- ---- at the new site, by its manager -------------------------------------------------------------------------

-- Guards carry the number of their site, and sequences count from its place.
CREATE FUNCTION pgquorum_internal.renumber_tables() RETURNS void
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  t record;
BEGIN
  PERFORM pgquorum_internal.restore_sequences(NULL);
  FOR t IN SELECT r.relation::regclass, pgquorum_internal.rules_of(r) AS rules FROM pgquorum_internal.replicated_table r ORDER BY 1 LOOP
    PERFORM pgquorum_internal.put_row_guard(t.relation, pgquorum_internal.guard_arguments(t.relation, t.rules)),
            pgquorum_internal.spread_sequences(t.relation, '{}');
  END LOOP;
END
$$;

-- The parent becomes a peer like the others, applied up to where the two logs part. Of the others the origins say it already.
CREATE FUNCTION pgquorum_internal.become_site(id integer) RETURNS void
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  parent integer := (SELECT site_id FROM pgquorum_internal.replication_group);
  origin text := pgquorum_internal.slot_name(parent);
  own pgquorum_internal.site_primary;
BEGIN
  UPDATE pgquorum_internal.replication_site
  SET site_id = parent, conninfo = parent_conninfo, has_slot = true, primaries = pgquorum_internal.known_primaries() WHERE site_id = id;
  UPDATE pgquorum_internal.replication_site SET own_primary = NULL, parent_conninfo = NULL;
  UPDATE pgquorum_internal.replication_group
  SET site_id = id, created_at = now(), takes_writes = false, forebears = forebears || parent, forebear_ends = forebear_ends || pg_current_xact_id();
  PERFORM pgquorum_internal.note_primary();
  SELECT * INTO own FROM pgquorum_internal.site_primary ORDER BY number DESC LIMIT 1;
  DELETE FROM pgquorum_internal.site_primary WHERE number < own.number;
  IF pg_replication_origin_oid(origin) IS NULL THEN
    PERFORM pg_replication_origin_create(origin);
  END IF;
  PERFORM pg_replication_origin_advance(origin, own.since_lsn);
  PERFORM pgquorum_internal.take_site_id(id), pgquorum_internal.renumber_tables();
  -- What the parent has met and compared. Its dead letters stay: these rows are missing here as well.
  DELETE FROM pgquorum_internal.replication_conflict;
  DELETE FROM pgquorum_internal.forgotten_conflicts;
  DELETE FROM pgquorum_internal.replication_verification;
END
$$;

CREATE FUNCTION pgquorum_internal.open_when_heard() RETURNS void
LANGUAGE sql VOLATILE SET search_path = pg_catalog, pg_temp
AS $$ UPDATE pgquorum_internal.replication_group SET takes_writes = true WHERE NOT takes_writes AND pgquorum_internal.site_without_place() IS NULL $$;

-- ---- at the parent -------------------------------------------------------------------------------------------

-- Asked by the standby: so it is committed at once, and reaches the standby in the log.
CREATE FUNCTION pgquorum_internal.admit_standby(group_name text, identity text, standby text, own text) RETURNS integer
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  id integer := pgquorum_internal.admit_site(group_name, getdatabaseencoding(), identity, standby) ->> 'site_id';
BEGIN
  UPDATE pgquorum_internal.replication_site SET parent_conninfo = own WHERE site_id = id;
  PERFORM pgquorum_internal.note_primary();
  RETURN id;
END
$$;

-- The first value of a statement that the server at `through` has another one run.
CREATE FUNCTION pgquorum_internal.ask_through(through text, conninfo text, statement text) RETURNS text
LANGUAGE sql VOLATILE SET search_path = pg_catalog, pg_temp
AS $$ SELECT pgquorum_internal.ask_site_privately(through, format('SELECT pgquorum_internal.ask_site($1, %L)', statement), conninfo) $$;

-- Whether a condition has come to hold at another server in time.
CREATE FUNCTION pgquorum_internal.comes_true(conninfo text, condition text, until timestamptz) RETURNS boolean
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  WHILE pgquorum_internal.ask_site(conninfo, 'SELECT ' || condition)::boolean IS NOT TRUE LOOP
    IF clock_timestamp() > until THEN
      RETURN false;
    END IF;
    PERFORM pg_sleep(0.05);
  END LOOP;
  RETURN true;
END
$$;

-- Every link that the new site will need, before anything is changed. `identity`: the standby's.
CREATE FUNCTION pgquorum_internal.check_links(standby text, identity text, own text) RETURNS void
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  who text := 'SELECT pgquorum_internal.database_identity()';
  other record;
BEGIN
  IF pgquorum_internal.ask_through(standby, own, who) <> pgquorum_internal.database_identity() THEN
    RAISE EXCEPTION 'this site is not reachable at the address that the new site would use' USING ERRCODE = '22023',
      HINT = 'Give own_conninfo: how the standby reaches this site.';
  END IF;
  FOR other IN SELECT site_id, conninfo FROM pgquorum_internal.replication_site WHERE has_slot LOOP
    PERFORM pgquorum_internal.ask_through(standby, other.conninfo, who);
    IF pgquorum_internal.ask_through(other.conninfo, standby, who) <> identity THEN
      RAISE EXCEPTION 'site % finds another server at the address of the standby', other.site_id USING ERRCODE = '22023';
    END IF;
  END LOOP;
END
$$;

-- Every site keeps its changes for the new one from now on, and the standby has all from before.
CREATE FUNCTION pgquorum_internal.catch_standby_up(g pgquorum_internal.replication_group, id integer, until timestamptz) RETURNS void
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  standby text := (SELECT conninfo FROM pgquorum_internal.replication_site WHERE site_id = id);
  other record;
  place text := format('SELECT pgquorum_internal.peer_position(%s, true)', id);
  kept text := format('SELECT pgquorum_internal.peer_position(%s, false)', id);
BEGIN
  PERFORM pgquorum_internal.ask_site_privately(conninfo, format('SELECT pgquorum_internal.add_site(%L, %s, $1)', g.name, id), standby)
  FROM pgquorum_internal.replication_site WHERE site_id <> id;
  EXECUTE place;
  FOR other IN SELECT site_id, conninfo FROM pgquorum_internal.replication_site WHERE site_id <> id LOOP
    PERFORM pgquorum_internal.ask_site(other.conninfo, place);
    IF NOT pgquorum_internal.comes_true(other.conninfo,
         format('pgquorum_internal.others_have_applied(%L, %s)', until - clock_timestamp(), g.site_id), until) THEN
      RAISE EXCEPTION 'timed out waiting to apply the changes of site %', other.site_id USING ERRCODE = '55000',
        HINT = 'Check system.replication_peers for the cause.';
    END IF;
  END LOOP;
  -- A definition that is prepared here comes in no stream. No further one can be: it would need the new site.
  WHILE EXISTS (SELECT FROM pg_prepared_xacts WHERE database = current_database() AND gid ~ '^pgquorum branch ') LOOP
    IF clock_timestamp() > until THEN
      RAISE EXCEPTION 'a transaction of another site is in doubt here' USING ERRCODE = '55000', HINT = 'system.replication_alerts shows it.';
    END IF;
    PERFORM pg_sleep(0.05);
  END LOOP;
  IF NOT pgquorum_internal.comes_true(standby, format('pg_catalog.pg_last_wal_replay_lsn() >= %L', pgquorum_internal.wal_barrier()), until) THEN
    RAISE EXCEPTION 'timed out waiting for the standby to replay the WAL of this site' USING ERRCODE = '55000',
      HINT = 'Check its progress in pg_stat_replication. Retry, or pass a longer timeout in argument "patience".';
  END IF;
  IF true = ANY (SELECT pgquorum_internal.ask_site(conninfo, kept) IS NULL FROM pgquorum_internal.replication_site WHERE site_id <> id)
     OR pgquorum_internal.peer_position(id, false) IS NULL THEN
    RAISE EXCEPTION 'a site no longer keeps its changes for the new one' USING ERRCODE = '55000',
      DETAIL = 'It has failed over, or its spool was full.', HINT = 'Ask again.';
  END IF;
END
$$;

-- After a failure. This site comes last: as long as it knows the new one, system.remove_replication_site() can do the rest.
CREATE FUNCTION pgquorum_internal.forget_standby(group_name text, id integer, standby text, own text) RETURNS void
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  forget text := format('SELECT pgquorum_internal.forget_site(%s)', id);
BEGIN
  PERFORM pgquorum_internal.ask_site(conninfo, forget) FROM pgquorum_internal.replication_site WHERE site_id <> id;
  PERFORM pgquorum_internal.ask_through(standby, own, forget);
EXCEPTION WHEN connection_failure THEN
  RAISE WARNING 'the group still waits for site %', id USING DETAIL = SQLERRM,
    HINT = format('Run system.remove_replication_site(%L, %s, force => true) here.', group_name, id);
END
$$;

-- Nothing is taken back from here on: a standby that has not answered may be promoted all the same.
CREATE FUNCTION pgquorum_internal.release_standby(standby text, id integer, until timestamptz) RETURNS void
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  done boolean := false;
  why text := 'It does once all other sites have connected to it.';
BEGIN
  BEGIN
    PERFORM pgquorum_internal.ask_site(standby, format('SELECT pgquorum_internal.leave_parent(%s)', id));
    done := pgquorum_internal.comes_true(standby, format('site_id = %s AND takes_writes FROM pgquorum_internal.replication_group', id), until);
  EXCEPTION WHEN connection_failure OR operator_intervention THEN
    why := SQLERRM;
  END;
  IF NOT done THEN
    RAISE EXCEPTION 'site % is in the group, and does not take writes yet', id USING ERRCODE = '55000', DETAIL = why,
      HINT = 'If it was promoted, it finishes automatically; check system.replication_peers. If it is still a standby, remove '
             'that site and retry.';
  END IF;
END
$$;

CREATE FUNCTION system.promote_standby_to_site(group_name text, conninfo text, own_conninfo text DEFAULT NULL,
  patience interval DEFAULT '5 minutes')
RETURNS integer LANGUAGE plpgsql VOLATILE PARALLEL UNSAFE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  until timestamptz := clock_timestamp() + patience;
  g pgquorum_internal.replication_group;
  standby text;
  own text;
  identity text;
  id integer;
BEGIN
  PERFORM pgquorum_internal.hide_statement();
  PERFORM pgquorum_internal.check_replication_server(), pgquorum_internal.require_only_site(), pgquorum_internal.refuse_old_snapshot();
  IF patience IS NULL THEN
    RAISE EXCEPTION 'patience must not be null' USING ERRCODE = '22004';
  END IF;
  g := pgquorum_internal.own_group(group_name);
  standby := pgquorum_internal.site_conninfo(conninfo);
  identity := pgquorum_internal.ask_site(standby,
    format('SELECT pgquorum_internal.check_standby(%s, %s)', (SELECT system_identifier FROM pg_control_system()), g.site_id));
  own := pgquorum_internal.own_conninfo(standby, own_conninfo);
  PERFORM pgquorum_internal.check_links(standby, identity, own);
  id := pgquorum_internal.ask_site_privately(standby, format('SELECT pgquorum_internal.ask_site_privately($2, %L, $1::text, $2)',
          format('SELECT pgquorum_internal.admit_standby(%L, %L, $1, $2)', group_name, identity)), standby, own);
  BEGIN
    PERFORM pgquorum_internal.catch_standby_up(g, id, until);
  EXCEPTION WHEN OTHERS OR query_canceled THEN
    PERFORM pgquorum_internal.forget_standby(group_name, id, standby, own);
    RAISE;
  END;
  PERFORM pgquorum_internal.release_standby(standby, id, until);
  RETURN id;
END
$$;
COMMENT ON FUNCTION system.promote_standby_to_site(text, text, text, interval) IS
  'makes a standby of this site a further site of the group, while everybody writes; returns its site id when it takes writes';

REVOKE ALL ON FUNCTION system.promote_standby_to_site(text, text, text, interval), pgquorum_internal.require_own_identity(),
  pgquorum_internal.require_only_site(), pgquorum_internal.check_standby(bigint, integer), pgquorum_internal.leave_parent(integer),
  pgquorum_internal.renumber_tables(), pgquorum_internal.become_site(integer), pgquorum_internal.open_when_heard(),
  pgquorum_internal.admit_standby(text, text, text, text), pgquorum_internal.ask_through(text, text, text),
  pgquorum_internal.comes_true(text, text, timestamptz), pgquorum_internal.catch_standby_up(pgquorum_internal.replication_group, integer, timestamptz),
  pgquorum_internal.release_standby(text, integer, timestamptz), pgquorum_internal.check_links(text, text, text),
  pgquorum_internal.forget_standby(text, integer, text, text) FROM PUBLIC;
