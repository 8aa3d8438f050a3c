#!/usr/bin/python3
"""The required figures that no other benchmark has, each beside its limit.

elections   from the death or freeze of Raft's leader until another node leads, with timeouts of 150 to 300 ms
instances   three instances: the wait for a page, and the steps after one is killed
sites       three multi-master sites that count in the same rows, for each write quorum; bytes with and without compression

Exit code 1 if a figure misses its limit.
"""
import concurrent.futures
import contextlib
import pathlib
import re
import statistics
import sys
import time
from collections.abc import Iterator

import psycopg2

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parent.parent / "tap" / "lib"))
from effort import effort  # noqa: E402
from operations import Figure, run_benchmark  # noqa: E402
from pgquorum_tap import wait_for  # noqa: E402
from pgquorum_tap.cluster import Cluster, bindir, run  # noqa: E402
from pgquorum_tap.instances import Instances  # noqa: E402
from pgquorum_tap.operating import await_promotable  # noqa: E402
from pgquorum_tap.sites import Sites  # noqa: E402

RUNS = effort(3, 1)
COUNT = "\\set id random(1, 1000)\nUPDATE counters SET n = n + 1 WHERE id = :id\n"


def moment_of(cluster: Cluster, node: str, condition: str) -> float:
    with contextlib.closing(cluster.connect(node)) as connection:
        connection.cursor().execute("SET statement_timeout = '60s';"
                                    f"DO $$BEGIN WHILE ({condition}) IS NOT TRUE LOOP PERFORM pg_sleep(0.005); END LOOP; END$$")
    return time.monotonic()


def median_figure(name: str, seconds: list[float], limit: float) -> Figure:
    return Figure(name, statistics.median(seconds), "s", limit, f"{min(seconds):.2f} to {max(seconds):.2f}")


def elections(cluster: Cluster) -> Iterator[Figure]:
    cluster.sql("ALTER SYSTEM SET election_timeout_ms = 150")
    for name, fault, repair in (("killed", cluster.kill, cluster.start), ("frozen", cluster.pause, cluster.resume)):
        times = []
        for _ in range(2 * RUNS + 1):
            await_promotable(cluster)
            leader = cluster.value("SELECT leader FROM system.raft_status")
            other = next(node for node in cluster.standbys() if node != leader)
            began = time.monotonic()
            fault(leader)
            times.append(moment_of(cluster, other, f"SELECT leader <> '{leader}' FROM system.raft_status") - began)
            repair(leader)
        yield median_figure(f"election after the leader is {name}", times, 0.3)


def instance_recovery(cluster: Instances, of_primary: bool) -> list[float]:
    """Seconds until the instance is evicted, until a survivor commits, and until nothing of it is left to recover."""
    await_promotable(cluster)
    cluster.await_instances()
    survivor, standby = cluster.standbys()
    victim = cluster.await_primary() if of_primary else standby
    cluster.sql("UPDATE pgbench_accounts SET abalance = abalance WHERE aid % 10 = 0", node=victim)
    gone = f"SELECT count(*) = 0 FROM system.fusion_members WHERE node_name = '{victim}'"
    began = time.monotonic()
    cluster.kill(victim)
    moments = [moment_of(cluster, survivor, gone + " AND state = 'member'")]
    wait_for(lambda: cluster.sql("UPDATE pgbench_branches SET bbalance = 0 RETURNING 1", node=survivor), "a commit",
             errors=psycopg2.Error)
    moments += [time.monotonic(), moment_of(cluster, survivor, gone)]
    cluster.start(victim)
    return [moment - began for moment in moments]


def instances(cluster: Instances) -> Iterator[Figure]:
    cluster.await_instances()
    cluster.init_pgbench()
    reader = cluster.standbys()[0]
    cluster.pgbench([reader], "-S", "-t", 50_000)
    pages, mean_us = cluster.sql("SELECT total_transfers, avg_transfer_latency_us FROM system.fusion_statistics", node=reader)[0]
    yield Figure("wait of a point query for another instance's page", mean_us / 1000, "ms", 0.5, f"{pages} pages")
    missed = cluster.value("SELECT 100 * misses::float / (hits + misses) FROM system.fusion_cache", node=reader)
    yield Figure("its cache misses, from a cold start", missed, "%", 5)
    for name, of_primary in (("standby", False), ("primary", True)):
        runs = [instance_recovery(cluster, of_primary) for _ in range(RUNS)]
        for times, (step, limit) in zip(zip(*runs), (("evicted", 1), ("commits resume", 1), ("recovered", 10))):
            yield median_figure(f"{name} killed: {step}", list(times), limit)


def count_everywhere(group: Sites, **settings: object) -> tuple[int, float]:
    """One client at each site for 5 s: their commits, and the mean time of one in milliseconds."""
    for node in group.names():
        for name, value in settings.items():
            group.at(node, f"ALTER SYSTEM SET pgquorum.{name} = '{value}'")
        group.at(node, "SELECT pg_reload_conf()")

    def client(node: str) -> int:
        output = run(bindir() / "pgbench", "-n", "-T", 5, "-f", "-", group.node_url(node), input=COUNT).stdout
        return int(re.findall(r"actually processed: (\d+)", output)[0])
    total = "SELECT sum(n::bigint) FROM counters"
    before = group.value(total, node="node1")
    with concurrent.futures.ThreadPoolExecutor() as pool:
        commits = sum(pool.map(client, group.names()))
    for node in group.names():
        group.await_value(node, total, before + commits)
    group.settle("counters")
    return commits, 5000 * len(group.names()) / commits


def sites(group: Sites) -> Iterator[Figure]:
    group.replicate("CREATE TABLE counters (id int PRIMARY KEY, n crdt.pn_counter DEFAULT 0)", "counters")
    group.at("node1", "INSERT INTO counters SELECT generate_series(1, 1000)")
    group.settle("counters")
    for quorum, limit in ((3, 10), (2, 5), (1, 1)):
        commits, mean = count_everywhere(group, write_quorum=quorum)
        yield Figure(f"commit at three sites, write quorum {quorum}", mean, "ms", limit, f"{commits / 5:.0f} a second")
    sent, sizes, rates = "SELECT sum(sent_bytes)::bigint FROM system.replication_peers", [], []
    for method, timeout_ms in (("none", 0), ("zstd", 50)):
        before = sum(group.value(sent, node=node) for node in group.names())
        commits, _ = count_everywhere(group, replication_compression=method, replication_batch_timeout=timeout_ms)
        sizes.append((sum(group.value(sent, node=node) for node in group.names()) - before) / commits)
        rates.append(commits / 5)
    yield Figure("bytes in compressed batches of 50 ms ÷ without either", sizes[1] / sizes[0], "×", 0.3,
                 f"{rates[1]:.0f} against {rates[0]:.0f} commits a second")


def measure_all() -> Iterator[Figure]:
    with Sites(nodes=3) as group:
        yield from sites(group.up().group(doors=False))
    with Instances() as shared:
        yield from instances(shared.up())
    with Cluster() as cluster:
        yield from elections(cluster.up())


if __name__ == "__main__":
    sys.exit(run_benchmark(__doc__, measure_all()))
