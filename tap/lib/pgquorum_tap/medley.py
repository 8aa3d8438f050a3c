"""Many kinds of replicated tables with few rows, and every kind of statement for them. PGQUORUM_SEED picks others."""
import os
import random

from .sites import GROUP
from .waiting import wait_for

SETTINGS = {"pgquorum.replication_tombstone_interval": 500, "deadlock_timeout": "100ms"}
COLUMNS = "id int PRIMARY KEY, a int, b int, big text, twice int GENERATED ALWAYS AS (2 * a) STORED"
SHAPES = {"simple": f"({COLUMNS})", "checked": f"({COLUMNS}, CHECK (a + b < 140))",
          "counted": f"({COLUMNS}, n crdt.pn_counter DEFAULT 0)", "unique": f"({COLUMNS}, UNIQUE (b))",
          "child": f"({COLUMNS}, FOREIGN KEY (id) REFERENCES {{parent}} ON DELETE CASCADE)",
          "parted": f"({COLUMNS}) PARTITION BY RANGE (id); CREATE TABLE {{t}}_low PARTITION OF {{t}} FOR VALUES FROM (0) TO (10);"
                    " CREATE TABLE {t}_high PARTITION OF {t} DEFAULT"}
WAYS = {"last": "NULL", "columns": "NULL, column_level => true", "first": "'first_write_wins'",
        "first_columns": "'first_write_wins', column_level => true", "lead": "'primary', primary_site => 2",
        "several": "'multi_value'", "booked": "'vector_clock', inserts => 'first_write_wins'",
        "gone": "'vector_clock', deletions => 'win'", "stays": "'vector_clock', deletions => 'lose', column_level => true"}
SEED = int(os.environ.get("PGQUORUM_SEED", 1))
TABLES = {f"{shape}_{way}": (SHAPES[shape], WAYS[way])
          for shape in SHAPES for way in random.Random(f"{SEED} {shape}").sample(list(WAYS), 3)}
STATEMENTS = (
    "INSERT INTO {t} VALUES ({k}, {v}) ON CONFLICT DO NOTHING",
    "INSERT INTO {t} VALUES ({k}, 0, {v}) ON CONFLICT (id) DO UPDATE SET b = {v}",
    "MERGE INTO {t} USING (SELECT) s ON id = {k} WHEN MATCHED THEN UPDATE SET a = {v} WHEN NOT MATCHED THEN INSERT VALUES ({k})",
    "UPDATE {t} SET a = {v} WHERE id = {k}",
    "UPDATE {t} SET a = {v} WHERE id BETWEEN {k} AND {k} + 2",
    "UPDATE {t} SET b = NULL WHERE id = {k}",
    "UPDATE {t} SET {count} WHERE id = {k}",
    "UPDATE {t} SET big = (SELECT string_agg(md5((i + {v})::text), '') FROM generate_series(1, 150) i) WHERE id = {k}",
    "UPDATE {t} SET id = {v} % 20 WHERE id = {k} AND '{t}' NOT LIKE 'parted%'",
    "DELETE FROM {t} WHERE id = {k}")
FRAMES = ("{}", "{}", "{}", "SAVEPOINT s; {}; RELEASE s", "SAVEPOINT s; {}; ROLLBACK TO s")


def make_tables(sites):
    for table, (shape, way) in TABLES.items():
        for node in sites.names():
            sites.at(node, f"CREATE TABLE {table} {shape.format(t=table, parent=next(iter(TABLES)))}")
        sites.at("node1", f"SELECT system.add_replicated_table('{GROUP}', '{table}', {way},"
                          f" key_updates => {'parted' not in table})")


def statements(dice):
    """Of one transaction. It may fail for a constraint (class 23) or another transaction (40)."""
    table, key = dice.choice(list(TABLES)), dice.randrange(20)
    words = {"t": table, "k": key, "count": "n = n + 1" if "counted" in table else "b = b"}
    return "; ".join(dice.choice(FRAMES).format(dice.choice(STATEMENTS)).format(v=dice.randrange(100), **words)
                     for _ in range(dice.choice((1, 1, 2, 4))))


def assert_agreement(sites):
    sites.settle()
    for node in sites.names():
        letters = sites.at(node, "SELECT table_name, message FROM system.replication_dead_letters")
        assert letters == [], letters
    wait_for(lambda: sites.settle(*TABLES) is None, "displaced rows have returned", 30, AssertionError)
