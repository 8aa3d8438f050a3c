#!/usr/bin/python3
"""Updates without index entries, and the space that pruning and VACUUM give back."""
import concurrent.futures
import contextlib

import psycopg2
import psycopg2.errors

from pgquorum_tap import main, wait_for
from pgquorum_tap.fusion import FusionServer

BY_INDEX = "SET enable_seqscan = off; SET enable_bitmapscan = off;"
BY_BITMAP = "SET enable_seqscan = off; SET enable_indexscan = off;"


def one_server(test):
    return test.cluster(FusionServer, settings={"autovacuum": "off", "fsync": "off", "default_table_access_method": "fusion"})


def assert_intact(server):
    assert server.sql("SELECT * FROM system.fusion_check()") == []


def steady_updates_grow_neither_table_nor_index(_, server):
    server.sql("CREATE TABLE steady (id int PRIMARY KEY, n int, pad char(80)) WITH (fillfactor = 80);"
               "INSERT INTO steady SELECT generate_series(1, 500), 0, ''")
    sizes = "SELECT pg_relation_size('steady'), pg_indexes_size('steady')"
    before = server.sql(sizes)
    with contextlib.closing(server.connect()) as connection, connection.cursor() as cursor:
        for turn in range(1500):
            cursor.execute("UPDATE steady SET n = n + 1, id = id WHERE id = %s", (turn * 7 % 500 + 1,))
    assert server.sql(sizes) == before
    wait_for(lambda: server.value("SELECT n_tup_hot_upd FROM pg_stat_user_tables WHERE relname = 'steady'") == 1500, "all count")
    for plan in (BY_INDEX, BY_BITMAP):
        assert server.sql(f"{plan} SELECT count(*), sum(n) FROM steady WHERE id > 0") == [(500, 1500)]
    server.sql("CLUSTER steady USING steady_pkey")
    assert server.sql("SELECT count(*), sum(n) FROM steady") == [(500, 1500)]
    assert_intact(server)


def a_key_is_taken_by_the_newest_version(_, server):
    server.sql("CREATE TABLE keyed (id int PRIMARY KEY, n int); INSERT INTO keyed VALUES (1, 0); UPDATE keyed SET n = 1")
    with contextlib.suppress(psycopg2.errors.UniqueViolation):
        server.sql("INSERT INTO keyed VALUES (1, 9)")
    assert server.sql("INSERT INTO keyed VALUES (1, 9) ON CONFLICT (id) DO UPDATE SET n = keyed.n + 1 RETURNING n") == [(2,)]
    with contextlib.closing(server.connect()) as other, concurrent.futures.ThreadPoolExecutor() as pool:
        other.cursor().execute("BEGIN; UPDATE keyed SET n = 3; DELETE FROM keyed")
        insert = pool.submit(server.sql, "INSERT INTO keyed VALUES (1, 9) ON CONFLICT DO NOTHING")
        wait_for(lambda: server.value("SELECT count(*) FROM pg_locks WHERE NOT granted"), "the insert waits")
        other.cursor().execute("ROLLBACK")
        insert.result()
    assert server.sql("TABLE keyed") == [(1, 2)]


def an_older_snapshot_does_not_use_an_index_over_changed_rows(_, server):
    server.sql("CREATE TABLE late (id int PRIMARY KEY, n int); INSERT INTO late VALUES (1, 10), (2, 20)")
    with contextlib.closing(server.connect()) as connection, connection.cursor() as old:
        old.execute(f"{BY_INDEX} BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT 1")
        server.sql("UPDATE late SET n = 30 - n")
        server.sql("CREATE UNIQUE INDEX ON late (n)")
        old.execute("SELECT id FROM late WHERE n = 10")
        assert old.fetchall() == [(1,)]
        assert server.sql(f"{BY_INDEX} SELECT id FROM late WHERE n = 10") == [(2,)]
        assert_intact(server)


def an_index_is_built_beside_updates_of_its_column(_, server):
    server.sql("CREATE TABLE busy (id int PRIMARY KEY, n int, m int) WITH (fillfactor = 50);"
               "INSERT INTO busy SELECT generate_series(1, 2000), 0, 0")

    def update(column, build):
        with contextlib.closing(server.connect()) as connection, connection.cursor() as cursor:
            while not build.done():
                cursor.execute(f"UPDATE busy SET {column} = {column} + 1 WHERE id = (SELECT ceil(random() * 200))")

    def build_indexes():
        for _ in range(8):
            server.sql("CREATE INDEX CONCURRENTLY busy_n ON busy (n)")
            assert_intact(server)
            server.sql("DROP INDEX CONCURRENTLY busy_n")
    with concurrent.futures.ThreadPoolExecutor() as pool:
        building = pool.submit(build_indexes)
        for work in [building, *(pool.submit(update, column, building) for column in "nm")]:
            work.result()


def vacuum_gives_the_end_back(_, server):
    fill = "INSERT INTO shrinking SELECT generate_series(101, 5000), repeat('x', 1000)"
    server.sql("CREATE TABLE shrinking (id int PRIMARY KEY, pad text) WITH (vacuum_truncate = off);"
               f"INSERT INTO shrinking SELECT generate_series(1, 100); {fill}")
    server.sql("DELETE FROM shrinking WHERE id > 100")
    server.sql("VACUUM shrinking")
    assert server.value("SELECT pg_relation_size('shrinking')") > 4_000_000
    number = server.value("SELECT pg_relation_filenode('shrinking')")
    server.stop("node1")  # so that all pages are written
    server.start("node1")
    (file,) = server.storage.glob(f"segment-*{number:08x}-0000")
    assert file.stat().st_size > 4_000_000
    server.sql("VACUUM (TRUNCATE) shrinking")
    sizes = server.value("SELECT pg_relation_size('shrinking')"), file.stat().st_size
    assert sizes == (3 * 8192, 3 * 8192), sizes
    server.sql(fill)
    server.kill_all()
    assert server.value(f"{BY_INDEX} SELECT count(*) FROM shrinking WHERE id > 0") == 5000
    assert_intact(server)


main(steady_updates_grow_neither_table_nor_index, a_key_is_taken_by_the_newest_version,
     an_older_snapshot_does_not_use_an_index_over_changed_rows, an_index_is_built_beside_updates_of_its_column,
     vacuum_gives_the_end_back, shared=one_server)
