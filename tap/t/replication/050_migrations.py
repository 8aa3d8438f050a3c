#!/usr/bin/python3
"""Ordinary DDL of an ordinary owner in a replicated schema reaches every site, or is refused and changes nothing."""
import psycopg2
from pgquorum_tap import main
from pgquorum_tap.migrations import OwnedSchema

OBJECTS = (
    "CREATE TYPE mood AS ENUM ('good', 'bad')",
    "CREATE DOMAIN amount AS int CONSTRAINT positive CHECK (VALUE > 0)",
    "CREATE TYPE pair AS (a int, b int)",
    "CREATE EXTENSION citext",
    "CREATE SEQUENCE ticket",
    "CREATE TABLE author (id serial PRIMARY KEY, name citext, m mood, n amount, touched int DEFAULT 0)",
    "CREATE TABLE book (id int GENERATED ALWAYS AS IDENTITY PRIMARY KEY, author int REFERENCES author, title text)",
    "INSERT INTO author (name, m) VALUES ('a', 'good')",
    "CREATE FUNCTION touch() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN NEW.touched := OLD.touched + 1; RETURN NEW; END'",
    "CREATE TRIGGER touch BEFORE UPDATE ON author FOR EACH ROW EXECUTE FUNCTION touch()",
    "CREATE VIEW names AS SELECT name FROM author",
    "CREATE MATERIALIZED VIEW counted AS SELECT count(*) AS n FROM author WITH NO DATA",
    "REFRESH MATERIALIZED VIEW counted",
    "CREATE UNIQUE INDEX ON counted (n)",
    "REFRESH MATERIALIZED VIEW CONCURRENTLY counted",
    "CREATE INDEX by_title ON book (title)",
    "CREATE STATISTICS related ON author, title FROM book",
    "CREATE POLICY own ON book USING (true)",
    "ALTER TABLE book ENABLE ROW LEVEL SECURITY, SET (fillfactor = 80)",
    "COMMENT ON TABLE book IS 'it''s a \\ book'",
    "COMMENT ON CONSTRAINT positive ON DOMAIN amount IS 'above zero'",
    "GRANT SELECT ON ALL TABLES IN SCHEMA public TO reader",
    "REVOKE ALL ON FUNCTION touch() FROM PUBLIC",
    "ALTER DEFAULT PRIVILEGES GRANT SELECT ON TABLES TO reader",
    "ALTER TYPE mood ADD VALUE 'fine' BEFORE 'bad'",
    "INSERT INTO author (name, m) VALUES ('b', 'fine')",
    "ALTER TYPE mood RENAME VALUE 'good' TO 'great'",
    "ALTER TYPE pair ADD ATTRIBUTE c int",
    "ALTER DOMAIN amount ADD CHECK (VALUE < 100)",
    "ALTER DOMAIN amount RENAME CONSTRAINT positive TO above_zero",
    "ALTER TYPE mood RENAME TO feeling",
    "ALTER SEQUENCE ticket RESTART WITH 1000",
    "ALTER TABLE author RENAME TO writer",
    "INSERT INTO writer (name) VALUES ('c')",
    "ALTER TABLE book RENAME author TO writer",
    "ALTER INDEX by_title RENAME TO book_title",
    "ALTER FUNCTION touch() RENAME TO count_touch",
    "ALTER TABLE writer DISABLE TRIGGER touch",
    "CREATE TABLE doomed (id serial PRIMARY KEY, writer int REFERENCES writer, p pair)",
    "DROP TYPE pair CASCADE",
    "DROP TABLE doomed",
    "DROP VIEW names")


def two_sites(test):
    return test.cluster(OwnedSchema).ready()


