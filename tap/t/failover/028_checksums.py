#!/usr/bin/python3
"""Data checksums are turned on node by node, as the doctor advises, and the primary crashes halfway."""
from pgquorum_tap import main
from pgquorum_tap.cluster import bindir, pgquorum
from pgquorum_tap.machine import as_account

ORDERS = "SELECT count(*) FROM orders"


def change_checksums(cluster, node, option):
    as_account(bindir() / "pg_checksums", option, "--no-sync", cluster.nodes[node].data)


def enable_on_standby(cluster, node):
    cluster.stop(node)
    change_checksums(cluster, node, "--enable")
    cluster.start(node)
    cluster.await_healthy()


def advice(cluster):
    return pgquorum("doctor", "--url", cluster.url(user=cluster.account), check=False).stdout


def a_rewind_from_a_node_with_checksums_leaves_them_off(test):
    cluster = test.cluster()
    for node in (*cluster.standbys(), cluster.await_primary()):
        cluster.stop(node)
    for node in cluster.nodes:
        change_checksums(cluster, node, "--disable")
        cluster.start(node)
    cluster.await_healthy()
    old = cluster.await_primary()
    cluster.sql("CREATE TABLE orders AS SELECT generate_series(1, 10000) id")
    # After the checkpoint, no WAL record names these pages, so a rewind copies none of them.
    for statement in ("VACUUM FREEZE", "CHECKPOINT"):
        cluster.sql(statement, user=cluster.account)
    assert "pg_checksums --enable" in advice(cluster)
    for node in cluster.standbys():
        enable_on_standby(cluster, node)

    cluster.write_without_standbys(old, "CREATE TABLE unconfirmed ()")
    cluster.kill(old)
    cluster.await_primary(other_than=old)
    cluster.start(old)
    cluster.await_healthy()
    assert cluster.value("SELECT last_repair FROM system.node_status", node=old) == "rewound"
    assert (cluster.value(ORDERS, node=old), cluster.value("SHOW data_checksums", node=old)) == (10000, "off")

    enable_on_standby(cluster, old)
    assert "pg_checksums --enable" not in advice(cluster)
    for node in cluster.nodes:
        assert cluster.value(ORDERS, node=node) == 10000
    cluster.stop(old)
    change_checksums(cluster, old, "--check")


main(a_rewind_from_a_node_with_checksums_leaves_them_off)
