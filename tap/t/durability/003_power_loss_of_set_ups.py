#!/usr/bin/python3
"""Each set-up loses power under load: single machines, and then all of them."""
import time

from pgquorum_tap import Checker, WriteLoad, main, wait_for
from pgquorum_tap.backup import BackedUp
from pgquorum_tap.cluster import NOT_YET
from pgquorum_tap.instances import Instances
from pgquorum_tap.pair import Pair, dr
from pgquorum_tap.power import blackout, on_disks
from pgquorum_tap.routing import Routed
from pgquorum_tap.sharding import Bank, Sharded
from pgquorum_tap.sites import Sites

LEDGER = "CREATE TABLE ledger (client text, number bigint, PRIMARY KEY (client, number))"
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


class BackedUpToADisk(BackedUp):
    def make_home(self):
        super().make_home()
        self.repository = self.add_disk("repository") / "stanzas"
        self.reading = ["--repository", self.repository]
        return self


def backups(test):
    cluster = test.cluster(kind=on_disks(BackedUpToADisk), nodes=2)
    cluster.sql(LEDGER)
    cluster.configure()
    labels = []

    def back_up():
        labels.append(cluster.backup())
        cycle(cluster)()
    steps = [cycle(cluster), back_up, cycle(cluster, "node1")]
    load = under_load(WriteLoad(cluster, table="ledger"), steps, cluster.await_healthy)
    Checker(cluster, load).check()
    rows = cluster.sql("TABLE ledger ORDER BY 1, 2")
    cluster.archive_all()
    cluster.power_off()
    assert labels[0] in str(cluster.from_repository("list"))
    assert cluster.restored("latest", "TABLE ledger ORDER BY 1, 2") == rows


def at_every_node(cluster):
    load = WriteLoad(cluster, clients=0, table="ledger")
    for node in cluster.nodes:
        load.add_client(node, node=node, attributes="")
    return load


def sites(test):
    cluster = test.cluster(kind=on_disks(Sites), nodes=2)
    cluster.group()
    cluster.replicate(LEDGER, "ledger")
    cycle(cluster)()

    def streaming():
        wait_for(lambda: all(map(cluster.streaming, cluster.names())), "the sites stream", 120, NOT_YET)
    streaming()
    load = under_load(at_every_node(cluster), each_then_all(cluster, "node1", "node2"), streaming)
    cluster.settle("ledger")
    assert_acknowledged_rows(cluster, load, cluster.nodes)


def assert_acknowledged_rows(cluster, load, nodes):
    acknowledged = {(attempt.client, attempt.number) for attempt in load.attempts() if attempt.outcome == "acknowledged"}
    for node in nodes:
        missing = acknowledged - set(cluster.sql("TABLE ledger", node=node))
        assert not missing, (node, missing)


def fusion_instances(test):
    cluster = test.cluster(kind=on_disks(Instances))
    cluster.sql(f"{LEDGER} USING fusion")

    def whole():
        cluster.await_healthy()
        cluster.await_instances()
    cycle(cluster)()
    whole()
    load = under_load(at_every_node(cluster), each_then_all(cluster, "node2", "node1"), whole)
    assert_acknowledged_rows(cluster, load, cluster.nodes)
    cluster.assert_intact()


def shard_groups(test):
    """The transfers commit in two phases."""
    cluster = test.cluster(kind=on_disks(Sharded))
    bank = Bank(cluster)
    with bank.running():
        for step in each_then_all(cluster, "shard1/node1", "node1"):
            step()
            cluster.await_available()
            bank.await_transfers()
    cluster.await_no_branches()
    bank.check()


main(a_witness, routers, a_standby_cluster, backups, sites, fusion_instances, shard_groups)
