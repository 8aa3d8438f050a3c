#!/usr/bin/python3
"""Logical slots named in pgquorum.failover_slots follow the primary; their consumers neither miss changes nor run ahead."""
import re

import psycopg2
from psycopg2.extras import LogicalReplicationConnection

from pgquorum_tap import main
from pgquorum_tap.cluster import NOT_YET, pgquorum
from pgquorum_tap.waiting import wait_for

SETTINGS = {"wal_level": "logical", "wal_keep_size": "0", "hot_standby_feedback": "off", "autovacuum": "off"}


def three_nodes(test):
    cluster = test.cluster(settings=SETTINGS)
    cluster.sql("CREATE ROLE watcher IN ROLE pgquorum_monitor; CREATE ROLE reader LOGIN REPLICATION")
    cluster.sql("ALTER SYSTEM SET pgquorum.failover_slots = 'cdc, unmade'")
    return cluster


def begin(cluster):
    """A new slot and an empty table; returns the primary."""
    cluster.await_healthy()
    cluster.sql("SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots WHERE slot_name = 'cdc'")
    cluster.sql("DROP TABLE IF EXISTS t; CREATE TABLE t (i int)")
    cluster.sql("SET ROLE reader; SELECT pg_create_logical_replication_slot('cdc', 'test_decoding')")
    await_recorded(cluster)
    return cluster.await_primary()


def await_recorded(cluster):
    wait_for(lambda: cluster.sql("SELECT 1 FROM system.failover_slots JOIN pg_replication_slots "
                                 "USING (slot_name, restart_lsn, confirmed_flush_lsn)"), "the slot's position is recorded")


def numbers(lines):
    return [int(number) for line in lines for number in re.findall(r"^table public.t: INSERT: i\[integer\]:(\d+)", line)]


def consume(cluster):
    rows = cluster.sql("SET ROLE reader; SELECT data FROM pg_logical_slot_get_changes('cdc', NULL, NULL)")
    return numbers(data for data, in rows)


def forget_old_wal(cluster):
    for _ in range(2):
        cluster.sql("SELECT pg_logical_emit_message(true, 'x', ''), pg_switch_wal()")
        cluster.sql("CHECKPOINT")
        cluster.await_caught_up()
        for node in cluster.standbys():
            cluster.sql("CHECKPOINT", node=node)


def kill_primary(cluster):
    old = cluster.await_primary()
    cluster.kill(old)
    cluster.await_primary(other_than=old)
    cluster.start(old)


def switch_over(cluster, target):
    return pgquorum("cluster", "switchover", target, "--data", cluster.nodes[cluster.await_primary()].data)


def unread_changes_survive_a_switchover_with_their_catalog(test, cluster):
    old = begin(cluster)
    cluster.sql("INSERT INTO t VALUES (1)")
    assert consume(cluster) == [1]
    await_recorded(cluster)
    rows = cluster.sql("SET ROLE watcher; SELECT slot_name, synchronized, database, plugin FROM system.failover_slots")
    assert rows == [("cdc", True, "postgres", "test_decoding"), ("unmade", False, None, None)], rows
    for statement in ("INSERT INTO t VALUES (2)", "ALTER TABLE t RENAME i TO j", "VACUUM FULL pg_attribute", "VACUUM"):
        cluster.sql(statement)
    forget_old_wal(cluster)
    cluster.await_healthy()
    assert "slot" not in switch_over(cluster, cluster.standbys()[0]).stderr
    assert consume(cluster) == [2]
    wait_for(lambda: not cluster.sql("SELECT 1 FROM pg_replication_slots WHERE slot_name = 'cdc'", node=old),
             "the old primary drops its copy", 60, NOT_YET)


def transactions_in_progress_at_the_restart_position_are_not_skipped(test, cluster):
    begin(cluster)
    # Overlapping transactions: no moment is quiet, so decoding can only start from a saved snapshot.
    sessions = [cluster.connect().cursor() for _ in range(2)]
    sessions[0].execute("BEGIN; INSERT INTO t VALUES (0)")
    seen = []
    for i in range(1, 6):
        sessions[i % 2].execute(f"BEGIN; INSERT INTO t VALUES ({i})")
        sessions[1 - i % 2].execute("COMMIT")
        cluster.sql("CHECKPOINT")
        seen += consume(cluster)
    await_recorded(cluster)
    sessions[1].execute("COMMIT")
    kill_primary(cluster)
    assert seen + consume(cluster) == list(range(6)), seen


