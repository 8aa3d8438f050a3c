-- Multi-master: commits that other sites have applied, reads that have seen other sites' commits.

-- Where each site is; sites without a row are nowhere in particular.
CREATE TABLE pgquorum_internal.site_region (
  site_id integer PRIMARY KEY,
  region text NOT NULL
);

CREATE TABLE pgquorum_internal.site_zone (
  site_id integer PRIMARY KEY,
  zone text NOT NULL
);

-- ---- what all sites know alike -------------------------------------------------------------------------------

CREATE FUNCTION pgquorum_internal.check_quorum(name text, value integer) RETURNS void
LANGUAGE plpgsql STABLE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  IF value IS NULL OR value NOT BETWEEN 1 AND pgquorum_internal.sequence_step() THEN
    RAISE EXCEPTION '% must be between 1 and %', name, pgquorum_internal.sequence_step() USING ERRCODE = '22023',
      DETAIL = CASE name WHEN 'write_quorum' THEN 'It is the number of sites that have applied a transaction when its commit returns, this one included.'
                         ELSE 'It is the number of sites that a read at level global has heard from, this one included.' END;
  END IF;
END
$$;

CREATE FUNCTION pgquorum_internal.group_rules() RETURNS jsonb
LANGUAGE sql STABLE SET search_path = pg_catalog, pg_temp AS $$
  SELECT jsonb_build_object('write_quorum', write_quorum, 'read_quorum', read_quorum, 'folding', pgquorum_internal.folding_list(),
    'regions', (SELECT coalesce(jsonb_object_agg(r.site_id, r.region), '{}') FROM pgquorum_internal.site_region r),
    'zones', (SELECT coalesce(jsonb_object_agg(z.site_id, z.zone), '{}') FROM pgquorum_internal.site_zone z))
  FROM pgquorum_internal.replication_group
$$;

CREATE FUNCTION pgquorum_internal.take_group_rules(group_name text, asker integer, rules jsonb) RETURNS text
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  PERFORM pgquorum_internal.asked_by(group_name, asker);
  UPDATE pgquorum_internal.replication_group
  SET write_quorum = (rules ->> 'write_quorum')::integer, read_quorum = (rules ->> 'read_quorum')::integer;
  PERFORM pgquorum_internal.take_folding(rules -> 'folding', 0);
  DELETE FROM pgquorum_internal.site_region;
  INSERT INTO pgquorum_internal.site_region SELECT key::integer, value FROM jsonb_each_text(rules -> 'regions');
  DELETE FROM pgquorum_internal.site_zone WHERE rules ? 'zones';  -- release 0.1.0 sends none
  INSERT INTO pgquorum_internal.site_zone SELECT key::integer, value FROM jsonb_each_text(rules -> 'zones');
  RETURN 'taken';
END
$$;

-- Changes some of them at every site.
CREATE FUNCTION pgquorum_internal.agree_on_rules(g pgquorum_internal.replication_group, changed jsonb) RETURNS void
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  call text := format('SELECT pgquorum_internal.take_group_rules(%L, %s, %L)', g.name, g.site_id,
                      pgquorum_internal.group_rules() || changed);
BEGIN
  PERFORM pgquorum_internal.ask_others(format('SELECT pgquorum_internal.asked_by(%L, %s)', g.name, g.site_id));
  PERFORM pgquorum_internal.ask_others(call);
  EXECUTE call;
END
$$;

CREATE FUNCTION pgquorum_internal.set_quorum(group_name text, name text, value integer) RETURNS void
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  g pgquorum_internal.replication_group;
  sites integer := cardinality(pgquorum_internal.all_sites());
BEGIN
  PERFORM pgquorum_internal.require_superuser();
  g := pgquorum_internal.own_group(group_name);
  PERFORM pgquorum_internal.check_quorum(name, value);
  IF value > sites THEN
    RAISE EXCEPTION 'the group has % sites', sites USING ERRCODE = '22023', DETAIL = format('No larger %s can be reached.', name);
  END IF;
  PERFORM pgquorum_internal.agree_on_rules(g, jsonb_build_object(name, value));
END
$$;