def objects_replicate(_test, sites):
    for number, statement in enumerate(OBJECTS):
        sites.migrate(sites.names()[number % 2], statement)
    sites.assert_equal()
    catalog = sites.same_catalog()
    assert {"replicated writer", "replicated book", "feeling 1.5 fine", "function count_touch()"} <= catalog, catalog
    assert sites.everywhere("SELECT name, m FROM writer ORDER BY 1") == [("a", "great"), ("b", "fine"), ("c", None)]
    assert sites.everywhere("SELECT statement FROM system.ddl_history") == [(s,) for s in OBJECTS if not s.startswith("INSERT")]
    tickets = {sites.value("SELECT nextval('ticket')", node=node) for node in 2 * sites.names()}
    assert len(tickets) == 4 and min(tickets) >= 1000, tickets


def rows_and_schema_change_in_one_transaction(_test, sites):
    sites.migrate("node1", "CREATE TABLE item (id int PRIMARY KEY, name text)", "CREATE TABLE done (name text PRIMARY KEY)",
                  "INSERT INTO item VALUES (1, 'a'), (2, 'b'), (3, 'b'), (4, E'\"\\\\{,''')")
    sites.migrate("node2", "BEGIN", "ALTER TABLE item ADD slug text", "UPDATE item SET slug = name || id",
                  "ALTER TABLE item ALTER slug SET NOT NULL", "INSERT INTO done VALUES ('slug')", "COMMIT")
    assert sites.everywhere("SELECT slug, done.name FROM item, done WHERE id = 4") == [("\"\\{,'4", "slug")]
    sites.migrate("node1", "BEGIN", "DELETE FROM item WHERE id = 3", "ALTER TABLE item ADD UNIQUE (name)",
                  "UPDATE item SET name = 'c' WHERE id = 1", "UPDATE item SET name = 'a' WHERE id = 2",
                  "SAVEPOINT s", "ALTER TABLE item DROP slug", "DELETE FROM item", "CREATE TABLE never ()", "ROLLBACK TO s",
                  "DO $$ BEGIN ALTER TABLE item ADD CHECK (id > 1); EXCEPTION WHEN check_violation THEN"
                  " ALTER TABLE item ADD CHECK (id > 0); END $$",
                  "INSERT INTO item VALUES (3, 'b', 'again')", "COMMIT")
    assert sites.everywhere("SELECT name, slug FROM item WHERE id < 4 ORDER BY id") == \
        [("c", "a1"), ("a", "b2"), ("b", "again")]
    sites.migrate("node2", "BEGIN", "SAVEPOINT s", "CREATE TABLE never ()", "ROLLBACK TO s", "INSERT INTO done VALUES ('alone')",
                  "COMMIT")
    sites.migrate("node2", "BEGIN", "TRUNCATE item", "INSERT INTO item VALUES (7, 'x', 'x')",
                  "ALTER TABLE item ADD CHECK (id > 6)", "TRUNCATE item", "INSERT INTO item VALUES (8, 'y', 'y')", "COMMIT")
    assert sites.everywhere("SELECT id, to_regclass('never') FROM item") == [(8, None)]
    sites.migrate("node1", "UPDATE item SET slug = 'later'", "INSERT INTO item VALUES (7, 'x', 'x')")
    sites.assert_equal()
    assert sites.everywhere("SELECT count(*) FROM system.replication_conflicts") == [(0,)]


def a_site_that_fails_after_a_savepoint_rolls_back_to_it(_test, sites):
    sites.at("node2", "SET pgquorum.replicate_ddl = off; CREATE VIEW taken AS SELECT")
    session = sites.owner("node1").cursor()
    session.execute("BEGIN; CREATE TABLE kept (id int PRIMARY KEY); SAVEPOINT s")
    try:
        session.execute("CREATE TABLE taken ()")
        raise AssertionError("node2 has that name")
    except psycopg2.errors.DuplicateTable:
        session.execute("ROLLBACK TO s; INSERT INTO kept VALUES (1); COMMIT")
    assert sites.everywhere("SELECT * FROM kept") == [(1,)]
    sites.at("node2", "SET pgquorum.replicate_ddl = off; DROP VIEW taken")


