#!/usr/bin/python3
"""Five nodes: two of them die at once, the primary among them, and the other three go on without losing a commit."""
from pgquorum_tap import main, wait_for
from pgquorum_tap.scenarios import write_through


def two_of_five_die(test):
    cluster = test.cluster(nodes=5)
    wait_for(lambda: cluster.value("SHOW synchronous_standby_names").startswith("ANY 2 ("), "commits wait for two standbys")
    standby = cluster.standbys()[0]

    def both(what):
        def act(primary):
            # A failover is quicker than two kills: killed second, the standby could be the next primary by then.
            for node in (standby, primary):
                what(node)
        return act
    result = write_through(cluster, both(cluster.kill), recover=both(cluster.start))
    assert result.new not in (result.old, standby), (result.old, standby, result.new)
    assert not result.problems, result.problems
    test.note(f"write outage {result.outage_ms:.0f} ms")


main(two_of_five_die)
