#!/usr/bin/python3
"""The files of deploy/ with Debian's programs, through a crash and a switchover. Only addresses and paths are replaced."""
import pathlib
import re
import shutil
import subprocess
import time
import types
import urllib.request

import psycopg2
from pgquorum_tap import main, wait_for
from pgquorum_tap.backup import BackedUp
from pgquorum_tap.cluster import run
from pgquorum_tap.load import Checker, WriteLoad

DEPLOY = pathlib.Path(__file__).resolve().parents[3] / "deploy"
AS_POSTGRES = ["setpriv", "--reuid", "postgres", "--regid", "postgres", "--clear-groups"]


class Balancers:
    """They listen on the test's own bridge; keepalived runs in the nodes' namespaces."""

    def __init__(self, test):
        self._test = test
        self.network = test.network(3)
        self.cluster = test.cluster(BackedUp, network=self.network, settings={"listen_addresses": "*"}).configure()
        self.directory = test.directory()
        shutil.chown(self.directory, "postgres")
        self.haproxy = self.network.client_address
        self.nginx, self.virtual = (self.haproxy.rpartition(".")[0] + end for end in (".253", ".100"))
        self.network.add_client_address(self.nginx)
        self._start_haproxy_and_nginx()
        self._start_poolers()
        for node in self.cluster.nodes.values():
            self._start_keepalived(node)
        self.write_ports = {"haproxy": (self.haproxy, 5432), "nginx": (self.nginx, 5432),
                            "pgbouncer": (self.haproxy, 6432), "pgpool": (self.haproxy, 9999)}

    def _configure(self, sample, replacements, name=None):
        text = (DEPLOY / sample).read_text()
        for number, node in enumerate(self.cluster.nodes.values(), 11):
            http = node.http_port
            text = text.replace(f"10.0.2.{number}:5432 check port 8080", f"{node.host}:{node.port} check port {http}")
            text = text.replace(f"10.0.2.{number}:5432", f"{node.host}:{node.port}")
            text = text.replace(f"10.0.2.{number}:8080", f"{node.host}:{http}")
        for old, new in replacements.items():
            assert old in text, (sample, old)
            text = text.replace(old, str(new))
        assert not re.search(r"\b10\.0\.2\.|127\.0\.0\.1", text), text
        path = self.directory / (name or pathlib.Path(sample).name)
        path.write_text(text)
        return path

    def _start(self, name, *words):
        with open(self.directory / f"{name}.log", "w") as log:
            process = subprocess.Popen(list(map(str, words)), stdin=subprocess.DEVNULL, stdout=log, stderr=log)
        self._test.on_end(process.wait, 60)
        self._test.on_end(process.terminate)

    def _start_haproxy_and_nginx(self):
        self._start("haproxy", "haproxy", "-db", "-f", self._configure("haproxy/haproxy.cfg", {"10.0.2.10": self.haproxy}))
        self._configure("nginx/pgquorum.js", {})
        temporary = "".join(f"{kind}_temp_path {self.directory}/{kind}; "
                            for kind in ("client_body", "proxy", "fastcgi", "uwsgi", "scgi"))
        config = self._configure("nginx/nginx.conf", {"10.0.2.10": self.nginx, "access_log off;": "access_log off; " + temporary})
        self._start("nginx", "nginx", "-e", "stderr", "-c", config, "-g",
                    f"daemon off; error_log stderr; pid {self.directory}/nginx.pid;")

    def _start_poolers(self):
        users = self.directory / "userlist.txt"
        users.write_text(f'"postgres" ""\n"{self.cluster.owner_role}" ""\n')
        config = self._configure("pgbouncer/pgbouncer.ini", {
            "10.0.2.10": self.haproxy, "app = ": "postgres = ", "dbname=app": "dbname=postgres", "scram-sha-256": "trust",
            "/etc/pgbouncer/userlist.txt": users})
        self._start("pgbouncer", *AS_POSTGRES, "pgbouncer", config)
        config = self._configure("pgpool/pgpool.conf", {
            "10.0.2.10": self.haproxy, "/var/run/postgresql": self.directory, "/var/log/postgresql": self.directory})
        self._start("pgpool", *AS_POSTGRES, "pgpool", "-n", "-f", config, "-F", "/dev/null")

    def _start_keepalived(self, node):
        config = self._configure("keepalived/keepalived.conf", {
            "10.0.2.100": self.virtual, "127.0.0.1:8080": f"{node.host}:{node.http_port}"}, f"{node.id}.conf")
        self._start(f"keepalived-{node.id}", "ip", "netns", "exec", node.namespace, "keepalived", "-n", "-l", "-G", "-P",
                    "-f", config, "-p", self.directory / f"{node.id}.pid", "-r", self.directory / f"{node.id}-vrrp.pid")

    def holders_of_virtual_address(self):
        return [node.id for node in self.cluster.nodes.values()
                if f" {self.virtual}/" in run("ip", "-n", node.namespace, "address", "show", "eth0").stdout]

    def logs(self):
        return "".join(f"--- {log.name}\n{log.read_text()[-1500:]}" for log in self.directory.glob("*.log"))


