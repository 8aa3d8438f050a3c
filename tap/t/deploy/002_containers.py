#!/usr/bin/python3
"""The entry point of deploy/containers, with a network namespace for each machine: two clusters side by side."""
import os
import pathlib
import shutil
import signal
import subprocess

import psycopg2
from pgquorum_tap import main, wait_for
from pgquorum_tap.cluster import bindir, run

CONTAINERS = pathlib.Path(__file__).resolve().parents[3] / "deploy" / "containers"
PORTS = {"db": 5432, "metrics": 5442}
USERS = {"db": "postgres", "metrics": "Metrics owner"}
HEALTHY = "SELECT count(*) FROM system.cluster_health WHERE status = 'healthy'"


class Stack:
    def __init__(self, test):
        self.network = test.network(3)
        self._directory = test.directory()
        shutil.copy(CONTAINERS / "entrypoint.sh", self._directory)
        self._running = {}
        test.on_end(lambda: [self.stop(*key) for key in list(self._running)])

    def start(self, cluster, number, bootstrap="", **changed):
        volume = self._directory / f"{cluster}{number}"
        volume.mkdir(exist_ok=True)
        shutil.chown(volume, "postgres")
        password = self._directory / f"{cluster}_password"
        password.write_text(f"\ufeffit's {cluster}\r\n", encoding="utf-8")
        account = {"POSTGRES_PASSWORD_FILE": password} if cluster == "db" else {
            "POSTGRES_USER": USERS[cluster], "POSTGRES_PASSWORD": f"it's {cluster}", "POSTGRES_DB": "Time's series",
            "POSTGRES_INITDB_ARGS": "--encoding=UTF8 -T 'simple' --no-sync", "POSTGRES_INITDB_WALDIR": volume / "wal"}
        port = PORTS[cluster]
        variables = {"PATH": f"{bindir()}:{os.environ['PATH']}", "PGDATA": volume / "data", "CLUSTER": cluster,
                     "NODE": volume.name, "HOST": self.network.addresses[number - 1], "PEERS": " ".join(self.network.addresses),
                     "BOOTSTRAP": bootstrap, "PORT": port, "RAFT_PORT": port + 2000,
                     "HTTP_PORT": port + 3000, **account, **changed}
        with open(self.path(f"{volume.name}.log"), "a") as log:
            self._running[cluster, number] = subprocess.Popen(
                ["ip", "netns", "exec", self.network.namespaces[number - 1], "setpriv", "--reuid", "postgres", "--regid",
                 "postgres", "--clear-groups", self._directory / "entrypoint.sh"], cwd=volume, stdout=log, stderr=log,
                env={name: str(value) for name, value in variables.items()}, start_new_session=True)

    def path(self, name):
        return self._directory / name

    def stop(self, cluster, number):
        process = self._running.pop((cluster, number))
        if process.poll() is None:
            os.killpg(process.pid, signal.SIGQUIT)
        process.wait(60)

    def await_value(self, cluster, query, wanted, database="postgres"):
        def ask():
            connection = psycopg2.connect(host=",".join(self.network.addresses), port=PORTS[cluster], user=USERS[cluster],
                                          dbname=database,
                                          password=f"it's {cluster}", target_session_attrs="read-write", connect_timeout=3)
            try:
                with connection, connection.cursor() as cursor:
                    cursor.execute(query)
                    return cursor.fetchone()[0] == wanted
            finally:
                connection.close()
        try:
            wait_for(ask, f"{cluster}: {query} gives {wanted}", 120, psycopg2.Error)
        except AssertionError as error:
            logs = "".join(f"--- {log.name}\n{log.read_text()[-1500:]}" for log in self._directory.glob("*.log"))
            raise AssertionError(f"{error}\n{logs}") from None


def two_clusters_form_and_survive_a_machine(test):
    stack = Stack(test)
    for cluster in PORTS:
        for number in (3, 2, 1):
            stack.start(cluster, number, bootstrap=f"{cluster}1")
    for cluster in PORTS:
        stack.await_value(cluster, HEALTHY, 3)
        stack.await_value(cluster, "SELECT count(*) FROM system.cluster_members WHERE raft_voter AND data_voter", 3)
        stack.await_value(cluster, f"CREATE TABLE kept AS SELECT '{cluster}' AS name; TABLE kept", cluster)
    stack.await_value("metrics", "SHOW default_text_search_config", "pg_catalog.simple", "Time's series")
    for number in (1, 3):
        volume = stack.path(f"metrics{number}")
        assert (volume / "data/pg_wal").resolve() == volume / "wal"
        for role in ("postgres", USERS["metrics"]):
            run("setpriv", "--reuid", "postgres", "--regid", "postgres", "--clear-groups", bindir() / "psql", "-Xw",
                "-h", volume, "-p", str(PORTS["metrics"]), "-U", role, "-d", "postgres", "-c", "SELECT")
    for cluster in PORTS:
        stack.stop(cluster, 1)
    for cluster in PORTS:
        stack.await_value(cluster, "TABLE kept", cluster)
        stack.start(cluster, 1)
        stack.await_value(cluster, HEALTHY, 3)

    # The founder has lost its volume, and its password is wrong.
    stack.stop("metrics", 1)
    shutil.rmtree(stack.path("metrics1"))
    stack.start("metrics", 1, bootstrap="metrics1", POSTGRES_PASSWORD="wrong")
    wait_for(lambda: stack.path("metrics1.log").read_text().count("password authentication failed") > 8, "it tries again", 120)
    assert not stack.path("metrics1/data").exists()


def bad_variables_are_named(test):
    directory = test.directory()
    for name, content in (("two", b"a\nb\n"), ("wide", "a".encode("utf-16")), ("empty", b"\n")):
        (directory / name).write_bytes(content)
    common = {"PATH": os.environ["PATH"], "PGDATA": directory / "data", "CLUSTER": "c", "NODE": "n", "PEERS": "n"}
    for variables, message in (
            ({}, "set POSTGRES_PASSWORD"), ({"POSTGRES_PASSWORD_FILE": "empty"}, "set POSTGRES_PASSWORD"),
            ({"POSTGRES_PASSWORD": "a", "POSTGRES_PASSWORD_FILE": "two"}, "both"), ({"POSTGRES_DB_FILE": "two"}, "one line"),
            ({"POSTGRES_PASSWORD_FILE": "wide"}, "UTF-8"), ({"POSTGRES_USER_FILE": "none"}, "not a file"),
            ({"POSTGRES_USER": 'a"b'}, "POSTGRES_USER"), ({"POSTGRES_DB": "a "}, "space"),
            ({"POSTGRES_HOST_AUTH_METHOD": "ident"}, "POSTGRES_HOST_AUTH_METHOD")):
        ended = subprocess.run([CONTAINERS / "entrypoint.sh"], env=common | variables, cwd=directory, capture_output=True,
                               text=True, timeout=60)
        assert ended.returncode == 2 and message in ended.stderr, (variables, ended)
    assert not (directory / "data").exists()


def haproxy_accepts_its_file(_test):
    run("haproxy", "-c", "-f", CONTAINERS / "haproxy.cfg")


main(two_clusters_form_and_survive_a_machine, bad_variables_are_named, haproxy_accepts_its_file)
