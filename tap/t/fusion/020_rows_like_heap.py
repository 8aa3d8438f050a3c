#!/usr/bin/python3
"""Where PostgreSQL relies on a row's xmin or TOAST pointer, fusion tables give heap's result or an error."""
import contextlib
import functools

import psycopg2

from pgquorum_tap import main, wait_for
from pgquorum_tap.fusion import FusionServer
from pgquorum_tap.schedules import Player

KEYS = """
CREATE TABLE parent (id int PRIMARY KEY);
INSERT INTO parent VALUES (1), (2);
CREATE TABLE deferred (parent int REFERENCES parent DEFERRABLE INITIALLY DEFERRED, n int, body text);
CREATE TABLE parted (parent int REFERENCES parent DEFERRABLE INITIALLY DEFERRED, n int) PARTITION BY RANGE (n);
CREATE TABLE low PARTITION OF parted FOR VALUES FROM (0) TO (10);
CREATE TABLE high PARTITION OF parted FOR VALUES FROM (10) TO (20);
CREATE TABLE immediate (parent int REFERENCES parent, n int);
CREATE FUNCTION touch() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN UPDATE immediate SET n = 1 WHERE n = 0; RETURN NULL; END';
CREATE TRIGGER "A_before_the_key" AFTER INSERT ON immediate FOR EACH ROW EXECUTE FUNCTION touch();
CREATE TABLE once (id int PRIMARY KEY, parent int REFERENCES parent DEFERRABLE INITIALLY DEFERRED,
                   place int UNIQUE DEFERRABLE INITIALLY DEFERRED);
CREATE TABLE upserted (id int PRIMARY KEY, parent int REFERENCES parent DEFERRABLE INITIALLY DEFERRED, n int);
"""
ORPHAN = "INSERT INTO deferred VALUES (404, 0); "
TOUCH = "UPDATE deferred SET n = n + 1; "
TRANSACTIONS = {
    ORPHAN + TOUCH: "23503",
    ORPHAN + TOUCH * 300: "23503",
    ORPHAN + "UPDATE deferred SET body = noise(1); " + TOUCH: "23503",
    ORPHAN + "SELECT FROM deferred FOR UPDATE; " + TOUCH: "23503",
    ORPHAN + "SAVEPOINT s; " + TOUCH + "RELEASE s": "23503",
    ORPHAN + TOUCH + "SAVEPOINT s; UPDATE deferred SET parent = 1; SET CONSTRAINTS ALL IMMEDIATE; ROLLBACK TO s": "23503",
    ORPHAN + TOUCH + "SAVEPOINT s; DELETE FROM deferred; ROLLBACK TO s": "23503",
    ORPHAN + "MERGE INTO deferred USING (SELECT) s ON true WHEN MATCHED THEN UPDATE SET n = 5": "23503",
    "INSERT INTO deferred VALUES (1, 0); COMMIT; BEGIN; UPDATE deferred SET parent = 404; " + TOUCH: "23503",
    "INSERT INTO parted VALUES (404, 0); UPDATE parted SET n = 1": "23503",
    "INSERT INTO parted VALUES (404, 0); UPDATE parted SET n = 11; UPDATE parted SET n = 12": "23503",
    "INSERT INTO immediate VALUES (1, 0), (404, 0)": "23503",
    "INSERT INTO upserted VALUES (1, 404, 0);"
    "INSERT INTO upserted VALUES (1, 1, 0) ON CONFLICT (id) DO UPDATE SET n = 1": "23503",
    "INSERT INTO once VALUES (1, 1, 7), (2, 1, 7); UPDATE once SET parent = 2": "23505",
    ORPHAN + TOUCH + "UPDATE deferred SET parent = 1; " + TOUCH: None,
    ORPHAN + TOUCH + "UPDATE deferred SET parent = NULL; " + TOUCH: None,
    ORPHAN + TOUCH + "DELETE FROM deferred": None,
    "INSERT INTO deferred VALUES (3, 0); " + TOUCH + "INSERT INTO parent VALUES (3)": None,
    "INSERT INTO immediate VALUES (1, 0), (2, 0)": None,
}
NOISE = ("CREATE FUNCTION noise(seed int) RETURNS text"
         " RETURN (SELECT string_agg(md5(seed || '/' || i), '') FROM generate_series(1, 900) i)")
