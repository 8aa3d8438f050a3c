#!/usr/bin/python3
"""SERIALIZABLE under load: each transaction checks a condition over rows that it does not change, by index and by
sequential scan, on fusion tables and on one of each kind. Snapshots alone would let it be broken."""
import contextlib
import itertools
import random
import threading

import psycopg2

from pgquorum_tap import main
from pgquorum_tap.fusion import FusionServer

CLIENTS, TURNS, GROUPS = 4, 250, 3
HISTORIES = 400
PLANS = ("enable_seqscan", "enable_bitmapscan", "enable_indexscan")
SCHEMA = f"""
CREATE TABLE duty (id int PRIMARY KEY, team int, on_call boolean) USING fusion;
CREATE INDEX duty_team ON duty (team);
INSERT INTO duty SELECT i, i % {GROUPS}, true FROM generate_series(1, {GROUPS * 4}) i;
CREATE TABLE booking (room int, hour int, who int) USING fusion;
CREATE INDEX booking_room ON booking (room, hour);
CREATE TABLE left_side (team int PRIMARY KEY, amount int) USING fusion;
CREATE TABLE right_side (team int PRIMARY KEY, amount int);
INSERT INTO left_side SELECT i, 100 FROM generate_series(0, {GROUPS - 1}) i;
INSERT INTO right_side SELECT i, 100 FROM generate_series(0, {GROUPS - 1}) i;
"""


def off_call(cursor, chance):
    """Somebody of the team stays."""
    team = chance.randrange(GROUPS)
    cursor.execute("SELECT count(*) FROM duty WHERE team = %s AND on_call", (team,))
    on_call = cursor.fetchone()[0]
    assert on_call >= 1, (team, on_call)
    if on_call > 1:
        cursor.execute("UPDATE duty SET on_call = false WHERE id = (SELECT id FROM duty WHERE team = %s AND on_call "
                       "ORDER BY random() LIMIT 1)", (team,))
    else:
        cursor.execute("UPDATE duty SET on_call = true WHERE team = %s", (team,))


def book(cursor, chance):
    """A room is free or is not booked: a gap between keys that somebody else may fill."""
    room, hour = chance.randrange(GROUPS), chance.randrange(40)
    cursor.execute("SELECT count(*) FROM booking WHERE room = %s AND hour BETWEEN %s AND %s", (room, hour - 1, hour + 1))
    if cursor.fetchone()[0] == 0:
        cursor.execute("INSERT INTO booking VALUES (%s, %s, 1)", (room, hour))
    elif chance.random() < 0.4:
        cursor.execute("DELETE FROM booking WHERE room = %s AND hour BETWEEN %s AND %s", (room, hour - 1, hour + 1))


def withdraw(cursor, chance):
    """The two sides together never fall below zero: one table of each kind."""
    team = chance.randrange(GROUPS)
    cursor.execute("SELECT l.amount + r.amount FROM left_side l JOIN right_side r USING (team) WHERE team = %s", (team,))
    together = cursor.fetchone()[0]
    assert together >= 0, together
    side = chance.choice(["left_side", "right_side"])
    change = -together if together > 0 else 100
    cursor.execute(f"UPDATE {side} SET amount = amount + %s WHERE team = %s", (change, team))


def client(server, number, outcomes):
    chance = random.Random(number)
    try:
        with server.connect("node1") as connection:
            connection.autocommit = True
            with connection.cursor() as cursor:
                cursor.execute("SET enable_seqscan = " + ("on" if number % 2 else "off"))
                for _ in range(TURNS):
                    cursor.execute("BEGIN ISOLATION LEVEL SERIALIZABLE")
                    try:
                        chance.choice([off_call, book, withdraw])(cursor, chance)
                        cursor.execute("COMMIT")
                        outcomes.append("committed")
                    except (psycopg2.errors.SerializationFailure, psycopg2.errors.DeadlockDetected):
                        cursor.execute("ROLLBACK")
                        outcomes.append("failed")
    except Exception as error:
        outcomes.append(error)


