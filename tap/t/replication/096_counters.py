#!/usr/bin/python3
"""Ordinary number columns that merge as counters, declared and used by an owner without superuser rights."""
import contextlib
import subprocess
from concurrent.futures import ThreadPoolExecutor

import psycopg2
from pgquorum_tap import main, wait_for
from pgquorum_tap.cluster import bindir
from pgquorum_tap.migrations import SITE_ROLE, OwnedSchema
from pgquorum_tap.sites import GROUP

OWN_SCHEMA = "SET pgquorum.replicate_ddl = off; CREATE SCHEMA IF NOT EXISTS own AUTHORIZATION app"
COUNT = "ALTER TABLE {0} ADD CONSTRAINT {1}_counts CHECK (crdt.is_counter({1}))"


def two_sites_and_a_spare(test):
    sites = test.cluster(OwnedSchema, nodes=3)
    sites.outside = {"node3"}
    return sites.ready()


def at_once(sites, *statements):
    """One for each site, in this order; none knows of the others."""
    sites.settle()
    sites.cut()
    for node, statement in zip(sites.names(), statements):
        sites.migrate(node, statement)
    sites.heal()
    sites.settle()


def shown(sites, table):
    return " ".join(row for (row,) in sites.everywhere(f"SELECT t::text FROM {table} t ORDER BY id"))


def conflicts(sites, table):
    return sorted(row for node in sites.names() for (row,) in sites.at(
        node, "SELECT remote_row ->> 'id' || ' ' || winner_site_id FROM system.replication_conflicts WHERE table_name ~ %s",
        (table,)))


def an_existing_table_counts(_test, sites):
    sites.migrate("node1", "CREATE TABLE post (id int PRIMARY KEY, gone int, twice int GENERATED ALWAYS AS (2 * id) STORED,"
                           " likes int, bytes bigint, paid numeric, title text)", "ALTER TABLE post DROP gone",
                  "INSERT INTO post (id, likes, bytes, paid) SELECT i, 10, 10, 1.50 FROM generate_series(1, 3) i",
                  "DELETE FROM post WHERE id = 3")
    sites.migrate("node2", *[COUNT.format("post", column) for column in ("likes", "bytes", "paid")])
    at_once(sites, "UPDATE post SET likes = likes + 1, bytes = bytes + 5e9, paid = paid + 0.125 WHERE id = 1;"
                   " UPDATE post SET likes = 7, paid = 2 WHERE id = 2",
            "BEGIN; UPDATE post SET likes = likes + 1, bytes = bytes - 1, paid = paid - 2 WHERE id = 1;"
            " SAVEPOINT s; UPDATE post SET likes = 99; ROLLBACK TO s; UPDATE post SET likes = likes + 2; COMMIT")
    assert shown(sites, "post") == "(1,2,14,5000000009,-0.375,) (2,4,9,10,2.00,)", shown(sites, "post")
    assert conflicts(sites, "post") == []
    at_once(sites, "UPDATE post SET likes = likes + 1, paid = 3", "UPDATE post SET title = 'new'")
    assert sites.everywhere("SELECT likes, paid, title FROM post ORDER BY id") == [(15, 3, "new"), (10, 3, "new")]
    sites.migration_fails("node1", "UPDATE post SET paid = 'NaN'", "23514", "paid_counts")


