#!/usr/bin/python3
"""The first batch that a site gets of another one has a transaction that fails: it is put aside like any other."""
import os
import shutil
import signal

from pgquorum_tap import main
from pgquorum_tap.sites import Sites


def what_follows_it_is_applied(test):
    sites = test.cluster(Sites, settings={"wal_sender_timeout": 0}).group()
    sites.replicate("CREATE TABLE t (id int PRIMARY KEY)", "t")
    sites.witness("node2", "INSERT ON t", "id", first="PERFORM 1 / NEW.id;")
    sites.settle()
    decoder, = sites.freeze("node1", "pgquorum replication decoder")
    # Batches without changes have come already: this leaves no trace of them.
    sites.stop("node2", "immediate")
    shutil.rmtree(sites.nodes["node2"].data / "pgquorum_spool")
    for row in (0, 1):
        sites.at("node1", f"INSERT INTO t VALUES ({row})")
    os.kill(decoder, signal.SIGCONT)
    sites.start("node2")
    sites.await_value("node2", "SELECT array_agg(id) FROM t", [1])
    assert sites.at("node2", "SELECT sqlstate FROM system.replication_dead_letters") == [("22012",)]


main(what_follows_it_is_applied)
