#!/usr/bin/python3
"""Foreign keys of applied rows need no query each, and a large value is not copied again and again."""
import contextlib
import pathlib
import re

from pgquorum_tap import main
from pgquorum_tap.sites import GROUP, Sites

WORKER = "SELECT pid FROM pg_stat_activity WHERE backend_type = 'pgquorum replication'"
SCHEMA = """
CREATE EXTENSION citext; CREATE TYPE color AS ENUM ('red', 'blue');
CREATE TABLE plain (id bigint PRIMARY KEY, name citext UNIQUE, note text);
CREATE TABLE pair (a text, b color, PRIMARY KEY (b, a));
CREATE TABLE split (id int PRIMARY KEY) PARTITION BY RANGE (id);
CREATE TABLE low PARTITION OF split FOR VALUES FROM (0) TO (10); CREATE TABLE high PARTITION OF split DEFAULT;
CREATE TABLE child (id int PRIMARY KEY, plain int REFERENCES plain, name citext REFERENCES plain (name), a varchar(5), b color,
                    split int REFERENCES split, FOREIGN KEY (a, b) REFERENCES pair (a, b))"""
TABLES = ("plain", "pair", "split", "child")
VALUE_MB = 40


def two_sites(test):
    sites = test.cluster(Sites, settings={"max_prepared_transactions": 10, "shared_buffers": "4MB", "fsync": "off",
                                          "wal_sender_timeout": "60s"}).group()
    for node in sites.names():
        sites.at(node, SCHEMA)
    for table in TABLES:
        sites.at("node1", f"SELECT system.add_replicated_table('{GROUP}', '{table}')")
    sites.at("node1", "INSERT INTO plain VALUES (1, 'One'), (2, 'Two'), (3, 'Three'); INSERT INTO split VALUES (1), (11), (12);"
                      " INSERT INTO pair VALUES ('x', 'red'), ('x', 'blue'), ('y', 'red')")
    sites.settle()
    return sites


def existing_parents_are_found_without_a_query(_test, sites):
    """The functions with the queries fail meanwhile, which would leave dead letters."""
    rename = "SET pgquorum.replicate_ddl = off; ALTER FUNCTION pgquorum_internal.{} RENAME TO {}"
    for function in ("check_parents", "check_children"):
        sites.at("node2", rename.format(function, f"no_{function}"))
    sites.at("node1", "INSERT INTO child VALUES (1, 1, 'ONE', 'x', 'red', 1), (2, 1, 'one', 'x', 'red', 11),"
                      " (3, NULL, NULL, 'z', NULL, NULL);"
                      " UPDATE child SET split = 11 WHERE id = 1; UPDATE plain SET note = 'changed'")
    sites.settle(*TABLES)
    for function in ("check_parents", "check_children"):
        sites.at("node2", rename.format(f"no_{function}", function))


def each_missing_parent_is_noticed(_test, sites):
    sites.cut()
    sites.at("node2", "DELETE FROM plain WHERE id = 2; DELETE FROM pair WHERE b = 'blue'; DELETE FROM split WHERE id = 12")
    sites.at("node1", "INSERT INTO child (id, plain) VALUES (4, 2); INSERT INTO child (id, a, b) VALUES (5, 'x', 'blue');"
                      " INSERT INTO child (id, split) VALUES (6, 12); UPDATE child SET plain = 2 WHERE id = 2")
    sites.heal()
    sites.settle(*TABLES)
    assert sites.at("node2", "SELECT id FROM child ORDER BY 1") == [(1,), (3,)]


def a_parent_that_is_being_deleted_is_waited_for(_test, sites):
    with contextlib.closing(sites.connect("node2")) as deleter:
        deleter.cursor().execute("BEGIN; DELETE FROM plain WHERE id = 3")
        sites.at("node1", "INSERT INTO child (id, plain) VALUES (7, 3)")
        sites.await_value("node2", "SELECT count(*) FROM pg_stat_activity WHERE backend_type ~ '^pgquorum replication'"
                                   f" AND {deleter.get_backend_pid()} = ANY (pg_blocking_pids(pid))", 1)
        deleter.cursor().execute("COMMIT")
    sites.settle(*TABLES)
    assert sites.at("node2", "SELECT id FROM child WHERE id = 7") == []


def a_large_value_needs_less_than_four_times_its_size(_test, sites):
    """Random bytes do not compress, and their text is twice as long."""
    sites.replicate("CREATE TABLE blob (id int PRIMARY KEY, body bytea, note text)", "blob")
    sites.settle()
    process = pathlib.Path(f"/proc/{sites.value(WORKER, node='node2')}/status")

    def megabytes(field):
        return int(re.search(rf"{field}:\s+(\d+)", process.read_text())[1]) / 1024
    before = megabytes("VmRSS")
    sites.at("node1", f"INSERT INTO blob SELECT 1, pg_read_binary_file('/dev/urandom', 0, {VALUE_MB << 20})")
    sites.at("node1", "UPDATE blob SET note = 'changed'")
    sites.settle()
    assert megabytes("VmHWM") - before < 4 * VALUE_MB and megabytes("VmRSS") - before < VALUE_MB, process.read_text()
    sites.at("node1", "UPDATE blob SET body = substr(body, 1, 5000000)")
    sites.settle()
    digest = "SELECT md5(body), note FROM blob"
    assert sites.at("node1", digest) == sites.at("node2", digest)


main(existing_parents_are_found_without_a_query, each_missing_parent_is_noticed, a_parent_that_is_being_deleted_is_waited_for,
     a_large_value_needs_less_than_four_times_its_size, shared=two_sites)