def inserts_deletes_keys_and_null(_test, sites):
    sites.migrate("node1", "CREATE TABLE hit (id int PRIMARY KEY, n smallint CHECK (crdt.is_counter(n)))",
                  "INSERT INTO hit SELECT i, 10 FROM generate_series(2, 7) i", "INSERT INTO hit VALUES (8, NULL)")
    upsert = "INSERT INTO hit VALUES (1, 1) ON CONFLICT (id) DO UPDATE SET n = hit.n + 1; " * 2
    both = upsert + "UPDATE hit SET id = 40, n = n + 1 WHERE id = 4; UPDATE hit SET n = NULL WHERE id = 5;" \
                    " UPDATE hit SET n = coalesce(n, 0) + 1 WHERE id = 8; "
    at_once(sites, both + "UPDATE hit SET n = n + 5 WHERE id = 2; DELETE FROM hit WHERE id IN (2, 3);"
                          " INSERT INTO hit VALUES (3, 1); UPDATE hit SET n = NULL WHERE id = 6;"
                          " UPDATE hit SET n = n + 1 WHERE id = 7",
            both + "UPDATE hit SET n = n + 7 WHERE id IN (2, 3, 6); DELETE FROM hit WHERE id = 7")
    assert shown(sites, "hit") == "(1,4) (2,22) (3,1) (5,) (6,7) (8,2) (40,12)", shown(sites, "hit")


def upserts_meet_updates_and_deletes(_test, sites):
    sites.migrate("node1", "CREATE TABLE busy (id int PRIMARY KEY, n int CHECK (crdt.is_counter(n)))",
                  "INSERT INTO busy VALUES (1, 0), (1, 0), (2, 10), (3, 0) ON CONFLICT DO NOTHING",
                  "UPDATE busy SET n = 1 WHERE id = 1")
    sites.settle()
    upsert = "INSERT INTO busy VALUES ({}, 1) ON CONFLICT (id) DO UPDATE SET n = busy.n + 1"
    with ThreadPoolExecutor(4) as pool, contextlib.closing(sites.owner("node1")) as first:
        for row, statement in ((1, "UPDATE busy SET n = n + 1"), (2, "DELETE FROM busy")):
            first.cursor().execute(f"BEGIN; SELECT FROM busy WHERE id = {row} FOR UPDATE")
            waiting = pool.submit(sites.migrate, "node1", upsert.format(row))
            sites.await_value("node1", "SELECT count(*) FROM pg_stat_activity"
                                       " WHERE usename = 'app' AND wait_event_type = 'Lock'", 1)
            first.cursor().execute(f"{statement} WHERE id = {row}; COMMIT")
            waiting.result()
        for work in [pool.submit(sites.migrate, node, *100 * [statement]) for node in sites.names()
                     for statement in (upsert.format(3), "UPDATE busy SET n = n + 1 WHERE id = 3")]:
            work.result()
    sites.settle()
    assert shown(sites, "busy") == "(1,3) (2,1) (3,400)", shown(sites, "busy")


def a_sum_that_cannot_be_stored_gives_way(_test, sites):
    sites.migrate("node1", "CREATE TABLE stock (id int PRIMARY KEY, n int CONSTRAINT enough CHECK (n >= 0),"
                           " CHECK (crdt.is_counter(n)), cash numeric(4, 2) CHECK (crdt.is_counter(cash)))",
                  "INSERT INTO stock VALUES (1, 3, 0), (2, 2147483640, 0), (3, 0, 90), (4, 1, 0)")
    spend = ("UPDATE stock SET n = n - {0} WHERE id = 1; UPDATE stock SET n = n + 3 + {0} WHERE id = 2;"
             " UPDATE stock SET cash = cash + 3 + {0} WHERE id = 3; UPDATE stock SET n = 0 WHERE id = 4")
    at_once(sites, spend.format(3), spend.format(2))
    assert shown(sites, "stock") == "(1,1,0.00) (2,2147483645,0.00) (3,0,95.00) (4,0,0.00)", shown(sites, "stock")
    assert conflicts(sites, "stock") == [f"{row} 2" for row in "11223344"], conflicts(sites, "stock")
    at_once(sites, *2 * ["UPDATE stock SET n = n + 5 WHERE id = 1"])
    at_once(sites, "UPDATE stock SET n = n + 1 WHERE id = 2", "UPDATE stock SET cash = cash - 50 WHERE id = 3")
    assert shown(sites, "stock") == "(1,8,0.00) (2,2147483646,0.00) (3,0,51.00) (4,0,0.00)", shown(sites, "stock")
    for statement in ("ALTER TABLE stock ALTER n TYPE bigint", "ALTER TABLE stock ALTER n TYPE bigint USING n / 2",
                      "ALTER TABLE stock ADD note text; UPDATE stock SET note = ''"):
        sites.refused("node1", statement, "55000", "would lose counts")
    sites.at("node1", "SELECT system.repair_row(%s, 'stock', %s, 1)", (GROUP, '{"id": "4"}'))
    sites.migrate("node2", "ALTER TABLE stock ALTER n TYPE bigint")
    assert shown(sites, "stock") == "(1,8,0.00) (2,2147483652,0.00) (3,0,51.00) (4,0,0.00)", shown(sites, "stock")
    at_once(sites, *2 * ["UPDATE stock SET n = n - 5 WHERE id = 1"])
    sites.migrate("node2", "ALTER TABLE stock DROP CONSTRAINT enough")
    assert sites.everywhere("SELECT n FROM stock WHERE id = 1") == [(-2,)]
    sites.assert_equal()


