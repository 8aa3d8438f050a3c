#!/usr/bin/python3
"""Transactions that all sites agree to: none is lost to another one, and whatever dies at whichever step, all sites have all
of it in the end, or nothing."""
import re
import threading

import psycopg2
from pgquorum_tap import main, wait_for
from pgquorum_tap.sites import Sites

EAGER_ON = "SET pgquorum.eager_transactions = on; "
# Who dies, at which message of node2, which commits, to whom; or while the answer is on its way. The locks are at node1.
EAGER = (("node1", "node1", "lock_rows", False), ("node2", "node3", "newer_row", False), ("node3", "node3", "newer_row", False),
         ("node1", "node1", "PREPARE TRANSACTION", True), ("node2", "node1", "PREPARE TRANSACTION", True),
         ("node1", "node1", "COMMIT PREPARED", False), ("node2", "node1", "COMMIT PREPARED", False),
         ("node3", "node1", "COMMIT PREPARED", True))
DDL = (("node2", "node1", "PREPARE TRANSACTION", True), ("node2", "node3", "COMMIT PREPARED", False),
       ("node3", "node3", "COMMIT PREPARED", False))


def three_sites(test):
    # Commits that are not flushed are lost when their server dies.
    sites = test.cluster(Sites, nodes=3, settings={"max_prepared_transactions": 10, "wal_writer_delay": "10s"}).group()
    for node in sites.names():
        sites.at(node, f"GRANT EXECUTE ON FUNCTION system.begin_strong TO {sites.owner_role}")
    sites.replicate("CREATE TABLE t (id int PRIMARY KEY, v int)", "t")
    sites.at("node1", "INSERT INTO t VALUES (1, 0), (2, 0)")
    sites.settle("t")
    return sites


def at_all_sites(sites, times, step):
    """Each site commits `step` so often, all at the same time; returns how often one was told to try again."""
    refused, connected = [], threading.Barrier(len(sites.names()), timeout=60)

    def run(node):
        connection = sites.connect(node)
        connection.autocommit = False
        done = 0
        connected.wait()
        with connection.cursor() as cursor:
            while done < times:
                try:
                    step(cursor)
                    connection.commit()
                    done += 1
                except psycopg2.errors.SerializationFailure as error:
                    refused.append(str(error))
                    connection.rollback()
        connection.close()

    threads = [threading.Thread(target=run, args=(node,)) for node in sites.names()]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()
    return len(refused)


def strong_transactions_follow_each_other(_test, sites):
    """Reading a value and writing it back at all sites at once loses nothing."""
    sites.at("node1", "INSERT INTO t VALUES (10, 0)")

    def count(cursor):
        cursor.execute("SELECT system.begin_strong('counter', '30 seconds')")
        cursor.execute("SELECT v FROM t WHERE id = 10")
        (value,) = cursor.fetchone()
        cursor.execute("UPDATE t SET v = %s WHERE id = 10", (value + 1,))

    assert at_all_sites(sites, 4, count) == 0
    sites.settle("t")
    assert sites.value("SELECT v FROM t WHERE id = 10", node="node2") == 12


def eager_transactions_lose_nothing(_test, sites):
    """The same without waiting: who has not seen the newest version is told when it commits, and tries again."""
    sites.at("node2", "INSERT INTO t VALUES (11, 0), (12, 0)")
    sites.settle("t")
    refused = at_all_sites(sites, 5, lambda cursor: cursor.execute(
        "SET LOCAL pgquorum.eager_transactions = on; UPDATE t SET v = v + 1 WHERE id IN (11, 12)"))
    assert refused > 0, "they have never met"
    sites.settle("t")
    assert sites.at("node3", "SELECT v FROM t WHERE id IN (11, 12)") == [(15,), (15,)]


def an_eager_transaction_asks_all_sites(_test, sites):
    sites.at("node1", "INSERT INTO t VALUES (20, 1), (22, 1)")
    sites.settle("t")
    # node3 does not apply what node1 writes: its first row is held there.
    holder = sites.connect("node3")
    holder.autocommit = False
    holder.cursor().execute("SELECT FROM t WHERE id = 22 FOR UPDATE")
    sites.at("node1", "UPDATE t SET v = 2 WHERE id = 22; INSERT INTO t VALUES (21, 1); UPDATE t SET v = -2 WHERE id = 11;"
                      " DELETE FROM t WHERE id = 20")
    for statement in ("INSERT INTO t VALUES (21, 3)", "UPDATE t SET v = 5 WHERE id = 11", "UPDATE t SET v = 5 WHERE id = 20",
                      "INSERT INTO t VALUES (40, 1); DELETE FROM t WHERE id = 11"):
        sites.refused("node3", EAGER_ON + statement, "40001", "newer version")
    sites.at("node3", EAGER_ON + "UPDATE t SET v = 5 WHERE id = 12")
    holder.close()
    sites.settle("t")
    assert sites.at("node2", "SELECT id, v FROM t WHERE id IN (11, 12, 20, 21, 22, 40) ORDER BY 1") == [
        (11, -2), (12, 5), (21, 1), (22, 2)]
    sites.at("node3", EAGER_ON + "UPDATE t SET v = 5 WHERE id = 11; INSERT INTO t VALUES (20, 20)")
    sites.refused("node1", EAGER_ON + "INSERT INTO t SELECT i FROM generate_series(1000, 2000) i", "54000")
    sites.doors["node2"].shut()
    sites.refused("node1", EAGER_ON + "INSERT INTO t VALUES (30, 1)", "08006")
    sites.doors["node2"].open()
    wait_for(lambda: all(sites.streaming(node) for node in sites.names()), "all sites stream again")
    sites.settle("t")


