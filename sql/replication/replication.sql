-- Multi-master: catalogue of a site. One group in a database; its tables, its peers, what is kept beside rows.

CREATE TABLE pgquorum_internal.replication_group (
  name text PRIMARY KEY,
  conflict_strategy text NOT NULL,
  primary_site integer,
  conflict_function text,
  inserts text,
  deletions text,
  write_quorum integer NOT NULL DEFAULT 1,
  read_quorum integer NOT NULL DEFAULT 1,
  site_id integer NOT NULL CHECK (site_id BETWEEN 1 AND 65535),
  created_at timestamptz NOT NULL DEFAULT now(),
  deletions_forgotten_before timestamptz, -- the stable line: every site has applied all that is older
  writers_before integer[], -- the sites that there have been until then
  takes_writes boolean NOT NULL DEFAULT true, -- false: it was a standby, and not all others have connected yet
  -- The sites that this one is a physical copy of, the oldest first, and the first transaction id here that is no longer theirs.
  forebears integer[] NOT NULL DEFAULT '{}',
  forebear_ends xid8[] NOT NULL DEFAULT '{}',
  only_one boolean NOT NULL DEFAULT true UNIQUE CHECK (only_one)
);
CREATE FUNCTION pgquorum_internal.catalogue_has_changed() RETURNS trigger
LANGUAGE c VOLATILE PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgquorum_catalogue_has_changed';
COMMENT ON FUNCTION pgquorum_internal.catalogue_has_changed() IS
  'invalidates cached information about the table in all sessions when this transaction commits';
REVOKE ALL ON FUNCTION pgquorum_internal.catalogue_has_changed() FROM PUBLIC;
CREATE TRIGGER has_changed AFTER INSERT OR UPDATE OR DELETE ON pgquorum_internal.replication_group
FOR EACH ROW EXECUTE FUNCTION pgquorum_internal.catalogue_has_changed();
ALTER TABLE pgquorum_internal.replication_group ENABLE ALWAYS TRIGGER has_changed;
CREATE TABLE pgquorum_internal.replication_site (
  site_id integer PRIMARY KEY CHECK (site_id BETWEEN 1 AND 65535),
  conninfo text NOT NULL,
  has_slot boolean NOT NULL DEFAULT false,
  copy_pending boolean NOT NULL DEFAULT false,
  copied_lsn pg_lsn,
  primaries jsonb,
  own_primary integer,
  parent_conninfo text,
  joined_at timestamptz NOT NULL DEFAULT now(),
  is_outdated boolean NOT NULL DEFAULT false, -- it has the SQL objects of release 0.2.0 or older
  server_id text, -- the site_server_id() that was last found at its address
  followed_start uuid -- the start of its server from which changes came last (site_start.id)
);
COMMENT ON COLUMN pgquorum_internal.replication_site.has_slot IS 'this site has made its replication slot there';
COMMENT ON COLUMN pgquorum_internal.replication_site.copy_pending IS 'this site lacks rows that were there before: it has joined through that one, or one of the two has failed over';
COMMENT ON COLUMN pgquorum_internal.replication_site.copied_lsn IS 'position of that site up to which its rows have been copied';
COMMENT ON COLUMN pgquorum_internal.replication_site.primaries IS 'the servers that have been its primary, as far as this site has followed them';
COMMENT ON COLUMN pgquorum_internal.replication_site.own_primary IS 'the primary of this site that has acknowledged to it last (site_primary.number); NULL: the first';
COMMENT ON COLUMN pgquorum_internal.replication_site.parent_conninfo IS 'of a site that began as a standby of this one: how it reaches this one';
CREATE TABLE pgquorum_internal.replicated_table (
  relation oid PRIMARY KEY,
  conflict_strategy text,
  primary_site integer,
  conflict_function text,
  column_level boolean NOT NULL DEFAULT false,
  key_updates boolean NOT NULL DEFAULT false,
  inserts text,
  deletions text,
  added_at timestamptz NOT NULL DEFAULT now(),
  requires_key boolean NOT NULL DEFAULT true -- for sites of release 0.2.0; false: they accept it without a primary key
);
-- The stamp of a tombstone is the commit timestamp of the transaction that wrote it.
CREATE TABLE pgquorum_internal.tombstone (
  relation oid,
  key bytea,
  PRIMARY KEY (relation, key)
);
CREATE TABLE pgquorum_internal.replication_conflict (
  id bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY,
  detected_at timestamptz NOT NULL DEFAULT clock_timestamp(),
  table_name text NOT NULL, kind text NOT NULL, outcome text NOT NULL, operation text NOT NULL,
  local_site_id integer, local_time timestamptz, remote_site_id integer NOT NULL, remote_time timestamptz NOT NULL,
  local_row json, remote_row json, strategy text NOT NULL
);
CREATE TABLE pgquorum_internal.dead_letter (
  id bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY,
  failed_at timestamptz NOT NULL DEFAULT clock_timestamp(),
  table_name text NOT NULL, operation text NOT NULL,
  remote_site_id integer NOT NULL, remote_time timestamptz NOT NULL, remote_row json,
  row_key text NOT NULL, change bytea NOT NULL, -- as it came: what is tried again
  retry_requested boolean NOT NULL DEFAULT false, attempts integer NOT NULL DEFAULT 1,
  sqlstate text NOT NULL, message text NOT NULL, detail text
);
-- What the workers say of themselves, once a second; worth nothing after a crash.
CREATE UNLOGGED TABLE pgquorum_internal.replication_activity (
  site_id integer PRIMARY KEY,
  state text NOT NULL, last_error text,
  transactions bigint NOT NULL, row_changes bigint NOT NULL, conflicts bigint NOT NULL, repeats bigint NOT NULL,
  pid integer NOT NULL, reported_at timestamptz NOT NULL,
  clock_ahead_ms bigint
);

