#!/usr/bin/python3
"""Seeded IDs while sites join and leave, and while one has the SQL functions of release 0.2.0."""
from pgquorum_tap import main, wait_for
from pgquorum_tap.migrations import SITE_ROLE, OwnedSchema
from pgquorum_tap.numbered_tables import ALERTS, assert_no_collision, create, ddl, ids, insert, up_to
from pgquorum_tap.sites import GROUP


def sites_come_and_go(test):
    """Seeds from before the group count. A joining site keeps out of a reserve, and a departed site's IDs stay taken."""
    sites = test.cluster(OwnedSchema, own_roles=True)
    for node in sites.names():
        sites.at(node, f"CREATE ROLE app LOGIN; {SITE_ROLE};"
                       " ALTER SCHEMA public OWNER TO app")
    sites.migrate("node1", create("early"), insert("early", 3))
    sites.at("node1", f"SELECT system.create_replication_group('{GROUP}');"
                      f" SELECT system.add_replicated_schema('{GROUP}', 'public')")
    sites.migrate("node1", create("alone"), insert("alone", 3), create("left_behind"))
    sites.at("node2", "SELECT system.join_replication_group(%s, %s, %s, copy_schema => true)",
             (GROUP, sites.address("node1"), sites.address("node2")))
    wait_for(lambda: all(sites.streaming(node) for node in sites.names()), "both stream")
    sites.settle()
    sites.migrate("node2", f"{ddl('early')}; {insert('early')}", insert("left_behind"))
    assert ids(sites, "early") == up_to(4)
    assert_no_collision(sites, "alone", roles=("app",))
    sites.at("node2", f"SELECT system.leave_replication_group('{GROUP}')")
    sites.migrate("node1", f"{ddl('left_behind')}; {insert('left_behind', 300)}")
    assert sites.value("SELECT count(*) FROM left_behind", node="node1") == 301


def a_site_of_the_last_release_gets_no_seeded_id(test):
    sites = test.cluster(OwnedSchema, own_roles=True)
    sites.at("node2", "DROP EXTENSION pgquorum")
    sites.at("node2", "CREATE EXTENSION pgquorum VERSION '0.2.0'")
    sites.ready()
    for node in sites.names():
        sites.migrate(node, f"{create(node)}; {insert(node, 3)}", f"{ddl(node)}; {insert(node)}")
        assert_no_collision(sites, node, roles=("app",))
    assert ids(sites, "node1")[:3] == up_to(3)
    sites.refused("node1", "SET ROLE app; CREATE SEQUENCE endless CYCLE", "0A000", "earlier release")
    assert "has not been moved" in sites.migrate("node1", "SELECT setval('node1_id_seq', 100000)")
    sites.at("node2", "ALTER EXTENSION pgquorum UPDATE")
    wait_for(lambda: not sites.at("node1", ALERTS), "site 2 is told")
    assert sites.value("SELECT nextval('node1_id_seq')", node="node2") == 100002


main(sites_come_and_go, a_site_of_the_last_release_gets_no_seeded_id)
