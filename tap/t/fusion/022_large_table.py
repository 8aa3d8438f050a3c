#!/usr/bin/python3
"""Statistics of a table of more than 1 GiB, the size of one of PostgreSQL's files."""
import contextlib

from pgquorum_tap import main, wait_for
from pgquorum_tap.fusion import FusionServer

ROWS = 150000  # a page each
STATISTICS = """SELECT relpages, reltuples,
                  (SELECT histogram_bounds::text::int[] FROM pg_stats WHERE tablename = 'big' AND attname = 'id')
                FROM pg_class WHERE relname = 'big'"""


def check_statistics(server):
    [(pages, rows, bounds)] = server.sql(STATISTICS)
    assert abs(pages - ROWS) < ROWS / 100 and abs(rows - ROWS) < ROWS / 50, (pages, rows)
    assert bounds[-1] > ROWS * 0.98, bounds
    [plan] = server.value("EXPLAIN (FORMAT JSON) SELECT id FROM big")
    assert abs(plan["Plan"]["Plan Rows"] - ROWS) < ROWS / 50, plan


def analyze_samples_the_whole_table(test):
    server = test.cluster(FusionServer, settings={"default_statistics_target": 10, "autovacuum_naptime": 1})
    server.sql("CREATE TABLE big (id int, filler text) USING fusion WITH (autovacuum_vacuum_insert_threshold = -1);"
               "ALTER TABLE big ALTER filler SET STORAGE PLAIN")
    server.sql(f"INSERT INTO big SELECT i, repeat('x', 4100) FROM generate_series(1, {ROWS}) i")
    wait_for(lambda: server.sql(STATISTICS)[0][2], "autovacuum has analyzed the table", timeout=120)
    check_statistics(server)
    with contextlib.closing(server.admin("node1")) as connection, connection.cursor() as cursor:
        cursor.execute("SET maintenance_io_concurrency = 7")
        cursor.execute("ANALYZE big")
        check_statistics(server)
        cursor.execute("SHOW maintenance_io_concurrency")
        assert cursor.fetchone() == ("7",)
        assert not connection.notices

        cursor.execute("ALTER TABLESPACE pg_default SET (maintenance_io_concurrency = 5)")
        cursor.execute("ANALYZE big")
        assert "sampling only the first 131072 pages" in connection.notices[0]


main(analyze_samples_the_whole_table)
