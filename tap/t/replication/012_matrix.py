#!/usr/bin/python3
"""The conflict matrix with real servers: what three sites write without knowing of each other, heard in all six orders, and
two sites' in both, ends in the rows that are written out here."""
import itertools
import random
import threading

import psycopg2
from pgquorum_tap import main, wait_for
from pgquorum_tap.sites import GROUP, Sites

A, B, C = "node1", "node2", "node3"


class Scenario:
    """A table, what it begins with, what is written in the order of time, and its rows after two and after three sites'."""

    def __init__(self, columns, setup, writes, two, three=None, options="", show="t::text"):
        self.columns, self.setup, self.writes, self.options, self.show = columns, setup, writes, options, show
        self.expected = {2: two, 3: two if three is None else three}


SCENARIOS = {
    "same_column": Scenario("a int, b int", "(1, 0, 0)", [
        (C, "UPDATE t SET a = 3"), (A, "UPDATE t SET a = 1"), (B, "UPDATE t SET a = 2")], ["(1,2,0)"]),
    "two_columns": Scenario("a int, b int", "(1, 0, 0)", [
        (A, "UPDATE t SET a = 1"), (B, "UPDATE t SET b = 2"), (C, "UPDATE t SET a = 3")],
        ["(1,1,2)"], ["(1,3,2)"], "column_level => true"),
    "counters": Scenario("a int, n crdt.pn_counter DEFAULT 0", "(1, 0)", [
        (A, "UPDATE t SET n = n + 1"), (B, "UPDATE t SET n = n + 1"), (C, "UPDATE t SET a = 9, n = n - 5")],
        ["(1,0,2)"], ["(1,9,-3)"], show="ROW(id, a, n::bigint)::text"),
    "deleted_and_updated_later": Scenario("a int, b int", "(1, 0, 7)", [
        (C, "UPDATE t SET a = 3"), (A, "DELETE FROM t"), (B, "UPDATE t SET a = 2")], ["(1,2,7)"]),
    "updated_and_deleted_later": Scenario("a int, b int", "(1, 0, 0)", [
        (C, "UPDATE t SET b = 3"), (A, "UPDATE t SET a = 1"), (B, "DELETE FROM t")], []),
    "reinserted_and_updated_later": Scenario("a int, n crdt.pn_counter DEFAULT 0", "(1, 0, 100)", [
        (A, "DELETE FROM t"), (A, "INSERT INTO t VALUES (1, 5, 1)"), (B, "UPDATE t SET a = 2, n = n + 10"),
        (C, "UPDATE t SET a = 4")], ["(1,2,1)"], ["(1,4,1)"], show="ROW(id, a, n::bigint)::text"),
    "inserted_twice_and_deleted": Scenario("a int", None, [
        (C, "INSERT INTO t VALUES (1, 3)"), (A, "INSERT INTO t VALUES (1, 1)"), (B, "INSERT INTO t VALUES (1, 2)"),
        (B, "DELETE FROM t")], []),
    "inserted_twice": Scenario("a int, n crdt.pn_counter", None, [
        (A, "INSERT INTO t VALUES (1, 1, 1)"), (B, "INSERT INTO t VALUES (1, 2, 5)"), (C, "INSERT INTO t VALUES (1, 3, 7)")],
        ["(1,2,6)"], ["(1,3,13)"], show="ROW(id, a, n::bigint)::text"),
    "one_unique_value": Scenario("u text UNIQUE", None, [
        (C, "INSERT INTO t VALUES (3, 'x')"), (A, "INSERT INTO t VALUES (1, 'x')"), (B, "INSERT INTO t VALUES (2, 'x')")],
        ["(2,x)"]),
    "a_unique_value_let_go": Scenario("u text UNIQUE", None, [
        (A, "INSERT INTO t VALUES (1, 'x')"), (B, "INSERT INTO t VALUES (2, 'x')"), (B, "UPDATE t SET u = 'y' WHERE id = 2"),
        (C, "INSERT INTO t VALUES (3, 'y')")], ["(1,x)", "(2,y)"], ["(1,x)", "(3,y)"]),
    "one_insert_hits_two_rows": Scenario("u text UNIQUE, v text, UNIQUE (v) INCLUDE (u)", "(1, 'a', 'a'), (2, 'b', 'b')", [
        (C, "INSERT INTO t VALUES (5, 'p', 'z')"), (A, "INSERT INTO t VALUES (3, 'c', 'c')"),
        (A, "UPDATE t SET u = 'p' WHERE id = 1"), (A, "UPDATE t SET v = 'q' WHERE id = 2"),
        (B, "INSERT INTO t VALUES (4, 'p', 'q')")], ["(3,c,c)", "(4,p,q)"]),
    "updates_to_one_unique_value": Scenario("u text, n crdt.pn_counter DEFAULT 0", "(1, 'a'), (2, 'b'), (3, 'c')", [
        (A, "UPDATE t SET u = 'z', n = n + 1 WHERE id = 1"), (B, "UPDATE t SET u = 'Z' WHERE id = 2"),
        (C, "UPDATE t SET u = 'z' WHERE id = 3"), (C, "UPDATE t SET n = n + 1 WHERE id = 1")],
        ["(2,Z,0)", "(3,c,0)"], ["(1,a,2)", "(3,z,0)"], show="ROW(id, u, n::bigint)::text"),
    "one_new_key": Scenario("a int", "(1, 0)", [
        (A, "UPDATE t SET id = 5, a = 1"), (B, "UPDATE t SET id = 5, a = 2"), (C, "UPDATE t SET a = 9")],
        ["(5,2)"], ["(1,9)", "(5,2)"], "key_updates => true"),
    "two_new_keys": Scenario("a int, n crdt.pn_counter DEFAULT 3", "(1, 0)", [
        (C, "UPDATE t SET a = 9"), (A, "UPDATE t SET id = 5, a = 1, n = n + 1"), (B, "UPDATE t SET id = 6, a = 2")],
        ["(5,1,4)", "(6,2,3)"], options="key_updates => true", show="ROW(id, a, n::bigint)::text"),
    "child_and_parent": Scenario("a int, p int REFERENCES t", "(1, 0, NULL)", [
        (A, "DELETE FROM t WHERE id = 1"), (B, "INSERT INTO t VALUES (7, 7, 1)"), (B, "INSERT INTO t VALUES (8, 8, 7)"),
        (C, "UPDATE t SET a = 2 WHERE id = 1")], [], ["(1,2,)", "(7,7,1)", "(8,8,7)"]),
    # What the site had not seen stays.
    "truncated": Scenario("a int", "(1, 1)", [
        (B, "INSERT INTO t VALUES (2, 2)"), (A, "TRUNCATE t"), (B, "INSERT INTO t VALUES (3, 3)"),
        (C, "UPDATE t SET a = 9")], ["(2,2)", "(3,3)"], ["(1,9)", "(2,2)", "(3,3)"]),
    "a_big_value": Scenario("a int, big text", "(1, 1, repeat('big', 9000))", [
        (A, "UPDATE t SET a = 2"), (B, "UPDATE t SET big = repeat('BIG', 9000)"), (C, "UPDATE t SET a = 3")],
        ["(1,2,BIG,27000)"], ["(1,3,BIG,27000)"], "column_level => true", "ROW(id, a, left(big, 3), length(big))::text"),
    "a_check_over_two_columns": Scenario("a int, b int, CHECK (a + b < 10)", "(1, 4, 4)", [
        (C, "UPDATE t SET a = 1"), (A, "UPDATE t SET a = 5"), (B, "UPDATE t SET b = 5")], ["(1,4,5)"],
        options="column_level => true"),
    # A change that has lost is merged into the row; one that is newer than it, and older than the row, comes later.
    "merged_and_updated_between": Scenario("a int, n crdt.pn_counter DEFAULT 0", "(1, 0)", [
        (B, "UPDATE t SET a = 2, n = n + 1"), (C, "UPDATE t SET a = 3"), (A, "UPDATE t SET a = 1")], ["(1,1,1)"],
        show="ROW(id, a, n::bigint)::text"),
}


