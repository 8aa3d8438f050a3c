#!/usr/bin/python3
"""The longest pause of clients' writes within a cluster of three nodes, beside Patroni's.

Both run on loopback with the same clients, and acknowledge a commit only when a standby has flushed it. pgquorum has its default
timing, and Patroni the shortest that its manual allows. A lost machine is a SIGSTOP of all its processes: a kill would close
their sockets, which pgquorum notices at once. Patroni uses its built-in Raft, not etcd.

Exit code 1 if pgquorum is the slower one, or an acknowledged row is missing.
"""
import os
import pathlib
import signal
import sys
from collections.abc import Iterator
from contextlib import closing
from functools import partial

ROOT = pathlib.Path(__file__).resolve().parent.parent
sys.path.insert(0, str(ROOT / "tap" / "lib"))
from effort import effort  # noqa: E402
from operations import Figure, run_benchmark  # noqa: E402
from pair import outage_ratio, outage_s  # noqa: E402
from pgquorum_tap.cluster import Cluster  # noqa: E402
from pgquorum_tap.machine import Machine  # noqa: E402
from pgquorum_tap.patroni import as_cluster, await_leader, await_sync_standby, patronictl, start_patroni  # noqa: E402
from pgquorum_tap.tap import Test  # noqa: E402

RUNS = effort(3, 1)
PATRONI = {"ttl": 20, "loop_wait": 1, "retry_timeout": 3, "synchronous_mode_strict": True}


def own_outages(test: Test) -> tuple[list[float], list[float]]:
    cluster = test.cluster(fresh=True)
    switchovers, losses = [], []
    for _ in range(RUNS):
        cluster.await_healthy()
        target = cluster.standbys()[0]
        switchovers.append(outage_s(cluster, partial(cluster.sql, "SELECT system.failover(%s)", (target,), node=target)))
        cluster.await_healthy()
        try:
            losses.append(outage_s(cluster, partial(cluster.pause, target)))
        finally:
            cluster.resume(target)
    return switchovers, losses


def signal_machine(cluster: Cluster, node: str, agent: int, number: int) -> None:
    os.kill(cluster.postmaster(node), number)
    cluster.signal_processes(node, "postgres", number)
    os.kill(agent, number)


def patroni_outages(test: Test) -> tuple[list[float], list[float]]:
    nodes = [Machine(test, f"node{i}") for i in (1, 2, 3)]
    agents = {node.name: agent.pid for node, agent in zip(nodes, start_patroni(test, nodes, **PATRONI))}
    cluster = as_cluster(nodes)
    switchovers, losses = [], []
    for _ in range(RUNS):
        target = await_sync_standby(nodes)
        switch = partial(patronictl, await_leader(nodes), "switchover", "--force", "--candidate", target)
        switchovers.append(outage_s(cluster, switch))
        await_sync_standby(nodes)
        assert await_leader(nodes).name == target, "Patroni has not switched over"
        send = partial(signal_machine, cluster, target, agents[target])
        try:
            losses.append(outage_s(cluster, partial(send, signal.SIGSTOP)))
        finally:
            send(signal.SIGCONT)
    return switchovers, losses


def figures() -> Iterator[Figure]:
    with closing(Test("own")) as test:
        own = own_outages(test)
    with closing(Test("patroni")) as test:
        other = patroni_outages(test)
    for name, ours, theirs in zip(("switchover", "loss of the primary's machine"), own, other):
        yield outage_ratio(name, ours, theirs, 1)


if __name__ == "__main__":
    sys.exit(run_benchmark(__doc__, figures()))
