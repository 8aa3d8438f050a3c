#!/usr/bin/python3
"""The server's side of coordinating standbys, which their simulator only models."""
import os
import signal

from pgquorum_tap import main
from pgquorum_tap.coordinators import Coordinators
from pgquorum_tap.sharding import AdminSession, Session, await_lock_waits, in_background


def a_version_is_no_newer_than_its_transaction(_, cluster):
    cluster.await_coordinating()
    session, write = Session(cluster, "node2"), "INSERT INTO probe VALUES (0)"
    session("BEGIN; SELECT 1")
    cluster.sql("CREATE TABLE unrelated ()")
    cluster.await_coordinating()
    session.fails(write, "40001")
    session("ROLLBACK")
    session(write)
    cluster.sql("DELETE FROM probe")


def a_sequence_range_waits_for_the_quorum(_, cluster):
    cluster.sql("CREATE TABLE numbered (id serial); SELECT system.distribute_table('numbered', 'id', 1)")
    cluster.await_coordinating()
    holder, session, write = AdminSession(cluster), Session(cluster, "node2"), "INSERT INTO numbered DEFAULT VALUES"
    senders = cluster.freeze_walsenders("node1")
    try:
        holder("BEGIN; SELECT nextval('numbered_id_seq')")  # the next values need no WAL of their own
        done = in_background(session.outcome, write)
        cluster.await_true("SELECT count(*) FROM pg_stat_activity WHERE wait_event = 'SyncRep' AND query ~ 'reserve_values'")
    finally:
        for pid in senders:
            os.kill(pid, signal.SIGCONT)
    done.result(60)
    holder("ROLLBACK")


def a_standbys_rule_has_one_snapshot(_, cluster):
    cluster.sql("""CREATE TABLE counts AS SELECT generate_series(1, 2) id, 0 n; SELECT system.distribute_table('counts', 'id', 1);
                   CREATE VIEW shown AS SELECT 1 id; CREATE RULE r AS ON INSERT TO shown DO INSTEAD
                     (UPDATE counts SET n = 0 WHERE id = 1; SELECT n FROM counts WHERE id = 2)""")
    cluster.await_coordinating()
    group = cluster.groups[cluster.value("SELECT min(shard_group) FROM system.chunks WHERE chunk_id = 0")]
    writer = Session(cluster)
    writer("BEGIN; UPDATE counts SET n = 1")
    seen = in_background(Session(cluster, "node2"), "INSERT INTO shown VALUES (1)")
    await_lock_waits(group)
    writer("COMMIT")
    assert seen.result(60) == [(0,)]


def a_group_refuses_an_earlier_epoch(_, cluster):
    group = AdminSession(cluster.groups["shard1"])
    hello = "SELECT pgquorum_internal.shard_hello(key, coordinator, {}) FROM pgquorum_internal.shard_binding".format
    group(hello("epoch"))
    group.fails(hello("epoch - 1"), "55000")


main(a_version_is_no_newer_than_its_transaction, a_standbys_rule_has_one_snapshot, a_group_refuses_an_earlier_epoch,
     a_sequence_range_waits_for_the_quorum, shared=lambda test: test.cluster(Coordinators))
