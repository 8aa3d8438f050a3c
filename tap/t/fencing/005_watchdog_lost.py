#!/usr/bin/python3
"""A primary that loses its lease, or its required watchdog."""
from pgquorum_tap import main, wait_for
from pgquorum_tap.fencing import await_armed, await_watchdog, configure, use_device, with_devices


def without_a_lease_it_restarts_as_a_standby_and_disarms(_test, shared):
    cluster, devices = shared
    primary = cluster.await_primary()
    standbys = cluster.standbys()
    configure(cluster, watchdog_timeout="6s", demote_timeout="10min")
    await_watchdog(cluster, primary, "timeout_ms = 6000")
    for node in standbys:
        cluster.pause(node)
    try:
        cluster.await_log(primary, "no lease for half of pgquorum.watchdog_timeout")
        wait_for(lambda: not devices[primary].armed(), "it is disarmed")
    finally:
        for node in standbys:
            cluster.resume(node)
    cluster.await_healthy()
    await_armed(cluster, devices)


def without_its_required_device_it_switches_over(_test, shared):
    cluster, devices = shared
    old = cluster.await_primary()
    plain = devices[old].path.with_name("plain")
    plain.touch()
    plain.chmod(0o666)
    use_device(cluster, old, plain)
    cluster.await_primary(other_than=old, timeout=120)
    await_watchdog(cluster, old, "problem LIKE '%%is no watchdog device'")
    await_armed(cluster, devices)
    assert plain.read_text() == ""


main(without_a_lease_it_restarts_as_a_standby_and_disarms, without_its_required_device_it_switches_over,
     shared=with_devices)