def migrations_keep_it_a_counter(_test, sites):
    sites.migrate("node1", "CREATE TABLE total (id int PRIMARY KEY, a int) PARTITION BY RANGE (id)",
                  "CREATE TABLE total_1 (a int, id int NOT NULL)", "ALTER TABLE total ATTACH PARTITION total_1 DEFAULT",
                  "INSERT INTO total VALUES (1, 0)", COUNT.format("total", "a"))
    for statement, column, value in (
            ("ALTER TABLE total RENAME a TO n", "n", 3),
            ("ALTER TABLE total ALTER n TYPE numeric(12, 1) USING n * 10", "n", 33),
            ("BEGIN; UPDATE total SET n = n + 1; ALTER TABLE total ADD b text; UPDATE total SET n = n + 100; COMMIT", "n", 137),
            ("ALTER TABLE total DROP CONSTRAINT a_counts", "n", 139),
            ("ALTER TABLE total ADD m bigint NOT NULL DEFAULT 5 CHECK (crdt.is_counter(m))", "m", 8)):
        sites.migrate("node2", statement)
        at_once(sites, f"UPDATE total SET {column} = {column} + 1", f"UPDATE total SET {column} = {column} + 2")
        assert sites.everywhere(f"SELECT {column} FROM total") == [(value,)], (statement, shown(sites, "total"))
    sites.migrate("node1", "ALTER TABLE total DETACH PARTITION total_1", "ALTER TABLE total DROP m")
    at_once(sites, *2 * ["UPDATE total_1 SET m = m + 1"])
    assert sites.everywhere("SELECT m FROM total_1") == [(10,)]
    sites.assert_equal()


def a_key_that_arrives_restarts_the_count(_test, sites):
    """Of two equal rows, each site has kept that of another writer. They must not count as two inserts."""
    sites.migrate("node1", "CREATE TABLE tied (id int, n int CHECK (crdt.is_counter(n)))")
    at_once(sites, *2 * ["INSERT INTO tied VALUES (1, 10)"])
    sites.migrate("node1", "DELETE FROM tied WHERE ctid = (SELECT min(ctid) FROM tied)")
    sites.settle()
    assert len({sites.value("SELECT pg_xact_commit_timestamp(xmin) FROM tied", node=node) for node in sites.names()}) == 2
    sites.migrate("node1", "ALTER TABLE tied ADD PRIMARY KEY (id)")
    at_once(sites, "UPDATE tied SET n = n + 1", "UPDATE tied SET n = n + 2")
    assert shown(sites, "tied") == "(1,13)", shown(sites, "tied")


