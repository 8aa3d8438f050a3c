#!/usr/bin/python3
"""Nodes as the user guide sets them up: the superuser logs in by the socket only, names are resolved, ports may be taken."""
import json
import socket

from pgquorum_tap import main, wait_for
from pgquorum_tap.cluster import bindir, pgquorum, run
from pgquorum_tap.machine import ACCOUNT, Machine, as_account
from pgquorum_tap.ports import free_ports


def three_machines(test):
    nodes = [Machine(test, f"node{i}") for i in (1, 2, 3)]
    nodes[0].init("--set", "shared_buffers=16MB")
    nodes[0].start()
    for count, node in enumerate(nodes[1:], 2):
        node.join(nodes[0])
        node.start(count)
    return nodes


def stop(node):
    pgquorum("node", "stop", "--data", node.data)


def a_standby(nodes):
    """And another node."""
    standby = next(node for node in reversed(nodes) if node.sql("SELECT pg_is_in_recovery()") == "t")
    return standby, next(node for node in nodes if node is not standby)


def await_ports(node, result, *words):
    def found():
        report = pgquorum("doctor", "--json", "--data", node.data, check=False, timeout=90).stdout
        checks = json.loads(report)["checks"] if report else []
        return any((c["check"], c["result"]) == ("ports", result) and all(w in c["message"] for w in words) for c in checks)
    wait_for(found, f"the doctor's check of the ports: {result} {words}")


def a_name_that_is_loopback_is_named(test, nodes):
    remote = test.network(1).addresses[0]
    new = Machine(test, "node4")
    hosts = new.home / "hosts"
    hosts.write_text("127.0.0.1 localhost\n127.0.1.1 db4\n")

    def on_db4(*words):
        return run("unshare", "--mount", "sh", "-c", 'mount --bind "$0" /etc/hosts && exec "$@"', hosts, bindir() / "pgquorum",
                   *words, "--node-id", new.name, "--data", new.data, "--listen", f"127.0.0.1:{new.port}",
                   "--raft", f"db4:{new.port + 1}", check=False)
    named = 'the host of --raft, "db4", is a loopback address'
    done = on_db4("cluster", "join", "--token", nodes[0].token(), "--cluster-address", f"{remote}:5433")
    assert done.returncode == 1 and named in done.stderr and "/etc/hosts" in done.stderr and not new.data.exists(), done.stderr
    done = on_db4("-q", "node", "init", "--cluster", "prod", "--dry-run")
    assert done.returncode == 0 and named in done.stderr, done.stderr
    hosts.write_text(f"127.0.0.1 localhost\n{remote} db4\n")
    assert "loopback" not in on_db4("-q", "node", "init", "--cluster", "prod", "--dry-run").stderr


def a_taken_port_shows_in_the_doctor_and_as_an_alert(_, nodes):
    node, other = a_standby(nodes)
    port = free_ports(2)
    other.sql("SELECT system.create_alert('ports', 'node.port_taken', resolve_after => '0')")
    node.sql(f"ALTER SYSTEM SET pgquorum.http_port = {port}", f"ALTER SYSTEM SET pgquorum.router_port = {port + 1}")
    stop(node)
    with socket.create_server(("127.0.0.1", port)), socket.create_server(("127.0.0.1", port + 1)):
        with socket.create_server(("127.0.0.1", node.port + 1)):
            assert "another program has the Raft address" in pgquorum("node", "start", "--data", node.data).stderr
            await_ports(node, "failure", f"{node.name}: another program has the Raft address")
        await_ports(other, "failure", node.name, f"{port} (pgquorum.http_port)", f"{port + 1} (pgquorum.router_port)")
        other.await_value("SELECT subject FROM system.alerts WHERE state = 'firing' AND value ~ 'http_port'", node.name)
    await_ports(other, "ok")
    other.await_value("SELECT count(*) FROM system.alerts", 0)


def rac_init_needs_no_login_over_the_network(_, nodes):
    first = nodes[0]
    assert not any(node.admits(ACCOUNT) for node in nodes)
    storage = first.home / "it's shared"
    as_account("mkdir", "-m", "700", storage)
    for node in nodes:
        node.await_healthy(3)
    for arguments, error in (("'node2', 'relative'", "absolute path"), ("'node2', E'/a\\nport = 1'", "one line")):
        try:
            first.sql(f"SELECT pgquorum_internal.set_fusion_storage({arguments})")
        except AssertionError as failure:
            assert error in str(failure), failure
        else:
            raise AssertionError(f"not refused: {arguments}")
    assert first.sql("SELECT has_function_privilege('pgquorum_admin', 'pgquorum_internal.set_fusion_storage(text, text)', "
                     "'EXECUTE')") == "f"
    pgquorum("rac", "init", "--storage", storage, "--data", first.data)
    for node in nodes:
        assert node.sql("SELECT directory, state FROM system.fusion_storage") == f"{storage}|open"
    shown = pgquorum("rac", "status", "--json", "--data", first.data)
    assert [row["node_name"] for row in json.loads(shown.stdout)["nodes"]] == [first.name], shown.stdout
    assert "the figures of node2 are left out" in shown.stderr, shown.stderr

    node, other = a_standby(nodes)
    with socket.create_server(("127.0.0.1", free_ports(1))) as holder:
        node.sql(f"ALTER SYSTEM SET pgquorum.fusion_port = {holder.getsockname()[1]}")
        stop(node)
        pgquorum("node", "start", "--data", node.data)
        await_ports(other, "failure", node.name, "pgquorum.fusion_port")


main(a_name_that_is_loopback_is_named, a_taken_port_shows_in_the_doctor_and_as_an_alert, rac_init_needs_no_login_over_the_network,
     shared=three_machines)
