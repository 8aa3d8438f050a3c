#!/usr/bin/python3
"""A site joins by a physical copy: a standby of a member is promoted to be one. 028_every_mishap does it under load."""
import concurrent.futures

from pgquorum_tap import main, wait_for
from pgquorum_tap.sites import GROUP, Sites

WAYS = {"plain": "NULL", "strict": "'error'", "lead": "'primary', primary_site => 2", "columns": "NULL, column_level => true"}
TABLES = (*WAYS, "counted")
CONFLICTS = "SELECT table_name, local_site_id, remote_site_id, winner_site_id FROM system.replication_conflicts"


def two_sites(test):
    """Row n of every table is site n's."""
    sites = test.cluster(Sites, settings={"max_prepared_transactions": 5}).group()
    for table, way in WAYS.items():
        for node in sites.names():
            sites.at(node, f"CREATE TABLE {table} (id int PRIMARY KEY, v text)")
        sites.at("node1", f"SELECT system.add_replicated_table('{GROUP}', '{table}', {way})")
    sites.replicate("CREATE TABLE counted (id serial PRIMARY KEY, v text, n crdt.pn_counter DEFAULT 0)", "counted")
    for number, node in enumerate(sites.names(), 1):
        for table in WAYS:
            sites.at(node, f"INSERT INTO {table} VALUES ({number}, 'old')")
        sites.at(node, "INSERT INTO counted (v) VALUES ('old')")
    sites.settle(*TABLES)
    return sites


def promotion(sites, parent, name, more=""):
    return f"SELECT system.promote_standby_to_site('{GROUP}', '{sites.address(name)}', '{sites.address(parent)}'{more})"


def agree(sites):
    sites.settle(*TABLES)
    for node in sites.names():
        sites.await_value(node, "SELECT count(*) FROM system.replication_alerts", 0)


def rows_stay_those_of_who_wrote_them(test):
    """Were they the copy's own, every write that follows would be taken for a conflict."""
    sites = two_sites(test)
    sites.at("node2", "; ".join(f"INSERT INTO {table} SELECT i, 'old' FROM generate_series(101, 105) i" for table in TABLES))
    sites.copy("node2")
    assert sites.promote("node2", "node3") == 3
    sites.at("node3", "; ".join(f"INSERT INTO {table} VALUES (106, 'of the copy')" for table in TABLES))
    sites.copy("node3")
    assert sites.promote("node3", "node4") == 4
    agree(sites)
    writers = "SELECT id, site FROM plain, pgquorum_internal.stamp_of(xmin) WHERE id IN (1, 2, 106) ORDER BY 1"
    assert all(sites.at(node, writers) == [(1, 1), (2, 2), (106, 3)] for node in sites.names())
    for number, node in enumerate(sites.names(), 1):
        sites.at(node, "; ".join(f"UPDATE {table} SET v = '{node}' WHERE id = 10{number}" for table in TABLES))
    agree(sites)
    assert [conflict for node in sites.names() for conflict in sites.at(node, CONFLICTS)] == []
    # Each of them is a site of its own.
    sites.cut()
    for node in sites.names():
        sites.at(node, f"UPDATE counted SET n = n + 1 WHERE id = 1; INSERT INTO counted (v) VALUES ('{node}');"
                       f" UPDATE lead SET v = '{node}' WHERE id = 105")
    sites.heal()
    agree(sites)
    assert sites.value("SELECT n::bigint FROM counted WHERE id = 1", node="node4") == 4
    assert sites.value("SELECT v FROM lead WHERE id = 105", node="node4") == "node2"
    assert sites.at("node1", "SELECT v, id % 16 FROM counted WHERE v ~ 'node' AND id NOT BETWEEN 101 AND 104 ORDER BY 1") == \
        [(f"node{number}", number) for number in (1, 2, 3, 4)]
    sites.at("node4", "ALTER TABLE plain ADD COLUMN note text")
    assert sites.at("node1", f"SELECT * FROM system.verify_convergence('{GROUP}')") == []
    # With the system identifier of its parent it is another database all the same.
    sites.at("node3", f"SELECT system.leave_replication_group('{GROUP}'); TRUNCATE {', '.join(TABLES)}")
    sites.await_value("node3", "SELECT count(*) FROM pg_replication_origin", 0)
    sites.await_value("node3", "SELECT count(*) FROM pg_replication_slots", 0)
    sites.at("node3", "SELECT system.join_replication_group(%s, %s, %s)", (GROUP, sites.address("node4"), sites.address("node3")))
    agree(sites)
    assert sites.at("node3", writers) == [(1, 1), (2, 2), (106, 3)]


def it_is_closed_until_it_is_itself_and_heard(test):
    """A lock keeps it between its promotion and its new number; there it is killed. Nobody leads it any more."""
    sites = two_sites(test)
    prepared = sites.connect("node1")
    prepared.cursor().execute("BEGIN; UPDATE counted SET n = n + 1; PREPARE TRANSACTION 'of node1'")
    sites.copy("node1")
    sites.name_standby("node3")
    blocker = sites.connect("node3")
    blocker.cursor().execute("BEGIN; LOCK plain IN ROW EXCLUSIVE MODE")
    with concurrent.futures.ThreadPoolExecutor() as pool:
        leading = pool.submit(sites.refused, "node1", promotion(sites, "node1", "node3"), "55000", "does not take writes yet")
        sites.await_value("node3", "SELECT pg_is_in_recovery()", False)
        sites.doors["node3"].shut()
        leading.result()
    for statement in ("INSERT INTO strict VALUES (3)", f"SELECT system.set_write_quorum('{GROUP}', 1)",
                      "SELECT pgquorum_internal.site_primaries()"):
        sites.refused("node3", statement, "55000", "is not that site yet")
    prepared.cursor().execute("COMMIT PREPARED 'of node1'")
    sites.interrupt("node3", "postmaster", None)
    sites.await_value("node3", "SELECT sum(n::bigint) FROM counted", 2)
    sites.refused("node3", "INSERT INTO strict VALUES (3)", "55000", "site 3 does not take writes")
    sites.heal()
    sites.await_value("node3", "SELECT takes_writes FROM pgquorum_internal.replication_group", True)
    sites.at("node3", "INSERT INTO strict VALUES (3)")
    agree(sites)
    assert sites.at("node3", "SELECT slot_name FROM pg_replication_slots WHERE slot_type = 'physical'") == []


