#!/usr/bin/python3
"""A failover cluster loses power under load: no acknowledged row is lost, and it recovers by itself."""
from pgquorum_tap import main
from pgquorum_tap.power import on_disks
from pgquorum_tap.scenarios import write_through


def three_nodes(test):
    return test.cluster(kind=on_disks())


def the_primary(_, cluster):
    result = write_through(cluster, cluster.power_off, before=50, after=50, recover=cluster.power_on)
    assert result.new != result.old and not result.problems, result


def all_nodes(_, cluster):
    result = write_through(cluster, lambda _: (cluster.power_off(), cluster.power_on()), before=50, after=50)
    assert not result.problems, result


main(the_primary, all_nodes, shared=three_nodes)
