-- Multi-master: definitions change at all sites, or at none.
--
-- A statement runs at every other site in a transaction of its own (a branch). Branches are prepared before this transaction
-- commits and end as it does; until then they hold their locks. This file has the branches and the history. begin_ddl(), run_ddl()
-- and end_ddl() serve groups with a site of release 0.1.0, and replicated_ddl_issuer.sql all others.

CREATE TABLE pgquorum_internal.ddl_history (
  epoch bigint NOT NULL,        -- grows from change to change of the group
  statement_number integer NOT NULL, -- in its transaction
  site_id integer NOT NULL,     -- where it was run by a user
  transaction xid8 NOT NULL,    -- there
  table_name text,
  statement text NOT NULL,
  run_at timestamptz NOT NULL DEFAULT now(),
  PRIMARY KEY (epoch, statement_number)
);
-- Of the newest change; when the next begins, all rows written before have arrived everywhere.
CREATE TABLE pgquorum_internal.former_column (
  relation oid,
  name name,
  now_named name, -- NULL: dropped
  PRIMARY KEY (relation, name)
);

CREATE FUNCTION pgquorum_internal.open_branches(conninfo text[], names text[]) RETURNS void
LANGUAGE c VOLATILE STRICT PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgquorum_open_branches';
COMMENT ON FUNCTION pgquorum_internal.open_branches(text[], text[]) IS 'begins transactions at other sites that end as this one does';
CREATE FUNCTION pgquorum_internal.has_branches() RETURNS boolean
LANGUAGE c VOLATILE PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgquorum_has_branches';
CREATE FUNCTION pgquorum_internal.run_in_branches(statement text, first integer DEFAULT NULL, only_reads boolean DEFAULT false) RETURNS text[]
LANGUAGE c VOLATILE PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgquorum_run_in_branches';
COMMENT ON FUNCTION pgquorum_internal.run_in_branches(text, integer, boolean) IS 'first values of a statement in the first branches, or in all';

CREATE FUNCTION pgquorum_internal.run_as(role name, statement text) RETURNS void
LANGUAGE c VOLATILE STRICT PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgquorum_run_as';
COMMENT ON FUNCTION pgquorum_internal.run_as(name, text) IS 'runs a statement with the rights of a role, and no way back to others';

-- ---- at each site --------------------------------------------------------------------------------------------

CREATE FUNCTION pgquorum_internal.require_prepared() RETURNS void
LANGUAGE plpgsql STABLE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  IF current_setting('max_prepared_transactions')::integer = 0 THEN
    RAISE EXCEPTION 'site % cannot prepare transactions', (SELECT site_id FROM pgquorum_internal.replication_group) USING ERRCODE = '55000',
      HINT = 'Set max_prepared_transactions to 2 or more at every site and restart the servers.';
  END IF;
END
$$;

-- The copy after a failover is awaited; that of a join takes too long. A transaction's snapshot would not show the end of either.
CREATE FUNCTION pgquorum_internal.ready_for_ddl(group_name text, asker integer) RETURNS bigint
LANGUAGE plpgsql VOLATILE SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  own integer := (SELECT site_id FROM pgquorum_internal.replication_group);
  deadline timestamptz := clock_timestamp() + interval '30 seconds';
BEGIN
  PERFORM pgquorum_internal.asked_by(group_name, asker);
  PERFORM pgquorum_internal.require_prepared();
  WHILE EXISTS (SELECT FROM pgquorum_internal.replication_site WHERE copy_pending) LOOP
    IF pgquorum_internal.is_joining() THEN
      RAISE EXCEPTION 'site % is joining the group', own USING ERRCODE = '55000', HINT = 'Wait until it has all rows.';
    ELSIF clock_timestamp() > deadline OR current_setting('transaction_isolation') <> 'read committed' THEN
      RAISE EXCEPTION 'site % is copying the rows of another site', own USING ERRCODE = '55000', DETAIL = 'Nothing was changed.',
        HINT = 'Try again when system.replication_peers at that site shows no state "copying".';
    END IF;
    PERFORM pg_sleep(0.05);
  END LOOP;
  RETURN (SELECT coalesce(max(epoch), 0) FROM pgquorum_internal.ddl_history);