def ask(place, query):
    connection = psycopg2.connect(host=place[0], port=place[1], user="postgres", dbname="postgres", connect_timeout=3)
    connection.autocommit = True
    try:
        with connection.cursor() as cursor:
            cursor.execute(query)
            return cursor.fetchone()[0]
    finally:
        connection.close()


def await_routes(balancers, primary):
    port = balancers.cluster.nodes[primary].port
    where = "SELECT setting::int FROM pg_settings WHERE name = 'port'"

    def await_answer(place, query, wanted):
        try:
            wait_for(lambda: wanted(ask(place, query)), f"{place} leads to the right node", errors=psycopg2.Error)
        except AssertionError as error:
            raise AssertionError(f"{error}\n{balancers.logs()}") from None

    for place in balancers.write_ports.values():
        await_answer(place, "/*NO LOAD BALANCE*/ " + where, lambda found: found == port)
    for place in ((balancers.haproxy, 5433), (balancers.nginx, 5433)):
        await_answer(place, where, lambda found: found != port)
    await_answer(balancers.write_ports["pgpool"], "SELECT inet_server_port()", lambda found: found != port)
    await_answer((balancers.virtual, port), where, lambda found: found == port)
    wait_for(lambda: balancers.holders_of_virtual_address() == [primary], "the primary alone has the virtual address")


def writes_and_reads_follow_the_roles(test):
    balancers = Balancers(test)
    cluster = balancers.cluster
    first = cluster.await_primary()
    await_routes(balancers, first)
    places = {name: types.SimpleNamespace(id=name, host=host, port=port) for name, (host, port) in balancers.write_ports.items()}
    balanced = types.SimpleNamespace(owner_role=cluster.owner_role, nodes=places, witnesses=set(), sql=cluster.sql)
    load = WriteLoad(balanced, clients=0)
    clients = [load.add_client(name, node=name, attributes="", interval=0.05) for name in places]

    def await_writes():
        since = time.monotonic()
        for client in clients:
            wait_for(lambda: any(a.outcome == "acknowledged" and a.began > since for a in list(client.attempts)),
                     f"{client.label} takes a write")

    with load:
        await_writes()
        cluster.kill(first)
        second = cluster.await_primary(other_than=first)
        await_writes()
        await_routes(balancers, second)
        cluster.start(first)
        cluster.await_healthy()
        cluster.sql("SELECT system.failover(%s)", (first,), node=first)
        await_writes()
        await_routes(balancers, first)
    cluster.await_healthy()
    Checker(cluster, load).check()
    cluster.archive_all()
    written = f"SELECT count(*) FROM {load.table}"
    assert cluster.restored("latest", written) == cluster.sql(written)
    direct = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    for url in (f"{balancers.haproxy}:8080/api/v1/health", f"{balancers.nginx}:8080/health", f"{balancers.haproxy}:8404/stats"):
        wait_for(lambda: direct.open(f"http://{url}", timeout=5).status == 200, f"{url} answers", errors=OSError)
    assert "PGQUORUM_NODE=node" in direct.open(f"http://{balancers.haproxy}:8080/health", timeout=5).headers["Set-Cookie"]


main(writes_and_reads_follow_the_roles)
