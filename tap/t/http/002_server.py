"""Limits, TLS and the life of the HTTP port, on a standalone server and its standby."""
import contextlib
import http.client
import os
import shutil
import signal
import socket
import ssl

from pgquorum_tap import main, pki
from pgquorum_tap.cluster import bindir, pgquorum
from pgquorum_tap.ports import free_ports
from pgquorum_tap.stock import StockCluster, answers
from pgquorum_tap.waiting import wait_for
from pgquorum_tap.web import NO_ANSWER, await_status, request

MAX_CONNECTIONS = 512


class Standalone(StockCluster):
    def _configure(self, node):
        self.nodes[node.id] = node = node._replace(http_port=free_ports(1))
        self._settings = {"shared_preload_libraries": "pgquorum", "pgquorum.http_port": node.http_port}
        super()._configure(node)

    def configure(self, node, **settings):
        for name, value in settings.items():
            self.sql(f"ALTER SYSTEM SET pgquorum.{name} = %s", (str(value),), node=node)
        self.sql("SELECT pg_reload_conf()", node=node)

    def restart(self, node):
        self.stop(node)
        self.start(node)


def connect(node, sent=b""):
    client = socket.create_connection((node.host, node.http_port), timeout=60)
    client.sendall(sent)
    return client


def read_all(client):
    data = b""
    with contextlib.suppress(ConnectionResetError), client:
        while chunk := client.recv(65536):
            data += chunk
    return data


def counters(node):
    return request(node, "/metrics/observability").json()["http"]


def refused(node, **options):
    try:
        request(node, "/health", **options)
    except NO_ANSWER:
        return True
    return False


def a_standalone_server_has_a_role(test, servers):
    primary, standby = servers.nodes.values()
    assert await_status(primary, "/primary", 200).json()["ha_mode"] == "master"
    assert await_status(standby, "/replica?lag=1MB", 200).json()["status"] == "healthy"
    assert [request(primary, "/replica").status, request(standby, "/primary").status] == [503, 503]
    assert [m["role"] for m in request(primary, "/cluster").json()["members"]] == ["leader"]
    assert request(primary, "/history").json() == []
    assert {request(primary, path).status for path in ("/metrics", "/status", "/status.json", "/liveness")} == {200}


def a_frozen_postmaster_fails_the_checks(test, servers):
    node = servers.nodes["node1"]
    postmaster = servers.postmaster(node.id)
    os.kill(postmaster, signal.SIGSTOP)
    try:
        for path in ("/primary", "/health"):
            await_status(node, path, 503)
    finally:
        os.kill(postmaster, signal.SIGCONT)
    await_status(node, "/primary", 200)


def only_this_machine_connects_by_default(test, servers):
    node = servers.nodes["node1"]
    assert answers("127.0.0.1", node.http_port) and not answers("127.0.0.2", node.http_port)


def clients_of_every_age_are_served(test, servers):
    node = servers.nodes["node1"]
    assert read_all(connect(node, b"OPTIONS / HTTP/1.0\r\n\r\n")).startswith(b"HTTP/1.1 200 ")  # HAProxy's default check
    head = read_all(connect(node, b"HEAD /replica HTTP/1.0\r\n\r\n"))
    assert head.startswith(b"HTTP/1.1 503 ") and head.endswith(b"\r\n\r\n"), head
    with contextlib.closing(http.client.HTTPConnection(node.host, node.http_port)) as connection:
        for _ in range(3):
            connection.request("GET", "/health")
            response = connection.getresponse()
            assert response.read() and not response.will_close


def bad_requests_are_refused(test, servers):
    node = servers.nodes["node1"]
    for method, path in (("POST", "/switchover"), ("PATCH", "/config"), ("DELETE", "/restart"), ("PUT", "/primary")):
        answer = request(node, path, method)
        assert (answer.status, answer.headers["Allow"]) == (405, "GET, HEAD, OPTIONS"), answer
    assert [request(node, path).status for path in ("/nothing", "/../postgresql.conf", "/replica?lag=soon")] == [404, 404, 400]

    def of_size(size):
        frame = b"GET /health HTTP/1.0\r\nX: %s\r\n\r\n"
        return frame % (b"x" * (size - len(frame) + 2))
    for sent, code in ((of_size(8192), b"200"), (of_size(8193), b"431"), (of_size(40000)[:-4], b"431"),
                       (b"GET /" + b"x" * 40000, b"414"),
                       (b"GET / HTTP/1.1\r\nHost: x\r\nContent-Length: 999999999\r\n\r\n", b"413"),
                       (b"GET / HTTP/1.1\r\nHost: x\r\nTransfer-Encoding: chunked\r\n\r\n", b"413")):
        said = read_all(connect(node, sent))
        assert said.split()[1:2] == [code], (sent[:60], said)
    assert b" 200 " not in read_all(connect(node, b"\x00\xff\r\n\r\n"))


