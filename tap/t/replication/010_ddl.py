#!/usr/bin/python3
"""Definitions of replicated tables, changed by an ordinary statement at one site: everywhere or nowhere, in order with rows."""
import threading

import psycopg2
from pgquorum_tap import main, wait_for
from pgquorum_tap.sites import GROUP, Sites

COLUMNS = ("SELECT string_agg(attname || ' ' || format_type(atttypid, atttypmod) || CASE WHEN attnotnull THEN '!' ELSE '' END,"
           " ', ' ORDER BY attname)"
           " FROM pg_attribute WHERE attrelid = '{}'::regclass AND attnum > 0 AND NOT attisdropped")
TABLE = "CREATE TABLE t (id bigint PRIMARY KEY, n int DEFAULT 0, gone text DEFAULT 'x', old text)"


def three_sites(test):
    sites = test.cluster(Sites, nodes=3, settings={"max_prepared_transactions": 10}).group()
    sites.replicate(TABLE, "t")
    return sites


def columns(sites, table="t"):
    """What they are, when they are the same everywhere."""
    found = {sites.value(COLUMNS.format(table), node=node) for node in sites.names()}
    assert len(found) == 1, found
    return found.pop()


def nothing_is_left(sites):
    return all(sites.value("SELECT count(*) FROM pg_prepared_xacts", node=node) == 0 for node in sites.names())


def changes_are_in_order_with_rows(_test, sites):
    """All sites write the table without a pause while two of them change it; no row is lost or put aside."""
    ended = threading.Event()
    failures = []

    def write(node, seed):
        connection = sites.connect(node)
        with connection.cursor() as cursor:
            number = seed
            while not ended.is_set():
                number += 10
                try:
                    cursor.execute("INSERT INTO t (id, old) VALUES (%s, %s)", (number, node))
                except psycopg2.errors.UndefinedColumn:
                    cursor.execute("INSERT INTO t (id, new) VALUES (%s, %s)", (number, node))
                except psycopg2.Error as error:
                    failures.append(str(error))
                cursor.execute("UPDATE t SET n = n + 1 WHERE id = %s", (seed + 10,))
        connection.close()

    writers = [threading.Thread(target=write, args=(node, i)) for i, node in enumerate(sites.names())]
    for writer in writers:
        writer.start()
    try:
        wait_for(lambda: sites.value("SELECT count(*) FROM t", node="node3") > 50, "rows come")
        for node, change in (("node1", "ADD COLUMN added int NOT NULL DEFAULT 7"), ("node2", "DROP COLUMN gone"),
                             ("node3", "RENAME COLUMN old TO new"), ("node1", "ALTER COLUMN new TYPE varchar"),
                             ("node2", "ADD CONSTRAINT positive CHECK (n >= 0)")):
            sites.at(node, f"ALTER TABLE t {change}")
    finally:
        ended.set()
        for writer in writers:
            writer.join()
    assert not failures, failures[:3]
    assert columns(sites) == "added integer!, id bigint!, n integer, new character varying"
    sites.settle("t")
    for node in sites.names():
        assert sites.at(node, "SELECT * FROM system.replication_dead_letters") == [], node
        assert sites.value("SELECT count(*) FROM t WHERE new IS NULL OR added <> 7", node=node) == 0, node
    history = sites.at("node3", "SELECT epoch, site_id, statement FROM system.ddl_history")
    assert history[0] == (1, 1, "ALTER TABLE t ADD COLUMN added int NOT NULL DEFAULT 7"), history
    assert [row[1] for row in history] == [1, 2, 3, 1, 2], history
    assert history == sites.at("node1", "SELECT epoch, site_id, statement FROM system.ddl_history")


