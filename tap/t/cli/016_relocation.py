#!/usr/bin/python3
"""docs/runbooks/move-a-cluster.md: a cluster that was stopped cleanly serves from copies, also at other addresses."""
from pgquorum_tap import main
from pgquorum_tap.cluster import pgquorum, run
from pgquorum_tap.machine import Machine, snapshot
from pgquorum_tap.ports import free_ports

CONFIRMED = "--confirm-originals-gone"


def three_nodes(test):
    nodes = [Machine(test, f"node{i}") for i in (1, 2, 3)]
    nodes[0].init("--set", "shared_buffers=16MB")
    nodes[0].start()
    for count, node in enumerate(nodes[1:], 2):
        node.join(nodes[0])
        node.start(healthy=count)
    nodes[0].sql("CREATE TABLE orders AS SELECT 1 AS id")
    return nodes


def onto_new_disks(node):
    for directory in (node.data, node.state):
        original = directory.rename(f"{directory}.original")
        run("cp", "-a", original, directory)
        run("rm", "-rf", original)


def stop_all(nodes):
    for node in sorted(nodes, key=lambda node: node.sql("SELECT pg_is_in_recovery()"), reverse=True):
        pgquorum("node", "stop", "--data", node.data)


def relocate(node, *words, check=True):
    return pgquorum("node", "relocate", "--data", node.data, *words, check=check)


def start_and_write(nodes):
    for node in nodes:
        pgquorum("node", "start", "--data", node.data)
    for node in nodes:
        node.await_healthy(3)
    primary = next(node for node in nodes if node.sql("SELECT pg_is_in_recovery()") == "f")
    rows = primary.sql("INSERT INTO orders VALUES (1)", "SELECT count(*) FROM orders")
    for node in nodes:
        node.await_value("SELECT count(*) FROM orders", rows)
    return int(rows)


def new_disks_and_then_new_addresses(test):
    nodes = three_nodes(test)
    stop_all(nodes)
    for node in nodes:
        onto_new_disks(node)
    assert "node relocate" in pgquorum("node", "start", "--data", nodes[2].data).stderr
    pgquorum("node", "stop", "--data", nodes[2].data)
    for node in nodes:
        relocate(node, CONFIRMED)
    assert start_and_write(nodes) == 2

    stop_all(nodes)
    for node in nodes:
        node.port = free_ports(2)
    members = [f"--member={node.name}=127.0.0.1:{node.port},127.0.0.1:{node.port + 1}" for node in nodes]
    for node in nodes:
        relocate(node, CONFIRMED, *members)
    assert start_and_write(nodes) == 3
    nodes[0].await_value("SELECT string_agg(port::text, ' ' ORDER BY node_id) FROM system.cluster_members",
                         " ".join(str(node.port) for node in nodes))


def what_could_make_two_clusters_or_lose_commits_is_refused(test):
    nodes = three_nodes(test)
    node = nodes[2]
    pgquorum("node", "stop", "--data", node.data)
    onto_new_disks(node)
    before = snapshot(node.state)
    for words, says in (((), CONFIRMED), ((CONFIRMED,), "something answers at"),
                        ((CONFIRMED, "--member", "node9=a:1,a:2"), "no member"),
                        ((CONFIRMED, "--member", "node1=a:1"), "NAME=LISTEN,RAFT"),
                        ((CONFIRMED, "--member", "node1=a:1,a:1"), "two servers")):
        refused = relocate(node, *words, check=False)
        assert refused.returncode != 0 and says in refused.stderr, refused
    assert snapshot(node.state) == before

    for other in nodes[:2]:
        pgquorum("node", "stop", "--data", other.data, "--mode", "immediate")
    onto_new_disks(nodes[0])
    assert "not stopped cleanly" in relocate(nodes[0], CONFIRMED, check=False).stderr
    pgquorum("cluster", "force-quorum", "--data", nodes[0].data, "--nodes", "node1", "--confirm-data-loss")
    nodes[0].start()
    assert nodes[0].sql("TABLE orders") == "1"


main(new_disks_and_then_new_addresses, what_could_make_two_clusters_or_lose_commits_is_refused)
