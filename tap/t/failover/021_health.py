#!/usr/bin/python3
"""Healthy means that the node could take over now: what is in the way shows with its reason, and does not stop a failover."""
import contextlib
import socket
import struct
import time

import psycopg2

from pgquorum_tap import main, wait_for
from pgquorum_tap.cluster import NOT_YET
from pgquorum_tap.ports import free_ports


def three_nodes(test):
    cluster = test.cluster(settings={"wal_level": "logical", "wal_keep_size": "16MB",
                                     "max_wal_size": "32MB", "min_wal_size": "32MB"})
    cluster.sql("CREATE ROLE watcher LOGIN IN ROLE pgquorum_monitor; CREATE TABLE t AS SELECT 1 AS i")
    return cluster


def await_ready(cluster):
    """Returns the primary and the standbys."""
    cluster.await_healthy()
    wait_for(lambda: cluster.value("SELECT count(*) FROM system.promotability WHERE promotable") == 2,
             "both standbys are promotable", 60, NOT_YET)
    return cluster.await_primary(), *cluster.standbys()


def verdict(cluster, node, asked=None):
    return cluster.sql("SET ROLE watcher; SELECT h.status, h.reason, p.promotable, p.reason FROM system.cluster_health h "
                       "JOIN system.promotability p USING (node_id) WHERE node_id = %s", (node,), asked)[0]


def await_unfit(cluster, node, text):
    def shown():
        status, reason, promotable, why_not = verdict(cluster, node)
        return status == "degraded" and text in reason and not promotable and why_not == reason
    wait_for(shown, f"{node} shows: {text}", 30, NOT_YET)


def switchover_is_refused(cluster, node, text):
    try:
        cluster.sql("SELECT system.failover(%s)", (node,), node)
    except psycopg2.Error as error:
        assert error.pgcode == "RX100" and text in str(error), error
    else:
        raise AssertionError("the switchover was not refused")


@contextlib.contextmanager
def edited(path, edit):
    before = path.read_text()
    path.write_text(edit(before))
    try:
        yield
    finally:
        path.write_text(before)


@contextlib.contextmanager
def rejecting_standbys(cluster, primary):
    """Automatic failover is paused meanwhile: such a primary would be replaced."""
    cluster.sql("SELECT system.pause_failover()")
    with edited(cluster.nodes[primary].data / "pg_hba.conf", lambda old: "host replication all all reject\n" + old):
        cluster.sql("SELECT pg_reload_conf()")
        yield
    cluster.sql("SELECT pg_reload_conf()", node=primary)
    cluster.await_healthy()
    cluster.sql("SELECT system.resume_failover()")


def what_is_in_the_way_shows(test, cluster):
    primary, standby, _ = await_ready(cluster)
    assert verdict(cluster, primary) == ("healthy", None, False, "it is the primary")
    cluster.sql("SELECT pg_wal_replay_pause()", node=standby)
    await_unfit(cluster, standby, "replay is paused")
    switchover_is_refused(cluster, standby, "paused")
    cluster.sql("SELECT pg_wal_replay_resume()", node=standby)
    data = cluster.nodes[standby].data
    for line, text in (("work_mem 1 2", "syntax error in postgresql.conf"),
                       ("wrok_mem = 1", 'unrecognized parameter "wrok_mem"')):
        with edited(data / "postgresql.conf", lambda old, line=line: f"{old}\n{line}\n"):
            await_unfit(cluster, standby, text)
            switchover_is_refused(cluster, standby, text)
    with edited(data / "pg_hba.conf", lambda _: "local all all peer\n"):
        await_unfit(cluster, standby, "pg_hba.conf has no replication entry")


def a_primary_whose_commits_wait_is_not_healthy(test, cluster):
    primary, *_ = await_ready(cluster)
    with rejecting_standbys(cluster, primary):
        def shown():
            cluster.sql("SELECT pg_terminate_backend(pid) FROM pg_stat_replication", node=primary)
            status, reason, *_ = verdict(cluster, primary, primary)
            return status == "degraded" and reason.startswith(("too few standbys stream", "other members cannot log in"))
        wait_for(shown, "the primary says that commits wait, or why", 30)


def a_rejected_receiver_does_not_stream(test, cluster):
    primary, standby, _ = await_ready(cluster)
    with rejecting_standbys(cluster, primary):
        wait_for(lambda: not cluster.sql("SELECT pg_terminate_backend(pid) FROM pg_stat_replication"), "no standby is connected")
        await_unfit(cluster, standby, "does not stream")
        since = cluster.log_size(standby)
        while cluster.log_since(standby, since).count("pg_hba.conf rejects") < 15:
            assert verdict(cluster, standby, standby)[0] == "degraded"


