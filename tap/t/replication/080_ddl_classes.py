#!/usr/bin/python3
"""A schema change stays at one site only by decision, and one that changes nothing needs no other site."""
import concurrent.futures
import contextlib

import psycopg2
from pgquorum_tap import main, wait_for
from pgquorum_tap.migrations import OwnedSchema
from pgquorum_tap.sites import GROUP

PASS = "CREATE OR REPLACE FUNCTION pass() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN NEW; END'"
START_UP = (
    "CREATE SCHEMA IF NOT EXISTS jobs", "CREATE EXTENSION IF NOT EXISTS tcn",
    "CREATE TABLE IF NOT EXISTS visit (id int PRIMARY KEY, day date)", "CREATE SEQUENCE IF NOT EXISTS ticket",
    "CREATE INDEX IF NOT EXISTS by_day ON visit (day)", "CREATE UNIQUE INDEX CONCURRENTLY IF NOT EXISTS once ON visit (day, id)",
    "ALTER TABLE visit ADD IF NOT EXISTS n serial, DROP IF EXISTS old, DROP CONSTRAINT IF EXISTS old",
    "BEGIN; ALTER TABLE visit ADD IF NOT EXISTS note text; COMMIT", "DROP TRIGGER IF EXISTS old ON visit",
    "DROP POLICY IF EXISTS old ON visit", "DROP RULE IF EXISTS old ON visit", "DROP CAST IF EXISTS (int AS date)",
    "CREATE STATISTICS IF NOT EXISTS related ON id, day FROM visit", 'CREATE COLLATION IF NOT EXISTS bytes FROM "C"',
    "DO $$ BEGIN CREATE TYPE mood AS ENUM (); EXCEPTION WHEN duplicate_object THEN NULL; END $$",
    "ALTER TYPE mood ADD VALUE IF NOT EXISTS 'good'", PASS, "CREATE OR REPLACE VIEW days AS SELECT day FROM visit",
    "CREATE OR REPLACE TRIGGER pass BEFORE UPDATE ON visit FOR EACH ROW EXECUTE FUNCTION pass()",
    "GRANT SELECT ON visit TO reader", "COMMENT ON TABLE visit IS 'visits'")


def two_sites(test):
    return test.cluster(OwnedSchema).ready()


def all_triggers_are_switched_everywhere(_test, sites):
    states = "SELECT tgname, tgenabled FROM pg_trigger WHERE tgrelid = 'account'::regclass ORDER BY 1"
    sites.migrate("node1", "CREATE TABLE account (id int PRIMARY KEY)", PASS,
                  "CREATE TRIGGER pass BEFORE INSERT ON account FOR EACH ROW EXECUTE FUNCTION pass()")
    for node, change, state in (("node1", "DISABLE TRIGGER USER", "D"), ("node2", "ENABLE TRIGGER ALL", "O")):
        sites.migrate(node, f"ALTER TABLE account {change}")
        assert sites.everywhere(states) == [("pass", state), ("zz_pgquorum_guard", "O"), ("zz_pgquorum_guard_truncate", "O")]


def cluster_marks_its_index_everywhere(_test, sites):
    sites.migrate("node1", "CREATE TABLE log (id int PRIMARY KEY) PARTITION BY HASH (id)",
                  "CREATE TABLE part PARTITION OF log FOR VALUES WITH (MODULUS 1, REMAINDER 0)",
                  "INSERT INTO log VALUES (1); INSERT INTO account VALUES (1)",
                  "CLUSTER account USING account_pkey", "CLUSTER log USING log_pkey")
    assert sites.everywhere("SELECT indexrelid::regclass::text FROM pg_index WHERE indisclustered ORDER BY 1") == \
        [("account_pkey",), ("part_pkey",)]
    sites.assert_equal()


def a_drop_may_name_temporary_tables_too(_test, sites):
    sites.migrate("node1", 'CREATE TABLE "Old" (); CREATE TEMP TABLE scratch ()', 'DROP TABLE IF EXISTS scratch, "Old", missing',
                  'CREATE TABLE "Old" (); CREATE TEMP TABLE scratch ()', 'DROP TABLE "Old", scratch CASCADE')
    assert sites.everywhere("""SELECT to_regclass('"Old"')""") == [(None,)]


def an_unlogged_table_is_changed_everywhere(_test, sites):
    sites.migrate("node1", "CREATE UNLOGGED TABLE cache (id int)")
    sites.migrate("node1", "ALTER TABLE cache ADD v text", "CREATE INDEX by_value ON cache (v)")
    assert sites.everywhere("SELECT indexname FROM pg_indexes WHERE tablename = 'cache'") == [("by_value",)]
    sites.migrate("node2", "DROP TABLE cache")
    assert sites.everywhere("SELECT to_regclass('cache')") == [(None,)]


