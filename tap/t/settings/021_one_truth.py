#!/usr/bin/python3
"""The configuration files say what is in force, and the commands that change them say what came of it."""
from pgquorum_tap import main
from pgquorum_tap.by_hand import ByHand
from pgquorum_tap.operating import await_promotable, await_rows


def three_nodes(test):
    cluster = test.cluster(kind=ByHand, fresh=True, settings={"shared_buffers": "16MB"})
    for node in ("node2", "node3"):
        cluster.join(node)
    await_promotable(cluster)
    return cluster


def a_template_replaces_the_configuration(test):
    cluster = three_nodes(test)
    for node in cluster.nodes.values():
        (node.data / "postgresql.conf").write_bytes(
            f"# Gr\xfc\xdfe\nshared_preload_libraries = 'pgquorum'\nunix_socket_directories = '{node.data.parent}'\n"
            "shared_buffers = 16MB\nwork_mem = 7MB\n".encode("latin-1"))
        cluster.sql("SELECT pg_reload_conf()", node=node.id)
        await_rows(cluster, "SHOW work_mem", [("7MB",)], node.id)
        assert cluster.sql("SHOW config_file", node=node.id, user=cluster.account) == [(str(node.data / "postgresql.conf"),)]
    cluster.sql("CREATE TABLE orders AS SELECT 1 AS id")
    assert cluster.value("SHOW synchronous_standby_names").startswith("ANY 1")
    cluster.kill("node1")
    cluster.await_primary(other_than="node1")
    cluster.sql("INSERT INTO orders VALUES (2)")
    cluster.start("node1")
    await_promotable(cluster)
    assert (cluster.nodes["node1"].data / "postmaster.pid").read_text().splitlines()[3] == str(cluster.nodes["node1"].port)
    cluster.sql("SELECT system.failover('node1')", node="node1")
    await_promotable(cluster)
    assert cluster.value("SELECT sum(id) FROM orders", node="node1") == 3
    assert not cluster.sql("SELECT node_id, name FROM system.cluster_parameters WHERE pending_restart AND node_id = 'node1'")


main(a_template_replaces_the_configuration)