# `kept` is a pointer while the statements run.
KEEP = """
CREATE FUNCTION keep(before text, between_ text) RETURNS boolean LANGUAGE plpgsql AS $$
DECLARE kept text;
BEGIN
  EXECUTE before;
  SELECT body INTO kept FROM doc WHERE id = '1';
  EXECUTE between_;
  RETURN md5(kept) = md5(noise(1));
END $$
"""
DOC = ("DROP TABLE IF EXISTS doc; CREATE TABLE doc (id text PRIMARY KEY, body text) USING fusion;"
       "INSERT INTO doc VALUES (1, noise(1))")


def one_server(test):
    server = test.cluster(FusionServer, settings={"max_connections": 10, "max_wal_senders": 0, "autovacuum": "off",
                                                  "wal_writer_delay": "10s"})
    server.sql(f"CREATE ROLE app; GRANT CREATE ON DATABASE postgres TO app; GRANT CREATE ON SCHEMA public TO app; {NOISE}")
    return server


@contextlib.contextmanager
def session(server):
    """A cursor of a role without superuser rights."""
    with contextlib.closing(server.admin("node1")) as connection, connection.cursor() as cursor:
        cursor.execute("SET ROLE app")
        yield cursor


def outcome(cursor, statements):
    """The first value of the last statement, or the SQLSTATE."""
    try:
        cursor.execute(statements)
        return cursor.fetchone()[0] if cursor.description else None
    except psycopg2.Error as error:
        cursor.execute("ROLLBACK")
        return error.pgcode


def keys_of_updated_rows_are_checked(_test, server):
    for method in ("heap", "fusion"):
        with session(server) as cursor:
            cursor.execute(f"CREATE SCHEMA {method}; SET search_path = {method}, public;"
                           f"SET default_table_access_method = {method}; {KEYS}")
            for statements, expected in TRANSACTIONS.items():
                got = outcome(cursor, f"BEGIN; {statements}; COMMIT")
                assert got == expected, f"{method}: {got} instead of {expected}: {statements}"
                cursor.execute("DELETE FROM deferred")
    with session(server) as cursor:
        assert outcome(cursor, "BEGIN; INSERT INTO fusion.deferred VALUES (1, 0); UPDATE fusion.deferred SET n = 1;"
                               "SET CONSTRAINTS ALL IMMEDIATE; SELECT pg_current_xact_id_if_assigned() IS NULL") is True


def conditions_on_xmin_are_refused(_test, server):
    with session(server) as cursor:
        cursor.execute("CREATE TABLE versioned (id int) PARTITION BY RANGE (id);"
                       "CREATE TABLE versioned_1 PARTITION OF versioned DEFAULT USING fusion; INSERT INTO versioned VALUES (1);"
                       "CREATE VIEW with_token AS SELECT id, xmin AS token FROM versioned_1")
        for statement in ("UPDATE versioned_1 SET id = 2 WHERE id = 1 AND xmin = '2'", "DELETE FROM versioned WHERE xmin = '2'",
                          "SELECT id FROM with_token WHERE token::text::bigint > 700",
                          "SELECT 1 FROM versioned_1 a JOIN pg_class b ON a.cmin = b.cmin",
                          "MERGE INTO versioned_1 v USING (SELECT) s ON v.xmin = '2' WHEN MATCHED THEN DELETE"):
            assert outcome(cursor, statement) == "0A000", statement
        assert outcome(cursor, "SELECT id, v.xmin FROM versioned v JOIN pg_class c ON c.xmin = c.xmin") == 1