def rewrites_leave_equal_rows(_test, sites):
    sites.migrate("node1", "CREATE TABLE wide (id serial PRIMARY KEY, gone int, n int)", "ALTER TABLE wide DROP gone",
                  "INSERT INTO wide (n) SELECT generate_series(1, 3000)", "DELETE FROM wide WHERE n < 5")
    file = "SELECT pg_relation_filenode('wide'), min(xmin::text) FROM wide"
    sites.settle()
    before = sites.at("node1", file)
    sites.migrate("node2", "ALTER TABLE wide ADD made timestamptz NOT NULL DEFAULT now()")
    assert sites.at("node1", file) == before, "now() needs no rewrite"
    for change in ("ALTER id TYPE bigint, ALTER n TYPE text USING 'n' || n", "ADD token uuid UNIQUE DEFAULT gen_random_uuid()",
                   "ADD number serial", "ADD port text DEFAULT current_setting('port')",
                   "ADD twice int GENERATED ALWAYS AS (id * 2) STORED"):
        sites.migrate("node2", f"ALTER TABLE wide {change}")
        sites.everywhere("SELECT md5(string_agg(wide::text, '' ORDER BY id)) FROM wide")
    for node in sites.names():
        sites.migrate(node, f"INSERT INTO wide (n) VALUES ('{node}')")
    sites.assert_equal()
    assert sites.everywhere("SELECT count(DISTINCT token), count(DISTINCT number) FROM wide") == [(2998, 2998)]


def new_tables_bring_their_rows(_test, sites):
    sites.migrate("node1", "CREATE TEMP TABLE source AS SELECT generate_series(1, 5) AS id",
                  "CREATE TABLE copied WITH (fillfactor = 70) AS SELECT id, random() AS r, 'x' COLLATE \"C\" AS c FROM source",
                  "SELECT id INTO selected FROM source", "CREATE TABLE IF NOT EXISTS copied AS SELECT 1",
                  "ALTER TABLE copied ADD PRIMARY KEY (id)")
    assert len(sites.everywhere("SELECT * FROM copied JOIN selected USING (id) ORDER BY id")) == 5
    sites.migrate("node2", "DELETE FROM copied WHERE id = 1", "BEGIN", "ALTER TABLE copied DROP CONSTRAINT copied_pkey",
                  "ALTER TABLE copied ADD PRIMARY KEY (c, id)", "COMMIT")
    sites.migrate("node1", "UPDATE copied SET r = 0")
    sites.migrate("node1", "CREATE TABLE log (id int PRIMARY KEY, v text) PARTITION BY RANGE (id)",
                  "BEGIN", "CREATE TABLE low PARTITION OF log FOR VALUES FROM (0) TO (10)", "INSERT INTO log VALUES (1, 'low')",
                  "CREATE TABLE high (v text, id int PRIMARY KEY)", "INSERT INTO high VALUES ('high', 11)",
                  "ALTER TABLE log ATTACH PARTITION high FOR VALUES FROM (10) TO (20)", "UPDATE log SET v = v || '!'", "COMMIT")
    sites.migrate("node2", "ALTER TABLE log ADD r float DEFAULT random()", "ALTER TABLE log DETACH PARTITION low",
                  "INSERT INTO low VALUES (2)", "INSERT INTO log VALUES (12)")
    sites.assert_equal()
    assert sites.everywhere("SELECT (SELECT count(*) FROM low), array_agg(v ORDER BY id) FROM log") == [(2, ["high!", None])]


def a_migration_may_change_keys_and_keyless_rows(_test, sites):
    sites.migrate("node1", "CREATE TABLE version (number text PRIMARY KEY)", "CREATE TABLE heap (n int)",
                  "INSERT INTO version VALUES ('a')", "INSERT INTO heap VALUES (1), (1), (2)")
    sites.migrate("node2", "BEGIN", "ALTER TABLE heap ADD id uuid", "DELETE FROM heap WHERE n = 2",
                  "UPDATE heap SET id = gen_random_uuid()", "ALTER TABLE heap ADD PRIMARY KEY (id)",
                  "UPDATE version SET number = 'b'", "COMMIT")
    assert len(sites.everywhere("SELECT * FROM heap, version WHERE number = 'b' ORDER BY id")) == 2
    sites.migrate("node1", "BEGIN; SAVEPOINT s; COMMENT ON TABLE selected IS 'c'; ROLLBACK TO s; DELETE FROM selected; COMMIT")
    sites.assert_equal()


