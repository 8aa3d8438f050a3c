#!/usr/bin/python3
"""What takes long on fusion tables shows how far it is."""
import contextlib
import threading

import psycopg2

from pgquorum_tap import main, wait_for
from pgquorum_tap.fusion import FusionServer
from pgquorum_tap.tracing import Tampered


def beside(server, *statements):
    """Runs the statements in a session of a thread, each by itself."""
    def run():
        with contextlib.closing(server.connect("node1")) as connection:
            connection.autocommit = True
            with connection.cursor() as cursor:
                for statement in statements:
                    cursor.execute(statement)
    thread = threading.Thread(target=run)
    thread.start()
    return thread


def a_vacuum(test):
    server = test.cluster(FusionServer, settings={"autovacuum": "off"})
    server.sql("CREATE TABLE t (a int PRIMARY KEY, b text) USING fusion")
    server.sql("INSERT INTO t SELECT i, repeat('b', 500) FROM generate_series(1, 3000) i")
    server.sql("DELETE FROM t WHERE a % 2 = 0")
    # A page costs more than the limit: it is slow, as a throttled vacuum of an ordinary table is.
    vacuum = beside(server, "SET vacuum_cost_delay = '20ms'", "SET vacuum_cost_limit = 1", "VACUUM t")
    seen = []

    def ended():
        seen.extend(server.sql("SELECT phase, heap_blks_total, heap_blks_scanned, index_vacuum_count "
                               "FROM pg_stat_progress_vacuum WHERE relid = 't'::regclass"))
        return not vacuum.is_alive()
    wait_for(ended, "the vacuum ends")
    assert [row[0] for row in seen][0] == "scanning heap", seen
    assert seen[-1][0] in ("vacuuming heap", "truncating heap", "performing final cleanup"), seen
    assert all(0 <= scanned <= total and total > 200 for _, total, scanned, _ in seen), seen
    assert [row[2] for row in seen] == sorted(row[2] for row in seen) and seen[-1][3] == 1, seen
    assert server.sql("SELECT * FROM pg_stat_progress_vacuum") == []


def an_index_build(test):
    server = test.cluster(FusionServer)
    server.sql("CREATE TABLE t (a int) USING fusion")
    server.sql("INSERT INTO t SELECT generate_series(1, 1000)")
    server.sql("CREATE FUNCTION gated(a int) RETURNS int IMMUTABLE LANGUAGE plpgsql AS "
               "$$ BEGIN IF a = 500 THEN PERFORM pg_advisory_lock(1); PERFORM pg_advisory_unlock(1); END IF; RETURN a; END $$")
    with server.connect("node1") as gate, gate.cursor() as cursor:
        cursor.execute("SELECT pg_advisory_lock(1)")
        build = beside(server, "CREATE INDEX t_gated ON t (gated(a))")
        progress = "SELECT phase, relid::regclass::text FROM pg_stat_progress_create_index"
        wait_for(lambda: server.sql(progress) == [("building index: scanning table", "t")], "the build says what it does")
        cursor.execute("SELECT pg_advisory_unlock(1)")
    build.join()
    assert server.sql(progress) == []
    assert server.value("SELECT count(*) FROM t WHERE gated(a) > 990") == 10


def a_recovery(test):
    server = test.cluster(FusionServer, settings={"autovacuum": "off", "fsync": "off"})
    server.sql("CREATE TABLE t USING fusion AS SELECT i AS a, repeat('b', 500) AS b FROM generate_series(1, 20000) i")
    progress = "SELECT phase, redo_bytes, redo_bytes_total, pages_written FROM system.fusion_recovery_progress"
    assert server.sql(progress) == []
    # All of it is in its place; then each page changes.
    server.stop("node1")
    server.start("node1")
    server.sql("UPDATE t SET a = a + 1")
    # Slow reads of the redo and of the pages; the server's own recovery, which ends before anybody can look, is not held up.
    files = [*server.storage.glob("redo-*"), *server.storage.glob("segment-*")]
    slow = Tampered(server.postmaster("node1"), "delay_enter=200000", "1+", "pread64", children=True, files=files)
    server.crash(lambda: server.kill_backend("node1"))
    seen = []

    def ended():
        seen.extend(server.sql(progress))
        return server.value("SELECT state FROM system.fusion_storage") == "open"
    wait_for(ended, "the storage is open", errors=(psycopg2.Error,))
    slow.remove()
    repeating = [row for row in seen if row[0] == "repeating changes"]
    assert any(0 < done < total for _, done, total, _ in repeating), seen
    assert server.sql(progress) == []
    assert server.value("SELECT count(*) FROM t") == 20000


main(a_vacuum, an_index_build, a_recovery)
