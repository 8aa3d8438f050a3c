#!/usr/bin/python3
"""The files of deploy/ with Debian's programs, through a crash and a switchover. Only addresses and paths are replaced."""
import contextlib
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
from pgquorum_tap.cluster import pgquorum, run
from pgquorum_tap.identifiers import decoys
from pgquorum_tap.load import Checker, WriteLoad
from pgquorum_tap.ports import free_ports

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


def start_pooler(test, directory, node, users, more):
    """A PgBouncer with one session for each user and database. Returns its port."""
    port = free_ports(1)
    shutil.chown(directory, "postgres")
    (directory / "users").write_text("".join(f'"{user}" ""\n' for user in users))
    (directory / "ini").write_text(
        f"[databases]\n* = host={node.host} port={node.port}\n[pgbouncer]\nlisten_addr = 127.0.0.1\nlisten_port = {port}\n"
        f"unix_socket_dir =\nauth_type = trust\nauth_file = {directory}/users\npool_mode = transaction\n"
        f"default_pool_size = 1\n{more}\n")
    process = subprocess.Popen([*AS_POSTGRES, "pgbouncer", "-q", directory / "ini"], stdin=subprocess.DEVNULL)
    test.on_end(process.wait, 60)
    test.on_end(process.terminate)
    wait_for(lambda: ask(("127.0.0.1", port), "SELECT true"), "PgBouncer answers", errors=psycopg2.Error)
    return port


def session_state(url):
    with contextlib.closing(psycopg2.connect(url, application_name="app")) as session, session, session.cursor() as cursor:
        cursor.execute("SELECT pg_catalog.pg_backend_pid(), current_user, name, setting FROM pg_catalog.pg_settings")
        return set(cursor.fetchall())


def commands_leave_nothing_in_a_pooled_session(test):
    cluster, directory = test.cluster(nodes=1), test.directory()
    with contextlib.closing(cluster.admin()) as session, session.cursor() as cursor:
        cursor.execute(decoys("cli/config/config_verbs.cpp"))
        cursor.execute("CREATE ROLE nobody; CREATE ROLE chief LOGIN SUPERUSER; CREATE ROLE dba LOGIN IN ROLE pgquorum_admin")
        cursor.execute("CREATE DATABASE western ENCODING LATIN1 LOCALE 'C' LOCALE_PROVIDER libc TEMPLATE template0")
        cursor.execute("ALTER ROLE chief SET role = nobody; ALTER ROLE chief SET default_transaction_read_only = on")
        for user in ("chief", "dba"):
            cursor.execute(f"ALTER ROLE {user} SET search_path = decoys, pg_catalog; ALTER ROLE {user} SET datestyle = German; "
                           f"ALTER ROLE {user} SET default_transaction_isolation = serializable")
    with contextlib.closing(cluster.admin(dbname="western")) as session, session.cursor() as cursor:
        cursor.execute("CREATE EXTENSION pgquorum; ALTER DATABASE western SET pgquorum.write_sites = 'Köln'")
    for more in ("", "ignore_startup_parameters = options"):
        port = start_pooler(test, directory, cluster.nodes["node1"], ("postgres", "chief", "dba"), more)
        chief, dba, western = urls = [f"postgresql://{user}@127.0.0.1:{port}/{database}"
                                      for user, database in (("chief", "postgres"), ("dba", "postgres"), ("dba", "western"))]
        before = [session_state(url) for url in urls]
        for url in (chief, dba):
            status = pgquorum("cluster", "status", "--url", url)
            assert "primary" in status.stdout and status.stderr == "", status
            assert re.search(r"saved \d{4}-\d\d-\d\d [^$]*system.set_priority", pgquorum("config", "save", "--url", url).stdout)
        pgquorum("config", "set", "failure_timeout", "9s", "--url", dba)
        pgquorum("config", "reset", "failure_timeout", "--url", dba)
        pgquorum("node", "tag", "node1", "city", "Bonn", "--url", dba)
        refused = pgquorum("cluster", "failover", "--to", "missing", "--url", dba, check=False)
        assert "missing" in refused.stderr, refused
        assert "Köln" in pgquorum("config", "show", "write_sites", "--url", western, encoding="utf-8").stdout
        for url, state in zip(urls, before):
            assert not (changed := state - session_state(url)), changed


def the_cluster_is_switched_over_through_a_pooler(test):
    cluster = test.cluster()
    old, new = cluster.await_primary(), cluster.standbys()[0]
    url = f"postgresql://postgres@127.0.0.1:{start_pooler(test, test.directory(), cluster.nodes[old], ['postgres'], '')}/postgres"
    assert f"{new} is the primary" in pgquorum("cluster", "failover", "--to", new, "--url", url).stdout


def a_standby_answers_through_a_pooler_under_any_isolation(test):
    cluster = test.cluster()
    cluster.sql("CREATE ROLE dba LOGIN IN ROLE pgquorum_admin; ALTER ROLE dba SET default_transaction_isolation = serializable",
                user=cluster.account)
    cluster.await_caught_up()
    port = start_pooler(test, test.directory(), cluster.nodes[cluster.standbys()[0]], ["postgres", "dba"], "")
    assert "primary" in pgquorum("cluster", "status", "--url", f"postgresql://dba@127.0.0.1:{port}/postgres").stdout


main(writes_and_reads_follow_the_roles, commands_leave_nothing_in_a_pooled_session, the_cluster_is_switched_over_through_a_pooler,
     a_standby_answers_through_a_pooler_under_any_isolation)
