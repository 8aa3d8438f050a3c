#!/usr/bin/python3
"""All that happens to tables in years, in random order, with conflicting writes between: sites always agree, and a write that
meets no other stands. PGQUORUM_SEED picks another order."""
import os
import random

from pgquorum_tap import main, wait_for
from pgquorum_tap.sites import GROUP, Sites
from psycopg2.errors import ObjectNotInPrerequisiteState

WAYS = {"last": "NULL", "columns": "NULL, column_level => true", "first": "'first_write_wins'",
        "first_columns": "'first_write_wins', column_level => true", "lead": "'primary', primary_site => 2",
        "several": "'multi_value'", "booked": "'vector_clock', inserts => 'first_write_wins'"}
TABLES = {**WAYS, **{f"{name}_counted": WAYS[name] for name in ("last", "columns", "first")}}
KEYS = 24


class Life:
    def __init__(self, sites, seed):
        self.sites, self.dice, self.columns, self.added = sites, random.Random(seed), ["a", "b"], 0
        for table, how in TABLES.items():
            counter = ", n crdt.pn_counter DEFAULT 0" if "counted" in table else ""
            for node in sites.names():
                sites.at(node, f"CREATE TABLE {table} (id int PRIMARY KEY, a int, b int{counter})")
            sites.at("node1", f"SELECT system.add_replicated_table('{GROUP}', '{table}', {how})")

    def somewhere(self):
        return self.dice.choice(self.sites.names())

    def to_all_tables(self, node, statement):
        self.sites.at(node, "; ".join(statement.format(t=t, count=f", n = {t}.n + 1" if "counted" in t else "") for t in TABLES))

    def write(self, node, key):
        column, value = self.dice.choice(self.columns), self.dice.randrange(1000)
        self.to_all_tables(node, f"INSERT INTO {{t}} (id, {column}) VALUES ({key}, {value})"
                                 f" ON CONFLICT (id) DO UPDATE SET {column} = {value}{{count}}")
        return column, value

    def write_alone(self):
        node = self.somewhere()
        written = {key: self.write(node, key) for key in self.dice.sample(range(KEYS), KEYS // 4)}
        self.sites.settle()
        for key, (column, value) in written.items():
            others = " UNION ALL ".join(
                f"SELECT '{t}' WHERE NOT EXISTS (SELECT FROM {t} WHERE id = {key} AND {column} = {value})" for t in TABLES)
            for name in self.sites.names():
                assert self.sites.at(name, others) == [], (node, name, key, self.sites.at(name, others))

    def write_apart(self):
        keys = self.dice.sample(range(KEYS), KEYS // 4)  # the others grow old
        self.sites.cut()
        for _ in range(16):
            node, key = self.somewhere(), self.dice.choice(keys)
            if self.dice.random() < 0.15:
                self.to_all_tables(node, f"DELETE FROM {{t}} WHERE id = {key}")
            else:
                self.write(node, key)
        self.sites.heal()
        self.sites.settle(*TABLES)

    def alter(self, how):
        node = self.somewhere()
        for table in TABLES:
            self.sites.at(node, f"ALTER TABLE {table} {how}")

    def add_column(self):
        self.added += 1
        self.columns.append(f"c{self.added}")
        self.alter(f"ADD {self.columns[-1]} int DEFAULT 500")

    def drop_column(self):
        self.alter(f"DROP {self.columns.pop(self.dice.randrange(len(self.columns)))}")

    def truncate(self):
        self.sites.at(self.somewhere(), f"TRUNCATE {', '.join(TABLES)}")
        self.sites.settle(*TABLES)

    def rejoin(self):
        """node3 comes back as another site, with a copy of the rows."""
        sites = self.sites
        sites.at("node3", f"SELECT system.leave_replication_group('{GROUP}')")
        sites.at("node3", f"TRUNCATE {', '.join(TABLES)}")
        join = f"SELECT system.join_replication_group('{GROUP}', '{sites.address('node1')}', '{sites.address('node3')}')"
        wait_for(lambda: sites.at("node3", join), "its former group is gone", errors=ObjectNotInPrerequisiteState)
        wait_for(lambda: all(map(sites.streaming, sites.names())), "all sites stream")
        sites.await_value("node3", "SELECT bool_and(captured) FROM system.replicated_tables", True)
        sites.settle(*TABLES)

    def vacuum(self):
        self.sites.at(self.somewhere(), f"VACUUM (FULL, FREEZE) {', '.join(TABLES)}, pgquorum_internal.row_state")

    def upkeep(self):
        for _ in range(2):
            assert self.sites.value("SELECT pgquorum_internal.collect_tombstones()", node="node1") is not None

    def forget_times(self):
        self.upkeep()
        self.sites.forget_times(self.somewhere())


def sites_agree_through_it_all(test):
    seed = int(os.environ.get("PGQUORUM_SEED", 6))  # here a site joins through one that has forgotten times
    life = Life(test.cluster(Sites, nodes=3, settings={"max_prepared_transactions": 4}).group(), seed)
    events = [life.add_column, life.drop_column, life.truncate, life.rejoin, life.vacuum, life.upkeep] + 2 * [life.forget_times]
    life.to_all_tables("node2", f"INSERT INTO {{t}} SELECT i, 0, 0 FROM generate_series(4, {KEYS}) i")
    life.write_apart()
    for event in life.dice.sample(events, len(events)):
        test.note(f"seed {seed}: {event.__name__}")
        event()
        for writes in life.dice.sample([life.write_alone, life.write_apart], 2):
            writes()


main(sites_agree_through_it_all)
