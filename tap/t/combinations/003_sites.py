#!/usr/bin/python3
"""A multi-master site that is a cluster with backups, fusion tables and a shard group. The other site is one server."""
from pgquorum_tap import main, wait_for
from pgquorum_tap.backup import BackedUp, copy_url, detached_backup, error_of
from pgquorum_tap.databases import OWNER, create_owner, sql
from pgquorum_tap.sharding import PREPARES
from pgquorum_tap.sites import CLUSTER_SETTINGS, Sites

SETTINGS = PREPARES | {"pgquorum.replication_databases": "shop,depot", "max_worker_processes": 40, "max_replication_slots": 20}
STREAMS = "SELECT 1 FROM system.replication_peers WHERE state = 'streaming' AND sending"
STOCK = "SELECT id, n::bigint FROM stock ORDER BY id"


class Group:
    """The databases of one name at both sites. The group has that name too."""

    def __init__(self, urls, name):
        self.urls, self.name, self.count = urls, name, 0
        for url in urls:
            sql(url, "postgres", f"CREATE DATABASE {name} TEMPLATE template0", user=OWNER)
            sql(url, name, "CREATE EXTENSION pgquorum")
            sql(url, name, "CREATE TABLE stock (id text PRIMARY KEY, n crdt.pn_counter DEFAULT 0)", user=OWNER)
        first, second = (f"{url}&dbname={name}" for url in urls)
        sql(urls[0], name, f"SELECT system.create_replication_group('{name}')")
        sql(urls[1], name, f"SELECT system.join_replication_group('{name}', '{first}', '{second}')")
        wait_for(lambda: all(sql(url, name, STREAMS) for url in urls), "both sites stream")
        sql(urls[0], name, f"SELECT system.add_replicated_table('{name}', 'stock')", f"INSERT INTO stock VALUES ('{name}')")
        self.await_rows()

    def rows(self):
        return [(self.name, self.count)]

    def await_rows(self):
        wait_for(lambda: all(sql(url, self.name, STOCK) == self.rows() for url in self.urls), f"both sites have {self.rows()}")

    def converges(self):
        for url in self.urls:
            sql(url, self.name, "UPDATE stock SET n = n + 1", user=OWNER)
            self.count += 1
        self.await_rows()


def two_sites(test):
    cluster = test.cluster(BackedUp, nodes=1, fusion=True, settings=CLUSTER_SETTINGS | SETTINGS)
    urls = cluster.url(), test.cluster(Sites, nodes=1, settings=SETTINGS).url()
    for url in urls:
        create_owner(url)
    shop = Group(urls, "shop")
    return cluster.configure(), shop


def stays_apart(shop, url, database):
    """The copy has the present rows, gets no later ones and changes no site, also when it drops the extension."""
    before = shop.rows()
    shop.converges()
    assert sql(url, database, STOCK) == before
    assert "as a copy of site" in error_of(sql, url, database, "ALTER TABLE stock ADD note text").pgerror
    sql(url, database, "SELECT system.leave_replication_group('shop', force => true)", "DELETE FROM stock",
        "ALTER TABLE stock DROP n", "DROP EXTENSION pgquorum")
    shop.converges()


def each_database_has_its_own_group(_, shared):
    _, shop = shared
    depot = Group(shop.urls, "depot")
    for group in (shop, depot, depot):
        group.converges()
    sql(depot.urls[1], "depot", "SELECT system.leave_replication_group('depot')", "ALTER TABLE stock DROP n",
        "DROP EXTENSION pgquorum", "DELETE FROM stock")
    shop.converges()
    assert sql(depot.urls[0], "depot", STOCK) == depot.rows()


def a_site_is_a_template(_, shared):
    _, shop = shared
    for url in shop.urls:
        sql(url, "postgres", "CREATE DATABASE cloned TEMPLATE shop", user=OWNER)
        stays_apart(shop, url, "cloned")


def a_site_is_restored_and_looks_back(_, shared):
    cluster, shop = shared
    cluster.sql("SELECT system.create_restore_point('counted')")
    counted = shop.rows()
    shop.converges()
    assert sql(cluster.url(), "shop", "SELECT id, n::bigint FROM system.flashback_query(NULL::stock, 'name:counted')") == counted
    cluster.sql("SELECT system.flashback_close()")
    cluster.sql("SELECT system.create_restore_point('now')")
    cluster.archive_all()
    with copy_url(cluster.restore("name:now")[0], cluster.account) as url:
        stays_apart(shop, url, "shop")


def a_detached_site_stays_apart(_, shared):
    cluster, shop = shared
    data = detached_backup(cluster, "node1", cluster.new_path())
    with copy_url(data, cluster.account) as url:
        assert sql(url, "shop", "SHOW pgquorum.replication_databases") == [("",)]
        stays_apart(shop, url, "shop")


def a_table_is_of_one_kind(test, shared):
    cluster, shop = shared
    url, group = cluster.url(), test.cluster(nodes=1, settings=PREPARES)
    sql(url, "shop", f"SELECT system.add_shard_group('one', '{group.url()}')")
    for site in shop.urls:
        sql(site, "shop", "CREATE TABLE spread (id int PRIMARY KEY)", "CREATE TABLE shared (id int PRIMARY KEY)", user=OWNER)
    sql(url, "shop", "SELECT system.distribute_table('spread', 'id', 2)", "ALTER TABLE shared SET ACCESS METHOD fusion",
        user=OWNER)
    for statement in ("SELECT system.distribute_table('stock', 'id')", "SELECT system.distribute_table('shared', 'id')",
                      "ALTER TABLE stock SET ACCESS METHOD fusion", "ALTER TABLE spread SET ACCESS METHOD fusion",
                      "SELECT system.add_replicated_table('shop', 'spread')",
                      "SELECT system.add_replicated_table('shop', 'shared')"):
        assert error_of(sql, url, "shop", statement).pgcode in ("0A000", "55000"), statement
    for statement in ("ALTER TABLE spread ADD FOREIGN KEY (id) REFERENCES shared",
                      "ALTER TABLE shared ADD FOREIGN KEY (id) REFERENCES spread",
                      "CREATE TABLE child (id int REFERENCES shared); SELECT system.distribute_table('child', 'id', 2)",
                      "CREATE TABLE child (id int REFERENCES spread); ALTER TABLE child SET ACCESS METHOD fusion"):
        assert "with fusion table" in error_of(sql, url, "shop", statement).pgerror, statement
    change = "INSERT INTO {} VALUES (1), (2); UPDATE stock SET n = n + 1"
    sql(url, "shop", f"BEGIN; {change.format('spread')}; ROLLBACK", change.format("spread"), user=OWNER)
    shop.count += 1
    for mixed in (change.format("shared"), "INSERT INTO shared VALUES (9); INSERT INTO spread VALUES (9)"):
        assert "in one transaction" in error_of(sql, url, "shop", mixed).pgerror
    sql(url, "shop", "INSERT INTO shared TABLE spread", user=OWNER)
    shop.converges()
    assert sql(url, "shop", "SELECT count(*), sum(spread.id) FROM spread JOIN shared USING (id), stock") == [(2, 3)]
    assert sql(shop.urls[1], "shop", "TABLE spread UNION TABLE shared") == []


main(each_database_has_its_own_group, a_site_is_a_template, a_site_is_restored_and_looks_back, a_detached_site_stays_apart,
     a_table_is_of_one_kind, shared=two_sites)
