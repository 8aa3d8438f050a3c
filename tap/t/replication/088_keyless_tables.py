#!/usr/bin/python3
"""Updates and deletes in tables without any key: duplicates, conflicts, every order of delivery, copies and verification."""
import concurrent.futures
import contextlib
import random

import psycopg2.errors

from pgquorum_tap import main, wait_for
from pgquorum_tap.migrations import SITE_ROLE, OwnedSchema
from pgquorum_tap.sites import GROUP

SCHEMA = """SET ROLE app;
CREATE TABLE version (number int);
CREATE TABLE bag (n int, doc json, at timestamptz, spot point, twice int GENERATED ALWAYS AS (2 * n) STORED);
CREATE TABLE ranged (n int, note text) PARTITION BY RANGE (n); CREATE INDEX ON ranged (n, note);
CREATE TABLE low PARTITION OF ranged FOR VALUES FROM (0) TO (2); CREATE TABLE high PARTITION OF ranged DEFAULT;
CREATE TABLE mail (address text UNIQUE, n int)"""
TABLES = ("version", "bag", "ranged", "mail")
VERIFY = f"SELECT DISTINCT differing_table, settled FROM system.verify_convergence('{GROUP}')"
ONE = "(tableoid, ctid) = (SELECT tableoid, ctid FROM {0} WHERE n = {1} LIMIT 1)"


def two_of_three_sites(test):
    sites = test.cluster(OwnedSchema, nodes=3)
    sites.outside = {"node3"}
    sites.ready().at("node1", SCHEMA)
    sites.at("node3", f"CREATE ROLE app LOGIN; {SITE_ROLE};"
                      f" ALTER SCHEMA public OWNER TO app; {SCHEMA}")
    return sites


def rows(sites, table, columns="t::text"):
    """Once all have arrived; equal ones count."""
    sites.settle()
    return [row for (row,) in sites.everywhere(f"SELECT {columns} FROM {table} t ORDER BY 1")]


def all_is_well(sites):
    for table in TABLES:
        rows(sites, table)
    assert sites.everywhere("SELECT message FROM system.replication_dead_letters") == []
    assert sites.at("node2", VERIFY) == []


def equal_rows_are_changed_one_by_one(_test, sites):
    sites.at("node1", "INSERT INTO bag SELECT 1, '{\"a\":  1}', '2001-02-03 04:05+00', '(0.1,2)' FROM generate_series(1, 4);"
                      " INSERT INTO bag VALUES (1, '{\"a\": 1}'), (NULL, NULL); INSERT INTO ranged VALUES (0), (0), (3)")
    sites.settle()
    sites.at("node2", "SET timezone = 'Asia/Tokyo'; SET datestyle = 'German'; SET extra_float_digits = -3;"
                      f" DELETE FROM bag WHERE {ONE.format('bag', 1)}; UPDATE bag SET n = 2 WHERE {ONE.format('bag', 1)};"
                      " UPDATE bag SET n = 3, doc = (SELECT json_agg(md5(i::text)) FROM generate_series(1, 500) i)"
                      " WHERE n IS NULL;"
                      f" UPDATE bag SET n = 4 WHERE n = 3; UPDATE ranged SET n = 5 WHERE {ONE.format('ranged', 0)}")
    assert rows(sites, "bag", "twice") == [2, 2, 2, 4, 8]
    assert rows(sites, "ranged", "n") == [0, 3, 5]
    assert sites.everywhere("SELECT kind FROM system.replication_conflicts") == []
    sites.refused("node1", "SET pgquorum.eager_transactions = on; DELETE FROM bag", "0A000", "has no key")
    all_is_well(sites)


def concurrent_changes_end_as_in_the_order_of_their_commits(_test, sites):
    sites.at("node1", "TRUNCATE bag, ranged; INSERT INTO version VALUES (1);"
                      " INSERT INTO bag VALUES (1), (2), (3), (4), (4), (4);"
                      " INSERT INTO bag SELECT i FROM generate_series(1000, 1300) i")
    sites.settle()
    sites.cut()
    for node, number in (("node1", 2), ("node2", 3), ("node2", 4), ("node1", 5), ("node2", 6)):
        sites.at(node, f"UPDATE version SET number = {number}")
    sites.at("node1", "DELETE FROM bag WHERE n IN (1, 2); UPDATE bag SET n = 30 WHERE n = 3;"
                      f" DELETE FROM bag WHERE {ONE.format('bag', 4)}; UPDATE bag SET n = -n WHERE n >= 1000")
    sites.at("node2", "DELETE FROM bag WHERE n IN (1, 3) OR n >= 1000; UPDATE bag SET n = 20 WHERE n = 2;"
                      f" DELETE FROM bag WHERE {ONE.format('bag', 4)}")
    sites.at("node1", "INSERT INTO bag VALUES (1)")
    sites.heal()
    assert rows(sites, "version", "number") == [6]
    assert rows(sites, "bag", "n") == [1, 4, 20]
    assert sites.everywhere("SELECT DISTINCT kind FROM system.replication_conflicts ORDER BY 1") == \
        [("delete_updated",), ("update_deleted",), ("update_update",)]
    all_is_well(sites)


