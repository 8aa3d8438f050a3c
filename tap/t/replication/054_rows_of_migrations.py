#!/usr/bin/python3
"""However a transaction that changes the schema writes its rows, every site gets each of them once."""
import contextlib
import io
import subprocess

import psycopg2
from pgquorum_tap import main
from pgquorum_tap.cluster import bindir
from pgquorum_tap.migrations import OwnedSchema
from pgquorum_tap.sites import GROUP

# A schema change that concerns no table. The rows so far are sent before it.
SEND = "COMMENT ON SCHEMA public IS NULL"


def two_sites(test):
    sites = test.cluster(OwnedSchema).ready()
    sites.at("node1", "GRANT EXECUTE ON FUNCTION system.replicate_ddl TO app; GRANT SET ON PARAMETER track_counts TO app")
    return sites


def freeze(table, *ids):
    return f"COPY {table} FROM STDIN (FREEZE)", "".join(f"{i}\n" for i in ids)


def load(sites, *steps):
    """In one transaction of the owner."""
    with contextlib.closing(sites.owner("node1")) as connection:
        cursor = connection.cursor()
        for step in ("BEGIN", *steps, "COMMIT"):
            if isinstance(step, str):
                cursor.execute(step)
            else:
                cursor.copy_expert(step[0], io.StringIO(step[1]))


def ids(sites, table):
    sites.settle()
    return [i for (i,) in sites.everywhere(f"SELECT id FROM {table} ORDER BY id")]


def frozen_rows_arrive(_test, sites):
    load(sites, "CREATE TABLE cold (id int PRIMARY KEY)", freeze("cold", 1, 2, 3))
    assert ids(sites, "cold") == [1, 2, 3]
    sites.migrate("node2", "UPDATE cold SET id = 4 WHERE id = 1")
    assert ids(sites, "cold") == [2, 3, 4]
    for number, before in enumerate(((), (SEND,))):  # through the stream, and through the branches
        load(sites, *before, "TRUNCATE cold", freeze("cold", 3, 10 + number))
        assert ids(sites, "cold") == [3, 10 + number]
    load(sites, "TRUNCATE cold", freeze("cold", 5), SEND, freeze("cold", 6))
    assert ids(sites, "cold") == [5, 6]
    load(sites, "CREATE TABLE parted (id int PRIMARY KEY) PARTITION BY RANGE (id)", "SAVEPOINT s",
         "CREATE TABLE low PARTITION OF parted FOR VALUES FROM (0) TO (10)", freeze("low", 1, 2), "RELEASE s",
         "CLUSTER low USING low_pkey", "CREATE TABLE high (id int PRIMARY KEY)", freeze("high", 11),
         "ALTER TABLE parted ATTACH PARTITION high DEFAULT", freeze("high", 12))
    assert ids(sites, "parted") == [1, 2, 11, 12]
    assert sites.everywhere("SELECT count(*) FROM system.replication_conflicts") == [(0,)]


def frozen_rows_may_be_changed_again(_test, sites):
    for table, key in (("keyed", "PRIMARY KEY"), ("keyless", "")):
        load(sites, f"CREATE TABLE {table} (id int {key})", freeze(table, 1, 2, 3), f"DELETE FROM {table} WHERE id = 1", SEND,
             freeze(table, 4, 5), SEND, f"UPDATE {table} SET id = 6 WHERE id = 5", SEND,
             "SAVEPOINT s", f"DELETE FROM {table}", "ROLLBACK TO s", f"INSERT INTO {table} VALUES (7)")
        assert ids(sites, table) == [2, 3, 4, 6, 7]


def a_table_that_is_emptied_and_filled_again_is_sent_anew(_test, sites):
    """It keeps its file, and has as many writes as before."""
    load(sites, "CREATE TABLE seeded (id int PRIMARY KEY)", "INSERT INTO seeded VALUES (1)",
         "CREATE FUNCTION seed() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN INSERT INTO seeded VALUES (2); RETURN NULL; END'",
         "CREATE TRIGGER seed AFTER TRUNCATE ON seeded EXECUTE FUNCTION seed()", "TRUNCATE seeded")
    assert ids(sites, "seeded") == [2]


def rewrites_and_subtransactions_lose_no_change(_test, sites):
    load(sites, "CREATE TABLE moved AS SELECT generate_series(1, 5) AS id", "ALTER TABLE moved ADD PRIMARY KEY (id)")
    sites.at("node1", "VACUUM (FULL, FREEZE) moved")
    load(sites, "DELETE FROM moved WHERE id = 1", "CLUSTER moved USING moved_pkey", SEND, "DELETE FROM moved WHERE id = 2",
         "CLUSTER moved", "INSERT INTO moved VALUES (6)", "ALTER TABLE moved ALTER id TYPE bigint USING id * 10",
         "SAVEPOINT s", "TRUNCATE moved", SEND, "ROLLBACK TO s", "INSERT INTO moved VALUES (7)", "RELEASE s",
         "SELECT id INTO chosen FROM moved WHERE id < 40", "INSERT INTO chosen VALUES (8)")
    assert (ids(sites, "moved"), ids(sites, "chosen")) == ([7, 30, 40, 50, 60], [7, 8, 30])