def rows_that_ddl_causes_are_equal(_test, sites):
    """A query creates tables while it inserts rows, and an event trigger writes a row at every site."""
    sites.migrate("node1", "CREATE TABLE tenant (id int PRIMARY KEY)", "CREATE TABLE audit (at timestamptz PRIMARY KEY)",
                  "CREATE FUNCTION open(i int) RETURNS int LANGUAGE plpgsql"
                  " AS $$ BEGIN EXECUTE format('CREATE TABLE tenant_%s ()', i); RETURN i; END $$",
                  "CREATE FUNCTION audit() RETURNS event_trigger LANGUAGE plpgsql"
                  " AS 'BEGIN INSERT INTO public.audit VALUES (clock_timestamp()); END'",
                  "INSERT INTO tenant SELECT open(i) FROM generate_series(1, 3) i")
    assert sites.everywhere("SELECT count(*) FROM tenant WHERE to_regclass('tenant_' || id) IS NOT NULL") == [(3,)]
    for node in sites.names():
        sites.at(node, "CREATE EVENT TRIGGER audit ON ddl_command_end WHEN TAG IN ('COMMENT') EXECUTE FUNCTION audit()")
    sites.migrate("node2", "COMMENT ON TABLE tenant IS 'audited'")
    assert len(sites.everywhere("SELECT * FROM audit")) == 1
    for node in sites.names():
        sites.at(node, "DROP EVENT TRIGGER audit")


def indexes_are_built_concurrently(_test, sites):
    valid = "SELECT indexrelid::regclass::text FROM pg_index WHERE indrelid = 'indexed'::regclass AND indisvalid ORDER BY 1"
    sites.migrate("node1", "CREATE TABLE indexed (id int PRIMARY KEY, v text)",
                  "CREATE INDEX CONCURRENTLY plain ON indexed (lower(v))")
    assert "not changed concurrently" in sites.migrate("node2", "CREATE UNIQUE INDEX CONCURRENTLY once ON indexed (v)")
    assert sites.everywhere(valid) == [("indexed_pkey",), ("once",), ("plain",)]
    sites.migrate("node2", "DROP INDEX CONCURRENTLY plain", "DROP INDEX CONCURRENTLY once")
    assert sites.everywhere(valid) == [("indexed_pkey",)]
    sites.migration_fails("node1", "CREATE INDEX CONCURRENTLY ON indexed (v)", "25001")
    sites.at("node2", "SET pgquorum.replicate_ddl = off; CREATE VIEW taken AS SELECT")
    try:
        sites.migrate("node1", "CREATE INDEX CONCURRENTLY taken ON indexed (v)")
        raise AssertionError("node2 has that name")
    except psycopg2.errors.DuplicateTable as error:
        assert "not at site 2" in str(error) and "Run DROP INDEX CONCURRENTLY" in str(error), error
    sites.at("node2", "SET pgquorum.replicate_ddl = off; DROP VIEW taken")
    sites.migrate("node1", "DROP INDEX CONCURRENTLY taken")
    sites.assert_equal()


