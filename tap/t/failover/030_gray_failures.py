#!/usr/bin/python3
"""A primary that runs but admits nobody is replaced, and only by a node that does better."""
import contextlib
import os
import time

import psycopg2

from pgquorum_tap import main, wait_for
from pgquorum_tap.cluster import NOT_YET, bindir
from pgquorum_tap.machine import as_account
from pgquorum_tap.operating import await_promotable

NO_MEMBERS = "host all,replication pgquorum_replicator all reject\n"


def three_nodes(test):
    cluster = test.cluster()
    cluster.sql("CREATE TABLE t AS SELECT 1 AS i")
    return cluster


def ready(cluster):
    """Returns the primary and the standbys."""
    await_promotable(cluster)
    return cluster.await_primary(), *cluster.standbys()


@contextlib.contextmanager
def prefixed(cluster, node, name, line):
    """The node runs with a line more in one of its files."""
    def write(text):
        path.write_text(text)
        wait_for(lambda: cluster.value("SELECT pg_reload_conf()", node=node), "a reload", errors=NOT_YET)
    path = cluster.nodes[node].data / name
    before = path.read_text()
    write(line + before)
    try:
        yield
    finally:
        write(before)


def await_reason(cluster, node, text):
    """Until every member says so of the node."""
    for asked in cluster.members():
        wait_for(lambda n=asked: text in (cluster.value("SELECT reason FROM system.cluster_health WHERE node_id = %s", (node,), n)
                                          or ""), f"{asked} says of {node}: {text}", 60, NOT_YET)


def refusal(cluster, target, asked):
    try:
        cluster.sql("SELECT system.failover(%s, '90 s')", (target,), asked)
    except psycopg2.Error as error:
        assert error.pgcode == "RX100", error
        return str(error)
    raise AssertionError(f"the switchover to {target} was not refused")


def a_primary_that_admits_no_member_is_replaced(test, cluster):
    primary, *_ = ready(cluster)
    with prefixed(cluster, primary, "pg_hba.conf", NO_MEMBERS):
        began = time.monotonic()
        cluster.await_primary(other_than=primary)
        test.note(f"replaced after {time.monotonic() - began:.1f} s")
        cluster.sql("INSERT INTO t VALUES (2)")
        await_reason(cluster, primary, "other members cannot log in to it: pg_hba.conf rejects")


def it_stays_without_a_proven_successor(_, cluster):
    primary, first, second = ready(cluster)
    with prefixed(cluster, first, "pg_hba.conf", NO_MEMBERS), prefixed(cluster, second, "pg_hba.conf", NO_MEMBERS):
        assert " log in to " in refusal(cluster, first, second)
        since = {node: cluster.log_size(node) for node in cluster.members()}
        with prefixed(cluster, primary, "pg_hba.conf", NO_MEMBERS):
            wait_for(lambda: any("no standby is proven to do better" in cluster.log_since(node, size)
                                 for node, size in since.items()), "the coordinator has decided", 60)
            await_reason(cluster, primary, "other members cannot log in")
            cluster.sql("INSERT INTO t VALUES (3)", node=primary)
        # Or the standbys would be mended first.
        wait_for(lambda: cluster.health(primary)[primary][1] == "healthy", "the primary admits members again", 60)
    assert cluster.await_primary() == primary


def a_typo_on_one_standby_does_not_hold_up_the_other(_, cluster):
    primary, good, broken = ready(cluster)
    with prefixed(cluster, broken, "postgresql.conf", "work_mem 1 2\n"):
        await_reason(cluster, broken, "syntax error")
        cluster.await_caught_up()
        cluster.kill(primary)
        assert cluster.await_primary(other_than=primary) == good
        cluster.sql("INSERT INTO t VALUES (4)")
        assert "it is down" in refusal(cluster, primary, good)
        # Its postmaster has ignored the reloads, and must not pass the old primary on.
        since = cluster.log_size(broken)
        cluster.kill_backend(broken)
        cluster.await_log(broken, "reinitializing", since)
        (upstream,), = wait_for(lambda: cluster.sql("SHOW primary_conninfo", node=broken), "it is back", errors=NOT_YET)
        assert f"port='{cluster.nodes[primary].port}'" not in upstream, upstream
    cluster.start(primary)
    wait_for(lambda: not (cluster.nodes[broken].data / "pgquorum.fallback.conf").exists(), "the fallback ends")


def a_smart_shutdown_hands_over(_, cluster):
    primary, *_ = ready(cluster)
    with contextlib.closing(cluster.connect(primary)):
        as_account(bindir() / "pg_ctl", "stop", "-W", "-m", "smart", "-D", cluster.nodes[primary].data)
        cluster.await_primary(other_than=primary)
        wait_for(lambda: not cluster.runs(primary), "it stops, and does not come back as a standby", 60)
    cluster.start(primary)
    cluster.await_healthy()


def a_primary_that_cannot_fork_stays_only_for_its_sessions(_, cluster):
    primary, other, _ = ready(cluster)
    postmaster = cluster.postmaster(primary)
    reason = "SELECT reason FROM system.cluster_health WHERE node_id = %s AND status = 'degraded' AND role = 'primary'"
    with contextlib.closing(cluster.admin(primary)) as session:
        as_account("prlimit", "--pid", postmaster, "--nproc=1:")
        wait_for(lambda: "cannot start a process" in str(cluster.sql(reason, (primary,), other)), "it is degraded")
        session.cursor().execute("INSERT INTO t VALUES (2)")
    wait_for(lambda: cluster.health(other)[primary][0] != "primary", "it is replaced", errors=NOT_YET)
    cluster.await_primary(other_than=primary)
    wait_for(lambda: not os.path.exists(f"/proc/{postmaster}"), "it ends, as it cannot start as a standby")
    cluster.start(primary)
    cluster.await_healthy()


main(a_primary_that_cannot_fork_stays_only_for_its_sessions, a_primary_that_admits_no_member_is_replaced,
     it_stays_without_a_proven_successor, a_typo_on_one_standby_does_not_hold_up_the_other,
     a_smart_shutdown_hands_over, shared=three_nodes)
