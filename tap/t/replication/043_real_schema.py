#!/usr/bin/python3
"""An application's database goes from plain servers to three sites by `site init` and three statements, and stays equal
through a migration, writes everywhere and a cut. No site connects as a superuser."""
import contextlib

from pgquorum_tap import main, shop
from pgquorum_tap.cluster import pgquorum
from pgquorum_tap.migrations import SITE_ROLE
from pgquorum_tap.passwords import PASSWORD, ask_for_password
from pgquorum_tap.sites import GROUP, Sites

PLAIN = {"shared_preload_libraries": "pg_stat_statements", "wal_level": "replica", "track_commit_timestamp": "off",
         "max_worker_processes": 40, "pgquorum.replication_databases": "", "fsync": "off"}


class Application(Sites):
    extension = "plpgsql"
    tables = shop.TABLES

    def address(self, node):
        return f"postgresql://site:{PASSWORD}@127.0.0.1:{self.doors[node].port}/postgres"

    def as_owner(self, node, statement):
        with contextlib.closing(self.admin(node)) as connection, connection.cursor() as cursor:
            cursor.execute("SET ROLE app")
            cursor.execute(statement)

    def rows(self, node):
        return {table: self.contents(node, table) for table in self.tables}

    def assert_equal(self):
        """Also in the number of equal rows."""
        self.settle()
        for node in self.names():
            assert self.rows(node) == self.rows("node1"), node
            assert self.at(node, "SELECT message FROM system.replication_dead_letters") == [], node
        assert self.at("node2", f"SELECT * FROM system.verify_convergence('{GROUP}')") == []


def plain_servers(test):
    sites = test.cluster(Application, own_roles=True, nodes=3, settings=PLAIN)
    for node in sites.names():
        sites.at(node, "CREATE ROLE app; ALTER DATABASE postgres OWNER TO app")
    sites.at("node1", f"CREATE EXTENSION citext; GRANT CREATE ON SCHEMA public TO app; SET ROLE app; {shop.SCHEMA}")
    sites.as_owner("node1", shop.ROWS)
    return sites


def site_init_sets_the_parameters(_test, sites):
    def init(node, *words):
        return pgquorum("site", "init", "--data", sites.nodes[node].data, *words, check=False)
    file = sites.nodes["node1"].data / "postgresql.auto.conf"
    before = file.read_text()
    assert init("node1", "--database", "a,b").returncode == init("node1").returncode == 2
    assert "wal_level = 'logical' (was 'replica')" in init("node1", "--database", "postgres", "--dry-run").stderr
    assert file.read_text() == before
    for node in sites.names():
        assert "restart the server" in init(node, "--database", "postgres").stderr
        sites.stop(node)
        assert "set already" in init(node, "--database", "postgres").stderr
        sites.start(node)
        sites.at(node, f"CREATE EXTENSION pgquorum; {SITE_ROLE}")
    ask_for_password(sites, "site")
    kept = "SELECT current_setting('shared_preload_libraries'), current_setting('max_worker_processes')"
    assert sites.at("node1", kept) == [("pg_stat_statements, pgquorum", "40")]


def three_statements_change_no_row(_test, sites):
    before = sites.rows("node1")
    sites.at("node1", f"SELECT system.create_replication_group('{GROUP}')")
    sites.at("node1", f"SELECT system.add_replicated_schema('{GROUP}', 'public')")
    for node, through in (("node2", "node1"), ("node3", "node2")):
        sites.at(node, "SELECT system.join_replication_group(%s, %s, %s, copy_schema => true)",
                 (GROUP, sites.address(through), sites.address(node)))
        sites.await_value(node, "SELECT bool_and(captured) FROM system.replicated_tables", True)
    sites.assert_equal()
    assert sites.rows("node3") == before


def the_owner_migrates(_test, sites):
    for statement in shop.MIGRATION:
        sites.as_owner("node2", statement)
    sites.tables += ("review",)
    sites.as_owner("node3", "INSERT INTO tax VALUES (0.3); UPDATE tax SET rate = 0.4 WHERE rate = 0.30")
    sites.assert_equal()
    assert sites.at("node1", "SELECT count(DISTINCT token), to_regclass('orders_state')::text FROM orders") == \
        [(300, "orders_state")]


def all_sites_write(_test, sites):
    for node in sites.names():
        for statement in shop.business(node):
            sites.as_owner(node, statement)
    sites.assert_equal()
    assert sites.value("SELECT count(*) FROM orders", node="node1") == 303


def they_converge_after_a_cut(_test, sites):
    sites.cut()
    for node in sites.names():
        for statement in shop.business(f"{node} apart"):
            sites.as_owner(node, statement)
    sites.as_owner("node1", "DELETE FROM customer WHERE mail = 'user7@example.org'")
    sites.as_owner("node2", "INSERT INTO orders (customer, net) VALUES ('USER7@example.org', 1)")
    sites.as_owner("node3", "INSERT INTO store (name) VALUES ('store of node1 apart')")
    sites.heal()
    for node in sites.names():
        sites.await_value(node, "SELECT string_agg(table_name, ' ' ORDER BY table_name) FROM system.displaced_rows",
                          "orders staff store")
    sites.assert_equal()


main(site_init_sets_the_parameters, three_statements_change_no_row, the_owner_migrates, all_sites_write,
     they_converge_after_a_cut, shared=plain_servers)