CREATE FUNCTION pgquorum_internal.ask_site(conninfo text, statement text) RETURNS text
LANGUAGE c VOLATILE STRICT PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgquorum_ask_site';
COMMENT ON FUNCTION pgquorum_internal.ask_site(text, text) IS 'first value of a statement that another site runs';

CREATE FUNCTION pgquorum_internal.replication_guard() RETURNS trigger
LANGUAGE c AS 'MODULE_PATHNAME', 'pgquorum_replication_guard';
COMMENT ON FUNCTION pgquorum_internal.replication_guard() IS
  'capture trigger of replicated tables: maintains tombstones, checks keys and timestamp order';

CREATE FUNCTION pgquorum_internal.stamp_of(writer xid, OUT "time" bigint, OUT site integer)
LANGUAGE c STABLE STRICT PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgquorum_stamp_of';
COMMENT ON FUNCTION pgquorum_internal.stamp_of(xid) IS
  'when and at which site the rows of a transaction here were written; microseconds since 2000, 0: nobody knows any more';

-- ---- a site ----------------------------------------------------------------------------------------------

CREATE FUNCTION pgquorum_internal.check_replication_server() RETURNS void
LANGUAGE plpgsql STABLE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  IF NOT (SELECT rolsuper FROM pg_roles WHERE rolname = current_user) THEN
    RAISE EXCEPTION 'only a superuser may set up replication between sites' USING ERRCODE = '42501';
  END IF;
  IF pg_is_in_recovery() THEN
    RAISE EXCEPTION 'this server is a standby' USING ERRCODE = '25006', HINT = 'Connect to the site''s primary.';
  END IF;
  PERFORM pgquorum_internal.check_replication_settings();
END
$$;

CREATE FUNCTION pgquorum_internal.check_replication_settings() RETURNS void
LANGUAGE plpgsql STABLE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  databases text := current_setting('pgquorum.replication_databases');
BEGIN
  IF current_setting('wal_level') <> 'logical' THEN
    RAISE EXCEPTION 'wal_level is not logical' USING ERRCODE = '55000',
      HINT = 'Set wal_level = logical and restart the server.';
  END IF;
  IF current_setting('track_commit_timestamp') <> 'on' THEN
    RAISE EXCEPTION 'track_commit_timestamp is off' USING ERRCODE = '55000',
      DETAIL = 'Conflicts are decided by the times at which rows were committed.',
      HINT = 'Set track_commit_timestamp = on and restart the server.';
  END IF;
  IF current_database() NOT IN (SELECT btrim(d) FROM string_to_table(databases, ',') d) THEN
    RAISE EXCEPTION 'no replication worker runs for database "%"', current_database() USING ERRCODE = '55000',
      DETAIL = format('pgquorum.replication_databases is "%s".', databases),
      HINT = 'Name the database in pgquorum.replication_databases and restart the server.';
  END IF;
END
$$;

CREATE FUNCTION pgquorum_internal.own_group(group_name text) RETURNS pgquorum_internal.replication_group
LANGUAGE plpgsql STABLE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  g pgquorum_internal.replication_group;
BEGIN
  SELECT * INTO g FROM pgquorum_internal.replication_group WHERE name = group_name;
  IF NOT FOUND THEN
    RAISE EXCEPTION 'this database is in no replication group "%"', coalesce(group_name, 'NULL')
      USING ERRCODE = '42704', HINT = 'system.replication_groups shows the group that it is in.';
  END IF;
  PERFORM pgquorum_internal.require_own_identity();
  RETURN g;
