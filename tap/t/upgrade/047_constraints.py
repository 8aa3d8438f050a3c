#!/usr/bin/python3
"""Beside a site of the release, an upgraded one holds back what that cannot do, so that both show the same rows."""
import psycopg2
from pgquorum_tap import main
from pgquorum_tap.sites import GROUP
from pgquorum_tap.upgrade import UpgradableSites

NEW, OLD = "node1", "node2"
SCHEMA = """CREATE TABLE person (id int PRIMARY KEY, likes int DEFAULT 0);
CREATE TABLE ticket (id int PRIMARY KEY, person int REFERENCES person ON DELETE SET NULL ON UPDATE CASCADE);
CREATE TABLE note (id int PRIMARY KEY, person int REFERENCES person ON DELETE SET NULL ON UPDATE SET NULL);
CREATE TABLE visit (person int REFERENCES person ON DELETE CASCADE)"""
COUNTER = "ALTER TABLE person ADD CHECK (crdt.is_counter(likes))"
TICKETS = "SELECT array_agg(t::text ORDER BY id) FROM ticket t"
NOTES = "SELECT array_agg(n::text ORDER BY id) FROM note n"
ALERTS = "SELECT array_agg(DISTINCT alert) FROM system.replication_alerts WHERE alert ~ '^rows'"


def apart(sites, at_new, at_old):
    sites.settle()
    sites.cut()
    sites.at(NEW, at_new)
    sites.at(OLD, at_old)
    sites.heal()
    sites.settle()


def everywhere(sites, query, value):
    for node in sites.names():
        sites.await_value(node, query, value)


def counters_are_refused(sites):
    for node in sites.names():
        try:
            sites.at(node, COUNTER)
            raise AssertionError(f"{node} has declared a counter")
        except psycopg2.Error as error:
            assert "is_counter" in str(error), error
    everywhere(sites, "SELECT count(*) FROM pg_constraint WHERE conrelid = 'person'::regclass AND contype = 'c'", 0)


def actions_counters_and_keyless_tables_wait_for_the_last_site(test):
    sites = test.cluster(UpgradableSites, nodes=2, settings={"max_prepared_transactions": 10, "fsync": "off"}).group()
    for node in sites.names():
        sites.at(node, SCHEMA)
    sites.at(NEW, f"SELECT system.add_replicated_schema('{GROUP}', 'public')")
    sites.at(NEW, "INSERT INTO person SELECT generate_series(1, 6) UNION ALL VALUES (10), (20)")
    apart(sites, "INSERT INTO ticket VALUES (10, 10)", "UPDATE person SET id = 11 WHERE id = 10")
    sites.upgrade(NEW)
    sites.update_extension(NEW)
    assert sites.runs_release(OLD)

    apart(sites,
          "DELETE FROM person WHERE id = 1; INSERT INTO note VALUES (2, 2); INSERT INTO ticket VALUES (3, 3), (20, 20);"
          "UPDATE person SET id = 7 WHERE id = 3",
          "DELETE FROM person WHERE id = 2; INSERT INTO note VALUES (1, 1); UPDATE person SET id = 21 WHERE id = 20")
    everywhere(sites, NOTES, None)
    everywhere(sites, TICKETS, ["(3,7)"])
    everywhere(sites, ALERTS, ["rows displaced"])
    counters_are_refused(sites)
    apart(sites, "INSERT INTO visit VALUES (5)", "INSERT INTO visit VALUES (5)")
    sites.settle("person", "ticket", "visit")
    for node in sites.names():
        sites.refused(node, "DELETE FROM visit", "0A000", "insert-only")
    # The release cannot displace a row without a key.
    apart(sites, "DELETE FROM person WHERE id = 4", "INSERT INTO visit VALUES (4)")
    everywhere(sites, ALERTS, ["rows displaced", "rows put aside"])

    sites.upgrade(OLD)
    sites.settle("ticket")
    sites.update_extension(OLD)
    everywhere(sites, NOTES, ["(1,)", "(2,)"])
    # The release does not tell a key update from a delete, so these tickets must not lose their persons.
    everywhere(sites, "SELECT count(*) FROM system.displaced_rows WHERE table_name ~ 'ticket'", 2)
    everywhere(sites, TICKETS, ["(3,7)"])
    sites.at(NEW, "INSERT INTO person VALUES (10), (20)")
    everywhere(sites, TICKETS, ["(3,7)", "(10,10)", "(20,20)"])
    everywhere(sites, ALERTS, None)
    everywhere(sites, "SELECT array_agg(person) FROM visit", [5, 5])
    sites.at(NEW, "UPDATE visit SET person = 6")
    sites.at(OLD, COUNTER)
    apart(sites, "UPDATE person SET likes = likes + 1", "UPDATE person SET likes = likes + 2")
    everywhere(sites, "SELECT array_agg(likes) FROM person", [3] * 7)
    sites.settle("person", "ticket", "visit")


main(actions_counters_and_keyless_tables_wait_for_the_last_site)