def conditions_hold(test):
    server = test.cluster(FusionServer, settings={
        "pgquorum.fusion_mixed_transactions": "on", "autovacuum_naptime": "1s", "max_pred_locks_per_page": 20})
    server.sql(SCHEMA)
    outcomes = []
    threads = [threading.Thread(target=client, args=(server, i, outcomes)) for i in range(CLIENTS)]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()
    errors = [o for o in outcomes if not isinstance(o, str)]
    assert not errors, errors
    assert len(outcomes) == CLIENTS * TURNS
    committed = outcomes.count("committed")
    test.note(f"{committed} of {len(outcomes)} committed")
    assert committed > len(outcomes) / 10
    assert server.value("SELECT min(n) FROM (SELECT count(*) FILTER (WHERE on_call) AS n FROM duty GROUP BY team) s") >= 1
    too_near = "SELECT count(*) FROM booking a JOIN booking b ON a.room = b.room AND a.ctid < b.ctid AND abs(a.hour - b.hour) < 2"
    assert server.value(too_near) == 0
    assert server.value("SELECT min(l.amount + r.amount) FROM left_side l JOIN right_side r USING (team)") >= 0
    assert server.sql("SELECT * FROM system.fusion_check()") == []


class Step:
    """A statement, and what it does to a table as a dictionary."""

    def __init__(self, chance, value):
        self.kind = chance.choice(["one", "range", "all", "by value", "update", "update", "insert", "delete"])
        self.key, self.value = chance.randrange(5), value
        self.sought = chance.randrange(value + 1)

    def sql(self):
        return {"one": f"SELECT a, b FROM t WHERE a = {self.key}",
                "range": f"SELECT a, b FROM t WHERE a BETWEEN {self.key} AND {self.key + 1}",
                "all": "SELECT a, b FROM t",
                "by value": f"SELECT a, b FROM t WHERE b = {self.sought}",
                "update": f"UPDATE t SET b = {self.value} WHERE a = {self.key} RETURNING a, b",
                "insert": f"INSERT INTO t VALUES ({self.key}, {self.value}) ON CONFLICT DO NOTHING RETURNING a, b",
                "delete": f"DELETE FROM t WHERE a = {self.key} RETURNING a, b"}[self.kind]

    def apply(self, table):
        there = {a: b for a, b in table.items() if self._wanted(a, b)}
        if self.kind == "update" and there:
            table[self.key] = self.value
            there = {self.key: self.value}
        elif self.kind == "insert":
            there = {} if self.key in table else {self.key: self.value}
            table.update(there)
        elif self.kind == "delete":
            table.pop(self.key, None)
        return sorted(there.items())

    def _wanted(self, a, b):
        if self.kind == "by value":
            return b == self.sought
        return self.kind == "all" or a == self.key or (self.kind == "range" and a == self.key + 1)


def run_interleaved(connections, transactions, chance):
    """What each step returned; None instead of the whole for a transaction that did not commit."""
    results = [[] for _ in transactions]
    order = [i for i, steps in enumerate(transactions) for _ in range(len(steps) + 1)]
    chance.shuffle(order)
    for i in order:
        if results[i] is None:
            continue
        with connections[i].cursor() as cursor:
            try:
                if len(results[i]) == len(transactions[i]):
                    connections[i].commit()
                    continue
                cursor.execute(transactions[i][len(results[i])].sql())
                results[i].append(sorted(cursor.fetchall()))
            except (psycopg2.errors.SerializationFailure, psycopg2.errors.LockNotAvailable):
                connections[i].rollback()
                results[i] = None
    return results


def some_order_explains(before, after, transactions, results):
    committed = [i for i, result in enumerate(results) if result is not None]
    for order in itertools.permutations(committed):
        table = dict(before)
        if all([step.apply(table) for step in transactions[i]] == results[i] for i in order) and table == after:
            return True
    return False


def content(cursor):
    cursor.execute("SELECT a, b FROM t")
    return dict(cursor.fetchall())