END
$$;

-- A name that says which database of which running server this is. Physical copies share their system identifier.
CREATE FUNCTION pgquorum_internal.database_identity() RETURNS text
LANGUAGE sql STABLE SET search_path = pg_catalog, pg_temp
AS $$
  SELECT concat_ws('/', system_identifier, extract(epoch FROM pg_postmaster_start_time()), d.oid)
  FROM pg_control_system(), pg_database d WHERE d.datname = current_database()
$$;

CREATE FUNCTION pgquorum_internal.check_group_free() RETURNS void
LANGUAGE plpgsql STABLE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  existing text := (SELECT name FROM pgquorum_internal.replication_group);
  prefix text := (SELECT format('^pgquorum_%s_', oid) FROM pg_database WHERE datname = current_database());
BEGIN
  -- An origin's old position would make a new group skip changes.
  IF existing IS NULL AND (EXISTS (SELECT FROM pg_replication_origin WHERE roname ~ prefix)
                           OR EXISTS (SELECT FROM pg_replication_slots WHERE slot_name ~ prefix)) THEN
    RAISE EXCEPTION 'slots or origins of the previous group are still being dropped' USING ERRCODE = '55000',
      HINT = 'Try again in a second.';
  END IF;
  IF existing IS NOT NULL THEN
    RAISE EXCEPTION 'this database is already in replication group "%"', existing
      USING ERRCODE = '42710', DETAIL = 'A database is in one group at most.';
  END IF;
END
$$;

CREATE FUNCTION system.create_replication_group(name text, conflict_strategy text DEFAULT 'last_writer_wins',
  primary_site integer DEFAULT NULL, write_quorum integer DEFAULT 1, read_quorum integer DEFAULT 1,
  conflict_function regproc DEFAULT NULL, inserts text DEFAULT NULL, deletions text DEFAULT NULL)
RETURNS integer LANGUAGE plpgsql VOLATILE PARALLEL UNSAFE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  own_id integer := pgquorum_internal.first_site_id();
  rules record := pgquorum_internal.declared_rules(conflict_strategy, primary_site, false, conflict_function, false, inserts, deletions);
BEGIN
  PERFORM pgquorum_internal.check_strategy(rules, false);
  PERFORM pgquorum_internal.check_quorum('write_quorum', write_quorum), pgquorum_internal.check_quorum('read_quorum', read_quorum);
  PERFORM pgquorum_internal.check_replication_server();
  IF name IS NULL OR name !~ '^[a-z][a-z0-9_]{0,31}$' THEN
    RAISE EXCEPTION 'invalid name of a replication group: "%"', coalesce(name, 'NULL')
      USING ERRCODE = '22023', HINT = 'Use up to 32 lower-case letters, digits and underscores, a letter first.';
  END IF;
  LOCK TABLE pgquorum_internal.replication_group IN SHARE ROW EXCLUSIVE MODE;  -- waits for schema changes (event_triggers.sql)
  PERFORM pgquorum_internal.check_group_free();
  INSERT INTO pgquorum_internal.replication_group (name, conflict_strategy, primary_site, write_quorum, read_quorum, conflict_function,
                                                   inserts, deletions, site_id)
  VALUES ($1, rules.strategy, $3, $4, $5, rules.conflict_function, rules.inserts, rules.deletions, own_id);
  PERFORM pgquorum_internal.take_site_id(own_id);
  RETURN own_id;
END
$$;
COMMENT ON FUNCTION system.create_replication_group(text, text, integer, integer, integer, regproc, text, text) IS
  'makes this database the first site of a group of writable sites; returns its site id. primary_site: for strategy primary; conflict_function: for strategy custom; inserts, deletions: strategies of their own for these conflicts';

-- ---- joining ---------------------------------------------------------------------------------------------

CREATE FUNCTION pgquorum_internal.add_site(group_name text, id integer, site_conninfo text) RETURNS text
LANGUAGE plpgsql VOLATILE SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  PERFORM pgquorum_internal.own_group(group_name);
  site_conninfo := pgquorum_internal.conninfo_of_caller(site_conninfo);
  PERFORM pgquorum_internal.forget_earlier_join(site_conninfo);
  INSERT INTO pgquorum_internal.replication_site (site_id, conninfo) VALUES (id, site_conninfo);
  RETURN 'added';
END
$$;

-- Taken back when a join fails half-way: only a site that nothing was exchanged with.
CREATE FUNCTION pgquorum_internal.forget_site(id integer) RETURNS text
LANGUAGE sql VOLATILE SET search_path = pg_catalog, pg_temp
AS $$ DELETE FROM pgquorum_internal.replication_site WHERE site_id = id AND NOT has_slot; SELECT 'forgotten'; $$;

