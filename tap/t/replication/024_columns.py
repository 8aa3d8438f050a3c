#!/usr/bin/python3
"""Column-level merging of plain columns, where little more than the columns' times is kept beside a row."""
import random

from pgquorum_tap import main
from pgquorum_tap.sites import GROUP, Sites


def three_sites(test):
    return test.cluster(Sites, nodes=3, settings={"max_prepared_transactions": 4}).group()


def add(sites, table, rows=1):
    for node in sites.names():
        sites.at(node, f"CREATE TABLE {table} (id int PRIMARY KEY, a numeric, b numeric, c numeric)")
    sites.at("node1", f"SELECT system.add_replicated_table('{GROUP}', '{table}', column_level => true)")
    sites.at("node1", f"INSERT INTO {table} SELECT i, 1, 1, 1 FROM generate_series(1, {rows}) i")
    sites.settle(table)


def apart(sites, table, *updates):
    """The row after these (site, assignment), of which no site has seen another's."""
    sites.cut()
    for node, assignment in updates:
        sites.at(node, f"UPDATE {table} SET {assignment}")
    sites.heal()
    sites.settle(table)
    return sites.value(f"SELECT t::text FROM {table} t", node="node1")


def the_same_columns_again_write_the_row_alone(_test, sites):
    def kept():
        return [sites.at(node, "SELECT xmin::text FROM pgquorum_internal.row_state WHERE relation = 'hot'::regclass")
                for node in sites.names()]
    add(sites, "hot")
    seen = []
    for node, column in (("node1", "a"), ("node1", "a"), ("node2", "a"), ("node2", "b")):
        sites.at(node, f"UPDATE hot SET {column} = {column} + 1")
        sites.settle("hot")
        seen.append(kept())
    assert seen[0] == seen[1] == seen[2] != seen[3], seen
    assert apart(sites, "hot", ("node1", "b = 7"), ("node2", "a = 8, b = 8"), ("node1", "b = 5")) == "(1,8,5,1)"


def a_column_that_is_newer_than_the_row_merges(_test, sites):
    add(sites, "wider")
    sites.at("node1", "UPDATE wider SET a = 2")
    sites.settle("wider")
    sites.at("node1", "ALTER TABLE wider ADD d int DEFAULT 1")
    assert apart(sites, "wider", ("node2", "d = 3"), ("node1", "a = 4")) == "(1,4,1,1,3)"


def a_damaged_column_is_found_and_repaired(_test, sites):
    """The server's own hash of a number leaves out its sign."""
    add(sites, "damaged")
    sites.at("node2", "SELECT pg_replication_origin_create('behind')")
    sites.at("node2", "SELECT pg_replication_origin_session_setup('behind'); SET session_replication_role = replica;"
                      " UPDATE damaged SET b = -1")
    found = sites.at("node1", f"SELECT DISTINCT key FROM system.verify_convergence('{GROUP}', 'damaged')")
    sites.at("node1", f"""SELECT system.repair_row('{GROUP}', 'damaged', '{{"id": 1}}', 1)""")
    sites.settle("damaged")
    assert sites.at("node2", "SELECT b FROM damaged") == [(1,)]
    assert found == [({"id": "1"},)], found


def the_first_deletion_of_a_table_is_not_overlooked(_test, sites):
    """By a worker that has stopped looking, since there was none."""
    add(sites, "grown", rows=1000)
    sites.replicate("CREATE TABLE whole (id int PRIMARY KEY)", "whole")
    sites.at("node1", "INSERT INTO whole SELECT generate_series(1, 1000)")
    sites.settle("whole")
    sites.cut()
    for table in ("grown", "whole"):
        sites.at("node1", f"INSERT INTO {table} VALUES (0)")
        sites.at("node2", f"INSERT INTO {table} VALUES (0); DELETE FROM {table} WHERE id = 0")
    sites.heal()
    sites.settle("grown", "whole")
    assert sites.at("node2", "SELECT id FROM grown WHERE id = 0 UNION ALL SELECT id FROM whole WHERE id = 0") == []


def each_column_has_its_last_value(test, sites):
    """One client writes at all sites, which share a clock; every value is new."""
    seed = random.randrange(2**32)
    test.note(f"seed {seed}")
    dice = random.Random(seed)
    add(sites, "many", rows=8)
    wanted = {key: dict.fromkeys("abc", 1) for key in range(1, 9)}
    values = iter(dice.sample(range(2, 10_000), 2_000))
    for turn in range(4):
        if turn % 2:
            sites.cut()
        for _ in range(50):
            key, statements = dice.choice(list(wanted)), []
            for _ in range(dice.choice((1, 1, 2))):
                new = {column: next(values) for column in dice.choice(("a", "a", "a", "b", "bc", "abc"))}
                wanted[key] |= new
                statements.append(f"UPDATE many SET {', '.join(f'{c} = {v}' for c, v in new.items())} WHERE id = {key}")
            sites.at(dice.choice(sites.names()), "; ".join(statements))
        sites.heal()
        sites.settle("many")
        assert sites.at("node1", "SELECT * FROM many ORDER BY id") == [(key, *row.values()) for key, row in wanted.items()]
        sites.at("node1", "SELECT pgquorum_internal.collect_tombstones()")


main(the_same_columns_again_write_the_row_alone, a_column_that_is_newer_than_the_row_merges,
     a_damaged_column_is_found_and_repaired, the_first_deletion_of_a_table_is_not_overlooked,
     each_column_has_its_last_value, shared=three_sites)
