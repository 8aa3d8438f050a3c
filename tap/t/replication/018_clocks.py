#!/usr/bin/python3
"""One site's clock jumps, forwards and back: commits stay newer than what they have seen, and the sites agree."""
import concurrent.futures
import contextlib
import random
import threading

import psycopg2
from pgquorum_tap import main, wait_for
from pgquorum_tap.clocks import Clocks
from pgquorum_tap.sites import GROUP


def two_sites(test):
    sites = test.cluster(Clocks, settings={"wal_sender_timeout": "5min", "max_prepared_transactions": 4}).group()
    sites.replicate("CREATE TABLE t (id int PRIMARY KEY, v text)", "t")
    sites.replicate("CREATE TABLE k (id int PRIMARY KEY, v text, n crdt.pn_counter DEFAULT 0)", "k")
    return sites


def everywhere(sites, table, value):
    sites.settle(table)
    assert sites.value(f"SELECT v FROM {table} WHERE id = 1", node="node1") == value


def what_comes_from_the_future_waits_for_it(_test, sites):
    sites.set_clock(5)
    for table in ("t", "k"):
        sites.at("node2", f"INSERT INTO {table} VALUES (1, 'of the future')")
    sites.await_value("node1", "SELECT state FROM system.replication_peers", "parked")
    assert sites.at("node1", "SELECT * FROM t") == []
    for table in ("t", "k"):
        everywhere(sites, table, "of the future")
        sites.at("node1", f"UPDATE {table} SET v = 'after it'")  # at once, and newer all the same
        everywhere(sites, table, "after it")


def a_clock_that_is_set_back_is_waited_for(_test, sites):
    for table in ("t", "k"):
        sites.set_clock(3)
        sites.at("node2", f"UPDATE {table} SET v = 'ahead'")
        sites.set_clock(0)
        sites.at("node2", f"UPDATE {table} SET v = 'back'")  # after 3 s
        everywhere(sites, table, "back")
        # Between the statement and its commit.
        sites.set_clock(3)
        sites.at("node2", f"UPDATE {table} SET v = 'ahead'")
        connection = sites.connect("node2")
        connection.autocommit = False
        with connection.cursor() as cursor:
            cursor.execute(f"UPDATE {table} SET v = 'back before the commit'")
            sites.set_clock(0)
            connection.commit()
        connection.close()
        everywhere(sites, table, "back before the commit")


def a_migration_is_newer_than_the_rows_that_it_overwrites(_test, sites):
    written = "SELECT pg_xact_commit_timestamp(xmin) FROM t WHERE id = 1"
    steps = ["UPDATE t SET v = 'migrated'", "ALTER TABLE t ALTER v DROP DEFAULT"]
    for migration in (steps, steps[::-1]):
        sites.at("node2", "UPDATE t SET v = 'before'")
        before = sites.value(written, node="node2")
        with contextlib.closing(sites.connect("node2")) as connection:
            connection.autocommit = False
            connection.cursor().execute("; ".join(migration))
            sites.set_clock(-3)
            connection.commit()
        sites.set_clock(0)
        assert all(sites.value(written, node=node) > before for node in sites.names()), migration


def a_clock_that_is_far_behind_refuses_newer_rows(_test, sites):
    sites.set_clock(-3600)
    for table in ("t", "k"):
        sites.refused("node2", f"UPDATE {table} SET v = 'an hour ago'", "55000", "clock of this site is behind")
        sites.at("node2", f"INSERT INTO {table} VALUES (2, 'an hour ago')")
        sites.at("node1", f"UPDATE {table} SET v = 'meanwhile' WHERE id = 1")
    sites.set_clock(0)
    for table in ("t", "k"):
        sites.at("node2", f"UPDATE {table} SET v = 'right again'")
        everywhere(sites, table, "right again")
        assert len(sites.contents("node1", table)) == 2


def what_is_waited_for_takes_as_long_as_ever(_test, sites):
    """An hour that only the clock has made is no silence of the other site; one that it takes back is not waited for."""
    senders = "SELECT active_pid FROM pg_replication_slots WHERE slot_name ~ '^pgquorum_[0-9]'"
    ahead = "SELECT round(clock_ahead_ms / 3600000.0) FROM system.replication_peers"
    sites.settle()
    before = [sites.value(senders, node=node) for node in sites.names()]
    for hours in (1, -1, 0):
        sites.set_clock(3600 * hours)
        sites.await_value("node1", ahead, hours)
        sites.await_value("node2", ahead, -hours)
    assert [sites.value(senders, node=node) for node in sites.names()] == before
    with sites.connect("node1") as blocker, concurrent.futures.ThreadPoolExecutor() as pool:
        blocker.cursor().execute("LOCK t")  # until the end of the block: node1 applies nothing
        commit = pool.submit(sites.notices, "node2", "SET pgquorum.write_quorum = 2; SET pgquorum.write_quorum_timeout = '2s';"
                                                     " INSERT INTO t VALUES (3, 'alone')")
        sites.await_value("node2", "SELECT count(*) FROM t WHERE id = 3", 1)
        sites.set_clock(-3600)
        try:
            assert "in time" in commit.result(30)
        finally:
            sites.set_clock(0)
    blocker.close()
    sites.settle("t")