def three_sites(test):
    sites = test.cluster(Sites, nodes=3).group()
    for name, scenario in SCENARIOS.items():
        for node in sites.names():
            columns = scenario.columns.replace("REFERENCES t", f"REFERENCES {name}")
            key = "id int, PRIMARY KEY (id) INCLUDE (a)" if name == "same_column" else "id int PRIMARY KEY"
            sites.at(node, f"CREATE TABLE {name} ({key}, {columns})")
            if name == "updates_to_one_unique_value":
                sites.at(node, f"CREATE UNIQUE INDEX ON {name} (lower(u)) WHERE u <> ''")
        options = ", " + scenario.options if scenario.options else ""
        sites.at("node1", f"SELECT system.add_replicated_table('{GROUP}', '{name}'{options})")
    return sites


def run(sites, node, name, statement):
    words = statement.split()
    sites.at(node, " ".join(name if word == "t" else word for word in words))


def hear(sites, node):
    """Everybody else applies what the site has written."""
    end = sites.value("SELECT pg_current_wal_flush_lsn()::text", node=node)
    sites.doors[node].open()
    heard = "SELECT bool_and(acknowledged_lsn >= %s::pg_lsn IS TRUE) FROM system.replication_peers"
    wait_for(lambda: sites.value(heard, (end,), node=node), f"all have heard {node}")