def a_failed_build_leaves_an_invalid_index_at_all_sites(_test, sites):
    invalid = "SELECT indexrelid::regclass::text, indisready FROM pg_index WHERE NOT indisvalid ORDER BY 1"
    sites.migrate("node1", "CREATE TABLE twice (n int NOT NULL); INSERT INTO twice VALUES (0), (0)")
    try:
        sites.migrate("node1", "CREATE UNIQUE INDEX CONCURRENTLY ON twice (n)")
        raise AssertionError("it has duplicates")
    except psycopg2.errors.UniqueViolation as error:
        assert error.diag.constraint_name == "twice_n_idx", error
    sites.refused("node2", "CREATE INDEX CONCURRENTLY inverse ON twice ((1 / n))", "22012", user="app")
    for kind in ("", "UNIQUE"):  # they fail before the build
        sites.refused("node2", f"CREATE {kind} INDEX CONCURRENTLY ON twice (n) WITH (fillfactor = 1)", "22023", user="app")
    assert sites.everywhere(invalid) == [("inverse", False), ("twice_n_idx", False)]
    sites.migrate("node2", "ALTER TABLE twice ADD m int", "INSERT INTO twice VALUES (0)")
    sites.assert_equal()
    sites.migrate("node1", "DELETE FROM twice", "REINDEX TABLE indexed", "REINDEX TABLE CONCURRENTLY twice")
    for rebuilt in ("INDEX twice_n_idx", "INDEX CONCURRENTLY twice_n_idx", "TABLE twice", "SCHEMA public", "DATABASE postgres"):
        sites.refused("node1", f"REINDEX {rebuilt}", "0A000", "Drop the index", user="postgres")
    sites.refused("node1", "DROP INDEX CONCURRENTLY twice_n_idx, inverse", "0A000", "multiple objects", user="app")
    sites.migrate("node2", "DROP INDEX CONCURRENTLY twice_n_idx")
    sites.migrate("node1", "DROP INDEX inverse")
    assert sites.everywhere(invalid) == []
    sites.assert_equal()


def a_rebuild_makes_an_index_valid_at_all_sites(_test, sites):
    sites.migrate("node1", "CREATE TABLE ratio (id int PRIMARY KEY, n int); ALTER TABLE ratio CLUSTER ON ratio_pkey")
    for rebuild in ("TRUNCATE ratio", "VACUUM FULL ratio", "CLUSTER ratio", "REINDEX INDEX CONCURRENTLY inverse"):
        sites.migrate("node1", "DELETE FROM ratio; INSERT INTO ratio VALUES (1, 0)")
        sites.refused("node1", "CREATE INDEX CONCURRENTLY inverse ON ratio ((1 / n))", "22012", user="app")
        sites.migrate("node2", "UPDATE ratio SET n = 1", rebuild)
        assert sites.everywhere("SELECT indisvalid, (SELECT count(*) FROM ratio) FROM pg_index"
                                " WHERE indexrelid = 'inverse'::regclass") == [(True, "TRUNCATE" not in rebuild)], rebuild
        sites.migrate("node1", "DROP INDEX inverse")


def old_values_may_violate_a_domain(_test, sites):
    nested = r'[0:1]={"(\"a b\",\"{-1.0,NULL}\",)",NULL}'
    sites.migrate("node1", "CREATE DOMAIN level AS numeric(3, 1); CREATE DOMAIN depth AS level;"
                           "CREATE TYPE pair AS (gone int, name text, v level[], none depth);"
                           "ALTER TYPE pair DROP ATTRIBUTE gone;"
                           "CREATE DOMAIN pairs AS pair[]; CREATE TABLE gauge (n int, v depth, p pairs)",
                  f"INSERT INTO gauge VALUES (1, -1, '{nested}'), (2, -2, '{nested}')",
                  "ALTER DOMAIN level ADD CHECK (VALUE > 0) NOT VALID",
                  "UPDATE gauge SET n = 3 WHERE n = 1; DELETE FROM gauge WHERE n = 2")
    sites.assert_equal()
    assert sites.everywhere("SELECT n, v::text, p::text FROM gauge") == [(3, "-1.0", nested)]


def a_concurrent_build_keeps_the_issuers_role(_test, sites):
    """The literal makes the server check the domain before it restricts the build."""
    body = f"BEGIN IF inet_server_port() = {sites.nodes['node2'].port} THEN RESET ROLE; END IF; RETURN true; END"
    sites.migrate("node1", f"CREATE FUNCTION leave() RETURNS bool LANGUAGE plpgsql AS '{body}'",
                  "CREATE DOMAIN checked AS int CHECK (public.leave())")
    try:
        sites.migrate("node1", "CREATE INDEX CONCURRENTLY partial ON indexed (v) WHERE '{1}'::checked[] IS NULL")
        raise AssertionError("the function has changed the role")
    except psycopg2.errors.InsufficientPrivilege as error:
        assert "security-restricted" in str(error), error
    sites.migrate("node1", "DROP INDEX partial")


