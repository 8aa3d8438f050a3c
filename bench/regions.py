#!/usr/bin/python3
"""What commit modes and a distant region cost, and how long a change of region takes. Needs root.

modes       three nodes on loopback: the median commit of one client, and pgbench's rate with eight
compression the same nodes and pgbench, with wal_stream_compression off and on in turn
latency     two nodes and a witness, with and without two more nodes 50 ms away; the clusters take turns at each commit
outages     the longest pause of clients' writes, for a switchover and for the loss of the primary's region
takeovers   ten more such losses with a short timeout and no distance: their steps; one that fails ends the benchmark

Exit code 1 if a figure misses its limit.
"""
import copy
import pathlib
import re
import statistics
import sys
import time
from collections.abc import Callable, Iterator

ROOT = pathlib.Path(__file__).resolve().parent.parent
sys.path.insert(0, str(ROOT / "tap" / "lib"))
from effort import effort, pgbench_length  # noqa: E402
from operations import Figure, run_benchmark  # noqa: E402
from pgquorum_tap import WriteLoad, wait_for  # noqa: E402
from pgquorum_tap.cluster import Cluster, bindir, run  # noqa: E402
from pgquorum_tap.network import Network  # noqa: E402
from pgquorum_tap.operating import await_rows  # noqa: E402
from pgquorum_tap.regions import REGIONS, await_home, configure, kill_region, sides, start_region, stretch  # noqa: E402

ROUND_TRIP_MS, TAKEOVER_TIMEOUT_S = 50, effort(30, 5)
REQUIRED_COMMIT_MS = {"synchronous": 10, "semi_synchronous": 5, "asynchronous": 1}


def commit_ms(clusters: list[Cluster], commits: int = effort(2000, 100)) -> list[float]:
    cursors = [cluster.connect().cursor() for cluster in clusters]
    times: list[list[float]] = [[] for _ in clusters]
    for cursor in cursors:
        cursor.execute("CREATE TABLE IF NOT EXISTS commits ()")
    for _ in range(commits):
        for cursor, own in zip(cursors, times):
            began = time.monotonic()
            cursor.execute("INSERT INTO commits DEFAULT VALUES")
            own.append((time.monotonic() - began) * 1000)
    return [statistics.median(own) for own in times]


def modes(cluster: Cluster) -> Iterator[Figure]:
    run(bindir() / "pgbench", "-i", cluster.url())
    for mode, limit in REQUIRED_COMMIT_MS.items():
        configure(cluster, replication_mode=mode)
        await_rows(cluster, "SELECT current_setting('synchronous_standby_names') = ''", [(mode == "asynchronous",)])
        output = run(bindir() / "pgbench", "-N", "-c", 8, *pgbench_length(8), cluster.url()).stdout
        rate = re.findall(r"tps = (\d+)", output)[0]
        yield Figure(f"{mode} commit", commit_ms([cluster])[0], "ms", limit, f"{rate} transactions a second")


def latency(stretched: Cluster, network: Network) -> Iterator[Figure]:
    near = copy.copy(network)
    near.addresses, near.namespaces = ([places[i] for i in (0, 1, 4)] for places in (network.addresses, network.namespaces))
    with Cluster(nodes=3, witness=True, network=near) as single:
        single.up().await_healthy()
        await_rows(single, "SELECT count(*) FROM system.replication_stats WHERE synchronous", [(1,)])
        two, one = commit_ms([stretched, single])
    yield Figure("commit with an asynchronous region ÷ without", two / one, "×", 1.05, f"{two:.2f} against {one:.2f} ms")
    lag = stretched.value("SELECT lag_ms FROM system.regions WHERE role = 'standby'")
    yield Figure("proven recovery point of that region", lag / 1000, "s", 60)
    configure(stretched, inter_region_replication="sync")
    await_rows(stretched, "SELECT synchronous FROM system.regions WHERE role = 'standby'", [(True,)])
    yield Figure("commit with a synchronous region", commit_ms([stretched], 100)[0], "ms",
                 ROUND_TRIP_MS + REQUIRED_COMMIT_MS["synchronous"])
    configure(stretched, inter_region_replication="async")


def outage_s(cluster: Cluster, move: Callable[[str, str], object]) -> float:
    home, other = sides(cluster)
    await_home(cluster, home)
    with WriteLoad(cluster) as load:
        load.await_acknowledged(20)
        move(home, other)
        wait_for(lambda: load.last_node() in REGIONS[other], "the other region acknowledges", 120)
    ends = load.acknowledged()
    return float(max(later - earlier for earlier, later in zip(ends, ends[1:])))