-- Runs at the member that a new site joins through. Tells it what it needs to know.
CREATE FUNCTION pgquorum_internal.admit_site(group_name text, encoding text, identity text, site_conninfo text)
RETURNS json LANGUAGE plpgsql VOLATILE SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  g pgquorum_internal.replication_group := pgquorum_internal.own_group(group_name);
  id integer;
  tables json;
  until timestamptz := clock_timestamp() + '15 seconds';
BEGIN
  site_conninfo := pgquorum_internal.conninfo_of_caller(site_conninfo);
  -- A new site often follows the removal of a lost one, whose last changes take a moment. Not under the lock: they need it.
  WHILE EXISTS (SELECT FROM system.replication_lost_sites) AND clock_timestamp() < until LOOP
    PERFORM pg_sleep(0.05);
  END LOOP;
  LOCK TABLE pgquorum_internal.membership_lock IN ROW EXCLUSIVE MODE;
  LOCK TABLE pgquorum_internal.replication_site IN SHARE ROW EXCLUSIVE MODE;
  tables := pgquorum_internal.tables_for_joiner();
  IF encoding <> getdatabaseencoding() THEN
    RAISE EXCEPTION 'the databases have different encodings' USING ERRCODE = '22023',
      DETAIL = format('%s there, %s here.', encoding, getdatabaseencoding());
  END IF;
  IF pgquorum_internal.ask_site(site_conninfo, 'SELECT pgquorum_internal.database_identity()') <> identity THEN
    RAISE EXCEPTION 'the new site is not reachable at the address that the other sites would use'
      USING ERRCODE = '22023', HINT = 'Give system.join_replication_group() own_conninfo: how others reach the new site.';
  END IF;
  PERFORM pgquorum_internal.forget_earlier_join(site_conninfo);
  id := pgquorum_internal.next_site_id();
  INSERT INTO pgquorum_internal.replication_site (site_id, conninfo) VALUES (id, site_conninfo);
  RETURN json_build_object('site_id', id, 'conflict_strategy', g.conflict_strategy, 'primary_site', g.primary_site,
    'conflict_function', g.conflict_function, 'inserts', g.inserts, 'deletions', g.deletions, 'write_quorum', g.write_quorum, 'through', g.site_id, 'tables', tables,
    'rules', pgquorum_internal.group_rules(), 'line', g.deletions_forgotten_before, 'writers', g.writers_before::text,
    'departed', (SELECT coalesce(json_agg(d.site_id), '[]'::json) FROM pgquorum_internal.departed_site d), 'sites',
    (SELECT coalesce(json_agg(json_build_object('site_id', s.site_id, 'conninfo', s.conninfo)), '[]'::json)
     FROM pgquorum_internal.replication_site s WHERE s.site_id <> id));
END
$$;

CREATE FUNCTION pgquorum_internal.quote_conninfo(value text) RETURNS text
LANGUAGE sql IMMUTABLE STRICT SET search_path = pg_catalog, pg_temp
AS $$ SELECT '''' || regexp_replace(value, E'([\\\\''])', E'\\\\\\1', 'g') || '''' $$;
REVOKE ALL ON FUNCTION pgquorum_internal.quote_conninfo(text) FROM PUBLIC;

-- Of another site as a user gives it: its database has the name of this one unless it says otherwise.
CREATE FUNCTION pgquorum_internal.site_conninfo(conninfo text) RETURNS text
LANGUAGE plpgsql STABLE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  IF conninfo IS NULL THEN
    RAISE EXCEPTION 'the connection string must not be null' USING ERRCODE = '22023',
      HINT = 'For example: host=site2 port=5432 user=postgres dbname=app';
  ELSIF conninfo ~ '^postgres(ql)?://' THEN
    conninfo := pgquorum_internal.uri_as_keywords(conninfo);
  END IF;
  RETURN format('dbname=%s ', pgquorum_internal.quote_conninfo(current_database())) || conninfo;
END
$$;

