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
HEALTHY = "SELECT count(*) FROM system.cluster_health WHERE status = 'healthy'"


class Stack:
    def __init__(self, test):
        self.network = test.network(3)
        self._directory = test.directory()
        shutil.copy(CONTAINERS / "entrypoint.sh", self._directory)
        self._running = {}
        test.on_end(lambda: [self.stop(*key) for key in list(self._running)])

    def start(self, cluster, number, bootstrap=""):
        volume = self._directory / f"{cluster}{number}"
        volume.mkdir(exist_ok=True)
        shutil.chown(volume, "postgres")
        password = self._directory / f"{cluster}_password"
        password.write_text(f"it's {cluster}\n")
        port = PORTS[cluster]
        variables = {"PATH": f"{bindir()}:{os.environ['PATH']}", "PGDATA": volume / "data", "CLUSTER": cluster,
                     "NODE": volume.name, "HOST": self.network.addresses[number - 1], "PEERS": " ".join(self.network.addresses),
                     "BOOTSTRAP": bootstrap, "POSTGRES_PASSWORD_FILE": password, "PORT": port, "RAFT_PORT": port + 2000,
                     "HTTP_PORT": port + 3000}
        with open(self._directory / f"{volume.name}.log", "a") as log:
            self._running[cluster, number] = subprocess.Popen(
                ["ip", "netns", "exec", self.network.namespaces[number - 1], "setpriv", "--reuid", "postgres", "--regid",
                 "postgres", "--clear-groups", self._directory / "entrypoint.sh"], cwd=volume, stdout=log, stderr=log,
                env={name: str(value) for name, value in variables.items()}, start_new_session=True)

    def stop(self, cluster, number):
        process = self._running.pop((cluster, number))
        if process.poll() is None:
            os.killpg(process.pid, signal.SIGQUIT)
        process.wait(60)

    def await_value(self, cluster, query, wanted):
        def ask():
            connection = psycopg2.connect(host=",".join(self.network.addresses), port=PORTS[cluster], user="postgres",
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
    for cluster in PORTS:
        stack.stop(cluster, 1)
    for cluster in PORTS:
        stack.await_value(cluster, "TABLE kept", cluster)
        stack.start(cluster, 1)
        stack.await_value(cluster, HEALTHY, 3)


def haproxy_accepts_its_file(_test):
    run("haproxy", "-c", "-f", CONTAINERS / "haproxy.cfg")


main(two_clusters_form_and_survive_a_machine, haproxy_accepts_its_file)