CREATE FUNCTION system.set_write_quorum(group_name text, write_quorum integer) RETURNS void
LANGUAGE sql VOLATILE PARALLEL UNSAFE SET search_path = pg_catalog, pg_temp
AS $$ SELECT pgquorum_internal.set_quorum(group_name, 'write_quorum', write_quorum) $$;
COMMENT ON FUNCTION system.set_write_quorum(text, integer) IS
  'sites that must have applied a transaction when its commit returns, the committing one included; at every site, all reachable';

CREATE FUNCTION system.set_read_quorum(group_name text, read_quorum integer) RETURNS void
LANGUAGE sql VOLATILE PARALLEL UNSAFE SET search_path = pg_catalog, pg_temp
AS $$ SELECT pgquorum_internal.set_quorum(group_name, 'read_quorum', read_quorum) $$;
COMMENT ON FUNCTION system.set_read_quorum(text, integer) IS
  'sites that a read at level global must have heard from, this one included; at every site, all reachable';

-- ---- reads ---------------------------------------------------------------------------------------------------

CREATE FUNCTION pgquorum_internal.last_replicated_commit() RETURNS pg_lsn
LANGUAGE c VOLATILE PARALLEL RESTRICTED AS 'MODULE_PATHNAME', 'pgquorum_last_replicated_commit';
COMMENT ON FUNCTION pgquorum_internal.last_replicated_commit() IS 'where this session''s newest commit of replicated rows ends';

CREATE FUNCTION pgquorum_internal.refuse_old_snapshot() RETURNS void
LANGUAGE plpgsql STABLE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  IF current_setting('transaction_isolation') <> 'read committed' THEN
    RAISE EXCEPTION 'other sites can be awaited at isolation level read committed only' USING ERRCODE = '25001',
      DETAIL = 'A transaction that already has a snapshot cannot see changes applied during the wait.',
      HINT = 'Wait before the transaction begins.';
  END IF;
END
$$;

CREATE FUNCTION system.consistency_token() RETURNS text
LANGUAGE sql VOLATILE PARALLEL RESTRICTED SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
  SELECT site_id::text || ':' || pgquorum_internal.last_replicated_commit()::text FROM pgquorum_internal.replication_group
$$;
COMMENT ON FUNCTION system.consistency_token() IS
  'consistency token of this session''s latest commit of replicated rows, for system.await_token() at another site; NULL if '
  'there was none';

CREATE FUNCTION system.await_token(token text, patience interval DEFAULT '10 seconds') RETURNS void
LANGUAGE plpgsql VOLATILE PARALLEL UNSAFE SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  until timestamptz := clock_timestamp() + patience;
  parts text[] := regexp_match(token, '^([0-9]{1,5}):([0-9A-F]{1,8}/[0-9A-F]{1,8})$');
  own integer := (SELECT g.site_id FROM pgquorum_internal.replication_group g);
  site integer := parts[1]::integer;
BEGIN
  PERFORM pgquorum_internal.refuse_old_snapshot();
  IF token IS NULL THEN
    RETURN;  -- of a session that has written nothing
  END IF;
  IF site IS NULL THEN
    RAISE EXCEPTION 'invalid consistency token: "%"', token USING ERRCODE = '22023', HINT = 'system.consistency_token() makes them.';
  END IF;
  IF site IS DISTINCT FROM own AND NOT EXISTS (SELECT FROM pgquorum_internal.replication_site s WHERE s.site_id = site) THEN
    RAISE EXCEPTION 'there is no site %', site USING ERRCODE = '42704';
  END IF;
  WHILE site <> own AND coalesce(pg_replication_origin_progress(pgquorum_internal.slot_name(site), false) < parts[2]::pg_lsn, true) LOOP
    IF clock_timestamp() > until THEN
      RAISE EXCEPTION 'timed out waiting for consistency token "%"', token USING ERRCODE = '55000',
        HINT = 'Check system.replication_peers for the cause. Use a longer timeout, or read at the site that issued the token.';
    END IF;
    PERFORM pgquorum_internal.pause_read();
  END LOOP;
  IF site = own AND pg_is_in_recovery() THEN
    PERFORM pgquorum_internal.await_replay(parts[2]::pg_lsn, NULL, until);
  END IF;
  PERFORM pgquorum_internal.await_visible_commits(until), pgquorum_internal.note_awaited();
