#!/usr/bin/python3
"""Planned maintenance: a node is drained, stopped, started and put back in service; a standby is reinitialized."""
import concurrent.futures

import psycopg2

from pgquorum_tap import main, wait_for
from pgquorum_tap.operating import await_promotable, await_rows, call, login, refused, staffed

DRAINS = "SELECT node_id, state, sessions FROM system.drains"


def refuses_clients(cluster, node):
    try:
        login(cluster, "app", node).close()
    except psycopg2.OperationalError as error:
        return "drained for maintenance" in str(error)
    return False


def a_drain_waits_for_sessions_and_ends_them_at_its_timeout(test, cluster):
    node, other = cluster.standbys()
    refused("22023", "at most one hour", cluster, "ops", other, "drain_node(%s, '2 h')", node)
    polite, stubborn, operator = login(cluster, "app", node), login(cluster, "app", node), login(cluster, "ops", node)
    with concurrent.futures.ThreadPoolExecutor() as pool:
        drain = pool.submit(call, cluster, "ops", other, "drain_node(%s)", node)
        await_rows(cluster, DRAINS, [(node, "draining", 2)], other)
        assert cluster.value("SELECT extract(epoch FROM deadline - requested_at) FROM system.drains", node=other) == 300
        assert refuses_clients(cluster, node)
        polite.close()
        await_rows(cluster, DRAINS, [(node, "draining", 1)], other)
        stubborn.cursor().execute("SELECT 1")
        assert not drain.done()
        assert call(cluster, "ops", node, "drain_node(%s, '200 ms')", node) == f"{node} is drained" == drain.result()
    try:
        stubborn.cursor().execute("SELECT 1")
    except psycopg2.OperationalError:
        pass
    else:
        raise AssertionError("the session outlived the drain")
    operator.cursor().execute("SELECT 1")
    for function in ("failover(%s)", "force_failover(%s)", "schedule_switchover(now() + '1 h', %s)"):
        refused("RX100", "it is drained", cluster, cluster.account, other, function, node)
    call(cluster, "ops", other, "undrain_node(%s)", node)
    login(cluster, "app", node).close()
    await_promotable(cluster)


def maintenance_of_the_primary(test, cluster):
    node, (asked, _), admin = cluster.await_primary(), cluster.standbys(), cluster.account
    assert call(cluster, "ops", node, "drain_node(%s)", node).startswith(f"{node} hands over to ")
    primary = cluster.await_primary(other_than=node)
    await_rows(cluster, DRAINS, [(node, "drained", 0)], asked)
    standby = next(n for n in cluster.standbys() if n != node)
    wait_for(lambda: cluster.health(primary)[standby][1] == cluster.health(node)[standby][1] == "healthy",
             f"{standby} is healthy", errors=(psycopg2.Error,))
    assert call(cluster, admin, primary, "stop_node(%s)", node) == f"{node} is stopped"
    wait_for(lambda: not cluster.runs(node), "its processes are gone")
    assert cluster.sql(DRAINS) == [(node, "offline", None)]
    refused("55000", "no majority", cluster, admin, primary, "stop_node(%s)", standby)
    refused("55000", "no majority", cluster, admin, primary, "reinitialize_node(%s)", standby)
    cluster.start(node)
    await_rows(cluster, DRAINS, [(node, "drained", 0)], primary)
    wait_for(lambda: refuses_clients(cluster, node), "it still refuses clients")
    call(cluster, "ops", primary, "undrain_node(%s)", node)
    await_promotable(cluster)
    login(cluster, "app", node).close()


def a_forced_failover_and_a_new_base_backup(test, cluster):
    old, (target, asked), admin = cluster.await_primary(), cluster.standbys(), cluster.account
    cluster.sql("CREATE TABLE t AS SELECT generate_series(1, 1000) i; CHECKPOINT")
    assert call(cluster, admin, asked, "force_failover(%s)", target) == target
    await_promotable(cluster)
    cluster.sql("CHECKPOINT", node=old)
    (cluster.nodes[old].data / cluster.value("SELECT pg_relation_filepath('t')")).write_bytes(b"")
    assert call(cluster, admin, asked, "reinitialize_node(%s)", old) == f"{old} is reinitialized"
    assert cluster.value("SELECT count(*) FROM t", node=old) == 1000
    assert cluster.sql("SELECT node_id, state, requested_by FROM system.reinitializations", node=asked) == \
        [(old, "succeeded", admin)]
    await_promotable(cluster)


main(a_drain_waits_for_sessions_and_ends_them_at_its_timeout, maintenance_of_the_primary, a_forced_failover_and_a_new_base_backup,
     shared=staffed)