def histories_are_serial(test):
    """Small random transactions, interleaved at random: what those that commit have seen and left is what one after the other
    would have, in some order."""
    server = test.cluster(FusionServer, settings={"fsync": "off"})
    server.sql("CREATE TABLE t (a int PRIMARY KEY, b int) USING fusion")
    server.sql("CREATE INDEX t_b ON t (b)")
    connections = [server.connect("node1") for _ in range(3)]
    onlooker = server.connect("node1").cursor()
    for connection in connections:
        with connection.cursor() as cursor:
            cursor.execute("SET lock_timeout = '5ms'")
        connection.set_session(isolation_level="SERIALIZABLE", autocommit=False)
    chance, value, committed = random.Random(1), 0, 0
    for history in range(HISTORIES):
        before = content(onlooker)
        transactions = []
        for connection in connections:
            with connection.cursor() as cursor:
                plans = [f"SET {plan} = {chance.choice(['on', 'off'])}" for plan in PLANS]
                cursor.execute("; ".join(plans))
            connection.commit()
            value += 10
            transactions.append([Step(chance, value + i) for i in range(chance.randint(1, 4))])
        results = run_interleaved(connections, transactions, chance)
        committed += sum(result is not None for result in results)
        after = content(onlooker)
        assert some_order_explains(before, after, transactions, results), (
            history, before, after, [[step.sql() for step in steps] for steps in transactions], results)
    test.note(f"{committed} of {3 * HISTORIES} transactions committed")
    assert committed > HISTORIES
    for connection in [*connections, onlooker.connection]:
        connection.close()



def a_row_in_the_place_of_another_is_looked_for(test):
    """An update that leaves the keys alone tells no reader of a range; a row that is new at the same place later does."""
    server = test.cluster(FusionServer, settings={"fsync": "off"})
    server.sql("CREATE TABLE t (a int PRIMARY KEY, b int) USING fusion")
    one, two = server.connect("node1"), server.connect("node1")
    for connection in (one, two):
        connection.set_session(isolation_level="SERIALIZABLE", autocommit=False)

    def run(connection, statement):
        with connection.cursor() as cursor:
            cursor.execute(statement)
            return cursor.fetchone() if cursor.description else None

    run(one, "INSERT INTO t VALUES (1, 0)")
    place = run(one, "UPDATE t SET b = 1 RETURNING ctid")
    one.commit()
    run(one, "TRUNCATE t")
    run(one, "INSERT INTO t VALUES (1, 0)")
    one.commit()
    # Each looks whether the range is empty, and then puts a row there.
    for connection in (one, two):
        run(connection, "SET LOCAL enable_seqscan = off")
        run(connection, "SET LOCAL enable_bitmapscan = off")
        assert run(connection, "SELECT count(*) FROM t WHERE a > 100") == (0,)
    assert run(one, "INSERT INTO t VALUES (101, 0) RETURNING ctid") == place, "not the same place"
    failed = 0
    try:
        run(two, "INSERT INTO t VALUES (102, 0)")
        one.commit()
        two.commit()
    except psycopg2.errors.SerializationFailure:
        failed += 1
    assert failed == 1, "both have committed"
    one.close()
    two.close()


def a_row_on_a_page_that_is_younger_than_the_scan_counts(test):
    """A cursor starts its scan of the table when it is declared, and reads the index at its first FETCH."""
    server = test.cluster(FusionServer, settings={"fsync": "off"})
    for method, plan in itertools.product(("heap", "fusion"), PLANS):
        server.sql(f"DROP TABLE IF EXISTS t; CREATE TABLE t (a int) USING {method}; CREATE INDEX ON t (a)")
        reader, writer = (server.connect("node1").cursor() for _ in range(2))
        plans = "; ".join(f"SET {name} = {name == plan}" for name in PLANS)
        reader.execute(f"{plans}; BEGIN ISOLATION LEVEL SERIALIZABLE; DECLARE rows CURSOR FOR SELECT * FROM t WHERE a = 1")
        writer.execute("BEGIN ISOLATION LEVEL SERIALIZABLE; SELECT * FROM t WHERE a = 1; INSERT INTO t VALUES (1); COMMIT")
        with contextlib.suppress(psycopg2.errors.SerializationFailure), contextlib.closing(reader.connection):
            reader.execute("FETCH ALL rows; INSERT INTO t VALUES (1); COMMIT")
        writer.connection.close()
        assert server.value("SELECT count(*) FROM t") == 1, (method, plan)


main(conditions_hold, histories_are_serial, a_row_in_the_place_of_another_is_looked_for,
     a_row_on_a_page_that_is_younger_than_the_scan_counts)