def play(sites, writers, order):
    for name, scenario in SCENARIOS.items():
        # Displaced rows would return: whoever writes their keys anew takes their place.
        sites.at("node1", f"INSERT INTO {name} (id) SELECT generate_series(1, 9) ON CONFLICT DO NOTHING; DELETE FROM {name}")
        if scenario.setup:
            columns = "id, u" if name == "updates_to_one_unique_value" else "id, a" if scenario.setup == "(1, 0)" else None
            sites.at("node1", f"INSERT INTO {name} {f'({columns})' if columns else ''} VALUES {scenario.setup}")
    sites.settle(*SCENARIOS)
    sites.cut()
    for name, scenario in SCENARIOS.items():
        for node, statement in scenario.writes:
            if node in writers:
                run(sites, node, name, statement)
    for node in order:
        hear(sites, node)
    sites.heal()
    for name, scenario in SCENARIOS.items():
        query = f"SELECT {scenario.show} FROM {name} t ORDER BY 1"
        rows = [(row,) for row in scenario.expected[len(writers)]]
        for node in sites.names():  # displaced rows return within seconds
            wait_for(lambda: sites.at(node, query) == rows, f"{name} at {node} after {order} shows {rows}")
    sites.settle(*SCENARIOS)
    for node in sites.names():
        assert sites.at(node, "SELECT * FROM system.replication_dead_letters") == [], node


def three_sites_in_all_six_orders(_test, sites):
    for order in itertools.permutations((A, B, C)):
        play(sites, (A, B, C), order)


def two_sites_in_both_orders(_test, sites):
    for order in ((A, B), (B, A)):
        play(sites, (A, B), order)


def a_missing_row_is_written_and_deleted_at_once(_test, sites):
    table = "inserted_twice_and_deleted"
    sites.at(A, f"INSERT INTO {table} (id, a) VALUES (21, 0)")
    sites.settle(table)
    sites.cut()
    for node, statement in (C, "DELETE FROM t"), (B, "UPDATE t SET a = 2"), (A, "DELETE FROM t"):
        run(sites, node, table, f"{statement} WHERE id = 21")
    blocker = sites.admin(C)
    blocker.autocommit = False
    with blocker.cursor() as cursor:
        cursor.execute("LOCK TABLE pgquorum_internal.tombstone IN SHARE MODE")
    # A's deletion has found no row, and is about to be noted, when the older update comes.
    sites.doors[A].open()
    waits = "SELECT EXISTS (SELECT FROM pg_locks WHERE NOT granted AND relation = 'pgquorum_internal.tombstone'::regclass)"
    sites.await_value(C, waits, True)
    sites.doors[B].open()
    sites.await_value(C, f"SELECT count(*) FROM {table} WHERE id = 21", 1)
    blocker.close()
    sites.heal()
    sites.settle(table)
    assert sites.at(C, f"SELECT id FROM {table}") == []


