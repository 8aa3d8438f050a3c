#!/usr/bin/python3
"""A pair whose clusters have a witness or a cascade, or lose their majority."""
from pgquorum_tap import main, wait_for
from pgquorum_tap.cluster import NOT_YET, pgquorum
from pgquorum_tap.operating import await_rows
from pgquorum_tap.pair import Pair, kill_all, paired


def a_standby_cluster_has_a_witness_and_a_cascade(test):
    west = test.cluster(nodes=1)
    east = test.cluster(witness=True, standby_of=west)
    pair = Pair(west, east).await_roles("sandbox")
    wait_for(lambda: pgquorum("doctor", "--url", east.node_url("node1"), check=False).returncode == 0, "the doctor is content")
    pair.switch_over("standby")
    pair.switch_over("sandbox")
    east.sql("SELECT system.set_node_tag('node2', 'replicatefrom', 'node1')", node="node1")
    await_rows(west, "SELECT count(*) FROM pg_stat_replication", [(1,)])
    west.sql("CREATE TABLE t AS SELECT 1")
    pair.await_caught_up()
    pair.switch_over("standby")
    assert east.sql("TABLE t", node="node2") == [(1,)]


def the_pair_outlives_a_forced_quorum_on_each_side(test):
    pair, west, east = paired(test, (2, 2))
    west.sql("CREATE TABLE t ()")
    pair.await_caught_up()
    for rows, side in enumerate((east, west), 1):
        kill_all(side)
        pgquorum("cluster", "force-quorum", "--data", side.nodes["node2"].data, "--nodes", "node2", "--confirm-data-loss")
        side.start("node2")
        wait_for(lambda: west.value("INSERT INTO t DEFAULT VALUES RETURNING true"), "the primary writes", errors=NOT_YET)
        await_rows(east, f"SELECT count(*) >= {rows}, pg_is_in_recovery() FROM t", [(True, True)], "node2")


main(a_standby_cluster_has_a_witness_and_a_cascade, the_pair_outlives_a_forced_quorum_on_each_side)