def rows_with_more_state_take_part(_test, sites):
    """What is kept beside rows gets the columns that rows get: versions, displaced rows, and counts in every form."""
    for node in sites.names():
        sites.at(node, "CREATE TABLE k (id int PRIMARY KEY, gone text DEFAULT 'x', a text, n crdt.pn_counter DEFAULT 0);"
                       " CREATE TABLE v (id int PRIMARY KEY, gone text DEFAULT 'x', u text UNIQUE)")
    sites.at("node1", f"SELECT system.add_replicated_table('{GROUP}', 'k', 'multi_value')")
    sites.at("node1", f"SELECT system.add_replicated_table('{GROUP}', 'v')")
    sites.at("node1", "INSERT INTO k (id) VALUES (1), (2)")
    sites.settle("k", "v")
    sites.cut()
    for i, node in enumerate(("node1", "node2")):
        sites.at(node, f"UPDATE k SET a = '{node}' WHERE id = 1; INSERT INTO v (id, u) VALUES ({i}, 'same')")
    sites.heal()
    sites.settle("k", "v")
    wait_for(lambda: all(sites.streaming(node) for node in sites.names()), "all sites stream")
    ended = threading.Event()
    counted = []

    def count(node):
        connection = sites.connect(node)
        with connection.cursor() as cursor:
            number = 0
            while not ended.is_set():
                cursor.execute("UPDATE k SET n = n + 1 WHERE id = 2")
                number += 1
        connection.close()
        counted.append(number)

    writers = [threading.Thread(target=count, args=(node,)) for node in sites.names()]
    for writer in writers:
        writer.start()
    try:
        for node, table in (("node3", "k"), ("node1", "v")):
            sites.at(node, f"ALTER TABLE {table} ADD COLUMN c int NOT NULL DEFAULT 5, DROP COLUMN gone")
    finally:
        ended.set()
        for writer in writers:
            writer.join()
    sites.settle("k", "v")
    for node in sites.names():
        assert sites.value("SELECT n::bigint FROM k WHERE id = 2", node=node) == sum(counted) > 0, node
        assert sites.at(node, "SELECT row_value ->> 'a', row_value ->> 'c', (row_value ->> 'gone') IS NULL"
                              " FROM system.row_versions('k') WHERE key ->> 'id' = '1' ORDER BY 1") == \
            [("node1", "5", True), ("node2", "5", True)], node
        assert sites.at(node, "SELECT * FROM system.replication_dead_letters") == [], node
    for table, text in (("k", "several versions"), ("v", "displaced rows")):
        sites.refused("node1", f"ALTER TABLE {table} ALTER COLUMN c TYPE bigint", "55000", text)
    sites.at("node2", "SELECT system.choose_row_version('k', '{\"id\": \"1\"}', 1);"
                      " UPDATE v SET u = 'other' WHERE id = 1; DELETE FROM v WHERE id = 1")
    for node in sites.names():
        sites.await_value(node, "SELECT string_agg(v::text, ' ') FROM v", "(0,same,5)")
        sites.await_value(node, "SELECT a || c FROM k WHERE id = 1", "node15")
    sites.at("node1", "UPDATE k SET a = 'one version' WHERE id = 2")
    for table in ("k", "v"):
        sites.at("node1", f"ALTER TABLE {table} ALTER COLUMN c TYPE bigint")
        assert "c bigint" in columns(sites, table)
    sites.settle("k", "v")


def rows_in_the_old_form_fit_the_new_one(_test, sites):
    """What arrives after the change was written before it, as when a row is under way at that moment."""
    sites.replicate("CREATE TABLE f (id int PRIMARY KEY, a text, b text, c text)", "f")
    sites.at("node2", "SET pgquorum.replicate_ddl = off; ALTER TABLE f RENAME a TO z; ALTER TABLE f DROP b;"
                      " ALTER TABLE f ADD d int DEFAULT 4; INSERT INTO pgquorum_internal.former_column VALUES"
                      " ('f'::regclass, 'a', 'z'), ('f'::regclass, 'b', NULL)")
    sites.at("node1", "INSERT INTO f VALUES (1, 'was a', 'was b', 'is c')")
    sites.await_value("node2", "SELECT f::text FROM f", '(1,"was a","is c",4)')
    sites.at("node1", "UPDATE f SET a = 'still a'")
    sites.await_value("node2", "SELECT f::text FROM f", '(1,"still a","is c",4)')
    sites.at("node1", "DELETE FROM f")
    sites.await_value("node2", "SELECT count(*) FROM f", 0)
    assert sites.at("node2", "SELECT * FROM system.replication_dead_letters") == []