END
$$;

-- One change of the group at a time: whoever has the turn at the site with the lowest number.
CREATE FUNCTION pgquorum_internal.take_ddl_turn() RETURNS text
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp SET lock_timeout = '30s' AS $$
BEGIN
  LOCK TABLE pgquorum_internal.ddl_history IN EXCLUSIVE MODE;
  RETURN 'taken';
END
$$;

CREATE FUNCTION pgquorum_internal.merging_columns(target regclass) RETURNS jsonb
LANGUAGE c STABLE STRICT PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgquorum_merging_columns';

-- As number 0: the files that hold its rows. With others, all rows have been written anew. As -1: columns of replicated types.
CREATE FUNCTION pgquorum_internal.columns_by_number(target regclass) RETURNS jsonb
LANGUAGE plpgsql STABLE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  RETURN coalesce(pgquorum_internal.column_names(target), '{}')
         || jsonb_build_object(0, (SELECT string_agg(pg_relation_filenode(p)::text, ' ' ORDER BY p) FROM pgquorum_internal.parts_of(target) p),
                               -1, pgquorum_internal.merging_columns(target));
END
$$;

-- Whether the table may stay replicated with its new definition, and the form that rows have now: the same at every site.
CREATE FUNCTION pgquorum_internal.check_definition(target regclass, before jsonb) RETURNS text
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp SET timezone = 'UTC' SET datestyle = 'ISO' SET intervalstyle = 'postgres' AS $$
DECLARE
  leaf regclass := coalesce((SELECT relid FROM pg_partition_tree(target) WHERE isleaf ORDER BY relid LIMIT 1), target);
  problem text;
  added text;
BEGIN
  SELECT format('Column "%s" is new and has a default that is computed for each row, and other sites would compute others.', a.attname)
  INTO problem
  FROM pg_attribute a LEFT JOIN pg_attribute l ON l.attrelid = leaf AND l.attname = a.attname
  WHERE a.attrelid = target AND a.attnum > 0 AND NOT a.attisdropped AND NOT before ? a.attnum::text
    AND (a.attidentity <> '' OR a.atthasdef AND a.attgenerated = '' AND NOT l.atthasmissing) LIMIT 1;
  IF problem IS NULL AND pgquorum_internal.merging_columns(target) <> before -> '-1' THEN
    problem := 'CRDT columns cannot be added to or dropped from a replicated table.';
  ELSIF problem IS NULL AND pgquorum_internal.columns_by_number(target) -> '0' <> before -> '0' THEN
    problem := 'The table would be rewritten, which would discard the commit timestamps of its rows.';
  ELSIF problem IS NULL AND EXISTS (SELECT FROM pgquorum_internal.sequences_of(target) s
                                    WHERE NOT EXISTS (SELECT FROM pgquorum_internal.replicated_sequence r WHERE r.sequence = s.sequence)) THEN
    problem := 'It gets a sequence that gives all sites the same values.';
  ELSIF problem IS NULL THEN
    SELECT format('Another column was named "%s" in this transaction.', f.name) INTO problem
    FROM pgquorum_internal.former_column f JOIN pg_attribute a ON a.attrelid = target AND a.attname = f.name AND NOT a.attisdropped
    WHERE f.relation = target LIMIT 1;
  END IF;
  IF problem IS NOT NULL THEN
    RAISE EXCEPTION 'the definition of replicated table "%" cannot be changed in this way', target USING ERRCODE = '0A000', DETAIL = problem,
      HINT = 'Add a column without its default, set that afterwards and update the rows; for other changes take the table out of the group and add it again.';
  END IF;
  PERFORM pgquorum_internal.check_references(target, '');
  SELECT string_agg(format('%s = %s', attname, attmissingval::text), ', ' ORDER BY attname) INTO added
  FROM pg_attribute WHERE attrelid = leaf AND atthasmissing AND NOT before ? attnum::text;
  RETURN pgquorum_internal.table_signature(target) || coalesce('; rows so far have ' || added, '');
