#!/usr/bin/python3
"""cluster.py BUILD [--runs N]: what the size of a cluster costs a failover, and what quorum commit costs a client."""
import argparse
import pathlib
import statistics
import sys
import time
from collections.abc import Callable
from contextlib import closing

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parent.parent / "tap" / "lib"))
from installation import use_installation  # noqa: E402
from pgquorum_tap import Cluster, wait_for  # noqa: E402
from pgquorum_tap.scenarios import write_through  # noqa: E402

SIZES = (3, 9)
COMMITS = 500


def report(title: str, milliseconds: list[float]) -> None:
    print(f"| {title} | {statistics.median(milliseconds):.4g} | {min(milliseconds):.4g}–{max(milliseconds):.4g} |", flush=True)


def outage_ms(cluster: Cluster, fault: Callable[[str], None]) -> float:
    result = write_through(cluster, fault, before=100, after=100, recover=cluster.start)
    if result.problems or result.overlap_ms > 0:
        sys.exit(f"{result.problems}; two nodes acknowledged for {result.overlap_ms} ms")
    return result.outage_ms


def commit_and_lag_ms(cluster: Cluster, mode: str) -> tuple[float, float]:
    """Medians for one client: of a commit, and from its answer until a standby shows it."""
    cluster.sql(f"ALTER SYSTEM SET pgquorum.replication_mode = {mode}")
    wait_for(lambda: (cluster.value("SHOW synchronous_standby_names") == "") == (mode == "async"), f"{mode} is in force")
    commits, lags = [], []
    with closing(cluster.connect()) as primary, closing(cluster.connect(cluster.standbys()[0])) as standby:
        writer, reader = primary.cursor(), standby.cursor()
        for _ in range(COMMITS):
            began = time.monotonic()
            writer.execute("UPDATE counter SET n = n + 1 RETURNING n")
            answered = time.monotonic()
            written = writer.fetchone()
            reader.execute("TABLE counter")
            while reader.fetchone() != written:
                reader.execute("TABLE counter")
            commits.append(1000 * (answered - began))
            lags.append(1000 * (time.monotonic() - answered))
    return statistics.median(commits), statistics.median(lags)


def compare_modes(cluster: Cluster, runs: int) -> None:
    cluster.sql("CREATE TABLE counter AS SELECT 0 AS n")
    cluster.await_caught_up()
    rounds = [{mode: commit_and_lag_ms(cluster, mode) for mode in ("async", "quorum")} for _ in range(runs)]
    for mode in ("async", "quorum"):
        report(f"commit, {mode}", [figures[mode][0] for figures in rounds])
        report(f"until a standby shows it, {mode}", [figures[mode][1] for figures in rounds])


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("build", type=pathlib.Path)
    parser.add_argument("--runs", type=int, default=3)
    options = parser.parse_args()
    use_installation(options.build)
    print(f"| measure, {options.runs} runs | median ms | range |\n|---|---|---|")
    for size in SIZES:
        with Cluster(nodes=size) as cluster:
            cluster.up()
            for title, fault in (("kill -9", cluster.kill), ("clean stop", cluster.stop)):
                report(f"write outage, {size} nodes: {title}", [outage_ms(cluster, fault) for _ in range(options.runs)])
            if size == SIZES[0]:
                compare_modes(cluster, options.runs)


if __name__ == "__main__":
    main()