def a_dead_letter_goes_when_its_rival_is_deleted(_test, sites):
    sites.cut()
    sites.at("node1", "INSERT INTO mail VALUES ('a', 1)")
    sites.at("node2", "INSERT INTO mail VALUES ('a', 2)")
    sites.heal()
    sites.settle()
    assert sites.at("node1", VERIFY) == [("public.mail", True)]
    sites.at("node1", "DELETE FROM mail")
    for node in sites.names():
        sites.await_value(node, "SELECT count(*) FROM system.replication_dead_letters", 0)
    assert rows(sites, "mail") == ["(a,2)"]


def a_site_joins_while_rows_change(_test, sites):
    """It gets changes of node2 before the rows that they mean, and the copy brings changes that the streams bring too."""
    sites.at("node1", "INSERT INTO ranged VALUES (1, 'a'), (1, 'a'), (2, 'b'), (3, 'c')")
    sites.settle()
    sites.outside = set()
    sites.doors["node1"].hold("REPEATABLE READ")
    sites.at("node3", "SELECT system.join_replication_group(%s, %s, %s)", (GROUP, sites.address("node1"), sites.address("node3")))
    assert sites.doors["node1"].holds.wait(60), "the copy is about to begin"
    sites.at("node2", f"DELETE FROM ranged WHERE {ONE.format('ranged', 1)}; UPDATE version SET number = 7")
    for node in ("node1", "node3"):
        sites.await_value(node, "SELECT max(number) FROM version", 7)
    sites.at("node1", "DELETE FROM ranged WHERE n = 2; UPDATE mail SET n = 3")
    sites.at("node1", "UPDATE version SET number = 8")
    sites.doors["node1"].release()
    sites.await_value("node3", "SELECT bool_and(captured) FROM system.replicated_tables", True)
    assert rows(sites, "version", "number") + rows(sites, "ranged", "n") == [8, 1, 3]
    all_is_well(sites)


def a_change_overtakes_the_row_that_it_means(_test, sites):
    sites.stop("node3")
    sites.at("node1", "INSERT INTO bag VALUES (7), (8); UPDATE version SET number = 9")
    sites.await_value("node2", "SELECT max(number) FROM version", 9)
    sites.doors["node1"].shut()
    sites.at("node2", "DELETE FROM bag WHERE n = 7; UPDATE bag SET n = 9 WHERE n = 8; UPDATE version SET number = 10")
    sites.start("node3")
    sites.await_value("node3", "SELECT max(number) FROM version", 10)
    sites.at("node3", "UPDATE version SET number = 11")
    sites.heal()
    assert rows(sites, "version", "number") + rows(sites, "bag", "n") == [11, 1, 4, 9, 20]


def random_statement(dice):
    table = dice.choice(("bag", "ranged"))
    n, other = dice.randrange(4), dice.randrange(4)
    some = dice.choice((f"n = {n}", ONE.format(table, n)))
    return dice.choice((f"INSERT INTO {table} VALUES ({n}), ({other})", f"DELETE FROM {table} WHERE {some}",
                        f"UPDATE {table} SET n = {other} WHERE {some}", "UPDATE version SET number = number + 1"))


def random_changes_and_repeated_copies_converge(_test, sites):
    """The copies are those that follow a failover. No worker runs while users write, so none of them meets a deadlock."""
    dice = random.Random(41)
    for copying in (False, True):
        sites.settle()
        sites.cut()
        for _ in range(60):
            sites.at(dice.choice(sites.names()), "; ".join(random_statement(dice) for _ in range(dice.randint(1, 3))))
        if copying:
            sites.at("node3", "UPDATE pgquorum_internal.replication_site SET copy_pending = true")
        sites.heal()
        sites.await_value("node3", "SELECT bool_or(copy_pending) FROM pgquorum_internal.replication_site", False)
        all_is_well(sites)
        assert len(rows(sites, "version")) == 1


def writers_at_all_sites_converge(_test, sites):
    """A user's transaction and an applied one can deadlock, as with a key."""
    def write(node):
        dice, connection = random.Random(node), sites.owner(node)
        for _ in range(150):
            with contextlib.suppress(psycopg2.errors.DeadlockDetected):
                connection.cursor().execute("; ".join(random_statement(dice) for _ in range(dice.randint(1, 2))))
        connection.close()
    with concurrent.futures.ThreadPoolExecutor() as pool:
        list(pool.map(write, sites.names()))
    all_is_well(sites)
    assert len(rows(sites, "version")) == 1


def the_history_is_forgotten(_test, sites):
    history = "SELECT count(*) FROM pgquorum_internal.row_history WHERE length(value) > 1"
    sites.migrate("node1", "ALTER TABLE bag ADD later int DEFAULT 5")
    assert sites.everywhere(history + " AND relation = 'bag'::regclass") == [(0,)]
    sites.at("node3", "UPDATE bag SET later = 6")
    for _ in range(2):
        assert all(sites.value(history, node=node) > 0 for node in sites.names())
        wait_for(lambda: sites.value("SELECT pgquorum_internal.collect_tombstones()", node="node1") is not None, "a round")
    assert sites.everywhere(history) == [(0,)]
    all_is_well(sites)


main(equal_rows_are_changed_one_by_one, concurrent_changes_end_as_in_the_order_of_their_commits,
     a_dead_letter_goes_when_its_rival_is_deleted, a_site_joins_while_rows_change, a_change_overtakes_the_row_that_it_means,
     random_changes_and_repeated_copies_converge, writers_at_all_sites_converge, the_history_is_forgotten,
     shared=two_of_three_sites)