def the_others_get_what_only_the_copy_has_of_a_lost_parent(test):
    sites = two_sites(test)
    sites.doors["node2"].shut()
    sites.at("node2", "; ".join(f"UPDATE {table} SET v = 'unsent' WHERE id = 2" for table in TABLES))
    sites.copy("node2")
    sites.at("node2", f"SELECT system.promote_standby_to_site('{GROUP}', '{sites.name_standby('node3')}',"
                      f" 'host=127.0.0.1 port={sites.nodes['node2'].port} user=postgres')")
    sites.stop("node2", "immediate")
    del sites.nodes["node2"]
    sites.at("node1", f"SELECT system.remove_replication_site('{GROUP}', 2)")
    sites.await_value("node1", "SELECT count(*) FROM system.replication_lost_sites", 0)
    sites.settle("plain", "lead", "columns", "counted")
    assert sites.at("node1", "SELECT v, site FROM plain, pgquorum_internal.stamp_of(xmin) WHERE id = 2") == [("unsent", 2)]


def set_at(sites, node, name, value):
    sites.at(node, f"ALTER SYSTEM SET {name} = '{value}'")
    sites.stop(node)
    sites.start(node)


def is_as_before(sites):
    for node in ("node1", "node2"):
        assert sites.value("SELECT sites FROM system.replication_groups", node=node) == 2
        sites.await_value(node, "SELECT count(*) FROM pg_replication_slots", 2)


def broken_off(sites, asked, mishap, state):
    """When node2 has made its place for the standby."""
    with concurrent.futures.ThreadPoolExecutor() as pool:
        broken = pool.submit(sites.refused, "node1", asked, state)
        sites.await_value("node2", "SELECT count(*) FROM pg_replication_slots", 3)
        mishap()
        broken.result()


def what_fails_changes_nothing(test):
    sites = two_sites(test)
    sites.copy("node1")
    sites.name_standby("node3")
    asked = promotion(sites, "node1", "node3")
    sites.refused("node1", promotion(sites, "node1", "node2"), "55000", "not a standby of site 1")
    sites.refused("node2", promotion(sites, "node2", "node3"), "55000", "not a standby of site 2")
    sites.refused("node3", asked, "25006")
    sites.refused("node1", promotion(sites, "node2", "node3"), "22023", "not reachable at the address")
    for name, wrong, right, state, text in (("synchronous_standby_names", "other", "", "55000", "synchronous standbys"),
                                            ("max_replication_slots", 2, 10, "53400", "replication slots"),
                                            ("pgquorum.replication_databases", "postgres,x", "postgres", "0A000", "one site")):
        set_at(sites, "node3", name, wrong)
        sites.refused("node1", asked, state, text)
        sites.at("node3", f"ALTER SYSTEM SET {name} = '{right}'")
    set_at(sites, "node3", "work_mem", "4MB")
    sites.at("node1", "CREATE SUBSCRIPTION s CONNECTION 'port=1' PUBLICATION p WITH (connect = false)")
    sites.at("node1", "ALTER SUBSCRIPTION s ENABLE")
    sites.await_value("node3", "SELECT subenabled FROM pg_subscription", True)
    sites.refused("node1", asked, "55000", "subscriptions")
    sites.at("node1", "ALTER SUBSCRIPTION s DISABLE")
    sites.await_value("node3", "SELECT subenabled FROM pg_subscription", False)
    sites.doors["node2"].shut()
    sites.refused("node1", asked, "08006")
    sites.heal()
    sites.at("node3", "SELECT pg_wal_replay_pause()")
    sites.refused("node1", promotion(sites, "node1", "node3", ", '3 seconds'"), "55000", "timed out waiting")
    is_as_before(sites)
    cancel = "SELECT pg_cancel_backend(pid) FROM pg_stat_activity WHERE query ~ '^SELECT system.promote'"
    broken_off(sites, asked, lambda: sites.at("node1", cancel), "57014")
    is_as_before(sites)
    # The standby is out of reach when that is to be taken back.
    broken_off(sites, asked, sites.doors["node3"].shut, "08006")
    sites.heal()
    sites.refused("node1", asked, "55000", "being promoted to site 3")
    sites.at("node1", f"SELECT system.remove_replication_site('{GROUP}', 3, force => true)")
    sites.at("node3", "SELECT pg_wal_replay_resume()")
    assert sites.value(asked, node="node1") == 4
    wait_for(lambda: all(map(sites.streaming, sites.names())), "all sites stream")
    agree(sites)


main(rows_stay_those_of_who_wrote_them, it_is_closed_until_it_is_itself_and_heard,
     the_others_get_what_only_the_copy_has_of_a_lost_parent, what_fails_changes_nothing)
