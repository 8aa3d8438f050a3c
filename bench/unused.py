#!/usr/bin/python3
"""unused.py BUILD [--keep DIRECTORY]: the instructions of a member's session where no capability is in use, beside a plain
server's (docs/performance.md). Both servers run under callgrind, whose counts are repeatable."""
import argparse
import contextlib
import os
import pathlib
import re
import shutil
import subprocess
import sys
from collections.abc import Callable, Iterator

import psycopg2

ROOT = pathlib.Path(__file__).resolve().parent.parent
sys.path.insert(0, str(ROOT / "tap" / "lib"))
from effort import effort  # noqa: E402
from installation import use_installation  # noqa: E402
from pgquorum_tap import Cluster, wait_for  # noqa: E402
from pgquorum_tap.cluster import NOT_YET, bindir, run  # noqa: E402
from pgquorum_tap.stock import StockCluster  # noqa: E402

Statements = Callable[[int], list[str]]

SETTINGS = {"autovacuum": "off", "fsync": "off", "wal_log_hints": "on", "max_worker_processes": "16", "max_wal_senders": "20"}
COMPARED = ("data_checksums", "wal_level", "wal_log_hints", "max_connections", "shared_buffers", "ssl")


def point_query(n: int) -> list[str]:
    return [f"SELECT abalance FROM pgbench_accounts WHERE aid = {1 + n * 997 % 100_000}"]


def tpc_b(n: int) -> list[str]:
    """What pgbench sends."""
    account, teller = 1 + n * 997 % 100_000, 1 + n % 10
    return ["BEGIN", f"UPDATE pgbench_accounts SET abalance = abalance + 7 WHERE aid = {account}", *point_query(n),
            f"UPDATE pgbench_tellers SET tbalance = tbalance + 7 WHERE tid = {teller}",
            "UPDATE pgbench_branches SET bbalance = bbalance + 7 WHERE bid = 1",
            f"INSERT INTO pgbench_history (tid, bid, aid, delta, mtime) VALUES ({teller}, 1, {account}, 7, CURRENT_TIMESTAMP)",
            "END"]


def ddl(*statements: str) -> Statements:
    return lambda _: list(statements)


# Name, statements, repetitions and goal.
WORKLOADS: list[tuple[str, Statements, int, float]] = [
    ("point query", point_query, 1000, 1.01),
    ("TPC-B transaction", tpc_b, 300, 1.01),
    ("temporary table", ddl("CREATE TEMP TABLE t (id integer)", "DROP TABLE t"), 50, 1.05),
    ("table with a key and text", ddl("CREATE TABLE t (id integer PRIMARY KEY, note text)", "DROP TABLE t"), 50, 1.05),
    ("index", ddl("CREATE INDEX i ON kept (id)", "DROP INDEX i"), 50, 1.05),
    ("view", ddl("CREATE VIEW v AS TABLE kept", "DROP VIEW v"), 50, 1.05),
    ("column default", ddl("ALTER TABLE kept ALTER id SET DEFAULT 1", "ALTER TABLE kept ALTER id DROP DEFAULT"), 50, 1.05),
]
WARM_UP = 5


class CountedServer:
    """The only node of a cluster, started again under callgrind."""

    def __init__(self, cluster: Cluster, keep: pathlib.Path | None) -> None:
        self.cluster = cluster
        self.node = cluster.nodes["node1"]
        self.keep = keep

    @contextlib.contextmanager
    def running(self) -> Iterator[None]:
        self.cluster.stop("node1")
        account = ("setpriv", "--reuid", "postgres", "--regid", "postgres", "--init-groups") if os.geteuid() == 0 else ()
        with open(self.node.log, "ab") as log, subprocess.Popen(
                [*account, "valgrind", "--quiet", "--tool=callgrind", "--zero-before=InitPostmasterChild", "--vgdb=no",
                 f"--callgrind-out-file={self.node.log.parent}/callgrind.%p", bindir() / "postgres", "-D", self.node.data],
                cwd="/", stdout=log, stderr=log) as server:
            try:
                wait_for(lambda: self.cluster.sql("UPDATE kept SET id = 1") is None, "the server writes", 300,
                         (*NOT_YET, psycopg2.errors.ReadOnlySqlTransaction))
                yield
            finally:
                server.terminate()

    def session(self, name: str, statements: list[str]) -> int:
        """The instructions of an ordinary role's process, from its start to its end."""
        with contextlib.closing(psycopg2.connect(self.cluster.node_url("node1", "app"), sslmode="disable", gssencmode="disable",
                                                 connect_timeout=60)) as connection:
            connection.autocommit = True
            pid = connection.info.backend_pid
            for statement in statements:
                connection.cursor().execute(statement)
        wait_for(lambda: not os.path.exists(f"/proc/{pid}"), "the session's process has ended")
        profile = self.node.log.parent / f"callgrind.{pid}"
        if self.keep:
            shutil.copy(profile, self.keep / f"{type(self.cluster).__name__}.{name.replace(' ', '_')}")
        return int(re.findall(r"^summary: (\d+)", profile.read_text(), re.M)[0])

    def each(self, name: str, statements: Statements, count: int) -> float:
        """For one repetition in a warm session: the difference between a long session and a short one."""
        short, long = (self.session(name, [statement for n in range(length) for statement in statements(n)])
                       for length in (WARM_UP, WARM_UP + count))
        return (long - short) / count

    def measure(self) -> list[float]:
        with self.running():
            self.session("connection", point_query(0))  # The first one may write the file of the relation cache.
            connection = self.session("connection", point_query(0))
            return [connection, *(self.each(name, statements, effort(count, 2)) for name, statements, count, _ in WORKLOADS)]


def prepare(cluster: Cluster) -> Cluster:
    cluster.up().sql("CREATE ROLE app LOGIN; ALTER DATABASE postgres OWNER TO app")
    run(bindir() / "pgbench", "-i", "-q", cluster.node_url("node1", "app"))
    cluster.sql("CREATE TABLE kept (id integer)", user="app")
    return cluster


def main() -> None:
    parser = argparse.ArgumentParser()
    parser.add_argument("build", type=pathlib.Path)
    parser.add_argument("--keep", type=pathlib.Path, help="copy the profiles there, for callgrind_annotate")
    options = parser.parse_args()
    use_installation(options.build)
    with contextlib.ExitStack() as stack:
        member = prepare(stack.enter_context(Cluster(nodes=1, settings=SETTINGS)))
        member.sql("ALTER SYSTEM SET lease_duration = '60s'")  # Callgrind slows the consensus worker too.
        tls = {name: member.value(f"SHOW {name}") for name in ("ssl", "ssl_ca_file", "ssl_cert_file", "ssl_key_file")}
        plain = prepare(stack.enter_context(StockCluster(nodes=1, settings=SETTINGS | tls)))
        for name in COMPARED:
            assert member.value(f"SHOW {name}") == plain.value(f"SHOW {name}"), name
        ours, theirs = (CountedServer(cluster, options.keep).measure() for cluster in (member, plain))
    print("| instructions of | pgquorum | plain | ratio | goal | reached |\n|---|---|---|---|---|---|")
    goals = [("new connection with one query", 1.05), *((name, goal) for name, _, _, goal in WORKLOADS)]
    for (name, goal), own, other in zip(goals, ours, theirs):
        print(f"| {name} | {own:.0f} | {other:.0f} | {own / other:.4f} | ≤ {goal} | {'yes' if own / other <= goal else 'NO'} |")


if __name__ == "__main__":
    main()