def what_would_stay_at_one_site_is_refused(_test, sites):
    sites.migrate("node1", "GRANT SELECT ON account TO reader")
    for statement, state, text in (
            ("ALTER TABLE account REPLICA IDENTITY NOTHING", "0A000", "REPLICA IDENTITY FULL"),
            ("ALTER TABLE part REPLICA IDENTITY USING INDEX part_pkey", "0A000", "REPLICA IDENTITY FULL"),
            ("ALTER TABLE account ADD n int, DISABLE TRIGGER zz_pgquorum_guard", "0A000", "separate statement"),
            ("RESET ROLE; REASSIGN OWNED BY app TO reader", "0A000", "system.replicate_ddl()"),
            ("RESET ROLE; DROP OWNED BY reader", "2BP01", "table public.account")):
        sites.migration_fails("node1", statement, state, text)
    sites.at("node1", "CREATE ROLE idle; DROP OWNED BY idle; REASSIGN OWNED BY idle TO app; DROP ROLE idle")


def a_single_table_shares_what_defines_its_rows(_test, sites):
    sites.create_local_schema("own")
    for node in sites.names():
        sites.migrate(node, "CREATE FUNCTION own.one() RETURNS int RETURN 1",
                      "CREATE TABLE own.t (id int GENERATED ALWAYS AS IDENTITY PRIMARY KEY,"
                      " v int DEFAULT own.one() CONSTRAINT old CHECK (v > 0)); CREATE UNIQUE INDEX once ON own.t (v)")
    sites.at("node1", f"SELECT system.add_replicated_table('{GROUP}', 'own.t')")
    assert not sites.migrate("node2", "ALTER TABLE own.t RENAME CONSTRAINT old TO new", "ALTER INDEX own.once RENAME TO single",
                             "ALTER TABLE own.t ALTER id SET GENERATED BY DEFAULT", "ALTER SEQUENCE own.t_id_seq RENAME TO ids")
    assert sites.everywhere("SELECT 'own.single'::regclass::text, 'own.ids'::regclass::text, attidentity FROM pg_attribute"
                            " JOIN pg_constraint ON conrelid = attrelid WHERE conname = 'new' AND attname = 'id'") == \
        [("own.single", "own.ids", "d")]
    for statement in ("CREATE INDEX mine ON own.t (v)", "ALTER TABLE own.t ENABLE ROW LEVEL SECURITY"):
        assert "at this site only" in sites.migrate("node1", statement)
    assert sites.value("SELECT to_regclass('own.mine')", node="node2") is None
    for node in sites.names():
        sites.migrate(node, "CREATE TABLE own.parts (n int NOT NULL) PARTITION BY RANGE (n)")
    sites.at("node1", f"SELECT system.add_replicated_table('{GROUP}', 'own.parts')")
    sites.migration_fails("node1", "CREATE UNIQUE INDEX ON ONLY own.parts (n)", "0A000", "at all sites")
    assert "system.add_replicated_database()" in sites.migrate("node1", "CREATE SCHEMA beside")
    assert sites.value("SELECT to_regnamespace('beside')", node="node2") is None
    sites.migration_fails("node1", "DROP FUNCTION own.one() CASCADE", "2BP01", "default value")


def a_table_with_an_invalid_unique_index_is_not_added(_test, sites):
    sites.migrate("node1", "CREATE TABLE own.twice AS SELECT 1 AS n FROM generate_series(1, 2)")
    sites.refused("node1", "CREATE UNIQUE INDEX CONCURRENTLY leftover ON own.twice (n)", "23505", user="app")
    sites.refused("node1", f"SELECT system.add_replicated_table('{GROUP}', 'own.twice')", "55000", "own.leftover is invalid")


def a_trigger_writes_replicated_tables_at_the_origin_alone(_test, sites):
    sites.migrate("node1", "CREATE TABLE event (id int PRIMARY KEY)", "CREATE TABLE audit (id uuid PRIMARY KEY)", """
        CREATE FUNCTION note() RETURNS trigger LANGUAGE plpgsql AS $$BEGIN
          INSERT INTO public.audit VALUES (gen_random_uuid());
          WITH made AS (INSERT INTO public.audit VALUES (gen_random_uuid()), (gen_random_uuid())) INSERT INTO own.seen VALUES (1);
          MERGE INTO public.audit USING (SELECT) s ON false WHEN NOT MATCHED THEN INSERT VALUES (gen_random_uuid());
          RETURN NULL; END$$""",
                  "CREATE TRIGGER note AFTER INSERT ON event FOR EACH ROW EXECUTE FUNCTION note()",
                  "ALTER TABLE event ENABLE ALWAYS TRIGGER note")
    for node in sites.names():
        sites.migrate(node, "CREATE TABLE own.seen (n int)")
    sites.migrate("node1", "INSERT INTO event VALUES (1)")
    sites.assert_equal()
    assert sites.everywhere("SELECT count(*), (TABLE own.seen) FROM audit") == [(4, 1)]
    sites.migrate("node1", "CREATE OR REPLACE FUNCTION note() RETURNS trigger LANGUAGE plpgsql AS 'DECLARE made uuid; BEGIN"
                           " INSERT INTO public.audit VALUES (gen_random_uuid()) RETURNING id INTO made; RETURN NULL; END'",
                  "INSERT INTO event VALUES (2)")
    sites.await_value("node2", "SELECT sqlstate FROM system.replication_dead_letters", "09000")
    sites.migrate("node1", "ALTER TABLE event ENABLE TRIGGER note")
    sites.at("node2", "SELECT system.retry_dead_letter(id) FROM system.replication_dead_letters")
    sites.await_value("node2", "SELECT count(*) FROM system.replication_dead_letters", 0)


