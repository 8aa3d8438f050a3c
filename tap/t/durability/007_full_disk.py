#!/usr/bin/python3
"""A state directory whose disk is full for a while: each file that could not be written is written afterwards."""
import concurrent.futures
import contextlib
import shutil

import psycopg2

from pgquorum_tap import damage, main, wait_for
from pgquorum_tap.by_hand import ByHand
from pgquorum_tap.cluster import CommandFailed, run
from pgquorum_tap.damage_table import VICTIM, assert_serves, switch_over_and_back, three_nodes
from pgquorum_tap.operating import await_promotable, await_rows
from pgquorum_tap.power import on_disks

NO_SPACE = "No space left on device"


class SeparateState(ByHand):
    def join(self, node, **options):
        if node == VICTIM:
            self.add_disk(f"{VICTIM}/data.pgquorum")
        super().join(node, **options)

    @property
    def state_disk(self):
        return self.disks[f"{VICTIM}/data.pgquorum"]


def nodes_on_disks(test):
    return three_nodes(test, on_disks(SeparateState))


def while_full(cluster, work, disk=None):
    since = cluster.log_size(VICTIM)
    with damage.full(disk or cluster.state_disk):
        work()
        cluster.await_log(VICTIM, NO_SPACE, since)


def the_mark(_, cluster):
    mark = cluster.nodes[VICTIM].state / "mark"

    def write_until_it_fails():
        since = cluster.log_size(VICTIM)
        wait_for(lambda: cluster.sql("INSERT INTO ledger DEFAULT VALUES") or NO_SPACE in cluster.log_since(VICTIM, since),
                 "the mark cannot be written")
    while_full(cluster, write_until_it_fails)
    before = mark.read_text()
    wait_for(lambda: cluster.sql("INSERT INTO ledger DEFAULT VALUES") or mark.read_text() != before, "the mark moves")
    assert_serves(cluster)


def the_raft_log_and_its_snapshots(_, cluster):
    def change_much():
        for priority in range(50, 100):
            cluster.sql("SELECT system.set_priority('node2', %s)", (priority,))
    while_full(cluster, change_much)
    assert_serves(cluster)
    switch_over_and_back(cluster)


def the_node_is_not_healthy_meanwhile(_, cluster):
    with damage.full(cluster.state_disk):
        await_rows(cluster, "SELECT node_id, status FROM system.cluster_health WHERE reason ~ 'state directory is full'",
                   [(VICTIM, "degraded")])
    assert_serves(cluster)


def the_pledge(_, cluster):
    await_promotable(cluster)
    since = cluster.log_size(VICTIM)
    with damage.full(cluster.state_disk):
        cluster.kill("node1")
        cluster.await_log(VICTIM, "pledge.tmp", since)
    cluster.await_primary(other_than="node1")
    cluster.start("node1")
    await_promotable(cluster)
    cluster.sql("SELECT system.failover('node1')", node="node1")
    assert_serves(cluster)


def the_lists_of_members(_, cluster):
    state = cluster.nodes[VICTIM].state

    def replace_a_member():
        cluster.remove("node2")
        cluster.join("node2", name="node4")
        cluster.nodes["node4"] = cluster.nodes.pop("node2")._replace(id="node4")
        cluster.now_members(cluster.nodes)
    while_full(cluster, replace_a_member)
    for name in ("peers", "member_keys"):
        wait_for(lambda file=state / name: "node4" in file.read_text(), f"{name} has the new member")
    assert_serves(cluster)


def the_files_of_a_start(_, cluster):
    cluster.stop(VICTIM)
    with concurrent.futures.ThreadPoolExecutor() as pool:
        starts = []
        while_full(cluster, lambda: starts.append(pool.submit(cluster.start, VICTIM)))
        starts[0].result()
    assert_serves(cluster)


def the_sign_of_a_drain(_, cluster):
    sign, since = cluster.nodes[VICTIM].state / "drained", cluster.log_size(VICTIM)
    in_the_way = sign.with_suffix(".tmp") / "in the way"  # an empty file needs no room
    in_the_way.mkdir(parents=True)
    cluster.sql("SELECT system.drain_node(%s)", (VICTIM,))
    cluster.await_log(VICTIM, "drained.tmp", since)
    shutil.rmtree(in_the_way.parent)
    wait_for(sign.exists, "the sign is written")
    cluster.sql("SELECT system.undrain_node(%s)", (VICTIM,))
    assert_serves(cluster)


def the_orders_of_a_repair(_, cluster):
    since = cluster.log_size(VICTIM)
    with concurrent.futures.ThreadPoolExecutor() as pool:
        while_full(cluster, lambda: pool.submit(cluster.sql, "SELECT system.reinitialize_node(%s)", (VICTIM,)))
    cluster.await_log(VICTIM, "was rebuilt from the primary", since)
    assert_serves(cluster)


def the_files_of_a_join(_, cluster):
    cluster.stop(VICTIM)
    cluster.sql("SELECT system.remove_member(%s)", (VICTIM,))
    cluster.now_members(set(cluster.members()) - {VICTIM})
    node = cluster.nodes[VICTIM]
    run("find", node.data, node.state, "-mindepth", "1", "-delete")

    def refusal():
        try:
            ByHand.join(cluster, VICTIM)
        except CommandFailed as failure:
            return str(failure)
        raise AssertionError("the node has joined")
    with damage.full(cluster.state_disk):
        said = refusal()
    assert NO_SPACE in said and str(node.state) in said, said
    assert "pgquorum cluster remove" in refusal()
    cluster.sql("SELECT system.remove_member(%s)", (VICTIM,))
    ByHand.join(cluster, VICTIM)
    assert_serves(cluster)


def the_files_of_the_data_directory(_, cluster):
    def set_parameter():
        with contextlib.suppress(psycopg2.errors.TransactionResolutionUnknown):  # it waits for every node
            cluster.sql("SELECT system.set_parameter('maintenance_work_mem', '33MB')")
    while_full(cluster, set_parameter, cluster.disks[VICTIM])
    wait_for(lambda: cluster.value("SHOW maintenance_work_mem", node=VICTIM) == "33MB", "the parameter is in force")
    assert_serves(cluster)


main(the_mark, the_raft_log_and_its_snapshots, the_node_is_not_healthy_meanwhile, the_pledge, the_files_of_a_start,
     the_files_of_the_data_directory, the_sign_of_a_drain, the_orders_of_a_repair, the_files_of_a_join, the_lists_of_members,
     shared=nodes_on_disks)
