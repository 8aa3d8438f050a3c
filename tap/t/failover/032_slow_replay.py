#!/usr/bin/python3
"""A standby that has all WAL but replays slowly holds up no failover, and what it acknowledges meanwhile is on its disk."""
import contextlib
import os
import signal
import threading

import psycopg2.errors

from pgquorum_tap import main, wait_for
from pgquorum_tap.cluster import NOT_YET

RECEIVES = "this worker receives WAL"


@contextlib.contextmanager
def slow_replay(cluster, node):
    """The startup process runs for a moment twice a second, which lets it read its configuration."""
    startup, = cluster.signal_processes(node, "startup", signal.SIGSTOP)
    over = threading.Event()

    def throttle():
        with contextlib.suppress(ProcessLookupError):
            while not over.wait(0.5):
                os.kill(startup, signal.SIGCONT)
                over.wait(0.002)
                os.kill(startup, signal.SIGSTOP)
            os.kill(startup, signal.SIGCONT)

    thread = threading.Thread(target=throttle)
    thread.start()
    try:
        yield
    finally:
        over.set()
        thread.join()


def reached(cluster, node, stage, lsn):
    return cluster.value(f"SELECT pg_last_wal_{stage}_lsn() >= %s", (lsn,), node)


def fail_over_beside_a_backlog(cluster, slow):
    """Returns the new primary, which has had rows acknowledged that fill several segments."""
    old = cluster.await_primary()
    cluster.sql("CREATE TABLE t AS SELECT generate_series(1, 2000000) AS i")
    lsn = cluster.value("SELECT pg_current_wal_flush_lsn()")
    wait_for(lambda: reached(cluster, slow, "receive", lsn), "the slow standby has the WAL")
    cluster.kill(old)
    new = cluster.await_primary(other_than=old)
    cluster.sql("CREATE TABLE later AS SELECT generate_series(1, 600000) AS i", node=new)
    assert new != slow and RECEIVES in cluster.log_since(slow) and not reached(cluster, slow, "replay", lsn)
    return new


def await_rows(cluster, node, count):
    wait_for(lambda: cluster.value("SELECT count(*) FROM later", node=node) == count, f"{node} has the rows", 120,
             (*NOT_YET, psycopg2.errors.UndefinedTable))


def the_standby_catches_up_and_streams_again(test):
    cluster = test.cluster()
    slow = cluster.standbys()[0]
    postmaster = cluster.postmaster(slow)
    with slow_replay(cluster, slow):
        new = fail_over_beside_a_backlog(cluster, slow)
    await_rows(cluster, slow, 600000)
    wait_for(lambda: cluster.sql("SELECT 1 FROM pg_stat_wal_receiver WHERE status = 'streaming'", node=slow), "it streams")
    cluster.sql("INSERT INTO later VALUES (0)", node=new)
    await_rows(cluster, slow, 600001)
    assert cluster.postmaster(slow) == postmaster and "repairing" not in cluster.log_since(slow).split(RECEIVES)[1]


def it_pledges_again_with_what_only_it_has(test):
    cluster = test.cluster()
    old, slow = cluster.await_primary(), cluster.standbys()[0]
    with slow_replay(cluster, slow):
        new = fail_over_beside_a_backlog(cluster, slow)
        since = cluster.log_size(slow)
        cluster.kill(new)
        cluster.start(old)
        cluster.await_log(slow, "-> pledged", since)
    await_rows(cluster, cluster.await_primary(other_than=new, timeout=120), 600000)


main(the_standby_catches_up_and_streams_again, it_pledges_again_with_what_only_it_has)
