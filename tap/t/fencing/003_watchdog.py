#!/usr/bin/python3
"""The watchdog, with FIFOs for devices."""
import contextlib
import time

import psycopg2

from pgquorum_tap import main, wait_for
from pgquorum_tap.cluster import NOT_YET
from pgquorum_tap.fencing import await_armed, await_watchdog, configure, refused, use_device, with_devices


def it_follows_the_primary_and_is_disarmed_by_a_stop(_test, shared):
    cluster, devices = shared
    old = cluster.await_primary()
    assert devices[old].written.startswith("timeout=60\n."), devices[old].written
    wait_for(lambda: devices[old].written.endswith("..."), "it is fed")
    await_watchdog(cluster, old, "armed AND usable AND timeout_ms = 60000")
    target = cluster.standbys()[0]
    since = cluster.log_size(target)
    cluster.sql("SELECT system.failover(%s)", (target,), target)
    await_armed(cluster, devices)
    log = cluster.log_since(target, since)
    assert log.index("armed watchdog") < log.index("received promote request"), log
    cluster.await_healthy()

    cluster.stop(target)
    wait_for(lambda: not devices[target].armed(), "the stop has disarmed it")
    cluster.start(target)
    cluster.await_healthy()
    await_armed(cluster, devices)


def a_crash_leaves_it_armed_until_the_server_is_a_standby(_test, shared):
    cluster, devices = shared
    primary = cluster.await_primary()
    cluster.kill_postmaster(primary)
    wait_for(lambda: not cluster.runs(primary), "its processes have ended")
    assert devices[primary].armed()
    since = cluster.log_size(primary)
    cluster.start(primary)
    cluster.await_log(primary, "disarmed watchdog", since)
    cluster.await_healthy()

    primary = cluster.await_primary()
    since = cluster.log_size(primary)
    cluster.kill_backend(primary)
    cluster.await_log(primary, "disarmed watchdog", since)
    cluster.await_healthy()
    await_armed(cluster, devices)


def a_failover_from_a_hung_primary_waits_for_its_expiry(_test, shared):
    cluster, devices = shared
    old = cluster.await_primary()
    others = cluster.standbys()
    configure(cluster, watchdog_timeout="4s")
    await_watchdog(cluster, old, "timeout_ms = 4000")
    cluster.pause(old)
    wait_for(lambda: any(not cluster.value("SELECT pg_is_in_recovery()", node=node) for node in others), "a promotion",
             errors=NOT_YET)
    assert devices[old].armed() and time.monotonic() - devices[old].fed_at > 4
    wait_for(lambda: configure(cluster, others[0], watchdog_timeout="60s") is None, "the setting", errors=NOT_YET)
    cluster.kill(old)
    cluster.start(old)
    cluster.await_healthy()
    await_armed(cluster, devices)


def a_node_without_its_required_watchdog_is_not_promoted(_test, shared):
    cluster, devices = shared
    primary = cluster.await_primary()
    missing, busy = cluster.standbys()
    use_device(cluster, missing, devices[missing].path.with_name("absent"))
    await_watchdog(cluster, missing, "NOT usable AND problem LIKE '%%No such file%%'")
    refused(cluster, f"SELECT system.failover('{missing}')", "RX100", "watchdog is not usable")

    use_device(cluster, missing, "/dev/null")
    await_watchdog(cluster, missing, "NOT usable AND problem LIKE '%%is no watchdog device'")
    with contextlib.closing(cluster.admin(primary)) as session:
        devices[busy].close()
        await_watchdog(cluster, busy, "NOT usable AND problem LIKE 'no supervisor reads%%'")
        refused(cluster, f"SELECT system.failover('{busy}')", "RX100", "watchdog is not usable")
        session.cursor().execute("CREATE TABLE still_the_primary ()")

    configure(cluster, watchdog_mode="automatic")
    wait_for(lambda: cluster.sql("SELECT system.failover(%s)", (missing,), missing), "the switchover", errors=(psycopg2.Error,))
    configure(cluster, missing, watchdog_mode="off")
    await_watchdog(cluster, missing, "usable IS NULL")


main(it_follows_the_primary_and_is_disarmed_by_a_stop, a_crash_leaves_it_armed_until_the_server_is_a_standby,
     a_failover_from_a_hung_primary_waits_for_its_expiry, a_node_without_its_required_watchdog_is_not_promoted,
     shared=with_devices)