def what_cannot_count_is_refused(_test, sites):
    sites.migrate("node1", "CREATE DOMAIN amount AS int",
                  "CREATE TABLE odd (id int PRIMARY KEY, n int, d amount, g int GENERATED ALWAYS AS (n) STORED,"
                  " c int CHECK (crdt.is_counter(c))) PARTITION BY HASH (id)",
                  "CREATE TABLE odd_1 PARTITION OF odd FOR VALUES WITH (MODULUS 1, REMAINDER 0)")
    for statement, text in (
            (COUNT.format("odd", "id"), "part of a key"), (COUNT.format("odd", "d"), "do nothing else"),
            (COUNT.format("odd", "n") + " NOT VALID", "not validated"), (COUNT.format("odd", "g"), "not generated"),
            ("ALTER TABLE odd ADD CHECK (crdt.is_counter(n) AND n > 0)", "do nothing else"),
            (COUNT.format("odd_1", "n"), "one partition"), ("CREATE UNIQUE INDEX ON odd (id, c)", "unique index")):
        sites.migration_fails("node1", statement, "42P16", text)
    # As a dump has it: the key comes after the rows.
    sites.migrate("node1", "CREATE TABLE restored (id int, n int CHECK (crdt.is_counter(n)))")
    sites.migrate("node1", "INSERT INTO restored VALUES (1, 10)")
    sites.migration_fails("node1", "UPDATE restored SET n = 11", "0A000", "has no key")
    sites.migrate("node1", "ALTER TABLE restored ADD PRIMARY KEY (id)")
    at_once(sites, "UPDATE restored SET n = n + 1", "UPDATE restored SET n = n + 2")
    assert shown(sites, "restored") == "(1,13)", shown(sites, "restored")
    for node, check in (("node1", "CHECK (crdt.is_counter(n))"), ("node2", "")):
        sites.at(node, f"{OWN_SCHEMA}; SET ROLE app; CREATE TABLE own.t (id int PRIMARY KEY, n int {check})")
    sites.refused("node1", f"SELECT system.add_replicated_table('{GROUP}', 'own.t')", "42P16", "COUNTER n")
    sites.refused("node1", f"SELECT system.add_replicated_table('{GROUP}', 'own.t', 'error')", "22023", "counters")


def every_strategy_counts(_test, sites):
    rules = {"by_column": "column_level => true", "first": "'first_write_wins', column_level => true",
             "versions": "'multi_value'", "custom": "'custom', conflict_function => 'later'"}
    sites.migrate("node1", "CREATE FUNCTION later(anyelement, anyelement, anyelement, int, timestamptz, int, timestamptz)"
                           " RETURNS anyelement IMMUTABLE LANGUAGE sql AS 'SELECT $3'")
    for node in sites.names():
        sites.at(node, OWN_SCHEMA)
    for table, rule in rules.items():
        for node in sites.names():
            sites.migrate(node, f"CREATE TABLE own.{table} (id int PRIMARY KEY, n int CHECK (crdt.is_counter(n)) CHECK (n >= 0))")
        sites.migrate("node1", f"INSERT INTO own.{table} VALUES (1, 10), (2, 2)")
        sites.at("node1", f"SELECT system.add_replicated_table('{GROUP}', 'own.{table}', {rule})")
        sites.await_value("node2", f"SELECT count(*) FROM own.{table}", 2)
    for change in ("- 2", "+ 3"):
        at_once(sites, *2 * ["; ".join(f"UPDATE own.{table} SET n = n {change}" for table in rules)])
    sites.migrate("node1", "SELECT system.choose_row_version('own.versions', '{\"id\": \"1\"}', 1)")
    sites.settle()
    for table in rules:
        assert shown(sites, f"own.{table}") == "(1,12) (2,4)", (table, shown(sites, f"own.{table}"))


