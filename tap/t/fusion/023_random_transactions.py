#!/usr/bin/python3
"""Random transactions of one session, with deferred constraints, cascades, savepoints, cursors and large values: each
statement has the same outcome on heap and fusion tables."""
import contextlib
import os
import random

import psycopg2

from pgquorum_tap import main
from pgquorum_tap.fusion import FusionServer

TRANSACTIONS = int(os.environ.get("FUSION_TRANSACTIONS", "300"))
DEFERRED = "DEFERRABLE INITIALLY DEFERRED"
TABLES = f"""
CREATE TABLE parent (id int PRIMARY KEY, place int UNIQUE {DEFERRED}, n int DEFAULT 0, body text);
CREATE TABLE child (id int PRIMARY KEY, parent int REFERENCES parent {DEFERRED}, boss int REFERENCES child {DEFERRED},
                    n int DEFAULT 0, body text);
CREATE TABLE owned (id int, parent int REFERENCES parent ON UPDATE CASCADE ON DELETE SET NULL {DEFERRED}, n int DEFAULT 0,
                    body text) PARTITION BY HASH (id);
CREATE TABLE owned_0 PARTITION OF owned FOR VALUES WITH (MODULUS 2, REMAINDER 0);
CREATE TABLE owned_1 PARTITION OF owned FOR VALUES WITH (MODULUS 2, REMAINDER 1);
CREATE TABLE seat (id int, n int DEFAULT 0, body text, EXCLUDE USING btree (id WITH =) {DEFERRED});
CREATE FUNCTION touch() RETURNS trigger LANGUAGE plpgsql AS
  'BEGIN UPDATE child SET n = n + 1, body = NEW.body WHERE id = NEW.id; RETURN NULL; END';
CREATE TRIGGER touch AFTER INSERT ON child FOR EACH ROW WHEN (NEW.id < 3) EXECUTE FUNCTION touch();
CREATE FUNCTION noise(seed int) RETURNS text RETURN (SELECT string_agg(md5(seed || '/' || i), '') FROM generate_series(1, 300) i);
"""
# {t}: any table; {a}, {b}, {c}: small numbers. No outcome depends on the order of rows.
STATEMENTS = (
    "INSERT INTO parent VALUES ({a}, {b}) ON CONFLICT (id) DO NOTHING",
    "INSERT INTO parent VALUES ({a}, {b}) ON CONFLICT (id) DO UPDATE SET n = parent.n + 1 RETURNING xmax = 0",
    "INSERT INTO child VALUES ({a}, {b}, NULL, 0, noise({c})) ON CONFLICT (id) DO UPDATE SET n = child.n + 1",
    "INSERT INTO child VALUES ({a}, NULL, {b}) ON CONFLICT DO NOTHING",
    "INSERT INTO owned VALUES ({a}, {b})",
    "INSERT INTO seat VALUES ({a})",
    "UPDATE {t} SET n = n + 1",
    "UPDATE {t} SET n = n + 1 WHERE id = {a} RETURNING n, md5(body)",
    "UPDATE {t} SET body = noise({b}) WHERE id = {a}",
    "UPDATE {t} SET body = (SELECT max(body) FROM child) WHERE id = {a}",
    "UPDATE {t} SET id = {b} WHERE id = {a}",
    "UPDATE parent SET place = {b} WHERE id = {a}",
    "UPDATE child SET parent = nullif({b}, 1) WHERE id = {a}",
    "DELETE FROM {t} WHERE id = {a} RETURNING n, md5(body)",
    "WITH gone AS (DELETE FROM child WHERE id = {a} RETURNING *) INSERT INTO owned SELECT id, parent, n, body FROM gone",
    "MERGE INTO child USING (SELECT) s ON id = {a} WHEN MATCHED THEN UPDATE SET n = {c}"
    " WHEN NOT MATCHED THEN INSERT VALUES ({a}, {b})",
    "SELECT id, n FROM {t} WHERE id <= {a} FOR UPDATE",
    "SAVEPOINT s", "SAVEPOINT s", "RELEASE s; SAVEPOINT s", "ROLLBACK TO s",
    "SET CONSTRAINTS ALL IMMEDIATE; SET CONSTRAINTS ALL DEFERRED",
    "CLOSE ALL; DECLARE c CURSOR FOR SELECT id, n, md5(body) FROM {t}",
    "FETCH ALL FROM c",
)
NAMES = ("parent", "child", "owned", "seat")


def outcome(cursor, statement):
    try:
        cursor.execute(statement)
    except psycopg2.Error as error:
        return error.pgcode[:2]  # of two violated constraints, either may be reported
    return sorted(cursor.fetchall(), key=repr) if cursor.description else cursor.rowcount


def play(cursors, dice):
    """One transaction; whether it committed."""
    history = []

    def step(statement):
        heap, fusion = (outcome(cursor, statement) for cursor in cursors)
        history.append(statement)
        assert heap == fusion, f"heap: {heap}, fusion: {fusion}, after\n" + ";\n".join(history)
        return not isinstance(heap, str)

    step(f"BEGIN ISOLATION LEVEL {dice.choice(('READ COMMITTED', 'REPEATABLE READ'))}; SAVEPOINT s")
    for _ in range(dice.randrange(2, 12)):
        if not step(dice.choice(STATEMENTS).format(t=dice.choice(NAMES), **{name: dice.randint(1, 5) for name in "abc"})):
            step("ROLLBACK; BEGIN; SAVEPOINT s" if not step("ROLLBACK TO s") else "SELECT")
    committed = step("COMMIT")
    for name in NAMES:
        step(f"SELECT md5(t::text) FROM {name} t")
    if dice.random() < 0.05:
        step(f"VACUUM {', '.join(NAMES)}")
    return committed


def random_transactions(test):
    server = test.cluster(FusionServer, settings={"synchronous_commit": "off", "autovacuum": "off"})
    with contextlib.ExitStack() as stack:
        cursors = [stack.enter_context(contextlib.closing(server.connect("node1"))).cursor() for _ in range(2)]
        for cursor, method in zip(cursors, ("heap", "fusion")):
            cursor.execute(f"CREATE SCHEMA {method}; SET search_path = {method}; SET default_table_access_method = {method};"
                           + TABLES)
        committed = sum(play(cursors, random.Random(seed)) for seed in range(TRANSACTIONS))
    assert TRANSACTIONS // 10 < committed < TRANSACTIONS * 9 // 10, f"{committed} of {TRANSACTIONS} committed"
    assert server.sql("SELECT * FROM system.fusion_check()") == []


main(random_transactions)
