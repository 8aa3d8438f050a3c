#!/usr/bin/python3
"""Tables without a primary key stay insert-only while a site has the SQL functions of release 0.2.0."""
from pgquorum_tap import main, wait_for
from pgquorum_tap.sites import GROUP, Sites

SCHEMA = """CREATE TABLE audit (n int); CREATE TABLE later (n int);
CREATE SCHEMA s CREATE TABLE bag (n int) CREATE TABLE link (n int NOT NULL UNIQUE)"""
TABLES = ("audit", "later", "s.bag", "s.link")
INSERT_ONLY = "SELECT array_agg(table_name ORDER BY table_name) FROM system.replicated_tables WHERE insert_only"


def they_take_all_changes_once_every_site_is_updated(test):
    sites = test.cluster(Sites, nodes=3, settings={"fsync": "off", "max_prepared_transactions": 4})
    for node in sites.names():
        sites.at(node, "DROP EXTENSION pgquorum")
        sites.at(node, f"CREATE EXTENSION pgquorum VERSION '0.2.0'; {SCHEMA}")
    sites.outside = {"node3"}
    sites.group()
    sites.at("node1", f"SELECT system.add_replicated_schema('{GROUP}', 's'),"
                      f" system.add_replicated_table('{GROUP}', 'audit', insert_only => true)")
    sites.at("node1", "ALTER EXTENSION pgquorum UPDATE")
    sites.refused("node1", f"SELECT system.add_replicated_table('{GROUP}', 'later')", "55000", "insert_only => true")
    sites.at("node1", f"SELECT system.add_replicated_table('{GROUP}', 'later', insert_only => true)")
    for n, node in enumerate(sites.names()):
        for table in TABLES:
            sites.at(node, f"INSERT INTO {table} VALUES ({n})")
        for table in TABLES[2:]:
            sites.refused(node, f"DELETE FROM {table}", "0A000", "ALTER EXTENSION pgquorum UPDATE")
    sites.settle(*TABLES)
    assert sites.at("node1", f"SELECT * FROM system.verify_convergence('{GROUP}')") == []
    sites.at("node2", "ALTER EXTENSION pgquorum UPDATE")
    sites.at("node1", "DELETE FROM s.bag WHERE n = 0; UPDATE s.link SET n = 2 WHERE n = 0")
    sites.refused("node1", "DELETE FROM audit", "0A000", "insert_only => true")
    wait_for(lambda: sites.value("SELECT pgquorum_internal.collect_tombstones()", node="node1") is not None, "a round")
    sites.settle(*TABLES)
    assert sites.contents("node2", "s.bag") + sites.contents("node2", "s.link") == [("(1)",), ("(1)",), ("(2)",)]
    assert [sites.value(INSERT_ONLY, node=node) for node in sites.names()] == [["audit", "later"]] * 2
    join = f"SELECT system.join_replication_group('{GROUP}', '{sites.address('node1')}', '{sites.address('node3')}')"
    sites.refused("node3", join, "42P16", "needs pgquorum 0.3.0")


main(they_take_all_changes_once_every_site_is_updated)