def a_dead_letter_counts_once(_test, sites):
    sites.migrate("node1", "CREATE TABLE note (id int PRIMARY KEY, likes int CHECK (crdt.is_counter(likes)), title text)",
                  "INSERT INTO note VALUES (1, 15)")
    sites.at("node2", "SET pgquorum.replicate_ddl = off; ALTER TABLE note ADD CONSTRAINT local CHECK (title <> 'bad')")
    for title in ("bad", "good"):
        sites.migrate("node1", f"UPDATE note SET likes = likes + 1, title = '{title}' WHERE id = 1")
    sites.await_value("node2", "SELECT likes FROM note", 17)
    sites.at("node2", "SET pgquorum.replicate_ddl = off; ALTER TABLE note DROP CONSTRAINT local")
    assert len(sites.at("node2", "SELECT system.retry_dead_letter(id) FROM system.replication_dead_letters")) == 1
    sites.await_value("node2", "SELECT count(*) FROM system.replication_dead_letters", 0)
    assert sites.everywhere("SELECT likes, title FROM note") == [(17, "good")]


def old_rows_and_a_new_site(_test, sites):
    """node2 forgets who inserted the rows; node3 joins, with a copy of the schema."""
    sites.migrate("node1", "CREATE TABLE old (id int PRIMARY KEY, n int CHECK (crdt.is_counter(n)))",
                  "INSERT INTO old SELECT i, 10 FROM generate_series(1, 4) i")
    at_once(sites, *2 * ["UPDATE old SET n = n + 1 WHERE id = 1"])
    for _ in range(2):
        wait_for(lambda: sites.value("SELECT pgquorum_internal.collect_tombstones()", node="node1") is not None, "upkeep")
    sites.at("node2", "VACUUM FREEZE old")
    at_once(sites, "UPDATE old SET n = n + 1 WHERE id < 3; UPDATE old SET n = NULL WHERE id = 3",
            "UPDATE old SET n = n + 2 WHERE id < 3")
    sites.at("node3", f"CREATE ROLE app LOGIN; CREATE ROLE reader; {SITE_ROLE};"
                      " ALTER SCHEMA public OWNER TO app; GRANT CREATE ON DATABASE postgres TO app")
    sites.at("node3", "SELECT system.join_replication_group(%s, %s, %s, copy_schema => true)",
             (GROUP, sites.address("node2"), sites.address("node3")))
    sites.migrate("node1", "UPDATE old SET n = n + 100")
    sites.outside = set()
    wait_for(lambda: all(sites.streaming(node) for node in sites.names()), "node3 has joined")
    sites.await_value("node3", "SELECT bool_and(captured) FROM system.replicated_tables", True)
    at_once(sites, *3 * ["UPDATE old SET n = n + 1"])
    assert shown(sites, "old") == "(1,118) (2,116) (3,) (4,113)", shown(sites, "old")
    sites.assert_equal()


def a_dump_has_the_numbers_and_the_declaration(_test, sites):
    sites.migrate("node1", "CREATE TABLE dumped (id int PRIMARY KEY, n int CHECK (crdt.is_counter(n)))",
                  "INSERT INTO dumped VALUES (1, 5)")
    at_once(sites, *2 * ["UPDATE dumped SET n = n + 1"])
    dump = subprocess.run([bindir() / "pg_dump", sites.node_url("node1")], check=True, capture_output=True).stdout
    sites.at("node1", "CREATE DATABASE staging")
    staging = psycopg2.extensions.make_dsn(sites.node_url("node1"), dbname="staging")
    check = b"UPDATE public.dumped SET n = n + 1 RETURNING n, pgquorum_internal.counter_columns('public.dumped')"
    done = subprocess.run([bindir() / "psql", "-XqAt", "-v", "ON_ERROR_STOP=1", staging], input=dump + check, check=True,
                          capture_output=True)
    assert done.stdout.split()[-1] == b"8|{n}", done.stdout


main(an_existing_table_counts, inserts_deletes_keys_and_null, upserts_meet_updates_and_deletes,
     a_key_that_arrives_restarts_the_count,
     a_sum_that_cannot_be_stored_gives_way, migrations_keep_it_a_counter, what_cannot_count_is_refused, every_strategy_counts,
     a_dead_letter_counts_once, a_dump_has_the_numbers_and_the_declaration, old_rows_and_a_new_site, shared=two_sites_and_a_spare)