def a_kept_value_is_its_own_or_an_error(_test, server):
    refill = "TRUNCATE doc; INSERT INTO doc VALUES (1, noise(2))"
    with session(server) as cursor:
        cursor.execute(KEEP)
        for before, between, expected in (
                ("", refill, "55000"),
                (DOC, refill, "55000"),  # emptied in place
                ("", "INSERT INTO doc VALUES (0, noise(2)); CLUSTER doc USING doc_pkey", "55000"),
                ("", "ALTER TABLE doc ALTER body TYPE text USING noise(2)", "55000"),
                ("", "ALTER TABLE doc SET ACCESS METHOD heap", "55006"),
                ("", "UPDATE doc SET body = noise(2); DELETE FROM doc; INSERT INTO doc VALUES (1, noise(3))", True),
                ("", f"DO 'BEGIN {refill}; RAISE no_data_found; EXCEPTION WHEN no_data_found THEN END'", True),
                (f"{DOC}; TRUNCATE doc; INSERT INTO doc VALUES (0, noise(1)); UPDATE doc SET id = 1", "", True)):
            cursor.execute(DOC)
            got = outcome(cursor, cursor.mogrify("SELECT keep(%s, %s)", (before, between)))
            assert got == expected, f"{got} instead of {expected}: {before} / {between}"
        assert outcome(cursor, "SELECT body = noise(1) FROM doc") is True
        assert server.sql("SELECT * FROM system.fusion_check()") == []
        assert outcome(cursor, "BEGIN; SELECT length(body) FROM doc; ALTER TABLE doc SET ACCESS METHOD heap; COMMIT") is None


def vacuum_leaves_the_value_of_a_rolled_back_row(_test, server):
    server.sql("""CREATE TABLE draft (body text) USING fusion;
        CREATE FUNCTION keep_draft() RETURNS boolean LANGUAGE plpgsql AS $$
        DECLARE kept text;
        BEGIN
          BEGIN
            INSERT INTO draft VALUES (noise(1));
            SELECT body INTO kept FROM draft;
            RAISE no_data_found;
          EXCEPTION WHEN no_data_found THEN
          END;
          PERFORM pg_advisory_xact_lock(1);
          RETURN md5(kept) = md5(noise(1));
        END $$""")
    size = "SELECT system.fusion_table_size('draft')"
    with contextlib.closing(Player(server, "public", "xy")) as player:
        player.step("y", "SELECT pg_advisory_lock(1)")
        player.step("x", "SELECT keep_draft()")
        server.sql("VACUUM draft")
        server.sql("INSERT INTO draft VALUES (noise(2))")
        player.step("y", "SELECT pg_advisory_unlock(1)")
        assert player.seen[-1][3] == [("x", [(True,)])], player.seen
    before = server.value(size)
    server.sql("VACUUM draft")
    server.sql("INSERT INTO draft VALUES (noise(3))")
    assert server.value(size) == before, "the pages are used again once the transaction has ended"


def many_subtransactions_write(_test, server):
    with session(server) as cursor:
        cursor.execute("""CREATE TABLE kind (id int PRIMARY KEY) USING fusion; INSERT INTO kind VALUES (1);
                          CREATE TABLE loaded (id int PRIMARY KEY, kind int REFERENCES kind) USING fusion""")
        cursor.execute("""BEGIN; DO $$ BEGIN FOR i IN 1..110000 LOOP
                            BEGIN
                              INSERT INTO loaded VALUES (i - (i % 11 = 0)::int, CASE WHEN i % 50 = 0 THEN 1 END);
                            EXCEPTION WHEN unique_violation THEN
                            END;
                          END LOOP; END $$""")
        assert server.value("SELECT count(*) FROM pg_locks WHERE locktype = 'advisory'") == 1
        assert server.value("SET ROLE app; SELECT count(*) FROM loaded") == 0
        cursor.execute("COMMIT")
    assert server.value("SET ROLE app; SELECT count(*) FROM loaded") == 100000