def rows_that_are_not_counted_arrive(_test, sites):
    load(sites, "CREATE TABLE uncounted AS SELECT 1 AS id", "SET track_counts = off", "INSERT INTO uncounted VALUES (2)",
         "RESET track_counts")
    assert ids(sites, "uncounted") == [1, 2]


def partitions_come_and_go_with_their_rows(_test, sites):
    load(sites, "CREATE TABLE log (id int) PARTITION BY LIST (id)", "CREATE TABLE one (id int)", "INSERT INTO one VALUES (1)",
         "ALTER TABLE log ATTACH PARTITION one FOR VALUES IN (1)", "INSERT INTO log VALUES (1)",
         "ALTER TABLE log DETACH PARTITION one", "INSERT INTO one VALUES (1)")
    assert ids(sites, "one") == [1, 1, 1]
    # A statement that writes one partition attaches and detaches others while it runs.
    load(sites, "CREATE TABLE rest PARTITION OF log DEFAULT", "CREATE TABLE two PARTITION OF log FOR VALUES IN (2, 3)",
         "CREATE FUNCTION run(text) RETURNS int LANGUAGE plpgsql AS 'BEGIN EXECUTE $1; RETURN 0; END'",
         "INSERT INTO two VALUES (2), (3 + run('ALTER TABLE log ATTACH PARTITION one FOR VALUES IN (1)'))")
    assert ids(sites, "log") == [1, 1, 1, 2, 3]
    load(sites, "INSERT INTO two VALUES (2), (3 + run('INSERT INTO one VALUES (1); ALTER TABLE log DETACH PARTITION one'))")
    assert (ids(sites, "log"), ids(sites, "one")) == ([2, 2, 3, 3], [1, 1, 1, 1])


def a_key_of_one_partition_does_not_find_a_row(_test, sites):
    load(sites, "CREATE TABLE zoned (id int, zone int) PARTITION BY LIST (zone)", "CREATE TABLE far PARTITION OF zoned DEFAULT",
         "CREATE TABLE near PARTITION OF zoned (PRIMARY KEY (id)) FOR VALUES IN (1)", "INSERT INTO zoned VALUES (1, 1), (2, 1)",
         SEND, "DELETE FROM zoned WHERE id = 1")
    assert ids(sites, "zoned") == [2]


def a_table_that_is_newer_than_the_snapshot_is_not_left_out(_test, sites):
    with contextlib.closing(sites.owner("node1")) as connection:
        cursor = connection.cursor()
        cursor.execute("BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT")
        sites.migrate("node1", "CREATE TABLE unseen (id int PRIMARY KEY)")
        migration = "CREATE TABLE seen AS SELECT 1 AS id; INSERT INTO unseen VALUES (1); COMMIT"
        try:
            cursor.execute(migration)
            raise AssertionError("it has committed")
        except psycopg2.errors.SerializationFailure:
            cursor.execute(f"BEGIN ISOLATION LEVEL REPEATABLE READ; {migration}")
    assert ids(sites, "unseen") == ids(sites, "seen") == [1]


def a_table_that_becomes_replicated_has_equal_rows(_test, sites):
    move = "SELECT system.replicate_ddl('ALTER TABLE own.guest SET LOGGED; ALTER TABLE own.guest SET SCHEMA public')"
    sites.create_local_schema("own")
    for node in sites.names():
        sites.migrate(node, "CREATE UNLOGGED TABLE own.guest (id int PRIMARY KEY)")
    sites.migrate("node2", "INSERT INTO own.guest VALUES (1)")
    sites.migration_fails("node1", move, "55000", "different rows")
    sites.migrate("node1", "INSERT INTO own.guest VALUES (1)", move, "INSERT INTO guest VALUES (2)")
    assert ids(sites, "guest") == [1, 2]


def a_new_column_has_the_issuers_default(_test, sites):
    sites.migrate("node1", "CREATE TABLE filled (id int PRIMARY KEY); INSERT INTO filled VALUES (1)",
                  "CREATE FUNCTION region() RETURNS text STABLE RETURN current_setting('app.region', true)",
                  "SET app.region = eu", "ALTER TABLE filled ADD region text DEFAULT region()")
    assert sites.everywhere("TABLE filled") == [(1, "eu")]
    sites.migrate("node1", "SET app.tenant = 7", "ALTER TABLE filled ADD tenant int DEFAULT current_setting('app.tenant')::int")
    assert sites.everywhere("TABLE filled") == [(1, "eu", 7)]