def write(sites, node, seed, counted):
    rng = random.Random(f"{seed} {node}")
    connection = sites.connect(node)
    with connection.cursor() as cursor:
        for i in range(60):
            key = rng.randrange(10, 14)
            try:
                cursor.execute(rng.choice((
                    f"INSERT INTO t VALUES ({key}, '{node} {i}') ON CONFLICT (id) DO UPDATE SET v = EXCLUDED.v",
                    f"UPDATE t SET v = '{node} {i}' WHERE id = {key}", f"DELETE FROM t WHERE id = {key}")))
                cursor.execute(f"UPDATE k SET v = '{node} {i}', n = n + 1 WHERE id = 1")
                counted[node] += cursor.rowcount
            except psycopg2.errors.UniqueViolation:
                pass  # what came from the other site meanwhile
    connection.close()


def sites_agree_while_it_jumps(test, sites):
    seed = random.randrange(2**32)
    test.note(f"seed {seed}")
    rng = random.Random(seed)
    before = sites.value("SELECT n::bigint FROM k WHERE id = 1")
    counted = {node: 0 for node in sites.names()}
    writers = [threading.Thread(target=write, args=(sites, node, seed, counted)) for node in sites.names()]
    for writer in writers:
        writer.start()
    for step in range(6):  # as the writers get on
        wait_for(lambda step=step: counted["node2"] >= 8 * step or not writers[1].is_alive(), "it writes")
        sites.set_clock(rng.uniform(-1.5, 1.5))
    for writer in writers:
        writer.join()
    sites.set_clock(0)
    sites.settle("t", "k")
    assert sites.value("SELECT n::bigint FROM k WHERE id = 1", node="node1") == before + sum(counted.values()), counted
    assert sites.at("node1", f"SELECT * FROM system.verify_convergence('{GROUP}')") == []


def a_clock_that_is_far_ahead_is_refused(_test, sites):
    """Nothing here takes its time; the other direction goes on, and both sites say what is wrong."""
    sites.set_clock(3600)
    sites.await_value("node1", "SELECT clock_ahead_ms BETWEEN 3595000 AND 3600000 FROM system.replication_peers", True)
    sites.await_value("node2", "SELECT clock_ahead_ms BETWEEN -3605000 AND -3600000 FROM system.replication_peers", True)
    clock = "SELECT severity, message ~ 'clock' FROM system.replication_alerts WHERE alert = 'clock'"
    assert sites.at("node1", clock) == sites.at("node2", clock) == [("warning", True)]
    sites.at("node2", "INSERT INTO k VALUES (3600, 'an hour ahead')")
    sites.await_value("node1", "SELECT state FROM system.replication_peers", "clock ahead")
    assert sites.at("node1", clock) == [("critical", True)]
    assert "too far ahead" in sites.value("SELECT last_error FROM system.replication_peers", node="node1")
    sites.at("node1", "INSERT INTO k VALUES (3601, 'now')")
    sites.await_value("node2", "SELECT v FROM k WHERE id = 3601", "now")
    assert sites.value("SELECT count(*) FROM k WHERE id = 3600", node="node1") == 0
    assert sites.value("SELECT state FROM system.replication_peers", node="node1") == "clock ahead"
    # The clock is right again, and what was written an hour ahead has its time all the same.
    sites.set_clock(0)
    sites.await_value("node1", "SELECT abs(clock_ahead_ms) < 1000 FROM system.replication_peers", True)
    assert sites.value("SELECT state FROM system.replication_peers", node="node1") == "clock ahead"
    for node in sites.names():  # an hour goes by
        sites.set_clock(3600, node)
    everywhere(sites, "t", sites.value("SELECT v FROM t WHERE id = 1"))
    sites.await_value("node1", "SELECT v FROM k WHERE id = 3600", "an hour ahead")
    sites.await_value("node1", "SELECT count(*) FROM system.replication_alerts", 0)


main(what_comes_from_the_future_waits_for_it, a_clock_that_is_set_back_is_waited_for,
     a_migration_is_newer_than_the_rows_that_it_overwrites,
     a_clock_that_is_far_behind_refuses_newer_rows, what_is_waited_for_takes_as_long_as_ever, sites_agree_while_it_jumps,
     a_clock_that_is_far_ahead_is_refused, shared=two_sites)
