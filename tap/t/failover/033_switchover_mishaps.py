#!/usr/bin/python3
"""A switchover or a shutdown that meets a fault leaves a primary, and says what happened."""
import contextlib
import os
import signal

import psycopg2

from pgquorum_tap import main, wait_for
from pgquorum_tap.cluster import NOT_YET, bindir
from pgquorum_tap.machine import as_account
from pgquorum_tap.operating import await_promotable, call, refused, staffed


def ready(cluster):
    """Returns the primary and the standbys."""
    await_promotable(cluster)
    return cluster.await_primary(), *cluster.standbys()


def lead_and_serve(cluster):
    """The same, once the primary is the Raft leader too: a switchover hands over both."""
    def together():
        primary, first, second = ready(cluster)
        if cluster.value("SELECT leader FROM system.raft_status", node=primary) == primary:
            return primary, first, second
        call(cluster, "ops", second, "failover(%s)", first)
        return None
    return wait_for(together, "the primary leads", 120, (psycopg2.Error,))


def await_reason(cluster, node, text, asked):
    reason = "SELECT coalesce(reason, '') FROM system.cluster_health WHERE node_id = %s"
    for member in asked:
        wait_for(lambda n=member: text in cluster.value(reason, (node,), n), f"{member} says of {node}: {text}", 60, NOT_YET)


def nothing_is_risked_while_a_standby_is_down(_, cluster):
    primary, standby, down = lead_and_serve(cluster)
    cluster.stop(down)
    await_reason(cluster, down, "not running", (primary, standby))
    refused("RX100", "it is down", cluster, "ops", standby, "failover(%s)", down)
    path = cluster.nodes[primary].data / "postgresql.conf"
    before = path.read_text()
    path.write_text(before + "work_mem 1 2\n")
    cluster.sql("SELECT pg_reload_conf()", node=primary)
    await_reason(cluster, primary, "syntax error", (primary, standby))
    refused("RX100", "may not start again", cluster, "ops", standby, "failover(%s)", standby)
    path.write_text(before)
    cluster.sql("SELECT pg_reload_conf()", node=primary)
    cluster.start(down)
    cluster.await_healthy()


def a_smart_shutdown_survives_impatient_signals(_, cluster):
    primary, *_ = ready(cluster)
    postmaster = cluster.postmaster(primary)
    with contextlib.closing(cluster.connect(primary)):
        os.kill(postmaster, signal.SIGTERM)

        def interrupted_to_its_end():
            if not cluster.runs(primary):
                return True
            with contextlib.suppress(ProcessLookupError):
                os.kill(postmaster, signal.SIGINT)
            return False
        wait_for(interrupted_to_its_end, "it stops, and does not come back as a standby", 60)
    cluster.await_primary(other_than=primary)
    assert " shut down" in as_account(bindir() / "pg_controldata", cluster.nodes[primary].data).stdout
    cluster.start(primary)
    cluster.await_healthy()


def a_primary_that_has_lost_a_file_is_replaced(_, cluster):
    """It returns as a standby that still refuses logins, and libpq then tries no further host. So each node is asked."""
    primary, *_ = ready(cluster)
    database = cluster.value("SELECT oid FROM pg_database WHERE datname = 'postgres'")
    (cluster.nodes[primary].data / "base" / str(database) / "PG_VERSION").unlink()
    others = set(cluster.nodes) - {primary}
    (successor,) = wait_for(lambda: [node for node in others if not cluster.value("SELECT pg_is_in_recovery()", node=node)],
                            "another node is the primary", errors=(psycopg2.OperationalError,))
    wait_for(lambda: cluster.sql("CREATE TABLE afterwards ()", node=successor) or True, "it writes", errors=(psycopg2.Error,))


main(nothing_is_risked_while_a_standby_is_down, a_smart_shutdown_survives_impatient_signals,
     a_primary_that_has_lost_a_file_is_replaced, shared=staffed)