END
$$;

CREATE FUNCTION pgquorum_internal.note_ddl(change jsonb, target regclass, before jsonb) RETURNS text
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  INSERT INTO pgquorum_internal.ddl_history (epoch, statement_number, site_id, transaction, table_name, statement)
  VALUES ((change ->> 'epoch')::bigint, (change ->> 'number')::integer, (change ->> 'site')::integer,
          (change ->> 'transaction')::xid8, target::text, pgquorum_internal.without_password(change ->> 'statement'));
  IF target IS NULL THEN
    RETURN '';
  END IF;
  INSERT INTO pgquorum_internal.former_column (relation, name, now_named)
  SELECT target, b.value, CASE WHEN NOT a.attisdropped THEN a.attname END
  FROM jsonb_each_text(before) b JOIN pg_attribute a ON a.attrelid = target AND a.attnum > 0 AND a.attnum = b.key::smallint
  WHERE a.attisdropped OR a.attname <> b.value;
  IF before - '0' <> pgquorum_internal.columns_by_number(target) - '0' THEN
    PERFORM pgquorum_internal.reshape_states(target);
  END IF;
  RETURN pgquorum_internal.check_definition(target, before);
END
$$;

-- In a branch. The statement finds what it found where it was written: role, search_path, forms of dates. No operator is looked
-- for while that path is set.
CREATE FUNCTION pgquorum_internal.run_ddl(change jsonb) RETURNS text LANGUAGE plpgsql VOLATILE AS $$
DECLARE
  target regclass := CASE WHEN change ->> 'table' IS NOT NULL
                          THEN pgquorum_internal.find_table(change ->> 'schema', change ->> 'table') END;
  before jsonb := pgquorum_internal.columns_by_number(target);
  statement text := change ->> 'statement';
  owner name := pgquorum_internal.role_for_ddl(change ->> 'role', target);
BEGIN
  PERFORM set_config(s.key, s.value, true) FROM jsonb_each_text(change -> 'settings') s
  WHERE s.key IN ('search_path', 'timezone', 'datestyle', 'intervalstyle') ORDER BY s.key = 'search_path';
  PERFORM pg_catalog.set_config('pgquorum.replicate_ddl', 'off', true), pg_catalog.set_config('lock_timeout', '30s', true);
  PERFORM pgquorum_internal.run_as(owner, statement);
  PERFORM pg_catalog.set_config('search_path', 'pg_catalog, pg_temp', true);
  RETURN pgquorum_internal.note_ddl(change, target, before);
END
$$;

CREATE FUNCTION pgquorum_internal.forget_former_columns() RETURNS text
LANGUAGE plpgsql VOLATILE SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  DELETE FROM pgquorum_internal.former_column;
  RETURN 'forgotten';
END
$$;

-- ---- where a user has run it ---------------------------------------------------------------------------------

-- A transaction has one at each other site. No site comes or goes before it has ended.
CREATE FUNCTION pgquorum_internal.open_branches_once(g pgquorum_internal.replication_group) RETURNS void
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  LOCK TABLE pgquorum_internal.membership_lock IN SHARE MODE;
  IF NOT pgquorum_internal.has_branches() THEN
    PERFORM pgquorum_internal.open_branches(coalesce(array_agg(conninfo ORDER BY site_id), '{}'), coalesce(array_agg(
      format('pgquorum branch %s %s %s %s timeline %s', g.site_id, pg_current_xact_id(), site_id, gen_random_uuid(),
             left(pg_walfile_name(pg_current_wal_lsn()), 8)) ORDER BY site_id), '{}'))
    FROM pgquorum_internal.replication_site;
  END IF;
END
$$;