# Children refer to parents, and all of them have values that no two may have; with rows that are two stamps, and with more.
FAMILIES = {"": "", "kept_": ", n crdt.pn_counter DEFAULT 0"}
# Displaced rows that nothing keeps out.
IDLE = """SELECT row_value::text FROM system.displaced_rows d WHERE table_name = '{0}parents'
            AND NOT EXISTS (SELECT FROM {0}parents WHERE u = row_value ->> 'u')
          UNION ALL SELECT row_value::text FROM system.displaced_rows d WHERE table_name = '{0}children'
            AND NOT EXISTS (SELECT FROM {0}children WHERE u = row_value ->> 'u' OR v = row_value ->> 'v')
            AND (row_value ->> 'p' IS NULL OR EXISTS (SELECT FROM {0}parents WHERE id = (row_value ->> 'p')::int))"""


def write(sites, node, seed):
    rng = random.Random(seed)
    connection = sites.connect(node)
    with connection.cursor() as cursor:
        for _ in range(80):
            family, key, parent = rng.choice(list(FAMILIES)), rng.randrange(8), rng.choice((rng.randrange(5), "NULL"))
            u, v = rng.choice("abcdef"), rng.choice("abcdef")
            try:
                cursor.execute(rng.choice((
                    f"INSERT INTO {family}parents VALUES ({key % 5}, '{u}') ON CONFLICT (id) DO UPDATE SET u = EXCLUDED.u",
                    f"DELETE FROM {family}parents WHERE id = {key % 5}",
                    f"INSERT INTO {family}children VALUES ({key}, {parent}, '{u}', '{v}')",
                    f"UPDATE {family}children SET u = '{u}' WHERE id = {key}",
                    f"UPDATE {family}children SET p = {parent}, v = '{v}' WHERE id = {key}",
                    f"DELETE FROM {family}children WHERE id = {key}")))
            except psycopg2.IntegrityError:
                pass  # this site knows that it cannot be
    connection.close()


def sites_agree_about_what_stands_aside(test, sites):
    tables = [family + table for family in FAMILIES for table in ("parents", "children")]
    for family, counter in FAMILIES.items():
        sites.replicate(f"CREATE TABLE {family}parents (id int PRIMARY KEY, u text UNIQUE{counter})", f"{family}parents")
        sites.replicate(f"CREATE TABLE {family}children (id int PRIMARY KEY, p int REFERENCES {family}parents, u text UNIQUE,"
                        f" v text UNIQUE{counter})", f"{family}children")
    aside = "SELECT table_name, row_value::text FROM system.displaced_rows ORDER BY 1, 2"
    displaced = 0
    for turn in range(4):
        seed = random.randrange(2**32)
        test.note(f"seed {seed}")
        if turn != 3:  # the last one without a cut
            sites.cut()
        writers = [threading.Thread(target=write, args=(sites, node, f"{seed} {node}")) for node in sites.names()]
        for writer in writers:
            writer.start()
        for writer in writers:
            writer.join()
        sites.heal()
        sites.settle()

        def state(node):
            return [sites.contents(node, table) for table in tables] + [sites.at(node, aside)]

        def idle(node):
            return [row for family in FAMILIES for row in sites.at(node, IDLE.format(family))]
        try:
            wait_for(lambda: not any(idle(node) for node in sites.names()) and
                     state("node1") == state("node2") == state("node3"), "all sites show the same rows")
        except AssertionError:
            for node in sites.names():
                test.note(f"{node}: {state(node)}, kept out by nothing: {idle(node)}")
            raise
        displaced += len(sites.at("node1", aside))
        for node in sites.names():
            assert sites.at(node, "SELECT * FROM system.replication_dead_letters") == [], node
    assert displaced > 0


main(three_sites_in_all_six_orders, two_sites_in_both_orders, a_missing_row_is_written_and_deleted_at_once,
     sites_agree_about_what_stands_aside, shared=three_sites)