def send_and_never_read(cluster, node, query):
    """A session that blocks in sending its result, where no cancel request reaches it."""
    connection = psycopg2.connect(cluster.node_url(node) + "&sslmode=disable")
    with socket.fromfd(connection.fileno(), socket.AF_INET, socket.SOCK_STREAM) as raw:
        raw.sendall(b"Q" + struct.pack("!I", len(query) + 5) + query.encode() + b"\0")
    return connection


def a_query_does_not_hold_up_a_failover(test, cluster):
    primary, standby, _ = await_ready(cluster)
    cluster.sql("ALTER SYSTEM SET max_standby_streaming_delay = '1h'", node=standby)
    cluster.sql("SELECT pg_reload_conf()", node=standby)

    def await_wait_event(condition):
        wait_for(lambda: cluster.sql(f"SELECT 1 FROM pg_stat_activity WHERE {condition}", node=standby), condition)
    report = "SELECT repeat('x', 100000) FROM t, generate_series(1, 10000)"
    with contextlib.closing(send_and_never_read(cluster, standby, report)):
        await_wait_event("wait_event = 'ClientWrite'")
        cluster.sql("ALTER TABLE t ADD j int")
        await_wait_event("backend_type = 'startup' AND wait_event_type = 'Lock'")
        cluster.kill(primary)
        began = time.monotonic()
        cluster.await_primary(other_than=primary, timeout=30)
        test.note(f"failover after {time.monotonic() - began:.2f} s")
    assert cluster.sql("SELECT i, j FROM t") == [(1, None)]
    cluster.start(primary)


def a_node_on_another_port_is_passed_over(test, cluster):
    primary, moved, other = await_ready(cluster)
    cluster.sql("SELECT system.set_priority(%s, 50)", (other,))
    cluster.stop(moved)
    with edited(cluster.nodes[moved].data / "postgresql.auto.conf", lambda old: f"{old}port = {free_ports(1)}\n"):
        cluster.start(moved)
        await_unfit(cluster, moved, "it listens on port")
        cluster.sql("INSERT INTO t VALUES (2)")
        cluster.kill(primary)
        assert cluster.await_primary(other_than=primary) == other
        cluster.sql("INSERT INTO t VALUES (3)")
        assert cluster.value("SELECT count(*) FROM t WHERE i > 1") == 2
    cluster.start(primary)
    cluster.stop(moved)
    cluster.start(moved)


def a_slot_that_holds_wal_back_shows(test, cluster):
    primary, standby, _ = await_ready(cluster)
    cluster.sql("SELECT pg_create_logical_replication_slot('cdc', 'pgoutput')")
    cluster.sql("SELECT system.failover(%s)", (standby,), standby)
    await_ready(cluster)
    for _ in range(4):
        cluster.sql("INSERT INTO t VALUES (0); SELECT pg_switch_wal()")
    wait_for(lambda: 'slot "cdc" holds back' in (verdict(cluster, primary)[1] or ""), "the slot shows", 30)
    wait_for(lambda: verdict(cluster, primary)[::2] == ("degraded", True), "the node stays promotable", 30)
    cluster.sql("SELECT pg_drop_replication_slot('cdc')", node=primary)
    cluster.await_healthy()


def a_standby_that_cannot_open_is_not_promotable(test, cluster):
    """After a restart it has no snapshot while a transaction with many subtransactions is open."""
    primary, standby, _ = await_ready(cluster)
    with contextlib.closing(cluster.connect(primary)) as writer:
        writer.cursor().execute("BEGIN; CREATE TABLE u (i int);" + "SAVEPOINT s; INSERT INTO u VALUES (1);" * 100)
        cluster.sql("CHECKPOINT")
        cluster.await_caught_up()
        cluster.sql("CHECKPOINT", node=standby)
        cluster.stop(standby)
        cluster.start(standby)
        await_unfit(cluster, standby, "has not reached a state that can serve queries")
    cluster.sql("CHECKPOINT")
    await_ready(cluster)


main(what_is_in_the_way_shows, a_primary_whose_commits_wait_is_not_healthy, a_rejected_receiver_does_not_stream,
     a_query_does_not_hold_up_a_failover, a_node_on_another_port_is_passed_over, a_slot_that_holds_wal_back_shows,
     a_standby_that_cannot_open_is_not_promotable, shared=three_nodes)
