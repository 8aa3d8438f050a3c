#!/usr/bin/python3
"""A backup of instances that all write is one moment of them all. It starts as a standalone server, or as a new cluster."""
import concurrent.futures
import contextlib
import threading

import psycopg2

from pgquorum_tap import main, wait_for
from pgquorum_tap.archive import as_server
from pgquorum_tap.cluster import NOT_YET, bindir, pgquorum, run
from pgquorum_tap.instances import BOOKS, Instances
from pgquorum_tap.ports import free_ports

SETTINGS = {"pgquorum.fusion_cache": "8MB", "pgquorum.fusion_checkpoint_timeout": "1s",
            "pgquorum.fusion_mixed_transactions": "on"}
SCHEMA = """
CREATE TABLE relay (node text PRIMARY KEY, number int) USING fusion;
INSERT INTO relay VALUES ('node1', 0), ('node2', 0), ('node3', 0);
CREATE TABLE ledger (number int);
CREATE TABLE unfinished (id int PRIMARY KEY) USING fusion
"""


class Restored:
    """By the steps of the runbook."""

    def __init__(self, test, backup, account):
        self.data, self.port, self._account = backup / "data", free_ports(1), account
        self._control = as_server(bindir() / "pg_ctl", "-s", "-D", self.data)
        pgquorum("node", "detach", "--data", self.data)
        with open(self.data / "postgresql.auto.conf", "a", encoding="ascii") as conf:
            conf.write(f"port = {self.port}\nunix_socket_directories = ''\npgquorum.fusion_storage = '{backup / 'storage'}'\n")
        test.on_end(lambda: run(*self._control, "stop", "-m", "immediate", cwd="/", check=False))

    def start(self):
        log = self.data.parent / "server.log"
        assert run(*self._control, "start", "-l", log, cwd="/", check=False).returncode == 0, log.read_text()
        wait_for(lambda: self.sql("SELECT state FROM system.fusion_storage") == [("open",)], "it is open", errors=NOT_YET)

    def stop(self):
        run(*self._control, "stop", cwd="/")

    def sql(self, query):
        link = psycopg2.connect(host="127.0.0.1", port=self.port, user=self._account, dbname="postgres")
        with contextlib.closing(link):
            link.autocommit = True
            cursor = link.cursor()
            cursor.execute(query)
            return cursor.fetchall() if cursor.description else None

    def assert_consistent(self, at_least):
        assert len(set(self.sql(BOOKS)[0])) == 1
        first, second, third = (number for (number,) in self.sql("SELECT number FROM relay ORDER BY node"))
        assert first >= second >= third >= max(first - 1, at_least), (first, second, third, at_least)
        assert self.sql("SELECT max(number), (TABLE passing) FROM ledger") == [(first, first)]
        self.sql("BEGIN; SET LOCAL lock_timeout = '20s'; INSERT INTO unfinished VALUES (1); ROLLBACK")
        assert self.sql("SELECT * FROM system.fusion_check() WHERE relation IS NOT NULL") == []


def relay(cluster, stop):
    """Each number goes from node to node. The primary's step has a heap row and a new table too."""
    with contextlib.ExitStack() as stack:
        cursors = {node: stack.enter_context(contextlib.closing(cluster.connect(node))).cursor() for node in cluster.nodes}
        number = 0
        while not stop.is_set():
            number += 1
            cursors["node1"].execute(f"BEGIN; INSERT INTO ledger VALUES ({number}); DROP TABLE IF EXISTS passing;"
                                     f"CREATE TABLE passing USING fusion AS SELECT {number}")
            for node, cursor in cursors.items():
                cursor.execute(f"UPDATE relay SET number = {number} WHERE node = '{node}'; COMMIT")


def bank(cluster, stop):
    while not stop.is_set():
        cluster.pgbench(cluster.data_nodes(), "-c", 1, "-T", 2)


def a_backup_under_load_is_restored(test):
    cluster = test.cluster(Instances, settings=SETTINGS)
    cluster.init_pgbench()
    cluster.sql(SCHEMA)
    home = test.directory()
    home.chmod(0o777)
    third = "SELECT number FROM relay WHERE node = 'node3'"
    stop = threading.Event()
    with concurrent.futures.ThreadPoolExecutor() as pool, contextlib.closing(cluster.connect("node2")) as idle:
        idle.cursor().execute("BEGIN; INSERT INTO unfinished VALUES (1)")
        loads = [pool.submit(load, cluster, stop) for load in (relay, bank)]
        try:
            at_least = wait_for(lambda: cluster.value(third), "a number has gone round")
            for name in ("alone", "cluster"):
                cluster.sql("SELECT system.fusion_backup(%s)", (str(home / name),))
        finally:
            stop.set()
        for load in loads:
            load.result()
    account = cluster.account
    cluster.down()

    alone = Restored(test, home / "alone", account)
    for _ in range(2):
        alone.start()
        alone.assert_consistent(at_least)
        alone.sql("VACUUM")
        alone.stop()

    first = Restored(test, home / "cluster", account)
    first.start()
    first.stop()
    pgquorum("node", "init", "--node-id", "n1", "--cluster", "restored", "--data", first.data,
             "--listen", f"127.0.0.1:{first.port}", "--raft", f"127.0.0.1:{free_ports(1)}")
    first.start()
    first.assert_consistent(at_least)


main(a_backup_under_load_is_restored)