-- Its locks count for all sites.
CREATE FUNCTION pgquorum_internal.first_site() RETURNS integer
LANGUAGE plpgsql STABLE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  RETURN (SELECT min(s) FROM unnest(pgquorum_internal.all_sites()) s);
END
$$;

-- While a site goes, some may still take it for the first.
CREATE FUNCTION pgquorum_internal.check_first_site(expected integer) RETURNS void
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  IF pgquorum_internal.first_site() IS DISTINCT FROM expected THEN
    RAISE EXCEPTION 'a site is leaving the group' USING ERRCODE = '40001', HINT = 'Try the transaction again.';
  END IF;
END
$$;

-- What a call does there lasts as long as this transaction.
CREATE FUNCTION pgquorum_internal.call_at_first_site(g pgquorum_internal.replication_group, call text) RETURNS void
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  IF g.site_id = pgquorum_internal.first_site() THEN
    EXECUTE 'SELECT ' || call;
  ELSE
    PERFORM pgquorum_internal.run_in_branches(format('SELECT %s FROM pgquorum_internal.require_prepared()', call), 1);
  END IF;
END
$$;

-- For the first change of a transaction. Returns its epoch.
CREATE FUNCTION pgquorum_internal.begin_ddl_transaction(g pgquorum_internal.replication_group) RETURNS bigint
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  ready text := format('SELECT pgquorum_internal.ready_for_ddl(%L, %s)', g.name, g.site_id);
  own bigint;
  epochs text[];
BEGIN
  PERFORM pgquorum_internal.open_branches_once(g);
  PERFORM pgquorum_internal.call_at_first_site(g, 'pgquorum_internal.take_ddl_turn()');
  EXECUTE ready INTO own;
  epochs := own::text || pgquorum_internal.run_in_branches(ready);
  IF NOT pgquorum_internal.all_have_caught_up('30 seconds') THEN
    RAISE EXCEPTION 'not all sites have applied what was written before' USING ERRCODE = '55000', DETAIL = 'Nothing was changed.',
      HINT = 'Try again when system.replication_peers shows that all sites stream.';
  END IF;
  PERFORM pgquorum_internal.forget_former_columns(), pgquorum_internal.run_in_branches('SELECT pgquorum_internal.forget_former_columns()');
  RETURN 1 + (SELECT max(e::bigint) FROM unnest(epochs) e);
END
$$;

-- Before the statement runs here. Returns what end_ddl() needs; NULL: no other site is concerned.
CREATE FUNCTION pgquorum_internal.begin_ddl(target oid, statement text, role text, search_path text) RETURNS text
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  g pgquorum_internal.replication_group;
  change jsonb;
  own_id xid8 := pg_current_xact_id();
  timeout text := current_setting('lock_timeout');
  current_epoch bigint;
BEGIN
  SELECT * INTO g FROM pgquorum_internal.replication_group;
  IF NOT EXISTS (SELECT FROM pgquorum_internal.replication_site) THEN
    RETURN NULL;
  END IF;
  current_epoch := coalesce((SELECT epoch FROM pgquorum_internal.ddl_history WHERE site_id = g.site_id AND transaction = own_id LIMIT 1),
                            pgquorum_internal.begin_ddl_transaction(g));
  change := jsonb_build_object('epoch', current_epoch, 'site', g.site_id, 'transaction', own_id::text, 'statement', statement, 'role', role,
    'settings', jsonb_build_object('search_path', search_path, 'timezone', current_setting('timezone'),
                                   'datestyle', current_setting('datestyle'), 'intervalstyle', current_setting('intervalstyle')),
    'number', (SELECT 1 + count(*) FROM pgquorum_internal.ddl_history WHERE epoch = current_epoch))
    || coalesce((SELECT jsonb_build_object('schema', n.nspname, 'table', c.relname)
                 FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace WHERE c.oid = target), '{}');
  IF target IS NULL AND statement <> pgquorum_internal.without_password(statement) THEN
    PERFORM pgquorum_internal.run_in_branches($q$
      SELECT set_config('log_statement', 'none', false), set_config('log_min_error_statement', 'panic', false),
             set_config('log_min_duration_statement', '-1', false), set_config('log_error_verbosity', 'terse', false)$q$);
  END IF;
  -- The table is locked at the other sites from here on: this one does not wait for its lock for ever either.
  IF timeout = '0' THEN
    PERFORM set_config('lock_timeout', '30s', true);
  END IF;
  RETURN jsonb_build_object('change', change, 'relation', target, 'before', pgquorum_internal.columns_by_number(target),
    'lock_timeout', timeout, 'others', pgquorum_internal.run_in_branches(format('SELECT pgquorum_internal.run_ddl(%L)', change)));
