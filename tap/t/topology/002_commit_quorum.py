#!/usr/bin/python3
"""Which standbys commits wait for: roles, nosync and the preferred standbys."""
import signal
import time

from pgquorum_tap import main, wait_for
from pgquorum_tap.cluster import NOT_YET
from pgquorum_tap.load import Checker, WriteLoad
from pgquorum_tap.topology import await_topology, refused, set_role, set_tag

SET_TAG = "SELECT system.set_node_tag(%s, %s, %s)"


def three_nodes(test):
    cluster = test.cluster()
    cluster.await_healthy()
    cluster.sql("CREATE TABLE t (id int)")
    return cluster


def await_synchronous(cluster, nodes):
    """By PostgreSQL's own account."""
    wait_for(lambda: {name.split(".")[0] for (name,) in cluster.sql(
        "SELECT application_name FROM pg_stat_replication WHERE sync_state = 'quorum'")} == set(nodes),
        f"commits wait for {nodes}", 60, NOT_YET)


def tags_are_checked(test, cluster):
    a, b = cluster.standbys()
    for sqlstate, node, tag, value in (
            ("22023", "nobody", "zone", "a"), ("22023", a, None, "a"), ("22023", a, "two words", "a"),
            ("22023", a, "no_failover", "true"), ("22023", a, "nofailover", "maybe"), ("22023", a, "zone", "a\nb"),
            ("22023", a, "zone", "z" * 256), ("22023", a, "replicatefrom", a), ("22023", a, "replicatefrom", "nobody"),
            ("22023", a, "apply_delay", "60"), ("55000", a, "apply_delay", "1h"), ("0A000", a, "nostream", "true")):
        refused(cluster, sqlstate, SET_TAG, (node, tag, value))
    assert cluster.sql("SELECT * FROM system.node_tags") == []
    set_tag(cluster, a, "NoLoadBalance", "on")
    cluster.sql(SET_TAG, (a, "zone", "it's \"b\""), node=b)
    assert cluster.sql("SELECT * FROM system.node_tags", node=b) == [(a, "noloadbalance", "true"),
                                                                     (a, "zone", "it's \"b\"")]
    set_tag(cluster, a, "noloadbalance", None)
    set_tag(cluster, a, "zone", None)
    assert cluster.sql("SELECT * FROM system.node_tags") == []


def commits_wait_for_the_preferred_standby_while_it_works(test, cluster):
    preferred, other = cluster.standbys()
    cluster.sql(f"ALTER SYSTEM SET synchronous_standby_names = '{preferred}'")
    await_synchronous(cluster, [preferred])
    await_topology(cluster, "commit_quorum", {preferred: "synchronous", other: "potential"})

    cluster.signal_processes(preferred, "walreceiver", signal.SIGSTOP)
    cluster.sql("INSERT INTO t VALUES (1)")
    assert other in cluster.value("SHOW synchronous_standby_names")
    cluster.signal_processes(preferred, "walreceiver", signal.SIGCONT)
    await_synchronous(cluster, [preferred])

    cluster.sql("ALTER SYSTEM RESET synchronous_standby_names")
    await_synchronous(cluster, [preferred, other])


def a_node_with_nosync_is_the_last_resort(test, cluster):
    reserve, regular = cluster.standbys()
    set_tag(cluster, reserve, "nosync", "true")
    await_topology(cluster, "commit_quorum", {reserve: "reserve", regular: "synchronous"})
    await_synchronous(cluster, [regular])
    refused(cluster, "55000", SET_TAG, (regular, "nosync", "true"))

    cluster.kill(regular)
    cluster.sql("INSERT INTO t VALUES (2)")
    await_synchronous(cluster, [reserve])
    assert "no majority" in refused(cluster, "55000", "SELECT system.set_node_role(%s, 'observer')", (reserve,))
    cluster.start(regular)
    await_topology(cluster, "commit_quorum", {reserve: "reserve", regular: "synchronous"})
    set_tag(cluster, reserve, "nosync", None)
    await_synchronous(cluster, [reserve, regular])


def a_follower_becomes_an_observer_and_back_under_load(test, cluster):
    primary = cluster.await_primary()
    node, other = cluster.standbys()
    key = cluster.nodes[node].state / "pki" / "ca.key"
    original = key.read_text()
    postmaster = cluster.postmaster(node)

    def votes():
        return cluster.sql("SELECT raft_voter, data_voter FROM system.cluster_members WHERE node_id = %s", (node,))[0]
    assert "It is the primary" in refused(cluster, "55000", "SELECT system.set_node_role(%s, 'observer')", (primary,))
    assert cluster.value("SELECT system.set_node_role(%s, 'observer', dry_run => true)", (node,)) == \
        f"node {node} would have the role observer; voters: 2, failures that the cluster survives: 0"
    assert votes() == (True, True)

    with WriteLoad(cluster) as load:
        load.await_acknowledged(20)
        assert set_role(cluster, node, "observer") == f"node {node} has the role observer"
        await_synchronous(cluster, [other])
        wait_for(lambda: votes() == (False, False) and not key.exists(), "it has no vote and no key")
        load.await_acknowledged(20, since=time.monotonic())

        set_role(cluster, node, "follower")
        wait_for(lambda: votes() == (True, True) and key.exists(), "it has its vote and the key")
        assert key.read_text() == original and key.stat().st_mode & 0o077 == 0
        assert cluster.postmaster(node) == postmaster

        # The new follower is the only one that may take over.
        set_tag(cluster, other, "nofailover", "true")
        cluster.kill(primary)
        assert cluster.await_primary(other_than=primary) == node
        load.await_acknowledged(20, since=time.monotonic())
    cluster.start(primary)
    cluster.await_healthy()
    Checker(cluster, load).check()
    assert all("PRIVATE KEY" not in cluster.log_since(each) for each in cluster.members())


main(tags_are_checked, commits_wait_for_the_preferred_standby_while_it_works, a_node_with_nosync_is_the_last_resort,
     a_follower_becomes_an_observer_and_back_under_load, shared=three_nodes)
