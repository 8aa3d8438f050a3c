#!/usr/bin/python3
"""Coordinators under what handles a database or a server as a whole."""
from pgquorum_tap import main, wait_for
from pgquorum_tap.backup import copy_url, detached_backup, error_of
from pgquorum_tap.databases import OWNER, Databases, create_owner, sql
from pgquorum_tap.sharding import PREPARES


def coordinator_and_group(test):
    clusters = test.cluster(nodes=1, settings={"max_worker_processes": 24}), test.cluster(nodes=1, settings=PREPARES)
    for cluster in clusters:
        create_owner(cluster.url())
    return clusters


def distributed(shared, name):
    """A database whose orders are in the database of the same name at the group."""
    url, group = (cluster.url() for cluster in shared)
    shop = Databases(url, name)
    sql(group, "postgres", f"CREATE DATABASE {name}")
    sql(group, name, "CREATE EXTENSION pgquorum")
    sql(url, name, f"SELECT system.add_shard_group('one', '{group}&dbname={name}')")
    sql(url, name, "ALTER TABLE orders DROP items", "SELECT system.distribute_table('orders', 'id', 2)", user=OWNER)
    await_resolver(url, name)
    return shop.write(url)


def await_resolver(url, name):
    wait_for(lambda: sql(url, "postgres", f"SELECT 1 FROM pg_stat_activity WHERE datname = '{name}' "
                                          "AND backend_type = 'pgquorum sharding resolver'"), f"{name} has a resolver")


def each_database_has_its_own_groups(_, shared):
    url, group = (cluster.url() for cluster in shared)
    first, second = distributed(shared, "first"), distributed(shared, "second")
    second.write(url).check(url)
    assert error_of(sql, url, "second", f"SELECT system.add_shard_group('two', '{group}&dbname=first')").pgcode == "55000"
    first.write(url).check(url)


def a_coordinator_is_a_template_and_is_renamed(_, shared):
    url = shared[0].url()
    shop = distributed(shared, "model")
    sql(url, "postgres", "CREATE DATABASE cloned TEMPLATE model", user=OWNER)
    assert error_of(sql, url, "cloned", "DELETE FROM orders").pgcode == "55000"
    await_resolver(url, "model")
    shop.write(url)
    sql(url, "postgres", "ALTER DATABASE model RENAME TO renamed", user=OWNER)
    shop.rows = {"renamed": shop.rows["model"]}
    await_resolver(url, "renamed")
    shop.write(url).check(url)


def a_coordinator_is_detached_and_drops_the_extension(_, shared):
    cluster, url = shared[0], shared[0].url()
    shop = distributed(shared, "leaving")
    with copy_url(detached_backup(cluster, "node1", cluster.directory / "node1" / "copy"), cluster.account) as detached:
        assert error_of(sql, detached, "leaving", "DELETE FROM orders").pgcode == "55000"
        sql(detached, "leaving", "DROP EXTENSION pgquorum CASCADE")
    shop.write(url)
    assert error_of(sql, url, "leaving", "DROP EXTENSION pgquorum").pgcode == "2BP01"
    sql(url, "leaving", "SELECT system.undistribute_table('orders')", "SELECT system.remove_shard_group('one')")
    wait_for(lambda: not sql(url, "leaving", "TABLE system.shard_groups"), "the group is removed")
    sql(url, "leaving", "DROP EXTENSION pgquorum")
    shop.write(url).check(url)


main(each_database_has_its_own_groups, a_coordinator_is_a_template_and_is_renamed,
     a_coordinator_is_detached_and_drops_the_extension, shared=coordinator_and_group)