def stalled_clients_lock_nobody_out(test, servers):
    node = servers.nodes["node1"]
    before = counters(node)
    stalled = [connect(node, b"GET /health HTTP/1.1\r\nX: " * (i % 2)) for i in range(MAX_CONNECTIONS + 100)]
    assert request(node, "/primary").status == 200
    during = counters(node)
    assert during["connections_open"] <= MAX_CONNECTIONS and during["connections_evicted"] > before["connections_evicted"]

    # The timeout is for the whole request: a byte now and then does not extend it.
    def drips_in_vain():
        try:
            stalled[-1].send(b"x")
        except OSError:
            return True
        return False
    wait_for(drips_in_vain, "the dripping client is cut off")
    assert all(read_all(client) == b"" for client in stalled)
    assert counters(node)["connections_timed_out"] > before["connections_timed_out"]


def tls_follows_reloads(test, servers):
    node = servers.nodes["node1"]
    first, second = (test.directory() / "first", node.data.parent / "second")
    for directory in (first, second):
        directory.mkdir()
        pki.company(directory)
        shutil.chown(directory / "server.key", servers.account)
    trusts = {directory: ssl.create_default_context(cafile=directory / "ca.crt") for directory in (first, second)}

    def use(certificate, key, **more):
        since = servers.log_size("node1")
        servers.configure("node1", http_ssl_cert_file=certificate / "server.crt", http_ssl_key_file=key / "server.key", **more)
        return since

    use(first, first)
    await_status(node, "/primary", 200, tls=trusts[first])
    assert refused(node) and refused(node, tls=trusts[second])

    servers.await_log("node1", "keeps its previous TLS settings", use(second, first))
    (second / "server.key").chmod(0o644)
    servers.await_log("node1", "has group or world access", use(second, second))
    (second / "server.key").chmod(0o600)
    with trusts[first].wrap_socket(connect(node), server_hostname="localhost") as older:
        use(second, second)
        await_status(node, "/primary", 200, tls=trusts[second])
        older.sendall(b"GET /primary HTTP/1.0\r\n\r\n")
        assert older.recv(100).startswith(b"HTTP/1.1 200 ")

    use(second, second, http_ssl_ca_file=first / "ca.crt")
    wait_for(lambda: refused(node, tls=trusts[second]), "a client needs a certificate")
    for issuer, admitted in ((first, True), (second, False)):
        client = ssl.create_default_context(cafile=second / "ca.crt")
        client.load_cert_chain(issuer / "alice.crt", issuer / "alice.key")
        assert refused(node, tls=client) != admitted

    since = use(first, second)
    servers.restart("node1")
    servers.await_log("node1", "The HTTP port stays closed", since)
    assert not answers(node.host, node.http_port)
    servers.configure("node1", http_ssl_cert_file="", http_ssl_key_file="", http_ssl_ca_file="")
    await_status(node, "/primary", 200)


def a_server_that_is_starting_or_stopping_says_so(test, servers):
    node = servers.nodes["node2"]
    with contextlib.closing(servers.connect("node2")):
        servers._run(bindir() / "pg_ctl", "stop", "-W", "-m", "smart", "-D", node.data)
        assert await_status(node, "/replica", 503).json()["state"] == "stopping"
    wait_for(lambda: not (node.data / "postmaster.pid").exists(), "the standby has stopped")
    servers._run(bindir() / "pg_ctl", "start", "-w", "-D", node.data, "-l", node.log, "-o", "-c hot_standby=off")
    assert await_status(node, "/health", 503).json()["state"] == "starting"
    assert request(node, "/liveness").status == 200
    servers.restart("node2")


def a_taken_port_is_reported_and_tried_again(test, servers):
    node = servers.nodes["node2"]
    servers.configure("node2", http_listen_address="127.0.0.1, 127.0.0.2")
    servers.stop("node2")
    with socket.create_server(("127.0.0.1", node.http_port)):
        servers.start("node2")
        servers.await_log("node2", f'could not listen for HTTP on "127.0.0.1" port {node.http_port}')
        await_status(node._replace(host="127.0.0.2"), "/replica", 200)
    await_status(node, "/replica", 200)


def without_a_port_there_is_no_worker(test, servers):
    servers.configure("node2", http_port=0)
    servers.restart("node2")
    assert not servers.server_processes("node2", "pgquorum gateway") and servers.server_processes("node1", "pgquorum gateway")


def a_sandbox_skips_a_taken_port(test, _):
    port = free_ports(4)
    with socket.create_server(("127.0.0.1", port + 2)):
        node = test.cluster(nodes=1, port=port).nodes["node1"]
    assert node.http_port == port + 3 and request(node, "/primary").status == 200
    shared = pgquorum("sandbox", "up", "--dir", test.directory(), "--port", free_ports(6), "--set",
                      f"pgquorum.http_port={port + 2}", check=False)
    assert shared.returncode == 2 and "cannot share" in shared.stderr, shared


main(a_standalone_server_has_a_role, a_frozen_postmaster_fails_the_checks, only_this_machine_connects_by_default,
     clients_of_every_age_are_served, bad_requests_are_refused, stalled_clients_lock_nobody_out, tls_follows_reloads,
     a_server_that_is_starting_or_stopping_says_so, a_taken_port_is_reported_and_tried_again, without_a_port_there_is_no_worker,
     a_sandbox_skips_a_taken_port, shared=lambda test: test.cluster(Standalone, nodes=2))
