#!/usr/bin/python3
"""A snapshot shows heap and fusion tables at one moment, and concurrent index builds judge rows as they are."""
import contextlib
import threading

from pgquorum_tap import main
from pgquorum_tap.fusion import FusionServer
from pgquorum_tap.schedules import Player

BOTH = "SELECT (SELECT n FROM earlier), (SELECT n FROM later WHERE id = 1)"
# Statements that take the transaction's snapshot and then wait for the table "gate".
FIRST_STATEMENTS = ("TABLE gate", "DELETE FROM gate", "COPY (TABLE gate) TO PROGRAM 'cat > /dev/null'", "PREPARE p AS TABLE gate",
                    "DECLARE c CURSOR FOR TABLE gate", "EXPLAIN TABLE gate", "DO 'BEGIN PERFORM FROM gate; END'",
                    "SELECT FROM gate, later WHERE later.id > 0")
# The builder waits for the advisory lock of each key; writers do not.
STOPPING_KEY = """
CREATE FUNCTION stopping(id int) RETURNS int IMMUTABLE LANGUAGE plpgsql AS $$
BEGIN
  IF current_setting('application_name') = 'builder' THEN
    PERFORM pg_advisory_lock_shared(id), pg_advisory_unlock_shared(id);
  END IF;
  RETURN id;
END $$
"""


def one_server(test):
    server = test.cluster(FusionServer, settings={"autovacuum": "off", "max_prepared_transactions": 2})
    server.sql("CREATE TABLE gate (); CREATE TABLE earlier (n int) USING heap; INSERT INTO earlier VALUES (0);"
               "CREATE TABLE later (id int PRIMARY KEY, n int) USING fusion; INSERT INTO later VALUES (1, 0), (2, 0);"
               f"ANALYZE later; {STOPPING_KEY}")
    server.sql(f"GRANT pg_execute_server_program TO {server.owner_role}")
    return server


def run(player, name, statement):
    player.step(name, statement)
    return player.seen[-1][2]


def advance(player, name):
    """A commit to the heap table, then one to the fusion table."""
    assert run(player, name, "UPDATE earlier SET n = n + 1") == "UPDATE 1"
    assert run(player, name, "UPDATE later SET n = n + 1 WHERE id = 1") == "UPDATE 1"


def a_wait_for_a_lock_does_not_move_the_snapshot(_test, server):
    with contextlib.closing(Player(server, "public", "rwg")) as player:
        for isolation in ("REPEATABLE READ", "SERIALIZABLE"):
            for first in FIRST_STATEMENTS:
                advance(player, "w")
                before = run(player, "w", BOTH)
                run(player, "g", "BEGIN; LOCK gate")
                run(player, "r", f"BEGIN ISOLATION LEVEL {isolation}")
                assert run(player, "r", first) == "waits"
                advance(player, "w")
                advance(player, "w")
                assert run(player, "w", "VACUUM later") == "VACUUM"
                run(player, "g", "COMMIT")
                assert run(player, "r", BOTH) == before, (isolation, first, player.seen[-2:])
                assert run(player, "r", "UPDATE later SET n = 0 WHERE id = 1") == "40001"
                run(player, "r", "ROLLBACK; DEALLOCATE ALL")


def open_and_prepared_transactions_hide_no_commit(_test, server):
    with contextlib.closing(Player(server, "public", "rwo")) as player:
        run(player, "o", "BEGIN; INSERT INTO gate DEFAULT VALUES; PREPARE TRANSACTION 'p'")
        run(player, "o", "BEGIN; INSERT INTO gate DEFAULT VALUES; SAVEPOINT s; INSERT INTO gate DEFAULT VALUES")
        run(player, "r", "BEGIN; SELECT pg_current_xact_id()")
        for name, statement in (("o", "ROLLBACK TO s"), ("w", "ROLLBACK PREPARED 'p'"), ("o", "ROLLBACK"), ("r", "COMMIT")):
            for _ in range(2):
                advance(player, "w")
                [(earlier, later)] = run(player, "r", BOTH)
                assert earlier == later, statement
            run(player, name, statement)


def functions_in_parallel_workers_keep_the_snapshot(_test, server):
    server.sql("CREATE FUNCTION read_later() RETURNS int VOLATILE PARALLEL SAFE LANGUAGE plpgsql AS"
               " 'BEGIN RETURN n FROM later WHERE id = 2; END'")
    with contextlib.closing(Player(server, "public", "r")) as player:
        run(player, "r", "SELECT set_config(name, 'on', false) FROM pg_settings"
                         " WHERE name IN ('force_parallel_mode', 'debug_parallel_query')")
        before = run(player, "r", "BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT n FROM later WHERE id = 2")
        server.sql("UPDATE later SET n = n + 1 WHERE id = 2")
        assert run(player, "r", "SELECT read_later()") == before


