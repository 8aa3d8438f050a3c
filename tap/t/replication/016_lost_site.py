#!/usr/bin/python3
"""A site is lost for ever, and the others have received different parts of what it had written: all get all, once."""
import os
import shutil
import signal

import psycopg2
from pgquorum_tap import main, wait_for
from pgquorum_tap.sites import GROUP, Sites

NOT_YET = (psycopg2.OperationalError, psycopg2.InterfaceError)
COUNTS = 1500


def four_sites(test):
    sites = test.cluster(Sites, nodes=4).group()
    sites.replicate("CREATE TABLE t (id int PRIMARY KEY, v text)", "t")
    return sites


def lose(sites, node):
    """Its power, and its disks."""
    os.kill(sites.postmaster(node), signal.SIGKILL)
    wait_for(lambda: not sites.server_is_alive(node), "it is gone")
    sites.doors[node].shut()


def hold(sites, node, lost):
    """`node` takes nothing more from the site `lost`."""
    worker, = sites.freeze(node, f"pgquorum replication from site {lost}")
    return worker


def release(worker):
    """It ends before it reads what has come meanwhile; another one begins."""
    os.kill(worker, signal.SIGTERM)
    os.kill(worker, signal.SIGCONT)


def await_completion(sites, nodes):
    for node in nodes:
        wait_for(lambda node=node: sites.at(node, "SELECT * FROM system.replication_lost_sites") == [], f"{node} has all",
                 errors=NOT_YET)
        wait_for(lambda node=node: {state for (state,) in sites.at(node, "SELECT state FROM system.replication_peers")}
                 == {"streaming"}, f"{node} streams", errors=NOT_YET)


def rows_come_when_their_changes_are_gone(sites):
    """node1 has applied node4's changes, and lost the files that it had kept of them."""
    held = [hold(sites, node, 4) for node in ("node2", "node3")]
    sites.at("node4", "INSERT INTO t SELECT i, 'row ' || i FROM generate_series(1, 500) i")
    sites.await_value("node1", "SELECT count(*) FROM t", 500)
    lose(sites, "node4")
    sites.stop("node1")
    for folder in (sites.nodes["node1"].data / "pgquorum_spool").glob("*_4"):
        shutil.rmtree(folder)
    sites.start("node1")
    for worker in held:
        release(worker)
    wait_for(lambda: sites.value("SELECT bool_and(sending) FROM system.replication_peers WHERE site_id <> 4", node="node1"),
             "the others are back", errors=NOT_YET)
    sites.at("node2", f"SELECT system.remove_replication_site('{GROUP}', 4)")
    await_completion(sites, ("node1", "node2", "node3"))
    for node in ("node2", "node3"):
        assert sites.contents(node, "t") == sites.contents("node1", "t"), node


def what_anybody_has_received_reaches_all(test, sites):
    """node1 has received all, and applied little of it, when node3 is lost; node2 has nothing. node1 dies on the way."""
    for node in ("node1", "node2", "node3"):
        sites.at(node, "CREATE TABLE counter (id int PRIMARY KEY, n crdt.pn_counter)")
    sites.at("node1", f"SELECT system.add_replicated_table('{GROUP}', 'counter')")
    sites.at("node1", "INSERT INTO counter VALUES (1, 0)")
    sites.await_value("node3", "SELECT count(*) FROM counter", 1)
    sites.await_value("node2", "SELECT count(*) FROM counter", 1)
    for node in ("node1", "node2"):
        # Each applied change of the counter takes a while as long as somebody wants that.
        sites.at(node, "CREATE TABLE pace (seconds float8)")
        sites.witness(node, "UPDATE ON counter", "n", first="PERFORM pg_sleep(seconds) FROM public.pace;")
    sites.at("node1", "INSERT INTO pace VALUES (0.02)")
    worker = hold(sites, "node2", 3)
    sites.at("node3", f"DO $$ BEGIN FOR i IN 1 .. {COUNTS} LOOP UPDATE counter SET n = n + 1; COMMIT; END LOOP; END $$")
    end = sites.value("SELECT pg_current_wal_flush_lsn()::text", node="node3")
    position = "SELECT {} >= %s::pg_lsn FROM system.replication_peers WHERE site_id = 1"
    wait_for(lambda: sites.value(position.format("durable_lsn"), (end,), "node3"), "node1 has it on disk")
    assert not sites.value(position.format("acknowledged_lsn"), (end,), "node3"), "applied too quickly"
    lose(sites, "node3")
    release(worker)
    sites.at("node1", "DELETE FROM pace")
    sites.at("node2", f"SELECT system.remove_replication_site('{GROUP}', 3)")
    sites.at("node2", "INSERT INTO t VALUES (1000, 'meanwhile')")
    sites.interrupt("node1", "postmaster", sender=None)
    await_completion(sites, ("node1", "node2"))
    for node in ("node1", "node2"):
        assert sites.at(node, "SELECT n::bigint FROM counter") == [(COUNTS,)], node
        applied = sites.at(node, "SELECT count(*), count(DISTINCT n) FROM witness")
        test.note(f"{node} has applied {applied[0]}")
        assert applied == [(COUNTS, COUNTS)], (node, applied)
        wait_for(lambda node=node: not list((sites.nodes[node].data / "pgquorum_spool").glob("*_3")), "nothing is kept of node3")
    sites.await_value("node1", "SELECT count(*) FROM t", 501)
    assert sites.at("node1", f"SELECT * FROM system.verify_convergence('{GROUP}')") == []


def two_sites_are_lost(test):
    """One after the other: each takes a part of the group with it."""
    sites = four_sites(test)
    rows_come_when_their_changes_are_gone(sites)
    what_anybody_has_received_reaches_all(test, sites)


main(two_sites_are_lost)
