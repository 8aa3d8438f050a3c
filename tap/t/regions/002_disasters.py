#!/usr/bin/python3
"""Regions in network namespaces that are cut apart, and two regions without a third."""
import re
import time

from pgquorum_tap import WriteLoad, main, wait_for
from pgquorum_tap.by_hand import ByHand
from pgquorum_tap.cluster import NOT_YET, pgquorum
from pgquorum_tap.operating import await_rows
from pgquorum_tap.regions import REGIONS, await_home, configure, kill_region, sides, start_region, stretch
from pgquorum_tap.runbook import Runbook

ACCEPTABLE_LAG_S = 15


def automatic(test):
    network = test.network(5)
    cluster = stretch(test.cluster(nodes=5, witness=True, network=network))
    configure(cluster, region_failover_timeout=3, max_acceptable_lag=ACCEPTABLE_LAG_S, region_failover="automatic")
    return cluster, network


def cut(network, these, those):
    for this in these:
        for that in those:
            network.partition(this, that)


def a_takeover_loses_no_more_than_its_bound(test):
    cluster, network = automatic(test)
    (home, other), old = sides(cluster), cluster.await_primary()
    load = WriteLoad(cluster)
    load.add_client("inside", node=old, prepare=lambda: network.enter(old))
    with load:
        load.await_acknowledged(20)
        began = time.monotonic()
        cut(network, REGIONS[home], ["node5", *REGIONS[other]])
        wait_for(lambda: load.last_node() in REGIONS[other], "the other region acknowledges")
        test.note(f"takeover after {time.monotonic() - began:.1f} s")
        network.heal_all()
        await_home(cluster, other)
    assert load.overlap_ms() == 0
    kept = set(cluster.sql(f"SELECT client, number FROM {load.table}"))
    missing = [attempt for attempt in load.attempts() if (attempt.client, attempt.number) not in kept]
    lost = [attempt.ended for attempt in missing if attempt.outcome == "acknowledged"]
    assert lost and max(lost) - min(lost) <= ACCEPTABLE_LAG_S
    listed = cluster.value("SELECT count(*) FROM system.lost_transactions", node=old)
    test.note(f"{len(lost)} acknowledged commits of {max(lost) - min(lost):.1f} s are lost, {listed} are listed")
    assert len(lost) <= listed <= len(missing)
    assert cluster.value("SELECT count(*) FROM system.failover_history WHERE reason = 'region lost' AND success") == 1


def a_region_that_lags_does_not_take_over(test):
    cluster, _ = automatic(test)
    (home, other), old = sides(cluster), cluster.await_primary()
    survivor = REGIONS[other][0]
    for node in REGIONS[other]:
        cluster.freeze_walsenders(old, f"walsender pgquorum_replicator {cluster.nodes[node].host}(")
    cluster.sql("CREATE TABLE kept AS SELECT 1 AS n")
    await_rows(cluster, f"SELECT lag_ms > {ACCEPTABLE_LAG_S}000 AND lag_bytes > 0 AND problem <> '' FROM system.regions "
                        "WHERE is_local", [(True,)], survivor)
    kill_region(cluster, home)
    wait_for(lambda: any("known to be within max_acceptable_lag" in cluster.log_since(node) for node in cluster.nodes),
             "the leader declines")
    lag = cluster.value("SELECT lag_ms FROM system.regions WHERE is_local", node=survivor)
    lease = cluster.value("SELECT setting::int FROM system.settings WHERE name = 'pgquorum.lease_duration'", node=survivor)
    loss = cluster.value("SELECT loss FROM system.plan_region_failover(NULL, true)", node=survivor)
    assert "are known to be missing" in loss and int(re.findall(r"(\d+) ms", loss)[0]) >= lag + lease, loss
    start_region(cluster, home)
    assert cluster.sql("TABLE kept") == [(1,)]


def of_two_regions_the_primarys_has_the_majority(test):
    cluster = test.cluster(ByHand, nodes=4)
    for node in ("node2", "node3", "node4"):
        cluster.join(node)
    stretch(cluster)
    for region in ("us-east", "us-west"):
        pgquorum("dr", "switchover", region, "--url", cluster.url())
        await_home(cluster, region)
        await_rows(cluster, "SELECT role, votes FROM system.regions ORDER BY 1", [("primary", 2), ("standby", 1)])
    kill_region(cluster, "us-east")
    configure(cluster, rpo_target=59)  # which needs the majority
    cluster.sql("CREATE TABLE kept AS SELECT 1 AS n")
    start_region(cluster, "us-east")
    cluster.await_caught_up()
    kill_region(cluster, "us-west")
    promote = ("promote-to-primary", "--force", "--url", cluster.node_url("node3"))
    wait_for(lambda: "force-quorum" in pgquorum(*promote, check=False).stderr, "the hint names the way")
    with Runbook("runbooks/lost-region.md", cluster, "Without a third site") as book:
        book.run("Without a third site", "node3", "node3")
    wait_for(lambda: cluster.sql("INSERT INTO kept TABLE kept RETURNING n") == [(1,)], "us-east writes", errors=NOT_YET)
    await_rows(cluster, "SELECT votes FROM system.regions WHERE role = 'primary'", [(2,)])


main(a_takeover_loses_no_more_than_its_bound, a_region_that_lags_does_not_take_over, of_two_regions_the_primarys_has_the_majority)