def parallel_scans_keep_the_snapshot(_test, server):
    server.sql("CREATE TABLE wide USING fusion AS SELECT 1 n FROM generate_series(1, 5000)")
    with contextlib.closing(Player(server, "public", "r")) as player:
        run(player, "r", "SET parallel_setup_cost = 0; SET min_parallel_table_scan_size = 0")
        assert "Parallel Seq Scan" in str(run(player, "r", "EXPLAIN SELECT sum(n) FROM wide"))
        for leader in ("on", "off"):
            run(player, "r", f"SET parallel_leader_participation = {leader}")
            before = run(player, "r", "BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT sum(n) FROM wide")
            server.sql("UPDATE wide SET n = n + 1")
            assert run(player, "r", "SELECT sum(n) FROM wide") == before
            assert run(player, "r", "COMMIT; SELECT sum(n) FROM wide") != before


def readers_beside_a_writer_see_commits_in_order(_test, server):
    stop, wrong, reads = threading.Event(), [], []

    def read(isolation):
        with contextlib.closing(server.connect("node1")) as connection, connection.cursor() as cursor:
            cursor.execute(f"SET default_transaction_isolation = '{isolation}'")
            while True:
                cursor.execute(BOTH)
                earlier, later = cursor.fetchone()
                if later is None or earlier - later not in (0, 1):
                    wrong.append((isolation, earlier, later))
                if stop.is_set():
                    break
        reads.append(isolation)

    readers = [threading.Thread(target=read, args=(level,)) for level in ("read committed", "repeatable read", "serializable")]
    for reader in readers:
        reader.start()
    try:
        server.sql("""DO $$ BEGIN SET synchronous_commit = off; FOR i IN 1..1000 LOOP
                        UPDATE earlier SET n = n + 1; COMMIT; UPDATE later SET n = n + 1 WHERE id = 1; COMMIT;
                      END LOOP; END $$""")
    finally:
        stop.set()
        for reader in readers:
            reader.join()
    assert not wrong and len(reads) == len(readers), wrong[:5]


def build_beside(server, isolation, statement, during_build, during_validation):
    """The outcome of a build over row 1. It stops at that row, and later, while validating, at row 2."""
    server.sql("DROP TABLE IF EXISTS built; CREATE TABLE built (id int, n int) USING fusion; INSERT INTO built VALUES (1, 0)")
    if statement.startswith("REINDEX"):
        server.sql("CREATE UNIQUE INDEX built_key ON built (stopping(id))")
    with contextlib.closing(Player(server, "public", "bw")) as player:
        run(player, "w", "SELECT pg_advisory_lock(1), pg_advisory_lock(2)")
        run(player, "b", f"SET application_name = builder; SET default_transaction_isolation = '{isolation}'")
        assert run(player, "b", statement) == "waits"
        assert run(player, "w", f"INSERT INTO built VALUES (2, 0), {during_build}").startswith("INSERT")
        run(player, "w", "SELECT pg_advisory_unlock(1)")
        assert run(player, "w", during_validation) in ("UPDATE 1", "INSERT 0 1")
        run(player, "w", "SELECT pg_advisory_unlock(2)")
        [(_, result)] = player.seen[-1][3]
    return result


def concurrent_builds_report_only_true_duplicates(_test, server):
    create = "CREATE UNIQUE INDEX CONCURRENTLY built_key ON built (stopping(id))"
    update = "UPDATE built SET n = 1 WHERE id = 3"
    for isolation, statement, change, tag in (
            ("read committed", create, update, "CREATE INDEX"),
            ("repeatable read", create, "DELETE FROM built WHERE id = 3; INSERT INTO built VALUES (3, 1)", "CREATE INDEX"),
            ("serializable", "REINDEX INDEX CONCURRENTLY built_key", update, "REINDEX")):
        got = build_beside(server, isolation, statement, "(3, 0)", change)
        assert got == tag, (got, statement)
        assert server.sql("SET enable_seqscan = off; SELECT id, n FROM built ORDER BY stopping(id)") == [(1, 0), (2, 0), (3, 1)]
        assert server.sql("SELECT * FROM system.fusion_check()") == []
    assert build_beside(server, "read committed", create, "(3, 0), (1, 0)", update) == "23505"
    assert build_beside(server, "read committed", create, "(3, 0)", "INSERT INTO built VALUES (3, 1)") == "23505"


main(a_wait_for_a_lock_does_not_move_the_snapshot, open_and_prepared_transactions_hide_no_commit,
     functions_in_parallel_workers_keep_the_snapshot,
     parallel_scans_keep_the_snapshot, readers_beside_a_writer_see_commits_in_order,
     concurrent_builds_report_only_true_duplicates, shared=one_server)
