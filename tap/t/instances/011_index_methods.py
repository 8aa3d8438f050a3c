#!/usr/bin/python3
"""All instances write GIN, hash, GiST and BRIN indexes at once, and each finds what a heap table has."""
import concurrent.futures
import contextlib
import threading

import psycopg2

from pgquorum_tap import main, wait_for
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


def upserts_under_exclusion_do_not_deadlock(_, cluster):
    def book(node):
        with contextlib.closing(cluster.connect(node)) as link, link.cursor() as cursor:
            for room in range(15):
                together.wait()
                cursor.execute(f"BEGIN; INSERT INTO stay VALUES ({room}) ON CONFLICT DO NOTHING")
                if cursor.rowcount == 1:
                    cursor.execute("COMMIT")
                together.wait()  # nobody may be waiting for a loser's transaction
                cursor.execute("COMMIT")
    # The expression keeps each row speculative for a while.
    cluster.sql("""CREATE FUNCTION slowly(n int) RETURNS int IMMUTABLE RETURN (SELECT n FROM pg_sleep(0.002));
                   CREATE TABLE stay (room int, EXCLUDE USING gist (slowly(room) WITH =)) USING fusion""")
    together = threading.Barrier(2 * len(NODES), timeout=60)
    with concurrent.futures.ThreadPoolExecutor(together.parties) as pool:
        list(pool.map(book, 2 * NODES))
    assert cluster.sql("SELECT room FROM stay ORDER BY 1") == [(room,) for room in range(15)]


def nobody_waits_for_an_upsert_that_lost_in_its_second_index(_, cluster):
    def await_waiters(count):
        wait_for(lambda: cluster.value("SELECT count(*) FROM pg_locks WHERE NOT granted") == count, f"{count} wait")
    cluster.sql("""CREATE TABLE gate () USING heap;
        CREATE FUNCTION passed(halts bool) RETURNS bool IMMUTABLE LANGUAGE plpgsql AS $$
          BEGIN IF halts THEN PERFORM FROM public.gate; END IF; RETURN halts; END $$;
        CREATE TABLE pair (a int UNIQUE, b int, halts bool) USING fusion;
        CREATE INDEX ON pair (passed(halts)); CREATE UNIQUE INDEX ON pair (b)""")
    with concurrent.futures.ThreadPoolExecutor() as pool, contextlib.closing(cluster.connect()) as loser:
        with contextlib.closing(cluster.connect()) as keeper:
            keeper.cursor().execute("BEGIN; LOCK gate")
            lost = pool.submit(loser.cursor().execute, "BEGIN; INSERT INTO pair VALUES (1, 1, true) ON CONFLICT DO NOTHING")
            await_waiters(1)
            cluster.sql("INSERT INTO pair VALUES (2, 1, false)")
            waiter = pool.submit(cluster.sql, "INSERT INTO pair VALUES (1, 2, false) ON CONFLICT DO NOTHING")
            await_waiters(2)
        lost.result(30)
        waiter.result(30)
    assert cluster.sql("SELECT a, b FROM pair ORDER BY a") == [(1, 2), (2, 1)]


def exclusion_waits_where_heap_does(_, cluster):
    for method, node in (("heap", "node1"), ("fusion", "node1"), ("fusion", "node2")):
        cluster.sql(f"""CREATE TABLE zone (id int UNIQUE, area circle, n int, EXCLUDE USING gist (area WITH &&),
                                           EXCLUDE (n WITH =) INITIALLY DEFERRED) USING {method}""")
        insert = "BEGIN; SET LOCAL lock_timeout = '{}'; INSERT INTO zone VALUES "
        with contextlib.closing(cluster.connect()) as link, link.cursor() as first:
            first.execute("BEGIN; INSERT INTO zone VALUES (1, '(0,0),10', 1) ON CONFLICT (id) DO NOTHING")
            # Only the bounding boxes overlap, and the other check is deferred.
            cluster.sql(insert.format("30s") + "(2, '(19,19),10', 1); ROLLBACK", node=node)
            for rest in ("(2, '(1,1),1')", "(2, '(1,1),1') ON CONFLICT (id) DO NOTHING", "(2, NULL, 1); COMMIT",
                         "(2, '(1,1),1') ON CONFLICT ON CONSTRAINT zone_area_excl DO NOTHING"):
                assert cluster.error(insert.format("50ms") + rest, node=node).pgcode == "55P03", (method, rest)
            first.execute("ROLLBACK")
        assert cluster.sql("TABLE zone", node=node) == []
        cluster.sql("DROP TABLE zone")


def searches_agree_with_heap_through_a_kill(_, cluster):
    def write(node, start):
        for first in range(start, start + 200, 50):
            cluster.sql(changes("item", first, first + 49), node=node)
    cluster.sql(changes("plain", 1, 1100))
    cluster.sql(changes("item", 1, 300))
    create_indexes(cluster)
    assert cluster.error("SELECT gin_clean_pending_list('index_0_')", node="node2").pgcode == "25006"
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


main(exclusion_holds_across_instances, upserts_under_exclusion_do_not_deadlock, exclusion_waits_where_heap_does,
     nobody_waits_for_an_upsert_that_lost_in_its_second_index, searches_agree_with_heap_through_a_kill, shared=three_instances)
