#!/usr/bin/python3
"""All instances write GIN, hash, GiST and BRIN indexes at once, and each finds what a heap table has."""
import concurrent.futures
import contextlib

import psycopg2

from pgquorum_tap import main
from pgquorum_tap.index_methods import SCHEMA, changes, compare_searches, create_indexes
from pgquorum_tap.instances import Instances

NODES = ("node1", "node2", "node3")


def three_instances(test):
    cluster = test.cluster(Instances, settings={"jit": "off"})
    cluster.await_instances()
    cluster.sql(SCHEMA)
    return cluster


def exclusion_holds_across_instances(_, cluster):
    def book(node):
        with contextlib.closing(cluster.connect(node)) as link, link.cursor() as cursor:
            for room in range(4):
                # As on heap, two insertions at once may wait for each other.
                with contextlib.suppress(psycopg2.errors.ExclusionViolation, psycopg2.errors.DeadlockDetected):
                    cursor.execute(f"INSERT INTO booking VALUES ({room}, '[{node[-1]},9)')")
    for constraint in ("gist (room WITH =, during WITH &&)", "hash (room WITH =)"):
        cluster.sql(f"CREATE TABLE booking (room int, during int4range, EXCLUDE USING {constraint}) USING fusion")
        with concurrent.futures.ThreadPoolExecutor() as pool:
            list(pool.map(book, NODES))
        for node in reversed(NODES):
            cluster.sql("INSERT INTO booking SELECT generate_series(0, 19), '[8,10)' ON CONFLICT DO NOTHING", node=node)
            assert cluster.error("INSERT INTO booking VALUES (1, '[8,9)')", node=node).pgcode == "23P01"
        assert cluster.sql("SELECT room FROM booking ORDER BY 1") == [(room,) for room in range(20)]
        cluster.sql("DROP TABLE booking")


def searches_agree_with_heap_through_a_kill(_, cluster):
    def write(node, start):
        for first in range(start, start + 200, 50):
            cluster.sql(changes("item", first, first + 49), node=node)
    cluster.sql(changes("plain", 1, 1100))
    cluster.sql(changes("item", 1, 300))
    create_indexes(cluster)
    with concurrent.futures.ThreadPoolExecutor() as pool:
        written = pool.map(write, NODES, (301, 501, 701))
        cluster.sql("VACUUM item")
        list(written)
    with contextlib.closing(cluster.connect("node3")) as link:
        link.cursor().execute("BEGIN; " + changes("item", 2001, 2100))
        write("node3", 901)
        cluster.kill("node3")
    cluster.await_instances(NODES[:2])
    for seed, node in enumerate(NODES[:2]):
        compare_searches(cluster, seed, node)
    cluster.assert_intact()


main(exclusion_holds_across_instances, searches_agree_with_heap_through_a_kill, shared=three_instances)
