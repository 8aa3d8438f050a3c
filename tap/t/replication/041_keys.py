#!/usr/bin/python3
"""Primary keys of numeric, citext and enums, and tables without a primary key."""
import signal

from pgquorum_tap import main, wait_for
from pgquorum_tap.sites import GROUP, Sites

SCHEMA = """CREATE EXTENSION citext; CREATE DOMAIN mail AS citext; CREATE TYPE mood AS ENUM ('calm', 'glad');
CREATE TABLE amounts (k numeric PRIMARY KEY, v text); CREATE TABLE names (k mail PRIMARY KEY, v text);
CREATE TABLE moods (k mood PRIMARY KEY); CREATE TABLE counted (k mood PRIMARY KEY, n crdt.pn_counter DEFAULT 0);
CREATE TABLE log (line text CHECK (line <> 'bad'), amount numeric REFERENCES amounts)"""
TABLES = ("amounts", "names", "moods", "counted", "log")
VERIFY = f"SELECT DISTINCT differing_table, key, settled FROM system.verify_convergence('{GROUP}')"


def join(sites, node):
    sites.at(node, "SELECT system.join_replication_group(%s, %s, %s)", (GROUP, sites.address("node1"), sites.address(node)))


def two_of_three_sites(test):
    sites = test.cluster(Sites, nodes=3, settings={"fsync": "off", "max_prepared_transactions": 4})
    sites.at("node3", "CREATE TYPE other_oids AS ENUM ('a', 'b', 'c')")
    for node in sites.names():
        sites.at(node, SCHEMA)
    sites.at("node1", f"SELECT system.create_replication_group('{GROUP}')")
    join(sites, "node2")
    sites.at("node1", "INSERT INTO log SELECT 'before' FROM generate_series(1, 5)")
    for table in TABLES:
        sites.at("node1", f"SELECT system.add_replicated_table('{GROUP}', '{table}', insert_only => {table == 'log'});"
                          " INSERT INTO log SELECT 'with the call' FROM system.replicated_tables WHERE table_name = 'log'")
    sites.outside = {"node3"}
    sites.settle()
    return sites


def equal_values_are_one_key(_test, sites):
    sites.cut()
    sites.at("node1", "INSERT INTO amounts VALUES (1.0, 'one'), (2.50, 'one');"
                      " INSERT INTO names VALUES ('Ann', 'one'), ('BOB', 'one')")
    sites.at("node2", "INSERT INTO amounts VALUES (1.000, 'two'), (2.5, 'two');"
                      " INSERT INTO names VALUES ('ANN', 'two'), ('bob', 'two')")
    sites.at("node2", "DELETE FROM amounts WHERE k = 2.5; DELETE FROM names WHERE k = 'Bob'")
    sites.heal()
    sites.settle(*TABLES)
    assert sites.contents("node1", "amounts") + sites.contents("node1", "names") == [("(1.000,two)",), ("(ANN,two)",)]
    sites.at("node1", "UPDATE amounts SET k = 1; UPDATE names SET k = 'ann'")
    sites.refused("node1", "UPDATE names SET k = 'eve'", "0A000", "cannot be changed")
    sites.settle(*TABLES)


def a_table_without_a_key_takes_only_inserts(_test, sites):
    assert sites.at("node2", "SELECT table_name FROM system.replicated_tables WHERE insert_only") == [("log",)]
    for node in sites.names():
        sites.at(node, "INSERT INTO log VALUES ('twice', 1), ('twice', 1)")
    for statement in ("UPDATE log SET line = ''", "DELETE FROM log", "TRUNCATE log"):
        sites.refused("node2", statement, "0A000", "insert-only")
    sites.settle()
    for node in sites.names():
        assert sites.at(node, "SELECT line, count(*) FROM log GROUP BY 1 ORDER BY 1") == \
            [("before", 5), ("twice", 4), ("with the call", 1)], node
    assert sites.at("node1", VERIFY) == []


def equal_rows_that_fail_are_dead_letters_each(_test, sites):
    check = "SET pgquorum.replicate_ddl = off; ALTER TABLE log "
    sites.at("node2", check + "ADD CONSTRAINT here CHECK (line <> 'odd')")
    sites.at("node1", "INSERT INTO log VALUES ('odd'), ('odd')")
    sites.await_value("node2", "SELECT count(*) FROM system.replication_dead_letters", 2)
    assert sites.at("node1", VERIFY) == [("public.log", {}, True)]
    sites.at("node2", check + "DROP CONSTRAINT here")
    sites.at("node2", "SELECT system.retry_dead_letter(id) FROM system.replication_dead_letters")
    sites.await_value("node2", "SELECT count(*) FROM log WHERE line = 'odd'", 2)


