#!/usr/bin/python3
"""Writes that a copy overwrites, and those that are in no row when a table stops being replicated, are in the conflict log."""
from pgquorum_tap import main, wait_for
from pgquorum_tap.sites import GROUP, Sites

LOGGED = ("SELECT replace(table_name, 'public.', ''), kind, operation, local_site_id, local_row ->> 'v'"
          " FROM system.replication_conflicts WHERE {} ORDER BY 1, 2, 3, 5")
WAYS = {"plain": "NULL", "columns": "NULL, column_level => true", "strict": "'error'"}


def two_sites(test):
    return test.cluster(Sites).group()


def add(sites, table, columns, way="NULL"):
    for node in sites.names():
        sites.at(node, f"CREATE TABLE {table} ({columns})")
    sites.at("node1", f"SELECT system.add_replicated_table('{GROUP}', '{table}', {way})")


def at_once(sites, *statements):
    sites.settle()
    sites.cut()
    for node, statement in zip(sites.names(), statements):
        sites.at(node, statement)


def forget_each_other(sites):
    """As after an outage that has filled both spools."""
    for node in sites.names():
        sites.await_value(node, "SELECT sending FROM system.replication_peers", False)
        sites.at(node, r"SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots WHERE slot_name ~ '^pgquorum_\d'")
    sites.heal()
    for node in sites.names():
        sites.await_value(node, "SELECT state FROM system.replication_peers", "slot lost")


def copy_each_other(sites, *tables, order=(("node2", 1), ("node1", 2))):
    forget_each_other(sites)
    for node, other in order:
        sites.at(node, f"SELECT system.resume_replication_site('{GROUP}', {other})")
        wait_for(lambda node=node: sites.streaming(node), f"{node} has copied")
    sites.settle(*tables)


def a_copy_logs_what_it_overwrites(_test, sites):
    for table, way in WAYS.items():
        add(sites, table, "id int PRIMARY KEY, v text", way)
        sites.at("node1", f"INSERT INTO {table} SELECT i, 'draft' FROM generate_series(1, 5) i")
    add(sites, "bag", "v text")
    sites.at("node1", "INSERT INTO bag VALUES ('draft')")
    sites.settle()
    assert sites.value("SELECT pgquorum_internal.collect_tombstones()", node="node1") is not None
    first = "UPDATE {0} SET v = 'signed' WHERE id = 1; UPDATE {0} SET v = 'removed' WHERE id = 2; DELETE FROM {0} WHERE id = 3;" \
            " UPDATE {0} SET v = 'equal' WHERE id = 4;"
    # Row 5 has no conflict.
    second = "UPDATE {0} SET v = 'edited' WHERE id IN (1, 3, 5); DELETE FROM {0} WHERE id = 2;" \
             " UPDATE {0} SET v = 'equal' WHERE id = 4;"
    at_once(sites, "".join(map(first.format, WAYS)) + "UPDATE bag SET v = 'signed'",
            "".join(map(second.format, WAYS)) + "UPDATE bag SET v = 'edited'")
    copy_each_other(sites, *WAYS, "bag")
    lost = (("delete", "removed"), ("insert", None), ("update", "signed"))
    assert sites.at("node1", LOGGED.format("table_name <> 'public.bag'")) == [
        (table, "overwritten_by_copy", operation, 1, value) for table in sorted(WAYS) for operation, value in lost]
    logged = {row[4] for node in sites.names() for row in sites.at(node, LOGGED.format("table_name = 'public.bag'"))}
    assert logged | {sites.value("SELECT v FROM bag", node="node1")} == {"signed", "edited"}, logged


def a_copy_logs_a_displaced_version_that_it_overwrites(_test, sites):
    """The copy brings the rival first."""
    add(sites, "member", "id int PRIMARY KEY, name text UNIQUE, v text")
    sites.at("node1", "INSERT INTO member VALUES (2, 'ann', 'draft')")
    at_once(sites, "UPDATE member SET name = 'bob', v = 'signed'",
            "INSERT INTO member VALUES (1, 'bob', 'rival'); UPDATE member SET v = 'edited' WHERE id = 2")
    copy_each_other(sites, "member", order=(("node1", 2), ("node2", 1)))
    assert sites.at("node1", LOGGED.format("table_name = 'public.member'")) == [
        ("member", "overwritten_by_copy", "update", 1, "signed")]


def a_removed_table_leaves_its_dead_letters_and_versions(_test, sites):
    add(sites, "several", "id int PRIMARY KEY, v text", "'multi_value'")
    sites.at("node2", "SET pgquorum.replicate_ddl = off; ALTER TABLE several ADD CHECK (v <> 'refused')")
    sites.at("node1", "INSERT INTO several VALUES (1, 'draft'), (2, 'refused')")
    at_once(sites, "UPDATE several SET v = 'hidden' WHERE id = 1", "UPDATE several SET v = 'shown' WHERE id = 1")
    sites.heal()
    sites.settle()
    said = sites.notices("node1", f"SELECT system.remove_replicated_table('{GROUP}', 'several')")
    for site in (1, 2):  # the version is at both, the dead letter at the second
        assert f"withheld writes at site {site}: {site}" in said, said
    assert sites.at("node2", LOGGED.format("outcome = 'discarded'")) == [
        ("several", "dead_letter", "insert", 1, "refused"), ("several", "row_version", "update", 1, "hidden")]


def a_dissolved_group_leaves_its_displaced_rows_and_sums(_test, sites):
    add(sites, "person", "id int PRIMARY KEY, name text UNIQUE, v text")
    add(sites, "stock", "id int PRIMARY KEY, n int CHECK (crdt.is_counter(n)) CHECK (n >= 0)")
    sites.at("node1", "INSERT INTO stock VALUES (1, 10)")
    at_once(sites, *(f"INSERT INTO person VALUES ({n}, 'ann', 'at {n}'); UPDATE stock SET n = n - 7" for n in (1, 2)))
    sites.heal()
    sites.settle("person", "stock")
    loser = 3 - sites.value("SELECT id FROM person", node="node1")
    for node in ("node2", "node1"):
        assert "system.replication_conflicts" in sites.notices(node, f"SELECT system.leave_replication_group('{GROUP}')")
        assert sites.at(node, LOGGED.format("kind = 'displaced_row'")) == [
            ("person", "displaced_row", "insert", loser, f"at {loser}")]
        sums = "SELECT local_row -> 'sums' ->> 'n' FROM system.replication_conflicts WHERE kind = 'counter_sums'"
        assert sites.at(node, sums) == [("-4",)]


main(a_copy_logs_what_it_overwrites, a_copy_logs_a_displaced_version_that_it_overwrites,
     a_removed_table_leaves_its_dead_letters_and_versions, a_dissolved_group_leaves_its_displaced_rows_and_sums, shared=two_sites)
