#!/usr/bin/python3
"""pgquorum node set-address: the cluster learns where a node has moved, and the node can serve there."""
import psycopg2
from pgquorum_tap import main, wait_for
from pgquorum_tap.cluster import NOT_YET, pgquorum
from pgquorum_tap.ports import free_ports


def set_address(cluster, node, *words):
    return pgquorum("node", "set-address", "--data", cluster.nodes[node].data, *words, check=False)


def a_moved_node_rejoins_and_takes_over(test):
    """Of two nodes, so that there is no Raft leader until the other one dials the new address."""
    cluster = test.cluster(fresh=True, nodes=2)
    primary, moved = cluster.await_primary(), cluster.standbys()[0]
    host, port = "127.0.0.2", free_ports(2)
    assert "is running" in set_address(cluster, moved, "--raft", f"{host}:{port}").stderr
    cluster.stop(moved)
    taken = f"{cluster.nodes[primary].host}:{cluster.nodes[primary].port}"
    for words in ((), ("--listen", "nonsense"), ("--raft", "0.0.0.0:1"), ("--listen", taken)):
        assert set_address(cluster, moved, *words).returncode == 2, words
    done = set_address(cluster, moved, "--listen", f"{host}:{port}", "--raft", f"{host}:{port + 1}")
    assert done.returncode == 0, done
    cluster.nodes[moved] = cluster.nodes[moved]._replace(host=host, port=port)
    pgquorum("node", "start", "--data", cluster.nodes[moved].data)
    test.on_end(pgquorum, "node", "stop", "--data", cluster.nodes[moved].data, "--mode", "immediate")
    cluster.await_healthy()
    psycopg2.connect(cluster.node_url(moved), sslmode="verify-full",
                     sslrootcert=str(cluster.nodes[primary].state / "pki" / "ca.crt")).close()
    entry = "SELECT host, port, raft_host, raft_port FROM system.cluster_members WHERE node_id = %s"
    wait_for(lambda: cluster.sql(entry, (moved,)) == [(host, port, host, port + 1)], "the entry is updated", 30, NOT_YET)
    wait_for(lambda: cluster.value("SELECT promotable FROM system.promotability WHERE node_id = %s", (moved,)),
             "it is promotable", 30, NOT_YET)
    cluster.sql("SELECT system.failover(%s)", (moved,), moved)
    cluster.await_healthy()
    assert cluster.await_primary() == moved
    cluster.sql("CREATE TABLE t ()")


main(a_moved_node_rejoins_and_takes_over)
