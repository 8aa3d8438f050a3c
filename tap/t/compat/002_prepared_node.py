#!/usr/bin/python3
"""The file that the short form of `node init` leaves for `cluster join`, as release 0.2.0 wrote it."""
from pgquorum_tap import main
from pgquorum_tap.cluster import pgquorum
from pgquorum_tap.interface import ROOT
from pgquorum_tap.ports import free_ports


def it_is_written_and_read_as_in_the_release(test):
    data = test.directory() / "data"
    pgquorum("node", "init", "--data", data, "--node-id", "node4", "--cluster", "main")
    assert data.with_suffix(".pgquorum-prepared").read_text() == (ROOT / "tap/compat/0.2.0/formats/prepared_node.txt").read_text()
    done = pgquorum("cluster", "join", "--data", data, "--node-id", "node5", "--cluster-address", f"127.0.0.1:{free_ports(1)}",
                    check=False)
    assert "prepared for node node4" in done.stderr, done


main(it_is_written_and_read_as_in_the_release)
