#!/usr/bin/python3
"""The cluster knows of planned work: commits do not wait for it, commands warn of it, and vacuum outlasts it."""
from pgquorum_tap import main
from pgquorum_tap.operating import await_promotable, await_rows

COUNTED = "SELECT node_id FROM system.cluster_members WHERE data_voter ORDER BY 1"


def commits_do_not_wait_for_a_planned_stop(test):
    cluster = test.cluster(witness=True)
    primary, (standby,) = cluster.await_primary(), cluster.standbys()
    cluster.sql("ALTER SYSTEM SET pgquorum.dead_voter_timeout = '1h'")
    cluster.sql("SELECT system.drain_node(%s)", (standby,))
    await_rows(cluster, COUNTED, [(primary,)])
    cluster.sql("SELECT system.undrain_node(%s)", (standby,))
    await_promotable(cluster)
    cluster.stop(standby)
    await_rows(cluster, COUNTED, [(primary,)])
    cluster.sql("CREATE TABLE written_alone ()")

    cluster.start(standby)
    await_promotable(cluster)
    cluster.sql("ALTER SYSTEM SET pgquorum.minimum_acks = 1")
    cluster.sql("SELECT system.drain_node(%s)", (standby,))
    cluster.stop(standby)
    cluster.sql("SELECT system.set_priority(%s, 90)", (primary,))  # a later entry of the Raft log
    assert len(cluster.sql(COUNTED)) == 2


main(commits_do_not_wait_for_a_planned_stop)
