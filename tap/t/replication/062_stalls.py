#!/usr/bin/python3
"""A stream that stands still says so and why, at both ends, and says streaming again when it moves."""
import contextlib
import itertools
import os
import signal

from pgquorum_tap import main, wait_for
from pgquorum_tap.sites import Sites

MONITOR = "SET ROLE pgquorum_monitor;"
IDS = itertools.count(1)


def two_sites(test):
    sites = test.cluster(Sites, settings={"wal_sender_timeout": "60s", "max_prepared_transactions": 10}).group(doors=False)
    sites.replicate("CREATE TABLE t (id int PRIMARY KEY)", "t")
    return sites


def write(sites):
    sites.at("node1", f"SET synchronous_commit = local; INSERT INTO t VALUES ({next(IDS)})")


def await_alert(sites, node, alert, text):
    query = f"{MONITOR} SELECT message FROM system.replication_alerts WHERE alert = '{alert}'"
    wait_for(lambda: any(text in message for (message,) in sites.at(node, query)), f"{node}: alert {alert} says {text}", 30)


def await_stall(sites, text):
    """Of the stream from node1 to node2."""
    await_alert(sites, "node2", "nothing comes", text)
    (state, error), = sites.at("node2", f"{MONITOR} SELECT state, last_error FROM system.replication_peers")
    assert state == "stalled" and text in error, (state, error)


def await_recovery(sites):
    sites.settle("t")
    for node in sites.names():
        sites.await_value(node, "SELECT state = 'streaming' AND last_error IS NULL FROM system.replication_peers", True)
        sites.await_value(node, "SELECT count(*) FROM system.replication_alerts", 0)


@contextlib.contextmanager
def stopped(pid):
    os.kill(pid, signal.SIGSTOP)
    try:
        yield
    finally:
        os.kill(pid, signal.SIGCONT)


def the_apply_worker_waits_for_a_lock(_test, sites):
    with contextlib.closing(sites.connect("node2")) as holder:
        holder.cursor().execute("BEGIN; LOCK t IN SHARE MODE")
        write(sites)
        await_stall(sites, f"waits for a lock of process {holder.get_backend_pid()}")
        await_alert(sites, "node1", "nothing goes", "does not answer")
        assert sites.at("node1", f"{MONITOR} SELECT state FROM system.replication_stats") == [("stalled",)]
    await_recovery(sites)


def the_connection_is_silent(_test, sites):
    with stopped(sites.value("SELECT pid FROM pgquorum_internal.senders()", node="node1")):
        await_stall(sites, "no message comes")
    await_recovery(sites)


def the_decoder_waits_for_a_standby(_test, sites):
    sites.at("node1", "ALTER SYSTEM SET synchronous_standby_names = 'missing'")
    sites.at("node1", "SELECT pg_reload_conf()")
    sites.await_value("node1", "SHOW synchronous_standby_names", "missing")
    write(sites)
    await_stall(sites, "at that site, the decoder waits for the standbys")
    await_alert(sites, "node1", "nothing goes", "synchronous_standby_names")
    sites.at("node1", "ALTER SYSTEM RESET synchronous_standby_names")
    sites.at("node1", "SELECT pg_reload_conf()")
    await_recovery(sites)


def workers_exit_and_are_not_restarted(_test, sites):
    """As when max_worker_processes is too low."""
    pid_of = "SELECT pid FROM pg_stat_activity WHERE backend_type = 'pgquorum replication{}'"
    for node, worker, text in (("node2", "", "the apply worker has exited: terminating"),
                               ("node1", " decoder", "the decoder has exited: terminating")):
        with stopped(sites.value(pid_of.format(" manager"), node=node)):
            sites.at(node, f"SELECT pg_terminate_backend(({pid_of.format(worker)}), 10000)")
            await_stall(sites, text)
        write(sites)
        await_recovery(sites)


def a_parallel_apply_worker_waits(_test, sites):
    sites.at("node2", "ALTER SYSTEM SET pgquorum.replication_appliers = 2")
    sites.at("node2", "SELECT pg_reload_conf()")
    sites.await_value("node2", "SELECT count(*) FROM pg_stat_activity WHERE backend_type ~ 'applier'", 2)
    await_recovery(sites)
    with contextlib.closing(sites.connect("node2")) as holder:
        holder.cursor().execute("BEGIN; LOCK t IN SHARE MODE")
        write(sites)
        await_stall(sites, f"waits for a lock of process {holder.get_backend_pid()}")
    await_recovery(sites)


main(the_apply_worker_waits_for_a_lock, the_connection_is_silent, the_decoder_waits_for_a_standby,
     workers_exit_and_are_not_restarted, a_parallel_apply_worker_waits, shared=two_sites)