def partitioned_tables_change_as_a_whole(_test, sites):
    sites.replicate("CREATE TABLE p (id int PRIMARY KEY, v text) PARTITION BY RANGE (id);"
                    " CREATE TABLE p1 PARTITION OF p FOR VALUES FROM (0) TO (10); CREATE TABLE p2 PARTITION OF p DEFAULT", "p")
    sites.at("node1", "INSERT INTO p VALUES (1, 'low'), (11, 'high')")
    sites.at("node2", "ALTER TABLE p ADD COLUMN w int DEFAULT 3, DROP COLUMN v")
    sites.at("node2", "ALTER TABLE p ADD COLUMN x float DEFAULT random()")
    sites.settle("p")
    sites.at("node2", "ALTER TABLE p DROP COLUMN x")
    sites.at("node3", "INSERT INTO p VALUES (2, 2)")
    sites.settle("p")
    assert sites.contents("node1", "p") == [("(1,3)",), ("(11,3)",), ("(2,2)",)]


def with_rows_in_one_transaction(_test, sites):
    connection = sites.connect("node2")
    connection.autocommit = False
    with connection.cursor() as cursor:
        cursor.execute("INSERT INTO t (id) VALUES (-1)")
        cursor.execute("ALTER TABLE t ADD COLUMN a text, ADD COLUMN b text; UPDATE t SET a = 'filled' WHERE id = -1")
        cursor.execute("ALTER TABLE t DROP COLUMN b")
        assert "a text" not in sites.value(COLUMNS.format("t"), node="node2")
        connection.commit()
        assert "a text" in columns(sites)
        cursor.execute("ALTER TABLE t DROP COLUMN a")
        connection.rollback()
    connection.close()
    sites.await_value("node1", "SELECT a FROM t WHERE id = -1", "filled")
    assert "a text" in columns(sites) and nothing_is_left(sites)


def rewrites_renames_and_savepoints_work(_test, sites):
    sites.replicate("CREATE TYPE state AS ENUM ('new'); CREATE TABLE r (id int PRIMARY KEY, s state DEFAULT 'new', a text)", "r")
    assert "created at this site only" in sites.notices("node1", "CREATE TABLE beside ()")
    sites.at("node2", "INSERT INTO r VALUES (1), (2)")
    for statement in ("ALTER TABLE r ADD COLUMN clock timestamptz DEFAULT clock_timestamp()",
                      "ALTER TABLE r ADD COLUMN at timestamptz DEFAULT now()", "ALTER TABLE r ADD COLUMN number serial",
                      "DO $$ BEGIN ALTER TABLE r ADD x int; EXCEPTION WHEN division_by_zero THEN NULL; END $$",
                      "BEGIN; ALTER TABLE r DROP a; ALTER TABLE r ADD a int; COMMIT", "ALTER TYPE state ADD VALUE 'sent'",
                      "ALTER TYPE state RENAME VALUE 'new' TO 'open'", "ALTER TABLE r RENAME TO renamed"):
        sites.at("node1", statement)
    sites.at("node3", "INSERT INTO renamed VALUES (3, 'sent')")
    sites.settle("renamed")
    assert columns(sites, "renamed").startswith("a integer, at timestamp")
    assert sites.at("node2", "SELECT s FROM renamed ORDER BY number") == [("open",), ("open",), ("sent",)]


def what_cannot_be_is_refused_everywhere(_test, sites):
    before = columns(sites)
    sites.refused("node1", "ALTER TABLE t SET SCHEMA system", "55000", "belongs to the system", sites.account)
    sites.refused("node1", "ALTER TABLE t ADD UNIQUE (id, n) DEFERRABLE", "55000", "deferrable")
    sites.at("node3", "SET pgquorum.replicate_ddl = off; ALTER TABLE t ADD CONSTRAINT here CHECK (n < 1000000)")
    sites.refused("node1", "ALTER TABLE t ADD CONSTRAINT here CHECK (n < 1000000)", "42710")  # node3 has one
    sites.at("node3", "SET pgquorum.replicate_ddl = off; ALTER TABLE t DROP CONSTRAINT here")
    sites.doors["node3"].shut()
    sites.refused("node1", "ALTER TABLE t ADD COLUMN missed int", "08006")
    sites.doors["node3"].open()
    assert columns(sites) == before and nothing_is_left(sites)
    wait_for(lambda: all(sites.streaming(node) for node in sites.names()), "all sites stream again")


