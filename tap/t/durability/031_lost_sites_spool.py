#!/usr/bin/python3
"""A site is lost, and the only spool with its last changes is damaged after the others have planned who forwards them."""
import contextlib
import os
import signal

from pgquorum_tap import damage, main, wait_for
from pgquorum_tap.sites import GROUP, Sites

INSERT = "INSERT INTO t SELECT i, repeat('x', 100) FROM generate_series({}, {}) i"


def only_node1_gets_changes_of_node3(test):
    """Returns the group, and the stopped processes of node2: its worker, and the manager that would start another."""
    sites = test.cluster(Sites, nodes=3, settings={"pgquorum.replication_compression": "none"}).group()
    sites.replicate("CREATE TABLE t (id int PRIMARY KEY, v text)", "t")
    sites.settle()
    held = [sites.freeze("node2", f"pgquorum replication {title}")[0] for title in ("manager", "from site 3")]
    sites.at("node3", INSERT.format(1, 50))
    sites.await_value("node1", "SELECT count(*) FROM t", 50)
    return sites, *held


def segment_of_node3(sites):
    return max((sites.nodes["node1"].data / "pgquorum_spool").glob("*_3/spool-*"), key=lambda path: path.stat().st_size)


def remove_node3(sites, worker):
    sites.stop("node3", "immediate")
    os.kill(worker, signal.SIGTERM)
    os.kill(worker, signal.SIGCONT)
    sites.at("node1", f"SELECT system.remove_replication_site('{GROUP}', 3)")
    sites.outside = {"node3"}


def await_agreement(sites, rows):
    for node in sites.names():
        sites.await_value(node, "SELECT count(*) FROM system.replication_lost_sites", 0)
        sites.await_value(node, "SELECT count(*) FROM t", rows)
    sites.settle("t")


def rows_come_in_place_of_damaged_changes(test):
    sites, manager, worker = only_node1_gets_changes_of_node3(test)
    remove_node3(sites, worker)
    sites.await_value("node1", "SELECT until_lsn IS NULL FROM system.replication_lost_sites", True)
    sites.refused("node1", f"SELECT system.leave_replication_group('{GROUP}')", "55000", "changes of a lost site")
    path = segment_of_node3(sites)
    damage.flip_bit(path, path.read_bytes().index(b"x" * 100))
    os.kill(manager, signal.SIGCONT)
    await_agreement(sites, 50)


def changes_that_nobody_has_applied_are_reported_lost(test):
    sites, manager, worker = only_node1_gets_changes_of_node3(test)
    own_manager, = sites.freeze("node1", "pgquorum replication manager")
    with contextlib.closing(sites.admin("node1")) as locker:
        locker.cursor().execute("BEGIN; LOCK t")
        sites.at("node3", INSERT.format(51, 100).replace("'x'", "'y'"))
        path = segment_of_node3(sites)
        wait_for(lambda: b"y" * 100 in path.read_bytes(), "node1 has received them")
        remove_node3(sites, worker)
    damage.cut_tail(path, path.read_bytes().index(b"y" * 100))
    for process in (own_manager, manager):
        os.kill(process, signal.SIGCONT)
    await_agreement(sites, 50)
    sites.await_log("node1", "were lost from the spool")


main(rows_come_in_place_of_damaged_changes, changes_that_nobody_has_applied_are_reported_lost)
