#!/usr/bin/python3
"""A delayed standby keeps a dropped table through a restart and a failover."""
import psycopg2

from pgquorum_tap import main, wait_for
from pgquorum_tap.cluster import NOT_YET
from pgquorum_tap.topology import await_row, await_topology, refused, set_role, set_tag

DELAYED = "node4"


def an_observer_one_hour_behind(test):
    cluster = test.cluster(nodes=4)
    cluster.await_healthy()
    set_role(cluster, DELAYED, "observer")
    cluster.sql("CREATE TABLE precious (id int); INSERT INTO precious VALUES (1); CREATE TABLE t (id int);"
                "CREATE ROLE reader LOGIN; GRANT SELECT ON t TO reader; INSERT INTO t VALUES (1)")
    cluster.await_caught_up()
    set_tag(cluster, DELAYED, "apply_delay", "1h")
    wait_for(lambda: cluster.value("SHOW recovery_min_apply_delay", node=DELAYED) == "1h", "the delay is in force")
    return cluster


def assert_still_behind(cluster):
    """Replay has reached the first commit after the tag, and waits there."""
    wait_for(lambda: cluster.value("SELECT wait_event FROM pg_stat_activity WHERE backend_type = 'startup'",
                                   node=DELAYED) == "RecoveryApplyDelay", "replay waits", 60, NOT_YET)
    cluster.await_healthy()
    assert cluster.sql("SELECT id FROM precious", node=DELAYED) == [(1,)]

    def reads_as_a_client():
        connection = psycopg2.connect(cluster.node_url(DELAYED), user="reader")
        with connection, connection.cursor() as cursor:
            cursor.execute("SELECT id FROM t")
            rows = cursor.fetchall()
        connection.close()
        return rows
    assert wait_for(reads_as_a_client, "clients are admitted", 60, NOT_YET) == [(1,)]


def it_receives_at_once_and_replays_later(test, cluster):
    cluster.sql("INSERT INTO t VALUES (2)")
    cluster.sql("DROP TABLE precious")
    lsn = cluster.value("SELECT pg_current_wal_flush_lsn()")
    wait_for(lambda: cluster.value("SELECT pg_last_wal_receive_lsn() >= %s", (lsn,), DELAYED), "it has the WAL")
    wait_for(lambda: cluster.value("SELECT lag_ms > 3000 FROM system.cluster_health WHERE node_id = %s",
                                   (DELAYED,)), "it lags more than a healthy standby may")
    assert_still_behind(cluster)
    assert cluster.value("SELECT apply_delay = '1 hour' FROM system.topology WHERE node_id = %s", (DELAYED,))
    refused(cluster, "RX100", "SELECT system.failover(%s)", (DELAYED,))
    assert "delayed" in refused(cluster, "55000", "SELECT system.set_node_role(%s, 'follower')", (DELAYED,))


def a_restart_keeps_the_delay(test, cluster):
    cluster.stop(DELAYED)
    cluster.start(DELAYED)
    assert_still_behind(cluster)
    cluster.kill_backend(DELAYED)
    assert_still_behind(cluster)


def a_failover_neither_waits_for_it_nor_lifts_the_delay(test, cluster):
    old = cluster.await_primary()
    cluster.kill(old)
    assert cluster.await_primary(other_than=old) != DELAYED
    cluster.sql("INSERT INTO t VALUES (3)")
    cluster.start(old)
    assert_still_behind(cluster)


def a_shorter_delay_lets_it_cross_to_the_new_timeline(test, cluster):
    set_tag(cluster, DELAYED, "apply_delay", "500ms")
    await_row(cluster, DELAYED, "t", 3)
    await_topology(cluster, "upstream", {DELAYED: cluster.await_primary()})
    set_tag(cluster, DELAYED, "apply_delay", "0")
    wait_for(lambda: cluster.value("SHOW recovery_min_apply_delay", node=DELAYED) == "0", "the delay is gone")
    assert cluster.sql("SELECT * FROM system.node_tags") == []


main(it_receives_at_once_and_replays_later, a_restart_keeps_the_delay,
     a_failover_neither_waits_for_it_nor_lifts_the_delay, a_shorter_delay_lets_it_cross_to_the_new_timeline,
     shared=an_observer_one_hour_behind)