END
$$;
COMMENT ON FUNCTION system.await_token(text, interval) IS
  'waits until this site has applied the commit that the token identifies, so that later statements see it';

-- Waiting at the origin keeps a dependency from ever stalling an applier.
CREATE FUNCTION system.depend_on(tokens text[], timeout interval DEFAULT '10 seconds') RETURNS void
LANGUAGE plpgsql VOLATILE PARALLEL UNSAFE SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  until CONSTANT timestamptz := clock_timestamp() + timeout;
  origins integer[];
BEGIN
  IF (timeout > '0') IS NOT TRUE THEN
    RAISE invalid_parameter_value USING MESSAGE = 'the timeout must be positive';
  END IF;
  PERFORM pgquorum_internal.refuse_standby('system.depend_on()');
  PERFORM system.await_token(token, until - clock_timestamp()) FROM unnest(tokens) token;
  origins := ARRAY(SELECT split_part(unnest(tokens), ':', 1)::integer);
  PERFORM pgquorum_internal.send_to_sites(coalesce(array_agg(conninfo), '{}'),
    coalesce(array_agg(format('SELECT pgquorum_internal.others_have_applied(%L)', until - clock_timestamp())), '{}'))
  FROM pgquorum_internal.replication_site WHERE site_id = ANY (origins);
  IF 'f' = ANY (pgquorum_internal.answers_of_sites())
     OR (SELECT NOT pgquorum_internal.others_have_applied(until - clock_timestamp())
         FROM pgquorum_internal.replication_group WHERE site_id = ANY (origins)) THEN
    RAISE object_not_in_prerequisite_state USING MESSAGE = 'timed out waiting for all sites to apply the dependencies',
      HINT = 'Check system.replication_peers at the sites that issued the tokens.';
  END IF;
END
$$;
COMMENT ON FUNCTION system.depend_on(text[], interval) IS
  'waits until every site has applied the commits that the tokens identify, so that none applies this transaction before them';
REVOKE ALL ON FUNCTION system.depend_on(text[], interval) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION system.depend_on(text[], interval) TO pgquorum_monitor;

CREATE FUNCTION system.await_all_sites(patience interval DEFAULT '10 seconds') RETURNS void
LANGUAGE plpgsql VOLATILE PARALLEL UNSAFE SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  until timestamptz := clock_timestamp() + patience;
  g pgquorum_internal.replication_group;
BEGIN
  PERFORM pgquorum_internal.refuse_old_snapshot();
  SELECT * INTO g FROM pgquorum_internal.replication_group;
  PERFORM pgquorum_internal.send_to_sites(coalesce(array_agg(conninfo ORDER BY site_id), '{}'),
    coalesce(array_agg(format('SELECT pgquorum_internal.others_have_applied(%L, %s)', patience, g.site_id)), '{}'))
  FROM pgquorum_internal.replication_site;
  IF 'f' = ANY (pgquorum_internal.answers_of_sites()) THEN
    RAISE EXCEPTION 'timed out waiting to apply the commits of the other sites' USING ERRCODE = '55000',
      HINT = 'Check system.replication_peers for the cause.';
  END IF;
  PERFORM pgquorum_internal.await_primary(until);
END
$$;
COMMENT ON FUNCTION system.await_all_sites(interval) IS
  'returns when this site has applied everything that was committed at any site when it was called; all have to be reachable';

REVOKE ALL ON FUNCTION system.set_write_quorum(text, integer), system.set_read_quorum(text, integer),
  pgquorum_internal.check_quorum(text, integer), pgquorum_internal.group_rules(),
  pgquorum_internal.take_group_rules(text, integer, jsonb),
  pgquorum_internal.agree_on_rules(pgquorum_internal.replication_group, jsonb),
  pgquorum_internal.set_quorum(text, text, integer), pgquorum_internal.last_replicated_commit(),
  pgquorum_internal.refuse_old_snapshot(), system.consistency_token(), system.await_token(text, interval),
  system.await_all_sites(interval) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION system.consistency_token(), system.await_token(text, interval), system.await_all_sites(interval)
  TO pgquorum_monitor;