def a_copy_and_the_streams_bring_each_row_once(_test, sites):
    """The joining site gets a row of node2 before the copy, and rows of both after the copy has brought them."""
    sites.at("node1", "INSERT INTO moods VALUES ('calm'), ('glad'); DELETE FROM moods WHERE k = 'glad';"
                      " INSERT INTO counted VALUES ('calm', 3)")
    sites.outside = set()
    sites.doors["node1"].hold("REPEATABLE READ")
    join(sites, "node3")
    assert sites.doors["node1"].holds.wait(30), "the copy is about to begin"
    sites.at("node2", "INSERT INTO log VALUES ('meanwhile')")
    for node in ("node1", "node3"):
        sites.await_value(node, "SELECT count(*) FROM log WHERE line = 'meanwhile'", 1)
    sites.at("node1", "INSERT INTO log VALUES ('meanwhile')")
    sites.doors["node1"].release()
    sites.await_value("node3", "SELECT bool_and(captured) FROM system.replicated_tables", True)
    sites.settle(*TABLES)
    assert sites.at("node3", VERIFY) == []
    tombstone = "SELECT key = pgquorum_internal.key_bytes('moods', '{glad}') FROM pgquorum_internal.tombstone"
    assert sites.at("node3", tombstone + " WHERE relation = 'moods'::regclass") == [(True,)]


def a_second_copy_brings_only_what_is_missing(_test, sites):
    """As after a failover: once with old rows behind the watermark."""
    for _ in range(2):
        sites.at("node1", "SELECT pg_replication_origin_create('unsent') WHERE pg_replication_origin_oid('unsent') IS NULL")
        sites.at("node1", "SELECT pg_replication_origin_session_setup('unsent'), pg_replication_origin_xact_setup('0/0', now());"
                          " INSERT INTO log VALUES ('twice', 1)")
        for node in ("node2", "node3"):
            sites.at(node, "UPDATE pgquorum_internal.replication_site SET copy_pending = true WHERE site_id = 1")
        for node in ("node2", "node3"):
            sites.await_value(node, "SELECT bool_or(copy_pending) FROM pgquorum_internal.replication_site", False)
        assert sites.at("node1", VERIFY) == []
        wait_for(lambda: sites.value("SELECT pgquorum_internal.collect_tombstones()", node="node1") is not None, "a round")
    assert sites.value("SELECT count(*) FROM pgquorum_internal.copied_transaction", node="node3") == 0


def a_copy_that_the_manager_misses_is_made(_test, sites):
    worker = "SELECT count(*) FROM pg_stat_activity WHERE backend_type = 'pgquorum replication'"
    sites.await_value("node2", "SELECT bool_and(state = 'streaming') FROM system.replication_peers", True)
    streams = sites.value(worker, node="node2")
    sites.signal_processes("node2", "replication manager", signal.SIGSTOP)
    try:
        sites.at("node2", "UPDATE pgquorum_internal.replication_site SET copy_pending = true WHERE site_id = 1")
        sites.await_value("node2", worker, streams - 1)
    finally:
        sites.signal_processes("node2", "replication manager", signal.SIGCONT)
    sites.await_value("node2", "SELECT bool_or(copy_pending) FROM pgquorum_internal.replication_site", False)


def it_gets_a_key_later(_test, sites):
    for node in sites.names():
        sites.at(node, "CREATE TABLE later ()")
    sites.at("node1", f"SELECT system.add_replicated_table('{GROUP}', 'later', insert_only => true)")
    sites.refused("node2", "INSERT INTO later DEFAULT VALUES", "0A000", "no column")
    sites.at("node2", "ALTER TABLE later ADD id int")
    sites.at("node2", "SET pgquorum.eager_transactions = on; INSERT INTO later VALUES (1), (2)")
    assert len(sites.contents("node1", "later")) == 2
    sites.at("node3", "ALTER TABLE later ADD PRIMARY KEY (id)")
    sites.at("node1", "DELETE FROM later WHERE id = 1")
    sites.settle("later")
    assert sites.contents("node3", "later") == [("(2)",)]


main(equal_values_are_one_key, a_table_without_a_key_takes_only_inserts, equal_rows_that_fail_are_dead_letters_each,
     a_copy_and_the_streams_bring_each_row_once, a_second_copy_brings_only_what_is_missing,
     a_copy_that_the_manager_misses_is_made, it_gets_a_key_later, shared=two_of_three_sites)