def write_during_a_cut(sites, *statements):
    sites.settle()
    sites.cut()
    for node, statement in zip(sites.names(), statements):
        sites.migrate(node, statement)
    sites.heal()
    sites.settle()


def keys_with_high_oids_find_their_tombstones(_test, sites):
    sites.migrate("node1", "CREATE TABLE by_oid (id oid PRIMARY KEY, n int)", "INSERT INTO by_oid VALUES (3000000000, 0)")
    write_during_a_cut(sites, "UPDATE by_oid SET n = 1", "DELETE FROM by_oid")
    assert sites.everywhere("TABLE by_oid") == []


def counts_follow_a_renamed_label(_test, sites):
    count = "UPDATE votes SET n = n + {}".format
    sites.migrate("node1", "CREATE TYPE choice AS ENUM ('a', 'b')",
                  "CREATE TABLE votes (id choice PRIMARY KEY, n int CHECK (crdt.is_counter(n)))",
                  "INSERT INTO votes VALUES ('a', 1), ('b', 2)", count(1))
    sites.settle()
    sites.migrate("node2", count(10), "ALTER TYPE choice RENAME VALUE 'a' TO 'c'", "ALTER TYPE choice RENAME VALUE 'b' TO 'a'")
    write_during_a_cut(sites, count(100), count(1000))
    assert sites.everywhere("TABLE votes ORDER BY n") == [("c", 1112), ("a", 1113)]


def a_displaced_row_stays_readable(_test, sites):
    sites.migrate("node1", "CREATE TYPE label AS ENUM ('a'); CREATE TYPE pair AS (l label[]); CREATE TABLE shape (n int)",
                  "CREATE TABLE rivals (id int PRIMARY KEY, u int UNIQUE, p pair, s shape)")
    write_during_a_cut(sites, *(f"INSERT INTO rivals VALUES ({key}, 1, '({{a}})', '(1)')" for key in (1, 2)))
    changes = ("ALTER TYPE label RENAME VALUE 'a' TO 'b'", "ALTER TYPE pair ADD ATTRIBUTE n int", "ALTER TABLE shape ADD m int")
    for change in changes:
        sites.migration_fails("node1", change, "55000", "displaced rows")
    sites.migrate("node1", "ALTER TYPE label ADD VALUE 'z'", "ALTER TYPE pair RENAME ATTRIBUTE l TO k", "UPDATE rivals SET u = 2")
    for node in sites.names():
        sites.await_value(node, "SELECT count(*) FROM rivals", 2)
    sites.migrate("node1", *changes)
    assert sites.everywhere("SELECT p, s FROM rivals") == [("({b},)", "(1,)")] * 2


def pgbench_and_pg_restore_load_all_sites(test, sites):
    def run(program, *arguments):
        subprocess.run([bindir() / program, "-h", "127.0.0.1", "-p", str(sites.nodes["node1"].port), "-U", "app", *arguments],
                       check=True, capture_output=True)
    run("pgbench", "-i", "postgres")
    sites.settle()
    assert sites.everywhere("SELECT count(*) FROM pgbench_accounts") == [(100000,)]
    sites.at("node1", "CREATE DATABASE plain OWNER app")
    run("psql", "-Xc", "CREATE TABLE dumped (id serial PRIMARY KEY, parent int REFERENCES dumped);"
                       " INSERT INTO dumped (parent) VALUES (2), (1)", "plain")
    dump = test.directory() / "dump"
    run("pg_dump", "-Fc", "-f", dump, "plain")
    run("pg_restore", "-1", "-d", "postgres", dump)
    assert ids(sites, "dumped") == [1, 2]
    assert sites.at("node1", f"SELECT * FROM system.verify_convergence('{GROUP}')") == []


main(frozen_rows_arrive, frozen_rows_may_be_changed_again, a_table_that_is_emptied_and_filled_again_is_sent_anew,
     rewrites_and_subtransactions_lose_no_change, rows_that_are_not_counted_arrive, partitions_come_and_go_with_their_rows,
     a_key_of_one_partition_does_not_find_a_row, a_table_that_is_newer_than_the_snapshot_is_not_left_out,
     a_table_that_becomes_replicated_has_equal_rows, a_new_column_has_the_issuers_default, counts_follow_a_renamed_label,
     a_displaced_row_stays_readable, keys_with_high_oids_find_their_tombstones,
     pgbench_and_pg_restore_load_all_sites, shared=two_sites)
