"""How long a diverged primary needs to become a healthy standby, without retained WAL and with 1 GB of it."""

import statistics

from pgquorum_tap import Cluster
from pgquorum_tap.cluster import run
from pgquorum_tap.scenarios import time_to_rejoin

SEGMENTS = 64
GOAL = 1.5


def rejoin_ms(cluster: Cluster) -> float:
    old = cluster.await_primary()
    cluster.sql("CHECKPOINT")
    cluster.await_caught_up()
    for node in cluster.standbys():
        cluster.sql("CHECKPOINT", node=node)
    run("sync")  # the set-up's writes are no part of the measurement
    log_size = cluster.log_size(old)
    cluster.write_without_standbys(old, "INSERT INTO diverging SELECT generate_series(1, 1000)")
    cluster.kill(old)
    elapsed: float = time_to_rejoin(cluster, old, cluster.await_primary(other_than=old))
    assert "pg_rewind: Done" in cluster.log_since(old, log_size), f"{old} was not rewound"
    cluster.await_healthy()
    return elapsed


def measure(cluster: Cluster, runs: int) -> float:
    retained = cluster.value("SELECT sum(size) / 1048576 FROM pg_ls_waldir()")
    times = [rejoin_ms(cluster) for _ in range(runs)]
    median = statistics.median(times)
    print(f"| {retained:.0f} | {median:.0f} | {min(times):.0f}–{max(times):.0f} |", flush=True)
    return median


def compare(cluster: Cluster, runs: int) -> None:
    cluster.sql("CREATE TABLE diverging (i int)")
    cluster.sql("SELECT system.set_parameter('wal_keep_size', '0')")
    print(f"\n| MB in pg_wal | rejoin, median ms of {runs} | range |\n|---|---|---|")
    without = measure(cluster, runs)
    cluster.sql("SELECT system.set_parameter('wal_keep_size', '2GB')")
    for _ in range(SEGMENTS):
        cluster.sql("INSERT INTO diverging VALUES (0); SELECT pg_switch_wal()")
    cluster.await_healthy()
    print(f"\nratio: {measure(cluster, runs) / without:.2f} (to reach: ≤ {GOAL})")