def who_dies_lets_go(_test, sites):
    holder = sites.connect("node2")
    holder.autocommit = False
    holder.cursor().execute("SELECT system.begin_strong('x')")
    sites.refused("node3", "SELECT system.begin_strong('x', '200 ms')", "55P03")
    sites.at("node3", "SELECT system.begin_strong('another')")
    sites.at("node2", f"SELECT pg_terminate_backend({holder.info.backend_pid})")
    sites.at("node3", "SELECT system.begin_strong('x')")
    sites.at("node1", "SELECT system.begin_strong('x')")


def in_background(work):
    said = []
    thread = threading.Thread(target=lambda: said.append(work()))
    thread.start()
    return thread, said


def all_sites_have_it_when_it_returns(_test, sites):
    holder = sites.connect("node3")
    holder.autocommit = False
    holder.cursor().execute("LOCK TABLE t IN SHARE ROW EXCLUSIVE MODE")
    statement = EAGER_ON + "SET pgquorum.write_quorum_timeout = '1ms'; INSERT INTO t VALUES (%d, 0)"
    waiting, said = in_background(lambda: sites.notices("node1", statement % 30))
    sites.await_value("node2", "SELECT count(*) FROM t WHERE id = 30", 1)
    assert waiting.is_alive(), "it has returned before node3 has it"
    sites.at("node1", "SELECT pg_cancel_backend(pid) FROM pg_stat_activity WHERE query ~ 'eager_tr' AND pid <> pg_backend_pid()")
    waiting.join()
    # node2's acknowledgement may still have been on its way.
    assert "committed at this site" in said[0] and re.search("[12] of 3 sites", said[0]), said
    waiting, said = in_background(lambda: sites.notices("node1", statement % 31))
    sites.await_value("node2", "SELECT count(*) FROM t WHERE id = 31", 1)
    holder.close()
    waiting.join()
    assert said == [""] and sites.value("SELECT count(*) FROM t WHERE id IN (30, 31)", node="node3") == 2, said


def what_could_leave_again_is_refused(_test, sites):
    """Rows that others can displace, and transactions that were eager for a part only."""
    sites.replicate("CREATE TABLE c (id int PRIMARY KEY, u int UNIQUE, t int REFERENCES t, v int)", "c")
    sites.at("node1", "INSERT INTO c VALUES (1, 1, 1, 1)")
    sites.settle("c")
    for statement, text in (("INSERT INTO c VALUES (2, 2, NULL, 2)", "unique index"), ("UPDATE c SET u = 5", "unique index"),
                            ("UPDATE c SET t = 2", "foreign key reference")):
        sites.refused("node2", EAGER_ON + statement, "0A000", text)
    sites.at("node2", EAGER_ON + "UPDATE c SET v = 3, u = 1")
    assert sites.at("node3", "SELECT v FROM c") == [(3,)]
    sites.at("node3", EAGER_ON + "DELETE FROM c")
    for first, then in (("off", "on"), ("on", "off")):
        sites.refused("node2", f"SET pgquorum.eager_transactions = {first}; UPDATE t SET v = 0 WHERE id = 1;"
                               f" SET pgquorum.eager_transactions = {then}; UPDATE t SET v = 1 WHERE id = 1", "25001")


def at_rest(sites):
    """Nothing is prepared any more, and all have everything."""
    wait_for(lambda: all(sites.value("SELECT count(*) FROM pg_prepared_xacts", node=node) == 0 for node in sites.names()),
             "nothing is left prepared")
    wait_for(lambda: all(sites.streaming(node) for node in sites.names()), "all sites stream again")
    sites.settle("t")


def eager_transactions_are_whole(_test, sites):
    def work():
        sites.at("node2", EAGER_ON + "UPDATE t SET v = v + 1 WHERE id IN (1, 2)")
        return True

    stood = 0
    both = "SELECT v FROM t WHERE id IN (1, 2)"
    for victim, door, text, answer in EAGER:
        told = sites.dies_at(victim, door, text, answer, work)
        if told:
            assert all(sites.at(node, both) == [(stood + 1,)] * 2 for node in sites.names()), "somebody lacks it"
        at_rest(sites)
        (one,), (other,) = sites.at("node3", both)
        step = (victim, door, text, answer, told, one, other)
        assert one == other and one in (stood, stood + 1), step
        assert not told or one == stood + 1, step
        stood = one
    assert 0 < stood < len(EAGER), "some steps are before the commit, some after"
    assert work(), "nothing is locked"


def definitions_are_whole(_test, sites):
    def work():
        sites.at("node2", f"SET synchronous_commit = off; ALTER TABLE t ADD COLUMN c{number} int")
        return True

    for number, (victim, door, text, answer) in enumerate(DDL):
        told = sites.dies_at(victim, door, text, answer, work)
        at_rest(sites)
        has = f"SELECT EXISTS (SELECT FROM pg_attribute WHERE attrelid = 't'::regclass AND attname = 'c{number}')"
        found = {sites.value(has, node=node) for node in sites.names()}
        assert len(found) == 1 and (not told or found == {True}), (victim, door, text, answer, told, found)
    sites.at("node2", "ALTER TABLE t ADD COLUMN last int; UPDATE t SET last = 5 WHERE id = 1")
    sites.settle("t")


main(strong_transactions_follow_each_other, eager_transactions_lose_nothing, an_eager_transaction_asks_all_sites,
     all_sites_have_it_when_it_returns, what_could_leave_again_is_refused, who_dies_lets_go, eager_transactions_are_whole,
     definitions_are_whole, shared=three_sites)
