#!/usr/bin/python3
"""Adding tables and schemas to a group."""
from pgquorum_tap import main
from pgquorum_tap.sites import GROUP, Sites


def a_schema_is_added_at_all_sites(test):
    sites = test.cluster(Sites, settings={"fsync": "off", "max_prepared_transactions": 4}).group()
    for node in sites.names():
        sites.at(node, "CREATE SCHEMA s; CREATE TABLE s.t (id int PRIMARY KEY)")
    sites.at("node1", f"SELECT system.add_replicated_schema('{GROUP}', 's')")
    for node in sites.names():
        assert sites.at(node, "TABLE pgquorum_internal.replicated_schema") == [("s",)]
        sites.at(node, "CREATE TABLE u (id int); SELECT pgquorum_internal.enroll_table('u')")
    sites.at("node2", "ALTER TABLE u ADD PRIMARY KEY (id); INSERT INTO s.t VALUES (1); INSERT INTO u VALUES (1)")
    sites.settle("s.t", "u")


main(a_schema_is_added_at_all_sites)
