#!/usr/bin/python3
"""Migrations while all sites write, while a site's commit is late, and when the issuing site dies."""
import concurrent.futures
import threading

import psycopg2
from pgquorum_tap import main, wait_for
from pgquorum_tap.migrations import OwnedSchema
from pgquorum_tap.sites import GROUP


def three_sites(test):
    return test.cluster(OwnedSchema, nodes=3).ready()


def write(sites, node, ended):
    """Returns the number of commits."""
    session, commits = sites.owner(node).cursor(), 0
    while not ended.wait(0.005):
        try:
            session.execute("UPDATE merged SET n = n + 1; INSERT INTO busy_view (site) VALUES (%s)", (node,))
            commits += 1
        except psycopg2.errors.DeadlockDetected:
            pass
    session.connection.close()
    return commits


def no_write_is_lost(_test, sites):
    sites.migrate("node1", "CREATE TABLE busy (id serial PRIMARY KEY, site text)",
                  "CREATE VIEW busy_view AS SELECT site FROM busy",
                  "CREATE TABLE merged (id int PRIMARY KEY, n crdt.pn_counter DEFAULT 0)", "INSERT INTO merged VALUES (1)")
    sites.settle()
    ended = threading.Event()
    with concurrent.futures.ThreadPoolExecutor() as pool:
        writers = [pool.submit(write, sites, node, ended) for node in sites.names()]
        try:
            wait_for(lambda: sites.value("SELECT count(DISTINCT site) FROM busy", node="node1") == 3, "all sites write")
            sites.migrate("node2", "ALTER TABLE busy ALTER id TYPE bigint, ADD token uuid DEFAULT gen_random_uuid()")
            sites.migrate("node3", "ALTER TABLE busy RENAME TO renamed")
            sites.migrate("node1", "BEGIN", "ALTER TABLE merged ADD v int", "UPDATE merged SET v = 1, n = n + 1000000",
                          "ALTER TABLE merged ALTER v SET NOT NULL", "COMMIT")
            sites.migrate("node2", "ALTER TABLE merged ALTER v TYPE bigint")
            rows = sites.value("SELECT count(*) FROM renamed", node="node1")
            wait_for(lambda: sites.value("SELECT count(*) FROM renamed", node="node1") > rows + 20, "they still write")
        finally:
            ended.set()
    commits = sum(writer.result() for writer in writers)
    sites.assert_equal()
    assert sites.everywhere("SELECT count(token), (SELECT n::bigint FROM merged) FROM renamed") == [(commits, commits + 1000000)]


def migrated_rows_are_older_than_any_write(_test, sites):
    """With first_write_wins, a write loses to every version that its site has not seen."""
    sites.create_local_schema("side")
    for node in sites.names():
        sites.at(node, "SET ROLE app; CREATE TABLE side.first (id int PRIMARY KEY, n int)")
    sites.at("node1", f"SELECT system.add_replicated_table('{GROUP}', 'side.first', 'first_write_wins')")
    sites.migrate("node2", "INSERT INTO side.first VALUES (1, 0), (2, 0)", "DELETE FROM side.first WHERE id = 2")
    for node, change in (("node1", "ALTER TABLE side.first ALTER n TYPE bigint"),
                         ("node3", "UPDATE side.first SET n = n; ALTER TABLE side.first ADD CHECK (n >= 0)")):
        sites.migrate(node, change)
        for writer in sites.names():
            sites.migrate(writer, "INSERT INTO side.first VALUES (1, 1), (2, 1) ON CONFLICT (id) DO UPDATE SET n = first.n + 1")
            sites.settle("side.first")
    assert sites.everywhere("SELECT n FROM side.first") == [(6,), (6,)]
    assert sites.everywhere("SELECT * FROM system.replication_conflicts WHERE table_name = 'side.first'") == []


def rows_wait_for_a_site_that_commits_late(_test, sites):
    """Writes that follow a migration reach node3 before it has committed its branch, and are older than that commit."""
    sites.migrate("node1", "CREATE TABLE early (id int PRIMARY KEY, n int)", "INSERT INTO early VALUES (1, 0)")
    door = sites.doors["node3"]
    door.hold("COMMIT PREPARED")
    with concurrent.futures.ThreadPoolExecutor() as pool:
        migration = pool.submit(sites.migrate, "node1",
                                "ALTER TABLE early ALTER n TYPE bigint; CREATE TABLE late (id int PRIMARY KEY)")
        assert door.holds.wait(60)
        sites.await_value("node2", "SELECT to_regclass('late') IS NOT NULL", True)
        sites.migrate("node2", "INSERT INTO late VALUES (1)", "UPDATE early SET n = 1")
        sites.await_value("node3", "SELECT count(*) FROM pg_prepared_xacts", 0)  # it has asked node1
        door.release()
        migration.result()
    sites.assert_equal()
    assert sites.everywhere("SELECT n, late.id FROM early, late") == [(1, 1)]


def a_crash_leaves_all_or_nothing(_test, sites):
    sites.migrate("node1", "CREATE TABLE whole (id int PRIMARY KEY)", "INSERT INTO whole VALUES (1)")

    def work():
        return sites.migrate("node2", "ALTER TABLE whole ADD n int; UPDATE whole SET n = 1;"
                                      " ALTER TABLE whole ALTER n SET NOT NULL")
    for text, answer, row in (("PREPARE TRANSACTION", True, "(1)"), ("COMMIT PREPARED", False, "(1,1)")):
        sites.dies_at("node2", "node3", text, answer, work)
        for node in sites.names():
            sites.await_value(node, "SELECT count(*) FROM pg_prepared_xacts", 0)
        assert sites.everywhere("SELECT whole::text FROM whole") == [(row,)]
        wait_for(lambda: all(map(sites.streaming, sites.names())), "all sites stream")
    ((time, site),) = sites.everywhere("SELECT (pgquorum_internal.stamp_of(xmin)).* FROM whole")
    assert time > 0 and site == 2, "also after recovery"
    assert sites.migrate("node3", "SET pgquorum.write_quorum = 3", "UPDATE whole SET n = 2; COMMENT ON TABLE whole IS 'c'") == ""
    sites.assert_equal()


main(no_write_is_lost, migrated_rows_are_older_than_any_write, rows_wait_for_a_site_that_commits_late,
     a_crash_leaves_all_or_nothing, shared=three_sites)