END
$$;

CREATE FUNCTION pgquorum_internal.end_ddl(begun jsonb) RETURNS void
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  mine text := pgquorum_internal.note_ddl(begun -> 'change', (begun ->> 'relation')::oid, begun -> 'before');
  other text := (SELECT o FROM jsonb_array_elements_text(begun -> 'others') o WHERE o <> mine LIMIT 1);
BEGIN
  PERFORM set_config('lock_timeout', begun ->> 'lock_timeout', true);
  IF other IS NOT NULL THEN
    RAISE EXCEPTION 'the statement would make table "%" differ between sites', (begun ->> 'relation')::oid::regclass USING ERRCODE = '0A000',
      DETAIL = format('There: %s. Here: %s.', other, mine),
      HINT = 'Use defaults that are the same everywhere: no times, no random values.';
  END IF;
END
$$;

CREATE FUNCTION system.replicate_ddl(statement text) RETURNS void
LANGUAGE c VOLATILE PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgquorum_replicate_ddl';
COMMENT ON FUNCTION system.replicate_ddl(text) IS
  'runs a statement at all sites of the group or, when it fails at one, at none: new tables, types, functions, rights';

-- ---- branches that nobody has ended --------------------------------------------------------------------------

-- What has become of a transaction of another site; NULL: it cannot be known now.
--
-- After a failover that site may give the ID to another transaction, so the commit log does not tell. Its ddl_history does: no
-- other schema change can commit while this branch holds the epoch, and a branch without one holds only locks. A standby or an
-- earlier primary may lack the row, and is not believed. Release 0.1.0 names no timeline.
CREATE FUNCTION pgquorum_internal.outcome_of(site integer, transaction xid8, timeline text) RETURNS boolean
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  place text := (SELECT conninfo FROM pgquorum_internal.replication_site WHERE site_id = site);
  other record;
  seen text := format('SELECT EXISTS (SELECT FROM pgquorum_internal.ddl_history WHERE site_id = %s AND transaction = %L)', site, transaction);
  all_answered boolean := true;
  survives text;
BEGIN
  BEGIN
    IF place IS NOT NULL AND timeline IS NOT NULL THEN
      survives := coalesce(pgquorum_internal.ask_site(place, $q$SELECT to_regprocedure('pgquorum_internal.commits_survive()')$q$), 'true');
      RETURN pgquorum_internal.ask_site(place, format($q$
        SELECT CASE WHEN pg_is_in_recovery() THEN NULL
                    WHEN left(pg_walfile_name(pg_current_wal_lsn()), 8) COLLATE "C" < %L THEN NULL
                    WHEN pg_visible_in_snapshot(%L, pg_current_snapshot()) THEN CASE WHEN NOT (%s) THEN false WHEN %s THEN true END
                    WHEN pg_xact_status(%2$L) = 'aborted' THEN false END$q$, timeline, transaction, seen, survives))::boolean;
    ELSIF place IS NOT NULL THEN
      RETURN CASE pgquorum_internal.ask_site(place, format('SELECT pg_xact_status(%L)', transaction))
             WHEN 'committed' THEN true WHEN 'aborted' THEN false END;
    END IF;
  EXCEPTION
    WHEN connection_failure THEN NULL;
    WHEN invalid_parameter_value THEN  -- the ID is in the future: the primary that gave it out is gone
      RETURN CASE WHEN timeline IS NOT NULL THEN false END;
  END;
  -- Somebody who has committed it knows. If nobody has and the site is gone for good, nobody will.
  FOR other IN SELECT conninfo FROM pgquorum_internal.replication_site WHERE site_id <> site LOOP
    BEGIN
      IF pgquorum_internal.ask_site(other.conninfo, seen)::boolean THEN
        RETURN true;
      END IF;
    EXCEPTION WHEN connection_failure THEN
      all_answered := false;
    END;
  END LOOP;
  RETURN CASE WHEN place IS NULL AND all_answered THEN false END;
