#!/usr/bin/python3
"""The cluster rehearses a switchover by itself, verifies it, and watches its copies and its standby cluster."""
import time

from pgquorum_tap import Checker, WriteLoad, main
from pgquorum_tap.backup import error_of
from pgquorum_tap.operating import await_promotable, await_rows
from pgquorum_tap.pair import await_problem, kill_all, paired
from pgquorum_tap.regions import configure

MISSING = "SELECT value FROM system.alert_values WHERE name = 'cluster.missing_copies'"


def a_drill_moves_the_primary_and_is_verified(_, cluster):
    old, (near, far) = cluster.await_primary(), cluster.standbys()
    configure(cluster, geo_replication=True, **{"cluster.regions.near": f"{old}, {near}", "cluster.regions.far": far})
    await_promotable(cluster)
    with WriteLoad(cluster) as load:
        load.await_acknowledged(20)
        configure(cluster, switchover_drill_time=int(time.time()) % 86400, test_frequency_days=0.00001)
        cluster.sql("ALTER SYSTEM SET switchover_drill = region", node=near)
        assert cluster.await_primary(other_than=old) == far
        await_rows(cluster, "SELECT requested_by, state FROM system.scheduled_switchover", [("switchover_drill", "succeeded")])
    await_rows(cluster, "SET ROLE pgquorum_monitor; SELECT status FROM system.failover_verification", [("passed",)] * 4)
    cluster.await_healthy()
    Checker(cluster, load).check()
    assert cluster.sql("SELECT status FROM system.dr_measurements WHERE scenario = 'region'") == [("met",)]
    configure(cluster, geo_replication=False)


def the_replication_factor_is_kept_and_watched(_, cluster):
    standby = cluster.standbys()[0]
    assert error_of(configure, cluster, replication_factor=4).pgcode == "22023"
    configure(cluster, replication_factor=3)
    assert "replication_factor" in str(error_of(cluster.sql, "SELECT system.remove_member(%s)", (standby,)))
    await_rows(cluster, MISSING, [("0",)])
    await_promotable(cluster)
    cluster.kill(standby)
    await_rows(cluster, MISSING, [("1",)])
    cluster.sql("SELECT system.remove_member(%s)", (standby,))
    configure(cluster, replication_factor=2)
    await_rows(cluster, MISSING, [("0",)])


def rare_health_checks_raise_no_false_alarm(test, _):
    pair, west, east = paired(test, nodes=(1, 1))
    for side in (west, east):
        configure(side, "node1", health_check_interval_seconds=5, switchover_timeout_seconds=300)
    stale = "SELECT problem FROM system.dr_status WHERE last_contact < now() - interval '3.5 s'"
    await_rows(west, stale, [(None,)])
    pair.switch_over("standby")
    kill_all(west)
    await_problem(east, "node1", "does not answer")


main(a_drill_moves_the_primary_and_is_verified, the_replication_factor_is_kept_and_watched,
     rare_health_checks_raise_no_false_alarm, shared=lambda test: test.cluster())
