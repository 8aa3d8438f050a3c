#!/usr/bin/python3
"""A login through the router gets the verdict that the server gives directly."""
import hashlib
import itertools
import os
import pathlib
import re
import shutil
import signal
import socket
import ssl
import struct
import threading

import psycopg2

from pgquorum_tap import main, pki, protocol, wait_for
from pgquorum_tap.cluster import NOT_YET
from pgquorum_tap.machine import ACCOUNT, as_account
from pgquorum_tap.routing import Routed

ROUTER_USER = "pg_quorum_router".ljust(63, "_")
RULES = """hostssl all alice,mallory all cert
hostssl all both_ways all scram-sha-256 clientcert=verify-full
hostssl all tls_only all scram-sha-256
host all tls_only,both_ways all reject
host all +staff all trust
host all hashed,upgraded all md5
host all clear all password
host all remote 127.0.0.1/32 trust
host all remote all reject
host all by_radius all radius radiusservers=127.0.0.1 radiusports={radius} radiussecrets=shared
host all by_ident all ident
host all scram,expired,locked,nobody all scram-sha-256
"""
ROLES = """CREATE ROLE staff; CREATE USER member IN ROLE staff; CREATE USER alice; CREATE USER mallory; CREATE USER remote;
CREATE USER by_radius; CREATE USER by_ident; CREATE USER both_ways PASSWORD 'secret'; CREATE USER tls_only PASSWORD 'secret';
CREATE USER upgraded PASSWORD 'secret'; CREATE USER clear PASSWORD 'secret'; CREATE USER scram PASSWORD 'secret';
CREATE USER expired PASSWORD 'secret' VALID UNTIL '2001-01-01'; CREATE ROLE locked PASSWORD 'secret';
SET password_encryption = md5; CREATE USER hashed PASSWORD 'secret'"""


def serve_radius(listener):
    """Accepts the password "secret" (RFC 2865)."""
    while True:
        request, peer = listener.recvfrom(4096)
        key = hashlib.md5(b"shared" + request[4:20]).digest()
        hidden = bytes(a ^ b for a, b in zip(b"secret".ljust(16, b"\0"), key))
        header = bytes([2 if hidden in request else 3, request[1], 0, 20])
        listener.sendto(header + hashlib.md5(header + request[4:20] + b"shared").digest(), peer)


def with_rules(test):
    cluster = test.cluster(Routed)
    cluster.company = pki.company(test.directory())
    radius = socket.socket(type=socket.SOCK_DGRAM)
    radius.bind(("127.0.0.1", 0))
    threading.Thread(target=serve_radius, args=(radius,), daemon=True).start()
    cluster.sql(ROLES)
    cluster.sql("CREATE DATABASE private")
    cluster.sql("REVOKE CONNECT ON DATABASE private FROM PUBLIC")
    for name, node in cluster.nodes.items():
        hba = node.data / "pg_hba.conf"
        hba.write_text(RULES.format(radius=radius.getsockname()[1]) + hba.read_text())
        for setting, file in (("cert", "server.crt"), ("key", "server.key"), ("ca", "ca.crt"), ("crl", "ca.crl")):
            shutil.chown(shutil.copy(cluster.company / file, node.data / file), ACCOUNT)
            cluster.sql(f"ALTER SYSTEM SET ssl_{setting}_file = '{file}'", node=name)
        cluster.sql("SELECT pg_reload_conf()", node=name)
    for node in cluster.nodes.values():
        for port in (node.port, node.router_port):
            wait_for(lambda p=port: verdict(cluster, p, "alice", keys="alice", sslmode="verify-full") == "alice", "the reload")
    cluster.await_caught_up()
    return cluster


def verdict(cluster, port, user, keys=None, **options):
    """The session's user, or the server's message."""
    if keys:
        options |= {"sslcert": f"{cluster.company / keys}.crt", "sslkey": f"{cluster.company / keys}.key"}
    try:
        connection = psycopg2.connect(**{"host": "127.0.0.1", "port": port, "user": user, "dbname": "postgres",
                                         "sslrootcert": str(cluster.company / "ca.crt"), **options})
    except psycopg2.OperationalError as error:
        return re.sub(r"^.*? failed: ", "", str(error).splitlines()[0])
    with connection.cursor() as cursor:
        cursor.execute("SELECT session_user")
        name = cursor.fetchone()[0]
    connection.close()
    return name