@contextlib.contextmanager
def site_is_down(sites):
    sites.cut()
    sites.await_value("node1", "SELECT state <> 'streaming' FROM system.replication_peers", True)
    yield
    sites.heal()
    wait_for(lambda: all(map(sites.streaming, sites.names())), "the sites stream again")


def what_changes_nothing_needs_no_other_site(_test, sites):
    sites.migrate("node1", *START_UP)
    sites.at("node2", "SET pgquorum.replicate_ddl = off; DROP INDEX by_day")  # as if its build had failed there
    sites.migrate("node1", "CREATE INDEX CONCURRENTLY IF NOT EXISTS by_day ON visit (day)")
    assert sites.everywhere("SELECT to_regclass('by_day')::text") == [("by_day",)]
    with site_is_down(sites):
        sites.migrate("node1", *START_UP, "ALTER TABLE own.t ADD IF NOT EXISTS v int", "CLUSTER account USING account_pkey")
        for statement in ("ALTER TABLE visit ADD IF NOT EXISTS note text, ADD IF NOT EXISTS more text",
                          PASS.replace("NEW", "OLD"), "REVOKE SELECT ON visit FROM reader", "COMMENT ON TABLE visit IS NULL"):
            sites.migration_fails("node1", statement, "08006")


def repeated_table_changes_need_no_other_site(_test, sites):
    caught = [f"DO 'BEGIN {statement}; EXCEPTION WHEN duplicate_table OR duplicate_column OR duplicate_object THEN NULL; END'"
              for statement in ("CREATE TABLE job (id serial PRIMARY KEY)", "ALTER TABLE job ADD n int", "CREATE SEQUENCE run",
                                "ALTER TABLE job ADD CONSTRAINT parent FOREIGN KEY (n) REFERENCES job",
                                "CREATE INDEX by_n ON job (n)", "CREATE POLICY open ON job USING (true)")]
    change = "ALTER TABLE job OWNER TO app, ALTER n SET NOT NULL, ALTER n SET DEFAULT 1, ENABLE ROW LEVEL SECURITY"
    sites.migrate("node1", *caught, change)
    with site_is_down(sites):
        sites.migrate("node1", *caught, f"SELECT; {change}", "ALTER TABLE own.t ALTER id SET NOT NULL")
        for other in ("ALTER n DROP NOT NULL", "ALTER n SET DEFAULT 2", "FORCE ROW LEVEL SECURITY", "DISABLE ROW LEVEL SECURITY"):
            sites.migration_fails("node1", f"ALTER TABLE job {other}", "08006")
        sites.migration_fails("node1", "RESET ROLE; ALTER TABLE job OWNER TO reader", "08006")
        sites.migration_fails("node1", "CREATE POLICY shut ON job USING (false)", "08006")


def a_statement_that_finds_work_after_all_fails(_test, sites):
    """The column is dropped while the statement waits for its lock."""
    with contextlib.closing(sites.owner("node1")) as dropping, concurrent.futures.ThreadPoolExecutor() as pool:
        dropping.cursor().execute("BEGIN; ALTER TABLE visit DROP note")
        adding = pool.submit(sites.migrate, "node1", "ALTER TABLE visit ADD IF NOT EXISTS note text")
        try:
            sites.await_value("node1", "SELECT count(*) FROM pg_locks WHERE relation = 'visit'::regclass AND NOT granted"
                                       " AND mode = 'AccessExclusiveLock'", 1)
        finally:
            dropping.cursor().execute("COMMIT")
        assert isinstance(adding.exception(), psycopg2.errors.SerializationFailure), adding.exception()
    sites.assert_equal()


main(all_triggers_are_switched_everywhere, cluster_marks_its_index_everywhere, a_drop_may_name_temporary_tables_too,
     an_unlogged_table_is_changed_everywhere, what_would_stay_at_one_site_is_refused,
     a_single_table_shares_what_defines_its_rows, a_trigger_writes_replicated_tables_at_the_origin_alone,
     a_table_with_an_invalid_unique_index_is_not_added,
     what_changes_nothing_needs_no_other_site, repeated_table_changes_need_no_other_site,
     a_statement_that_finds_work_after_all_fails, shared=two_sites)
