#!/usr/bin/python3
"""A release crashes with redo to replay in its fusion tables, and the new version recovers them."""
import time

from pgquorum_tap import Checker, WriteLoad, main
from pgquorum_tap.upgrade import UpgradableFusionServer

# Every statement runs on a fusion table and on a heap table, which must stay equal.
TABLES = {"fused": "fusion", "plain": "heap"}
CREATE = """CREATE TABLE {table} (id integer PRIMARY KEY, n bigint, body text) USING {method};
  CREATE INDEX ON {table} (n)"""
# Every 500th row is long enough for overflow pages.
CHANGE = """INSERT INTO {table} SELECT i, i, (SELECT string_agg(md5(i || ' ' || j), '')
                                             FROM generate_series(1, CASE WHEN i % 500 = 0 THEN 2000 ELSE 2 END) j)
  FROM generate_series({first}, {first} + 1999) i;
  UPDATE {table} SET n = n + 1 WHERE id % 3 = 0;
  DELETE FROM {table} WHERE id % 7 = 0"""
READS = ("SET enable_indexscan = off; SET enable_bitmapscan = off; SELECT id, n, md5(body) FROM {table} ORDER BY id",
         "SET enable_seqscan = off; SELECT id, n, md5(body) FROM {table} WHERE id > 0 ORDER BY id",
         "SET enable_seqscan = off; SELECT n, id FROM {table} WHERE n > 0 ORDER BY n, id")


def on_both(server, statement, **values):
    for table, method in TABLES.items():
        server.sql(statement.format(table=table, method=method, **values))


def assert_equal_tables(server):
    for query in READS:
        rows = server.sql(query.format(table="plain"))
        assert rows and server.sql(query.format(table="fused")) == rows, query


def redo_of_the_release_is_replayed(test):
    server = test.cluster(UpgradableFusionServer)
    on_both(server, CREATE)
    server.sql("CREATE TABLE written (client text NOT NULL, number bigint NOT NULL) USING fusion")
    on_both(server, CHANGE, first=1)
    server.stop("node1")  # these rows are in the data files, the following ones only in the redo
    server.start("node1")
    with WriteLoad(server, table="written") as load:
        on_both(server, CHANGE, first=2001)
        uncommitted = server.connect()
        uncommitted.cursor().execute("BEGIN; UPDATE fused SET n = -1 WHERE id < 100")
        load.await_acknowledged(100, since=time.monotonic())
        assert server.runs_release("node1")
        server.kill_all(before_start=lambda: server.install("node1"))
        uncommitted.close()
        assert not server.runs_release("node1")
        assert_equal_tables(server)
        assert server.value("SELECT recovery_changes FROM system.fusion_storage") > 0

        on_both(server, CHANGE, first=4001)
        server.update_extension()
        on_both(server, CHANGE, first=6001)
        load.await_acknowledged(100, since=time.monotonic())
        server.kill_all()
    assert_equal_tables(server)
    Checker(server, load).check()
    server.sql("DROP EXTENSION pgquorum CASCADE")  # also with the indexes that the release made
    assert server.value("SELECT to_regclass('fused')") is None


main(redo_of_the_release_is_replayed)
