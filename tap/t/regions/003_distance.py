#!/usr/bin/python3
"""Regions that are 50 ms apart."""
import shutil

from pgquorum_tap import Checker, WriteLoad, main, wait_for
from pgquorum_tap.operating import await_promotable, await_rows
from pgquorum_tap.regions import REGIONS, await_home, configure, kill_region, sides, start_region, stretch


def switchovers_and_a_synchronous_failover_lose_nothing(test):
    if not shutil.which("wirefilter"):
        test.skip("needs vde-wirefilter")
    network = test.network(5)
    cluster = stretch(test.cluster(nodes=5, witness=True, network=network))
    with network.far_away(REGIONS["us-east"], 50):
        await_rows(cluster, "SELECT count(*) > 0 FROM system.network_latency WHERE latency_ms >= 45", [(True,)])
        with WriteLoad(cluster) as load:
            for _ in range(10):
                _, other = sides(cluster)
                cluster.sql("SELECT system.failover_region(%s)", (other,), node=REGIONS[other][0])
                wait_for(lambda r=other: load.last_node() in REGIONS[r], "the other region acknowledges")
                await_home(cluster, other)
            home, other = sides(cluster)
            configure(cluster, inter_region_replication="sync", replication_mode="semi_sync")
            await_rows(cluster, "SELECT synchronous FROM system.regions WHERE role = 'standby'", [(True,)])
            await_promotable(cluster)
            kill_region(cluster, home)
            wait_for(lambda: cluster.primary() in REGIONS[other], "the other region has taken over")
            start_region(cluster, home)
        Checker(cluster, load).check()


main(switchovers_and_a_synchronous_failover_lose_nothing)
