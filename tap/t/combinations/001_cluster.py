#!/usr/bin/python3
"""Several databases, templates, dumps and subscriptions on a cluster that fails over, has routers and takes backups."""
import copy
import re

from psycopg2.extensions import make_dsn

from pgquorum_tap import main, wait_for
from pgquorum_tap.backup import BackedUp, Restored, copy_url, detached_backup
from pgquorum_tap.cluster import NOT_YET, bindir, run
from pgquorum_tap.databases import ORDERS, OWNER, Databases, create_owner, primary_url, restore_dump, sql
from pgquorum_tap.routing import Routed
from pgquorum_tap.stock import StockCluster

APPLY_WORKERS = "SELECT count(pid) FROM pg_stat_subscription"
PORT = "SELECT current_setting('port')::int"


class RoutedAndBackedUp(BackedUp, Routed):
    pass


def three_nodes(test):
    cluster = test.cluster(RoutedAndBackedUp, settings={"wal_retrieve_retry_interval": "200ms", "max_worker_processes": 24})
    create_owner(primary_url(cluster))
    return cluster.configure()


def databases_and_their_copies_survive_a_failover(_, cluster):
    old = cluster.await_primary()
    shop = Databases(primary_url(cluster), "failing").copy(primary_url(cluster))
    cluster.kill(old)
    cluster.await_primary(other_than=old)
    shop.copy(primary_url(cluster))
    cluster.start(old)
    cluster.await_routers()
    cluster.await_caught_up()
    shop.check(cluster.node_url(old))
    dumped = shop.rows["failing"]
    restore_dump(cluster.node_url(old), "failing", primary_url(cluster), "from_a_standby", OWNER)
    assert sql(primary_url(cluster), "from_a_standby", ORDERS) == [(key,) for key in dumped]


def the_dump_of_a_copy_is_the_dump_of_its_template(_, cluster):
    url = primary_url(cluster)
    Databases(url, "model")
    sql(url, "postgres", "CREATE DATABASE replica TEMPLATE model", user=OWNER)
    model, replica = (re.sub(r"\\(un)?restrict .*", "", run(bindir() / "pg_dump", make_dsn(url, dbname=name, user=OWNER)).stdout)
                      for name in ("model", "replica"))
    assert model == replica and "COPY public.orders" in model


def a_router_serves_databases_and_their_copies(_, cluster):
    """Its pools hold connections to the template, and to databases whose extension is dropped."""
    url = cluster.router_url(cluster.standbys()[0])
    Databases(url, "routed").copy(url).copy(url).drop_extension(url).check(primary_url(cluster))


def a_routed_client_backs_up_and_looks_back(test, cluster):
    url = cluster.router_url(cluster.standbys()[0])
    shop = Databases(url, "looking")
    sql(url, "postgres", "SELECT system.wait_job(system.backup('incremental'))", "SELECT system.create_restore_point('routed')")
    sql(url, "looking", "DELETE FROM orders")
    past = "SELECT id FROM system.flashback_query(NULL::orders, 'name:routed')"
    assert sql(url, "looking", past) == [(1,)]
    sql(url, "looking", "SELECT system.flashback_close()")
    shop.check(test.cluster(Restored, source=cluster, target="name:routed").url())
    assert sql(url, "looking", ORDERS) == [], "the router still leads to the origin"


def a_restore_has_all_databases(_, cluster):
    """They are younger than the backup, so they come from the WAL."""
    shop = Databases(primary_url(cluster), "saved").copy(primary_url(cluster))
    cluster.sql("SELECT system.create_restore_point('copied')")
    saved = copy.deepcopy(shop)
    shop.drop_extension(primary_url(cluster))
    cluster.archive_all()
    with copy_url(cluster.restore("name:copied")[0], cluster.account) as url:
        saved.copy(url).drop_extension(url)
    with copy_url(cluster.restore("latest")[0], cluster.account) as url:
        shop.check(url)


def a_detached_copy_has_all_databases(_, cluster):
    shop, primary = Databases(primary_url(cluster), "detached").copy(primary_url(cluster)), cluster.await_primary()
    with copy_url(detached_backup(cluster, primary, cluster.new_path()), cluster.account) as url:
        copy.deepcopy(shop).copy(url).drop_extension(url).copy(url)
        sql(url, "postgres", "DROP EXTENSION pgquorum", "SELECT pg_switch_wal()")
        assert sql(url, "postgres", "SHOW archive_mode") == [("off",)]
        assert sql(cluster.router_url(primary), "detached", PORT) == [(cluster.nodes[primary].port,)]
    shop.write(primary_url(cluster))
    cluster.archive_all()
    with copy_url(cluster.restore("latest")[0], cluster.account) as url:
        shop.check(url)


def await_orders(url, database, *ids):
    wait_for(lambda: sql(url, database, ORDERS) == [(key,) for key in ids], f"{database} has {ids}", errors=NOT_YET)


def no_copy_takes_a_subscribers_changes(test, cluster):
    """Two databases subscribe to different ones. They pause while copies are made, so that the slots are free to take."""
    source, url = test.cluster(StockCluster, nodes=1, settings={"wal_level": "logical"}).url(), primary_url(cluster)
    for name in ("east", "west"):
        sql(source, "postgres", f"CREATE DATABASE {name}")
        sql(source, name, "CREATE TABLE orders (id int PRIMARY KEY)", "CREATE PUBLICATION p FOR ALL TABLES")
        Databases(url, name)
        sql(url, name, f"CREATE SUBSCRIPTION {name} CONNECTION '{make_dsn(source, dbname=name)}' PUBLICATION p "
                       "WITH (copy_data = false)")
    sql(source, "west", "INSERT INTO orders VALUES (2)")
    await_orders(url, "west", 1, 2)
    cluster.sql("SELECT system.create_restore_point('subscribed')")
    cluster.archive_all()
    copies = cluster.restore("name:subscribed")[0], detached_backup(cluster, cluster.await_primary(), cluster.new_path())
    sql(url, "east", "ALTER SUBSCRIPTION east DISABLE")
    sql(url, "postgres", "CREATE DATABASE east_cloned TEMPLATE east")
    restore_dump(url, "east", url, "east_restored")
    sql(source, "east", "INSERT INTO orders VALUES (3)")
    with copy_url(copies[0], cluster.account) as restored, copy_url(copies[1], cluster.account) as detached:
        sql(url, "east", "ALTER SUBSCRIPTION east ENABLE")
        await_orders(url, "east", 1, 3)
        assert [sql(place, "east", APPLY_WORKERS) for place in (url, restored, detached)] == [[(2,)], [(0,)], [(0,)]]
        for place, name in ((restored, "east"), (detached, "east"), (url, "east_cloned"), (url, "east_restored")):
            assert sql(place, name, ORDERS) == [(1,)], (place, name)


main(databases_and_their_copies_survive_a_failover, the_dump_of_a_copy_is_the_dump_of_its_template,
     a_router_serves_databases_and_their_copies, a_routed_client_backs_up_and_looks_back, a_restore_has_all_databases,
     a_detached_copy_has_all_databases, no_copy_takes_a_subscribers_changes, shared=three_nodes)
