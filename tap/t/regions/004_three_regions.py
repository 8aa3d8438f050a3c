#!/usr/bin/python3
"""The documented clusters with data in three regions, each losing the primary's region."""
from pgquorum_tap import Checker, WriteLoad, main, wait_for
from pgquorum_tap.operating import await_promotable, await_rows
from pgquorum_tap.regions import await_voters, configure


def lose_the_first_region(test, **sizes):
    cluster = test.cluster(nodes=sum(sizes.values()))
    primary = cluster.await_primary()
    names = iter(sorted(cluster.nodes, key=lambda node: node != primary))
    regions = {region: [next(names) for _ in range(size)] for region, size in sizes.items()}
    home, second, _ = regions.values()
    configure(cluster, geo_replication=True, **{f"cluster.regions.{name}": ", ".join(nodes) for name, nodes in regions.items()},
              region_failover_priority=",".join(regions), region_failover_timeout=3, region_failover="automatic",
              replication_factor=3)
    await_voters(cluster, home)
    await_promotable(cluster)
    cluster.sql("CREATE TABLE early AS SELECT 1")
    for node in cluster.nodes:
        await_rows(cluster, "SELECT to_regclass('early') IS NOT NULL", [(True,)], node)
    await_rows(cluster, "SELECT count(*) FROM system.regions WHERE role = 'standby' AND lag_ms < 2000", [(2,)])
    for node in reversed(home):
        cluster.kill(node)
    wait_for(lambda: cluster.primary() in second, "the next region has taken over", 120)
    with WriteLoad(cluster) as load:
        load.await_acknowledged(20)
        for node in home:
            cluster.start(node)
        cluster.await_healthy()
    Checker(cluster, load).check()
    assert cluster.sql("SELECT status FROM system.dr_measurements, early WHERE scenario = 'region'") == [("met",)]


def five_nodes(test):
    lose_the_first_region(test, us_west=2, us_east=2, eu_west=1)


def eight_nodes(test):
    lose_the_first_region(test, us_east=3, eu_west=3, apac=2)


main(five_nodes, eight_nodes)
