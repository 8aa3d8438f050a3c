#!/usr/bin/python3
"""Which instances master pages, and the modes in which pages are held and sent."""
import concurrent.futures
import json
import socket
import ssl
import tempfile

from pgquorum_tap import main, wait_for
from pgquorum_tap.cluster import pgquorum, run
from pgquorum_tap.instances import Instances
from pgquorum_tap.operating import await_rows

PAGES = 40


def with_a_table(test):
    cluster = test.cluster(Instances)
    cluster.sql(f"CREATE TABLE t USING fusion WITH (fillfactor = 10) AS SELECT 0 n, repeat('x', 900) "
                f"FROM generate_series(1, {PAGES})")
    return cluster


def restart_with(cluster, node, setting):
    cluster.sql(f"ALTER SYSTEM SET {setting}", node=node)
    cluster.stop(node)
    cluster.start(node)
    cluster.await_instances()


def modes(cluster, node):
    return dict(cluster.sql("TABLE system.fusion_block_modes", node=node))


def transfers_are_counted_by_kind(_, cluster):
    def sent(kind):
        return sum(cluster.value(f"SELECT {kind}_transfers FROM system.fusion_service", node=node) for node in cluster.nodes)

    def expect(kind, statement, node, mode):
        before = sent(kind)
        cluster.sql(statement, node=node)
        wait_for(lambda: sent(kind) >= before + PAGES // 2, f"{kind} transfers are counted")
        assert modes(cluster, node)[mode] >= PAGES // 2
    expect("read_write", "TABLE t", "node2", "Shared")
    expect("read_read", "TABLE t", "node3", "Shared")
    cluster.sql("CREATE TABLE appended (n int) USING fusion")

    def append_everywhere():
        for node in cluster.nodes:
            cluster.sql("INSERT INTO appended VALUES (1); UPDATE appended SET n = n + 1", node=node)
        return sent("write_write") and sent("pi")
    wait_for(append_everywhere, "writers pass changed pages on")
    unheld = modes(cluster, "node3")["Null"]
    cluster.sql("UPDATE t SET n = n + 1", node="node2")
    assert modes(cluster, "node2")["Exclusive"] >= PAGES // 2
    wait_for(lambda: modes(cluster, "node3")["Null"] > unheld, "the reader gives its copies up")


def a_page_that_waits_to_leave_is_protected(_, cluster):
    cluster.sql("UPDATE t SET n = n + 1", node="node2")
    cluster.sql("ALTER SYSTEM SET max_block_transfers_per_sec = 20", node="node2")
    cluster.sql("SELECT pg_reload_conf()", node="node2")
    with concurrent.futures.ThreadPoolExecutor() as pool:
        scan = pool.submit(cluster.sql, "TABLE t", node="node3")
        wait_for(lambda: modes(cluster, "node2")["Protected"], "a page is protected")
        cluster.sql("ALTER SYSTEM RESET max_block_transfers_per_sec", node="node2")
        cluster.sql("SELECT pg_reload_conf()", node="node2")
        assert len(scan.result()) == PAGES


def an_instance_without_virtual_nodes_masters_nothing(_, cluster):
    total = cluster.value("SELECT sum(n) FROM t")
    restart_with(cluster, "node2", "virtual_nodes = 0")
    restart_with(cluster, "node3", "master_nodes = node1, node3")
    assert cluster.value("SELECT virtual_nodes FROM system.fusion_members WHERE node_name = 'node3'") == 256
    restart_with(cluster, "node3", "master_nodes = 'node1,node30'")
    assert cluster.sql("SELECT virtual_nodes FROM system.fusion_members ORDER BY node_name") == [(256,), (0,), (0,)]
    for node in ("node2", "node3"):
        cluster.sql("UPDATE t SET n = n + 1", node=node)
    for node in cluster.nodes:
        await_rows(cluster, "SELECT directory_entries > 0 FROM system.fusion_service", [(node == "node1",)], node)
    status = json.loads(pgquorum("rac", "status", "--json", "--url", cluster.url()).stdout)
    assert {(row["status"], row["cache_fusion"]) for row in status["nodes"]} == {("Active", "Enabled")}
    cluster.await_healthy()
    cluster.kill("node1")
    cluster.await_instances(["node2", "node3"])
    assert cluster.value("SELECT sum(n) FROM t") == total + 2 * PAGES
    cluster.assert_intact()


def the_interconnect_admits_only_members_by_tls(_, cluster):
    address = cluster.nodes["node1"].host, cluster.value("SELECT port FROM system.fusion_members WHERE node_name = 'node1'")
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE

    def outcome():
        """The protocol, if one was agreed, and what the instance then sends. A member would get heartbeats."""
        version = None
        try:
            with context.wrap_socket(socket.create_connection(address, timeout=30)) as link:
                version = link.version()
                return version, link.recv(1)
        except (ssl.SSLError, ConnectionError):
            return version, b""
    assert outcome() == ("TLSv1.3", b"")
    with tempfile.TemporaryDirectory() as work:
        run("openssl", "req", "-x509", "-newkey", "ed25519", "-nodes", "-subj", "/CN=node2", "-keyout", f"{work}/key",
            "-out", f"{work}/certificate")
        context.load_cert_chain(f"{work}/certificate", f"{work}/key")
    assert outcome() == ("TLSv1.3", b"")
    context.maximum_version = ssl.TLSVersion.TLSv1_2
    assert outcome() == (None, b"")


def the_documented_ports_can_be_chosen(test, _):
    cluster = test.cluster(Instances, network=test.network(), settings={"pgquorum.fusion_port": 7433})
    restart_with(cluster, "node2", "fusion_port = 5000")
    for node, port in (("node1", 7433), ("node2", 5000)):
        socket.create_connection((cluster.nodes[node].host, port)).close()
    cluster.sql("CREATE TABLE t USING fusion AS SELECT 1")
    assert cluster.sql("TABLE t", node="node2") == [(1,)]


main(transfers_are_counted_by_kind, a_page_that_waits_to_leave_is_protected, the_interconnect_admits_only_members_by_tls,
     an_instance_without_virtual_nodes_masters_nothing, the_documented_ports_can_be_chosen, shared=with_a_table)
