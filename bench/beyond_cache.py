#!/usr/bin/python3
"""beyond_cache.py BUILD [--rounds N]: processor time for data ten times the cache, divided by heap's.

A cluster of two instances and a witness, with as much in shared_buffers as in pgquorum.fusion_cache. One session on the primary
works on a heap table and on a fusion table in turn. The goal compares all processes of all nodes for fusion with those of the
primary alone for heap; the ratio with the standby's replay of heap is shown too. Each is the median of the rounds' ratios. The
operating system caches the files of both.
"""
import argparse
import pathlib
import statistics
import sys

ROOT = pathlib.Path(__file__).resolve().parent.parent
sys.path.insert(0, str(ROOT / "tap" / "lib"))
from cost import processor_seconds  # noqa: E402
from effort import effort  # noqa: E402
from pgquorum_tap.instances import Instances  # noqa: E402
from pgquorum_tap.sharding import Session  # noqa: E402
from two_instances import two_instances  # noqa: E402

ROWS = effort(340_000, 5000)  # 80 MB
FOR_RANDOM_KEYS = (f"DO $$DECLARE k int; BEGIN FOR i IN 1..{ROWS // 16} LOOP k := 1 + floor(random() * {ROWS}); "
                   "{}; END LOOP; END$$")
# Name, goal, statements; those without a name are not measured.
STEPS = (("load", 2, [f"INSERT INTO big SELECT g, 0, repeat('x', 190) FROM generate_series(1, {ROWS}) g"]),
         ("", 0, ["VACUUM ANALYZE big"]),
         ("repeated VACUUM", 3, ["VACUUM big"] * effort(50, 1)),
         ("count by index", 3, [f"SELECT count(*) FROM big WHERE id <= {ROWS // 5}"] * effort(20, 1)),
         ("random lookups", 2, [FOR_RANDOM_KEYS.format("PERFORM n FROM big WHERE id = k")]),
         ("random updates", 2, [FOR_RANDOM_KEYS.format("UPDATE big SET n = n + 1 WHERE id = k")]))


def seconds_by_node(cluster: Instances) -> dict[str, float]:
    return {node: sum(processor_seconds(cluster, [node]).values()) for node in cluster.nodes}


def costs(cluster: Instances, session: Session, method: str) -> list[tuple[float, float]]:
    """Of each step: the seconds of all nodes, and of the primary."""
    session(f"CREATE TABLE big (id int PRIMARY KEY, n int, body text) USING {method}")
    seconds = []
    with cluster.connect("node2").cursor() as standby:
        for _, _, statements in STEPS:
            before = seconds_by_node(cluster)
            for statement in statements:
                session(statement)
            end = session("SELECT pg_current_wal_flush_lsn()")[0][0]
            standby.execute(f"DO $$BEGIN WHILE pg_last_wal_replay_lsn() < '{end}' LOOP PERFORM pg_sleep(0.02); END LOOP; END$$")
            spent = {node: now - before[node] for node, now in seconds_by_node(cluster).items()}
            seconds.append((sum(spent.values()), spent["node1"]))
    session("DROP TABLE big")
    return seconds


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("build", type=pathlib.Path)
    parser.add_argument("--rounds", type=int, default=3)
    options = parser.parse_args()
    with two_instances(options.build, "8MB", max_parallel_workers_per_gather="0") as (cluster, session):
        rounds = [(costs(cluster, session, "fusion"), costs(cluster, session, "heap")) for _ in range(options.rounds)]
    for step, (name, goal, _) in enumerate(STEPS):
        if name:
            replayed, ratio = (statistics.median(fusion[step][0] / heap[step][i] for fusion, heap in rounds) for i in (0, 1))
            seconds = statistics.median(fusion[step][0] for fusion, _ in rounds)
            print(f"{'beyond the cache, CPU / heap, ' + name:46} {ratio:.1f} (goal: at most {goal}; {seconds:.2f} s; "
                  f"{replayed:.1f} with heap's standby)")


main()