def rows_of_released_savepoints_are_waited_for(_test, server):
    server.sql("CREATE TABLE held (id int PRIMARY KEY, n int) USING fusion; INSERT INTO held VALUES (1, 0), (2, 0), (3, 0)")
    with contextlib.closing(Player(server, "public", "xabc")) as player:
        def step(name, statement):
            player.step(name, statement)
            return player.seen[-1][2:]

        step("x", "BEGIN; SAVEPOINT s; UPDATE held SET n = 1 WHERE id = 1")
        assert step("a", "UPDATE held SET n = n + 10 WHERE id = 1") == ("waits", [])
        assert step("x", "RELEASE s") == ("RELEASE", [])
        step("x", "SAVEPOINT outer_; SAVEPOINT s; UPDATE held SET n = 1 WHERE id = 2; RELEASE s;"
                  "SAVEPOINT s; INSERT INTO held VALUES (4, 0); SELECT FROM held WHERE id = 3 FOR UPDATE; RELEASE s")
        assert step("b", "SELECT FROM held WHERE id = 3 FOR UPDATE NOWAIT") == ("55P03", [])
        assert step("b", "UPDATE held SET n = n + 10 WHERE id = 2") == ("waits", [])
        assert step("c", "INSERT INTO held VALUES (4, 10)") == ("waits", [])
        assert step("x", "ROLLBACK TO outer_") == ("ROLLBACK", [("b", "UPDATE 1"), ("c", "INSERT 0 1")])
        assert step("x", "COMMIT") == ("COMMIT", [("a", "UPDATE 1")])
    assert server.sql("SELECT id, n FROM held ORDER BY id") == [(1, 11), (2, 10), (3, 0), (4, 10)]


def crashes_undo_open_subtransactions(_test, server):
    server.sql("CREATE TABLE nested (id int PRIMARY KEY) USING fusion")
    nest = ("BEGIN; SAVEPOINT s; INSERT INTO nested VALUES ({0}); RELEASE s;"
            "SAVEPOINT s; SAVEPOINT t; INSERT INTO nested VALUES ({0} + 1); RELEASE t; ROLLBACK TO s")
    unfinished = server.connect("node1")
    unfinished.cursor().execute(nest.format(10))
    server.sql(nest.format(20) + "; COMMIT")
    server.kill_all()
    unfinished.close()
    server.sql("INSERT INTO nested VALUES (10), (11), (21)")
    assert server.sql("SELECT id FROM nested ORDER BY id") == [(10,), (11,), (20,), (21,)]


def sequence_values_are_not_repeated_after_a_crash(_test, server):
    for mode in ("on", "off"):
        server.sql(f"CREATE TABLE serial_{mode} (id serial PRIMARY KEY) USING fusion")
        reserving, inserting = server.admin("node1").cursor(), server.admin("node1").cursor()
        insert = f"INSERT INTO serial_{mode} DEFAULT VALUES"
        flushed = "SELECT durable_to = inserted_to FROM system.fusion_redo"
        # A first round, since reading the catalogs can write WAL. setval() drops the reserved values.
        inserting.execute(f"SET synchronous_commit = {mode}; {insert}; {flushed}")
        reserving.execute(f"SELECT setval('serial_{mode}_id_seq', 100)")
        # Its WAL record reserves the next 32 values, and nobody flushes it.
        reserving.execute(f"BEGIN; SELECT nextval('serial_{mode}_id_seq')")
        inserting.execute(insert)
        wait_for(functools.partial(outcome, inserting, flushed), "the row is durable")
        server.kill_all()
        assert server.value(f"SELECT nextval('serial_{mode}_id_seq') > max(id) FROM serial_{mode}") is True


main(keys_of_updated_rows_are_checked, conditions_on_xmin_are_refused, a_kept_value_is_its_own_or_an_error,
     vacuum_leaves_the_value_of_a_rolled_back_row, many_subtransactions_write, rows_of_released_savepoints_are_waited_for,
     crashes_undo_open_subtransactions, sequence_values_are_not_repeated_after_a_crash, shared=one_server)
