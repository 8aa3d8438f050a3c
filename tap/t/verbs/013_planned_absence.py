#!/usr/bin/python3
"""The cluster knows of planned work: commits do not wait for it, commands warn of it, and vacuum outlasts it."""
from pgquorum_tap import main, wait_for
from pgquorum_tap.cluster import pgquorum
from pgquorum_tap.operating import await_promotable, await_rows

COUNTED = "SELECT node_id FROM system.cluster_members WHERE data_voter ORDER BY 1"
FIRING = "SELECT subject FROM system.alerts WHERE state = 'firing'"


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


def a_stop_that_ends_all_writes_says_so(test):
    cluster = test.cluster()
    node, dead = cluster.standbys()
    data = ("--data", cluster.nodes[node].data)
    wait_for(lambda: not pgquorum("node", "stop", "--dry-run", *data).stderr, "the node can be spared")
    assert not pgquorum("node", "drain", node, "--dry-run", *data).stderr
    cluster.kill(dead)
    warning = f"stopping {node} ends all writes"
    wait_for(lambda: warning in pgquorum("node", "stop", "--dry-run", *data).stderr, "the dry run warns")
    for more in (["--dry-run"], []):
        drained = pgquorum("node", "drain", node, *more, *data)
        assert warning in drained.stderr and warning not in drained.stdout, drained
    cluster.sql("CREATE TABLE acknowledged_by_the_drained_node ()")
    pgquorum("node", "undrain", node, *data)
    primary = cluster.await_primary()
    data = ("--data", cluster.nodes[primary].data)
    pgquorum("node", "drain", primary, *data)
    assert f"stopping {primary} ends all writes" in pgquorum("node", "stop", *data).stderr


def a_dead_standby_holds_back_vacuum_for_a_stated_time(test):
    cluster = test.cluster(settings={"hot_standby_feedback": "on", "autovacuum": "off"})
    primary, (dead, _) = cluster.await_primary(), cluster.standbys()
    cluster.sql("ALTER SYSTEM SET pgquorum.dead_voter_timeout = '1s'")
    cluster.sql("SELECT system.create_alert('held', 'node.holds_back_vacuum')")
    cluster.sql("CREATE TABLE queue AS SELECT generate_series(1, 1000) AS id")
    wait_for(lambda: cluster.value("SELECT count(xmin) FROM pg_replication_slots") == 2, "both standbys feed back")
    cluster.kill(dead)
    cluster.sql("DELETE FROM queue")

    def vacuumed():
        cluster.sql("VACUUM queue")
        return cluster.value("SELECT pg_relation_size('queue')") == 0
    await_rows(cluster, FIRING, [(dead,)])
    assert not vacuumed()
    said = pgquorum("doctor", "--data", cluster.nodes[primary].data, check=False).stdout
    assert f"unused slot pgquorum_{dead}" in " ".join(said.split()), said
    cluster.sql("ALTER SYSTEM SET pgquorum.feedback_timeout = '1s'")
    wait_for(vacuumed, "the rows are removed")
    await_rows(cluster, FIRING, [])


main(commits_do_not_wait_for_a_planned_stop, a_stop_that_ends_all_writes_says_so,
     a_dead_standby_holds_back_vacuum_for_a_stated_time)
