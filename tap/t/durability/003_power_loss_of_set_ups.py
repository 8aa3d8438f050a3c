#!/usr/bin/python3
"""Each set-up loses power under load: single machines, and then all of them."""
import time

from pgquorum_tap import Checker, WriteLoad, main
from pgquorum_tap.pair import Pair, dr
from pgquorum_tap.power import blackout, on_disks
from pgquorum_tap.routing import Routed

ROWS = 30  # that are acknowledged between two steps


def cycle(cluster, *names, journal=False):
    def step():
        cluster.power_off(*names, journal=journal)
        cluster.power_on(*names)
    return step


def under_load(load, steps, recovered):
    """`recovered` waits until the set-up is whole."""
    with load:
        for step in steps:
            load.await_acknowledged(ROWS, time.monotonic(), timeout=120)
            step()
            recovered()
        load.await_acknowledged(ROWS, time.monotonic(), timeout=120)
    return load


def each_then_all(cluster, *names):
    """The last two steps differ in whether the file systems' journals reach the disks."""
    return [*(cycle(cluster, name) for name in names), cycle(cluster), cycle(cluster, journal=True)]


def a_witness(test):
    cluster = test.cluster(kind=on_disks(), witness=True)
    load = under_load(WriteLoad(cluster), each_then_all(cluster, "node3", "node2", "node1"), cluster.await_healthy)
    Checker(cluster, load).check()


def routers(test):
    cluster = test.cluster(kind=on_disks(Routed))
    load = under_load(WriteLoad(cluster.by_routers()), each_then_all(cluster, "node2", "node1"), cluster.await_routers)
    Checker(cluster, load).check()


def a_standby_cluster(test):
    first = test.cluster(kind=on_disks(), nodes=2)
    second = test.cluster(kind=on_disks(), nodes=2, standby_of=first)
    pair, writer = Pair(first, second), ["sandbox"]

    def both():
        blackout(first, second)
        first.power_on()
        second.power_on()

    def switch_over():
        pair.await_roles("sandbox")
        dr(pair, "standby/node1", "switchover", "standby")
        writer[0] = "standby"
        both()
    steps = [both, cycle(second, "node1"), cycle(second, "node1", "node2"), cycle(first, "node1", "node2"), switch_over]
    Checker(pair, under_load(WriteLoad(pair), steps, lambda: pair.await_roles(writer[0]))).check()


main(a_witness, routers, a_standby_cluster)
