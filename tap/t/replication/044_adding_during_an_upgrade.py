#!/usr/bin/python3
"""Tables are added and sites join while one site still has the SQL functions of release 0.1.0."""
from pgquorum_tap import main
from pgquorum_tap.sites import GROUP, Sites

TABLES = ("first", "from_old", "from_new")


def add(table):
    return f"SELECT system.add_replicated_table('{GROUP}', '{table}')"


def both_directions_work(test):
    sites = test.cluster(Sites, nodes=3, settings={"fsync": "off", "max_prepared_transactions": 4})
    sites.at("node2", "DROP EXTENSION pgquorum")
    sites.at("node2", "CREATE EXTENSION pgquorum VERSION '0.1.0'")
    for node in sites.names():
        for table in (*TABLES, "filled"):
            sites.at(node, f"CREATE TABLE {table} (id serial PRIMARY KEY)")
    sites.at("node1", "INSERT INTO first SELECT generate_series(1, 20); INSERT INTO filled VALUES (1)")
    sites.at("node1", f"SELECT system.create_replication_group('{GROUP}'); {add('first')}")
    for node, through in (("node2", "node1"), ("node3", "node2")):
        sites.at(node, "SELECT system.join_replication_group(%s, %s, %s)", (GROUP, sites.address(through), sites.address(node)))
        sites.await_value(node, "SELECT bool_and(captured) FROM system.replicated_tables", True)
    sites.at("node2", "INSERT INTO from_old DEFAULT VALUES")
    sites.at("node2", add("from_old"))
    sites.at("node1", f"BEGIN; {add('from_new')}; ROLLBACK")
    assert sites.value("SELECT tables FROM system.replication_groups", node="node2") == 2
    sites.at("node1", add("from_new"))
    sites.refused("node1", add("filled"), "55000", "ALTER EXTENSION pgquorum UPDATE")
    for node in sites.names():
        for table in TABLES:
            sites.at(node, f"INSERT INTO {table} DEFAULT VALUES")
    sites.at("node2", "ALTER EXTENSION pgquorum UPDATE")
    sites.at("node1", add("filled"))
    sites.settle(*TABLES, "filled")
    assert [len(sites.contents("node3", table)) for table in (*TABLES, "filled")] == [23, 4, 3, 1]


main(both_directions_work)