def every_rule_gives_the_same_verdict(_, cluster):
    node = cluster.nodes["node2"]
    users = ("alice", "both_ways", "tls_only", "member", "hashed", "upgraded", "clear", "by_radius", "scram", "expired", "locked",
             "nobody")
    cases = [{"user": user, "password": password, "sslmode": mode}
             for user, password, mode in itertools.product(users, ("secret", "wrong"), ("disable", "verify-full"))]
    cases += [{"user": user, "keys": keys, "password": "secret", "sslmode": "verify-full"}
              for user, keys in (("alice", "alice"), ("mallory", "alice"), ("mallory", "mallory"), ("both_ways", "alice"))]
    cases += [{"user": "member", "dbname": name} for name in ("private", "missing", "template0")]
    cases += [{"user": "stranger"}, {"user": "member", "options": "-c work_mem=much"},
              {"user": "member", "options": "-c log_statement=all"},
              {"user": "scram", "password": "secret", "sslmode": "require", "channel_binding": "require"}]
    admitted = set()
    for case in cases:
        direct, routed = (verdict(cluster, port, **case) for port in (node.port, node.router_port))
        assert direct == routed, (case, direct, routed)
        admitted |= {routed} & {case["user"]}
    assert admitted == set(users) - {"both_ways", "expired", "locked", "nobody"}, admitted


def loopback_trust_admits_no_other_address(_, cluster):
    for source, answer in (("127.0.0.1", ("Z", b"I")), ("127.0.0.2", ("E", "28000"))):
        client = protocol.Client("127.0.0.1", cluster.nodes["node1"].router_port, source=source)
        assert client.ask(protocol.startup(user="remote", database="postgres"), until="ZE")[-1] == answer


def the_primary_decides_about_roles(_, cluster):
    standby = cluster.standbys()[0]
    port = cluster.nodes[standby].router_port
    cluster.sql("SELECT pg_wal_replay_pause()", node=standby)
    wait_for(lambda: cluster.value("SELECT pg_get_wal_replay_pause_state() = 'paused'", node=standby), "replay pauses")
    cluster.sql("ALTER USER scram PASSWORD 'new'; REVOKE staff FROM member")
    assert "password authentication failed" in verdict(cluster, port, "scram", password="secret")
    assert verdict(cluster, port, "scram", password="new") == "scram"
    assert "timeout expired" in verdict(cluster, port, "member", connect_timeout=2)
    cluster.sql("GRANT staff TO member; ALTER USER scram PASSWORD 'secret'")
    cluster.sql("SELECT pg_wal_replay_resume()", node=standby)
    assert verdict(cluster, port, "member") == "member"


def what_the_router_cannot_serve_is_refused(_, cluster):
    node = cluster.nodes["node1"]
    assert 'does not support authentication method "ident"' in verdict(cluster, node.router_port, "by_ident")
    assert "cannot log in through the router" in verdict(cluster, node.router_port, "pgquorum_replicator", keys="alice")
    for parameters, sqlstate in (({"replication": "database"}, "0A000"), ({"pgquorum.router_login": "00"}, "42501")):
        client = protocol.Client(node.host, node.router_port)
        assert client.ask(protocol.startup(user="member", **parameters), until="E") == [("E", sqlstate)]
    for value, answer in (("off", "FATAL:  superusers cannot log in through the router"), ("on", cluster.account)):
        cluster.sql(f"ALTER SYSTEM SET pgquorum.router_superusers = {value}")
        cluster.sql("SELECT pg_reload_conf()")
        wait_for(lambda a=answer: verdict(cluster, node.router_port, cluster.account) == a, answer)


def only_a_members_key_makes_a_router(test, cluster):
    primary = cluster.nodes[cluster.await_primary()]
    keys = test.directory()
    shutil.copytree(cluster.nodes[cluster.standbys()[0]].state / "pki", keys, dirs_exist_ok=True)

    def refusal(certificate, server_name):
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
        context.load_cert_chain(f"{certificate}.crt", f"{certificate}.key")
        with socket.create_connection((primary.host, primary.port)) as plain:
            plain.sendall(protocol.packet(struct.pack("!I", 80877103)))
            assert plain.recv(1) == b"S"
            with context.wrap_socket(plain, server_hostname=server_name) as connection:
                connection.sendall(protocol.startup(user=ROUTER_USER, database="postgres"))
                return connection.recv(4096)
    assert b"its request is not understood" in refusal(keys / "node", f"{primary.id}.member.pgquorum")
    assert b"needs the recorded key" in refusal(cluster.company / "alice", "localhost")
    pki.new_key(keys)
    assert b"is not recorded" in refusal(keys / "node", f"{primary.id}.member.pgquorum")
    sockets = cluster.value("SHOW unix_socket_directories").split(",")[0]
    if os.getuid() == 0:
        assert "another account" in verdict(cluster, primary.port, ROUTER_USER, host=sockets)