def outages(cluster: Cluster) -> Iterator[Figure]:
    def switch(_: str, other: str) -> None:
        cluster.sql("SELECT system.failover_region(%s)", (other,), node=REGIONS[other][0])
    pauses = [outage_s(cluster, switch) for _ in range(4)]
    yield Figure("switchover between regions", statistics.median(pauses), "s", 60, f"{min(pauses):.2f} to {max(pauses):.2f}")
    configure(cluster, region_failover="automatic", region_failover_timeout=TAKEOVER_TIMEOUT_S)
    pause = outage_s(cluster, lambda home, _: kill_region(cluster, home))
    yield Figure("takeover ÷ region_failover_timeout", pause / TAKEOVER_TIMEOUT_S, "×", 1.15, f"{pause:.1f} s")


def local_read(cluster: Cluster) -> Figure:
    node = cluster.nodes[REGIONS[sides(cluster)[1]][0]]
    output = run("ip", "netns", "exec", node.namespace, bindir() / "pgbench", "-n", "-t", 1000, "-f", "-",
                 cluster.node_url(node.id), input="SELECT count(*) FROM commits").stdout
    return Figure("read inside the distant region", float(re.findall(r"latency average = ([\d.]+)", output)[0]), "ms", 50)


def takeovers(cluster: Cluster, count: int = effort(10, 1)) -> Iterator[Figure]:
    configure(cluster, region_failover_timeout=3)
    epoch = cluster.value("SELECT max(epoch) FROM system.failover_history")
    verified = """SELECT bool_and(status = 'passed'), max(elapsed_ms) FROM system.failover_verification
                  HAVING bool_and(status <> 'pending')"""
    checks = []
    for _ in range(count):
        start_region(cluster, sides(cluster)[1])
        outage_s(cluster, lambda home, _: kill_region(cluster, home))
        checks += wait_for(lambda: cluster.sql(verified), "the verification ends")
    rows = cluster.sql("SELECT success, election_ms, promotion_ms FROM system.failover_history WHERE epoch > %s", (epoch,))
    done = [steps for success, *steps in rows if success]
    for times, (step, limit) in zip(zip(*done), (("stop of replication and choice of the standby", 1), ("promotion", 30))):
        yield Figure(f"takeover: {step}", float(statistics.median(times)) / 1000, "s", limit)
    yield Figure("takeover: verification", statistics.median(ms for _, ms in checks) / 1000, "s", 10)
    yield Figure("takeovers that fail it", 100 * sum(not passed for passed, _ in checks) / count, "%", 0.1, f"of {count}")


def compression(cluster: Cluster) -> Iterator[Figure]:
    configure(cluster, replication_mode="quorum")
    counters = "SELECT sum(wal_bytes)::float, sum(sent_bytes)::float FROM system.wal_sender_buffers"
    rates: dict[str, list[float]] = {"off": [], "all": []}
    for mode in [*rates] * 3:
        configure(cluster, wal_stream_compression=mode)
        await_rows(cluster, "SHOW wal_stream_compression", [(mode,)])
        before = cluster.sql(counters)[0]
        output = run(bindir() / "pgbench", "-n", "-N", "-c", 8, *pgbench_length(4), cluster.url()).stdout
        rates[mode].append(float(re.findall(r"tps = ([\d.]+)", output)[0]))
        wal, sent = (now - then for now, then in zip(cluster.sql(counters)[0], before))
    yield Figure("compressed WAL ÷ plain", sent / wal, "×", 0.5)
    yield Figure("time of a transaction with it ÷ without", statistics.median(rates["off"]) / statistics.median(rates["all"]),
                 "×", 1.1)


def measure_all() -> Iterator[Figure]:
    with Cluster() as cluster:
        yield from modes(cluster.up())
        yield from compression(cluster)
    with Network(5) as network, Cluster(nodes=5, witness=True, network=network) as cluster:
        stretch(cluster.up())
        with network.far_away(REGIONS["us-east"], ROUND_TRIP_MS):
            yield from latency(cluster, network)
            yield local_read(cluster)
            yield from outages(cluster)
        yield from takeovers(cluster)


if __name__ == "__main__":
    sys.exit(run_benchmark(__doc__, measure_all()))