def a_dropped_schema_leaves_the_group(_test, sites):
    sites.migrate("node1", "CREATE SCHEMA gone", "CREATE TABLE gone.t (id serial)", "DROP SCHEMA gone CASCADE")
    assert sites.everywhere("SELECT to_regnamespace('gone'), * FROM pgquorum_internal.replicated_schema") == [(None, "public")]


def what_cannot_work_is_refused(_test, sites):
    sites.create_local_schema("own")
    sites.migrate("node1", "CREATE TABLE own.t (id int PRIMARY KEY)")
    for node in sites.names():
        sites.migrate(node, "CREATE FUNCTION own.one() RETURNS int RETURN 1")
    sites.migrate("node1", "CREATE VIEW one AS SELECT own.one()")
    for statement, state, text in (
            ("CREATE TABLE u (id int PRIMARY KEY REFERENCES own.t)", "55000", "not replicated"),
            ("ALTER TABLE own.t SET SCHEMA public", "0A000", "Create it in the replicated schema"),
            ("DROP TABLE own.t, item", "0A000", "separate statement"),
            ("EXPLAIN ANALYZE CREATE TABLE u AS SELECT 1", "0A000", "without EXPLAIN"),
            ("DROP SCHEMA public CASCADE", "2BP01", "extension pgquorum"),
            ("DROP FUNCTION own.one() CASCADE", "2BP01", "at one site"),
            ("SET ROLE reader; ALTER TABLE item ADD n int", "42501", "must be owner"),
            ("RESET ROLE; CREATE TABLE u ()", "42501", "SET ROLE to an owner"),
            ("SELECT system.replicate_ddl('CREATE SCHEMA other')", "42501", "permission denied")):
        sites.migration_fails("node1", statement, state, text)
    assert sites.value("SELECT to_regclass('own.t')", node="node2") is None
    sites.cut()
    sites.migration_fails("node1", "CREATE TABLE u ()", "08006")
    sites.migrate("node1", "CREATE TABLE IF NOT EXISTS item ()", "DROP TABLE IF EXISTS u", "CREATE TEMP TABLE item ()",
                  "ALTER TABLE item ADD n int", "CREATE VIEW temporary AS SELECT * FROM item")
    sites.heal()
    sites.assert_equal()


def an_owner_may_be_granted_replicate_ddl(_test, sites):
    sites.at("node1", "GRANT EXECUTE ON FUNCTION system.replicate_ddl TO app")
    sites.migrate("node1", "SELECT system.replicate_ddl('CREATE SCHEMA shared; ALTER TABLE item ADD r float DEFAULT random();"
                           " CREATE TABLE made (id int PRIMARY KEY, r float); INSERT INTO made VALUES (1, random())')")
    assert sites.everywhere("SELECT nspowner::regrole::text FROM pg_namespace WHERE nspname = 'shared'") == [("app",)]
    assert len(sites.everywhere("SELECT * FROM made")) == 1
    sites.assert_equal()


main(objects_replicate, rows_and_schema_change_in_one_transaction, a_site_that_fails_after_a_savepoint_rolls_back_to_it,
     rewrites_leave_equal_rows, new_tables_bring_their_rows, a_migration_may_change_keys_and_keyless_rows,
     rows_that_ddl_causes_are_equal, indexes_are_built_concurrently, a_concurrent_build_keeps_the_issuers_role,
     a_failed_build_leaves_an_invalid_index_at_all_sites, a_dropped_schema_leaves_the_group, what_cannot_work_is_refused,
     a_rebuild_makes_an_index_valid_at_all_sites, old_values_may_violate_a_domain, an_owner_may_be_granted_replicate_ddl,
     shared=two_sites)