END
$$;

-- Whether this site's synchronous standbys have all that is flushed here, so that no failover takes it away.
CREATE FUNCTION pgquorum_internal.commits_survive() RETURNS boolean
LANGUAGE c VOLATILE PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgquorum_commits_survive';
REVOKE ALL ON FUNCTION pgquorum_internal.commits_survive() FROM PUBLIC;

CREATE FUNCTION pgquorum_internal.ended_branches() RETURNS TABLE (gid text, committed boolean)
LANGUAGE sql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
  SELECT gid, committed
  FROM (SELECT p.gid, regexp_match(p.gid, '^pgquorum branch (\d+) (\d+) ') AS m FROM pg_prepared_xacts p
        WHERE p.database = current_database() AND p.gid ~ '^pgquorum branch ' AND p.prepared < clock_timestamp() - interval '2 seconds'
          AND pg_has_role(p.owner, 'pgquorum_site', 'MEMBER')  -- any role can choose such a name
        OFFSET 0) b,
       LATERAL pgquorum_internal.outcome_of(m[1]::integer, m[2]::xid8, substring(gid FROM ' timeline ([0-9A-F]{8})')) committed
  WHERE committed IS NOT NULL
$$;

CREATE VIEW system.ddl_history AS
SELECT epoch, site_id, table_name, statement, run_at FROM pgquorum_internal.ddl_history WHERE statement_number > 0
ORDER BY epoch, statement_number;
COMMENT ON VIEW system.ddl_history IS 'schema changes that were applied at all sites of the group';
COMMENT ON COLUMN system.ddl_history.epoch IS 'increases with each transaction; the same at every site';
COMMENT ON COLUMN system.ddl_history.site_id IS 'site at which the statement was issued';

REVOKE ALL ON system.ddl_history FROM PUBLIC;
GRANT SELECT ON system.ddl_history TO pgquorum_monitor;
REVOKE ALL ON FUNCTION system.replicate_ddl(text), pgquorum_internal.open_branches(text[], text[]), pgquorum_internal.has_branches(),
  pgquorum_internal.run_in_branches(text, integer, boolean), pgquorum_internal.run_as(name, text), pgquorum_internal.ready_for_ddl(text, integer), pgquorum_internal.take_ddl_turn(),
  pgquorum_internal.columns_by_number(regclass), pgquorum_internal.merging_columns(regclass),
  pgquorum_internal.check_definition(regclass, jsonb),
  pgquorum_internal.note_ddl(jsonb, regclass, jsonb), pgquorum_internal.run_ddl(jsonb), pgquorum_internal.forget_former_columns(),
  pgquorum_internal.open_branches_once(pgquorum_internal.replication_group), pgquorum_internal.require_prepared(),
  pgquorum_internal.first_site(), pgquorum_internal.check_first_site(integer),
  pgquorum_internal.call_at_first_site(pgquorum_internal.replication_group, text),
  pgquorum_internal.begin_ddl_transaction(pgquorum_internal.replication_group), pgquorum_internal.begin_ddl(oid, text, text, text),
  pgquorum_internal.end_ddl(jsonb), pgquorum_internal.outcome_of(integer, xid8, text),
  pgquorum_internal.ended_branches() FROM PUBLIC;