-- Unless it is given: the same credentials, another place. What stands last in a connection string counts.
CREATE FUNCTION pgquorum_internal.own_conninfo(conninfo text, given text) RETURNS text
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  address text;
BEGIN
  IF given IS NOT NULL THEN
    RETURN pgquorum_internal.site_conninfo(given);
  END IF;
  address := pgquorum_internal.ask_site(conninfo, 'SELECT pg_catalog.host(pg_catalog.inet_client_addr())');
  IF address IS NULL THEN  -- through a socket of this machine
    -- The first item of the list, which is in double quotes or ends at a comma.
    address := btrim(current_setting('unix_socket_directories'));
    address := coalesce(replace(substring(address FROM '^"((?:[^"]|"")*)"'), '""', '"'), btrim(split_part(address, ',', 1)));
    address := coalesce(nullif(address, ''), 'localhost');
  END IF;
  RETURN conninfo || format(' hostaddr='''' host=%s port=%s dbname=%s', pgquorum_internal.quote_conninfo(address),
                            current_setting('port'), pgquorum_internal.quote_conninfo(current_database()));
END
$$;

CREATE FUNCTION system.join_replication_group(name text, conninfo text, own_conninfo text DEFAULT NULL, copy_schema boolean DEFAULT false)
RETURNS integer LANGUAGE plpgsql VOLATILE PARALLEL UNSAFE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  member text;
  own text;
  answer json;
  other record;
  told text[] := '{}';
  contents jsonb;
BEGIN
  PERFORM pgquorum_internal.hide_statement();
  PERFORM pgquorum_internal.check_replication_server();
  LOCK TABLE pgquorum_internal.replication_group IN SHARE ROW EXCLUSIVE MODE;  -- also tells join_has_failed() that it goes on
  PERFORM pgquorum_internal.check_group_free();
  IF copy_schema THEN
    PERFORM pgquorum_internal.require_empty_database();
  END IF;
  member := pgquorum_internal.site_conninfo(conninfo);
  own := pgquorum_internal.own_conninfo(member, own_conninfo);
  IF pgquorum_internal.ask_site(member, 'SELECT pgquorum_internal.database_identity()')
     = pgquorum_internal.database_identity() THEN
    RAISE EXCEPTION 'the connection string leads to this database itself' USING ERRCODE = '22023';
  END IF;
  answer := pgquorum_internal.ask_site_privately(member, format('SELECT pgquorum_internal.admit_site(%L, %L, %L, $1)',
    name, getdatabaseencoding(), pgquorum_internal.database_identity()), own)::json;
  told := ARRAY[member];
  BEGIN
    FOR other IN SELECT * FROM json_to_recordset(answer -> 'sites') AS s(site_id integer, conninfo text) LOOP
      PERFORM pgquorum_internal.ask_site_privately(other.conninfo,
        format('SELECT pgquorum_internal.add_site(%L, %s, $1)', name, answer ->> 'site_id'), own);
      told := told || other.conninfo;
      INSERT INTO pgquorum_internal.replication_site (site_id, conninfo) VALUES (other.site_id, other.conninfo);
    END LOOP;
    contents := pgquorum_internal.contents_of_group(name, member, answer::jsonb);
    IF copy_schema THEN
      PERFORM pgquorum_internal.copy_schema(member);
    END IF;
    INSERT INTO pgquorum_internal.replication_site (site_id, conninfo, copy_pending)
    VALUES ((answer ->> 'through')::integer, member, contents -> 'tables' <> '[]');
    INSERT INTO pgquorum_internal.departed_site (site_id) SELECT d::integer FROM json_array_elements_text(answer -> 'departed') d;
    INSERT INTO pgquorum_internal.replication_group (name, deletions_forgotten_before, writers_before, conflict_strategy, primary_site,
                                                     write_quorum, site_id, conflict_function, inserts, deletions)
    VALUES ($1, (answer ->> 'line')::timestamptz, (answer ->> 'writers')::integer[],
            answer ->> 'conflict_strategy', (answer ->> 'primary_site')::integer, (answer ->> 'write_quorum')::integer,
            (answer ->> 'site_id')::integer, answer ->> 'conflict_function', answer ->> 'inserts', answer ->> 'deletions');
    PERFORM pgquorum_internal.take_site_id((answer ->> 'site_id')::integer);
    PERFORM pgquorum_internal.check_former_folding((answer #> '{rules,folding}')::jsonb);
    PERFORM pgquorum_internal.take_group_rules($1, (answer ->> 'site_id')::integer, (answer -> 'rules')::jsonb);
    PERFORM pgquorum_internal.take_contents(contents);
  EXCEPTION WHEN OTHERS OR query_canceled THEN
    PERFORM pgquorum_internal.withdraw_join(place, (answer ->> 'site_id')::integer) FROM unnest(told) place;
    RAISE;
  END;
  RETURN (answer ->> 'site_id')::integer;
END
$$;
COMMENT ON FUNCTION system.join_replication_group(text, text, text, boolean) IS
  'makes this database a site of the group that another one is in, and tells all sites; returns its site id. copy_schema: first creates the objects of that database in this empty one';
