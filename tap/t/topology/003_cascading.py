#!/usr/bin/python3
"""A standby that streams from another standby, through the loss of its source and a failover."""
import signal

from pgquorum_tap import main, wait_for
from pgquorum_tap.cluster import NOT_YET
from pgquorum_tap.topology import await_row, await_topology, refused, set_role, set_tag

SOURCE, OTHER, LEAF = "node2", "node3", "node4"


def a_leaf_behind_a_standby(test):
    cluster = test.cluster(nodes=4, settings={"hot_standby_feedback": "on", "wal_receiver_status_interval": "1s"})
    cluster.await_healthy()
    assert cluster.await_primary() == "node1"
    cluster.sql("CREATE TABLE t (id int)")
    wait_for(lambda: slot_of_leaf(cluster, "node1", "xmin IS NOT NULL"), "the leaf's feedback holds back vacuum")
    set_tag(cluster, LEAF, "replicatefrom", SOURCE)
    await_topology(cluster, "upstream", {LEAF: SOURCE})
    return cluster


def slot_of_leaf(cluster, node, expression):
    return cluster.value(f"SELECT {expression} FROM pg_replication_slots WHERE slot_name = 'pgquorum_{LEAF}'", node=node)


def write_through(cluster, number):
    cluster.sql("INSERT INTO t VALUES (%s)", (number,))
    await_row(cluster, LEAF, "t", number)


def it_streams_from_its_source_and_does_not_count(test, cluster):
    write_through(cluster, 1)
    assert cluster.sql("SELECT application_name FROM pg_stat_replication", node=SOURCE) == [(f"{LEAF}.t0",)]
    wait_for(lambda: LEAF not in cluster.value("SHOW synchronous_standby_names"), "commits do not wait for it")
    await_topology(cluster, "commit_quorum", {LEAF: "reserve"})
    cluster.await_healthy()
    assert "cycle" in refused(cluster, "22023", "SELECT system.set_node_tag(%s, 'replicatefrom', %s)", (SOURCE, LEAF))

    # On the primary its slot keeps the WAL for a fallback, and no more.
    lsn = cluster.value("SELECT pg_current_wal_lsn()")
    wait_for(lambda: slot_of_leaf(cluster, "node1", f"NOT active AND xmin IS NULL AND restart_lsn >= '{lsn}'"),
             "the primary's slot follows the leaf")


def it_falls_back_to_the_primary_and_returns(test, cluster):
    cluster.kill(SOURCE)
    write_through(cluster, 2)
    await_topology(cluster, "upstream", {LEAF: "node1"})
    cluster.start(SOURCE)
    await_topology(cluster, "upstream", {LEAF: SOURCE})


def it_follows_a_failover_through_its_source(test, cluster):
    for node in (SOURCE, LEAF):
        set_tag(cluster, node, "nofailover", "true")
    cluster.kill("node1")
    assert cluster.await_primary(other_than="node1") == OTHER
    await_topology(cluster, "upstream", {SOURCE: OTHER, LEAF: SOURCE})
    write_through(cluster, 3)
    cluster.start("node1")
    cluster.await_healthy()


def it_leaves_a_source_that_hangs(test, cluster):
    cluster.freeze_walsenders(SOURCE)
    write_through(cluster, 4)
    cluster.signal_processes(SOURCE, "walsender", signal.SIGCONT)


def its_source_becomes_the_primary(test, cluster):
    set_role(cluster, LEAF, "observer")
    set_tag(cluster, SOURCE, "nofailover", None)
    await_topology(cluster, "upstream", {LEAF: SOURCE})
    cluster.sql("SELECT system.failover(%s)", (SOURCE,))
    assert cluster.await_primary(other_than=OTHER) == SOURCE
    write_through(cluster, 5)
    wait_for(lambda: not cluster.value("SELECT count(*) FROM pg_stat_replication WHERE application_name LIKE '%.t0'"),
             "it streams as any standby does", 60, NOT_YET)
    cluster.await_healthy()


main(it_streams_from_its_source_and_does_not_count, it_falls_back_to_the_primary_and_returns,
     it_follows_a_failover_through_its_source, it_leaves_a_source_that_hangs, its_source_becomes_the_primary,
     shared=a_leaf_behind_a_standby)
