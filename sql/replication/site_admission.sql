-- Multi-master: what a joining site is told about tables, and joins that fail after the other sites were told.

-- ---- the group's tables --------------------------------------------------------------------------------------

-- At the member, once all sites know the joining one, so that no table is added or changed without it any more.
CREATE FUNCTION pgquorum_internal.describe_contents(group_name text) RETURNS jsonb
LANGUAGE plpgsql VOLATILE SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET lock_timeout = '30s' AS $$
BEGIN
  PERFORM pgquorum_internal.own_group(group_name);
  -- Waits for the branch of a change that another site has just committed.
  LOCK TABLE pgquorum_internal.ddl_history IN SHARE MODE;
  RETURN jsonb_build_object('tables', pgquorum_internal.tables_for_joiner(),
    'schemas', ARRAY(SELECT schema_name FROM pgquorum_internal.replicated_schema),
    'new_schemas', EXISTS (SELECT FROM pgquorum_internal.replicates_new_schemas),
    'unlogged', ARRAY(SELECT relation::regclass::text FROM pgquorum_internal.unlogged_table),
    'invalid_indexes', pgquorum_internal.describe_invalid_indexes(),
    'sequences', (SELECT coalesce(jsonb_object_agg(nspname, pgquorum_internal.schema_sequence_floors(nspname)), '{}') FROM pg_namespace
                  WHERE nspname IN (SELECT schema_name FROM pgquorum_internal.replicated_schema)
                     OR oid IN (SELECT relnamespace FROM pgquorum_internal.replicated_table JOIN pg_class c ON c.oid = relation)));
END
$$;

-- `admission`: the answer of admit_site(), which is all that a member with the functions of release 0.1.0 says.
CREATE FUNCTION pgquorum_internal.contents_of_group(group_name text, member text, admission jsonb) RETURNS jsonb
LANGUAGE sql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
  SELECT CASE WHEN pgquorum_internal.ask_site(member, 'SELECT to_regproc(''pgquorum_internal.describe_contents'')') IS NULL THEN admission
              ELSE pgquorum_internal.ask_site(member, format('SELECT pgquorum_internal.describe_contents(%L)', group_name))::jsonb END
$$;

-- At the joining site.
CREATE FUNCTION pgquorum_internal.take_contents(contents jsonb) RETURNS void
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  PERFORM pgquorum_internal.register_joining(t) FROM jsonb_array_elements(contents -> 'tables') t;
  PERFORM pgquorum_internal.check_references(relation, '') FROM pgquorum_internal.replicated_table;
  PERFORM pgquorum_internal.enroll_schema(s::name) FROM jsonb_array_elements_text(contents -> 'schemas') s;
  DELETE FROM pgquorum_internal.unlogged_table u  -- the member's own, which came with a copy of its schema
  WHERE NOT EXISTS (SELECT FROM jsonb_array_elements_text(contents -> 'unlogged') n WHERE to_regclass(n) = u.relation);
  INSERT INTO pgquorum_internal.replicates_new_schemas SELECT WHERE contents -> 'new_schemas' = 'true' ON CONFLICT DO NOTHING;
  PERFORM pgquorum_internal.spread_schema_sequences(key, value) FROM jsonb_each(contents -> 'sequences');
  PERFORM pgquorum_internal.take_invalid_indexes(contents -> 'invalid_indexes');
END
$$;

-- ---- a join that fails ---------------------------------------------------------------------------------------

-- A site that cannot be told finds out by forget_failed_join().
CREATE FUNCTION pgquorum_internal.withdraw_join(conninfo text, id integer) RETURNS void
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  PERFORM pgquorum_internal.ask_site(conninfo, format('SELECT pgquorum_internal.forget_site(%s)', id));
EXCEPTION WHEN connection_failure OR operator_intervention THEN
  RETURN;
END
$$;

-- Whether this database is in no group and is not joining one. The lock is looked at first: a join releases it after its commit.
CREATE FUNCTION pgquorum_internal.join_has_failed() RETURNS boolean
LANGUAGE plpgsql VOLATILE SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  IF pg_is_in_recovery() OR EXISTS (SELECT FROM pg_locks l JOIN pg_database d ON d.oid = l.database AND d.datname = current_database()
                                    WHERE l.relation = 'pgquorum_internal.replication_group'::regclass AND l.mode = 'ShareRowExclusiveLock') THEN
    RETURN false;
  END IF;
  RETURN NOT EXISTS (SELECT FROM pgquorum_internal.replication_group);
END
$$;

CREATE FUNCTION pgquorum_internal.was_never_reached(s pgquorum_internal.replication_site) RETURNS boolean
LANGUAGE sql IMMUTABLE SET search_path = pg_catalog, pg_temp
AS $$ SELECT NOT s.has_slot AND NOT s.copy_pending AND s.primaries IS NULL AND s.parent_conninfo IS NULL $$;

-- For the worker of a site that was announced but is not in the group: its transaction may have been rolled back, or lost in a crash.
CREATE FUNCTION pgquorum_internal.forget_failed_join(id integer) RETURNS void
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  announced pgquorum_internal.replication_site;
BEGIN
  -- A site that was in the group before this one has not failed to join.
  SELECT s.* INTO announced FROM pgquorum_internal.replication_site s, pgquorum_internal.replication_group g
  WHERE s.site_id = id AND id > g.site_id AND pgquorum_internal.was_never_reached(s);
  IF NOT FOUND OR pgquorum_internal.ask_site(announced.conninfo, 'SELECT to_regproc(''pgquorum_internal.join_has_failed'')') IS NULL THEN
    RETURN;
  END IF;
  IF pgquorum_internal.ask_site(announced.conninfo, 'SELECT pgquorum_internal.join_has_failed()')::boolean THEN
    DELETE FROM pgquorum_internal.replication_site WHERE site_id = id AND joined_at = announced.joined_at;
  END IF;
END
$$;

-- A database joins again before its failed join was noticed.
CREATE FUNCTION pgquorum_internal.forget_earlier_join(site_conninfo text) RETURNS void
LANGUAGE sql VOLATILE SET search_path = pg_catalog, pg_temp
AS $$ DELETE FROM pgquorum_internal.replication_site s WHERE conninfo = site_conninfo AND pgquorum_internal.was_never_reached(s) $$;

REVOKE ALL ON FUNCTION pgquorum_internal.describe_contents(text), pgquorum_internal.contents_of_group(text, text, jsonb),
  pgquorum_internal.take_contents(jsonb), pgquorum_internal.withdraw_join(text, integer), pgquorum_internal.join_has_failed(),
  pgquorum_internal.was_never_reached(pgquorum_internal.replication_site), pgquorum_internal.forget_failed_join(integer),
  pgquorum_internal.forget_earlier_join(text) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION pgquorum_internal.describe_contents(text), pgquorum_internal.join_has_failed() TO pgquorum_site;
