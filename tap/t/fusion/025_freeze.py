#!/usr/bin/python3
"""The transaction table is truncated, and rows of every kind outlast their entries."""
import contextlib

from pgquorum_tap import main, wait_for
from pgquorum_tap.fusion import FusionServer, await_truncation, connect_to

SETTINGS = {"autovacuum": "off", "fsync": "off", "default_table_access_method": "fusion", "pgquorum.fusion_freeze_age": 1000,
            "pgquorum.fusion_checkpoint_timeout": "1s"}
ROWS = """
CREATE TABLE old (id int PRIMARY KEY, body text);
INSERT INTO old SELECT i, (SELECT string_agg(md5(i || '-' || j), '') FROM generate_series(1, i * 40) j)
  FROM generate_series(1, 20) i
"""
DIGEST = "SELECT count(*), md5(string_agg(body, '' ORDER BY id)) FROM old"
FREEZER = "SELECT query FROM pg_stat_activity WHERE backend_type = 'pgquorum fusion freeze'"


def run_in(server, database, query, user=None):
    with contextlib.closing(connect_to(server, database, user)) as link, link.cursor() as cursor:
        cursor.execute(query)
        return cursor.fetchall() if cursor.description else None


def rows_of_tables_that_nobody_vacuums_outlast_their_entries(test):
    server = test.cluster(FusionServer, settings=SETTINGS)
    server.sql("CREATE DATABASE closed")
    for database in ("postgres", "closed"):
        run_in(server, database, f"CREATE EXTENSION IF NOT EXISTS pgquorum; GRANT CREATE ON SCHEMA public TO {server.owner_role}")
        run_in(server, database, ROWS, server.owner_role)
        run_in(server, database, "DELETE FROM old WHERE id = 1; SELECT FROM old FOR SHARE")
        run_in(server, database, "BEGIN; UPDATE old SET body = body || 'x'; ROLLBACK")
    expected = server.sql(DIGEST)
    server.sql("ALTER DATABASE closed ALLOW_CONNECTIONS off")
    await_truncation(server, "node1")
    server.sql("ALTER DATABASE closed ALLOW_CONNECTIONS on")
    server.kill_all()
    for database in ("postgres", "closed"):
        assert run_in(server, database, DIGEST) == expected
        run_in(server, database, "VACUUM old")
        run_in(server, database, "UPDATE old SET id = -id")
        assert run_in(server, database, "SELECT * FROM system.fusion_check()") == []


def it_waits_for_a_reader_and_misses_no_copy(test):
    server = test.cluster(FusionServer, settings=SETTINGS)
    server.sql("CREATE DATABASE source")
    server.sql(ROWS)
    run_in(server, "source", "CREATE EXTENSION pgquorum;" + ROWS)
    expected = server.sql(DIGEST)
    with contextlib.closing(server.connect()) as link, link.cursor() as reader:
        reader.execute("BEGIN; SELECT 1")
        server.sql("CREATE TABLE burn (n int)")
        server.sql("DO $$BEGIN FOR i IN 1..1500 LOOP INSERT INTO burn VALUES (i); COMMIT; END LOOP; END$$")
        wait_for(lambda: server.sql(FREEZER) == [("waiting for older transactions",)], "the freeze waits")
        server.sql("CREATE DATABASE copy TEMPLATE source")
        server.sql("VACUUM FULL old")
        assert not list(server.storage.glob("truncated-*"))
        reader.execute("COMMIT")
    await_truncation(server, "node1")
    server.kill_all()
    assert server.sql(DIGEST) == run_in(server, "copy", DIGEST) == expected


main(rows_of_tables_that_nobody_vacuums_outlast_their_entries, it_waits_for_a_reader_and_misses_no_copy)
