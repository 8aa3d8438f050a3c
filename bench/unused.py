#!/usr/bin/python3
"""The CPU time of schema changes where no capability is in use, beside a plain server (docs/performance.md)."""
import argparse
import contextlib
import pathlib
import sys

import psycopg2

ROOT = pathlib.Path(__file__).resolve().parent.parent
sys.path.insert(0, str(ROOT / "tap" / "lib"))
import cost  # noqa: E402
from comparison import Comparison  # noqa: E402
from effort import effort  # noqa: E402
from installation import use_installation  # noqa: E402
from pgquorum_tap.stock import StockCluster  # noqa: E402

SETTINGS = {"autovacuum": "off", "fsync": "off"}
SETUP = "CREATE TEMP TABLE kept (id integer)"
WORKLOADS = {
    "temporary table": ("CREATE TEMP TABLE t (id integer)", "DROP TABLE t"),
    "temporary table with a key and text": ("CREATE TEMP TABLE t (id integer PRIMARY KEY, note text)", "DROP TABLE t"),
    "table with a key and text": ("CREATE TABLE t (id integer PRIMARY KEY, note text)", "DROP TABLE t"),
    "index": ("CREATE INDEX i ON kept (id)", "DROP INDEX i"),
    "view": ("CREATE TEMP VIEW v AS TABLE kept", "DROP VIEW v"),
    "column default": ("ALTER TABLE kept ALTER id SET DEFAULT 1", "ALTER TABLE kept ALTER id DROP DEFAULT"),
}
REPEATS = effort(50, 2)


def cpu_us(cursor: psycopg2.extensions.cursor, statements: tuple[str, ...]) -> float:
    """Of the session's process, for one run of the statements."""
    pid = cursor.connection.get_backend_pid()
    before = cost.own_seconds(pid)
    for statement in statements * REPEATS:
        cursor.execute(statement)
    return float(cost.own_seconds(pid) - before) * 1e6 / REPEATS


def session(stack: contextlib.ExitStack, preloads: bool) -> psycopg2.extensions.cursor:
    cluster = StockCluster(nodes=1, settings=SETTINGS | ({"shared_preload_libraries": "pgquorum"} if preloads else {}))
    stack.callback(cluster.down)
    connection = stack.enter_context(contextlib.closing(psycopg2.connect(cluster.up().node_url("node1"))))
    connection.autocommit = True
    cursor = connection.cursor()
    if preloads:
        cursor.execute("CREATE EXTENSION pgquorum")
    cursor.execute(SETUP)
    return cursor


def main() -> None:
    parser = argparse.ArgumentParser()
    parser.add_argument("build", type=pathlib.Path)
    options = parser.parse_args()
    use_installation(options.build)
    with contextlib.ExitStack() as stack:
        ours, plain = session(stack, preloads=True), session(stack, preloads=False)
        table = Comparison()
        for name, statements in WORKLOADS.items():
            pairs = [(cpu_us(ours, statements), cpu_us(plain, statements)) for _ in range(effort(16, 2))][1:]
            table.row(name, ("µs", [pair[0] for pair in pairs]), ("plain", [pair[1] for pair in pairs]), "≤ 1.1")


if __name__ == "__main__":
    main()
