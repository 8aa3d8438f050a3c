#!/usr/bin/python3
"""A cluster and its standby cluster, with each of the capabilities that the tests of pairs leave out."""
import copy

from pgquorum_tap import main, wait_for
from pgquorum_tap.backup import copy_url, detached_backup
from pgquorum_tap.cluster import NOT_YET, bindir, pgquorum
from pgquorum_tap.databases import ORDERS, OWNER, Databases, create_owner, primary_url, restore_dump, sql
from pgquorum_tap.instances import Instances
from pgquorum_tap.pair import Pair, dr
from pgquorum_tap.routing import Routed
from pgquorum_tap.sites import CLUSTER_SETTINGS, GROUP, Sites


class RoutedStandby(Routed):
    def await_routers(self):
        """It has no primary that they could reach."""


def two_clusters(test):
    west = test.cluster(Routed, nodes=1, settings=CLUSTER_SETTINGS)
    east = test.cluster(RoutedStandby, nodes=1, standby_of=west)
    create_owner(west.url())
    return Pair(west, east).await_roles("sandbox"), west, east


def databases_and_their_copies_switch_over(_, shared):
    pair, west, east = shared
    shop = Databases(primary_url(pair)).copy(primary_url(pair))
    pair.switch_over("standby")
    shop.copy(primary_url(pair))
    pair.await_caught_up()
    shop.check(west.node_url("node1"))
    restore_dump(west.node_url("node1"), "shop", east.url(), "from_the_standby", OWNER)
    assert sql(east.url(), "from_the_standby", ORDERS) == [(key,) for key in shop.rows["shop"]]
    pair.switch_over("sandbox")
    shop.check(primary_url(pair))


def a_router_writes_while_its_cluster_is_the_primary_one(_, shared):
    pair, west, east = shared
    shop = Databases(west.router_url(), "routed")
    for name, cluster in (("standby", east), ("sandbox", west)):
        pair.switch_over(name)
        Routed.await_routers(cluster)
        shop.write(cluster.router_url())
    shop.check(primary_url(pair))


def a_detached_copy_leaves_the_pair_alone(_, shared):
    pair, west, east = shared
    shop = Databases(primary_url(pair), "detached")
    pair.await_caught_up()
    with copy_url(detached_backup(east, "node1", east.directory / "node1" / "copy"), east.account) as url:
        copy.deepcopy(shop).drop_extension(url)
        assert west.value("SELECT count(*) FROM pg_stat_replication") == 1
        shop.write(primary_url(pair))
    pair.switch_over("standby")
    shop.drop_extension(primary_url(pair))
    pair.switch_over("sandbox")
    shop.check(primary_url(pair))


def a_major_upgrade_is_refused(_, shared):
    pair, west, east = shared
    for cluster, text in ((west, "with a partner cannot be upgraded"), (east, "")):
        new = cluster.directory / "node1" / "new"
        done = pgquorum("cluster", "upgrade", "--data", cluster.nodes["node1"].data, "--new-data", new, "--bindir", bindir(),
                        check=False)
        assert done.returncode != 0 and text in done.stderr and not new.exists(), done
    pair.await_roles("sandbox")


def a_cluster_with_fusion_storage_is_not_paired(test, _):
    cluster = test.cluster(Instances, nodes=1)
    assert "fusion tables stay on their storage" in dr(cluster, "node1", "token", check=False).stderr
    assert cluster.sql("TABLE system.dr_status") == []


def a_site_switches_over(test, shared):
    """Both sites write before and after each switchover, and also while they cannot hear each other."""
    pair, _, _ = shared
    other = test.cluster(Sites, nodes=1)
    for site in (pair, other):
        site.sql("CREATE TABLE orders (id int PRIMARY KEY)")
    other.sql(f"SELECT system.create_replication_group('{GROUP}')")
    pair.sql(f"SELECT system.join_replication_group('{GROUP}', %s, %s)", (other.address("node1"), pair.url()))
    wait_for(lambda: other.sql("SELECT 1 FROM system.replication_peers WHERE state = 'streaming' AND sending"), "both stream")
    other.sql(f"SELECT system.add_replicated_table('{GROUP}', 'orders')")
    ids = []

    def write():
        for site in (pair, other):
            ids.append((len(ids),))
            site.sql("INSERT INTO orders VALUES (%s)", ids[-1])
    for name in ("standby", "sandbox"):
        write()
        other.cut()
        write()
        pair.switch_over(name)
        write()
        other.heal()
        wait_for(lambda: pair.sql(ORDERS) == other.sql(ORDERS) == ids, "both sites have all rows", errors=NOT_YET)
    assert other.sql(f"SELECT * FROM system.verify_convergence('{GROUP}')") == []


main(databases_and_their_copies_switch_over, a_router_writes_while_its_cluster_is_the_primary_one,
     a_detached_copy_leaves_the_pair_alone, a_major_upgrade_is_refused, a_cluster_with_fusion_storage_is_not_paired,
     a_site_switches_over, shared=two_clusters)
