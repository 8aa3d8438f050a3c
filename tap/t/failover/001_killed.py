#!/usr/bin/python3
"""kill -9 of the primary's node, postmaster and backend, and of a standby, under load."""
import os
import signal
import time

import psycopg2
from pgquorum_tap import main, wait_for
from pgquorum_tap.cluster import NOT_YET
from pgquorum_tap.scenarios import write_through

# Usually half a second (docs/performance.md); this is for a machine that is busy with other tests.
LONGEST_OUTAGE_MS = 10_000


def supervised(test):
    return test.cluster(supervise=True)


def the_whole_node(test, cluster):
    result = write_through(cluster, cluster.kill, recover=cluster.start)
    assert result.new != result.old
    assert result.outage_ms < LONGEST_OUTAGE_MS, result.outage_ms
    assert not result.problems, result.problems
    assert cluster.health(result.new)[result.old] == ("standby", "healthy")
    test.note(f"write outage {result.outage_ms:.0f} ms")


def the_postmaster(test, cluster):
    result = write_through(cluster, cluster.kill_postmaster)
    assert result.outage_ms < LONGEST_OUTAGE_MS, result.outage_ms
    assert not result.problems, result.problems
    test.note(f"write outage {result.outage_ms:.0f} ms, primary {result.old} -> {result.new}")


def a_backend(test, cluster):
    """The server restarts itself, which it has two seconds for; no second primary, nothing lost."""
    for _ in range(3):
        result = write_through(cluster, cluster.kill_backend)
        assert result.new == result.old or result.outage_ms > 1900, (result.old, result.new, result.outage_ms)
        assert not result.problems, result.problems
        test.note(f"write outage {result.outage_ms:.0f} ms")


def a_standby(test, cluster):
    standby = cluster.standbys()[0]
    result = write_through(cluster, lambda _: cluster.kill(standby), recover=lambda _: cluster.start(standby))
    assert result.new == result.old
    assert not result.problems, result.problems
    test.note(f"write stall {result.outage_ms:.0f} ms")


def a_crashed_standby_streams_before_its_worker_looks(test, cluster):
    """The postmaster keeps primary_conninfo over a crash, so the receiver and the consensus worker race."""
    def receiver_wins():
        cluster.await_healthy()
        standby = cluster.standbys()[0]
        old = set(cluster.server_processes(standby, "pgquorum consensus"))
        cluster.signal_processes(standby, "checkpointer", signal.SIGKILL)
        deadline = time.monotonic() + 60
        while not (new := set(cluster.server_processes(standby, "pgquorum consensus")) - old):  # a pause would lose the race
            assert time.monotonic() < deadline, "no new worker"
        worker = new.pop()
        os.kill(worker, signal.SIGSTOP)
        try:
            written = cluster.value("SELECT pg_logical_emit_message(true, 'test', '')")
            outcome = ("SELECT CASE WHEN pg_last_wal_receive_lsn() >= %s THEN 'won'"
                       " WHEN current_setting('primary_conninfo') = '' THEN 'lost' END")
            won = wait_for(lambda: cluster.value(outcome, (written,), standby), "the race is decided", errors=NOT_YET) == "won"
            return won and standby
        finally:
            os.kill(worker, signal.SIGCONT)
    crashed = wait_for(receiver_wins, "the receiver is first", 180, (psycopg2.Error,))
    wait_for(lambda: cluster.value("SELECT true", node=crashed), "it serves an ordinary role", errors=NOT_YET)


main(the_whole_node, the_postmaster, a_backend, a_standby, a_crashed_standby_streams_before_its_worker_looks, shared=supervised)