def a_consumer_gets_nothing_that_a_failover_discards(test, cluster):
    old = begin(cluster)
    stream = psycopg2.connect(cluster.node_url(old), connection_factory=LogicalReplicationConnection).cursor()
    stream.start_replication("cdc", decode=True)
    received = []

    def read():
        while message := stream.read_message():
            received.append(message.payload)
        return numbers(received)
    cluster.sql("INSERT INTO t VALUES (1)")
    wait_for(read, "the first row arrives")
    cluster.freeze_walsenders(old, "walsender pgquorum_replicator")
    cluster.sql("SET synchronous_commit = local; INSERT INTO t VALUES (2)", node=old)
    wait_for(lambda: cluster.sql("SELECT 1 FROM pg_stat_activity WHERE backend_type = 'walsender' AND wait_event = 'Extension'",
                                 node=old), "decoding waits for the quorum")
    assert read() == [1], received
    kill_primary(cluster)
    cluster.sql("INSERT INTO t VALUES (3)")
    assert consume(cluster) == [1, 3]  # the first row was never confirmed
    # The rewound node can take the slot over again.
    cluster.await_healthy()
    cluster.sql("INSERT INTO t VALUES (4)")
    await_recorded(cluster)
    switch_over(cluster, old)
    assert consume(cluster) == [4]


def a_subscriber_gets_every_row_once_across_failovers(test, cluster):
    begin(cluster)
    subscriber = test.cluster(nodes=1, settings={"wal_retrieve_retry_interval": "100ms"})
    cluster.sql("CREATE PUBLICATION p FOR TABLE t")
    cluster.sql("ALTER SYSTEM SET pgquorum.failover_slots = 'sub'")
    subscriber.sql("CREATE TABLE t (i int)")
    subscriber.sql("CREATE SUBSCRIPTION sub CONNECTION %s PUBLICATION p WITH (copy_data = false)", [cluster.url()])
    wait_for(lambda: cluster.value("SELECT synchronized FROM system.failover_slots"), "the slot is synchronized")
    for _ in range(2):
        cluster.await_healthy()
        for _ in range(20):
            cluster.sql("INSERT INTO t SELECT generate_series(1, 500)")
        kill_primary(cluster)
    cluster.sql("INSERT INTO t VALUES (0)")
    wait_for(lambda: subscriber.sql("SELECT 1 FROM t WHERE i = 0"), "the last row arrives")
    assert subscriber.value("SELECT count(*) FROM t") == 20001
    subscriber.sql("DROP SUBSCRIPTION sub")


def a_node_without_the_consumers_wal_is_not_promotable(test, cluster):
    cluster.await_healthy()
    cluster.sql("SELECT pg_create_logical_replication_slot('late', 'test_decoding')")
    # The members' slots follow with a delay.
    oldest = "SELECT min(substr(name, 9)) FROM pg_ls_waldir() WHERE name ~ '^[0-9A-F]{24}$'"
    needed = cluster.value("SELECT substr(pg_walfile_name(restart_lsn), 9) FROM pg_replication_slots WHERE slot_name = 'late'")
    cluster.sql("SELECT pg_drop_replication_slot('cdc')")
    standby = cluster.standbys()[0]
    wait_for(lambda: forget_old_wal(cluster) or cluster.value(oldest, node=standby) > needed, "the standby removes WAL", 240)
    cluster.sql("ALTER SYSTEM SET pgquorum.failover_slots = 'late'")
    why = "SELECT coalesce(reason, '') FROM system.promotability WHERE node_id = %s"
    wait_for(lambda: 'take over logical slot "late"' in cluster.value(why, [standby]), "the obstacle shows")

    def caught_up():
        cluster.sql("CHECKPOINT")
        cluster.sql("SELECT pg_replication_slot_advance('late', pg_current_wal_flush_lsn())")
        return cluster.value(why, [standby]) == ""
    wait_for(caught_up, "the obstacle goes when the consumer catches up")


def a_dropped_slot_retains_nothing_anywhere(test, cluster):
    cluster.sql("SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots WHERE plugin = 'test_decoding'")
    for node in cluster.members():
        wait_for(lambda: not cluster.sql("SELECT 1 FROM pg_replication_slots WHERE slot_type = 'logical'", node=node),
                 f"{node} has no logical slot")


def a_former_primary_forgets_its_standbys_feedback(test, cluster):
    old = cluster.await_primary()
    cluster.sql("SELECT system.set_parameter('hot_standby_feedback', 'on')")
    holding = "SELECT 1 FROM pg_replication_slots WHERE xmin IS NOT NULL"
    wait_for(lambda: cluster.sql(holding), "feedback arrives")
    cluster.sql("CHECKPOINT")
    cluster.await_healthy()
    switch_over(cluster, cluster.standbys()[0])
    wait_for(lambda: not cluster.sql(holding, node=old), "the old primary's slots hold no rows", 30, NOT_YET)


main(unread_changes_survive_a_switchover_with_their_catalog, transactions_in_progress_at_the_restart_position_are_not_skipped,
     a_consumer_gets_nothing_that_a_failover_discards, a_subscriber_gets_every_row_once_across_failovers,
     a_node_without_the_consumers_wal_is_not_promotable, a_dropped_slot_retains_nothing_anywhere,
     a_former_primary_forgets_its_standbys_feedback, shared=three_nodes)