def anything_at_all_sites(_test, sites):
    sites.at("node2", "SELECT system.replicate_ddl('CREATE TYPE mood AS ENUM (''good'', ''bad'');"
                      " CREATE TABLE u (id int PRIMARY KEY, m mood)')")
    sites.at("node3", f"SELECT system.add_replicated_table('{GROUP}', 'u')")
    create = ("SELECT system.replicate_ddl('CREATE TABLE w (id int PRIMARY KEY)');"
              f" SELECT system.add_replicated_table('{GROUP}', 'w'); INSERT INTO w VALUES (1)")
    sites.refused("node1", create + "; ALTER TABLE w ADD n int", "55000", "commit before", sites.account)
    sites.sql(create, node="node1", user=sites.account)
    sites.settle("w")
    sites.sql("INSERT INTO u VALUES (1, 'good')", node="node1", user=sites.account)
    sites.settle("u")
    sites.at("node1", "CREATE ROLE clerk; SET pgquorum.replicate_ddl = off; ALTER TABLE u OWNER TO clerk")
    sites.refused("node1", "SET ROLE clerk; ALTER TABLE u ADD w int", "42704", "clerk")  # the others have no such role
    for node in ("node2", "node3"):
        sites.at(node, "CREATE ROLE clerk; ALTER TABLE u OWNER TO clerk")
    # The others run it with the clerk's rights, and nothing that it calls gets more.
    climb = "CREATE FUNCTION climb() RETURNS int LANGUAGE plpgsql AS $$ BEGIN {} RETURN 1; END $$"
    sites.at("node1", climb.format(""))
    for node in ("node2", "node3"):
        sites.at(node, climb.format("RESET ROLE;"))
    sites.refused("node1", "SET ROLE clerk; ALTER TABLE u ADD w int DEFAULT climb()", "42501", "role")
    sites.at("node1", "SET ROLE clerk; ALTER TABLE u ADD w int")
    assert columns(sites, "u") == "id integer!, m mood, w integer"


def what_a_crash_leaves_is_ended(_test, sites):
    """A branch that is prepared ends as its transaction did at the site where it ran."""
    committed = sites.value("SELECT pg_current_xact_id()::text", node="node1")
    aborted = sites.connect("node1")
    aborted.autocommit = False
    with aborted.cursor() as cursor:
        cursor.execute("SELECT pg_current_xact_id()::text")
        (lost,) = cursor.fetchone()
        for node, number in (("node2", 2), ("node3", 3)):
            for name, transaction in (("kept", committed), ("lost", lost)):
                sites.sql(f"SET pgquorum.replicate_ddl = off; BEGIN; CREATE TABLE branch_{name} (i int);"
                          f" PREPARE TRANSACTION 'pgquorum branch 1 {transaction} {number} {name}'",
                          node=node, user=sites.account)
        for node in ("node2", "node3"):
            sites.await_value(node, "SELECT string_agg(gid, '') !~ 'kept' FROM pg_prepared_xacts", True)
            assert sites.value("SELECT count(*) FROM pg_prepared_xacts", node=node) == 1, "it is still running there"
        aborted.rollback()
    aborted.close()
    wait_for(lambda: nothing_is_left(sites), "nothing is left")
    for node in ("node2", "node3"):
        tables = "SELECT to_regclass('branch_kept') IS NOT NULL, to_regclass('branch_lost') IS NOT NULL"
        assert sites.at(node, tables) == [(True, False)], node


main(changes_are_in_order_with_rows, rows_with_more_state_take_part, rows_in_the_old_form_fit_the_new_one,
     partitioned_tables_change_as_a_whole, with_rows_in_one_transaction, rewrites_renames_and_savepoints_work,
     what_cannot_be_is_refused_everywhere, anything_at_all_sites, what_a_crash_leaves_is_ended, shared=three_sites)