def bad_clients_meet_limits_and_delay_nobody(_, cluster):
    node = cluster.nodes["node3"]
    login = protocol.startup(user="member", database="postgres")
    for data, sqlstate in ((b"GET / HTTP/1.1\r\n\r\n", "08P01"), (protocol.startup(2 << 16), "0A000"),
                           (protocol.startup(a="b"), "28000"),
                           (protocol.packet(struct.pack("!I", 80877103)) + login, "08P01"), (login + b"?\0\0\0\4", "08P01"),
                           (login + b"Q\0\0\0\1", "08P01"), (login + b"P\x7f\0\0\0" + bytes(65531), "54000")):
        assert protocol.Client(node.host, node.router_port).ask(data, until="E")[-1] == ("E", sqlstate), data[:30]
    newer = protocol.Client(node.host, node.router_port).ask(protocol.startup(3 << 16 | 2, user="member", database="postgres"))
    assert newer[0] == ("v", struct.pack("!II", 3 << 16, 0)) and newer[-1] == ("Z", b"I")
    silent = [protocol.Client(node.host, node.router_port) for _ in range(200)]
    assert cluster.client("node3", user="member").value("SELECT 1") == "1"
    cluster.sql("ALTER SYSTEM SET authentication_timeout = 1", node="node3")
    cluster.sql("SELECT pg_reload_conf()", node="node3")
    assert all(client.read() == [("E", "57014"), ("", b"")] for client in silent)
    cluster.sql("ALTER SYSTEM RESET authentication_timeout", node="node3")
    cluster.sql("SELECT pg_reload_conf()", node="node3")
    cluster.configure(router_max_clients=1)
    first = wait_for(lambda: cluster.routed("node3"), "the other clients have left", errors=NOT_YET)
    assert "too many clients" in verdict(cluster, node.router_port, "member")
    first.close()
    cluster.configure(router_max_clients=None)


def another_program_replaces_the_router_between_transactions(_, cluster):
    old, client = cluster.router_pid("node2"), cluster.client("node2")
    words = pathlib.Path(f"/proc/{old}/cmdline").read_text().split("\0")[:-1]
    client.value("BEGIN")
    as_account(*words[:-1], words[-1] + "/")
    wait_for(lambda: not cluster.sql("TABLE system.router_clients", node="node2"), "the new one answers", errors=psycopg2.Error)
    cluster.await_routers()
    assert client.ask(protocol.query("COMMIT"))[-1] == ("Z", b"I") and client.read() == [("E", "57P01"), ("", b"")]
    wait_for(lambda: not os.path.exists(f"/proc/{old}"), "the old one ends")


def an_observer_serves_no_router(_, cluster):
    for role in ("observer", "follower"):
        cluster.sql("SELECT system.set_node_role('node3', %s)", (role,))
        wait_for(lambda r=role: verdict(cluster, cluster.nodes["node3"].router_port, "member")
                 == ("member" if r == "follower" else "Connection refused"), f"the router follows the role {role}")


def a_killed_router_comes_back_and_restarts_no_server(_, cluster):
    direct = cluster.client("node1", direct=True)
    os.kill(cluster.router_pid("node1"), signal.SIGKILL)
    cluster.await_log("node1", "router: restarted after signal 9")
    cluster.await_routers()
    assert direct.value("SELECT 1") == "1"
    router = cluster.router_pid("node3")
    cluster.stop("node3", "smart")
    wait_for(lambda: not os.path.exists(f"/proc/{router}/fd/0"), "the router ends with its server")


def direct_tls_needs_the_protocols_name(_, cluster):
    def first_answer(*names):
        context = ssl.create_default_context()
        context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
        context.set_alpn_protocols(names)
        place = cluster.nodes["node1"]
        try:
            with context.wrap_socket(socket.create_connection((place.host, place.router_port), 60)) as client:
                client.sendall(protocol.startup(user=cluster.account, database="postgres"))
                return client.recv(1)
        except (ConnectionError, ssl.SSLError):
            return b""

    assert [first_answer("h2", "postgresql"), first_answer("h2"), first_answer()] == [b"R", b"", b""]


main(every_rule_gives_the_same_verdict, loopback_trust_admits_no_other_address, the_primary_decides_about_roles,
     what_the_router_cannot_serve_is_refused, direct_tls_needs_the_protocols_name, only_a_members_key_makes_a_router,
     bad_clients_meet_limits_and_delay_nobody, another_program_replaces_the_router_between_transactions,
     an_observer_serves_no_router, a_killed_router_comes_back_and_restarts_no_server, shared=with_rules)
